/* storage/state.c - active delta, frozen delta and store, read as one.
 *
 * A row is looked for in the active delta, then in the frozen one, then in the store;
 * the first that knows it, be it as a tombstone, is right. That also holds while the
 * checkpoint thread is writing the frozen rows into the store: they are the same.
 */
#include "storage/state.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "storage/delta.h"
#include "storage/row.h"

enum {
    /* LMDB 0.9.24 loses memory when a commit dirties more than 131,071 pages. */
    STATE_ROWS_DUE = 100000,
    STATE_ROWS_MAX = 130000,
    STATE_SCRATCH_BLOCK_BYTES = 16 * 1024,
    STATE_BATCH_FIRST = 8,  /* Rows of the first look into the store for a range. */
    STATE_BATCH_WHOLE = 32, /* A range of fewer rows is fetched with one look. */
    STATE_BATCH_MAX = 256,
    STATE_BATCH_BYTES_MAX = 1024 * 1024,
    STATE_ROW_BYTES = 1024,  /* Assumed of a row that is read only to be passed over. */
    STATE_AHEAD_KEYS = 2048, /* Fetched for a caller that pages through keys. */
    STATE_DELTA_SLACK_BYTES = STATE_ENTRY_BYTES_MAX + 8 * 1024 * 1024,
    STATE_LOOKS =
        2, /* A write looks at its key and at its record before it changes them. */
};

/* What a look into the store found, so that the change that follows need not look
 * again. It holds as long as the store does not change: until state_checkpointed() or
 * state_reload(). Deltas are asked first. */
struct store_look {
    uint64_t hash;    /* exists: row_hash(), */
    uint64_t bytes;   /* and what the row counts for. */
    uint16_t key_len; /* 0: no look. */
    uint8_t kind;
    bool exists;
    uint8_t key[ROW_KEY_BYTES_MAX];
};

struct state {
    struct store *store; /* Borrowed. */
    group_id group;
    size_t delta_bytes_max;      /* Soft bound of each delta. */
    struct state_budget *budget; /* Borrowed; NULL: none. */
    struct state_usage usage;    /* This state's part of the budget. */
    struct delta deltas[2];      /* One is active, the other frozen or empty. */
    uint32_t active;             /* Which of them. */
    bool is_frozen;              /* The other one is with the checkpoint thread. */
    struct state_meta meta;      /* As of now. */
    struct raft_base checkpoint; /* Applied position of the last checkpoint. */
    struct state_meta frozen;    /* The meta that went with the frozen delta. */
    struct arena scratch;        /* Rows from the store, for the length of one call. */
    struct state_observer observer; /* changing NULL: nobody looks. */
    bool observes_before;           /* It sees what is replaced. */
    state_tracker *tracker;         /* NULL: none. */
    void *tracker_ctx;
    state_gate *gate; /* NULL: none. */
    void *gate_ctx;
    bool waits, is_gathering;
    uint32_t deletes_dropped; /* By this pass. */
    bool has_gathered;        /* The gate has refused a read of this pass. */
    struct store_look looks[STATE_LOOKS];
    uint32_t look_next; /* The one to be replaced. */
};

static struct delta *active_of(struct state *st)
{
    return &st->deltas[st->active];
}

static struct delta *frozen_of(struct state *st)
{
    return &st->deltas[1 - st->active];
}

/* Updates the budget after a delta has changed. */
static void budget_count(struct state *st)
{
    size_t active = delta_bytes(active_of(st));
    size_t bytes = active + delta_bytes(frozen_of(st));

    if (st->budget != NULL) {
        state_budget_count(st->budget, &st->usage, bytes, active);
    }
}

/* Empties a delta and keeps no block for it: there may be a thousand groups. */
static void delta_drop(struct state *st, struct delta *d)
{
    delta_reset(d);
    delta_close(d);
    budget_count(st);
}

void state_share(struct state *st, struct state_budget *budget)
{
    KV_ASSERT(st->budget == NULL);
    KV_ASSERT(st->usage.bytes == 0);
    st->budget = budget;
    budget->states_count++;
}

int state_open(struct store *s, group_id group, size_t delta_bytes_max,
               struct state **out)
{
    struct state *st = kv_mem_zalloc(sizeof *st);
    /* delta_bytes_max is kept by the caller through state_full(); this is the wall
     * behind it, with room for what one entry may add and for the array of rows. */
    size_t wall = 4 * delta_bytes_max + STATE_DELTA_SLACK_BYTES;
    int rc;

    KV_ASSERT(delta_bytes_max > 0);
    if (st == NULL) {
        return KV_ENOMEM;
    }
    st->store = s;
    st->group = group;
    st->delta_bytes_max = delta_bytes_max;
    delta_init(&st->deltas[0], wall);
    delta_init(&st->deltas[1], wall);
    arena_init(&st->scratch, STATE_SCRATCH_BLOCK_BYTES, 0);
    rc = s->ops->state_load(s, group, &st->meta);
    if (rc != 0 && rc != KV_EDAMAGED) {
        state_close(st);
        *out = NULL;
        return rc;
    }
    st->checkpoint = st->meta.applied;
    *out = st;
    return rc;
}

void state_close(struct state *st)
{
    if (st == NULL) {
        return;
    }
    delta_drop(st, &st->deltas[0]);
    delta_drop(st, &st->deltas[1]);
    if (st->budget != NULL) {
        st->budget->states_count--;
    }
    arena_close(&st->scratch);
    kv_mem_free(st);
}

/* ---- the gate ---- */

void state_gate_set(struct state *st, state_gate *gate, void *ctx)
{
    st->gate = gate;
    st->gate_ctx = ctx;
}

bool state_wait(struct state *st, bool on)
{
    bool before = st->waits;

    st->waits = on;
    return before;
}

void state_gather_begin(struct state *st)
{
    KV_ASSERT(!st->is_gathering);
    st->is_gathering = true;
    st->has_gathered = false;
    st->deletes_dropped = 0;
}

int state_gather_end(struct state *st, int rc)
{
    KV_ASSERT(st->is_gathering);
    st->is_gathering = false;
    return st->has_gathered ? KV_ECOLD : rc;
}

bool state_is_gathering(const struct state *st)
{
    return st->is_gathering;
}

static bool gate_refuses(struct state *st, const struct store_span *span,
                         const struct store_span *ahead)
{
    if (st->gate == NULL || st->waits || st->gate(st->gate_ctx, span, ahead)) {
        return false;
    }
    st->has_gathered = true;
    return true;
}

static bool gate_refuses_row(struct state *st, uint8_t kind, struct kv_bytes key)
{
    struct store_span span = {.group = st->group,
                              .kind = kind,
                              .is_one = true,
                              .begin = key,
                              .rows_max = 1,
                              .bytes_max = SIZE_MAX};

    return gate_refuses(st, &span, NULL);
}

/* ---- single rows ---- */

/* The row in the deltas, tombstones included; NULL when they do not know it. */
static const struct delta_row *delta_row_of(struct state *st, uint8_t kind,
                                            struct kv_bytes key)
{
    const struct delta_row *row = delta_find(active_of(st), kind, key);

    if (row == NULL && st->is_frozen) {
        row = delta_find(frozen_of(st), kind, key);
    }
    return row;
}

static bool is_observed(const struct state *st, uint8_t kind)
{
    return st->observer.changing != NULL && st->observer.kind == kind;
}

static void looks_forget(struct state *st)
{
    for (uint32_t i = 0; i < STATE_LOOKS; i++) {
        st->looks[i].key_len = 0;
    }
}

/* Must a row that exists be shown when it changes? */
static bool is_shown(const struct state *st, uint8_t kind, bool deleting)
{
    return is_observed(st, kind) && (deleting || st->observes_before);
}

/* Keeps what the store said of a key; `row` NULL: there is none. */
static void look_keep(struct state *st, uint8_t kind, struct kv_bytes key,
                      const struct row *row)
{
    struct store_look *look = &st->looks[st->look_next];

    if (key.len > sizeof look->key) {
        return;
    }
    st->look_next = (st->look_next + 1) % STATE_LOOKS;
    look->kind = kind;
    look->exists = row != NULL;
    look->hash = row == NULL ? 0 : row_hash(row);
    look->bytes = row == NULL ? 0 : row->key.len + row->value.len;
    look->key_len = (uint16_t)key.len;
    memcpy(look->key, key.data, key.len);
}

/* What the store said of the key; NULL: it was not asked. */
static const struct store_look *look_find(const struct state *st, uint8_t kind,
                                          struct kv_bytes key)
{
    for (uint32_t i = 0; i < STATE_LOOKS; i++) {
        const struct store_look *look = &st->looks[i];

        if (look->key_len > 0 && look->kind == kind &&
            kv_bytes_equal(kv_bytes(look->key, look->key_len), key)) {
            return look;
        }
    }
    return NULL;
}

static int row_get(struct state *st, uint8_t kind, struct kv_bytes key, bool keeps_look,
                   struct arena *arena, struct row *out)
{
    const struct delta_row *row = delta_row_of(st, kind, key);
    int rc;

    if (row != NULL) {
        if (row->row.deleted) {
            return KV_ENOTFOUND;
        }
        *out = row->row;
        return 0;
    }
    if (gate_refuses_row(st, kind, key)) {
        return st->is_gathering ? KV_ENOTFOUND : KV_ECOLD;
    }
    rc = st->store->ops->state_get(st->store, st->group, kind, key, arena, out);
    if (keeps_look && (rc == 0 || rc == KV_ENOTFOUND)) {
        look_keep(st, kind, key, rc == 0 ? out : NULL);
    }
    return rc;
}

int state_get(struct state *st, uint8_t kind, struct kv_bytes key, struct arena *arena,
              struct row *out)
{
    return row_get(st, kind, key, true, arena, out);
}

int state_read(struct state *st, uint8_t kind, struct kv_bytes key, struct arena *arena,
               struct row *out)
{
    return row_get(st, kind, key, false, arena, out);
}

void state_prefetch(struct state *st, uint8_t kind, struct kv_bytes key)
{
    if (delta_row_of(st, kind, key) == NULL) {
        (void)gate_refuses_row(st, kind, key);
    }
}

/* What a row was worth before it changes. */
struct old_row {
    bool exists;
    bool blind; /* The store may have another one below it. */
    uint64_t hash;
    uint64_t bytes;
    struct row row;                 /* exists, and has to be shown: a view. */
    const struct delta_row *active; /* The key's row in the active delta, or NULL. */
};

/* The row in a delta. What lies below the frozen one is that checkpoint's business. */
static bool old_row_known(struct state *st, uint8_t kind, struct kv_bytes key,
                          struct old_row *out)
{
    const struct delta_row *known = delta_find(active_of(st), kind, key);
    const struct delta_row *active = known;

    if (known == NULL && st->is_frozen) {
        known = delta_find(frozen_of(st), kind, key);
    }
    if (known != NULL && !known->row.deleted) {
        *out = (struct old_row){.exists = true,
                                .hash = known->hash,
                                .bytes = known->row.key.len + known->row.value.len,
                                .row = known->row};
    }
    out->blind = active != NULL && active->row.blind;
    out->active = active;
    return known != NULL;
}

/* Looks up the old row, in the store only if it must be known. 0 (also when there is
 * none), KV_EDAMAGED, KV_ENOMEM, KV_EIO. */
static int old_row_read(struct state *st, uint8_t kind, struct kv_bytes key,
                        bool deleting, struct old_row *out)
{
    const struct store_look *look;
    struct row row;
    int rc;

    *out = (struct old_row){0};
    if (old_row_known(st, kind, key, out)) {
        return 0;
    }
    look = look_find(st, kind, key);
    if (look != NULL && !(look->exists && is_shown(st, kind, deleting))) {
        out->exists = look->exists;
        out->hash = look->hash;
        out->bytes = look->bytes;
        return 0;
    }
    if (!deleting && !is_shown(st, kind, deleting)) {
        out->blind = true;
        return 0;
    }
    if (st->is_gathering && gate_refuses_row(st, kind, key)) {
        return 0;
    }
    arena_reset(&st->scratch);
    rc = st->store->ops->state_get(st->store, st->group, kind, key, &st->scratch, &row);
    if (rc == KV_ENOTFOUND) {
        return 0;
    }
    if (rc == 0) {
        out->exists = true;
        out->hash = row_hash(&row);
        out->bytes = row.key.len + row.value.len;
        out->row = row;
    }
    return rc;
}

static void meta_without(struct state_meta *m, const struct old_row *old)
{
    if (old->exists) {
        KV_ASSERT(m->rows_count > 0);
        KV_ASSERT(m->rows_bytes >= old->bytes);
        m->state_hash -= old->hash;
        m->rows_count--;
        m->rows_bytes -= old->bytes;
    }
}

void state_observe(struct state *st, const struct state_observer *observer)
{
    st->observer = observer == NULL ? (struct state_observer){0} : *observer;
}

void state_observe_before(struct state *st, bool on)
{
    st->observes_before = on;
}

void state_track(struct state *st, state_tracker *changed, void *ctx)
{
    st->tracker = changed;
    st->tracker_ctx = ctx;
}

static void observe(struct state *st, const struct old_row *old,
                    const struct row *after)
{
    if (is_observed(st, after->kind)) {
        st->observer.changing(st->observer.ctx, old->row.kind != 0 ? &old->row : NULL,
                              after);
    }
    if (st->tracker != NULL) {
        st->tracker(st->tracker_ctx, after->kind, after->key);
    }
}

/* Puts the row into the active delta and into the hash over all changes. */
static int change(struct state *st, const struct row *r, uint64_t hash,
                  const struct old_row *old)
{
    struct row row = *r;
    uint8_t bytes[8];
    int rc;

    row.blind = old->blind;
    rc = old->active != NULL
             ? delta_overwrite(active_of(st), old->active, &row, r->deleted ? 0 : hash)
             : delta_put(active_of(st), &row, r->deleted ? 0 : hash);
    budget_count(st);
    if (rc == 0) {
        kv_put_u64le(bytes, hash);
        st->meta.changes_hash =
            kv_hash64_seed(bytes, sizeof bytes, st->meta.changes_hash);
    }
    return rc;
}

int state_put(struct state *st, const struct row *r)
{
    struct old_row old;
    uint64_t bytes = r->key.len + r->value.len;
    uint64_t hash;
    int rc;

    KV_ASSERT(row_fits(r));
    KV_ASSERT(!r->deleted);
    rc = old_row_read(st, r->kind, r->key, false, &old);
    if (rc != 0 || st->is_gathering) {
        return rc;
    }
    hash = row_hash(r);
    observe(st, &old, r);
    rc = change(st, r, hash, &old);
    if (rc != 0) {
        return rc;
    }
    meta_without(&st->meta, &old);
    st->meta.state_hash += hash;
    st->meta.rows_count++;
    st->meta.rows_bytes += bytes;
    return 0;
}

int state_del(struct state *st, uint8_t kind, struct kv_bytes key, bool *out_existed)
{
    struct row tombstone = {.kind = kind, .deleted = true, .key = key};
    struct old_row old;
    int rc;

    KV_ASSERT(row_fits(&tombstone));
    rc = old_row_read(st, kind, key, true, &old);
    if (rc != 0) {
        return rc;
    }
    if (old.exists && !st->is_gathering) {
        observe(st, &old, &tombstone);
        rc = change(st, &tombstone, row_hash(&tombstone), &old);
        if (rc != 0) {
            return rc;
        }
        meta_without(&st->meta, &old);
    }
    st->deletes_dropped += st->is_gathering;
    *out_existed = old.exists;
    return 0;
}

void state_trim(struct state *st)
{
    if (st->scratch.taken_bytes > STATE_SCRATCH_BLOCK_BYTES) {
        arena_reset(&st->scratch);
    }
}

/* ---- ranges: three ordered sources, merged ---- */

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
    if (rc == 0) {
        *out_count = count;
        *out_next = next.key;
    }
    return rc;
}

/* ---- where it stands ---- */

void state_applied(struct state *st, const struct raft_base *applied,
                   const struct raft_config *config, raft_index config_index)
{
    KV_ASSERT(applied->pos.index >= st->meta.applied.pos.index);
    KV_ASSERT(applied->pos.term >= st->meta.applied.pos.term);
    st->meta.applied = *applied;
    if (config != NULL) {
        st->meta.config = *config;
        st->meta.config_index = config_index;
    }
}

const struct state_meta *state_meta_get(const struct state *st)
{
    return &st->meta;
}

const struct raft_base *state_checkpoint_base(const struct state *st)
{
    return &st->checkpoint;
}

/* Would a checkpoint of the active delta take `quarters` of its memory, or more? */
static bool commit_reaches(const struct state *st, uint32_t quarters)
{
    const struct state_budget *b = st->budget;
    const struct delta *d = &st->deltas[st->active];

    return b != NULL && b->commit_bytes_max != 0 &&
           delta_bytes(d) + d->rows_count * b->page_bytes >=
               b->commit_bytes_max / 4 * quarters;
}

static bool active_has_room(const struct state *st)
{
    return state_delta_bytes(st) < st->delta_bytes_max &&
           st->deltas[st->active].rows_count < STATE_ROWS_MAX;
}

bool state_has_room(const struct state *st)
{
    return active_has_room(st) && state_budget_room(st->budget, &st->usage) > 0 &&
           !commit_reaches(st, 4);
}

size_t state_room_rows(const struct state *st, size_t row_bytes)
{
    const struct state_budget *b = st->budget;
    size_t bytes = state_delta_bytes(st), rows = st->deltas[st->active].rows_count;
    size_t room;

    if (!state_has_room(st)) {
        return 0;
    }
    room = KV_MIN(st->delta_bytes_max - bytes, state_budget_room(b, &st->usage));
    room = KV_MIN(room / row_bytes, STATE_ROWS_MAX - rows);
    if (b != NULL && b->commit_bytes_max != 0) {
        room = KV_MIN(room, (b->commit_bytes_max - bytes - rows * b->page_bytes) /
                                (row_bytes + b->page_bytes));
    }
    return room;
}

bool state_is_filling(const struct state *st)
{
    size_t rows = st->deltas[st->active].rows_count;

    return rows > 0 && state_room_rows(st, state_delta_bytes(st) / rows) <= 2 * rows;
}

bool state_is_due(const struct state *st)
{
    return state_delta_bytes(st) > st->delta_bytes_max / 2 ||
           state_budget_is_due(st->budget, &st->usage) ||
           st->deltas[st->active].rows_count >= STATE_ROWS_DUE || commit_reaches(st, 3);
}

bool state_full(const struct state *st)
{
    return st->is_frozen && !active_has_room(st);
}

size_t state_delta_bytes(const struct state *st)
{
    return delta_bytes(&st->deltas[st->active]);
}

void state_check(const struct state *st)
{
    delta_check(&st->deltas[0]);
    delta_check(&st->deltas[1]);
    KV_ASSERT(st->is_frozen || st->deltas[1 - st->active].rows_count == 0);
    arena_check(&st->scratch);
}

/* ---- checkpoints ---- */

int state_freeze(struct state *st, struct state_frozen *out)
{
    struct delta *d = active_of(st);
    const struct row *rows;
    int rc;

    KV_ASSERT(!st->is_frozen);
    KV_ASSERT(frozen_of(st)->rows_count == 0);
    rc = delta_rows(d, &rows);
    if (rc != 0) {
        return rc;
    }
    *out = (struct state_frozen){
        .meta = st->meta, .rows = rows, .rows_count = d->rows_count};
    out->meta.mark = false; /* Applying behind a snapshot has reset the log. */
    st->frozen = out->meta;
    st->is_frozen = true;
    st->active = 1 - st->active;
    budget_count(st);
    return 0;
}

void state_checkpointed(struct state *st, const struct state_meta *written)
{
    KV_ASSERT(st->is_frozen);
    if (written == NULL) {
        st->usage.reserve_bytes = st->usage.bytes; /* Others need the space more. */
        return;
    }
    /* What blind rows replaced was met, and counts no more. */
    st->meta.state_hash -= st->frozen.state_hash - written->state_hash;
    st->meta.rows_count -= st->frozen.rows_count - written->rows_count;
    st->meta.rows_bytes -= st->frozen.rows_bytes - written->rows_bytes;
    delta_drop(st, frozen_of(st));
    looks_forget(st);
    st->is_frozen = false;
    st->checkpoint = st->frozen.applied;
}

void state_checkpointed_part(struct state *st, const struct raft_base *applied)
{
    KV_ASSERT(st->is_frozen);
    KV_ASSERT(applied->pos.index < st->frozen.applied.pos.index);
    st->checkpoint = *applied;
}

int state_reload(struct state *st)
{
    struct state_meta meta;
    int rc;

    KV_ASSERT(!st->is_frozen);
    rc = st->store->ops->state_load(st->store, st->group, &meta);
    if (rc != 0) {
        return rc;
    }
    delta_drop(st, &st->deltas[0]);
    delta_drop(st, &st->deltas[1]);
    looks_forget(st);
    st->meta = meta;
    st->checkpoint = meta.applied;
    return 0;
}
