/* tests/server/feature/test_group_maintenance.c - group time, expiry of keys and
 * receipts, fill tokens, and failing command batches. */
#include "server/feature/group_time.h"
#include "server/lock/group_lock.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

/* ---- the group's time ---- */

static uint64_t time_of(uint32_t id)
{
    fake_turn_begin(&world->nodes[id]);
    return group_time_ms(world->nodes[id].group);
}

static void a_new_leader_adopts_a_later_time_unless_keys_have_a_ttl(void **state)
{
    uint64_t begin_ms = time_of(3);

    (void)state;
    stubs.latest_ms = begin_ms + 5000;
    write_some(1);
    assert_int_equal(time_of(3), begin_ms); /* Only once in a term. */
    hand_over(2);
    advance(30);
    assert_int_equal(time_of(2), begin_ms + 5030);
    assert_int_equal(time_of(3), begin_ms + 30);
    write_some(1);
    assert_int_equal(time_of(3), begin_ms + 5030);
    hand_over(3); /* The node's time is behind by now. */
    assert_int_equal(time_of(3), begin_ms + 5030);
    submit(with_ttl(4000, put("a", "1")));
    stubs.latest_ms += 9000;
    hand_over(2);
    stubs.latest_ms = 0;
    assert_int_equal(time_of(2), begin_ms + 5030);
}

static void the_time_is_saved_for_a_restart_while_keys_have_a_ttl(void **state)
{
    uint64_t begin_ms = time_of(3);
    raft_term term;

    (void)state;
    stubs.seen_term = 0;
    write_some(1);
    assert_int_equal(stubs.seen_term, 0);
    submit(with_ttl(4000, put("a", "1")));
    advance(300);
    assert_int_equal(stubs.seen_term, 2);
    assert_int_equal(clock_at(&stubs.seen, world->now_ms), begin_ms + 300);
    stubs.noted = (struct clock){begin_ms - 1, world->now_ms, 2};
    fake_crash(&world->nodes[1]);
    restart(1); /* Its last entry has a later time. */
    assert_int_equal(time_of(1), begin_ms);
    stubs.noted = stubs.seen;
    fake_crash(&world->nodes[1]);
    restart(1);
    stubs.noted = (struct clock){0};
    advance(HEARTBEAT_MS); /* A heartbeat brings no entry, so no time. */
    assert_int_equal(time_of(1), begin_ms + 300 + HEARTBEAT_MS);
    assert_int_equal(clock_at(group_clock(world->nodes[1].group, &term), world->now_ms),
                     time_of(1));
    assert_int_equal(term, 2);
}

/* ---- key expiry ---- */

static void keys_expire_on_time_and_in_batches(void **state)
{
    (void)state;
    use_full_steps();
    submit(with_ttl(700, put("a", "1")));
    submit(with_ttl(130, put("b", "1")));
    submit(with_ttl(133, put("c", "1")));
    submit(with_ttl(400, put("d", "1")));
    submit(put("d", "2"));
    trace_clear();
    advance(90000);
    expect("+130 1009 EXPIRE\n"
           "+140 1010 EXPIRE\n"
           "+700 1011 EXPIRE");
}

static void an_idle_group_logs_the_time_once_a_minute(void **state)
{
    (void)state;
    advance((uint32_t)(80000 - world->now_ms % 60000)); /* 20 s past a full minute. */
    submit(with_ttl(170000, put("a", "1")));
    trace_clear();
    advance(180000);
    expect("+60000 1005 EXPIRE\n"
           "+100000 1006 EXPIRE\n"
           "+160000 1007 EXPIRE\n"
           "+170000 1008 EXPIRE");
}

static void a_failed_expiry_is_retried(void **state)
{
    (void)state;
    submit(with_ttl(130, put("a", "1")));
    trace_clear();
    stubs.rows_code = KV_ENOMEM;
    advance(200);
    stubs.rows_code = 0;
    advance(500);
    expect("+330 1005 EXPIRE");
}

static void a_locked_key_causes_no_expire_entry(void **state)
{
    (void)state;
    submit(with_ttl(130, put("b", "1")));
    submit(prepare(4, 0, "gb."));
    trace_clear();
    advance(600);
    expect("+100 sends group 7 txn.ask within 1000: try 4, part 1/1005\n"
           "= txn_asked+1 txn_open:1");
}

/* ---- receipts ---- */

static void put_once(const char *idem, uint32_t keep_ms)
{
    struct request *req = put("a", "1");

    OPTION(req, idem, kv_bytes_str(idem));
    OPTION(req, idem_ttl_ms, keep_ms);
    OPTION(req, stamp, group_time_ms(me->group));
    submit(req);
}

static void receipts_go_when_their_time_has_passed(void **state)
{
    (void)state;
    use_full_steps();
    put_once("x", 3000);
    put_once("y", 1000);
    put_once("z", 1050);
    hand_over(2);
    hand_over(3);
    trace_clear();
    advance(3 * KV_RETENTION_MS);
    expect("+1200 1009 RECEIPT_SWEEP\n"
           "+76200 1010 RECEIPT_SWEEP\n"
           "+176201 job checkpoint\n"
           "= checkpoints+1");
    assert_int_equal(group_receipt_deadline_ms(me->group), UINT64_MAX);
}

static void receipts_are_scanned_in_steps(void **state)
{
    (void)state;
    step_size_set(2);
    hand_over(2);
    observe(2);
    put_once("v", KV_IDEM_TTL_MS_MAX);
    put_once("w", KV_IDEM_TTL_MS_MAX);
    put_once("x", KV_IDEM_TTL_MS_MAX);
    put_once("y", KV_IDEM_TTL_MS_MAX);
    put_once("z", KV_IDEM_TTL_MS_MAX);
    hand_over(3);
    observe(3);
    /* Two stretches of two rows make a batch, and the fifth row waits. */
    assert_int_equal(group_receipt_deadline_ms(me->group), world->now_ms + 10);
    advance(10);
    assert_int_equal(group_receipt_deadline_ms(me->group),
                     world->now_ms + KV_RETENTION_MS);
}

static void receipts_that_cannot_be_read_are_read_again(void **state)
{
    (void)state;
    put_once("x", 1000);
    hand_over(2);
    stubs.rows_code = KV_ENOMEM;
    hand_over(3);
    assert_int_equal(group_receipt_deadline_ms(me->group), world->now_ms + 200);
    stubs.rows_code = 0;
    advance(100);
    trace_clear();
    stubs.rows_code = KV_EDAMAGED;
    group_lock_stop(me->group); /* Or the lock scan would fail first. */
    advance(200);
    expect("+100 " STATE_LOST "= state_lost");
}

/* ---- fill tokens ---- */

static struct request *get_or_fill(const char *key, uint32_t fill_ms, uint32_t wait_ms)
{
    struct request *req = get(key);

    OPTION(req, fill_ms, fill_ms);
    OPTION(req, wait_ms, wait_ms);
    return req;
}

static struct request *early(struct request *req)
{
    OPTION(req, early_ms, 9000);
    return req;
}

static void a_read_that_waits_for_a_fill_completes_in_time(void **state)
{
    (void)state;
    use_full_steps();
    submit(get_or_fill("a", 500, 0));
    submit(get_or_fill("a", 500, 0));
    submit(get_or_fill("a", 500, 130));
    submit(get_or_fill("a", 500, 135));
    submit(within(300, get_or_fill("a", 500, 900)));
    submit(get_or_fill("a", 200, 900));
    submit(get_or_fill("a", 500, 900));
    expect("#1 at 1003 fill\n"
           "#2 at 1003\n"
           "= reads+7 waiting:5");
    advance(1000);
    expect("+130 #3 at 1003\n"
           "+150 #4 at 1003\n"
           "+300 #5 at 1003\n"
           "+500 #6 at 1003 fill\n"
           "+700 #7 at 1003 fill\n"
           "= reads+3");
}

static void a_read_that_waits_for_a_write_keeps_its_deadline(void **state)
{
    (void)state;
    use_full_steps();
    submit(with_ttl(9000, put("b", "old")));
    trace_clear();
    stubs.net_paused = true;
    submit(within(40, get_or_fill("a", 500, 10)));
    submit(within(70, early(get_or_fill("b", 500, 10))));
    submit(early(get_or_fill("b", 500, 10)));
    submit(put("a", "1"));
    submit(put("b", "2"));
    stubs.log_paused = true;
    mem_store_full_to_the_brim(world->nodes[1].mem);
    mem_store_full_to_the_brim(world->nodes[2].mem);
    resume_network();
    advance(100);
    expect(
        "+40 #2 TIMEOUT group 1: timed out waiting for an in-flight write of the key; "
        "try again\n"
        "+70 #3 TIMEOUT group 1: timed out waiting for an in-flight write of the key; "
        "try again\n"
        "= proposals+2 reads+3 not_done+2 served+6 waiting:3");
}

static void an_end_of_a_part_ends_the_tokens_of_its_keys(void **state)
{
    struct request *req;
    uint64_t a, b;

    (void)state;
    use_full_steps();
    stubs.hides_entries = true;
    submit(get_or_fill("a", 5000, 0));
    a = last_reply.fill;
    submit(get_or_fill("b", 5000, 0));
    b = last_reply.fill;
    submit(txn("?a1 ?b1 ga. els pb1"));
    for (int i = 0; i < 4; i++) {
        req = get_or_fill(i == 1 ? "b" : "a", 5000, 0);
        OPTION(req, fill, i == 1 ? b : a);
        submit(req);
        if (i == 1) {
            submit(end_part(4, 0));
        } else if (i == 2) {
            submit(end_part(4, 77)); /* Which keys it has is not known here. */
        }
    }
    expect("#1 at 1003 fill\n"
           "#2 at 1003 fill\n"
           "#3 at 1004 [1004]\n"
           "#4 at 1004 fill\n"
           "#5 at 1004 1 found\n"
           "#6 at 1005 gone\n"
           "#7 at 1005 fill\n"
           "#8 at 1006 gone\n"
           "#9 at 1006\n"
           "= proposals+3 reads+6 served+1");
}

/* ---- command batches ---- */

static struct request *run(bool writes, const char *key, const char *resp)
{
    struct request *req =
        request_of(writes ? RPC_REDIS_WRITE : RPC_REDIS_READ, key, NULL);
    uint8_t *space = alloc_in(req, EVAL_HEADER_BYTES + strlen(resp));

    (void)fields_put_bytes(fields_put_u16(space + 2, req->slot), kv_bytes_str(resp));
    req->run.body = kv_bytes(space, EVAL_HEADER_BYTES + strlen(resp));
    return req;
}

#define INCR_A "*2\r\n$4\r\nincr\r\n$1\r\na\r\n"
#define GET_A  "*2\r\n$3\r\nget\r\n$1\r\na\r\n"

static void a_failed_batch_reports_the_reason(void **state)
{
    (void)state;
    submit(run(true, "a", "*x"));
    submit(run(false, FOREIGN, GET_A));
    submit(run(true, FOREIGN, INCR_A));
    submit(starved(run(true, "a", INCR_A)));
    stubs.rows_code = KV_ENOMEM;
    submit(run(false, "a", GET_A));
    stubs.rows_code = 0;
    me->node->served_bytes = 0;
    expect("#1 BAD_REQUEST the request does not contain valid Redis commands\n"
           "#2 back in 10\n"
           "#3 back in 10\n"
           "#4 BUSY out of memory for the command; try again\n"
           "#5 BUSY out of memory for the command; try again\n"
           "= reads+2 not_done+3");
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    submit(run(true, "a", INCR_A));
    me->node->served_bytes = 0;
    expect("#6 DAMAGED group 1: node 3 cannot read its copy of a key; another replica "
           "will take over, try again\n" STATE_LOST "= not_done+1 state_lost");
}

static void a_batch_waits_for_a_locked_key(void **state)
{
    (void)state;
    stubs.hides_entries = true;
    submit(prepare(4, 0, "pa1"));
    trace_clear();
    submit(starved(run(false, "a", GET_A)));
    submit(within(30, run(false, "a", GET_A)));
    submit(within(40, run(true, "a", INCR_A)));
    advance(50);
    me->node->served_bytes = 0;
    expect("#2 BUSY out of memory for the command; try again\n"
           "+30 #3 TIMEOUT group 1: \"a\" has been locked by a transaction for 30 ms; "
           "group 7, its coordinator, has no leader; see kvctl status\n"
           "+40 #4 TIMEOUT group 1: \"a\" has been locked by a transaction for 40 ms; "
           "group 7, its coordinator, has no leader; see kvctl status\n"
           "= reads+2 not_done+3 txn_waits+2 txn_open:1");
}

GROUP_TESTS_MAIN("server/group_maintenance",
                 TRACE_TEST(a_new_leader_adopts_a_later_time_unless_keys_have_a_ttl),
                 TRACE_TEST(the_time_is_saved_for_a_restart_while_keys_have_a_ttl),
                 TRACE_TEST(keys_expire_on_time_and_in_batches),
                 TRACE_TEST(an_idle_group_logs_the_time_once_a_minute),
                 TRACE_TEST(a_failed_expiry_is_retried),
                 TRACE_TEST(a_locked_key_causes_no_expire_entry),
                 TRACE_TEST(receipts_go_when_their_time_has_passed),
                 TRACE_TEST(receipts_are_scanned_in_steps),
                 TRACE_TEST(receipts_that_cannot_be_read_are_read_again),
                 TRACE_TEST(a_read_that_waits_for_a_fill_completes_in_time),
                 TRACE_TEST(a_read_that_waits_for_a_write_keeps_its_deadline),
                 TRACE_TEST(an_end_of_a_part_ends_the_tokens_of_its_keys),
                 TRACE_TEST(a_failed_batch_reports_the_reason),
                 TRACE_TEST(a_batch_waits_for_a_locked_key))
