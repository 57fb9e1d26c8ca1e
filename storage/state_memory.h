/* storage/state_memory.h - reports the memory of a group's state.
 *
 * Threads:  loop thread. */
#ifndef KV_STORAGE_STATE_MEMORY_H
#define KV_STORAGE_STATE_MEMORY_H

#include "common/util/memory_usage.h"
#include "storage/state.h"

/* Adds the state and its deltas, also the one that a checkpoint is writing. NULL is
 * fine. */
void state_memory_add(const struct state *st, struct memory_usage *u);

#endif
