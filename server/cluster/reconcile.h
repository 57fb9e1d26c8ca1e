/* server/cluster/reconcile.h - who votes: each group's members follow the cluster map.
 *
 * The map is the wish, a group's own log says what is. Whoever leads a group compares
 * the two and takes one step at a time, so the work goes on whoever leads next:
 *
 *   {1 2 3} ──the map has 4 for 3──► the map is in the log ──► {1 2 3} and learner 4
 *   ──4 has caught up──► joint {1 2 3} {1 2 4} ──committed in both──► {1 2 4}
 *
 * One for another, never out and then in: no step needs more votes than the one before.
 *
 * A group's log names the map that it goes by, whole. So a leader that slept cannot
 * take a change back: it knows that map, or a newer one, before it does anything.
 *
 * All nodes hear which groups are as the map wants them: then replicas and nodes may go
 * (replica_gc.h, node_lifecycle.h).
 *
 * Threads:  loop thread; reconcile_next() any.
 */
#ifndef KV_SERVER_CLUSTER_RECONCILE_H
#define KV_SERVER_CLUSTER_RECONCILE_H

#include "server/cluster/desired_config.h"
#include "server/node.h"

enum {
    RECONCILE_LOOK_MS = 200,  /* Between looks at groups that differ from the map. */
    RECONCILE_LIVE_MS = 1000, /* A peer that answered since then is there. */
};

/* ---- the decision ---- */

enum reconcile_step {
    RECONCILE_DONE,   /* The group is as the map wants it. */
    RECONCILE_WAIT,   /* For a change under way, or a replica to catch up. */
    RECONCILE_CHANGE, /* Propose *out. */
};

enum reconcile_step reconcile_next(const struct raft_config *now,
                                   const struct desired_config *wish,
                                   struct raft_config *out);

/* ---- the node's part ---- */

KV_MUST_CHECK int reconcile_new(struct reconcile **out);
void reconcile_free(struct reconcile *m);

/* Has this group, as the node's replica knows it, the members that the map wants? */
bool reconcile_follow(const struct node *n, group_id group);
/* Is there something to do for it? */
bool reconcile_are_changing(const struct node *n, group_id group);
/* Groups of this node that do not. */
uint32_t reconcile_moving(const struct node *n);
/* The map is another one, or this node began to lead the group: to be looked at. */
void reconcile_map_changed(struct node *n);
void reconcile_leading(struct node *n, group_id group);
void reconcile_tick(struct node *n);
/* Is the group as the newest map that this node knows wants it? */
bool reconcile_have_followed(const struct node *n, group_id group);
/* Its leader says that it is as the map of this epoch wants it. */
void reconcile_heard(struct node *n, group_id group, uint64_t epoch);
uint64_t reconcile_deadline_ms(const struct node *n);

#endif
