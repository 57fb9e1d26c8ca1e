/* client/kvctl/cluster/check.h - JSON that `check`, `status` and `top` share. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_CHECK_H
#define KV_CLIENT_KVCTL_CLUSTER_CHECK_H

#include "client/kvctl/core/out.h"
#include "rpc/admin/health.h"

/* Adds "reach" to a node's JSON, and the peers "direct", "indirect" and "broken". A
 * node with impaired links also gets "impaired" and "impaired_links". */
void check_json_reach_add(const struct diag_report *r, struct reach_node n,
                          json_t *out);

/* Returns {"nodes", "nodes_whole", "group"}, plus "zones" if the cluster has zones;
 * JSON null if the fault tolerance is unknown. */
json_t *check_json_tolerance(const struct fault_tolerance *s);

#endif
