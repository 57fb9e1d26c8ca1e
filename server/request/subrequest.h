/* server/request/subrequest.h - a request of this node's own to one group.
 *
 *   subrequest_group ──► router ──► the group's leader, local or remote ──► done
 *
 * It is routed, forwarded and tried again like a client's. Ranges (range.h, delrange.h)
 * and questions about a leader's index (index_read.h) or a lock (lock_view.h) are made
 * of these.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_SUBREQUEST_H
#define KV_SERVER_REQUEST_SUBREQUEST_H

#include "server/request/request.h"

/* Asks `group` for its part of `q`, which is copied. Other nodes take parts of
 * ranges and runs only.
 *
 * done  called exactly once, perhaps before this returns. `reply` has an error, or what
 *       the group said; it is gone with the next message that the node decodes. */
void subrequest_group(struct node *n, group_id group, const struct rpc_request *q,
                      uint64_t deadline_ms, request_done *done, void *owner);
/* The same for a whole request, which goes to the group of its key or lock. */
void subrequest_key(struct node *n, const struct rpc_request *q, uint64_t deadline_ms,
                    request_done *done, void *owner);
/* As subrequest_key(), but validates, authorizes and audits the request as one that
 * `guest` has sent. `guest` is NULL on a node without authentication. The deadline is
 * the request's option deadline_ms. */
void subrequest_as_user(struct node *n, struct principal *principal,
                        const struct rpc_request *q, request_done *done, void *owner);

#endif
