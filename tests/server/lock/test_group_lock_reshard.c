/* tests/server/lock/test_group_lock_reshard.c - leases, fences and deadlock detection
 * while slots move between groups, on whole nodes.
 * Tier: ci */
#include "server/cluster/balance.h"
#include "rpc/waits.h"
#include "tests/lib/node_lock_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    LEASE_MS = 8000,
    LONG_MS = 55000,
    GROUPS = 4, /* Of the fixture. */
    ADDED = GROUPS + 1,
};

struct name {
    char text[16];
};

/* Returns a name whose slot belongs to `before` among four groups, and to `after` among
 * five. */
static struct name name_in(struct fixture *f, const char *prefix, uint16_t before,
                           uint16_t after)
{
    static uint16_t slots[2][KV_SLOTS];
    struct name name = {0};

    if (slots[0][0] == 0) {
        struct map *m = kv_mem_zalloc(sizeof *m);
        struct arena arena;

        assert_non_null(m);
        *m = f->net->nodes[1].node->map;
        memcpy(slots[0], m->slots, sizeof m->slots);
        m->groups[m->groups_count++].id = ADDED;
        arena_init(&arena, 4096, 0);
        assert_int_equal(map_derive_slots(m, &arena), 0);
        memcpy(slots[1], m->slots, sizeof m->slots);
        arena_close(&arena);
        kv_mem_free(m);
    }
    for (int i = 0; i < 10000; i++) {
        uint16_t slot;

        (void)snprintf(name.text, sizeof name.text, "%s%d", prefix, i);
        slot = slot_of(kv_bytes_str(name.text));
        if (slots[0][slot] == before && slots[1][slot] == after) {
            return name;
        }
    }
    fail_msg("no such name");
    return name;
}

static void job_start(struct fixture *f, const char *ids)
{
    struct rpc_request q = request_of(RPC_CLUSTER_SET_GROUPS, "");

    q.value = kv_bytes_str(ids);
    q.count = map_last_group(reshard_map(f->net));
    for (uint32_t i = 0; call(f, &q) != 0; i++) {
        assert_true(i < 100); /* Until meta knows the write quorums of all groups. */
        net_run_ms(f->net, 100);
    }
    net_run_ms(f->net, 10);
    assert_int_not_equal(f->net->nodes[1].node->map.job, MAP_JOB_NONE);
}

/* True once node 1's map gives the name `ctx` to the added group. */
static bool is_in_added(struct net *net, void *ctx)
{
    return net_group_of(net, ctx) == ADDED;
}

static bool has_left_added(struct net *net, void *ctx)
{
    return !is_in_added(net, ctx);
}

static bool job_has_ended(struct net *net, void *ctx)
{
    (void)ctx;
    return net->nodes[1].node->map.job == MAP_JOB_NONE;
}

static uint64_t now_ms(const struct fixture *f)
{
    return f->net->now_us / 1000;
}

static uint64_t hold(struct fixture *f, const char *name, const char *owner,
                     uint32_t permits, uint32_t ttl_ms)
{
    struct rpc_request q = acquire_of(name, owner, 0);

    if (permits > 1) {
        q.method = RPC_SEM_ACQUIRE;
        q.permits = permits;
    }
    q.options.ttl_ms = ttl_ms;
    assert_int_equal(call(f, &q), 0);
    assert_true(f->reply.acquired);
    return f->reply.lock_token;
}

static uint64_t hold_long(struct fixture *f, const char *name, const char *owner)
{
    return hold(f, name, owner, 1, 10 * LONG_MS);
}

static struct net_client *begin(struct fixture *f, struct rpc_request *q)
{
    struct net_client *c = net_connect(f->net, f->net->nodes_count);

    q->options.deadline_ms = LONG_MS;
    (void)net_ask(f->net, c, q);
    net_run_ms(f->net, 20);
    return c;
}

static void under_set(struct rpc_request *q, uint8_t *room, const char *lock,
                      uint64_t token)
{
    const uint8_t *end =
        rpc_under_put(room, &(struct rpc_under){kv_bytes_str(lock), token});

    q->options.under = kv_bytes(room, (size_t)(end - room));
    q->options.has |= RPC_OPT_BIT(RPC_OPT_under);
}

/* Waits for a lock; with `under` unless `token` is 0. */
static struct net_client *wait_for(struct fixture *f, const char *name,
                                   const char *held, uint64_t token)
{
    struct rpc_request q = acquire_of(name, held, LONG_MS);
    uint8_t under[RPC_UNDER_BYTES_MAX];

    q.options.ttl_ms = LONG_MS;
    if (token != 0) {
        under_set(&q, under, held, token);
    }
    return begin(f, &q);
}

static bool has_reply(struct fixture *f, struct net_client *c, enum rpc_method method)
{
    struct kv_bytes message;

    if (!net_take(c, &message)) {
        return false;
    }
    assert_int_equal(rpc_reply_decode(&f->decoder, message, method, &f->reply), 0);
    assert_int_equal(f->reply.error, 0);
    return true;
}

/* ---- leases ---- */

static void a_moved_lock_gets_a_full_lease_and_keeps_its_queue(void **state)
{
    struct fixture *f = *state;
    struct name lock = name_in(f, "l", 1, ADDED);
    uint64_t token = hold(f, lock.text, "ann", 1, LEASE_MS), moved_ms, next;
    struct net_client *first = wait_for(f, lock.text, "bob", 0);
    struct net_client *second = wait_for(f, lock.text, "cat", 0), *follower;
    struct rpc_request q = request_of(RPC_LOCK_INFO, lock.text);

    q.options.after = token;
    q.options.wait_ms = LONG_MS;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_after) | RPC_OPT_BIT(RPC_OPT_wait_ms);
    follower = begin(f, &q);
    net_run_ms(f->net, 1000);
    job_start(f, "1-5");
    assert_true(net_run_until(f->net, is_in_added, lock.text, LEASE_MS - 2000));
    moved_ms = now_ms(f);
    for (uint32_t id = 1; id <= f->net->nodes_count; id++) {
        balance_enable(f->net->nodes[id].node, false); /* A transfer renews leases. */
    }

    assert_true(net_run_until(f->net, net_has_reply, first, LEASE_MS + 500));
    assert_true(now_ms(f) - moved_ms >= LEASE_MS - 100);
    assert_true(has_reply(f, first, RPC_LOCK_ACQUIRE) && f->reply.acquired);
    next = f->reply.lock_token;
    assert_true(next > token);
    net_run_ms(f->net, 100);
    assert_true(has_reply(f, follower, RPC_LOCK_INFO) && f->reply.last_token == next);
    assert_false(has_reply(f, second, RPC_LOCK_ACQUIRE));
    assert_true(release(f, lock.text, next));
    net_run_ms(f->net, 100);
    assert_true(has_reply(f, second, RPC_LOCK_ACQUIRE) && f->reply.acquired);
}

/* Nothing but the scan after the handoff can give these locks their leases. */
static void arriving_locks_expire_and_others_keep_their_leases(void **state)
{
    struct fixture *f = *state;
    struct name own = name_in(f, "own", 1, 1), moving = name_in(f, "l", 1, ADDED);
    uint64_t held_ms, moved_ms;

    reshard_to(f->net, "1-5");
    (void)hold(f, own.text, "ann", 1, LEASE_MS);
    (void)hold(f, moving.text, "ann", 1, LEASE_MS);
    held_ms = now_ms(f);
    net_run_ms(f->net, 1000);
    job_start(f, "1-4");
    assert_true(net_run_until(f->net, has_left_added, moving.text, LEASE_MS - 2000));
    moved_ms = now_ms(f);

    net_run_ms(f->net, held_ms + LEASE_MS - 200 - now_ms(f));
    assert_int_equal(acquire(f, own.text, "bob"), 0);
    net_run_ms(f->net, 400);
    assert_int_not_equal(acquire(f, own.text, "bob"), 0);
    net_run_ms(f->net, moved_ms + LEASE_MS - 200 - now_ms(f));
    assert_int_equal(acquire(f, moving.text, "bob"), 0);
    net_run_ms(f->net, 400);
    assert_int_not_equal(acquire(f, moving.text, "bob"), 0);
}

static void a_holder_renews_and_writes_throughout_a_job(void **state)
{
    struct fixture *f = *state;
    struct name lock = name_in(f, "l", 2, ADDED);
    struct name keys[] = {name_in(f, "k", 1, ADDED), name_in(f, "k", 2, 2),
                          name_in(f, "k", 3, ADDED)};
    uint64_t token = acquire(f, lock.text, "ann");

    job_start(f, "1-5");
    for (uint32_t i = 0; !job_has_ended(f->net, NULL); i++) {
        assert_true(i < 10000);
        assert_int_equal(keepalive(f, lock.text, token), 0);
        assert_int_equal(fenced_put(f, keys[i % 3].text, lock.text, token), 0);
        assert_int_equal(fenced_get(f, keys[i % 3].text, lock.text, token), 0);
        net_run_ms(f->net, 3);
    }
    assert_int_equal(group_of(f, lock.text), ADDED);
}

/* ---- fences ---- */

enum access {
    ACCESS_PUT,
    ACCESS_GET,
    ACCESS_OUTER, /* A put whose inner lock is "inner". */
    ACCESS_TXN,   /* Writes the key, and keys of other groups. */
    ACCESSES_COUNT,
};

static int access_key(struct fixture *f, enum access how, const char *key,
                      const char *lock, uint64_t token)
{
    struct rpc_request q = request_of(how == ACCESS_GET ? RPC_KV_GET : RPC_KV_PUT, key);
    uint8_t under[RPC_UNDER_BYTES_MAX];
    struct buf txn;
    int rc;

    buf_init(&txn, 1024);
    fence(&q, lock, token);
    if (how == ACCESS_OUTER) {
        fence(&q, "inner", hold_long(f, "inner", "ann"));
        under_set(&q, under, lock, token);
    } else if (how == ACCESS_TXN) {
        struct name other = name_in(f, "other", GROUPS, GROUPS);
        const struct rpc_txn_op ops[] = {
            {.verb = RPC_TXN_PUT, .key = q.key},
            {.verb = RPC_TXN_PUT, .key = kv_bytes_str(other.text)}};

        rpc_txn_encode(&txn, &(struct rpc_txn){.ops = {ops}, .ops_count = {2}});
        q.method = RPC_KV_TXN;
        q.txn_packed = buf_bytes(&txn);
    }
    rc = call(f, &q);
    buf_close(&txn);
    return rc;
}

/* Each kind of access is the first one after the job, and has a lock of its own. */
static void a_former_holder_stays_refused_whatever_moves(void **state)
{
    static const struct {
        uint16_t key[2], lock[2];
    } rows[] = {
        {{1, ADDED}, {2, 2}},     /* The key moves. */
        {{1, ADDED}, {1, 1}},     /* It leaves its lock. */
        {{1, 1}, {1, ADDED}},     /* The lock leaves the key. */
        {{1, ADDED}, {2, ADDED}}, /* They meet. */
        {{3, 3}, {2, ADDED}},     /* The lock moves. */
    };
    struct {
        struct name key, lock;
        uint64_t former, holder;
    } cases[KV_ARRAY_COUNT(rows) * ACCESSES_COUNT];
    struct fixture *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        const uint16_t *key = rows[i / ACCESSES_COUNT].key;
        const uint16_t *lock = rows[i / ACCESSES_COUNT].lock;
        const char prefix[] = {(char)('a' + i), 0};
        const char *name = cases[i].lock.text;

        cases[i].key = name_in(f, "k", key[0], key[1]);
        cases[i].lock = name_in(f, prefix, lock[0], lock[1]);
        cases[i].former = hold_long(f, name, "ann");
        assert_true(release(f, name, cases[i].former));
        cases[i].holder = hold_long(f, name, "bob");
        assert_int_equal(fenced_put(f, cases[i].key.text, name, cases[i].holder), 0);
    }
    job_start(f, "1-5");
    reshard_finish(f->net);
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        enum access how = (enum access)(i % ACCESSES_COUNT);
        const char *key = cases[i].key.text, *lock = cases[i].lock.text;

        assert_int_equal(access_key(f, how, key, lock, cases[i].former), KV_EFENCED);
        assert_int_equal(access_key(f, how, key, lock, cases[i].holder + 1000000),
                         KV_EFENCED);
        assert_int_equal(access_key(f, how, key, lock, cases[i].holder), 0);
        assert_int_equal(access_key(f, how, key, lock, cases[i].former), KV_EFENCED);
    }
}

/* The destination has a mark, and its node a view, from the former holder's time. */
static void marks_and_views_from_before_the_handoff_are_not_trusted(void **state)
{
    struct fixture *f = *state;
    struct name lock = name_in(f, "l", 2, ADDED), key = name_in(f, "k", 1, ADDED);
    struct name staying = name_in(f, "k", 1, 1);
    uint64_t former, holder;

    reshard_to(f->net, "1-5");
    former = hold_long(f, lock.text, "ann");
    assert_int_equal(fenced_put(f, staying.text, lock.text, former), 0);
    assert_true(release(f, lock.text, former));
    holder = hold_long(f, lock.text, "bob");
    assert_int_equal(fenced_put(f, key.text, lock.text, holder), 0);

    reshard_to(f->net, "1-4");
    assert_int_equal(fenced_put(f, key.text, lock.text, former), KV_EFENCED);
    assert_int_equal(fenced_put(f, key.text, lock.text, holder), 0);
}

static void a_replaced_holder_of_a_semaphore_stays_refused(void **state)
{
    struct fixture *f = *state;
    struct name sem = name_in(f, "s", 1, 1), key = name_in(f, "k", 1, ADDED);
    struct rpc_request q = request_of(RPC_KV_PUT, key.text);
    uint64_t tokens[4];

    for (int i = 0; i < 4; i++) {
        const char owner[] = {(char)('a' + i), 0};

        tokens[i] = hold(f, sem.text, owner, 4, LONG_MS);
    }
    for (int i = 0; i < 4; i += 2) {
        assert_true(release(f, sem.text, tokens[i]));
        assert_int_equal(fenced_put(f, key.text, sem.text, tokens[i]), KV_EFENCED);
    }
    reshard_to(f->net, "1-5");

    /* The client's idea of the oldest holder must not become the mark. */
    fence(&q, sem.text, tokens[3]);
    q.options.fence_oldest = tokens[0];
    assert_int_equal(call(f, &q), 0);
    for (int i = 0; i < 4; i++) {
        for (enum access how = ACCESS_PUT; how < ACCESSES_COUNT; how++) {
            assert_int_equal(access_key(f, how, key.text, sem.text, tokens[i]),
                             i % 2 == 0 ? KV_EFENCED : 0);
        }
    }
}

static void a_retry_gets_its_result_after_its_lock_is_lost(void **state)
{
    struct fixture *f = *state;
    struct name lock = name_in(f, "l", 2, 2), key = name_in(f, "k", 1, ADDED);
    uint64_t token = acquire(f, lock.text, "ann");
    struct rpc_request q = request_of(RPC_KV_INCR, key.text);
    struct env *env = f->net->nodes[1].node->env;

    q.delta = 1;
    q.options.idem = kv_bytes_str("job");
    q.options.stamp = env->ops->wall_ms(env);
    q.options.has |= RPC_OPT_BIT(RPC_OPT_idem) | RPC_OPT_BIT(RPC_OPT_stamp);
    fence(&q, lock.text, token);
    assert_int_equal(call(f, &q), 0);
    assert_true(release(f, lock.text, token));
    reshard_to(f->net, "1-5");
    assert_int_equal(call(f, &q), 0);
    assert_int_equal(f->reply.number, 1);
    assert_int_equal(fenced_put(f, key.text, lock.text, token), KV_EFENCED);
}

static void a_revoked_token_is_refused_everywhere_throughout_jobs(void **state)
{
    static const char *const jobs[] = {"1-5", "1-4"};
    struct fixture *f = *state;
    struct name lock = name_in(f, "l", 2, ADDED);
    struct name keys[] = {name_in(f, "k", 1, ADDED), name_in(f, "k", 2, 2),
                          name_in(f, "k", 4, ADDED), name_in(f, "k", 4, 4)};

    for (size_t j = 0; j < KV_ARRAY_COUNT(jobs); j++) {
        job_start(f, jobs[j]);
        for (uint32_t i = 0; i < 4 || !job_has_ended(f->net, NULL); i++) {
            struct rpc_request q = request_of(RPC_LOCK_REVOKE, lock.text);

            assert_true(i < 2000);
            q.token = hold_long(f, lock.text, "ann");
            for (size_t k = 0; k < KV_ARRAY_COUNT(keys); k++) {
                assert_int_equal(fenced_put(f, keys[k].text, lock.text, q.token), 0);
            }
            assert_int_equal(call(f, &q), 0);
            assert_true(f->reply.released);
            for (size_t k = 0; k < KV_ARRAY_COUNT(keys); k++) {
                assert_int_equal(fenced_put(f, keys[k].text, lock.text, q.token),
                                 KV_EFENCED);
            }
            net_run_ms(f->net, i < 100 ? 1 : 200);
        }
    }
}

/* A group that has taken part in a handoff trusts its mark, so a revocation must raise
 * that mark even if its row is not in the page cache. */
static void a_revocation_raises_a_mark_that_is_on_disk_only(void **state)
{
    struct fixture *f = *state;
    struct name lock = name_in(f, "l", 2, 2), key = name_in(f, "k", 1, 1);
    struct rpc_request q = request_of(RPC_LOCK_REVOKE, lock.text);

    job_start(f, "1-5");
    assert_true(net_run_until(f->net, job_has_ended, NULL, 60000));
    q.token = hold_long(f, lock.text, "ann");
    assert_int_equal(fenced_put(f, key.text, lock.text, q.token), 0);
    for (int round = 0; round < 2; round++) { /* A checkpoint; a test of the state. */
        net_run_ms(f->net, 3000);
        for (uint32_t id = 1; id <= f->net->nodes_count; id++) {
            f->net->nodes[id].node->config.cold_bytes_min = 0;
            mem_store_cool(f->net->nodes[id].store, 1);
        }
    }
    assert_int_equal(call(f, &q), 0);
    assert_true(f->reply.released);
    assert_int_equal(fenced_put(f, key.text, lock.text, q.token), KV_EFENCED);
}

/* ---- waits ---- */

static uint32_t waiters_count(struct fixture *f)
{
    struct rpc_request q = request_of(RPC_CLUSTER_WAITS, "");
    struct rpc_wait w;
    uint32_t count = 0;

    assert_int_equal(call(f, &q), 0);
    while (rpc_wait_next(&f->reply.value, &w)) {
        count += w.kind == RPC_WAIT_WAITER;
    }
    return count;
}

/* The job leaves the sparse ids 2 to 5. */
static void only_a_real_deadlock_has_a_victim_across_a_job(void **state)
{
    struct fixture *f = *state;
    struct name a = name_in(f, "a", 1, 1), b = name_in(f, "b", 2, ADDED);
    uint64_t token_a = hold_long(f, a.text, "a"), token_b = hold_long(f, b.text, "b");
    uint64_t token_c = hold_long(f, "c", "c");
    struct net_client *first = wait_for(f, a.text, b.text, token_b);
    struct net_client *behind = wait_for(f, b.text, "c", token_c), *second;

    net_run_ms(f->net, 1500);
    job_start(f, "2-5");
    for (uint32_t i = 0; !job_has_ended(f->net, NULL); i++) {
        assert_true(i < 2000);
        assert_int_equal(waiters_count(f), 2);
        net_run_ms(f->net, i < 400 ? 3 : 200);
    }
    assert_false(has_reply(f, first, RPC_LOCK_ACQUIRE));

    second = wait_for(f, b.text, a.text, token_a);
    assert_true(net_run_until(f->net, net_has_reply, second, 5000));
    assert_true(has_reply(f, second, RPC_LOCK_ACQUIRE));
    assert_true(!f->reply.acquired && f->reply.told.len > 0);
    net_run_ms(f->net, 2000);
    assert_false(has_reply(f, first, RPC_LOCK_ACQUIRE));
    assert_false(has_reply(f, behind, RPC_LOCK_ACQUIRE));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(a_moved_lock_gets_a_full_lease_and_keeps_its_queue),
        CASE(arriving_locks_expire_and_others_keep_their_leases),
        CASE(a_holder_renews_and_writes_throughout_a_job),
        CASE(a_former_holder_stays_refused_whatever_moves),
        SPREAD(a_former_holder_stays_refused_whatever_moves),
        ALONE(marks_and_views_from_before_the_handoff_are_not_trusted),
        CASE(a_replaced_holder_of_a_semaphore_stays_refused),
        CASE(a_retry_gets_its_result_after_its_lock_is_lost),
        CASE(a_revoked_token_is_refused_everywhere_throughout_jobs),
        CASE(a_revocation_raises_a_mark_that_is_on_disk_only),
        CASE(only_a_real_deadlock_has_a_victim_across_a_job),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/group_lock_reshard", tests, NULL, NULL);
}
