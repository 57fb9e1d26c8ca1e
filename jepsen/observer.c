/* jepsen/observer.c - polls the status of every endpoint; see observer.h. */
#include "jepsen/observer.h"

#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/io/monotonic.h"

enum {
    DEADLINE_MS_MIN = 1000,
};

static int64_t now_ns(const struct observer *o)
{
    return (int64_t)(monotonic_ns() - o->begin_ns);
}

/* Was kvjepsen paused during a request? The run's next tick may not have seen it
 * yet. */
static bool was_paused(const struct observer *o, const struct observer_poll *poll)
{
    const int64_t end_ns = now_ns(o);

    return end_ns - o->pauses->tick_ns >= STALLS_PAUSE_MS * NS_PER_MS ||
           stalls_overlap_ns(o->pauses, poll->asked_ns, end_ns) > 0;
}

static void on_status(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct observer_poll *poll = ctx;
    struct observer *o = poll->observer;

    (void)client;
    poll->is_in_flight = false;
    if (r->error != 0 && o->begin_ns != 0 && was_paused(o, poll)) {
        return; /* The node may well have answered in time. */
    }
    /* BUSY comes from a node that is up, such as for a user's rate limit. */
    if (o->observed != NULL && o->begin_ns != 0 && r->error != KV_ERR_BUSY) {
        observed_add(o->observed, (uint32_t)(poll - o->polls),
                     r->error == 0 ? r->cluster : NULL, poll->asked_ns, now_ns(o));
    }
}

int observer_open(struct observer *o, const struct workers_options *access)
{
    for (uint32_t i = 0; i < o->observed->nodes_count; i++) {
        struct kv_options options;

        kv_options_init(&options);
        options.endpoints = o->observed->nodes[i].endpoint;
        options.loop = access->loop;
        options.deadline_ms = options.connect_ms =
            KV_MAX(access->deadline_ms, (uint32_t)DEADLINE_MS_MIN);
        options.retries = 0;
        options.routing = KV_ROUTE_ENDPOINTS;
        access->login(access->login_ctx, &options);
        o->polls[i] = (struct observer_poll){.observer = o};
        if (kv_new(&options, &o->polls[i].client) != 0) {
            return KV_ENOMEM;
        }
    }
    observer_poll(o);
    for (uint32_t i = 0; i < o->observed->nodes_count; i++) {
        while (o->polls[i].is_in_flight) {
            uv_run(access->loop, UV_RUN_ONCE);
        }
    }
    return 0;
}

void observer_poll(struct observer *o)
{
    for (uint32_t i = 0; i < o->observed->nodes_count; i++) {
        struct observer_poll *poll = &o->polls[i];

        if (!poll->is_in_flight) {
            poll->asked_ns = now_ns(o);
            poll->is_in_flight =
                kv_start(poll->client, kv_status(), on_status, poll) == 0;
        }
    }
}

void observer_close(struct observer *o)
{
    o->observed = NULL;
    for (uint32_t i = 0; i < OPTIONS_NODES_MAX; i++) {
        kv_free(o->polls[i].client);
        o->polls[i].client = NULL;
    }
}
