/* server/lock/lock_memory.c - reports the memory of a leader's leases. */
#include "server/lock/lock_memory.h"

#include "server/lock/group_lock.h"

void lock_memory_add(const struct group *g, struct memory_usage *u)
{
    const struct leases *t = &g->lock_state->leases;

    memory_add(u, MEMORY_LOCKS, t->heap);
    memory_add(u, MEMORY_LOCKS, t->cells);
    for (uint32_t i = 0; i < t->count; i++) {
        memory_add(u, MEMORY_LOCKS, t->heap[i]);
    }
}
