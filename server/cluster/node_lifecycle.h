/* server/cluster/node_lifecycle.h - who comes and who goes: what the leader of `meta`
 * does without being asked again.
 *
 *   node add     ──► the map names it ──► it says HELLO with its secret ──► let in
 *   node remove  ──► the map wants nothing there ──► all groups follow ──► forgotten
 *   a node advertises a new address ──► the map stores it (nodes.h)
 *   silent for too long ──► away, until it is heard again (heal.h)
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
