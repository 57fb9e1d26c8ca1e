/* tests/server/group/test_group_write_errors.c - rejected and interrupted writes,
 * changes of W, and the limits per event loop iteration. */
#include "server/feature/group_set_w.h"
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

static struct request *stamped(int64_t ms, struct request *req)
{
    req->rpc.options.stamp += (uint64_t)ms;
    return req;
}

static struct request *incr(const char *key, int64_t delta)
{
    struct request *req = request_of(RPC_KV_INCR, key, NULL);

    req->rpc.delta = delta;
    return req;
}

static struct request *touch(uint32_t ms)
{
    struct request *req = request_of(RPC_KV_TOUCH, "a", NULL);

    req->rpc.count = ms;
    return req;
}

static struct request *with_w(uint32_t w, struct request *req)
{
    OPTION(req, w, w);
    return req;
}

static struct request *set_w(uint32_t w)
{
    struct request *req = request_of(RPC_CLUSTER_SET_W, "", NULL);

    req->rpc.w = w;
    return req;
}

static void apply_errors_are_reported(void **state)
{
    (void)state;
    submit(put("a", "x"));
    submit(incr("a", 1));
    submit(txn("pb1 ia."));
    submit(incr("n", INT64_MAX));
    submit(incr("n", 1));
    submit(put(FOREIGN, "1"));
    expect(
        "1004 KV_PUT a\n"
        "#1 at 1004\n"
        "1005 KV_INCR a\n"
        "#2 BAD_REQUEST the key's value is not a decimal 64-bit integer; nothing was "
        "changed\n"
        "1006 TXN_WIDE\n"
        "#3 BAD_REQUEST the value of key a is not a decimal 64-bit integer; nothing "
        "was changed\n"
        "1007 KV_INCR n\n"
        "#4 at 1007 number=9223372036854775807\n"
        "1008 KV_INCR n\n"
        "#5 OVERFLOW the result would overflow a 64-bit integer; nothing was changed\n"
        "1009 KV_PUT foreign\n"
        "#6 back in 10\n"
        "= proposals+6 not_done+1");
    submit(starved(request_of(RPC_KV_GETSET, "a", "y")));
    submit(starved(request_of(RPC_KV_CAS, "a", NULL)));
    expect(
        "1010 KV_GETSET a\n"
        "#7 UNKNOWN the write was applied, but there is no memory for its results; "
        "read the keys\n"
        "1011 KV_CAS a\n"
        "#8 BUSY out of memory for the current value; nothing was changed, try again\n"
        "= proposals+2");
}

static void deduplication_errors_are_reported(void **state)
{
    (void)state;
    stubs.hides_entries = true;
    for (uint32_t id = 1; id <= 3; id++) {
        world->nodes[id].group->apply.results_max = 2;
    }
    submit(once(1, put("a", "1")));
    submit(once(1, put("a", "1")));
    submit(once(1, put("a", "2")));
    submit(once(2, put("a", "2")));
    submit(once(3, put("a", "3")));
    submit(idem(put("a", "1")));
    submit(idem(put("a", "2")));
    expect(
        "#1 at 1004\n"
        "#2 at 1005 rev=1004 repeated\n"
        "#3 BAD_REQUEST this sequence number of the session was used for a different "
        "request; nothing was changed\n"
        "#4 at 1007\n"
        "#5 BUSY the session has 2 unacknowledged results in this slot; acknowledge "
        "some with option ack\n"
        "#6 at 1009\n"
        "#7 BAD_REQUEST this idempotency key was used for a different request; "
        "nothing was "
        "changed\n"
        "= proposals+7");
    submit(stamped(-KV_RETENTION_MS - 1, idem(put("b", "1"))));
    submit(stamped(2 * KV_STAMP_AHEAD_MS_MAX, idem(put("c", "1"))));
    expect(
        "#8 SESSION_EXPIRED 1700000099700 is the group's time in ms: the request is "
        "too old or duplicates a completed one, and its result is no longer stored; "
        "this attempt changed nothing\n"
        "#9 BUSY 1700000099700 is the group's time in ms, and the request's stamp is "
        "7200 s ahead of it; check the clocks of the nodes\n"
        "= proposals+2 not_done+1");
}

static void a_write_from_before_bootstrap_is_refused(void **state)
{
    (void)state;
    me->group->apply.created_ms = group_time_ms(me->group);
    submit(stamped(-1, once(1, put("a", "1"))));
    submit(stamped(-1, idem(put("a", "1"))));
    submit(idem(put("a", "1")));
    expect("#1 SESSION_EXPIRED 1700000099700 is the group's time in ms: the request "
           "predates the cluster's bootstrap; this attempt changed nothing\n"
           "#2 SESSION_EXPIRED 1700000099700 is the group's time in ms: the request "
           "predates the cluster's bootstrap; this attempt changed nothing\n"
           "1004 KV_PUT a\n"
           "#3 at 1004\n"
           "= proposals+1 not_done+2");
    me->group->apply.created_ms = 0;
    queue(stamped(-1, once(1, put("b", "1"))));
    queue(put("c", "1"));
    queue(stamped(-1, once(2, put("b", "1"))));
    me->group->apply.created_ms = group_time_ms(me->group);
    group_bootstrap_refuse_queued(me->group);
    settle();
    expect("#4 SESSION_EXPIRED 1700000099700 is the group's time in ms: the request "
           "predates the cluster's bootstrap; this attempt changed nothing\n"
           "#6 SESSION_EXPIRED 1700000099700 is the group's time in ms: the request "
           "predates the cluster's bootstrap; this attempt changed nothing\n"
           "1005 KV_PUT c\n"
           "#5 at 1005\n"
           "= proposals+1 not_done+2");
}

static void touch_refuses_a_ttl_above_the_limit(void **state)
{
    (void)state;
    submit(put("a", "1"));
    trace_clear();
    submit(touch(KV_TTL_MS_MAX + 1));
    submit(touch(KV_TTL_MS_MAX));
    submit(get("a"));
    expect("#2 BAD_REQUEST kv.touch: the TTL must be at most 30 days\n"
           "1005 KV_TOUCH a\n"
           "#3 at 1005 rev=1004 swapped\n"
           "#4 at 1005 1 found rev=1004 ttl=2592000000\n"
           "= proposals+1 reads+1 served+1");
}

static void writes_are_refused_for_load(void **state)
{
    struct request *req;

    (void)state;
    stubs.replies_full = true;
    submit(request_of(RPC_KV_GETSET, "a", "1"));
    req = txn("pa1");
    req->is_cross = true;
    submit(req);
    submit(put("a", "1"));
    stubs.replies_full = false;
    expect(
        "#1 BUSY 10 ms: group 1: too many replies are unread; read them and try again\n"
        "#2 BUSY 10 ms: group 1: too many replies are unread; read them and try again\n"
        "1004 KV_PUT a\n"
        "#3 at 1004\n"
        "= proposals+1 busy+2");
    me->group->options.limits.queued_max = 2;
    queue(put("a", "2"));
    queue(put("a", "3"));
    queue(put("a", "4"));
    req = put("a", "5");
    req->priority = PRIORITY_URGENT;
    queue(req);
    stubs.hides_entries = true;
    settle();
    expect("#6 BUSY 10 ms: group 1: too many writes are in flight; try again\n"
           "#4 at 1005\n"
           "#5 at 1006\n"
           "#7 at 1007\n"
           "= proposals+3 busy+1");
}

static void a_full_disk_refuses_what_has_queued_but_deletes(void **state)
{
    (void)state;
    me->group->options.limits.ring_max = 1;
    stubs.net_paused = true;
    stubs.log_paused = true;
    submit(put("a", "1"));
    submit(put("b", "2"));
    submit(request_of(RPC_KV_DEL, "c", NULL));
    submit(put("d", "3"));
    expect("= proposals+1 waiting:4");
    mem_store_full(me->mem, true);
    stubs.log_paused = false;
    settle();
    group_wake(me->group);
    submit(put("e", "4"));
    expect(
        "error disk log=full writes=refused (free space on the volume of the data "
        "directory, or delete keys)\n"
        "#2 NO_SPACE group 1: the leader's disk or quota is full; delete keys or free "
        "space\n"
        "#4 NO_SPACE group 1: the leader's disk or quota is full; delete keys or free "
        "space\n"
        "#5 NO_SPACE group 1: the leader's disk or quota is full; delete keys or free "
        "space\n"
        "= busy+3 waiting:2");
}

static void each_stage_has_its_own_timeout_error(void **state)
{
    (void)state;
    me->group->options.limits.ring_max = 3;
    stubs.net_paused = true;
    submit(within(20, put("a", "1")));
    submit(within(22, put("a", "2")));
    submit(within(90, put("a", "3")));
    submit(within(11, put("a", "4")));
    advance(50);
    expect(
        "+11 #4 TIMEOUT group 1: timed out before the write was appended to the log; "
        "try again, or use a longer timeout\n"
        "+20 #1 UNKNOWN group 1: timed out before enough replicas had stored the "
        "write; read the key to see whether it was applied\n"
        "+25 #2 UNKNOWN group 1: timed out before enough replicas had stored the "
        "write; read the key to see whether it was applied\n"
        "= proposals+3 not_done+1 unknown+2 waiting:1");
    world->dropped_from = 3;
    resume_network();
    group_on_message(me->group,
                     &(struct raft_msg){
                         .type = RAFT_MSG_HEARTBEAT, .from = 12, .to = 13, .term = 3});
    advance(50);
    expect("+40 #3 UNKNOWN group 1: leadership changed, and the write timed out before "
           "its outcome was known; read the key to see whether it was applied\n"
           "= unknown+1");
}

static void a_write_that_the_next_leader_lacks_goes_to_it(void **state)
{
    (void)state;
    stubs.net_paused = true;
    submit(put("a", "1"));
    submit(put("a", "2"));
    submit(put("a", "3"));
    depose(true);
    advance(1000);
    expect("#1 back\n"
           "#2 back\n"
           "#3 back\n"
           "= proposals+3 not_done+3");
}

static void all_that_waits(void)
{
    me->group->options.limits.ring_max = 1;
    fake_crash(&world->nodes[1]);
    submit(with_w(3, put("w", "1")));
    submit(set_w(3));
    submit(set_w(2));
    stubs.net_paused = true;
    submit(put("a", "1"));
    submit(put("b", "2"));
    submit(get("a"));
    trace_clear();
}

static void a_replica_that_halts_ends_all_that_waits(void **state)
{
    struct raft_status status;
    uint32_t changed;

    (void)state;
    all_that_waits();
    changed = me->changed;
    group_halt(me->group, KV_ECORRUPT, "first");
    group_halt(me->group, KV_EFORMAT, "second");
    settle();
    submit(put("a", "1"));
    expect(
        "error group=1 is=halted error=KV_ECORRUPT why=\"first\"\n"
        "#2 UNKNOWN group 1: this replica has halted; check W with kvctl status, and "
        "set it again\n"
        "#3 NO_LEADER group 1: this replica has halted; try another node\n"
        "#1 at 1004 replicas=2\n"
        "#5 NO_LEADER group 1: this replica has halted; try another node\n"
        "#4 UNKNOWN group 1: this replica has halted; read the key to see whether it "
        "was applied\n"
        "#6 back\n"
        "#7 back untried\n"
        "= unknown+2");
    assert_int_equal(me->changed, changed + 1);
    assert_int_equal(group_halted(me->group), KV_ECORRUPT);
    assert_int_equal(group_deadline_ms(me->group), UINT64_MAX);
    assert_int_equal(group_leader_node(me->group), 0);
    assert_false(group_state_is_whole(me->group));
    assert_false(group_can_show(me->group));
    group_raft_status(me->group, &status);
    assert_int_equal(status.role, RAFT_FOLLOWER);
    assert_int_equal(status.leader, 0);
    assert_int_equal(group_transfer(me->group, 2), KV_ENOTLEADER);
    assert_int_equal(group_feed_kind(me->group, RAFT_EV_TICK), KV_ECORRUPT);
}

static void a_replica_that_leaves_ends_all_that_waits(void **state)
{
    (void)state;
    all_that_waits();
    group_leave(me->group);
    assert_string_equal(
        trace.text,
        "#2 UNKNOWN group 1: this replica was moved to another node; check W with "
        "kvctl status, and set it again\n"
        "#3 NO_LEADER group 1: this replica was moved to another node; try another "
        "node\n"
        "#1 at 1004 replicas=2\n"
        "#5 NO_LEADER group 1: this replica was moved to another node; try another "
        "node\n"
        "#4 UNKNOWN group 1: this replica was moved to another node; read the key to "
        "see whether it was applied\n"
        "#6 back");
    fake_node_free(me);
}

/* ---- more replicas than W, and another W ---- */

static void a_write_waits_for_as_many_replicas_as_it_wants(void **state)
{
    (void)state;
    submit(with_w(4, put("a", "1")));
    submit(with_w(3, put("a", "1")));
    expect("#1 BAD_QUORUM group 1: w is 4, but the group has 3 voters; nothing was "
           "changed\n"
           "1004 KV_PUT a\n"
           "#2 at 1004 replicas=3\n"
           "= proposals+1");
    stubs.log_paused = true;
    submit(within(30, with_w(3, put("a", "2"))));
    submit(with_w(2, put("a", "3")));
    submit(with_w(3, put("a", "4")));
    advance(50);
    stubs.log_paused = false;
    settle();
    expect("1005 KV_PUT a\n"
           "1006 KV_PUT a\n"
           "#4 at 1006 replicas=2\n"
           "1007 KV_PUT a\n"
           "+30 #3 at 1005 replicas=2\n"
           "+50 #5 at 1007 replicas=3\n"
           "= proposals+3");
}

static void w_is_changed_within_its_bounds_one_by_one(void **state)
{
    (void)state;
    queue(set_w(1));
    queue(set_w(3));
    queue(set_w(4));
    submit(set_w(0));
    expect("#1 BAD_QUORUM group 1: W must be 2 to 3, or 0 for a majority\n"
           "info group=1 w=3 voters=3\n"
           "#2 at 1004 w=3\n"
           "#3 BAD_QUORUM group 1: W must be 2 to 3, or 0 for a majority\n"
           "info group=1 w=2 voters=3\n"
           "#4 at 1006 w=2");
    stubs.net_paused = true;
    submit(within(20, set_w(3)));
    submit(within(30, set_w(3)));
    advance(40);
    expect(
        "+20 #5 UNKNOWN group 1: timed out before the old and the new write quorum had "
        "stored the change of W; check W with kvctl status, and set it again\n"
        "+30 #6 TIMEOUT group 1: timed out waiting for another configuration change\n"
        "= unknown+1");
    for (int i = 0; i <= SET_W_REQUESTS_MAX; i++) {
        submit(set_w(3));
    }
    expect("#23 BUSY group 1: too many changes of W are in progress\n"
           "= waiting:16");
}

static void a_change_of_w_fails_when_leadership_changes(void **state)
{
    (void)state;
    stubs.net_paused = true;
    submit(set_w(3));
    submit(set_w(2));
    depose(true);
    expect("#1 UNKNOWN group 1: leadership changed while W was being changed; check W "
           "with kvctl status, and set it again\n"
           "#2 back\n"
           "= unknown+1");
}

/* ---- leadership ---- */

static void changes_of_the_leader_are_counted(void **state)
{
    struct group_stats before, now;

    (void)state;
    group_stats_get(me->group, &before);
    advance(40);
    hand_over(2);
    group_stats_get(me->group, &now);
    assert_int_equal(now.leader_since_ms, world->now_ms);
    assert_true(now.role_changes > before.role_changes);
    assert_int_equal(group_leader_node(me->group), 2);
    assert_int_equal(group_transfer(me->group, 1), KV_ENOTLEADER);
    expect("");
    advance(40);
    hand_over(3);
    expect("= elections_won+1 elections_asked+1");
    advance(40);
    group_stats_get(me->group, &before);
    submit(set_w(3));
    group_stats_get(me->group, &now);
    assert_int_equal(now.leader_since_ms, world->now_ms - 40);
    assert_int_equal(now.role_changes, before.role_changes);
    assert_int_equal(now.applied, group_rev(me->group) - REV_OFFSET);
    assert_int_equal(now.tail_bytes, me->group->tail.bytes);
    assert_int_equal(now.delta_bytes, state_delta_bytes(group_state(me->group)));
    group_stats_get(world->nodes[1].group, &now);
    assert_int_equal(now.elections_won, 1);
    assert_int_equal(now.elections_asked, 0);
}

static void histories_share_a_quarter_of_the_memory(void **state)
{
    struct node_config *c = &me->node->config;
    uint32_t groups_count = me->node->map.groups_count;

    (void)state;
    c->memory_bytes_max = 64000;
    c->history_bytes_max = 8000;
    c->groups = 5;
    me->node->map.groups_count = 10; /* An added node need not be given --groups. */
    assert_int_equal(group_history_bytes(me->node, true), 1600);
    me->node->map.groups_count = 0;
    assert_int_equal(group_history_bytes(me->node, true), 3200);
    assert_int_equal(group_history_bytes(me->node, false), 400);
    c->groups = 0;
    assert_int_equal(group_history_bytes(me->node, true), 8000);
    me->node->map.groups_count = groups_count;
}

/* ---- steps and stages ---- */

static void a_write_reports_its_stage_times(void **state)
{
    (void)state;
    stubs.hides_entries = stubs.shows_stages = true;
    me->group->options.limits.ring_max = 1;
    stubs.net_paused = stubs.log_paused = true;
    submit(put("a", "1"));
    submit(put("a", "2"));
    advance(7);
    stubs.log_paused = false;
    advance(20);
    resume_network();
    expect("+27 #1 at 1004 disk:7 peers:20\n"
           "+27 #2 at 1005 queue:27\n"
           "= proposals+2");
    stubs.net_paused = stubs.log_paused = true;
    submit(with_w(3, put("a", "3")));
    advance(7);
    resume_network(); /* The peers are enough. */
    advance(20);
    stubs.log_paused = false;
    settle();
    expect("+27 #3 at 1006 replicas=3 peers:7\n"
           "= proposals+1");
}

/* Traces how many entries a restarted replica applies in each iteration. */
static void trace_iterations(void)
{
    stubs.log_paused = true;
    (void)trace_line(me->node);
    trace_add("applied:");
    for (int i = 0; i < 20 && group_is_dirty(me->group); i++) {
        raft_index before = group_applied(me->group);

        group_flush(me->group);
        trace_number("", group_applied(me->group) - before);
    }
}

static void entries_applied_per_iteration_are_bounded(void **state)
{
    (void)state;
    use_full_steps();
    stubs.hides_entries = true;
    world->nodes[2].group->options.log_window = 6;
    write_some(1);
    world->nodes[2].group->options.log_window = 8192;
    write_some(300);
    observe(2);
    fake_crash(me);
    restart(2);
    me->group->options.limits.apply_flush_max = 128;
    trace_iterations();
    expect("applied: 128 128 44");
}

static void bytes_read_by_apply_per_iteration_are_bounded(void **state)
{
    static const uint8_t half[GROUP_APPLY_BYTES / 2];
    struct request *req = put("a", NULL);

    (void)state;
    use_full_steps();
    stubs.hides_entries = true;
    req->rpc.value = kv_bytes(half, sizeof half);
    submit(req);
    advance(2 * QUIET_MS);
    for (int i = 0; i < 8; i++) {
        submit(i < 4 ? incr("a", 1) : txn("?a1 pb1"));
    }
    write_some(1);
    observe(2);
    fake_crash(me);
    restart(2);
    trace_iterations();
    expect("applied: 2 2 2 2");
}

static void entry_bytes_applied_per_iteration_are_bounded(void **state)
{
    static const uint8_t half[GROUP_APPLY_BYTES / 2];

    (void)state;
    use_full_steps();
    stubs.hides_entries = true;
    advance(2 * QUIET_MS);
    for (int i = 0; i < 6; i++) {
        struct request *req = put("a", NULL);

        req->rpc.value = kv_bytes(half, sizeof half);
        req->rpc.options.if_rev = 1; /* It fails, so no checkpoint becomes due. */
        req->rpc.options.has |= RPC_OPT_BIT(RPC_OPT_if_rev);
        submit(req);
    }
    write_some(1);
    observe(2);
    fake_crash(me);
    restart(2);
    trace_iterations();
    expect("applied: 2 2 2");
}

static void a_proposal_is_bounded_in_writes_and_bytes(void **state)
{
    struct group_limits *limits = &me->group->options.limits;
    struct command c = {.kind = COMMAND_KV_PUT, .key = kv_bytes_str("a")};
    size_t two = 2 * command_bytes(&c);
    const struct {
        uint32_t count_max;
        size_t bytes_max;
        uint64_t proposals;
    } rows[] = {{6, 3 * two, 1}, {5, 3 * two, 2}, {3, 3 * two, 2},
                {6, two, 3},     {6, two - 1, 6}, {6, 1, 6}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t before = me->group->writes_added;

        limits->batch_max = rows[i].count_max;
        limits->batch_bytes_max = rows[i].bytes_max;
        for (int k = 0; k < 6; k++) {
            queue(put("a", NULL));
        }
        settle();
        assert_int_equal(me->group->writes_added - before, rows[i].proposals);
    }
}

static void a_leader_that_loses_a_peer_to_hand_over_to_goes_on(void **state)
{
    uint32_t changed;

    (void)state;
    world->dropped_from = 2;
    assert_int_equal(group_transfer(me->group, 2), 0);
    assert_false(group_is_leader(me->group));
    assert_int_equal(group_propose(me->group, &(struct command){.kind = COMMAND_EXPIRE,
                                                                .rows_max = 1}),
                     KV_ENOTLEADER);
    settle();
    changed = me->changed;
    advance(world->options.election_timeout_ms);
    assert_true(group_is_leader(me->group));
    assert_int_equal(me->changed, changed + 1);
}

GROUP_TESTS_MAIN("server/group_write_errors", TRACE_TEST(apply_errors_are_reported),
                 TRACE_TEST(deduplication_errors_are_reported),
                 TRACE_TEST(a_write_from_before_bootstrap_is_refused),
                 TRACE_TEST(touch_refuses_a_ttl_above_the_limit),
                 TRACE_TEST(writes_are_refused_for_load),
                 TRACE_TEST(a_full_disk_refuses_what_has_queued_but_deletes),
                 TRACE_TEST(each_stage_has_its_own_timeout_error),
                 TRACE_TEST(a_write_that_the_next_leader_lacks_goes_to_it),
                 TRACE_TEST(a_replica_that_halts_ends_all_that_waits),
                 TRACE_TEST(a_replica_that_leaves_ends_all_that_waits),
                 TRACE_TEST(a_write_waits_for_as_many_replicas_as_it_wants),
                 TRACE_TEST(w_is_changed_within_its_bounds_one_by_one),
                 TRACE_TEST(a_change_of_w_fails_when_leadership_changes),
                 TRACE_TEST(changes_of_the_leader_are_counted),
                 TRACE_TEST(histories_share_a_quarter_of_the_memory),
                 TRACE_TEST(a_write_reports_its_stage_times),
                 TRACE_TEST(entries_applied_per_iteration_are_bounded),
                 TRACE_TEST(bytes_read_by_apply_per_iteration_are_bounded),
                 TRACE_TEST(entry_bytes_applied_per_iteration_are_bounded),
                 TRACE_TEST(a_proposal_is_bounded_in_writes_and_bytes),
                 TRACE_TEST(a_leader_that_loses_a_peer_to_hand_over_to_goes_on))
