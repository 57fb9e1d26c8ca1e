/* jepsen/workload/large.c - registers with large values: read and write.
 *
 * A value is one digit, repeated. The history contains only the digit. */
#include <string.h>

#include "jepsen/workload/workload.h"

static void large_next(struct workload_state *s, struct work *w)
{
    workload_lane(s, w);
    w->f = workload_is_reader(s, w->worker) ? HISTORY_READ : HISTORY_WRITE;
    if (w->f == HISTORY_WRITE) {
        w->kind = HISTORY_INT;
        workload_push(w, (int64_t)prng_below(w->prng, 10));
    }
}

static struct kv_request large_request(struct workload_state *s, struct work *w)
{
    static const char blank[WORKLOAD_LARGE_BYTES];

    (void)s;
    workload_name(w, w->name, "large/%u", w->key);
    if (w->f == HISTORY_READ) {
        return kv_get(kv_str(w->name));
    }
    workload_text(w, blank, sizeof blank);
    if (!w->failed) {
        memset(w->text, '0' + (int)w->ints[0], w->text_len);
    }
    return kv_put(kv_str(w->name), kv_mem(w->text, w->text_len));
}

static enum work_step large_result(struct workload_state *s, struct work *w,
                                   const struct kv_result *r)
{
    const char *text = r->value.data;
    int64_t digit;

    (void)s;
    if (w->f == HISTORY_READ && r->found) {
        if (r->value.len != WORKLOAD_LARGE_BYTES ||
            memcmp(text, text + 1, r->value.len - 1) != 0 ||
            !workload_number(kv_mem(text, 1), &digit)) {
            return WORK_BAD;
        }
        w->kind = HISTORY_INT;
        workload_push(w, digit);
    }
    return WORK_OK;
}

static bool large_last(struct workload_state *s, uint32_t at, struct work *w)
{
    w->key = at;
    w->f = HISTORY_READ;
    return at < s->keys_count;
}

const struct workload workload_large = {
    .name = "large",
    .what = "read and write of registers with values of 256 KiB",
    .history = HISTORY_REGISTER,
    .checks = {WORKLOAD_CHECK_LINEAR, WORKLOAD_CHECK_REPLAY},
    .fs = {HISTORY_READ, HISTORY_WRITE},
    .fs_count = 2,
    .next = large_next,
    .request = large_request,
    .result = large_result,
    .last = large_last,
};
