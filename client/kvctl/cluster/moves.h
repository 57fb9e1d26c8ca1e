/* client/kvctl/cluster/moves.h - describes stuck moves and jobs, also for `status`. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_MOVES_H
#define KV_CLIENT_KVCTL_CLUSTER_MOVES_H

#include "client/kvctl/core/ctl.h"

bool view_is_stuck(const struct kv_move *m);
/* Returns "STUCK for 3 min: REASON, or: kvctl moves cancel r4", in ctl->arena. */
const char *view_stuck_text(struct ctl *ctl, const struct kv_move *m);

/* The same for a resharding job. `job` may be NULL in the first. */
bool view_job_is_stuck(const struct kv_job *job);
const char *view_job_stuck_text(struct ctl *ctl, const struct kv_job *job);

#endif
