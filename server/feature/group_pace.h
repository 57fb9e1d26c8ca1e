/* server/feature/group_pace.h - back pressure from the followers on bulk work.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_PACE_H
#define KV_SERVER_FEATURE_GROUP_PACE_H

#include "server/group/group_internal.h"

/* True while the leader must not start another bulk step. The group is flushed when the
 * wait ends. */
bool group_pace_waits(const struct group *g);
/* True if the last EXPIRE left keys that are due. */
bool group_pace_is_expiring(const struct group *g);
/* Notes the bulk steps among the applied entries. */
group_applied_fn group_pace_applied;

/* True if the next checkpoint is due before the last one has ended. The rest of the
 * delta is then left to clients. */
bool group_pace_awaits_checkpoint(const struct group *g);

#endif
