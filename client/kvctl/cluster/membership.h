/* client/kvctl/cluster/membership.h - shared by the commands that change the cluster.
 *
 * Functions that return int return CTL_OK, or an exit status after a message. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_MEMBERSHIP_H
#define KV_CLIENT_KVCTL_CLUSTER_MEMBERSHIP_H

#include "client/kvctl/cluster/view_pending.h"
#include "client/kvctl/core/out.h"

/* Parses a node ID. */
int membership_node_take(const char *word, uint32_t *out);

/* Returns the result of a change as a JSON object, which the caller releases. */
json_t *membership_json(const struct kv_result *r);

/* Parses --wait; *out_ms is 0 without it. */
int membership_wait_take(const struct ctl *ctl, uint32_t *out_ms);

/* Waits until the cluster has reached the goal. Prints the progress of a resharding job
 * to stderr. */
int membership_wait(struct ctl *ctl, uint32_t wait_ms, struct view_goal goal);

#endif
