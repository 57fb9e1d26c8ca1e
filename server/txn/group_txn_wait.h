/* server/txn/group_txn_wait.h - requests that wait for the keys of a transaction.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_TXN_GROUP_TXN_WAIT_H
#define KV_SERVER_TXN_GROUP_TXN_WAIT_H

#include "server/group/group_internal.h"

struct group_txn_wait {
    /* PREPAREs of this leader that are not applied; each has its index as `rev`. */
    struct txn_locks proposed;
    bool has_ends;  /* A lock may have an `end_index`. */
    bool may_go_on; /* The next flush checks the parked requests. */
};

/* True if a part is prepared, or its PREPARE is in the log. */
static inline bool group_txn_wait_has_locks(const struct group *g)
{
    return g->apply.locks.count + g->txn_wait_state->proposed.count > 0;
}

/* If this is false, only a PREPARE needs the functions below. */
static inline bool group_txn_wait_has_holders(const struct group *g)
{
    return group_txn_wait_has_locks(g) || g->apply.read_claims.count > 0;
}

/* Call when the locks of a transaction or a read claim have been released. */
static inline void group_txn_wait_unlocked(struct group *g)
{
    g->txn_wait_state->may_go_on = true;
}

/* Parks or completes a queued write whose keys are locked. */
group_propose_fn group_txn_wait_propose;
/* Releases the keys of the PREPAREs that were not appended. */
void group_txn_wait_batch_ended(struct group *g, const struct write_batch *b);
/* Checks a read that is ready, and parks or completes it if its keys are locked. */
enum request_verdict group_txn_wait_read(struct group *g, struct request *req);
/* True if a waiting write must be proposed before the reader of this age claims its
 * keys. `read` has passed group_txn_wait_read(). */
bool group_txn_wait_precedes_reader(const struct group *g, const struct request *read,
                                    uint64_t age);
/* Checks one claim of a command batch. Returns 0, KV_ENOMEM, or KV_EBUSY on a conflict:
 * abandon the evaluation, then call group_txn_wait_eval(). */
KV_MUST_CHECK int group_txn_wait_check_claim(struct group *g, struct request *req,
                                             const struct claims *one);
void group_txn_wait_eval(struct group *g, struct request *req);
/* Returns when the request began to wait, or the present if it never did. */
uint64_t group_txn_wait_since_ms(const struct group *g, const struct request *req);
/* Completes or reroutes the parked requests that may wait no longer. */
void group_txn_wait_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
/* Resumes the parked requests once an entry has released locks. */
group_applied_fn group_txn_wait_applied;

#endif
