/* server/admin/reach_log.h - logs which peers are down or unreachable, once per change.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_REACH_LOG_H
#define KV_SERVER_ADMIN_REACH_LOG_H

#include "rpc/admin/reach.h"
#include "server/node.h"

/* What was logged last. Starts zeroed. */
struct reach_log {
    uint64_t ids[KV_NODES_MAX];
    enum reach_state states[KV_NODES_MAX];
    bool is_minority;
};

/* Logs the changes since the last call. Call it about twice per second. */
void reach_log_update(struct reach_log *log, struct node *n);

#endif
