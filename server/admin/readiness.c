/* server/admin/readiness.c - counts the replicas that have not caught up. */
#include "server/admin/readiness.h"

#include "server/group/group.h"
#include "server/node_parts.h"

uint32_t readiness_behind(const struct node *n)
{
    uint32_t count = 0;

    for (group_id id = 0; !n->has_caught_up && id < n->groups_cap; id++) {
        count += n->groups[id] != NULL && !node_group_is_unwanted(n, id) &&
                 group_age_ms(n->groups[id]) == RPC_AGE_UNKNOWN;
    }
    return count;
}

bool readiness_lacks_leader(const struct node *n, group_id id)
{
    const struct map_group *g;

    if (n->groups[id] == NULL || group_leader_node(n->groups[id]) != 0 ||
        node_group_is_unwanted(n, id)) {
        return false;
    }
    g = map_group_find(&n->map, (uint16_t)id);
    return g == NULL || g->state != MAP_GROUP_JOINING || g->version != 0;
}

bool readiness_tick(struct node *n)
{
    if (n->has_caught_up || !n->map_known || readiness_behind(n) > 0) {
        return false;
    }
    n->has_caught_up = true;
    return true;
}
