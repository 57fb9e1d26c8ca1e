/* server/reshard/move_driver.h - what the two ends of a move share.
 *
 * The value of a request move.step is one byte, MOVE_ASK_*, followed by a step
 * (server/apply/move_step.h). The value of its reply, little-endian:
 *
 *   u8 accepted, u8 what is still awaited (enum peer_move_wait), u32 culprit,
 *   u64 index and u64 term of the destination's latest handoff
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RESHARD_MOVE_DRIVER_H
#define KV_SERVER_RESHARD_MOVE_DRIVER_H

#include "rpc/peer/peer.h"
#include "server/reshard/group_move.h"

enum {
    MOVE_ASK_QUORUM, /* Reply once the step is applied. */
    MOVE_ASK_ALL,    /* Reply once all voters hold it, and no purge is pending. */
};

enum {
    MOVE_ANSWER_BYTES = 1 + 1 + 4 + 8 + 8,
    MOVE_RETRY_MS = 20,
};

/* ---- group_move.c ---- */

/* Proposes a step in this group. Errors as group_propose(). */
KV_MUST_CHECK int group_move_propose(struct group *g, const struct move_step *step);
/* True if all voters have the entry on disk. Otherwise *out_node is the node of one
 * that may not, or 0 if that replica's disk was replaced. */
bool group_move_voters_hold(const struct group *g, raft_index index,
                            uint32_t *out_node);
/* group_move_flush() is due at this time or earlier. */
void group_move_poll(struct group *g, uint64_t at_ms);

/* ---- move_driver.c ---- */

/* Creates or frees the driver as the map requires, and lets it take its next steps.
 * Only for a leader that has applied an entry of its term. */
void move_driver_flush(struct group *g);
/* Frees the driver and the sums, if there are any, and ends the pause. */
void move_driver_stop(struct group *g);

#endif
