/* server/cluster/placement.c - replicas by a ring of nodes, evened out; leaders by
 * shifting. */
#include "server/cluster/placement.h"

#include <string.h>

#include "common/base/err.h"
#include "rpc/ring.h"

/* The state of one placement; indexes are positions in map.nodes. */
struct placement {
    struct map *map;
    uint32_t ids[KV_NODES_MAX];
    uint32_t zones[KV_NODES_MAX]; /* Number of a node's zone. */
    uint32_t zones_count;
    uint32_t held[KV_NODES_MAX];    /* Replicas on a node. */
    uint32_t leading[KV_NODES_MAX]; /* Groups whose first replica is there. */
    uint64_t away;                  /* Nodes that get none, a bit each. */
    uint64_t down;                  /* Nodes that give theirs first and get none. */
};

/* Nodes without a zone are a zone each: nothing is known that they share. */
static void placement_number_zones(struct placement *p)
{
    const struct map *m = p->map;
    uint32_t i, j;

    p->zones_count = 0;
    for (i = 0; i < m->nodes_count; i++) {
        p->zones[i] = p->zones_count;
        for (j = 0; j < i && m->nodes[i].zone[0] != '\0'; j++) {
            if (strcmp(m->nodes[i].zone, m->nodes[j].zone) == 0) {
                p->zones[i] = p->zones[j];
                break;
            }
        }
        p->zones_count += p->zones[i] == p->zones_count ? 1 : 0;
    }
}

static uint32_t placement_node_at(const struct placement *p, uint32_t id)
{
    uint32_t i;

    for (i = 0; i < p->map->nodes_count; i++) {
        if (p->ids[i] == id) {
            return i;
        }
    }
    KV_UNREACHABLE();
}

/* Picks the next node for a group: fewest replicas of the group in its zone, then
 * fewest replicas at all, then the order of the walk. */
static uint32_t placement_pick(const struct placement *p, const uint32_t *order,
                               const uint32_t *in_zone, uint64_t taken)
{
    uint32_t best = UINT32_MAX, i;

    for (i = 0; i < p->map->nodes_count; i++) {
        uint32_t at = placement_node_at(p, order[i]);

        if ((taken >> at & 1) != 0) {
            continue;
        }
        if (best == UINT32_MAX || in_zone[p->zones[at]] < in_zone[p->zones[best]] ||
            (in_zone[p->zones[at]] == in_zone[p->zones[best]] &&
             p->held[at] < p->held[best])) {
            best = at;
        }
    }
    KV_ASSERT(best != UINT32_MAX);
    return best;
}

static void placement_put(struct placement *p, struct map_group *g, uint32_t i,
                          uint32_t at)
{
    const struct map_node *n = &p->map->nodes[at];

    p->held[at]++;
    g->replicas[i] = (struct map_replica){n->meta != 0 ? n->meta : n->id, n->id};
}

/* Gives the group replicas until it has so many, or each node one. Returns how many. */
static uint32_t placement_fill(struct placement *p, struct map_group *g,
                               uint32_t replicas)
{
    uint32_t order[KV_NODES_MAX];
    uint32_t in_zone[KV_NODES_MAX] = {0};
    uint64_t taken = p->away;
    uint32_t count = 0;

    for (uint32_t i = 0; i < g->replicas_count; i++) {
        uint32_t at = placement_node_at(p, g->replicas[i].node);

        taken |= (uint64_t)1 << at;
        in_zone[p->zones[at]]++;
    }
    ring_walk(p->ids, p->map->nodes_count, PLACEMENT_VNODES, ring_point(g->id, 0),
              order);
    while (g->replicas_count < replicas) {
        uint32_t at = placement_pick(p, order, in_zone, taken);

        taken |= (uint64_t)1 << at;
        in_zone[p->zones[at]]++;
        placement_put(p, g, g->replicas_count++, at);
        count++;
    }
    return count;
}

/* Makes the i-th replica of a group its first one. */
static void placement_prefer(struct map_group *g, uint32_t i)
{
    struct map_replica first = g->replicas[i];

    memmove(&g->replicas[1], &g->replicas[0], i * sizeof(g->replicas[0]));
    g->replicas[0] = first;
}

/* Finds a chain of groups, breadth first from node `from`: each could hand its
 * preference to the next node, and the last node is preferred at least two times less
 * than `from`. Hands the preferences on along the chain. False when there is none. */
static bool placement_shift(struct placement *p, uint32_t from)
{
    struct map *m = p->map;
    uint32_t queue[KV_NODES_MAX], via_group[KV_NODES_MAX], via_replica[KV_NODES_MAX];
    uint64_t seen = (uint64_t)1 << from;
    uint32_t head = 0, tail = 0, gi, ri;

    queue[tail++] = from;
    while (head < tail) {
        uint32_t at = queue[head++];

        if (p->leading[at] + 2 <= p->leading[from]) {
            p->leading[at]++;
            p->leading[from]--;
            while (at != from) {
                struct map_group *g = &m->groups[via_group[at]];
                uint32_t before = placement_node_at(p, g->replicas[0].node);

                placement_prefer(g, via_replica[at]);
                at = before;
            }
            return true;
        }
        for (gi = 0; gi < m->groups_count; gi++) {
            const struct map_group *g = &m->groups[gi];

            if (g->replicas[0].node != p->ids[at]) {
                continue;
            }
            for (ri = 1; ri < g->replicas_count; ri++) {
                uint32_t to = placement_node_at(p, g->replicas[ri].node);

                if ((seen >> to & 1) == 0) {
                    seen |= (uint64_t)1 << to;
                    via_group[to] = gi;
                    via_replica[to] = ri;
                    queue[tail++] = to;
                }
            }
        }
    }
    return false;
}

/* Each shift makes the sum of squares smaller: it ends long before the bound. */
static void placement_spread_leaders(struct placement *p)
{
    struct map *m = p->map;
    bool shifted = true;

    memset(p->leading, 0, sizeof p->leading);
    for (uint32_t i = 0; i < m->groups_count; i++) {
        p->leading[placement_node_at(p, m->groups[i].replicas[0].node)]++;
    }
    for (uint32_t shifts = 0; shifted && shifts < m->groups_count * KV_NODES_MAX;
         shifts++) {
        shifted = false;
        for (uint32_t i = 0; i < m->nodes_count; i++) {
            shifted = ((p->away >> i & 1) == 0 && placement_shift(p, i)) || shifted;
        }
    }
}

static void placement_begin(struct placement *p, struct map *m)
{
    *p = (struct placement){.map = m};
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        p->ids[i] = m->nodes[i].id;
        p->away |= (uint64_t)!map_node_holds(&m->nodes[i]) << i;
    }
    placement_number_zones(p);
}

int placement_make(struct map *m, uint32_t groups, uint32_t replicas)
{
    struct placement p;

    if (m->nodes_count < 1 || m->nodes_count > KV_NODES_MAX || groups < 1 ||
        groups >= KV_GROUPS_MAX || replicas < 1 || replicas > KV_REPLICAS_MAX) {
        return KV_EINVAL;
    }
    placement_begin(&p, m);
    m->groups_count = groups;
    for (uint32_t i = 0; i < groups; i++) {
        m->groups[i] = (struct map_group){.id = (uint16_t)(i + 1)};
        (void)placement_fill(&p, &m->groups[i], KV_MIN(replicas, m->nodes_count));
    }
    placement_spread_leaders(&p);
    return 0;
}

/* ---- changes ---- */

static void placement_drop(struct placement *p, struct map_group *g, uint32_t i)
{
    p->held[placement_node_at(p, g->replicas[i].node)]--;
    memmove(&g->replicas[i], &g->replicas[i + 1],
            (--g->replicas_count - i) * sizeof g->replicas[0]);
    g->replicas[g->replicas_count] = (struct map_replica){0};
}

static uint32_t placement_in_zone(const struct placement *p, const struct map_group *g,
                                  uint32_t zone)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < g->replicas_count; i++) {
        count += p->zones[placement_node_at(p, g->replicas[i].node)] == zone;
    }
    return count;
}

/* Which replica goes when there are too many: of a node that is down, so that the group
 * does without it; of a zone that has several; of the node that holds most. */
static uint32_t placement_spare(const struct placement *p, const struct map_group *g)
{
    uint32_t best = 0, best_zone = 0, best_held = 0;
    bool best_down = false;

    for (uint32_t i = 0; i < g->replicas_count; i++) {
        uint32_t at = placement_node_at(p, g->replicas[i].node);
        uint32_t in_zone = placement_in_zone(p, g, p->zones[at]);
        bool down = (p->down >> at & 1) != 0;

        if (down != best_down ? down
                              : in_zone > best_zone || (in_zone == best_zone &&
                                                        p->held[at] >= best_held)) {
            best = i;
            best_down = down;
            best_zone = in_zone;
            best_held = p->held[at];
        }
    }
    return best;
}

/* Moves one replica between these nodes, if a group can have that without more replicas
 * in one zone. */
static bool placement_move(struct placement *p, uint32_t from, uint32_t to)
{
    struct map *m = p->map;
    bool may_lead = false;

    do { /* Those that it should lead come last. */
        for (uint32_t i = 0; i < m->groups_count; i++) {
            struct map_group *g = &m->groups[i];
            uint32_t r = 0;

            while (r < g->replicas_count && g->replicas[r].node != p->ids[from]) {
                r++;
            }
            if (r == g->replicas_count || (r == 0 && !may_lead) ||
                map_replica_on_node(g, p->ids[to]) != 0 ||
                (p->zones[from] != p->zones[to] &&
                 placement_in_zone(p, g, p->zones[to]) + 1 >
                     placement_in_zone(p, g, p->zones[from]))) {
                continue;
            }
            p->held[from]--;
            placement_put(p, g, r, to);
            return true;
        }
        may_lead = !may_lead;
    } while (may_lead);
    return false;
}

/* One move from a node that holds two more than another, the greatest difference first.
 * Each makes the sum of squares smaller. */
static bool placement_even_out(struct placement *p)
{
    uint32_t count = p->map->nodes_count;
    uint32_t most = 0;

    for (uint32_t i = 0; i < count; i++) {
        most = KV_MAX(most, p->held[i]);
    }
    for (uint32_t difference = most; difference >= 2; difference--) {
        for (uint32_t from = 0; from < count; from++) {
            for (uint32_t to = 0; to < count; to++) {
                if (((p->away | p->down) >> to & 1) == 0 &&
                    p->held[from] == p->held[to] + difference &&
                    placement_move(p, from, to)) {
                    return true;
                }
            }
        }
    }
    return false;
}

/* Counts the replicas that the map has. Returns the number of nodes that may hold
 * some. */
static uint32_t placement_resume(struct placement *p, struct map *m)
{
    uint32_t here = 0;

    placement_begin(p, m);
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        here += (p->away >> i & 1) == 0;
    }
    KV_ASSERT(here > 0);
    for (uint32_t i = 0; i < m->groups_count; i++) {
        for (uint32_t r = 0; r < m->groups[i].replicas_count; r++) {
            p->held[placement_node_at(p, m->groups[i].replicas[r].node)]++;
        }
    }
    return here;
}

uint32_t placement_change(struct map *m, uint64_t down)
{
    struct placement p;
    uint32_t here = placement_resume(&p, m), moved = 0;

    p.down = down;
    for (uint32_t i = 0; i < m->groups_count; i++) {
        struct map_group *g = &m->groups[i];

        for (uint32_t r = g->replicas_count; r-- > 0;) {
            if ((p.away >> placement_node_at(&p, g->replicas[r].node) & 1) != 0) {
                placement_drop(&p, g, r);
            }
        }
        while (g->replicas_count > m->copies) {
            placement_drop(&p, g, placement_spare(&p, g));
        }
        moved += placement_fill(&p, g, KV_MIN(m->copies, here));
        if (g->w > g->replicas_count || g->w < g->replicas_count / 2 + 1) {
            g->w = 0; /* What holds stands in the group's log. */
        }
    }
    while (placement_even_out(&p)) {
        moved++;
    }
    placement_spread_leaders(&p);
    return moved;
}

void placement_spread_zones(struct map *m)
{
    struct placement p;

    (void)placement_resume(&p, m);
    for (struct map_group *g = m->groups; g < m->groups + m->groups_count; g++) {
        for (uint32_t to = 0; to < m->nodes_count && g->replicas_count > 0; to++) {
            uint32_t r = placement_spare(&p, g);
            uint32_t from = placement_node_at(&p, g->replicas[r].node);

            if ((p.away >> to & 1) == 0 && map_replica_on_node(g, p.ids[to]) == 0 &&
                placement_in_zone(&p, g, p.zones[to]) + 1 <
                    placement_in_zone(&p, g, p.zones[from])) {
                p.held[from]--;
                placement_put(&p, g, r, to);
            }
        }
    }
    (void)placement_change(m, 0);
}

void placement_complete(struct map *m)
{
    struct placement p;
    uint32_t here = placement_resume(&p, m);

    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (m->groups[i].replicas_count == 0) {
            (void)placement_fill(&p, &m->groups[i], KV_MIN(m->copies, here));
        }
    }
    placement_spread_leaders(&p);
}

uint32_t placement_preferred(const struct map_group *g)
{
    return g->replicas_count > 0 ? g->replicas[0].node : 0;
}
