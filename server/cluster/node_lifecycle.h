/* server/cluster/node_lifecycle.h - map changes that the leader of `meta` makes on its
 * own.
 *
 *   node add    ──► listed in the map ──► HELLO with the join secret ──► admitted
 *   node remove ──► no replicas desired ──► all groups have moved ──► deleted
 *   a node advertises a new address ──► the map stores it (nodes.h)
 *   unreachable for too long ──► away, until it is back (heal.h)
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_NODE_LIFECYCLE_H
#define KV_SERVER_CLUSTER_NODE_LIFECYCLE_H

#include "server/node.h"

#endif
