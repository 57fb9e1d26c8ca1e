/* server/txn/group_read_claim.h - read claims: how an atomic read (atomic_read.h)
 * holds writers back without a log entry.
 *
 *   first round ──earlier writes have gone──► claimed ──log applied──► answered
 *                                                └──second round, deadline──► released
 *
 * A claim exists only in the leader's memory, and ends at the deadline of the txn.read
 * that took it. Meanwhile conflicting writes wait (group_txn_wait.h), and so does the
 * group's expiry of keys. read_claim_rule.h keeps both sides from starving.
 *
 * Safety does not depend on a claim. The read checks that no key has changed
 * (server/apply/apply_changes.h), so a claim that is lost or passed costs one more
 * attempt.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_TXN_GROUP_READ_CLAIM_H
#define KV_SERVER_TXN_GROUP_READ_CLAIM_H

#include "server/group/group_internal.h"
#include "server/txn/read_claim_rule.h"

/* Returns the ages of the readers that conflict with `claims`; of all for NULL. */
struct read_claim_ages group_read_claim_ages(const struct group *g,
                                             const struct claims *claims);
/* Claims the keys of a first round that has passed group_txn_wait_read(). If the
 * request must wait for that, group_read_answer() gets it again later. */
enum request_verdict group_read_claim_admit(struct group *g, struct request *req);
/* Releases the attempt's claim, if it has one. */
void group_read_claim_release(struct group *g, const struct attempt_id *id);

/* Call before proposing an EXPIRE. Returns true if it has to wait. Younger readers then
 * wait until group_ttl_flush() has run without any claim. */
bool group_read_claim_defer_expiry(struct group *g);
/* True while that wait lasts. The group is flushed when it ends. */
bool group_read_claim_holds_expiry(const struct group *g);

/* Release the claims that have expired, and all claims. */
void group_read_claim_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
void group_read_claim_stop(struct group *g);
/* Completes a request whose deadline has passed while it waited for its claim. */
void group_read_claim_late(struct group *g, struct request *req);

#endif
