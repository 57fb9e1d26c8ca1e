/* server/feature/group_replica_wait.h - writes that wait for more replicas than W.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_REPLICA_WAIT_H
#define KV_SERVER_FEATURE_GROUP_REPLICA_WAIT_H

#include "server/group/group_internal.h"

/* True if the write wants more replicas than the group has voters. */
bool group_replica_wait_is_impossible(const struct group *g, const struct request *req);
/* Refuses such a write. */
group_admit_fn group_replica_wait_admit;
/* Keeps an applied write until enough replicas have stored its entry. */
group_reply_fn group_replica_wait_reply;
/* Sends the reply of a waiting write, which has left its list. */
void group_replica_wait_end(struct group *g, struct request *req);

#endif
