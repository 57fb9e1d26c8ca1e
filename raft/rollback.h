/* raft/rollback.h - safety for a replica whose disk may be an older copy.
 *
 * After a suspected rollback, the replica may have forgotten a term, a vote or an
 * acknowledged entry. It recovers in two stages, and does not campaign in either:
 *
 *   SILENT  Grants no vote and acknowledges only committed entries. Ends when it has
 *           seen the term of every other voter.
 *   BEHIND  Acknowledges entries. Votes only once every other voter has reported its
 *           log, and only for the newest one. Ends when its own log is as new as all
 *           of those, or reaches a commit index that its leader has reported since.
 *
 * Safety: a candidate stores its term before it requests votes, so no forgotten vote or
 * acknowledgment has a higher term than the highest one seen. An entry that was
 * committed with a forgotten acknowledgment is in another voter's log, and therefore in
 * every leader's log and in the newest log.
 *
 * The configuration may be forgotten too. A replica that knows no voters, or learns of
 * a voter whose term it has not seen, is SILENT. It votes for a newer log only after
 * the voters of that log have reported too, because one of them may hold the forgotten
 * entries. Vote requests carry a hash of those voters. */
#ifndef KV_RAFT_ROLLBACK_H
#define KV_RAFT_ROLLBACK_H

#include <stdbool.h>

#include "raft/types.h"

struct raft;

struct raft_rollback {
    bool on;
    bool terms_known; /* No forgotten term is higher than the current one. */
    uint32_t terms_seen_count, logs_seen_count;
    raft_id terms_seen[RAFT_REPLICAS_MAX]; /* Replicas whose term we have seen. */
    raft_id logs_seen[RAFT_REPLICAS_MAX];  /* Replicas that reported their log. */
    struct raft_pos newest;                /* The newest reported log. */
    uint64_t newest_voters;                /* Its hash of voters; 0 if not reported. */
    raft_term commit_term; /* Term of the leader that reported `commit`. */
    raft_index commit;     /* Its commit index, which the log must reach. */
    uint64_t poll_ms;      /* Earliest time for the next pre-votes. */
};

/* Enters the SILENT stage. */
void raft_rollback_begin(struct raft *r);

/* Records that our term is at least the current term of `from`. */
void raft_rollback_on_term(struct raft *r, raft_id from);
/* Records the term and last log position in a pre-vote or vote request. */
void raft_rollback_on_vote_request(struct raft *r, const struct raft_msg *m);
/* Records the commit index of an AppendEntries that matches our log. */
void raft_rollback_on_append(struct raft *r, const struct raft_msg *m);
/* Runs after each event: advances the stage, and polls the voters with pre-votes. */
void raft_rollback_settle(struct raft *r);

/* Returns true if the leader must be prompted to report its commit index. An idle
 * leader sends no AppendEntries. */
bool raft_rollback_needs_commit(const struct raft *r);

/* Returns the hash of the current voters that is sent in vote requests. */
uint64_t raft_rollback_voters_hash(const struct raft *r);

/* Returns true in the SILENT stage. */
bool raft_rollback_is_silent(const struct raft *r);
/* Returns false if a suspected rollback forbids voting for a log that ends at
 * `last`. */
bool raft_rollback_may_vote(const struct raft *r, struct raft_pos last);

#endif
