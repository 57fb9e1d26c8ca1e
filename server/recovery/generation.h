/* server/recovery/generation.h - collects the members' reports, and carries out the
 * decisions of generation_rule.h.
 *
 * A node stores a generation before it uses it, and closes all its links before and
 * after that write. No link therefore outlives the comparison that allowed it.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RECOVERY_GENERATION_H
#define KV_SERVER_RECOVERY_GENERATION_H

#include "rpc/peer/peer_generation.h"
#include "server/node.h"

/* Loads the generation, and sets SERVING_GENERATION if the node is held. Call it after
 * rollback_detect_new(), and before opening any group. Returns 0 or an error of
 * generation_store_load(). */
KV_MUST_CHECK int generation_new(struct node *n, struct generations **out);
void generation_free(struct generations *s);

/* Returns true while the node takes no part in Raft because it awaits a generation. */
static inline bool generation_is_held(const struct node *n)
{
    return serving_waits_for(n, SERVING_GENERATION);
}

/* Returns true unless this node runs the generation of the bootstrap. */
bool generation_is_in_use(const struct node *n);
/* Returns the oldest log that may lead the group. While the node is held, none may. */
struct raft_floor generation_floor(const struct node *n, group_id group);
/* Returns true if the replica may be overwritten or deleted. If it may have the only
 * copy of acknowledged writes after a recovery, this first saves it (replica_save.h),
 * and returns false until then. */
bool generation_release(struct node *n, group_id group);
/* Calls that for a message that may overwrite entries. Returns false to drop it. */
bool generation_admit(struct node *n, group_id group, const struct raft_msg *msg);
/* Returns the node that had the group's newest copy when the generation began, if the
 * local replica still lacks a part of that copy. Otherwise returns 0. */
uint32_t generation_awaited_node(const struct node *n, group_id group);

/* Encodes this node's report for the node `to`. */
void generation_encode(struct node *n, uint32_t to, struct buf *out);
/* Takes ownership of another node's report. Returns true if the two may have a link.
 * A running node acts only on the reports of links that it has dialed, so that a copy
 * of the cluster at other addresses cannot stop it. */
bool generation_take(struct node *n, struct generation_report *report, bool is_dialed);

#endif
