/* storage/lmdb_state_write.c - checkpoints and the other writes of a group's rows in
 * the state environment. */
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/lmdb_defrag.h"
#include "storage/lmdb_page.h"
#include "storage/lmdb_store.h"

enum {
    STATE_SMALL_ROW_BYTES = 1000,
    STATE_SMALL_ROW_PAGES = 2,
    STATE_NODE_BYTES = 12,   /* LMDB's own, for each row. */
    STATE_COMMIT_PAGES = 32, /* That a checkpoint dirties apart from its rows. */
    STATE_LEAF_PAGES = 3,    /* A changed leaf, its parent, and a sibling or a split. */
};

uint64_t lmdb_state_row_pages(const struct row *r, size_t page_bytes)
{
    size_t len = r->key.len + r->value.len;

    /* A small row dirties a leaf and its share of branch pages; a large one has pages
     * of its own besides. */
    return len <= STATE_SMALL_ROW_BYTES ? STATE_SMALL_ROW_PAGES : 3 + len / page_bytes;
}

int lmdb_state_row_put(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                       uint32_t generation, const struct row *r)
{
    uint8_t room[STATE_KEY_BYTES_MAX];
    MDB_val key = lmdb_val(lmdb_state_key(group, generation, r->kind, r->key, room));
    MDB_val value = {ROW_HEAD_BYTES + r->value.len, NULL};
    int rc = mdb_put(txn, ls->state.dbis[STATE_ROWS], &key, &value, MDB_RESERVE);

    if (rc == 0) {
        row_encode(group, r, value.mv_data);
        lmdb_defrag_note(&ls->state, &key);
    }
    return rc;
}

/* Writes or deletes one row of a delta. */
static int row_write(struct lmdb_store *ls, MDB_cursor *cursor, group_id group,
                     uint32_t generation, const struct row *r)
{
    uint8_t room[STATE_KEY_BYTES_MAX];
    MDB_val key = lmdb_val(lmdb_state_key(group, generation, r->kind, r->key, room));
    MDB_val value = {ROW_HEAD_BYTES + r->value.len, NULL};
    int rc;

    lmdb_defrag_note(&ls->state, &key);
    if (!r->deleted) {
        rc = mdb_cursor_put(cursor, &key, &value, MDB_RESERVE);
        if (rc == 0) {
            row_encode(group, r, value.mv_data);
        }
        return rc;
    }
    rc = mdb_cursor_get(cursor, &key, NULL, MDB_SET);
    if (rc != 0) {
        return rc == MDB_NOTFOUND ? 0 : rc; /* It came and went between checkpoints. */
    }
    return mdb_cursor_del(cursor, 0);
}

/* Writes or deletes the rows of a delta. They are in order and share a cursor, so a row
 * on the leaf of the previous one needs no descent of the tree. */
static int rows_write(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                      uint32_t generation, const struct row *rows, size_t count)
{
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, ls->state.dbis[STATE_ROWS], &cursor);

    if (rc != 0) {
        return rc;
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        KV_ASSERT(row_fits(&rows[i]));
        store_warm_delta(ls, group, rows, count, i);
        rc = row_write(ls, cursor, group, generation, &rows[i]);
    }
    mdb_cursor_close(cursor);
    return rc;
}

/* As rows_write(). LMDB's number of entries shows by how much each run of rows of one
 * database has changed its count, so no row is looked up. */
static int rows_write_counting(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                               uint32_t generation, const struct row *rows,
                               size_t count, struct key_counts *io_counts)
{
    MDB_dbi dbi = ls->state.dbis[STATE_ROWS];
    MDB_stat st;
    int rc = mdb_stat(txn, dbi, &st);

    for (size_t begin = 0, end = 0; rc == 0 && begin < count; begin = end) {
        uint32_t db = row_database(&rows[begin]);
        int64_t before = (int64_t)st.ms_entries;

        do {
            end++;
        } while (end < count && row_database(&rows[end]) == db);
        rc = rows_write(ls, txn, group, generation, rows + begin, end - begin);
        rc = rc != 0 ? rc : mdb_stat(txn, dbi, &st);
        row_key_counts_add(io_counts, &rows[begin], (int64_t)st.ms_entries - before);
    }
    return rc;
}

int lmdb_state_generation_new(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                              uint32_t *out)
{
    uint8_t room[STATE_KEY_BYTES_MAX];
    MDB_val key =
        lmdb_val(lmdb_state_key(group, UINT32_MAX, 0xff, kv_bytes(NULL, 0), room));
    MDB_val value;
    MDB_cursor *cursor;
    struct state_meta meta;
    uint32_t newest = 0;
    int rc = lmdb_state_meta(ls, txn, group, &meta, &newest);

    if (rc == 0 || rc == KV_EDAMAGED || rc == KV_EFORMAT) { /* The rows say enough. */
        rc = mdb_cursor_open(txn, ls->state.dbis[STATE_ROWS], &cursor);
    }
    if (rc != 0) {
        return rc;
    }
    rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE); /* At worst the mark. */
    if (rc == 0) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_PREV);
    }
    if (rc == 0 && key.mv_size > STATE_KEY_HEAD_BYTES &&
        kv_get_u32be(key.mv_data) == group) {
        newest = KV_MAX(newest, kv_get_u32be((const uint8_t *)key.mv_data + 4));
    }
    mdb_cursor_close(cursor);
    if (rc != 0 && rc != MDB_NOTFOUND) {
        return rc;
    }
    if (newest == UINT32_MAX) {
        return KV_EOVERFLOW;
    }
    *out = newest + 1;
    return 0;
}

/* What a checkpoint does inside its transaction. */
static int checkpoint_apply(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                            const struct state_meta *meta, const struct row *rows,
                            size_t count, uint32_t *out_generation,
                            bool *out_was_dropped)
{
    struct state_meta old;
    struct state_meta next = *meta;
    struct key_counts counts = {0};
    uint32_t generation = 0;
    int rc = lmdb_state_meta(ls, txn, group, &old, &generation);
    bool has_counts = rc == 0 && lmdb_key_counts_get(ls, txn, group, &old, &counts);

    *out_was_dropped = rc == 0 && old.rows_count == STATE_ROWS_DROPPED;
    if (rc == 0 && meta->applied.pos.index < old.applied.pos.index) {
        rc = KV_EINVAL; /* The state never goes back. */
    }
    if (rc == 0 && generation == 0) {
        rc = lmdb_state_generation_new(ls, txn, group, &generation);
    }
    if (rc == 0) {
        rc = rows_write_counting(ls, txn, group, generation, rows, count, &counts);
    }
    if (rc == 0 && has_counts) {
        rc = lmdb_key_counts_put(ls, txn, group, meta, &counts);
    }
    if (rc == 0) {
        next.mark = old.mark; /* mark_clear is its own verb. */
        rc = lmdb_state_meta_put(ls, txn, group, &next, generation);
    }
    *out_generation = generation;
    return rc;
}

/* Takes what blind rows replace out of the sums. No other thread writes this group's
 * rows, so the newest commit has them. */
static int sums_settle(struct lmdb_store *ls, group_id group, const struct row *rows,
                       size_t count, struct state_meta *io_meta)
{
    uint32_t generation;
    int rc = lmdb_state_generation_of(ls, group, &generation);

    if (rc == KV_EDAMAGED && count == 0 && io_meta->rows_count == 0) {
        return 0; /* A state that was dropped begins empty. */
    }
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc; /* Nothing is stored yet. */
    }
    rc = lmdb_read_begin(&ls->state, &ls->side_state_reader);
    if (rc != 0) {
        return rc;
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        struct row old;

        store_warm_delta(ls, group, rows, count, i);
        if (!rows[i].blind) {
            continue;
        }
        rc = lmdb_state_row_find(ls, ls->side_state_reader.txn, NULL, group, generation,
                                 rows[i].kind, rows[i].key, &old);
        if (rc == 0 && io_meta->rows_count == 0) {
            /* Deleted rows are back. The count must not wrap to STATE_ROWS_DROPPED. */
            rc = KV_EDAMAGED;
        } else if (rc == 0) {
            io_meta->state_hash -= row_hash(&old);
            io_meta->rows_count--;
            io_meta->rows_bytes -= old.key.len + old.value.len;
        }
        rc = rc == KV_ENOTFOUND ? 0 : rc;
    }
    lmdb_read_end(&ls->side_state_reader);
    return lmdb_error(rc);
}

/* Half of the reserve: the rows of an expiry index and the log need space too. */
uint32_t lmdb_state_delete_rows_max(const struct lmdb_store *ls)
{
    uint64_t pages = ls->ballast.full_bytes / 2 / ls->state.pages.bytes;

    return (uint32_t)KV_MAX(pages / STATE_LEAF_PAGES, UINT64_C(1));
}

/* The part of the tree that a checkpoint's rows touch, counted in their order. */
struct touched {
    uint64_t leaves;      /* That are copied and stay. */
    uint64_t freed_pages; /* That are freed without a copy that stays. */
    const uint8_t *leaf;  /* Of the last row. */
    const void *next_key; /* In the tree after the last row, if that was deleted. */
    uint32_t run_leaves;  /* Of the adjacent deleted rows that end with the last row. */
};

/* Counts one row. LMDB reuses a page that a transaction has copied and then emptied, so
 * deleting adjacent rows costs only the two leaves at the ends. */
static int touched_add(struct touched *t, MDB_cursor *cursor, struct kv_bytes wanted,
                       bool is_deleted)
{
    const struct lmdb_pages *pages = lmdb_cursor_pages(cursor);
    MDB_val key = lmdb_val(wanted);
    MDB_val value;
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
    bool exists = rc == 0 && kv_bytes_equal(lmdb_bytes(&key), wanted);

    if (rc != 0 || (is_deleted && !exists)) {
        return rc;
    }
    if (!is_deleted || key.mv_data != t->next_key) {
        t->leaves += t->run_leaves > 2; /* The last leaf of that run stays. */
        t->run_leaves = 0;
    }
    if (lmdb_page_of(pages, key.mv_data) != t->leaf) {
        t->leaf = lmdb_page_of(pages, key.mv_data);
        *(++t->run_leaves > 2 ? &t->freed_pages : &t->leaves) += 1;
    }
    t->freed_pages += exists ? value.mv_size / pages->bytes : 0;
    rc = is_deleted ? mdb_cursor_get(cursor, &key, &value, MDB_NEXT) : 0;
    t->next_key = is_deleted ? key.mv_data : NULL;
    return rc;
}

/* Replaces the estimate in `d` by one from the leaves that the rows fall into, which
 * costs a lookup per row. */
static void demand_refine(struct lmdb_store *ls, group_id group, const struct row *rows,
                          size_t count, struct lmdb_demand *d)
{
    const size_t page_bytes = ls->state.pages.bytes;
    uint32_t generation = atomic_load(&ls->generations[group]);
    struct touched t = {0};
    MDB_cursor *cursor = NULL;
    int rc = lmdb_read_begin(&ls->state, &ls->side_state_reader);

    if (rc == 0) {
        rc = mdb_cursor_open(ls->side_state_reader.txn, ls->state.dbis[STATE_ROWS],
                             &cursor);
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        uint8_t room[STATE_KEY_BYTES_MAX];

        store_warm_delta(ls, group, rows, count, i);
        rc = touched_add(
            &t, cursor,
            lmdb_state_key(group, generation, rows[i].kind, rows[i].key, room),
            rows[i].deleted);
    }
    if (cursor != NULL) {
        mdb_cursor_close(cursor);
    }
    lmdb_read_end(&ls->side_state_reader);
    if (rc == 0) {
        /* LMDB lists the numbers of freed pages on contiguous pages. */
        d->run_pages += 2 * t.freed_pages * sizeof(uint64_t) / page_bytes;
        d->pages = STATE_COMMIT_PAGES + d->run_pages + STATE_LEAF_PAGES * t.leaves +
                   3 * d->row_bytes / page_bytes;
    }
}

/* Estimates the pages that a checkpoint of these rows needs. */
static struct lmdb_demand demand_of(struct lmdb_store *ls, group_id group,
                                    const struct row *rows, size_t count)
{
    struct lmdb_demand d = {.pages = STATE_COMMIT_PAGES, .urgent = true};
    const struct lmdb_shared *shared = &ls->state.shared;

    for (size_t i = 0; i < count; i++) {
        uint64_t pages = lmdb_state_row_pages(&rows[i], ls->state.pages.bytes);

        d.pages += pages;
        if (pages > STATE_SMALL_ROW_PAGES) {
            d.run_pages += pages;
            d.long_pages += lmdb_long_pages(ROW_HEAD_BYTES + rows[i].value.len,
                                            ls->state.pages.bytes);
        } else if (rows[i].deleted) {
            d.row_bytes++; /* It adds nothing, but 0 would mean "not known". */
        } else {
            d.row_bytes += STATE_KEY_HEAD_BYTES + rows[i].key.len + ROW_HEAD_BYTES +
                           rows[i].value.len + STATE_NODE_BYTES;
        }
    }
    lmdb_env_measure(&ls->state);
    if (2 * d.pages * ls->state.pages.bytes >
        atomic_load(&ls->ballast.disk_bytes) + atomic_load(&shared->tail_bytes)) {
        demand_refine(ls, group, rows, count, &d);
    }
    return d;
}

int lmdb_state_checkpoint(struct store *s, group_id group, struct state_meta *io_meta,
                          const struct row *rows, size_t count)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct state_meta meta = *io_meta;
    struct row_sums scrubbed, checked;
    uint32_t generation = 0;
    uint32_t none = 0;
    uint64_t never = 0;
    uint64_t id;
    bool was_dropped = false;
    MDB_txn *txn;
    int rc;

    if (group >= ls->groups_max) {
        return KV_EINVAL;
    }
    rc = KV_FAILPOINT(checkpoint);
    if (rc == 0) {
        rc = sums_settle(ls, group, rows, count, &meta);
    }
    if (rc == 0) {
        struct lmdb_demand d = demand_of(ls, group, rows, count);

        scrubbed = lmdb_scrub_sums_after(ls, &ls->scrub, group, rows, count);
        checked = lmdb_scrub_sums_after(ls, &ls->check, group, rows, count);
        rc = lmdb_write_begin(&ls->state, &d, &txn);
    }
    if (rc != 0) {
        return rc;
    }
    rc =
        checkpoint_apply(ls, txn, group, &meta, rows, count, &generation, &was_dropped);
    if (rc == 0) {
        rc = KV_FAILPOINT(checkpoint_rows);
    }
    id = (uint64_t)mdb_txn_id(txn);
    rc = lmdb_write_end(&ls->state, txn, rc);
    (void)KV_FAILPOINT(checkpoint_written);
    if (rc == 0) {
        *io_meta = meta;
        ls->scrub.sums = scrubbed;
        ls->check.sums = checked;
        atomic_fetch_add(&ls->checkpoints, 1);
        (void)atomic_compare_exchange_strong(&ls->state_known[group], &never, id);
        /* The group's first: from now on there is something to read. */
        (void)atomic_compare_exchange_strong(&ls->generations[group], &none,
                                             generation);
        if (was_dropped) {
            atomic_store(&ls->damaged[group], 0);
        }
    }
    return rc;
}

int lmdb_state_mark_clear(struct store *s, group_id group)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct lmdb_demand d = {.pages = 16, .urgent = true};
    struct state_meta meta;
    uint32_t generation;
    MDB_txn *txn;
    int rc = lmdb_write_begin(&ls->state, &d, &txn);

    if (rc != 0) {
        return rc;
    }
    rc = lmdb_state_meta(ls, txn, group, &meta, &generation);
    if (rc == 0 && generation == 0) {
        rc = KV_EINVAL;
    }
    if (rc == 0) {
        meta.mark = false;
        rc = lmdb_state_meta_put(ls, txn, group, &meta, generation);
    }
    if (rc == 0) {
        rc = KV_FAILPOINT(mark_clear);
    }
    rc = lmdb_write_end(&ls->state, txn, rc);
    (void)KV_FAILPOINT(mark_cleared);
    return rc;
}

/* Gives the group a new generation without rows. */
static int rows_abandon(struct store *s, group_id group, bool keeps_position)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct lmdb_demand d = {.pages = 16, .urgent = true};
    struct state_meta meta;
    uint32_t generation;
    uint32_t old = 0;
    MDB_txn *txn;
    int rc =
        group < ls->groups_max ? lmdb_write_begin(&ls->state, &d, &txn) : KV_EINVAL;

    if (rc != 0) {
        return rc;
    }
    rc = lmdb_state_meta(ls, txn, group, &meta, &old);
    if (rc == 0 && old == 0 && keeps_position) {
        rc = KV_ENOTFOUND;
    }
    rc = rc != 0 ? rc : lmdb_state_generation_new(ls, txn, group, &generation);
    if (rc == 0) {
        meta.rows_count = STATE_ROWS_DROPPED;
        meta.rows_bytes = 0;
        meta.state_hash = 0;
        meta = keeps_position ? meta : (struct state_meta){.mark = true};
        rc = lmdb_state_meta_put(ls, txn, group, &meta, generation);
    }
    if (rc == 0 && !keeps_position) {
        rc = lmdb_key_counts_put(ls, txn, group, &meta, &(struct key_counts){0});
    }
    rc = lmdb_write_end(&ls->state, txn, rc);
    if (rc == 0) {
        atomic_store(&ls->damaged[group], keeps_position ? generation : 0);
        atomic_store(&ls->generations[group], generation);
    }
    return rc;
}

int lmdb_state_drop(struct store *s, group_id group)
{
    return rows_abandon(s, group, true);
}

int lmdb_state_clear(struct store *s, group_id group)
{
    return rows_abandon(s, group, false);
}
