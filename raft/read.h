/* raft/read.h - ReadIndex: reads that see every write acknowledged before them.
 *
 * A read takes the commit index at its arrival and is answered once a round of
 * confirmation that was sent after its arrival was answered by a majority of each
 * half: no newer leader existed at that time. Rounds are numbered and never used
 * twice, so a late or repeated answer confirms nothing that came after it.
 *
 *   arrived ──round sent──► under way ──confirmed, no-op committed──► answered
 *      │  (joins the next round while one is under way)                    ▲
 *      └───────────────── leadership ends: KV_ENOTLEADER ──────────────────┘
 *
 * Over long round trips, a read may instead begin its own round at once. Several rounds
 * are then under way, and each confirms only the reads that arrived before it was sent.
 * tests/raft/test_read_rounds_model.c checks every state.
 *
 * With three voters one answer makes a majority with the leader itself, so a round for
 * reads may go to one voter, which halves its messages and the replicas that they wake.
 * If it takes longer than twice what the last round took, a new round goes to all.
 *
 * A read that comes through a follower may need no round. The follower sends the term
 * that it has after the read arrived. If that is the leader's term, neither had voted
 * in a later one when the read arrived, and if the two are a majority of each half, no
 * later leader existed then. This holds however late the message is, but says nothing
 * about any later moment, so it confirms no other read and no replica's age.
 *
 * Threads:  the object's owner.
 * Source:   §8; diss. §6.4.
 */
#ifndef KV_RAFT_READ_H
#define KV_RAFT_READ_H

#include "raft/raft.h"

/* RAFT_EV_READ. Returns 0, KV_ENOTLEADER, or KV_EBUSY (RAFT_READS_MAX wait already). */
KV_MUST_CHECK int raft_read_add(struct raft *r, uint64_t tag, raft_id ask,
                                bool overlaps);

/* Begins a round for all waiting reads, and asks all replicas or only the voters. */
void raft_read_round(struct raft *r, bool voters_only);

/* Asks all voters when the one that was asked alone is slow. */
void raft_read_tick(struct raft *r);

/* Answers what is confirmed; begins the next round if reads wait for it. */
void raft_read_advance(struct raft *r);

/* The newest round that a majority of each half has answered. */
uint64_t raft_read_confirmed(const struct raft *r);

/* Answers all with KV_ENOTLEADER. */
void raft_read_fail_all(struct raft *r);

#endif
