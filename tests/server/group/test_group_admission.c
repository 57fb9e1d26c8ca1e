/* tests/server/group/test_group_admission.c - a leader whose commits are slow: which
 * writes it appends, holds and refuses, and how retries wait for their entry. */
#include "common/base/step_size.h"
#include "server/feature/group_time.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

static struct request *once(uint64_t seq, struct request *req)
{
    OPTION(req, session, 9);
    OPTION(req, seq, seq);
    OPTION(req, ack, 1);
    OPTION(req, stamp, group_time_ms(me->group));
    return req;
}

static struct request *idem(struct request *req)
{
    OPTION(req, idem, kv_bytes_str("i"));
    OPTION(req, stamp, group_time_ms(me->group));
    return req;
}

/* A put that fills the window of an idle group. */
static struct request *large(const char *key)
{
    static const uint8_t value[FLOW_NODE_BYTES];
    struct request *req = put(key, "");

    req->rpc.value = req->message = kv_bytes(value, sizeof value);
    return req;
}

static struct group_stats stats(void)
{
    struct group_stats out;

    group_stats_get(me->group, &out);
    return out;
}

static void writes_beyond_the_window_are_not_appended(void **state)
{
    (void)state;
    stubs.net_paused = true;
    submit(large("a"));
    submit(within(100, large("b")));
    submit(large("c"));
    advance(100);
    expect("+100 #2 TIMEOUT group 1: timed out before the write was appended to the "
           "log; try again, or use a longer timeout\n"
           "= proposals+1 not_done+1 waiting:2");
    resume_network();
    expect("1004 KV_PUT a\n"
           "#1 at 1004\n"
           "1005 KV_PUT c\n"
           "#3 at 1005\n"
           "job checkpoint\n"
           "= proposals+1 checkpoints+1");
}

static void a_small_write_passes_large_ones_of_other_keys(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The trace shows the usual batches. */
    stubs.net_paused = true;
    submit(large("a"));
    submit(large("b"));
    submit(large("c"));
    submit(put("d", "1"));
    submit(put("b", "1"));
    resume_network();
    expect("1004 KV_PUT a\n"
           "#1 at 1004\n"
           "1005 KV_PUT d\n"
           "#4 at 1005\n"
           "1006 KV_PUT b\n"
           "1007 KV_PUT b\n"
           "1008 KV_PUT c\n"
           "#2 at 1006\n"
           "#5 at 1007\n"
           "#3 at 1008\n"
           "job checkpoint\n"
           "= proposals+5 checkpoints+1");
    step_size_set(0);
}

static void a_saturated_leader_refuses_what_would_be_late(void **state)
{
    struct write_flow *flow = &me->group->flow;

    (void)state;
    stubs.hides_entries = true;
    stubs.net_paused = true;
    flow->is_saturated = true;
    flow->held_ms = me->group->now_ms;
    flow->bytes_per_s[0] = flow->bytes_per_s[1] = FLOW_NODE_BYTES;
    submit(large("a"));
    submit(within(4000, large("b")));
    advance(10);
    assert_false(stats().is_overloaded);
    submit(within(4000, large("c")));
    submit(within(4000, put("d", "1")));
    expect("+10 #3 BUSY 500 ms: group 1: 2000 ms of writes are waiting for "
           "replication, disks or CPU time; write less, or use a longer timeout\n"
           "= proposals+2 busy+1 waiting:3");
    assert_true(stats().is_overloaded);
    assert_false(stats().has_full_links);
    assert_int_equal(stats().uncommitted_ms, 10);
    /* A write that is late even without its own bytes is not queued at all. */
    queue(within(100, large("e")));
    assert_int_equal(stats().busy, 2);
    resume_network();
    advance(5000);
    assert_false(stats().is_overloaded);
    assert_int_equal(stats().uncommitted_ms, 0);
    trace_clear();
}

static void a_retry_waits_for_the_entry_of_its_first_attempt(void **state)
{
    (void)state;
    submit(put("a", "old"));
    trace_clear();
    stubs.net_paused = true;
    submit(within(100, once(1, request_of(RPC_KV_GETSET, "a", "new"))));
    submit(within(100, once(1, request_of(RPC_KV_GETSET, "a", "new"))));
    advance(100);
    submit(once(1, request_of(RPC_KV_GETSET, "a", "new")));
    expect("+100 #2 UNKNOWN group 1: timed out before enough replicas had stored the "
           "write; read the key to see whether it was applied\n"
           "+100 #3 UNKNOWN group 1: timed out before enough replicas had stored an "
           "earlier attempt; read the key to see whether it was applied\n"
           "= proposals+1 unknown+2 waiting:1");
    resume_network();
    expect("1005 KV_GETSET a\n"
           "#4 at 1005 old found repeated");
}

static void copies_in_one_iteration_share_an_entry(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The trace shows the usual batches. */
    queue(idem(put("a", "1")));
    queue(once(1, put("b", "1")));
    queue(idem(put("a", "1")));
    queue(once(2, put("b", "1")));
    settle();
    expect("1004 KV_PUT a\n"
           "1005 KV_PUT b\n"
           "#1 at 1004\n"
           "#2 at 1005\n"
           "#3 at 1005 rev=1004 repeated\n"
           "1006 KV_PUT b\n"
           "#4 at 1006\n"
           "= proposals+3");
    step_size_set(0);
}

static void a_retry_passes_a_held_queue(void **state)
{
    (void)state;
    stubs.net_paused = true;
    submit(once(1, large("a")));
    submit(large("b"));
    queue(once(1, large("a")));
    assert_int_equal(me->group->queued.count, 1);
    resume_network();
    expect("1004 KV_PUT a\n"
           "#1 at 1004\n"
           "#3 at 1004 repeated\n"
           "1005 KV_PUT b\n"
           "#2 at 1005\n"
           "job checkpoint\n"
           "= proposals+2 checkpoints+1");
}

static void a_copy_of_an_acknowledged_write_gets_no_entry(void **state)
{
    struct request *next = once(2, put("a", "1"));

    (void)state;
    submit(once(1, large("a")));
    OPTION(next, ack, 2);
    submit(next);
    trace_clear();
    submit(once(1, large("a")));
    expect("#3 SESSION_EXPIRED 1700000099700 is the group's time in ms: the request is "
           "too old or duplicates a completed one, and its result is no longer stored; "
           "this attempt changed nothing\n"
           "= not_done+1");
}

static void another_request_with_the_same_number_is_no_retry(void **state)
{
    (void)state;
    stubs.net_paused = true;
    submit(once(1, put("a", "1")));
    submit(once(1, put("a", "2")));
    resume_network();
    expect("1004 KV_PUT a\n"
           "#1 at 1004\n"
           "#2 back\n"
           "= proposals+1");
}

static void a_retry_goes_to_the_next_leader(void **state)
{
    (void)state;
    stubs.net_paused = true;
    submit(once(1, put("a", "1")));
    submit(once(1, put("a", "1")));
    depose(true);
    expect("#2 back\n"
           "#1 back\n"
           "= proposals+1 not_done+1");
}

GROUP_TESTS_MAIN("server/group_admission",
                 TRACE_TEST(writes_beyond_the_window_are_not_appended),
                 TRACE_TEST(a_small_write_passes_large_ones_of_other_keys),
                 TRACE_TEST(a_saturated_leader_refuses_what_would_be_late),
                 TRACE_TEST(a_retry_waits_for_the_entry_of_its_first_attempt),
                 TRACE_TEST(copies_in_one_iteration_share_an_entry),
                 TRACE_TEST(a_retry_passes_a_held_queue),
                 TRACE_TEST(a_copy_of_an_acknowledged_write_gets_no_entry),
                 TRACE_TEST(another_request_with_the_same_number_is_no_retry),
                 TRACE_TEST(a_retry_goes_to_the_next_leader))
