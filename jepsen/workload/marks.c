/* jepsen/workload/marks.c - a bank over all groups, and followers that copy it with
 * consistent watches.
 *
 * An account has two keys, which hold its balance and the id of its last transfer.
 * Balances can be negative and add up to 0. A balance of 0 is deleted, so transfers
 * also insert and delete keys. A transfer is computed from the latest state that any
 * writer knows, so its invocation describes it completely, even if its outcome is
 * unknown.
 *
 * A follower reads the bank in pages, and applies a watch from the first page's token.
 * It records its copy at each mark, and later resumes through another client. At the
 * end, each follower must reach the state of a snapshot range. One that has stopped at
 * a mark does not request another, so the changes alone must cause that mark.
 *
 * marks-ignored also records the copy after unmarked batches, and is therefore invalid.
 * Rows: jepsen/checker/marks.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "jepsen/checker/marks.h"
#include "jepsen/workload/workload.h"

enum {
    MARKS_AMOUNT_MAX = 5,
    MARKS_CLOSE_ODDS = 3,  /* One transfer in this many empties its first account. */
    MARKS_REREAD_ODDS = 4, /* One watch in this many begins with a new paged read. */
    MARKS_DRAWS = 6,
    MARKS_PAGE_MIN = 16,
    MARKS_FOLLOWERS_MIN = 4,
    MARKS_WATCH_MS_MIN = 100,
    MARKS_WATCH_MS_MAX = 2000,
    MARKS_FINAL_MS = 9000,
    MARKS_INTERVAL_MS = 100, /* Option mark_ms of every second follower. */
};

_Static_assert((int)WORKLOAD_WATCHERS <= (int)MARKS_FOLLOWERS_MAX, "each is checked");

#define MARKS_BEGIN "marks/"
#define MARKS_END   "marks0" /* '0' follows '/'. */

/* ---- keys, which are numbered like the integers of a version ---- */

static struct kv_view key_add(struct work *w, int64_t number)
{
    struct work_key *k = &w->txn.keys[w->txn.keys_count++];

    workload_name(w, k->name, MARKS_BEGIN "%02" PRId64, number);
    return kv_str(k->name);
}

/* Applies a put, or a deletion if `value` is nil. Returns false for foreign data. */
static bool copy_apply(const struct work *w, int64_t *copy, struct kv_view key,
                       struct kv_view value)
{
    size_t skip = strlen(w->prefix) + strlen(MARKS_BEGIN);
    int64_t at;

    if (key.len <= skip ||
        !workload_number(kv_mem((const char *)key.data + skip, key.len - skip), &at) ||
        at < 0 || at >= MARKS_VERSION_INTS) {
        return false;
    }
    copy[at] = 0;
    return value.data == NULL || workload_number(value, &copy[at]);
}

/* ---- transfers ---- */

static void known_raise(struct workload_state *s, int64_t account, int64_t id,
                        int64_t balance)
{
    if (id > s->bank[MARKS_ACCOUNTS + account]) {
        s->bank[MARKS_ACCOUNTS + account] = id;
        s->bank[account] = balance;
    }
}

static void side_push(const struct workload_state *s, struct work *w, uint64_t account,
                      int64_t amount)
{
    workload_push(w, (int64_t)account);
    workload_push(w, s->bank[MARKS_ACCOUNTS + account]);
    workload_push(w, s->bank[account] + amount);
}

/* Prefers an account that was not used recently, because conflicting transfers time out
 * on a slow machine and leave the followers little to see. */
static uint64_t account_choose(struct workload_state *s, struct work *w, uint64_t id)
{
    uint64_t best = 0;

    for (int i = 0; i < MARKS_DRAWS || s->tried[best] == id; i++) {
        uint64_t account = prng_below(w->prng, MARKS_ACCOUNTS);

        if (i == 0 || s->tried[account] < s->tried[best]) {
            best = account;
        }
    }
    s->tried[best] = id;
    return best;
}

static void transfer_make(struct workload_state *s, struct work *w)
{
    uint64_t id = ++s->begun;
    uint64_t from = account_choose(s, w, id);
    uint64_t to = account_choose(s, w, id);
    int64_t amount;

    if (s->bank[from] != 0 && prng_below(w->prng, MARKS_CLOSE_ODDS) == 0) {
        amount = s->bank[from];
    } else {
        amount = (int64_t)prng_between(w->prng, 1, MARKS_AMOUNT_MAX);
    }
    w->f = HISTORY_WRITE;
    w->kind = HISTORY_LIST;
    workload_push(w, (int64_t)id);
    side_push(s, w, from, -amount);
    side_push(s, w, to, amount);
}

/* Appends a number to w->text, whose WORKLOAD_ROOM suffices for a transfer. */
static struct kv_view number_add(struct work *w, int64_t number)
{
    char *text = w->text + w->text_len;
    size_t len = (size_t)snprintf(text, w->text_cap - w->text_len, "%" PRId64, number);

    w->text_len += len;
    return kv_mem(text, len);
}

/* After a failed comparison, the second request reads both accounts. */
static struct kv_request transfer_request(struct work *w)
{
    struct work_txn *t = &w->txn;

    if (w->stage > 0) {
        return workload_txn_read(w);
    }
    t->keys_count = 0;
    workload_text(w, NULL, 0);
    for (size_t i = 0; i < 2 && !w->failed; i++) {
        const int64_t *side = w->ints + 1 + i * MARKS_SIDE_INTS;
        struct kv_view balance = key_add(w, side[0]);
        struct kv_view id = key_add(w, MARKS_ACCOUNTS + side[0]);

        t->compares[i] =
            (struct kv_compare){.what = side[1] != 0 ? KV_WHAT_VALUE : KV_WHAT_EXISTS,
                                .key = id,
                                .value = number_add(w, side[1])};
        t->ops[2 * i] =
            (struct kv_txn_op){.op = KV_OP_DEL, .key = balance, .value = kv_nil()};
        if (side[2] != 0) {
            t->ops[2 * i].op = KV_OP_PUT;
            t->ops[2 * i].value = number_add(w, side[2]);
        }
        t->ops[2 * i + 1] = (struct kv_txn_op){
            .op = KV_OP_PUT, .key = id, .value = number_add(w, w->ints[0])};
    }
    t->txn = (struct kv_txn){
        .compares = t->compares, .compares_count = 2, .then = t->ops, .then_count = 4};
    return kv_transact(&t->txn);
}

static enum work_step transfer_result(struct workload_state *s, struct work *w,
                                      const struct kv_result *r)
{
    int64_t found[4] = {0};

    if (w->stage == 0 && !r->succeeded) {
        return WORK_MORE;
    }
    for (size_t i = 0; w->stage > 0 && i < KV_ARRAY_COUNT(found); i++) {
        if (i >= r->results_count ||
            (r->results[i].found && !workload_number(r->results[i].value, &found[i]))) {
            return WORK_BAD;
        }
    }
    for (size_t i = 0; i < 2; i++) {
        const int64_t *side = w->ints + 1 + i * MARKS_SIDE_INTS;

        if (w->stage == 0) {
            known_raise(s, side[0], w->ints[0], side[2]);
        } else {
            known_raise(s, side[0], found[2 * i + 1], found[2 * i]);
        }
    }
    return w->stage == 0 ? WORK_OK : WORK_FAIL;
}

/* ---- followers ---- */

static bool is_final(const struct work *w)
{
    return (w->extra & MARKS_FINAL) != 0;
}

static void follow_make(struct workload_state *s, struct work *w, uint32_t follower,
                        int64_t flags)
{
    const struct workload_follower *f = &s->followers[follower];

    w->f = HISTORY_WATCH;
    w->key = follower;
    w->kind = HISTORY_LIST;
    w->is_consistent = true;
    w->mark_now = !f->has_copy || !f->is_marked;
    w->mark_ms = follower % 2 * MARKS_INTERVAL_MS;
    w->extra = flags;
    if (w->mark_now) {
        w->extra |= MARKS_NOW;
    }
    w->reads_first = is_final(w) || !f->has_copy;
    workload_push(w, w->extra);
}

static struct kv_request follow_request(struct work *w)
{
    struct kv_request request;

    workload_name(w, w->name, MARKS_BEGIN);
    workload_name(w, w->end, MARKS_END);
    request = kv_range(w->text_len > 0 ? kv_mem(w->text, w->text_len) : kv_str(w->name),
                       kv_str(w->end));
    if (is_final(w) && w->stage == 0) {
        w->extension = (struct kv_extension){.snapshot = 1};
        return kv_extend(request, &w->extension, sizeof w->extension);
    }
    request.limit = (uint32_t)prng_between(w->prng, MARKS_PAGE_MIN, MARKS_VERSION_INTS);
    return request;
}

static bool pos_keep(struct workload_follower *f, struct kv_view pos)
{
    if (pos.len == 0 || pos.len > sizeof f->pos) {
        return false;
    }
    memcpy(f->pos, pos.data, pos.len);
    f->pos_len = pos.len;
    return true;
}

static void version_push(struct work *w, const int64_t *copy)
{
    for (int i = 0; i < MARKS_VERSION_INTS; i++) {
        workload_push(w, copy[i]);
    }
}

static enum work_step follow_result(struct workload_state *s, struct work *w,
                                    const struct kv_result *r)
{
    struct workload_follower *f = &s->followers[w->key];
    bool is_snapshot = is_final(w) && w->stage == 0;
    int64_t snapshot[MARKS_VERSION_INTS] = {0};

    if (!is_snapshot && w->text_len == 0) { /* The first page. */
        memset(f->copy, 0, sizeof f->copy);
        f->is_marked = f->was_marked = false;
        if (!pos_keep(f, w->session)) {
            return WORK_BAD;
        }
    }
    for (size_t i = 0; i < r->items_count; i++) {
        if (!copy_apply(w, is_snapshot ? snapshot : f->copy, r->items[i].key,
                        r->items[i].value)) {
            return WORK_BAD;
        }
    }
    if (is_snapshot) {
        version_push(w, snapshot);
    } else if (r->more) {
        workload_text(w, r->next.data, r->next.len);
    } else {
        f->has_copy = true;
    }
    w->reads_first = !f->has_copy;
    return WORK_MORE;
}

static struct kv_watch_options marks_watch(struct workload_state *s, struct work *w)
{
    const struct workload_follower *f = &s->followers[w->key];
    struct kv_watch_options o;

    kv_watch_options_init(&o);
    workload_name(w, w->name, MARKS_BEGIN);
    o.what = KV_WATCH_PREFIX;
    o.key = kv_str(w->name);
    o.pos = kv_mem(f->pos, f->pos_len);
    return o;
}

static bool has_reached_final_read(const struct workload_follower *f,
                                   const struct work *w)
{
    bool has_reached = is_final(w) && f->is_marked && !w->failed;

    for (int i = MARKS_ACCOUNTS; has_reached && i < MARKS_VERSION_INTS; i++) {
        has_reached = f->copy[i] >= w->ints[1 + i];
    }
    return has_reached;
}

static enum work_step marks_heard(struct workload_state *s, struct work *w,
                                  const struct kv_watch_batch *batch)
{
    struct workload_follower *f = &s->followers[w->key];

    if (batch == NULL || batch->error != 0) {
        f->has_copy = batch == NULL;
        f->is_busy = false;
        return is_final(w) ? WORK_FAIL : WORK_OK;
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        if (!copy_apply(w, f->copy, batch->events[i].key, batch->events[i].value)) {
            return WORK_BAD;
        }
    }
    if (!pos_keep(f, batch->pos)) {
        return WORK_BAD;
    }
    f->is_marked = batch->marked || (f->is_marked && batch->events_count == 0);
    if (batch->marked) {
        f->was_marked = true;
    }
    if (batch->marked || has_reached_final_read(f, w)) {
        version_push(w, f->copy);
    }
    return has_reached_final_read(f, w) ? WORK_OK : WORK_MORE;
}

/* Waits for one mark, so that neither the pages nor mark_now cause the anomaly. */
static enum work_step ignored_heard(struct workload_state *s, struct work *w,
                                    const struct kv_watch_batch *batch)
{
    const struct workload_follower *f = &s->followers[w->key];
    enum work_step step = marks_heard(s, w, batch);

    if (step == WORK_MORE && !f->is_marked && f->was_marked && w->ints_count > 1 &&
        !is_final(w)) {
        version_push(w, f->copy);
    }
    return step;
}

/* ---- the workload ---- */

static void marks_next(struct workload_state *s, struct work *w)
{
    uint32_t count = KV_MIN(KV_MAX(s->setup.nodes, (uint32_t)MARKS_FOLLOWERS_MIN),
                            (uint32_t)WORKLOAD_WATCHERS);
    uint32_t follower = (uint32_t)prng_below(w->prng, count);
    struct workload_follower *f = &s->followers[follower];

    /* A read that fails ends its operation without a call to the workload. */
    for (uint32_t i = 0; i < count; i++) {
        if (s->followers[i].worker == w->worker) {
            s->followers[i].is_busy = false;
        }
    }
    if (f->is_busy || !workload_is_reader(s, w->worker)) {
        transfer_make(s, w);
        return;
    }
    f->is_busy = true;
    f->worker = w->worker;
    if (prng_below(w->prng, MARKS_REREAD_ODDS) == 0) {
        f->has_copy = false;
    }
    follow_make(s, w, follower, 0);
    w->watch_ms =
        (uint32_t)prng_between(w->prng, MARKS_WATCH_MS_MIN, MARKS_WATCH_MS_MAX);
}

static struct kv_request marks_request(struct workload_state *s, struct work *w)
{
    (void)s;
    if (w->f == HISTORY_WRITE) {
        return transfer_request(w);
    }
    return follow_request(w);
}

static enum work_step marks_result(struct workload_state *s, struct work *w,
                                   const struct kv_result *r)
{
    if (w->f == HISTORY_WRITE) {
        return transfer_result(s, w, r);
    }
    return follow_result(s, w, r);
}

/* One follower through each node. */
static bool marks_last(struct workload_state *s, uint32_t at, struct work *w)
{
    uint32_t node = workload_node(&s->setup, w->worker);

    if (at > 0 || node > WORKLOAD_WATCHERS) {
        return false;
    }
    follow_make(s, w, node - 1, MARKS_FINAL);
    w->watch_ms = MARKS_FINAL_MS;
    return true;
}

#define MARKS_WORKLOAD                                                      \
    .history = HISTORY_WATCHES, .checks = {WORKLOAD_CHECK_MARKS},           \
    .fs = {HISTORY_WRITE, HISTORY_WATCH}, .fs_count = 2, .knows_all = true, \
    .spans_groups = true, .next = marks_next, .request = marks_request,     \
    .watch = marks_watch, .result = marks_result, .last = marks_last

const struct workload workload_marks = {
    .name = "marks",
    .what = "followers copy a bank with consistent watches; each mark must be exact",
    .heard = marks_heard,
    MARKS_WORKLOAD,
};

const struct workload workload_marks_ignored = {
    .name = "marks-ignored",
    .what = "marks with a version after every batch; expected to be invalid",
    .heard = ignored_heard,
    MARKS_WORKLOAD,
};
