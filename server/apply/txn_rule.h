/* server/apply/txn_rule.h - the decisions that carry a transaction over groups.
 *
 * tests/server/test_coordinator_model.c goes through every state with them, and shows
 * for each what breaks without it.
 *
 * Threads:  any. */
#ifndef KV_SERVER_APPLY_TXN_RULE_H
#define KV_SERVER_APPLY_TXN_RULE_H

#include "server/apply/txn_message.h"

/* A PREPARE or DECIDE meets a lock: may it wait? Who holds locks waits only for younger
 * ones, so there is no circle, and the oldest gets through. */
static inline bool txn_rule_waits(const struct part *waiter, uint64_t holder_age)
{
    return (waiter->flags & PART_ALONE) != 0 || waiter->age <= holder_age;
}

/* A DECIDE counts only in the term of its try: later leaders call that try void. */
static inline bool txn_rule_decides(const struct part *decide, uint64_t entry_term)
{
    return decide->id.term == entry_term;
}

/* Is an END meant for the part that was prepared at this revision? Only one that drops
 * it may leave the revision open. */
static inline bool txn_rule_ends(const struct part *end, uint64_t prepared_rev)
{
    return end->rev == prepared_rev || (end->rev == 0 && end->list == RPC_TXN_COMPARES);
}

/* Has this member of a decision operations to carry out? */
static inline bool txn_rule_has_work(const struct part_member *m,
                                     enum rpc_txn_list list)
{
    return list != RPC_TXN_COMPARES && (m->lists >> list & 1) != 0;
}

/* What the first group's leader knows when it is asked for a prepared part. */
struct txn_asked {
    bool
        is_confirmed; /* It has led since the question came: no newer term has tries. */
    bool is_settled;  /* Each DECIDE in its log is applied, or its try is open. */
    bool is_open;     /* The try is of this term, and may yet be decided. */
    bool is_named;    /* A decision names the part by its revision, and work for it. */
};

/* Will the part never be carried out? Else it waits for its END. */
static inline bool txn_rule_is_void(const struct txn_asked *a)
{
    return a->is_confirmed && a->is_settled && !a->is_open && !a->is_named;
}

#endif
