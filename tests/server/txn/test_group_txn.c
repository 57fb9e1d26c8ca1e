/* tests/server/txn/test_group_txn.c - cross-group transactions stay atomic and release
 * their locks when nodes fail.
 * Tier: ci */
#include "server/txn/group_txn_wait.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

#define MOVE  "incr A1 -30 incr B1 20 incr C1 10"
#define PAIR  "incr A1 -30 incr B1 30"
#define LOOK  "get A1 get B1 get C1"
#define NONE  "then 100 50 0"
#define MOVED "then 70 70 10"

enum {
    FREE_MS = 200, /* After an election. */
};

/* Kills the node and waits until all keys are unlocked, shortly after the election. */
static void kill_and_wait(uint32_t node)
{
    net_kill(the_net, node);
    net_release(the_net);
    assert_true(net_run_until(the_net, net_is_ready, NULL, PATIENCE_MS));
    assert_true(net_run_until(the_net, all_are_free, NULL, FREE_MS));
}

static void a_client_that_goes_leaves_its_transaction_whole(void **state)
{
    net_disconnect(*state, stop_at(hold_votes, txn(MOVE)));
    net_run_ms(*state, 20);
    net_release(*state);
    assert_txn(3, LOOK, MOVED);
}

static void a_part_asks_and_waits_while_its_try_is_open(void **state)
{
    struct net_client *c = stop_at(hold_votes, txn(PAIR));

    assert_waits(c, 550);
    assert_in_range(stats(2, "B").txn_asked, 4, 6);
    assert_int_equal(stats(3, "B").txn_asked, 0);
    assert_int_equal(stats(3, "B").txn_open, 1);
    net_release(*state);
    assert_ends(c, "then 70 80");
    assert_int_equal(last.reply.tries, 1);
}

static bool hold_recovery(struct net *net, const struct peer_frame *f)
{
    return hold_ends(net, f) || is_method(f, "txn.ask");
}

/* With a fixed deadline, a group that is slower than that would never be heard. */
static void recovery_waits_longer_after_each_timeout(void **state)
{
    struct net *net = *state;
    uint32_t sent;

    assert_has(end(stop_at(hold_recovery, within(50, txn(PAIR)))), "UNKNOWN");
    net_run_ms(net, 8000);
    assert_int_equal(stats(2, "B").txn_asked, 4);
    sent = net->held_count;
    net_run_ms(net, 6000);
    assert_int_equal(net->held_count, sent);
    net_release(net);
    assert_true(net_run_until(net, all_are_free, state, 1100));
}

static void aborts_if_the_coordinator_dies_before_deciding(void **state)
{
    (void)state;
    (void)stop_at(hold_votes, txn(MOVE));
    assert_int_equal(stats(3, "C").txn_open, 1);
    kill_and_wait(1);
    assert_txn(3, LOOK, NONE);
}

static void commits_if_the_coordinator_dies_after_deciding(void **state)
{
    struct rpc_request q = once("m", txn(MOVE));

    (void)stop_at(hold_ends, q);
    assert_int_equal(stats(1, "A").txn_decisions, 1);
    kill_and_wait(1);
    assert_string_equal(run(3, q), "then repeated 70 70 10");
    assert_txn(3, LOOK, MOVED);
    assert_true(net_run_until(*state, all_are_free, state, 1100));
}

/* Kills a node at every 200 us of a transaction. */
static void stays_atomic_if_any_node_dies_at_any_step(void **state)
{
    struct net *net = *state;
    uint32_t count = 0, repeated = 0;

    for (uint32_t i = 0; i < NODES * 24; i++) {
        uint32_t victim = 1 + i % NODES;
        char idem[16], want[64];
        struct rpc_request q;
        struct net_client *c, *read = begin(1 + i / NODES % NODES, txn(LOOK));

        (void)snprintf(idem, sizeof idem, "m%u", i);
        q = once(idem, txn("incr A1 1 incr B1 1 incr C1 1"));
        c = begin(1 + i / NODES % NODES, q);
        net_run_us(net, 200 * (uint64_t)(1 + i / NODES));
        kill_and_wait(victim);
        if (strncmp(end(c), "then", 4) != 0) {
            assert_true(last.reply.error == KV_ECLOSED ||
                        last.reply.error == KV_EUNKNOWN);
            assert_has(run(1 + victim % NODES, q), "then");
            assert_int_equal(last.reply.results.count, 3);
            repeated += last.reply.repeated;
        }
        assert_true(strncmp(end(read), "then", 4) == 0 ||
                    last.reply.error == KV_ECLOSED);
        count++;
        (void)snprintf(want, sizeof want, "then %u %u %u", 100 + count, 50 + count,
                       count);
        assert_txn(1 + victim % NODES, LOOK, want);
        assert_int_equal(net_start(net, victim), 0);
        assert_true(net_run_until(net, leaders_are_home, NULL, 10 * PATIENCE_MS));
        net_run_ms(net, 20);
    }
    assert_true(repeated > 0);
}

/* All groups are led by other nodes than that one. */
static bool others_are_led(struct net *net, void *ctx)
{
    uint32_t silent = *(uint32_t *)ctx;

    for (group_id i = 1; i <= GROUPS; i++) {
        uint32_t leader =
            group_leader_node(node_group(net->nodes[1 + silent % NODES].node, i));

        if (leader == 0 || leader == silent) {
            return false;
        }
    }
    return true;
}

/* The other nodes do not see the connections close. */
static void commits_once_if_a_leader_is_isolated_in_any_phase(void **state)
{
    struct net *net = *state;

    for (uint32_t i = 0; i < 4; i++) {
        struct rpc_request q = within(15000, txn("incr A1 1 incr B1 1"));
        struct net_client *c = stop_at(i % 2 == 0 ? hold_votes : hold_ends, q);
        uint32_t silent = 1 + i / 2;

        net_isolate(net, silent, true);
        net->hold = NULL; /* What is held is lost. */
        assert_true(net_run_until(net, others_are_led, &silent, PATIENCE_MS));
        assert_has(run(3, within(FREE_MS, txn("get A1 get B1"))), "then");
        net_isolate(net, silent, false);
        net_release(net);
        assert_has(end(c), i == 1 ? "its results are lost" : "then");
        assert_true(net_run_until(net, leaders_are_home, NULL, 10 * PATIENCE_MS));
        net_run_ms(net, 20);
    }
    assert_txn(3, LOOK, "then 104 54 0");
}

/* Its client has given up, and the DECIDE is still in the log. */
static void a_decision_in_doubt_is_waited_for(void **state)
{
    struct net *net = *state;
    struct net_client *c = stop_at(hold_votes, within(50, txn(PAIR)));

    net_hang(net, 2, true);
    net_hang(net, 3, true);
    net_release(net);
    assert_has(end(c), "UNKNOWN");
    net_run_ms(net, 150);
    assert_true(stats(2, "B").txn_asked > 0);
    net_hang(net, 2, false);
    net_hang(net, 3, false);
    assert_txn(3, LOOK, "then 70 80 0");
}

static void a_group_limits_the_bytes_of_prepared_transactions(void **state)
{
    struct net_client *calls[TXN_LOCKS_BYTES_MAX / KV_VALUE_BYTES_MAX - 1];
    char text[64];

    for (size_t i = 0; i < KV_ARRAY_COUNT(calls); i++) {
        (void)snprintf(text, sizeof text, "del A9 put Bx%zu *1048576", i);
        calls[i] = stop_at(hold_ends, txn(text));
    }
    assert_has(
        run(3, txn("del C1 put B1 *1048576")),
        "too many cross-group transactions are in progress; nothing was changed");
    assert_int_equal(last.reply.error, KV_EBUSY);
    net_release(*state);
    for (size_t i = 0; i < KV_ARRAY_COUNT(calls); i++) {
        assert_has(end(calls[i]), "then");
    }
    assert_txn(3, LOOK, NONE);
}

static void commits_if_a_participant_dies_after_its_vote(void **state)
{
    struct net_client *c = stop_at(hold_votes, txn(PAIR));

    (void)state;
    kill_and_wait(2);
    assert_ends(c, "then 70 80");
}

static void commits_if_a_participant_dies_before_the_decision_arrives(void **state)
{
    struct net_client *c = stop_at(hold_ends, txn(MOVE));

    (void)state;
    kill_and_wait(2);
    assert_ends(c, MOVED);
}

static void results_that_are_lost_are_not_made_up(void **state)
{
    struct net *net = *state;
    struct net_client *c = stop_at(hold_ends, txn(PAIR));

    net_release(net);
    net_cut(net, 1, 2, true); /* After the END. */
    net_run_ms(net, 5);
    kill_and_wait(2);
    assert_ends(
        c,
        "UNKNOWN the transaction was applied, but its results are lost; read the keys");
    assert_txn(3, LOOK, "then 70 80 0");
}

/* One that is decided, one that is not; from the log, and from checkpoints. */
static void after_a_full_restart_only_decided_transactions_commit(void **state)
{
    struct net *net = *state;

    for (int i = 0; i < 2; i++) {
        (void)stop_at(hold_ends, within(60000, txn(MOVE)));
        (void)stop_at(hold_votes,
                      within(60000, txn("put A2 x put B2 *1048576 put B3 x")));
        net_run_ms(net, i == 0 ? 0 : 40000);
        assert_true(i == 0 || stats(2, "B").delta_bytes == 0);
        for (uint32_t id = 1; id <= NODES; id++) {
            net_kill(net, id);
        }
        net_release(net);
        net_start_all(net);
        assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
        assert_txn(2, LOOK " get A2 get B2",
                   i == 0 ? MOVED " - -" : "then 40 90 20 - -");
        assert_true(net_run_until(net, leaders_are_home, NULL, 10 * PATIENCE_MS));
        net_run_ms(net, 20);
    }
}

/* Five nodes. The groups of A and B have only one in common, which it returns. */
static uint32_t wide_setup(void **state)
{
    struct net *net = net_ready(5, GROUPS);

    *state = the_net = net;
    for (uint32_t i = 0; i < 1000; i++) {
        uint32_t common = 0, count = 0;

        (void)snprintf(tags[0], sizeof tags[0], "A%u", i / 30);
        (void)snprintf(tags[1], sizeof tags[1], "B%u", i % 30);
        for (uint32_t id = 1; id <= 5; id++) {
            if (replica(id, "A") != NULL && replica(id, "B") != NULL) {
                common = id;
                count++;
            }
        }
        if (count == 1 &&
            net_leader(net, group_named("A")) != net_leader(net, group_named("B"))) {
            assert_txn(common, "put A1 100 put B1 50", "then ok ok");
            return common;
        }
    }
    fail_msg("all groups have two nodes in common");
    return 0;
}

static bool hold_all_ends(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return is_method(f, "txn.end");
}

/* Makes the group of `name` lose its quorum after PAIR is decided. */
static struct net_client *majority_lose(const char *name, uint32_t common)
{
    struct net_client *c = begin(common, within(3000, txn(PAIR)));
    uint32_t none = 0;

    the_net->hold = hold_all_ends;
    assert_true(net_run_until(the_net, has_held, &none, 100));
    for (uint32_t id = 1; id <= 5; id++) {
        if (id != common && replica(id, name) != NULL) {
            net_kill(the_net, id);
        }
    }
    return c;
}

static void majority_return(uint32_t common)
{
    net_release(the_net);
    for (uint32_t id = 1; id <= 5; id++) {
        assert_true(the_net->nodes[id].up || net_start(the_net, id) == 0);
    }
    assert_true(net_run_until(the_net, net_is_ready, NULL, PATIENCE_MS));
    assert_txn(common, "get A1 get B1", "then 70 80");
    assert_true(net_run_until(the_net, all_are_free, the_net, PATIENCE_MS));
}

static void keys_stay_locked_while_the_coordinator_has_no_majority(void **state)
{
    uint32_t common = wide_setup(state);

    assert_has(end(majority_lose("A", common)), "UNKNOWN");
    net_run_ms(*state, 2000);
    assert_has(run(common, within(500, on(RPC_KV_GET, "B1", ""))),
               "its coordinator, has no leader; see kvctl status");
    assert_string_equal(run(common, on(RPC_KV_INCR, "B2", "")), "1");
    majority_return(common);
}

static void other_groups_commit_while_a_participant_has_no_majority(void **state)
{
    uint32_t common = wide_setup(state);
    char want[32];

    assert_has(end(majority_lose("B", common)), "UNKNOWN");
    assert_get(common, "A1", "70");
    (void)snprintf(want, sizeof want, "group %u", group_named("B"));
    assert_has(run(common, within(500, txn(PAIR))), want);
    assert_int_equal(last.reply.error, KV_ETIMEOUT);
    majority_return(common);
}

static void a_deposed_leader_decides_nothing(void **state)
{
    struct net *net = *state;
    struct net_client *c = stop_at(hold_votes, txn(PAIR));

    net_isolate(net, 1, true);
    assert_string_equal(run(3, on(RPC_KV_INCR, "B1", "")), "51");
    net_release(net); /* The vote comes, for a part that is dropped. */
    net_run_ms(net, 10);
    net_isolate(net, 1, false);
    assert_ends(c, "then 70 81");
    assert_txn(3, LOOK, "then 70 81 0");
}

static void many_votes_wait_behind_a_leader_that_dies(void **state)
{
    struct net *net = *state;
    struct net_client *other;

    (void)stop_at(hold_ends, txn(PAIR));
    for (int i = 0; i < 50; i++) {
        (void)begin(1, txn(PAIR));
    }
    net_run_ms(net, 20);
    other = begin(3, txn("incr C1 1 incr B1 1"));
    net_run_ms(net, 150);
    assert_int_equal(replica(2, "B")->waiting.txn_keys.count, 51);
    kill_and_wait(1);
    assert_ends(other, "then 1 81");
}

static void decisions_are_forgotten_in_one_entry(void **state)
{
    uint64_t rev;

    for (int i = 0; i < 10; i++) {
        assert_has(run(1, txn(PAIR)), "then");
    }
    rev = group_rev(replica(1, "A"));
    assert_true(net_run_until(*state, all_are_free, state, 1100));
    assert_true(group_rev(replica(1, "A")) <= rev + 1);
}

REDIS_TESTS_MAIN(
    CROSS_TEST(a_client_that_goes_leaves_its_transaction_whole),
    CROSS_TEST(a_part_asks_and_waits_while_its_try_is_open),
    CROSS_TEST(recovery_waits_longer_after_each_timeout),
    CROSS_TEST(aborts_if_the_coordinator_dies_before_deciding),
    CROSS_TEST(commits_if_the_coordinator_dies_after_deciding),
    CROSS_TEST(stays_atomic_if_any_node_dies_at_any_step),
    CROSS_TEST(commits_once_if_a_leader_is_isolated_in_any_phase),
    CROSS_TEST(a_decision_in_doubt_is_waited_for),
    CROSS_TEST(a_group_limits_the_bytes_of_prepared_transactions),
    CROSS_TEST(commits_if_a_participant_dies_after_its_vote),
    CROSS_TEST(commits_if_a_participant_dies_before_the_decision_arrives),
    CROSS_TEST(results_that_are_lost_are_not_made_up),
    CROSS_TEST(after_a_full_restart_only_decided_transactions_commit),
    CROSS_TEST(a_deposed_leader_decides_nothing),
    CROSS_TEST(many_votes_wait_behind_a_leader_that_dies),
    cmocka_unit_test_teardown(keys_stay_locked_while_the_coordinator_has_no_majority,
                              teardown),
    cmocka_unit_test_teardown(other_groups_commit_while_a_participant_has_no_majority,
                              teardown),
    CROSS_TEST(decisions_are_forgotten_in_one_entry))
