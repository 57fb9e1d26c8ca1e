/* server/lock/group_binding.h - replies to lock requests that wait until the keys of a
 * former lease are deleted (server/apply/binding_rule.h).
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LOCK_GROUP_BINDING_H
#define KV_SERVER_LOCK_GROUP_BINDING_H

#include "server/group/group_internal.h"

/* Completes a release or a successful acquire with `reply`. If `lingers`, which is
 * apply_result.has_former_keys, that happens once the keys are gone. */
void group_binding_reply(struct group *g, struct request *req,
                         const struct reply_result *reply, bool lingers);
/* Complete or reroute a waiting request, which has its result in `held`: at its
 * deadline, and if this replica can no longer answer it. */
void group_binding_late(struct group *g, struct request *req);
void group_binding_give_up(struct group *g, struct request *req);
/* Renews the lease if req->held, a lock's reply that waits, is a grant. If that lease
 * has ended, the reply becomes "not acquired". Returns false if this replica no longer
 * keeps the lock's leases. */
bool group_binding_renew_held(struct group *g, const struct request *req);

#endif
