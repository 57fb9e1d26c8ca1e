/* server/admin/readiness.h - tracks whether this node has caught up since it started.
 *
 * A replica has caught up once it has applied a commit index that its leader reported
 * after the replica was opened (raft/fresh.h). This needs a leader that can commit, but
 * never the readiness of another node, so a whole cluster can start at once. Once all
 * replicas are caught up at the same time, the node stays caught up: later lag, or a
 * replica that moves here, does not take it out of service.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_READINESS_H
#define KV_SERVER_ADMIN_READINESS_H

#include "server/node.h"

/* Returns the number of replicas that still have to catch up. */
uint32_t readiness_behind(const struct node *n);

/* Returns true if this node needs its replica of the group, and that replica knows no
 * leader. A group that resharding has just added is not needed until it owns slots. */
bool readiness_lacks_leader(const struct node *n, group_id id);

/* Records that the node has caught up. Returns true in the one call that does so. */
bool readiness_tick(struct node *n);

#endif
