/* tests/sim/split.h - joins the notifications of a revision that a node has split.
 *
 * With small step sizes, nodes split any revision of more than a few events, as they do
 * a bulk delete. A watcher judges those events together with the position that follows
 * the last of them.
 *
 * Threads:  one. */
#ifndef KV_TESTS_SIM_SPLIT_H
#define KV_TESTS_SIM_SPLIT_H

#include "rpc/event.h"
#include "tests/sim/sim.h"

/* A zeroed struct is empty. */
struct split {
    struct rpc_event *events; /* Each owns one allocation, which begins at its key. */
    uint32_t count;
    uint32_t whole_count; /* The events that the last position has passed. */
};

/* Appends copies of the changes in a notification. */
void split_add(const struct sim *s, struct split *split,
               const struct rpc_events *events);
/* True if the position has passed an event of the key at or after this revision. */
bool split_has_later(const struct split *split, struct kv_bytes key, uint64_t rev);
void split_clear(struct split *split);

#endif
