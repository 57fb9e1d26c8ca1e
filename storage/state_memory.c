/* storage/state_memory.c - reports the memory of a group's state. */
#include "storage/state_memory.h"

#include "storage/state_internal.h"

void state_memory_add(const struct state *st, struct memory_usage *u)
{
    if (st == NULL) {
        return;
    }
    memory_add(u, MEMORY_GROUPS, st);
    memory_add_arena(u, MEMORY_GROUPS, &st->scratch);
    memory_add(u, MEMORY_DELTAS, st->gaps.items);
    for (uint32_t i = 0; i < st->gaps.count; i++) {
        memory_add(u, MEMORY_DELTAS, st->gaps.items[i]);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(st->deltas); i++) {
        memory_add_arena(u, MEMORY_DELTAS, &st->deltas[i].arena);
    }
}
