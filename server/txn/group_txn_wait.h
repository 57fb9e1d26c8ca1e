/* server/txn/group_txn_wait.h - requests that wait for the keys of a transaction.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_TXN_GROUP_TXN_WAIT_H
#define KV_SERVER_TXN_GROUP_TXN_WAIT_H

#include "server/group/group_internal.h"

/* The keys that are due, and wait for an EXPIRE. Each is queued like a write. */
struct waiting_expiry {
    struct claims keys; /* In one allocation, in the order of their expiry. */
    uint64_t unlocks;   /* Counts the locks and read claims that ended meanwhile. */
    bool follows_write; /* A write of one of them was resumed in this flush. */
};

struct group_txn_wait {
    /* PREPAREs of this leader that are not applied; each has its index as `rev`. */
    struct txn_locks proposed;
    struct waiting_expiry expiry;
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
    if (g->txn_wait_state->expiry.keys.count > 0) {
        g->txn_wait_state->expiry.unlocks++;
    }
}

static inline const struct waiting_expiry *group_txn_wait_expiry(const struct group *g)
{
    return &g->txn_wait_state->expiry;
}

/* Replaces the keys that wait for their expiry with those of these ROW_DUE rows. No
 * transaction can lock them while they wait. Returns 0, or KV_ENOMEM and changes
 * nothing. *out_first is the first row that an EXPIRE can delete now, or `count`. */
KV_MUST_CHECK int group_txn_wait_expiry_begin(struct group *g, const struct row *due,
                                              uint32_t count, uint32_t *out_first);
/* Ends the wait of the keys that the EXPIREs just proposed delete, at most `count`. */
void group_txn_wait_expiry_proposed(struct group *g, uint32_t count);
void group_txn_wait_expiry_end(struct group *g);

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
