/* tests/sim/peace.c - a core of nodes, what it must be able to do, whether it did. */
#include "server/cluster/heal.h"
#include "server/cluster/reconcile.h"
#include "server/group/group_internal.h"
#include "server/reshard/group_move.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/disks.h"
#include "tests/sim/peace.h"

#include <stdio.h>

#include "raft/quorum.h"
#include "tests/sim/holders.h"
#include "tests/sim/kinds.h"
#include "tests/sim/shards.h"
#include "tests/sim/tables.h"
#include "tests/sim/tries.h"
#include "tests/sim/workload.h"

/* Its replica, if the map wants one there. Another one may be open until it hears that
 * its group does without it. */
static struct group *wanted_group(const struct node *n, uint32_t group)
{
    return n == NULL || node_replica_on(n, group, n->config.id) == 0
               ? NULL
               : node_group(n, group);
}

/* ---- the core ---- */

bool peace_disks_are_whole(const struct sim *s)
{
    const struct sim_strengths *f = &s->swarm.f;

    return f->rot_entry_every_ms == 0 && f->rot_row_every_ms == 0 &&
           f->rot_file_every_ms == 0 && f->lose_node_every_ms == 0 &&
           f->lose_state_every_ms == 0 && f->misread_every_ms == 0 &&
           f->copy_every_ms == 0 && f->trust == 0 &&
           (s->swarm.kinds & 1u << KINDS_stale) == 0;
}

static bool is_formed(struct sim *s)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        struct store *store = store_of(&s->nodes[i]);
        struct store_identity id;

        if (store->ops->identity_load(store, &id) != 0 || id.cluster == 0 ||
            s->nodes[i].node == NULL || !s->nodes[i].node->map_known) {
            return false;
        }
    }
    return true;
}

/* Cuts a node off, or kills it, for ever. */
static void leave_out(struct sim *s, struct peace *p, uint32_t id)
{
    p->core[id] = false;
    p->is_out[id] = true;
    if (faults_coin(s)) {
        s->counts.left_dead++;
        world_crash_node(s, id);
        return;
    }
    s->counts.left_cut_off++;
    for (uint32_t other = 1; other <= s->swarm.nodes; other++) {
        s->cut[id][other] = s->cut[other][id] = other != id;
    }
    sim_note(s, id, "permanently partitioned");
}

/* Does the log of a end behind that of b? */
static bool is_longer(const struct raft_status *a, const struct raft_status *b)
{
    return a->last.term != b->last.term ? a->last.term > b->last.term
                                        : a->last.index > b->last.index;
}

/* A node without which the others are hard to reconcile: the longest log of a group is
 * two terms behind (one is what its next election gives it anyway), and this node has
 * neither that log nor the newest term. 0: there is none. */
static uint32_t go_between(struct sim *s, uint32_t group)
{
    struct raft_status st[SIM_NODES_MAX + 1];
    bool has[SIM_NODES_MAX + 1] = {false};
    uint32_t longest = 0, newest = 0, between = 0;

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct node *n = s->nodes[id].node;
        const struct group *g = wanted_group(n, group);

        if (g == NULL) {
            continue;
        }
        has[id] = true;
        group_raft_status(g, &st[id]);
        longest = longest == 0 || is_longer(&st[id], &st[longest]) ? id : longest;
        newest = newest == 0 || st[id].term > st[newest].term ? id : newest;
    }
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        between = has[id] && id != longest && id != newest ? id : between;
    }
    return between != 0 && st[longest].term + 1 < st[newest].term ? between : 0;
}

/* A go-between of any group, the group first first. 0: no group has one. */
static uint32_t any_go_between(struct sim *s, uint32_t first)
{
    uint32_t between = 0;

    for (uint32_t i = 0; i <= s->last_group && between == 0; i++) {
        between = go_between(s, (first + i) % (s->last_group + 1));
    }
    return between;
}

static bool may_be_partial(struct sim *s)
{
    return s->swarm.nodes > 2 && peace_disks_are_whole(s) && is_formed(s);
}

bool peace_is_hard(struct sim *s)
{
    return may_be_partial(s) && any_go_between(s, 0) != 0;
}

/* The node that the core has to do without. */
static uint32_t choose_left_out(struct sim *s)
{
    uint32_t id = faults_draw_between(s, 1, s->swarm.nodes);
    uint32_t first = faults_draw_between(s, 0, s->last_group);
    uint32_t leader = operator_leader(s, first);
    uint32_t between = any_go_between(s, first);

    if (between != 0 && faults_coin(s)) {
        return between;
    }
    /* The others have to do without what it has. */
    return leader != 0 && faults_coin(s) ? leader : id;
}

void peace_begin(struct sim *s, struct peace *p)
{
    uint32_t spare = (s->swarm.nodes - 1) / 2; /* That a quorum can do without. */
    bool partial;

    *p = (struct peace){.partial = false};
    faults_heal(s);
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        p->core[i] = !s->nodes[i].is_lost && disks_is_member(s, i);
    }
    partial = may_be_partial(s) && faults_coin(s);
    if (may_be_partial(s) && disks_newest_map(s)->heal_ms != 0 && !partial) {
        partial = true;
        spare = 1; /* Only a node that is missed alone is healed. */
    }
    for (uint32_t i = 0; partial && i < 1 + prng_below(&s->prng, spare); i++) {
        uint32_t id = choose_left_out(s);

        if (p->core[id]) {
            leave_out(s, p, id);
            p->partial = true;
        }
    }
}

/* ---- which groups must live ---- */

/* It waits for a snapshot of a leader: while a quorum does, none can lead. */
static bool is_harmed(const struct sim *s, uint32_t node, uint32_t group)
{
    const struct node *n = s->nodes[node].node;
    struct group *g = wanted_group(n, group);
    struct group_stats stats;
    struct raft_status status;

    if (g == NULL) {
        return false;
    }
    group_stats_get(g, &stats);
    group_raft_status(g, &status);
    /* An impaired one does not vote: its entry must come first, and the others may have
     * compacted it. One with a lost state votes, and does not lead. */
    return stats.state_lost || status.impaired;
}

static bool lacks_state(const struct sim *s, uint32_t node, uint32_t group)
{
    return s->nodes[node].disk != NULL &&
           mem_store_lacks_state(s->nodes[node].disk, group);
}

static bool has_damaged_log(const struct sim *s, uint32_t node, uint32_t group)
{
    const struct group *g = wanted_group(s->nodes[node].node, group);

    return g != NULL && g->damage.index != 0;
}

static bool can_vote(const struct sim *s, const struct peace *p, uint32_t node,
                     uint32_t group)
{
    if (node == 0 || !p->core[node] || s->nodes[node].node == NULL) {
        return false;
    }
    /* The fault lose_state leaves a state from which the others must be repaired. A
     * damaged log keeps a replica from voting, with a state or without. */
    if (lacks_state(s, node, group)) {
        return !has_damaged_log(s, node, group);
    }
    return s->nodes[node].node->map_known && !is_harmed(s, node, group);
}

/* All zero if the node has not opened the group. */
static struct raft_status log_status(const struct sim *s, uint32_t node, uint32_t group)
{
    struct group *g = wanted_group(s->nodes[node].node, group);
    struct raft_status status = {0};

    if (g != NULL) {
        group_raft_status(g, &status);
    }
    return status;
}

/* Returns true if a voter has a state, and a log that reaches this index. */
static bool has_a_state(const struct sim *s, const struct peace *p, uint32_t group,
                        const struct raft_config *c, raft_index index)
{
    for (uint32_t i = 0; i < c->voters_count; i++) {
        uint32_t node = disks_node(s, c->voters[i]);

        if (can_vote(s, p, node, group) && !lacks_state(s, node, group) &&
            log_status(s, node, group).last.index >= index) {
            return true;
        }
    }
    return false;
}

/* A voter without a state can pass on only its log. It elects no one while the last
 * state that reaches that log is left out. */
static uint32_t voters_in(const struct sim *s, const struct peace *p, uint32_t group,
                          const struct raft_config *c, const raft_id *ids,
                          uint32_t count)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < count; i++) {
        uint32_t node = disks_node(s, ids[i]);

        n += can_vote(s, p, node, group) &&
             (!lacks_state(s, node, group) ||
              has_a_state(s, p, group, c, log_status(s, node, group).base.pos.index));
    }
    return n;
}

static bool has_quorums(const struct sim *s, const struct peace *p, uint32_t group,
                        const struct raft_config *c)
{
    uint32_t now = voters_in(s, p, group, c, c->voters, c->voters_count);
    uint32_t old = voters_in(s, p, group, c, c->voters_old, c->voters_old_count);

    return c->voters_count > 0 && now >= raft_quorum_w(c) &&
           (c->voters_old_count == 0 || old >= raft_quorum_w_old(c));
}

/* Of the newest configuration that is committed and known in the core. */
static raft_index config_committed(const struct sim *s, const struct peace *p,
                                   uint32_t group)
{
    raft_index newest = 0, index;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;
        const struct group *g = wanted_group(n, group);

        if (p->core[i] && g != NULL) {
            (void)raft_config_get(group_raft(g), &index);
            newest = index <= judge_commit_max(&s->judge, group) ? KV_MAX(newest, index)
                                                                 : newest;
        }
    }
    return newest;
}

bool peace_lives(const struct sim *s, const struct peace *p, uint32_t group)
{
    raft_index committed = config_committed(s, p, group);
    raft_index known = 0, newest_index = 0;
    const struct raft_config *newest =
        judge_config_committed(&s->judge, group, &newest_index);
    bool any = false;

    if (s->is_ruined[group] || shards_is_retired(s, group)) {
        return false;
    }
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;
        const struct group *g = n == NULL ? NULL : node_group(n, group);
        const struct raft_config *c;
        raft_index index;

        if (p->is_out[i] || g == NULL) {
            continue;
        }
        /* One that is to leave may have the newest configuration. */
        any = any || (p->core[i] && wanted_group(n, group) != NULL);
        c = raft_config_get(group_raft(g), &index);
        known = KV_MAX(known, index);
        /* The leader may not have heard of the newest one yet. */
        if (index >= committed && !has_quorums(s, p, group, c)) {
            return false;
        }
    }
    /* The core may lack the newest committed configuration, because the replicas that
     * it removed are deleted. Without its quorums, the group can have no leader. */
    return any && (newest_index <= known || has_quorums(s, p, group, newest));
}

bool peace_can_tell(const struct sim *s, uint32_t node, uint32_t group)
{
    const struct node *n = s->nodes[node].node;

    /* One that leaves is told nothing any more. */
    return n != NULL && !is_harmed(s, node, group) &&
           node_replica_on(n, group, node) != 0;
}

/* ---- is it so? ---- */

/* A node whose copy of the map is damaged waits for the group meta to live. */
static bool nodes_run(const struct sim *s, struct peace *p)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;

        bool excused = is_harmed(s, i, 0) && !peace_lives(s, p, 0);

        if (p->core[i] && !excused &&
            (n == NULL || n->phase != NODE_RUNNING || !n->map_known)) {
            snprintf(p->why, sizeof p->why, "node %u is not running", i);
            return false;
        }
    }
    return true;
}

/* An entry of it is damaged that was never committed, and the leader has another one.
 * That shows only by an entry behind it in the same message (raft/recv_append.c): where
 * none fits, it waits until the leader has compacted so far, as no writes come now. */
static bool waits_for_writes(const struct sim *s, const struct group *g)
{
    struct raft_status status;

    group_raft_status(g, &status);
    return status.impaired &&
           (s->swarm.f.limit_append == 1 || s->swarm.f.limit_append_bytes != 0);
}

/* A step of a move waits for all voters. shards_are_settled() judges the job. */
static uint32_t requests_count(const struct sim *s, const struct group *g)
{
    return group_requests_count(g) -
           (shards_have_job(s) ? g->waiting.move_steps.count : 0);
}

static bool replicas_agree(const struct sim *s, struct peace *p, uint32_t group)
{
    const struct state_meta *first = NULL;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;
        const struct group *g = wanted_group(n, group);
        const struct state_meta *meta;
        uint32_t leader;

        if (!p->core[i] || g == NULL || waits_for_writes(s, g)) {
            continue;
        }
        leader = group_leader_node(g);
        /* One that is to leave leads on until others have taken its place. */
        if (!world_is_up(s, leader) || p->is_out[leader] || requests_count(s, g) > 0) {
            snprintf(p->why, sizeof p->why,
                     "group %u on node %u: leader %u, %u requests wait", group, i,
                     leader, requests_count(s, g));
            return false;
        }
        meta = group_state_meta(g);
        first = first == NULL ? meta : first;
        if (meta->applied.pos.index == 0 ||
            meta->applied.pos.index != first->applied.pos.index ||
            meta->changes_hash != first->changes_hash) {
            snprintf(p->why, sizeof p->why,
                     "group %u: node %u has applied %llu, another %llu", group, i,
                     (unsigned long long)meta->applied.pos.index,
                     (unsigned long long)first->applied.pos.index);
            return false;
        }
    }
    return true;
}

/* What was under way when the faults ended may let a new disk in, or remove a node. */
static void core_look(const struct sim *s, struct peace *p)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        p->core[i] = !p->is_out[i] &&
                     (!s->nodes[i].is_lost || disks_is_admitted(s, i)) &&
                     disks_is_member(s, i);
    }
}

static bool is_away(const struct sim *s, uint32_t node)
{
    const struct map *map = disks_newest_map(s);
    const struct map_node *m = map == NULL ? NULL : map_node_find(map, node);

    return m != NULL && m->state == MAP_AWAY;
}

/* Is it the only node that is missed, and can all groups do without it? */
static bool must_be_healed(const struct sim *s, const struct peace *p, uint32_t node)
{
    const struct map *map = disks_newest_map(s);
    bool must = p->is_out[node] && map->heal_ms != 0 && heal_is_possible(map, node);

    for (uint32_t i = 0; i < map->nodes_count; i++) {
        must = must && (map->nodes[i].id == node || p->core[map->nodes[i].id]);
    }
    for (uint32_t group = 1; group <= s->last_group; group++) {
        must = must && (shards_is_retired(s, group) || peace_lives(s, p, group));
    }
    return must;
}

/* A node that stays silent is away, and one that is heard is back. */
static bool nodes_are_healed(const struct sim *s, struct peace *p)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (p->core[i] ? is_away(s, i) : must_be_healed(s, p, i)) {
            snprintf(p->why, sizeof p->why, "node %u is not %s", i,
                     p->core[i] ? "back" : "healed");
            p->has_awaited_heal = p->has_awaited_heal || !p->core[i];
            return false;
        }
    }
    return true;
}

/* Who votes follows the map, as long as no disk is missing that it wants. */
static bool members_are_right(const struct sim *s, struct peace *p, uint32_t group)
{
    uint32_t leader = operator_leader(s, group);

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (!p->core[i] && !is_away(s, i) &&
            (s->nodes[i].is_lost || disks_is_member(s, i))) {
            return true;
        }
    }
    if (leader == 0 || reconcile_matches_map(s->nodes[leader].node, group)) {
        return true;
    }
    snprintf(p->why, sizeof p->why, "group %u does not have the members of the map",
             group);
    return false;
}

/* Each decision for a dead group keeps one request in flight. A group has at most
 * TXN_LOCKS_PARTS_MAX of them, which can exceed a reduced limit. */
static bool is_full_of_decisions(struct sim *s, struct peace *p, uint32_t group)
{
    uint32_t leader = operator_leader(s, group), limit = s->swarm.f.limit_requests;

    return limit != 0 && leader != 0 && s->tries != NULL && !tries_can_all_end(s, p) &&
           request_pool_count(s->nodes[leader].node->requests) >= limit;
}

bool peace_reached(struct sim *s, struct peace *p)
{
    bool all = true;
    uint32_t lock = 0;

    core_look(s, p);
    if (!client_all_idle(s)) {
        snprintf(p->why, sizeof p->why, "a client waits for an answer");
        return false;
    }
    if (!nodes_run(s, p) ||
        (peace_lives(s, p, 0) && (!nodes_are_healed(s, p) || !tables_agree(s, p)))) {
        return false;
    }
    if (!shards_are_settled(s, p)) {
        return false;
    }
    for (uint32_t group = 0; group <= s->last_group; group++) {
        if (peace_lives(s, p, group) &&
            (!replicas_agree(s, p, group) || !members_are_right(s, p, group))) {
            return false;
        }
    }
    if (!holders_are_gone(s, p, &lock)) {
        snprintf(p->why, sizeof p->why, "lock %u is still held or waited for", lock);
        all = false;
    }
    for (uint32_t group = 1; group <= s->last_group; group++) {
        /* With authentication, a node forwards nothing until a leader of meta
         * replies. */
        if (!p->probed[group] && peace_lives(s, p, group) &&
            (s->tables == NULL || peace_lives(s, p, 0)) &&
            workload_can_probe(s, group) && !is_full_of_decisions(s, p, group)) {
            snprintf(p->why, sizeof p->why, "group %u accepts no new write", group);
            client_probe(s, p, group);
            all = false;
        }
    }
    return all && tries_are_over(s, p) && watchers_are_served(s, p) &&
           kinds_are_over(s, p);
}
