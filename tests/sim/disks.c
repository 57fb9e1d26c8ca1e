/* tests/sim/disks.c - disk replacement, membership changes, healing and upgrades. */
#include "tests/sim/disks.h"

#include "raft/quorum.h"
#include "rpc/feature_level.h"
#include "server/request/subrequest.h"
#include "tests/lib/mem_store.h"

enum {
    HEAL_MS = 1500, /* Longest healing delay that is configured. */
    ASK_MS = 3000,  /* Deadline of the operator's requests. */
};

/* ---- replica ids ---- */

uint32_t disks_node(const struct sim *s, uint32_t replica)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (s->nodes[i].replica == replica) {
            return i;
        }
    }
    return 0;
}

void disks_seen(struct sim *s, uint32_t node, uint32_t replica)
{
    struct sim_node *n = &s->nodes[node];

    if (n->replica == replica) {
        return;
    }
    if (n->replica != 0 || replica > JUDGE_NODES_MAX || s->number_given[replica]) {
        judge_fail(&s->judge, JUDGE_REMOVED,
                   "node %u runs replica %u on a disk that was replica %u before", node,
                   replica, n->replica);
        return;
    }
    n->replica = replica;
    n->is_lost = false;
    s->number_given[replica] = true;
    s->judge.nodes_count = KV_MAX(s->judge.nodes_count, replica);
    s->counts.disks_new++;
    sim_note(s, node, "its new disk is in use");
}

void disks_wiped(struct sim *s, uint32_t node)
{
    s->nodes[node].replica = 0;
}

bool disks_is_admitted(const struct sim *s, uint32_t node)
{
    const struct node *self = s->nodes[node].node;

    for (uint32_t i = 1; self != NULL && i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;
        const struct map_node *m =
            n != NULL && n->map_known ? map_node_find(&n->map, node) : NULL;

        if (m != NULL && m->incarnation == self->identity.incarnation) {
            return true;
        }
    }
    return false;
}

/* ---- the operator ---- */

static void on_answer(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct sim *s = owner;

    (void)n;
    s->counts.changes_done += reply->error == 0;
    s->counts.changes_refused += reply->error != 0;
}

/* Sends a map change to the leader of `meta`. Returns false if there is no leader. */
static bool ask_for(struct sim *s, const struct rpc_request *q)
{
    uint32_t leader = operator_leader(s, NODE_META_GROUP);
    struct node *n;

    if (leader == 0) {
        return false;
    }
    n = s->nodes[leader].node;
    s->cover.method[q->method]++;
    node_tick(n);
    subrequest_group(n, NODE_META_GROUP, q, n->now_ms + ASK_MS, on_answer, s);
    node_group_touch(n, NODE_META_GROUP);
    world_turn_end(s, leader);
    return true;
}

void disks_ask(struct sim *s, enum rpc_method method, uint32_t about)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.node = about;
    (void)ask_for(s, &q);
}

/* Returns whether the checker has capacity for another replica id. */
static bool has_numbers(const struct sim *s)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;

        if (n != NULL && n->map_known && n->map.next >= JUDGE_NODES_MAX) {
            return false;
        }
    }
    return true;
}

void disks_replace(struct sim *s, uint32_t node)
{
    (void)node;
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        struct sim_node *n = &s->nodes[i];

        if (!n->is_lost || !has_numbers(s)) {
            continue;
        }
        if (n->replica != 0) { /* The operator replaces a damaged disk. */
            if (world_is_up(s, i)) {
                faults_node_died(s, i);
            }
            mem_store_wipe(n->disk, faults_draw(s) | 1);
            disks_wiped(s, i);
        }
        if (!world_is_up(s, i)) {
            world_start_node(s, i);
        }
        disks_ask(s, RPC_CLUSTER_REPLACE, i);
        return;
    }
}

/* Returns whether a map above LEVEL_MIN may exist, possibly on the disk
 * of a node that is down. */
static bool is_above_min(const struct sim *s)
{
    bool above = false;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;

        above = above || n == NULL || !n->map_known || n->map.level > LEVEL_MIN;
    }
    return above;
}

void disks_upgrade(struct sim *s, uint32_t node)
{
    struct sim_node *n = &s->nodes[node];

    if (s->is_upgrading || faults_draw_between(s, 1, 4) == 1) {
        s->is_upgrading = true; /* An upgrade cannot be undone. */
        n->level_max = LEVEL_NEWEST;
        disks_ask(s, RPC_CLUSTER_UPGRADE, 0);
    } else {
        n->level_max = faults_coin(s) && !is_above_min(s) ? LEVEL_MIN : LEVEL_NEWEST;
    }
    if (world_is_up(s, node) && n->node->config.level_max != n->level_max) {
        s->counts.versions_changed++;
        sim_note(s, node, "restarts with another version");
        faults_node_died(s, node);
    }
}

/* ---- membership ---- */

const struct map *disks_newest_map(const struct sim *s)
{
    const struct map *newest = NULL;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;

        if (n != NULL && n->map_known &&
            (newest == NULL || n->map.epoch > newest->epoch)) {
            newest = &n->map;
        }
    }
    return newest;
}

bool disks_is_member(const struct sim *s, uint32_t node)
{
    const struct map *map = disks_newest_map(s);
    const struct map_node *m = map == NULL ? NULL : map_node_find(map, node);
    const struct node *n = s->nodes[node].node;

    if (map == NULL) {
        return !s->nodes[node].is_gone;
    }
    return m != NULL && (m->state == MAP_HERE || m->state == MAP_AWAY) &&
           (n == NULL || n->identity.incarnation == m->incarnation);
}

bool disks_left(struct sim *s, uint32_t node)
{
    const struct map *map = disks_newest_map(s);

    if (map == NULL || map_node_find(map, node) != NULL) {
        return false;
    }
    s->nodes[node].is_gone = true;
    s->counts.nodes_left++;
    return true;
}

/* Adds a removed node again, with its old id and an empty disk. */
static void add_again(struct sim *s, uint32_t node)
{
    struct sim_node *n = &s->nodes[node];
    struct rpc_request q;
    char address[32];

    snprintf(address, sizeof address, "127.0.0.1:%u", SIM_PORTS + 10 * node);
    rpc_request_init(&q, RPC_CLUSTER_ADD, 0);
    q.node = node;
    q.token = 1 + faults_draw_between(s, 0, 1000000);
    q.value = kv_bytes_str(address);
    if (!has_numbers(s) || !ask_for(s, &q)) {
        return;
    }
    s->counts.nodes_added++;
    n->join = (uint32_t)q.token;
    n->is_gone = false;
    mem_store_wipe(n->disk, faults_draw(s) | 1);
    disks_wiped(s, node);
    if (!world_is_up(s, node)) {
        world_start_node(s, node);
    }
}

void disks_member(struct sim *s, uint32_t node)
{
    struct rpc_request q;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (s->nodes[i].is_gone && faults_coin(s)) {
            add_again(s, i);
            return;
        }
    }
    if (faults_draw_between(s, 1, 5) == 1) {
        rpc_request_init(&q, RPC_CLUSTER_CANCEL, 0);
        q.group = faults_draw_between(s, 1, s->last_group);
        (void)ask_for(s, &q);
        return;
    }
    if (faults_coin(s)) {
        disks_ask(s, RPC_CLUSTER_REMOVE, node);
        return;
    }
    rpc_request_init(&q, RPC_CLUSTER_SET_REPLICAS, 0);
    q.count = 1 + 2 * faults_draw_between(s, 0, (s->swarm.nodes - 1) / 2);
    (void)ask_for(s, &q);
}

void disks_heal(struct sim *s, uint32_t node)
{
    const struct map *map = disks_newest_map(s);
    struct rpc_request q;

    if (map == NULL || map->heal_ms == 0 || faults_draw_between(s, 1, 4) == 1) {
        rpc_request_init(&q, RPC_CLUSTER_SET_HEAL, 0);
        q.count = faults_draw_between(s, 1, 4) == 1
                      ? 0
                      : faults_draw_between(s, KV_HEAL_MS_MIN, HEAL_MS);
        (void)ask_for(s, &q);
    } else if (world_is_up(s, node)) { /* The node may return during healing. */
        uint64_t until_us = faults_until_us(s, HEAL_MS) + (uint64_t)map->heal_ms * 1000;

        world_crash_node(s, node);
        heap_push(s, (struct sim_event){.at_us = until_us,
                                        .kind = EV_RESTART,
                                        .node = node,
                                        .life = s->nodes[node].life});
    }
}

/* Returns whether a replica's disk has the log up to `index`. */
static bool has_up_to(const struct sim *s, uint32_t replica, uint32_t group,
                      raft_index index)
{
    const struct judge_eyes *eyes = &s->judge.eyes;
    struct log_state head;

    return eyes->is_lost(eyes->ctx, replica) ||
           eyes->head(eyes->ctx, replica, group, &head) != 0 ||
           head.last.pos.index >= index;
}

/* A leader cannot know that a disk is gone while the map still lists its replica. */
static bool is_still_wanted(const struct sim *s, uint32_t group, uint32_t replica)
{
    const struct map *map = disks_newest_map(s);
    const struct map_group *g =
        map == NULL ? NULL : map_group_find(map, (uint16_t)group);

    for (uint32_t i = 0; g != NULL && i < g->replicas_count; i++) {
        if (g->replicas[i].replica == replica) {
            return true;
        }
    }
    for (uint32_t i = 0; map != NULL && i < map->nodes_count; i++) {
        if (group == NODE_META_GROUP && map->nodes[i].meta == replica) {
            return true;
        }
    }
    return false;
}

void disks_config(struct sim *s, const struct judge_view *v,
                  const struct raft_config *before)
{
    const struct raft_config *now = v->config;

    for (uint32_t id = 1; id <= JUDGE_NODES_MAX; id++) {
        bool learns = raft_quorum_lists(now->learners, now->learners_count, id);

        if (!raft_quorum_member(now, id)) {
            continue;
        }
        if (!raft_quorum_member(before, id) && s->number_given[id] &&
            disks_node(s, id) == 0 && judge_was_member(&s->judge, v->group, id) &&
            !is_still_wanted(s, v->group, id)) {
            judge_fail(&s->judge, JUDGE_REMOVED,
                       "group %u: leader %u brings back replica %u, whose disk was "
                       "replaced",
                       v->group, v->node, id);
        }
        if (learns && !raft_quorum_member(before, id)) {
            s->learns_at[v->group][id] = v->st.commit;
        } else if (!learns && !raft_quorum_votes(before, id) &&
                   !has_up_to(s, id, v->group, s->learns_at[v->group][id])) {
            judge_fail(&s->judge, JUDGE_MEMBERS,
                       "group %u: leader %u lets replica %u vote, which lacks what was "
                       "committed up to %llu",
                       v->group, v->node, id,
                       (unsigned long long)s->learns_at[v->group][id]);
        }
    }
}

void disks_closed(struct sim *s, uint32_t node, uint32_t group)
{
    if (judge_votes(&s->judge, group, s->nodes[node].replica)) {
        judge_fail(&s->judge, JUDGE_REMOVED,
                   "group %u: node %u forgets replica %u, which votes", group, node,
                   s->nodes[node].replica);
    }
}

static void away_count(struct sim *s, const struct map *map)
{
    s->epoch_seen = map->epoch;
    for (uint32_t i = 0; i < map->nodes_count; i++) {
        const struct map_node *m = &map->nodes[i];
        struct sim_node *n = &s->nodes[m->id];

        s->counts.heal_away += !n->is_away && m->state == MAP_AWAY;
        s->counts.heal_back += n->is_away && m->state == MAP_HERE;
        n->is_away = m->state == MAP_AWAY;
    }
}

void disks_check(struct sim *s, uint32_t node)
{
    const struct node *n = s->nodes[node].node;

    if (n->map_known && n->map.epoch > s->epoch_seen) {
        away_count(s, &n->map);
    }
    if (n->map_known && n->map.level > n->config.level_max) {
        judge_fail(&s->judge, JUDGE_LEVEL,
                   "node %u of feature level %u has a map of level %u", node,
                   n->config.level_max, n->map.level);
    }
}
