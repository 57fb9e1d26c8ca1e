/* server/txn/coordinator.h - the coordinator of cross-group transactions, which
 * runs at the leader of a transaction's first group, or at any node if it only reads.
 *
 *   kv.txn ──► txn.prepare ──all votes──► decide ──► txn.end for the rest ──► done
 *      ▲          └──conflict, timeout───┐   └──refused┐
 *      └── wait there, holding no locks ◄┴─── abort ◄──┘
 *
 *   read-only ──► base revisions ──► txn.read: results, if unchanged ──► done
 *
 * This is two-phase commit in which each vote and each decision is an entry in its
 * group's log. An attempt has one or more deciding groups, which its coordinator's node
 * leads. The first decision to be committed is the commit point, and all other parts
 * are locked from before it until after it. The client gets its reply when all parts
 * are applied. There are two orders:
 *
 *   parallel  All groups prepare, and each decides with its END: two rounds. The
 *             first group's PREPARE reserves the receipt, and its END fills it.
 *             coordinator_parallel.c says when this order is possible.
 *   serial    Only the first group decides. It votes last, with one DECIDE that holds
 *             the decision, its own part and the receipt: three rounds.
 *
 * A retry of an applied transaction ends up in the serial order, and txn.decide finds
 * the receipt. The retry's votes have waited for the locks of the original, so all
 * writes of the original are applied by then. A round of txn.read then collects the
 * stored results (server/apply/txn_record.h), as it does if the reply to a txn.end is
 * lost.
 *
 * A read-only transaction is an atomic read (atomic_read.h). Only such a transaction
 * may have a wide range (server/apply/txn.h), which goes to every group. The results
 * must then come from the groups' versions in one cluster map, as in fanout.h.
 *
 * Slots may move between groups (move_rule.h), but never out of a group with a prepared
 * part. A group that lacks a slot votes VOTE_MOVED, and the attempt is aborted. The
 * coordinator retries until the map routes a key differently, and then submits the
 * request again. It may then need only one group. The receipt moves with the slot of
 * the first key.
 *
 * A group that votes last locks nothing, so the group of a contended key should decide.
 * The first group therefore delegates a transaction to a group that has a key more than
 * twice as hot as its own keys (coordinator_heat.h). It learns of that key from
 * VOTE_HOT. The delegate's leader coordinates, and the first group is a participant:
 *
 *   first group   PREPARE: lock, reserve the receipt ──► END: write, fill the receipt
 *   delegate                     DECIDE: write, no receipt
 *
 * The receipt is thus in the first key's slot whichever group decides, and no copy of
 * the transaction passes while the receipt is reserved (apply_receipt.h). The END also
 * gives the reply its revision. A delegate only commits new transactions. In all other
 * cases, such as a retry or an overflow, it aborts, and the first group coordinates.
 * After an unknown outcome the first group does nothing more.
 *
 * A transaction of this node's Redis front end (server/redis/redis_sets.c) has only
 * puts and needs no results, so the groups store none. It may be long (txn.h in
 * server/apply/): each part is within KV_TXN_OPS_MAX, but not the whole. No message can
 * carry that, so it is neither forwarded nor delegated. It fails, unapplied, if this
 * node stops leading its first group, or if a move of slots makes a part too large.
 *
 * Threads: loop thread.
 *
 * Source: minitransactions of Sinfonia, SOSP 2007; wait-die, TODS 1978. */
#ifndef KV_SERVER_TXN_COORDINATOR_H
#define KV_SERVER_TXN_COORDINATOR_H

#include "server/apply/txn_message.h"
#include "server/node.h"
#include "server/txn/coordinator_heat.h"
#include "server/request/request.h"

enum {
    COORDINATOR_LOCK_WAIT_MS = 100, /* On a LAN. */
    COORDINATOR_AGE_SHIFT = 20, /* Of the wall time in ms, in a transaction's age. */
};

/* How long a transaction that holds locks waits for other locks. A part is locked for
 * about three commits. */
uint32_t coordinator_lock_wait_ms(const struct node *n);

/* Returns the age of a transaction or read that began `waited_ms` ago. */
uint64_t coordinator_age(const struct node *n, uint32_t waited_ms);

/* An attempt's time for collecting votes, or for holding read claims, doubles after
 * each failure, up to this limit. */
static inline uint32_t coordinator_attempt_ms_max(const struct node *n)
{
    return 16 * coordinator_lock_wait_ms(n);
}

/* The time for a txn.ask or txn.end for which no client waits. It grows, because a
 * loaded group may need longer for every request. */
static inline uint32_t coordinator_recovery_ms(uint32_t failures)
{
    return 1000u << KV_MIN(failures, 3u);
}

/* ---- requests ---- */

/* Validates and encodes a new kv.txn or kv.add, and sets its routing fields. */
enum request_verdict coordinator_request(struct node *n, struct request *req);
/* Sets is_cross of a request with is_wide from the current map. A transaction that
 * compares a lock also gets is_write if it spans groups. */
void coordinator_classify(const struct node *n, struct request *req);
/* Executes and completes a request with is_cross, at the leader of its group. */
void coordinator_submit(struct node *n, struct request *req);
/* The same for a transaction that only reads, at any node. It passes if it must go to
 * the leader. */
enum request_verdict coordinator_read_submit(struct node *n, struct request *req);
/* Completes a transaction that reads or replaces too much data with KV_ETOOLARGE. */
void coordinator_refuse_too_large(struct request *req);

/* ---- for groups ---- */

/* Returns true if the attempt is in progress here and not known to be decided. */
bool coordinator_is_open(const struct node *n, const struct attempt_id *id);
/* Sends a decision that `group` has stored to its participants, unless that is already
 * in progress. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int coordinator_resume(struct node *n, group_id group,
                                     const struct part *decision);
/* Records a group's term. Attempts from its older terms get no locks. */
void coordinator_term_observe(struct node *n, group_id group, raft_term term);
bool coordinator_is_outdated(const struct node *n, const struct attempt_id *id);
/* Counts a conflict on a claim's key. */
void coordinator_conflict_count(struct node *n, const struct claim *claim);
/* Returns the most contended key of `claims`, as heat_find(). */
struct hot_key coordinator_hot_key(struct node *n, const struct claims *claims);

/* ---- event loop ---- */

/* Advances the transactions that have all their replies; true if there was one. */
bool coordinator_flush(struct node *n);
/* Call after freeing the groups and the router, which complete the subrequests. */
void coordinator_free(struct node *n);
/* Part of node_check(). */
void coordinator_check(const struct node *n);

#endif
