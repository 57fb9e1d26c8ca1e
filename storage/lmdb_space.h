/* storage/lmdb_space.h - space accounting of one LMDB environment. Private to
 * lmdb_env.c; lmdb_env.h declares lmdb_env_measure() and lmdb_env_trim() for others.
 *
 * Threads:  the environment's writer, or the thread that opens it. */
#ifndef KV_STORAGE_LMDB_SPACE_H
#define KV_STORAGE_LMDB_SPACE_H

#include "storage/lmdb_env.h"

/* Counts the pages in use by all databases, LMDB's own two included. *out_tree: without
 * those of long values. Returns 0 or an LMDB code. */
int lmdb_space_pages_used(struct lmdb_env *e, MDB_txn *txn, uint64_t *out,
                          uint64_t *out_tree);

/* Counts the pages on the free list, and checks that none lies after page `last`. Needs
 * a read transaction. Returns 0, MDB_CORRUPTED or another LMDB code. */
int lmdb_space_pages_free(MDB_txn *txn, uint64_t last, uint64_t *out);

/* Returns the number of the newest commit's last page. */
uint64_t lmdb_space_last_page(const struct lmdb_env *e);

/* Returns the offset in the file at which the last page ends. */
uint64_t lmdb_space_end_bytes(const struct lmdb_env *e);

/* Publishes the newest commit's id and its use of space in e->shared. */
void lmdb_space_note(struct lmdb_env *e, uint64_t pages_used);

/* Returns how many bytes of pages a transaction with this demand may dirty. */
uint64_t lmdb_space_need_of(struct lmdb_env *e, MDB_txn *txn,
                            const struct lmdb_demand *d);

/* Makes space for `need` bytes, if necessary by extending the file. Returns 0,
 * KV_ENOSPACE if the quota or the disk does not allow it, or a fatal error. */
int lmdb_space_make(struct lmdb_env *e, const struct lmdb_demand *d, uint64_t need,
                    bool may_take_ballast);

#endif
