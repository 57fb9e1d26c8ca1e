/* storage/state_range.c - reads ranges of a state by merging three ordered sources: the
 * active delta, the frozen delta and the store. */
#include "common/base/err.h"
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

/* A range under way. The store's rows come in batches; what a batch covers ends at
 * its last row, unless it was the last batch. */
struct merge {
    struct state *st;
    uint8_t kind;
    struct kv_bytes end; /* Empty: none. */
    struct delta_cursor active;
    struct delta_cursor frozen;
    struct row *batch; /* In the state's scratch arena. */
    uint32_t batch_count;
    uint32_t batch_at;
    bool batch_last; /* The store has nothing behind this batch. */
    bool keys_only;
    size_t value_bytes_max; /* As in struct store_span. */
    uint32_t tombstones;    /* That merge_next() has returned. */
    uint32_t rows_left;     /* That the caller may still want, */
    size_t bytes_left;      /* and their bytes. */
};

/* The result under way, in the caller's arena. */
struct range_out {
    struct arena *arena;
    struct row *rows;
    uint32_t count;
    uint32_t room;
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
static bool batch_is_cut(const struct merge *m, const struct store_span *span)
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
        span.bytes_max = m->st->deletes_dropped > 0 ? SIZE_MAX : span.bytes_max;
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
        return m->st->is_gathering ? 0 : KV_ECOLD;
    }
    m->st->store_reads += m->st->waits;
    rc = s->ops->state_range(s, &span, &m->st->scratch, &m->batch, &m->batch_count);
    m->batch_last = rc != 0 || !batch_is_cut(m, &span);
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
        m->batch_at++;
    }
    if (f != NULL && kv_bytes_equal(f->key, best->key)) {
        delta_cursor_next(&m->frozen);
    }
    if (a != NULL && kv_bytes_equal(a->key, best->key)) {
        delta_cursor_next(&m->active);
    }
    m->tombstones += best->deleted;
    return best;
}

static int range_add(struct range_out *o, const struct row *r)
{
    if (o->count == o->room) {
        uint32_t room = KV_MIN(o->rows_max, KV_MAX(16, 2 * o->room));
        struct row *rows = arena_alloc(o->arena, room * sizeof *rows);

        if (rows == NULL) {
            return KV_ENOMEM;
        }
        if (o->count > 0) {
            memcpy(rows, o->rows, o->count * sizeof *rows);
        }
        o->rows = rows;
        o->room = room;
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
    m->rows_left = rows_max;
    m->bytes_left = bytes_max;
    m->active = delta_seek(active_of(m->st), m->kind, begin);
    if (m->st->is_frozen) {
        m->frozen = delta_seek(frozen_of(m->st), m->kind, begin);
    }
    return merge_fetch(
        m, begin,
        step_size(rows_max < STATE_BATCH_WHOLE ? rows_max + 1 : STATE_BATCH_FIRST));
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
        const struct row *r;

        m.rows_left = rows_max - o.count;
        m.bytes_left = bytes_max - KV_MIN(bytes_max, o.bytes);
        rc = merge_refill(&m, range_wanted(&o, bytes_max));
        r = rc == 0 ? merge_next(&m) : NULL;
        if (r == NULL) {
            break;
        }
        if (r->deleted) {
            continue;
        }
        if (o.count == rows_max || (o.count > 0 && o.bytes >= bytes_max)) {
            more = true;
            break;
        }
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
    arena_reset(&st->scratch);
    for (uint32_t i = 0; st->digest != NULL && i < o.count; i++) {
        *st->digest += row_hash(&o.rows[i]);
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
        const struct row *r;

        m.rows_left = keys_max - count;
        rc = merge_refill(&m, STATE_BATCH_MAX);
        r = rc == 0 ? merge_next(&m) : NULL;
        if (r == NULL) {
            break;
        }
        if (r->deleted) {
            continue;
        }
        if (count == keys_max) {
            rc = row_copy(arena, &(struct row){.key = r->key}, &next);
            break;
        }
        count++;
    }
    arena_reset(&st->scratch);
    if (st->digest != NULL) {
        *st->digest += count;
    }
    if (rc == 0) {
        *out_count = count;
        *out_next = next.key;
    }
    return rc;
}
