/* client/kvctl/kv/history_end.c - waits for the first mark of a consistent watch. */
#include "client/kvctl/kv/history_end.h"

#include <uv.h>

#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "rpc/token.h"

struct mark_wait {
    struct ctl *ctl;
    uv_loop_t loop;
    uv_timer_t timer;
    bool is_done;
    int status;
    struct kv_bytes mark;
};

static void finish(struct mark_wait *w, int status)
{
    w->is_done = true;
    w->status = status;
    uv_stop(&w->loop);
}

static int mark_keep(struct mark_wait *w, struct kv_bytes pos)
{
    if (!token_is_valid(pos, 0)) {
        return ctl_fail(CTL_DATA, "a node has sent a malformed watch position");
    }
    if (arena_copy(&w->ctl->arena, pos, &w->mark) != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    return CTL_OK;
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct mark_wait *w = ctx;

    (void)client;
    (void)watch;
    if (w->is_done) {
        return;
    }
    if (batch->error != 0) {
        ctl_say("history: %s", ctl_advice(w->ctl, batch->text));
        finish(w, batch->error == KV_ERR_DENIED ? CTL_AUTH : CTL_REFUSED);
    } else if (batch->marked) {
        finish(w, mark_keep(w, kv_bytes(batch->pos.data, batch->pos.len)));
    }
}

static void on_timeout(uv_timer_t *timer)
{
    struct mark_wait *w = timer->data;

    if (!w->is_done) {
        ctl_say("history: the groups of these keys have not confirmed their latest "
                "writes within %u ms; check that each has a leader: kvctl status",
                w->ctl->timeout_ms);
        finish(w, CTL_REFUSED);
    }
}

/* Watches need a client on the caller's loop, which ctl->client is not. */
static void watch_run(struct mark_wait *w, const struct kv_watch_options *o)
{
    struct ctl *ctl = w->ctl;
    struct kv_client *client = NULL;
    struct kv_options options;
    struct kv_watch *watch;
    int rc;

    ctl_options(ctl, ctl->preferred != NULL ? ctl->preferred : ctl->endpoints,
                &options);
    options.loop = &w->loop;
    options.routing = KV_ROUTE_ENDPOINTS;
    rc = kv_new(&options, &client);
    if (rc != 0) {
        w->status = ctl_fail(CTL_DATA, "history: %s", kv_strerror(rc));
        return;
    }
    kv_keep_slow_connections(client, ctl->timeout_ms);
    rc = kv_watch_start_consistent(client, o, true, 0, &watch);
    if (rc != 0) {
        finish(w, ctl_fail(CTL_USAGE, "history: %s", kv_last_error(client)));
    }
    while (!w->is_done) {
        (void)uv_run(&w->loop, UV_RUN_DEFAULT);
    }
    kv_free(client);
}

int history_end_find(struct ctl *ctl, struct kv_view key, bool is_prefix,
                     struct kv_bytes *out)
{
    struct mark_wait w = {.ctl = ctl};
    struct kv_watch_options o;

    kv_watch_options_init(&o);
    o.what = is_prefix ? KV_WATCH_PREFIX : KV_WATCH_KEY;
    o.key = key;
    o.callback = on_batch;
    o.ctx = &w;
    if (uv_loop_init(&w.loop) != 0) {
        return ctl_fail(CTL_DATA, "cannot create an event loop");
    }
    (void)uv_timer_init(&w.loop, &w.timer);
    w.timer.data = &w;
    (void)uv_timer_start(&w.timer, on_timeout, ctl->timeout_ms, 0);
    watch_run(&w, &o);
    uv_close((uv_handle_t *)&w.timer, NULL);
    ctl_loop_drain(&w.loop);
    (void)uv_loop_close(&w.loop);
    if (w.status == CTL_OK) {
        *out = w.mark;
    }
    return w.status;
}
