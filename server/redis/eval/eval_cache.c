/* server/redis/eval/eval_cache.c - a hash table and a list in order of last use. */
#include "server/redis/eval/eval_cache.h"

static void item_unlink(struct eval_cache *c, const struct eval_cache_item *item)
{
    *(item->older != NULL ? &item->older->newer : &c->oldest) = item->newer;
    *(item->newer != NULL ? &item->newer->older : &c->newest) = item->older;
}

static void item_append(struct eval_cache *c, struct eval_cache_item *item)
{
    item->older = c->newest;
    item->newer = NULL;
    *(c->newest != NULL ? &c->newest->newer : &c->oldest) = item;
    c->newest = item;
}

static void evict_to(struct eval_cache *c, size_t bytes)
{
    for (struct eval_cache_item *item = c->oldest, *next;
         item != NULL && c->bytes > bytes; item = next) {
        next = item->newer;
        item_unlink(c, item);
        name_table_remove(&c->items, &item->named);
        c->bytes -= item->bytes;
        c->item_free(item);
    }
}

void *eval_cache_find(struct eval_cache *c, uint8_t kind, struct kv_bytes name)
{
    struct eval_cache_item *item = name_table_find(&c->items, kind, name);

    if (item != NULL) {
        item_unlink(c, item);
        item_append(c, item);
    }
    return item;
}

void eval_cache_add(struct eval_cache *c, struct eval_cache_item *item)
{
    evict_to(c, c->bytes_max - KV_MIN(item->bytes, c->bytes_max));
    name_table_add(&c->items, &item->named);
    item_append(c, item);
    c->bytes += item->bytes;
}

void eval_cache_close(struct eval_cache *c)
{
    evict_to(c, 0);
    name_table_close(&c->items);
}
