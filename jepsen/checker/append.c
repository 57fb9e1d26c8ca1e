/* jepsen/checker/append.c - are transactions over lists strictly serializable? */
#include "jepsen/checker/append.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "jepsen/checker/cycles.h"
#include "jepsen/checker/keys.h"
#include "jepsen/checker/pairs.h"
#include "common/base/arena.h"
#include "common/base/err.h"

#define NONE     UINT32_MAX
#define NONE_ROW HISTORY_NO_MATE

/* A transaction that succeeded or may have. */
struct txn {
    uint64_t call;      /* Row. */
    uint64_t end;       /* Row of the success; NONE_ROW: unknown. */
    bool has_committed; /* It was acknowledged, or one of its elements was read. */
};

/* An append that was asked for. */
struct element {
    uint32_t txn; /* NONE: it failed. */
    uint32_t key; /* Number of the key. */
    int64_t id;
    uint64_t call;
    uint32_t place;      /* In the key's order of versions; NONE: never seen. */
    uint32_t previous;   /* The transaction's append to the key before it; NONE. */
    uint32_t next_tail;  /* See list.tail. */
    bool is_last;        /* The transaction's last append to the key. */
    uint64_t seen_twice; /* Set once it was reported. */
};

/* A list. The fields after `txn` are of the transaction that is being looked at. */
struct list {
    uint32_t key;
    const int64_t *longest; /* Points into the history. */
    uint32_t count;         /* Of the longest read. */
    bool is_broken;         /* Its order cannot be relied on. */
    uint32_t *order;        /* [count] element numbers; NONE: invented. */
    uint32_t tail;     /* The first of the committed elements that no read saw; NONE. */
    uint64_t tail_end; /* The first row that acknowledges one of them. */

    uint64_t mark;       /* Call of the transaction that the rest is about. */
    uint32_t last;       /* Element of its last append so far; NONE. */
    uint32_t appends;    /* Since its last read. */
    const int64_t *read; /* Its last read. */
    uint32_t read_count;
    bool has_read;
    bool updates; /* It read, then appended: counted once. */
};

struct append {
    const struct history *h;
    struct verdict *v;
    struct arena arena;
    struct pairs numbers; /* (key, 0) -> list */
    struct list *lists;
    size_t lists_count, lists_cap;
    struct pairs by_id; /* (list, id) -> element */
    struct element *elements;
    size_t elements_count, elements_cap;
    struct txn *txns;
    uint32_t txns_count;
    struct pairs updates; /* (list, length read) -> txn that appended to it. */
    struct pairs readers; /* (list, place) -> call of the first read that had it. */
    struct cycles graph;
    int rc; /* First error; nothing goes on after it. */
};

static void blame(struct append *a, const char *kind, uint32_t key,
                  const uint64_t *rows, uint32_t count, const char *format, ...)
    KV_PRINTF(6, 7);

/* Reports the operations that were invoked at `rows`, up to a NONE_ROW. The completion
 * of the first shows the anomaly, unless one of the others fails later. */
static void blame(struct append *a, const char *kind, uint32_t key,
                  const uint64_t *rows, uint32_t count, const char *format, ...)
{
    struct verdict_anomaly anomaly = {.key = key, .shown_row = a->h->ops[rows[0]].mate};
    va_list args;

    for (uint32_t i = 0; i < count && rows[i] != NONE_ROW; i++) {
        verdict_anomaly_show(&anomaly, &a->h->ops[rows[i]]);
        if (keys_end(a->h, &a->h->ops[rows[i]]) == HISTORY_FAIL) {
            anomaly.shown_row = KV_MAX(anomaly.shown_row, a->h->ops[rows[i]].mate);
        }
    }
    va_start(args, format);
    vsnprintf(anomaly.text, sizeof anomaly.text, format, args);
    va_end(args);
    snprintf(anomaly.kind, sizeof anomaly.kind, "%s", kind);
    verdict_add(a->v, &anomaly);
}

/* ---- tables ---- */

static void *grown(struct append *a, void *array, size_t *cap, size_t bytes)
{
    size_t more = *cap == 0 ? 256 : *cap * 2;
    void *bigger = kv_mem_realloc(array, more * bytes);

    if (bigger == NULL) {
        a->rc = KV_ENOMEM;
        return array;
    }
    *cap = more;
    return bigger;
}

/* The list of a key, made where it is new. Only while transactions are collected may
 * lists move. NULL after an error. */
static struct list *list_of(struct append *a, uint32_t key)
{
    uint64_t *at = pairs_at(&a->numbers, key, 0, a->lists_count);

    if (at == NULL) {
        a->rc = KV_ENOMEM;
        return NULL;
    }
    if (*at < a->lists_count) {
        return &a->lists[*at];
    }
    if (a->lists_count == a->lists_cap) {
        a->lists = grown(a, a->lists, &a->lists_cap, sizeof *a->lists);
        if (a->rc != 0) {
            return NULL;
        }
    }
    a->lists[a->lists_count] =
        (struct list){.key = key, .tail = NONE, .tail_end = NONE_ROW, .mark = NONE_ROW};
    return &a->lists[a->lists_count++];
}

static uint32_t number_of(const struct append *a, const struct list *l)
{
    return (uint32_t)(l - a->lists);
}

/* The element with this id in the list; NULL: no client tried to append it. */
static struct element *element_of(struct append *a, const struct list *l, int64_t id)
{
    uint64_t at = pairs_find(&a->by_id, number_of(a, l), (uint64_t)id);

    return at == PAIRS_NONE ? NULL : &a->elements[at];
}

/* ---- what was asked for ---- */

static void append_collect(struct append *a, const struct history_op *call,
                           uint32_t txn, const struct history_micro *m)
{
    struct list *l = list_of(a, m->key);
    uint32_t previous = NONE;
    uint64_t *at;

    if (l != NULL && a->elements_count == a->elements_cap) {
        a->elements = grown(a, a->elements, &a->elements_cap, sizeof *a->elements);
    }
    if (l == NULL || a->rc != 0) {
        return;
    }
    at = pairs_at(&a->by_id, number_of(a, l), (uint64_t)m->element, a->elements_count);
    if (at == NULL) {
        a->rc = KV_ENOMEM;
        return;
    }
    if (*at < a->elements_count) {
        verdict_doubt(a->v,
                      "row %" PRIu64 " appends %" PRId64 " to list %" PRIu32
                      ", as row %" PRIu64 " did: elements must be unique",
                      call->index, m->element, m->key, a->elements[*at].call);
        return;
    }
    if (l->mark == call->index) {
        previous = l->last;
        a->elements[previous].is_last = false;
    }
    l->mark = call->index;
    l->last = (uint32_t)a->elements_count;
    a->elements[a->elements_count++] = (struct element){.txn = txn,
                                                        .key = number_of(a, l),
                                                        .id = m->element,
                                                        .call = call->index,
                                                        .place = NONE,
                                                        .previous = previous,
                                                        .is_last = true};
}

/* Returns the number of leading elements that a read shares with the longest one. */
static uint32_t shared_count(const struct list *l, const struct history_micro *m)
{
    uint32_t count = 0;

    while (count < KV_MIN(l->count, m->ids_count) &&
           m->ids[count] == l->longest[count]) {
        count++;
    }
    return count;
}

/* Returns the invocation of the first read that had the element at `place`. */
static uint64_t reader_of(const struct append *a, const struct list *l, uint32_t place)
{
    return pairs_find(&a->readers, number_of(a, l), place);
}

/* Takes in a read that succeeded. It becomes the longest if it extends that one. */
static void read_collect(struct append *a, uint64_t row, const struct history_micro *m)
{
    struct list *l = list_of(a, m->key);

    if (l == NULL || m->ids_count <= l->count || shared_count(l, m) < l->count) {
        return;
    }
    l->longest = m->ids;
    for (; l->count < m->ids_count && a->rc == 0; l->count++) {
        a->rc = pairs_put(&a->readers, number_of(a, l), l->count, row);
    }
}

/* Takes in the reads in the order of their completions. */
static void reads_collect(struct append *a)
{
    struct history_micro m;

    for (size_t i = 0; i < a->h->count; i++) {
        const struct history_op *end = &a->h->ops[i];
        uint32_t at = 0;

        if (end->f != HISTORY_TXN || end->type != HISTORY_OK) {
            continue;
        }
        while (a->rc == 0 && history_micro_next(a->h, &end->value, &at, &m)) {
            if (!m.is_append) {
                read_collect(a, end->mate, &m);
            }
        }
    }
}

static void collect(struct append *a)
{
    struct history_micro m;

    for (size_t i = 0; i < a->h->count && a->rc == 0; i++) {
        const struct history_op *call = &a->h->ops[i];
        enum history_type end;
        uint32_t txn = NONE;
        uint32_t at = 0;

        if (call->f != HISTORY_TXN || call->type != HISTORY_INVOKE) {
            continue;
        }
        end = keys_end(a->h, call);
        if (end != HISTORY_FAIL) {
            txn = a->txns_count++;
            a->txns[txn] =
                (struct txn){.call = i,
                             .end = end == HISTORY_OK ? call->mate : NONE_ROW,
                             .has_committed = end == HISTORY_OK};
        }
        while (a->rc == 0 && history_micro_next(a->h, &call->value, &at, &m)) {
            if (m.is_append) {
                append_collect(a, call, txn, &m);
            }
        }
    }
}

/* ---- the order of versions ---- */

static void seen_judge(struct append *a, struct list *l, uint64_t row, int64_t id,
                       const struct element *e)
{
    uint64_t rows[2] = {row, e == NULL ? NONE_ROW : e->call};

    if (e == NULL) {
        blame(a, "garbage-read", l->key, rows, 1,
              "row %" PRIu64 " read element %" PRId64 " of list %" PRIu32 ", "
              "which was never appended",
              a->h->ops[row].mate, id, l->key);
    } else if (e->txn == NONE) {
        blame(a, "G1a", l->key, rows, 2,
              "row %" PRIu64 " read element %" PRId64 " of list %" PRIu32 ", "
              "whose append failed",
              a->h->ops[row].mate, id, l->key);
    }
}

static void order_make(struct append *a, struct list *l)
{
    const struct element *before = NULL;

    l->order = arena_alloc(&a->arena, (l->count + 1) * sizeof *l->order);
    if (l->order == NULL) {
        a->rc = KV_ENOMEM;
        return;
    }
    for (uint32_t i = 0; i < l->count; i++) {
        struct element *e = element_of(a, l, l->longest[i]);
        const uint64_t reader = reader_of(a, l, i);

        seen_judge(a, l, reader, l->longest[i], e);
        l->order[i] = e == NULL ? NONE : (uint32_t)(e - a->elements);
        if (e == NULL) {
            l->is_broken = true;
            continue;
        }
        if (e->place != NONE) {
            l->is_broken = true;
            blame(a, "duplicate-elements", l->key, (uint64_t[]){reader, e->call}, 2,
                  "row %" PRIu64 " read element %" PRId64 " of list %" PRIu32 " twice",
                  a->h->ops[reader].mate, l->longest[i], l->key);
            continue;
        }
        e->place = i;
        if (e->txn != NONE) {
            a->txns[e->txn].has_committed = true;
        }
        if (e->previous != NONE && a->elements[e->previous].place == NONE) {
            l->is_broken = true;
            blame(a, "own-order", l->key, (uint64_t[]){reader, e->call}, 2,
                  "row %" PRIu64 " read element %" PRId64 " of list %" PRIu32
                  " without the one that the same transaction appended before it",
                  a->h->ops[reader].mate, l->longest[i], l->key);
        }
        if (before != NULL && before->txn == NONE && e->txn != NONE &&
            a->txns[e->txn].end != NONE_ROW) {
            blame(a, "dirty-update", l->key,
                  (uint64_t[]){reader, before->call, e->call}, 3,
                  "an append to list %" PRIu32 " succeeded on top of one that failed: "
                  "rows %" PRIu64 " and %" PRIu64,
                  l->key, e->call, before->call);
        }
        before = e;
    }
}

/* A read that is no beginning of the longest one: what else is wrong with it? */
static void other_order(struct append *a, struct list *l, uint64_t row,
                        const struct history_micro *m)
{
    const uint64_t earlier = reader_of(a, l, shared_count(l, m));

    l->is_broken = true;
    blame(a, "incompatible-order", l->key, (uint64_t[]){row, earlier}, 2,
          "list %" PRIu32 ": neither of the values that rows %" PRIu64 " and %" PRIu64
          " read is a prefix of the other",
          l->key, a->h->ops[earlier].mate, a->h->ops[row].mate);
    for (uint32_t i = 0; i < m->ids_count; i++) {
        struct element *e = element_of(a, l, m->ids[i]);

        seen_judge(a, l, row, m->ids[i], e);
        if (e == NULL) {
            continue;
        }
        if (e->seen_twice == row + 1) {
            blame(a, "duplicate-elements", l->key, (uint64_t[]){row, e->call}, 2,
                  "row %" PRIu64 " read element %" PRId64 " of list %" PRIu32 " twice",
                  a->h->ops[row].mate, m->ids[i], l->key);
        }
        e->seen_twice = row + 1;
    }
}

/* Committed appends that no read saw follow the longest read. One that began after
 * another of them had completed needs no edge: real time already orders it. */
static void tails_make(struct append *a)
{
    for (size_t i = 0; i < a->elements_count; i++) {
        struct element *e = &a->elements[i];
        struct list *l = &a->lists[e->key];

        if (e->place != NONE || e->txn == NONE || !a->txns[e->txn].has_committed) {
            continue;
        }
        if (e->call < l->tail_end || history_is_implied(&a->h->ops[e->call])) {
            e->next_tail = l->tail;
            l->tail = (uint32_t)i;
            l->tail_end = KV_MIN(l->tail_end, a->txns[e->txn].end);
        }
    }
}

/* ---- within one transaction ---- */

/* A read after the transaction's own reads and appends must fit them. */
static bool fits_own(struct append *a, const struct list *l,
                     const struct history_micro *m)
{
    uint32_t own = l->appends;
    uint32_t expected = l->last;

    if (m->ids_count < own ||
        (l->has_read &&
         (m->ids_count != l->read_count + own ||
          (l->read_count > 0 &&
           memcmp(m->ids, l->read, l->read_count * sizeof *m->ids) != 0)))) {
        return false;
    }
    for (uint32_t i = 1; i <= own; i++) {
        const struct element *e = element_of(a, l, m->ids[m->ids_count - i]);

        if (e == NULL || e - a->elements != expected) {
            return false;
        }
        expected = e->previous;
    }
    return true;
}

static uint32_t node_of(const struct append *a, uint32_t txn)
{
    return txn == NONE ? CYCLES_NO_ROW : (uint32_t)a->txns[txn].call;
}

/* Adds an edge from `txn`, which read or appended `before`, to the append of `next`. */
static void edge_add(struct append *a, enum cycles_kind kind, uint32_t txn,
                     int64_t before, const struct element *next)
{
    cycles_edge(&a->graph, (struct cycles_edge){.from = node_of(a, txn),
                                                .to = node_of(a, next->txn),
                                                .key = a->lists[next->key].key,
                                                .kind = (uint8_t)kind,
                                                .is_unseen = next->place == NONE,
                                                .before = before,
                                                .after = next->id});
}

/* Adds edges to the appends that follow the first `count` elements of the list. */
static void followers_link(struct append *a, const struct list *l, uint32_t count,
                           enum cycles_kind kind, uint32_t txn)
{
    const int64_t before = count > 0 ? l->longest[count - 1] : HISTORY_NIL_INT;

    if (count < l->count) {
        edge_add(a, kind, txn, before, &a->elements[l->order[count]]);
        return;
    }
    for (uint32_t i = l->tail; i != NONE; i = a->elements[i].next_tail) {
        edge_add(a, kind, txn, before, &a->elements[i]);
    }
}

/* The first read of a list in a transaction saw the version with `count` elements. */
static void version_read(struct append *a, struct list *l, uint32_t txn, uint32_t count)
{
    if (l->is_broken) {
        return;
    }
    if (count > 0) {
        const struct element *e = &a->elements[l->order[count - 1]];

        if (e->txn != NONE && e->txn != txn && !e->is_last) {
            blame(a, "G1b", l->key, (uint64_t[]){a->txns[txn].call, e->call}, 2,
                  "row %" PRIu64 " read an intermediate state of list %" PRIu32 " "
                  "from the transaction of row %" PRIu64,
                  a->txns[txn].end, l->key, e->call);
        }
        cycles_edge(&a->graph, (struct cycles_edge){.from = node_of(a, e->txn),
                                                    .to = node_of(a, txn),
                                                    .key = l->key,
                                                    .kind = CYCLES_WR,
                                                    .before = e->id});
    }
    followers_link(a, l, count, CYCLES_RW, txn);
}

static void txn_read(struct append *a, struct list *l, uint32_t txn,
                     const struct history_micro *m)
{
    uint64_t row = a->txns[txn].call;
    bool is_beginning = shared_count(l, m) == m->ids_count;

    if (!is_beginning) {
        other_order(a, l, row, m);
    }
    if (!fits_own(a, l, m)) {
        blame(a, "internal", l->key, &row, 1,
              "row %" PRIu64 " read a value of list %" PRIu32 " that contradicts "
              "its own earlier reads and appends",
              a->txns[txn].end, l->key);
    } else if (!l->has_read && is_beginning) {
        version_read(a, l, txn, m->ids_count - l->appends);
    }
    l->has_read = true;
    l->read = m->ids;
    l->read_count = m->ids_count;
    l->appends = 0;
}

static void txn_append(struct append *a, struct list *l, uint32_t txn,
                       const struct history_micro *m)
{
    const struct element *e = element_of(a, l, m->element);
    uint64_t *at;

    if (e != NULL && e->place != NONE && l->has_read && e->place < l->read_count &&
        !l->is_broken) {
        blame(a, "future-read", l->key, &a->txns[txn].call, 1,
              "row %" PRIu64 " read from list %" PRIu32 " the element "
              "%" PRId64 ", which it appended only later",
              a->txns[txn].end, l->key, m->element);
    }
    l->appends++;
    l->last = e == NULL ? NONE : (uint32_t)(e - a->elements);
    if (!l->has_read || l->updates) {
        return;
    }
    l->updates = true;
    at = pairs_at(&a->updates, number_of(a, l), l->read_count, txn);
    if (at == NULL) {
        a->rc = KV_ENOMEM;
    } else if (*at != txn) {
        const uint64_t early = KV_MIN(a->txns[*at].end, a->txns[txn].end);
        const uint64_t late = KV_MAX(a->txns[*at].end, a->txns[txn].end);

        blame(a, "lost-update", l->key,
              (uint64_t[]){a->h->ops[late].mate, a->h->ops[early].mate}, 2,
              "rows %" PRIu64 " and %" PRIu64 " both read the first %" PRIu32
              " elements of list %" PRIu32 " and appended to them",
              early, late, l->read_count, l->key);
    }
}

static void txns_judge(struct append *a)
{
    struct history_micro m;

    for (uint32_t t = 0; t < a->txns_count && a->rc == 0; t++) {
        uint32_t at = 0;

        if (a->txns[t].end == NONE_ROW) {
            continue;
        }
        while (a->rc == 0 &&
               history_micro_next(a->h, &a->h->ops[a->txns[t].end].value, &at, &m)) {
            struct list *l = list_of(a, m.key);

            if (l == NULL) {
                return;
            }
            if (l->mark != a->txns[t].end) {
                l->mark = a->txns[t].end;
                l->appends = 0;
                l->has_read = false;
                l->updates = false;
                l->read_count = 0;
            }
            if (m.is_append) {
                txn_append(a, l, t, &m);
            } else {
                txn_read(a, l, t, &m);
            }
        }
    }
}

/* ---- all of it ---- */

static int graph_judge(struct append *a)
{
    for (const struct list *l = a->lists; l != a->lists + a->lists_count; l++) {
        for (uint32_t i = 0; i < l->count && !l->is_broken; i++) {
            followers_link(a, l, i + 1, CYCLES_WW, a->elements[l->order[i]].txn);
        }
    }
    return cycles_judge(&a->graph, a->v);
}

void append_check(const struct history *h, struct verdict *out)
{
    struct append a = {.h = h, .v = out};
    uint64_t successes = 0;

    verdict_init(out, "append");
    arena_init(&a.arena, 1 << 20, 0);
    pairs_init(&a.numbers);
    pairs_init(&a.by_id);
    pairs_init(&a.updates);
    pairs_init(&a.readers);
    a.txns = kv_mem_zalloc((h->count + 1) * sizeof *a.txns);
    a.rc = a.txns == NULL || h->count >= CYCLES_ROWS_MAX ? KV_ENOMEM : 0;
    if (a.rc == 0) {
        collect(&a);
        reads_collect(&a);
    }
    for (uint32_t t = 0; t < a.txns_count; t++) {
        successes += a.txns[t].end != NONE_ROW;
    }
    cycles_init(&a.graph, h);
    for (size_t i = 0; i < a.lists_count && a.rc == 0; i++) {
        order_make(&a, &a.lists[i]);
    }
    if (a.rc == 0) {
        tails_make(&a);
        txns_judge(&a);
    }
    if (a.rc == 0) {
        a.rc = graph_judge(&a);
    }
    if (a.rc != 0) {
        verdict_doubt(out, "the dependencies exceed the checker's memory");
    } else if (successes == 0) {
        verdict_doubt(out, "no transaction succeeded");
    }
    verdict_fact(out, "txns", (double)a.txns_count);
    verdict_fact(out, "keys", (double)a.lists_count);
    verdict_fact(out, "appends", (double)a.elements_count);
    cycles_close(&a.graph);
    pairs_close(&a.numbers);
    pairs_close(&a.by_id);
    pairs_close(&a.updates);
    pairs_close(&a.readers);
    kv_mem_free(a.lists);
    kv_mem_free(a.elements);
    kv_mem_free(a.txns);
    arena_close(&a.arena);
}
