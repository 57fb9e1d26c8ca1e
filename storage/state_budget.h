/* storage/state_budget.h - the memory that the deltas of several states share.
 *
 * Three quarters of the budget are a pool that any state may use. The last quarter is
 * divided into equal reserves. A state can therefore grow by its reserve whatever the
 * others hold, also if their checkpoints cannot proceed.
 *
 * Threads:  loop thread. */
#ifndef KV_STORAGE_STATE_BUDGET_H
#define KV_STORAGE_STATE_BUDGET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/check.h"

/* The deltas exceed bytes_max by at most one entry and the arrays of their frozen
 * rows. */
struct state_budget {
    size_t bytes_max;    /* Set by the owner at any time; 0: no limit. */
    size_t bytes;        /* In all deltas. */
    size_t active_bytes; /* In the active ones. */
    uint32_t states_count;
    /* Memory for the dirty pages of one checkpoint; 0: no limit. However small a row
     * is, the store may copy a page of page_bytes for it. */
    size_t commit_bytes_max;
    uint32_t page_bytes;
};

/* One state's part of a budget. */
struct state_usage {
    size_t bytes, active_bytes;
    size_t reserve_bytes; /* Of `bytes`, those that were added beyond the pool. */
};

static inline size_t state_budget_pool(const struct state_budget *b)
{
    return b->bytes_max / 4 * 3;
}

/* Records the new size of a state's deltas. Freed bytes restore its reserve first. */
static inline void state_budget_count(struct state_budget *b, struct state_usage *u,
                                      size_t bytes, size_t active_bytes)
{
    b->bytes = b->bytes - u->bytes + bytes;
    b->active_bytes = b->active_bytes - u->active_bytes + active_bytes;
    if (b->bytes <= state_budget_pool(b)) {
        u->reserve_bytes = 0;
    } else if (bytes < u->bytes) {
        u->reserve_bytes -= KV_MIN(u->reserve_bytes, u->bytes - bytes);
    } else {
        u->reserve_bytes += KV_MIN(bytes - u->bytes, b->bytes - state_budget_pool(b));
    }
    u->bytes = bytes;
    u->active_bytes = active_bytes;
}

/* Returns the bytes by which the state may grow. `b` may be NULL. */
static inline size_t state_budget_room(const struct state_budget *b,
                                       const struct state_usage *u)
{
    size_t pool, reserve;

    if (b == NULL || b->bytes_max == 0) {
        return SIZE_MAX;
    }
    pool = state_budget_pool(b);
    reserve = b->bytes_max / 4 / b->states_count + 1;
    if (b->bytes < pool) {
        return pool - b->bytes + reserve;
    }
    return KV_MIN(reserve - KV_MIN(reserve, u->reserve_bytes),
                  b->bytes_max - KV_MIN(b->bytes_max, b->bytes));
}

/* Once half of the budget is in use, the deltas of more than average size are due for a
 * checkpoint. `b` may be NULL. */
static inline bool state_budget_is_due(const struct state_budget *b,
                                       const struct state_usage *u)
{
    return b != NULL && b->bytes_max != 0 && b->bytes > b->bytes_max / 2 &&
           u->active_bytes > 0 &&
           (u->active_bytes >= b->active_bytes / b->states_count ||
            state_budget_room(b, u) == 0);
}

#endif
