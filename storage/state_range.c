/* storage/state_range.c - reads ranges of a state by merging three ordered sources: the
 * active delta, the frozen delta and the store. Reads record long runs of tombstones as
 * gaps, and jump over those that are known (storage/state_gaps.h). */
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "storage/state_internal.h"

enum {
    STATE_BATCH_FIRST = 8,  /* Rows of the first look into the store for a range. */
    STATE_BATCH_WHOLE = 32, /* A range of fewer rows is fetched with one look. */
    STATE_BATCH_MAX = 256,
    STATE_BATCH_BYTES_MAX = 1024 * 1024,
    STATE_ROW_BYTES = 1024,  /* Assumed of a row that is read only to be passed over. */
    STATE_AHEAD_KEYS = 2048, /* Fetched for a caller that pages through keys. */
};

/* The keys that a range has passed since its last live row. */
struct run {
    struct kv_bytes begin; /* The range's begin, or the key of a tombstone. */
    uint32_t tombstones;
    bool has_begin;
    bool has_jumped; /* Over a gap. */
};

/* A range under way. The store's rows come in batches; what a batch covers ends at
 * its last row, unless it was the last batch. */
struct merge {
    struct state *st;
    uint8_t kind;
    struct kv_bytes end; /* Empty: none. */
    struct delta_cursor active;
    struct delta_cursor frozen;
    struct run run;
    struct row *batch; /* In the state's scratch arena. */
    uint32_t batch_count;
    uint32_t batch_at;
    bool batch_last; /* The store has nothing behind this batch. */
    bool keys_only;
    size_t value_bytes_max; /* As in struct store_span. */
    bool is_incomplete;     /* The gate has withheld rows of the store. */
    size_t work_bytes;      /* See state_meter_set(). */
    uint32_t tombstones;    /* That merge_next() has returned. */
    uint32_t rows_left;     /* That the caller may still want, */
    size_t bytes_left;      /* and their bytes. */
    uint64_t fingerprint;   /* Of the bounds and the live rows so far. */
};

/* The result under way, in the caller's arena. */
struct range_out {
    struct arena *arena;
    struct row *rows;
    uint32_t count;
    uint32_t capacity;
    uint32_t rows_max;
    size_t bytes;
};

/* The cursor's row while it lies inside the range, else NULL. */
static const struct row *merge_delta_row(const struct merge *m,
                                         const struct delta_cursor *c)
{
    const struct delta_row *row = delta_cursor_row(c);

    if (row == NULL || row->row.kind != m->kind ||
        (m->end.len > 0 && kv_bytes_compare(row->row.key, m->end) >= 0)) {
        return NULL;
    }
    return &row->row;
}

static struct store_span batch_span(const struct merge *m, struct kv_bytes begin,
                                    uint32_t count)
{
    size_t bytes = KV_MIN(m->bytes_left, (size_t)STATE_BATCH_BYTES_MAX) +
                   ((size_t)m->tombstones + STATE_BATCH_FIRST) * STATE_ROW_BYTES;

    return (struct store_span){
        .group = m->st->group,
        .kind = m->kind,
        .keys_only = m->keys_only,
        .begin = begin,
        .end = m->end,
        .rows_max = count,
        .bytes_max =
            m->keys_only ? SIZE_MAX : KV_MIN(bytes, (size_t)STATE_BATCH_BYTES_MAX),
        .value_bytes_max = m->value_bytes_max};
}

/* Did one of the span's limits end the batch, and not the end of the range? */
static bool batch_is_truncated(const struct merge *m, const struct store_span *span)
{
    size_t bytes = 0;

    if (m->batch_count == span->rows_max) {
        return true;
    }
    for (uint32_t i = 0; i < m->batch_count; i++) {
        bytes += ROW_HEAD_BYTES + m->batch[i].value.len;
    }
    return bytes >= span->bytes_max ||
           (m->batch_count > 0 && m->batch[m->batch_count - 1].omitted);
}

static bool gate_refuses_batch(struct merge *m, struct store_span span)
{
    uint64_t rows = (uint64_t)m->rows_left +
                    KV_MIN(m->rows_left, (uint32_t)STATE_BATCH_MAX) + m->tombstones +
                    STATE_BATCH_FIRST;
    struct store_span ahead = span;

    if (m->st->is_gathering) { /* The real pass must get past its own tombstones. */
        span.rows_max += 2 * KV_MIN(m->st->deletes_dropped, (uint32_t)STATE_BATCH_MAX);
        if (m->st->deletes_dropped > 0) {
            span.bytes_max = SIZE_MAX;
        }
    }
    if (m->keys_only && rows > STATE_BATCH_MAX) {
        rows = KV_MAX(rows, (uint64_t)STATE_AHEAD_KEYS);
    }
    ahead.rows_max = (uint32_t)KV_MIN(rows, (uint64_t)UINT32_MAX);
    ahead.bytes_max = m->bytes_left > SIZE_MAX / 2 ? SIZE_MAX : 2 * m->bytes_left + 1;
    return gate_refuses(m->st, &span, &ahead);
}

/* Reads the next batch from `begin` on. The old batch's memory ends here. */
static int merge_fetch(struct merge *m, struct kv_bytes begin, uint32_t count)
{
    struct store *s = m->st->store;
    uint8_t copy[ROW_BEGIN_BYTES_MAX] = {0};
    struct store_span span = batch_span(m, kv_bytes(copy, begin.len), count);
    int rc;

    KV_ASSERT(begin.len <= sizeof copy);
    if (begin.len > 0) {
        memcpy(copy, begin.data, begin.len); /* It may lie in the scratch arena. */
    }
    arena_reset(&m->st->scratch);
    m->batch_at = 0;
    m->batch_count = 0;
    if (gate_refuses_batch(m, span)) {
        m->batch_last = true;
        m->is_incomplete = true;
        return m->st->is_gathering ? 0 : KV_ECOLD;
    }
    rc = s->ops->state_range(s, &span, &m->st->scratch, &m->batch, &m->batch_count);
    m->batch_last = rc != 0 || !batch_is_truncated(m, &span);
    return rc;
}

/* Makes sure that the next row of the store is at hand, or that there is none. The
 * caller expects to need `count` more rows. Batches grow with the tombstones passed,
 * because each may hide a row of the store. */
static int merge_refill(struct merge *m, size_t count)
{
    uint8_t next[ROW_BEGIN_BYTES_MAX];
    struct kv_bytes last;

    if (m->batch_at < m->batch_count || m->batch_last) {
        return 0;
    }
    last = m->batch[m->batch_count - 1].key;
    memcpy(next, last.data, last.len);
    next[last.len] = 0; /* The smallest key behind `last`. */
    count += m->tombstones;
    return merge_fetch(m, kv_bytes(next, last.len + 1),
                       step_size((uint32_t)KV_MIN(count, (size_t)STATE_BATCH_MAX)));
}

/* Takes the smallest next row of the three; the newest source wins among equal keys.
 * NULL at the end. It may be a tombstone. */
static const struct row *merge_next(struct merge *m)
{
    const struct row *a = merge_delta_row(m, &m->active);
    const struct row *f = merge_delta_row(m, &m->frozen);
    const struct row *s = m->batch_at < m->batch_count ? &m->batch[m->batch_at] : NULL;
    const struct row *best = a;

    if (f != NULL && (best == NULL || kv_bytes_compare(f->key, best->key) < 0)) {
        best = f;
    }
    if (s != NULL && (best == NULL || kv_bytes_compare(s->key, best->key) < 0)) {
        best = s;
    }
    if (best == NULL) {
        return NULL;
    }
    if (s != NULL && kv_bytes_equal(s->key, best->key)) {
        if (s != best && !m->keys_only) {
            m->work_bytes += s->value.len; /* It was copied, but is not returned. */
        }
        m->batch_at++;
    }
    if (f != NULL && kv_bytes_equal(f->key, best->key)) {
        delta_cursor_next(&m->frozen);
    }
    if (a != NULL && kv_bytes_equal(a->key, best->key)) {
        delta_cursor_next(&m->active);
    }
    if (best->deleted) {
        m->tombstones++;
    }
    if (best->deleted || m->keys_only) {
        m->work_bytes += STATE_ROW_WORK_BYTES;
    }
    return best;
}

static void merge_seek_deltas(struct merge *m, struct kv_bytes key)
{
    m->active = delta_seek(active_of(m->st), m->kind, key);
    if (m->st->is_frozen) {
        m->frozen = delta_seek(frozen_of(m->st), m->kind, key);
    }
}

/* Reads a small batch from `key` on. */
static int merge_fetch_first(struct merge *m, struct kv_bytes key)
{
    uint32_t count = step_size(m->rows_left < STATE_BATCH_WHOLE ? m->rows_left + 1
                                                                : STATE_BATCH_FIRST);

    m->work_bytes += STATE_SEEK_WORK_BYTES; /* Further batches count by their rows. */
    return merge_fetch(m, key, count);
}

/* ---- gaps ---- */

static uint32_t gap_tombstones(void)
{
    return step_size(STATE_GAP_TOMBSTONES);
}

/* Continues at the end of a gap that the merge has entered. */
static int merge_jump(struct merge *m, const struct state_gap *gap)
{
    if (gap->end.len == 0 ||
        (m->end.len > 0 && kv_bytes_compare(m->end, gap->end) <= 0)) {
        m->work_bytes += STATE_ROW_WORK_BYTES;
        m->active = m->frozen = (struct delta_cursor){0};
        m->batch_at = m->batch_count;
        m->batch_last = true;
        return 0;
    }
    merge_seek_deltas(m, gap->end);
    /* The batch often extends beyond a short gap, and is then kept. */
    for (; m->batch_at < m->batch_count &&
           state_gap_ends_after(gap, m->batch[m->batch_at].key);
         m->batch_at++) {
        m->work_bytes += STATE_ROW_WORK_BYTES;
        if (!m->keys_only) {
            m->work_bytes += m->batch[m->batch_at].value.len;
        }
    }
    if (m->batch_at < m->batch_count || m->batch_last) {
        return 0;
    }
    return merge_fetch_first(m, gap->end);
}

/* Records a run that ends before `end` (empty: nowhere), if that saves work later. */
static void run_end(struct merge *m, struct kv_bytes end)
{
    const struct run *run = &m->run;
    bool is_long = run->has_jumped || run->tombstones >= gap_tombstones();

    if (is_long && !m->is_incomplete) {
        end.len = KV_MIN(end.len, (size_t)ROW_BEGIN_BYTES_MAX); /* No key is longer. */
        state_gaps_add(&m->st->gaps, (struct state_gap){m->kind, run->begin, end});
    }
}

/* Passes a tombstone, and the gap that it lies in. */
static int run_extend(struct merge *m, struct kv_bytes key)
{
    struct run *run = &m->run;
    const struct state_gap *gap = NULL;

    if (!run->has_begin) {
        run->has_begin = true;
        run->begin = key;
    }
    /* A search for every tombstone would slow down the first pass over a long run. */
    if (run->tombstones % gap_tombstones() == 0) {
        gap = state_gaps_find(&m->st->gaps, m->kind, key);
    }
    run->tombstones++;
    if (gap == NULL) {
        return 0;
    }
    run->has_jumped = true;
    return merge_jump(m, gap);
}

/* Adds a live row to the range's fingerprint, or its end if `r` is NULL. Equal
 * fingerprints thus mean equal rows in the same part of the range. */
static void fingerprint_extend(struct merge *m, const struct row *r)
{
    if (r == NULL) {
        m->fingerprint++;
        return;
    }
    if (!m->keys_only && !r->omitted) {
        m->fingerprint += row_hash(r);
    }
    m->fingerprint = kv_hash64_seed(r->key.data, r->key.len, m->fingerprint);
}

/* Finds the next live row, or NULL at the end. `count` is as for merge_refill(). */
static int merge_next_live(struct merge *m, size_t count, const struct row **out_row)
{
    const struct row *r = NULL;
    int rc;

    do {
        rc = merge_refill(m, count);
        if (rc != 0) {
            return rc;
        }
        r = merge_next(m);
        if (r != NULL && r->deleted) {
            rc = run_extend(m, r->key);
        }
    } while (rc == 0 && r != NULL && r->deleted);
    if (rc != 0) {
        return rc;
    }
    if (m->run.tombstones > 0) {
        run_end(m, r != NULL ? r->key : m->end);
    }
    m->run = (struct run){0};
    if (takes_fingerprints(m->st)) {
        fingerprint_extend(m, r);
    }
    *out_row = r;
    return 0;
}

/* Returns true if the delta has enough rows in the gap to make keeping it
 * worthwhile. */
static bool delta_fills_gap(const struct delta *d, const struct state_gap *gap)
{
    struct delta_cursor c = delta_seek(d, gap->kind, gap->begin);

    for (uint32_t i = 0; i < gap_tombstones(); i++) {
        const struct delta_row *row = delta_cursor_row(&c);

        if (row == NULL || row->row.kind != gap->kind ||
            !state_gap_ends_after(gap, row->row.key)) {
            return false;
        }
        delta_cursor_next(&c);
    }
    return true;
}

static void gap_keep(struct state *st, struct state_gap gap)
{
    if (delta_fills_gap(active_of(st), &gap) || delta_fills_gap(frozen_of(st), &gap)) {
        state_gaps_add(&st->gaps, gap);
    }
}

void state_gap_split(struct state *st, uint8_t kind, struct kv_bytes key)
{
    struct state_gap *gap = state_gaps_take(&st->gaps, kind, key);
    uint8_t next[ROW_BEGIN_BYTES_MAX];

    if (gap == NULL) {
        return;
    }
    memcpy(next, key.data, key.len);
    next[key.len] = 0; /* The smallest key after `key`. */
    gap_keep(st, (struct state_gap){kind, gap->begin, key});
    gap_keep(st, (struct state_gap){kind, kv_bytes(next, key.len + 1), gap->end});
    kv_mem_free(gap);
}

/* ---- ranges ---- */

static int range_add(struct range_out *o, const struct row *r)
{
    if (o->count == o->capacity) {
        uint32_t capacity = KV_MIN(o->rows_max, KV_MAX(16, 2 * o->capacity));
        struct row *rows = arena_alloc(o->arena, capacity * sizeof *rows);

        if (rows == NULL) {
            return KV_ENOMEM;
        }
        if (o->count > 0) {
            memcpy(rows, o->rows, o->count * sizeof *rows);
        }
        o->rows = rows;
        o->capacity = capacity;
    }
    if (row_copy(o->arena, r, &o->rows[o->count]) != 0) {
        return KV_ENOMEM;
    }
    o->count++;
    o->bytes += r->key.len + r->value.len;
    return 0;
}

/* The rows that the result has room for, and one more that shows if it is all. */
static size_t range_wanted(const struct range_out *o, size_t bytes_max)
{
    size_t mean = o->count == 0 ? 0 : o->bytes / o->count;
    size_t by_bytes = (bytes_max - KV_MIN(bytes_max, o->bytes)) / (mean + 1);

    return KV_MIN(KV_MIN(by_bytes, (size_t)STATE_BATCH_MAX) + 2,
                  (size_t)(o->rows_max - o->count) + 1);
}

static int merge_begin(struct merge *m, struct kv_bytes begin, uint32_t rows_max,
                       size_t bytes_max)
{
    const struct state_gap *gap = state_gaps_find(&m->st->gaps, m->kind, begin);

    m->rows_left = rows_max;
    m->bytes_left = bytes_max;
    if (takes_fingerprints(m->st)) {
        m->fingerprint = kv_hash64_seed(begin.data, begin.len, m->kind);
        m->fingerprint = kv_hash64_seed(m->end.data, m->end.len, m->fingerprint);
    }
    m->run = (struct run){.begin = begin, .has_begin = true, .has_jumped = gap != NULL};
    if (gap != NULL) {
        return merge_jump(m, gap);
    }
    merge_seek_deltas(m, begin);
    return merge_fetch_first(m, begin);
}

static void merge_end(struct merge *m, int rc)
{
    if (rc == 0 && !m->is_incomplete && takes_fingerprints(m->st)) {
        fingerprint_add(m->st, m->fingerprint);
    } else {
        unlisted_read_note(m->st);
    }
    arena_reset(&m->st->scratch);
    if (m->st->meter != NULL) {
        *m->st->meter += m->work_bytes;
    }
}

static int range_read(struct merge m, struct kv_bytes begin, uint32_t rows_max,
                      size_t bytes_max, struct arena *arena, struct row **out_rows,
                      uint32_t *out_count, bool *out_more)
{
    struct state *st = m.st;
    struct range_out o = {.arena = arena, .rows_max = rows_max};
    bool more = false;
    int rc;

    KV_ASSERT(rows_max > 0);
    /* No key is longer, so what lies behind its first 481 bytes decides nothing. */
    begin.len = KV_MIN(begin.len, (size_t)ROW_BEGIN_BYTES_MAX);
    rc = merge_begin(&m, begin, rows_max, bytes_max);
    while (rc == 0) {
        const struct row *r = NULL;

        m.rows_left = rows_max - o.count;
        m.bytes_left = bytes_max - KV_MIN(bytes_max, o.bytes);
        rc = merge_next_live(&m, range_wanted(&o, bytes_max), &r);
        if (r == NULL) {
            break;
        }
        /* A live row beyond the limits shows that the range continues. The first row
         * is returned whatever its size, so that the caller makes progress. */
        if (o.count == rows_max || (o.count > 0 && o.bytes >= bytes_max)) {
            more = true;
            break;
        }
        /* A value that is too large ends the result, which gets only its key. */
        if (r->omitted ||
            (m.value_bytes_max != 0 && r->value.len > m.value_bytes_max)) {
            rc = range_add(
                &o, &(struct row){.kind = m.kind, .key = r->key, .omitted = true});
            more = true;
            break;
        }
        rc = range_add(&o,
                       m.keys_only ? &(struct row){.kind = m.kind, .key = r->key} : r);
    }
    merge_end(&m, rc);
    for (uint32_t i = 0; st->reads != NULL && i < o.count; i++) {
        st->reads->digest += row_hash(&o.rows[i]);
    }
    if (rc == 0) {
        *out_rows = o.rows;
        *out_count = o.count;
        *out_more = more;
    }
    return rc;
}

int state_range(struct state *st, uint8_t kind, struct kv_bytes begin,
                struct kv_bytes end, uint32_t rows_max, size_t bytes_max,
                struct arena *arena, struct row **out_rows, uint32_t *out_count,
                bool *out_more)
{
    return range_read((struct merge){.st = st, .kind = kind, .end = end}, begin,
                      rows_max, bytes_max, arena, out_rows, out_count, out_more);
}

int state_span(struct state *st, const struct store_span *span, struct arena *arena,
               struct row **out_rows, uint32_t *out_count, bool *out_more)
{
    struct merge m = {.st = st,
                      .kind = span->kind,
                      .end = span->end,
                      .value_bytes_max = span->value_bytes_max};

    return range_read(m, span->begin, span->rows_max, span->bytes_max, arena, out_rows,
                      out_count, out_more);
}

int state_keys(struct state *st, uint8_t kind, struct kv_bytes begin,
               struct kv_bytes end, uint32_t rows_max, struct arena *arena,
               struct row **out_rows, uint32_t *out_count, bool *out_more)
{
    return range_read(
        (struct merge){.st = st, .kind = kind, .end = end, .keys_only = true}, begin,
        rows_max, SIZE_MAX, arena, out_rows, out_count, out_more);
}

int state_count(struct state *st, uint8_t kind, struct kv_bytes begin,
                struct kv_bytes end, uint32_t keys_max, struct arena *arena,
                uint32_t *out_count, struct kv_bytes *out_next)
{
    struct merge m = {.st = st, .kind = kind, .end = end, .keys_only = true};
    struct row next = {0};
    uint32_t count = 0;
    int rc;

    begin.len = KV_MIN(begin.len, (size_t)ROW_BEGIN_BYTES_MAX);
    rc = merge_begin(&m, begin, keys_max, SIZE_MAX);
    while (rc == 0) {
        const struct row *r = NULL;

        m.rows_left = keys_max - count;
        rc = merge_next_live(&m, STATE_BATCH_MAX, &r);
        if (r == NULL) {
            break;
        }
        if (count == keys_max) {
            rc = row_copy(arena, &(struct row){.key = r->key}, &next);
            break;
        }
        count++;
    }
    merge_end(&m, rc);
    if (st->reads != NULL) {
        st->reads->digest += count;
    }
    if (rc == 0) {
        *out_count = count;
        *out_next = next.key;
    }
    return rc;
}
