/* server/redis/eval/eval_cache.h - a table with a size limit and LRU eviction, for what
 * the evaluator keeps between batches. Private to server/redis/eval/.
 *
 * Threads: one owner at a time. */
#ifndef KV_SERVER_REDIS_EVAL_EVAL_CACHE_H
#define KV_SERVER_REDIS_EVAL_EVAL_CACHE_H

#include "common/util/dlist.h"
#include "common/util/name_table.h"

/* The first member of a stored object. The caller sets `named` and `bytes`. */
struct eval_cache_item {
    struct named named;
    struct dlist_link link;
    size_t bytes;
};

struct eval_cache {
    struct name_table items;
    struct dlist by_use; /* The least recently used item is first. */
    size_t bytes, bytes_max;
    void (*item_free)(void *item);
};

/* Returns the item and makes it the most recently used one, or returns NULL. */
void *eval_cache_find(struct eval_cache *c, uint8_t kind, struct kv_bytes name);
/* Takes ownership of an item whose name is not in the table, and evicts items until it
 * fits. An item that exceeds bytes_max becomes the only item. */
void eval_cache_add(struct eval_cache *c, struct eval_cache_item *item);
/* Frees all items. */
void eval_cache_close(struct eval_cache *c);

#endif
