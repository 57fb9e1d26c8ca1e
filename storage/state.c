/* storage/state.c - active delta, frozen delta and store, read as one.
 *
 * A row is looked for in the active delta, then in the frozen one, then in the store;
 * the first that knows it, be it as a tombstone, is right. That also holds while the
 * checkpoint thread is writing the frozen rows into the store: they are the same.
 */
#include "storage/state.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "storage/state_internal.h"

enum {
    /* LMDB 0.9.24 loses memory when a commit dirties more than 131,071 pages. */
    STATE_ROWS_DUE = 100000,
    STATE_ROWS_MAX = 130000,
    STATE_SCRATCH_BLOCK_BYTES = 16 * 1024,
    STATE_DELTA_SLACK_BYTES = STATE_ENTRY_BYTES_MAX + 8 * 1024 * 1024,
};

/* Updates the budget after a delta has changed. */
static void budget_count(struct state *st)
{
    size_t active = delta_bytes(active_of(st));
    size_t bytes = active + delta_bytes(frozen_of(st));

    if (st->budget != NULL) {
        state_budget_count(st->budget, &st->usage, bytes, active);
    }
}

/* Empties a delta and keeps no block for it: there may be a thousand groups. The gaps
 * go too, so that their memory stays in proportion to the tombstones. */
static void delta_drop(struct state *st, struct delta *d)
{
    state_gaps_clear(&st->gaps);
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

void state_meter_set(struct state *st, size_t *io_work_bytes)
{
    st->meter = io_work_bytes;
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

struct state_reads *state_reads_set(struct state *st, struct state_reads *reads)
{
    struct state_reads *before = st->reads;

    st->reads = reads;
    return before;
}

void state_assume_absent(struct state *st, uint8_t kind, struct kv_bytes key)
{
    if (takes_fingerprints(st)) {
        fingerprint_add(st, kv_hash64_seed(key.data, key.len, kind));
    }
}

/* Records the result of looking for one row. `hash` is valid if the row exists. */
static void row_fingerprint_add(struct state *st, uint8_t kind, struct kv_bytes key,
                                bool exists, uint64_t hash)
{
    if (!takes_fingerprints(st)) {
        unlisted_read_note(st);
    } else if (exists) {
        fingerprint_add(st, hash);
    } else {
        state_assume_absent(st, kind, key);
    }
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

static struct delta_match deltas_search(struct state *st, uint8_t kind,
                                        struct kv_bytes key)
{
    const struct delta_row *row = delta_find(active_of(st), kind, key);

    if (row == NULL && st->is_frozen) {
        return (struct delta_match){.row = delta_find(frozen_of(st), kind, key)};
    }
    return (struct delta_match){.row = row, .is_active = row != NULL};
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
                      const struct row *row, uint64_t hash)
{
    struct store_look *look = &st->looks[st->look_next];

    if (key.len > sizeof look->key) {
        return;
    }
    st->look_next = (st->look_next + 1) % STATE_LOOKS;
    look->kind = kind;
    look->exists = row != NULL;
    look->hash = hash;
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

static int delta_row_get(struct state *st, const struct delta_row *row, struct row *out)
{
    bool exists = !row->row.deleted;

    if (st->reads != NULL && st->reads->includes_deltas) {
        row_fingerprint_add(st, row->row.kind, row->row.key, exists, row->hash);
    }
    if (!exists) {
        return KV_ENOTFOUND;
    }
    if (st->reads != NULL) {
        st->reads->digest += row->hash;
    }
    *out = row->row;
    return 0;
}

static int row_get(struct state *st, uint8_t kind, struct kv_bytes key, bool keeps_look,
                   struct arena *arena, struct row *out)
{
    const struct delta_row *row = deltas_search(st, kind, key).row;
    uint64_t hash = 0;
    int rc;

    if (row != NULL) {
        return delta_row_get(st, row, out);
    }
    if (gate_refuses_row(st, kind, key)) {
        return st->is_gathering ? KV_ENOTFOUND : KV_ECOLD;
    }
    rc = st->store->ops->state_get(st->store, st->group, kind, key, arena, out);
    if (rc != 0 && rc != KV_ENOTFOUND) {
        return rc;
    }
    if (rc == 0 && (keeps_look || st->reads != NULL)) {
        hash = row_hash(out);
    }
    if (st->reads != NULL) {
        st->reads->digest += hash;
        row_fingerprint_add(st, kind, key, rc == 0, hash);
    }
    if (keeps_look) {
        look_keep(st, kind, key, rc == 0 ? out : NULL, hash);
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
    if (deltas_search(st, kind, key).row == NULL) {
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
    struct delta_match match = deltas_search(st, kind, key);
    const struct delta_row *known = match.row;
    const struct delta_row *active = match.is_active ? known : NULL;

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

/* Looks up an old row that no delta has, in the store only if it must be known. */
static int old_row_load(struct state *st, uint8_t kind, struct kv_bytes key,
                        bool deleting, struct old_row *out)
{
    const struct store_look *look = look_find(st, kind, key);
    struct row row;
    int rc;

    if (look != NULL && !(look->exists && is_shown(st, kind, deleting))) {
        out->exists = look->exists;
        out->hash = look->hash;
        out->bytes = look->bytes;
        return 0;
    }
    if (!deleting && !is_shown(st, kind, deleting) && st->tracker == NULL) {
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

/* Looks up the row that a change replaces. Returns 0, also if there is none, or
 * KV_EDAMAGED, KV_ENOMEM or KV_EIO. */
static int old_row_read(struct state *st, uint8_t kind, struct kv_bytes key,
                        bool deleting, struct old_row *out)
{
    int rc;

    *out = (struct old_row){0};
    if (old_row_known(st, kind, key, out)) {
        return 0;
    }
    rc = old_row_load(st, kind, key, deleting, out);
    /* Only a deletion depends on the old row: without one, it is no change. */
    if (rc == 0 && deleting) {
        row_fingerprint_add(st, kind, key, out->exists, out->hash);
    }
    return rc;
}

/* A stale row of the store may be more than the sums have left. */
static bool meta_covers(const struct state_meta *m, const struct old_row *old)
{
    return !old->exists || (m->rows_count > 0 && m->rows_bytes >= old->bytes);
}

static void meta_without(struct state_meta *m, const struct old_row *old)
{
    if (old->exists) {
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
        uint64_t hash = after->deleted ? 0 : row_hash(after);

        st->tracker(st->tracker_ctx, after, hash - old->hash);
    }
}

/* Puts the row into the active delta and into the hash over all changes. */
static int change(struct state *st, const struct row *r, uint64_t hash,
                  const struct old_row *old)
{
    struct row row = *r;
    uint8_t bytes[8];
    int rc;

    if (!meta_covers(&st->meta, old)) {
        return KV_EDAMAGED;
    }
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
    if (st->gaps.count > 0) {
        state_gap_split(st, r->kind, r->key);
    }
    meta_without(&st->meta, &old);
    st->meta.state_hash += hash;
    st->meta.rows_count++;
    st->meta.rows_bytes += bytes;
    return 0;
}

/* Replaces the row that `old` describes, if there is one, by a tombstone. */
static int row_delete(struct state *st, uint8_t kind, struct kv_bytes key,
                      const struct old_row *old)
{
    struct row tombstone = {.kind = kind, .deleted = true, .key = key};

    KV_ASSERT(row_fits(&tombstone));
    if (old->exists && !st->is_gathering) {
        int rc;

        observe(st, old, &tombstone);
        rc = change(st, &tombstone, row_hash(&tombstone), old);
        if (rc != 0) {
            return rc;
        }
        meta_without(&st->meta, old);
    }
    st->deletes_dropped += st->is_gathering;
    return 0;
}

int state_del(struct state *st, uint8_t kind, struct kv_bytes key, bool *out_existed)
{
    struct old_row old;
    int rc = old_row_read(st, kind, key, true, &old);

    if (rc == 0) {
        rc = row_delete(st, kind, key, &old);
    }
    if (rc == 0) {
        *out_existed = old.exists;
    }
    return rc;
}

int state_del_found(struct state *st, const struct row *found)
{
    struct old_row old = {0};

    KV_ASSERT(!found->omitted);
    /* A row that no delta has is unchanged since the store returned it. */
    if (!old_row_known(st, found->kind, found->key, &old)) {
        unlisted_read_note(st);
        old = (struct old_row){.exists = true,
                               .hash = row_hash(found),
                               .bytes = found->key.len + found->value.len,
                               .row = *found};
    }
    return row_delete(st, found->kind, found->key, &old);
}

void state_trim(struct state *st)
{
    if (st->scratch.taken_bytes > STATE_SCRATCH_BLOCK_BYTES) {
        arena_reset(&st->scratch);
    }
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
