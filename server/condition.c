/* server/condition.c - collects the node's condition from its disk and replicas. */
#include "server/condition.h"

#include "server/cluster/handover.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"

static struct condition of_disk(const struct node *n)
{
    bool is_stuck = n->now_ms >= disk_stuck_ms(n->disk);

    return (struct condition){
        .is_full = disk_no_space(n->disk),
        .is_stuck = is_stuck,
        .is_hung = is_stuck && n->now_ms >= disk_hung_ms(n->disk),
    };
}

static uint32_t behind_count(const struct node *n)
{
    uint32_t count = 0;

    for (group_id id = 0; !n->has_caught_up && id < n->groups_end; id++) {
        if (n->groups[id] != NULL && !node_group_is_unwanted(n, id) &&
            group_age_ms(n->groups[id]) == RPC_AGE_UNKNOWN) {
            count++;
        }
    }
    return count;
}

/* A replica that has returned to this node also lacks its state, but by no fault. */
static bool is_damaged(const struct group *g)
{
    struct raft_status status;

    group_raft_status(g, &status);
    return (status.impaired || group_halted(g) != 0) &&
           group_state_meta(g)->rows_count != STATE_ROWS_DROPPED;
}

struct condition condition_get(const struct node *n)
{
    struct condition c = of_disk(n);

    if (!c.is_full) {
        c.behind = behind_count(n);
    }
    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL && is_damaged(n->groups[id])) {
            c.damaged++;
        }
    }
    return c;
}

bool condition_may_lead(const struct node *n, uint32_t node)
{
    if (status_broadcast_is_full(n, node)) {
        return false;
    }
    if (node == n->config.id) {
        return !of_disk(n).is_stuck;
    }
    return !peers_is_stuck(n, node);
}

bool condition_is_avoided(const struct node *n, uint32_t node)
{
    return peers_node_is_impaired(n, node) || map_node_is_drained(&n->map, node);
}

bool condition_is_impaired(const struct node *n, uint32_t node)
{
    return peers_node_is_impaired(n, node) && peers_link_is_failing(n, node);
}

/* The link to `peer` decides whether an impairment of `node` lasts. */
static enum condition_fitness fitness_of(const struct node *n, uint32_t node,
                                         uint32_t peer)
{
    bool is_marked = peers_node_is_impaired(n, node);

    if (!condition_may_lead(n, node)) {
        return CONDITION_BAD_DISK;
    }
    if (is_marked && peers_link_is_failing(n, peer)) {
        return CONDITION_IMPAIRED;
    }
    if (map_node_is_drained(&n->map, node)) {
        return CONDITION_DRAINED;
    }
    return is_marked ? CONDITION_RECOVERING : CONDITION_FIT;
}

enum condition_fitness condition_fitness(const struct node *n, uint32_t node)
{
    return fitness_of(n, node, node);
}

bool condition_is_fitter(const struct node *n, uint32_t peer)
{
    return fitness_of(n, peer, peer) > fitness_of(n, n->config.id, peer);
}

/* Returns true if some of the voters are full, and the others that run are too few. */
static bool lacks_space(const struct node *n, group_id group, const raft_id *voters,
                        uint32_t count, uint32_t w)
{
    uint32_t full = 0, able = 0;

    for (uint32_t i = 0; i < count; i++) {
        uint32_t node = node_of_replica(n, group, voters[i]);

        if (status_broadcast_is_full(n, node)) {
            full++;
        }
        if ((node == n->config.id || peers_is_responsive(n, node)) &&
            condition_may_lead(n, node)) {
            able++;
        }
    }
    return full > 0 && able < KV_MAX(w, count / 2 + 1);
}

enum condition_space condition_space(const struct node *n, const struct group *g)
{
    const struct raft_config *c = group_config(g);
    group_id id = group_id_get(g);
    uint32_t successor;

    if (lacks_space(n, id, c->voters, c->voters_count, c->w) ||
        lacks_space(n, id, c->voters_old, c->voters_old_count, c->w_old)) {
        return CONDITION_SPACE_NONE;
    }
    if (!disk_no_space(n->disk)) {
        return CONDITION_SPACE_HERE;
    }
    successor = handover_successor(n, g, 0);
    if (successor != 0 && condition_may_lead(n, successor)) {
        return CONDITION_SPACE_ELSEWHERE;
    }
    return CONDITION_SPACE_NONE;
}

bool condition_tick(struct node *n)
{
    bool is_sick = !condition_may_lead(n, n->config.id);

    if (is_sick != n->was_sick) {
        n->was_sick = is_sick;
        peers_tell_state(n);
    }
    if (n->has_caught_up || !n->map_known || serving_forbids(n, SERVING_GROUPS) ||
        behind_count(n) > 0) {
        return false;
    }
    n->has_caught_up = true;
    return true;
}
