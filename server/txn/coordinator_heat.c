/* server/txn/coordinator_heat.c - a table of conflict counts that decay. */
#include "server/txn/coordinator_heat.h"

#include "common/base/hash.h"

void heat_advance(struct heat_table *t, uint64_t now_ms, uint32_t half_life_ms)
{
    uint64_t halvings = (now_ms - KV_MIN(now_ms, t->halved_ms)) / half_life_ms;

    t->halved_ms += halvings * half_life_ms;
    if (halvings == 0 || !t->has_keys) {
        return;
    }
    t->has_keys = false;
    for (struct hot_key *cell = t->cells; cell < t->cells + HEAT_CELLS; cell++) {
        cell->heat = halvings < 32 ? cell->heat >> halvings : 0;
        t->has_keys = t->has_keys || cell->heat > 0;
    }
}

void heat_count(struct heat_table *t, struct kv_bytes key)
{
    uint64_t hash = kv_hash64(key.data, key.len);
    struct hot_key *cell = &t->cells[hash % HEAT_CELLS];

    if (cell->hash != hash && cell->heat > 0) {
        cell->heat--;
    } else {
        heat_merge(t, (struct hot_key){hash, cell->heat + 1});
    }
}

void heat_merge(struct heat_table *t, struct hot_key key)
{
    struct hot_key *cell = &t->cells[key.hash % HEAT_CELLS];

    if (key.heat > cell->heat) {
        *cell = (struct hot_key){key.hash, KV_MIN(key.heat, (uint32_t)HEAT_MAX)};
        t->has_keys = true;
    }
}

struct hot_key heat_find(const struct heat_table *t, const struct claims *claims)
{
    struct hot_key hottest = {0};

    for (uint32_t i = 0; t->has_keys && i < claims->count; i++) {
        struct kv_bytes key = claims->items[i].begin;
        uint64_t hash = kv_hash64(key.data, key.len);
        const struct hot_key *cell = &t->cells[hash % HEAT_CELLS];

        if (cell->hash == hash && cell->heat > hottest.heat) {
            hottest = *cell;
        }
    }
    return hottest;
}
