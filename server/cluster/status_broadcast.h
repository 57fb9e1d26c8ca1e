/* server/cluster/status_broadcast.h - shares the status of groups and nodes with all
 * nodes.
 *
 * Once a second, and after a change, each node sends all others the status of the
 * groups that it leads, whether its disk is full, which node it cannot reach, its
 * commit latency and its checkpoint ticket. Any node can thus report moves (moves.h),
 * and the leader of `meta` can estimate the cost of a change.
 *
 * A status may be late or missing. It is used for scheduling and for messages.
 * Resharding also relies on facts in it that stay true once they are: a stored epoch, a
 * revision at a version, and that a group is drained at a version.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_STATUS_BROADCAST_H
#define KV_SERVER_CLUSTER_STATUS_BROADCAST_H

#include "rpc/peer/peer.h"
#include "server/node.h"

enum {
    STATUS_BROADCAST_FRESH_MS = 3000, /* An older status is ignored. */
};

/* Append this node's STATUS frame to p->out, and process a peer's. */
struct peer;
void status_broadcast_frame(struct node *n, struct peer *p);
KV_MUST_CHECK int status_broadcast_take(struct node *n, uint32_t from,
                                        struct kv_bytes body);

/* Gets a group's status. Returns true if it is a fresh report of the leader. Otherwise
 * it comes from the local replica or the last report, and has no voters if neither
 * exists. */
bool status_broadcast_of_group(const struct node *n, group_id group,
                               struct peer_status_group *out);
/* As status_broadcast_of_group(), but assumes the replicas of the map for a data group
 * whose voters are unknown. */
void status_broadcast_or_map_of_group(const struct node *n, group_id group,
                                      struct peer_status_group *out);
/* Returns the epoch of the map that the group's leader had at its last report. */
uint64_t status_broadcast_epoch(const struct node *n, group_id group);
/* Returns the time since a leader of the group last reported. */
uint64_t status_broadcast_age_ms(const struct node *n, group_id group);

/* Return the fresh status of any node, including this one: whether its disk is full,
 * and its heal_missed(). Both are 0 if the status is too old. */
bool status_broadcast_is_full(const struct node *n, uint32_t node);
uint32_t status_broadcast_missed(const struct node *n, uint32_t node);

/* Sends this node's status to all peers without delay. */
void status_broadcast_now(struct node *n);
/* Returns a node, possibly this one, that is not known to have stored the map of this
 * epoch or a later one; or 0. Nodes that have yet to join do not count. */
uint32_t status_broadcast_lacks_map(const struct node *n, uint64_t epoch);
/* Gets the last report on the current move of slots. Returns false if its source has
 * sent none for STATUS_BROADCAST_FRESH_MS. */
bool status_broadcast_of_move(const struct node *n, struct peer_status_move *out);
/* Returns the highest revision of the group that this node knows to have been applied
 * at a version no newer than that in its map; or 0. */
uint64_t status_broadcast_known_rev(const struct node *n, group_id group);

#endif
