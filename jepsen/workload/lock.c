/* jepsen/workload/lock.c - owners that use locks through changing nodes.
 *
 * There are as many owners as workers, and each has one lock. Any worker performs an
 * owner's next operation, so the owner goes on through another node when a request
 * times out. That request may still arrive later. Releases name the owner, not a
 * token. */
#include <stdio.h>

#include "jepsen/checker/leases.h"
#include "jepsen/workload/workload.h"

enum {
    LOCK_RELEASE_ODDS = 3, /* One in so many operations that follow an acquire. */
};

static void lock_next(struct workload_state *s, struct work *w)
{
    uint32_t count = KV_MIN(s->setup.workers, (uint32_t)WORKLOAD_OWNERS_MAX);
    uint32_t at = (uint32_t)prng_below(w->prng, count);
    struct workload_owner *owner;

    KV_ASSERT(count > 0);
    for (uint32_t i = 0; i < count; i++) { /* The worker's last operation is over. */
        if (s->owners[i].worker == w->worker) {
            s->owners[i].is_busy = false;
        }
    }
    while (s->owners[at].is_busy) { /* Each worker keeps at most one busy. */
        at = (at + 1) % count;
    }
    owner = &s->owners[at];
    w->f = HISTORY_ACQUIRE;
    if (owner->has_asked && prng_below(w->prng, LOCK_RELEASE_ODDS) == 0) {
        w->f = HISTORY_RELEASE;
    }
    *owner = (struct workload_owner){
        .is_busy = true, .has_asked = w->f == HISTORY_ACQUIRE, .worker = w->worker};
    w->key = at % s->setup.keys;
    w->kind = HISTORY_INT;
    w->extra = at;
    workload_push(w, at);
    workload_name(w, w->name, "lock/%u", w->key);
    (void)snprintf(w->end, sizeof w->end, "owner-%u", at);
}

static struct kv_request lock_request(struct workload_state *s, struct work *w)
{
    struct kv_request request = kv_lock(kv_str(w->name), kv_str(w->end));

    (void)s;
    request.ttl_ms = LEASES_TTL_MS;
    if (w->f == HISTORY_RELEASE) {
        request = kv_lock_release(kv_str(w->name), 0);
        request.owner = kv_str(w->end);
    }
    return request;
}

static enum work_step lock_result(struct workload_state *s, struct work *w,
                                  const struct kv_result *r)
{
    s->owners[w->extra].is_busy = false;
    return w->f == HISTORY_RELEASE || r->held ? WORK_OK : WORK_FAIL;
}

#define LOCK_WORKLOAD                                                           \
    .history = HISTORY_LOCKS, .checks = {WORKLOAD_CHECK_LEASES},                \
    .fs = {HISTORY_ACQUIRE, HISTORY_RELEASE}, .fs_count = 2, .next = lock_next, \
    .request = lock_request, .result = lock_result

const struct workload workload_lock = {
    .name = "lock",
    .what = "owners acquire and release locks through changing nodes, without fencing",
    LOCK_WORKLOAD,
};

const struct workload workload_http_lock = {
    .name = "http-lock",
    .what = "lock over HTTP",
    .speaks_http = true,
    LOCK_WORKLOAD,
};
