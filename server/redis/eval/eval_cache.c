/* server/redis/eval/eval_cache.c - a hash table and a list in order of last use. */
#include "server/redis/eval/eval_cache.h"

static void evict_to(struct eval_cache *c, size_t bytes)
{
    while (c->bytes > bytes && !dlist_is_empty(&c->by_use)) {
        struct eval_cache_item *item =
            DLIST_ITEM(c->by_use.first, struct eval_cache_item, link);

        dlist_remove(&c->by_use, &item->link);
        name_table_remove(&c->items, &item->named);
        c->bytes -= item->bytes;
        c->item_free(item);
    }
}

void *eval_cache_find(struct eval_cache *c, uint8_t kind, struct kv_bytes name)
{
    struct eval_cache_item *item = name_table_find(&c->items, kind, name);

    if (item != NULL) {
        dlist_remove(&c->by_use, &item->link);
        dlist_append(&c->by_use, &item->link);
    }
    return item;
}

void eval_cache_add(struct eval_cache *c, struct eval_cache_item *item)
{
    evict_to(c, c->bytes_max - KV_MIN(item->bytes, c->bytes_max));
    name_table_add(&c->items, &item->named);
    dlist_append(&c->by_use, &item->link);
    c->bytes += item->bytes;
}

void eval_cache_close(struct eval_cache *c)
{
    evict_to(c, 0);
    name_table_close(&c->items);
}
