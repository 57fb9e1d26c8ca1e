/* client/kvctl/cluster/view_pending.h - tells a command that waits for a change of the
 * cluster what is still missing.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_VIEW_PENDING_H
#define KV_CLIENT_KVCTL_CLUSTER_VIEW_PENDING_H

#include "client/kvctl/core/cluster_view.h"

/* Returns why not all running nodes are known to have the map of `epoch`, or "". */
const char *view_pending_epoch(struct ctl *ctl, const struct status *s, uint64_t epoch);

#define VIEW_AWAIT_ALL UINT32_MAX
#define VIEW_AWAIT_JOB (UINT32_MAX - 1)

/* The state that a command waits for. */
struct view_goal {
    uint64_t epoch; /* The cluster matches the map of this epoch, or a later one. */
    /* A node that must have joined, 0 for none, VIEW_AWAIT_JOB for the end of the
     * resharding job, or VIEW_AWAIT_ALL for that and all added nodes. */
    uint32_t awaited;
    const uint32_t *removed; /* Nodes that must have left the map. */
    uint32_t removed_count;
};

/* Sets *out to the first thing that keeps the cluster from the goal, such as "group 3
 * is being copied to node 4", or to "" if it has reached it. *out_is_job tells whether
 * *out describes the job. Fails with CTL_NO if a removal was canceled. */
int view_pending(struct ctl *ctl, const struct view_goal *goal, const char **out,
                 bool *out_is_job);

#endif
