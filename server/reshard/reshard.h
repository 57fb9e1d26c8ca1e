/* server/reshard/reshard.h - the leader of `meta` plans a resharding job.
 *
 *   cluster.set_groups ──► announce a move ──► the source drives it, and reports ──┐
 *                             ▲ └──no slot is left to move──► retire, end the job  │
 *                             └────────────────────────────────────────────────────┘
 *
 * The job lives in the cluster map, so any new leader continues it. Its target is the
 * ring over the groups that are not leaving. A move takes all slots that have the same
 * owner and the same target. There is one move at a time in the whole cluster.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RESHARD_RESHARD_H
#define KV_SERVER_RESHARD_RESHARD_H

#include "server/node.h"

enum {
    /* Each ACQUIRE skips MOVE_REV_GAP revisions. At this rate they stay below the 2^20
     * per second that server/apply/initial_rev.h allows. */
    RESHARD_MOVE_MS_MIN = 100,
    /* Leaving groups stay so long after they are drained, so that watches can read
     * their last events. */
    RESHARD_RETIRE_MS = 10 * 1000,
};

enum reshard_outcome {
    RESHARD_ACQUIRED, /* The map is to be switched. */
    RESHARD_SETTLED,  /* After a rescue, quorums of both groups have aborted it. */
    RESHARD_PURGED,   /* The move is to be cleared. */
    RESHARD_ABORTED,  /* The same, without a handoff. */
};

/* The value of move.report: u8 outcome, then the other fields as u64 little-endian. */
struct reshard_report {
    enum reshard_outcome outcome;
    uint64_t move;
    struct raft_pos from, to; /* PURGED: the entries RELEASE and ACQUIRE. */
};

void reshard_report_encode(struct buf *b, const struct reshard_report *report);
bool reshard_report_decode(struct kv_bytes value, struct reshard_report *out);

/* Estimates the bytes of `slots` of the `owned` slots of a group, from its status. */
uint64_t reshard_bytes_of(const struct node *n, group_id group, uint32_t slots,
                          uint32_t owned);
/* The same for all slots that have yet to move. */
uint64_t reshard_bytes_left(const struct node *n, const struct map_work *work);

#endif
