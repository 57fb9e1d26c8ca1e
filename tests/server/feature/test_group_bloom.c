/* tests/server/feature/test_group_bloom.c - the leader's sweep of Bloom filters whose
 * key was deleted. */
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

#define SWEEP_REQUEST "sends group 1 redis.write within 1000"

enum {
    NEVER = -1,
};

static const char *key_of(int number)
{
    static char keys[100][4];

    (void)snprintf(keys[number], sizeof keys[number], "f%02u", (unsigned)number % 100);
    return keys[number];
}

static void filter_make(const char *key)
{
    char command[64];

    (void)snprintf(command, sizeof command,
                   "*3\r\n$6\r\nbf.add\r\n$3\r\n%s\r\n$1\r\nx\r\n", key);
    submit(fake_redis_write(request_of(RPC_REDIS_WRITE, key, NULL), command));
}

static void next_scan_in(int ms)
{
    assert_int_equal(group_bloom_deadline_ms(me->group),
                     ms == NEVER ? UINT64_MAX : world->now_ms + (uint64_t)ms);
}

/* The first filter is checked at once, so a scan has just finished on return. */
static void filters_make(int count)
{
    use_full_steps();
    advance(2000);
    next_scan_in(NEVER);
    for (int i = 0; i < count; i++) {
        filter_make(key_of(i));
    }
    trace_clear();
}

static void key_goes(int number)
{
    submit(request_of(RPC_KV_DEL, key_of(number), NULL));
    trace_clear();
}

/* Delivers the leader's sweep request to its own group. */
static void sweep(void)
{
    assert_non_null(subrequests.head);
    submit(request_list_pop(&subrequests));
    me->node->served_bytes = 0;
}

static uint32_t rows_count(void)
{
    struct kv_bytes next, none = kv_bytes(NULL, 0);
    struct arena arena;
    uint32_t count = 0;

    arena_init(&arena, 4096, 0);
    assert_int_equal(state_count(me->group->st, ROW_BLOOM, none, none, UINT32_MAX,
                                 &arena, &count, &next),
                     0);
    arena_close(&arena);
    return count;
}

static void a_failed_sweep_is_retried_until_the_filter_is_gone(void **state)
{
    (void)state;
    filters_make(1);
    next_scan_in(NEVER); /* Nothing has changed since. */
    key_goes(0);
    advance(5000);
    expect("+1000 " SWEEP_REQUEST);
    for (int i = 0; i < 2; i++) {
        next_scan_in(NEVER);
        reply_no_leader();
        advance(1500);
        expect("+1000 " SWEEP_REQUEST);
    }
    assert_int_equal(rows_count(), 2);
    sweep();
    expect("1006 RUN_FREES\n"
           "= proposals+1");
    assert_int_equal(rows_count(), 0);
    next_scan_in(10);
    advance(10);
    next_scan_in(1000);
    advance(1000);
    write_some(1); /* Without filters, a write triggers no scan. */
    next_scan_in(NEVER);
    assert_null(subrequests.head);
}

static void filters_are_checked_sixteen_at_a_time(void **state)
{
    (void)state;
    filters_make(50);
    key_goes(15);
    key_goes(32);
    key_goes(49);
    advance(1000);
    expect("+1000 " SWEEP_REQUEST);
    for (int i = 0; i < 2; i++) { /* Skips 16 live filters each time. */
        sweep();
        trace_clear();
        advance(100);
        expect("+20 " SWEEP_REQUEST);
    }
    sweep();
    trace_clear();
    assert_int_equal(rows_count(), 2 * 47);
    advance(10 + 1000 + 19); /* The sweeps were changes: one more round. */
    next_scan_in(1);
    advance(1);
    next_scan_in(NEVER);
    expect("");
}

static void a_key_that_is_something_else_now_keeps_no_filter(void **state)
{
    (void)state;
    filters_make(3);
    submit(put(key_of(0), "plain"));
    key_goes(1);
    filter_make(key_of(1));
    trace_clear();
    advance(1000);
    expect("+1000 " SWEEP_REQUEST);
    sweep();
    trace_clear();
    advance(10);
    expect("+10 " SWEEP_REQUEST);
    sweep();
    trace_clear();
    advance(5000);
    expect("");
    assert_int_equal(rows_count(), 2 * 2);
}

static void only_a_leader_scans(void **state)
{
    (void)state;
    filters_make(1);
    key_goes(0);
    assert_int_equal(group_bloom_deadline_ms(world->nodes[1].group), UINT64_MAX);
    next_scan_in(1000);
    hand_over(2);
    next_scan_in(NEVER);
    assert_non_null(subrequests.head); /* The next leader has asked at once. */
}

static void unreadable_filters_are_checked_in_the_next_scan(void **state)
{
    (void)state;
    filters_make(20);
    advance(1000);
    stubs.rows_code = KV_ENOMEM;
    advance(10);
    next_scan_in(1000);
    stubs.rows_code = 0;
    advance(1000);
    next_scan_in(NEVER);
    key_goes(0);
    stubs.rows_code = KV_ENOMEM;
    advance(2000);
    next_scan_in(1000);
    expect("");
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    advance(1000);
    expect("+1000 " STATE_LOST "= state_lost");
}

GROUP_TESTS_MAIN("server/group_bloom",
                 TRACE_TEST(a_failed_sweep_is_retried_until_the_filter_is_gone),
                 TRACE_TEST(filters_are_checked_sixteen_at_a_time),
                 TRACE_TEST(a_key_that_is_something_else_now_keeps_no_filter),
                 TRACE_TEST(only_a_leader_scans),
                 TRACE_TEST(unreadable_filters_are_checked_in_the_next_scan))
