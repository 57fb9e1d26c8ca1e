/* jepsen/workload/leased.c - the workload leased: keys that are bound to leases.
 *
 * An operation acquires a new lock, binds a key to it, alone or in a transaction across
 * groups, reads the key and renews the lease. Then it releases the lock, or waits for
 * it as another owner, and reads the key again. Rows: jepsen/checker/leased.h. */
#include <inttypes.h>

#include "jepsen/workload/workload.h"

enum {
    LEASED_TTL_MS_MIN = 300,
    LEASED_TTL_MS_MAX = 1500,
    LEASED_EXPIRY_ODDS = 16, /* One lease in so many expires instead of a release. */
};

enum leased_stage {
    STAGE_ACQUIRE,
    STAGE_PUT,
    STAGE_READ_HELD,
    STAGE_KEEPALIVE,
    STAGE_END,
    STAGE_READ_ENDED,
};

static void leased_next(struct workload_state *s, struct work *w)
{
    workload_lane(s, w);
    w->f = HISTORY_READ;
    w->kind = HISTORY_NIL;
    workload_name(w, w->name, "leased/%" PRIu64, ++s->begun);
    workload_name(w, w->end, "leased-other/%u", w->worker);
}

/* A run with a long deadline expects slow requests, and a lease must outlast three. */
static struct kv_request acquire(const struct workload_state *s, const struct work *w,
                                 const char *owner)
{
    struct kv_request request = kv_lock(kv_str(w->name), kv_str(owner));

    request.ttl_ms = KV_MAX(s->setup.deadline_ms * 3 / 10, (uint32_t)LEASED_TTL_MS_MIN);
    request.ttl_ms = KV_MIN(request.ttl_ms, (uint32_t)LEASED_TTL_MS_MAX);
    request.wait_ms = 2 * request.ttl_ms;
    return request;
}

static struct kv_request put(struct work *w)
{
    struct kv_request request = kv_put(kv_str(w->name), kv_str("leased"));
    struct work_txn *t = &w->txn;

    if (prng_below(w->prng, 2) == 0) {
        t->ops[0] = (struct kv_txn_op){.op = KV_OP_INCR, .key = kv_str(w->end)};
        t->ops[1] = (struct kv_txn_op){.op = KV_OP_PUT,
                                       .key = request.key,
                                       .value = request.value,
                                       .limit = KV_TXN_LEASE};
        t->txn = (struct kv_txn){.then = t->ops, .then_count = 2};
        request = kv_transact(&t->txn);
    }
    w->extension =
        (struct kv_extension){.lease_lock = kv_str(w->name), .lease_token = w->token};
    return kv_extend(request, &w->extension, sizeof w->extension);
}

static struct kv_request leased_request(struct workload_state *s, struct work *w)
{
    struct kv_request get = kv_get(kv_str(w->name));

    switch (w->stage) {
    case STAGE_ACQUIRE:
        return acquire(s, w, "first");
    case STAGE_PUT:
        return put(w);
    case STAGE_KEEPALIVE:
        return kv_lock_keepalive(kv_str(w->name), w->token);
    case STAGE_END:
        if (prng_below(w->prng, LEASED_EXPIRY_ODDS) == 0) {
            return acquire(s, w, "second");
        }
        return kv_lock_release(kv_str(w->name), w->token);
    default:
        get.level = KV_LEVEL_DEFAULT;
        if (prng_below(w->prng, 2) == 0) {
            get.level = KV_LEVEL_QUORUM;
        }
        return get;
    }
}

static enum work_step leased_result(struct workload_state *s, struct work *w,
                                    const struct kv_result *r)
{
    (void)s;
    if (r->op == KV_OP_LOCK) {
        w->token = r->token;
        return r->held ? WORK_MORE : WORK_FAIL;
    }
    if (w->stage == STAGE_READ_HELD) {
        w->extra = r->found;
    }
    if (w->stage != STAGE_READ_ENDED) {
        return WORK_MORE;
    }
    w->kind = HISTORY_LIST;
    workload_push(w, w->extra);
    workload_push(w, r->found);
    return WORK_OK;
}

const struct workload workload_leased = {
    .name = "leased",
    .what =
        "keys that are bound to leases; each must live exactly as long as its lease",
    .history = HISTORY_SET,
    .checks = {WORKLOAD_CHECK_LEASED},
    .fs = {HISTORY_READ},
    .fs_count = 1,
    .next = leased_next,
    .request = leased_request,
    .result = leased_result,
};
