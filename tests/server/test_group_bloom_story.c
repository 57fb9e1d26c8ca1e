/* tests/server/test_group_bloom_story.c - when a leader looks for filters whose key is
 * gone, and what it does about them. */
#include "tests/server/group_story.h"

#define ASKS "asks group 1 redis.write within 1000"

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
    uint8_t *room = room_in(req, EVAL_HEAD_BYTES + 64);
    int len = snprintf((char *)room + EVAL_HEAD_BYTES, 64,
                       "*3\r\n$6\r\nbf.add\r\n$3\r\n%s\r\n$1\r\nx\r\n", key);

    (void)fields_put_u16(room + 2, req->slot);
    req->run.body = kv_bytes(room, EVAL_HEAD_BYTES + (size_t)len);
    ask(req);
}

static void looks_in(int ms)
{
    assert_int_equal(group_bloom_deadline_ms(me->group),
                     ms == NEVER ? UINT64_MAX : world->now_ms + (uint64_t)ms);
}

/* The first one is looked at as soon as it is there: a round has just ended. */
static void filters_make(int count)
{
    usual_steps();
    pass(2000);
    looks_in(NEVER);
    for (int i = 0; i < count; i++) {
        filter_make(key_of(i));
    }
    forget();
}

static void key_goes(int number)
{
    ask(request_of(RPC_KV_DEL, key_of(number), NULL));
    forget();
}

/* What the leader has asked for reaches its group. */
static void sweep(void)
{
    assert_non_null(questions.head);
    ask(request_list_pop(&questions));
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
    pass(5000);
    expect("+1000 " ASKS);
    for (int i = 0; i < 2; i++) {
        looks_in(NEVER);
        answer_none();
        pass(1500);
        expect("+1000 " ASKS);
    }
    assert_int_equal(rows_count(), 2);
    sweep();
    expect("1006 RUN_FREES\n"
           "= proposals+1");
    assert_int_equal(rows_count(), 0);
    looks_in(10);
    pass(10);
    looks_in(1000);
    pass(1000);
    write_some(1); /* There are none: writes are no reason to look any more. */
    looks_in(NEVER);
    assert_null(questions.head);
}

static void filters_are_looked_at_sixteen_at_a_time(void **state)
{
    (void)state;
    filters_make(50);
    key_goes(15);
    key_goes(32);
    key_goes(49);
    pass(1000);
    expect("+1000 " ASKS);
    for (int i = 0; i < 2; i++) { /* Sixteen that have their keys, then the next. */
        sweep();
        forget();
        pass(100);
        expect("+20 " ASKS);
    }
    sweep();
    forget();
    assert_int_equal(rows_count(), 2 * 47);
    pass(10 + 1000 + 19); /* The sweeps were changes: one more round. */
    looks_in(1);
    pass(1);
    looks_in(NEVER);
    expect("");
}

static void a_key_that_is_something_else_now_keeps_no_filter(void **state)
{
    (void)state;
    filters_make(3);
    ask(put(key_of(0), "plain"));
    key_goes(1);
    filter_make(key_of(1));
    forget();
    pass(1000);
    expect("+1000 " ASKS);
    sweep();
    forget();
    pass(10);
    expect("+10 " ASKS);
    sweep();
    forget();
    pass(5000);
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
    assert_non_null(questions.head); /* The next leader has asked at once. */
}

static void filters_that_cannot_be_read_are_looked_at_in_the_next_round(void **state)
{
    (void)state;
    filters_make(20);
    pass(1000);
    around.rows_code = KV_ENOMEM;
    pass(10);
    looks_in(1000);
    around.rows_code = 0;
    pass(1000);
    looks_in(NEVER);
    key_goes(0);
    around.rows_code = KV_ENOMEM;
    pass(2000);
    looks_in(1000);
    expect("");
    around.rows_code = KV_EDAMAGED;
    around.state_waits = true;
    pass(1000);
    expect("+1000 error group=1 is=state_lost why=\"a row of the state failed its "
           "checksum: this replica serves again when it has a snapshot\"\n"
           "= state_lost");
}

STORIES_MAIN("server/group_bloom_story",
             STORY(a_filter_goes_behind_its_key_however_often_a_sweep_fails),
             STORY(filters_are_looked_at_sixteen_at_a_time),
             STORY(a_key_that_is_something_else_now_keeps_no_filter),
             STORY(only_a_leader_looks_and_only_where_there_may_be_runs),
             STORY(filters_that_cannot_be_read_are_looked_at_in_the_next_round))
