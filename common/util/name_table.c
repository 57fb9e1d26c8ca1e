/* common/util/name_table.c - a chained hash table that doubles at load factor 1. */
#include "common/util/name_table.h"

#include "common/base/hash.h"

enum {
    NAMES_FEW = 8,
};

void name_table_close(struct name_table *t)
{
    if (t->arena == NULL) {
        kv_mem_free(t->chains);
    }
    *t = (struct name_table){.seed = t->seed, .arena = t->arena};
}

static uint32_t hash_of(const struct name_table *t, uint8_t kind, struct kv_bytes name)
{
    return (uint32_t)kv_hash64_seed(name.data, name.len, t->seed) + kind;
}

static struct named **chain_of(struct name_table *t, uint32_t hash)
{
    return t->chains == NULL ? &t->few : &t->chains[hash & (t->chains_count - 1)];
}

void *name_table_find(const struct name_table *t, uint8_t kind, struct kv_bytes name)
{
    struct named *at;
    uint32_t hash;

    if (t->count == 0) {
        return NULL;
    }
    hash = hash_of(t, kind, name);
    at = t->chains == NULL ? t->few : t->chains[hash & (t->chains_count - 1)];
    while (at != NULL &&
           (at->hash != hash || at->kind != kind || !kv_bytes_equal(at->name, name))) {
        at = at->next;
    }
    return at;
}

void *name_table_next(const struct name_table *t, const struct named *item)
{
    uint32_t i = item == NULL ? 0 : (item->hash & (t->chains_count - 1)) + 1;

    if (item != NULL && item->next != NULL) {
        return item->next;
    }
    if (t->chains == NULL) {
        return item == NULL ? t->few : NULL;
    }
    while (i < t->chains_count && t->chains[i] == NULL) {
        i++;
    }
    return i < t->chains_count ? t->chains[i] : NULL;
}

static void link_in(struct name_table *t, struct named *item)
{
    struct named **chain = chain_of(t, item->hash);

    item->next = *chain;
    *chain = item;
}

static void grow(struct name_table *t)
{
    struct name_table old = *t;
    uint32_t count = KV_MAX(2 * t->chains_count, (uint32_t)4 * NAMES_FEW);
    size_t bytes = count * sizeof(struct named *);
    struct named **chains;
    struct named *next;

    if (t->arena != NULL) {
        chains = arena_zalloc(t->arena, bytes);
    } else {
        chains = kv_mem_zalloc(bytes);
    }
    if (chains == NULL) {
        return;
    }
    t->chains = chains;
    t->chains_count = count;
    t->few = NULL;
    for (struct named *at = name_table_next(&old, NULL); at != NULL; at = next) {
        next = name_table_next(&old, at);
        link_in(t, at);
    }
    name_table_close(&old);
}

void name_table_add(struct name_table *t, struct named *item)
{
    if (t->count >= KV_MAX(t->chains_count, (uint32_t)NAMES_FEW)) {
        grow(t);
    }
    item->hash = hash_of(t, item->kind, item->name);
    link_in(t, item);
    t->count++;
}

void name_table_remove(struct name_table *t, struct named *item)
{
    struct named **at = chain_of(t, item->hash);

    while (*at != item) {
        KV_ASSERT(*at != NULL);
        at = &(*at)->next;
    }
    *at = item->next;
    t->count--;
}
