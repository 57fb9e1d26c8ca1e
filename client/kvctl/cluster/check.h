/* client/kvctl/cluster/check.h - collects diagnostics for `check` and `status`. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_CHECK_H
#define KV_CLIENT_KVCTL_CLUSTER_CHECK_H

#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/core/out.h"
#include "rpc/admin/health.h"

/* Requests the cluster's report from one running node, then queries directly the
 * running nodes that are missing from it. Prints nothing. The report lives in
 * ctl->arena.
 *
 * Returns NULL, or the last node's failure if no node returned a report; the caller
 * frees that result. Without a report, out->asked is 0 and *out shows only which nodes
 * are up. */
const struct kv_result *check_ask(struct ctl *ctl, const struct status *s,
                                  struct diag_report *out);

/* During a leadership transfer, replicas briefly know no leader, so callers try again.
 * Sleeps after so many `attempts`, for about 1.5 s in total. Returns false instead if
 * no further attempt is allowed. */
bool check_pause(const struct ctl *ctl, uint32_t attempts);

/* Returns true if libkv's message, which may be NULL, reports a refused connection. */
bool check_is_port_closed(const char *error);

/* Adds "reach" to a node's JSON, and the peers "direct", "indirect" and "broken". A
 * node with impaired links also gets "impaired" and "impaired_links". */
void check_json_reach_add(const struct diag_report *r, struct reach_node n,
                          json_t *out);

/* Returns {"nodes", "nodes_whole", "group"}, plus "zones" if the cluster has zones;
 * JSON null if the fault tolerance is unknown. */
json_t *check_json_tolerance(const struct fault_tolerance *s);

#endif
