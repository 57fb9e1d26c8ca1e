/* common/util/name_table.h - objects found by a name of any bytes.
 *
 * A hash table of chains through the objects themselves. Adding cannot fail: without
 * memory for more chains they get longer. The seed keeps a client from choosing names
 * that share one.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_COMMON_UTIL_NAME_TABLE_H
#define KV_COMMON_UTIL_NAME_TABLE_H

#include "common/base/arena.h"

/* First member of what is kept. Its owner sets `kind` and `name`. */
struct named {
    struct named *next;
    struct kv_bytes name;
    uint32_t hash;
    uint8_t kind; /* The same name of another kind is another name. */
};

/* Zeroed, it is empty. */
struct name_table {
    struct named **chains; /* NULL: `few` is the only one. */
    struct named *few;
    uint32_t chains_count; /* 0 or a power of two. */
    uint32_t count;
    uint64_t seed;
    struct arena *arena; /* Gives the chains; NULL: name_table_close() frees them. */
};

/* Forgets all objects; they are their owner's. */
void name_table_close(struct name_table *t);

void *name_table_find(const struct name_table *t, uint8_t kind, struct kv_bytes name);
/* Its name must not be there. */
void name_table_add(struct name_table *t, struct named *item);
void name_table_remove(struct name_table *t, struct named *item);
/* The one behind `item`, or the first for NULL; NULL behind the last. Ask before
 * removing `item`; adding changes the order. */
void *name_table_next(const struct name_table *t, const struct named *item);

#endif
