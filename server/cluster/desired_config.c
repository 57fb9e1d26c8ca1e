/* server/cluster/desired_config.c - the desired Raft configuration of one group. */
#include "server/cluster/desired_config.h"

#include "rpc/feature_level.h"
#include "server/recovery/rescue.h"

bool members_list_has(const raft_id *ids, uint32_t count, raft_id id)
{
    bool has = false;

    for (uint32_t i = 0; i < count; i++) {
        has = has || ids[i] == id;
    }
    return has;
}

void members_list_add(raft_id *ids, uint32_t *count, raft_id id)
{
    uint32_t at = *count;

    KV_ASSERT(*count < RAFT_REPLICAS_MAX);
    for (; at > 0 && ids[at - 1] > id; at--) {
        ids[at] = ids[at - 1];
    }
    ids[at] = id;
    ++*count;
}

/* A node whose data directory is recorded as lost gets no replicas. */
static bool has_dir(const struct map_node *node)
{
    return node == NULL || node->incarnation != RESCUE_NO_DIR;
}

static bool is_in(const struct desired_config *desired, const struct map_node *node)
{
    return members_list_has(desired->voters, desired->voters_count, node->meta);
}

/* Replaces *out with up to `limit` voters of `meta`. Each is the first node whose zone
 * has the fewest voters so far; a node without a zone is its own zone. Returns true if
 * a majority survives the loss of any zone. */
static bool meta_voters_pick(const struct map *map, uint32_t limit,
                             struct desired_config *out)
{
    uint32_t zone_voters[KV_NODES_MAX] = {0}; /* By index of the node. */
    uint32_t zone_voters_max = 0;

    *out = (struct desired_config){0};
    while (out->voters_count < limit) {
        uint32_t best = UINT32_MAX;

        for (uint32_t i = 0; i < map->nodes_count; i++) {
            const struct map_node *n = &map->nodes[i];

            if (map_node_holds(n) && has_dir(n) && !is_in(out, n) &&
                (best == UINT32_MAX || zone_voters[i] < zone_voters[best])) {
                best = i;
            }
        }
        if (best == UINT32_MAX) {
            break;
        }
        members_list_add(out->voters, &out->voters_count, map->nodes[best].meta);
        zone_voters_max = zone_voters[best] + 1;
        for (uint32_t i = 0; i < map->nodes_count; i++) {
            if (map->nodes[i].zone[0] != '\0' &&
                strcmp(map->nodes[i].zone, map->nodes[best].zone) == 0) {
                zone_voters[i]++;
            }
        }
    }
    return 2 * zone_voters_max < out->voters_count;
}

/* Five nodes vote in `meta`, and further nodes are learners. With zones like a a b c,
 * only three voters survive every zone; they suffice if the data groups have three
 * replicas too. A node that is away keeps its vote unless another node takes it, or its
 * vote would cost the tolerance of a zone failure. */
static void desired_of_meta(const struct map *map, const raft_id *voters,
                            uint32_t voters_count, struct desired_config *out)
{
    const struct map_node *end = map->nodes + map->nodes_count;
    uint32_t limit = DESIRED_CONFIG_META_VOTERS_MAX;
    struct desired_config fewer;
    bool survives_zone = meta_voters_pick(map, limit, out);

    if (!survives_zone && map->copies == 3 &&
        meta_voters_pick(map, map->copies, &fewer)) {
        *out = fewer;
        limit = fewer.voters_count;
    }
    for (const struct map_node *n = map->nodes; n < end; n++) {
        if (n->state == MAP_AWAY && members_list_has(voters, voters_count, n->meta) &&
            !(survives_zone && out->voters_count == 3 && n->zone[0] != '\0') &&
            out->voters_count < limit) {
            members_list_add(out->voters, &out->voters_count, n->meta);
        }
    }
    for (const struct map_node *n = map->nodes; n < end; n++) {
        if (n->state == MAP_HERE && has_dir(n) && !is_in(out, n) &&
            out->voters_count + out->learners_count <
                DESIRED_CONFIG_META_REPLICAS_MAX) {
            members_list_add(out->learners, &out->learners_count, n->meta);
        }
    }
}

bool desired_config_of(const struct map *map, uint32_t group, const raft_id *voters,
                       uint32_t voters_count, struct desired_config *out)
{
    const struct map_group *g = map_group_find(map, (uint16_t)group);

    *out = (struct desired_config){0};
    if (group == MAP_GROUP_META) {
        desired_of_meta(map, voters, voters_count, out);
        return true;
    }
    for (uint32_t i = 0; g != NULL && i < g->replicas_count; i++) {
        if (has_dir(map_node_find(map, g->replicas[i].node))) {
            members_list_add(out->voters, &out->voters_count, g->replicas[i].replica);
        }
    }
    for (uint32_t i = 0; i < map->nodes_count; i++) {
        const struct map_node *n = &map->nodes[i];

        if (n->is_reader && n->state == MAP_HERE && has_dir(n) && !is_in(out, n) &&
            out->learners_count < KV_READERS_MAX) {
            members_list_add(out->learners, &out->learners_count, n->meta);
        }
    }
    out->w = out->voters_count == map->copies ? map->w : 0;
    return g != NULL;
}
