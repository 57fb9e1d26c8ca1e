/* raft/rollback.h - a replica whose disk may be an older copy of itself.
 *
 * It may have promised more than it knows: a vote, an ack, a term. So it promises
 * nothing until it has heard from every other voter, which makes its own promises
 * again:
 *
 *   SILENT ──the term of every other voter──► BEHIND ──log as new as theirs, or──► NONE
 *   no vote or lead; acks    acks; votes only for the        all that its leader
 *   only what is committed   newest log that it knows        has committed
 *
 * Why it is enough: a forgotten vote's candidate stored its term before it asked,
 * so no forgotten promise is of a newer term than the highest one that is heard. An
 * entry that was committed with a forgotten ack is in the log of one more voter, and so
 * in that of every leader and in the newest log.
 *
 * Who votes may be forgotten as well. A replica that knows of no voters, or learns of
 * one whom it has not heard, is SILENT. It votes for no log that names other voters
 * than its own: one of those may hold what it forgot.
 */
#ifndef KV_RAFT_ROLLBACK_H
#define KV_RAFT_ROLLBACK_H

#include <stdbool.h>

#include "raft/types.h"

struct raft;

struct raft_rollback {
    bool on;
    bool terms_known; /* No forgotten promise is newer than our term. */
    uint32_t heard_count, told_count;
    raft_id heard[RAFT_REPLICAS_MAX]; /* Our term is at least the one they have. */
    raft_id told[RAFT_REPLICAS_MAX];  /* They said how long their log is: */
    struct raft_pos newest;           /* The newest of those, */
    uint64_t newest_voters;           /* and its raft_rollback_voters(); 0: not said. */
    raft_term commit_term;            /* The leader of this term */
    raft_index commit;                /* has committed so much. */
    uint64_t ask_ms;                  /* Not before. */
};

/* Everything promised so far may be forgotten. */
void raft_rollback_begin(struct raft *r);

/* Our term is not older than the one that `from` has now. */
void raft_rollback_heard(struct raft *r, raft_id from);
/* `from` wants votes for this log. */
void raft_rollback_told(struct raft *r, const struct raft_msg *m);
/* Our log agrees with a leader's at the place that its message continues. */
void raft_rollback_follows(struct raft *r, const struct raft_msg *m);
/* Asks the replicas that were not heard, and draws the conclusions. */
void raft_rollback_settle(struct raft *r);

/* Our leader has to say how much it has committed: an idle one sends no entries. */
bool raft_rollback_asks(const struct raft *r);

/* A fingerprint of the voters that our log names, for requests for votes. */
uint64_t raft_rollback_voters(const struct raft *r);

/* Neither votes, nor acks what is not committed. */
bool raft_rollback_silent(const struct raft *r);
/* May a candidate with this log have our vote? */
bool raft_rollback_votes(const struct raft *r, struct raft_pos last);

#endif
