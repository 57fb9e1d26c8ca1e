/* tests/server/lock/test_fenced_read.c - each kind of read with fencing tokens, on
 * three nodes. The locks are in the group of C, and the reads cover those of A or B. */
#include "rpc/feature_level.h"
#include "rpc/waits.h"
#include "server/watch/watch.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

enum kind {
    GET,
    QUORUM_GET,
    STALE_RANGE,
    FILLING_GET,
    RANGE,
    COUNT,
    SNAPSHOT,
    TXN_OF_ONE_GROUP,
    TXN_WITH_SESSION,
    TXN_OF_TWO_GROUPS,
    TXN_WITH_RANGE,
    KEY_WATCH,
    RANGE_WATCH,
    KINDS,
};

/* Each of these reads B1. */
static struct rpc_request read_of(enum kind kind)
{
    struct rpc_request get = on(RPC_KV_GET, "B1", "");
    struct rpc_request q = on(RPC_KV_RANGE, "A", "C");

    switch (kind) {
    case GET:
        return get;
    case QUORUM_GET:
        OPTION(get, level, RPC_QUORUM);
        OPTION(get, r, 2);
        return get;
    case STALE_RANGE:
        OPTION(q, level, RPC_STALE);
        return q;
    case FILLING_GET:
        OPTION(get, fill_ms, 1000);
        return get;
    case COUNT:
        return on(RPC_KV_COUNT, "A", "C");
    case SNAPSHOT:
        OPTION(q, snapshot, true);
        return q;
    case TXN_OF_ONE_GROUP:
        return txn("get B1 get B2");
    case TXN_WITH_SESSION:
        q = txn("get B1");
        OPTION(q, session, 7);
        OPTION(q, seq, 1);
        OPTION(q, stamp, 1);
        return q;
    case TXN_OF_TWO_GROUPS:
        return txn("if A1 = 100 then get B1 else get A2");
    case TXN_WITH_RANGE:
        return txn("get A1 range A C");
    case KEY_WATCH:
        return on(RPC_KV_WATCH, "B1", "");
    case RANGE_WATCH:
        q.method = RPC_KV_WATCH;
        q.is_range = true;
        return q;
    default:
        return q;
    }
}

struct tokens {
    uint64_t inner, outer;
};

static struct tokens locks_take(void)
{
    return (struct tokens){lock_take("Cinner"), lock_take("Couter")};
}

static struct rpc_request nested(struct tokens tokens, struct rpc_request q)
{
    static uint8_t under[RPC_UNDER_BYTES_MAX];
    const struct rpc_under outer = {kv_bytes_str(key("Couter")), tokens.outer};

    OPTION(q, under, kv_bytes(under, (size_t)(rpc_under_put(under, &outer) - under)));
    return fenced("Cinner", tokens.inner, q);
}

static void assert_succeeds(uint32_t node, struct rpc_request q)
{
    const char *words = run(node, q);

    if (last.reply.error != 0) {
        fail_msg("%s: %s", rpc_method_name(q.method), words);
    }
}

static void a_read_shuts_out_the_former_holders_of_all_its_locks(void **state)
{
    (void)state;
    for (enum kind kind = 0; kind < KINDS; kind++) {
        struct tokens former = locks_take(), current;
        struct rpc_request put = on(RPC_KV_PUT, "B1", "x");

        assert_succeeds(1, nested(former, put));
        current = locks_take();
        assert_succeeds(1 + kind % 3, nested(current, read_of(kind)));
        assert_has(run(1, fenced("Cinner", former.inner, put)), "FENCED");
        assert_has(run(1, fenced("Couter", former.outer, put)), "FENCED");
    }
}

static void a_read_with_any_superseded_token_is_refused(void **state)
{
    struct tokens former = locks_take(), current = locks_take();
    const struct tokens mixed[] = {{former.inner, current.outer},
                                   {current.inner, former.outer}};

    (void)state;
    assert_succeeds(1, nested(current, on(RPC_KV_PUT, "B1", "x")));
    for (enum kind kind = 0; kind < KINDS; kind++) {
        for (size_t i = 0; i < KV_ARRAY_COUNT(mixed); i++) {
            assert_has(run(1 + kind % 3, nested(mixed[i], read_of(kind))), "FENCED");
        }
    }
}

static uint64_t revs_sum(void)
{
    return group_rev(replica(1, "A")) + group_rev(replica(2, "B")) +
           group_rev(replica(3, "C"));
}

static void a_read_with_known_tokens_needs_no_log_entry(void **state)
{
    struct tokens tokens = locks_take();
    uint64_t before;

    (void)state;
    assert_succeeds(1, nested(tokens, read_of(RANGE)));
    before = revs_sum();
    for (enum kind kind = 0; kind < KINDS; kind++) {
        for (uint32_t node = 1; node <= 3; node++) {
            assert_succeeds(node, nested(tokens, read_of(kind)));
        }
    }
    assert_int_equal(revs_sum(), before);
}

static void a_transaction_may_compare_a_lock_and_read_any_range(void **state)
{
    struct tokens former = locks_take(), current = locks_take();
    char text[100];

    (void)state;
    (void)snprintf(text, sizeof text, "if Cinner lock %llu then range A C9",
                   (unsigned long long)current.inner);
    assert_string_equal(run(1, nested(current, txn(text))), "then [3]");
    former.inner = current.inner;
    assert_has(run(1, nested(former, txn(text))), "FENCED");
}

static void a_get_that_waits_for_a_fill_is_checked_again(void **state)
{
    struct rpc_request get = on(RPC_KV_GET, "B2", "");
    struct net_client *waiter;

    (void)state;
    OPTION(get, fill_ms, 3000);
    assert_succeeds(1, nested(locks_take(), get));
    assert_int_not_equal(last.reply.fill, 0);
    OPTION(get, wait_ms, 3000);
    waiter = begin(1, nested(locks_take(), get));
    assert_waits(waiter, 100);
    assert_succeeds(1, nested(locks_take(), on(RPC_KV_PUT, "B2", "x")));
    assert_has(end(waiter), "FENCED");
}

static void a_client_that_leaves_during_the_check_leaves_no_watch(void **state)
{
    struct tokens tokens = locks_take();
    struct watches_stats stats;

    net_disconnect(*state, stop_at(hold_votes, nested(tokens, read_of(RANGE_WATCH))));
    net_run_ms(*state, 10);
    net_release(*state);
    net_run_ms(*state, 200);
    watches_stats_get(the_net->nodes[1].node->watches, &stats);
    assert_int_equal(stats.open, 0);
}

static void below_its_feature_level_a_transaction_is_logged(void **state)
{
    struct tokens tokens = locks_take();
    struct map *map = &the_net->nodes[1].node->map;
    uint64_t before;

    (void)state;
    map->level = LEVEL_FENCED_READS - 1;
    for (enum kind kind = 0; kind < KINDS; kind++) {
        if (kind != TXN_WITH_SESSION) { /* A write would need a valid stamp. */
            assert_succeeds(1, nested(tokens, read_of(kind)));
        }
    }
    before = revs_sum();
    assert_succeeds(1, nested(tokens, read_of(TXN_OF_TWO_GROUPS)));
    assert_true(revs_sum() > before);
    map->level = LEVEL_FENCED_READS;
}

REDIS_TESTS_MAIN(CROSS_TEST(a_read_shuts_out_the_former_holders_of_all_its_locks),
                 CROSS_TEST(a_read_with_any_superseded_token_is_refused),
                 CROSS_TEST(a_read_with_known_tokens_needs_no_log_entry),
                 CROSS_TEST(a_transaction_may_compare_a_lock_and_read_any_range),
                 CROSS_TEST(a_get_that_waits_for_a_fill_is_checked_again),
                 CROSS_TEST(a_client_that_leaves_during_the_check_leaves_no_watch),
                 CROSS_TEST(below_its_feature_level_a_transaction_is_logged))
