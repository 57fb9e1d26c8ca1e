/* tests/client/test_kvctl_loop.c - kvctl's event loop, signals and interrupted
 * calls. */
#include "tests/lib/kvctl_fixture.h"

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/loop.h"

enum {
    LONG_MS = 3600 * 1000,
};

static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
static struct ctl ctl;

static int begin(void **state)
{
    struct box *box;
    char *argv[] = {(char *)"kvctl", (char *)"status", (char *)"--endpoints", NULL,
                    NULL};

    (void)alarm(RUN_SECONDS_MAX);
    assert_int_equal(box_setup(state), 0);
    box = *state;
    argv[3] = (char *)(uintptr_t)fake_server_endpoint(box->server);
    for (size_t i = 0; i < KV_ARRAY_COUNT(signals); i++) {
        signal_set(signals[i], SIG_DFL);
    }
    memset(&ctl, 0, sizeof ctl);
    arena_init(&ctl.arena, 16 * 1024, 0);
    assert_int_equal(ctl_args_parse(&ctl, 4, argv), CTL_OK);
    return 0;
}

static int end(void **state)
{
    kv_free(ctl.client);
    ctl_loop_close(&ctl);
    assert_null(ctl.loop);
    arena_close(&ctl.arena);
    (void)alarm(0);
    return box_teardown(state);
}

static void zero_timeout_returns_despite_pending_work(void **state)
{
    (void)state;
    assert_int_equal(ctl_loop_open(&ctl), CTL_OK);
    ctl_loop_hold(&ctl, true);
    ctl_loop_turn(&ctl, 0);
    ctl_loop_turn(&ctl, 1);
    assert_int_equal(ctl_loop_signal(&ctl), 0);
}

static void the_loop_is_alive_only_while_it_is_held(void **state)
{
    (void)state;
    assert_int_equal(ctl_loop_open(&ctl), CTL_OK);
    assert_false(uv_loop_alive(ctl_loop_uv(&ctl)));
    ctl_loop_hold(&ctl, true);
    assert_true(uv_loop_alive(ctl_loop_uv(&ctl)));
    ctl_loop_hold(&ctl, false);
    assert_false(uv_loop_alive(ctl_loop_uv(&ctl)));
    assert_int_equal(raise(SIGCHLD), 0);
    ctl_loop_turn(&ctl, LONG_MS);
    assert_false(uv_loop_alive(ctl_loop_uv(&ctl)));
}

static void pending_signal_interrupts_each_wait(void **state)
{
    (void)state;
    assert_int_equal(ctl_loop_open(&ctl), CTL_OK);
    for (size_t i = 0; i < KV_ARRAY_COUNT(signals); i++) {
        assert_int_equal(raise(signals[i]), 0);
        ctl_loop_turn(&ctl, LONG_MS);
        ctl_loop_turn(&ctl, LONG_MS);
        assert_int_equal(ctl_loop_signal(&ctl), signals[i]);
        assert_int_equal(ctl_loop_signal(&ctl), 0);
    }
}

static void ignored_signals_stay_ignored_except_sigchld(void **state)
{
    (void)state;
    signal_set(SIGHUP, SIG_IGN);
    signal_set(SIGCHLD, SIG_IGN);
    assert_int_equal(ctl_loop_open(&ctl), CTL_OK);
    assert_int_equal(raise(SIGHUP), 0);
    assert_int_equal(raise(SIGCHLD), 0);
    ctl_loop_turn(&ctl, LONG_MS);
    assert_int_equal(ctl_loop_signal(&ctl), 0);
}

static void a_call_that_was_ended_does_not_answer_the_next(void **state)
{
    struct box *box = *state;
    const struct kv_result *r = NULL;

    fake_server_put(box->server, "a", "first");
    fake_server_put(box->server, "b", "second");
    assert_int_equal(ctl_loop_open(&ctl), CTL_OK);
    assert_int_equal(ctl_open(&ctl), CTL_OK);
    for (uint32_t round = 1; round <= 2; round++) {
        assert_int_equal(raise(SIGTERM), 0);
        ctl_loop_turn(&ctl, LONG_MS);
        ctl.ended_by = 0;
        assert_int_equal(ctl_loop_call(&ctl, kv_get(kv_str("a")), &r), CTL_UNKNOWN);
        assert_null(r);
        assert_int_equal(ctl.ended_by, SIGTERM);
        for (int i = 0; round == 2 && i < 10; i++) { /* Its answer may come before. */
            ctl_loop_turn(&ctl, 2);
        }
        assert_int_equal(ctl_loop_call(&ctl, kv_get(kv_str("b")), &r), CTL_OK);
        assert_int_equal(r->value.len, 6);
        assert_memory_equal(r->value.data, "second", 6);
        kv_result_free(r);
    }
}

#define WITH_CTL(test) cmocka_unit_test_setup_teardown(test, begin, end)

static const struct CMUnitTest tests[] = {
    WITH_CTL(zero_timeout_returns_despite_pending_work),
    WITH_CTL(the_loop_is_alive_only_while_it_is_held),
    WITH_CTL(pending_signal_interrupts_each_wait),
    WITH_CTL(ignored_signals_stay_ignored_except_sigchld),
    WITH_CTL(a_call_that_was_ended_does_not_answer_the_next),
};

BOX_MAIN("client/kvctl_loop", tests)
