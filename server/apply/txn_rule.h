/* server/apply/txn_rule.h - the safety and liveness rules of cross-group transactions.
 *
 * The rules are pure functions so that the models in tests/server/txn/ can check
 * them in every reachable state, and show what fails without each of them.
 *
 * Threads: any. */
#ifndef KV_SERVER_APPLY_TXN_RULE_H
#define KV_SERVER_APPLY_TXN_RULE_H

#include "server/apply/txn_message.h"

/* Wait-die: may a PREPARE or DECIDE wait for a conflicting lock? An attempt that holds
 * locks never waits for an older transaction, so waits form no cycle and the oldest
 * transaction makes progress. An attempt without locks blocks nobody and may always
 * wait. */
static inline bool txn_rule_waits(const struct part *waiter, uint64_t holder_age)
{
    return (waiter->flags & PART_ALONE) != 0 || waiter->age <= holder_age;
}

/* A DECIDE takes effect only if it is appended in the term in which its attempt began.
 * A later leader may already have reported the attempt as void, and participants may
 * have aborted their parts. */
static inline bool txn_rule_decides(const struct part *decide, uint64_t entry_term)
{
    return decide->id.term == entry_term;
}

/* True for an END that also decides its attempt, like a DECIDE. */
static inline bool txn_rule_is_deciding(const struct part *end)
{
    return end->members.len > 0;
}

/* For the same reason, a deciding END takes effect only in the term in which the
 * coordinator's node led its group as the attempt began. */
static inline bool txn_rule_end_counts(const struct part *end, uint64_t entry_term)
{
    return !txn_rule_is_deciding(end) || end->hash == entry_term;
}

/* True if an END applies to the part prepared at `prepared_rev`. An END that commits
 * must name that revision (see txn_message.h). An END that aborts may leave it 0,
 * because the coordinator may not have received the vote. */
static inline bool txn_rule_ends(const struct part *end, uint64_t prepared_rev)
{
    return end->rev == prepared_rev || (end->rev == 0 && end->list == RPC_TXN_COMPARES);
}

/* True if the member has operations in the list that the decision chose. */
static inline bool txn_rule_has_work(const struct part_member *m,
                                     enum rpc_txn_list list)
{
    return list != RPC_TXN_COMPARES && (m->lists >> list & 1) != 0;
}

/* What a deciding group's leader knows when it serves txn.ask for a prepared part. */
struct txn_asked {
    bool is_confirmed; /* Leadership was confirmed after the query arrived. */
    bool is_settled;   /* Each DECIDE in the log is applied, or its attempt is open. */
    bool is_open;      /* The attempt is of this term and may still be decided. */
    bool is_named;     /* A decision names the part's revision and has work for it. */
};

/* True if this group will never commit the part. Once all deciding groups have said so,
 * the part's group may abort it. Until then it must keep the locks and wait for an END.
 * Each condition excludes one way in which the part could commit, where a deciding END
 * is like a DECIDE:
 *
 *   is_confirmed   the attempt belongs to a newer leader than this one
 *   is_settled     a DECIDE is in the log, and the state does not show it yet
 *   !is_open       this leader is yet to propose the DECIDE
 *   !is_named      the DECIDE is applied, and the END is in flight
 *
 * Later leaders cannot decide the attempt (txn_rule_decides()), and a decision is
 * deleted only after all its ENDs are applied. */
static inline bool txn_rule_is_void(const struct txn_asked *a)
{
    return a->is_confirmed && a->is_settled && !a->is_open && !a->is_named;
}

#endif
