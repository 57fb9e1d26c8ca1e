/* jepsen/workload/queue.c - the workload queue: adds elements under sequential keys,
 * and reads all of them.
 *
 * Clients retry requests that got no response. A kv.add that is applied twice creates
 * two keys, so a read sees its element twice. Two adds that receive the same key lose
 * an element. */
#include <inttypes.h>
#include <stdio.h>

#include "jepsen/workload/workload.h"

enum {
    QUEUE_PAGE = 32 /* Items per request; small, so that reads need several pages. */
};

static void work_make(struct work *w, enum history_f f)
{
    w->f = f;
    w->kind = f == HISTORY_ADD ? HISTORY_INT : HISTORY_NIL;
    workload_name(w, w->name, "{queue%u}q/", w->key);
    workload_name(w, w->end, "{queue%u}q0", w->key); /* '0' follows '/'. */
}

static void queue_next(struct workload_state *s, struct work *w)
{
    struct workload_lane *queue = workload_lane(s, w);
    char text[WORKLOAD_KEY_BYTES];

    if (prng_below(w->prng, 5) == 0) {
        work_make(w, HISTORY_READ);
    } else {
        work_make(w, HISTORY_ADD);
    }
    if (w->f == HISTORY_ADD) {
        workload_push(w, queue->counter);
        workload_text(
            w, text, (size_t)snprintf(text, sizeof text, "%" PRId64, queue->counter++));
    }
}

static struct kv_request queue_request(struct workload_state *s, struct work *w)
{
    struct kv_view text = kv_mem(w->text, w->text_len);
    struct kv_request request;

    (void)s;
    if (w->f == HISTORY_ADD) {
        return kv_add(kv_str(w->name), text);
    }
    request = kv_range(w->stage == 0 ? kv_str(w->name) : text, kv_str(w->end));
    request.limit = QUEUE_PAGE;
    return request;
}

static enum work_step queue_result(struct workload_state *s, struct work *w,
                                   const struct kv_result *r)
{
    char key[2 * WORKLOAD_KEY_BYTES];
    int64_t element;

    (void)s;
    if (w->f == HISTORY_ADD) {
        snprintf(key, sizeof key, "%s%016" PRIx64 "00", w->name, r->rev);
        if (r->value.len != strlen(key) ||
            memcmp(r->value.data, key, r->value.len) != 0) {
            return WORK_BAD;
        }
        return WORK_OK;
    }
    w->kind = HISTORY_LIST;
    for (size_t i = 0; i < r->items_count; i++) {
        if (!workload_number(r->items[i].value, &element)) {
            return WORK_BAD;
        }
        workload_push(w, element);
    }
    if (r->more && r->next.len > 0) {
        workload_text(w, r->next.data, r->next.len);
        return WORK_MORE;
    }
    return r->more ? WORK_BAD : WORK_OK;
}

static bool queue_last(struct workload_state *s, uint32_t at, struct work *w)
{
    if (at >= s->keys_count) {
        return false;
    }
    w->key = at;
    work_make(w, HISTORY_READ);
    return true;
}

const struct workload workload_queue = {
    .name = "queue",
    .what = "kv.add of sequential keys with retries; each element must appear once",
    .history = HISTORY_SET,
    .checks = {WORKLOAD_CHECK_SET},
    .fs = {HISTORY_READ, HISTORY_ADD},
    .fs_count = 2,
    .retries = true,
    .next = queue_next,
    .request = queue_request,
    .result = queue_result,
    .last = queue_last,
};
