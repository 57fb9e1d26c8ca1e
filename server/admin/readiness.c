/* server/admin/readiness.c - finds the replicas that need a leader. */
#include "server/admin/readiness.h"

#include "server/group/group.h"
#include "server/node_parts.h"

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
