/* server/cluster/reconcile.h - drives each group's Raft configuration toward the
 * cluster map.
 *
 * The map holds the desired configuration, and the group's log the actual one. The
 * leader compares them and takes one step at a time, so any later leader can continue:
 *
 *   {1 2 3} ──the map replaces 3 with 4──► map in the log ──► {1 2 3} and learner 4
 *   ──4 has caught up──► joint {1 2 3} {1 2 4} ──committed in both──► {1 2 4}
 *
 * Joint consensus (§6) swaps the voters in one change, so a replacement never needs
 * more votes than before.
 *
 * The whole map is committed to the group's log before the group acts on it. A leader
 * that was paused therefore cannot undo a change: it has applied that map, or a newer
 * one, before it proposes anything.
 *
 * Leaders broadcast which groups match the map. Only then are replicas deleted and
 * nodes removed (replica_gc.h, node_lifecycle.h).
 *
 * Threads:  loop thread; any thread for reconcile_next(). */
#ifndef KV_SERVER_CLUSTER_RECONCILE_H
#define KV_SERVER_CLUSTER_RECONCILE_H

#include "server/cluster/desired_config.h"
#include "server/node.h"

enum {
    RECONCILE_POLL_MS = 200,  /* Poll interval for groups that differ from the map. */
    RECONCILE_LIVE_MS = 1000, /* A peer is live if it responded within this time. */
};

/* ---- decision ---- */

enum reconcile_step {
    RECONCILE_DONE,   /* The group matches the map. */
    RECONCILE_WAIT,   /* A change is in progress, or a replica must catch up. */
    RECONCILE_CHANGE, /* Propose *out. */
};

enum reconcile_step reconcile_next(const struct raft_config *now,
                                   const struct desired_config *desired,
                                   struct raft_config *out);

/* ---- node integration ---- */

/* Returns true if the local replica's configuration matches the map. */
bool reconcile_matches_map(const struct node *n, group_id group);
/* Returns true if the map is known and the local replica's configuration differs from
 * it. */
bool reconcile_is_changing(const struct node *n, group_id group);
/* Counts the local replicas whose configuration differs from the map. */
uint32_t reconcile_moving(const struct node *n);
/* Schedule a check: of all groups after a new map, or of a group that this node has
 * begun to lead. */
void reconcile_map_changed(struct node *n);
/* Returns the time since this node adopted its map, or loaded it at startup. */
uint64_t reconcile_map_age_ms(const struct node *n);
void reconcile_leading(struct node *n, group_id group);
/* Returns true if the group's leader has confirmed that it matches this node's map. */
bool reconcile_is_confirmed(const struct node *n, group_id group);
/* Records a leader's report that the group matches the map of `epoch`. */
void reconcile_reported(struct node *n, group_id group, uint64_t epoch);

#endif
