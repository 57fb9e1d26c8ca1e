/* jepsen/workload/scan.c - the workload scan: ranges and counts over a fixed key set
 * whose values are rewritten.
 *
 * The keys lie in all groups and are never deleted, so every scan must find each of
 * them once, even while their slots move. Rows: jepsen/checker/scan.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "jepsen/checker/scan.h"
#include "jepsen/workload/workload.h"

enum {
    SCAN_PAGE_MIN = 8,
    SCAN_PAGE_MAX = 2 * SCAN_KEYS, /* About half of the ranges need only one page. */
};

#define SCAN_BEGIN "scan/"
#define SCAN_END   "scan0" /* '0' follows '/'. */

static void read_make(struct work *w, uint32_t kind)
{
    w->f = HISTORY_READ;
    w->key = kind;
    workload_name(w, w->name, SCAN_BEGIN);
    workload_name(w, w->end, SCAN_END);
    w->extra = (int64_t)prng_between(w->prng, SCAN_PAGE_MIN, SCAN_PAGE_MAX);
}

static void scan_next(struct workload_state *s, struct work *w)
{
    bool is_complete = s->written == UINT64_MAX;
    uint32_t key = (uint32_t)prng_below(w->prng, SCAN_KEYS);
    char text[24];

    if (is_complete && workload_is_reader(s, w->worker)) {
        bool is_count = prng_below(w->prng, 3) == 0;

        read_make(w, is_count ? SCAN_COUNT : SCAN_RANGE);
        return;
    }
    while (!is_complete && (s->written >> key & 1) != 0) {
        key = (key + 1) % SCAN_KEYS;
    }
    w->f = HISTORY_ADD;
    w->kind = HISTORY_INT;
    w->extra = key;
    workload_push(w, key);
    workload_name(w, w->name, SCAN_BEGIN "%02u", key);
    workload_text(w, text, (size_t)snprintf(text, sizeof text, "%" PRIu64, ++s->begun));
}

static struct kv_request scan_request(struct workload_state *s, struct work *w)
{
    struct kv_view text = kv_mem(w->text, w->text_len);
    struct kv_request request;

    (void)s;
    if (w->f == HISTORY_ADD) {
        return kv_put(kv_str(w->name), text);
    }
    if (w->key == SCAN_COUNT) {
        return kv_count(kv_str(w->name), kv_str(w->end));
    }
    request = kv_range(w->stage == 0 ? kv_str(w->name) : text, kv_str(w->end));
    request.limit = (uint32_t)w->extra;
    return request;
}

static enum work_step scan_result(struct workload_state *s, struct work *w,
                                  const struct kv_result *r)
{
    const size_t len = strlen(w->name);
    int64_t number;

    if (w->f == HISTORY_ADD) {
        s->written |= UINT64_C(1) << w->extra;
        return WORK_OK;
    }
    w->kind = HISTORY_LIST;
    if (w->key == SCAN_COUNT) {
        workload_push(w, r->number);
        return WORK_OK;
    }
    for (size_t i = 0; i < r->items_count; i++) {
        struct kv_view key = r->items[i].key;

        if (key.len <= len || memcmp(key.data, w->name, len) != 0 ||
            !workload_number(kv_mem((const char *)key.data + len, key.len - len),
                             &number)) {
            return WORK_BAD;
        }
        workload_push(w, number);
    }
    if (r->more && r->next.len > 0) {
        workload_text(w, r->next.data, r->next.len);
        return WORK_MORE;
    }
    return r->more ? WORK_BAD : WORK_OK;
}

static bool scan_last(struct workload_state *s, uint32_t at, struct work *w)
{
    if (at > SCAN_COUNT || s->written != UINT64_MAX) {
        return false;
    }
    read_make(w, at);
    return true;
}

const struct workload workload_scan = {
    .name = "scan",
    .what = "ranges and counts of a fixed key set while its values are rewritten",
    .history = HISTORY_SET,
    .checks = {WORKLOAD_CHECK_SCAN},
    .fs = {HISTORY_READ, HISTORY_ADD},
    .fs_count = 2,
    .next = scan_next,
    .request = scan_request,
    .result = scan_result,
    .last = scan_last,
};
