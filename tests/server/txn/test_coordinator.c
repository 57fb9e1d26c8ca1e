/* tests/server/txn/test_coordinator.c - cross-group transactions on three nodes:
 * conflicts, retries, options and failures.
 * Tier: test, asan-long */
#include "rpc/feature_level.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

#define ADD  "incr A1 1 incr B1 1 incr C1 1"
#define LOOK "get A1 get B1 get C1"

static uint32_t taken, fail_at;

static bool malloc_fails(void)
{
    return fail_at != 0 && the_net->in_node && ++taken == fail_at;
}

static uint64_t steps_back(void)
{
    return stats(1, "A").txn_steps_back + stats(2, "B").txn_steps_back +
           stats(3, "C").txn_steps_back;
}

/* Returns how often ADD was applied, and checks that all groups agree. */
static unsigned long adds_done(uint32_t node)
{
    unsigned long count = strtoul(strrchr(run(node, txn(LOOK)), ' '), NULL, 10);
    char want[64];

    (void)snprintf(want, sizeof want, "then %lu %lu %lu", 100 + count, 50 + count,
                   count);
    assert_string_equal(last.words, want);
    return count;
}

/* ---- conflicts ---- */

static void a_younger_transaction_releases_its_locks_and_retries(void **state)
{
    struct net_client *old = stop_at(hold_ends, txn("del A2 incr B1 1"));
    struct net_client *young = begin(3, txn("incr C1 1 incr A1 1 incr B1 1"));

    assert_waits(young, 30);
    assert_int_equal(stats(2, "B").txn_steps_back, 1);
    assert_int_equal(stats(1, "A").txn_open, 0);
    assert_string_equal(run(1, within(5, on(RPC_KV_INCR, "A1", ""))), "101");
    net_release(*state);
    assert_has(end(old), "51");
    assert_ends(young, "then 1 102 52");
    assert_int_equal(last.reply.tries, 2);
}

static void an_older_transaction_waits_briefly_with_its_locks(void **state)
{
    struct net_client *young = stop_at(hold_ends, txn("del A2 incr B1 1")), *old;

    the_net->nodes[3].wall_off_ms = -50;
    old = begin(3, txn("incr C1 1 incr A1 1 incr B1 1"));
    assert_waits(old, 50);
    assert_int_equal(steps_back(), 0);
    assert_int_equal(stats(1, "A").txn_open, 1);
    assert_waits(old, 100);
    assert_int_equal(stats(1, "A").txn_open, 0);
    net_release(*state);
    assert_has(end(young), "51");
    assert_ends(old, "then 1 101 52");
    assert_int_equal(last.reply.tries, 2);
    assert_in_range(last.reply.waited_ms, 50, 150);
}

static void waits_for_the_coordinators_keys_without_holding_locks(void **state)
{
    struct net_client *old = stop_at(hold_ends, txn("del A2 incr B1 1"));
    struct net_client *young = begin(3, txn("incr B1 1 incr C1 1"));

    assert_waits(young, 300);
    assert_int_equal(steps_back(), 1);
    assert_int_equal(stats(3, "C").txn_open, 0);
    net_release(*state);
    assert_has(end(old), "51");
    assert_ends(young, "then 52 1");
}

/* Uses different key orders and all nodes, with concurrent readers. */
static void contending_transactions_all_commit_atomically(void **state)
{
    static const char *const texts[] = {ADD, "incr B1 1 incr C1 1 incr A1 1",
                                        "incr C1 1 incr B1 1 incr A1 1", LOOK};
    struct net_client *calls[120];
    uint64_t since_ms = now_ms();

    for (uint32_t i = 0; i < KV_ARRAY_COUNT(calls); i++) {
        calls[i] = begin(1 + i % NODES, txn(texts[i % 4]));
        net_run_us(*state, 300);
    }
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(calls); i++) {
        char *rest = last.words + strlen("then");
        unsigned long a, b, c;

        assert_has(end(calls[i]), "then ");
        a = strtoul(rest, &rest, 10);
        b = strtoul(rest, &rest, 10);
        c = strtoul(rest, &rest, 10);
        assert_int_equal(a + b + c, 150 + 3 * KV_MIN(a, KV_MIN(b, c)));
    }
    assert_true(now_ms() < since_ms + 2000);
    assert_int_equal(adds_done(1), 90);
}

/* Every key has a waiting writer at all times. */
static void single_writes_starve_no_transaction(void **state)
{
    static const char *const names[] = {"A1", "B1", "C1"};
    struct net_client *calls[24], *writers[12] = {0};
    uint32_t done = 0;

    the_net->delay_us = 2000;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(calls); i++) {
        calls[i] =
            begin(1 + i % NODES, txn(i % 2 ? ADD : "incr C1 1 incr B1 1 incr A1 1"));
    }
    for (uint32_t i = 0; done < KV_ARRAY_COUNT(calls); i++) {
        struct net_client **w = &writers[i % KV_ARRAY_COUNT(writers)];
        struct rpc_request q = on(RPC_KV_INCR, names[i % 3], "");

        q.delta = 0;
        if (*w == NULL || is_answered(*state, *w)) {
            assert_true(*w == NULL || (end(*w) != NULL && last.reply.error == 0));
            *w = begin(1 + i % 3, within(200, q));
        }
        net_run_us(*state, 500);
        if (is_answered(*state, calls[done])) {
            assert_has(end(calls[done++]), "then ");
        }
    }
    assert_int_equal(adds_done(1), KV_ARRAY_COUNT(calls));
}

static void a_silent_group_ties_up_no_other(void **state)
{
    struct net_client *c = stop_at(hold_votes, within(1000, txn(ADD)));
    char want[100];

    assert_string_equal(run(3, within(200, on(RPC_KV_GET, "C1", ""))), "0");
    (void)snprintf(want, sizeof want,
                   "TIMEOUT group %u did not reply for its keys before the deadline; "
                   "nothing was changed",
                   group_named("B"));
    assert_has(end(c), want);
    net_release(*state);
    assert_int_equal(adds_done(2), 0);
}

static void a_deadline_after_the_decision_does_not_abort(void **state)
{
    struct net_client *c = stop_at(hold_ends, within(200, txn(ADD)));

    assert_has(end(c), "UNKNOWN the transaction is decided, but group ");
    assert_has(last.words, "has not applied its part yet and will do so later");
    the_net->hold = NULL; /* Frames that are already held stay held. */
    net_run_ms(*state, 1100);
    assert_int_equal(adds_done(2), 1);
}

/* ---- options ---- */

static void w_counts_in_every_group(void **state)
{
    struct net *net = *state;
    struct rpc_request q = txn("if C1 = 0 then incr A1 1 incr B1 1");
    struct net_client *c;

    OPTION(q, w, 4);
    assert_has(run(2, q), "BAD_QUORUM");
    q.options.w = 3;
    assert_string_equal(run(2, q), "then 101 51");
    assert_int_equal(last.reply.replicas, 3);
    q = txn("incr A1 1 incr B1 1");
    OPTION(q, w, 3);
    c = stop_at(hold_ends, q);
    net_hang(net, 3, true);
    net_release(net);
    assert_waits(c, 100);
    net_hang(net, 3, false);
    assert_ends(c, "then 102 52");
    assert_int_equal(last.reply.replicas, 3);
}

static void no_decision_waits_for_w(void **state)
{
    struct net *net = *state;
    struct rpc_request q = within(4000, txn("incr A1 1 incr B1 1"));
    struct net_client *c;

    OPTION(q, w, 3);
    net_hang(net, 3, true);
    c = begin(1, q);
    assert_waits(c, 2000);
    assert_int_equal(stats(1, "A").txn_decisions, 0);
    assert_ends(c, "then 101 51");
    assert_int_equal(last.reply.replicas, 2);
    net_hang(net, 3, false);
}

static void a_copy_is_answered_when_all_parts_have_ended(void **state)
{
    struct rpc_request q = once("x", txn(ADD));
    struct net_client *c = stop_at(hold_ends, q), *copy = begin(3, q);
    uint64_t rev;

    assert_waits(copy, 300);
    net_release(*state);
    assert_ends(c, "then 101 51 1");
    rev = last.reply.rev;
    assert_ends(copy, "then repeated 101 51 1");
    assert_int_equal(last.reply.rev, rev);
    assert_has(run(2, once("x", txn("incr A1 1 incr B1 2 incr C1 1"))),
               "used for a different request");
    assert_int_equal(adds_done(2), 1);
}

static void a_copy_of_a_slow_transaction_appends_nothing(void **state)
{
    struct rpc_request q = once("x", txn(ADD));
    struct net_client *c = stop_at(hold_ends, q), *copy, *hasty;
    uint64_t proposals;

    assert_waits(c, 300);
    proposals = stats(1, "A").proposals;
    copy = begin(3, q);
    hasty = begin(1, within(50, q));
    assert_has(end(hasty), "UNKNOWN group");
    assert_has(last.words, "an earlier attempt of the transaction has not ended");
    assert_waits(copy, 10);
    net_release(*state);
    assert_ends(c, "then 101 51 1");
    assert_ends(copy, "then repeated 101 51 1");
    assert_int_equal(stats(1, "A").proposals, proposals);
}

static void the_next_request_of_a_session_is_no_copy(void **state)
{
    struct rpc_request q = txn(ADD);
    struct net_client *c, *next;
    struct env *e = &the_net->nodes[1].env;

    OPTION(q, session, 7);
    OPTION(q, seq, 1);
    OPTION(q, stamp, e->ops->wall_ms(e));
    c = stop_at(hold_ends, q);
    assert_waits(c, 300);
    OPTION(q, seq, 2);
    next = begin(1, q);
    assert_waits(next, 10);
    net_release(*state);
    assert_ends(c, "then 101 51 1");
    assert_ends(next, "then 102 52 2");
}

static void a_copy_takes_over_when_the_first_attempt_times_out(void **state)
{
    struct rpc_request q = once("x", txn(ADD));
    struct net_client *c = stop_at(hold_votes, within(400, q)), *copy;

    assert_waits(c, 300);
    copy = begin(1, q);
    assert_has(end(c), "TIMEOUT");
    net_release(*state);
    assert_ends(copy, "then 101 51 1");
}

static bool hold_entries_of_node_2(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.kind == PEER_RAFT && f->head.from == 2;
}

static void an_overloaded_participant_refuses_a_transaction_at_once(void **state)
{
    struct net *net = *state;
    struct write_flow *flow = &replica(2, "B")->flow;
    struct net_client *filling;
    uint64_t begin_ms = now_ms();

    net->hold = hold_entries_of_node_2;
    filling = begin(2, txn("put B8 *300000"));
    net_run_ms(net, 2);
    flow->is_saturated = true;
    flow->saturated_sample_ms = UINT32_MAX; /* No change of latency ends it. */
    flow->held_ms = now_ms();
    flow->bytes_per_s[0] = flow->bytes_per_s[1] = 10000;
    assert_has(run(1, txn("put A1 1 put B1 *2000")), "BUSY");
    assert_has(run(1, txn("put A1 1 put B1 *2000 put C1 1")),
               "ms of writes are waiting");
    assert_in_range(now_ms() - begin_ms, 0, 50);
    net_release(net);
    assert_ends(filling, "then ok");
    assert_txn(1, ADD, "then 101 51 1");
}

static void a_copy_of_what_failed_fails_too(void **state)
{
    static const char *const texts[] = {"if A1 = 100 if B2 = 1 then del A1",
                                        "del A1 incr B2 1"};
    static const char *const want[] = {"else", "BAD_REQUEST"};

    (void)state;
    for (int i = 0; i < 2; i++) {
        struct rpc_request q = once(want[i], txn(texts[i]));

        assert_string_equal(run(1, on(RPC_KV_PUT, "B2", "x")), "ok");
        assert_has(run(2, q), want[i]);
        assert_string_equal(run(1, on(RPC_KV_PUT, "B2", "1")), "ok");
        assert_has(run(2, q), want[i]);
    }
    assert_int_equal(adds_done(2), 0);
}

/* Otherwise the client would receive FENCED for a transaction that was applied. */
static void a_copy_is_not_fenced(void **state)
{
    uint64_t token = lock_take("Cl");
    struct rpc_request q = once("x", fenced("Cl", token, txn(ADD)));

    (void)state;
    assert_string_equal(run(2, q), "then 101 51 1");
    token = lock_take("Cl");
    assert_string_equal(run(2, fenced("Cl", token, on(RPC_KV_PUT, "B2", "x"))), "ok");
    assert_string_equal(run(2, q), "then repeated 101 51 1");
}

static void traced_transactions_succeed_at_every_node(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < 2 * NODES; i++) {
        struct rpc_request q = txn(i < NODES ? ADD : LOOK);

        OPTION(q, trace, true);
        assert_has(run(1 + i % NODES, q), "then");
    }
}

/* ---- reads ---- */

static void a_read_compares_and_reads_atomically(void **state)
{
    struct net_client *c =
        stop_at(hold_questions, txn("if A1 = 100 if B1 = 50 then get B1 else get A1"));

    assert_txn(3, "del C1 incr A1 -1 incr B1 1", "then ok 99 51");
    net_release(*state);
    assert_ends(c, "else 99");
    assert_int_equal(last.reply.tries, 2);
}

/* ---- node failures ---- */

static bool is_stopped(struct net *net, void *ctx)
{
    return node_stopped(net->nodes[*(uint32_t *)ctx].node);
}

static void a_node_that_stops_ends_what_it_has_begun(void **state)
{
    struct net *net = *state;

    for (uint32_t i = 0; i < 2 * 12; i++) {
        struct net_client *c = begin(3, txn(ADD)), *read = begin(3, txn(LOOK));
        uint32_t victim = 1 + i % 2;

        net_run_us(net, 400 * (uint64_t)(i / 2));
        node_stop(net->nodes[victim].node);
        assert_true(net_run_until(net, is_stopped, &victim, 300));
        net_kill(net, victim);
        assert_has(end(c), "then");
        assert_has(end(read), "then");
        assert_int_equal(adds_done(3), i + 1);
        assert_int_equal(net_start(net, victim), 0);
        assert_true(net_run_until(net, leaders_are_home, NULL, 10 * PATIENCE_MS));
        net_run_ms(net, 20);
    }
}

static void any_allocation_may_fail(void **state)
{
    struct net *net = *state;
    unsigned long count = 0;
    uint32_t nth = 0;

    do {
        struct net_client *c, *read;
        unsigned long before = count;
        int error;

        taken = 0;
        fail_at = ++nth;
        c = begin(2, txn(ADD " range B B9"));
        read = begin(2, txn(LOOK));
        (void)end(read);
        (void)end(c);
        error = last.reply.error;
        fail_at = 0;
        for (uint32_t id = 1; id <= NODES; id++) {
            assert_true(net->nodes[id].up || (net->nodes[id].halt_code == KV_ENOMEM &&
                                              net_start(net, id) == 0));
        }
        assert_true(net_run_until(net, leaders_are_home, NULL, 10 * PATIENCE_MS));
        count = adds_done(1);
        assert_true(error == KV_EUNKNOWN || error == KV_ECLOSED
                        ? count <= before + 1
                        : count == before + (error == 0));
        assert_true(net_run_until(net, all_are_free, NULL, 2000));
    } while (taken >= nth);
    print_message("%u places\n", nth);
    assert_true(nth > 20);
}

REDIS_TESTS_MAIN(CROSS_TEST(a_younger_transaction_releases_its_locks_and_retries),
                 CROSS_TEST(an_older_transaction_waits_briefly_with_its_locks),
                 CROSS_TEST(waits_for_the_coordinators_keys_without_holding_locks),
                 CROSS_TEST(contending_transactions_all_commit_atomically),
                 CROSS_TEST(single_writes_starve_no_transaction),
                 CROSS_TEST(a_silent_group_ties_up_no_other),
                 CROSS_TEST(a_deadline_after_the_decision_does_not_abort),
                 CROSS_TEST(w_counts_in_every_group),
                 CROSS_TEST(no_decision_waits_for_w),
                 CROSS_TEST(a_copy_is_answered_when_all_parts_have_ended),
                 CROSS_TEST(a_copy_of_a_slow_transaction_appends_nothing),
                 CROSS_TEST(the_next_request_of_a_session_is_no_copy),
                 CROSS_TEST(a_copy_takes_over_when_the_first_attempt_times_out),
                 CROSS_TEST(an_overloaded_participant_refuses_a_transaction_at_once),
                 CROSS_TEST(a_copy_of_what_failed_fails_too),
                 CROSS_TEST(a_copy_is_not_fenced),
                 CROSS_TEST(traced_transactions_succeed_at_every_node),
                 CROSS_TEST(a_read_compares_and_reads_atomically),
                 CROSS_TEST(a_node_that_stops_ends_what_it_has_begun),
                 CROSS_TEST(any_allocation_may_fail))
