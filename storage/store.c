/* storage/store.c - opens a data directory and hands out the table of verbs. */
#include "storage/store.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/err.h"
#include "storage/audit_files.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/history_files.h"
#include "storage/datadir.h"
#include "storage/lmdb_defrag.h"
#include "storage/lmdb_store.h"
#include "storage/recover.h"
#include "storage/store_memory.h"

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define STORE_MAP_BYTES (1ULL << 30)
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define STORE_MAP_BYTES (1ULL << 30)
#endif
#endif
#ifndef STORE_MAP_BYTES
#define STORE_MAP_BYTES (48ULL << 30)
#endif

enum {
    STORE_RESERVE_BYTES = 64 * 1024 * 1024,
    STORE_RESERVE_PART = 8, /* The quota leaves this part to urgent writes. */
    STORE_PATH_BYTES = 4096,
    STORE_ROOM_BYTES = 8 * 1024 * 1024, /* Free on the disk before "full" ends. */
    STORE_STEP_BYTES = 8 * 1024 * 1024,
};

/* ---- small files ---- */

static int small_file_write(int dir, const char *name, struct kv_bytes bytes)
{
    int fd = openat(dir, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    int rc;

    if (fd < 0) {
        return file_error(errno);
    }
    rc = file_write(fd, bytes.data, bytes.len, 0);
    if (rc == 0 && fsync(fd) != 0) {
        rc = file_error(errno);
    }
    (void)close(fd);
    if (rc != 0) {
        file_discard(dir, name);
    }
    return rc;
}

int urgent_file_write(struct lmdb_store *ls, const char *name, struct kv_bytes bytes)
{
    int rc = small_file_write(ls->dir_fd, name, bytes);

    if (rc == KV_ENOSPACE && history_files_drop(ls->dir_fd)) {
        rc = small_file_write(ls->dir_fd, name, bytes);
    }
    if (rc == KV_ENOSPACE && ballast_give(&ls->ballast, 2 * bytes.len)) {
        rc = small_file_write(ls->dir_fd, name, bytes);
    }
    return rc;
}

/* ---- verbs of the whole store ---- */

/* After a lack of space, the next attempt has the space of the watch history. */
static int store_snapshot_make(struct store *s, group_id group,
                               struct raft_snapshot *out)
{
    int rc = lmdb_snapshot_make(s, group, out);

    if (rc == KV_ENOSPACE) {
        (void)history_files_drop(lmdb_store_of(s)->dir_fd);
    }
    return rc;
}

/* Is the environment over its quota, or still as full as its last ordinary write found
 * it? Checkpoints are urgent and never refused: the state's quota is kept here, by what
 * the groups admit. */
static bool is_full(struct lmdb_store *ls, struct lmdb_env *e)
{
    uint64_t room = KV_MIN((uint64_t)STORE_ROOM_BYTES, e->quota_bytes / 8);
    uint64_t used = atomic_load(&e->shared.used_bytes);
    uint64_t missing = ballast_missing_bytes(&ls->ballast);
    uint64_t tail = atomic_load(&e->shared.tail_bytes);
    struct statvfs fs;
    bool is_short = e == &ls->state && missing > 0 && ls->ballast.is_used_by_state;

    if (!atomic_load(&e->shared.is_full) && !is_short) {
        return used > e->quota_bytes;
    }
    if (used + STORE_ROOM_BYTES / 8 > e->quota_bytes) {
        return true;
    }
    /* Free pages count: defragmentation may have no room to return them. */
    if (atomic_load(&e->shared.free_bytes) >= room + missing) {
        return false;
    }
    if (e != &ls->state && atomic_load(&ls->state.shared.free_bytes) >= room) {
        room = KV_MIN(room, ls->ballast.full_bytes / 4); /* See ballast_adjust(). */
    }
    return fstatvfs(ls->dir_fd, &fs) != 0 ||
           (uint64_t)fs.f_bavail * fs.f_frsize + tail < 2 * missing + room;
}

static uint64_t file_bytes_of(const struct lmdb_env *e)
{
    return atomic_load(&e->shared.used_bytes) + atomic_load(&e->shared.free_bytes) +
           atomic_load(&e->shared.tail_bytes);
}

static void store_stats(struct store *s, struct store_stats *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);

    *out = (struct store_stats){
        .log_bytes = ls->log.journal.form.bytes +
                     atomic_load(&ls->log.rows.env.shared.used_bytes),
        .log_bytes_max = ls->log.journal.form.bytes + ls->log.rows.env.quota_bytes,
        .state_bytes = atomic_load(&ls->state.shared.used_bytes),
        .state_bytes_max = ls->state.quota_bytes,
        .commits = atomic_load(&ls->log.commits),
        .checkpoints = atomic_load(&ls->checkpoints),
        .log_file_bytes = file_bytes_of(&ls->log.rows.env),
        .state_file_bytes = file_bytes_of(&ls->state),
        .journal_bytes = ls->log.journal.form.bytes,
        .journal_room_bytes = disklog_room_bytes(&ls->log),
        .state_room_bytes = 1 + atomic_load(&ls->ballast.disk_bytes) +
                            atomic_load(&ls->state.shared.tail_bytes) +
                            ls->ballast.held_bytes,
        .delete_rows_max = lmdb_state_delete_rows_max(ls),
        .log_full = is_full(ls, &ls->log.rows.env),
        .state_full = is_full(ls, &ls->state),
    };
}

static void store_free(struct lmdb_store *ls)
{
    lmdb_defrag_free(lmdb_defrag_take(&ls->state));
    lmdb_defrag_free(lmdb_defrag_take(&ls->log.rows.env));
    lmdb_snapshot_make_drop(ls);
    lmdb_snapshot_install_drop(ls);
    lmdb_reader_close(&ls->state_reader);
    lmdb_reader_close(&ls->side_state_reader);
    lmdb_reader_close(&ls->make_reader);
    lmdb_warm_close(&ls->state_warm);
    lmdb_warm_close(&ls->log_warm);
    hash_index_close(&ls->found);
    notes_copy_close(&ls->notes);
    disklog_close(&ls->log);
    lmdb_env_close(&ls->state);
    if (ls->files != NULL) {
        lmdb_snapshot_close(ls);
    }
    if (ls->ballast.fd >= 0) {
        ballast_close(&ls->ballast);
    }
    if (ls->lock_fd >= 0) {
        (void)close(ls->lock_fd);
    }
    if (ls->dir_fd >= 0) {
        (void)close(ls->dir_fd); /* Last: the directory is free for others now. */
    }
    kv_mem_free((void *)ls->generations);
    kv_mem_free((void *)ls->damaged);
    kv_mem_free((void *)ls->verified);
    kv_mem_free((void *)ls->state_known);
    pthread_mutex_destroy(&ls->files_lock);
    pthread_mutex_destroy(&ls->replace_lock);
    kv_mem_free(ls);
}

static void store_close(struct store *s)
{
    store_free(lmdb_store_of(s));
}

static const struct store_ops lmdb_ops = {
    .identity_load = identity_load,
    .identity_save = identity_save,
    .note_load = note_load,
    .note_save = note_save,
    .place = note_place,
    .audit_list = audit_files_list,
    .audit_tail = audit_files_tail,
    .audit_append = audit_files_append,
    .audit_cut = audit_files_cut,
    .history_list = history_files_list,
    .history_write = history_files_write,
    .history_read = history_files_read,
    .history_trim = history_files_trim,
    .discarded_dir = discarded_files_dir,
    .discarded_write = discarded_files_write,
    .discarded_list = discarded_files_list,
    .log_write = disklog_write,
    .log_load = disklog_load,
    .log_meta = disklog_meta,
    .log_read = disklog_read,
    .log_sizes = disklog_sizes,
    .log_is_old = disklog_is_old,
    .log_flush = disklog_flush,
    .log_sweep = disklog_sweep,
    .log_repair = disklog_repair,
    .state_load = lmdb_state_load,
    .state_get = lmdb_state_get,
    .state_range = lmdb_state_range,
    .key_counts = lmdb_key_counts,
    .span_is_warm = store_span_is_warm,
    .spans_warm = store_spans_warm,
    .all_is_warm = store_all_is_warm,
    .checkpoint = lmdb_state_checkpoint,
    .snapshot_make = store_snapshot_make,
    .snapshot_read = lmdb_snapshot_read,
    .chunk_store = lmdb_snapshot_chunk_store,
    .chunk_offset = lmdb_snapshot_chunk_offset,
    .install = lmdb_snapshot_install,
    .mark_clear = lmdb_state_mark_clear,
    .state_clear = lmdb_state_clear,
    .state_drop = lmdb_state_drop,
    .rebuild_get = state_rebuild_get,
    .rebuild_set_aside = state_rebuild_set_aside,
    .rebuild_finish = state_rebuild_finish,
    .sweep = lmdb_state_sweep,
    .reclaim = lmdb_reclaim,
    .scrub = lmdb_scrub,
    .rows_check = lmdb_rows_check,
    .stats = store_stats,
    .memory_add = store_memory_add,
    .close = store_close,
};

/* ---- opening ---- */

static uint64_t map_bytes_of(const struct store_options *o)
{
    return o->map_bytes != 0 ? o->map_bytes : STORE_MAP_BYTES;
}

/* What log and state may take each, but for urgent writes. */
static uint64_t quota_bytes_of(const struct store_options *o)
{
    uint64_t map = map_bytes_of(o);

    return o->quota_bytes != 0 ? o->quota_bytes : map - map / STORE_RESERVE_PART;
}

static int log_open(const struct opening *op)
{
    const struct disklog_options o = {
        .dir_fd = op->ls->dir_fd,
        .dir = op->o->dir,
        .map_bytes = map_bytes_of(op->o),
        .quota_bytes = quota_bytes_of(op->o),
        .journal_bytes = op->o->journal_bytes,
        .nonce_seed = op->o->incarnation_seed,
        .groups_max = op->ls->groups_max,
        .ballast = &op->ls->ballast,
    };
    const char *reason = "";
    int rc = disklog_open(&op->ls->log, &o, &reason);

    (void)KV_FAILPOINT(open_log);
    if (rc != 0) {
        return open_failed(op, rc, "%s/log: %s", op->o->dir,
                           reason[0] != 0 ? reason : kv_err_text(rc));
    }
    return 0;
}

static int state_env_open(const struct opening *op)
{
    static const char *const names[] = {"groups", "rows", "node"};
    char path[STORE_PATH_BYTES];
    const char *reason = "";
    struct lmdb_env *e = &op->ls->state;
    struct lmdb_env_options o = {
        .dir_fd = op->ls->dir_fd,
        .path = path,
        .name = op->ls->rebuild.is_provisional ? STATE_PROVISIONAL_DIR : "state",
        .flags = MDB_NORDAHEAD,
        .map_bytes = map_bytes_of(op->o),
        .quota_bytes = quota_bytes_of(op->o),
        .databases = names,
        .databases_count = KV_ARRAY_COUNT(names),
        .marked_count = 2,
        .is_state = true,
        .ballast = &op->ls->ballast,
    };
    int rc;

    _Static_assert(KV_ARRAY_COUNT(names) == STATE_NODE + 1, "all databases");
    if (snprintf(path, sizeof path, "%s/%s", op->o->dir, o.name) >= (int)sizeof path) {
        return open_failed(op, KV_EINVAL, "the path of the data directory is too long");
    }
    rc = lmdb_env_open(e, &o, &reason);
    if (rc == 0) {
        rc = lmdb_env_verify(e, &reason);
    }
    (void)KV_FAILPOINT(open_state);
    if (rc != 0) {
        return open_failed(op, rc, "%s: %s", path,
                           reason[0] != 0 ? reason : kv_err_text(rc));
    }
    return 0;
}

/* Groups that log or state know tell one story. */
static int groups_recover(const struct opening *op)
{
    struct store *s = &op->ls->base;

    for (group_id g = 0; g < op->ls->groups_max; g++) {
        const char *reason = "";
        int rc;

        rc = recover_group(s, g, &reason);
        if (rc == KV_EDAMAGED) {
            continue; /* The group finds the damage when it loads, and says so. */
        }
        if (rc != 0) {
            return open_failed(op, rc, "%s, group %u: %s", op->o->dir, (unsigned)g,
                               reason[0] != 0 ? reason : kv_err_text(rc));
        }
    }
    return 0;
}

static int tables_make(const struct opening *op)
{
    struct lmdb_store *ls = op->ls;

    ls->groups_max = op->o->groups_max;
    ls->generations = kv_mem_zalloc(ls->groups_max * sizeof *ls->generations);
    ls->damaged = kv_mem_zalloc(ls->groups_max * sizeof *ls->damaged);
    ls->verified = kv_mem_zalloc(ls->groups_max * sizeof *ls->verified);
    ls->state_known = kv_mem_zalloc(ls->groups_max * sizeof *ls->state_known);
    ls->files = kv_mem_zalloc(ls->groups_max * sizeof *ls->files);
    return ls->generations != NULL && ls->damaged != NULL && ls->verified != NULL &&
                   ls->state_known != NULL && ls->files != NULL
               ? 0
               : KV_ENOMEM;
}

static int state_parts_open(const struct opening *op)
{
    struct lmdb_store *ls = op->ls;
    int rc;

    state_rebuild_open(ls, op->o->state_is_damaged);
    rc = state_env_open(op);
    if (rc == 0) {
        rc = store_warm_open(ls);
    }
    if (rc == 0) {
        rc = hash_index_open(&ls->found, ls->state.map, ls->state.pages);
    }
    return rc;
}

static int open_parts(const struct opening *op)
{
    const char *reason = "";
    uint64_t reserve = op->o->reserve_bytes;
    bool is_new = false;
    int rc = datadir_open(op, &is_new);

    if (rc == 0) {
        lmdb_defrag_clear(op->ls->dir_fd, "log");
        lmdb_defrag_clear(op->ls->dir_fd, "state");
        rc = ballast_open(&op->ls->ballast, op->ls->dir_fd,
                          reserve != 0 ? reserve : STORE_RESERVE_BYTES);
    }
    if (rc == 0) {
        rc = log_open(op);
    }
    if (rc == 0) {
        rc = datadir_clear(op);
    }
    if (rc == 0) {
        rc = state_parts_open(op);
    }
    if (rc == 0) {
        rc = identity_open(op->ls, op->o->incarnation_seed, &reason);
        if (rc != 0 && reason[0] != 0) {
            return open_failed(op, rc, "%s: %s", op->o->dir, reason);
        }
    }
    if (rc == 0 && is_new) {
        rc = datadir_finish(op);
    }
    if (rc == 0) {
        note_place_make(op->ls);
        rc = lmdb_snapshot_open(op->ls);
    }
    if (rc == 0 && (op->ls->rebuild.is_provisional || op->o->state_may_be_old)) {
        rc = state_rebuild_mark_lost(op->ls);
    }
    if (rc == 0) {
        (void)KV_FAILPOINT(open_snapshots);
        rc = lmdb_verify(op->ls);
    }
    if (rc == 0) {
        (void)KV_FAILPOINT(open_verified);
        rc = groups_recover(op);
    }
    /* Otherwise the first put would be proposed, and then wait until space is freed.
     * is_full() decides whether the remaining space is enough. */
    if (rc == 0 && !is_new &&
        (!ballast_is_full(&op->ls->ballast) ||
         file_available_bytes(op->ls->dir_fd) < STORE_ROOM_BYTES)) {
        atomic_store(&op->ls->log.rows.env.shared.is_full, true);
    }
    return rc;
}

int store_open(const struct store_options *o, struct store **out, char *error_text,
               size_t error_bytes)
{
    struct opening op = {.o = o, .text = error_text, .text_bytes = error_bytes};
    int rc;

    if (error_bytes > 0) {
        error_text[0] = 0;
    }
    op.ls = kv_mem_zalloc(sizeof *op.ls);
    if (op.ls == NULL) {
        return open_failed(&op, KV_ENOMEM, "out of memory");
    }
    op.ls->base.ops = &lmdb_ops;
    op.ls->step_bytes = o->step_bytes != 0 ? o->step_bytes : STORE_STEP_BYTES;
    op.ls->dir_fd = -1;
    op.ls->lock_fd = -1;
    op.ls->snap_fd = -1;
    op.ls->ballast.fd = -1;
    discarded_files_init(&op.ls->discarded, o);
    pthread_mutex_init(&op.ls->files_lock, NULL);
    pthread_mutex_init(&op.ls->replace_lock, NULL);
    rc = tables_make(&op);
    if (rc == 0) {
        rc = open_parts(&op);
    }
    if (rc != 0) {
        int os_error = errno;

        if (error_bytes > 0 && error_text[0] == 0) {
            (void)open_failed(&op, rc, "%s: %s", o->dir, kv_err_text(rc));
        }
        rc = datadir_explain(&op, rc, os_error);
        store_free(op.ls);
        return rc;
    }
    datadir_warn(&op);
    (void)KV_FAILPOINT(open_done);
    *out = &op.ls->base;
    return 0;
}

int store_seal(struct store *s)
{
    note_place_seal(lmdb_store_of(s));
    errno = 0;
    return disklog_seal(&lmdb_store_of(s)->log);
}
