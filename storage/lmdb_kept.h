/* storage/lmdb_kept.h - counts the memory that LMDB keeps between commits.
 *
 * LMDB allocates each page that a transaction changes, and keeps it for later ones
 * until the environment closes. It frees only values of several pages.
 *
 * Threads:  the environment's writer. */
#ifndef KV_STORAGE_LMDB_KEPT_H
#define KV_STORAGE_LMDB_KEPT_H

#include "storage/lmdb_env.h"

/* Updates shared.kept_bytes after a commit that left `pages_now` pages in use.
 * shared.used_bytes must still have its value from before the commit. */
void lmdb_kept_note(struct lmdb_env *e, uint64_t pages_now);

#endif
