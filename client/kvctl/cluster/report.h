/* client/kvctl/cluster/report.h - collects the diagnostics report that `status`,
 * `check` and `top` show.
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

/* When a request was sent and when its reply arrived, by monotonic_ms(). */
struct report_span {
    uint64_t began_ms, ended_ms;
};

struct report_reply {
    const struct kv_result *result; /* Of kv_diagnostics(); may be NULL. */
    struct report_span span;
};

/* Completes `n`, a node of a report that arrived during `collected`, from the reply to
 * a later request at that node's address. The diagnostics live in `arena`. A failed or
 * invalid reply changes nothing. Returns false if another node of the cluster has
 * responded, so that a further request may succeed. */
bool report_node_add(struct diag_report *report, struct report_span collected,
                     const struct report_reply *reply, struct arena *arena,
                     struct diag_node *n);

/* Returns true if libkv's message, which may be NULL, reports a refused connection. */
bool report_is_port_closed(const char *error);

#endif
