/* server/apply/txn_rule.h - the safety and liveness rules of cross-group transactions.
 *
 * The rules are pure functions so that the models in tests/server/txn/ can check
 * them in every reachable state, and show what fails without each of them.
 *
 * Threads: any. */
#ifndef KV_SERVER_APPLY_TXN_RULE_H
#define KV_SERVER_APPLY_TXN_RULE_H

#include "common/base/err.h"
#include "server/apply/txn_message.h"

/* ---- entries ---- */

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

/* True if the group that applies a DECIDE or a deciding END must store the decision,
 * because another group has work and may still miss its END. */
static inline bool txn_rule_stores_decision(const struct part *decision)
{
    struct kv_bytes others = decision->members;
    struct part_member m;

    while (part_member_next(&others, &m)) {
        if (txn_rule_has_work(&m, decision->list)) {
            return true;
        }
    }
    return false;
}

/* ---- the coordinator ---- */

/* What a coordinator knows about one group of an attempt. */
struct txn_share {
    bool has_work;  /* txn_rule_has_work() */
    bool has_ended; /* The group has applied its END, or needs none. */
    int error;      /* Of the group's latest reply. */
};

/* An attempt after its votes. The first share is that of the coordinator's group. */
struct txn_attempt {
    bool is_parallel;
    uint32_t count;
    struct txn_share shares[PART_MEMBERS_MAX];
};

/* Lists the indexes of the shares whose groups may have the decision, and returns their
 * number. Each of these groups takes over if the coordinator gives up: any one of them
 * may be the only one that has decided. */
static inline uint32_t txn_rule_deciders(const struct txn_attempt *a,
                                         uint16_t out_indexes[PART_MEMBERS_MAX])
{
    uint32_t count = 0;

    for (uint16_t i = 0; i < a->count; i++) {
        if (a->is_parallel ? a->shares[i].has_work : i == 0) {
            out_indexes[count++] = i;
        }
    }
    return count;
}

enum txn_outcome {
    TXN_COMMITTED,
    TXN_IN_DOUBT, /* The deciding groups must take over. */
    TXN_ABORTED,
};

/* Judges the replies to the deciding ENDs of a parallel attempt. One END that has
 * decided is enough. An abort needs the certainty that none has, or will. */
static inline enum txn_outcome txn_rule_outcome(const struct txn_attempt *a)
{
    enum txn_outcome outcome = TXN_ABORTED;

    for (uint32_t i = 0; i < a->count; i++) {
        if (a->shares[i].has_ended) {
            return TXN_COMMITTED;
        }
        if (kv_err_outcome(a->shares[i].error) == KV_OUTCOME_UNKNOWN) {
            outcome = TXN_IN_DOUBT;
        }
    }
    return outcome;
}

/* Returns the index of the first share that still needs its END, or a->count. Only in
 * the latter case may the decisions be deleted. */
static inline uint32_t txn_rule_first_unended(const struct txn_attempt *a)
{
    uint32_t i = 0;

    while (i < a->count && a->shares[i].has_ended) {
        i++;
    }
    return i;
}

/* False if no group has a decision to delete (txn_rule_stores_decision()). */
static inline bool txn_rule_leaves_decisions(const struct txn_attempt *a)
{
    for (uint32_t i = 1; i < a->count; i++) {
        if (a->shares[i].has_work) {
            return true;
        }
    }
    return false;
}

/* ---- txn.ask ---- */

/* True if the leader of `group` in `term` may still decide the attempt. `is_running`
 * says that a coordinator on its node has not learned the outcome yet. The id has the
 * term of the coordinator's group, which says nothing about another group. */
static inline bool txn_rule_is_open(const struct attempt_id *id, uint32_t group,
                                    uint64_t term, bool is_running)
{
    return is_running && (id->group != group || id->term == term);
}

/* How far a leader has applied its log. */
struct txn_progress {
    uint64_t term;
    uint64_t applied_term, applied_index;
    /* Its last index when it last took over an attempt in this term, or 0. */
    uint64_t in_doubt_upto;
};

/* True if the state reflects every DECIDE in the log whose attempt is not open: the
 * entries of earlier terms are applied, and so are those that a coordinator of this
 * term abandoned with an unknown outcome. */
static inline bool txn_rule_is_settled(const struct txn_progress *p)
{
    return p->applied_term == p->term && p->applied_index >= p->in_doubt_upto;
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
