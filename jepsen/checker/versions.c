/* jepsen/checker/versions.c - finds dependency cycles from the revisions that
 * transactions report; see versions.h. */
#include "jepsen/checker/versions.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "jepsen/checker/cycles.h"
#include "common/base/arena.h"
#include "common/base/err.h"

#define NONE UINT32_MAX

/* One transaction's read or write of one version of a key. */
struct use {
    struct history_mark mark;
    uint32_t txn;
};

/* Graph node I is the I-th successful transaction. Node txns_count + I is the point in
 * time at which it completed. */
struct versions {
    const struct history *h;
    struct verdict *v;
    uint64_t *ends; /* The completion row of each successful transaction. */
    uint32_t txns_count;
    struct use *uses;
    size_t uses_count;
    uint64_t written;
    struct cycles graph;
    int rc; /* The first error. */
};

static void edge(struct versions *s, uint32_t from, uint32_t to, enum cycles_kind kind)
{
    if (s->rc == 0) {
        s->rc = cycles_edge(&s->graph, from, to, kind);
    }
}

/* Reports an anomaly that involves `count` transactions. The caller has set a->text. */
static void blame(struct versions *s, struct verdict_anomaly *a, const char *kind,
                  const uint32_t *txns, uint32_t count)
{
    snprintf(a->kind, sizeof a->kind, "%s", kind);
    a->key = VERDICT_NO_KEY;
    for (uint32_t i = 0; i < count && a->ops_count + 2 <= VERDICT_OPS_MAX; i++) {
        a->ops[a->ops_count++] = s->h->ops[s->ends[txns[i]]].mate;
        a->ops[a->ops_count++] = s->ends[txns[i]];
    }
    verdict_add(s->v, a);
}

static void collect(struct versions *s)
{
    for (size_t i = 0; i < s->h->count; i++) {
        const struct history_op *op = &s->h->ops[i];

        if (op->type != HISTORY_OK) {
            continue;
        }
        for (uint32_t j = 0; j < op->marks_count; j++) {
            struct history_mark m = history_mark_at(s->h, op, j);

            if (m.kind != HISTORY_MARK_AT) {
                s->uses[s->uses_count++] = (struct use){m, s->txns_count};
            }
        }
        s->ends[s->txns_count++] = i;
    }
}

/* ---- edges ---- */

/* Orders by key, then by revision, with a version's writer before its readers. */
static int use_order(const void *a, const void *b)
{
    const struct use *x = a;
    const struct use *y = b;

    if (x->mark.id != y->mark.id) {
        return x->mark.id < y->mark.id ? -1 : 1;
    }
    if (x->mark.rev != y->mark.rev) {
        return x->mark.rev < y->mark.rev ? -1 : 1;
    }
    if (x->mark.kind != y->mark.kind) {
        return x->mark.kind == HISTORY_MARK_WROTE ? -1 : 1;
    }
    return x->txn < y->txn ? -1 : x->txn > y->txn;
}

static void twice_report(struct versions *s, const struct use *one,
                         const struct use *two)
{
    struct verdict_anomaly a = {0};

    snprintf(a.text, sizeof a.text,
             "rows %" PRIu64 " and %" PRIu64 " both wrote revision %" PRIu64
             " of key %" PRIu32,
             s->ends[one->txn], s->ends[two->txn], two->mark.rev, two->mark.id);
    blame(s, &a, "duplicate-revision", (const uint32_t[]){one->txn, two->txn}, 2);
}

/* Adds the ww, wr and rw edges. A version whose writer got no response is skipped; the
 * edges to and from the known writers around it remain valid. */
static void version_edges(struct versions *s)
{
    const struct use *write = NULL; /* The latest write of the current key. */
    size_t reads = 0;               /* Index of the first read after that write. */

    qsort(s->uses, s->uses_count, sizeof *s->uses, use_order);
    for (size_t i = 0; i < s->uses_count; i++) {
        const struct use *u = &s->uses[i];

        if (i > 0 && u->mark.id != s->uses[i - 1].mark.id) {
            write = NULL;
            reads = i;
        }
        if (u->mark.kind == HISTORY_MARK_READ) {
            if (write != NULL) {
                edge(s, write->txn, u->txn, CYCLES_WR);
            }
            continue;
        }
        if (write != NULL && write->mark.rev == u->mark.rev) {
            twice_report(s, write, u);
        } else if (write != NULL) {
            edge(s, write->txn, u->txn, CYCLES_WW);
        }
        for (; reads < i; reads++) {
            edge(s, s->uses[reads].txn, u->txn, CYCLES_RW);
        }
        write = u;
        reads = i + 1;
        s->written++;
    }
}

/* Returns the last transaction that completed before `row`, or NONE. */
static uint32_t ended_before(const struct versions *s, uint64_t row)
{
    uint32_t low = 0;
    uint32_t high = s->txns_count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (s->ends[middle] < row) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low == 0 ? NONE : low - 1;
}

static void time_edges(struct versions *s)
{
    uint32_t moments = s->txns_count;

    for (uint32_t t = 0; t < s->txns_count; t++) {
        uint32_t before = ended_before(s, s->h->ops[s->ends[t]].mate);

        if (before != NONE) {
            edge(s, moments + before, t, CYCLES_REALTIME);
        }
        if (t > 0) {
            edge(s, moments + t - 1, moments + t, CYCLES_REALTIME);
        }
        edge(s, t, moments + t, CYCLES_REALTIME);
    }
}

/* ---- the check ---- */

static void cycle_report(void *ctx, const struct cycles_found *found)
{
    struct versions *s = ctx;
    struct verdict_anomaly a = {
        .text = "the transactions form a dependency cycle that is too large to show"};
    size_t len = 0;

    for (uint32_t i = 0; i < found->count && len < sizeof a.text; i++) {
        len += (size_t)snprintf(a.text + len, sizeof a.text - len,
                                "row %" PRIu64 " -%s-> ", s->ends[found->nodes[i]],
                                cycles_kind_name(found->kinds[i]));
    }
    if (found->count > 0 && len < sizeof a.text) {
        snprintf(a.text + len, sizeof a.text - len, "row %" PRIu64,
                 s->ends[found->nodes[0]]);
    }
    a.shown_row = found->row;
    blame(s, &a, found->name, found->nodes, found->count);
}

void versions_check(const struct history *h, struct verdict *out)
{
    struct versions s = {.h = h, .v = out};
    uint64_t components = 0;
    size_t marks = 0;

    verdict_init(out, "versions");
    for (size_t i = 0; i < h->count; i++) {
        marks += h->ops[i].marks_count;
    }
    s.ends = kv_mem_zalloc((h->count + 1) * sizeof *s.ends);
    s.uses = kv_mem_zalloc((marks + 1) * sizeof *s.uses);
    if (s.ends == NULL || s.uses == NULL || h->count >= NONE / 4) {
        s.rc = KV_ENOMEM;
    } else {
        collect(&s);
    }
    cycles_init(&s.graph, s.txns_count, s.txns_count);
    if (s.rc == 0) {
        version_edges(&s);
        time_edges(&s);
    }
    if (s.rc == 0) {
        s.rc = cycles_find(&s.graph, s.ends, cycle_report, &components, &s);
    }
    if (s.rc != 0) {
        verdict_doubt(out, "out of memory");
    } else if (s.uses_count == 0) {
        verdict_doubt(out, "no response reports the revisions of its keys");
    }
    verdict_fact(out, "txns", (double)s.txns_count);
    verdict_fact(out, "versions", (double)s.written);
    verdict_fact(out, "edges", (double)s.graph.count);
    verdict_fact(out, "components", (double)components);
    cycles_close(&s.graph);
    kv_mem_free(s.ends);
    kv_mem_free(s.uses);
}
