/* server/cluster/nodes.h - who is there: the one answer that all other files ask for.
 *
 *   --initial-cluster, or --join ──► until the cluster map says more
 *   map of level 3 or above      ──► exactly its nodes
 *
 * Addresses. Each node advertises its address in HELLO. Once that HELLO is accepted,
 * the receiver reports the address to clients, and the leader of `meta` writes it to
 * the cluster map (node_lifecycle.h). Until then --initial-cluster counts for an
 * initial node with its first data directory, and the map for all others. Addresses
 * only decide where to dial: whether a process is accepted as a node depends on its
 * HELLO alone.
 *
 * A node advertises --advertise, else its own entry of the configuration. There are two
 * exceptions, in which it keeps the host that the map has: the entry is a wildcard
 * address, or the node was added under another host than it listens on, as behind NAT
 * (node.advertises_listen is false). A wildcard without such a host becomes loopback.
 *
 * A node keeps its place in the table as long as it is there, so that others may keep
 * something for each place.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_NODES_H
#define KV_SERVER_CLUSTER_NODES_H

#include "rpc/peer/peer.h"
#include "server/node.h"

/* From the configuration. */
void nodes_init(struct node *n);
/* The cluster has this map. Whoever is new gets a place and a peer; whoever is gone
 * loses both, once this node belongs to the cluster. */
void nodes_adopt(struct node *n, const struct map *map);

/* A node's HELLO was accepted. `dialed` is the address at which this node reached it,
 * or NULL if the other node connected. */
void nodes_met(struct node *n, uint32_t node, uint64_t incarnation,
               const struct peer_hello *hello, const struct node_address *dialed);
/* Node `from`, reached at `contact`, sent its map. Addresses in it that are new to this
 * node are tried for the nodes that are not connected. */
void nodes_hint(struct node *n, const struct map *map, uint32_t from,
                const struct node_address *contact);

/* Returns true if the node advertises another address than the cluster map has. */
bool nodes_has_moved(const struct node *n, uint32_t node);
/* Returns true if this node or the other one is known to have a new address. The other
 * node may then be unable to dial this one, whatever the order of their ids. */
bool nodes_must_dial(const struct node *n, uint32_t node);

/* Where to dial after this many failures: all known addresses take turns. */
const struct node_address *node_address_dial(const struct node *n, uint32_t node,
                                             uint32_t failures);
/* Where the node is reached; NULL for strangers. */
const struct node_address *node_address_find(const struct node *n, uint32_t node);
/* Its place, below n->nodes_end; UINT32_MAX for strangers. */
uint32_t node_position(const struct node *n, uint32_t node);

#endif
