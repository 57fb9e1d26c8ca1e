/* client/kvctl/cluster/moves.h - describes stuck replica moves, also for `status`. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_MOVES_H
#define KV_CLIENT_KVCTL_CLUSTER_MOVES_H

#include "client/kvctl/core/ctl.h"

bool view_is_stuck(const struct kv_move *m);
/* Returns "STUCK for 3 min: REASON, or: kvctl moves cancel r4", in ctl->arena. */
const char *view_stuck_text(struct ctl *ctl, const struct kv_move *m);

#endif
