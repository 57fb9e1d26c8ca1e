/* tests/server/txn/test_coordinator_delegate.c - transactions that the group of a
 * contended key decides, although their first key is in another group. */
#include "rpc/feature_level.h"
#include "server/txn/coordinator.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

/* The first group only reads, so its key locks do not stop a copy. */
#define GUARDED "if A1 = 100 then incr B1 1"

/* Makes the key hot at `node` for about a second. */
static void heat(uint32_t node, const char *name)
{
    const struct claim claim = {.begin = kv_bytes_str(key(name))};

    for (uint32_t i = 0; i < 4096; i++) {
        coordinator_conflict_count(the_net->nodes[node].node, &claim);
    }
}

static uint64_t entries(uint32_t node, const char *name)
{
    return stats(node, name).proposals;
}

static bool hold_ends_from_2(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.from == 2 && is_method(f, "txn.end");
}

static bool hold_votes_for_2(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.kind == PEER_FORWARD_REPLY && f->head.from == 1 && f->head.to == 2;
}

static struct rpc_request in_session(uint64_t seq, const char *text)
{
    struct rpc_request q = once("", txn(text));

    q.options.has &= ~RPC_OPT_BIT(RPC_OPT_idem);
    OPTION(q, session, 7);
    OPTION(q, seq, seq);
    OPTION(q, ack, 1);
    return q;
}

/* ---- the choice of the deciding group ---- */

/* Returns the time for three rounds of concurrent transactions, each of which has a key
 * of its own between the operations `before` and `after`. */
static uint64_t rounds_us(const char *before, const char *after)
{
    uint64_t since_us = the_net->now_us;
    struct net_client *calls[24];
    char text[64];

    for (uint32_t round = 0; round < 3; round++) {
        for (uint32_t i = 0; i < KV_ARRAY_COUNT(calls); i++) {
            (void)snprintf(text, sizeof text, "%s incr Ax%u 1 %s", before, i, after);
            calls[i] = begin(1 + i % NODES, txn(text));
        }
        for (uint32_t i = 0; i < KV_ARRAY_COUNT(calls); i++) {
            assert_has(end(calls[i]), "then");
        }
    }
    return the_net->now_us - since_us;
}

static void a_hot_key_named_second_takes_at_most_twice_as_long(void **state)
{
    uint64_t first_us = rounds_us("incr B2 1", "");

    (void)state;
    assert_in_range(rounds_us("", "incr B3 1"), 0, 2 * first_us);
    assert_in_range(rounds_us("", "incr C3 1"), 0, 2 * first_us);
    assert_txn(1, "get B2 get B3 get C3 get Ax0", "then 72 72 72 9");
}

/* A group that decides appends one entry, and a participant two. */
static bool is_delegated(struct rpc_request q)
{
    uint64_t before = entries(2, "B");

    assert_has(run(1, q), "then");
    return entries(2, "B") - before == 1;
}

static void only_a_much_hotter_key_takes_the_decision_for_a_while(void **state)
{
    assert_false(is_delegated(txn("incr A1 1 incr B1 1")));
    heat(2, "B1");
    assert_true(is_delegated(txn("incr A1 1 incr B1 1")));
    assert_int_equal(last.reply.tries, 2);
    assert_true(is_delegated(txn("incr A1 1 incr B1 1")));
    assert_int_equal(last.reply.tries, 1); /* Node 1 has learned of the key. */
    assert_false(is_delegated(txn("incr A1 1 incr B2 1")));
    heat(1, "A2");
    assert_false(is_delegated(txn("incr A2 1 incr B1 1")));
    net_run_ms(*state, 1500);
    assert_false(is_delegated(txn("incr A1 1 incr B1 1")));
}

static void locks_and_adds_keep_the_first_group(void **state)
{
    uint64_t token = lock_take("Alock");
    char text[64];

    (void)state;
    heat(1, "B1");
    heat(2, "B1");
    (void)snprintf(text, sizeof text, "if Alock lock %llu then incr B1 1",
                   (unsigned long long)token);
    assert_false(is_delegated(txn(text)));
    assert_false(is_delegated(fenced("Alock", token, txn("incr A1 1 incr B1 1"))));
    assert_false(is_delegated(txn("add Aq x incr B1 1")));
    assert_true(is_delegated(txn("incr A1 1 incr B1 1")));
}

/* ---- results ---- */

static void the_reply_describes_the_first_group(void **state)
{
    struct rpc_request q = txn("incr A1 1 incr C1 2 incr B1 3 get A1 range B0 B9");
    uint64_t revs[3];

    (void)state;
    heat(2, "B1");
    OPTION(q, w, 3);
    assert_string_equal(run(3, q), "then 101 2 53 101 [1]");
    assert_int_equal(last.reply.tries, 2);
    assert_in_range(last.reply.replicas, 3, 3);
    assert_int_equal(last.reply.ats.count, 3);
    assert_int_equal(last.reply.at.group, group_named("A"));
    assert_int_equal(last.reply.rev, last.revs[0]);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(last.ats[i].group,
                         group_named((const char *[]){"A", "C", "B"}[i]));
        assert_int_equal(last.ats[i].rev, last.revs[i]);
        revs[i] = last.revs[i];
    }
    assert_txn(1, "get A1 get C1 get B1", "then 101 2 53");
    assert_memory_equal(last.revs, revs, sizeof revs);
}

/* ---- exactly once ---- */

static void a_retry_finds_the_receipt_whichever_group_decides(void **state)
{
    static const struct {
        const char *text, *first, *again;
    } rows[] = {
        {"incr A2 1 incr B1 1", "then 1 51", "then repeated 1 51"},
        {GUARDED, "then 52", "then repeated 52"},
        {"if A1 = 0 then incr B1 1", "else", "else repeated"},
    };
    uint64_t revs[KV_ARRAY_COUNT(rows)];

    assert_string_equal(run(1, in_session(9, "incr A3 1 incr B1 0")), "then 1 50");
    heat(2, "B1");
    for (uint32_t round = 0; round < 3; round++) {
        for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
            assert_string_equal(run(3, in_session(1 + i, rows[i].text)),
                                round == 0 ? rows[i].first : rows[i].again);
            revs[i] = round == 0 ? last.reply.rev : revs[i];
            assert_int_equal(last.reply.rev, revs[i]);
        }
        assert_string_equal(run(1, in_session(9, "incr A3 1 incr B1 0")),
                            "then repeated 1 50");
        assert_has(run(1, in_session(1, GUARDED)), "BAD_REQUEST");
        net_run_ms(*state, round == 1 ? 1500 : 0); /* The key cools down. */
    }
    assert_txn(2, "get A2 get B1", "then 1 52");
}

static void a_failure_is_recorded_in_the_receipt(void **state)
{
    (void)state;
    heat(2, "B1");
    assert_txn(2, "put B1 x", "then ok");
    assert_has(run(1, once("k", txn("incr A1 1 incr B1 1"))), "BAD_REQUEST");
    assert_txn(2, "put B1 5", "then ok");
    assert_has(run(1, once("k", txn("incr A1 1 incr B1 1"))), "BAD_REQUEST");
    assert_txn(2, "get A1 get B1", "then 100 5");
}

static void no_write_passes_a_reserved_receipt(void **state)
{
    struct net_client *original, *copy, *other;

    heat(2, "B1");
    original = stop_at(hold_ends_from_2, once("k", txn(GUARDED)));
    assert_get(2, "B1", "51");
    copy = begin(3, once("k", txn(GUARDED)));
    other = begin(3, once("k", on(RPC_KV_PUT, "A9", "x")));
    assert_waits(copy, 60);
    assert_waits(other, 1);
    net_release(*state);
    assert_ends(original, "then 51");
    assert_ends(copy, "then repeated 51");
    assert_has(end(other), "BAD_REQUEST");
    assert_txn(2, "get A9 get B1", "then - 51");
}

static void the_receipt_follows_the_outcome_if_the_delegate_fails(void **state)
{
    for (uint32_t is_decided = 0; is_decided < 2; is_decided++) {
        const char *idem = is_decided ? "decided" : "open";
        struct net_client *c;

        assert_true(net_run_until(*state, leaders_are_home, NULL, PATIENCE_MS));
        heat(1, "B1");
        c = stop_at(is_decided ? hold_ends_from_2 : hold_votes_for_2,
                    once(idem, txn(GUARDED)));
        assert_int_equal(stats(1, "A").txn_open, 1);
        net_kill(*state, 2);
        net_release(*state);
        assert_has(end(c), "UNKNOWN");
        assert_string_equal(run(1, once(idem, txn(GUARDED))),
                            is_decided ? "then repeated 52" : "then 51");
        assert_int_equal(net_start(*state, 2), 0);
    }
    assert_get(1, "B1", "52");
}

/* ---- one idempotency key, with the keys in two orders ---- */

static void the_keys_in_another_order_are_not_written_again(void **state)
{
    static const char *const orders[][2] = {
        {"incr A1 1 incr B1 1", "incr B1 1 incr A1 1"},
        {"incr A1 1 incr a1 1", "incr a1 1 incr A1 1"},
        {"incr A1 1 incr B1 1 incr C1 1", "incr C1 1 incr B1 1 incr A1 1"},
        {"incr A1 1 incr a1 1 incr B1 1", "incr a1 1 incr B1 1 incr A1 1"},
        {"if A9 = x then get B1 else incr A1 1",
         "if B9 = x then get B1 else incr A1 1"},
    };
    enum {
        PLAIN,
        DELEGATED,
        WAYS_COUNT
    };
    char idem[16];

    (void)state;
    for (uint32_t i = 0; i < WAYS_COUNT * KV_ARRAY_COUNT(orders); i++) {
        const char *const *order = orders[i / WAYS_COUNT];

        (void)snprintf(idem, sizeof idem, "order-%u", i);
        assert_null(strstr(run(1, once(idem, txn(order[0]))), "BAD_REQUEST"));
        for (uint32_t node = 2; node <= NODES && i % WAYS_COUNT == DELEGATED; node++) {
            heat(node, "A1");
        }
        assert_has(run(2, once(idem, txn(order[1]))), "used for a different request");
        assert_has(run(3, once(idem, txn(order[0]))), "repeated");
        assert_formatted(run(1, on(RPC_KV_GET, "A1", "")), "%u", 101 + i);
    }
}

/* Each order only reads in the other's first group, so no key lock is between them. */
static void two_orders_at_once_write_once(void **state)
{
    struct net_client *one =
        stop_at(hold_votes, once("k", txn("if A1 = 100 if B1 = 50 then incr A2 1")));
    struct net_client *two =
        begin(2, once("k", txn("if B1 = 50 if A1 = 100 then incr B2 1")));

    assert_waits(two, 60);
    net_release(*state);
    assert_ends(one, "then 1");
    assert_has(end(two), "used for a different request");
    assert_txn(3, "get A2 get B2", "then 1 -");
}

static bool first_node_has_map(struct net *net, void *ctx)
{
    (void)ctx;
    return net->nodes[1].node->map_known;
}

static void a_reservation_survives_a_restart_of_the_first_group(void **state)
{
    struct net_client *c;

    heat(2, "B1");
    c = stop_at(hold_ends_from_2, once("k", txn(GUARDED)));
    net_kill(*state, 1);
    net_kill(*state, 3);
    assert_ends(c, "CLOSED");
    assert_int_equal(net_start(*state, 1), 0);
    assert_int_equal(net_start(*state, 3), 0);
    assert_true(net_run_until(*state, first_node_has_map, NULL, 5000));
    net_release(*state);
    assert_string_equal(run(1, once("k", txn(GUARDED))), "then repeated 51");
    assert_get(1, "B1", "51");
}

REDIS_TESTS_MAIN(CROSS_TEST(a_hot_key_named_second_takes_at_most_twice_as_long),
                 CROSS_TEST(only_a_much_hotter_key_takes_the_decision_for_a_while),
                 CROSS_TEST(locks_and_adds_keep_the_first_group),
                 CROSS_TEST(the_reply_describes_the_first_group),
                 CROSS_TEST(a_retry_finds_the_receipt_whichever_group_decides),
                 CROSS_TEST(a_failure_is_recorded_in_the_receipt),
                 CROSS_TEST(no_write_passes_a_reserved_receipt),
                 CROSS_TEST(the_keys_in_another_order_are_not_written_again),
                 CROSS_TEST(two_orders_at_once_write_once),
                 CROSS_TEST(the_receipt_follows_the_outcome_if_the_delegate_fails),
                 CROSS_TEST(a_reservation_survives_a_restart_of_the_first_group))
