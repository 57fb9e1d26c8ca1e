/* server/legacy/raise_rule.h - how a cluster below LEVEL_MIN raises its feature level.
 *
 * This kvd serves only at LEVEL_MIN and above. Until its map has that level, a node
 * proposes nothing but maps, so that the old release can still read all logs. The raise
 * needs only a majority of `meta`; otherwise one dead node would stop all writes. It
 * ends at LEVEL_MIN, so that the nodes can go back to kvd 0.8.0.
 *
 * tests/server/legacy/test_raise_model.c checks these rules in every order of events.
 *
 * Threads:  any. */
#ifndef KV_SERVER_LEGACY_RAISE_RULE_H
#define KV_SERVER_LEGACY_RAISE_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "rpc/feature_level.h"

#define RAISE_REMEDY "writes need feature level 19; restart all nodes with this kvd"

enum raise_step {
    RAISE_WAIT,
    RAISE_PROPOSE, /* The next map, at LEVEL_MIN. */
    /* Send cluster.upgrade over the present link to the leader of `meta`, and to no
     * other process: a later release would raise the level further. */
    RAISE_ASK,
};

/* Returns true if a node whose map has `level` must propose nothing but maps. */
static inline bool raise_rule_is_due(uint32_t level)
{
    return level < LEVEL_MIN;
}

/* `leader_level_max` is the highest level of the leader of `meta`, or 0 without a link
 * to it. kvd 0.8.0 raises the level only on request. */
static inline enum raise_step raise_rule_step(uint32_t level, bool leads_meta,
                                              uint32_t leader_level_max)
{
    if (!raise_rule_is_due(level)) {
        return RAISE_WAIT;
    }
    if (leads_meta) {
        return RAISE_PROPOSE;
    }
    return leader_level_max == LEVEL_MIN ? RAISE_ASK : RAISE_WAIT;
}

/* Returns true if this kvd links with a node whose highest level is `level_max`. To
 * Raft, a refused node is behind a partition. */
static inline bool raise_rule_links(uint32_t level_max)
{
    return level_max >= LEVEL_MIN;
}

#endif
