/* client/kvctl/cluster/report.h - collects the diagnostics report that `status`, `check`
 * and `top` show.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_REPORT_H
#define KV_CLIENT_KVCTL_CLUSTER_REPORT_H

#include "client/kvctl/core/cluster_view.h"

/* Requests the cluster's report from one running node, then queries directly the
 * running nodes that are missing from it. Prints nothing. The report lives in
 * ctl->arena.
 *
 * Returns NULL, or the last node's failure if no node returned a report; the caller
 * frees that result. Without a report, out->asked is 0 and *out shows only which nodes
 * are up. */
const struct kv_result *report_collect(struct ctl *ctl, const struct status *s,
                                       struct diag_report *out);

/* Returns true if libkv's message, which may be NULL, reports a refused connection. */
bool report_is_port_closed(const char *error);

#endif
