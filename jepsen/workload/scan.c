/* jepsen/workload/scan.c - the workload scan: ranges and counts over a fixed key set
 * whose values are rewritten.
 *
 * The keys lie in all groups, and every scan must find each of them once, even while
 * their slots move. Most are written by single puts; their revisions in a put and in a
 * range's first page go into the history, which reveals inverted reads. The last keys
 * have two names each, and a transaction renames them. Rows, and the relay:
 * jepsen/checker/scan.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "jepsen/checker/scan.h"
#include "jepsen/workload/workload.h"

enum {
    SCAN_PAGE_MIN = 8,
    SCAN_PAGE_MAX = 2 * SCAN_KEYS, /* About half of the ranges need only one page. */
    SCAN_FIRST_RENAMED = SCAN_KEYS - 8,
    RELAY_PLACES = 8,
    RELAY_STEPS = 4,           /* Of one operation. */
    RELAY_ELEMENT = SCAN_KEYS, /* The value of its rows. */
};

_Static_assert((int)SCAN_FIRST_RENAMED <= (int)WORKLOAD_MARKS_MAX, "a page has room");

#define SCAN_BEGIN  "scan/"
#define SCAN_END    "scan0" /* '0' follows '/'. */
#define RELAY_BEGIN "scan-relay/"
#define RELAY_END   "scan-relay0"

/* ---- writes ---- */

static bool is_renamed(int64_t key)
{
    return key >= SCAN_FIRST_RENAMED;
}

/* Gives the key its other name. The first transaction creates the key. */
static struct kv_request rename_request(struct work *w)
{
    struct work_txn *t = &w->txn;
    struct kv_view names[2];

    workload_name(w, w->end, SCAN_BEGIN "%02" PRId64 "+", w->extra);
    names[0] = kv_str(w->name);
    names[1] = kv_str(w->end);
    for (size_t i = 0; i < 2; i++) {
        t->ops[2 * i] = (struct kv_txn_op){.op = KV_OP_DEL, .key = names[1 - i]};
        t->ops[2 * i + 1] = (struct kv_txn_op){
            .op = KV_OP_PUT, .key = names[i], .value = kv_mem(w->text, w->text_len)};
    }
    t->compares[0] = (struct kv_compare){.what = KV_WHAT_EXISTS, .key = names[0]};
    t->txn = (struct kv_txn){.compares = t->compares,
                             .compares_count = 1,
                             .then = t->ops,
                             .then_count = 2,
                             .otherwise = t->ops + 2,
                             .otherwise_count = 2};
    return kv_transact(&t->txn);
}

/* Step w->extra of the relay: insert key 0, insert key 1, delete key 0, insert key 2,
 * and so on. The keys reuse a few places, each with its own {tag}. A guard counts the
 * changes of its place, so a step is applied once, even if it arrives twice or late.
 */
static struct kv_request relay_request(struct work *w)
{
    bool inserts = w->extra == 0 || w->extra % 2 == 1;
    int64_t key = inserts ? (w->extra + 1) / 2 : w->extra / 2 - 1;
    int64_t place = key % RELAY_PLACES, changes = key / RELAY_PLACES * 2 + !inserts;
    struct work_txn *t = &w->txn;
    char text[24];

    workload_name(w, w->name, RELAY_BEGIN "{r%" PRId64 "}", place);
    workload_name(w, w->end, "scan-guard/{r%" PRId64 "}", place);
    workload_expect(w, text, (size_t)snprintf(text, sizeof text, "%" PRId64, changes));
    workload_text(w, text,
                  (size_t)snprintf(text, sizeof text, "%" PRId64, changes + 1));
    t->compares[0] =
        (struct kv_compare){.what = changes == 0 ? KV_WHAT_EXISTS : KV_WHAT_VALUE,
                            .key = kv_str(w->end),
                            .value = kv_mem(w->expected, w->expected_len)};
    t->ops[0] = (struct kv_txn_op){
        .op = KV_OP_PUT, .key = kv_str(w->end), .value = kv_mem(w->text, w->text_len)};
    t->ops[1] = (struct kv_txn_op){.op = inserts ? KV_OP_PUT : KV_OP_DEL,
                                   .key = kv_str(w->name),
                                   .value = inserts ? t->ops[0].value : kv_nil()};
    t->txn = (struct kv_txn){
        .compares = t->compares, .compares_count = 1, .then = t->ops, .then_count = 2};
    return kv_transact(&t->txn);
}

static bool is_relay_write(const struct work *w)
{
    return w->f == HISTORY_ADD && !w->failed && w->ints[0] == RELAY_ELEMENT;
}

/* If the compare has failed, another request has applied the step. */
static enum work_step relay_result(struct workload_state *s, struct work *w)
{
    w->extra = s->relayed = KV_MAX(s->relayed, w->extra + 1);
    w->is_settled = true;
    return w->stage + 1 < RELAY_STEPS ? WORK_MORE : WORK_OK;
}

static void write_make(struct workload_state *s, struct work *w)
{
    bool is_complete = s->written == UINT64_MAX;
    uint32_t key = (uint32_t)prng_below(w->prng, SCAN_KEYS);
    char text[24];

    w->f = HISTORY_ADD;
    w->kind = HISTORY_INT;
    if (is_complete && prng_below(w->prng, 8) == 0) {
        w->extra = s->relayed;
        workload_push(w, RELAY_ELEMENT);
        return;
    }
    while (!is_complete && (s->written >> key & 1) != 0) {
        key = (key + 1) % SCAN_KEYS;
    }
    w->extra = key;
    workload_push(w, key);
    workload_name(w, w->name, SCAN_BEGIN "%02u", key);
    workload_text(w, text, (size_t)snprintf(text, sizeof text, "%" PRIu64, ++s->begun));
}

/* ---- reads ---- */

static void read_make(struct work *w, uint32_t kind)
{
    w->f = HISTORY_READ;
    w->key = kind;
    workload_name(w, w->name, "%s", kind == SCAN_RELAY ? RELAY_BEGIN : SCAN_BEGIN);
    workload_name(w, w->end, "%s", kind == SCAN_RELAY ? RELAY_END : SCAN_END);
    w->extra = (int64_t)prng_between(w->prng, SCAN_PAGE_MIN, SCAN_PAGE_MAX);
}

/* Returns false unless this is either name of a key. */
static bool key_parse(const struct work *w, struct kv_view key, int64_t *out_number)
{
    const char *text = key.data;
    size_t skip = strlen(w->name);

    if (key.len <= skip || memcmp(text, w->name, skip) != 0) {
        return false;
    }
    return workload_number(
        kv_mem(text + skip, key.len - skip - (text[key.len - 1] == '+')), out_number);
}

static enum work_step page_take(struct work *w, const struct kv_result *r)
{
    char name[WORKLOAD_KEY_BYTES];
    int64_t key = 0;

    for (size_t i = 0; i < r->items_count; i++) {
        if (!key_parse(w, r->items[i].key, &key)) {
            return WORK_BAD;
        }
        workload_push(w, key);
        if (w->stage == 0 && i < SCAN_FIRST_RENAMED && !is_renamed(key)) {
            workload_mark(w, HISTORY_MARK_READ, (uint32_t)key, r->items[i].rev);
        }
    }
    if (!r->more || r->next.len == 0) {
        return r->more ? WORK_BAD : WORK_OK;
    }
    /* Pages are read at different times, so none may begin between a key's names. */
    if (is_renamed(key + 1)) {
        workload_name(w, name, SCAN_BEGIN "%02" PRId64, key + 1);
        workload_text(w, name, strlen(name));
    } else {
        workload_text(w, r->next.data, r->next.len);
    }
    return WORK_MORE;
}

/* ---- the workload ---- */

static void scan_next(struct workload_state *s, struct work *w)
{
    static const uint32_t kinds[] = {SCAN_RANGE, SCAN_RANGE, SCAN_COUNT, SCAN_RELAY};

    if (s->written == UINT64_MAX && workload_is_reader(s, w->worker)) {
        read_make(
            w, kinds[prng_below(w->prng, KV_ARRAY_COUNT(kinds) - (s->relayed == 0))]);
    } else {
        write_make(s, w);
    }
}

static struct kv_request scan_request(struct workload_state *s, struct work *w)
{
    struct kv_view text = kv_mem(w->text, w->text_len);
    struct kv_request request;

    (void)s;
    if (is_relay_write(w)) {
        return relay_request(w);
    }
    if (w->f == HISTORY_ADD && is_renamed(w->extra)) {
        return rename_request(w);
    }
    if (w->f == HISTORY_ADD) {
        return kv_put(kv_str(w->name), text);
    }
    if (w->key != SCAN_RANGE) {
        return kv_count(kv_str(w->name), kv_str(w->end));
    }
    request = kv_range(w->stage == 0 ? kv_str(w->name) : text, kv_str(w->end));
    request.limit = (uint32_t)w->extra;
    return request;
}

static enum work_step scan_result(struct workload_state *s, struct work *w,
                                  const struct kv_result *r)
{
    if (is_relay_write(w)) {
        return relay_result(s, w);
    }
    if (w->f == HISTORY_ADD) {
        s->written |= UINT64_C(1) << w->extra;
        if (!is_renamed(w->extra)) {
            workload_mark(w, HISTORY_MARK_WROTE, (uint32_t)w->extra, r->rev);
        }
        return WORK_OK;
    }
    w->kind = HISTORY_LIST;
    if (w->key == SCAN_RANGE) {
        return page_take(w, r);
    }
    workload_push(w, r->number);
    return WORK_OK;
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
    .what =
        "ranges and counts of a fixed key set while its keys are rewritten and renamed",
    .history = HISTORY_SET,
    .checks = {WORKLOAD_CHECK_SCAN, WORKLOAD_CHECK_VERSIONS},
    .fs = {HISTORY_READ, HISTORY_ADD},
    .fs_count = 2,
    .next = scan_next,
    .request = scan_request,
    .result = scan_result,
    .last = scan_last,
};
