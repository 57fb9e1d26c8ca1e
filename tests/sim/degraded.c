/* tests/sim/degraded.c - the scenarios of a degraded seed. */
#include "tests/sim/degraded.h"

#include <inttypes.h>

#include "common/base/arena.h"
#include "server/cluster/placement.h"
#include "server/group/group.h"
#include "server/group/group_snapshot.h"
#include "server/peer/peers.h"
#include "tests/sim/disks.h"
#include "tests/sim/options.h"
#include "tests/sim/tcp.h"
#include "tests/sim/tunnel.h"

enum {
    DEGRADED_ONE_IN = 64, /* Of the seeds. */
    START_MS = 30000,     /* Until a new cluster has balanced its leaders. */
    WARM_MS = 2000,       /* Of traffic before a fault. */
    DETECT_MS = 10000,    /* From a fault until the requests are judged, */
    JUDGED_MS = 25000,    /* for this long. */
    RETURN_MS = 90000,    /* From a repair until all roles are back. */
    BACKLOG_MS = 400000,  /* The same from the end of the load on a narrow link. */
    DIRECT_MS = 500000,   /* After many changes of path, a tunnel stays 8 minutes. */
    RELAPSES = 2,
    HARMLESS_MS = 25000,
    QUORUM_MS = 30000,              /* For puts that need a degraded node. */
    WRITE_BYTES_PER_S = 250000,     /* 2 Mbit/s. */
    IDLE_BYTES_PER_S = 32000,       /* For heartbeats and the tests of a direct path. */
    MISSED_BYTES = 5 * 1024 * 1024, /* By a node that catches up. */
    LOAD_KEYS = 60,
    TEST_PERCENT_MAX = 50, /* Of the bytes on equal links. */
    LOG_WINDOWS_MAX = 10,  /* Eight for a slow replica, and two until a checkpoint. */
    LOG_SNAPSHOTS_MAX = 3, /* Two for a replica that catches up, and one to spare. */
    FAR_TRIP_US = 800000,
};

enum fault {
    FAULT_LOSS,
    FAULT_NARROW,
    FAULT_DELAY,
    FAULT_SIZE,
};

static uint32_t all_nodes(const struct sim *s)
{
    return (2u << s->swarm.nodes) - 2;
}

/* Returns a node other than `node`. */
static uint32_t other_draw(struct sim *s, uint32_t node)
{
    return 1 + (node + faults_draw_between(s, 0, s->swarm.nodes - 2)) % s->swarm.nodes;
}

static void note(struct sim *s, const char *what, const struct sim_bottleneck *b)
{
    char line[128];

    snprintf(line, sizeof line, "%s %u-%u: %u B/s, loss %u%%, size %u, delay %u ms",
             what, s->degraded->node, s->degraded->peer, b->bytes_per_s,
             b->loss_ppm / 10000, b->packet_bytes_max, b->delay_us / 1000);
    sim_note(s, 0, line);
}

/* ---- roles ---- */

/* Returns true if some node finds a link or a node impaired. */
static bool any_is_impaired(const struct sim *s)
{
    for (uint32_t a = 1; a <= s->swarm.nodes; a++) {
        const struct node *n = s->nodes[a].node;

        for (uint32_t b = 1; n != NULL && b <= s->swarm.nodes; b++) {
            if ((a != b && peers_link_is_impaired(n, b)) ||
                peers_node_is_impaired(n, b)) {
                return true;
            }
        }
    }
    return false;
}

static bool none_is_impaired(const struct sim *s)
{
    return !any_is_impaired(s);
}

/* Returns true if no link is impaired, and each group has the leader that it should. */
static bool roles_are_back(const struct sim *s)
{
    return operator_leaders_are_placed(s) && none_is_impaired(s);
}

static bool links_are_direct(const struct sim *s)
{
    return tunnel_carrier(s) == 0;
}

/* Runs the traffic until `holds`, and returns how many milliseconds that took. */
static uint32_t await(struct sim *s, bool (*holds)(const struct sim *s),
                      uint32_t limit_ms, const char *otherwise)
{
    uint32_t ms = 0;

    for (; !sim_failed(s) && !holds(s); ms += DEGRADED_STEP_MS) {
        if (ms >= limit_ms) {
            judge_fail(&s->judge, JUDGE_DEGRADED, "%s: %s after %u ms",
                       s->degraded->scenario, otherwise, ms);
        }
        degraded_traffic_run(s, DEGRADED_STEP_MS);
    }
    return ms;
}

static void roles_await(struct sim *s)
{
    await(s, roles_are_back, RETURN_MS, "a repaired node or link has not its role");
    await(s, links_are_direct, DIRECT_MS, "a repaired link is indirect");
}

static void repair(struct sim *s)
{
    memset(s->bottlenecks, 0, sizeof s->bottlenecks);
    sim_note(s, 0, "links repaired");
}

/* ---- faults: invariant 52 ---- */

static struct sim_bottleneck bottleneck_draw(struct sim *s, enum fault fault)
{
    /* A link carries the writes of the groups that its sender leads. */
    uint32_t shares = s->degraded->peer == 0 ? 1 : s->swarm.nodes;
    struct sim_bottleneck b = {0};

    switch (fault) {
    case FAULT_LOSS:
        b.loss_ppm = 10000 * faults_draw_between(s, 5, 50);
        break;
    case FAULT_NARROW:
        b.bytes_per_s =
            WRITE_BYTES_PER_S / 100 * faults_draw_between(s, 25, 90) / shares;
        break;
    case FAULT_DELAY:
        b.delay_us = FAR_TRIP_US / 2;
        break;
    case FAULT_SIZE:
        b.packet_bytes_max = faults_draw_between(s, 1200, TCP_PACKET_BYTES - 48);
        break;
    }
    return b;
}

/* Large packets are lost in one direction. So are other packets in a third of the
 * seeds. */
static void fault_begin(struct sim *s, struct sim_bottleneck b)
{
    struct degraded *d = s->degraded;
    bool is_one_way = b.packet_bytes_max != 0 ||
                      (b.loss_ppm != 0 && faults_draw_between(s, 1, 3) == 1);
    bool is_outward = faults_coin(s);

    if (!is_one_way || is_outward) {
        s->bottlenecks[d->node][d->peer] = b;
        note(s, "outward", &b);
    }
    if (!is_one_way || !is_outward) {
        s->bottlenecks[d->peer][d->node] = b;
        note(s, "inward", &b);
    }
    d->fault_us = s->now_us;
    s->counts.degraded_faults++;
}

/* The clients of a degraded node are not judged, but may continue to send. */
static void node_degrade(struct sim *s)
{
    struct degraded *d = s->degraded;

    d->healthy &= ~(1u << d->node);
    d->askers = faults_coin(s) ? d->askers : d->healthy;
}

/* Returns true if a replica catches up after a snapshot, and the applied entries are
 * within the bound for that. */
static bool log_fits_catch_up(struct node *n, group_id group,
                              const struct raft_status *status)
{
    uint64_t snapshot_bytes = group_snapshot_bytes(node_group(n, group));
    uint64_t bytes = 0;
    bool is_catching_up = false;

    for (uint32_t i = 0; i < status->peers_count; i++) {
        is_catching_up = is_catching_up || status->peers[i].catch_up_lag != 0;
    }
    for (raft_index i = status->base.pos.index + 1; i <= status->applied; i++) {
        uint32_t size;

        n->store->ops->log_sizes(n->store, group, i, 1, &size);
        bytes += size;
    }
    return is_catching_up && bytes <= LOG_WINDOWS_MAX * n->config.log_bytes_max +
                                          LOG_SNAPSHOTS_MAX * snapshot_bytes;
}

/* A replica that never catches up must not make the others keep their logs. */
static void logs_check(struct sim *s)
{
    for (uint32_t group = 1; group <= s->last_group; group++) {
        uint32_t leader = operator_leader(s, group);
        struct raft_status status;
        uint64_t entries;

        if (leader == 0) {
            continue;
        }
        group_raft_status(node_group(s->nodes[leader].node, group), &status);
        entries = status.applied - status.base.pos.index;
        if (entries > (uint64_t)LOG_WINDOWS_MAX * s->swarm.log_window &&
            !log_fits_catch_up(s->nodes[leader].node, group, &status)) {
            judge_fail(&s->judge, JUDGE_BOUNDS,
                       "%s: the leader of group %u keeps %" PRIu64 " applied entries",
                       s->degraded->scenario, group, entries);
        }
    }
}

static void service_check(struct sim *s)
{
    struct degraded *d = s->degraded;

    d->judged_us = s->now_us + (uint64_t)DETECT_MS * 1000;
    degraded_traffic_run(s, DETECT_MS + JUDGED_MS);
    degraded_traffic_check(s);
    logs_check(s);
}

static void narrowest_widen(struct sim *s)
{
    for (uint32_t from = 0; from <= s->swarm.nodes; from++) {
        for (uint32_t to = 0; to <= s->swarm.nodes; to++) {
            struct sim_bottleneck *b = &s->bottlenecks[from][to];

            if (b->bytes_per_s != 0) {
                b->bytes_per_s = KV_MAX(b->bytes_per_s, (uint32_t)IDLE_BYTES_PER_S);
            }
        }
    }
}

/* A narrow link stays narrow, unless it cannot even carry an idle cluster. */
static void return_check(struct sim *s)
{
    struct degraded *d = s->degraded;

    d->askers = d->load_bytes_per_s = 0;
    if (d->is_narrow) {
        narrowest_widen(s);
        sim_note(s, 0, "load ended");
        await(s, roles_are_back, BACKLOG_MS, "an idle narrow link has not its role");
    } else {
        repair(s);
        await(s, roles_are_back, RETURN_MS, "a repaired node or link has not its role");
    }
    d->keeps_locks = false;
    rest_await(s, &d->before, d->scenario);
    repair(s);
}

static void fault_run(struct sim *s, enum fault fault)
{
    struct degraded *d = s->degraded;

    if (fault == FAULT_NARROW || faults_draw_between(s, 1, 4) != 1) {
        d->load_bytes_per_s = WRITE_BYTES_PER_S;
    }
    d->keeps_locks = true;
    degraded_traffic_run(s, WARM_MS + faults_draw_between(s, 0, 1000));
    fault_begin(s, bottleneck_draw(s, fault));
    service_check(s);
    return_check(s);
}

static void link_fault_run(struct sim *s, enum fault fault)
{
    s->degraded->peer = other_draw(s, s->degraded->node);
    fault_run(s, fault);
}

static void node_fault_run(struct sim *s, enum fault fault)
{
    node_degrade(s);
    fault_run(s, fault);
}

/* The node is down while one of its groups gets MISSED_BYTES of new keys. */
static void writes_miss(struct sim *s, uint32_t bytes_per_s)
{
    struct degraded *d = s->degraded;

    for (uint32_t group = 1; group <= s->last_group; group++) {
        if (node_group(s->nodes[d->node].node, group) != NULL) {
            d->load_group = group;
        }
    }
    node_degrade(s);
    world_crash_node(s, d->node);
    d->load_keys = UINT32_MAX;
    d->load_bytes_per_s = bytes_per_s;
    degraded_traffic_run(s, MISSED_BYTES / (bytes_per_s / 1000));
    d->load_bytes_per_s = 0;
}

static void catch_up_run(struct sim *s, enum fault fault)
{
    struct degraded *d = s->degraded;

    d->keeps_locks = true;
    writes_miss(s, MISSED_BYTES / 2);
    fault_begin(s, bottleneck_draw(s, fault));
    world_start_node(s, d->node);
    service_check(s);
    return_check(s);
}

static bool node_is_impaired(const struct sim *s)
{
    uint32_t node = s->degraded->node;

    return peers_node_is_impaired(s->nodes[1 + node % s->swarm.nodes].node, node);
}

/* The fault moves to another node while the first one is still in its hold-down time.
 * Of three nodes, none then has a link that is neither impaired nor faulty. */
static void fault_move(struct sim *s, struct sim_bottleneck b)
{
    struct degraded *d = s->degraded;

    fault_begin(s, b);
    await(s, node_is_impaired, DETECT_MS, "the first node is not impaired");
    repair(s);
    degraded_traffic_run(s, DETECT_MS);
    d->node = other_draw(s, d->node);
    fault_begin(s, b);
    await(s, node_is_impaired, DETECT_MS, "the second node is not impaired");
    return_check(s);
}

/* The same fault returns as soon as its mark has ended. */
static void relapse_run(struct sim *s, enum fault fault)
{
    struct degraded *d = s->degraded;
    struct sim_bottleneck b = bottleneck_draw(s, fault);
    uint32_t earlier_ms = 0;

    d->peer = faults_coin(s) ? other_draw(s, d->node) : 0;
    d->askers = 0;
    for (uint32_t i = 0; i <= RELAPSES && !sim_failed(s); i++) {
        uint32_t held_ms;

        fault_begin(s, b);
        await(s, any_is_impaired, DETECT_MS, "no link is impaired");
        degraded_traffic_run(s, WARM_MS);
        repair(s);
        held_ms = WARM_MS + await(s, none_is_impaired, RETURN_MS, "a link is impaired");
        if (held_ms < earlier_ms + earlier_ms / 4) {
            judge_fail(
                &s->judge, JUDGE_DEGRADED,
                "%s: a link is impaired for %u ms, and for %u ms the time before",
                d->scenario, held_ms, earlier_ms);
        }
        earlier_ms = held_ms;
        roles_await(s); /* Only a direct link can fail again. */
    }
    if (d->peer == 0) {
        fault_move(s, b);
    }
    s->counts.degraded_relapses++;
}

static bool puts_have_succeeded(const struct sim *s)
{
    return s->degraded->load_done > 0;
}

static void puts_check(struct sim *s, uint32_t node, const char *otherwise)
{
    struct degraded *d = s->degraded;

    d->healthy = 1u << node;
    for (d->load_group = 1; d->load_group <= s->last_group; d->load_group++) {
        d->load_done = 0;
        d->load_bytes_per_s = DEGRADED_VALUE_BYTES;
        await(s, puts_have_succeeded, QUORUM_MS, otherwise);
        d->load_bytes_per_s = 0;
        while (!sim_failed(s) && d->load_in_flight > 0) {
            degraded_traffic_run(s, DEGRADED_STEP_MS);
        }
    }
}

/* Of three nodes, the impaired one first completes a quorum. Then it has the only
 * current log, and must lead. */
static void quorum_run(struct sim *s, enum fault fault)
{
    struct degraded *d = s->degraded;
    uint32_t first = 1 + d->node % 3, second = 1 + first % 3;

    d->askers = 0;
    fault_begin(s, bottleneck_draw(s, fault));
    await(s, any_is_impaired, DETECT_MS, "no link is impaired");
    degraded_traffic_run(s, DETECT_MS);
    world_crash_node(s, first);
    puts_check(s, second, "an impaired node completes no quorum");
    world_crash_node(s, second);
    world_start_node(s, first);
    puts_check(s, first, "the only node that can lead serves no put");
    world_start_node(s, second);
    return_check(s);
    s->counts.degraded_quorums++;
}

/* ---- loads that are no fault: invariant 53 ---- */

/* All nodes get the same bottleneck: on each link, or one for all that a node sends. */
static void evenly_limit(struct sim *s, struct sim_bottleneck b)
{
    bool is_shared = faults_coin(s);

    for (uint32_t from = 1; from <= s->swarm.nodes; from++) {
        for (uint32_t to = 0; to <= s->swarm.nodes; to++) {
            if (is_shared == (to == 0)) {
                s->bottlenecks[from][to] = b;
            }
        }
    }
    note(s, is_shared ? "all nodes" : "all links", &b);
}

static void harmless_end(struct sim *s)
{
    degraded_traffic_run(s, HARMLESS_MS);
    if (s->counts.tcp_test_bytes * 100 > s->counts.tcp_bytes * TEST_PERCENT_MAX) {
        judge_fail(&s->judge, JUDGE_IMPAIRED,
                   "%s: link tests take %" PRIu64 " of the %" PRIu64 " bytes sent",
                   s->degraded->scenario, s->counts.tcp_test_bytes,
                   s->counts.tcp_bytes);
    }
    return_check(s);
    s->counts.degraded_harmless++;
}

static void overload_run(struct sim *s, enum fault fault)
{
    struct degraded *d = s->degraded;

    evenly_limit(s, bottleneck_draw(s, fault));
    d->load_group = faults_coin(s) ? 0 : faults_draw_between(s, 1, s->last_group);
    d->load_bytes_per_s = WRITE_BYTES_PER_S * faults_draw_between(s, 1, 4);
    harmless_end(s);
}

static void distance_run(struct sim *s, enum fault fault)
{
    struct sim_bottleneck b = bottleneck_draw(s, fault);

    b.delay_us = faults_draw_between(s, b.delay_us / 8, b.delay_us);
    evenly_limit(s, b);
    s->degraded->load_bytes_per_s = WRITE_BYTES_PER_S;
    harmless_end(s);
}

static void snapshot_run(struct sim *s, enum fault fault)
{
    struct sim_bottleneck b = bottleneck_draw(s, fault);

    writes_miss(s, MISSED_BYTES / 2);
    b.bytes_per_s *= faults_draw_between(s, 2, 8);
    evenly_limit(s, b);
    world_start_node(s, s->degraded->node);
    harmless_end(s);
}

/* The node runs for up to `run_ms` between pauses of up to `pause_ms`. */
static void pauses_run(struct sim *s, uint32_t run_ms, uint32_t pause_ms)
{
    struct degraded *d = s->degraded;
    uint64_t until_us = s->now_us + (uint64_t)HARMLESS_MS * 1000;

    d->load_bytes_per_s = WRITE_BYTES_PER_S;
    while (!sim_failed(s) && s->now_us < until_us) {
        uint32_t ms = faults_draw_between(s, pause_ms / 4, pause_ms);

        s->nodes[d->node].paused_until_us = s->now_us + (uint64_t)ms * 1000;
        sim_note(s, d->node, "paused");
        degraded_traffic_run(s, ms + faults_draw_between(s, 1, run_ms));
    }
    return_check(s);
    s->counts.degraded_harmless++;
}

static void starved_run(struct sim *s, enum fault fault)
{
    (void)fault;
    pauses_run(s, 2 * DEGRADED_STEP_MS, faults_draw_between(s, 100, 1000));
}

static void paused_run(struct sim *s, enum fault fault)
{
    (void)fault;
    pauses_run(s, 4000, faults_draw_between(s, 2000, 8000));
}

void degraded_impaired_check(struct sim *s, uint32_t node, const char *line)
{
    s->counts.links_impaired++;
    if (!tunnel_has_cause(s)) {
        judge_fail(&s->judge, JUDGE_IMPAIRED,
                   "%s: the network has had no fault, but node %u logs: %s",
                   s->degraded == NULL ? "random faults" : s->degraded->scenario, node,
                   line);
    }
}

/* ---- seeds ---- */

static const struct scenario {
    const char *name;
    void (*run)(struct sim *s, enum fault fault);
    enum fault fault;
} scenarios[] = {
    {"lossy link", link_fault_run, FAULT_LOSS},
    {"lossy node", node_fault_run, FAULT_LOSS},
    {"link without large packets", link_fault_run, FAULT_SIZE},
    {"node without large packets", node_fault_run, FAULT_SIZE},
    {"narrow link", link_fault_run, FAULT_NARROW},
    {"narrow node", node_fault_run, FAULT_NARROW},
    {"distant link", link_fault_run, FAULT_DELAY},
    {"distant node", node_fault_run, FAULT_DELAY},
    {"catch-up", catch_up_run, FAULT_NARROW},
    {"relapse", relapse_run, FAULT_DELAY},
    {"quorum", quorum_run, FAULT_DELAY},
    {"overload", overload_run, FAULT_NARROW},
    {"even distances", distance_run, FAULT_DELAY},
    {"snapshot", snapshot_run, FAULT_NARROW},
    {.name = "starved node", .run = starved_run},
    {.name = "paused node", .run = paused_run},
};

static const struct scenario *scenario_of(const struct sim *s)
{
    return &scenarios[s->seed % KV_ARRAY_COUNT(scenarios)];
}

void degraded_swarm(struct sim *s, const struct sim_swarm *fixed)
{
    static const uint32_t sizes[] = {3, 3, 3, 4, 5, 5, 6, 7};
    const struct sim_options *o = s->options;
    const struct scenario *scenario = scenario_of(s);
    struct sim_swarm *w = &s->swarm;
    bool is_free = !options_are_restricted(o) && !o->strains && fixed->nodes == 0 &&
                   !w->is_steady && !w->is_partition && !w->is_aged;
    struct prng own;

    prng_init(&own, s->seed ^ 0x6465677261646564);
    if ((prng_below(&own, DEGRADED_ONE_IN) != 0 || !is_free) && !o->degraded) {
        return;
    }
    swarm_calm(w);
    w->is_steady = w->is_contended = w->is_aged = false;
    w->is_partition = w->is_degraded = true;
    w->direct_nodes = 0;
    w->nodes = sizes[prng_below(&own, KV_ARRAY_COUNT(sizes))];
    w->nodes = fixed->nodes != 0 ? KV_MAX(fixed->nodes, 3u) : w->nodes;
    w->nodes = scenario->run == quorum_run ? 3 : w->nodes;
    w->replicas = prng_below(&own, 4) == 0 || w->nodes < 5 ? 3 : 5;
    w->groups = (uint32_t)prng_between(&own, 3, KV_MAX(w->nodes, 5u));
    w->clients = PARTITION_REQUESTS * w->nodes;
    w->ops_per_s = 10 * w->clients;
    /* With the smaller window, a node that falls behind soon needs a snapshot. */
    w->log_window = prng_below(&own, 2) == 0 ? 32 : w->log_window;
    w->kinds = 1u << KINDS_cross;
    w->kinds |= prng_below(&own, 3) == 0 ? 1u << KINDS_principals : 0;
}

void degraded_run(struct sim *s)
{
    const struct scenario *scenario = scenario_of(s);
    struct degraded *d = s->degraded = kv_mem_zalloc(sizeof *d);

    KV_ASSERT(d != NULL);
    *d = (struct degraded){.scenario = scenario->name,
                           .is_narrow = scenario->fault == FAULT_NARROW,
                           .healthy = all_nodes(s),
                           .load_keys = LOAD_KEYS,
                           .judged_us = UINT64_MAX};
    await(s, roles_are_back, START_MS, "a new cluster has not balanced its leaders");
    d->before = rest_measure(s);
    if (!sim_failed(s)) {
        d->node = operator_leader(s, faults_draw_between(s, 1, s->last_group));
        d->askers = all_nodes(s);
        degraded_traffic_run(s, WARM_MS);
        sim_note(s, 0, scenario->name);
        scenario->run(s, scenario->fault);
    }
}
