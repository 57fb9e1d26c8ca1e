/* server/lock/lock_revoke.h - lock.revoke: takes a lock away from a live holder.
 *
 * After lock.release the lock's own group refuses the holder's fencing token, but any
 * other group accepts the token until it sees a higher one
 * (server/apply/apply_fence.c). lock.revoke therefore releases the lock and then sends
 * every other group an empty read that is fenced with the token plus one. Tokens are
 * revisions, so no later holder's token is lower than that.
 *
 * The reads pass the ordinary checks of server/lock/group_fence.c. A wrong token
 * therefore never locks out a true holder, and a semaphore's fence rises no higher than
 * the token of its oldest holder. Every step is idempotent.
 *
 * Every node knows of a group before that group receives slots. So the map, read after
 * the release, names every group that had keys at the release. A group that takes part
 * in a later handoff checks tokens against the lock again, and finds the token
 * released. A retired group has no keys, and need not answer.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_LOCK_LOCK_REVOKE_H
#define KV_SERVER_LOCK_LOCK_REVOKE_H

#include "server/request/request.h"

/* Takes a decoded lock.revoke and completes it, perhaps before returning. The node must
 * know the cluster map. */
void lock_revoke_submit(struct node *n, struct request *req);

/* Sends a group an empty read fenced with `token`, as subrequest_group() does. */
void lock_revoke_send_fence(struct node *n, group_id group, struct kv_bytes lock,
                            uint64_t token, uint64_t deadline_ms, request_done *done,
                            void *owner);

#endif
