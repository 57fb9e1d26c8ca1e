/* server/reshard/move_copy.c - the scan, the dirty set, and the rows of a batch. */
#include "server/reshard/move_copy.h"

#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/warm.h"

enum {
    SCAN_KEYS_MAX = 4096, /* Examined for one batch. */
    SCAN_PAGE_KEYS = 512,
    PREFETCH_ROWS = 128, /* Whose values are fetched at once. */
};

struct move_dirty {
    struct named named;
    struct move_dirty *next;
    /* What the changes left, to be compared with what is read later. */
    bool has_hash;    /* False if only the key's TTL has changed. */
    uint64_t hash;    /* See row_digest(). */
    uint64_t ttl_rev; /* Of the key's ROW_TTL; 0: there is none. */
    uint8_t key[];
};

/* A batch that is being filled. */
struct batch {
    struct move_copy *c;
    struct buf *b;
    size_t begin;
    uint32_t rows;
    size_t skipped_bytes; /* Of rows that were read only for the sum. */
    bool is_full;
};

/* ---- which rows ---- */

static bool slot_moves(const struct move_copy *c, uint16_t slot)
{
    return slot < KV_SLOTS && command_slot_get(c->slots, slot);
}

static bool may_move(const struct move_copy *c, uint8_t kind, struct kv_bytes key)
{
    uint16_t slot = move_sums_slot(c->g, kind, key);

    return slot == MOVE_SLOT_GROUP || slot_moves(c, slot);
}

/* ---- the dirty set ---- */

static size_t dirty_size(struct kv_bytes key)
{
    return sizeof(struct move_dirty) + key.len;
}

/* Returns a hash of the row that is never 0, or 0 if there is no row. */
static uint64_t row_digest(const struct row *r)
{
    return r == NULL || r->deleted ? 0 : row_hash(r) | 1;
}

static bool dirty_matches(const struct move_dirty *d, const struct row *r,
                          const struct ttl *ttl)
{
    return d->ttl_rev == ttl->rev && (!d->has_hash || d->hash == row_digest(r));
}

/* Returns NULL if the set is full. */
static struct move_dirty *dirty_add(struct move_copy *c, uint8_t kind,
                                    struct kv_bytes key)
{
    struct move_dirty *d;

    if (c->dirty_bytes >> 20 >= step_size(MOVE_DIRTY_BYTES_MAX >> 20)) {
        return NULL;
    }
    d = kv_mem_zalloc(dirty_size(key));
    if (d == NULL) {
        return NULL;
    }
    memcpy(d->key, key.data, key.len);
    d->named = (struct named){.kind = kind, .name = kv_bytes(d->key, key.len)};
    name_table_add(&c->dirty, &d->named);
    if (c->oldest == NULL) {
        c->oldest = d;
    } else {
        c->newest->next = d;
    }
    c->newest = d;
    c->dirty_bytes += dirty_size(key);
    return d;
}

static void row_changed(void *ctx, const struct row *after, uint64_t hash_change)
{
    struct move_copy *c = ctx;
    uint8_t kind = after->kind == ROW_TTL ? ROW_KV : after->kind;
    struct move_dirty *d;

    if (c->is_broken || !may_move(c, kind, after->key) ||
        !move_cursor_has_passed(&c->scan, kind, after->key)) {
        return;
    }
    c->sum += hash_change;
    d = (struct move_dirty *)name_table_find(&c->dirty, kind, after->key);
    if (d == NULL) {
        d = dirty_add(c, kind, after->key);
    }
    if (d == NULL) {
        c->is_broken = true;
    } else if (after->kind == ROW_TTL) {
        d->ttl_rev = after->deleted ? 0 : after->rev;
    } else {
        /* A key has no ROW_TTL when it changes: apply_ttl.c writes that afterwards. */
        d->has_hash = true;
        d->hash = row_digest(after);
    }
}

static void dirty_pop(struct move_copy *c)
{
    struct move_dirty *d = c->oldest;

    c->oldest = d->next;
    c->dirty_bytes -= dirty_size(d->named.name);
    name_table_remove(&c->dirty, &d->named);
    kv_mem_free(d);
}

void move_copy_open(struct move_copy *c, struct move_sums *sums, const uint8_t *slots)
{
    KV_ASSERT(c->g == NULL);
    *c = (struct move_copy){
        .g = sums->g, .sums = sums, .scan.kind = move_row_kind_after(0)};
    memcpy(c->slots, slots, sizeof c->slots);
    c->dirty.seed = c->g->node->boot_nonce;
    sums->follower = row_changed;
    sums->follower_ctx = c;
}

void move_copy_close(struct move_copy *c)
{
    if (c->g == NULL) {
        return;
    }
    c->sums->follower = NULL;
    while (c->oldest != NULL) {
        dirty_pop(c);
    }
    name_table_close(&c->dirty);
    *c = (struct move_copy){0};
}

/* ---- rows ---- */

/* Filter ids are revisions, which are unique within a slot but not between groups. The
 * copy therefore has the slot in its key. Leaves *io_key empty if the filter stays. */
static int filter_rename(struct move_copy *c, struct kv_bytes *io_key, uint8_t *buffer)
{
    struct kv_bytes key = *io_key;
    struct row owner;
    uint16_t slot;
    int rc;

    memcpy(buffer, key.data, MOVE_FILTER_OWNER_BYTES);
    buffer[0] = 'o';
    rc = state_get(c->g->st, ROW_BLOOM, kv_bytes(buffer, MOVE_FILTER_OWNER_BYTES),
                   &c->g->records_arena, &owner);
    slot = rc == 0 && owner.value.len > 0 ? slot_of(owner.value) : MOVE_SLOT_NONE;
    if (!slot_moves(c, slot) || key.len + 2 > MOVE_KEY_BYTES_MAX) {
        io_key->len = 0;
    } else {
        buffer[0] = key.data[0] == 'o' ? 'O' : 'R';
        buffer[1] = (uint8_t)(slot >> 8);
        buffer[2] = (uint8_t)slot;
        memcpy(buffer + 3, key.data + 1, key.len - 1);
        *io_key = kv_bytes(buffer, key.len + 2);
    }
    return rc == KV_ENOTFOUND ? 0 : rc;
}

/* The destination merges a group-wide receipt with its own, which may be newer. Such a
 * receipt is therefore never deleted there. */
static void receipt_add(struct batch *b, struct move_row row)
{
    const struct apply *a = &b->c->g->apply;
    uint16_t slot = move_row_slot(ROW_RECEIPT, row.key);
    uint8_t key[MOVE_KEY_BYTES_MAX];

    if (slot_moves(b->c, slot)) {
        move_row_encode(b->b, &row);
    }
    if ((slot == MOVE_SLOT_GROUP || apply_receipt_is_fallback(a, row.key)) &&
        !row.is_deleted) {
        memcpy(key, row.key.data, row.key.len);
        key[0] = key[1] = 0xff;
        row.key.data = key;
        move_row_encode(b->b, &row);
    }
}

/* Appends the row's current value or its absence, unless that sets b->is_full. Returns
 * KV_EDAMAGED if the row is not as `expected`, which is NULL for the scan. */
static int row_add(struct batch *b, uint8_t kind, struct kv_bytes key,
                   const struct move_dirty *expected)
{
    struct group *g = b->c->g;
    struct move_row out = {.kind = kind, .key = key};
    uint8_t buffer[MOVE_KEY_BYTES_MAX];
    size_t mark = buf_mark(b->b);
    struct ttl ttl = {0};
    struct row row;
    struct state_reads reads = {0};
    int rc = 0;

    (void)state_reads_set(g->st, &reads);
    if (kind == ROW_KV) {
        rc = apply_ttl_find(&g->apply, key, &g->records_arena, &ttl);
    }
    if (rc == 0) {
        rc = state_get(g->st, kind, key, &g->records_arena, &row);
    }
    (void)state_reads_set(g->st, NULL);
    if (rc != 0 && rc != KV_ENOTFOUND) {
        return rc;
    }
    out.is_deleted = rc != 0;
    if (expected != NULL &&
        !dirty_matches(expected, out.is_deleted ? NULL : &row, &ttl)) {
        return KV_EDAMAGED;
    }
    if (!out.is_deleted) {
        out.rev = row.rev;
        out.value = row.value;
        out.until_ms = ttl.until_ms;
        out.unix_ms = ttl.unix_ms;
        out.lease_ms = ttl.lease_ms;
        out.binding = ttl.binding;
    }
    if (move_row_is_local_filter(kind, key)) {
        rc = filter_rename(b->c, &out.key, buffer);
        if (rc != 0) {
            return rc;
        }
    }
    if (out.key.len == 0) { /* It is a filter that stays in this group. */
        b->skipped_bytes += out.value.len;
    } else if (kind == ROW_RECEIPT) {
        receipt_add(b, out);
    } else {
        move_row_encode(b->b, &out);
    }
    if (b->b->error != 0) {
        return KV_ENOMEM;
    }
    /* The first row always fits. One that overfills the batch is read again for the
     * next, so it must not be added to the sum yet. */
    b->is_full = b->rows > 0 && (b->b->len - b->begin + b->skipped_bytes >
                                     64 * step_size(MOVE_BATCH_BYTES / 64) ||
                                 b->rows >= step_size(MOVE_BATCH_ROWS_MAX));
    if (b->is_full) {
        buf_rewind(b->b, mark);
    } else if (expected == NULL) {
        b->c->sum += reads.digest;
    }
    b->rows++;
    return 0;
}

/* ---- batches ---- */

static void row_prefetch(const struct move_copy *c, uint8_t kind, struct kv_bytes key)
{
    if (kind == ROW_KV) {
        apply_key_prefetch(&c->g->apply, key);
    } else {
        state_prefetch(c->g->st, kind, key);
    }
}

static void rows_prefetch(const struct move_copy *c, const struct row *rows,
                          uint32_t count)
{
    for (uint32_t i = 0, left = PREFETCH_ROWS; i < count && left > 0; i++) {
        if (may_move(c, rows[i].kind, rows[i].key)) {
            row_prefetch(c, rows[i].kind, rows[i].key);
            left--;
        }
    }
}

static int scan(struct batch *b)
{
    struct move_copy *c = b->c;
    struct move_cursor *at = &c->scan;
    int rc = 0;

    for (uint32_t seen = 0; rc == 0 && at->kind != 0 && !b->is_full &&
                            seen < 8 * step_size(SCAN_KEYS_MAX / 8);) {
        struct row *rows;
        uint32_t count = 0;
        bool more = false;

        rc = state_keys(c->g->st, at->kind, move_cursor_key(at), kv_bytes(NULL, 0),
                        step_size(SCAN_PAGE_KEYS), &c->g->records_arena, &rows, &count,
                        &more);
        for (uint32_t i = 0; rc == 0 && i < count && !b->is_full; i++) {
            if (may_move(c, at->kind, rows[i].key)) {
                rc = row_add(b, at->kind, rows[i].key, NULL);
            }
            if (rc == KV_ECOLD) {
                rows_prefetch(c, rows + i, count - i);
            } else if (!b->is_full) {
                move_cursor_pass(at, rows[i].key);
            }
        }
        seen += count;
        if (rc == 0 && !more && !b->is_full) {
            *at = (struct move_cursor){.kind = move_row_kind_after(at->kind)};
        }
    }
    if (at->kind == 0 && c->sum != move_sums_get(c->sums, c->slots)) {
        return KV_ECORRUPT;
    }
    return rc;
}

static int dirty_drain(struct batch *b)
{
    struct move_copy *c = b->c;
    const struct move_dirty *d;
    uint32_t left = PREFETCH_ROWS;
    int rc = 0;

    for (uint32_t seen = 0; rc == 0 && !move_copy_is_scanning(c) && c->oldest != NULL &&
                            !b->is_full && seen < 8 * step_size(SCAN_KEYS_MAX / 8);
         seen++) {
        rc = row_add(b, c->oldest->named.kind, c->oldest->named.name, c->oldest);
        if (rc != KV_ECOLD && !b->is_full) {
            dirty_pop(c);
        }
    }
    for (d = c->oldest; rc == KV_ECOLD && d != NULL && left > 0; d = d->next, left--) {
        row_prefetch(c, d->named.kind, d->named.name);
    }
    return rc;
}

int move_copy_next(struct move_copy *c, struct buf *out)
{
    struct batch b = {.c = c, .b = out, .begin = out->len};
    /* Clients may be waiting for the end of the move once the scan is over. */
    enum group_cold_work work =
        move_copy_is_scanning(c) ? GROUP_COLD_BACKGROUND : GROUP_COLD_LOG;
    int rc = 0;

    if (!group_cold_begin(c->g, &c->warm, work)) {
        return KV_EAGAIN;
    }
    if (c->is_broken) {
        rc = KV_ENOMEM;
    } else if (move_copy_is_scanning(c)) {
        rc = scan(&b);
    }
    if (rc == 0) {
        rc = dirty_drain(&b);
    }
    rc = group_cold_end(c->g, &c->warm, rc);
    if (rc == KV_ECOLD && b.rows > 0) {
        c->warm.rounds = 0; /* The rest is fetched while this batch is sent. */
        return 0;
    }
    return rc == KV_ECOLD ? KV_EAGAIN : rc;
}
