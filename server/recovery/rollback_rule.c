/* server/recovery/rollback_rule.c - the conditions that end a suspected rollback. */
#include "server/recovery/rollback_rule.h"

bool rollback_group_is_settled(const struct rollback_group *group)
{
    if (group->is_open) {
        return !group->is_suspected;
    }
    /* The voters follow the map with a delay. Until they have dropped a forgotten
     * replica, a later map could open it again as an empty voter. */
    return group->is_reported && !group->may_vote;
}

static bool has_current_map(const struct rollback_view *view)
{
    return view->has_read && view->reported_epoch != 0 &&
           view->reported_rev >= view->read_rev && view->epoch >= view->reported_epoch;
}

enum rollback_wait rollback_wait_decide(const struct rollback_view *view)
{
    if (!has_current_map(view)) {
        return ROLLBACK_WAIT_MAP;
    }
    if (view->unsettled_count > 0) {
        return ROLLBACK_WAIT_GROUPS;
    }
    /* Peers report the rollback until they hear that it is stored. */
    return view->is_stored ? ROLLBACK_WAIT_NONE : ROLLBACK_WAIT_NOTE;
}
