/* server/admin/metrics.h - the node's metrics as Prometheus text 0.0.4.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_ADMIN_METRICS_H
#define KV_SERVER_ADMIN_METRICS_H

#include "common/util/buf.h"
#include "server/node.h"

/* Appends all metrics of the node. The buffer's error tells whether they fitted. */
void metrics_write(struct node *n, struct buf *b);
/* The same for a reader who may list users: the label `user` is not left empty. */
void metrics_write_with_users(struct node *n, struct buf *b);

#endif
