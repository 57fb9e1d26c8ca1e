/* server/request/coordinator.h - a transaction over groups, at its first group's
 * leader.
 *
 *   kv.txn ──► txn.prepare elsewhere ──all votes──► txn.decide ──► txn.end ──► done
 *      ▲          └──a lock, or silence──┐              └──a lock──┐
 *      └── first there, holding nothing ◄┴─ all parts are dropped ◄┘
 *
 *   it only reads ──► txn.read: compares ──► txn.read: nothing changed? ──► done
 *
 * Two-phase commit in which each vote is an entry of its group's log. The decision, the
 * first group's own part and the receipt are one entry: the transaction's moment. Then
 * all other parts are locked, since before it and until after it. The client is
 * answered when all have been carried out.
 *
 * A copy of a transaction that was done goes the same way, and DECIDE finds the
 * receipt. Its votes have waited for the locks of the first sending: so all that one
 * writes is written, too.
 *
 * A read is of one moment if no group has changed or locked its keys between the two
 * rounds. After three failures it takes locks.
 *
 * Threads:  loop thread. Source:   minitransactions of Sinfonia, SOSP 2007; wait-die,
 * TODS 1978. */
#ifndef KV_SERVER_REQUEST_COORDINATOR_H
#define KV_SERVER_REQUEST_COORDINATOR_H

#include "server/apply/txn_message.h"
#include "server/request/request.h"

enum {
    /* Who holds locks waits no longer for others; a part then asks why. */
    COORDINATOR_PATIENCE_MS = 100,
};

/* ---- requests ---- */

/* A kv.txn or kv.add has just come: makes its body and finds its way. False: it was
 * answered. */
bool coordinator_request(struct node *n, struct request *req);
/* Takes a request that is_cross, at the leader of its group. */
void coordinator_submit(struct node *n, struct request *req);
/* Ends a transaction that reads or replaces too much. */
void coordinator_refuse_too_large(struct request *req);

/* ---- for groups ---- */

/* Is this try under way here, and not known to be decided? */
bool coordinator_is_open(const struct node *n, const struct try_id *id);
/* Tells the parts of a decision, unless that is under way. 0 or KV_ENOMEM. */
KV_MUST_CHECK int coordinator_resume(struct node *n, const struct part *decision);
/* A group has reached this term; tries of its older ones are not worth a lock. */
void coordinator_term_heard(struct node *n, group_id group, raft_term term);
bool coordinator_is_outdated(const struct node *n, const struct try_id *id);

/* ---- the node's turn ---- */

/* Those go on whose answers have come. True: there was one. */
bool coordinator_flush(struct node *n);
void coordinator_tick(struct node *n);
uint64_t coordinator_deadline_ms(const struct node *n);
/* Behind groups and router, which end what is asked. */
void coordinator_free(struct node *n);
/* Part of node_check(). */
void coordinator_check(const struct node *n);

#endif
