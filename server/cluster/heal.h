/* server/cluster/heal.h - a node that stays silent has its replicas made elsewhere.
 *
 *   here ──most voters of `meta` have missed it for map.heal_ms──► away ──heard──► here
 *
 * Time only decides when to ask: the answer is a map like any other, and reconcile.h
 * takes no majority away for it. A node is never just dropped, so no quorum shrinks by
 * itself. Where two nodes are silent, or all of a zone, it is probably the network, and
 * copying would only add to the trouble.
 *
 * Threads:  loop thread; heal_is_possible() any.
 */
#ifndef KV_SERVER_CLUSTER_HEAL_H
#define KV_SERVER_CLUSTER_HEAL_H

#include "server/node.h"

enum {
    HEAL_BACK_MS = 2000, /* A node that is linked for so long is back. */
};

/* Can others take all that the node holds, as safely as it did? Pure. */
bool heal_is_possible(const struct map *map, uint32_t node);

/* The node that this one has not heard for the map's time, while it hears all others;
 * 0: none. */
uint32_t heal_missed(const struct node *n);

/* For the leader of `meta`: the node that is to be away from now on, 0: none; and
 * whether one that is away is back. */
uint32_t heal_next(const struct node *n);
bool heal_is_back(const struct node *n, uint32_t node);

#endif
