/* server/lock/lease_remainder.h - runs a lease in steps, and keeps its remainder in the
 * replicated state, by the rules of lease_rule.h.
 *
 * A step lasts limits.lease_step_ms. A shorter lease has one step, and causes no entry.
 * The leader must have applied the first entry of its term. A lease runs in steps only
 * while no request waits at it and its end is not proposed.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LOCK_LEASE_REMAINDER_H
#define KV_SERVER_LOCK_LEASE_REMAINDER_H

#include "server/apply/lock.h"
#include "server/group/group_internal.h"
#include "server/lock/lease.h"

/* Starts the new lease of a claim, with its stored remainder or else its full TTL. */
void lease_remainder_begin(struct group *g, struct leases *t, struct lease *l,
                           const struct lock_claim *claim);
/* Gives the lease its full TTL, and schedules the deletion of a stored remainder. */
void lease_remainder_restart(struct group *g, struct leases *t, struct lease *l);
/* Call when a lease with later_ms > 0 is due. Proposes to store or delete its
 * remainder, and begins its next step. */
void lease_remainder_step(struct group *g, struct leases *t, struct lease *l);
/* Call when the deletion of a claim's remainder has been applied. */
void lease_remainder_deleted(struct leases *t, struct kv_bytes name, uint64_t id);
/* Returns true if no leader can continue the claim's lease from a remainder, so that a
 * renewal may be acknowledged. `l` is NULL if the lease has not begun yet. */
bool lease_remainder_is_absent(const struct lease *l, const struct lock_claim *claim);

#endif
