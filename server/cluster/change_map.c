/* server/cluster/change_map.c - pure edits of a cluster map. */
#include "rpc/feature_level.h"
#include "server/cluster/change.h"
#include "server/cluster/placement.h"

static uint64_t incarnation_of(const struct store_identity *id, uint32_t node)
{
    for (uint32_t i = 0; i < id->peers_count; i++) {
        if (id->peers[i].node == node) {
            return id->peers[i].incarnation;
        }
    }
    return id->incarnation; /* The peers include every node but this one. */
}

void change_number_replicas(struct map *m, const struct store_identity *id)
{
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        m->nodes[i].meta = m->nodes[i].id;
        m->nodes[i].incarnation = incarnation_of(id, m->nodes[i].id);
        m->next = KV_MAX(m->next, m->nodes[i].id + 1);
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        struct map_group *g = &m->groups[i];

        g->bootstrap_nodes_count = g->replicas_count;
        for (uint32_t r = 0; r < g->replicas_count; r++) {
            g->bootstrap_nodes[r] = g->replicas[r].replica;
        }
    }
}

void change_count_copies(struct map *m)
{
    m->copies = 1;
    for (uint32_t i = 0; i < m->groups_count; i++) {
        m->copies = KV_MAX(m->copies, m->groups[i].replicas_count);
    }
}

static struct map_node *node_in(struct map *m, uint32_t node)
{
    uint32_t i = 0;

    while (i < m->nodes_count && m->nodes[i].id != node) {
        i++;
    }
    KV_ASSERT(i < m->nodes_count);
    return &m->nodes[i];
}

/* Returns an unused replica id. Skips the node's own id, which marks an initial node
 * (see bootstrap_join()). */
static raft_id number_next(struct map *m, uint32_t node)
{
    if (m->next == node) {
        m->next++;
    }
    return m->next++;
}

uint32_t change_replace(struct map *m, uint32_t node, uint64_t incarnation)
{
    struct map_node *mn = node_in(m, node);
    raft_id replica = number_next(m, node);
    uint32_t count = 1;

    mn->incarnation = incarnation;
    mn->meta = replica;
    for (uint32_t i = 0; i < m->groups_count; i++) {
        for (uint32_t r = 0; r < m->groups[i].replicas_count; r++) {
            if (m->groups[i].replicas[r].node == node) {
                m->groups[i].replicas[r].replica = replica;
                count++;
            }
        }
    }
    return count;
}

uint32_t change_move(struct map *m, const struct map_node *node)
{
    struct map_node *mn = node_in(m, node->id);

    memcpy(mn->host, node->host, sizeof mn->host);
    mn->client_port = node->client_port;
    mn->peer_port = node->peer_port;
    mn->http_port = node->http_port;
    mn->state = MAP_JOINING;
    return change_replace(m, node->id, node->incarnation);
}

void change_add(struct map *m, const struct map_node *node)
{
    uint32_t at = m->nodes_count++;

    for (; at > 0 && m->nodes[at - 1].id > node->id; at--) {
        m->nodes[at] = m->nodes[at - 1];
    }
    m->nodes[at] = *node;
    m->nodes[at].state = MAP_JOINING;
    m->nodes[at].meta = number_next(m, node->id);
}

uint32_t change_admit(struct map *m, uint32_t node, uint64_t incarnation)
{
    struct map_node *mn = node_in(m, node);

    mn->incarnation = incarnation;
    mn->state = MAP_HERE;
    return placement_change(m, 0);
}

uint32_t change_state(struct map *m, uint32_t node, enum map_state state)
{
    node_in(m, node)->state = (uint8_t)state;
    return placement_change(m, 0);
}

uint32_t change_remove(struct map *m, const uint32_t *nodes, uint32_t count,
                       uint64_t down)
{
    for (uint32_t i = 0; i < count; i++) {
        /* A node's entry in the set of lost replicas stays until all groups follow. */
        if (node_in(m, nodes[i])->state == MAP_JOINING &&
            node_in(m, nodes[i])->gone == 0 && !map_node_has_replicas(m, nodes[i])) {
            /* The nodes after it shift down by one index, and so must their bits. */
            uint64_t before = ((uint64_t)1 << (node_in(m, nodes[i]) - m->nodes)) - 1;

            down = (down & before) | (down >> 1 & ~before);
            change_forget(m, nodes[i]);
        } else {
            node_in(m, nodes[i])->state = MAP_LEAVING;
        }
    }
    return placement_change(m, down);
}

void change_cancel_move(struct map *m, uint16_t group, const raft_id *voters,
                        uint32_t count)
{
    struct map_group *g = &m->groups[map_group_find(m, group) - m->groups];
    uint32_t leader = placement_preferred(g);

    memset(g->replicas, 0, sizeof g->replicas);
    g->replicas_count = (uint8_t)count;
    for (uint32_t i = 0; i < count; i++) {
        struct map_node *node = node_in(m, map_node_of_meta(m, voters[i]));
        uint32_t at = node->id == leader ? 0 : i;

        node->state = MAP_HERE;
        g->replicas[i] = g->replicas[at];
        g->replicas[at] = (struct map_replica){voters[i], node->id};
    }
}

void change_forget(struct map *m, uint32_t node)
{
    struct map_node *mn = node_in(m, node);
    size_t following;

    if (map_node_has_replicas(m, node)) { /* Its replacement never joined. */
        (void)placement_change(m, 0);
    }
    following = (size_t)(&m->nodes[--m->nodes_count] - mn);
    memmove(mn, mn + 1, following * sizeof *mn);
    m->nodes[m->nodes_count] = (struct map_node){0};
}

void change_drain(struct map *m, uint32_t node, bool is_drained)
{
    node_in(m, node)->is_drained = is_drained;
}

uint32_t change_copies(struct map *m, uint32_t copies, uint32_t w, uint64_t down)
{
    m->w = w > copies / 2 + 1 ? w : 0;
    m->copies = copies;
    return placement_change(m, down);
}

static bool has_same_replicas(const struct map_group *a, const struct map_group *b)
{
    bool same = a->replicas_count == b->replicas_count;

    for (uint32_t i = 0; same && i < a->replicas_count; i++) {
        same = map_node_of_replica(b, a->replicas[i].replica) != 0;
    }
    return same;
}

void change_finish(struct map *m, const struct map *before)
{
    m->epoch = KV_MAX(m->epoch, before->epoch + 1);
    m->level = KV_MAX(m->level, (uint32_t)LEVEL_MIN);
    m->last_node = KV_MAX(m->last_node, before->nodes[before->nodes_count - 1].id);
    m->last_node = KV_MAX(m->last_node, m->nodes[m->nodes_count - 1].id);
    for (uint32_t i = 0; i < m->groups_count; i++) {
        const struct map_group *old = map_group_find(before, m->groups[i].id);

        if (old == NULL || !has_same_replicas(&m->groups[i], old)) {
            m->groups[i].since = m->epoch;
        }
    }
}
