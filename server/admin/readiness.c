/* server/admin/readiness.c - finds the groups that lack a leader or a fit quorum. */
#include "server/admin/readiness.h"

#include "rpc/admin/diagnostics.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"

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

/* An impaired node's links are often silent, so peers_is_responsive() would flap. */
static bool is_fit(const struct node *n, uint32_t node)
{
    return node != 0 && !peers_is_port_closed(n, node) &&
           peers_silent_ms(n, node) < DIAG_IMPAIRED_SILENT_MS &&
           condition_fitness(n, node) > CONDITION_IMPAIRED;
}

static bool is_fit_quorum(const struct node *n, group_id group, const raft_id *voters,
                          uint32_t count, uint32_t w)
{
    uint32_t fit = 0;

    for (uint32_t i = 0; i < count; i++) {
        fit += is_fit(n, node_of_replica(n, group, voters[i]));
    }
    return count == 0 || fit >= KV_MAX(KV_MIN(w, count), count / 2 + 1);
}

bool readiness_has_fit_quorums(const struct node *n)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        const struct raft_config *c;

        if (n->groups[id] == NULL || node_group_is_unwanted(n, id)) {
            continue;
        }
        c = group_config(n->groups[id]);
        if (!is_fit_quorum(n, id, c->voters, c->voters_count, c->w) ||
            !is_fit_quorum(n, id, c->voters_old, c->voters_old_count, c->w_old)) {
            return false;
        }
    }
    return true;
}
