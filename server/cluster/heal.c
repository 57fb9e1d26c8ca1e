/* server/cluster/heal.c - the conditions for healing. */
#include "server/cluster/heal.h"

#include "server/cluster/desired_config.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"

bool heal_is_possible(const struct map *map, uint32_t node)
{
    const struct map_node *self = map_node_find(map, node);
    uint32_t others = 0;
    bool has_zone_peer = false;

    if (self == NULL || !map_node_holds(self)) {
        return false;
    }
    for (const struct map_node *m = map->nodes; m < map->nodes + map->nodes_count;
         m++) {
        if (m != self && map_node_holds(m)) {
            others++;
            has_zone_peer = has_zone_peer || strcmp(m->zone, self->zone) == 0;
        }
    }
    /* With fewer than three replicas, a majority needs all of them. */
    return map->copies >= 3 && others >= map->copies &&
           (has_zone_peer || self->zone[0] == '\0');
}

uint32_t heal_missed(const struct node *n)
{
    uint32_t missed = 0;

    for (uint32_t i = 0; n->map.heal_ms != 0 && i < n->map.nodes_count; i++) {
        const struct map_node *m = &n->map.nodes[i];
        uint64_t silent_ms = peers_silent_ms(n, m->id);

        if (m->is_reader || m->state == MAP_JOINING || m->state == MAP_AWAY ||
            silent_ms < STATUS_BROADCAST_FRESH_MS) {
            continue;
        }
        if (missed != 0 || silent_ms < n->map.heal_ms) {
            return 0;
        }
        missed = m->id;
    }
    return missed;
}

/* Returns true if a group may need the node to commit, and so to change its voters. */
static bool is_needed(const struct node *n, uint32_t node)
{
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        raft_id replica = map_replica_on_node(&n->map.groups[i], node);
        struct peer_status_group g;
        bool may_vote;

        if (replica == 0) {
            continue;
        }
        if (!status_broadcast_of_group(n, n->map.groups[i].id, &g)) {
            return true;
        }
        /* The map also names a replica that is still being copied. The status omits the
         * old voters of a joint configuration. */
        may_vote = members_list_has(g.voters, g.voters_count, replica) ||
                   (g.flags & PEER_STATUS_JOINT) != 0;
        if (may_vote && g.w == g.voters_count) {
            return true;
        }
    }
    return false;
}

uint32_t heal_next(const struct node *n)
{
    const struct raft_config *c = group_config(n->groups[NODE_META_GROUP]);
    uint32_t node = heal_missed(n);
    uint32_t votes = 0;

    for (uint32_t i = 0; node != 0 && i < c->voters_count; i++) {
        uint32_t voter = map_node_of_meta(&n->map, c->voters[i]);

        if (status_broadcast_missed(n, voter) == node) {
            votes++;
        }
    }
    if (votes <= c->voters_count / 2 || !heal_is_possible(&n->map, node) ||
        is_needed(n, node)) {
        return 0;
    }
    return node;
}

bool heal_is_back(const struct node *n, uint32_t node)
{
    return node == n->config.id ||
           (peers_is_responsive(n, node) &&
            n->now_ms >= peers_up_since_ms(n, node) + HEAL_BACK_MS);
}
