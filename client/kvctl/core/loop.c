/* client/kvctl/core/loop.c - calls that a signal ends.
 *
 * For commands that have something to leave behind: a place in a queue that is to be
 * given back, or where a long run goes on. SIGINT, SIGTERM and SIGHUP end the call that
 * is under way; the command cleans up, and kvctl ends by that signal, as if it had
 * never been caught: so a shell script that ran it ends as well.
 */
#include "client/kvctl/core/loop.h"

#include <signal.h>
#include <stdio.h>
#include <uv.h>

#include "client/kvctl/core/out.h"

enum {
    LOOP_SIGNALS = 4,
};

struct ctl_loop {
    uv_loop_t uv;
    uv_timer_t timer;
    uv_signal_t signals[LOOP_SIGNALS];
    int signal;                     /* The last one that was not taken; 0: none. */
    struct loop_call *call;         /* The context of calls, until one is abandoned. */
    const struct kv_result *result; /* What came of it; NULL: nothing yet. */
    struct ctl *ctl;
};

/* In the arena, since an abandoned call outlives its caller. */
struct loop_call {
    struct ctl_loop *loop;
};

static void on_signal(uv_signal_t *handle, int signal)
{
    struct ctl_loop *l = handle->data;

    if (signal != SIGCHLD) {
        l->signal = signal;
    }
}

/* Under nohup, or behind & in a script, it was told not to hear of it. */
static bool is_ignored(int signal)
{
    struct sigaction now;

    return signal != SIGCHLD && sigaction(signal, NULL, &now) == 0 &&
           now.sa_handler == SIG_IGN;
}

static void on_timer(uv_timer_t *timer)
{
    uv_stop(timer->loop); /* Else a timer that was due at once ends no turn. */
}

int ctl_loop_open(struct ctl *ctl)
{
    static const int signals[LOOP_SIGNALS] = {SIGCHLD, SIGINT, SIGTERM, SIGHUP};
    struct ctl_loop *l = arena_zalloc(&ctl->arena, sizeof *l);

    if (l == NULL || uv_loop_init(&l->uv) != 0) {
        return ctl_fail(CTL_DATA, "cannot create an event loop");
    }
    l->ctl = ctl;
    (void)uv_timer_init(&l->uv, &l->timer);
    for (int i = 0; i < LOOP_SIGNALS; i++) {
        (void)uv_signal_init(&l->uv, &l->signals[i]);
        l->signals[i].data = l;
        if (!is_ignored(signals[i])) {
            (void)uv_signal_start(&l->signals[i], on_signal, signals[i]);
        }
        uv_unref((uv_handle_t *)&l->signals[i]); /* They keep no loop running. */
    }
    ctl->loop = l;
    return CTL_OK;
}

void ctl_loop_default_signals(struct ctl *ctl)
{
    for (int i = 1; i < LOOP_SIGNALS; i++) { /* SIGCHLD still ends a turn. */
        (void)uv_signal_stop(&ctl->loop->signals[i]);
    }
}

void ctl_loop_drain(uv_loop_t *loop)
{
    while (uv_run(loop, UV_RUN_DEFAULT) != 0) {
        /* A callback has called uv_stop(). */
    }
}

void ctl_loop_close(struct ctl *ctl)
{
    struct ctl_loop *l = ctl->loop;

    if (l == NULL) {
        return;
    }
    uv_close((uv_handle_t *)&l->timer, NULL);
    for (int i = 0; i < LOOP_SIGNALS; i++) {
        uv_close((uv_handle_t *)&l->signals[i], NULL);
    }
    ctl_loop_drain(&l->uv);
    (void)uv_loop_close(&l->uv);
    kv_result_free(l->result);
    ctl->loop = NULL;
}

struct uv_loop_s *ctl_loop_uv(struct ctl *ctl)
{
    return &ctl->loop->uv;
}

void ctl_loop_hold(struct ctl *ctl, bool on)
{
    uv_handle_t *one = (uv_handle_t *)&ctl->loop->signals[0];

    if (on) {
        uv_ref(one);
    } else {
        uv_unref(one);
    }
}

int ctl_loop_signal(struct ctl *ctl)
{
    int signal = ctl->loop->signal;

    ctl->loop->signal = 0;
    return signal;
}

void ctl_loop_turn(struct ctl *ctl, uint64_t ms)
{
    struct ctl_loop *l = ctl->loop;

    if (l->signal == 0) {
        (void)uv_timer_start(&l->timer, on_timer, ms, 0);
        (void)uv_run(&l->uv, UV_RUN_ONCE);
        (void)uv_timer_stop(&l->timer);
    }
}

/* ---- calls ---- */

static void on_result(struct kv_client *client, const struct kv_result *result,
                      void *ctx)
{
    const struct loop_call *call = ctx;

    (void)client;
    if (call == call->loop->call) { /* Else nobody waits for it any more. */
        call->loop->result = kv_result_copy(result);
        uv_stop(&call->loop->uv);
    }
}

int ctl_loop_call(struct ctl *ctl, struct kv_request request,
                  const struct kv_result **out_result)
{
    struct ctl_loop *l = ctl->loop;
    int rc;

    l->call = l->call != NULL ? l->call : arena_alloc(&ctl->arena, sizeof *l->call);
    if (l->call == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    l->call->loop = l;
    rc = kv_start(ctl->client, request, on_result, l->call);
    if (rc != 0) {
        return ctl_fail(rc == KV_ERR_NO_MEMORY ? CTL_DATA : CTL_USAGE,
                        "%s. See: kvctl help", kv_last_error(ctl->client));
    }
    while (l->result == NULL && l->signal == 0) {
        (void)uv_run(&l->uv, UV_RUN_ONCE);
    }
    *out_result = l->result;
    l->result = NULL;
    if (*out_result == NULL) {
        l->call = NULL;
        ctl->ended_by = ctl_loop_signal(ctl);
        return CTL_UNKNOWN;
    }
    return CTL_OK;
}
