/* tests/server/group/test_write_path.c - rows of write_path.c that act only in rare
 * states of a leader. */
#include "rpc/feature_level.h"
#include "server/cluster/change.h"
#include "server/reshard/group_move.h"
#include "server/txn/group_read_claim.h"
#include "server/txn/group_txn_wait.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

static void a_leader_that_owes_a_jump_serves_no_read(void **state)
{
    (void)state;
    me->node->may_owe_jump = true;
    queue(get("a"));
    me->node->may_owe_jump = false;
    settle();
    expect("#1 back in 10");
}

static void a_full_disk_is_named_although_the_queue_is_full_too(void **state)
{
    (void)state;
    mem_store_full(me->mem, true);
    stubs.hides_entries = true;
    submit(put("a", "1"));
    trace_clear();
    me->group->options.limits.queued_max = 0;
    queue(put("b", "1"));
    expect("#2 NO_SPACE group 1: the leader's disk or quota is full; delete keys or "
           "free space\n"
           "= busy+1");
}

static void writes_wait_for_the_raise_of_the_feature_level(void **state)
{
    uint32_t level = me->node->map.level;

    (void)state;
    me->node->map.level = LEVEL_MIN - 1;
    submit(put("a", "1"));
    expect("= waiting:1");
    me->node->map.level = level;
    group_wake(me->group);
    settle();
    expect("1004 KV_PUT a\n"
           "#1 at 1004\n"
           "= proposals+1");
}

/* Makes the core refuse proposals before the group knows of it. The transfer fails. */
static void transfer_begin(void)
{
    struct raft_event ev = {.kind = RAFT_EV_TRANSFER};

    world->dropped_from = 1;
    ev.u.peer = node_replica_on(me->node, FAKE_GROUP, 1);
    assert_int_equal(group_feed(me->group, &ev), 0);
}

static void a_prepare_that_was_not_appended_holds_no_locks(void **state)
{
    (void)state;
    transfer_begin();
    queue(prepare(50, 0, "pa1"));
    group_propose_flush(me->group);
    assert_false(group_txn_wait_has_holders(me->group));
    settle();
    expect("#1 back in 10");
}

static void a_redis_write_that_was_not_appended_has_no_effect(void **state)
{
    static const char incr[] = "*2\r\n$4\r\nincr\r\n$1\r\na\r\n";

    (void)state;
    transfer_begin();
    submit(fake_redis_write(request_of(RPC_REDIS_WRITE, "a", NULL), incr));
    while (me->group->handing_over) {
        advance(HEARTBEAT_MS);
    }
    trace_clear();
    submit(fake_redis_write(request_of(RPC_REDIS_WRITE, "a", NULL), incr));
    submit(get("a"));
    expect("1004 RUN\n"
           "#2 at 1004 :1\r\n count=1\n"
           "#3 at 1004 1 found\n"
           "= proposals+1 reads+1 served+1323");
}

static void a_prepare_that_waits_for_a_handoff_times_out(void **state)
{
    (void)state;
    me->node->map.last_group = 2;
    me->group->move_state->is_draining = true;
    submit(within(20, prepare(50, 0, "pa1")));
    advance(50);
    expect("+20 #1 TIMEOUT group 1: timed out before the write was appended to the "
           "log; try again, or use a longer timeout\n"
           "= not_done+1");
}

static void a_read_claim_that_waits_for_earlier_writes_times_out(void **state)
{
    struct request *req;

    (void)state;
    stubs.net_paused = true;
    submit(put("a", "1"));
    req = within(20, part(RPC_TXN_READ, (struct part){.id = own_try(1)}, "ga."));
    assert_int_equal(group_read_claim_admit(me->group, req), REQUEST_TAKEN);
    advance(50);
    expect("+20 #2 TIMEOUT group 1: timed out while waiting for earlier writes; try "
           "again\n"
           "= proposals+1 not_done+1 waiting:1");
}

static int meta_setup(void **state)
{
    return traced_group_begin(state, NODE_META_GROUP);
}

static void the_later_of_two_concurrent_cluster_changes_is_refused(void **state)
{
    static struct change change = {.told.epoch = 1};

    (void)state;
    change.map = kv_bytes_str("a map");
    for (int i = 0; i < 2; i++) {
        struct request *req = request_of(RPC_CLUSTER_DRAIN, "", NULL);

        req->change = &change;
        queue(req);
    }
    settle();
    expect("1004 MAP_SET\n"
           "1005 MAP_SET\n"
           "#1 at 1004\n"
           "#2 BUSY a concurrent cluster change was applied first; nothing was "
           "changed, try again\n"
           "= proposals+2");
}

GROUP_TESTS_MAIN("server/write_path",
                 TRACE_TEST(a_leader_that_owes_a_jump_serves_no_read),
                 TRACE_TEST(a_full_disk_is_named_although_the_queue_is_full_too),
                 TRACE_TEST(writes_wait_for_the_raise_of_the_feature_level),
                 TRACE_TEST(a_prepare_that_was_not_appended_holds_no_locks),
                 TRACE_TEST(a_redis_write_that_was_not_appended_has_no_effect),
                 TRACE_TEST(a_prepare_that_waits_for_a_handoff_times_out),
                 TRACE_TEST(a_read_claim_that_waits_for_earlier_writes_times_out),
                 cmocka_unit_test_setup_teardown(
                     the_later_of_two_concurrent_cluster_changes_is_refused, meta_setup,
                     traced_group_teardown))
