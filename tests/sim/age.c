/* tests/sim/age.c - the episodes of an aged seed, and the time that they may cost.
 *
 * Long times are cheap in two ways: clients and faults rest, and the longest times pass
 * while no node runs. */
#include "tests/sim/age.h"

#include <inttypes.h>

#include "server/feature/group_time.h"
#include "server/times.h"
#include "tests/sim/kinds.h"
#include "tests/sim/options.h"

enum {
    AGE_ONE_IN = 64, /* Of the seeds. */
    EPISODES = 3,
    ELECTION_MS = 300,
    STEP_MS = 100,
    SETTLE_MS = 2500, /* Clocks are read and saved once a second. */
    MINUTE_MS = 60 * 1000,
    HOUR_MS = 60 * MINUTE_MS,
    SLACK_MS = 1000,        /* What a group may lose in any episode, */
    RESTART_SLACK_MS = 600, /* and more for each outage: the error of a saved clock. */
};

struct episode {
    struct sim *s;
    const char *name;
    bool is_busy;      /* Clients run just before and after each long time. */
    uint32_t affected; /* Bits by node id. */
    uint64_t begin_us;
    struct episode_group {
        bool is_measured;
        uint64_t time_ms;    /* At the beginning. */
        uint64_t excused_ms; /* What it may lose. */
    } groups[SIM_GROUPS_MAX];
};

/* ---- the seed ---- */

/* Keeps the faults that end when an episode begins, or that lose nothing. */
static void faults_restrict(struct sim_strengths *f, bool reshards)
{
    struct sim_strengths mild = {0};

#define KEEP(name) mild.name = f->name;
    SIM_LIMIT_MAP(KEEP)
    KEEP(crash_every_ms)
    KEEP(crash_ms)
    KEEP(all_down_every_ms)
    KEEP(cut_every_ms)
    KEEP(cut_ms)
    KEEP(clog_every_ms)
    KEEP(clog_ms)
    KEEP(pause_every_ms)
    KEEP(pause_ms)
    KEEP(step_every_ms)
    KEEP(step_ms)
    KEEP(transfer_every_ms)
    KEEP(dup_ppm)
    KEEP(replay_ppm)
    KEEP(replay_ms)
    KEEP(rate_ppm)
    if (reshards) {
        KEEP(groups_every_ms)
        KEEP(groups_ms)
    }
#undef KEEP
    *f = mild;
}

/* Three of four aged seeds have a small value for each table that forgets. */
static void tables_shrink(struct sim_swarm *w, struct prng *own)
{
    struct sim_strengths *f = &w->f;

    if (prng_below(own, 4) == 0) {
        return;
    }
    f->limit_retention = (uint32_t)prng_between(own, 200, 6000);
    f->limit_results = (uint32_t)prng_between(own, 1, 6);
    f->limit_marks = (uint32_t)prng_between(own, 1, 3);
    f->limit_history = (uint32_t)prng_between(own, 200, 4000);
    f->limit_history_disk = (uint32_t)prng_between(own, 2000, 60000);
    f->limit_portion = (uint32_t)prng_between(own, 1, 3);
    w->log_window = (uint32_t)prng_between(own, 4, 64);
}

void age_swarm(struct sim *s, const struct sim_swarm *fixed)
{
    static const uint32_t sizes[] = {1, 3, 3, 3, 3, 3, 5, 6};
    const struct sim_options *o = s->options;
    struct sim_swarm *w = &s->swarm;
    struct prng own;
    bool is_drawn;

    prng_init(&own, s->seed ^ 0x61676564);
    is_drawn = prng_below(&own, AGE_ONE_IN) == 0 && !options_are_restricted(o) &&
               !o->strains && fixed->nodes == 0;
    if ((!is_drawn && !o->aged) || w->is_steady || w->is_partition) {
        return;
    }
    w->is_aged = true;
    if (fixed->nodes == 0) {
        w->nodes = sizes[prng_below(&own, KV_ARRAY_COUNT(sizes))];
    }
    if (fixed->replicas == 0) {
        w->replicas = prng_below(&own, 2) == 0 ? 3 : 5;
    }
    while (w->replicas > w->nodes) {
        w->replicas -= 2;
    }
    if (fixed->groups == 0) {
        w->groups = KV_MIN(w->groups, 3u);
    }
    faults_restrict(&w->f, o->reshards);
    w->f.limit_election = ELECTION_MS;
    w->f.limit_scrub = 100; /* Else scrubbing takes most of a quiet time's CPU. */
    tables_shrink(w, &own);
}

bool age_defers(struct sim *s, struct sim_event *io_ev)
{
    const struct sim_age *a = &s->age;
    bool is_fault = io_ev->kind == EV_NEMESIS && a->is_in_episode;
    bool is_request =
        io_ev->kind == EV_CLIENT_WAKE && a->is_quiet && !s->clients[io_ev->node].busy;

    if (!is_fault && !is_request) {
        return false;
    }
    io_ev->at_us = a->until_us + prng_between(&s->prng, 1, (uint64_t)STEP_MS * 1000);
    return true;
}

bool age_strands(const struct sim *s, const struct sim_client *c)
{
    const struct sim_node *n = &s->nodes[c->node];
    uint64_t gap_us = (uint64_t)PAUSE_GAP_MS * 1100; /* By a slow clock. */

    return c->op.call_us >= n->paused_since_us &&
           c->op.call_us + gap_us < n->paused_until_us;
}

/* ---- time passes ---- */

static void pass(struct sim *s, uint32_t ms, bool is_quiet)
{
    s->age.is_quiet = is_quiet;
    s->age.until_us = s->now_us + (uint64_t)ms * 1000;
    sim_run_for(s, ms);
}

/* Requests are in flight at both ends of a busy episode's long time. */
static void pass_long(struct episode *e, uint32_t ms)
{
    pass(e->s, 1000, !e->is_busy);
    pass(e->s, ms - 2000, true);
    pass(e->s, 1000, !e->is_busy);
}

/* Exceeds the retention times of a minute, and sometimes those of five and ten. */
static uint32_t minutes_draw(struct sim *s)
{
    uint32_t least_ms = faults_draw_between(s, 1, 16) == 1 ? 10 * MINUTE_MS : MINUTE_MS;

    return least_ms + faults_draw_between(s, 3000, 20000);
}

/* The same, or the hour of a stamp's lead, or the day of an idempotency key. */
static uint32_t hours_draw(struct sim *s)
{
    static const uint32_t least_ms[] = {MINUTE_MS, HOUR_MS, 24 * HOUR_MS};
    uint32_t row = faults_draw_between(s, 0, KV_ARRAY_COUNT(least_ms) - 1);

    return least_ms[row] + faults_draw_between(s, 3000, 10 * MINUTE_MS);
}

static const struct group *leader_of(const struct sim *s, uint32_t group)
{
    uint32_t node = operator_leader(s, group);

    return node == 0 ? NULL : node_group(s->nodes[node].node, group);
}

static bool is_serving(const struct sim *s)
{
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        const struct node *n = s->nodes[id].node;

        if (n == NULL || !n->map_known || s->now_us < s->nodes[id].paused_until_us) {
            return false;
        }
        for (group_id group = 0; group < n->groups_end; group++) {
            const struct group *g = node_group(n, group);

            if (g != NULL && group_leader_node(g) == 0) {
                return false;
            }
        }
    }
    return true;
}

/* Invariant 46 fails the seed if a group stays without a leader. */
static void settle(struct episode *e)
{
    for (uint32_t ms = 0; ms < PEACE_LIMIT_MS && !is_serving(e->s); ms += STEP_MS) {
        pass(e->s, STEP_MS, !e->is_busy);
    }
    pass(e->s, SETTLE_MS, !e->is_busy);
}

static bool are_clocks_saved(const struct sim *s)
{
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        if (world_is_up(s, id) && !times_are_saved(s->nodes[id].node)) {
            return false;
        }
    }
    return true;
}

/* ---- nodes and machines ---- */

static uint32_t all_nodes(const struct sim *s)
{
    return (2u << s->swarm.nodes) - 2;
}

/* Returns the bit of a node. */
static uint32_t node_draw(struct sim *s)
{
    return 1u << faults_draw_between(s, 1, s->swarm.nodes);
}

static void nodes_start(struct sim *s, uint32_t nodes)
{
    for (uint32_t id = 1; id <= s->swarm.nodes && !sim_failed(s); id++) {
        if ((nodes >> id & 1) != 0 && !world_is_up(s, id)) {
            world_start_node(s, id);
        }
    }
}

static void nodes_stop(struct episode *e, uint32_t nodes, bool is_reboot)
{
    struct sim *s = e->s;

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        uint64_t boots = s->nodes[id].boots;

        if ((nodes >> id & 1) != 0) {
            world_crash_node(s, id);
            s->nodes[id].boots = boots + is_reboot;
        }
    }
    for (uint32_t group = 0; group <= s->last_group; group++) {
        e->groups[group].excused_ms += RESTART_SLACK_MS;
    }
    e->affected |= nodes;
}

/* A group whose replicas are all on these machines may lose their outage, and the
 * minute since its last entry. */
static void reboot_excuse(struct episode *e, uint32_t machines, uint32_t outage_ms)
{
    const struct sim *s = e->s;

    for (uint32_t group = 0; group <= s->last_group; group++) {
        bool has_survivor = false;

        for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
            const struct node *n = s->nodes[id].node;

            has_survivor |=
                (machines >> id & 1) == 0 && n != NULL && node_group(n, group) != NULL;
        }
        e->groups[group].excused_ms += has_survivor ? 0 : outage_ms + MINUTE_MS;
    }
}

static void nodes_isolate(struct sim *s, uint32_t nodes)
{
    for (uint32_t a = 1; a <= s->swarm.nodes; a++) {
        for (uint32_t b = 1; b <= s->swarm.nodes; b++) {
            s->cut[a][b] = (nodes >> a & 1) != (nodes >> b & 1);
        }
    }
}

/* ---- the episodes ---- */

static void pause_run(struct episode *e)
{
    struct sim *s = e->s;
    uint32_t nodes = faults_coin(s) ? node_draw(s) : all_nodes(s);
    uint32_t ms = nodes == all_nodes(s) ? hours_draw(s) : minutes_draw(s);

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        if ((nodes >> id & 1) != 0) {
            s->nodes[id].paused_since_us = s->now_us;
            s->nodes[id].paused_until_us = s->now_us + (uint64_t)ms * 1000;
        }
    }
    e->affected = nodes;
    e->is_busy = true; /* Requests wait in the sockets. */
    s->counts.age_pauses++;
    pass_long(e, ms);
}

static void isolation_run(struct episode *e)
{
    struct sim *s = e->s;

    e->affected = node_draw(s);
    s->counts.age_isolations++;
    nodes_isolate(s, e->affected);
    pass_long(e, minutes_draw(s));
    faults_cut_end(s);
}

/* One, two or all processes stop, or their machines reboot. */
static void outage_run(struct episode *e)
{
    struct sim *s = e->s;
    uint32_t nodes = node_draw(s);
    bool is_reboot = faults_coin(s);
    uint32_t ms = faults_draw_between(s, 3000, MINUTE_MS);

    if (faults_draw_between(s, 1, 3) == 1) {
        nodes = all_nodes(s);
        ms = hours_draw(s);
    } else if (faults_coin(s)) {
        nodes |= node_draw(s);
    }
    if (is_reboot) {
        reboot_excuse(e, nodes, ms);
    }
    s->counts.age_outages++;
    nodes_stop(e, nodes, is_reboot);
    pass_long(e, ms);
    nodes_start(s, nodes);
}

static void rolling_run(struct episode *e)
{
    struct sim *s = e->s;

    s->counts.age_rolling++;
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        uint32_t ms = faults_draw_between(s, 2000, 15000);

        reboot_excuse(e, 1u << id, ms);
        nodes_stop(e, 1u << id, true);
        pass_long(e, ms);
        nodes_start(s, 1u << id);
        settle(e);
    }
}

/* Returns true if some replica has installed a snapshot since the count was `before`,
 * or is still receiving one. */
static bool has_needed_snapshot(const struct sim *s, uint64_t before)
{
    for (uint32_t group = 1; group <= s->last_group; group++) {
        const struct group *leader = leader_of(s, group);
        struct raft_status status;

        if (leader == NULL) {
            continue;
        }
        group_raft_status(leader, &status);
        for (uint32_t i = 0; i < status.peers_count; i++) {
            if (status.peers[i].in_snapshot) {
                return true;
            }
        }
    }
    return s->counts.snapshots != before;
}

/* All machines but one reboot, and may elect leaders before that one answers. */
static void survivor_run(struct episode *e)
{
    struct sim *s = e->s;
    uint32_t survivor = node_draw(s);
    uint32_t others = all_nodes(s) & ~survivor;
    bool is_stopped = faults_coin(s);
    uint32_t ms = is_stopped ? hours_draw(s) : faults_draw_between(s, 5000, MINUTE_MS);
    uint64_t snapshots = s->counts.snapshots;

    e->affected = survivor;
    s->counts.age_survivors++;
    reboot_excuse(e, others, ms);
    nodes_stop(e, others, true);
    if (is_stopped) {
        nodes_stop(e, survivor, false);
    }
    pass_long(e, ms);
    nodes_isolate(s, is_stopped ? 0 : survivor);
    nodes_start(s, others);
    pass(s, faults_draw_between(s, 0, GROUP_TIME_WAIT_MS / 3), !e->is_busy);
    faults_cut_end(s);
    nodes_start(s, survivor);
    settle(e);
    /* A snapshot may contain TTLs that began without the survivor. */
    if (has_needed_snapshot(s, snapshots)) {
        reboot_excuse(e, all_nodes(s), ms);
    }
}

/* The same, but the survivor's process starts after the others have begun to serve. */
static void late_survivor_run(struct episode *e)
{
    struct sim *s = e->s;
    uint32_t survivor = node_draw(s);
    uint32_t others = all_nodes(s) & ~survivor;
    uint32_t ms = hours_draw(s);
    uint64_t snapshots = s->counts.snapshots;

    s->counts.age_late_survivors++;
    reboot_excuse(e, others, ms);
    nodes_stop(e, others, true);
    nodes_stop(e, survivor, false);
    pass_long(e, ms);
    nodes_start(s, others);
    pass(s, faults_draw_between(s, 1000, 10000), !e->is_busy);
    nodes_start(s, survivor);
    settle(e);
    /* A key whose TTL began meanwhile would expire early if the group caught up. */
    if (e->is_busy || s->shards != NULL || has_needed_snapshot(s, snapshots)) {
        reboot_excuse(e, all_nodes(s), ms);
    }
}

/* ---- invariant 21 ---- */

static void times_note(struct episode *e)
{
    e->begin_us = e->s->now_us;
    memset(e->s->age.had_no_ttls, 0, sizeof e->s->age.had_no_ttls);
    for (uint32_t group = 1; group <= e->s->last_group; group++) {
        const struct group *g = leader_of(e->s, group);

        if (g != NULL && g->apply.has_ttls) {
            e->groups[group] = (struct episode_group){.is_measured = true,
                                                      .time_ms = group_time_ms(g)};
        }
    }
}

void age_turn(struct sim *s, uint32_t node)
{
    const struct node *n = s->nodes[node].node;

    for (group_id id = 1; s->age.is_in_episode && id < n->groups_end; id++) {
        const struct group *g = node_group(n, id);

        s->age.had_no_ttls[id] |= g != NULL && group_leads(g) &&
                                  group_has_applied_term(g) && !g->apply.has_ttls;
    }
}

/* The clients of the kind `ends` check that no group gains time. */
static void times_judge(struct episode *e)
{
    struct sim *s = e->s;
    uint64_t passed_ms = (s->now_us - e->begin_us) / 1000;
    uint64_t slack_ms = SLACK_MS + passed_ms * s->swarm.f.rate_ppm / 1000000;

    for (uint32_t group = 1; group <= s->last_group && !sim_failed(s); group++) {
        const struct episode_group *before = &e->groups[group];
        const struct group *g = leader_of(s, group);
        uint64_t due_ms = before->time_ms + passed_ms;

        if (!before->is_measured || g == NULL || s->age.had_no_ttls[group]) {
            continue;
        }
        s->counts.age_times_judged++;
        if (group_time_ms(g) + slack_ms + before->excused_ms < due_ms) {
            judge_fail(&s->judge, JUDGE_TIME,
                       "group %u: after %s of %" PRIu64 " ms, leader %u expires keys "
                       "%" PRIu64 " ms late",
                       group, e->name, passed_ms, operator_leader(s, group),
                       due_ms - group_time_ms(g));
        }
    }
}

/* A replica's clock matters only once it leads. */
static void affected_lead(struct episode *e)
{
    struct sim *s = e->s;

    for (uint32_t group = 1; group <= s->last_group && !sim_failed(s); group++) {
        uint32_t id = faults_draw_between(s, 1, s->swarm.nodes);

        while ((e->affected >> id & 1) == 0) {
            id = id % s->swarm.nodes + 1;
        }
        (void)operator_transfer_to(s, group, s->nodes[id].replica);
    }
    settle(e);
}

static void episode_run(struct sim *s)
{
    static const struct {
        const char *name;
        void (*run)(struct episode *e);
    } kinds[] = {
        {"a long pause", pause_run},
        {"a long pause", pause_run},
        {"a long partition", isolation_run},
        {"an outage", outage_run},
        {"an outage", outage_run},
        {"a rolling reboot", rolling_run},
        {"a reboot with one survivor", survivor_run},
        {"a reboot with a late survivor", late_survivor_run},
    };
    uint32_t row = faults_draw_between(s, 0, KV_ARRAY_COUNT(kinds) - 1);
    struct episode e = {.s = s, .name = kinds[row].name, .is_busy = faults_coin(s)};

    faults_cut_end(s);
    faults_clog_end(s);
    nodes_start(s, all_nodes(s));
    settle(&e);
    /* The newest entry of a quiet group is up to a minute old. */
    if (!e.is_busy) {
        pass(s, faults_draw_between(s, 10000, MINUTE_MS + 10000), true);
    }
    /* Leader balancing may just have caused an election. */
    for (uint32_t ms = 0; ms < SETTLE_MS && !are_clocks_saved(s); ms += 10) {
        pass(s, 10, !e.is_busy);
    }
    if (sim_failed(s)) {
        return;
    }
    sim_note(s, 0, e.name);
    times_note(&e);
    kinds[row].run(&e);
    settle(&e);
    affected_lead(&e);
    times_judge(&e);
}

void age_run(struct sim *s)
{
    uint32_t faults_ms = s->options->time_ms / (EPISODES + 1);

    sim_run_for(s, faults_ms);
    for (uint32_t i = 0; i < EPISODES && !sim_failed(s); i++) {
        uint64_t begin_us = s->now_us;

        s->age.is_in_episode = true;
        episode_run(s);
        s->age.is_in_episode = s->age.is_quiet = false;
        s->age.episodes_us += s->now_us - begin_us;
        sim_run_for(s, faults_ms);
    }
}
