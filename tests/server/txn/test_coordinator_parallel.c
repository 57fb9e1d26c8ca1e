/* tests/server/txn/test_coordinator_parallel.c - transactions whose groups have one
 * leading node, and all decide. */
#include "common/base/step_size.h"
#include "server/backup/group_barrier.h"
#include "server/txn/coordinator.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

#define PAY "if A1 = 100 then incr A1 -30 incr B1 30 put C1 paid else get B1"

enum {
    TRIP_MS = 20,
};

static bool node_1_leads_all(struct net *net, void *ctx)
{
    (void)ctx;
    return net_leader(net, group_named("B")) == 1 &&
           net_leader(net, group_named("C")) == 1;
}

static int together_setup(void **state)
{
    (void)cross_setup(state);
    for (uint32_t node = 2; node <= 3; node++) {
        const char *name = node == 2 ? "B" : "C";

        node_group_touch(the_net->nodes[node].node, group_named(name));
        assert_int_equal(group_transfer(replica(node, name), 1), 0);
    }
    assert_true(net_run_until(the_net, node_1_leads_all, NULL, PATIENCE_MS));
    net_run_ms(the_net, 10);
    return 0;
}

#define TOGETHER_TEST(name) \
    cmocka_unit_test_setup_teardown(name, together_setup, cross_teardown)

/* Returns the round trips of the request at node 1, without the client's own. */
static uint64_t trips_of(struct rpc_request q, const char *want)
{
    struct net_client *c = net_connect(the_net, 1);
    uint64_t begin_ms = now_ms();

    the_net->delay_us = TRIP_MS * 1000 / 2;
    assert_ends(begin_on(c, q), want);
    return (now_ms() - begin_ms) / TRIP_MS - 1;
}

static bool all_have_voted(struct net *net, void *ctx)
{
    (void)net;
    (void)ctx;
    return replica(1, "A")->apply.locks.count == 1 &&
           replica(1, "C")->apply.locks.count == 1 &&
           replica(1, "B")->apply.locks.count == 1;
}

/* Begins the transaction, and returns as node 1 sends its ENDs. */
static struct net_client *stop_at_ends(struct rpc_request q)
{
    struct net_client *c;

    the_net->delay_us = TRIP_MS * 1000 / 2;
    c = begin(1, q);
    assert_true(net_run_until(the_net, all_have_voted, NULL, PATIENCE_MS));
    return c;
}

static void a_transaction_takes_two_round_trips_with_its_revisions(void **state)
{
    uint64_t revs[3];

    (void)state;
    assert_int_equal(trips_of(once("k", txn(PAY)), "then 70 80 ok"), 2);
    memcpy(revs, last.revs, sizeof revs);
    assert_int_equal(last.reply.rev, revs[0]);
    for (int i = 0; i < 3; i++) {
        const char name[] = {(char)('A' + i), '1', 0};

        (void)run(1, on(RPC_KV_GET, name, ""));
        assert_int_equal(last.reply.rev, revs[i]);
    }
    assert_int_equal(trips_of(txn(PAY), "else 80"), 2);
}

static void a_retry_gets_the_stored_results(void **state)
{
    (void)state;
    assert_string_equal(run(1, once("k", txn(PAY))), "then 70 80 ok");
    assert_string_equal(run(2, once("k", txn(PAY))), "then repeated 70 80 ok");
    assert_txn(3, "get A1 get B1", "then 70 80");
}

static void a_failing_operation_changes_nothing(void **state)
{
    (void)state;
    assert_txn(1, "put C1 word", "then ok");
    assert_has(run(1, once("k", txn("incr A1 1 incr B1 1 incr C1 1"))), "BAD_REQUEST");
    assert_txn(1, "put C1 5", "then ok");
    assert_has(run(1, once("k", txn("incr A1 1 incr B1 1 incr C1 1"))), "BAD_REQUEST");
    assert_txn(3, "get A1 get B1 get C1", "then 100 50 5");
}

static void only_the_chosen_branch_can_fail(void **state)
{
    (void)state;
    assert_txn(1, "put C1 9223372036854775807", "then ok");
    assert_has(run(1, txn("if A1 = 0 then put A1 x else incr B1 1 incr C1 1")),
               "OVERFLOW");
    assert_txn(3, "get A1 get B1", "then 100 50");
    assert_int_equal(trips_of(txn("if A1 = 0 then incr C1 1 else incr A1 1 incr B1 1"),
                              "else 101 51"),
                     2);
}

static void a_fenced_transaction_lets_its_first_group_vote_last(void **state)
{
    uint64_t token = lock_take("A");

    (void)state;
    assert_string_equal(run(1, fenced("A", token, txn("put A2 x put B2 x"))),
                        "then ok ok");
    assert_int_equal(
        trips_of(fenced("A", token, txn("put A1 x put B1 x")), "then ok ok"), 3);
}

static void transactions_on_the_same_keys_follow_after_one_round_trip(void **state)
{
    struct net_client *clients[8];
    struct net *net = *state;
    uint64_t begin_ms = now_ms();

    step_size_set(UINT32_MAX);
    net->delay_us = TRIP_MS * 1000 / 2;
    for (size_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        clients[i] = begin(1, txn("incr A1 -1 incr B1 1"));
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        assert_has(end(clients[i]), "then");
    }
    assert_int_equal((now_ms() - begin_ms) / TRIP_MS, KV_ARRAY_COUNT(clients) + 2);
    assert_txn(1, "get A1 get B1", "then 92 58");
    step_size_set(0);
}

static void a_read_gets_its_turn_between_such_transactions(void **state)
{
    struct net_client *clients[8], *reader;
    struct net *net = *state;

    net->delay_us = TRIP_MS * 1000 / 2;
    for (size_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        clients[i] = begin(1, txn("incr A1 -1 incr B1 1"));
    }
    net_run_ms(net, TRIP_MS / 2);
    reader = begin(1, on(RPC_KV_GET, "B1", ""));
    assert_true(net_run_until(net, is_answered, reader, 5 * TRIP_MS));
    assert_in_range(strtol(end(reader), NULL, 10), 51, 53);
    for (size_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        assert_has(end(clients[i]), "then");
        assert_int_equal(last.reply.tries, 1);
    }
}

static void barrier_set(const char *name, uint64_t ms)
{
    struct group *g = replica(1, name);

    *g->barrier_state = (struct group_barrier){
        .ticket = 1, .term = g->term, .since_ms = now_ms(), .until_ms = now_ms() + ms};
    group_expire_by(g, now_ms() + ms);
}

/* The fence makes A vote last, and its barrier then keeps B1 locked. */
static void a_stuck_transaction_delays_none_on_other_keys(void **state)
{
    struct net_client *queued[30], *stuck, *other;
    uint64_t token = lock_take("A");
    struct net *net = *state;

    barrier_set("A", 1500);
    stuck = begin(1, within(20000, fenced("A", token, txn("put A1 1 put B1 1"))));
    net_run_ms(net, 10);
    for (size_t i = 0; i < KV_ARRAY_COUNT(queued); i++) {
        queued[i] = begin(1, within(20000, txn("incr B1 1 incr C1 1")));
    }
    net_run_ms(net, 10);
    other = begin(1, within(20000, txn("incr C1 1 put B2 x")));
    assert_true(net_run_until(net, is_answered, other, 400));
    assert_false(is_answered(net, stuck));
    assert_has(end(stuck), "then");
    for (size_t i = 0; i < KV_ARRAY_COUNT(queued); i++) {
        assert_has(end(queued[i]), "then");
    }
    assert_txn(1, "get B1 get C1", "then 31 31");
}

/* Each transaction shares one key with the one before it, so that no key is hot. */
static void the_wait_for_a_stuck_transaction_does_not_add_up(void **state)
{
    struct net_client *stuck, *second, *third;
    uint64_t token = lock_take("A");
    struct net *net = *state;

    barrier_set("A", 1500);
    stuck = begin(1, within(20000, fenced("A", token, txn("put A1 1 put B1 1"))));
    net_run_ms(net, 10);
    second = begin(1, within(20000, txn("incr B1 1 incr C1 1")));
    net_run_ms(net, 10);
    third = begin(1, within(20000, txn("incr C1 1 put B2 x")));
    assert_true(
        net_run_until(net, is_answered, third, COORDINATOR_LOCK_WAIT_MS * 3 / 2));
    assert_ends(third, "then 1 ok");
    assert_ends(stuck, "then ok ok");
    assert_ends(second, "then 2 2");
}

static void a_timeout_names_the_locked_key_of_the_first_group(void **state)
{
    uint64_t token = lock_take("A");
    struct net_client *stuck;

    barrier_set("A", 1500);
    stuck = begin(1, fenced("A", token, txn("put A1 1 put B1 1")));
    net_run_ms(*state, 10);
    assert_has(run(1, within(600, txn("put B1 2 put C1 2"))),
               "has been locked by a transaction");
    assert_has(end(stuck), "then");
}

static void a_put_passes_a_lock_whose_end_is_proposed(void **state)
{
    struct net_client *c = net_connect(*state, 1);

    the_net->delay_us = TRIP_MS * 1000 / 2;
    (void)begin_on(c, txn(PAY));
    net_run_ms(the_net, TRIP_MS * 5 / 4); /* The put arrives just after the votes. */
    assert_int_equal(trips_of(on(RPC_KV_PUT, "B1", "later"), "ok"), 1);
    assert_ends(c, "then 70 80 ok");
    assert_get(1, "B1", "later");
}

static void a_crash_before_any_end_aborts_all_parts(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    net->delay_us = TRIP_MS * 1000 / 2;
    c = begin(1, once("k", txn(PAY)));
    net_run_ms(net, TRIP_MS * 5 / 4);
    net_kill(net, 1);
    assert_ends(c, "CLOSED");
    assert_txn(2, "get A1 get B1 get C1", "then 100 50 0");
    assert_string_equal(run(2, once("k", txn(PAY))), "then 70 80 ok");
}

/* The barrier refuses the END of two groups, so only the third one decides. */
static struct net_client *decide_only_in_c(struct rpc_request q)
{
    struct net_client *c;

    the_net->delay_us = TRIP_MS * 1000 / 2;
    c = begin(1, q);
    net_run_ms(the_net, TRIP_MS);
    barrier_set("A", 500);
    barrier_set("B", 500);
    assert_true(net_run_until(the_net, all_have_voted, NULL, PATIENCE_MS));
    net_run_ms(the_net, TRIP_MS * 3 / 4);
    return c;
}

static void one_end_that_has_decided_finishes_the_others(void **state)
{
    struct net_client *c = decide_only_in_c(txn(PAY));

    (void)state;
    net_run_ms(the_net, TRIP_MS / 2);
    assert_int_equal(replica(1, "C")->apply.decisions_count, 1);
    assert_int_equal(replica(1, "A")->apply.locks.count, 1);
    assert_ends(c, "then 70 80 ok");
    assert_int_equal(replica(1, "A")->apply.decisions_count, 0);
}

static bool hold_ends_and_let_asks_pass(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return is_method(f, "txn.end");
}

/* A new leader resends no END before a witness has confirmed its decisions. */
static bool hold_ends_and_witnesses(struct net *net, const struct peer_frame *f)
{
    return hold_ends_and_let_asks_pass(net, f) || f->head.kind == PEER_WITNESS;
}

static bool has_leader(struct net *net, void *ctx)
{
    return net_leader(net, group_named(ctx)) != 0;
}

static void leader_move(const char *name, uint32_t to)
{
    uint32_t from;

    assert_true(net_run_until(the_net, has_leader, (char[]){name[0], 0}, PATIENCE_MS));
    net_run_ms(the_net, 3 * TRIP_MS);
    from = net_leader(the_net, group_named(name));
    if (from != to) {
        node_group_touch(the_net->nodes[from].node, group_named(name));
        assert_int_equal(group_transfer(replica(from, name), to), 0);
        net_run_ms(the_net, 5 * TRIP_MS);
    }
    assert_int_equal(net_leader(the_net, group_named(name)), to);
}

/* The first group knows no decision. Only their asks of C keep A and B from aborting,
 * because C has another leader than they have, and its ENDs are held. */
static void a_crash_after_one_end_commits_all_parts(void **state)
{
    struct net_client *c = decide_only_in_c(once("k", txn(PAY)));
    struct net *net = *state;

    net->hold = hold_ends_and_witnesses;
    net_kill(net, 1);
    assert_ends(c, "CLOSED");
    leader_move("C", 3);
    leader_move("B", 2);
    leader_move("A", 2);
    net->hold = hold_ends_and_let_asks_pass;
    net_run_ms(net, 3000);
    assert_true(stats(2, "B").txn_asked > 0);
    assert_int_equal(replica(2, "B")->apply.locks.count, 1);
    net_release(net);
    assert_txn(2, "get A1 get B1 get C1", "then 70 80 paid");
    assert_string_equal(run(2, once("k", txn(PAY))), "then repeated 70 80 ok");
}

/* The group appends nothing until its transfer to an unreachable node times out. */
static void proposals_stall(const char *name)
{
    net_cut(the_net, 1, 3, true);
    node_group_touch(the_net->nodes[1].node, group_named(name));
    assert_int_equal(group_transfer(replica(1, name), 3), 0);
}

static void a_group_that_only_compares_is_unlocked_by_the_first_end(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    net->delay_us = TRIP_MS * 1000 / 2;
    c = begin(1, txn("if A1 = 100 if B1 = 50 then put A1 x put C1 x"));
    net_run_ms(net, TRIP_MS * 5 / 4);
    proposals_stall("C");
    assert_true(net_run_until(net, all_have_voted, NULL, TRIP_MS));
    net_run_ms(net, TRIP_MS * 5 / 2); /* For the END of A, and then that of B. */
    assert_int_equal(replica(1, "C")->apply.locks.count, 1);
    assert_int_equal(replica(1, "B")->apply.locks.count, 0);
    assert_false(is_answered(net, c));
    net_cut(net, 1, 3, false);
    assert_ends(c, "then ok ok");
}

static void a_decision_whose_forget_is_refused_is_deleted_later(void **state)
{
    const struct group *g = replica(1, "C");
    struct net *net = *state;
    raft_term term = g->term;

    step_size_set(UINT32_MAX);
    assert_txn(1, PAY, "then 70 80 ok");
    net_run_ms(net, 980); /* The FORGETs are due after a second. */
    proposals_stall("C");
    net_run_ms(net, 60);
    assert_int_equal(replica(1, "A")->apply.decisions_count, 0);
    assert_int_equal(g->apply.decisions_count, 1);
    net_run_ms(net, 4000);
    assert_int_equal(g->term, term); /* A new leader would scan in any case. */
    assert_int_equal(g->apply.decisions_count, 0);
    step_size_set(0);
}

static void groups_with_different_leaders_do_not_all_decide(void **state)
{
    step_size_set(UINT32_MAX); /* Decisions then stay for a second. */
    assert_txn(1, "put A1 x put B1 x", "then ok ok");
    net_run_ms(*state, 10);
    assert_int_equal(replica(1, "A")->apply.decisions_count, 1);
    assert_int_equal(replica(2, "B")->apply.locks.count, 0);
    assert_int_equal(replica(2, "B")->apply.decisions_count, 0);
    step_size_set(0);
}

/* A part waits for all groups, so these must lose their quorums together. */
static void groups_with_different_quorums_do_not_all_decide(void **state)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_CLUSTER_SET_W, 0);
    q.group = group_named("C");
    q.w = 3;
    assert_string_equal(run(1, q), "ok");
    net_run_ms(*state, 10);
    assert_int_equal(trips_of(txn("put A1 x put B1 x"), "then ok ok"), 2);
    assert_int_equal(replica(1, "B")->apply.decisions_count, 1);
    assert_txn(1, "put A1 y put C1 y", "then ok ok");
    net_run_ms(*state, 2 * TRIP_MS);
    assert_int_equal(replica(1, "C")->apply.locks.count, 0);
    assert_int_equal(replica(1, "C")->apply.decisions_count, 0);
}

static void an_isolated_coordinator_leaves_no_key_locked(void **state)
{
    struct net_client *c = stop_at_ends(within(2000, once("k", txn(PAY))));
    struct net *net = *state;
    const char *words;

    net_isolate(net, 1, true);
    words = run(2, txn("get A1 get B1 get C1"));
    assert_true(strcmp(words, "then 100 50 0") == 0 ||
                strcmp(words, "then 70 80 paid") == 0);
    net_isolate(net, 1, false);
    (void)end(c);
    assert_has(run(2, once("k", txn(PAY))), "70 80 ok");
    assert_txn(3, "get A1 get B1", "then 70 80");
}

static bool hold_node_1(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.from == 1;
}

static bool is_deposed(struct net *net, void *ctx)
{
    (void)net;
    return !group_leads(ctx);
}

static bool is_passable(const struct group *g, const struct prepared *p)
{
    return txn_locks_holder_after(&g->apply.locks, &p->claims, NULL,
                                  group_applied(g)) == NULL;
}

/* The END may be truncated, and the replica may then be elected again. */
static void a_deposed_leader_forgets_that_a_lock_may_be_passed(void **state)
{
    struct group *g = replica(1, "B");
    struct net *net = *state;
    struct net_client *c;

    net->delay_us = TRIP_MS * 1000 / 2;
    c = begin(1, once("k", txn(PAY)));
    net_run_ms(net, TRIP_MS * 5 / 4);
    net->hold = hold_node_1;
    assert_true(net_run_until(net, all_have_voted, NULL, TRIP_MS));
    net_run_ms(net, TRIP_MS / 4);
    net_isolate(net, 1, true);
    assert_true(is_passable(g, g->apply.locks.first));
    assert_true(net_run_until(net, is_deposed, g, PATIENCE_MS));
    assert_int_equal(g->apply.locks.count, 1);
    assert_false(is_passable(g, g->apply.locks.first));
    assert_has(end(c), "UNKNOWN");
    assert_txn(2, "get A1 get B1 get C1", "then 100 50 0");
}

REDIS_TESTS_MAIN(
    TOGETHER_TEST(a_deposed_leader_forgets_that_a_lock_may_be_passed),
    TOGETHER_TEST(a_transaction_takes_two_round_trips_with_its_revisions),
    TOGETHER_TEST(a_retry_gets_the_stored_results),
    TOGETHER_TEST(a_failing_operation_changes_nothing),
    TOGETHER_TEST(only_the_chosen_branch_can_fail),
    TOGETHER_TEST(a_fenced_transaction_lets_its_first_group_vote_last),
    TOGETHER_TEST(transactions_on_the_same_keys_follow_after_one_round_trip),
    TOGETHER_TEST(a_read_gets_its_turn_between_such_transactions),
    TOGETHER_TEST(a_stuck_transaction_delays_none_on_other_keys),
    TOGETHER_TEST(the_wait_for_a_stuck_transaction_does_not_add_up),
    TOGETHER_TEST(a_timeout_names_the_locked_key_of_the_first_group),
    TOGETHER_TEST(a_put_passes_a_lock_whose_end_is_proposed),
    TOGETHER_TEST(a_crash_before_any_end_aborts_all_parts),
    TOGETHER_TEST(one_end_that_has_decided_finishes_the_others),
    TOGETHER_TEST(a_crash_after_one_end_commits_all_parts),
    TOGETHER_TEST(a_group_that_only_compares_is_unlocked_by_the_first_end),
    TOGETHER_TEST(a_decision_whose_forget_is_refused_is_deleted_later),
    CROSS_TEST(groups_with_different_leaders_do_not_all_decide),
    TOGETHER_TEST(groups_with_different_quorums_do_not_all_decide),
    TOGETHER_TEST(an_isolated_coordinator_leaves_no_key_locked))
