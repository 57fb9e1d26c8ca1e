/* raft/transfer.h - handing leadership to a chosen follower.
 *
 * While a transfer is under way the leader takes no commands, but reads, which are as
 * safe as ever. Once the target holds the whole log it is told to campaign at once.
 * After an election timeout the leader gives up and goes on leading. It waits up to ten
 * timeouts while the target reports that it is writing its vote, because a new entry
 * would make that campaign fail after it has deposed the leader.
 *
 * Threads:  the object's owner.
 * Source:   diss. §3.10.
 */
#ifndef KV_RAFT_TRANSFER_H
#define KV_RAFT_TRANSFER_H

#include "raft/raft.h"

/* RAFT_EV_TRANSFER. Returns 0; KV_ENOTLEADER; KV_EBUSY (one is under way, or with
 * `to` 0 no voter is fit); KV_EINVAL (`to` does not vote, or is us). */
KV_MUST_CHECK int raft_transfer_start(struct raft *r, raft_id to);

/* Tells the target to campaign once it has everything. */
void raft_transfer_advance(struct raft *r);

/* Postpones the deadline if the request is the target's raft_election_announce(). */
void raft_transfer_extend(struct raft *r, const struct raft_msg *pre_vote);

/* Gives up when the time is over; repeats TIMEOUT_NOW with the heartbeats. */
void raft_transfer_tick(struct raft *r);

/* A leader that was voted out names its successor, so that no voter has to wait for its
 * election timeout. */
void raft_transfer_farewell(struct raft *r);

#endif
