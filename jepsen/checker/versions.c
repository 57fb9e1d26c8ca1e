/* jepsen/checker/versions.c - collects and orders the versions of keys. */
#include "jepsen/checker/versions.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/err.h"
#include "jepsen/checker/keys.h"
#include "jepsen/checker/words.h"

/* ---- looking up ---- */

const struct versions_key *versions_key(const struct versions *all, int64_t key)
{
    const uint64_t at = pairs_find(&all->by_key, (uint64_t)key, 0);

    KV_ASSERT(at != PAIRS_NONE);
    return &all->keys[at];
}

static bool is_absence(const struct history_step *s)
{
    return s->value == HISTORY_NIL_INT || s->kind == STEP_EXPIRE;
}

struct version *versions_find(const struct versions *all, const struct history_step *s)
{
    const uint64_t at =
        is_absence(s)
            ? pairs_find(&all->by_rev, (uint64_t)s->key, (uint64_t)s->rev)
            : pairs_find(&all->by_value, (uint64_t)s->key, (uint64_t)s->value);

    return at == PAIRS_NONE ? NULL : &all->all[at];
}

const struct version *versions_find_delete(const struct versions *all,
                                           const struct history_step *s,
                                           const struct history_op *call)
{
    return &all->all[pairs_find(&all->by_deleter, (uint64_t)s->key, call->index)];
}

struct version *versions_at(const struct versions *all, uint32_t place)
{
    return &all->all[all->order[place]];
}

uint32_t versions_superseded_row(const struct versions *all,
                                 const struct version *version)
{
    return version->newer == VERSIONS_NONE ? CYCLES_NO_ROW
                                           : versions_at(all, version->newer)->seen_row;
}

uint32_t versions_current_place(const struct versions *all,
                                const struct versions_key *key, uint32_t row)
{
    uint32_t low = key->begin, high = key->end - 1;

    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;

        if (versions_superseded_row(all, versions_at(all, middle)) < row) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

bool versions_may_expire(const struct versions *all, const struct version *version,
                         int64_t time_ns)
{
    /* A tenth allows for the rounding and the rate of the leader's clock. */
    return version->ttl_ms != 0 && time_ns - all->h->ops[version->writer].time_ns >=
                                       (int64_t)version->ttl_ms * NS_PER_MS / 10 * 9;
}

void versions_blame(const struct versions *all, const char *kind, const char *name,
                    int64_t key, uint32_t row, uint32_t other_row, const char *format,
                    ...)
{
    const struct history_op *op = &all->h->ops[row];
    struct verdict_anomaly a = {.key = (uint32_t)key};
    va_list args;

    snprintf(a.kind, sizeof a.kind, "%s", kind);
    snprintf(a.name, sizeof a.name, "%s %" PRId64, name, key);
    va_start(args, format);
    vsnprintf(a.text, sizeof a.text, format, args);
    va_end(args);
    a.node = op->type == HISTORY_INVOKE ? op->node : all->h->ops[op->mate].node;
    verdict_anomaly_show(&a, op);
    if (other_row != CYCLES_NO_ROW) {
        verdict_anomaly_show(&a, &all->h->ops[other_row]);
    }
    verdict_add(all->v, &a);
}

/* ---- what was requested ---- */

/* Returns NULL without memory. Other versions may move. */
static struct version *version_add(struct versions *all, int64_t key, int64_t value,
                                   uint32_t writer)
{
    const struct version version = {.value = value,
                                    .key = (uint32_t)key,
                                    .writer = writer,
                                    .seen_row = CYCLES_NO_ROW,
                                    .place = VERSIONS_NONE,
                                    .newer = VERSIONS_NONE};

    buf_append(&all->all_buf, &version, sizeof version);
    if (all->all_buf.error != 0) {
        return NULL;
    }
    all->all = (struct version *)all->all_buf.data;
    return &all->all[all->count++];
}

/* Returns a key, which is added if it is new, or NULL without memory. */
static struct versions_key *key_note(struct versions *all, int64_t key, uint32_t row)
{
    const uint64_t *at = pairs_at(&all->by_key, (uint64_t)key, 0, all->keys_count);
    const struct versions_key fresh = {.key = (uint32_t)key,
                                       .initial = all->count,
                                       .first_row = row,
                                       .last_write = all->count,
                                       .unknown_put_row = CYCLES_NO_ROW,
                                       .unknown_absence_row = CYCLES_NO_ROW};

    if (at == NULL || *at < all->keys_count) {
        return at == NULL ? NULL : &all->keys[*at];
    }
    buf_append(&all->keys_buf, &fresh, sizeof fresh);
    if (all->keys_buf.error != 0 ||
        version_add(all, key, HISTORY_NIL_INT, CYCLES_NO_ROW) == NULL) {
        return NULL;
    }
    all->keys = (struct versions_key *)all->keys_buf.data;
    return &all->keys[all->keys_count++];
}

static int write_collect(struct versions *all, struct versions_key *key,
                         const struct history_op *call, const struct history_step *s)
{
    const uint32_t row = (uint32_t)call->index;

    if (all->all[key->last_write].writer == row) {
        all->all[key->last_write].is_intermediate = true;
    }
    if (s->value == HISTORY_NIL_INT && keys_end(all->h, call) != HISTORY_INFO) {
        return 0; /* Its reply shows what it did. */
    }
    if (s->value == HISTORY_NIL_INT) {
        key->unknown_deletes++;
        if (version_add(all, s->key, s->value, row) == NULL) {
            return KV_ENOMEM;
        }
        return pairs_put(&all->by_deleter, key->key, row, all->count - 1);
    }
    if (versions_find(all, s) != NULL) {
        verdict_doubt(all->v,
                      "row %u writes %" PRId64
                      " to key %u, as row %u did: values must be unique",
                      row, s->value, key->key, versions_find(all, s)->writer);
        return 0;
    }
    key->last_write = all->count;
    if (version_add(all, s->key, s->value, row) == NULL) {
        return KV_ENOMEM;
    }
    return pairs_put(&all->by_value, key->key, (uint64_t)s->value, key->last_write);
}

static int step_collect(struct versions *all, const struct history_op *op,
                        const struct history_step *s)
{
    const int64_t keys = s->kind == STEP_COUNT ? s->rev : 1;
    struct versions_key *key = NULL;

    if (s->kind == STEP_FENCE || s->kind == STEP_GRANT || s->kind == STEP_SCOPE ||
        s->kind == STEP_CURRENT) {
        return 0;
    }
    for (int64_t i = 0; i < keys; i++) {
        key = key_note(all, s->key + i, (uint32_t)op->index);
        if (key == NULL) {
            return KV_ENOMEM;
        }
    }
    if (op->type != HISTORY_INVOKE) {
        return 0;
    }
    if (s->kind == STEP_TTL && all->all[key->last_write].writer == op->index) {
        all->all[key->last_write].ttl_ms = (uint32_t)s->value;
    }
    if (s->kind == STEP_WRITE) {
        return write_collect(all, key, op, s);
    }
    return 0;
}

/* ---- what was seen ---- */

static int revision_note(struct versions *all, struct version *version, uint32_t row,
                         uint64_t rev)
{
    const struct history *h = all->h;
    const uint64_t *at;

    if (rev == 0 || rev == version->rev || version->is_blamed) {
        return 0;
    }
    all->has_revisions = true;
    if (version->rev != 0) {
        version->is_blamed = true;
        versions_blame(all, "applied-twice", "Write applied twice to key", version->key,
                       row, version->seen_row,
                       "%s reported %s at revision %" PRIu64
                       ", and %s at revision %" PRIu64
                       ", but only one request wrote it",
                       words_operation(h, &h->ops[version->seen_row]).text,
                       words_value(version->value).text, version->rev,
                       words_operation(h, &h->ops[row]).text, rev);
        return 0;
    }
    at = pairs_at(&all->by_rev, version->key, rev, (uint64_t)(version - all->all));
    if (at == NULL) {
        return KV_ENOMEM;
    }
    if (&all->all[*at] == version) {
        version->rev = rev;
        return 0;
    }
    version->is_blamed = true;
    versions_blame(all, "duplicate-revision", "Lost write of key", version->key, row,
                   all->all[*at].seen_row,
                   "%s reported %s at revision %" PRIu64
                   ", and %s reported %s at the same revision",
                   words_operation(h, &h->ops[all->all[*at].seen_row]).text,
                   words_value(all->all[*at].value).text, rev,
                   words_operation(h, &h->ops[row]).text,
                   words_value(version->value).text);
    return 0;
}

/* A value that is seen proves that its operation has committed. */
static void writer_judge(struct versions *all, struct version *version,
                         const struct history_op *end)
{
    const struct history_op *call = &all->h->ops[version->writer];

    if (keys_end(all->h, call) != HISTORY_FAIL) {
        all->has_committed[version->writer] = true;
    } else if (!version->is_blamed) {
        version->is_blamed = true;
        versions_blame(
            all, "G1a", "Failed write applied to key", version->key,
            (uint32_t)end->index, version->writer,
            "%s returned %s, although %s had reported that this write was not applied",
            words_operation(all->h, end).text, words_value(version->value).text,
            words_operation(all->h, call).text);
    }
}

static int step_observe(struct versions *all, const struct history_op *end,
                        const struct history_step *s)
{
    const bool is_event = s->kind == STEP_EVENT || s->kind == STEP_EXPIRE;
    const uint32_t row = (uint32_t)end->index;
    struct version *version;

    /* A read of an absent key names no version. */
    if ((!is_event && s->kind != STEP_WRITE && s->kind != STEP_READ) ||
        (is_absence(s) && (s->kind == STEP_READ || s->rev == 0))) {
        return 0;
    }
    version = versions_find(all, s);
    if (is_absence(s) && (version == NULL || version->value != HISTORY_NIL_INT)) {
        version = version_add(all, s->key, HISTORY_NIL_INT, CYCLES_NO_ROW);
        if (version == NULL) {
            return KV_ENOMEM;
        }
    }
    if (version == NULL) {
        versions_blame(all, "garbage-read", "Invented value of key", s->key, row,
                       CYCLES_NO_ROW, "%s returned %s, which no client wrote",
                       words_operation(all->h, end).text, words_value(s->value).text);
        return 0;
    }
    if (s->kind == STEP_WRITE && is_absence(s)) {
        version->writer = (uint32_t)end->mate;
    } else if (!is_absence(s)) {
        writer_judge(all, version, end);
    }
    all->has_events |= is_event;
    version->is_expiry |= s->kind == STEP_EXPIRE;
    version->is_observed |= version->writer != end->mate;
    version->seen_row = KV_MIN(version->seen_row, row);
    return revision_note(all, version, row, (uint64_t)s->rev);
}

/* Notes what may hide in the gaps, and checks that a request explains each deletion. */
static void gaps_note(struct versions *all)
{
    for (const struct version *x = all->all; x != all->all + all->count; x++) {
        struct versions_key *key = &all->keys[pairs_find(&all->by_key, x->key, 0)];

        if (x->writer != CYCLES_NO_ROW && x->rev == 0 &&
            keys_end(all->h, &all->h->ops[x->writer]) != HISTORY_FAIL) {
            if (x->value != HISTORY_NIL_INT) {
                key->unknown_put_row = KV_MIN(key->unknown_put_row, x->writer);
            }
            if (x->value == HISTORY_NIL_INT || x->ttl_ms != 0) {
                key->unknown_absence_row = KV_MIN(key->unknown_absence_row, x->writer);
            }
        }
        if (x->writer == CYCLES_NO_ROW && x->rev != 0 && !x->is_expiry &&
            --key->unknown_deletes < 0) {
            versions_blame(all, "phantom-delete", "Unexplained deletion of key", x->key,
                           x->seen_row, CYCLES_NO_ROW,
                           "%s reported a deletion at revision %" PRIu64
                           ", but every request to delete the key had failed or "
                           "was applied at another revision",
                           words_operation(all->h, &all->h->ops[x->seen_row]).text,
                           x->rev);
        }
    }
}

/* ---- the order ---- */

static int version_compare(const void *a, const void *b, void *versions)
{
    const struct version *x = (const struct version *)versions + *(const uint32_t *)a;
    const struct version *y = (const struct version *)versions + *(const uint32_t *)b;

    if (x->key != y->key) {
        return x->key < y->key ? -1 : 1;
    }
    return x->rev < y->rev ? -1 : x->rev > y->rev;
}

static int order_make(struct versions *all)
{
    uint32_t count = 0;

    all->order = kv_mem_zalloc(((size_t)all->count + 1) * sizeof *all->order);
    if (all->order == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < all->count; i++) {
        if (all->all[i].rev != 0 || versions_key(all, all->all[i].key)->initial == i) {
            all->order[count++] = i;
        }
    }
    qsort_r(all->order, count, sizeof *all->order, version_compare, all->all);
    for (uint32_t place = count; place-- > 0;) {
        struct version *version = versions_at(all, place);
        struct versions_key *key =
            &all->keys[pairs_find(&all->by_key, version->key, 0)];

        version->place = key->begin = place;
        if (key->end == 0) {
            key->end = place + 1;
        } else {
            const struct version *next = versions_at(all, place + 1);

            version->newer = next->seen_row <= versions_superseded_row(all, next)
                                 ? place + 1
                                 : next->newer;
        }
    }
    return 0;
}

/* ---- life ---- */

typedef int step_visitor(struct versions *all, const struct history_op *op,
                         const struct history_step *s);

/* Visits the steps of all replies, and if asked those of the invocations. */
static int steps_visit(struct versions *all, bool has_invocations, step_visitor *visit)
{
    int rc = 0;

    for (size_t i = 0; i < all->h->count && rc == 0; i++) {
        const struct history_op *op = &all->h->ops[i];
        const struct history_steps steps = history_steps(all->h, op);

        if (op->type == HISTORY_OK) {
            all->has_committed[op->mate] = true;
        }
        if (!history_is_reply(op) && !(has_invocations && op->type == HISTORY_INVOKE)) {
            continue;
        }
        for (const struct history_step *s = steps.begin; s != steps.end && rc == 0;
             s++) {
            rc = visit(all, op, s);
        }
    }
    return rc;
}

int versions_open(struct versions *all, const struct history *h, struct verdict *v)
{
    int rc;

    *all = (struct versions){.h = h, .v = v};
    buf_init(&all->all_buf, (size_t)CYCLES_ROWS_MAX * sizeof *all->all);
    buf_init(&all->keys_buf, (size_t)CYCLES_ROWS_MAX * sizeof *all->keys);
    pairs_init(&all->by_key);
    pairs_init(&all->by_value);
    pairs_init(&all->by_rev);
    pairs_init(&all->by_deleter);
    all->has_committed = kv_mem_zalloc(h->count + 1);
    if (all->has_committed == NULL || h->count >= CYCLES_ROWS_MAX) {
        return KV_ENOMEM;
    }
    rc = steps_visit(all, true, step_collect);
    if (rc == 0 && v->valid == VERDICT_VALID) {
        rc = steps_visit(all, false, step_observe);
    }
    if (rc != 0) {
        return rc;
    }
    gaps_note(all);
    return order_make(all);
}

void versions_close(struct versions *all)
{
    buf_close(&all->all_buf);
    buf_close(&all->keys_buf);
    pairs_close(&all->by_key);
    pairs_close(&all->by_value);
    pairs_close(&all->by_rev);
    pairs_close(&all->by_deleter);
    kv_mem_free(all->order);
    kv_mem_free(all->has_committed);
}
