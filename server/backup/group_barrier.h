/* server/backup/group_barrier.h - a leader's side of the backup barrier.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_BACKUP_GROUP_BARRIER_H
#define KV_SERVER_BACKUP_GROUP_BARRIER_H

#include "server/group/group_internal.h"

struct group_barrier {
    uint64_t ticket; /* 0: none. */
    raft_term term;
    raft_index upto; /* The end of the log when it began. */
    uint64_t since_ms, until_ms;
    uint64_t rest_ms; /* No new hold begins before this time. */
};

/* True while writes are paused, or are draining for a pause. */
static inline bool group_barrier_holds(const struct group *g)
{
    return g->barrier_state->ticket != 0;
}

/* Serves moment.hold. */
group_read_fn group_barrier_serve;
/* During a hold, keeps a queued write until its end, or refuses it. */
group_propose_fn group_barrier_propose;
/* Ends the hold when its time is over. */
void group_barrier_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
/* Ends the hold, if there is one, and returns its writes to the queue. */
void group_barrier_stop(struct group *g);

#endif
