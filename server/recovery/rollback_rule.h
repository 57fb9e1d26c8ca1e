/* server/recovery/rollback_rule.h - decides when a node stops suspecting a rollback.
 *
 * A replica suspects the rollback only if it is opened while its node does
 * (raft/rollback.h). But a copy may predate some of the node's replicas, and its map
 * then does not name them. The node's suspicion therefore lasts until every replica
 * that may have voted has either caught up or left its group:
 *
 *   1. The node has read `meta` linearizably since the suspicion began.
 *   2. A replica of `meta` that has reached the revision of that read has reported its
 *      epoch, and the node's map is at least as new. No forgotten map is newer.
 *   3. Each group of that map is settled. Its replica on this node is open and has
 *      caught up, or the group's leader has reported voters without such a replica.
 *
 * A report without the read proves nothing, even from a majority of `meta`: a map is
 * committed before most voters have applied it. Step 3 assumes that the report is not
 * from a deposed leader whose voters predate the node's replica.
 *
 * None of this is stored. After a crash, the node begins again unless the end of the
 * suspicion is durable, and then so are the logs and votes of its replicas.
 *
 * The model is tests/server/recovery/test_rollback_rule_model.c.
 *
 * Threads:  any; the functions are pure. */
#ifndef KV_SERVER_RECOVERY_ROLLBACK_RULE_H
#define KV_SERVER_RECOVERY_ROLLBACK_RULE_H

#include <stdbool.h>
#include <stdint.h>

/* What the node knows of one group. */
struct rollback_group {
    bool is_open;      /* The node runs a replica, */
    bool is_suspected; /* which has yet to catch up. */
    bool is_reported;  /* A leader has reported the voters since the node started, */
    bool may_vote;     /* and the node's replica may be one of them. */
};

struct rollback_view {
    bool is_stored; /* The suspicion is durable. */
    bool has_read;
    uint64_t read_rev;       /* Of `meta`, as the linearizable read has returned it. */
    uint64_t reported_rev;   /* Of a replica of `meta`, */
    uint64_t reported_epoch; /* and of its map at that time; 0 without a report. */
    uint64_t epoch;          /* Of the node's map. */
    uint32_t unsettled_count;
};

/* What the suspicion waits for. */
enum rollback_wait {
    ROLLBACK_WAIT_NONE,
    ROLLBACK_WAIT_MAP,
    ROLLBACK_WAIT_GROUPS,
    ROLLBACK_WAIT_NOTE,
};

bool rollback_group_is_settled(const struct rollback_group *group);
enum rollback_wait rollback_wait_decide(const struct rollback_view *view);

#endif
