/* tests/server/lock/test_group_lock_timing.c - exact timing of lock leases and waits,
 * wait reports for deadlock detection, and fenced reads. */
#include "server/lock/group_fence.h"
#include "server/lock/lock_view.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

static struct request *acquire(const char *name, const char *owner, uint32_t ttl_ms,
                               uint32_t wait_ms)
{
    struct request *req = with_ttl(ttl_ms, request_of(RPC_LOCK_ACQUIRE, name, "v"));

    req->rpc.permits = 1;
    OPTION(req, owner, kv_bytes_str(owner));
    OPTION(req, wait_ms, wait_ms);
    return req;
}

static struct request *of_two(struct request *req)
{
    req->rpc.method = RPC_SEM_ACQUIRE;
    req->rpc.permits = 2;
    return req;
}

static struct request *with_token(enum rpc_method method, uint64_t token)
{
    struct request *req = request_of(method, "L", NULL);

    req->rpc.token = token;
    return req;
}

static struct request *keepalive(uint64_t token)
{
    return with_token(RPC_LOCK_KEEPALIVE, token);
}

static struct request *release(uint64_t token)
{
    return with_token(RPC_LOCK_RELEASE, token);
}

static struct request *give_back(const char *owner)
{
    struct request *req = release(0);

    OPTION(req, owner, kv_bytes_str(owner));
    return req;
}

static struct request *info(uint64_t after, uint32_t wait_ms)
{
    struct request *req = with_token(RPC_LOCK_INFO, 0);

    OPTION(req, after, after);
    OPTION(req, wait_ms, wait_ms);
    return req;
}

/* Ann holds L with token 1004. */
static void hold(uint32_t ttl_ms)
{
    submit(acquire("L", "ann", ttl_ms, 0));
    trace_clear();
}

/* ---- leases ---- */

static void a_lease_expires_to_the_millisecond(void **state)
{
    (void)state;
    advance(5000);
    trace_clear();
    submit(acquire("L", "ann", 730, 0));
    submit(acquire("M", "bob", 0, 0));
    advance(210);
    submit(info(0, 0));
    advance(11000);
    submit(info(0, 0));
    expect("1004 LOCK_ACQUIRE L ann\n"
           "#1 at 1004 acquired token=1004 ttl=730\n"
           "1005 LOCK_ACQUIRE M bob\n"
           "#2 at 1005 acquired token=1005 ttl=10000\n"
           "+210 #3 at 1005 permits=1 last=1004 [ann v 1004 left=520]\n"
           "+730 1006 LOCK_EXPIRE L 1004\n"
           "+10000 1007 LOCK_EXPIRE M 1005\n"
           "+11210 #4 at 1007\n"
           "= proposals+2 reads+2");
}

static void keepalive_and_reacquire_renew_the_lease(void **state)
{
    (void)state;
    hold(730);
    advance(210);
    submit(keepalive(1004));
    advance(700);
    submit(acquire("L", "ann", 730, 0));
    submit(keepalive(1003));
    advance(1000);
    submit(keepalive(1004));
    expect("+210 #2 at 1004 ttl=730\n"
           "+910 1005 LOCK_ACQUIRE L ann\n"
           "+910 #3 at 1005 acquired token=1004 ttl=730\n"
           "+910 #4 FENCED the lock is no longer held with token 1003\n"
           "+1640 1006 LOCK_EXPIRE L 1004\n"
           "+1910 #5 FENCED the lock is no longer held with token 1004\n"
           "= proposals+1 reads+3");
}

static void a_keepalive_counts_when_it_comes_and_when_it_is_answered(void **state)
{
    (void)state;
    hold(730);
    advance(700);
    trace_clear();
    stubs.net_paused = true;
    submit(keepalive(1004));
    advance(110);
    resume_network();
    advance(1000);
    expect("+110 #2 at 1004 ttl=730\n"
           "+840 1005 LOCK_EXPIRE L 1004\n"
           "= reads+1");
}

static void no_keepalive_is_answered_while_the_end_is_undecided(void **state)
{
    (void)state;
    hold(730);
    advance(729);
    trace_clear();
    stubs.net_paused = true;
    submit(info(0, 0));
    submit(keepalive(1004));
    expect("= waiting:2");
    /* A waiter's id is not a token and cannot be kept alive. */
    resume_network();
    submit(acquire("L", "bob", 300, 5000));
    submit(keepalive(1005));
    advance(800);
    expect("#2 at 1004 permits=1 last=1004 [ann v 1004 left=730]\n"
           "#3 at 1004 ttl=730\n"
           "1005 LOCK_ACQUIRE L bob\n"
           "#5 FENCED the lock is no longer held with token 1005\n"
           "+730 1006 LOCK_EXPIRE L 1004\n"
           "+730 #4 at 1006 acquired token=1006 ttl=300\n"
           "= proposals+1 reads+3");
}

static void a_keepalive_of_a_holder_reads_no_row(void **state)
{
    (void)state;
    hold(730);
    submit(starved(keepalive(1004))); /* A row would need the request's memory. */
    submit(starved(keepalive(1003)));
    submit(release(1004));
    submit(keepalive(1004));
    expect("#2 at 1004 ttl=730\n"
           "#3 BUSY out of memory for the lock; try again\n"
           "1005 LOCK_RELEASE L 1004\n"
           "#4 at 1005 released\n"
           "#5 FENCED the lock is no longer held with token 1004\n"
           "= proposals+1 reads+3");
}

/* Drops the entries in flight, so that only the leader has the proposed expiry. */
static void lose_entries(void)
{
    for (struct fake_msg *m = world->head; m != NULL; m = m->next) {
        if (m->msg.entries_count > 0) {
            m->msg.to = 14;
        }
    }
}

static void a_keepalive_that_is_held_back_has_its_deadline(void **state)
{
    (void)state;
    hold(130);
    stubs.net_paused = true;
    advance(130);
    lose_entries();
    stubs.log_paused = true;
    mem_store_full_to_the_brim(world->nodes[1].mem);
    mem_store_full_to_the_brim(world->nodes[2].mem);
    trace_clear();
    submit(within(40, keepalive(1004)));
    submit(keepalive(1004));
    submit(info(0, 0));
    resume_network();
    advance(60);
    expect("#4 at 1004 permits=1 last=1004 [ann v 1004 left=0]\n"
           "+40 #2 TIMEOUT group 1: the lease has run out, but its expiry is not "
           "committed yet\n"
           "= reads+3 waiting:1");
    fake_crash(me);
    assert_string_equal(trace.text, "#3 NO_LEADER group 1: the node is stopping; try "
                                    "another node");
}

/* Stalls the event loop for `ms`. */
static void sleep_ms(uint64_t ms)
{
    world->now_ms += ms;
    fake_turn_begin(me);
    group_tick(me->group);
    settle();
}

static void a_late_loop_ends_no_lease_for_a_second(void **state)
{
    (void)state;
    hold(150);
    sleep_ms(200);
    expect("+200 1005 LOCK_EXPIRE L 1004");
    submit(acquire("L", "bob", 150, 0));
    submit(acquire("L", "cy", 5000, 300));
    trace_clear();
    sleep_ms(201);
    advance(2000);
    expect("+300 1008 LOCK_CANCEL L cy\n"
           "+300 #3 at 1008 ttl=5000\n"
           "+1201 1009 LOCK_EXPIRE L 1006");
}

static void a_loop_that_is_always_late_still_ends_leases(void **state)
{
    (void)state;
    hold(150);
    for (int i = 0; i < 16; i++) {
        sleep_ms(250);
    }
    expect("+3250 1005 LOCK_EXPIRE L 1004");
}

static void a_new_leader_gives_all_claims_their_full_time(void **state)
{
    (void)state;
    submit(of_two(acquire("L", "ann", 700, 0)));
    submit(of_two(acquire("L", "bob", 900, 0)));
    submit(of_two(acquire("L", "cy", 300, 5000)));
    submit(of_two(acquire("L", "di", 1100, 5000)));
    submit(info(1005, 3000));
    advance(250);
    trace_clear();
    hand_over(2);
    expect("#3 back may_be_held\n"
           "#4 back may_be_held\n"
           "#5 back");
    observe(2);
    advance(2500);
    expect("+300 1009 LOCK_CANCEL L cy\n"
           "+700 1010 LOCK_EXPIRE L 1004\n"
           "+900 1011 LOCK_EXPIRE L 1005\n"
           "+1800 1012 LOCK_EXPIRE L 1010");
}

static void locks_that_cannot_be_read_are_read_again(void **state)
{
    (void)state;
    use_full_steps();
    hold(700);
    hand_over(2);
    stubs.rows_code = KV_ENOMEM;
    hand_over(3);
    advance(20);
    stubs.rows_code = 0;
    advance(1000);
    expect("+721 1007 LOCK_EXPIRE L 1004\n"
           "= elections_won+1 elections_asked+1");
    hand_over(2);
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    assert_int_equal(group_transfer(world->nodes[2].group, 3), 0);
    settle();
    expect(STATE_LOST "= elections_won+1 elections_asked+1 state_lost");
}

static void a_leader_that_hands_over_tries_the_end_again(void **state)
{
    (void)state;
    submit(acquire("L", "ann", 29990, 0));
    trace_clear();
    world->dropped_from = 2;
    assert_int_equal(group_transfer(me->group, 2), 0);
    advance(30100);
    expect("+30010 1005 LOCK_EXPIRE L 1004");
}

/* ---- long leases ---- */

/* Lets each second stand for an hour. */
static void steps_shorten(void)
{
    for (uint32_t id = 1; id <= 3; id++) {
        world->nodes[id].group->options.limits.lease_step_ms = 1000;
    }
}

static void lead_at(uint32_t id)
{
    hand_over(id);
    observe(id);
}

static void a_lease_ends_although_no_leader_lasts_as_long(void **state)
{
    (void)state;
    steps_shorten();
    hold(3500);
    advance(1200);
    submit(info(0, 0));
    expect("+1000 1005 LOCK_REMAINDER L 1004 left=2500\n"
           "+1200 #2 at 1005 permits=1 last=1004 [ann v 1004 left=2300]\n"
           "= reads+1");
    lead_at(2);
    advance(2200);
    expect("+1000 1007 LOCK_REMAINDER L 1004 left=1500\n"
           "+2000 1008 LOCK_REMAINDER L 1004 left=500");
    lead_at(1);
    advance(1000);
    expect("+500 1010 LOCK_EXPIRE L 1004");
}

static void a_silent_waiter_leaves_although_no_leader_lasts_as_long(void **state)
{
    (void)state;
    steps_shorten();
    hold(1000);
    submit(within(100, acquire("L", "bob", 1300, 5000)));
    advance(900);
    submit(keepalive(1004));
    trace_clear();
    advance(400);
    expect("+175 1006 LOCK_REMAINDER L 1005 left=300");
    lead_at(2);
    advance(400);
    expect("+300 1008 LOCK_CANCEL L bob");
}

static void a_grant_begins_a_whole_lease(void **state)
{
    (void)state;
    steps_shorten();
    hold(1000);
    submit(within(100, acquire("L", "bob", 1300, 5000)));
    advance(200);
    submit(keepalive(1004));
    trace_clear();
    advance(1000);
    expect("+875 1006 LOCK_REMAINDER L 1005 left=300\n"
           "+1000 1007 LOCK_EXPIRE L 1004");
    lead_at(2);
    advance(1400);
    expect("+1000 1009 LOCK_REMAINDER L 1007 left=300\n"
           "+1300 1010 LOCK_EXPIRE L 1007");
}

static void a_renewal_is_acknowledged_after_the_remainder_is_deleted(void **state)
{
    (void)state;
    steps_shorten();
    hold(1500);
    advance(1100);
    lead_at(2);
    submit(keepalive(1004));
    submit(keepalive(1004));
    expect("#2 back in 10\n"
           "1007 LOCK_REMAINDER L 1004\n"
           "#3 at 1007 ttl=1500\n"
           "= reads+2");
    advance(1100);
    submit(acquire("L", "ann", 1500, 0));
    submit(acquire("L", "ann", 1500, 0));
    expect("+1000 1008 LOCK_REMAINDER L 1004 left=500\n"
           "+1100 1009 LOCK_ACQUIRE L ann\n"
           "+1100 #4 back in 10 may_be_held\n"
           "+1100 1010 LOCK_REMAINDER L 1004\n"
           "+1100 1011 LOCK_ACQUIRE L ann\n"
           "+1100 #5 at 1011 acquired token=1004 ttl=1500\n"
           "= proposals+2");
    lead_at(1);
    submit(info(0, 0));
    expect("#6 at 1012 permits=1 last=1004 [ann v 1004 left=1500]\n"
           "= reads+1");
}

static void no_renewal_is_acknowledged_behind_a_proposed_remainder(void **state)
{
    (void)state;
    steps_shorten();
    hold(1500);
    advance(999);
    trace_clear();
    stubs.net_paused = true;
    advance(1);
    mem_store_full_to_the_brim(world->nodes[1].mem);
    mem_store_full_to_the_brim(world->nodes[2].mem);
    submit(keepalive(1004));
    resume_network();
    expect("+1 #2 back in 10\n"
           "= reads+1");
}

/* ---- waiting ---- */

static void a_wait_ends_in_time_or_keeps_its_place(void **state)
{
    (void)state;
    hold(9000);
    submit(acquire("L", "bob", 400, 0));
    submit(acquire("L", "cy", 400, 130));
    advance(200);
    expect("1005 LOCK_ACQUIRE L bob\n"
           "#2 at 1005 ttl=400\n"
           "1006 LOCK_ACQUIRE L cy\n"
           "+130 1007 LOCK_CANCEL L cy\n"
           "+130 #3 at 1007 ttl=400\n"
           "= proposals+2");
    submit(within(1000, acquire("L", "di", 400, 5000)));
    submit(within(120, acquire("L", "ed", 300, 5000)));
    submit(within(1000, acquire("L", "flo", 600, 949)));
    advance(1500);
    expect("1008 LOCK_ACQUIRE L di\n"
           "1009 LOCK_ACQUIRE L ed\n"
           "1010 LOCK_ACQUIRE L flo\n"
           "+90 #5 at 1010 ttl=300 place=2\n"
           "+390 1011 LOCK_CANCEL L ed\n"
           "+949 1012 LOCK_CANCEL L flo\n"
           "+949 #6 at 1012 ttl=600\n"
           "+950 #4 at 1012 ttl=400 place=1\n"
           "+1350 1013 LOCK_CANCEL L di\n"
           "= proposals+3");
}

static void a_repeated_acquire_replaces_the_waiting_request(void **state)
{
    (void)state;
    hold(9000);
    submit(acquire("L", "bob", 400, 3000));
    submit(acquire("L", "cy", 500, 3000));
    submit(acquire("L", "cy", 500, 3000));
    submit(give_back("bob"));
    submit(give_back("bob"));
    submit(release(1003));
    submit(release(1004));
    advance(600);
    expect("1005 LOCK_ACQUIRE L bob\n"
           "1006 LOCK_ACQUIRE L cy\n"
           "#3 at 1006 ttl=500 place=2\n"
           "1007 LOCK_CANCEL L bob\n"
           "#2 at 1007 ttl=400\n"
           "#5 at 1007 released\n"
           "1008 LOCK_CANCEL L bob\n"
           "#6 at 1008\n"
           "1009 LOCK_RELEASE L 1003\n"
           "#7 at 1009\n"
           "1010 LOCK_RELEASE L 1004\n"
           "#4 at 1010 acquired token=1010 ttl=500\n"
           "#8 at 1010 released\n"
           "+500 1011 LOCK_EXPIRE L 1010\n"
           "= proposals+6 reads+1");
}

static void a_wait_whose_end_is_undecided_is_unknown(void **state)
{
    (void)state;
    hold(9000);
    submit(within(300, acquire("L", "bob", 400, 100)));
    trace_clear();
    stubs.net_paused = true;
    advance(400);
    resume_network();
    expect(
        "+300 #2 UNKNOWN group 1: timed out before the lock request was decided; retry "
        "with the same owner\n"
        "+400 1006 LOCK_CANCEL L bob");
}

static void an_acquire_that_races_with_expiry_is_retried(void **state)
{
    struct request *req;

    (void)state;
    hold(130);
    advance(129);
    trace_clear();
    stubs.net_paused = true;
    submit(acquire("L", "ann", 130, 0));
    advance(1);
    resume_network();
    expect("+1 1005 LOCK_ACQUIRE L ann\n"
           "+1 1006 LOCK_EXPIRE L 1004\n"
           "+1 #2 back\n"
           "= proposals+1");
    hold(9000);
    submit(within(100, acquire("L", "bob", 200, 5000)));
    advance(274);
    trace_clear();
    stubs.net_paused = true;
    req = acquire("L", "bob", 200, 5000);
    req->rpc.options.attempt = 1; /* A repetition would need no entry. */
    submit(req);
    advance(1);
    resume_network();
    expect("+1 1009 LOCK_ACQUIRE L bob\n"
           "+1 1010 LOCK_CANCEL L bob\n"
           "+1 #5 back\n"
           "= proposals+1");
}

static void a_repeated_acquire_renews_the_place_unless_its_end_is_proposed(void **state)
{
    (void)state;
    hold(9000);
    submit(within(100, acquire("L", "bob", 200, 5000)));
    advance(274);
    trace_clear();
    stubs.net_paused = true;
    submit(within(100, acquire("L", "bob", 200, 5000)));
    advance(1);
    resume_network();
    expect("= reads+1");
    advance(274);
    trace_clear();
    stubs.net_paused = true;
    advance(1);
    submit(acquire("L", "bob", 200, 5000));
    resume_network();
    expect("+1 1006 LOCK_CANCEL L bob\n"
           "+1 1007 LOCK_ACQUIRE L bob\n"
           "= proposals+1");
}

static void a_deposed_leader_reroutes_waiting_acquires(void **state)
{
    (void)state;
    use_full_steps();
    hold(9000);
    stubs.net_paused = true;
    queue(acquire("L", "ann", 9000, 0));
    queue(acquire("L", "bob", 9000, 3000));
    queue(acquire("L", "cy", 9000, 0));
    submit(acquire("M", "di", 9000, 0));
    depose(false);
    advance(1000);
    expect("1005 LOCK_ACQUIRE L ann\n"
           "1006 LOCK_ACQUIRE L bob\n"
           "1007 LOCK_ACQUIRE L cy\n"
           "#4 at 1007 ttl=9000\n"
           "1008 LOCK_ACQUIRE M di\n"
           "#2 back in 10 may_be_held\n"
           "#3 back in 10 may_be_held\n"
           "#5 back in 10 may_be_held\n"
           "= proposals+4");
}

static void a_semaphore_reports_its_oldest_token_and_keeps_its_permits(void **state)
{
    (void)state;
    submit(of_two(acquire("L", "ann", 700, 0)));
    advance(30);
    submit(of_two(acquire("L", "bob", 900, 0)));
    submit(of_two(acquire("L", "cy", 500, 3000)));
    submit(acquire("L", "di", 500, 0));
    submit(info(0, 0));
    submit(release(1004));
    expect("1004 LOCK_ACQUIRE L ann\n"
           "#1 at 1004 acquired token=1004 ttl=700\n"
           "+30 1005 LOCK_ACQUIRE L bob\n"
           "+30 #2 at 1005 acquired token=1005 oldest=1004 ttl=900\n"
           "+30 1006 LOCK_ACQUIRE L cy\n"
           "+30 1007 LOCK_ACQUIRE L di\n"
           "+30 #4 BAD_REQUEST the lock is held with a different number of permits; "
           "nothing was changed\n"
           "+30 #5 at 1007 waiting=1 permits=2 last=1005 [ann v 1004 left=670] [bob v "
           "1005 left=900]\n"
           "+30 1008 LOCK_RELEASE L 1004\n"
           "+30 #3 at 1008 acquired token=1008 oldest=1005 ttl=500\n"
           "+30 #6 at 1008 released\n"
           "= proposals+5 reads+1");
}

static void info_waits_for_another_holder(void **state)
{
    (void)state;
    advance(5000);
    trace_clear();
    submit(info(0, 130));
    submit(within(400, info(0, 3000)));
    submit(within(2000, info(0, 3000)));
    advance(2100);
    expect("+130 #1 at 1003\n"
           "+300 #2 at 1003\n"
           "+1750 #3 at 1003\n"
           "= reads+6");
    submit(info(0, 3000));
    submit(info(0, 3000));
    submit(acquire("L", "ann", 700, 0));
    expect("1004 LOCK_ACQUIRE L ann\n"
           "#6 at 1004 acquired token=1004 ttl=700\n"
           "#5 at 1004 permits=1 last=1004 [ann v 1004 left=700]\n"
           "#4 at 1004 permits=1 last=1004 [ann v 1004 left=700]\n"
           "= proposals+1 reads+4");
    submit(info(1003, 3000));
    submit(info(1004, 3000));
    submit(acquire("L", "bob", 700, 50));
    advance(100);
    submit(release(1004));
    expect("#7 at 1004 permits=1 last=1004 [ann v 1004 left=700]\n"
           "1005 LOCK_ACQUIRE L bob\n"
           "+50 1006 LOCK_CANCEL L bob\n"
           "+50 #9 at 1006 ttl=700\n"
           "+100 1007 LOCK_RELEASE L 1004\n"
           "+100 #10 at 1007 released\n"
           "+100 #8 at 1007\n"
           "= proposals+2 reads+3");
}

static void an_unreadable_lock_is_reported(void **state)
{
    struct request *req;

    (void)state;
    submit(request_of(RPC_LOCK_INFO, FOREIGN, NULL));
    stubs.rows_code = KV_ENOMEM;
    submit(info(0, 0));
    submit(fenced("L", 1004, get("a")));
    stubs.rows_code = 0;
    req = starved(info(0, 0));
    submit(req);
    expect("#1 back in 10\n"
           "#2 BUSY out of memory for the lock; try again\n"
           "#3 BUSY out of memory for the lock; try again\n"
           "#4 BUSY out of memory for the lock; try again\n"
           "= reads+3");
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    submit(keepalive(1004));
    expect(
        "#5 DAMAGED group 1: node 3 cannot read its copy of the lock; another replica "
        "will take over, try again\n" STATE_LOST "= reads+1 state_lost");
}

/* ---- deadlock detection ---- */

static struct request *under(struct request *req)
{
    uint8_t *space = alloc_in(req, RPC_UNDER_HEAD_BYTES + 1);

    (void)rpc_under_put(space, &(struct rpc_under){kv_bytes_str("U"), 77});
    OPTION(req, under, kv_bytes(space, RPC_UNDER_HEAD_BYTES + 1));
    req->rpc.value.len = 0;
    return within(20000, req);
}

static struct request *waits(const char *verb)
{
    return request_of(RPC_LOCK_WAITS, "", verb);
}

static struct request *victim(uint64_t id, const char *why)
{
    struct request *req = waits("");
    uint8_t *space = alloc_in(req, 64);
    uint8_t *at = fields_put_u64(fields_put_u8(space, DEADLOCK_CANCEL), id);

    at = fields_put_bytes(fields_put_u16(at, 1), kv_bytes_str("L"));
    at = fields_put_bytes(at, kv_bytes_str(why));
    req->rpc.value = kv_bytes(space, (size_t)(at - space));
    return req;
}

static void waits_are_listed_by_lock(void **state)
{
    (void)state;
    submit(waits("a"));
    expect("#1 at 1003\n"
           "= reads+1");
    hold(9000);
    submit(acquire("K", "kim", 9000, 0));
    submit(acquire("N", "ned", 9000, 0));
    submit(under(acquire("L", "bob", 900, 9000)));
    advance(20);
    submit(acquire("K", "cy", 900, 9000));
    submit(within(100, under(acquire("L", "di", 900, 9000))));
    submit(acquire("L", "ed", 900, 9000));
    submit(info(1004, 3000));
    advance(90);
    trace_clear();
    submit(waits("l"));
    submit(waits("a"));
    submit(waits("t"));
    expect("#10 at 1010 [lock L n=1] [holder v 1004] [waiter bob 1007 n=1 age=110 "
           "under=11 asked] [waiter di 1009 n=2 age=90 under=11] found\n"
           "#11 at 1010 [lock K n=1] [holder v 1005] [waiter v 1008 n=1 age=90 "
           "asked] [lock L n=1] [holder v 1004] [waiter bob 1007 n=1 age=110 "
           "under=11 asked] [waiter di 1009 n=2 age=90 under=11] [waiter v 1010 n=3 "
           "age=90 asked] found\n"
           "#12 at 1010\n"
           "= reads+3 served+226");
    stubs.rows_code = KV_ENOMEM;
    submit(waits("x"));
    expect("#13 at 1010\n"
           "= reads+1");
}

static void old_waits_are_reported_to_meta_once_a_second(void **state)
{
    (void)state;
    hold(20000);
    submit(acquire("L", "cy", 900, 4900));
    submit(under(acquire("L", "bob", 900, 2500)));
    trace_clear();
    advance(2400);
    submit(under(acquire("L", "di", 900, 1900)));
    advance(2400);
    expect("+1000 reports waits of group 1\n"
           "+2000 reports waits of group 1\n"
           "+2400 1007 LOCK_ACQUIRE L di\n"
           "+2500 1008 LOCK_CANCEL L bob\n"
           "+2500 #3 at 1008 ttl=900\n"
           "+3400 reports waits of group 1\n"
           "+4300 1009 LOCK_CANCEL L di\n"
           "+4300 #4 at 1009 ttl=900\n"
           "= proposals+1");
    submit(under(acquire("L", "ed", 900, 50)));
    advance(100);
    submit(under(acquire("L", "flo", 900, 1500)));
    advance(3000);
    expect("1010 LOCK_ACQUIRE L ed\n"
           "+50 1011 LOCK_CANCEL L ed\n"
           "+50 #5 at 1011 ttl=900\n"
           "+100 1012 LOCK_CANCEL L cy\n"
           "+100 #2 at 1012 ttl=900\n"
           "+100 1013 LOCK_ACQUIRE L flo\n"
           "+1300 reports waits of group 1\n"
           "+1600 1014 LOCK_CANCEL L flo\n"
           "+1600 #6 at 1014 ttl=900\n"
           "= proposals+2");
}

static void a_deadlock_victim_gets_the_reason(void **state)
{
    (void)state;
    hold(20000);
    submit(under(acquire("L", "bob", 900, 9000)));
    submit(acquire("L", "cy", 900, 9000));
    submit(within(100, under(acquire("L", "di", 900, 9000))));
    advance(90);
    trace_clear();
    submit(victim(1004, "holds"));
    submit(victim(1006, "is under nothing"));
    submit(victim(1007, "has no request"));
    submit(victim(1005, ""));
    expect("#5 at 1007\n"
           "#6 at 1007\n"
           "#7 at 1007\n"
           "#8 at 1007\n"
           "= reads+4");
    submit(victim(1005, "?"));
    expect("#9 at 1007\n"
           "1008 LOCK_CANCEL L bob\n"
           "#2 at 1008 ttl=900 why=?\n"
           "= reads+1");
}

/* ---- reads with a token ---- */

static void a_newer_token_of_a_read_is_noted_first(void **state)
{
    (void)state;
    submit(fenced(FOREIGN, 50, get("a")));
    submit(fenced(FOREIGN, 50, get("a")));
    submit(fenced(FOREIGN, 49, get("a")));
    submit(fenced(FOREIGN, 49, put("a", "1")));
    expect(
        "1004 FENCE_MARK foreign 50\n"
        "#1 at 1004\n"
        "#2 at 1004\n"
        "#3 FENCED group 1: token 49 of the lock has been superseded or is no longer "
        "held; acquire the lock again\n"
        "1005 KV_PUT a\n"
        "#4 FENCED group 1: token 49 of the lock has been superseded or is no longer "
        "held; acquire the lock again\n"
        "= proposals+2 reads+2");
    use_full_steps();
    queue(fenced(FOREIGN, 50, get("a")));
    queue(fenced(FOREIGN, 51, get("a")));
    queue(fenced(FOREIGN, 53, put("a", "2")));
    submit(fenced(FOREIGN, 52, get("a")));
    expect(
        "#5 at 1005\n"
        "1006 FENCE_MARK foreign 51\n"
        "1007 KV_PUT a\n"
        "1008 FENCE_MARK foreign 52\n"
        "#6 FENCED group 1: token 51 of the lock has been superseded or is no longer "
        "held; acquire the lock again\n"
        "#7 at 1007\n"
        "#8 FENCED group 1: token 52 of the lock has been superseded or is no longer "
        "held; acquire the lock again\n"
        "= proposals+3 reads+1");
    stubs.net_paused = true;
    submit(within(30, fenced(FOREIGN, 60, get("a"))));
    advance(40);
    expect("+30 #9 TIMEOUT group 1: the read's fencing token was not recorded in time: "
           "timed out before enough replicas had stored the write\n"
           "= proposals+1 not_done+1");
}

static void heard(uint64_t left_ms, uint64_t token, const struct lock_view *view)
{
    struct request *req = within(left_ms, fenced(FOREIGN, token, put("a", "1")));

    request_move(req, REQ_WAITING);
    fake_turn_begin(me);
    group_fence_heard(me->node, req, view);
    settle();
}

static void a_token_is_validated_against_the_locks_group(void **state)
{
    const struct lock_view view = {.rev = 90, .newest = 60, .oldest = 40};

    (void)state;
    heard(500, 61, &view);
    heard(500, 60, &view);
    heard(200, 60, NULL);
    heard(201, 60, NULL);
    hand_over(2);
    heard(100, 60, &view);
    expect("#1 FENCED token 61 of the lock was never issued: group 1, which owns the "
           "lock, has issued none above 60; it may be mistyped or from another lock or "
           "cluster; acquire the lock again\n"
           "1004 KV_PUT a\n"
           "#2 at 1004\n"
           "#3 BUSY group 1, which owns the lock, did not validate the token in time; "
           "nothing was changed, see kvctl status\n"
           "#4 back\n"
           "#5 back\n"
           "= proposals+1");
}

static void a_long_list_of_waits_is_cut(void **state)
{
    static const uint8_t much[RPC_UNDER_BYTES_MAX];
    struct kv_bytes rest;
    struct rpc_wait w;
    size_t before_last = 0, bytes = 0;

    (void)state;
    hold(20000);
    for (int i = 0; i < 130; i++) {
        struct request *req = acquire("L", "", 900, 4000);
        uint8_t *owner = alloc_in(req, 1);

        *owner = (uint8_t)(i + 1);
        req->rpc.options.owner = kv_bytes(owner, 1);
        OPTION(req, under, kv_bytes(much, sizeof much));
        submit(req);
        trace_clear();
    }
    submit(waits("l"));
    rest = last_reply.value;
    while (rpc_wait_next(&rest, &w) && w.kind != RPC_WAIT_CUT) {
        before_last = bytes;
        bytes = last_reply.value.len - rest.len;
    }
    assert_int_equal(w.kind, RPC_WAIT_CUT);
    assert_int_equal(rest.len, 0);
    assert_true(before_last < 512 * 1024 && bytes >= 512 * 1024);
}

GROUP_TESTS_MAIN(
    "server/group_lock_timing", TRACE_TEST(a_lease_expires_to_the_millisecond),
    TRACE_TEST(keepalive_and_reacquire_renew_the_lease),
    TRACE_TEST(a_keepalive_counts_when_it_comes_and_when_it_is_answered),
    TRACE_TEST(no_keepalive_is_answered_while_the_end_is_undecided),
    TRACE_TEST(a_keepalive_of_a_holder_reads_no_row),
    TRACE_TEST(a_keepalive_that_is_held_back_has_its_deadline),
    TRACE_TEST(a_late_loop_ends_no_lease_for_a_second),
    TRACE_TEST(a_loop_that_is_always_late_still_ends_leases),
    TRACE_TEST(a_new_leader_gives_all_claims_their_full_time),
    TRACE_TEST(locks_that_cannot_be_read_are_read_again),
    TRACE_TEST(a_leader_that_hands_over_tries_the_end_again),
    TRACE_TEST(a_lease_ends_although_no_leader_lasts_as_long),
    TRACE_TEST(a_silent_waiter_leaves_although_no_leader_lasts_as_long),
    TRACE_TEST(a_grant_begins_a_whole_lease),
    TRACE_TEST(a_renewal_is_acknowledged_after_the_remainder_is_deleted),
    TRACE_TEST(no_renewal_is_acknowledged_behind_a_proposed_remainder),
    TRACE_TEST(a_wait_ends_in_time_or_keeps_its_place),
    TRACE_TEST(a_repeated_acquire_replaces_the_waiting_request),
    TRACE_TEST(a_wait_whose_end_is_undecided_is_unknown),
    TRACE_TEST(an_acquire_that_races_with_expiry_is_retried),
    TRACE_TEST(a_repeated_acquire_renews_the_place_unless_its_end_is_proposed),
    TRACE_TEST(a_deposed_leader_reroutes_waiting_acquires),
    TRACE_TEST(a_semaphore_reports_its_oldest_token_and_keeps_its_permits),
    TRACE_TEST(info_waits_for_another_holder),
    TRACE_TEST(an_unreadable_lock_is_reported), TRACE_TEST(waits_are_listed_by_lock),
    TRACE_TEST(old_waits_are_reported_to_meta_once_a_second),
    TRACE_TEST(a_deadlock_victim_gets_the_reason),
    TRACE_TEST(a_newer_token_of_a_read_is_noted_first),
    TRACE_TEST(a_token_is_validated_against_the_locks_group),
    TRACE_TEST(a_long_list_of_waits_is_cut))
