/* storage/lmdb_space.c - space accounting of one LMDB environment: its pages, its quota
 * and the size of its file. */
#include "storage/lmdb_space.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/history_files.h"

enum {
    ENV_STEP_SMALL_BYTES = 256 * 1024, /* The file grows in these steps ... */
    ENV_STEP_LARGE_BYTES = 16 * 1024 * 1024,
    ENV_SMALL_BYTES_MAX = 64 * 1024 * 1024, /* ... up to here, then in large ones. */
    ENV_PAGES_LEAST = 32,
    ENV_NUMBERS_PER_PAGE = 256, /* Half of what fits. */
    ENV_TAIL_PART = 16,         /* A trim keeps this part of the reserve's size. */
};

int lmdb_space_pages_used(struct lmdb_env *e, MDB_txn *txn, uint64_t *out,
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

int lmdb_space_pages_free(MDB_txn *txn, uint64_t last, uint64_t *out)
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

uint64_t lmdb_space_last_page(const struct lmdb_env *e)
{
    MDB_envinfo info;

    (void)mdb_env_info(e->env, &info); /* Cannot fail with these arguments. */
    return info.me_last_pgno;
}

uint64_t lmdb_space_end_bytes(const struct lmdb_env *e)
{
    return (lmdb_space_last_page(e) + 1) * e->pages.bytes;
}

void lmdb_env_measure(struct lmdb_env *e)
{
    uint64_t end = lmdb_space_end_bytes(e);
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

void lmdb_space_note(struct lmdb_env *e, uint64_t pages_used)
{
    atomic_store(&e->shared.txn_id, lmdb_env_last_txn_id(e));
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
        (void)!ftruncate(e->fd, (off_t)KV_MAX(e->file_bytes, lmdb_space_end_bytes(e)));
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
    uint64_t keep = lmdb_space_end_bytes(e) + e->ballast->full_bytes / ENV_TAIL_PART;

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
uint64_t lmdb_space_need_of(struct lmdb_env *e, MDB_txn *txn,
                            const struct lmdb_demand *d)
{
    uint64_t pages = d->pages;
    uint64_t used;
    uint64_t tree;

    if (d->row_bytes > 0 && lmdb_space_pages_used(e, txn, &used, &tree) == 0) {
        pages = KV_MIN(pages, ENV_PAGES_LEAST + d->run_pages + 2 * tree +
                                  3 * d->row_bytes / e->pages.bytes +
                                  used / ENV_NUMBERS_PER_PAGE);
    }
    return pages * e->pages.bytes;
}

int lmdb_space_make(struct lmdb_env *e, const struct lmdb_demand *d, uint64_t need,
                    bool may_take_ballast)
{
    uint64_t used = atomic_load(&e->shared.used_bytes);
    uint64_t end = lmdb_space_end_bytes(e);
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
