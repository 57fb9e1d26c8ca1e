/* server/cluster/node_lifecycle.h - who comes and who goes: what the leader of `meta` does
 * without being asked again.
 *
 *   node add     ──► the map names it ──► it says HELLO with its secret ──► let in
 *   node remove  ──► the map wants nothing there ──► all groups follow ──► forgotten
 *   a node advertises a new address ──► the map stores it (nodes.h)
 *   silent for too long ──► away, until it is heard again (heal.h)
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_NODE_LIFECYCLE_H
#define KV_SERVER_CLUSTER_NODE_LIFECYCLE_H

#include "server/node.h"

struct roster; /* One per node. */

KV_MUST_CHECK int roster_new(struct roster **out);
void roster_free(struct roster *r);

void roster_tick(struct node *n);
uint64_t roster_deadline_ms(const struct node *n);

#endif
