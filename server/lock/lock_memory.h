/* server/lock/lock_memory.h - reports the memory of a leader's leases.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LOCK_LOCK_MEMORY_H
#define KV_SERVER_LOCK_LOCK_MEMORY_H

#include "common/util/memory_usage.h"

struct group;

/* Adds the leases of holders and waiters. Waiting requests belong to their pool. */
void lock_memory_add(const struct group *g, struct memory_usage *u);

#endif
