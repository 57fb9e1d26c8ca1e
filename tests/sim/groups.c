/* tests/sim/groups.c - starts and cancels resharding jobs, and aims faults at moves. */
#include "tests/sim/groups.h"

#include <stdio.h>

#include "rpc/feature_level.h"
#include "server/request/subrequest.h"
#include "tests/sim/disks.h"
#include "tests/sim/kinds.h"
#include "tests/sim/options.h"
#include "tests/sim/shards.h"

enum {
    GROUPS_ONE_IN = 4,   /* Of the seeds. */
    GROUPS_LIVE_MAX = 9, /* No group is added above this many. */
    GROUPS_KEYS_MIN = 8,
    GROUPS_ASK_MS = 3000,
    GROUPS_RETRY_MS = 300, /* While no job has been accepted. */
    GROUPS_CALM_MS = 5000,
    GROUPS_DOOM_CALLS = 30, /* Environment calls; about those of the next step. */
    GROUPS_OUTAGE_MS = 800, /* Mean of a pause or a clogged link. */
    GROUPS_BURSTS_MAX = 150,
    GROUPS_HOURS_MS = 5 * 3600 * 1000,
};

static uint32_t draw(struct sim *s, uint32_t low, uint32_t high)
{
    return (uint32_t)prng_between(&s->groups.prng, low, high);
}

static bool one_in(struct sim *s, uint32_t of)
{
    return draw(s, 1, of) == 1;
}

/* ---- the seed ---- */

static void strengths_draw(struct sim *s)
{
    s->swarm.f.groups_every_ms = draw(s, 300, 2500);
    s->swarm.f.groups_ms = one_in(s, 4) ? 0 : draw(s, 100, 3000);
}

void groups_swarm(struct sim *s)
{
    struct sim_swarm *w = &s->swarm;

    prng_init(&s->groups.prng, s->seed ^ 0x67726f757073);
    if ((!one_in(s, GROUPS_ONE_IN) && !s->options->reshards) ||
        options_is_without(s->options, "groups")) {
        return;
    }
    strengths_draw(s);
    /* With few groups, each handoff takes a large share of the clients' keys. */
    w->groups = one_in(s, 4) ? w->groups : draw(s, 1, 3);
    w->keys = KV_MAX(w->keys, (uint32_t)GROUPS_KEYS_MIN);
    if (!one_in(s, 3)) {
        w->kinds |= (1u << KINDS_redis) - 1;
        w->clients = KV_MAX(w->clients, 8u);
    }
    w->kinds |= one_in(s, 5) ? 1u << KINDS_redis : 0;
    w->kinds |= one_in(s, 8) ? 1u << KINDS_cross : 0;
    if (w->f.limit_retention == 0 && one_in(s, 3)) {
        w->f.limit_retention = draw(s, 200, 4000);
    }
}

/* A seed that is made for one workload replaces all faults; this one may be forced. */
void groups_swarm_end(struct sim *s)
{
    if (s->options->reshards && s->swarm.f.groups_every_ms == 0) {
        strengths_draw(s);
        s->swarm.f.single_ms = 0;
    }
}

/* A new group takes its time from the wall clock of its first leader. */
static void clocks_skew(struct sim *s)
{
    for (uint32_t i = 1; s->groups.skew_ms != 0 && i <= s->swarm.nodes; i++) {
        s->nodes[i].wall_off_ms =
            (int64_t)draw(s, 0, 2 * s->groups.skew_ms) - s->groups.skew_ms;
        s->counts.clocks_wrong_at_first++;
    }
}

void groups_open(struct sim *s)
{
    s->last_group = s->swarm.groups;
    if (s->swarm.f.groups_every_ms == 0) {
        return;
    }
    shards_open(s);
    s->counts.groups_seeds++;
    s->groups.skew_ms = one_in(s, 3) ? 0 : one_in(s, 2) ? 10000 : GROUPS_HOURS_MS;
    s->groups.ambush_at = draw(s, MOVE_BEGIN, MOVE_ACQUIRE);
    s->groups.calm_until_us = one_in(s, 3) ? 0 : s->now_us + 1000 * GROUPS_CALM_MS;
    s->groups.bursts = one_in(s, 4) ? 0 : GROUPS_BURSTS_MAX;
    if (one_in(s, 3)) {
        clocks_skew(s);
    }
}

/* ---- the operator ---- */

static void plan(struct sim *s, uint32_t after_ms)
{
    s->groups.due_us = s->now_us + 1000 * (uint64_t)after_ms;
    heap_push(s, (struct sim_event){.at_us = s->groups.due_us,
                                    .kind = EV_NEMESIS,
                                    .arg = FAULTS_GROUPS});
}

void groups_start(struct sim *s)
{
    if (s->shards != NULL) {
        plan(s, draw(s, 500, 4000));
    }
}

static void on_answer(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct sim *s = owner;

    (void)n;
    s->counts.groups_accepted += reply->error == 0;
    s->counts.groups_refused += reply->error != 0;
}

static void ask(struct sim *s, uint32_t leader, enum rpc_method method)
{
    struct node *n = s->nodes[leader].node;
    struct rpc_request q;
    char line[sizeof s->groups.ids + 32];

    rpc_request_init(&q, method, 0);
    if (method == RPC_CLUSTER_SET_GROUPS) {
        q.value = kv_bytes_str(s->groups.ids);
        q.count = s->groups.last;
    }
    snprintf(line, sizeof line, "%s %s", rpc_method_name(method),
             method == RPC_CLUSTER_SET_GROUPS ? s->groups.ids : "");
    sim_note(s, 0, line);
    s->cover.method[method]++;
    s->faults = KV_MAX(s->faults, (uint64_t)1);
    node_tick(n);
    subrequest_group(n, NODE_META_GROUP, &q, n->now_ms + GROUPS_ASK_MS, on_answer, s);
    node_group_touch(n, NODE_META_GROUP);
    world_turn_end(s, leader);
}

/* Draws a set of groups: more, fewer, or some replaced by others. */
static void ids_draw(struct sim *s, const struct map *m)
{
    uint32_t last = map_last_group(m), live = 0, dice = draw(s, 0, 9), adds = 0,
             drops = 0;
    size_t len = 0;

    for (uint32_t id = 1; id <= last; id++) {
        live += map_group_find(m, (uint16_t)id) != NULL;
    }
    if ((dice < 7 || live == 1) && live < GROUPS_LIVE_MAX &&
        last + 3 < SIM_GROUPS_MAX) {
        adds = one_in(s, 3) ? draw(s, 2, 3) : 1;
    }
    if (dice >= 6 || adds == 0) {
        drops = KV_MIN(one_in(s, 3) ? draw(s, 2, 3) : 1, live - (adds == 0));
    }
    for (uint32_t id = 1; id <= last + adds; id++) {
        bool is_live = id <= last && map_group_find(m, (uint16_t)id) != NULL;
        bool is_dropped = is_live && draw(s, 1, live--) <= drops;

        drops -= is_dropped;
        if (id > last || (is_live && !is_dropped)) {
            len += (size_t)snprintf(s->groups.ids + len, sizeof s->groups.ids - len,
                                    len == 0 ? "%u" : ",%u", id);
        }
    }
    s->groups.last = last;
}

static void calm(struct sim *s)
{
    s->groups.calm_until_us = s->now_us + 1000 * (uint64_t)draw(s, 500, GROUPS_CALM_MS);
    faults_cut_end(s);
    sim_note(s, 0, "other faults rest");
}

static void act(struct sim *s)
{
    uint32_t leader = operator_leader(s, NODE_META_GROUP);
    const struct map *m = &s->shards->map;

    if (s->now_us >= s->groups.calm_until_us && one_in(s, shards_have_job(s) ? 3 : 5)) {
        calm(s);
    }
    if (leader == 0 || m->level < LEVEL_MIN) {
        return;
    }
    if (!shards_have_job(s)) {
        ids_draw(s, m);
        clocks_skew(s);
        ask(s, leader, RPC_CLUSTER_SET_GROUPS);
    } else if (one_in(s, 8)) {
        ask(s, leader, RPC_CLUSTER_SET_GROUPS); /* A late retry. */
    } else if (s->groups.is_canceling ||
               one_in(s, m->move.id == 0 && m->layout != 0 ? 5 : 20)) {
        /* While groups wait for their retirement, this moves all slots back. */
        s->counts.groups_cancels++;
        ask(s, leader, RPC_CLUSTER_CANCEL_GROUPS);
    }
    s->groups.is_canceling = false;
}

void groups_event(struct sim *s)
{
    if (s->now_us != s->groups.due_us) {
        return; /* An earlier event took its place. */
    }
    s->dice = &s->groups.prng;
    plan(s, s->shards->map.last_group == 0
                ? GROUPS_RETRY_MS
                : draw(s, 1, 2 * s->swarm.f.groups_every_ms));
    act(s);
    s->dice = &s->prng;
}

/* ---- faults around the steps of a move ---- */

/* Half of the clients send a request within about the time of one step. */
static void burst(struct sim *s)
{
    uint32_t step_us =
        2 * (s->swarm.delay_us_min + s->swarm.delay_us_mean + s->swarm.disk_us_mean);

    if (s->groups.bursts == 0 || s->healed || s->now_us < s->groups.burst_us) {
        return;
    }
    s->groups.bursts--;
    s->groups.burst_us = s->now_us + step_us;
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        if (one_in(s, 2)) {
            client_prompt(s, i, s->now_us + draw(s, 1, step_us));
        }
    }
}

void groups_ambush(struct sim *s, uint32_t at)
{
    const struct map_move *move = &s->shards->map.move;
    uint32_t groups[] = {move->from, move->from, move->to, NODE_META_GROUP};
    uint32_t leader, dice;
    uint64_t until_us;

    if (at <= MOVE_ACQUIRE) {
        burst(s);
    }
    if (s->swarm.f.groups_ms == 0 || s->healed || s->now_us < s->groups.ambush_us) {
        return;
    }
    /* Only a canceled move has an ABORT, so no other step waits for one. */
    if (at != MOVE_ABORT && (at != s->groups.ambush_at || one_in(s, 3))) {
        return;
    }
    do {
        s->groups.ambush_at = draw(s, MOVE_BEGIN, GROUPS_AT_MAP);
    } while (s->groups.ambush_at == MOVE_ABORT);
    s->groups.ambush_us = s->now_us + 1000 * (uint64_t)draw(s, 0, s->swarm.f.groups_ms);
    until_us = s->now_us + 1000 * (uint64_t)draw(s, 1, 2 * GROUPS_OUTAGE_MS);
    leader = operator_leader(s, groups[draw(s, 0, KV_ARRAY_COUNT(groups) - 1)]);
    dice = draw(s, 0, 11);
    s->counts.groups_ambushes++;
    if (dice < 4 && leader != 0) {
        s->nodes[leader].doom_in = draw(s, 1, GROUPS_DOOM_CALLS);
    } else if (dice < 5 && leader != 0) {
        s->nodes[leader].paused_until_us = until_us;
        sim_note(s, leader, "paused during a move");
    } else if (dice < 7 && leader != 0) {
        faults_clog_node(s, leader, one_in(s, 2), until_us);
    } else if (dice < 11) { /* This node serves its clients from before the handoff. */
        faults_clog_node(s, draw(s, 1, s->swarm.nodes), true, until_us);
    } else if (!s->groups.is_canceling) {
        s->groups.is_canceling = true;
        plan(s, draw(s, 0, 20));
    }
}
