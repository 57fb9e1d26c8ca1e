/* tests/client/test_kvctl_demo_load.c - the demo's request rate and its handling of
 * replies. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#include "client/client.h"
#include "client/kvctl/demo/demo_load.h"
#include "rpc/reply.h"
#include "tests/lib/replies.h"

enum answer {
    DONE,
    DENIED,
    CHANGED, /* The key has another revision. */
};

static struct ctl ctl;
static struct demo_load load;
static struct fake_server *server;
static _Atomic enum answer puts_get;
static uint32_t puts_seen, gets_seen;

static void key_answer(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {.group = 1, .node = 1, .term = 3, .rev = 5};
    const struct rpc_item item = {.value = kv_bytes_str("write 1"), .rev = 5};
    struct rpc_error error = {0};

    if (q->method == RPC_KV_GET) {
        rpc_reply_get(b, q->msgid, &at, &item);
    } else if (puts_get == DENIED) {
        rpc_error_set(&error, KV_EDENIED, "no");
        rpc_reply_error(b, q->msgid, &error);
    } else {
        rpc_reply_cas(b, q->msgid, &at,
                      &(struct rpc_cas_result){.swapped = puts_get == DONE, .rev = 5});
    }
}

static int begin(void **state)
{
    static const enum rpc_method methods[] = {RPC_KV_PUT, RPC_KV_GET};

    (void)frozen_setup(state);
    server = ((struct box *)*state)->server;
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        fake_server_script(server, (struct fake_step){.method = methods[i],
                                                      .action = FAKE_SAYS,
                                                      .says = key_answer,
                                                      .times = FAKE_FOREVER});
    }
    memset(&ctl, 0, sizeof ctl);
    memset(&load, 0, sizeof load);
    puts_get = DONE;
    puts_seen = gets_seen = 0;
    arena_init(&ctl.arena, 4096, 0);
    assert_int_equal(ctl_loop_open(&ctl), CTL_OK);
    return demo_load_open(&load, &ctl, fake_server_endpoint(server));
}

static int end(void **state)
{
    demo_load_close(&load);
    ctl_loop_close(&ctl);
    arena_close(&ctl.arena);
    return transcript_teardown(state);
}

static void settle(void)
{
    while (load.client->calls_count > 0) {
        ctl_loop_turn(&ctl, 1000);
    }
}

static void turn_after(uint64_t ms)
{
    fake_clock.elapsed_ms += ms;
    demo_load_tick(&load);
    settle();
}

/* Since the last time. */
#define assert_requests(puts, gets)                                \
    do {                                                           \
        assert_int_equal(fake_server_requests(server, RPC_KV_PUT), \
                         puts_seen += (puts));                     \
        assert_int_equal(fake_server_requests(server, RPC_KV_GET), \
                         gets_seen += (gets));                     \
    } while (0)

static struct demo_view view(void)
{
    struct demo_view v = {.trouble = "", .lost = 99, .unread = 99};

    demo_load_view(&load, &v);
    return v;
}

static void two_writes_and_a_read_are_due_each_ms_and_saved_for_100(void **state)
{
    struct rpc_options o;

    (void)state;
    for (uint32_t key = 1000; key < 2000; key++) { /* There is enough to be read. */
        load.ledger.keys[key] = (struct ledger_key){.count = 1, .is_promised = true};
    }
    load.ledger.used = 2000;
    turn_after(0);
    assert_requests(0, 0);
    turn_after(5);
    assert_requests(10, 5);
    assert_true(fake_server_options(server, RPC_KV_PUT, &o));
    assert_int_equal(o.deadline_ms, 1900); /* Of 2 s; the rest is for the way back. */
    turn_after(3);
    assert_requests(6, 3);
    turn_after(101);
    assert_requests(200, 100);
    load.asleep_ms += 40;
    turn_after(41);
    assert_requests(2, 1);
    assert_int_equal(view().acknowledged, 218);
    assert_int_equal(view().lost + view().unread + view().gap_ms, 0);
    assert_false(view().is_closing);
}

static void at_most_32_write_and_8_read_at_a_time(void **state)
{
    (void)state;
    turn_after(100);
    fake_clock.elapsed_ms += 100;
    demo_load_tick(&load);
    assert_int_equal(load.client->calls_count, 40);
    demo_load_tick(&load);
    assert_int_equal(load.client->calls_count, 40);
    fake_clock.elapsed_ms += 700;
    settle();
    assert_int_equal(view().gap_ms, 700);
    turn_after(1);
    assert_int_equal(view().gap_ms, 700);
}

static void a_bar_counts_the_writes_of_half_a_second(void **state)
{
    uint32_t bars[DEMO_BARS] = {0};

    (void)state;
    turn_after(499);
    assert_memory_equal(view().bars, bars, sizeof bars);
    turn_after(1);
    bars[DEMO_BARS - 1] = 200;
    assert_memory_equal(view().bars, bars, sizeof bars);
    turn_after(499);
    assert_memory_equal(view().bars, bars, sizeof bars);
    turn_after(501);
    memcpy(bars + DEMO_BARS - 3, (uint32_t[]){200, 202, 0}, 3 * sizeof bars[0]);
    assert_memory_equal(view().bars, bars, sizeof bars);
    turn_after((DEMO_BARS - 3) * 500);
    assert_memory_equal(view().bars, ((uint32_t[DEMO_BARS]){200, 202, 0, 200}),
                        sizeof bars);
}

static void an_error_is_shown_once_a_write_has_waited_5_seconds(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < 2; round++) {
        puts_get = DENIED;
        turn_after(1);
        turn_after(5000);
        assert_null(view().trouble);
        assert_int_equal(view().gap_ms, 5000 + round);
        turn_after(1);
        assert_non_null(strstr(view().trouble, "DENIED: no"));
        puts_get = DONE;
        turn_after(0);
        assert_null(view().trouble);
        turn_after(0);
        assert_string_equal(load.trouble, "");
        assert_int_equal(view().gap_ms, 5001);
    }
}

static void failed_write_is_retried_at_the_next_tick(void **state)
{
    (void)state;
    puts_get = DENIED;
    turn_after(1);
    assert_requests(2, 0);
    puts_get = DONE;
    turn_after(0);
    assert_requests(2, 0);
    assert_int_equal(view().acknowledged, 2);
    assert_int_equal(load.ledger.used, 2);
}

static void a_write_conflict_causes_a_read_and_counts_as_a_gap(void **state)
{
    (void)state;
    puts_get = CHANGED;
    turn_after(1);
    assert_requests(2, 2);
    assert_int_equal(view().acknowledged, 0);
    puts_get = DONE;
    fake_clock.elapsed_ms += 30;
    demo_load_tick(&load);
    fake_clock.elapsed_ms += 4;
    settle();
    assert_int_equal(view().gap_ms, 34);
}

static void closing_reads_back_each_key_once(void **state)
{
    (void)state;
    turn_after(100);
    puts_get = DENIED;
    turn_after(1);
    puts_seen = 202;
    gets_seen = fake_server_requests(server, RPC_KV_GET);
    assert_int_equal(demo_load_close_begin(&load), 0);
    assert_true(view().is_closing);
    assert_int_equal(view().unread, 200);
    fake_clock.elapsed_ms += 50;
    demo_load_tick(&load);
    assert_int_equal(load.client->calls_count, DEMO_WORKERS);
    settle();
    turn_after(50);
    assert_requests(0, 200);
    assert_int_equal(view().unread + view().lost, 0);
    assert_non_null(strstr(load.trouble, "DENIED: no"));
}

static void ignores_calls_cancelled_by_closing(void **state)
{
    (void)state;
    fake_clock.elapsed_ms += 1;
    demo_load_tick(&load);
    demo_load_close(&load);
    assert_string_equal(load.trouble, "");
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, begin, end)

static const struct CMUnitTest tests[] = {
    CASE(two_writes_and_a_read_are_due_each_ms_and_saved_for_100),
    CASE(at_most_32_write_and_8_read_at_a_time),
    CASE(a_bar_counts_the_writes_of_half_a_second),
    CASE(an_error_is_shown_once_a_write_has_waited_5_seconds),
    CASE(failed_write_is_retried_at_the_next_tick),
    CASE(a_write_conflict_causes_a_read_and_counts_as_a_gap),
    CASE(closing_reads_back_each_key_once),
    CASE(ignores_calls_cancelled_by_closing),
};

BOX_MAIN("client/kvctl_demo_load", tests)
