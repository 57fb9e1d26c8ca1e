/* storage/lmdb_env.c - one LMDB environment. */
#include "storage/lmdb_env.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/crc.h"
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/history_files.h"
#include "storage/lmdb_kept.h"

enum {
    ENV_STEP_SMALL_BYTES = 256 * 1024, /* The file grows in these steps ... */
    ENV_STEP_LARGE_BYTES = 16 * 1024 * 1024,
    ENV_SMALL_BYTES_MAX = 64 * 1024 * 1024, /* ... up to here, then in large ones. */
    ENV_MARK_BYTES = 12,
    ENV_SMALL_MAP_BYTES = 1024 * 1024 * 1024,
    ENV_PAGES_LEAST = 32,
    ENV_READER_BYTES = 256,     /* More than LMDB needs for each. */
    ENV_NUMBERS_PER_PAGE = 256, /* Half of what fits. */
    ENV_TAIL_PART = 16,         /* A trim keeps this part of the reserve's size. */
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

/* ---- space ---- */

/* Pages in use by all databases, LMDB's own two included. *out_tree: without those of
 * long values. */
static int pages_used(struct lmdb_env *e, MDB_txn *txn, uint64_t *out,
                      uint64_t *out_tree)
{
    uint64_t pages = 2; /* Meta pages. */

    *out_tree = 0;

    for (uint32_t i = 0; i < e->dbis_count + 2; i++) {
        MDB_dbi dbi = i < 2 ? i : e->dbis[i - 2]; /* 0: free list, 1: names. */
        MDB_stat st;
        int rc = mdb_stat(txn, dbi, &st);

        if (rc != 0) {
            return rc;
        }
        *out_tree += st.ms_branch_pages + st.ms_leaf_pages;
        pages += st.ms_branch_pages + st.ms_leaf_pages + st.ms_overflow_pages;
    }
    *out = pages;
    return 0;
}

/* A row of the free list is a count at index 0, and then its pages. */
static uint64_t free_number(const MDB_val *value, uint64_t index)
{
    return kv_get_u64le((const uint8_t *)value->mv_data + index * sizeof(uint64_t));
}

/* A commit believes the count of such a row, and would allocate and sort that much. */
static bool free_count_fits(const MDB_val *value)
{
    return value->mv_size >= sizeof(uint64_t) &&
           free_number(value, 0) < value->mv_size / sizeof(uint64_t);
}

/* Counts and validates the pages on the free list. Needs a read transaction. */
static int pages_free(MDB_txn *txn, uint64_t last, uint64_t *out)
{
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val value;
    uint64_t pages = 0;
    int rc = mdb_cursor_open(txn, 0, &cursor);

    if (rc != 0) {
        return rc;
    }
    while (rc == 0 && (rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0) {
        rc = free_count_fits(&value) ? 0 : MDB_CORRUPTED;
        for (uint64_t i = 1; rc == 0 && i <= free_number(&value, 0); i++, pages++) {
            if (free_number(&value, i) < 2 || free_number(&value, i) > last) {
                rc = MDB_CORRUPTED;
            }
        }
    }
    mdb_cursor_close(cursor);
    *out = pages;
    return rc == MDB_NOTFOUND ? 0 : rc;
}

static uint64_t last_page(const struct lmdb_env *e)
{
    MDB_envinfo info;

    (void)mdb_env_info(e->env, &info); /* Cannot fail with these arguments. */
    return info.me_last_pgno;
}

static uint64_t last_txn_id(const struct lmdb_env *e)
{
    MDB_envinfo info;

    (void)mdb_env_info(e->env, &info);
    return info.me_last_txnid;
}

bool lmdb_env_is_rolled_back(const struct lmdb_env *e)
{
    uint64_t committed = atomic_load(&e->shared.txn_id); /* Before the file is read. */

    return last_txn_id(e) < committed;
}

/* Returns the offset in the file at which the last page ends. */
static uint64_t end_bytes(const struct lmdb_env *e)
{
    return (last_page(e) + 1) * e->pages.bytes;
}

void lmdb_env_measure(struct lmdb_env *e)
{
    uint64_t end = end_bytes(e);
    uint64_t unused = end - KV_MIN(end, atomic_load(&e->shared.used_bytes));
    uint64_t tail = e->file_bytes - KV_MIN(e->file_bytes, end);

    atomic_store(&e->shared.free_bytes, unused);
    atomic_store(&e->shared.tail_bytes, tail);
    atomic_store(&e->ballast->disk_bytes, file_available_bytes(e->fd));
    if (e->options.is_state) {
        atomic_store(&e->ballast->state_free_bytes, unused);
        atomic_store(&e->ballast->state_tail_bytes, tail);
    }
}

static void space_note(struct lmdb_env *e, uint64_t pages_used)
{
    atomic_store(&e->shared.txn_id, last_txn_id(e));
    atomic_store(&e->shared.used_bytes, pages_used * e->pages.bytes);
    lmdb_env_measure(e);
}

/* Is it certain that the file system lacks `bytes`? */
static bool disk_lacks(int fd, uint64_t bytes)
{
    struct statvfs fs;

    return fstatvfs(fd, &fs) == 0 && fs.f_blocks > 0 &&
           (uint64_t)fs.f_bfree * fs.f_frsize < bytes;
}

/* One try to make the file `end` bytes long, with blocks where the file system can. */
static int file_extend(struct lmdb_env *e, uint64_t end)
{
    int rc = KV_FAILPOINT(env_grow);

    if (rc != 0) {
        return rc == KV_ENOSPACE ? ENOSPC : EIO;
    }
    if (disk_lacks(e->fd, end - e->file_bytes)) {
        return ENOSPC; /* The attempt would fill the disk for all other files. */
    }
    rc = file_allocate(e->fd, 0, e->file_bytes, end - e->file_bytes);
    if (file_error(rc) == KV_ENOSPACE) {
        /* ext4 and XFS keep the part that fitted. */
        (void)!ftruncate(e->fd, (off_t)KV_MAX(e->file_bytes, end_bytes(e)));
    }
    if (rc == EOPNOTSUPP || rc == ENOSYS) {
        rc = ftruncate(e->fd, (off_t)end) == 0 ? 0 : errno;
    }
    if (rc == 0) {
        e->file_bytes = end;
        lmdb_env_measure(e);
        (void)KV_FAILPOINT(env_grown);
    }
    return rc;
}

/* Makes the file at least `need` bytes long. An urgent write takes from the ballast,
 * but only if that is enough. */
static int file_reserve(struct lmdb_env *e, uint64_t need, bool urgent)
{
    uint64_t step =
        need < ENV_SMALL_BYTES_MAX ? ENV_STEP_SMALL_BYTES : ENV_STEP_LARGE_BYTES;
    uint64_t end = KV_MIN((need + step - 1) / step * step, e->map_bytes);
    int rc;

    need = KV_MIN(need, e->map_bytes);
    e->reserved_bytes = KV_MAX(e->reserved_bytes, need);
    if (need <= e->file_bytes) {
        return 0;
    }
    rc = file_extend(e, end);
    if (file_error(rc) == KV_ENOSPACE) {
        rc = file_extend(e, need); /* Perhaps just what is needed fits. */
    }
    if (file_error(rc) == KV_ENOSPACE && history_files_drop(e->options.dir_fd)) {
        rc = file_extend(e, need);
    }
    while (file_error(rc) == KV_ENOSPACE && urgent &&
           file_available_bytes(e->fd) + e->ballast->held_bytes >=
               need - e->file_bytes &&
           ballast_give(e->ballast, need - e->file_bytes)) {
        if (e->options.is_state) {
            atomic_store(&e->ballast->is_used_by_state, true);
        }
        rc = file_extend(e, need);
    }
    return rc;
}

/* No commit refers to a page after the newest commit's last one, so the truncation is
 * safe whether or not it survives a crash. */
void lmdb_env_trim(struct lmdb_env *e, bool keeps_recent)
{
    uint64_t keep = end_bytes(e) + e->ballast->full_bytes / ENV_TAIL_PART;

    keep = KV_MAX(keep, keeps_recent ? e->reserved_bytes : 0);
    keep = (keep / ENV_STEP_SMALL_BYTES + 1) * ENV_STEP_SMALL_BYTES;
    e->reserved_bytes = 0;
    if (keep < e->file_bytes && ftruncate(e->fd, (off_t)keep) == 0) {
        e->file_bytes = keep;
        lmdb_env_measure(e);
    }
}

/* For each line of LMDB's readers: pid, thread, and the commit that is read. */
static int reader_take(const char *line, void *io_oldest)
{
    const char *last = strrchr(line, ' ');
    uint64_t *oldest = io_oldest;

    if (last != NULL && isdigit((unsigned char)last[1])) {
        *oldest = KV_MIN(*oldest, (uint64_t)strtoull(last + 1, NULL, 10));
    }
    return 0;
}

/* Bytes of the file that the next commit can use again, counted up to `enough`. What
 * the newest commit has freed is not among them, nor what a reader may still need. */
static uint64_t bytes_inside(struct lmdb_env *e, uint64_t enough)
{
    MDB_cursor *cursor = NULL;
    uint64_t bytes = 0;
    uint64_t oldest;
    MDB_val key;
    MDB_val value;

    if (atomic_load(&e->shared.free_bytes) == 0 ||
        lmdb_read_begin(e, &e->free_reader) != 0) {
        return 0;
    }
    oldest = (uint64_t)mdb_txn_id(e->free_reader.txn);
    (void)mdb_reader_list(e->env, reader_take, &oldest);
    if (mdb_cursor_open(e->free_reader.txn, 0, &cursor) == 0) {
        while (bytes < enough && mdb_cursor_get(cursor, &key, &value, MDB_NEXT) == 0) {
            size_t commit;

            if (key.mv_size != sizeof commit || !free_count_fits(&value)) {
                suspicion_exit(e->file, "the freelist has an invalid row");
                break;
            }
            memcpy(&commit, key.mv_data, sizeof commit);
            if (commit >= oldest) {
                break;
            }
            bytes += free_number(&value, 0) * e->pages.bytes;
        }
        mdb_cursor_close(cursor);
    }
    lmdb_read_end(&e->free_reader);
    return bytes;
}

/* How many bytes of pages may the transaction dirty? Each page of the trees may be
 * copied and split; rows fill new ones at least by a third; and the numbers of all
 * pages that become free are written down. */
static uint64_t need_of(struct lmdb_env *e, MDB_txn *txn, const struct lmdb_demand *d)
{
    uint64_t pages = d->pages;
    uint64_t used;
    uint64_t tree;

    if (d->row_bytes > 0 && pages_used(e, txn, &used, &tree) == 0) {
        pages = KV_MIN(pages, ENV_PAGES_LEAST + d->run_pages + 2 * tree +
                                  3 * d->row_bytes / e->pages.bytes +
                                  used / ENV_NUMBERS_PER_PAGE);
    }
    return pages * e->pages.bytes;
}

/* Is there space for `need` bytes? Makes it if it can. Writer only. */
static int space_make(struct lmdb_env *e, const struct lmdb_demand *d, uint64_t need,
                      bool may_take_ballast)
{
    uint64_t used = atomic_load(&e->shared.used_bytes);
    uint64_t end = end_bytes(e);
    uint64_t inside = bytes_inside(e, 2 * need + e->ballast->full_bytes);

    if (!d->urgent && !d->frees) {
        if (used + need > e->quota_bytes) {
            return KV_ENOSPACE;
        }
        /* What urgent writes took comes back before ordinary ones go on, on the disk or
         * as free pages of the file. */
        if (!ballast_is_full(e->ballast) && !ballast_restore(e->ballast) &&
            inside < 2 * need + e->ballast->full_bytes) {
            return KV_ENOSPACE;
        }
    }
    /* Free pages of the file need not lie side by side: runs may go to its end. The
     * list of the pages that this commit frees is such a run. */
    if (inside >= need) {
        need = (d->run_pages + need / e->pages.bytes / ENV_NUMBERS_PER_PAGE) *
               e->pages.bytes;
    }
    return lmdb_error(file_reserve(e, end + need, may_take_ballast));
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
    rc = space_make(e, &marks, marks.pages * e->pages.bytes, true);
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
    need = need_of(e, txn, d);
    rc = space_make(e, d, need, false);
    if (rc == KV_ENOSPACE && d->urgent) {
        if (atomic_load(&e->shared.free_bytes) >= need) {
            mdb_txn_abort(txn);
            txn = NULL;
            rc = marks_commit(e);
            rc = rc == 0 ? lmdb_error(mdb_txn_begin(e->env, NULL, 0, &txn)) : rc;
        } else {
            rc = 0;
        }
        rc = rc == 0 ? space_make(e, d, need, true) : rc;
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
        rc = pages_used(e, txn, &pages, &tree);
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
    end = end_bytes(e);
    lmdb_kept_note(e, pages);
    space_note(e, pages);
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
    space_note(e, atomic_load(&copy->shared.used_bytes) / e->pages.bytes);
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
    if (e->file_bytes < end_bytes(e)) {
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
        rc = pages_used(e, r.txn, &used, &tree);
    }
    if (rc == 0) {
        rc = pages_free(r.txn, last_page(e), &unused);
        if (rc == MDB_CORRUPTED) {
            *out_reason = "LMDB's freelist is damaged, or more pages are in use than "
                          "LMDB's meta page records";
        }
    }
    if (rc == 0 && used + unused > last_page(e) + 1) {
        *out_reason = "more pages are in use than LMDB's meta page records";
        rc = KV_EDAMAGED;
    }
    if (rc == 0) {
        space_note(e, used);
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
