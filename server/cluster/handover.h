/* server/cluster/handover.h - leadership transfer (diss. §3.10) away from a node that
 * is stopping or avoided, or whose disk is stuck or full.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_HANDOVER_H
#define KV_SERVER_CLUSTER_HANDOVER_H

#include "server/node.h"

/* Returns the node of the reachable voter with the best condition_fitness() and then
 * the longest matching log, or 0. It never has a stuck disk. */
uint32_t handover_successor(const struct node *n, const struct group *g);

/* Starts a transfer to that node. Does nothing if this replica is not the leader, has
 * no successor, or is already transferring leadership. */
void handover_begin(struct node *n, struct group *g);

#endif
