/* server/feature/witness_rule.h - when a replica may apply a conditional entry whose
 * outcome it will make known (group_witness.h).
 *
 * tests/server/feature/test_witness_model.c checks these rules exhaustively.
 *
 * Threads:  any. */
#ifndef KV_SERVER_FEATURE_WITNESS_RULE_H
#define KV_SERVER_FEATURE_WITNESS_RULE_H

#include <stdbool.h>
#include <stdint.h>

/* What the other voters have reported for one entry. */
struct witness_tally {
    uint32_t quorum;     /* The write quorum or the majority, whichever is smaller. */
    uint32_t majority;   /* Of the voters. */
    uint32_t agreeing;   /* They have our digest. */
    uint32_t dissenting; /* They have another digest, */
    uint32_t opposing;   /* and at most so many of those have the same one. */
    uint32_t abstaining; /* They have no digest, and will get none. */
    uint32_t expected;   /* They have not reported, but are up and store the entry. */
    bool is_sound;       /* Our rows have matched our sums since the dispute began. */
};

enum witness_verdict {
    WITNESS_WAIT,
    WITNESS_CONFIRMED, /* Apply the entry. */
    WITNESS_WAIVED,    /* Apply the entry, although no replica can confirm it. */
    WITNESS_DISPUTED,  /* Wait, while both sides check their rows against their sums. */
    WITNESS_OUTVOTED,  /* Our state is wrong. */
};

/* Only a row from the store can be stale, and any row that was computed from one. */
static inline bool witness_rule_is_needed(uint32_t quorum, bool has_unconfirmed_reads)
{
    return quorum > 1 && has_unconfirmed_reads;
}

/* No timeout takes part: silence never counts as consent. A replica that stays silent
 * is like a dead one, and a quorum of live replicas always leads to a verdict. */
static inline enum witness_verdict witness_rule_decide(const struct witness_tally *t)
{
    if (t->opposing >= t->majority) {
        return WITNESS_OUTVOTED;
    }
    if (t->agreeing > 0) {
        return WITNESS_CONFIRMED;
    }
    if (t->dissenting > 0) {
        return t->is_sound ? WITNESS_WAIVED : WITNESS_DISPUTED;
    }
    if (t->expected == 0 && 1 + t->abstaining >= t->quorum) {
        return WITNESS_WAIVED;
    }
    return WITNESS_WAIT;
}

#endif
