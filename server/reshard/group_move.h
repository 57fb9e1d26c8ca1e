/* server/reshard/group_move.h - a leader's part in moves of slots.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RESHARD_GROUP_MOVE_H
#define KV_SERVER_RESHARD_GROUP_MOVE_H

#include "server/group/group_internal.h"

struct group_move {
    struct move_driver *driver; /* NULL unless it leads the source of the move. */
    struct move_sums *sums; /* From its first move as a source to the end of the job. */
    raft_index handoff_index; /* Of the last RELEASE or ACQUIRE that was appended. */
    raft_index import_index;  /* Of the last IMPORT that was appended. */
    struct raft_pos own;      /* The last PURGE or ABORT that it proposed. */
    uint64_t poll_ms;         /* When group_move_flush() is due; 0: not by time. */
    bool is_draining;         /* No PREPARE is proposed. */
    bool is_paused;           /* Only the move's own entries are proposed. */
};

/* True while the leader must propose nothing but the move's own entries: during the
 * pause, and while a handoff may be in the log without being applied. Whatever a leader
 * proposes is thus evaluated at the version that it is applied at. */
static inline bool group_move_holds(const struct group *g)
{
    return g->node->map.last_group != 0 &&
           (g->move_state->is_paused ||
            group_applied(g) < g->move_state->handoff_index ||
            state_meta_get(g->st)->applied.pos.term < g->term);
}

/* True while the source drains transactions for a handoff, or has paused writes. */
static inline bool group_move_is_pausing(const struct group *g)
{
    return g->move_state->is_draining || g->move_state->is_paused;
}

/* True if a step or the driver waits for the progress of replicas. */
static inline bool group_move_is_active(const struct group *g)
{
    return g->waiting.move_steps.head != NULL || g->move_state->driver != NULL;
}

/* Returns the index of the last IMPORT in the log, or 0. */
static inline raft_index group_move_import_index(const struct group *g)
{
    return g->move_state->import_index;
}

/* Takes a move.step, and reroutes a request that this group cannot serve now. */
enum request_verdict group_move_admit(struct group *g, struct request *req);
/* Takes a queued write that a move has made outdated, or that would delay one. */
group_propose_fn group_move_propose_write;
/* Notes the steps of moves that are in the log. */
group_appended_fn group_move_appended;
/* After a handoff, tells the features and the router that the slots have changed. */
group_applied_fn group_move_applied;
/* Answers the steps whose deadline has passed. */
void group_move_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
/* Ends this leader's part in the move, and reroutes the waiting steps. */
void group_move_stop(struct group *g);

#endif
