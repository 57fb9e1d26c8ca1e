/* tests/server/txn/test_group_txn_participant.c - one group's role in two-phase commit:
 * votes, status queries, and resuming and forgetting decisions. */
#include "server/txn/group_txn.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

static struct request *status_query(struct attempt_id id)
{
    return part(RPC_TXN_ASK, (struct part){.id = id, .members = members()}, NULL);
}

static struct request *read_part(enum rpc_txn_list list, uint64_t rev,
                                 const char *words)
{
    return part(RPC_TXN_READ, (struct part){.list = list, .rev = rev}, words);
}

static void acknowledge(uint64_t number)
{
    struct attempt_id id = own_try(number);

    fake_turn_begin(me);
    group_txn_decision_applied(me->group, &id);
    settle();
}

static void in_doubt(void)
{
    fake_turn_begin(me);
    group_txn_in_doubt(me->group);
    settle();
}

static void malformed_messages_are_refused(void **state)
{
    (void)state;
    submit(request_of(RPC_TXN_PREPARE, "", "nonsense"));
    submit(part(RPC_TXN_END, (struct part){.members = members()}, NULL));
    submit(prepare(1, 0, NULL));
    submit(decide(1, NULL));
    submit(part(RPC_TXN_END, (struct part){0}, "pa1"));
    submit(part(RPC_TXN_ASK, (struct part){0}, "ga."));
    submit(read_part(RPC_TXN_THEN, 1003, NULL));
    submit(read_part(RPC_TXN_THEN, 1003, "pa1 gb."));
    submit(read_part(RPC_TXN_ELSE, 1003, "ga. els gb. ic."));
    expect("#1 BAD_REQUEST txn.prepare: invalid transaction message\n"
           "#2 BAD_REQUEST txn.end: invalid transaction message\n"
           "#3 BAD_REQUEST txn.prepare: invalid transaction message\n"
           "#4 BAD_REQUEST txn.decide: invalid transaction message\n"
           "#5 BAD_REQUEST txn.end: invalid transaction message\n"
           "#6 BAD_REQUEST txn.ask: invalid transaction message\n"
           "#7 BAD_REQUEST txn.read: invalid transaction message\n"
           "#8 BAD_REQUEST txn.read: invalid transaction message\n"
           "#9 BAD_REQUEST txn.read: invalid transaction message");
}

static void a_part_is_read_in_two_rounds(void **state)
{
    (void)state;
    submit(put("a", "1"));
    submit(put("b", "22"));
    trace_clear();
    submit(read_part(RPC_TXN_COMPARES, 0, "?a1 pb3"));
    submit(read_part(RPC_TXN_COMPARES, 0, "?a2 gb."));
    submit(read_part(RPC_TXN_THEN, 1005, "?a2 gb. els pa3"));
    submit(read_part(RPC_TXN_ELSE, 1005, "?a1 pb3 els ga. gc."));
    expect("#3 at 1005 done succeeded\n"
           "#4 at 1005 done\n"
           "#5 at 1005 done then_bytes=2 [1005 22]\n"
           "#6 at 1005 done then_bytes=1 [1004 1] [0]\n"
           "= reads+4 served+3");
    submit(read_part(RPC_TXN_THEN, 1004, "gb."));
    submit(read_part(RPC_TXN_THEN, 1004, "ga."));
    submit(read_part(RPC_TXN_THEN, 1005, "ga. gF."));
    submit(read_part(RPC_TXN_THEN, 1005, "gF. ga."));
    expect("#7 at 1005 changed\n"
           "#8 at 1005 done then_bytes=1 [1004 1]\n"
           "#9 back in 10\n"
           "#10 back in 10\n"
           "= reads+4 served+1");
    submit(txn("?a1 gb. els ga."));
    submit(txn("?a2 gb. els ga."));
    expect("#11 at 1005 succeeded [1005 22]\n"
           "#12 at 1005 [1004 1]\n"
           "= reads+2 served+3");
}

static void read_errors_are_reported(void **state)
{
    (void)state;
    submit(starved(txn("ga.")));
    stubs.rows_code = KV_ENOMEM;
    submit(txn("?a1 gb."));
    submit(txn("gb."));
    submit(status_query(own_try(1)));
    expect("#1 BUSY out of memory for the transaction's results; try again\n"
           "#2 BUSY out of memory for the transaction's results; try again\n"
           "#3 BUSY out of memory for the transaction's results; try again\n"
           "#4 BUSY out of memory for the transaction's results; try again\n"
           "= reads+4");
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    submit(txn("gb."));
    expect("#5 DAMAGED group 1: node 3 cannot read its copy of a key; another replica "
           "will take over, try again\n" STATE_LOST "= reads+1 state_lost");
}

static void a_read_of_too_much_is_refused(void **state)
{
    static const uint8_t large[KV_VALUE_BYTES_MAX];
    struct request *req = put("a", NULL);

    (void)state;
    me->group->options.limits.serve_bytes_max = SIZE_MAX;
    req->rpc.value = kv_bytes(large, sizeof large);
    submit(req);
    trace_clear();
    submit(txn("ga. ga. ga. ga."));
    submit(read_part(RPC_TXN_THEN, 1004, "ga. ga. ga. ga."));
    me->node->served_bytes = 0;
    expect("#2 TOO_LARGE the transaction is too large\n"
           "#3 at 1004 done then_bytes=2097152 KV_ETOOLARGE\n"
           "= reads+2");
}

static void a_try_is_void_unless_it_is_open_or_decided(void **state)
{
    (void)state;
    submit(decide(1, "pa1"));
    submit(status_query(own_try(1)));
    submit(status_query(own_try(2)));
    expect("1004 TXN_DECIDE\n"
           "#1 at 1004 done succeeded [1004]\n"
           "#2 at 1004 done\n"
           "1005 TXN_ASK\n"
           "#3 at 1005 void\n"
           "= proposals+2 reads+2 txn_decisions:1");
    stubs.is_open = true;
    submit(status_query(own_try(2)));
    submit(status_query((struct attempt_id){FAKE_GROUP, 1, 2})); /* Not of this term. */
    expect("#4 at 1005 done\n"
           "1006 TXN_ASK\n"
           "#5 at 1006 void\n"
           "= proposals+1 reads+2 txn_decisions:1");
}

static void no_try_is_void_while_a_decision_is_in_doubt(void **state)
{
    (void)state;
    stubs.net_paused = true;
    submit(status_query(own_try(2)));
    submit(decide(1, "pa1"));
    in_doubt();
    expect("= proposals+1 waiting:2");
    resume_network();
    submit(status_query(own_try(2)));
    expect("#1 at 1003 done\n"
           "1004 TXN_DECIDE\n"
           "#2 at 1004 done succeeded [1004]\n"
           "resumes decision 1\n"
           "1005 TXN_ASK\n"
           "#3 at 1005 void\n"
           "= proposals+1 reads+2 txn_decisions:1");
}

static void a_prepared_part_polls_the_coordinator_until_it_is_aborted(void **state)
{
    (void)state;
    submit(prepare(4, 0, "?a1 pb2 els ga."));
    advance(500);
    expect("1004 TXN_PREPARE\n"
           "#1 at 1004 done\n"
           "+100 sends group 7 txn.ask within 1000: try 4, part 1/1004\n"
           "= proposals+1 txn_asked+1 txn_open:1");
    reply_vote(VOTE_DONE);
    advance(100);
    reply_no_leader();
    advance(100);
    expect("group 7 is in term 6\n"
           "+100 sends group 7 txn.ask within 1000: try 4, part 1/1004\n"
           "+200 sends group 7 txn.ask within 2000: try 4, part 1/1004\n"
           "= txn_asked+2 txn_open:1");
    reply_vote(VOTE_VOID);
    advance(2000);
    expect("group 7 is in term 6\n"
           "1005 TXN_END");
}

static void each_part_asks_in_its_own_time(void **state)
{
    (void)state;
    submit(prepare(4, 0, "pa1"));
    advance(30);
    submit(prepare(5, 0, "pb1"));
    advance(200);
    expect("1004 TXN_PREPARE\n"
           "#1 at 1004 done succeeded\n"
           "+30 1005 TXN_PREPARE\n"
           "+30 #2 at 1005 done succeeded\n"
           "+100 sends group 7 txn.ask within 1000: try 4, part 1/1004\n"
           "+130 sends group 7 txn.ask within 1000: try 5, part 1/1005\n"
           "= proposals+2 txn_asked+2 txn_open:2");
    /* The vote refers to an aborted part, although the attempt has prepared a new
     * one. */
    submit(end_part(4, 0));
    submit(prepare(4, 0, "pa1"));
    reply_vote(VOTE_VOID);
    submit(end_part(5, 1005));
    reply_vote(VOTE_VOID);
    advance(100);
    expect("1006 TXN_END\n"
           "#3 at 1006 done\n"
           "1007 TXN_PREPARE\n"
           "#4 at 1007 done succeeded\n"
           "group 7 is in term 6\n"
           "1008 TXN_END\n"
           "#5 at 1008 done [1008]\n"
           "group 7 is in term 6\n"
           "+100 sends group 7 txn.ask within 1000: try 4, part 1/1007\n"
           "= proposals+3 txn_asked+1 txn_open:1");
}

static void an_uncommitted_end_is_proposed_again(void **state)
{
    (void)state;
    submit(prepare(4, 0, "pa1"));
    advance(100);
    trace_clear();
    stubs.net_paused = true;
    reply_vote(VOTE_VOID);
    advance(199);
    resume_network();
    expect("group 7 is in term 6\n"
           "+199 1005 TXN_END\n"
           "+199 1006 TXN_END");
}

static void a_part_that_has_waited_asks_sooner(void **state)
{
    (void)state;
    submit(prepare(4, 0, "pa1"));
    submit(prepare(5, PART_ALONE, "pa2"));
    advance(60);
    trace_clear();
    submit(end_part(4, 0));
    advance(50);
    expect("1005 TXN_END\n"
           "#3 at 1005 done\n"
           "1006 TXN_PREPARE\n"
           "#2 at 1006 done succeeded\n"
           "+40 sends group 7 txn.ask within 1000: try 5, part 1/1006\n"
           "= proposals+2 txn_asked+1 txn_open:1");
}

static void only_a_leader_asks_and_a_new_one_at_once(void **state)
{
    (void)state;
    submit(prepare(4, 0, "pa1"));
    submit(decide(9, "pb1"));
    observe(2);
    advance(1000);
    expect("= txn_open:1 txn_decisions:1");
    hand_over(2);
    expect("sends group 7 txn.ask within 1000: try 4, part 1/1004\n"
           "resumes decision 9\n"
           "= elections_won+1 elections_asked+1 txn_asked+1 txn_open:1 "
           "txn_decisions:1");
}

static void a_stale_token_gets_no_vote(void **state)
{
    (void)state;
    submit(fenced(FOREIGN, 50, put("a", "1")));
    trace_clear();
    submit(fenced(FOREIGN, 49, prepare(4, 0, "pa2")));
    submit(fenced(FOREIGN, 49, decide(5, "pa2")));
    submit(end_part(4, 0));
    expect(
        "1005 TXN_PREPARE\n"
        "#2 at 1005 fenced\n"
        "1006 TXN_DECIDE\n"
        "#3 FENCED group 1: token 49 of the lock has been superseded or is no longer "
        "held; acquire the lock again\n"
        "1007 TXN_END\n"
        "#4 at 1007 gone\n"
        "= proposals+3");
}

static void a_group_prepares_only_so_many_parts(void **state)
{
    (void)state;
    use_full_steps();
    for (uint64_t i = 1; i <= TXN_LOCKS_PARTS_MAX; i++) {
        queue(prepare(i, 0, "ga."));
    }
    settle();
    trace_clear();
    submit(prepare(5000, 0, "ga."));
    expect("2028 TXN_PREPARE\n"
           "#1025 BUSY group 1: too many cross-group transactions are in progress; "
           "nothing was changed, try again\n"
           "= proposals+1 busy+1 txn_open:1024");
}

static void decisions_in_doubt_are_resumed_until_that_succeeds(void **state)
{
    (void)state;
    submit(decide(1, "pa1"));
    submit(decide(2, "pb1"));
    submit(decide(3, "pc1"));
    trace_clear();
    advance(3000);
    expect("= txn_decisions:3");
    in_doubt();
    advance(3000);
    expect("resumes decision 1\n"
           "resumes decision 2\n"
           "resumes decision 3\n"
           "= txn_decisions:3");
    stubs.resume_code = KV_ENOMEM;
    in_doubt();
    advance(1500);
    stubs.resume_code = 0;
    advance(3000);
    expect("resumes decision 1\n"
           "+1000 resumes decision 1\n"
           "+2000 resumes decision 1\n"
           "+2000 resumes decision 2\n"
           "+2000 resumes decision 3\n"
           "= txn_decisions:3");
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    in_doubt();
    expect(STATE_LOST "= txn_decisions:3 state_lost");
}

static void decisions_are_forgotten_a_second_after_the_first_ack(void **state)
{
    (void)state;
    use_full_steps();
    for (uint64_t i = 1; i <= 4; i++) {
        submit(decide(i, "pa1"));
    }
    trace_clear();
    acknowledge(1);
    advance(400);
    acknowledge(2);
    advance(1000);
    expect("+1000 1008 TXN_FORGET\n"
           "= txn_decisions:2");
    acknowledge(3);
    advance(3000);
    expect("+600 1009 TXN_FORGET\n"
           "= txn_decisions:1");
    /* Acknowledgements from an older term are discarded. */
    acknowledge(4);
    hand_over(2);
    acknowledge(4);
    hand_over(3);
    advance(3000);
    expect("resumes decision 4\n"
           "= elections_won+1 elections_asked+1 txn_decisions:1");
}

static void a_full_list_of_decisions_is_forgotten_at_once(void **state)
{
    uint32_t most = step_size(PART_FORGET_MAX);
    struct group_stats stats;

    (void)state;
    for (uint64_t i = 1; i <= most + 1; i++) {
        queue(decide(i, "pa1"));
    }
    settle();
    for (uint64_t i = 1; i <= most; i++) {
        acknowledge(i);
        group_stats_get(me->group, &stats);
        assert_int_equal(stats.txn_decisions, i < most ? most + 1 : 1);
    }
}

static void a_decision_that_was_not_forgotten_is_resumed(void **state)
{
    (void)state;
    use_full_steps();
    submit(decide(1, "pa1"));
    acknowledge(1);
    trace_clear();
    stubs.net_paused = true;
    assert_int_equal(group_transfer(me->group, 2), 0);
    advance(3000);
    expect("+2000 resumes decision 1\n"
           "= txn_decisions:1");
}

GROUP_TESTS_MAIN("server/group_txn_participant",
                 TRACE_TEST(malformed_messages_are_refused),
                 TRACE_TEST(a_part_is_read_in_two_rounds),
                 TRACE_TEST(read_errors_are_reported),
                 TRACE_TEST(a_read_of_too_much_is_refused),
                 TRACE_TEST(a_try_is_void_unless_it_is_open_or_decided),
                 TRACE_TEST(no_try_is_void_while_a_decision_is_in_doubt),
                 TRACE_TEST(a_prepared_part_polls_the_coordinator_until_it_is_aborted),
                 TRACE_TEST(each_part_asks_in_its_own_time),
                 TRACE_TEST(an_uncommitted_end_is_proposed_again),
                 TRACE_TEST(a_part_that_has_waited_asks_sooner),
                 TRACE_TEST(only_a_leader_asks_and_a_new_one_at_once),
                 TRACE_TEST(a_stale_token_gets_no_vote),
                 TRACE_TEST(a_group_prepares_only_so_many_parts),
                 TRACE_TEST(decisions_in_doubt_are_resumed_until_that_succeeds),
                 TRACE_TEST(decisions_are_forgotten_a_second_after_the_first_ack),
                 TRACE_TEST(a_full_list_of_decisions_is_forgotten_at_once),
                 TRACE_TEST(a_decision_that_was_not_forgotten_is_resumed))
