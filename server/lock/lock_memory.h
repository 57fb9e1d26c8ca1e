/* server/lock/lock_memory.h - limits and reports the memory of a leader's leases.
 *
 * The groups have equal shares of half of --memory-bytes, whoever leads them, so that
 * one node can lead them all. A leader whose leases fill the share refuses the acquires
 * that would add a holder or a waiter. It decides that before it proposes them.
 *
 * The limit never applies to a claim that is in the log or in the state, which would
 * never end without a lease. A group is therefore above its share after acquires that
 * were in flight, after a handoff of slots, or with less memory than before.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LOCK_LOCK_MEMORY_H
#define KV_SERVER_LOCK_LOCK_MEMORY_H

#include <stdbool.h>
#include <stddef.h>

#include "common/util/memory_usage.h"
#include "server/request/verdict.h"

enum {
    /* With many groups, a share is too small for the longest queue of one lock. Groups
     * with fewer leases than that may exceed their shares, on each node by this much in
     * total. */
    LOCK_MEMORY_SPARE_BYTES = 1024 * 1024,
};

struct group;
struct node;
struct request;

size_t lock_memory_share_bytes(const struct node *n);
/* Returns what counts toward the share; 0 unless this replica leads. */
size_t lock_memory_bytes(const struct group *g);
/* Returns true if the group has no room for a further holder or waiter. */
bool lock_memory_is_full(const struct group *g);
/* Call before a leader queues a lock request. Refuses or reroutes an acquire that has
 * no room for its lease. */
enum request_verdict lock_memory_admit(struct group *g, struct request *req);

/* Adds the leases of holders and waiters. Waiting requests belong to their pool. */
void lock_memory_add(const struct group *g, struct memory_usage *u);

#endif
