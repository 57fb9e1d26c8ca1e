/* server/legacy/group_raise.h - a leader's writes wait while raise_rule_is_due().
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LEGACY_GROUP_RAISE_H
#define KV_SERVER_LEGACY_GROUP_RAISE_H

#include "server/group/group_internal.h"
#include "server/legacy/raise_rule.h"

/* The next cluster map wakes the group. */
static inline bool group_raise_holds(const struct group *g)
{
    return raise_rule_is_due(g->node->map.level);
}

#endif
