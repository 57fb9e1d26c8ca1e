/* tests/sim/trust.c - a power failure, a lost disk, a copy, and their operator. */
#include "tests/sim/trust.h"

#include "raft/quorum.h"
#include "rpc/feature_level.h"
#include "server/cluster/reconcile.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/disks.h"
#include "tests/sim/options.h"
#include "tests/sim/peace.h"
#include "tests/sim/shards.h"

enum {
    STEP_MS = 100,
    WHOLE_MS = 10000,   /* The cluster's time to recover from the other faults. */
    WRITES_MS = 1500,   /* At most, between the copy and the failure. */
    PATIENCE_MS = 6000, /* At most, until the operator reads the advice. */
    REPORTS_MS = 11000, /* A trusted copy has begun its generation by then, if ever. */
    REPLACE_MS = 1000,  /* Between two attempts to admit the empty disk. */
};

void trust_swarm(struct sim *s, const struct sim_swarm *fixed)
{
    struct sim_swarm *w = &s->swarm;
    bool harms_disks = w->f.copy_every_ms + w->f.lose_node_every_ms != 0;
    struct prng own;

    prng_init(&own, s->seed ^ 0x7472757374);
    w->f.trust = !w->lmdb && w->nodes >= 3 &&
                 ((prng_below(&own, 2) == 0 && harms_disks) || s->options->trusts);
    /* Only five voters have an intact quorum beside a copy and a lost disk. */
    if (w->f.trust != 0 && fixed->replicas == 0) {
        w->replicas = prng_below(&own, 2) == 0 ? 3 : 5;
    }
}

/* ---- the state of the cluster ---- */

/* Returns true if every node runs, and every group has a leader and its members. */
static bool is_whole(struct sim *s)
{
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct sim_node *n = &s->nodes[id];

        if (n->node == NULL || !n->node->map_known || n->is_lost || n->is_away ||
            faults_is_old(s, id)) {
            return false;
        }
    }
    for (uint32_t group = 0; group <= s->last_group; group++) {
        uint32_t leader = operator_leader(s, group);

        if (!shards_is_retired(s, group) &&
            (leader == 0 || !reconcile_matches_map(s->nodes[leader].node, group))) {
            return false;
        }
    }
    return true;
}

static bool can_begin(struct sim *s)
{
    if (!is_whole(s) || shards_have_job(s) ||
        disks_newest_map(s)->level < LEVEL_NEWEST ||
        disks_newest_map(s)->next + 2 >= JUDGE_NODES_MAX) {
        return false;
    }
    for (uint32_t group = 0; group <= s->last_group; group++) {
        const struct raft_config *c = &s->judge.groups[group].config;

        if (!shards_is_retired(s, group) && (c->voters_count < 3 || c->w != 0)) {
            return false;
        }
    }
    return faults_replicas_are_whole(s);
}

static bool is_minority(const struct sim *s, const raft_id *voters, uint32_t count,
                        uint32_t copy)
{
    uint32_t harmed = 0;

    for (uint32_t i = 0; i < count; i++) {
        uint32_t node = disks_node(s, voters[i]);

        harmed += node == 0 || node == copy;
    }
    return count == 0 || harmed <= (count - 1) / 2;
}

/* Returns true if each group has a quorum without the lost disks and node `copy`. */
static bool has_intact_quorums(const struct sim *s, uint32_t copy)
{
    for (uint32_t group = 0; group <= s->last_group; group++) {
        const struct raft_config *c = &s->judge.groups[group].config;

        if (!shards_is_retired(s, group) &&
            (!is_minority(s, c->voters, c->voters_count, copy) ||
             !is_minority(s, c->voters_old, c->voters_old_count, copy))) {
            return false;
        }
    }
    return true;
}

static bool groups_serve(struct sim *s)
{
    for (uint32_t group = 0; group <= s->last_group; group++) {
        uint32_t leader = operator_leader(s, group);

        if (!shards_is_retired(s, group) &&
            (leader == 0 ||
             serving_waits_for(s->nodes[leader].node, SERVING_GENERATION))) {
            return false;
        }
    }
    return true;
}

static bool await(struct sim *s, bool (*is_done)(struct sim *s), uint32_t limit_ms)
{
    for (uint32_t ms = 0; ms < limit_ms && !sim_failed(s) && !is_done(s);
         ms += STEP_MS) {
        sim_run_for(s, STEP_MS);
    }
    return !sim_failed(s) && is_done(s);
}

/* ---- the failure ---- */

/* The node stays down until the operator replaces its disk. */
static void disk_lose(struct sim *s, uint32_t id)
{
    struct sim_node *n = &s->nodes[id];

    sim_note(s, id, "its directory is lost");
    world_crash_node(s, id);
    n->is_lost = n->is_gone = true;
    mem_store_wipe(n->disk, faults_draw(s) | 1);
    disks_wiped(s, id);
}

/* Stops after the admission, at any step of the groups' changes. */
static void replacement_begin(struct sim *s, uint32_t id)
{
    disk_lose(s, id);
    s->nodes[id].is_gone = false;
    for (uint32_t ms = 0; ms < WHOLE_MS && !sim_failed(s) && !disks_is_admitted(s, id);
         ms += STEP_MS) {
        disks_replace(s, id);
        sim_run_for(s, STEP_MS);
    }
    sim_run_for(s, faults_draw_between(s, 0, 3 * STEP_MS));
}

/* The largest minority is down during the last writes, or any smaller one. */
static void others_lag(struct sim *s, uint32_t copy, uint32_t lost)
{
    uint32_t count = (s->swarm.nodes - 1) / 2;

    count = faults_coin(s) ? count : faults_draw_between(s, 0, count);
    while (count > 0) {
        uint32_t id = faults_draw_between(s, 1, s->swarm.nodes);

        if (id != copy && id != lost) {
            world_crash_node(s, id);
            count--;
        }
    }
    sim_run_for(s, faults_draw_between(s, 0, WRITES_MS));
}

/* Stops all nodes. Returns true if each group keeps a quorum of intact voters. */
static bool failure_run(struct sim *s, uint32_t copy, uint32_t lost)
{
    struct sim_node *n = &s->nodes[copy];
    struct mem_image *image = mem_store_image(n->disk);
    bool is_replacing = faults_coin(s), has_quorums;

    if (is_replacing) {
        replacement_begin(s, lost);
    } else {
        others_lag(s, copy, lost);
    }
    if (!is_replacing || faults_coin(s)) {
        disk_lose(s, lost);
    }
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        world_crash_node(s, id);
    }
    has_quorums = has_intact_quorums(s, copy);
    if (has_quorums) {
        sim_note(s, copy, "its data directory is rolled back");
        judge_forget(&s->judge, n->replica);
    } else { /* An older copy would lose writes, which the checkers do not allow. */
        sim_note(s, copy, "its data directory is replaced with a current copy");
        mem_image_free(image);
        image = mem_store_image(n->disk);
    }
    mem_store_put_back(n->disk, image, false);
    mem_image_free(image);
    n->is_old = true;
    s->counts.older_copies++;
    s->counts.copies_beside_lost++;
    return has_quorums;
}

/* ---- the operator ---- */

static void copy_trust(struct sim *s, uint32_t id)
{
    sim_note(s, id, "the operator runs --trusted");
    world_crash_node(s, id);
    s->counts.copies_trusted++;
    if (rollback_detect_trust(store_of(&s->nodes[id])) != 0) {
        sim_fail(s, "node %u: --trusted fails", id);
    }
}

/* With intact quorums kvd advises no command, but the operator may still run it. */
static void copy_start(struct sim *s, uint32_t copy, bool has_quorums)
{
    bool trusts = faults_coin(s) || !has_quorums;

    if (!trusts || faults_coin(s)) {
        faults_heal(s);
        sim_run_for(s, faults_draw_between(s, 0, PATIENCE_MS));
    }
    if (trusts && !sim_failed(s) && faults_is_old(s, copy)) {
        copy_trust(s, copy);
        faults_heal(s);
        sim_run_for(s, faults_coin(s) ? REPORTS_MS : 0);
    }
}

static void disk_replace(struct sim *s, uint32_t id)
{
    s->nodes[id].is_gone = false;
    faults_heal(s);
    for (uint32_t ms = 0; !await(s, is_whole, REPLACE_MS) && !sim_failed(s);
         ms += REPLACE_MS) {
        /* A long snapshot is progress. */
        if (ms >= PEACE_LIMIT_MS &&
            s->now_us >= s->long_send_us + (uint64_t)PEACE_LIMIT_MS * 1000) {
            judge_fail(&s->judge, JUDGE_LIVENESS,
                       "the cluster is not whole after the replacement of node %u", id);
        }
        disks_replace(s, id);
    }
}

static void recovery_run(struct sim *s)
{
    uint32_t nodes = s->swarm.nodes, copy = faults_draw_between(s, 1, nodes);
    uint32_t lost = 1 + (copy + faults_draw_between(s, 0, nodes - 2)) % nodes;
    uint32_t intact = 1;
    uint64_t generation;
    bool has_quorums;

    while (intact == copy || intact == lost) {
        intact++;
    }
    generation = faults_generation(s, intact);
    has_quorums = failure_run(s, copy, lost);
    copy_start(s, copy, has_quorums);
    if (!await(s, groups_serve, PEACE_LIMIT_MS)) {
        judge_fail(&s->judge, JUDGE_LIVENESS,
                   "a group has no leader beside copy %u and lost node %u", copy, lost);
        return;
    }
    s->counts.copies_kept_waiting += has_quorums && faults_is_old(s, copy);
    disk_replace(s, lost);
    if (has_quorums && faults_generation(s, intact) != generation) {
        sim_fail(s, "a generation began, although every group had an intact quorum");
    }
}

void trust_run(struct sim *s)
{
    if (s->swarm.f.trust == 0) {
        return;
    }
    s->end_us = UINT64_MAX;
    faults_heal(s);
    if (await(s, can_begin, WHOLE_MS)) {
        recovery_run(s);
    }
    s->end_us = s->now_us;
}
