/* server/lock/group_fence_outer.h - outer fences: the fencing tokens of the enclosing
 * locks of a write that is made under nested locks.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_LOCK_GROUP_FENCE_OUTER_H
#define KV_SERVER_LOCK_GROUP_FENCE_OUTER_H

#include "server/apply/command.h"
#include "server/request/request.h"

/* Finds the first outer fence that is not validated yet. Returns false if all are. */
bool group_fence_outer_unverified(const struct request *req, struct command_fence *out);

/* Returns the lock whose token is to be validated next. */
struct kv_bytes group_fence_unverified_lock(const struct request *req);
/* Sets req->outer_fences from option `under` of a write that was just decoded, or
 * completes the request with an error. */
KV_MUST_CHECK enum request_verdict group_fence_outer_decode(struct request *req);

#endif
