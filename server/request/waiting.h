/* server/request/waiting.h - what clients say and ask of waits for locks: the options
 * `under` and `after`, and `cluster.waits`, which joins the lists of all groups.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_WAITING_H
#define KV_SERVER_REQUEST_WAITING_H

#include "server/request/request.h"

/* Routes a request of kind RPC_KIND_LOCK that has just been decoded. */
void waiting_lock_submit(struct node *n, struct request *req);
/* cluster.waits. With option `by` it shows only locks that these rights allow. */
void waiting_list_submit(struct node *n, struct request *req);

#endif
