/* storage/lmdb_defrag.c - copies an environment in steps and switches to the copy. */
#include "storage/lmdb_defrag.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/lmdb_warm.h"

enum {
    DEFRAG_KEY_BYTES_MAX = 511, /* LMDB's limit. */
    DEFRAG_NAME_BYTES = 64,
    DEFRAG_BATCH_ROWS = 16384,                   /* Per transaction. */
    DEFRAG_CHANGED_BYTES_MAX = 64 * 1024 * 1024, /* Changed keys between steps. */
    DEFRAG_COMMIT_PAGES = 32,   /* Dirtied by a commit apart from its rows. */
    DEFRAG_CHANGE_PAGES = 3,    /* Dirtied in the tree per changed row. */
    DEFRAG_NODE_BYTES = 12,     /* LMDB's overhead per row. */
    DEFRAG_SWAP_ATTEMPTS = 100, /* A millisecond apart. */
};

/* A row to be copied; it points into the read transaction. */
struct defrag_row {
    MDB_val key;
    MDB_val value; /* mv_data NULL: the row is deleted. */
};

struct lmdb_defrag {
    struct lmdb_env copy;
    int dir_fd;       /* [borrowed] The data directory. */
    const char *name; /* [borrowed] The environment's directory in it. */
    struct lmdb_reader reader;
    uint8_t last[DEFRAG_KEY_BYTES_MAX]; /* The scan has copied the keys up to this. */
    size_t last_len;
    bool is_scanned; /* The scan has reached the end. */
    /* Keys that changed after the scan passed them, each after its length as u16. */
    uint8_t *changed;
    size_t changed_bytes, changed_cap;
    bool has_lost_keys; /* A changed key did not fit. */
    /* The next transaction. */
    struct defrag_row rows[DEFRAG_BATCH_ROWS];
    size_t rows_count;
    uint64_t rows_bytes;
};

/* ---- files ---- */

void lmdb_defrag_clear(int dir_fd, const char *name)
{
    static const char *const files[] = {"/data.mdb", "/data.mdb-lock", "/lock.mdb", ""};

    for (size_t i = 0; i < KV_ARRAY_COUNT(files); i++) {
        char path[DEFRAG_NAME_BYTES];

        (void)snprintf(path, sizeof path, "%s/defrag%s", name, files[i]);
        if (faccessat(dir_fd, path, F_OK, AT_SYMLINK_NOFOLLOW) == 0) {
            (void)unlinkat(dir_fd, path, files[i][0] == 0 ? AT_REMOVEDIR : 0);
        }
    }
}

bool lmdb_defrag_fits(struct lmdb_env *e)
{
    uint64_t has = file_available_bytes(e->fd) + e->ballast->held_bytes / 2;

    if (e->defrag != NULL) {
        has += e->defrag->copy.file_bytes;
    }
    return has >= atomic_load(&e->shared.used_bytes);
}

int lmdb_defrag_begin(struct lmdb_env *e)
{
    const struct lmdb_env_options *o = &e->options;
    struct lmdb_env_options options = *o;
    char name[DEFRAG_NAME_BYTES];
    char path[LMDB_PATH_BYTES];
    const char *reason;
    struct lmdb_defrag *d;
    int rc;

    KV_ASSERT(e->defrag == NULL);
    (void)snprintf(name, sizeof name, "%s/defrag", o->name);
    if (snprintf(path, sizeof path, "%s/defrag", o->path) >= (int)sizeof path) {
        return KV_EINVAL;
    }
    d = kv_mem_zalloc(sizeof *d);
    if (d == NULL) {
        return KV_ENOMEM;
    }
    d->dir_fd = o->dir_fd;
    d->name = o->name;
    options.name = name;
    options.path = path;
    options.map_bytes = e->map_bytes;
    options.marked_count = 0; /* MDB_APPEND fails if a mark follows the rows. */
    options.is_state = false;
    lmdb_defrag_clear(o->dir_fd, o->name);
    /* On a full disk, the ballast provides the space for the copy's first commit. */
    if (file_available_bytes(e->fd) < DEFRAG_COMMIT_PAGES * e->pages.bytes) {
        (void)ballast_give(e->ballast, DEFRAG_COMMIT_PAGES * e->pages.bytes);
    }
    rc = lmdb_env_open(&d->copy, &options, &reason);
    if (rc == 0 && d->copy.map_bytes != e->map_bytes) {
        rc = KV_ENOMEM; /* The address space cannot hold a second map. */
    }
    if (rc != 0) {
        lmdb_defrag_free(d);
        return rc;
    }
    e->defrag = d;
    return 0;
}

struct lmdb_env *lmdb_defrag_copy(struct lmdb_env *e)
{
    return &e->defrag->copy;
}

struct lmdb_defrag *lmdb_defrag_take(struct lmdb_env *e)
{
    struct lmdb_defrag *d = e->defrag;

    e->defrag = NULL;
    return d;
}

void lmdb_defrag_free(struct lmdb_defrag *d)
{
    if (d == NULL) {
        return;
    }
    lmdb_reader_close(&d->reader);
    lmdb_env_close(&d->copy);
    lmdb_defrag_clear(d->dir_fd, d->name);
    kv_mem_free(d->changed);
    kv_mem_free(d);
}

/* ---- copying ---- */

void lmdb_defrag_note(struct lmdb_env *e, const MDB_val *key)
{
    struct lmdb_defrag *d = e->defrag;
    uint16_t len = (uint16_t)key->mv_size;
    size_t end;

    if (d == NULL ||
        (!d->is_scanned &&
         kv_bytes_compare(lmdb_bytes(key), kv_bytes(d->last, d->last_len)) > 0)) {
        return;
    }
    end = d->changed_bytes + sizeof len + len;
    if (end > d->changed_cap) {
        size_t cap = KV_MIN(2 * end, (size_t)DEFRAG_CHANGED_BYTES_MAX);
        uint8_t *changed = NULL;

        if (end <= cap) {
            changed = kv_mem_realloc(d->changed, cap);
        }
        if (changed == NULL) {
            d->has_lost_keys = true;
            return;
        }
        d->changed = changed;
        d->changed_cap = cap;
    }
    memcpy(d->changed + d->changed_bytes, &len, sizeof len);
    memcpy(d->changed + end - len, key->mv_data, len);
    d->changed_bytes = end;
}

static bool batch_is_full(const struct lmdb_defrag *d, uint64_t step_bytes)
{
    return d->rows_count == DEFRAG_BATCH_ROWS || d->rows_bytes >= step_bytes;
}

static void batch_add(struct lmdb_defrag *d, const MDB_val *key, const MDB_val *value)
{
    d->rows[d->rows_count++] = (struct defrag_row){*key, *value};
    d->rows_bytes += key->mv_size + value->mv_size + DEFRAG_NODE_BYTES;
}

/* Commits the batch to the copy and empties it. `flags` are those of mdb_put(). */
static int batch_commit(struct lmdb_defrag *d, unsigned flags)
{
    const size_t count = d->rows_count;
    const MDB_dbi dbi = d->copy.dbis[LMDB_BULK];
    /* A row takes at most twice its size, on a leaf or on overflow pages. */
    const uint64_t pages = 2 * d->rows_bytes / d->copy.pages.bytes;
    struct lmdb_demand demand = {.pages = DEFRAG_COMMIT_PAGES + pages,
                                 .run_pages = pages,
                                 .row_bytes = 1,
                                 .urgent = true};
    MDB_txn *txn;
    int rc;

    d->rows_count = 0;
    d->rows_bytes = 0;
    if (count == 0) {
        return 0;
    }
    if (flags != MDB_APPEND) {
        demand.pages += DEFRAG_CHANGE_PAGES * count;
    }
    rc = lmdb_write_begin(&d->copy, &demand, &txn);
    if (rc != 0) {
        return rc;
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        struct defrag_row *row = &d->rows[i];

        if (row->value.mv_data == NULL) {
            rc = mdb_del(txn, dbi, &row->key, NULL);
        } else {
            rc = mdb_put(txn, dbi, &row->key, &row->value, flags);
        }
        if (rc == MDB_NOTFOUND) {
            rc = 0; /* The copy never had the deleted row. */
        }
    }
    if (rc == MDB_KEYEXIST) {
        rc = KV_EDAMAGED; /* MDB_APPEND refuses a key that is out of order. */
    }
    return lmdb_write_end(&d->copy, txn, rc);
}

/* Copies the rows of all changed keys again. */
static int changes_copy(struct lmdb_env *e, uint64_t step_bytes)
{
    struct lmdb_defrag *d = e->defrag;
    int rc = 0;

    for (size_t at = 0; rc == 0 && at < d->changed_bytes;) {
        MDB_val value = {0};
        MDB_val key;
        uint16_t len;

        memcpy(&len, d->changed + at, sizeof len);
        key = (MDB_val){len, d->changed + at + sizeof len};
        at += sizeof len + len;
        rc = mdb_get(d->reader.txn, e->dbis[LMDB_BULK], &key, &value);
        if (rc == 0 || rc == MDB_NOTFOUND) {
            batch_add(d, &key, &value);
            rc = 0;
        }
        if (rc == 0 && batch_is_full(d, step_bytes)) {
            rc = batch_commit(d, 0);
        }
    }
    d->changed_bytes = 0;
    if (rc != 0) {
        return rc;
    }
    return batch_commit(d, 0);
}

/* Moves the cursor as mdb_cursor_get() does, and checks each leaf that it enters. The
 * copy's pages are well formed, so it would hide such damage from later reads. */
static int cursor_move(const struct lmdb_env *e, MDB_cursor *cursor, MDB_cursor_op op,
                       struct defrag_row *io_row)
{
    const uint8_t *leaf =
        op == MDB_NEXT ? lmdb_page_of(&e->pages, io_row->key.mv_data) : NULL;
    int rc = mdb_cursor_get(cursor, &io_row->key, &io_row->value, op);

    KV_ASSERT_IMPLIES(rc == 0, io_row->key.mv_data != NULL);
    if (rc == 0 && ((lmdb_page_of(&e->pages, io_row->key.mv_data) != leaf &&
                     !lmdb_page_leaf_ok(&e->pages, io_row->key.mv_data)) ||
                    io_row->key.mv_size > DEFRAG_KEY_BYTES_MAX ||
                    io_row->value.mv_size > e->file_bytes)) {
        return KV_EDAMAGED;
    }
    return rc;
}

/* Appends the next rows in key order. */
static int scan_copy(struct lmdb_env *e, uint64_t step_bytes)
{
    struct lmdb_defrag *d = e->defrag;
    struct defrag_row row = {.key = {d->last_len, d->last}};
    uint32_t ahead = 0;
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(d->reader.txn, e->dbis[LMDB_BULK], &cursor);

    if (rc != 0) {
        return rc;
    }
    rc = cursor_move(e, cursor, d->last_len == 0 ? MDB_FIRST : MDB_SET_RANGE, &row);
    if (rc == 0 &&
        kv_bytes_equal(lmdb_bytes(&row.key), kv_bytes(d->last, d->last_len))) {
        rc = cursor_move(e, cursor, MDB_NEXT, &row);
    }
    while (rc == 0 && !lmdb_key_is_mark(&row.key) && !batch_is_full(d, step_bytes)) {
        lmdb_warm_ahead(e, d->reader.txn, &row.key, &ahead);
        batch_add(d, &row.key, &row.value);
        memcpy(d->last, row.key.mv_data, row.key.mv_size);
        d->last_len = row.key.mv_size;
        rc = cursor_move(e, cursor, MDB_NEXT, &row);
    }
    mdb_cursor_close(cursor);
    if (rc != 0) {
        return rc == MDB_NOTFOUND ? KV_EDAMAGED : rc; /* The mark follows every row. */
    }
    d->is_scanned = lmdb_key_is_mark(&row.key);
    return batch_commit(d, MDB_APPEND);
}

/* Replaces a small database of the copy by that of `e`. */
static int table_copy(struct lmdb_env *e, MDB_txn *txn, MDB_dbi dbi)
{
    struct defrag_row row;
    MDB_cursor *cursor;
    int rc = mdb_drop(txn, dbi, 0);

    if (rc != 0) {
        return rc;
    }
    rc = mdb_cursor_open(e->defrag->reader.txn, dbi, &cursor);
    if (rc != 0) {
        return rc;
    }
    rc = cursor_move(e, cursor, MDB_FIRST, &row);
    while (rc == 0) {
        MDB_val value = row.value;

        rc = mdb_put(txn, dbi, &row.key, &value, MDB_APPEND);
        if (rc == 0) {
            rc = cursor_move(e, cursor, MDB_NEXT, &row);
        }
    }
    mdb_cursor_close(cursor);
    if (rc == MDB_KEYEXIST) {
        return KV_EDAMAGED; /* MDB_APPEND refuses a key that is out of order. */
    }
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* Copies the small databases, and commits them with the marks. */
static int tables_copy(struct lmdb_env *e)
{
    struct lmdb_env *copy = &e->defrag->copy;
    struct lmdb_demand demand = {.pages = DEFRAG_COMMIT_PAGES, .urgent = true};
    MDB_stat tables[LMDB_DATABASES_MAX] = {0};
    MDB_txn *txn;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < e->dbis_count; i++) {
        rc = mdb_stat(e->defrag->reader.txn, e->dbis[i], &tables[i]);
        if (i != LMDB_BULK) {
            demand.pages += (tables[i].ms_branch_pages + tables[i].ms_leaf_pages +
                             tables[i].ms_overflow_pages) *
                            e->pages.bytes / copy->pages.bytes;
        }
    }
    if (rc != 0) {
        return rc;
    }
    demand.run_pages = demand.pages;
    rc = lmdb_write_begin(copy, &demand, &txn);
    if (rc != 0) {
        return rc;
    }
    for (uint32_t i = 0; rc == 0 && i < e->dbis_count; i++) {
        size_t missing_marks = i == LMDB_BULK && copy->marked_count == 0 ? 1 : 0;
        MDB_stat st;

        if (i != LMDB_BULK) {
            rc = table_copy(e, txn, e->dbis[i]);
        }
        if (rc == 0) {
            rc = mdb_stat(txn, e->dbis[i], &st);
        }
        if (rc == 0 && st.ms_entries + missing_marks != tables[i].ms_entries) {
            rc = KV_EDAMAGED; /* The scan did not find every row. */
        }
    }
    copy->marked_count = e->marked_count;
    return lmdb_write_end(copy, txn, rc);
}

int lmdb_defrag_step(struct lmdb_env *e, uint64_t step_bytes)
{
    struct lmdb_defrag *d = e->defrag;
    int rc = 0;

    (void)KV_FAILPOINT(defrag_step);
    if (lmdb_env_is_rolled_back(e)) {
        rc = KV_ELOST; /* A switch would hide that the file was overwritten. */
    }
    if (rc == 0 && d->has_lost_keys) {
        rc = KV_ENOMEM;
    }
    if (rc == 0 && !lmdb_defrag_fits(e)) {
        rc = KV_ENOSPACE;
    }
    if (rc == 0) {
        rc = lmdb_read_begin(e, &d->reader);
    }
    if (rc == 0) {
        rc = changes_copy(e, step_bytes);
    }
    if (rc == 0 && !d->is_scanned) {
        rc = scan_copy(e, step_bytes);
    }
    if (rc == 0 && !d->is_scanned) {
        rc = KV_EAGAIN;
    }
    if (rc == 0) {
        rc = tables_copy(e);
    }
    lmdb_read_end(&d->reader);
    return lmdb_error(rc);
}

/* ---- switching ---- */

/* Gives the copy's files the names of the old ones, durably. The lock file moves, too,
 * as it is in use where it cannot be kept in memory. LMDB initializes a lock file that
 * no process has open, so either one works after a crash. */
static int files_move(int from, int to)
{
    if (renameat(from, "lock.mdb", to, "lock.mdb") != 0) {
        return KV_EIO;
    }
    if (KV_FAILPOINT(defrag_rename) != 0) {
        return KV_EIO;
    }
    if (renameat(from, "data.mdb", to, "data.mdb") != 0) {
        return KV_EIO;
    }
    if (KV_FAILPOINT(defrag_sync) != 0) {
        return KV_EIO;
    }
    if (fsync(from) != 0) {
        return KV_EIO;
    }
    if (fsync(to) != 0) {
        return KV_EIO;
    }
    return 0;
}

/* Calls files_move() with the directories of the copy and of the old files. */
static int files_rename(const struct lmdb_defrag *d)
{
    const int flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC;
    int to = openat(d->dir_fd, d->name, flags);
    int rc = KV_EIO;
    int from;

    if (to < 0) {
        return KV_EIO;
    }
    from = openat(to, "defrag", flags);
    if (from >= 0) {
        rc = files_move(from, to);
        (void)close(from);
    }
    (void)close(to);
    return rc;
}

int lmdb_defrag_switch(struct lmdb_env *e, void (*swapped)(void *ctx), void *ctx)
{
    static const struct timespec pause = {.tv_nsec = NS_PER_MS};
    struct lmdb_defrag *d = e->defrag;
    int rc;

    KV_ASSERT(d->is_scanned);
    KV_ASSERT(d->changed_bytes == 0);
    lmdb_env_trim(&d->copy, false);
    (void)KV_FAILPOINT(defrag_copied);
    /* A reader may be waiting for the writer's lock, so the wait must be bounded. */
    for (int tries = 1; !lmdb_env_swap(e, &d->copy, swapped, ctx); tries++) {
        if (tries == DEFRAG_SWAP_ATTEMPTS) {
            return KV_EAGAIN;
        }
        (void)nanosleep(&pause, NULL);
    }
    rc = files_rename(d);
    if (rc != 0) {
        atomic_store(&e->shared.os_error, errno);
        atomic_store(&e->shared.is_broken, true);
    }
    (void)KV_FAILPOINT(defrag_switched);
    return rc;
}
