/* storage/lmdb_reclaim.c - decides when unused space returns to the file system.
 *
 * About once a second the store truncates unused preallocation, deletes snapshot files
 * that nobody reads, refills the ballast, and considers defragmenting its two LMDB
 * files (storage/lmdb_defrag.h), one at a time.
 *
 * Overwriting keys does not cause defragmentation, although copy-on-write can keep up
 * to three versions of every page in the file: the data must have shrunk by half, or
 * fill at most a fifth of the file. A file that grows again afterwards is left alone
 * for RECLAIM_PAUSE_MS, unless the disk is full.
 */
#include "common/base/err.h"
#include "storage/history_files.h"
#include "storage/lmdb_defrag.h"
#include "storage/lmdb_store.h"

enum {
    RECLAIM_CHECK_MS = 900, /* A little less than the interval of the calls. */
    RECLAIM_TRIM_MS = 10 * 1000,
    RECLAIM_PAUSE_MS = 10 * 60 * 1000,
    RECLAIM_FREE_STEPS = 2, /* Minimum free space to reclaim, in step_bytes. */
    RECLAIM_SPARSE = 4,     /* Free-to-used page ratio beyond what overwrites cause. */
    RECLAIM_LOG_STEP_PART = 8, /* Smaller steps for the log: commits wait for them. */
    RECLAIM_SNAPSHOT_CHECKS = 300,
    RECLAIM_SNAPSHOT_CHECKS_FULL = 30, /* On a full disk. */
};

/* One of the two environments. */
struct target {
    struct lmdb_store *ls;
    struct lmdb_env *env;
    struct reclaim_file *file;
    const char *name;
    pthread_mutex_t *lock; /* Excludes other threads' writes; NULL if there are none. */
};

static void writes_stop(const struct target *t)
{
    if (t->lock != NULL) {
        pthread_mutex_lock(t->lock);
    }
}

static void writes_start(const struct target *t)
{
    if (t->lock != NULL) {
        pthread_mutex_unlock(t->lock);
    }
}

static bool is_state(const struct target *t)
{
    return t->env == &t->ls->state;
}

/* Returns the size of the file without its preallocation. */
static uint64_t pages_bytes(const struct lmdb_env *e)
{
    return atomic_load(&e->shared.used_bytes) + atomic_load(&e->shared.free_bytes);
}

/* ---- defragmenting ---- */

/* Runs inside lmdb_env_swap(). Addresses and transaction ids have changed. */
static void state_swapped(void *ctx)
{
    const struct target *t = ctx;
    struct lmdb_store *ls = t->ls;

    ls->found.map = ls->found.places != NULL ? ls->state.map : NULL;
    ls->found.pages = ls->state.pages;
    /* No commit has this id, so the next read clears the index. */
    ls->found.txn_id = 0;
    for (group_id g = 0; g < ls->groups_max; g++) {
        if (atomic_load(&ls->state_known[g]) != 0) {
            atomic_store(&ls->state_known[g], 1);
        }
    }
}

/* Switches to a complete copy. Returns as lmdb_defrag_switch(). */
static int defrag_switch(struct target *t)
{
    int rc;

    if (is_state(t) && t->ls->making != NULL) {
        return KV_EAGAIN; /* Its read transaction stays open between steps. */
    }
    lmdb_warm_map_find(lmdb_defrag_copy(t->env));
    pthread_mutex_lock(&t->ls->replace_lock);
    rc = lmdb_defrag_switch(t->env, is_state(t) ? state_swapped : NULL, t);
    pthread_mutex_unlock(&t->ls->replace_lock);
    return rc;
}

/* Ends a defragmentation and reports out->result. */
static void defrag_end(const struct target *t, uint64_t now_ms,
                       struct store_reclaim *out)
{
    struct reclaim_file *f = t->file;
    uint64_t used = atomic_load(&t->env->shared.used_bytes);
    struct lmdb_defrag *d;

    writes_stop(t);
    d = lmdb_defrag_take(t->env);
    out->new_bytes = out->result == 0 ? t->env->file_bytes : used;
    writes_start(t);
    lmdb_defrag_free(d);
    out->file = t->name;
    f->pause_ms = now_ms + RECLAIM_PAUSE_MS;
    if (out->result == 0) {
        f->after_bytes = pages_bytes(t->env);
        f->failed_bytes = 0;
        f->peak_bytes = used;
        f->warn_ms = 0;
    } else {
        f->after_bytes = 0;
        f->failed_bytes = used;
    }
    ballast_adjust(&t->ls->ballast, false);
    lmdb_env_measure(&t->ls->state);
}

/* Takes one step, starting a defragmentation if necessary. Any error is fatal. */
static int defrag_step(struct target *t, uint64_t now_ms, struct store_reclaim *out)
{
    uint64_t step_bytes = t->ls->step_bytes / (is_state(t) ? 1 : RECLAIM_LOG_STEP_PART);
    int rc = 0;

    writes_stop(t);
    out->old_bytes = t->env->file_bytes;
    if (t->env->defrag == NULL) {
        rc = lmdb_defrag_begin(t->env);
        if (rc == 0 && is_state(t)) {
            rc = note_place_keep(t->ls, "state/defrag/data.mdb");
        }
    }
    if (rc == 0) {
        rc = lmdb_defrag_step(t->env, step_bytes);
    }
    if (rc == 0) {
        rc = defrag_switch(t);
    }
    writes_start(t);
    if (atomic_load(&t->env->shared.is_broken)) {
        return KV_EIO;
    }
    if (rc == KV_EAGAIN) {
        out->more = true;
    } else {
        out->result = rc;
        defrag_end(t, now_ms, out);
    }
    return 0;
}

/* ---- deciding ---- */

/* Records what is in use, and returns whether the file should be defragmented now. */
static bool defrag_check(const struct target *t, uint64_t now_ms, bool is_full)
{
    struct reclaim_file *f = t->file;
    uint64_t least = RECLAIM_FREE_STEPS * t->ls->step_bytes;
    uint64_t used = atomic_load(&t->env->shared.used_bytes);
    uint64_t unused = atomic_load(&t->env->shared.free_bytes);
    /* While keys are still being deleted, a later copy is smaller. */
    bool is_steady = f->peak_bytes != 0 && used + used / 16 >= f->last_bytes;
    bool may_repeat;

    if (f->failed_bytes != 0) {
        may_repeat = used <= f->failed_bytes / 2;
    } else {
        may_repeat = is_full || used + unused < f->after_bytes + least;
    }
    /* After open, only the size of the file tells how large the data once was. */
    if (f->peak_bytes == 0) {
        f->peak_bytes = used + unused;
    } else {
        f->peak_bytes = KV_MAX(f->peak_bytes, used);
    }
    f->last_bytes = used;
    return is_steady && unused >= least && (now_ms >= f->pause_ms || may_repeat) &&
           (used <= f->peak_bytes / 2 || unused >= RECLAIM_SPARSE * used);
}

/* Returns whether the copy fits on the disk. Reports a lack of space at most once per
 * RECLAIM_PAUSE_MS. */
static bool defrag_fits(const struct target *t, uint64_t now_ms,
                        struct store_reclaim *out)
{
    if (lmdb_defrag_fits(t->env)) {
        return true;
    }
    if (history_files_drop(t->env->options.dir_fd) && lmdb_defrag_fits(t->env)) {
        return true;
    }
    if (now_ms >= t->file->warn_ms && out->file == NULL) {
        t->file->warn_ms = now_ms + RECLAIM_PAUSE_MS;
        out->file = t->name;
        out->result = KV_ENOSPACE;
        out->old_bytes = pages_bytes(t->env);
        out->new_bytes = atomic_load(&t->env->shared.used_bytes);
    }
    return false;
}

/* Releases the space that needs no copy. Returns true if the disk is full. */
static bool space_return(struct lmdb_store *ls, const struct target targets[2],
                         uint64_t now_ms)
{
    struct store_stats stats;
    bool is_full;

    lmdb_env_measure(&ls->state);
    ls->base.ops->stats(&ls->base, &stats);
    is_full = stats.log_full || stats.state_full;
    if (!is_full) {
        is_full = !ballast_is_full(&ls->ballast);
    }
    if (is_full || now_ms >= ls->reclaim.trim_ms) {
        ls->reclaim.trim_ms = now_ms + RECLAIM_TRIM_MS;
        for (size_t i = 0; i < 2; i++) {
            writes_stop(&targets[i]);
            lmdb_env_trim(targets[i].env, !is_full);
            writes_start(&targets[i]);
        }
    }
    lmdb_snapshot_expire(ls, is_full ? RECLAIM_SNAPSHOT_CHECKS_FULL
                                     : RECLAIM_SNAPSHOT_CHECKS);
    ballast_adjust(&ls->ballast, stats.log_full);
    lmdb_env_measure(&ls->state);
    return is_full;
}

int lmdb_reclaim(struct store *s, uint64_t now_ms, struct store_reclaim *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct target targets[2] = {
        {ls, &ls->state, &ls->reclaim.state, "state/data.mdb", NULL},
        {ls, &ls->log.rows.env, &ls->reclaim.log, "log/data.mdb", &ls->log.mover.lock},
    };
    struct target *next = NULL;

    *out = (struct store_reclaim){0};
    for (size_t i = 0; i < 2; i++) {
        if (targets[i].env->defrag != NULL) {
            next = &targets[i];
        }
    }
    if (ls->rebuild.is_provisional) {
        return 0; /* Nothing grows or shrinks, and the state is not state/data.mdb. */
    }
    if (next == NULL && now_ms >= ls->reclaim.look_ms) {
        bool is_full = space_return(ls, targets, now_ms);

        state_rebuild_poll(ls);
        ls->reclaim.look_ms = now_ms + RECLAIM_CHECK_MS;
        for (size_t i = 0; i < 2; i++) {
            /* Both files are checked, because the check records their sizes. */
            bool is_due = defrag_check(&targets[i], now_ms, is_full);

            if (is_due && next == NULL && defrag_fits(&targets[i], now_ms, out)) {
                next = &targets[i];
            }
        }
    }
    if (next == NULL) {
        return 0;
    }
    return defrag_step(next, now_ms, out);
}
