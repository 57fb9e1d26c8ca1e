/* server/admin/resources.h - how much is left of the ids and tables that use consumes.
 * docs/limits.md lists them, and those that last longer than any cluster.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_RESOURCES_H
#define KV_SERVER_ADMIN_RESOURCES_H

#include "rpc/admin/diagnostics.h"
#include "server/node.h"

/* Returns the number of resources. Their names are static. */
uint32_t resources_list(const struct node *n,
                        struct diag_resource out[DIAG_RESOURCES_MAX]);

#endif
