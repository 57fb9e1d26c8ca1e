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

struct node_lifecycle; /* One per node. */

KV_MUST_CHECK int node_lifecycle_new(struct node_lifecycle **out);
void node_lifecycle_free(struct node_lifecycle *r);

void node_lifecycle_tick(struct node *n);
uint64_t node_lifecycle_deadline_ms(const struct node *n);

#endif
