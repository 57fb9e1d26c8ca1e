/* storage/lmdb_env.h - one LMDB environment: open, read, write, space, marks.
 *
 * Flags are MDB_NOTLS and what the options add, nothing that weakens a commit. Space
 * for a commit is allocated before its transaction begins: in the middle of a flush,
 * LMDB says EIO of a full disk, as of one that fails. lmdb_space.c keeps quota and
 * reserve.
 *
 * Every commit writes a mark (the transaction's number) into each of the environment's
 * marked databases. At open it must be the number in LMDB's meta page: LMDB 0.9 has no
 * checksums, and one flipped bit there would otherwise silently bring back an older
 * tree.
 *
 * Each transaction is reported to storage/suspicion.h, which handles a crash inside it.
 *
 * Threads:  write brackets: one at a time (LMDB's own lock); each reader: one thread;
 *           the numbers in `shared`: any.
 */
#ifndef KV_STORAGE_LMDB_ENV_H
#define KV_STORAGE_LMDB_ENV_H

#include <lmdb.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "storage/ballast.h"
#include "storage/lmdb_page.h"
#include "storage/suspicion_internal.h"

#if MDB_VERSION_MAJOR != 0 || MDB_VERSION_MINOR != 9
#error "kvd needs LMDB 0.9: other versions have another file format"
#endif

enum {
    LMDB_DATABASES_MAX = 20,
    LMDB_READERS_MAX = 16,
    LMDB_PATH_BYTES = 4096,
    LMDB_DIRTY_PAGES_MAX = 128 * 1024, /* That LMDB holds in memory. */
    LMDB_BULK = 1, /* Place in lmdb_env.dbis of the only database that can be large. */
};

/* What the loop thread may look at while another one writes. */
struct lmdb_shared {
    _Atomic uint64_t used_bytes; /* Pages in use, as of the last commit. */
    _Atomic uint64_t free_bytes; /* Pages of the file that are not. */
    _Atomic uint64_t tail_bytes; /* Preallocated after the last page. */
    _Atomic uint64_t commits;    /* Since open. */
    _Atomic uint64_t txn_id;     /* Of the last commit. */
    /* Pages that LMDB keeps from malloc: as many as the largest commit changed, without
     * values of several pages. */
    _Atomic uint64_t kept_bytes;
    atomic_bool is_full;   /* The last ordinary write found no space. */
    atomic_bool is_broken; /* A commit failed: nothing may be written any more. */
    atomic_int os_error;   /* The errno of that failure. */
};

/* A reader: a read transaction that is reset between uses. What others free while it
 * reads cannot be used again until it ends. */
struct lmdb_reader {
    MDB_txn *txn;         /* NULL before its first use, and after lmdb_env_swap(). */
    struct lmdb_env *env; /* That lists this reader; NULL before its first use. */
    struct lmdb_reader *next;        /* In that list. */
    struct suspicion_thread *thread; /* That is reading. */
    bool is_reading;
};

struct lmdb_env_options {
    int dir_fd;       /* Of the folder that has the environment's folder. */
    const char *path; /* The environment's folder. */
    const char *name; /* The same, below dir_fd. */
    unsigned flags;   /* MDB_NORDAHEAD; MDB_RDONLY changes no file and takes no lock. */
    uint64_t map_bytes;
    uint64_t quota_bytes;
    const char *const *databases; /* Names; the marked ones first. */
    uint32_t databases_count;
    uint32_t marked_count;
    struct ballast *ballast;
    bool is_state; /* Its unused space counts as part of the reserve. */
};

struct lmdb_env {
    MDB_env *env;
    int fd;                  /* Of the data file; LMDB's own. */
    struct ballast *ballast; /* Borrowed; shared by the environments. */
    bool is_lock_in_memory;  /* False: LMDB uses lock.mdb. */
    struct lmdb_pages pages;
    const uint8_t *map;       /* The address of page 0; NULL: unknown. This field */
    size_t kernel_page_bytes; /* and this one are set by lmdb_warm_map_find(). */
    uint64_t map_bytes;
    uint64_t quota_bytes; /* Ordinary writes stop here. */
    uint64_t file_bytes;  /* Size of the data file, as far as it was extended. */
    uint64_t
        reserved_bytes; /* Largest size that a write asked for since the last trim. */
    struct lmdb_defrag *defrag; /* NULL unless the file is being defragmented. */
    /* Guards the next two fields and lmdb_env_swap(). Never held during I/O. */
    pthread_mutex_t readers_lock;
    struct lmdb_reader *readers;
    atomic_uint reading_count;
    struct lmdb_reader free_reader; /* Of the list of free pages. Writer only. */
    MDB_dbi dbis[LMDB_DATABASES_MAX];
    uint32_t dbis_count;
    uint32_t marked_count; /* The first so many databases carry marks. */
    enum suspicion_file file;
    struct suspicion_thread *writer; /* Of the open write transaction. */
    uint64_t long_pages;             /* Of its demand. */
    bool is_watched;                 /* See suspicion_watch_add(). */
    struct lmdb_shared shared;
    struct lmdb_env_options options; /* As opened; their path is this copy: */
    char path[LMDB_PATH_BYTES];
};

/* Returns what a value adds to lmdb_demand.long_pages. */
static inline uint64_t lmdb_long_pages(size_t value_bytes, size_t page_bytes)
{
    const size_t header_bytes = 16;
    uint64_t pages = (header_bytes + value_bytes + page_bytes - 1) / page_bytes;

    return pages > 1 ? pages : 0;
}

/* ---- life ---- */

/* Opens or makes the environment and its databases.
 * out_reason  a static text for what went wrong.
 * Returns 0, KV_EDAMAGED, KV_EFORMAT, KV_ENOSPACE, KV_ENOMEM, KV_EIO. */
KV_MUST_CHECK int lmdb_env_open(struct lmdb_env *e, const struct lmdb_env_options *o,
                                const char **out_reason);

void lmdb_env_close(struct lmdb_env *e);

/* Checks what LMDB does not: marks, page counts. Call it before anything else of an
 * environment that holds something is believed. Errors as lmdb_env_open(). */
KV_MUST_CHECK int lmdb_env_verify(struct lmdb_env *e, const char **out_reason);

/* Returns the id of the newest commit in the data file. Any thread. */
uint64_t lmdb_env_last_txn_id(const struct lmdb_env *e);

/* Returns true if the data file lacks the last commit, because an older copy was
 * written over it. Any thread. */
bool lmdb_env_is_rolled_back(const struct lmdb_env *e);

/* ---- reading ---- */

/* Begins to read the newest commit. 0, KV_ENOMEM, KV_EIO, KV_EDAMAGED. If its first
 * read fails, a reader need not be closed. */
KV_MUST_CHECK int lmdb_read_begin(struct lmdb_env *e, struct lmdb_reader *r);

/* Ends it: nothing that was read is valid any more. */
void lmdb_read_end(struct lmdb_reader *r);

/* Frees the reader; before lmdb_env_close(). */
void lmdb_reader_close(struct lmdb_reader *r);

/* Returns the page layout of the environment that a cursor reads. */
const struct lmdb_pages *lmdb_cursor_pages(MDB_cursor *cursor);

/* ---- writing ---- */

/* What a transaction is going to need, roughly. */
struct lmdb_demand {
    uint64_t pages;      /* That it may dirty. */
    uint64_t run_pages;  /* Of long values: each lies on pages side by side. */
    uint64_t row_bytes;  /* Of all others; 0: not known. With them it is known how many
                         * pages a commit can dirty at most in a tree of this size. */
    uint64_t long_pages; /* Of values that take two pages or more; for kept_bytes. */
    bool urgent;         /* May use the reserve. */
    bool frees;          /* Leads to less data: the quota does not apply. */
};

/* Begins a write transaction for which there is space.
 * Returns 0, KV_ENOSPACE (nothing changed), KV_EIO and others (fatal). */
KV_MUST_CHECK int lmdb_write_begin(struct lmdb_env *e, const struct lmdb_demand *d,
                                   MDB_txn **out);

/* Ends it. rc == 0: marks and commits, fully synced; else aborts.
 * rc  0, or the LMDB code that stopped the work, or a KV_E*.
 * Returns 0; KV_ENOSPACE (nothing changed); a KV_E* that was passed in; else fatal: the
 * environment takes no further writes. */
KV_MUST_CHECK int lmdb_write_end(struct lmdb_env *e, MDB_txn *txn, int rc);

/* Ends it without any change. */
void lmdb_write_abort(struct lmdb_env *e, MDB_txn *txn);

/* ---- returning space; no write may be in progress ---- */

/* Measures the file system's available space again, for `shared` and the ballast. */
void lmdb_env_measure(struct lmdb_env *e);

/* Truncates unused preallocation, except for a small rest. With `keeps_recent`, also
 * keeps what writes have asked for since the last call. */
void lmdb_env_trim(struct lmdb_env *e, bool keeps_recent);

/* Exchanges the files of `e` and `copy`, which have the same contents, unless a reader
 * of `e` is reading. Calls swapped(ctx), if not NULL, before any reader can begin
 * again; that function must not block. Returns false if nothing was exchanged. */
bool lmdb_env_swap(struct lmdb_env *e, struct lmdb_env *copy,
                   void (*swapped)(void *ctx), void *ctx);

/* Is this the key of a commit mark? */
bool lmdb_key_is_mark(const MDB_val *key);

/* Is this the value of the mark of that transaction? */
bool lmdb_mark_matches(struct kv_bytes value, uint64_t txn_id);

/* ---- codes ---- */

/* Translates LMDB's and the system's codes; KV_E* and 0 pass. */
int lmdb_error(int rc);

static inline MDB_val lmdb_val(struct kv_bytes b)
{
    return (MDB_val){.mv_size = b.len, .mv_data = (void *)(uintptr_t)b.data};
}

static inline struct kv_bytes lmdb_bytes(const MDB_val *v)
{
    return kv_bytes(v->mv_data, v->mv_size);
}

#endif
