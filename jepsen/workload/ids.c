/* jepsen/workload/ids.c - unique ids: kv.incr as a generator.
 *
 * Each lane is a generator of its own; its number is mixed in, so that ids are unique
 * over all of them. The workload `revisions` uses group and revision of a put as its
 * id, as a fencing token does.
 */
#include "jepsen/workload/workload.h"

static void ids_next(struct workload_state *s, struct work *w)
{
    /* Always the lane's first key: a generator does not start again at 1. */
    w->key = w->worker % s->setup.keys;
    w->f = HISTORY_GENERATE;
    w->kind = HISTORY_NIL;
    workload_name(w, w->name, "ids/%u", w->key);
}

static struct kv_request ids_request(struct workload_state *s, struct work *w)
{
    (void)s;
    return kv_incr(kv_str(w->name), 1);
}

static enum work_step ids_result(struct workload_state *s, struct work *w,
                                 const struct kv_result *r)
{
    if (r->number <= 0 || r->number > INT64_MAX / WORKLOAD_LANES_MAX) {
        return WORK_BAD;
    }
    w->kind = HISTORY_INT;
    workload_push(w, r->number * s->setup.keys + w->key);
    return WORK_OK;
}

const struct workload workload_ids = {
    .name = "ids",
    .what = "increments used as ids; each id must be unique",
    .history = HISTORY_UNIQUE,
    .checks = {WORKLOAD_CHECK_IDS, WORKLOAD_CHECK_REPLAY},
    .fs = {HISTORY_GENERATE},
    .fs_count = 1,
    .next = ids_next,
    .request = ids_request,
    .result = ids_result,
};

static struct kv_request revisions_request(struct workload_state *s, struct work *w)
{
    (void)s;
    return kv_put(kv_str(w->name), kv_str("x"));
}

static enum work_step revisions_result(struct workload_state *s, struct work *w,
                                       const struct kv_result *r)
{
    (void)s;
    if (r->at.rev == 0 || r->at.rev >= INT64_MAX / KV_GROUPS_MAX) {
        return WORK_BAD;
    }
    w->kind = HISTORY_INT;
    workload_push(w, (int64_t)(r->at.rev * KV_GROUPS_MAX + r->at.group));
    return WORK_OK;
}

const struct workload workload_revisions = {
    .name = "revisions",
    .what = "puts; no revision may be issued twice, even if writes are lost",
    .history = HISTORY_UNIQUE,
    .checks = {WORKLOAD_CHECK_IDS},
    .fs = {HISTORY_GENERATE},
    .fs_count = 1,
    .next = ids_next,
    .request = revisions_request,
    .result = revisions_result,
};
