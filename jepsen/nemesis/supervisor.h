/* jepsen/nemesis/supervisor.h - does for nodes with damaged files what systemd and an
 * operator would do.
 *
 * It restarts a node that exits, and replaces one that advises that with status 8 or
 * twice in a row. A restart loop fails the task, and so does advice because of a
 * damaged state.
 *
 * Threads: the thread that owns the nemesis. */
#ifndef KV_JEPSEN_NEMESIS_SUPERVISOR_H
#define KV_JEPSEN_NEMESIS_SUPERVISOR_H

#include "jepsen/nemesis/task.h"

/* Since the node's last replacement. */
struct supervised {
    bool has_log_fault;
    uint32_t exits;   /* Since the last fault. */
    uint32_t advices; /* Consecutive exits with the advice to replace the node. */
};

struct supervisor {
    uint32_t mask; /* The nodes that have ever been damaged. */
    struct supervised nodes[CLUSTER_NODES_MAX + 1];
    struct task replacement;
};

/* Records a fault, and starts the node unless it is running. */
bool supervisor_adopt(struct nemesis *n, struct task *t, uint32_t node, bool is_state);

/* Handles exits and advances a replacement. Returns true if neither is pending. */
bool supervisor_poll(struct nemesis *n, struct task *t);

/* A stage: waits until each supervised node is ready, has completed a pass of the
 * scrubber, and has no damaged replica. */
bool supervisor_settle(struct nemesis *n, struct task *t);

#endif
