/* server/feature/group_set_w.h - changes the write quorum of a group.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_SET_W_H
#define KV_SERVER_FEATURE_GROUP_SET_W_H

#include "server/group/group_internal.h"

enum {
    SET_W_REQUESTS_MAX = 16,
};

/* Takes a cluster.set_w at the leader. */
enum request_verdict group_set_w_request(struct group *g, struct request *req);
/* Complete a change at its deadline, and as the replica stops. */
void group_set_w_late(struct group *g, struct request *req);
void group_set_w_stopped(struct group *g, struct request *req);

#endif
