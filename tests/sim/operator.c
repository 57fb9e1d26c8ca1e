/* tests/sim/operator.c - changes configurations while all else goes on.
 *
 * Inside the replicas that exist: W between the majority and all, a voter becomes a
 * learner, a learner votes again, or several of these at once. Counted as a fault,
 * because it comes at random times and must hurt nothing. Where disks are harmed only W
 * changes: with fewer voters one harmed disk may be one too many.
 */
#include "raft/quorum.h"
#include "server/cluster/colocation.h"
#include "server/cluster/placement.h"
#include "server/group/group.h"
#include "tests/sim/disks.h"
#include "tests/sim/peace.h"

enum {
    DEAF_MS = 150, /* Around an election timeout. */
};

uint32_t operator_leader(const struct sim *s, uint32_t group)
{
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct sim_node *n = &s->nodes[id];
        const struct group *g = n->node == NULL ? NULL : node_group(n->node, group);

        if (g != NULL && n->paused_until_us <= s->now_us && group_is_leader(g)) {
            return id;
        }
    }
    return 0;
}

bool operator_spreads_leaders(const struct sim *s)
{
    /* The low bits of a seed choose other things. */
    return (s->seed + s->seed / 24) % 2 == 0;
}

bool operator_leaders_are_placed(const struct sim *s)
{
    const struct map *m = disks_newest_map(s);
    uint32_t first = operator_leader(s, 1);

    if (m == NULL || first == 0) {
        return false;
    }
    for (uint32_t group = 1; group <= s->last_group; group++) {
        uint32_t wanted = colocation_is_on(s->nodes[first].node)
                              ? first
                              : placement_preferred(map_group_find(m, (uint16_t)group));

        if (operator_leader(s, group) != wanted) {
            return false;
        }
    }
    return true;
}

static void move(raft_id *from, uint32_t *from_count, raft_id *to, uint32_t *to_count,
                 uint32_t at)
{
    raft_id id = from[at];
    uint32_t place = 0;

    memmove(from + at, from + at + 1, (*from_count - at - 1) * sizeof *from);
    from[--*from_count] = 0;
    while (place < *to_count && to[place] < id) {
        place++;
    }
    memmove(to + place + 1, to + place, (*to_count - place) * sizeof *to);
    to[place] = id;
    ++*to_count;
}

/* A change of `c` at random. */
static void change(struct sim *s, struct raft_config *c)
{
    uint32_t what = faults_draw_between(s, peace_disks_are_whole(s) ? 0 : 8, 9);
    uint32_t least;

    if (what < 5 && c->learners_count > 0) {
        move(c->learners, &c->learners_count, c->voters, &c->voters_count,
             faults_draw_between(s, 0, c->learners_count - 1));
    } else if (what < 7 && c->voters_count > 1) {
        move(c->voters, &c->voters_count, c->learners, &c->learners_count,
             faults_draw_between(s, 0, c->voters_count - 1));
    }
    least = raft_quorum_majority_of(c->voters_count);
    if (what >= 6 || c->w > c->voters_count || (c->w != 0 && c->w < least)) {
        c->w = faults_draw_between(s, least, c->voters_count);
    }
    if (c->w == least) {
        c->w = 0; /* Another way to say it. */
    }
}

void operator_change(struct sim *s, uint32_t node)
{
    uint32_t group = faults_draw_between(s, 0, s->last_group);
    struct raft_config c;
    struct node *n;
    int rc;

    node = operator_leader(s, group);
    if (node == 0) {
        return;
    }
    n = s->nodes[node].node;
    c = *group_config(node_group(n, group));
    c.voters_old_count = 0; /* In the middle of a change: it will be refused. */
    c.w_old = 0;
    memset(c.voters_old, 0, sizeof c.voters_old);
    change(s, &c);
    if (faults_draw_between(s, 0, 2) == 0) {
        change(s, &c);
    }
    node_tick(n);
    rc = group_propose_config(node_group(n, group), &c);
    if (rc == 0) {
        s->counts.configs_begun++;
    } else {
        s->counts.configs_refused++;
    }
    node_group_touch(n, group);
    world_turn_end(s, node);
}

uint32_t operator_transfer_to(struct sim *s, uint32_t group, uint32_t to)
{
    uint32_t node = operator_leader(s, group);
    struct node *n;
    int rc;

    if (node == 0) {
        return 0;
    }
    n = s->nodes[node].node;
    node_tick(n);
    rc = group_transfer(node_group(n, group), to);
    s->counts.transfers_begun += rc == 0;
    s->counts.transfers_refused += rc != 0;
    node_group_touch(n, group);
    world_turn_end(s, node);
    return rc == 0 ? node : 0;
}

/* A restart is prepared, or leaders are spread anew; or it is done because the leader's
 * network is in trouble: then it hears late that it was deposed. */
void operator_transfer(struct sim *s, uint32_t node)
{
    uint32_t group = faults_draw_between(s, 0, s->last_group);
    uint32_t to = faults_draw_between(s, 0, s->swarm.nodes);

    node = operator_transfer_to(s, group, to);
    if (node != 0 && faults_coin(s)) {
        faults_clog_node(s, node, true, faults_until_us(s, DEAF_MS));
    }
}

/* Any number of nodes may be drained, and they stay so in the liveness phase. */
void operator_drain(struct sim *s, uint32_t node)
{
    const struct map *map = disks_newest_map(s);
    bool is_drained = map != NULL && map_node_is_drained(map, node);

    disks_ask(s, is_drained ? RPC_CLUSTER_UNDRAIN : RPC_CLUSTER_DRAIN, node);
}
