/* tests/sim/jumps.h - the groups' revision jumps (server/recovery/revision_jump.h).
 *
 * The record is built as the first replica applies each jump, and ends when writes
 * are lost (rescue.h). Checkers convert between indexes and revisions through
 * shards.h, which also knows the gaps that handoffs leave.
 *
 * Threads:  one. */
#ifndef KV_TESTS_SIM_JUMPS_H
#define KV_TESTS_SIM_JUMPS_H

#include "tests/sim/sim.h"

/* Records that the entry at `index` has jumped to `rev`, if that is new. Fails the
 * seed if no data directory was restored, or if revisions do not grow (23). */
void jumps_note(struct sim *s, uint32_t group, raft_index index, uint64_t rev);
/* As shards_rev() and shards_index(), for a group without handoffs. */
uint64_t jumps_rev(const struct sim *s, uint32_t group, raft_index index);
raft_index jumps_index(const struct sim *s, uint32_t group, uint64_t rev);
/* Returns true if a session token or a position has a revision from before a jump. */
bool jumps_outdate(const struct sim *s, struct kv_bytes token);

#endif
