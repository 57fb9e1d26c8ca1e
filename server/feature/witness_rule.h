/* server/feature/witness_rule.h - when a replica may make the outcome of a conditional
 * entry known (group_witness.h).
 *
 * tests/server/feature/test_witness_model.c checks these rules exhaustively.
 *
 * Threads:  any. */
#ifndef KV_SERVER_FEATURE_WITNESS_RULE_H
#define KV_SERVER_FEATURE_WITNESS_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/types.h"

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
    WITNESS_CONFIRMED, /* Tell the outcome. */
    WITNESS_WAIVED,    /* Tell it, although no replica can confirm it. */
    WITNESS_DISPUTED,  /* Wait, while both sides check their rows against their sums. */
    WITNESS_OUTVOTED,  /* Our state is wrong. */
};

/* True if a row that a follower has read after applying `base` can confirm what the
 * entry `index` has read from our store, which is at `checkpoint`. No entry between the
 * last two has changed the row, so it was the same at any index from the first on. A
 * preview from before the checkpoint could show the very version that a lost write has
 * left, and a later one could show a row that has been deleted since. */
static inline bool witness_rule_previews(raft_index base, raft_index checkpoint,
                                         raft_index index)
{
    return checkpoint <= base && base < index;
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
