/* server/cluster/handover.h - chooses the successor of a leader, for every leadership
 * transfer (diss. §3.10) that a node begins by itself. The callers decide only whether
 * and when to hand over.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_HANDOVER_H
#define KV_SERVER_CLUSTER_HANDOVER_H

#include "server/node.h"

enum {
    HANDOVER_STABLE_MS = 5000, /* That the link to a steady node has lasted. */
    HANDOVER_RETRY_MS = 5000,  /* A failed transfer affects the choice this long. */
};

/* Returns true if the peer has neither connected nor fallen silent lately. */
bool handover_is_steady(const struct node *n, uint32_t node);

/* Returns the node of the best reachable voter, or 0. It never has a stuck disk. The
 * order is: the best condition_fitness(), a steady node, the node `preferred` (0:
 * none), and the longest matching log. The group stops for each transfer that fails.
 * After one, fitness is therefore followed by the longest log, and then by any node
 * other than that transfer's target. */
uint32_t handover_successor(const struct node *n, const struct group *g,
                            uint32_t preferred);

/* Starts a transfer to the successor, steady or not. Does nothing if this replica is
 * not the leader, has no successor, or is already transferring leadership. */
void handover_begin(struct node *n, struct group *g);

#endif
