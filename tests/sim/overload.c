/* tests/sim/overload.c - the bottlenecks and events of an overload seed, and the rules
 * that judge them. */
#include "tests/sim/overload.h"

#include "server/group/group.h"
#include "tests/sim/disks.h"
#include "tests/sim/load.h"
#include "tests/sim/options.h"
#include "tests/sim/partition.h"
#include "tests/sim/rest.h"

enum {
    START_MS = 30000, /* Until a new cluster has balanced its leaders. */
    STEP_MS = 100,
    WARM_MS = 5000, /* Of steady load before the event. */
    BURST_MS = 5000,
    FAULT_MS_MIN = 2000,
    FAULT_MS_MAX = 10000,
    OVERLOAD_MS = 20000, /* Is judged from LOAD_DEADLINE_MS on. */
    RECOVERY_MS = 10000, /* From the end of the event until the calls are judged, */
    JUDGED_MS = 10000,   /* for this long. */
    SERVED_PERCENT = 99,
    CAPACITY_PERCENT = 80,
    TXN_LINK_PERCENT = 25, /* Of transactions on narrow links. */
    /* Large calls per second. A low capacity with small values saves CPU time. */
    CAPACITY_MIN = 30,
    CAPACITY_MAX = 60,
    PUT_EXTRA_BYTES = 200,    /* Headers, the key and the acknowledgment. */
    PART_EXTRA_BYTES = 400,   /* The same for a part of a transaction, with its end. */
    OTHER_BYTES_PER_S = 5000, /* Heartbeats and small puts, on one link or disk. */
    UPLINK_QUEUE_US_MAX = 200000, /* Heartbeats wait in it too. */
    SQUEEZE_PAUSES = 30,
    SQUEEZE_PAUSE_MS = 800,
    SQUEEZED_BYTES_PER_S = 12000,
    SCENARIOS_COUNT = 32,
};

struct overload {
    char name[96]; /* For messages. */
    struct load_shape shape;
    uint32_t capacity;         /* Large calls per second. */
    uint32_t node;             /* A leader, which the fault hits. */
    uint32_t remote;           /* The node at a narrow site, or 0. */
    uint32_t capacity_percent; /* What must succeed under overload. */
    bool has_fault;            /* The event is one, and no burst. */
    bool keeps_leaders;        /* Overload must cause no election. */
    uint64_t elections;        /* During the event. */
    uint64_t begin_us, end_us; /* Of the event. */
};

static void steady_load_run(struct sim *s, const struct overload *o, uint32_t ms)
{
    load_run(s, o->capacity / 2, ms);
}

/* ---- bottlenecks ---- */

static uint32_t bytes_per_s(const struct sim *s, const struct overload *o,
                            uint32_t calls_per_s)
{
    uint32_t puts = o->shape.puts_count;
    uint32_t call_bytes = o->shape.large_count * s->swarm.value_bytes +
                          (puts > 1 ? puts * PART_EXTRA_BYTES : PUT_EXTRA_BYTES);

    return calls_per_s * call_bytes + OTHER_BYTES_PER_S;
}

/* Returns the large values of a call that its coordinator sends to other leaders. */
static uint32_t forwarded_count(const struct load_shape *shape)
{
    return shape->large_count - (shape->first_large == 0);
}

/* A link carries the puts of the groups that its sender leads. The leaders are spread
 * evenly over all nodes, or are all on one. A fault can give a node the
 * groups of another, and the capacity must hold then too. */
static uint32_t link_bytes_per_s(const struct sim *s, const struct overload *o)
{
    uint32_t senders =
        operator_spreads_leaders(s) ? KV_MIN(s->last_group, s->swarm.nodes) : 1;
    uint32_t calls_per_s = (o->capacity + senders - 1) / senders;

    if (o->has_fault && senders > 1) {
        calls_per_s *= 2;
    }
    /* The parts of a node's transactions go to two other nodes. */
    return bytes_per_s(s, o, calls_per_s) +
           calls_per_s * forwarded_count(&o->shape) * s->swarm.value_bytes / 2;
}

/* All nodes get this bottleneck on each link. */
static void links_set(struct sim *s, struct sim_bottleneck b)
{
    for (uint32_t from = 1; from <= s->swarm.nodes; from++) {
        for (uint32_t to = 1; to <= s->swarm.nodes; to++) {
            s->bottlenecks[from][to] = b;
        }
    }
}

static void links_narrow(struct sim *s, struct overload *o)
{
    struct sim_bottleneck b = {.bytes_per_s = link_bytes_per_s(s, o)};

    o->keeps_leaders = !o->has_fault;
    if (o->shape.puts_count > 1) {
        o->capacity_percent = TXN_LINK_PERCENT;
    }
    if (faults_coin(s)) {
        links_set(s, b);
        return;
    }
    b.bytes_per_s *= s->swarm.nodes - 1; /* One for all that a node sends. */
    b.queue_us = faults_draw_between(s, 0, UPLINK_QUEUE_US_MAX);
    for (uint32_t from = 1; from <= s->swarm.nodes; from++) {
        s->bottlenecks[from][0] = b;
    }
}

/* One node is at another site. Its links may be found impaired while they are full. */
static void site_narrow(struct sim *s, struct overload *o)
{
    struct sim_bottleneck b = {.bytes_per_s = link_bytes_per_s(s, o)};

    for (uint32_t other = 1; other <= s->swarm.nodes; other++) {
        s->bottlenecks[o->node][other] = s->bottlenecks[other][o->node] = b;
    }
    o->remote = o->node;
    s->counts.degraded_faults++;
}

static void disks_narrow(struct sim *s, struct overload *o)
{
    s->swarm.log_bytes_per_s = bytes_per_s(s, o, o->capacity);
}

static void processors_narrow(struct sim *s, struct overload *o)
{
    s->swarm.f.apply_ms = 1000 / (o->capacity * o->shape.large_count);
    o->capacity = 1000 / (s->swarm.f.apply_ms * o->shape.large_count);
}

/* ---- bursts and faults ---- */

static uint32_t fault_ms(struct sim *s)
{
    return faults_draw_between(s, FAULT_MS_MIN, FAULT_MS_MAX);
}

static void burst_run(struct sim *s, struct overload *o)
{
    load_run(s, o->capacity * faults_draw_between(s, 3, 10), BURST_MS);
}

static void twice_run(struct sim *s, struct overload *o)
{
    load_run(s, 2 * o->capacity, OVERLOAD_MS);
}

static void tenfold_run(struct sim *s, struct overload *o)
{
    load_run(s, 10 * o->capacity, OVERLOAD_MS);
}

/* One node is cut off, or each node is. */
static void partition_fault_run(struct sim *s, struct overload *o)
{
    bool is_total = faults_coin(s);

    for (uint32_t a = 1; a <= s->swarm.nodes; a++) {
        for (uint32_t b = 1; b <= s->swarm.nodes; b++) {
            s->cut[a][b] = a != b && (is_total || a == o->node || b == o->node);
        }
    }
    steady_load_run(s, o, fault_ms(s));
    memset(s->cut, 0, sizeof s->cut);
}

/* All links carry next to nothing. The nodes pause in turn, which causes the elections
 * that late heartbeats would. */
static void squeeze_run(struct sim *s, struct overload *o)
{
    struct sim_bottleneck before[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1];

    memcpy(before, s->bottlenecks, sizeof before);
    links_set(s, (struct sim_bottleneck){.bytes_per_s = SQUEEZED_BYTES_PER_S});
    for (uint32_t i = 0; i < SQUEEZE_PAUSES; i++) {
        s->nodes[1 + i % s->swarm.nodes].paused_until_us =
            s->now_us + SQUEEZE_PAUSE_MS * 1000;
        steady_load_run(s, o, SQUEEZE_PAUSE_MS);
    }
    memcpy(s->bottlenecks, before, sizeof before);
}

static void network_fault_run(struct sim *s, struct overload *o)
{
    (s->seed / SCENARIOS_COUNT / 2 % 2 == 1 ? squeeze_run : partition_fault_run)(s, o);
}

static void crash_run(struct sim *s, struct overload *o)
{
    world_crash_node(s, o->node);
    steady_load_run(s, o, fault_ms(s));
    world_start_node(s, o->node);
}

static void pause_run(struct sim *s, struct overload *o)
{
    uint32_t ms = fault_ms(s);

    s->nodes[o->node].paused_until_us = s->now_us + (uint64_t)ms * 1000;
    steady_load_run(s, o, ms);
}

/* One disk stalls, or all do. */
static void stall_run(struct sim *s, struct overload *o)
{
    bool is_total = faults_coin(s);
    uint32_t ms = fault_ms(s);

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        if (is_total || id == o->node) {
            s->nodes[id].disk_stalled_until_us = s->now_us + (uint64_t)ms * 1000;
        }
    }
    steady_load_run(s, o, ms);
}

/* ---- slowness that is no overload ---- */

/* A call needs so many, one after the other, within its deadline. */
static uint32_t commits_count(const struct overload *o)
{
    return o->shape.puts_count > 1 ? 3 : 1;
}

static void regions_set(struct sim *s, struct overload *o)
{
    uint32_t delay_us = faults_draw_between(s, 50000, 400000) / commits_count(o);

    links_set(s, (struct sim_bottleneck){.delay_us = delay_us});
}

static void disks_slow(struct sim *s, struct overload *o)
{
    s->swarm.f.fsync_ms = faults_draw_between(s, 300, 900) / commits_count(o);
}

static void nothing_set(struct sim *s, struct overload *o)
{
    (void)s;
    (void)o;
}

/* The largest value takes one to three seconds. */
static void links_narrow_for_largest(struct sim *s, struct overload *o)
{
    uint32_t ms = faults_draw_between(s, 1000, 3000);

    links_set(s,
              (struct sim_bottleneck){.bytes_per_s = KV_VALUE_BYTES_MAX / ms * 1000});
    o->capacity = 0; /* Only small puts are beside it. */
}

static void plain_run(struct sim *s, struct overload *o)
{
    steady_load_run(s, o, JUDGED_MS);
}

static void slowdown_run(struct sim *s, struct overload *o)
{
    disks_slow(s, o);
    plain_run(s, o);
}

static void largest_run(struct sim *s, struct overload *o)
{
    load_call(s, LOAD_LARGEST);
    plain_run(s, o);
}

/* ---- the scenarios ---- */

struct part {
    const char *name;
    void (*run)(struct sim *s, struct overload *o);
};

enum demand {
    DEMAND_RECOVERY,   /* Calls may fail during the event. */
    DEMAND_LOCKS,      /* But no lock is lost. */
    DEMAND_CAPACITY,   /* And small puts succeed, and large calls at the capacity. */
    DEMAND_NO_REFUSAL, /* All calls succeed, and none gets BUSY. */
};

struct scenario {
    struct part bottleneck, event;
    enum demand demand;
    bool is_fault;
};

static struct scenario scenario_of(const struct sim *s)
{
    static const struct part bottlenecks[] = {
        {"narrow links", links_narrow},
        {"a narrow site", site_narrow},
        {"narrow disks", disks_narrow},
        {"slow processors", processors_narrow},
    };
    static const struct scenario events[] = {
        {.event = {"a burst", burst_run}, .demand = DEMAND_LOCKS},
        {.event = {"twice the capacity", twice_run}, .demand = DEMAND_CAPACITY},
        {.event = {"ten times the capacity", tenfold_run}, .demand = DEMAND_CAPACITY},
        {.event = {"a network fault", network_fault_run}, .is_fault = true},
        {.event = {"a crash", crash_run}, .demand = DEMAND_LOCKS, .is_fault = true},
        {.event = {"a pause", pause_run}, .is_fault = true},
        {.event = {"a disk stall", stall_run}, .is_fault = true},
    };
    static const struct scenario harmless[KV_ARRAY_COUNT(bottlenecks)] = {
        {.bottleneck = {"distant regions", regions_set},
         .event = {"no event", plain_run},
         .demand = DEMAND_NO_REFUSAL},
        {.bottleneck = {"slow disks", disks_slow},
         .event = {"no event", plain_run},
         .demand = DEMAND_NO_REFUSAL},
        {.bottleneck = {"fast disks", nothing_set},
         .event = {"a slowdown", slowdown_run},
         .demand = DEMAND_NO_REFUSAL},
        {.bottleneck = {"narrow links", links_narrow_for_largest},
         .event = {"one value of 1 MiB", largest_run},
         .demand = DEMAND_NO_REFUSAL},
    };
    size_t column = s->seed % KV_ARRAY_COUNT(bottlenecks);
    size_t row = s->seed / KV_ARRAY_COUNT(bottlenecks) % (KV_ARRAY_COUNT(events) + 1);
    struct scenario scenario;

    if (row == KV_ARRAY_COUNT(events)) {
        return harmless[column];
    }
    scenario = events[row];
    scenario.bottleneck = bottlenecks[column];
    return scenario;
}

static bool has_transactions(const struct sim *s)
{
    return s->seed / SCENARIOS_COUNT % 2 == 1;
}

static struct load_shape shape_draw(struct sim *s)
{
    static const struct load_shape shapes[] = {
        {"a large and a small part", .puts_count = 2, .large_count = 1},
        {"a small and a large part", .puts_count = 2, .first_large = 1,
         .large_count = 1},
        {"two large parts", .puts_count = 2, .large_count = 2},
        {"three large parts", .puts_count = 3, .large_count = 3},
    };

    if (!has_transactions(s)) {
        return (struct load_shape){"puts", .puts_count = 1, .large_count = 1};
    }
    return shapes[faults_draw_between(s, 0, KV_ARRAY_COUNT(shapes) - 1)];
}

/* ---- verdicts ---- */

static const char *const kind_names[] = {"large calls", "small puts", "puts of 1 MiB",
                                         "lock requests"};

/* Counts the elections that no leader has asked for. */
static uint64_t elections_count(const struct sim *s)
{
    uint64_t count = 0;

    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        for (uint32_t group = 0; group <= s->last_group; group++) {
            const struct node *n = s->nodes[id].node;
            struct group_stats stats;

            if (n != NULL && node_group(n, group) != NULL) {
                group_stats_get(node_group(n, group), &stats);
                count += stats.elections_won - stats.elections_asked;
            }
        }
    }
    return count;
}

static void served_check(struct sim *s, const struct overload *o, enum load_kind kind,
                         uint64_t from_us, uint64_t to_us)
{
    struct load_tally t = load_tally(s, kind, from_us, to_us);
    bool is_after = from_us > o->end_us;

    if (t.succeeded * 100 < t.begun * SERVED_PERCENT) {
        judge_fail(&s->judge, is_after ? JUDGE_RECOVERY : JUDGE_ADMISSION,
                   "%s: %s, %u of %u %s succeed; the last error is %s", o->name,
                   is_after ? "from 10 s after its end" : "meanwhile", t.succeeded,
                   t.begun, kind_names[kind], kv_err_name(t.error));
    }
}

/* Returns the successful large calls per second, once the first calls have had their
 * whole deadline. */
static uint32_t overload_rate(const struct sim *s, const struct overload *o)
{
    uint64_t from_us = o->begin_us + (uint64_t)LOAD_DEADLINE_MS * 1000;
    struct load_tally t = load_tally(s, LOAD_LARGE, from_us, o->end_us);

    return t.completed * 1000 / (OVERLOAD_MS - LOAD_DEADLINE_MS);
}

static void capacity_check(struct sim *s, const struct overload *o)
{
    if (overload_rate(s, o) * 100 < o->capacity * o->capacity_percent) {
        judge_fail(&s->judge, JUDGE_ADMISSION,
                   "%s: %u large calls succeed per second, with a capacity of %u",
                   o->name, overload_rate(s, o), o->capacity);
    }
    served_check(s, o, LOAD_SMALL, o->begin_us, o->end_us);
}

static void success_check(struct sim *s, const struct overload *o)
{
    for (enum load_kind kind = 0; kind <= LOAD_LOCK; kind++) {
        struct load_tally t = load_tally(s, kind, 0, s->now_us);

        if (t.refused > 0) {
            judge_fail(&s->judge, JUDGE_ADMISSION, "%s: %u of %u %s get BUSY", o->name,
                       t.refused, t.begun, kind_names[kind]);
        }
        served_check(s, o, kind, 0, s->now_us);
    }
}

static void admission_check(struct sim *s, const struct overload *o, enum demand demand)
{
    struct load_mishaps m = load_mishaps(s);

    if (demand == DEMAND_CAPACITY) {
        capacity_check(s, o);
    } else if (demand == DEMAND_NO_REFUSAL) {
        success_check(s, o);
    }
    if (demand != DEMAND_RECOVERY && m.locks_lost > 0) {
        judge_fail(&s->judge, JUDGE_ADMISSION, "%s: %u locks are lost", o->name,
                   m.locks_lost);
    }
    if (o->keeps_leaders && o->elections > 0) {
        judge_fail(&s->judge, JUDGE_ADMISSION, "%s: %llu leaders are replaced", o->name,
                   (unsigned long long)o->elections);
    }
    if (m.appended_again > 0) {
        judge_fail(&s->judge, JUDGE_ADMISSION,
                   "%s: leaders append %u retries of puts that they have appended",
                   o->name, m.appended_again);
    }
}

/* With --overload, each seed prints how many of its calls have succeeded. */
static void figures_report(struct sim *s, const struct overload *o, enum demand demand)
{
    uint64_t from_us = o->end_us + (uint64_t)RECOVERY_MS * 1000;
    uint64_t to_us = from_us + (uint64_t)JUDGED_MS * 1000;
    struct load_tally large = load_tally(s, LOAD_LARGE, o->begin_us, o->end_us);
    struct load_tally small = load_tally(s, LOAD_SMALL, o->begin_us, o->end_us);
    struct load_tally after = load_tally(s, LOAD_LARGE, from_us, to_us);
    struct load_mishaps m = load_mishaps(s);
    char rate[32] = "";

    if (!s->options->overload || s->options->silent) {
        return;
    }
    if (demand == DEMAND_CAPACITY) {
        snprintf(rate, sizeof rate, " at %u/s", overload_rate(s, o));
    }
    printf("seed %llu: %s; %u nodes, %u groups, capacity %u/s: large %u/%u%s (%u "
           "BUSY), small %u/%u (%u BUSY); afterwards large %u/%u; %u appended again, "
           "%u locks lost\n",
           (unsigned long long)s->seed, o->name, s->swarm.nodes, s->last_group,
           o->capacity, large.succeeded, large.begun, rate, large.refused,
           small.succeeded, small.begun, small.refused, after.succeeded, after.begun,
           m.appended_again, m.locks_lost);
}

/* Beside the puts, each node must serve a round of all other kinds of requests. */
static void recovery_check(struct sim *s, const struct overload *o, enum demand demand)
{
    uint64_t from_us = o->end_us + (uint64_t)RECOVERY_MS * 1000;
    struct peace p = {0};
    bool is_round_over;

    steady_load_run(s, o, RECOVERY_MS);
    if (demand != DEMAND_NO_REFUSAL) { /* A round needs fast commits. */
        partition_round_begin(s);
    }
    steady_load_run(s, o, JUDGED_MS + LOAD_DEADLINE_MS);
    memset(p.core, true, sizeof p.core);
    p.core[o->remote] = false; /* Without its leaders, its links carry more. */
    is_round_over = partition_round_is_over(s, &p);
    load_stop(s);
    figures_report(s, o, demand);
    served_check(s, o, LOAD_LARGE, from_us, from_us + (uint64_t)JUDGED_MS * 1000);
    served_check(s, o, LOAD_SMALL, from_us, from_us + (uint64_t)JUDGED_MS * 1000);
    if (!is_round_over) {
        judge_fail(&s->judge, JUDGE_RECOVERY, "%s: from 10 s after its end, %s",
                   o->name, p.why);
    }
}

/* ---- seeds ---- */

void overload_swarm(struct sim *s, const struct sim_swarm *fixed)
{
    struct sim_swarm *w = &s->swarm;
    struct prng own;

    prng_init(&own, s->seed ^ 0x6f7665726c6f6164);
    if (!s->options->overload) {
        return;
    }
    swarm_calm(w);
    w->is_steady = w->is_contended = w->is_aged = w->is_degraded = false;
    w->is_partition = w->is_overload = true;
    w->direct_nodes = 0;
    w->nodes = prng_below(&own, 4) == 0 ? 5 : 3;
    w->nodes = w->replicas =
        fixed->nodes != 0 ? KV_MAX(fixed->nodes | 1, 3u) : w->nodes;
    w->groups = (uint32_t)prng_below(&own, 3) * w->nodes;
    w->groups = has_transactions(s) ? KV_MAX(w->groups, w->nodes) : w->groups;
    w->groups = fixed->groups != 0 ? fixed->groups : KV_MAX(w->groups, 1u);
    w->clients = PARTITION_REQUESTS * w->nodes;
    w->ops_per_s = 5 * w->clients;
    w->kinds = 1u << KINDS_cross;
}

static void leaders_await(struct sim *s)
{
    for (uint32_t ms = 0; !sim_failed(s) && !operator_leaders_are_placed(s);
         ms += STEP_MS) {
        if (ms >= START_MS) {
            sim_fail(s, "a new cluster has not balanced its leaders");
        }
        sim_run_for(s, STEP_MS);
    }
}

static void clients_disconnect(struct sim *s)
{
    while (!sim_failed(s) && !client_all_idle(s)) {
        sim_run_for(s, STEP_MS);
    }
    for (uint32_t i = 0; i < s->swarm.clients && !sim_failed(s); i++) {
        client_hang_up(s, &s->clients[i]);
    }
}

void overload_run(struct sim *s)
{
    const struct scenario scenario = scenario_of(s);
    struct overload o = {.capacity = faults_draw_between(s, CAPACITY_MIN, CAPACITY_MAX),
                         .capacity_percent = CAPACITY_PERCENT,
                         .has_fault = scenario.is_fault};
    uint64_t elections_before;
    struct rest before;

    o.shape = shape_draw(s);
    snprintf(o.name, sizeof o.name, "%s, %s, %s", scenario.bottleneck.name,
             scenario.event.name, o.shape.name);
    leaders_await(s);
    if (sim_failed(s)) {
        return;
    }
    o.node = operator_leader(s, faults_draw_between(s, 1, s->last_group));
    scenario.bottleneck.run(s, &o);
    sim_run_for(s, START_MS); /* A new distance may cause elections. */
    before = rest_measure(s);
    load_open(s, o.shape);
    steady_load_run(s, &o, WARM_MS);
    sim_note(s, 0, o.name);
    o.begin_us = s->now_us;
    elections_before = elections_count(s);
    scenario.event.run(s, &o);
    o.elections = elections_count(s) - elections_before;
    o.end_us = s->now_us;
    sim_note(s, 0, "the event ends");
    recovery_check(s, &o, scenario.demand);
    clients_disconnect(s);
    rest_await(s, &before, o.name);
    admission_check(s, &o, scenario.demand);
    s->counts.overload_seeds++;
}
