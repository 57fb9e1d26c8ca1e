/* server/cluster/heal.h - decides when to rebuild the replicas of an unreachable node
 * elsewhere.
 *
 *   here ──unreachable for map.heal_ms from a majority of `meta`──► away ──back──► here
 *
 * The timeout only triggers an ordinary map change, which reconcile.h applies without
 * losing a majority. Replicas are replaced, never just dropped, so no quorum shrinks
 * automatically. If two nodes or a whole zone are unreachable, the network is the
 * likely cause and copying would add load, so nothing is done.
 *
 * Threads:  loop thread; any thread for heal_is_possible(). */
#ifndef KV_SERVER_CLUSTER_HEAL_H
#define KV_SERVER_CLUSTER_HEAL_H

#include "server/node.h"

enum {
    HEAL_BACK_MS = 2000, /* A node is back after being connected this long. */
};

/* Returns true if other nodes can take over the node's replicas with the same fault
 * tolerance. Pure. */
bool heal_is_possible(const struct map *map, uint32_t node);

/* Returns the node that has been silent for map.heal_ms, provided that this node
 * reaches all others; otherwise 0. */
uint32_t heal_missed(const struct node *n);

/* For the leader of `meta`. heal_next() returns the node to mark as away, or 0;
 * heal_is_back() returns true if a node that is away has recovered. */
uint32_t heal_next(const struct node *n);
bool heal_is_back(const struct node *n, uint32_t node);

#endif
