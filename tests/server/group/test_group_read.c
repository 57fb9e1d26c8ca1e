/* tests/server/group/test_group_read.c - reads at each consistency level: replies,
 * counters, waits and failures. */
#include "common/base/step_size.h"
#include "rpc/peer/peer.h"
#include "rpc/token.h"
#include "server/feature/group_time.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"
#include "tests/server/txn_test.h"

/* ---- leadership and the read index ---- */

static void a_cut_off_leader_answers_no_reads(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *old = fake_leader(w);
    uint64_t get;

    fake_put_ok(old, "a", "1");
    w->dropped_from = id_of(old);
    get = fake_get(old, "a");
    fake_pass_ms(w, 1000);

    assert_false(group_is_leader(old->group));
    assert_false(fake_reply_of(w, get)->done);
    assert_int_equal(old->rerouted.count, 1);
}

/* Its process stood still for long: it learns that it leads no more with the read. */
static void a_leader_that_slept_gives_reads_back(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *old = fake_leader(w);
    uint64_t get;

    w->now_ms += 10000;
    get = fake_get(old, "a");
    assert_false(group_is_leader(old->group));
    assert_false(fake_reply_of(w, get)->done);
    assert_int_equal(old->rerouted.count, 1);
}

/* Each turn asks anew whether the leader still leads; the core takes 64 questions at a
 * time, and the group 128. */
static void more_rounds_than_there_may_be_wait_for_their_turn(void **state)
{
    enum {
        COUNT = 300
    };
    struct fake_world *w = *state;
    struct fake_node *f = fake_leader(w);
    uint64_t gets[COUNT];

    fake_put_ok(f, "a", "1");
    for (int i = 0; i < COUNT; i++) {
        gets[i] = fake_get(f, "a"); /* Nothing is delivered yet. */
        assert_false(fake_reply_of(w, gets[i])->done);
    }
    assert_int_equal(group_requests_count(f->group), COUNT);
    fake_settle(w);
    for (int i = 0; i < COUNT; i++) {
        assert_true(fake_reply_of(w, gets[i])->done);
        assert_string_equal(fake_reply_of(w, gets[i])->value, "1");
    }
    assert_int_equal(group_requests_count(f->group), 0);
}

/* Returns a get of "a" as `follower` would forward it now. */
static struct request *forwarded_get(struct fake_node *leader,
                                     const struct fake_node *follower)
{
    struct request *req = fake_request(leader, RPC_KV_GET, "a", NULL);

    req->confirmation = group_read_confirmation(follower->group, req);
    req->confirmation_group = FAKE_GROUP;
    return req;
}

static void a_confirmation_serves_only_its_own_read(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = fake_leader(w), *follower = &w->nodes[id_of(f) % 3 + 1];
    uint64_t waiting[4], confirmed;
    struct request *req;

    fake_put_ok(f, "a", "1");
    waiting[0] = fake_get(f, "a");  /* Nothing is delivered until fake_settle(). */
    for (int i = 0; i < 300; i++) { /* More than there are batches. */
        confirmed = fake_submit(f, forwarded_get(f, follower));
        assert_string_equal(fake_reply_of(w, confirmed)->value, "1");
    }
    req = forwarded_get(f, follower);
    req->confirmation_group++; /* The key's slot has moved. */
    waiting[1] = fake_submit(f, req);
    req = forwarded_get(f, follower);
    req->confirmation.term++;
    waiting[2] = fake_submit(f, req);
    waiting[3] = fake_get(f, "a");
    for (size_t i = 0; i < KV_ARRAY_COUNT(waiting); i++) {
        assert_false(fake_reply_of(w, waiting[i])->done);
    }
    fake_settle(w);
    for (size_t i = 0; i < KV_ARRAY_COUNT(waiting); i++) {
        assert_string_equal(fake_reply_of(w, waiting[i])->value, "1");
    }
}

static void a_question_is_answered_only_in_its_term(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = fake_leader(w);
    struct group *follower = w->nodes[id_of(f) % 3 + 1].group;
    struct raft_confirmation c;
    struct raft_status status;

    fake_put_ok(f, "a", "1");
    group_raft_status(f->group, &status);
    c = group_read_question(follower, 0);
    assert_int_equal(group_read_index(f->group, c), status.commit);
    assert_int_equal(group_read_index(follower, c), 0);
    c = group_read_question(f->group, c.from);
    assert_true(group_read_confirms(follower, c));
    assert_false(group_read_confirms(f->group, c));
    c.term++;
    assert_int_equal(group_read_index(f->group, c), 0);
    assert_false(group_read_confirms(follower, c));
    assert_int_equal(group_read_question(f->group, 99).term, 0); /* No voter. */
}

static void reads_that_follow_work_at_the_leader_get_no_confirmation(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = fake_leader(w);
    const struct group *g = w->nodes[id_of(f) % 3 + 1].group;
    struct request req = {.rpc.method = RPC_KV_GET};

    fake_put_ok(f, "a", "1");
    assert_int_equal(group_read_confirmation(g, &req).term, group_term(f->group));
    req.rpc.options.fence_lock = kv_bytes_str("l");
    assert_int_equal(group_read_confirmation(g, &req).term, 0);
    req = (struct request){.rpc.method = RPC_TXN_READ};
    assert_int_equal(group_read_confirmation(g, &req).term, group_term(f->group));
    req.rpc.method = RPC_TXN_ASK;
    assert_int_equal(group_read_confirmation(g, &req).term, 0);
    req.rpc.method = RPC_MOMENT_HOLD;
    assert_int_equal(group_read_confirmation(g, &req).term, 0);
}

/* A read whose index is known but not applied waits. */
static void a_read_waits_for_its_index(void **state)
{
    struct fake_world *w = fake_world_new(1);
    struct fake_node *f = &w->nodes[1];
    struct raft_status status;
    char value[400];
    char key[32];
    uint64_t waiting = 0;
    uint64_t get;

    (void)state;
    w->options.delta_bytes_max = 16 * 1024;
    fake_world_start(w);
    fake_elect(w);
    memset(value, 'v', sizeof value - 1);
    value[sizeof value - 1] = '\0';
    for (int round = 0; round < 4; round++) {
        fake_turn_begin(f);
        for (int i = 0; i < 100; i++) {
            (void)snprintf(key, sizeof key, "k%d-%d", round, i);
            group_submit(f->group, fake_request(f, RPC_KV_PUT, key, value));
        }
        fake_turn_end(f);
        while (fake_run_job(f, DISK_LANE_LOG)) {
        }
    }
    assert_true(f->jobs_count[DISK_LANE_STATE] == 1);
    group_raft_status(f->group, &status);
    assert_true(status.applied < status.commit);
    assert_true(state_delta_bytes(group_state(f->group)) < 2 * 16 * 1024);
    for (uint64_t ticket = 1; ticket <= w->tickets && waiting == 0; ticket++) {
        waiting = fake_reply_of(w, ticket)->done ? 0 : ticket;
    }
    assert_true(waiting > 0); /* Committed, not applied. */
    (void)snprintf(key, sizeof key, "k%d-%d", (int)(waiting - 1) / 100,
                   (int)(waiting - 1) % 100);
    get = fake_get(f, key);
    assert_false(fake_reply_of(w, get)->done);
    waiting = fake_put(f, "x", "y");
    assert_false(fake_reply_of(w, waiting)->done);

    fake_settle(w);
    assert_true(fake_reply_of(w, get)->done);
    assert_true(fake_reply_of(w, get)->found);
    assert_true(fake_reply_of(w, waiting)->done);
    assert_int_equal(fake_reply_of(w, waiting)->error, 0);
    fake_world_free(w);
}

/* ---- replies and failures ---- */

static void fill(void)
{
    advance(5000); /* All replicas learn their staleness. */
    submit(put("a", "1"));
    submit(with_ttl(900, put("bb", "222")));
    submit(put("c", "33"));
    trace_clear();
}

static struct request *limited(uint32_t limit, struct request *req)
{
    OPTION(req, limit, limit);
    OPTION(req, ttl, true);
    return req;
}

static struct request *stale(struct request *req)
{
    OPTION(req, level, RPC_STALE);
    return req;
}

static struct request *with_session(uint64_t rev, struct request *req)
{
    OPTION(req, level, RPC_SESSION);
    assert_true(token_add(&req->arena, 1, FAKE_GROUP, rev, &req->rpc.options.token));
    return req;
}

static struct request *younger(uint32_t ms, struct request *req)
{
    OPTION(req, max_age_ms, ms);
    return req;
}

/* Serves the read at `me` once `rev` is applied, or by its consistency level if 0. */
static void submit_local(uint64_t rev, struct request *req)
{
    fake_turn_begin(me);
    if (rev != 0 ? group_submit_at(me->group, req, rev) == REQUEST_PASSED
                 : group_submit_local(me->group, req) == REQUEST_PASSED) {
        reply_error(req, KV_ENOLEADER, "not taken");
    }
    settle();
}

static void reads_return_all_fields_and_count_bytes(void **state)
{
    (void)state;
    fill();
    advance(30);
    trace_clear();
    submit(get("bb"));
    submit(get("x"));
    submit(get(FOREIGN));
    expect("#4 at 1006 222 found rev=1005 ttl=870\n"
           "#5 at 1006\n"
           "#6 back in 10\n"
           "= reads+3 served+3");
    submit(range(RPC_KV_RANGE, "", ""));
    submit(limited(2, range(RPC_KV_RANGE, "a", "z")));
    submit(range(RPC_KV_RANGE, "c", "c"));
    submit(range(RPC_KV_RANGE, "c", "a"));
    expect("#7 at 1006 [a 1] [bb 222] [c 33]\n"
           "#8 at 1006 more next=bb [a 1] [bb 222 ttl=870]\n"
           "#9 at 1006\n"
           "#10 at 1006\n"
           "= reads+4 served+1041");
    me->group->options.limits.count_max = 2;
    submit(range(RPC_KV_COUNT, "", ""));
    submit(range(RPC_KV_COUNT, "b", "c"));
    submit(range(RPC_KV_COUNT, "c", "a"));
    expect("#11 at 1006 more count=2 next=c\n"
           "#12 at 1006 count=1\n"
           "#13 at 1006\n"
           "= reads+3 served+768");
    assert_int_equal(me->node->served_last, FAKE_GROUP);
}

static void remaining_ttl_is_at_least_a_millisecond(void **state)
{
    uint64_t now_ms = group_time_ms(me->group);

    (void)state;
    assert_int_equal(group_left_ms(me->group, 0, false), 0);
    assert_int_equal(group_left_ms(me->group, now_ms - 5, false), 1);
    assert_int_equal(group_left_ms(me->group, now_ms, false), 1);
    assert_int_equal(group_left_ms(me->group, now_ms + 2, false), 2);
    assert_int_equal(group_left_ms(me->group, now_ms + UINT32_MAX + 9, false),
                     UINT32_MAX);
    assert_int_equal(group_left_ms(me->group, now_ms + UINT32_MAX + 9, true),
                     UINT64_C(9) + UINT32_MAX);
}

static void a_bound_that_is_longer_than_a_key_becomes_the_next_key(void **state)
{
    uint8_t bound[KV_BOUND_BYTES_MAX];
    struct kv_bytes whole = kv_bytes(bound, sizeof bound), none = kv_bytes(NULL, 0);
    struct range_bounds b;

    (void)state;
    memset(bound, 0xff, sizeof bound);
    assert_false(group_range_bounds(whole, none, &b));
    assert_true(group_range_bounds(none, whole, &b));
    assert_int_equal(b.end.len, 0);
    assert_true(group_range_bounds(kv_bytes(bound, KV_KEY_BYTES_MAX), none, &b));
    assert_int_equal(b.begin.len, KV_KEY_BYTES_MAX);
    for (size_t at = 0; at < KV_KEY_BYTES_MAX; at += at < 2 ? 1 : 477) {
        bound[at] = 'a';
        assert_true(group_range_bounds(whole, none, &b));
        assert_int_equal(b.begin.len, at + 1);
        assert_memory_equal(b.begin.data, bound, at);
        assert_int_equal(b.begin.data[at], 'b');
        assert_false(group_range_bounds(whole, whole, &b));
    }
    assert_false(group_range_bounds(kv_bytes_str("b"), kv_bytes_str("a"), &b));
}

static void a_read_without_memory_or_reply_space_is_busy(void **state)
{
    (void)state;
    stubs.rows_code = KV_ENOMEM;
    submit(get("a"));
    submit(range(RPC_KV_RANGE, "", ""));
    stubs.rows_code = 0;
    stubs.replies_full = true;
    submit(get("a"));
    expect("#1 BUSY out of memory for the value; try again\n"
           "#2 BUSY out of memory for the range; try again with a lower limit\n"
           "#3 BUSY 10 ms: too many replies are unread; read them and try again\n"
           "= reads+2 busy+1 served+256");
}

static void a_damaged_key_is_reported(void **state)
{
    (void)state;
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    queue(get("a"));
    settle();
    submit_local(0, stale(get("a")));
    submit_local(1003, get("a"));
    expect(
        "#1 DAMAGED group 1: node 3 cannot read its copy of the key; another replica "
        "will take over, try again\n" STATE_LOST "#2 NO_LEADER not taken\n"
        "#3 NO_LEADER not taken\n"
        "= reads+1 state_lost");
}

static void a_damaged_range_is_reported_and_waiters_are_rerouted(void **state)
{
    (void)state;
    stubs.state_paused = true;
    submit_local(0, with_session(1009, get("a")));
    stubs.rows_code = KV_EDAMAGED;
    submit(range(RPC_KV_RANGE, "", ""));
    expect("#2 DAMAGED group 1: node 3 cannot read a key in the range; another replica "
           "will take over, try again\n" STATE_LOST "#1 back in 10\n"
           "= reads+1 served+256 state_lost");
}

static void rounds_are_bounded_and_reads_have_deadlines(void **state)
{
    (void)state;
    me->group->options.limits.read_batches_max = 2;
    me->group->options.limits.read_count_max = 2;
    stubs.net_paused = true;
    queue(within(20, get("a")));
    queue(get("a"));
    submit(get("a"));
    assert_int_equal(me->group->reads_waiting, 2);
    submit(get("a"));
    submit(within(31, get("a")));
    submit(within(33, get("a")));
    submit(get("a"));
    assert_int_equal(me->group->reads_waiting, 4);
    advance(50);
    expect(
        "+20 #1 TIMEOUT group 1: timed out before a majority confirmed the leader; try "
        "again\n"
        "+31 #5 TIMEOUT group 1: timed out before a majority confirmed the leader; try "
        "again\n"
        "+36 #6 TIMEOUT group 1: timed out before a majority confirmed the leader; try "
        "again\n"
        "= not_done+3 waiting:4");
    resume_network();
    expect("#2 at 1003\n"
           "#3 at 1003\n"
           "#4 at 1003\n"
           "#7 at 1003\n"
           "= reads+4");
}

static void reads_are_rerouted_when_leadership_changes(void **state)
{
    (void)state;
    stubs.net_paused = true;
    submit(get("a"));
    depose(true);
    submit(get("a"));
    expect("#1 back\n"
           "#2 back untried");
    hand_over(3);
    stubs.net_paused = true;
    queue(get("a"));
    queue(put("a", "1"));
    assert_int_equal(group_transfer(me->group, 2), 0);
    submit(get("a"));
    expect("#5 back untried\n"
           "#4 back in 10\n"
           "#3 back in 10\n"
           "= elections_won+1 elections_asked+1");
}

static void deleted_rows_use_up_the_budget_of_an_iteration(void **state)
{
    enum {
        DELETED = 20
    };
    static const enum rpc_method methods[] = {RPC_KV_RANGE, RPC_KV_COUNT};
    const size_t budget = (size_t)DELETED * STATE_ROW_WORK_BYTES;

    (void)state;
    use_full_steps();
    me->group->options.limits.serve_bytes_max = budget;
    for (size_t m = 0; m < KV_ARRAY_COUNT(methods); m++) {
        uint64_t reads = me->group->stats.reads;
        char keys[DELETED][8];

        for (int i = 0; i < DELETED; i++) {
            (void)snprintf(keys[i], sizeof keys[i], "{a}%d", i);
            submit(put(keys[i], "job"));
            submit(request_of(RPC_KV_DEL, keys[i], NULL));
        }
        trace_clear();
        me->node->served_bytes = 0;
        for (int i = 0; i < 2; i++) {
            assert_true(
                group_submit_local(me->group, stale(range(methods[m], "", ""))) ==
                REQUEST_TAKEN);
        }
        group_flush(me->group);
        assert_true(me->node->served_bytes >= budget);
        assert_int_equal(me->group->stats.reads, reads + 1);
        me->node->served_bytes = 0;
        group_flush(me->group);
        assert_in_range(me->node->served_bytes, 1, STATE_SEEK_WORK_BYTES);
        assert_int_equal(me->group->stats.reads, reads + 2);
        trace_clear();
    }
}

static void an_iteration_serves_its_budget_and_urgent_reads(void **state)
{
    struct request *urgent;

    (void)state;
    fill();
    me->group->options.limits.serve_bytes_max = 3;
    for (int i = 0; i < 3; i++) {
        assert_true(group_submit_local(me->group, stale(get("c"))) == REQUEST_TAKEN);
    }
    group_flush(me->group);
    assert_true(group_is_dirty(me->group));
    assert_int_equal(me->node->unserved, 0); /* It was served. */
    expect("#4 at 1006 stale age=15 33 found\n"
           "#5 at 1006 stale age=15 33 found\n"
           "= reads+2 served+4 waiting:1");
    me->node->served_bytes = 3;
    me->node->served_last = 5;
    group_flush(me->group);
    assert_int_equal(me->node->unserved, FAKE_GROUP);
    me->node->unserved = 6;
    assert_true(group_share_is_used(me->group));
    assert_int_equal(me->node->unserved, 6);
    expect("= served+3 waiting:1");
    settle();
    expect("#6 at 1006 stale age=15 33 found\n"
           "= reads+1 served+2");
    stubs.net_paused = true;
    urgent = get("c");
    urgent->priority = PRIORITY_URGENT;
    queue(get("c"));
    submit(urgent);
    while (world->head->msg.to != me->group->self) {
        (void)fake_deliver(world);
    }
    me->node->served_bytes = 3;
    group_on_message(me->group, &world->head->msg);
    group_flush(me->group);
    expect("#7 at 1006 33 found\n"
           "= reads+1 served+5 waiting:1");
    resume_network();
    expect("#8 at 1006 33 found\n"
           "= reads+1 served+2");
}

/* ---- local reads ---- */

static void follow(void)
{
    fill();
    submit(get("a"));
    advance(1);
    observe(2);
}

static void a_follower_reports_consistency_level_and_age(void **state)
{
    (void)state;
    submit(put("a", "1"));
    advance(5100);
    observe(2);
    submit_local(0, stale(get("a")));
    submit_local(0, with_session(1004, range(RPC_KV_RANGE, "", "")));
    submit_local(1004, younger(1, get("a")));
    submit_local(0, younger((uint32_t)group_age_ms(me->group), stale(get("a"))));
    submit_local(0, younger((uint32_t)group_age_ms(me->group) - 1, stale(get("a"))));
    expect("#2 at 1004 stale age=2109 1 found\n"
           "#3 at 1004 session age=2109 [a 1]\n"
           "#4 at 1004 1 found\n"
           "#5 at 1004 stale age=2109 1 found\n"
           "#6 NO_LEADER not taken\n"
           "= reads+4 reads_following+1 served+261");
}

static void a_read_that_is_ahead_of_a_follower_waits_for_a_while(void **state)
{
    (void)state;
    follow();
    submit_local(1007, get("a"));
    submit_local(0, within(120, with_session(1007, get("a"))));
    advance(200);
    expect("+50 #5 back\n"
           "+120 #6 TIMEOUT group 1: node 2 has applied revision 1006, but the session "
           "token needs 1007; try another node or a longer timeout\n"
           "= not_done+1");
    submit_local(0, with_session(1007, get("a")));
    submit_local(0, younger((uint32_t)group_age_ms(me->group) + 10,
                            with_session(1009, get("a"))));
    advance(20);
    group_wake(me->group);
    settle();
    expect("+20 #8 back\n"
           "= waiting:1");
    stubs.hides_entries = true;
    (void)fake_put(fake_leader(world), "a", "2");
    advance(1100);
    expect("#7 at 1007 session age=1233 2 found\n"
           "= reads+1 served+1");
}

static void a_token_with_an_unknown_revision_is_refused(void **state)
{
    (void)state;
    advance(5000);
    trace_clear();
    submit_local(0, with_session(1004, get("a")));
    advance(4000);
    expect("+2000 #1 BAD_REQUEST group 1: the session token names revision 1004, which "
           "does not exist; the cluster's data may have been deleted; start with a new "
           "token\n"
           "= not_done+1");
}

/* Covers waiting for the serving budget and for a revision, across several polls. */
static void a_read_that_waits_here_ends_at_its_very_deadline(void **state)
{
    static const uint32_t deadlines_ms[] = {49, 50, 56, 62, 100, 113, 171};

    (void)state;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(deadlines_ms); i++) {
        uint32_t ms = deadlines_ms[i / 2];

        advance(60);
        trace_clear();
        me->node->served_bytes = me->group->options.limits.serve_bytes_max;
        assert_true(group_submit_local(
                        me->group, within(ms, with_session(1003 + i % 2, get("a")))) ==
                    REQUEST_TAKEN);
        for (; ms > 0; ms--) {
            assert_int_equal(group_requests_count(me->group), 1);
            world->now_ms++;
            fake_turn_begin(me);
            group_tick(me->group);
            group_flush(me->group);
        }
        assert_int_equal(group_requests_count(me->group), 0);
        assert_int_equal(last_reply.error, KV_ETIMEOUT);
    }
}

static void a_read_may_time_out_while_others_are_served(void **state)
{
    (void)state;
    me->node->served_bytes = me->group->options.limits.serve_bytes_max;
    assert_true(group_submit_at(me->group, within(70, get("a")), 1003) ==
                REQUEST_TAKEN);
    for (int i = 0; i < 8; i++) {
        world->now_ms += 10;
        fake_turn_begin(me);
        group_tick(me->group);
        group_flush(me->group);
    }
    me->node->served_bytes = 0;
    expect(
        "+70 #1 TIMEOUT group 1: timed out while node 3 was serving other reads; try "
        "again\n"
        "= not_done+1");
}

/* ---- rows that are on the disk ---- */

static void cool(void)
{
    fill();
    submit(with_ttl(KV_TTL_MS_MAX, put("t", "4")));
    advance(2 * QUIET_MS);
    me->group->options.log_window = 2; /* A checkpoint is due. */
    group_wake(me->group);
    settle();
    me->group->options.log_window = 8192;
    assert_int_equal(state_delta_bytes(group_state(me->group)), 0);
    me->group->options.limits.count_max = 100;
    mem_store_cool(me->mem, 1);
    submit(get("a")); /* Triggers a residency check of the state. */
    mem_store_cool(me->mem, 1);
    world->reads_held = true;
    trace_clear();
}

static void cold_reads_wait_for_the_disk_until_their_deadlines(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    cool();
    submit(within(30, get("a")));
    submit(get("t"));
    submit(limited(5, range(RPC_KV_RANGE, "t", "")));
    submit(range(RPC_KV_COUNT, "", ""));
    submit(txn("?a1"));
    submit(txn("gc."));
    submit_local(0, stale(get("c")));
    submit(range(RPC_KV_RANGE, "c", "c"));
    advance(40);
    expect(
        "#13 at 1012\n"
        "+30 #6 TIMEOUT group 1: timed out while node 3 was reading from its disk; try "
        "again\n"
        "= reads+1 reads_cold+7 not_done+1 served+512 waiting:6");
    world->reads_held = false;
    settle();
    expect("#7 at 1012 4 found rev=1007 ttl=2591799958\n"
           "#8 at 1012 [t 4 ttl=2591799958]\n"
           "#9 at 1012 count=3\n"
           "#10 at 1012 succeeded\n"
           "#11 at 1012 succeeded [1006 33]\n"
           "#12 at 1012 stale age=40 33 found rev=1006\n"
           "= reads+6 served+983");
    step_size_set(0);
}

/* ---- quorum reads ---- */

static struct peer_quorum_answer quorum_answer(const char *key)
{
    struct peer_quorum_answer a;

    assert_true(group_quorum_answer(me->group, kv_bytes_str(key),
                                    &(struct warm_wait){0}, &me->group->records_arena,
                                    &a));
    assert_int_equal(a.group, FAKE_GROUP);
    assert_int_equal(a.replica, 13);
    group_wake(me->group);
    return a;
}

static void a_replica_reports_its_state_to_a_quorum_read(void **state)
{
    struct peer_quorum_answer a;

    (void)state;
    fill();
    stubs.net_paused = true;
    submit(put("c", "4"));
    a = quorum_answer("c");
    assert_true(a.ok && a.found && a.is_committed);
    expect_bytes(a.value, "33");
    assert_int_equal(a.key_rev, 1006);
    assert_int_equal(a.rev, 1006);
    assert_int_equal(a.applied, 6);
    assert_int_equal(a.pending, 7);
    assert_int_equal(a.term, 2);
    assert_int_equal(a.config.voters_count, 3);
    a = quorum_answer("x");
    assert_true(a.ok && !a.found && a.pending == 0);
    assert_false(quorum_answer(FOREIGN).ok);
    stubs.rows_code = KV_ENOMEM;
    assert_false(quorum_answer("x").ok);
    expect("= proposals+1 reads+2 waiting:1");
    stubs.rows_code = KV_EDAMAGED;
    assert_false(quorum_answer("x").ok);
    assert_int_equal(me->node->touched[0], 1u << FAKE_GROUP);
    assert_false(quorum_answer("c").ok);
    expect(STATE_LOST "= waiting:1 state_lost");
}

static void a_rolled_back_replica_abstains_from_quorum_reads(void **state)
{
    (void)state;
    stubs.net_paused = true;
    group_suspect_rollback(me->group);
    assert_false(quorum_answer("a").ok);
}

/* ---- stage times ---- */

static void a_read_reports_its_stage_times(void **state)
{
    (void)state;
    cool();
    stubs.shows_stages = true;
    stubs.net_paused = true;
    me->group->options.limits.read_batches_max = 1;
    submit(get("a"));
    submit(get("c"));
    advance(7);
    resume_network();
    advance(20);
    world->reads_held = false;
    settle();
    expect("+27 #6 at 1012 1 found rev=1004 disk:20 peers:7\n"
           "+27 #7 at 1012 33 found rev=1006 queue:7 disk:20\n"
           "= reads+2 reads_cold+2 served+3");
    submit_local(1013, get("x"));
    advance(30);
    submit(put("x", "1"));
    expect("+30 1013 KV_PUT x\n"
           "+30 #9 at 1013\n"
           "+30 #8 at 1013 1 found apply:30\n"
           "= proposals+1 reads+1 reads_following+1 served+1");
}

static void all_reads_that_wait_leave_a_replica_that_halts(void **state)
{
    struct request *req;

    (void)state;
    use_full_steps();
    cool();
    world->reads_held = false;
    submit(prepare(4, 0, "pa1"));
    submit(get("a"));
    submit(put("a", "2"));
    for (int i = 0; i < 2; i++) {
        req = get("x");
        OPTION(req, fill_ms, 500);
        OPTION(req, wait_ms, 500);
        submit(req);
    }
    submit_local(0, with_session(2000, get("b")));
    world->reads_held = true;
    submit(get("c"));
    stubs.net_paused = true;
    submit(get("d"));
    queue(get("e"));
    trace_clear();
    assert_int_equal(group_requests_count(me->group), 7);
    group_halt(me->group, KV_ECORRUPT, "why");
    settle();
    expect("error group=1 is=halted error=KV_ECORRUPT why=\"why\"\n"
           "#7 back in 10\n"
           "#8 back in 10\n"
           "#10 back\n"
           "#14 back\n"
           "#11 back in 10\n"
           "#12 back\n"
           "#13 back\n"
           "= txn_open:1");
}

static void a_short_deadline_of_a_read_that_waits_here_is_kept(void **state)
{
    (void)state;
    submit_local(0, within(20, with_session(2000, get("a"))));
    advance(60);
    expect("+20 #1 TIMEOUT group 1: node 3 has applied revision 1003, but the session "
           "token needs 2000; try another node or a longer timeout\n"
           "= not_done+1");
}

GROUP_TESTS_MAIN("server/group_read", GROUP_TEST(a_cut_off_leader_answers_no_reads),
                 GROUP_TEST(more_rounds_than_there_may_be_wait_for_their_turn),
                 GROUP_TEST(a_leader_that_slept_gives_reads_back),
                 GROUP_TEST(a_confirmation_serves_only_its_own_read),
                 GROUP_TEST(a_question_is_answered_only_in_its_term),
                 GROUP_TEST(reads_that_follow_work_at_the_leader_get_no_confirmation),
                 cmocka_unit_test(a_read_waits_for_its_index),
                 TRACE_TEST(reads_return_all_fields_and_count_bytes),
                 TRACE_TEST(remaining_ttl_is_at_least_a_millisecond),
                 TRACE_TEST(a_bound_that_is_longer_than_a_key_becomes_the_next_key),
                 TRACE_TEST(a_read_without_memory_or_reply_space_is_busy),
                 TRACE_TEST(a_damaged_key_is_reported),
                 TRACE_TEST(a_damaged_range_is_reported_and_waiters_are_rerouted),
                 TRACE_TEST(rounds_are_bounded_and_reads_have_deadlines),
                 TRACE_TEST(reads_are_rerouted_when_leadership_changes),
                 TRACE_TEST(an_iteration_serves_its_budget_and_urgent_reads),
                 TRACE_TEST(deleted_rows_use_up_the_budget_of_an_iteration),
                 TRACE_TEST(a_follower_reports_consistency_level_and_age),
                 TRACE_TEST(a_read_that_is_ahead_of_a_follower_waits_for_a_while),
                 TRACE_TEST(a_token_with_an_unknown_revision_is_refused),
                 TRACE_TEST(a_read_that_waits_here_ends_at_its_very_deadline),
                 TRACE_TEST(a_read_may_time_out_while_others_are_served),
                 TRACE_TEST(cold_reads_wait_for_the_disk_until_their_deadlines),
                 TRACE_TEST(a_replica_reports_its_state_to_a_quorum_read),
                 TRACE_TEST(a_rolled_back_replica_abstains_from_quorum_reads),
                 TRACE_TEST(a_read_reports_its_stage_times),
                 TRACE_TEST(all_reads_that_wait_leave_a_replica_that_halts),
                 TRACE_TEST(a_short_deadline_of_a_read_that_waits_here_is_kept))
