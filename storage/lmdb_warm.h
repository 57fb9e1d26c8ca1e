/* storage/lmdb_warm.h - tests whether the pages of a read are in the page cache, and
 * fetches them with many reads in flight.
 *
 * LMDB reads its map by page faults, one at a time, and has no interface for either
 * task. These functions therefore walk the tree of an environment's large database
 * (LMDB_BULK) themselves. They only give hints: no result depends on them. A page that
 * makes no sense ends the walk, and the read that follows reports the damage.
 *
 * Threads:  any. A struct lmdb_warm belongs to one thread. */
#ifndef KV_STORAGE_LMDB_WARM_H
#define KV_STORAGE_LMDB_WARM_H

#include "storage/lmdb_env.h"

enum {
    LMDB_WARM_KEYS_MAX = 256, /* Of one lmdb_warm_fetch_keys(). */
    /* A read also verifies the rows next to where it begins, up to this size. */
    LMDB_NEIGHBOR_BYTES_MAX = 64 * 1024,
};

/* The rows from `begin` on that share its first prefix_bytes and whose remaining key is
 * below `end`, together with the rows on both sides of them. */
struct lmdb_span {
    struct kv_bytes begin;
    size_t prefix_bytes;
    struct kv_bytes end; /* Empty: no upper bound. */
    uint32_t rows_max;
    size_t bytes_max;       /* Of values; the row that reaches it is the last one. */
    size_t value_bytes_max; /* A longer value ends the span unread; 0: no limit. */
    bool is_one;    /* Only the row at `begin`, or its neighbors if it is missing. */
    bool keys_only; /* Without the values that are on pages of their own. */
};

/* A cache of what mincore() has reported for one environment. */
struct lmdb_warm {
    struct lmdb_warm_run *runs;
    uint64_t doubt_until_ms; /* Until then, results expire sooner. */
};

/* Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int lmdb_warm_open(struct lmdb_warm *w, const struct lmdb_env *e);
void lmdb_warm_close(struct lmdb_warm *w);

/* Sets e->map. Without it, all pages count as resident and nothing is fetched. */
void lmdb_warm_map_find(struct lmdb_env *e);

/* In the following functions, `txn` is a read transaction of `e`. */

/* Returns false if a page of the span is not in the page cache. Does not wait for the
 * disk. With a NULL `w`, nothing is cached and now_ms is ignored. */
bool lmdb_warm_has(struct lmdb_warm *w, const struct lmdb_env *e, MDB_txn *txn,
                   const struct lmdb_span *span, uint64_t now_ms);

/* Brings the span into the page cache. Returns the number of its rows. */
uint32_t lmdb_warm_fetch(const struct lmdb_env *e, MDB_txn *txn,
                         const struct lmdb_span *span);

/* Returns key number `at`, which may lie in `room`. */
typedef struct kv_bytes lmdb_key_fn(const void *ctx, size_t at, uint8_t *room);

/* Brings `count` single rows into the page cache, all reads of a tree level at once. */
void lmdb_warm_fetch_keys(const struct lmdb_env *e, MDB_txn *txn, lmdb_key_fn *key_of,
                          const void *ctx, size_t count);

/* Read-ahead for a cursor that moves forward: call it with each row's key before the
 * value is read. *io_rows is 0 before the first call. */
void lmdb_warm_ahead(const struct lmdb_env *e, MDB_txn *txn, const MDB_val *key,
                     uint32_t *io_rows);

/* Returns true if the whole file is in the page cache. Reads a few missing pages. The
 * caller must be in a read transaction. */
bool lmdb_warm_has_all(const struct lmdb_env *e);

#endif
