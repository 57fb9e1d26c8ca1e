/* raft/pull.h - a replica with a state gets entries from one that has lost its state.
 *
 * A replica without a state cannot lead, and never votes for an older log. If a
 * majority has lost their states and the others have older logs, nobody can be elected.
 * A replica with a state then pulls the entries that it lacks, without a leader:
 *
 *   puller                            source (no state, newer log)
 *     PRE_VOTE ─────────────────────►
 *       ◄──────────────────────────── PRE_VOTE_REPLY, refused, with an offer
 *     PULL (after index i) ─────────►
 *       ◄──────────────────────────── PULL_REPLY (entries, end of the source's log)
 *     PULL again, once they are durable, until the logs are equal
 *
 * The puller then wins an ordinary election, and sends snapshots. The source needs no
 * configuration, and promises nothing.
 *
 * Safety: the puller takes a reply only if the source's log is newer than its own is
 * now (§5.4.1), and drops only entries that conflict with that log. Every log is a
 * prefix of a leader's. If an acknowledgment of the puller helps to commit an entry,
 * every newer log has that entry (§5.4.3), so the puller keeps it. Pulled entries are
 * acknowledged only after a leader has compared them with its log.
 *
 * Threads:  the object's owner.
 */
#ifndef KV_RAFT_PULL_H
#define KV_RAFT_PULL_H

#include "raft/raft.h"

struct raft_pull {
    /* The puller. Two sources could undo each other's entries, so it keeps to one until
     * its next pre-vote. */
    raft_id source;    /* 0: none has replied. */
    raft_index proven; /* The logs are equal up to here. */
    bool is_due;       /* The next PULL waits for the disk. */
    /* The source. */
    raft_id puller;       /* Waits for a reply; 0: none. */
    raft_index puller_at; /* It wants the entries after this one. */
};

/* Returns true if a refused pre-vote for a log that ends at `last` carries an offer. */
bool raft_pull_offers(const struct raft *r, struct raft_pos last);

/* Sends the first PULL, unless a source has replied since the last pre-vote. */
void raft_pull_on_offer(struct raft *r, raft_id source);

/* Runs after each event: sends the PULL and the PULL_REPLY that waited for the disk. */
void raft_pull_settle(struct raft *r);

#endif
