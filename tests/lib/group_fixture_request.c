/* tests/lib/group_fixture_request.c - builds and submits requests for traced tests. */
#include "tests/lib/group_fixture_trace.h"
#include "tests/server/txn_test.h"

struct request *request_of(enum rpc_method method, const char *key, const char *value)
{
    static size_t arena_bytes_max; /* Undoes starved() on a pooled request. */
    struct request *req = fake_request(me, method, key, value);

    arena_bytes_max = KV_MAX(arena_bytes_max, req->arena.max_bytes);
    req->arena.max_bytes = arena_bytes_max;
    req->stages.since_us = node_clock_us(me->node);
    return req;
}

struct request *get(const char *key)
{
    return request_of(RPC_KV_GET, key, NULL);
}

struct request *put(const char *key, const char *value)
{
    return request_of(RPC_KV_PUT, key, value);
}

struct request *range(enum rpc_method method, const char *begin, const char *end)
{
    struct request *req = request_of(method, "", NULL);

    req->is_part = true;
    req->rpc.begin = kv_bytes_str(begin);
    req->rpc.end = kv_bytes_str(end);
    return req;
}

struct request *within(uint64_t ms, struct request *req)
{
    req->deadline_ms = world->now_ms + ms;
    return req;
}

struct request *with_ttl(uint32_t ms, struct request *req)
{
    OPTION(req, ttl_ms, ms);
    return req;
}

struct request *fenced(const char *lock, uint64_t token, struct request *req)
{
    req->rpc.options.fence_lock = kv_bytes_str(lock);
    req->rpc.options.fence_token = token;
    req->rpc.options.has |= RPC_OPT_BIT(RPC_OPT_fence);
    return req;
}

struct request *starved(struct request *req)
{
    req->arena.max_bytes = 1;
    while (arena_alloc(&req->arena, 1) != NULL) {
    }
    return req;
}

uint8_t *alloc_in(struct request *req, size_t bytes)
{
    uint8_t *space = arena_zalloc(&req->arena, bytes);

    assert_non_null(space);
    return space;
}

void queue(struct request *req)
{
    fake_turn_begin(me);
    group_submit(me->group, req);
}

void submit(struct request *req)
{
    queue(req);
    settle();
}

void write_some(int count)
{
    for (int i = 0; i < count; i++) {
        (void)fake_put(fake_leader(world), "k", "v");
        settle();
    }
}

struct raft_status status_of(const struct fake_node *f)
{
    struct raft_status status;

    group_raft_status(f->group, &status);
    return status;
}

void report_damage(struct fake_node *f, raft_index index)
{
    fake_turn_begin(f);
    group_on_damage(f->group, &(struct store_damage){FAKE_GROUP, index == 0, index});
    settle();
}

/* ---- transactions ---- */

static struct kv_bytes body_in(struct request *req, const char *words)
{
    struct rpc_txn_compare compares[4];
    struct rpc_txn_op ops[2][4];
    struct rpc_txn txn = {compares, {ops[0], ops[1]}, 0, {0, 0}};
    int list = 0;

    for (size_t at = 0; at < strlen(words); at += 4) {
        const char *w = words + at;
        struct kv_bytes key = w[1] == 'F' ? kv_bytes_str(FOREIGN) : kv_bytes(w + 1, 1);

        if (w[0] == 'e') {
            list = 1;
        } else if (w[0] == '?') {
            compares[txn.compares_count++] = (struct rpc_txn_compare){
                .what = RPC_TXN_VALUE, .key = key, .value = kv_bytes(w + 2, 1)};
        } else {
            ops[list][txn.ops_count[list]++] =
                (struct rpc_txn_op){.verb = w[0] == 'p'   ? RPC_TXN_PUT
                                            : w[0] == 'g' ? RPC_TXN_GET
                                            : w[0] == 'i' ? RPC_TXN_INCR
                                                          : RPC_TXN_RANGE,
                                    .key = key,
                                    .value = kv_bytes(w + 2, 1),
                                    .delta = 1,
                                    .limit = 10};
        }
    }
    return body_of(&txn, alloc_in(req, 256));
}

struct request *txn(const char *words)
{
    struct request *req = request_of(RPC_KV_TXN, "", NULL);

    req->txn = body_in(req, words);
    req->slot = txn_first_slot(req->txn);
    req->is_wide = true;
    req->is_write = strpbrk(words, "pi") != NULL;
    return req;
}

struct request *part(enum rpc_method method, struct part p, const char *words)
{
    struct request *req = request_of(method, "", NULL);

    if (words != NULL) {
        p.txn = body_in(req, words);
    }
    req->is_part = true;
    req->rpc.value = part_encode(&p, alloc_in(req, part_bytes(&p)));
    return req;
}

struct request *prepare(uint64_t number, uint8_t flags, const char *words)
{
    return part(RPC_TXN_PREPARE,
                (struct part){.id = {7, 5, number}, .age = number, .flags = flags},
                words);
}

struct request *end_part(uint64_t number, uint64_t rev)
{
    return part(RPC_TXN_END,
                (struct part){.id = {7, 5, number},
                              .rev = rev,
                              .list = rev != 0 ? RPC_TXN_THEN : RPC_TXN_COMPARES},
                NULL);
}

struct kv_bytes members(void)
{
    static uint8_t space[PART_MEMBER_BYTES];

    (void)part_member_put(space, &(struct part_member){7, 77, 1 << RPC_TXN_THEN});
    return kv_bytes(space, sizeof space);
}

struct attempt_id own_try(uint64_t number)
{
    return (struct attempt_id){FAKE_GROUP, group_term(me->group), number};
}

struct request *decide(uint64_t number, const char *words)
{
    return part(
        RPC_TXN_DECIDE,
        (struct part){.id = own_try(number), .age = number, .members = members()},
        words);
}

void reply_vote(enum vote_word word)
{
    assert_non_null(subrequests.head);
    fake_turn_begin(me);
    reply_result(request_list_pop(&subrequests),
                 &(struct reply_result){.at = {.group = 7, .node = 2, .term = 6},
                                        .vote.word = word});
    settle();
}

void reply_no_leader(void)
{
    assert_non_null(subrequests.head);
    fake_turn_begin(me);
    reply_error(request_list_pop(&subrequests), KV_ENOLEADER, "nobody");
    settle();
}
