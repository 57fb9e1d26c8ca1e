/* client/kvctl/backup/backup_latest.c - a bounded table of each key's last change. */
#include "client/kvctl/backup/backup_latest.h"

#include "common/base/hash.h"
#include "common/base/step_size.h"

enum {
    LATEST_BYTES_MAX = 32 * 1024 * 1024,
};

static size_t held_bytes(const struct backup_change *change)
{
    return sizeof(struct backup_held) + change->key.len + change->value.len;
}

static bool order_grow(struct backup_latest *l)
{
    size_t cap = 2 * l->order_cap + 1;
    void *order = kv_mem_realloc(l->order, cap * sizeof(struct backup_held *));

    if (order != NULL) {
        l->order = order;
        l->order_cap = cap;
    }
    return order != NULL;
}

bool backup_latest_put(struct backup_latest *l, const struct backup_change *change,
                       bool is_for_base)
{
    struct backup_held *old = name_table_find(&l->keys, 0, change->key);
    struct backup_held *held;

    if (l->keys.count >= l->order_cap && !order_grow(l)) {
        return false;
    }
    held = kv_mem_realloc(NULL, held_bytes(change));
    if (held == NULL) {
        return false;
    }
    *held = (struct backup_held){.change = *change,
                                 .index = old != NULL ? old->index : l->keys.count,
                                 .is_for_base = is_for_base};
    held->change.key.data = memcpy(held->bytes, change->key.data, change->key.len);
    held->change.value.data =
        memcpy(held->bytes + change->key.len, change->value.data, change->value.len);
    held->named.name = held->change.key;
    if (old != NULL) {
        l->bytes -= held_bytes(&old->change);
        l->replaced_bytes += held_bytes(&old->change);
        name_table_remove(&l->keys, &old->named);
        kv_mem_free(old);
    }
    l->bytes += held_bytes(change);
    l->order[held->index] = held;
    name_table_add(&l->keys, &held->named);
    return true;
}

struct backup_held *backup_latest_evict(struct backup_latest *l)
{
    struct backup_held *held;

    if (l->bytes <= step_size(LATEST_BYTES_MAX)) {
        return NULL;
    }
    l->evictions++;
    held = l->order[kv_hash64(&l->evictions, sizeof l->evictions) % l->keys.count];
    l->bytes -= held_bytes(&held->change);
    name_table_remove(&l->keys, &held->named);
    l->order[held->index] = l->order[l->keys.count];
    l->order[held->index]->index = held->index;
    return held;
}

void backup_latest_close(struct backup_latest *l)
{
    for (uint32_t i = 0; i < l->keys.count; i++) {
        kv_mem_free(l->order[i]);
    }
    name_table_close(&l->keys);
    kv_mem_free(l->order);
    *l = (struct backup_latest){0};
}
