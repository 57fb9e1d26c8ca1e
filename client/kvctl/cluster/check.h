/* client/kvctl/cluster/check.h - the facts of all nodes, for `check` and `status`.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_CLUSTER_CHECK_H
#define KV_CLIENT_KVCTL_CLUSTER_CHECK_H

#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/core/out.h"
#include "rpc/admin/health.h"

/* Asks one of the nodes that are up for the report, and those that it has not heard for
 * their own facts. Says nothing itself. The report lives in ctl->arena.
 * Returns NULL, or the failure of the last node if none gave a report; that is the
 * caller's to free. Without any report out->asked is 0, and it only says who is up. */
const struct kv_result *check_ask(struct ctl *ctl, const struct status *s,
                                  struct diag_report *out);

/* Is that how a kvd answers that does not know the question? */
static inline bool check_is_too_old(const struct kv_result *r)
{
    return r->error == KV_ERR_BAD_REQUEST;
}

/* {"nodes", "nodes_whole", "group"} and, with zones, {"zones"}; null: not known. */
json_t *check_json_spare(const struct fault_tolerance *s);

#endif
