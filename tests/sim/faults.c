/* tests/sim/faults.c - when something goes wrong, and the clocks. */
#include "tests/sim/disks.h"
#include "tests/sim/groups.h"
#include "tests/sim/options.h"

uint64_t faults_draw(struct sim *s)
{
    return prng_next(s->dice);
}

uint32_t faults_draw_between(struct sim *s, uint32_t low, uint32_t high)
{
    return (uint32_t)prng_between(s->dice, low, high);
}

bool faults_coin(struct sim *s)
{
    return prng_below(s->dice, 2) == 0;
}

uint64_t faults_until_us(struct sim *s, uint32_t mean_ms)
{
    return s->now_us + 1000 * prng_below(s->dice, 2 * (uint64_t)mean_ms + 1);
}

/* ---- the calendar ---- */

static const struct {
    size_t every_at; /* Its mean distance: in struct sim_strengths. */
    void (*begin)(struct sim *s, uint32_t node);
} nemeses[] = {
#define NEMESIS_ROW(name, begin) {offsetof(struct sim_strengths, name), begin},
    SIM_NEMESIS_MAP(NEMESIS_ROW)
#undef NEMESIS_ROW
};

static void plan(struct sim *s, size_t nemesis)
{
    uint32_t every_ms;

    memcpy(&every_ms, (const char *)&s->swarm.f + nemeses[nemesis].every_at,
           sizeof every_ms);
    if (every_ms != 0) {
        s->dice = &s->chances[CHANCE_NEMESES + nemesis];
        heap_push(s, (struct sim_event){.at_us = faults_until_us(s, every_ms),
                                        .kind = EV_NEMESIS,
                                        .arg = nemesis});
        s->dice = &s->prng;
    }
}

/* Any node, or, once in three times, the one that leads some group. */
static uint32_t target(struct sim *s)
{
    uint32_t node = faults_draw_between(s, 1, s->swarm.nodes);
    uint32_t group = faults_draw_between(s, 0, s->last_group);
    uint32_t leader = 0;

    if (faults_draw_between(s, 1, 3) == 1) {
        leader = operator_leader(s, group);
        s->counts.at_leaders += leader != 0;
    }
    return leader != 0 ? leader : node;
}

/* A fault has a chance of its own, so that leaving it out shifts no other; its number
 * tells its kind and which of that kind it is. */
static void begin(struct sim *s, size_t nemesis)
{
    uint64_t number = 1 + s->begun[nemesis]++ * SIM_NEMESES + nemesis;
    struct prng own;

    prng_init(&own, prng_next(&s->chances[CHANCE_NEMESES + nemesis]));
    s->faults = KV_MAX(s->faults, number);
    if (!options_skips(s->options, number) && s->now_us >= s->groups.calm_until_us) {
        s->dice = &own;
        nemeses[nemesis].begin(s, target(s));
        s->dice = &s->prng;
    }
}

void faults_start(struct sim *s)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(nemeses); i++) {
        plan(s, i);
    }
    groups_start(s);
}

void faults_event(struct sim *s, struct sim_event *ev)
{
    if (ev->kind == EV_RESTART) {
        if (!world_is_up(s, ev->node) && !s->nodes[ev->node].is_gone &&
            s->nodes[ev->node].life == ev->life) {
            world_start_node(s, ev->node);
        }
        return;
    }
    if (s->healed) {
        return;
    }
    if (ev->arg == FAULTS_END_CUT) {
        faults_cut_end(s);
        return;
    }
    if (ev->arg == FAULTS_END_FULL) {
        faults_full_end(s, ev->node);
        return;
    }
    if (ev->arg == FAULTS_GROUPS) {
        groups_event(s);
        return;
    }
    begin(s, ev->arg);
    plan(s, ev->arg);
}

void faults_heal(struct sim *s)
{
    s->healed = true;
    faults_cut_end(s);
    faults_clog_end(s);
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        struct sim_node *n = &s->nodes[i];

        n->doom_in = 0;
        n->doom_job = 0;
        n->stall_job = 0;
        n->memory_in = 0;
        faults_disk_heal(s, i);
        if (!world_is_up(s, i) && !n->is_gone) {
            world_start_node(s, i);
        }
    }
}

/* ---- clocks ---- */

void faults_pause(struct sim *s, uint32_t node)
{
    if (world_is_up(s, node)) {
        uint64_t until_us = faults_until_us(s, s->swarm.f.pause_ms);

        /* What waits for its end keeps its order: no pause becomes shorter. */
        s->nodes[node].paused_until_us =
            KV_MAX(s->nodes[node].paused_until_us, until_us);
        s->counts.pauses++;
        sim_note(s, node, "paused");
    }
}

static void clock_set(struct sim *s, uint32_t node)
{
    int64_t by_ms = (int64_t)faults_draw_between(s, 0, s->swarm.f.step_ms);

    s->nodes[node].wall_off_ms = faults_coin(s) ? by_ms : -by_ms;
    s->counts.clock_steps++;
}

void faults_clocks_begin(struct sim *s)
{
    if (s->swarm.f.step_every_ms == 0 || faults_coin(s)) {
        return;
    }
    s->counts.clocks_wrong_at_first++;
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        clock_set(s, i);
    }
}

/* A group takes its time from a wall clock only at first. */
static bool all_groups_have_a_time(struct sim *s)
{
    for (uint32_t g = 0; g <= s->last_group; g++) {
        if (judge_commit_max(&s->judge, g) == 0) {
            return false;
        }
    }
    return true;
}

void faults_clock_step(struct sim *s, uint32_t node)
{
    bool is_repaired = faults_coin(s);
    bool all = faults_draw_between(s, 1, 4) == 1;

    s->counts.clocks_wrong_at_first += !is_repaired && !all_groups_have_a_time(s);
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (i != node && !all) {
            continue;
        }
        if (is_repaired) {
            s->nodes[i].wall_off_ms = 0;
            s->counts.clocks_mended++;
        } else {
            clock_set(s, i);
        }
    }
    if (faults_draw_between(s, 1, 4) == 1) {
        faults_crash_idle(s, node); /* Others lead now, or it does again. */
    }
}

/* ---- memory ---- */

void faults_memory(struct sim *s, uint32_t node)
{
    struct sim_node *n = &s->nodes[node];
    struct store *store = store_of(n);
    struct log_state log;

    if (n->node == NULL || n->is_lost) {
        return;
    }
    for (group_id i = 0; i <= s->last_group; i++) {
        /* Room for it: the store is ours. */
        (void)store->ops->log_load(store, i, &log);
    }
    n->memory_in = faults_draw_between(s, 1, 60);
    n->has_memory_fault = true;
    s->counts.memory_faults++;
    sim_note(s, node, "memory will run out");
}
