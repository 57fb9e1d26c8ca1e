/* common/util/name_table.h - an intrusive hash table keyed by byte strings.
 *
 * Insertion cannot fail: if the table cannot grow, its chains get longer. The hash is
 * seeded so that clients cannot choose colliding names.
 *
 * Threads:  one owner at a time. */
#ifndef KV_COMMON_UTIL_NAME_TABLE_H
#define KV_COMMON_UTIL_NAME_TABLE_H

#include "common/base/arena.h"

/* Must be the first member of a stored object. The caller sets `kind` and `name`. */
struct named {
    struct named *next;
    struct kv_bytes name;
    uint32_t hash;
    uint8_t kind; /* Part of the key. */
};

/* A zeroed table is valid and empty. */
struct name_table {
    struct named **chains; /* NULL while `few` is the only chain. */
    struct named *few;
    uint32_t chains_count; /* 0 or a power of two. */
    uint32_t count;
    uint64_t seed;
    struct arena *arena; /* Allocates `chains`; NULL: use the heap. */
};

/* Empties the table. Does not free the objects. */
void name_table_close(struct name_table *t);

void *name_table_find(const struct name_table *t, uint8_t kind, struct kv_bytes name);
/* The item's key must not be in the table yet. */
void name_table_add(struct name_table *t, struct named *item);
void name_table_remove(struct name_table *t, struct named *item);
/* Returns the item after `item` (the first for NULL), or NULL at the end. Call it
 * before removing `item`. An insertion changes the order. */
void *name_table_next(const struct name_table *t, const struct named *item);

#endif
