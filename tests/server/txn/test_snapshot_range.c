/* tests/server/txn/test_snapshot_range.c - snapshot ranges on three nodes. */
#include "rpc/token.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"
#include "tests/lib/node_fixture_txn.h"

static struct rpc_request snapshot(const char *from, const char *to)
{
    struct rpc_request q = on(RPC_KV_RANGE, from, to);

    OPTION(q, snapshot, true);
    return q;
}

static struct rpc_request snapshot_of_all(void)
{
    struct rpc_request q = snapshot("A", "A");

    q.begin = q.end = kv_bytes(NULL, 0);
    return q;
}

static void reads_every_group_without_a_log_entry(void **state)
{
    uint64_t rev = group_rev(replica(2, "B"));

    (void)state;
    assert_string_equal(run(3, snapshot_of_all()), "[3]");
    assert_int_equal(last.reply.ats.count, GROUPS);
    assert_int_equal(token_rev(last.reply.token, group_named("B")), rev);
    assert_int_equal(group_rev(replica(2, "B")), rev);
    assert_string_equal(run(3, snapshot("A2", "C9")), "[2]");
    assert_string_equal(run(3, snapshot("C", "A")), "[0]");
    assert_string_equal(run(3, snapshot("B", "B9")), "[1]");
    assert_int_equal(last.reply.ats.count, 1);
    assert_txn(3, "if C1 = 0 then range A C get C1 range B C9", "then [2] 0 [2]");
}

static void waits_for_a_partly_applied_transaction(void **state)
{
    struct net_client *writer = stop_at(hold_ends, txn("put A2 x put B2 x"));
    struct net_client *reader = begin(3, snapshot_of_all());

    assert_waits(reader, 20);
    net_release(*state);
    assert_ends(reader, "[5]");
    assert_ends(writer, "then ok ok");
}

/* The question to node 2 is held, so a write there falls within the attempt. */
static void only_a_write_within_its_bounds_makes_it_read_again(void **state)
{
    for (int is_within = 0; is_within < 2; is_within++) {
        struct net_client *reader = stop_at(hold_questions, txn("get A1 range A B5"));

        assert_string_equal(run(2, on(RPC_KV_PUT, is_within ? "B4" : "B5", "x")), "ok");
        net_release(*state);
        assert_ends(reader, is_within ? "then 100 [3]" : "then 100 [2]");
        assert_int_equal(last.reply.tries, 1 + is_within);
    }
}

static void an_oversized_range_is_refused_with_alternatives(void **state)
{
    (void)state;
    assert_txn(1, "put A2 *700000 put B2 *700000", "then ok ok");
    assert_string_equal(run(3, snapshot_of_all()), "[5]");
    assert_txn(1, "put C2 *700000", "then ok");
    assert_has(run(3, snapshot_of_all()), "TOO_LARGE");
    assert_has(last.words, "in pages without the option snapshot, or use kvctl export");
}

static size_t bytes_to_coordinator;

static bool bytes_count(struct net *net, const struct peer_frame *f)
{
    (void)net;
    bytes_to_coordinator += f->head.kind == PEER_FORWARD_REPLY ? f->body.len : 0;
    return false;
}

static void a_large_share_is_sent_only_if_the_total_fits(void **state)
{
    (void)state;
    assert_txn(1, "put B2 *700000 put B3 *700000", "then ok ok");
    net_run_ms(the_net, 100); /* A heartbeat announces the commit. */
    assert_txn(1, "get A1 range A C9", "then 100 [5]");
    assert_int_equal(last.reply.tries, 1);
    assert_txn(1, "put C2 *700000 put C3 *700000", "then ok ok");
    /* With claims the leaders read, so the results would travel. */
    the_net->nodes[1].node->config.limits.unclaimed_tries = 0;
    the_net->hold = bytes_count;
    assert_has(run(1, txn("get A1 range A C9")), "TOO_LARGE");
    assert_in_range(bytes_to_coordinator, 1, 10000);
}

static void options_that_it_cannot_honor_are_refused(void **state)
{
    struct rpc_request limited = snapshot_of_all(), stale = limited;

    (void)state;
    OPTION(limited, limit, 1);
    OPTION(stale, level, RPC_STALE);
    assert_has(run(3, limited), "options snapshot and limit are mutually exclusive");
    assert_has(run(3, stale), "requires consistency level linearizable");
    assert_has(run(3, txn("range A C del A1")), "CROSS_SLOT");
    assert_get(3, "A1", "100");
}

static void needs_the_read_permission_for_the_whole_range(void **state)
{
    struct net *net = *state;
    char permissions[100];

    tags_find(net);
    (void)snprintf(permissions, sizeof permissions, "r:%s", key("B"));
    user_put(net, "ann", permissions);
    assert_ends(begin_on(connect_as(net, 3, "ann"), snapshot("B", "B9")), "[0]");
    assert_has(end(begin_on(connect_as(net, 3, "ann"), snapshot("B", "C"))), "DENIED");
    assert_has(end(begin_on(connect_as(net, 3, "ann"), snapshot_of_all())), "DENIED");
    assert_has(end(begin_on(connect_as(net, 3, "ann"), txn("range B C"))), "DENIED");
}

REDIS_TESTS_MAIN(CROSS_TEST(reads_every_group_without_a_log_entry),
                 CROSS_TEST(waits_for_a_partly_applied_transaction),
                 CROSS_TEST(only_a_write_within_its_bounds_makes_it_read_again),
                 CROSS_TEST(an_oversized_range_is_refused_with_alternatives),
                 CROSS_TEST(a_large_share_is_sent_only_if_the_total_fits),
                 CROSS_TEST(options_that_it_cannot_honor_are_refused),
                 AUTH_TEST(needs_the_read_permission_for_the_whole_range))
