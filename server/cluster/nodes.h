/* server/cluster/nodes.h - the table of the cluster's nodes and their addresses.
 *
 * The table holds the nodes of --initial-cluster or --join until there is a map of
 * feature level 3 or above, and from then on exactly the nodes of the map. A node keeps
 * its position in the table while it is a member, so other modules can index arrays by
 * position.
 *
 * Each node advertises its address in HELLO. Once that HELLO is accepted, the receiver
 * reports the address to clients, and the leader of `meta` writes it to the cluster map
 * (node_lifecycle.h). Until then --initial-cluster applies to an initial node with its
 * first data directory, and the map to all others. Addresses only decide where to dial:
 * whether a process is accepted as a node depends on its HELLO alone.
 *
 * A node advertises --advertise, or else its own entry of the configuration. It keeps
 * the host that the map has in two cases: the entry is a wildcard address, or the node
 * was added under another host than it listens on, as behind NAT
 * (node.advertises_listen is false). A wildcard without such a host becomes loopback.
 *
 * A node is *detached* if its own address has changed and its flags list only peers at
 * addresses that its stored map lacks. Its cluster has then either moved as a whole or
 * been copied. In the second case the original runs at the stored addresses and would
 * accept the copy, so a detached node never dials them.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_NODES_H
#define KV_SERVER_CLUSTER_NODES_H

#include "rpc/peer/peer.h"
#include "server/node.h"

/* Fills the table from the configuration. */
void nodes_init(struct node *n);
/* Gives each new node of the map a position and a peer. Removed nodes lose both, unless
 * this node is still bootstrapping. */
void nodes_adopt(struct node *n, const struct map *map);

/* A node's HELLO was accepted. `dialed` is the address at which this node reached it,
 * or NULL if the other node connected. */
void nodes_met(struct node *n, uint32_t node, uint64_t incarnation,
               const struct peer_hello *hello, const struct node_address *dialed);
/* Node `from`, reached at `contact`, sent its map. Addresses in it that are new to this
 * node are tried for the nodes that are not connected. */
void nodes_hint(struct node *n, const struct map *map, uint32_t from,
                const struct node_address *contact);

/* Appends node.map as it was committed, without the addresses that this node has
 * learned since. Use it for every copy that a node may adopt, which would otherwise
 * take those addresses for committed. Errors are in out->error. */
void nodes_map_encode(const struct node *n, struct buf *out);

/* Returns true if the node advertises another address than the cluster map has. */
bool nodes_has_moved(const struct node *n, uint32_t node);

/* Returns the address to dial after `failures` failed attempts. All known addresses are
 * tried in rotation. Returns NULL if this node is detached and knows no other
 * address. */
const struct node_address *node_address_dial(const struct node *n, uint32_t node,
                                             uint32_t failures);
/* Returns the node's address, or NULL for an unknown node. */
const struct node_address *node_address_find(const struct node *n, uint32_t node);
/* Returns the node's position, below n->nodes_end, or UINT32_MAX for an unknown
 * node. */
uint32_t node_position(const struct node *n, uint32_t node);

#endif
