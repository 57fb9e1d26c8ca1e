/* server/reshard/reshard_status.h - reports a resharding job, and why it is stuck.
 *
 * Any node derives the report from its cluster map and the status broadcasts. The
 * report is for operators only: it may be a second late, and no decision depends on it.
 *
 * The limits of replica moves apply (moves.h): a job is stuck after MOVES_STUCK_MS
 * without progress if the cause is known, and otherwise after MOVES_SLOW_MS. Waiting
 * to retire groups that are drained is not being stuck.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RESHARD_RESHARD_STATUS_H
#define KV_SERVER_RESHARD_RESHARD_STATUS_H

#include "rpc/reply.h"
#include "server/node.h"

enum {
    RESHARD_WHY_BYTES = 256,
};

struct reshard_status {
    bool has_job; /* Otherwise all other fields are 0. */
    bool is_stuck;
    struct rpc_job job; /* `state` is static text; `why` points into this struct. */
    char why[RESHARD_WHY_BYTES];
    uint16_t target_slots[KV_GROUPS_MAX]; /* By group id: its share after the job. */
};

/* Returns 0, or KV_ENOMEM, in which case *out describes no job. */
KV_MUST_CHECK int reshard_status_get(const struct node *n, struct reshard_status *out);

#endif
