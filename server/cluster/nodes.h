/* server/cluster/nodes.h - who is there: the one answer that all other files ask for.
 *
 *   --initial-cluster, or --join ──► until the cluster map says more
 *   map of level 3 or above      ──► exactly its nodes
 *
 * Where a founder is, the flags say: so a cluster can move as a whole. Once its id has
 * another data folder the map says it, as that may be on another machine; the flags are
 * dialled in turn, and count again when the node itself says what they say.
 *
 * A node keeps its place in the table as long as it is there, so that others may keep
 * something for each place.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_NODES_H
#define KV_SERVER_CLUSTER_NODES_H

#include "rpc/peer.h"
#include "server/node.h"

/* From the configuration. */
void nodes_init(struct node *n);
/* The cluster has this map. Whoever is new gets a place and a peer; whoever is gone
 * loses both, once this node belongs to the cluster. */
void nodes_adopt(struct node *n, const struct map *map);

/* A node's HELLO was accepted. */
void nodes_met(struct node *n, uint32_t node, uint64_t incarnation,
               const struct peer_hello *hello);

/* Where it is dialled after so many tries that failed. */
const struct node_address *node_address_dial(const struct node *n, uint32_t node,
                                             uint32_t failures);
/* Where the node is reached; NULL for strangers. */
const struct node_address *node_address_find(const struct node *n, uint32_t node);
/* Its place, below n->nodes_end; UINT32_MAX for strangers. */
uint32_t node_position(const struct node *n, uint32_t node);

#endif
