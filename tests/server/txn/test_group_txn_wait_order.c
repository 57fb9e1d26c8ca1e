/* tests/server/txn/test_group_txn_wait_order.c - order, bounds and timeouts of requests
 * that wait for keys locked by a transaction. */
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

/* Attempt 50 write-locks a and b and read-locks c at revision 1004. */
static void hold(void)
{
    submit(prepare(50, 0, "pa1 pb1 gc."));
    trace_clear();
}

static void waiters_resume_in_order(void **state)
{
    (void)state;
    use_full_steps();
    hold();
    submit(prepare(70, PART_ALONE, "pa7"));
    submit(prepare(60, PART_ALONE, "pa6"));
    submit(put("a", "2"));
    submit(get("b"));
    submit(range(RPC_KV_RANGE, "b", "c"));
    submit(txn("gd. gb."));
    submit(put("c", "3"));
    submit(decide(40, "pa4"));
    expect("= txn_waits+8 txn_open:1 waiting:8");
    submit(get("c"));
    submit(range(RPC_KV_COUNT, "c", ""));
    submit(put("d", "4"));
    expect("#10 at 1004\n"
           "#11 at 1004\n"
           "1005 KV_PUT d\n"
           "#12 at 1005\n"
           "= proposals+1 reads+2 served+256 txn_open:1 waiting:8");
    submit(end_part(50, 1004));
    expect("1006 TXN_END\n"
           "#13 at 1006 done [1006] [1006] [0]\n"
           "#5 at 1006 1 found\n"
           "#6 at 1006 [b 1]\n"
           "#7 at 1006 succeeded [1005 4] [1006 1]\n"
           "1007 TXN_DECIDE\n"
           "1008 KV_PUT a\n"
           "1009 KV_PUT c\n"
           "1010 TXN_PREPARE\n"
           "#9 at 1007 done succeeded [1007]\n"
           "#4 at 1008\n"
           "#8 at 1009\n"
           "#3 at 1010 done succeeded\n"
           "= proposals+5 reads+3 served+261 txn_open:1 txn_decisions:1 waiting:1");
    submit(end_part(60, 0));
    expect("1011 TXN_END\n"
           "#14 at 1011 done\n"
           "1012 TXN_PREPARE\n"
           "#2 at 1012 done succeeded\n"
           "= proposals+2 txn_open:1 txn_decisions:1");
}

static void a_lock_holder_waits_briefly_and_only_for_younger_ones(void **state)
{
    (void)state;
    hold();
    submit(prepare(51, 0, "pa2"));
    submit(decide(52, "pa2"));
    expect("#2 at 1004 locked\n"
           "#3 at 1004 locked\n"
           "= txn_steps_back+2 txn_open:1");
    submit(prepare(49, 0, "pa2"));
    advance(10);
    submit(decide(48, "pb2"));
    submit(prepare(53, PART_ALONE, "pb2"));
    advance(300);
    expect("+100 #4 at 1004 locked\n"
           "+100 sends group 7 txn.ask within 1000: try 50, part 1/1004\n"
           "+125 #5 at 1004 locked\n"
           "= txn_waits+3 txn_steps_back+2 txn_asked+1 txn_open:1 waiting:1");
}

static void a_waiter_steps_back_when_an_older_one_takes_the_lock(void **state)
{
    (void)state;
    hold();
    submit(prepare(30, 0, "pa3"));
    submit(prepare(20, 0, "pa2"));
    submit(end_part(50, 0));
    expect("1005 TXN_END\n"
           "#4 at 1005 done\n"
           "#2 at 1005 locked\n"
           "1006 TXN_PREPARE\n"
           "#3 at 1006 done succeeded\n"
           "= proposals+2 txn_waits+2 txn_steps_back+1 txn_open:1");
}

static void a_part_that_is_only_proposed_keeps_out_writes_alone(void **state)
{
    (void)state;
    submit(prepare(90, 0, "gz."));
    trace_clear();
    stubs.net_paused = true;
    submit(get("a"));
    queue(prepare(50, 0, "pa1"));
    queue(prepare(51, 0, "pa1"));
    submit(put("a", "2"));
    expect("#4 at 1004 locked\n"
           "= proposals+1 txn_waits+1 txn_steps_back+1 txn_open:1 waiting:3");
    resume_network();
    expect("#2 at 1004\n"
           "1005 TXN_PREPARE\n"
           "#3 at 1005 done succeeded\n"
           "= reads+1 txn_open:2 waiting:1");
}

static void the_older_of_two_holders_decides(void **state)
{
    (void)state;
    hold();
    stubs.net_paused = true;
    submit(prepare(30, 0, "pd1"));
    submit(prepare(70, 0, "pe1"));
    trace_clear();
    submit(prepare(40, 0, "pa2 pd2"));
    submit(prepare(60, 0, "pa2 pe2"));
    submit(prepare(45, 0, "pa2 pe2"));
    expect("#4 at 1004 locked\n"
           "#5 at 1004 locked\n"
           "= txn_waits+1 txn_steps_back+2 txn_open:1 waiting:3");
}

static void a_holder_that_ends_hides_no_other_one(void **state)
{
    (void)state;
    hold();
    submit(prepare(55, 0, "pd1"));
    submit(get("a")); /* It keeps writes from passing the lock. */
    stubs.net_paused = true;
    submit(end_part(50, 0));
    trace_clear();
    submit(prepare(60, 0, "pa2 pd2"));
    expect("#5 at 1005 locked\n"
           "= txn_steps_back+1 txn_open:2 waiting:2");
}

static void a_waiter_reserves_its_keys_after_a_delay(void **state)
{
    (void)state;
    hold();
    submit(txn("pa2 pd2 pe2 pf2"));
    advance(4);
    submit(prepare(60, 0, "pd3"));
    expect("+4 1005 TXN_PREPARE\n"
           "+4 #3 at 1005 done succeeded\n"
           "= proposals+1 txn_waits+1 txn_open:2 waiting:1");
    advance(1);
    submit(prepare(61, 0, "pe3"));
    submit(prepare(62, 0, "pg3"));
    submit(prepare(63, PART_ALONE, "pf3"));
    submit(put("e", "4"));
    expect("+1 #4 at 1005 locked\n"
           "+1 1006 TXN_PREPARE\n"
           "+1 #5 at 1006 done succeeded\n"
           "+1 1007 KV_PUT e\n"
           "+1 #7 at 1007\n"
           "= proposals+2 txn_waits+1 txn_steps_back+1 txn_open:3 waiting:2");
}

static void a_reservation_lapses_when_the_lock_is_overdue(void **state)
{
    (void)state;
    hold();
    submit(txn("pa2 pd2 pe2"));
    advance(199);
    trace_clear();
    submit(prepare(60, 0, "pd3"));
    advance(1);
    submit(prepare(61, 0, "pe3"));
    expect("#3 at 1004 locked\n"
           "+1 1005 TXN_PREPARE\n"
           "+1 #4 at 1005 done succeeded\n"
           "= proposals+1 txn_steps_back+1 txn_open:2 waiting:1");
}

static bool prepares(uint64_t number, const char *words)
{
    uint32_t before = me->group->apply.locks.count;

    submit(prepare(number, 0, words));
    trace_clear();
    return me->group->apply.locks.count > before;
}

static void slow_commits_prolong_a_reservation_up_to_a_bound(void **state)
{
    (void)state;
    me->node->commit_ms = 300;
    hold();
    submit(txn("pa2 pd2"));
    advance(200 + 8 * 300 - 1);
    assert_false(prepares(60, "pd3"));
    advance(1);
    assert_true(prepares(61, "pd3"));
}

static void a_reservation_lapses_when_the_coordinator_is_lost(void **state)
{
    (void)state;
    me->node->commit_ms = 2000;
    hold();
    submit(txn("pa2 pd2"));
    advance(100);
    assert_false(prepares(60, "pd3"));
    reply_no_leader();
    assert_true(prepares(61, "pd3"));
}

static void an_older_part_passes_a_read_only_for_a_while(void **state)
{
    (void)state;
    hold();
    submit(range(RPC_KV_RANGE, "0", "z"));
    advance(99);
    assert_false(prepares(UINT64_MAX / 2, "pd3"));
    assert_true(prepares(60, "pd3"));
    advance(1);
    assert_false(prepares(61, "pe3"));
}

static void an_older_part_ignores_a_younger_reservation(void **state)
{
    (void)state;
    hold();
    submit(prepare(60, PART_ALONE, "pa2 pd2 pe2"));
    advance(10);
    trace_clear();
    submit(prepare(59, 0, "pd3"));
    submit(prepare(61, 0, "pe3"));
    expect("1005 TXN_PREPARE\n"
           "#3 at 1005 done succeeded\n"
           "#4 at 1005 locked\n"
           "= proposals+1 txn_steps_back+1 txn_open:2 waiting:1");
}

static void a_timeout_names_the_blocker(void **state)
{
    (void)state;
    hold();
    advance(7);
    submit(within(13, get("b")));
    advance(20);
    expect("+20 #2 TIMEOUT group 1: \"b\" has been locked by a transaction for 20 ms; "
           "group 7, its coordinator, has no leader; see kvctl status\n"
           "= not_done+1 txn_waits+1 txn_open:1");
    stubs.leader = 2;
    submit(within(31, range(RPC_KV_RANGE, "0", "z")));
    advance(80);
    expect("+31 #3 TIMEOUT group 1: a key at or after \"0\" has been locked by a "
           "transaction for "
           "58 ms; group 7, its coordinator, has not completed it yet; try again\n"
           "+73 sends group 7 txn.ask within 1000: try 50, part 1/1004\n"
           "= not_done+1 txn_waits+1 txn_asked+1 txn_open:1");
    reply_no_leader();
    submit(within(9, put("c", "1")));
    submit(txn("pa2 pd2"));
    advance(9);
    me->group->apply.locks.first->failed_asks = 0;
    submit(within(12, prepare(60, PART_ALONE, "pd3")));
    advance(20);
    expect("+9 #4 TIMEOUT group 1: \"c\" has been locked by a transaction for 116 ms; "
           "group 7, its coordinator, has no leader; see kvctl status\n"
           "+21 #6 TIMEOUT group 1: timed out while queued with other requests for the "
           "same keys; try again\n"
           "= not_done+2 txn_waits+3 txn_open:1 waiting:1");
}

static void the_number_of_waiters_is_bounded(void **state)
{
    (void)state;
    hold();
    me->group->options.limits.queued_max = 2;
    submit(put("a", "2"));
    submit(get("a"));
    submit(put("b", "2"));
    submit(get("b"));
    advance(60);
    expect("#4 BUSY 10 ms: group 1: too many requests are waiting for keys locked by "
           "transactions; try again\n"
           "#5 BUSY 10 ms: group 1: too many requests are waiting for keys locked by "
           "transactions; try again\n"
           "= busy+2 txn_waits+2 txn_open:1 waiting:2");
    submit(end_part(50, 0));
    expect("1005 TXN_END\n"
           "#6 at 1005 done\n"
           "#3 at 1005\n"
           "1006 KV_PUT a\n"
           "#2 at 1006\n"
           "= proposals+2 reads+1");
}

static void without_memory_nobody_waits(void **state)
{
    (void)state;
    hold();
    submit(starved(put("a", "2")));
    submit(starved(get("a")));
    submit(put("d", "2"));
    expect("#2 BUSY out of memory while waiting for a transaction; try again\n"
           "#3 BUSY out of memory while waiting for a transaction; try again\n"
           "1005 KV_PUT d\n"
           "#4 at 1005\n"
           "= proposals+1 txn_open:1");
}

static void a_part_of_an_outdated_try_is_void(void **state)
{
    (void)state;
    hold();
    submit(prepare(60, PART_ALONE, "pa2"));
    submit(prepare(70, PART_ALONE, "pa2"));
    stubs.is_outdated = true;
    submit(prepare(61, 0, "pd2"));
    submit(put("d", "2"));
    expect("#4 at 1004 void\n"
           "1005 KV_PUT d\n"
           "#5 at 1005\n"
           "= proposals+1 txn_waits+2 txn_open:1 waiting:2");
    submit(end_part(50, 0));
    expect("#2 at 1005 void\n"
           "#3 at 1005 void\n"
           "1006 TXN_END\n"
           "#6 at 1006 done\n"
           "= proposals+1");
}

static void waiters_leave_a_former_leader(void **state)
{
    (void)state;
    hold();
    submit(put("a", "2"));
    submit(get("a"));
    hand_over(2);
    advance(30);
    expect("+25 #2 back\n"
           "+25 #3 back\n"
           "= txn_waits+2 txn_open:1");
}

static void a_follower_lets_a_read_wait_briefly(void **state)
{
    struct request *req;

    (void)state;
    hold();
    submit(put("z", "1"));
    observe(2);
    assert_true(group_submit_at(me->group, get("a"), 1004) == REQUEST_TAKEN);
    req = get("a");
    req->rpc.options.level = RPC_STALE;
    assert_true(group_submit_local(me->group, req) == REQUEST_TAKEN);
    advance(90);
    expect("#4 at 1005 stale age=1994\n"
           "+50 #3 back\n"
           "= reads+1 txn_waits+1 txn_open:1");
}

static void unblocked_reads_respect_the_serving_budget(void **state)
{
    (void)state;
    hold();
    submit(get("a"));
    submit(get("b"));
    me->group->options.limits.serve_bytes_max = 1;
    stubs.net_paused = true;
    submit(end_part(50, 1004));
    trace_clear();
    while (group_rev(me->group) < 1005) {
        for (uint32_t id = 1; id <= 3; id++) {
            (void)run_job(&world->nodes[id], DISK_LANE_LOG);
        }
        if (world->head->msg.to != me->group->self) {
            (void)fake_deliver(world);
        } else {
            struct fake_msg *m = world->head;

            group_on_message(me->group, &m->msg);
            group_flush(me->group);
            m->msg.to = 14; /* Nobody gets it a second time. */
            (void)fake_deliver(world);
        }
    }
    expect("1005 TXN_END\n"
           "#4 at 1005 done [1005] [1005] [0]\n"
           "#2 at 1005 1 found\n"
           "= reads+1 served+1 waiting:1");
    assert_true(group_is_dirty(me->group));
    group_flush(me->group);
    expect("#3 at 1005 1 found\n"
           "= reads+1 served+1");
}

GROUP_TESTS_MAIN("server/group_txn_wait_order", TRACE_TEST(waiters_resume_in_order),
                 TRACE_TEST(a_lock_holder_waits_briefly_and_only_for_younger_ones),
                 TRACE_TEST(a_waiter_steps_back_when_an_older_one_takes_the_lock),
                 TRACE_TEST(a_part_that_is_only_proposed_keeps_out_writes_alone),
                 TRACE_TEST(the_older_of_two_holders_decides),
                 TRACE_TEST(a_holder_that_ends_hides_no_other_one),
                 TRACE_TEST(a_waiter_reserves_its_keys_after_a_delay),
                 TRACE_TEST(a_reservation_lapses_when_the_lock_is_overdue),
                 TRACE_TEST(slow_commits_prolong_a_reservation_up_to_a_bound),
                 TRACE_TEST(a_reservation_lapses_when_the_coordinator_is_lost),
                 TRACE_TEST(an_older_part_passes_a_read_only_for_a_while),
                 TRACE_TEST(an_older_part_ignores_a_younger_reservation),
                 TRACE_TEST(a_timeout_names_the_blocker),
                 TRACE_TEST(the_number_of_waiters_is_bounded),
                 TRACE_TEST(without_memory_nobody_waits),
                 TRACE_TEST(a_part_of_an_outdated_try_is_void),
                 TRACE_TEST(waiters_leave_a_former_leader),
                 TRACE_TEST(a_follower_lets_a_read_wait_briefly),
                 TRACE_TEST(unblocked_reads_respect_the_serving_budget))
