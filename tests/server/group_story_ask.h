/* tests/server/group_story_ask.h - what a story asks of its replica. Included by
 * group_story.h, at its end. */
#ifndef KV_TESTS_SERVER_GROUP_STORY_ASK_H
#define KV_TESTS_SERVER_GROUP_STORY_ASK_H

/* ---- requests ---- */

static inline struct request *request_of(enum rpc_method method, const char *key,
                                         const char *value)
{
    struct request *req = fake_request(me, method, key, value);

    story.arena_bytes_max = KV_MAX(story.arena_bytes_max, req->arena.max_bytes);
    req->arena.max_bytes = story.arena_bytes_max;
    req->stages.since_us = node_clock_us(me->node);
    return req;
}

static inline struct request *get(const char *key)
{
    return request_of(RPC_KV_GET, key, NULL);
}

static inline struct request *put(const char *key, const char *value)
{
    return request_of(RPC_KV_PUT, key, value);
}

static inline struct request *range(enum rpc_method method, const char *begin,
                                    const char *end)
{
    struct request *req = request_of(method, "", NULL);

    req->is_part = true;
    req->rpc.begin = kv_bytes_str(begin);
    req->rpc.end = kv_bytes_str(end);
    return req;
}

static inline struct request *within(uint64_t ms, struct request *req)
{
    req->deadline_ms = world->now_ms + ms;
    return req;
}

#define OPTION(req, name, value)        \
    ((req)->rpc.options.name = (value), \
     (req)->rpc.options.has |= RPC_OPT_BIT(RPC_OPT_##name))

static inline struct request *lasting(uint32_t ms, struct request *req)
{
    OPTION(req, ttl_ms, ms);
    return req;
}

static inline struct request *fenced(const char *lock, uint64_t token,
                                     struct request *req)
{
    req->rpc.options.fence_lock = kv_bytes_str(lock);
    req->rpc.options.fence_token = token;
    req->rpc.options.has |= RPC_OPT_BIT(RPC_OPT_fence);
    return req;
}

/* It gets no more memory than it has. */
static inline struct request *starved(struct request *req)
{
    req->arena.max_bytes = 1;
    while (arena_alloc(&req->arena, 1) != NULL) {
    }
    return req;
}

static inline uint8_t *room_in(struct request *req, size_t bytes)
{
    uint8_t *room = arena_zalloc(&req->arena, bytes);

    assert_non_null(room);
    return room;
}

/* The turn goes on. */
static inline void queue(struct request *req)
{
    fake_turn_begin(me);
    group_submit(me->group, req);
}

static inline void ask(struct request *req)
{
    queue(req);
    settle();
}

/* So many entries, at the leader. */
static inline void write_some(int count)
{
    for (int i = 0; i < count; i++) {
        (void)fake_put(fake_leader(world), "k", "v");
        settle();
    }
}

static inline struct raft_status status_of(const struct fake_node *f)
{
    struct raft_status status;

    group_raft_status(f->group, &status);
    return status;
}

/* A line on where its log is. */
static inline void tell_log(void)
{
    struct raft_status s = status_of(me);

    (void)line(me->node);
    add("log (%llu, %llu], applied %llu", (ull)s.base.pos.index, (ull)s.last.index,
        (ull)s.applied);
    add_flag("impaired", s.impaired);
    add_flag("busy", !group_is_idle(me->group));
}

/* index 0: a row. */
static inline void damage_found(struct fake_node *f, raft_index index)
{
    fake_turn_begin(f);
    group_on_damage(f->group, &(struct store_damage){FAKE_GROUP, index == 0, index});
    settle();
}

/* ---- transactions ---- */

/* Words of three letters, of which the second is a key: "?a1" compares, "pa1" puts,
 * "ga." gets, "ia." counts, "rac" is a range; "els" begins the other list. Key F is
 * FOREIGN. */
static inline struct kv_bytes body_in(struct request *req, const char *words)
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
    return body_of(&txn, room_in(req, 256));
}

static inline struct request *txn(const char *words)
{
    struct request *req = request_of(RPC_KV_TXN, "", NULL);

    req->txn = body_in(req, words);
    req->slot = txn_first_slot(req->txn);
    req->is_wide = true;
    req->is_write = strpbrk(words, "pi") != NULL;
    return req;
}

/* words NULL: it has no transaction. */
static inline struct request *part(enum rpc_method method, struct part p,
                                   const char *words)
{
    struct request *req = request_of(method, "", NULL);

    if (words != NULL) {
        p.txn = body_in(req, words);
    }
    req->is_part = true;
    req->rpc.value = part_encode(&p, room_in(req, part_bytes(&p)));
    return req;
}

/* Of a try that group 7 decides; its number is its age. */
static inline struct request *prepare(uint64_t number, uint8_t flags, const char *words)
{
    return part(RPC_TXN_PREPARE,
                (struct part){.id = {7, 5, number}, .age = number, .flags = flags},
                words);
}

/* rev 0: it is dropped. */
static inline struct request *end(uint64_t number, uint64_t rev)
{
    return part(RPC_TXN_END,
                (struct part){.id = {7, 5, number},
                              .rev = rev,
                              .list = rev != 0 ? RPC_TXN_THEN : RPC_TXN_COMPARES},
                NULL);
}

/* Group 7 has work, in a part that was prepared at revision 77. */
static inline struct kv_bytes members(void)
{
    static uint8_t room[PART_MEMBER_BYTES];

    (void)part_member_put(room, &(struct part_member){7, 77, 1 << RPC_TXN_THEN});
    return kv_bytes(room, sizeof room);
}

static inline struct try_id own_try(uint64_t number)
{
    return (struct try_id){FAKE_GROUP, group_term(me->group), number};
}

static inline struct request *decide(uint64_t number, const char *words)
{
    return part(
        RPC_TXN_DECIDE,
        (struct part){.id = own_try(number), .age = number, .members = members()},
        words);
}

/* The oldest question gets this answer from a leader in term 6. */
static inline void answer(enum vote_word word)
{
    assert_non_null(questions.head);
    fake_turn_begin(me);
    reply_result(request_list_pop(&questions),
                 &(struct reply_result){.at = {.group = 7, .node = 2, .term = 6},
                                        .vote.word = word});
    settle();
}

static inline void answer_none(void)
{
    assert_non_null(questions.head);
    fake_turn_begin(me);
    reply_error(request_list_pop(&questions), KV_ENOLEADER, "nobody");
    settle();
}

#endif
