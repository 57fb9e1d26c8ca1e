/* server/txn/group_txn.h - a group's role in cross-group transactions.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_TXN_GROUP_TXN_H
#define KV_SERVER_TXN_GROUP_TXN_H

#include "server/group/group_internal.h"

/* The leader's recovery of prepared parts and stored decisions. */
struct group_txn {
    raft_term term; /* The other members are valid in this term. */
    /* A DECIDE with an unknown outcome may be at or before this index. */
    raft_index in_doubt_upto;
    uint64_t scan_ms;      /* When decisions are looked for; UINT64_MAX: never. */
    raft_index scan_upto;  /* That scan waits for a witness up to here; 0: not yet. */
    struct warm_wait warm; /* For that scan. */
    uint64_t forget_ms;
    uint32_t forget_count;
    uint8_t *forget; /* Ids of decisions that all participants have applied. */
};

/* Validates a kv.txn or a txn.* method at the leader. */
enum request_verdict group_txn_request(struct group *g, struct request *req);
/* Fills in the command of txn.prepare, txn.decide or txn.end. */
group_command_fn group_txn_command;
/* Gives the coordinator of a new part time before its outcome is requested. */
group_applied_fn group_txn_applied;
/* Completes a txn.* method whose result is a vote, and a transaction whose results are
 * too large. */
group_reply_fn group_txn_reply_applied;
/* Completes a request with a vote that has no results. */
void group_txn_reply(struct group *g, struct request *req, enum vote_word word);
/* Serves txn.ask, txn.read, and a kv.txn that only reads. */
group_read_fn group_txn_serve;
/* Notes that the log may hold a DECIDE for which no coordinator waits. */
void group_txn_in_doubt(struct group *g);
/* Notes that all participants have applied this decision, so it can be deleted. */
void group_txn_decision_applied(struct group *g, const struct attempt_id *id);
/* Makes the next flush delete such decisions, instead of waiting for more. */
void group_txn_forget_now(struct group *g);
/* Hands a transaction across groups to the coordinator. */
group_admit_fn group_txn_admit_cross;

#endif
