/* tests/client/kvctl_stage.h - kvctl on a clock that the test moves.
 *
 * uv_hrtime() and uv_now() stand still. Whenever kvctl would wait although no call of
 * its client is under way, the test has the word instead.
 *
 * Threads:  the test's; loops of other threads run as usual.
 */
#ifndef KV_TESTS_CLIENT_KVCTL_STAGE_H
#define KV_TESTS_CLIENT_KVCTL_STAGE_H

#include "tests/client/kvctl_desk.h"

#include <dlfcn.h>
#include <pthread.h>
#include <uv.h>

#include "client/client.h"

enum {
    STAGE_BEGIN_MS = 1000 * 1000
};

struct loop_hooks {
    struct ctl *ctl;
    /* kvctl would wait for so long. True: it does, in real time. */
    bool (*on_wait)(uint64_t ms);
    /* Comes before each turn of a timer that repeats, which is then a quick one. */
    void (*on_tick)(void);
    uv_timer_cb turn;
    uint64_t wait_ms;
};

static _Thread_local struct loop_hooks loop_hooks;
static _Atomic uint64_t stage_ms; /* Since the case began. */

/* Lets time pass, in the calendar as well. */
static inline void stage_pass(uint64_t ms)
{
    stage_ms += ms;
    desk_now_ms += ms;
}

/* It has come when this returns. */
static inline void signal_self(int number)
{
    assert_int_equal(pthread_kill(pthread_self(), number), 0);
}

/* Waits until a child has ended, and leaves it to kvctl. False: there is none. */
static inline bool child_await(void)
{
    siginfo_t info;
    int rc;

    do {
        rc = waitid(P_ALL, 0, &info, WEXITED | WNOWAIT);
    } while (rc != 0 && errno == EINTR);
    return rc == 0;
}

/* Sets a pointer to the function that one of ours stands in front of. */
static inline void next_symbol(const char *name, void *out)
{
    void *found = dlsym(RTLD_NEXT, name);

    KV_ASSERT(found != NULL);
    memcpy(out, &found, sizeof found);
}

uint64_t uv_hrtime(void)
{
    return (STAGE_BEGIN_MS + stage_ms) * 1000000;
}

uint64_t uv_now(const uv_loop_t *loop)
{
    (void)loop;
    return STAGE_BEGIN_MS + stage_ms;
}

static inline void hooked_tick(uv_timer_t *timer)
{
    loop_hooks.on_tick();
    loop_hooks.turn(timer);
}

int uv_timer_start(uv_timer_t *handle, uv_timer_cb cb, uint64_t timeout,
                   uint64_t repeat)
{
    int (*real)(uv_timer_t *, uv_timer_cb, uint64_t, uint64_t);

    next_symbol("uv_timer_start", &real);
    loop_hooks.wait_ms = timeout;
    if (repeat == 0 || loop_hooks.on_tick == NULL || cb == hooked_tick) {
        return real(handle, cb, timeout, repeat);
    }
    loop_hooks.turn = cb;
    return real(handle, hooked_tick, timeout, 1);
}

int uv_run(uv_loop_t *loop, uv_run_mode mode)
{
    int (*real)(uv_loop_t *, uv_run_mode);
    bool is_idle =
        loop_hooks.on_wait != NULL && mode == UV_RUN_ONCE && loop_hooks.ctl != NULL &&
        (loop_hooks.ctl->client == NULL || loop_hooks.ctl->client->calls_count == 0);

    next_symbol("uv_run", &real);
    return real(loop, is_idle && !loop_hooks.on_wait(loop_hooks.wait_ms) ? UV_RUN_NOWAIT
                                                                         : mode);
}

/* The command itself, as a part. */
static inline int run_hooked(struct ctl *ctl)
{
    int status;

    loop_hooks.ctl = ctl;
    status = ctl->command->run(ctl);
    loop_hooks.ctl = NULL;
    return status;
}

static inline int frozen_setup(void **state)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP};

    for (size_t i = 0; i < KV_ARRAY_COUNT(signals); i++) {
        signal_set(signals[i], SIG_DFL);
    }
    signal_set(SIGPIPE, SIG_IGN); /* As in all of kvctl. */
    (void)alarm(RUN_SECONDS_MAX); /* A clock that stands ends no wait. */
    loop_hooks = (struct loop_hooks){0};
    stage_ms = 0;
    (void)transcript_setup(state);
    transcript_has_files = false;
    return 0;
}

#define WITH_FROZEN_CLOCK(test) \
    cmocka_unit_test_setup_teardown(test, frozen_setup, transcript_teardown)

#endif
