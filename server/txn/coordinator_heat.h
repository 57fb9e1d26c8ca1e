/* server/txn/coordinator_heat.h - estimates which keys are contended.
 *
 * The heat of a key is the number of recent conflicts on it, halved after each
 * half-life. The table is direct-mapped by the key's hash. A conflict on another key of
 * the same cell lowers the heat by one, so the more contended key keeps the cell.
 *
 * Heat only selects the group that decides a transaction. It is local to a node, and a
 * wrong estimate costs time but changes no result.
 *
 * Threads: one owner at a time.
 *
 * Source: frequent items, Misra and Gries 1982. */
#ifndef KV_SERVER_TXN_COORDINATOR_HEAT_H
#define KV_SERVER_TXN_COORDINATOR_HEAT_H

#include "server/apply/txn_locks.h"

enum {
    HEAT_CELLS = 256,
    HEAT_MAX = 1 << 20,
};

struct hot_key {
    uint64_t hash;
    uint32_t heat;
};

/* A zeroed table is empty. */
struct heat_table {
    uint64_t halved_ms; /* When all cells were last halved. */
    bool has_keys;      /* False: all cells are empty. */
    struct hot_key cells[HEAT_CELLS];
};

/* Halves every key's heat once for each half-life that has passed. */
void heat_advance(struct heat_table *t, uint64_t now_ms, uint32_t half_life_ms);
/* Counts one conflict on `key`. */
void heat_count(struct heat_table *t, struct kv_bytes key);
/* Stores another node's estimate, unless the cell has more heat. */
void heat_merge(struct heat_table *t, struct hot_key key);
/* Returns the hottest key of `claims`. Its heat is 0 if none is contended. */
struct hot_key heat_find(const struct heat_table *t, const struct claims *claims);

#endif
