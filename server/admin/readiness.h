/* server/admin/readiness.h - whether a replica's missing leader makes the node unready.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_READINESS_H
#define KV_SERVER_ADMIN_READINESS_H

#include "server/node.h"

/* Returns true if this node needs its replica of the group, and that replica knows no
 * leader. A group that resharding has just added is not needed until it owns slots. */
bool readiness_lacks_leader(const struct node *n, group_id id);

#endif
