/* storage/lmdb_env.c - one LMDB environment. */
#include "storage/lmdb_env.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/crc.h"
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/lmdb_kept.h"
#include "storage/lmdb_space.h"

enum {
    ENV_MARK_BYTES = 12,
    ENV_SMALL_MAP_BYTES = 1024 * 1024 * 1024,
    ENV_READER_BYTES = 256, /* More than LMDB needs for each. */
};

/* Behind every row: no group has this number. */
static const uint8_t mark_key[8] = {0xff, 0xff, 0xff, 0xff, 'm', 'a', 'r', 'k'};

/* ---- marks ---- */

bool lmdb_key_is_mark(const MDB_val *key)
{
    return kv_bytes_equal(lmdb_bytes(key), kv_bytes(mark_key, sizeof mark_key));
}

bool lmdb_mark_matches(struct kv_bytes value, uint64_t txn_id)
{
    return value.len == ENV_MARK_BYTES &&
           kv_get_u32le(value.data) == kv_crc32c(0, value.data + 4, 8) &&
           kv_get_u64le(value.data + 4) == txn_id;
}

static int marks_put(struct lmdb_env *e, MDB_txn *txn)
{
    uint8_t mark[ENV_MARK_BYTES];
    MDB_val key = {sizeof mark_key, (void *)(uintptr_t)mark_key};
    int rc = 0;

    kv_put_u64le(mark + 4, (uint64_t)mdb_txn_id(txn));
    kv_put_u32le(mark, kv_crc32c(0, mark + 4, 8));
    for (uint32_t i = 0; rc == 0 && i < e->marked_count; i++) {
        MDB_val value = {sizeof mark, mark};

        rc = mdb_put(txn, e->dbis[i], &key, &value, 0);
    }
    return rc;
}

static int marks_check(struct lmdb_env *e, MDB_txn *txn, const char **out_reason)
{
    MDB_val key = {sizeof mark_key, (void *)(uintptr_t)mark_key};

    for (uint32_t i = 0; i < e->marked_count; i++) {
        MDB_val value;
        int rc = mdb_get(txn, e->dbis[i], &key, &value);

        if (rc != 0 && rc != MDB_NOTFOUND) {
            return lmdb_error(rc);
        }
        if (rc != 0 || !lmdb_mark_matches(lmdb_bytes(&value), mdb_txn_id(txn))) {
            *out_reason = "LMDB's meta page does not match the newest commit";
            return KV_EDAMAGED;
        }
    }
    return 0;
}

/* The table of names must hold our databases, each once, in a leaf that is well formed:
 * a name that leads to another's tree would make that one change under both. */
static int names_check(struct lmdb_env *e, MDB_txn *txn, const char **out_reason)
{
    struct kv_bytes before = {0};
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val value;
    uint32_t count = 0;
    int rc = mdb_cursor_open(txn, 1, &cursor);

    if (rc != 0) {
        return rc;
    }
    while ((rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0) {
        if (!lmdb_page_leaf_ok(&e->pages, key.mv_data) ||
            (count > 0 && kv_bytes_compare(before, lmdb_bytes(&key)) >= 0)) {
            break;
        }
        before = lmdb_bytes(&key);
        count++;
    }
    mdb_cursor_close(cursor);
    if (rc == 0 || (rc == MDB_NOTFOUND && count != e->dbis_count)) {
        *out_reason = "LMDB's table of databases is damaged";
        rc = MDB_CORRUPTED;
    }
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* ---- the newest commit ---- */

uint64_t lmdb_env_last_txn_id(const struct lmdb_env *e)
{
    MDB_envinfo info;

    (void)mdb_env_info(e->env, &info);
    return info.me_last_txnid;
}

bool lmdb_env_is_rolled_back(const struct lmdb_env *e)
{
    uint64_t committed = atomic_load(&e->shared.txn_id); /* Before the file is read. */

    return lmdb_env_last_txn_id(e) < committed;
}

/* ---- writing ---- */

static int write_end(struct lmdb_env *e, MDB_txn *txn, int rc);

/* Commits the marks alone: what the newest commit has freed can be used by the one
 * after the next. */
static int marks_commit(struct lmdb_env *e)
{
    static const struct lmdb_demand marks = {.pages = 16, .urgent = true};
    MDB_txn *txn;
    int rc = mdb_txn_begin(e->env, NULL, 0, &txn);

    if (rc != 0) {
        return rc;
    }
    rc = lmdb_space_make(e, &marks, marks.pages * e->pages.bytes, true);
    if (rc != 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    return write_end(e, txn, 0);
}

static int write_begin(struct lmdb_env *e, const struct lmdb_demand *d, MDB_txn **out)
{
    MDB_txn *txn = NULL;
    uint64_t need;
    int dead;
    int rc;

    if (atomic_load(&e->shared.is_broken)) {
        errno = atomic_load(&e->shared.os_error);
        return KV_EIO;
    }
    if (lmdb_env_is_rolled_back(e)) {
        return KV_ELOST; /* A commit on top of the copy would hide that. */
    }
    (void)mdb_reader_check(e->env, &dead); /* A copy that was killed holds pages. */
    rc = mdb_txn_begin(e->env, NULL, 0, &txn);
    if (rc != 0) {
        return lmdb_error(rc);
    }
    need = lmdb_space_need_of(e, txn, d);
    rc = lmdb_space_make(e, d, need, false);
    if (rc == KV_ENOSPACE && d->urgent) {
        if (atomic_load(&e->shared.free_bytes) >= need) {
            mdb_txn_abort(txn);
            txn = NULL;
            rc = marks_commit(e);
            rc = rc == 0 ? lmdb_error(mdb_txn_begin(e->env, NULL, 0, &txn)) : rc;
        } else {
            rc = 0;
        }
        rc = rc == 0 ? lmdb_space_make(e, d, need, true) : rc;
    }
    if (rc != 0) {
        if (txn != NULL) {
            mdb_txn_abort(txn);
        }
        if (rc == KV_ENOSPACE) {
            atomic_store(&e->shared.is_full, true);
        } else {
            atomic_store(&e->shared.os_error, errno);
            atomic_store(&e->shared.is_broken, true);
        }
        return rc;
    }
    if (!d->urgent) {
        atomic_store(&e->shared.is_full, false);
    }
    e->long_pages = d->long_pages;
    *out = txn;
    return 0;
}

int lmdb_write_begin(struct lmdb_env *e, const struct lmdb_demand *d, MDB_txn **out)
{
    struct suspicion_thread *thread = suspicion_enter(e->file);
    int rc = write_begin(e, d, out);

    if (rc != 0) {
        suspicion_leave(thread, e->file);
    } else {
        e->writer = thread;
    }
    return rc;
}

/* After a commit that met a full disk: LMDB says by its next transaction whether the
 * meta page was touched. */
static int broken_probe(struct lmdb_env *e)
{
    MDB_txn *txn;
    int rc = mdb_txn_begin(e->env, NULL, 0, &txn);

    if (rc == 0) {
        mdb_txn_abort(txn);
    }
    return rc;
}

static int commit(struct lmdb_env *e, MDB_txn *txn)
{
    uint64_t pages = 0;
    uint64_t tree;
    uint64_t end;
    int rc = marks_put(e, txn);

    if (rc == 0) {
        rc = lmdb_space_pages_used(e, txn, &pages, &tree);
    }
    if (rc == 0 && KV_FAILPOINT(env_commit) != 0) {
        rc = EIO;
    }
    if (rc != 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    rc = mdb_txn_commit(txn); /* Frees txn, also when it fails. */
    (void)KV_FAILPOINT(env_committed);
    if (rc != 0) {
        if (file_error(rc) == KV_ENOSPACE && broken_probe(e) != 0) {
            errno = rc;
            return KV_EIO;
        }
        return rc;
    }
    end = lmdb_space_end_bytes(e);
    lmdb_kept_note(e, pages);
    lmdb_space_note(e, pages);
    atomic_fetch_add(&e->shared.commits, 1);
    if (end > e->file_bytes) {
        /* LMDB leaves out pages at the end that became free again in the same
         * transaction. The file must still be as long as the meta page says, or it
         * would look truncated at the next open. */
        struct stat st;

        e->file_bytes = end;
        if (fstat(e->fd, &st) == 0 && (uint64_t)st.st_size < end) {
            if (ftruncate(e->fd, (off_t)end) != 0) {
                e->file_bytes = (uint64_t)st.st_size; /* Next time; this one is done. */
            } else if (fdatasync(e->fd) != 0) {
                return KV_EIO;
            }
        }
    }
    return 0;
}

static int write_end(struct lmdb_env *e, MDB_txn *txn, int rc)
{
    bool ours = rc != 0 && lmdb_error(rc) == rc;

    if (rc != 0) {
        mdb_txn_abort(txn);
    } else {
        rc = commit(e, txn);
    }
    /* On a sound file, a write fails only with MDB_MAP_FULL or an errno. */
    if (rc >= MDB_KEYEXIST && rc <= MDB_LAST_ERRCODE && rc != MDB_MAP_FULL &&
        e->is_watched) {
        suspicion_exit(e->file, mdb_strerror(rc));
    }
    /* A damaged freelist makes a commit ask for too much memory, or write far away. */
    if (rc == ENOMEM || rc == EFBIG || rc == EINVAL) {
        suspicion_record(e->file);
    }
    rc = lmdb_error(rc);
    if (rc == KV_ENOSPACE) {
        atomic_store(&e->shared.is_full, true);
    } else if (rc != 0 && !ours) {
        atomic_store(&e->shared.os_error, errno);
        atomic_store(&e->shared.is_broken, true);
    }
    return rc;
}

int lmdb_write_end(struct lmdb_env *e, MDB_txn *txn, int rc)
{
    struct suspicion_thread *thread = e->writer; /* The next writer replaces it. */

    rc = write_end(e, txn, rc);
    suspicion_leave(thread, e->file);
    return rc;
}

void lmdb_write_abort(struct lmdb_env *e, MDB_txn *txn)
{
    suspicion_leave(e->writer, e->file);
    mdb_txn_abort(txn);
}

/* ---- replacing the files ---- */

/* Exchanges everything that belongs to the open files. */
static void files_swap(struct lmdb_env *a, struct lmdb_env *b)
{
    MDB_env *env = a->env;
    int fd = a->fd;
    struct lmdb_pages pages = a->pages;
    const uint8_t *map = a->map;
    uint64_t file_bytes = a->file_bytes;
    uint64_t kept_bytes = a->shared.kept_bytes;

    KV_ASSERT(memcmp(a->dbis, b->dbis, sizeof a->dbis) == 0);
    a->env = b->env;
    a->fd = b->fd;
    a->pages = b->pages;
    a->map = b->map;
    a->file_bytes = b->file_bytes;
    a->shared.kept_bytes = b->shared.kept_bytes;
    b->shared.kept_bytes = kept_bytes;
    b->env = env;
    b->fd = fd;
    b->pages = pages;
    b->map = map;
    b->file_bytes = file_bytes;
    (void)mdb_env_set_userctx(a->env, &a->pages);
    (void)mdb_env_set_userctx(b->env, &b->pages);
}

bool lmdb_env_swap(struct lmdb_env *e, struct lmdb_env *copy,
                   void (*swapped)(void *ctx), void *ctx)
{
    MDB_txn *old[LMDB_READERS_MAX];
    size_t count = 0;

    lmdb_reader_close(&copy->free_reader);
    KV_ASSERT(copy->readers == NULL);
    pthread_mutex_lock(&e->readers_lock);
    if (atomic_load(&e->reading_count) > 0) {
        pthread_mutex_unlock(&e->readers_lock);
        return false;
    }
    for (struct lmdb_reader *r = e->readers; r != NULL; r = r->next) {
        if (r->txn != NULL) {
            KV_ASSERT(count < LMDB_READERS_MAX);
            old[count++] = r->txn;
            r->txn = NULL;
        }
    }
    files_swap(e, copy);
    if (swapped != NULL) {
        swapped(ctx);
    }
    pthread_mutex_unlock(&e->readers_lock);
    while (count > 0) {
        mdb_txn_abort(old[--count]);
    }
    e->reserved_bytes = 0;
    lmdb_space_note(e, atomic_load(&copy->shared.used_bytes) / e->pages.bytes);
    return true;
}

/* ---- life ---- */

static int page_size_read(struct lmdb_env *e, const char **out_reason)
{
    MDB_stat st;

    (void)mdb_env_stat(e->env, &st); /* Cannot fail with these arguments. */
    if (st.ms_psize < LMDB_PAGE_BYTES_MIN || st.ms_psize > LMDB_PAGE_BYTES_MAX ||
        (st.ms_psize & (st.ms_psize - 1)) != 0) {
        *out_reason = "LMDB's meta pages are damaged";
        return KV_EDAMAGED;
    }
    e->pages.bytes = st.ms_psize;
    return mdb_env_set_userctx(e->env, &e->pages);
}

/* Finds where pages begin in memory; LMDB does not report the map's address. LMDB fills
 * a page from its end, so the few rows of the table of databases lie in the last 4 KiB
 * of their page. */
static int page_shift_find(struct lmdb_env *e, const char *database)
{
    struct lmdb_reader r = {0};
    MDB_val name = lmdb_val(kv_bytes_str(database));
    MDB_val row;
    int rc = lmdb_read_begin(e, &r);

    if (rc == 0) {
        rc = mdb_get(r.txn, 1, &name, &row);
    }
    if (rc == 0) {
        uintptr_t page_end = ((uintptr_t)row.mv_data | (LMDB_PAGE_BYTES_MIN - 1)) + 1;

        e->pages.shift = page_end % e->pages.bytes;
    }
    lmdb_reader_close(&r);
    return rc;
}

/* A file that is shorter than its meta page says would be SIGBUS later. */
static int size_check(struct lmdb_env *e, const char **out_reason)
{
    struct stat st;

    if (fstat(e->fd, &st) != 0) {
        return KV_EIO;
    }
    e->file_bytes = (uint64_t)st.st_size;
    if (e->file_bytes < lmdb_space_end_bytes(e)) {
        *out_reason = "data.mdb is truncated";
        return KV_EDAMAGED;
    }
    return 0;
}

/* Opens the databases, or makes them in a new environment. */
static int databases_open(struct lmdb_env *e, const struct lmdb_env_options *o)
{
    MDB_envinfo info;
    MDB_txn *txn;
    bool is_new;
    int rc;

    (void)mdb_env_info(e->env, &info);
    is_new = info.me_last_txnid == 0;
    rc = mdb_txn_begin(e->env, NULL, is_new ? 0 : MDB_RDONLY, &txn);
    for (uint32_t i = 0; rc == 0 && i < o->databases_count; i++) {
        rc = mdb_dbi_open(txn, o->databases[i], is_new ? MDB_CREATE : 0, &e->dbis[i]);
        if (rc == MDB_NOTFOUND) {
            rc = MDB_CORRUPTED;
        }
        if (rc != 0) {
            mdb_txn_abort(txn);
        }
    }
    if (rc != 0) {
        return rc;
    }
    e->dbis_count = o->databases_count;
    e->marked_count = o->marked_count;
    return is_new ? commit(e, txn) : mdb_txn_commit(txn);
}

/* Opens the environment with its lock file in memory. Every read transaction writes to
 * a map of that file. On the data's file system, such a write blocks while the file
 * system is frozen, and raises SIGBUS if it is a full copy-on-write file system.
 *
 * With MDB_NOSUBDIR the lock file is data.mdb-lock, which is a link to a memfd during
 * the call. Without /proc, or if the link cannot be created or followed, LMDB uses
 * lock.mdb, as its tools do. */
static int files_open(struct lmdb_env *e, const struct lmdb_env_options *o)
{
    char data[PATH_MAX], lock[PATH_MAX], target[32];
    bool fits =
        snprintf(lock, sizeof lock, "%s/data.mdb-lock", o->path) < (int)sizeof lock;
    int fd = memfd_create("lock.mdb", MFD_CLOEXEC);
    int rc;

    (void)snprintf(target, sizeof target, "/proc/self/fd/%d", fd);
    (void)snprintf(data, sizeof data, "%s/data.mdb", o->path);
    e->is_lock_in_memory = fits && (unlink(lock) == 0 || errno == ENOENT) &&
                           symlink(target, lock) == 0 &&
                           faccessat(AT_FDCWD, lock, W_OK, AT_EACCESS) == 0;
    rc = mdb_env_open(e->env, e->is_lock_in_memory ? data : o->path,
                      MDB_NOTLS | o->flags | (e->is_lock_in_memory ? MDB_NOSUBDIR : 0),
                      0600);
    if (fits) {
        (void)unlink(lock);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return rc;
}

static int env_open(struct lmdb_env *e, const struct lmdb_env_options *o,
                    uint64_t map_bytes)
{
    int rc = mdb_env_create(&e->env);

    if (rc == 0) {
        rc = mdb_env_set_mapsize(e->env, map_bytes);
    }
    if (rc == 0) {
        rc = mdb_env_set_maxdbs(e->env, LMDB_DATABASES_MAX);
    }
    if (rc == 0) {
        rc = mdb_env_set_maxreaders(e->env, LMDB_READERS_MAX);
    }
    if (rc == 0) {
        rc = (o->flags & MDB_RDONLY) != 0
                 ? mdb_env_open(e->env, o->path, MDB_NOTLS | MDB_NOLOCK | o->flags, 0)
                 : files_open(e, o);
    }
    if (rc != 0) {
        mdb_env_close(e->env);
        e->env = NULL;
    }
    return rc;
}

/* Makes the environment's folder and its entry durable. */
static int folder_make(const struct lmdb_env_options *o)
{
    if (mkdirat(o->dir_fd, o->name, 0700) != 0 && errno != EEXIST) {
        return errno;
    }
    return fsync(o->dir_fd) == 0 ? 0 : errno;
}

/* Makes the space of LMDB's table of readers: LMDB writes to a map of that file, which
 * on a full disk is SIGBUS if the file has a hole. */
static int readers_reserve(const struct lmdb_env_options *o)
{
    int directory = openat(o->dir_fd, o->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int fd = directory < 0
                 ? -1
                 : openat(directory, "lock.mdb", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    const uint64_t bytes = LMDB_READERS_MAX * ENV_READER_BYTES;
    int rc = fd < 0 ? errno : 0;

    if (fd >= 0) {
        do {
            rc = file_allocate(fd, FALLOC_FL_KEEP_SIZE, 0, bytes);
        } while (file_error(rc) == KV_ENOSPACE && ballast_give(o->ballast, bytes));
        rc = file_error(rc) == KV_ENOSPACE ? rc : 0; /* Others: not known there. */
        (void)close(fd);
    }
    if (directory >= 0) {
        (void)close(directory);
    }
    return rc;
}

/* Makes the data file's directory entry durable. */
static int folder_sync(const struct lmdb_env_options *o)
{
    int fd = openat(o->dir_fd, o->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc;

    if (fd < 0) {
        return errno;
    }
    rc = fsync(fd) == 0 ? 0 : errno;
    (void)close(fd);
    return rc;
}

static int parts_open(struct lmdb_env *e, const struct lmdb_env_options *o,
                      const char **out_reason)
{
    const bool writes = (o->flags & MDB_RDONLY) == 0;
    int version[3];
    int dead = 0;
    int rc = writes ? folder_make(o) : 0;

    *out_reason = "";
    (void)mdb_version(&version[0], &version[1], &version[2]);
    if (version[0] != MDB_VERSION_MAJOR || version[1] != MDB_VERSION_MINOR) {
        *out_reason =
            "kvd needs LMDB 0.9, but the installed liblmdb is not 0.9; install version "
            "0.9 (Debian: liblmdb0)";
        return KV_EINVAL;
    }
    if (rc == 0 && writes) {
        rc = readers_reserve(o);
    }
    if (rc == 0) {
        rc = env_open(e, o, o->map_bytes);
        if (rc == ENOMEM && o->map_bytes > ENV_SMALL_MAP_BYTES) {
            /* Address space is limited (valgrind, ulimit -v): a smaller map may fit. */
            e->map_bytes = ENV_SMALL_MAP_BYTES;
            e->quota_bytes =
                KV_MIN(o->quota_bytes, (uint64_t)ENV_SMALL_MAP_BYTES / 8 * 7);
            rc = env_open(e, o, e->map_bytes);
        }
    }
    if (rc != 0) {
        *out_reason =
            rc == MDB_INVALID ? "LMDB's meta pages are damaged" : mdb_strerror(rc);
        return lmdb_error(rc);
    }
    (void)mdb_env_get_fd(e->env, &e->fd);
    (void)mdb_reader_check(e->env, &dead);
    rc = writes ? folder_sync(o) : 0;
    if (rc == 0) {
        rc = page_size_read(e, out_reason);
    }
    if (rc == 0) {
        rc = size_check(e, out_reason);
    }
    if (rc == 0) {
        rc = databases_open(e, o);
    }
    if (rc == 0 && e->pages.bytes > LMDB_PAGE_BYTES_MIN) {
        rc = page_shift_find(e, o->databases[0]);
    }
    if (rc != 0) {
        if (**out_reason == 0) {
            *out_reason =
                rc == MDB_CORRUPTED ? "LMDB's databases are damaged" : mdb_strerror(rc);
        }
        lmdb_env_close(e);
    }
    return lmdb_error(rc);
}

int lmdb_env_open(struct lmdb_env *e, const struct lmdb_env_options *o,
                  const char **out_reason)
{
    struct suspicion_thread *thread;
    int rc;

    *e = (struct lmdb_env){.ballast = o->ballast,
                           .map_bytes = o->map_bytes,
                           .quota_bytes = o->quota_bytes,
                           .options = *o,
                           .file = strncmp(o->name, "log", 3) == 0 ? SUSPICION_LOG
                                                                   : SUSPICION_STATE,
                           .readers_lock = PTHREAD_MUTEX_INITIALIZER};
    (void)snprintf(e->path, sizeof e->path, "%s", o->path);
    e->options.path = e->path;
    thread = suspicion_enter(e->file);
    rc = parts_open(e, o, out_reason);
    suspicion_leave(thread, e->file);
    /* An environment in a subdirectory is a copy under construction. */
    if (rc == 0 && strchr(o->name, '/') == NULL) {
        suspicion_watch_add(e);
    }
    return rc;
}

int lmdb_env_verify(struct lmdb_env *e, const char **out_reason)
{
    struct lmdb_reader r = {0};
    uint64_t used = 0;
    uint64_t unused = 0;
    uint64_t tree;
    int rc = lmdb_read_begin(e, &r);

    if (rc != 0) {
        return rc;
    }
    rc = names_check(e, r.txn, out_reason);
    if (rc == 0) {
        rc = marks_check(e, r.txn, out_reason);
    }
    if (rc == 0) {
        rc = lmdb_space_pages_used(e, r.txn, &used, &tree);
    }
    if (rc == 0) {
        rc = lmdb_space_pages_free(r.txn, lmdb_space_last_page(e), &unused);
        if (rc == MDB_CORRUPTED) {
            *out_reason = "LMDB's freelist is damaged, or more pages are in use than "
                          "LMDB's meta page records";
        }
    }
    if (rc == 0 && used + unused > lmdb_space_last_page(e) + 1) {
        *out_reason = "more pages are in use than LMDB's meta page records";
        rc = KV_EDAMAGED;
    }
    if (rc == 0) {
        lmdb_space_note(e, used);
    }
    lmdb_reader_close(&r);
    return lmdb_error(rc);
}

void lmdb_env_close(struct lmdb_env *e)
{
    if (e->env != NULL) {
        suspicion_watch_remove(e);
        lmdb_reader_close(&e->free_reader);
        mdb_env_close(e->env);
        e->env = NULL;
    }
}
