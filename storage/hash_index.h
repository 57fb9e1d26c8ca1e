/* storage/hash_index.h - where reads found rows lately: one look instead of a way down
 * LMDB's tree, which is several misses of the processor's cache. InnoDB's adaptive hash
 * index is the model.
 *
 * LMDB never changes a page of its newest commit, so what was found there stays where
 * it is until a reader sees another commit: then all is forgotten. A place is only a
 * guess at the row; its key is compared, and its page's bounds are kept.
 *
 * Threads:  loop thread.
 */
#ifndef KV_STORAGE_HASH_INDEX_H
#define KV_STORAGE_HASH_INDEX_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "storage/lmdb_page.h"

struct hash_index {
    const uint8_t *map; /* LMDB's page 0; NULL: not known, and nothing is kept. */
    struct lmdb_pages pages;
    uint64_t txn_id;  /* The commit for which the places hold. */
    uint64_t *places; /* Some bits of the key's hash above, the row's place below. */
};

/* `map` [borrowed]: LMDB's page 0, or NULL. 0 or KV_ENOMEM. */
KV_MUST_CHECK int hash_index_open(struct hash_index *x, const uint8_t *map,
                                  struct lmdb_pages pages);
void hash_index_close(struct hash_index *x);

/* To be called with each read transaction, before anything else. */
void hash_index_see(struct hash_index *x, uint64_t txn_id);

/* Looks for the row with this key, as LMDB has keys. *out_value: a view that is valid
 * as long as the read transaction. */
bool hash_index_find(const struct hash_index *x, struct kv_bytes key,
                     struct kv_bytes *out_value);

/* Remembers where a row's value was found; it lies beside its key
 * (lmdb_page_is_inline()), in a well-formed leaf. */
void hash_index_keep(struct hash_index *x, struct kv_bytes key, const uint8_t *value);

#endif
