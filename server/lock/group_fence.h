/* server/lock/group_fence.h - verifies the fencing tokens of requests.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LOCK_GROUP_FENCE_H
#define KV_SERVER_LOCK_GROUP_FENCE_H

#include "server/group/group.h"

struct apply_result;
struct lock_view;
struct reply_result;

/* Puts the fence of a request into its command: a write's prefix, or a read's mark. */
void group_fence_command(const struct request *req, struct command *out);
/* Takes a request whose token may be made up: neither this group's mark nor what this
 * node knows of the lock covers it. It comes back to group_submit(), or is refused. The
 * fence of a request that passes shuts no holder out. */
enum request_verdict group_fence_admit(struct group *g, struct request *req);
/* True if the request has a fence that was validated before the latest handoff.
 * It must not be proposed or answered until it has passed group_submit() again. */
bool group_fence_is_outdated(const struct group *g, const struct request *req);
/* A read whose token is higher than all that was seen: to be proposed. */
bool group_fence_wants_mark(struct group *g, const struct request *req);
/* Passes a read that may be answered under its fence. */
enum request_verdict group_fence_admit_answer(struct group *g, struct request *req);
/* Takes a read whose token has been recorded, and a write that was fenced. */
enum request_verdict group_fence_reply(struct group *g, struct request *req,
                                       const struct apply_result *r,
                                       struct reply_result *io_reply);

/* The lock in a request's fence was like `view` after the request came; NULL: its group
 * did not say. The request, in no list, goes to its own group, or is refused. */
void group_fence_heard(struct node *n, struct request *req,
                       const struct lock_view *view);

#endif
