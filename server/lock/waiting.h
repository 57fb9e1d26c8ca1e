/* server/lock/waiting.h - requests about lock waits: the options `under` and
 * `after`, and `cluster.waits`, which merges the wait lists of all groups.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_LOCK_WAITING_H
#define KV_SERVER_LOCK_WAITING_H

#include "server/request/request.h"

/* Routes a request of kind RPC_KIND_LOCK that has just been decoded. */
void waiting_lock_submit(struct node *n, struct request *req);
/* Executes cluster.waits. With the option `by`, lists only the locks for which that
 * user has the lock permission. */
void waiting_list_submit(struct node *n, struct request *req);

#endif
