/* storage/disklog_open.c - opens the log: reads LMDB, then replays the journal.
 *
 * A new or migrated log is built in log/next, and its data.mdb is renamed into log/
 * when complete. Files of format 1 are untouched before the rename, and only deleted
 * after it.
 *
 * A last commit that a crash tore is discarded. A damaged last commit stops the node,
 * because it may have been acknowledged. Earlier commits that are damaged or lost leave
 * holes (storage/log_scan.h).
 *
 * A missing journal is accepted only if LMDB has the clean mark (storage/log_rows.h); a
 * new journal is created then. The mark is removed before the journal is written. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "storage/disklog.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/legacy/log_v1.h"

enum {
    LOG_PATH_BYTES = 4096,
    JOURNAL_BYTES = 256 * 1024 * 1024,
    /* By default, at most 1/16 of the quota and of the free space. */
    JOURNAL_PER_SPACE = 16,
};

/* What opening found in LMDB. */
struct stored_form {
    uint64_t journal_bytes; /* As the boundary records it; 0: no journal. */
    bool is_clean;
};

/* ---- the environment ---- */

static int rows_open(struct log_rows *r, const struct disklog_options *o,
                     const char *name, const char **out_reason)
{
    char path[LOG_PATH_BYTES];
    const struct log_rows_options rows = {
        .dir_fd = o->dir_fd,
        .path = path,
        .name = name,
        .map_bytes = o->map_bytes,
        .quota_bytes = o->quota_bytes,
        .ballast = o->ballast,
        .groups_max = o->groups_max,
        .is_read_only = o->is_read_only,
    };

    if (snprintf(path, sizeof path, "%s/%s", o->dir, name) >= (int)sizeof path) {
        *out_reason = "the path of the data directory is too long";
        return KV_EINVAL;
    }
    return log_rows_open(r, &rows, out_reason);
}

static void rows_blame(struct disklog *l)
{
    (void)snprintf(l->file_read, sizeof l->file_read, "data.mdb");
}

/* ---- a new log ---- */

static uint64_t journal_bytes_of(const struct disklog_options *o)
{
    uint64_t bytes =
        KV_MIN((uint64_t)JOURNAL_BYTES, o->quota_bytes / JOURNAL_PER_SPACE);
    struct statvfs fs;

    if (o->journal_bytes != 0) {
        return o->journal_bytes;
    }
    if (fstatvfs(o->dir_fd, &fs) == 0) {
        bytes = KV_MIN(bytes, (uint64_t)fs.f_bavail * fs.f_frsize / JOURNAL_PER_SPACE);
    }
    return bytes;
}

/* Deletes log/next. The directory goes last, as it marks an incomplete creation. */
static int next_clear(int log_fd)
{
    static const char *const names[] = {"next/data.mdb", "next/lock.mdb",
                                        "next/data.mdb-lock"};

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        if (unlinkat(log_fd, names[i], 0) != 0 && errno != ENOENT) {
            return KV_EIO;
        }
    }
    if (unlinkat(log_fd, "next", AT_REMOVEDIR) != 0 && errno != ENOENT) {
        return KV_EIO;
    }
    return 0;
}

/* Creates the journal and log/next/data.mdb, and migrates any log of format 1. */
static int next_make(const struct disklog_options *o, int log_fd,
                     const char **out_reason)
{
    struct log_boundary boundary = {.from.number = 1};
    struct log_rows rows;
    int rc;

    boundary.form.nonce = kv_hash64(&o->nonce_seed, sizeof o->nonce_seed);
    if (o->journal_bytes != STORE_JOURNAL_NONE) {
        boundary.form.bytes = journal_bytes_of(o);
        rc = journal_file_make(log_fd, boundary.form.nonce, &boundary.form.bytes);
        if (rc != 0) {
            return rc;
        }
    }
    boundary.from.place = journal_first_place(&boundary.form);
    rc = rows_open(&rows, o, "log/next", out_reason);
    if (rc == 0) {
        rc = log_v1_migrate(log_fd, &rows, &boundary, out_reason);
    }
    log_rows_close(&rows);
    return rc;
}

/* Durably renames the new data.mdb into log/. */
static int next_install(int log_fd)
{
    int next_fd = openat(log_fd, "next", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc = KV_EIO;

    if (next_fd < 0) {
        return KV_EIO;
    }
    /* The journal's name must be durable before the data.mdb that refers to it. */
    if (fsync(log_fd) != 0) {
        goto out;
    }
    if (renameat(next_fd, "data.mdb", log_fd, "data.mdb") != 0) {
        goto out;
    }
    if (fsync(next_fd) != 0) {
        goto out;
    }
    if (fsync(log_fd) != 0) {
        goto out;
    }
    rc = 0;
out:
    (void)close(next_fd);
    return rc;
}

static int log_make(const struct disklog_options *o, int log_fd,
                    const char **out_reason)
{
    int rc = journal_file_clear(log_fd, 0);

    if (rc == 0) {
        rc = next_clear(log_fd);
    }
    if (rc == 0 && mkdirat(log_fd, "next", 0700) != 0) {
        rc = file_error(errno);
    }
    if (rc == 0 && fsync(log_fd) != 0) {
        rc = file_error(errno);
    }
    if (rc == 0) {
        rc = next_make(o, log_fd, out_reason);
    }
    (void)KV_FAILPOINT(log_next);
    if (rc == 0) {
        rc = next_install(log_fd);
    }
    (void)KV_FAILPOINT(log_taken);
    return rc;
}

/* Opens log/, creating it durably if it is missing. */
static int log_dir_open(const struct disklog_options *o, int *out_fd)
{
    if (mkdirat(o->dir_fd, "log", 0700) != 0 && errno != EEXIST) {
        return file_error(errno);
    }
    *out_fd = openat(o->dir_fd, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fsync(o->dir_fd) != 0) {
        return KV_EIO;
    }
    return *out_fd < 0 ? KV_EIO : 0;
}

/* ---- replaying the journal ---- */

/* The journal as a source of frames (storage/log_scan.h). */
struct journal_source {
    struct log_source base;
    struct disklog *l;
};

static int source_frame(struct log_source *base, uint64_t place, const uint8_t **out_at,
                        struct frame *out)
{
    struct disklog *l = ((struct journal_source *)base)->l;

    return log_reader_frame(l, &l->loop, place, out_at, out);
}

static int source_entry(struct log_source *base, group_id group, raft_index index,
                        const struct log_place *place, struct log_found *out)
{
    struct disklog *l = ((struct journal_source *)base)->l;

    return log_reader_entry(l, &l->loop, group, index, place, out);
}

static const char last_is_damaged[] = "the last commit is damaged";

/* Replays the commits from the boundary on. *out_newest is the place of the last
 * one. */
static int commits_replay(struct disklog *l, struct log_scan *s, uint64_t place,
                          uint64_t *out_newest, const char **out_reason)
{
    enum journal_result previous = JOURNAL_COMMIT;

    for (;;) {
        uint64_t next = 0;
        enum journal_result found = journal_file_next(&l->journal, place, &next);
        int rc;

        if (found == JOURNAL_LATER) {
            *out_reason = "the journal is newer than data.mdb: one of them was "
                          "replaced by a copy";
            return KV_ELOST;
        }
        /* Only a complete frame after a gap tells what the gap has changed. */
        if (found == JOURNAL_DAMAGED ||
            (found == JOURNAL_END && previous == JOURNAL_GAP)) {
            *out_reason = last_is_damaged;
            return KV_EDAMAGED;
        }
        if (found == JOURNAL_END) {
            return 0;
        }
        if (found == JOURNAL_GAP) {
            rc = log_scan_remains(s, place, out_reason);
        } else {
            rc = log_scan_frame(s, place, out_reason);
        }
        if (rc != 0) {
            return rc;
        }
        journal_file_advance(&l->journal, next, s->number + 1);
        *out_newest = place;
        place = next;
        previous = found;
    }
}

static int journal_replay(struct disklog *l, struct log_scan *s,
                          const struct log_boundary *boundary, bool is_clean,
                          const char **out_reason)
{
    uint64_t newest = 0;
    int rc = 0;

    /* After a clean stop the journal is empty, which saves the search for later
     * commits. The mark alone is no proof: data.mdb may be an older copy. */
    if (!is_clean || !journal_file_is_unused(&l->journal, boundary->from.place)) {
        rc = commits_replay(l, s, boundary->from.place, &newest, out_reason);
    }
    if (rc == 0 && s->number > boundary->number && log_scan_is_last_bad(s)) {
        *out_reason = last_is_damaged;
        rc = KV_EDAMAGED;
    }
    if (rc == 0 && s->number < boundary->number) {
        *out_reason =
            "the journal is older than data.mdb: one of them was replaced by a copy";
        rc = KV_ELOST;
    }
    if (rc != 0 || l->is_read_only || l->journal.disk.has_failed) {
        return rc;
    }
    return journal_file_replay_end(&l->journal, newest);
}

static int scan_begin(struct disklog *l, struct log_scan *s,
                      const struct log_boundary *boundary)
{
    uint8_t identity[META_IDENTITY_BYTES_MAX];
    uint32_t identity_bytes;
    int rc = log_rows_heads(&l->rows, s->heads);

    for (group_id g = 0; rc == 0 && g < l->index.groups_max; g++) {
        s->heads_hash += s->heads[g].hash;
    }
    if (rc == 0) {
        rc = log_rows_identity(&l->rows, identity, &identity_bytes);
    }
    if (rc == 0) {
        log_scan_identity(s, kv_bytes(identity, identity_bytes));
        s->number = boundary->from.number - 1;
        s->promised = boundary->heads_hash;
        s->is_consecutive = true;
    }
    return rc;
}

/* Returns the result of a replay that ended with `rc`. Unreadable bytes count as zeros,
 * which is right only for a bad block whose entries other replicas can supply. */
static int read_errors_check(struct disklog *l, int rc, const char **out_reason)
{
    const struct journal_disk *d = &l->journal.disk;
    char name[JOURNAL_NAME_BYTES];

    if (d->read_error == 0 || (rc == 0 && !d->has_failed)) {
        return rc;
    }
    journal_file_name(l->journal.form.nonce, name);
    (void)snprintf(l->reason, sizeof l->reason, "%s cannot be read: %s", name,
                   strerror(d->read_error));
    *out_reason = l->reason;
    return KV_EIO;
}

static int index_build(struct disklog *l, const struct log_boundary *boundary,
                       bool is_clean, const char **out_reason)
{
    struct journal_source source = {
        .base = {.frame = source_frame, .entry = source_entry}, .l = l};
    struct log_scan s;
    int rc = log_scan_open(&s, &l->index, &source.base, boundary->number);

    l->index.from = boundary->from.place;
    atomic_store(&l->rows_place, boundary->from.place);
    if (rc == 0) {
        rc = scan_begin(l, &s, boundary);
    }
    if (rc == 0 && l->journal.form.bytes != 0) {
        journal_file_name(l->journal.form.nonce, l->file_read);
        rc = journal_replay(l, &s, boundary, is_clean, out_reason);
    }
    if (rc == 0) {
        if (s.bads_count == 0) { /* Then a missing head was in LMDB. */
            rows_blame(l);
        }
        rc = log_scan_end(&s, out_reason);
    }
    log_scan_close(&s);
    log_reader_end(&l->loop);
    l->journal.disk.is_replaying = l->is_read_only;
    return read_errors_check(l, rc, out_reason);
}

/* ---- open and close ---- */

/* Opens the journal that the boundary names and deletes all others. If it is missing
 * after a clean stop, the log opens without a journal. */
static int journal_open(struct disklog *l, int log_fd,
                        const struct log_boundary *boundary, bool is_clean,
                        const char **out_reason)
{
    struct journal_form form = boundary->form;
    int rc = journal_file_open(&l->journal, log_fd, &form, &boundary->from);

    if (rc == KV_ENOTFOUND && is_clean) {
        journal_file_close(&l->journal);
        form.bytes = 0;
        rc = journal_file_open(&l->journal, log_fd, &form, &boundary->from);
    }
    if (rc == KV_ENOTFOUND) {
        *out_reason =
            "the journal with the newest commits is missing; restore the *.journal "
            "file, or replace the node: kvctl help node";
        return KV_ELOST;
    }
    if (rc == KV_EDAMAGED) {
        journal_file_name(form.nonce, l->file_read);
        *out_reason = "the journal is truncated or has the wrong size";
    }
    l->rows.env.quota_bytes -= KV_MIN(l->rows.env.quota_bytes, form.bytes);
    if (rc != 0 || l->is_read_only) {
        return rc;
    }
    return journal_file_clear(log_fd, form.bytes != 0 ? form.nonce : 0);
}

/* Reserves each reader's slot in LMDB's reader table. */
static int readers_open(struct disklog *l)
{
    struct log_reader *const readers[] = {&l->loop, &l->side, &l->own};
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < KV_ARRAY_COUNT(readers); i++) {
        rc = lmdb_read_begin(&l->rows.env, &readers[i]->rows);
        if (rc == 0) {
            lmdb_read_end(&readers[i]->rows);
        }
    }
    return rc;
}

static int files_open(struct disklog *l, const struct disklog_options *o, int log_fd,
                      struct stored_form *out, const char **out_reason)
{
    struct log_boundary boundary = {0};
    int rc = 0;

    if (!l->is_read_only && faccessat(log_fd, "data.mdb", F_OK, 0) != 0) {
        if (errno != ENOENT) {
            return KV_EIO;
        }
        /* A journal without data.mdb may be left by an interrupted creation or
         * migration. Otherwise a new log would discard its commits. */
        if (faccessat(log_fd, "next", F_OK, 0) != 0 && journal_file_any(log_fd) &&
            !log_v1_any(log_fd)) {
            *out_reason = "data.mdb is missing, but the journal exists";
            return KV_ELOST;
        }
        rc = log_make(o, log_fd, out_reason);
    }
    if (rc == 0 && !l->is_read_only) {
        rc = next_clear(log_fd); /* A crash may have left it empty. */
    }
    if (rc == 0) {
        rows_blame(l);
        rc = rows_open(&l->rows, o, "log", out_reason);
    }
    if (rc == 0) {
        rc = log_rows_boundary(&l->rows, &boundary);
        if (rc != 0) {
            *out_reason = "the record of the journal's start is unreadable";
        }
        if (rc == KV_ENOTFOUND) { /* Every log is created with this record. */
            rc = KV_EDAMAGED;
        }
    }
    if (rc == 0) {
        out->journal_bytes = boundary.form.bytes;
        rc = log_rows_is_clean(&l->rows, &out->is_clean);
    }
    if (rc == 0) {
        rc = readers_open(l);
    }
    if (rc == 0) {
        rc = journal_open(l, log_fd, &boundary, out->is_clean, out_reason);
    }
    if (rc == 0) {
        rc = index_build(l, &boundary, out->is_clean, out_reason);
    }
    if (rc == 0 && log_v1_any(log_fd) && log_v1_is_newer(log_fd, &l->index)) {
        *out_reason =
            "kvd 0.1.0 has used the *.log files since data.mdb was written; move "
            "data.mdb away to migrate them again";
        rc = KV_ELOST;
    }
    return rc;
}

static int parts_open(struct disklog *l, const struct disklog_options *o, int log_fd,
                      struct stored_form *out, const char **out_reason)
{
    int rc;

    *l = (struct disklog){.ballast = o->ballast, .is_read_only = o->is_read_only};
    rc = log_index_open(&l->index, o->groups_max);
    if (rc != 0) {
        return rc;
    }
    l->is_open = true;
    l->side.on_disk = true;
    l->loop.on_disk = o->is_read_only; /* journal_file_replay_end() starts the cache. */
    pthread_mutex_init(&l->writer, NULL);
    rc = log_mover_open(l);
    l->plan.newest = kv_mem_zalloc(o->groups_max * sizeof *l->plan.newest);
    if (rc == 0 && l->plan.newest == NULL) {
        rc = KV_ENOMEM;
    }
    if (rc != 0) {
        return rc;
    }
    return files_open(l, o, log_fd, out, out_reason);
}

/* Replaces the journal by one of `wanted` bytes, or by none if `wanted` is 0. Without
 * space for that size the log stays as it is; only a missing journal is replaced by a
 * smaller one. Returns 0 if nothing changed, KV_EAGAIN if the log must be reopened, or
 * an error. */
static int journal_change(struct disklog *l, uint64_t wanted, bool is_missing,
                          int log_fd)
{
    uint64_t old = l->journal.form.nonce;
    struct journal_form next = {.nonce = kv_hash64(&old, sizeof old), .bytes = wanted};
    int rc = 0;

    if (wanted != 0) {
        rc = journal_file_make(log_fd, next.nonce, &next.bytes);
    }
    if (!is_missing && (rc == KV_ENOSPACE || (rc == 0 && next.bytes != wanted))) {
        return journal_file_clear(log_fd, old);
    }
    if (rc != 0) {
        return rc;
    }
    if (fsync(log_fd) != 0) {
        return KV_EIO;
    }
    rc = disklog_empty(l, &next);
    if (rc != 0) {
        return rc;
    }
    return KV_EAGAIN;
}

/* Returns the size that the journal should have; 0: none. */
static uint64_t journal_wanted(const struct disklog_options *o, uint64_t stored_bytes)
{
    if (o->journal_bytes == STORE_JOURNAL_NONE) {
        return 0;
    }
    if (o->journal_bytes < JOURNAL_BYTES_MIN) {
        return stored_bytes;
    }
    return o->journal_bytes / JOURNAL_BYTES_MIN * JOURNAL_BYTES_MIN;
}

/* Puts the name of the damaged file before the reason. */
static void reason_name_file(struct disklog *l, int rc, const char **io_reason)
{
    if (rc == KV_EDAMAGED && l->file_read[0] != 0) {
        (void)snprintf(l->reason, sizeof l->reason, "%s: %s", l->file_read,
                       **io_reason != 0 ? *io_reason : kv_err_text(rc));
        *io_reason = l->reason;
    }
}

int disklog_open(struct disklog *l, const struct disklog_options *o,
                 const char **out_reason)
{
    struct stored_form stored = {0};
    bool is_changed = false;
    int log_fd = -1;
    int rc = log_dir_open(o, &log_fd);

    *out_reason = "";
    if (rc == 0) {
        rc = parts_open(l, o, log_fd, &stored, out_reason);
    }
    if (rc == 0) {
        uint64_t wanted = journal_wanted(o, stored.journal_bytes);
        bool is_missing = l->journal.form.bytes != stored.journal_bytes;

        if (is_missing || wanted != stored.journal_bytes) {
            rc = journal_change(l, wanted, is_missing, log_fd);
        }
    }
    if (rc == KV_EAGAIN) {
        is_changed = true;
        disklog_close(l);
        rc = parts_open(l, o, log_fd, &stored, out_reason);
    }
    /* After a change of the journal, LMDB's older meta page may still have the mark and
     * name the old journal. If the disk lost the newer one, the next start would take
     * the old journal for deleted, and discard the new one. */
    if (rc == 0 && (stored.is_clean || is_changed)) {
        rows_blame(l);
        rc = disklog_unseal(l);
    }
    reason_name_file(l, rc, out_reason);
    if (log_fd >= 0) {
        (void)close(log_fd);
    }
    return rc;
}

int disklog_inspect(struct disklog *l, const struct disklog_options *o,
                    const char **out_reason)
{
    struct stored_form stored = {0};
    int log_fd = openat(o->dir_fd, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc;

    KV_ASSERT(o->is_read_only);
    if (log_fd < 0) {
        return KV_EIO;
    }
    rc = parts_open(l, o, log_fd, &stored, out_reason);
    reason_name_file(l, rc, out_reason);
    (void)close(log_fd);
    return rc;
}

void disklog_close(struct disklog *l)
{
    if (!l->is_open) {
        return;
    }
    l->is_open = false;
    log_reader_close(&l->loop);
    log_reader_close(&l->side);
    log_reader_close(&l->own);
    log_mover_close(&l->mover);
    journal_file_close(&l->journal);
    log_rows_close(&l->rows);
    log_index_close(&l->index);
    kv_mem_free(l->plan.items);
    kv_mem_free(l->plan.places);
    kv_mem_free(l->plan.changes);
    kv_mem_free(l->plan.newest);
    kv_mem_free(l->plan.out);
    pthread_mutex_destroy(&l->writer);
}
