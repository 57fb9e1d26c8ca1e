/* tests/server/test_group_bloom.c - when a leader looks for filters whose key is
 * gone, and what it does about them. */
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

#define ASKS "sends group 1 redis.write within 1000"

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
    struct request *req = request_of(RPC_REDIS_WRITE, key, NULL);
    uint8_t *space = alloc_in(req, EVAL_HEAD_BYTES + 64);
    int len = snprintf((char *)space + EVAL_HEAD_BYTES, 64,
                       "*3\r\n$6\r\nbf.add\r\n$3\r\n%s\r\n$1\r\nx\r\n", key);

    (void)fields_put_u16(space + 2, req->slot);
    req->run.body = kv_bytes(space, EVAL_HEAD_BYTES + (size_t)len);
    submit(req);
}

static void looks_in(int ms)
{
    assert_int_equal(group_bloom_deadline_ms(me->group),
                     ms == NEVER ? UINT64_MAX : world->now_ms + (uint64_t)ms);
}

/* The first one is looked at as soon as it is there: a round has just ended. */
static void filters_make(int count)
{
    use_full_steps();
    advance(2000);
    looks_in(NEVER);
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

/* What the leader has asked for reaches its group. */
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

static void a_filter_goes_behind_its_key_however_often_a_sweep_fails(void **state)
{
    (void)state;
    filters_make(1);
    looks_in(NEVER); /* Nothing has changed since. */
    key_goes(0);
    advance(5000);
    expect("+1000 " ASKS);
    for (int i = 0; i < 2; i++) {
        looks_in(NEVER);
        reply_no_leader();
        advance(1500);
        expect("+1000 " ASKS);
    }
    assert_int_equal(rows_count(), 2);
    sweep();
    expect("1006 RUN_FREES\n"
           "= proposals+1");
    assert_int_equal(rows_count(), 0);
    looks_in(10);
    advance(10);
    looks_in(1000);
    advance(1000);
    write_some(1); /* There are none: writes are no reason to look any more. */
    looks_in(NEVER);
    assert_null(subrequests.head);
}

static void filters_are_looked_at_sixteen_at_a_time(void **state)
{
    (void)state;
    filters_make(50);
    key_goes(15);
    key_goes(32);
    key_goes(49);
    advance(1000);
    expect("+1000 " ASKS);
    for (int i = 0; i < 2; i++) { /* Sixteen that have their keys, then the next. */
        sweep();
        trace_clear();
        advance(100);
        expect("+20 " ASKS);
    }
    sweep();
    trace_clear();
    assert_int_equal(rows_count(), 2 * 47);
    advance(10 + 1000 + 19); /* The sweeps were changes: one more round. */
    looks_in(1);
    advance(1);
    looks_in(NEVER);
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
    expect("+1000 " ASKS);
    sweep();
    trace_clear();
    advance(10);
    expect("+10 " ASKS);
    sweep();
    trace_clear();
    advance(5000);
    expect("");
    assert_int_equal(rows_count(), 2 * 2);
}

static void only_a_leader_looks_and_only_where_there_may_be_runs(void **state)
{
    (void)state;
    filters_make(1);
    key_goes(0);
    assert_int_equal(group_bloom_deadline_ms(world->nodes[1].group), UINT64_MAX);
    me->node->map.level = LEVEL_REDIS - 1;
    looks_in(NEVER);
    me->node->map.level = LEVEL_REDIS;
    looks_in(1000);
    hand_over(2);
    looks_in(NEVER);
    assert_non_null(subrequests.head); /* The next leader has asked at once. */
}

static void filters_that_cannot_be_read_are_looked_at_in_the_next_round(void **state)
{
    (void)state;
    filters_make(20);
    advance(1000);
    stubs.rows_code = KV_ENOMEM;
    advance(10);
    looks_in(1000);
    stubs.rows_code = 0;
    advance(1000);
    looks_in(NEVER);
    key_goes(0);
    stubs.rows_code = KV_ENOMEM;
    advance(2000);
    looks_in(1000);
    expect("");
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    advance(1000);
    expect("+1000 error group=1 is=state_lost why=\"a row of the state failed its "
           "checksum: this replica serves again when it has a snapshot\"\n"
           "= state_lost");
}

GROUP_TESTS_MAIN(
    "server/group_bloom",
    TRACE_TEST(a_filter_goes_behind_its_key_however_often_a_sweep_fails),
    TRACE_TEST(filters_are_looked_at_sixteen_at_a_time),
    TRACE_TEST(a_key_that_is_something_else_now_keeps_no_filter),
    TRACE_TEST(only_a_leader_looks_and_only_where_there_may_be_runs),
    TRACE_TEST(filters_that_cannot_be_read_are_looked_at_in_the_next_round))
