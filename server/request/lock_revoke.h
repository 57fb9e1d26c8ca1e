/* server/request/lock_revoke.h - lock.revoke: takes a lock away from a live holder.
 *
 * After lock.release the lock's own group refuses the holder's fencing token, but any
 * other group accepts the token until it sees a higher one
 * (server/apply/apply_fence.c). lock.revoke therefore releases the lock and then sends
 * every other group an empty read that is fenced with the token plus one. Tokens are
 * revisions, so no later holder's token is lower than that.
 *
 * The reads pass the ordinary checks of server/group/group_fence.c. A wrong token
 * therefore never locks out a true holder, and a semaphore's fence rises no higher than
 * the token of its oldest holder. Every step is idempotent.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_LOCK_REVOKE_H
#define KV_SERVER_REQUEST_LOCK_REVOKE_H

#include "server/request/request.h"

/* Takes a decoded lock.revoke and completes it, perhaps before returning. The node must
 * know the cluster map. */
void lock_revoke_submit(struct node *n, struct request *req);

#endif
