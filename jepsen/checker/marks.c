/* jepsen/checker/marks.c - checks the versions of consistent watches; see marks.h. */
#include "jepsen/checker/marks.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/arena.h"

/* The id of the last transfer of each account; 0: none. */
struct clock {
    int64_t ids[MARKS_ACCOUNTS];
};

struct transfer {
    const int64_t *sides;
    bool has_failed;
    struct clock past; /* Includes the transfer itself. */
};

struct version {
    const int64_t *ids;
    const struct history_op *op;
    int64_t weight; /* The sum of the ids, which grows with each transfer. */
};

struct marks {
    const struct history *h;
    struct verdict *out;
    struct transfer *transfers; /* By id; entry 0 is the empty state. */
    int64_t transfers_count;
    struct version *versions;
    size_t versions_count;
    struct clock acked;
    struct clock acked_at_start[MARKS_FOLLOWERS_MAX];
    struct clock shown[MARKS_FOLLOWERS_MAX];
    uint32_t finals_count;
    bool has_progress;
};

static void blame(struct marks *m, const struct history_op *op, const char *kind,
                  const char *what, int64_t number)
{
    struct verdict_anomaly a = {
        .key = op->key, .ops = {op->index, op->mate}, .ops_count = 1};

    if (op->mate != HISTORY_NO_MATE) {
        a.ops_count++;
    }
    snprintf(a.kind, sizeof a.kind, "%s", kind);
    snprintf(a.text, sizeof a.text, "row %" PRIu64 ": %s %" PRId64, op->index, what,
             number);
    verdict_add(m->out, &a);
}

static void clock_raise(struct clock *c, const int64_t *ids)
{
    for (int i = 0; i < MARKS_ACCOUNTS; i++) {
        c->ids[i] = KV_MAX(c->ids[i], ids[i]);
    }
}

/* Returns a transfer that `needed` has and `ids` lacks, or 0. */
static int64_t missing_find(const int64_t *ids, const int64_t *needed)
{
    for (int i = 0; i < MARKS_ACCOUNTS; i++) {
        if (ids[i] < needed[i]) {
            return needed[i];
        }
    }
    return 0;
}

/* ---- transfers ---- */

/* Returns false if the row is malformed. */
static bool transfer_begin(struct marks *m, const struct history_op *op)
{
    const int64_t *ints = history_ints(m->h, &op->value);
    int64_t id = m->transfers_count + 1;
    struct transfer *t = &m->transfers[id];

    if (op->value.count != MARKS_TRANSFER_INTS || ints[0] != id) {
        return false;
    }
    t->sides = ints + 1;
    t->has_failed =
        op->mate != HISTORY_NO_MATE && m->h->ops[op->mate].type == HISTORY_FAIL;
    t->past = m->acked;
    for (size_t i = 0; i < 2; i++) {
        const int64_t *side = t->sides + i * MARKS_SIDE_INTS;

        if (side[0] < 0 || side[0] >= MARKS_ACCOUNTS || side[1] < 0 || side[1] >= id) {
            return false;
        }
        clock_raise(&t->past, m->transfers[side[1]].past.ids);
        t->past.ids[side[0]] = id;
    }
    m->transfers_count = id;
    return true;
}

/* Returns what a transfer that may have committed wrote to the account, or NULL. */
static const int64_t *balance_find(const struct marks *m, int64_t id, int64_t account)
{
    static const int64_t absent = 0;

    if (id <= 0 || id > m->transfers_count || m->transfers[id].has_failed) {
        return id == 0 ? &absent : NULL;
    }
    for (size_t i = 0; i < 2; i++) {
        const int64_t *side = m->transfers[id].sides + i * MARKS_SIDE_INTS;

        if (side[0] == account) {
            return &side[2];
        }
    }
    return NULL;
}

/* ---- versions ---- */

/* Returns false after an anomaly. */
static bool version_check(struct marks *m, const struct history_op *op,
                          const int64_t *balances)
{
    const int64_t *ids = balances + MARKS_ACCOUNTS;
    struct version version = {.ids = ids, .op = op};
    struct clock past = {{0}};
    uint64_t total = 0;
    int64_t missing;

    for (int i = 0; i < MARKS_ACCOUNTS; i++) {
        total += (uint64_t)balances[i];
    }
    if (total != 0) {
        blame(m, op, "wrong-total", "the balances of a version add up to",
              (int64_t)total);
        return false;
    }
    for (int i = 0; i < MARKS_ACCOUNTS; i++) {
        const int64_t *written = balance_find(m, ids[i], i);

        if (written == NULL) {
            blame(m, op, "phantom-transfer",
                  "a version shows a change that was not made, by transfer", ids[i]);
            return false;
        }
        if (*written != balances[i]) {
            blame(m, op, "wrong-balance",
                  "a version has another balance than was written by transfer", ids[i]);
            return false;
        }
        clock_raise(&past, m->transfers[ids[i]].past.ids);
        version.weight += ids[i];
    }
    /* A version must contain everything that precedes the transfers that it shows. */
    missing = missing_find(ids, past.ids);
    if (missing != 0) {
        blame(m, op, "missing-transfer",
              "a version has a part or a successor, but not all, of transfer", missing);
        return false;
    }
    m->versions[m->versions_count++] = version;
    return true;
}

static void covers_check(struct marks *m, const struct history_op *op,
                         const int64_t *ids, const int64_t *needed, const char *kind,
                         const char *what)
{
    int64_t missing = missing_find(ids, needed);

    if (missing != 0) {
        blame(m, op, kind, what, missing);
    }
}

/* Returns false if the row is malformed. */
static bool watch_end(struct marks *m, const struct history_op *op)
{
    const int64_t *ints = history_ints(m->h, &op->value);
    uint32_t count = op->value.count / MARKS_VERSION_INTS;
    struct clock *shown = &m->shown[op->key];
    bool is_final;

    if (op->value.count % MARKS_VERSION_INTS != 1) {
        return false;
    }
    is_final = (ints[0] & MARKS_FINAL) != 0;
    for (size_t i = 0; i < count; i++) {
        const int64_t *balances = ints + 1 + i * MARKS_VERSION_INTS;
        const int64_t *ids = balances + MARKS_ACCOUNTS;
        bool is_read = is_final && i == 0;

        if (!version_check(m, op, balances)) {
            return true;
        }
        if (is_read || (ints[0] & MARKS_NOW) != 0) {
            covers_check(m, op, ids, m->acked_at_start[op->key].ids, "stale-version",
                         "a version lacks the previously acknowledged transfer");
        }
        if (!is_read) {
            covers_check(m, op, ids, shown->ids, "went-back",
                         "a version lacks the previously shown transfer");
            if (!is_final && missing_find(shown->ids, ids) != 0) {
                m->has_progress = true;
            }
            memcpy(shown->ids, ids, sizeof shown->ids);
        }
    }
    /* The version can be ahead of the read only by a transfer without a response. */
    if (is_final && count > 0) {
        covers_check(m, op, shown->ids, ints + 1 + MARKS_ACCOUNTS, "final-differs",
                     "the final read has, and the last version lacks, transfer");
        m->finals_count++;
    }
    return true;
}

static int version_compare(const void *a, const void *b)
{
    const struct version *x = a, *y = b;

    if (x->weight != y->weight) {
        return x->weight > y->weight ? 1 : -1;
    }
    return (x->ids > y->ids) - (x->ids < y->ids);
}

/* Looks among the sorted versions up to `row_max` for two of which neither contains the
 * other. Returns false if there are none. */
static bool fork_find(const struct marks *m, uint64_t row_max, uint64_t out_rows[2])
{
    const struct version *last = NULL;

    for (const struct version *v = m->versions; v < m->versions + m->versions_count;
         v++) {
        if (v->op->index > row_max) {
            continue;
        }
        if (last != NULL && missing_find(v->ids, last->ids) != 0) {
            out_rows[0] = KV_MIN(last->op->index, v->op->index);
            out_rows[1] = KV_MAX(last->op->index, v->op->index);
            return true;
        }
        last = v;
    }
    return false;
}

/* The versions of all followers must lie on one timeline. Bisects for the first that
 * does not. */
static void order_check(struct marks *m)
{
    uint64_t rows[2], low = 0;

    qsort(m->versions, m->versions_count, sizeof *m->versions, version_compare);
    if (!fork_find(m, UINT64_MAX, rows)) {
        return;
    }
    while (low < rows[1]) {
        const uint64_t middle = low + (rows[1] - low) / 2;

        if (!fork_find(m, middle, rows)) {
            low = middle + 1;
        }
    }
    blame(m, &m->h->ops[rows[1]], "long-fork",
          "a version is neither older nor newer than one in row", (int64_t)rows[0]);
}

/* Returns false if the row is malformed. */
static bool row_check(struct marks *m, const struct history_op *op)
{
    if (op->f == HISTORY_WRITE && op->type == HISTORY_INVOKE) {
        return transfer_begin(m, op);
    }
    if (op->f == HISTORY_WRITE && op->type == HISTORY_OK) {
        int64_t id = history_ints(m->h, &m->h->ops[op->mate].value)[0];

        clock_raise(&m->acked, m->transfers[id].past.ids);
    }
    if (op->f != HISTORY_WATCH) {
        return true;
    }
    if (op->key >= MARKS_FOLLOWERS_MAX) {
        return false;
    }
    if (op->type == HISTORY_INVOKE) {
        m->acked_at_start[op->key] = m->acked;
    }
    if (op->type != HISTORY_OK) {
        return true;
    }
    return watch_end(m, op);
}

void marks_check(const struct history *h, struct verdict *out)
{
    struct marks m = {.h = h, .out = out};

    verdict_init(out, "marks");
    m.transfers = kv_mem_zalloc((h->count + 1) * sizeof *m.transfers);
    m.versions =
        kv_mem_zalloc((h->pool_count / MARKS_VERSION_INTS + 1) * sizeof *m.versions);
    if (m.transfers == NULL || m.versions == NULL) {
        verdict_doubt(out, "out of memory");
        goto done;
    }
    for (size_t i = 0; i < h->count; i++) {
        if (!row_check(&m, &h->ops[i])) {
            blame(&m, &h->ops[i], "malformed", "the row is invalid; its length is",
                  h->ops[i].value.count);
            goto done;
        }
    }
    order_check(&m);
    if (!m.has_progress) {
        verdict_doubt(out, "no follower saw a transfer before the final reads");
    }
    verdict_fact(out, "transfers", (double)m.transfers_count);
    verdict_fact(out, "versions", (double)m.versions_count);
    verdict_fact(out, "finals", m.finals_count);
done:
    kv_mem_free(m.transfers);
    kv_mem_free(m.versions);
}
