/* tests/server/backup/test_group_barrier.c - the backup barrier at one leader:
 * replies, delayed writes and release. */
#include "server/backup/backup_barrier.h"
#include "server/txn/group_txn.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

static struct request *round_of(uint8_t round, uint64_t ticket)
{
    struct request *req = request_of(RPC_MOMENT_HOLD, "", NULL);
    uint8_t *space = alloc_in(req, MOMENT_ASK_BYTES + 1);

    (void)fields_put_u64(fields_put_u8(space, round), ticket);
    req->rpc.value = kv_bytes(space, MOMENT_ASK_BYTES);
    return req;
}

static uint64_t hold(uint64_t ms)
{
    submit(within(ms, round_of(MOMENT_HOLD, 0)));
    return last_reply.rev;
}

static void replies_to_each_round_of_the_barrier(void **state)
{
    struct request *req = round_of(MOMENT_LOOK, 0);
    uint64_t ticket;

    (void)state;
    req->rpc.value.len++;
    submit(req);
    submit(round_of(MOMENT_END + 1, 0));
    submit(round_of(MOMENT_LOOK, 0));
    submit(round_of(MOMENT_END, 0));
    expect("#1 BAD_REQUEST moment.hold: invalid backup barrier request\n"
           "#2 BAD_REQUEST moment.hold: invalid backup barrier request\n"
           "#3 at 1003 found\n"
           "#4 at 1003\n"
           "= reads+4");
    ticket = hold(500);
    (void)hold(500);
    submit(put("a", "1"));
    submit(put("a", "2"));
    submit(round_of(MOMENT_READ, 0));
    submit(round_of(MOMENT_END, ticket + 1));
    expect("#5 at 1003 found ticket\n"
           "#6 at 1003\n"
           "#9 at 1003 found\n"
           "#10 at 1003\n"
           "= reads+4 waiting:2");
    submit(round_of(MOMENT_END, ticket));
    submit(round_of(MOMENT_END, ticket));
    expect("#11 at 1003 found\n"
           "1004 KV_PUT a\n"
           "1005 KV_PUT a\n"
           "#7 at 1004\n"
           "#8 at 1005\n"
           "#12 at 1005\n"
           "= proposals+2 reads+2");
}

static void a_hold_ends_in_time_and_the_next_waits_as_long(void **state)
{
    uint64_t ticket;

    (void)state;
    (void)hold(130);
    submit(put("a", "1"));
    advance(259);
    (void)hold(5000);
    advance(1);
    expect("#1 at 1003 found ticket\n"
           "+130 1004 KV_PUT a\n"
           "+130 #2 at 1004\n"
           "+259 #3 at 1004\n"
           "= proposals+1 reads+2");
    (void)hold(5000);
    submit(put("a", "2"));
    advance(4000);
    expect("#4 at 1004 found ticket\n"
           "+2000 1005 KV_PUT a\n"
           "+2000 #5 at 1005\n"
           "= proposals+1 reads+1");
    ticket = hold(5000);
    advance(70);
    submit(round_of(MOMENT_END, ticket));
    advance(69);
    (void)hold(5000);
    advance(1);
    (void)hold(5000);
    expect("#6 at 1005 found ticket\n"
           "+70 #7 at 1005 found\n"
           "+139 #8 at 1005\n"
           "+140 #9 at 1005 found ticket\n"
           "= reads+4");
}

static void held_writes_are_limited_in_number_and_time(void **state)
{
    (void)state;
    (void)hold(130);
    me->group->options.limits.queued_max = 2;
    submit(within(40, put("a", "1")));
    submit(put("b", "2"));
    submit(put("c", "3"));
    submit(end_part(4, 0));
    submit(fenced(FOREIGN, 50, get("a")));
    expect(
        "#1 at 1003 found ticket\n"
        "#4 BUSY 10 ms: group 1: too many writes are waiting for a backup barrier; try "
        "again\n"
        "1004 TXN_END\n"
        "#5 at 1004 gone\n"
        "1005 FENCE_MARK foreign 50\n"
        "#6 at 1005\n"
        "= proposals+2 reads+2 busy+1 waiting:2");
    advance(200);
    expect(
        "+40 #2 TIMEOUT group 1: timed out before the write was appended to the log; "
        "try again, or use a longer timeout\n"
        "+130 1006 KV_PUT b\n"
        "+130 #3 at 1006\n"
        "= proposals+1 not_done+1");
}

static void a_hold_is_answered_when_no_decision_is_left(void **state)
{
    struct attempt_id id = own_try(1);

    (void)state;
    submit(decide(1, "pa1"));
    trace_clear();
    (void)hold(130);
    advance(300);
    expect("+130 #2 at 1004\n"
           "= reads+1 txn_decisions:1");
    (void)hold(130);
    advance(20);
    group_txn_decision_applied(me->group, &id);
    settle();
    expect("+20 1005 TXN_FORGET\n"
           "+20 #3 at 1005 found ticket\n"
           "= reads+1");
}

static void a_hold_is_released_when_leadership_changes(void **state)
{
    (void)state;
    submit(decide(1, "pa1"));
    trace_clear();
    (void)hold(500);
    submit(put("a", "1"));
    hand_over(2);
    expect("#2 at 1004\n"
           "#3 back in 10\n"
           "= reads+1 txn_decisions:1");
}

GROUP_TESTS_MAIN("server/group_barrier",
                 TRACE_TEST(replies_to_each_round_of_the_barrier),
                 TRACE_TEST(a_hold_ends_in_time_and_the_next_waits_as_long),
                 TRACE_TEST(held_writes_are_limited_in_number_and_time),
                 TRACE_TEST(a_hold_is_answered_when_no_decision_is_left),
                 TRACE_TEST(a_hold_is_released_when_leadership_changes))
