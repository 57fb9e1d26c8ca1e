/* server/group/group_fence_outer.h - the further fences of a write below nested locks.
 *
 * Threads:  the loop's thread only.
 */
#ifndef KV_SERVER_GROUP_GROUP_FENCE_OUTER_H
#define KV_SERVER_GROUP_GROUP_FENCE_OUTER_H

#include "server/apply/command.h"
#include "server/request/request.h"

/* Finds the first outer fence that is not validated yet. Returns false if all are. */
bool group_fence_outer_unverified(const struct request *req, struct command_fence *out);

#endif
