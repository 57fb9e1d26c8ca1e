/* storage/lmdb_snap_install.c - a received snapshot becomes the state, step by step. */
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/lmdb_snapfile.h"

enum {
    INSTALL_ROW_PAGES = 512, /* More than the longest row needs. */
    INSTALL_RESERVE_PART =
        8, /* Of the reserve: the largest snapshot that may use it. */
};

/* A snapshot on its way into the state, a step in each call. */
struct snap_install {
    group_id group;
    struct raft_snapshot snap;
    struct snap_frames frames;
    bool is_open;             /* frames is. */
    bool is_whole;            /* The file is what it should be: rows are written. */
    uint32_t generation;      /* The new one; 0 before the first row. */
    struct key_counts counts; /* Of the rows written. */
};

/* ---- space ---- */

bool lmdb_snapshot_shrinks(struct lmdb_store *ls, group_id group,
                           const struct raft_snapshot *snap)
{
    struct lmdb_reader *r = &ls->side_state_reader;
    struct state_meta meta;
    uint32_t generation;
    bool shrinks = lmdb_read_begin(&ls->state, r) == 0 &&
                   lmdb_state_meta(ls, r->txn, group, &meta, &generation) == 0 &&
                   snap->bytes < meta.rows_bytes;

    lmdb_read_end(r);
    return shrinks;
}

bool lmdb_snapshot_is_urgent(struct lmdb_store *ls, group_id group,
                             const struct raft_snapshot *snap)
{
    return snap->bytes <= ls->ballast.full_bytes / INSTALL_RESERVE_PART &&
           lmdb_snapshot_shrinks(ls, group, snap);
}

/* Estimates a step of `step_pages`. A replica that missed deletes frees its space only
 * by installing a snapshot, so such an install must proceed on a full disk. */
static struct lmdb_demand demand_of(struct lmdb_store *ls,
                                    const struct snap_install *in, uint64_t step_pages)
{
    /* Rows fill their pages at least by a third. */
    uint64_t rest =
        32 + 3 * (in->snap.bytes - in->frames.offset) / ls->state.pages.bytes;
    uint64_t pages = KV_MIN(step_pages + INSTALL_ROW_PAGES, rest);

    return (struct lmdb_demand){
        .pages = pages,
        .run_pages = pages,
        .urgent = lmdb_snapshot_is_urgent(ls, in->group, &in->snap),
        .frees = lmdb_snapshot_shrinks(ls, in->group, &in->snap),
    };
}

/* ---- the steps ---- */

/* Reads on in the file. 0: it is exactly the snapshot; KV_EAGAIN: so far; KV_EDAMAGED:
 * it is not. */
static int verify_step(struct lmdb_store *ls, struct snap_install *in)
{
    struct snap_frames *f = &in->frames;
    uint64_t end = f->offset + ls->step_bytes;
    enum snapshot_item item;
    struct row row;
    int rc;

    do {
        rc = snap_frames_next(f, &item, &row);
    } while (rc == 0 && f->offset < end);
    if (rc != KV_ENOTFOUND) {
        return rc == 0 ? KV_EAGAIN : rc;
    }
    return f->reader.last == SNAPSHOT_END && f->offset == in->snap.bytes &&
                   snapshot_head_is(&f->reader.head, in->group, &in->snap)
               ? 0
               : KV_EDAMAGED;
}

/* From the file's beginning again, now for its rows. */
static int rows_begin(struct lmdb_store *ls, struct snap_install *in)
{
    int rc;

    snap_frames_close(&in->frames);
    in->is_open = false;
    rc = snap_frames_open(&in->frames, ls, in->group, in->snap.id);
    in->is_open = rc == 0;
    in->is_whole = rc == 0;
    return rc == 0 ? KV_FAILPOINT(install) : rc;
}

/* Writes rows while the transaction is small; *out_end: there are no more. */
static int rows_write(struct lmdb_store *ls, struct snap_install *in, MDB_txn *txn,
                      uint64_t pages_max, bool *out_end)
{
    enum snapshot_item item = SNAPSHOT_HEAD;
    uint64_t pages = 0;
    int rc = 0;

    while (rc == 0 && item != SNAPSHOT_END && pages < pages_max) {
        struct row row;

        rc = snap_frames_next(&in->frames, &item, &row);
        if (rc == KV_ENOTFOUND) {
            rc = KV_EDAMAGED; /* It was whole when it was verified. */
        }
        if (rc == 0 && item == SNAPSHOT_ROW) {
            rc = lmdb_state_row_put(ls, txn, in->group, in->generation, &row);
            row_key_counts_add(&in->counts, &row, 1);
            pages += lmdb_state_row_pages(&row, ls->state.pages.bytes);
        }
    }
    *out_end = item == SNAPSHOT_END;
    return rc;
}

/* One transaction. 0: it switched the state in; KV_EAGAIN: there are more rows. */
static int rows_step(struct lmdb_store *ls, struct snap_install *in)
{
    uint64_t pages = ls->step_bytes / ls->state.pages.bytes + 1;
    struct lmdb_demand d = demand_of(ls, in, pages);
    bool is_end = false;
    MDB_txn *txn;
    int rc = lmdb_write_begin(&ls->state, &d, &txn);

    if (rc != 0) {
        return rc;
    }
    if (in->generation == 0) {
        rc = lmdb_state_generation_new(ls, txn, in->group, &in->generation);
    }
    if (rc == 0) {
        rc = rows_write(ls, in, txn, pages, &is_end);
    }
    if (rc == 0 && is_end) {
        struct state_meta meta = in->frames.reader.head.meta;

        meta.mark = true;
        rc = lmdb_state_meta_put(ls, txn, in->group, &meta, in->generation);
        rc = rc != 0 ? rc : lmdb_key_counts_put(ls, txn, in->group, &meta, &in->counts);
        if (rc == 0) {
            rc = KV_FAILPOINT(install_switch);
        }
    }
    rc = lmdb_write_end(&ls->state, txn, rc);
    if (is_end) {
        (void)KV_FAILPOINT(install_switched);
        return rc;
    }
    (void)KV_FAILPOINT(install_batch);
    return rc == 0 ? KV_EAGAIN : rc;
}

/* ---- one install ---- */

uint32_t lmdb_snapshot_installing(const struct lmdb_store *ls, group_id group)
{
    const struct snap_install *in = ls->installing;

    return in != NULL && in->group == group ? in->generation : 0;
}

void lmdb_snapshot_install_drop(struct lmdb_store *ls)
{
    struct snap_install *in = ls->installing;

    if (in == NULL) {
        return;
    }
    ls->installing = NULL;
    if (in->is_open) {
        snap_frames_close(&in->frames);
    }
    kv_mem_free(in);
}

static void received_forget(struct lmdb_store *ls, group_id group, uint64_t id)
{
    pthread_mutex_lock(&ls->files_lock);
    if (ls->files[group] != NULL && ls->files[group]->received.id == id) {
        ls->files[group]->received = (struct snapshot_file){0};
    }
    pthread_mutex_unlock(&ls->files_lock);
    snap_delete(ls, group, id, "recv");
}

/* 0; KV_EINVAL: it is not there, or older than the state; others. */
static int install_begin(struct lmdb_store *ls, group_id group,
                         const struct raft_snapshot *snap)
{
    struct lmdb_reader *r = &ls->side_state_reader;
    struct snap_install *in;
    struct state_meta old;
    uint32_t generation;
    uint64_t stored;
    int rc = lmdb_snapshot_chunk_offset(&ls->base, group, snap->id, &stored);

    if (rc != 0 || stored == 0) {
        return KV_EINVAL;
    }
    rc = lmdb_read_begin(&ls->state, r);
    if (rc != 0) {
        return rc;
    }
    rc = lmdb_state_meta(ls, r->txn, group, &old, &generation);
    lmdb_read_end(r);
    if (rc == 0 && snap->last.pos.index < old.applied.pos.index) {
        return KV_EINVAL; /* The state never goes back. */
    }
    if (rc != 0 && rc != KV_EDAMAGED) { /* A damaged state is what it replaces. */
        return lmdb_error(rc);
    }
    in = kv_mem_zalloc(sizeof *in);
    if (in == NULL) {
        return KV_ENOMEM;
    }
    in->group = group;
    in->snap = *snap;
    ls->installing = in;
    rc = snap_frames_open(&in->frames, ls, group, snap->id);
    in->is_open = rc == 0;
    return rc == KV_ENOTFOUND ? KV_EDAMAGED : rc;
}

int lmdb_snapshot_install(struct store *s, group_id group,
                          const struct raft_snapshot *snap)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct snap_install *in;
    int rc = ls->installing == NULL ? install_begin(ls, group, snap) : 0;

    in = ls->installing;
    if (in == NULL) {
        return rc;
    }
    KV_ASSERT(in->group == group && in->snap.id == snap->id); /* One at a time. */
    if (rc == 0 && !in->is_whole) {
        rc = verify_step(ls, in);
        if (rc == 0) {
            rc = rows_begin(ls, in);
        }
    }
    if (rc == 0) {
        rc = rows_step(ls, in);
    }
    if (rc == KV_EAGAIN) {
        return rc;
    }
    lmdb_snapshot_install_drop(ls);
    if (rc == 0 || rc == KV_EDAMAGED || rc == KV_EFORMAT) {
        received_forget(ls, group, snap->id);
        (void)KV_FAILPOINT(install_forgot);
    }
    return rc == KV_EFORMAT ? KV_EDAMAGED : rc;
}
