/* jepsen/workload/mixed_watch.c - the watchers of the mixed workload; see mixed.h.
 *
 * A watcher listens for a moment through some node, and later resumes from its
 * position, mostly through another one. A third of them stay away for thousands of
 * operations. Each covers all keys, a lane's set, a {tag} or one key, with or without a
 * filter and previous values. */
#include "jepsen/workload/mixed.h"

#include "rpc/token.h"

enum {
    WATCH_MS_MIN = 200,
    WATCH_MS_MAX = 1500,
    WATCH_LAST_MS = 9000,   /* A node reports its progress every 5 s. */
    WATCH_REST_MAX = 100,   /* Operations between two of a watcher's, */
    WATCH_AWAY_MAX = 3000,  /* and of one that stays away for long. */
    WATCH_REFUSED_MAX = 10, /* Then it begins anew. */
    KEY_DIGITS = 8,
};

#define ALL_KEYS UINT32_MAX

/* ---- operations ---- */

/* Gives a watcher keys that are in use. */
static void watcher_aim(const struct workload_state *s, uint32_t number,
                        struct workload_watcher *watcher)
{
    static const uint32_t widths[] = {ALL_KEYS, ALL_KEYS, MIXED_KEYS, HISTORY_TAG_KEYS,
                                      1};
    const uint32_t width = widths[number % KV_ARRAY_COUNT(widths)];
    const uint32_t set = s->lanes[number % s->setup.keys].key;

    if (width == ALL_KEYS) {
        watcher->end = ALL_KEYS;
    } else if (watcher->end == 0 || watcher->first / MIXED_KEYS != set) {
        watcher->first = set * MIXED_KEYS + number * width % MIXED_KEYS;
        watcher->end = watcher->first + width;
        watcher->pos_len = 0;
    }
}

static enum kv_watch_only filter_of(uint32_t number)
{
    return number == 9 ? KV_WATCH_PUTS : number == 10 ? KV_WATCH_DELETES : KV_WATCH_ALL;
}

static bool has_prev(uint32_t number)
{
    return number % 2 == 0;
}

static void watch_make(struct workload_state *s, struct work *w, uint32_t number,
                       uint32_t ms)
{
    static const uint64_t flags[] = {
        [KV_WATCH_PUTS] = SCOPE_ONLY_PUTS, [KV_WATCH_DELETES] = SCOPE_ONLY_DELETES};
    struct workload_watcher *watcher = &s->watchers[number];

    w->f = HISTORY_WATCH;
    w->key = number;
    w->watch_ms = ms;
    mixed_step(w, STEP_SCOPE, watcher->first, watcher->end,
               flags[filter_of(number)] | (watcher->pos_len > 0 ? SCOPE_RESUMES : 0));
    watcher->is_busy = true;
    watcher->is_last = w->reads_first;
}

bool mixed_watch_next(struct workload_state *s, struct work *w)
{
    for (uint32_t number = 0; number < s->preset->watchers; number++) {
        struct workload_watcher *watcher = &s->watchers[number];

        if (!watcher->is_busy && watcher->rest <= s->begun) {
            watcher_aim(s, number, watcher);
            watch_make(s, w, number,
                       (uint32_t)prng_between(w->prng, WATCH_MS_MIN, WATCH_MS_MAX));
            return true;
        }
    }
    return false;
}

bool mixed_watch_last(struct workload_state *s, uint32_t at, struct work *w)
{
    const uint32_t number =
        at * s->setup.nodes + workload_node(&s->setup, w->worker) - 1;

    if (number >= s->preset->watchers) {
        return false;
    }
    if (s->watchers[number].end == 0) {
        watcher_aim(s, number, &s->watchers[number]);
    }
    w->reads_first = true;
    watch_make(s, w, number, WATCH_LAST_MS);
    return true;
}

/* ---- requests ---- */

static void bounds_make(const struct workload_state *s, struct work *w)
{
    const struct workload_watcher *watcher = &s->watchers[w->key];

    if (watcher->end == ALL_KEYS) {
        workload_name(w, w->name, MIXED_PREFIX);
        workload_name(w, w->end, MIXED_PREFIX "~");
    } else {
        mixed_bounds(s, w, watcher->first, watcher->end, w->name, w->end);
    }
}

struct kv_request mixed_watch_request(struct workload_state *s, struct work *w)
{
    struct kv_request request;

    bounds_make(s, w);
    request = kv_range(kv_str(w->name), kv_str(w->end));
    request.limit = 1;
    return request;
}

enum work_step mixed_watch_result(struct workload_state *s, struct work *w,
                                  const struct kv_result *r)
{
    uint64_t *target = s->watchers[w->key].target;

    memset(target, 0, sizeof s->watchers->target);
    for (size_t i = 0; i < r->ats_count; i++) {
        if (r->ats[i].group >= KV_GROUPS_MAX) {
            return WORK_BAD;
        }
        target[r->ats[i].group] = r->ats[i].rev;
    }
    w->reads_first = false;
    return WORK_MORE;
}

struct kv_watch_options mixed_watch_options(struct workload_state *s, struct work *w)
{
    struct workload_watcher *watcher = &s->watchers[w->key];
    const uint32_t width = watcher->end - watcher->first;
    struct kv_watch_options o;

    kv_watch_options_init(&o);
    bounds_make(s, w);
    o.what = width == 1            ? KV_WATCH_KEY
             : width == MIXED_KEYS ? KV_WATCH_RANGE
                                   : KV_WATCH_PREFIX;
    o.key =
        kv_mem(w->name, strlen(w->name) - (width == HISTORY_TAG_KEYS ? KEY_DIGITS : 0));
    o.end = o.what == KV_WATCH_RANGE ? kv_str(w->end) : kv_nil();
    o.only = filter_of(w->key);
    o.prev = has_prev(w->key);
    o.pos = kv_mem(watcher->pos, watcher->pos_len);
    w->ints_count = 0;
    workload_text(w, NULL,
                  0); /* From now on, the position that the operation has reached. */
    return o;
}

/* ---- events ---- */

/* Returns false for an event that makes no sense. */
static bool event_take(const struct workload_state *s, struct work *w,
                       const struct kv_event *e)
{
    int64_t key, value = HISTORY_NIL_INT, prev = HISTORY_NIL_INT;
    char name[WORKLOAD_KEY_BYTES];

    if (e->key.len < KEY_DIGITS ||
        !workload_number(
            kv_mem((const char *)e->key.data + e->key.len - KEY_DIGITS, KEY_DIGITS),
            &key) ||
        (e->type == KV_EVENT_PUT && !workload_number(e->value, &value)) ||
        (e->prev.data != NULL && !workload_number(e->prev, &prev))) {
        return false;
    }
    if (e->type == KV_EVENT_EXPIRE) {
        mixed_step(w, STEP_EXPIRE, key, w->elapsed_ms, e->rev);
    } else {
        mixed_step(w, STEP_EVENT, key, value, e->rev);
    }
    if (has_prev(w->key)) {
        mixed_step(w, STEP_PREV, key, prev, 0);
    }
    mixed_name(s, w, (uint32_t)key, name);
    return e->rev != 0 &&
           kv_bytes_equal(kv_bytes_str(name), kv_bytes(e->key.data, e->key.len));
}

static bool is_not_behind(const void *next, struct token_at at)
{
    const uint64_t rev = token_rev(*(const struct kv_bytes *)next, at.group);

    return rev == 0 || rev >= at.rev; /* After resharding, it may omit the group. */
}

/* Returns false for an invalid position, or one that goes back. */
static bool position_take(const struct workload_watcher *watcher, struct work *w,
                          struct kv_view pos)
{
    const struct kv_bytes next = kv_bytes(pos.data, pos.len);
    const struct kv_bytes last = w->text_len > 0
                                     ? kv_bytes(w->text, w->text_len)
                                     : kv_bytes(watcher->pos, watcher->pos_len);

    if (pos.len > sizeof watcher->pos || !token_is_valid(next, 0) ||
        (last.len > 0 && !token_every(last, is_not_behind, &next))) {
        return false;
    }
    workload_text(w, pos.data, pos.len);
    return true;
}

static bool has_reached(const struct workload_watcher *watcher, struct kv_view pos)
{
    uint64_t revs[KV_GROUPS_MAX] = {0};

    (void)token_raise(kv_bytes(pos.data, pos.len), revs);
    for (uint32_t group = 0; group < KV_GROUPS_MAX; group++) {
        if (revs[group] < watcher->target[group]) {
            return false;
        }
    }
    return true;
}

/* Only an operation that succeeds keeps its events, and so its position. */
static enum work_step watch_end(struct workload_state *s, struct work *w,
                                enum work_step step, bool is_compacted)
{
    struct workload_watcher *watcher = &s->watchers[w->key];

    watcher->is_busy = false;
    watcher->rest =
        s->begun +
        prng_between(w->prng, 0, w->key % 3 == 2 ? WATCH_AWAY_MAX : WATCH_REST_MAX);
    if (step != WORK_OK) {
        return step;
    }
    if (w->text_len > 0) {
        memcpy(watcher->pos, w->text, w->text_len);
        watcher->pos_len = w->text_len;
    }
    watcher->refused = is_compacted ? watcher->refused + 1 : 0;
    if (watcher->refused == WATCH_REFUSED_MAX) {
        watcher->pos_len = watcher->refused = 0;
    }
    return WORK_OK;
}

enum work_step mixed_watch_heard(struct workload_state *s, struct work *w,
                                 const struct kv_watch_batch *batch)
{
    const struct workload_watcher *watcher = &s->watchers[w->key];

    if (batch != NULL && batch->error == KV_ERR_COMPACTED) {
        return watch_end(s, w, WORK_OK, true);
    }
    if (batch == NULL || batch->error != 0) {
        return watch_end(
            s, w, w->text_len > 0 && !watcher->is_last ? WORK_OK : WORK_FAIL, false);
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        if (!event_take(s, w, &batch->events[i])) {
            w->objection = "an event has a key or value that no client wrote";
            return watch_end(s, w, WORK_BAD, false);
        }
    }
    if (!position_take(watcher, w, batch->pos)) {
        w->objection = "its position is malformed, or before an earlier one";
        return watch_end(s, w, WORK_BAD, false);
    }
    if (watcher->is_last && has_reached(watcher, batch->pos)) {
        mixed_step(w, STEP_CURRENT, 0, HISTORY_NIL_INT, 0);
        return watch_end(s, w, WORK_OK, false);
    }
    return WORK_MORE;
}
