/* tests/sim/partition.c - the faults of a partition seed, and the bounds during them.
 *
 * Which nodes must serve follows from the simulated network, not from kvd's links. */
#include "tests/sim/partition.h"

#include <inttypes.h>

#include "server/peer/peers.h"
#include "tests/sim/options.h"
#include "tests/sim/tunnel.h"
#include "tests/sim/wan.h"

enum {
    PARTITION_ONE_IN = 64,     /* Of the seeds. */
    CONTENDED_ONE_IN = 128,    /* Of the seeds, */
    CONTENDED_SLOW_ONE_IN = 8, /* and of those of --strain and --wan. */
    CONTENDED_ROUNDS = 3,
    CONTENDED_COMMITS = 90, /* For one round. */
    FAULTS_COUNT = 4,
    STEP_MS = 50,
    SERVE_MS = 5000,        /* From a fault until all requests have succeeded. */
    RETURN_MS = 12000,      /* From a repair until the link is direct. */
    BOUND_TRIPS = 100,      /* Round trips that are added to both. */
    RETURNS_GAP_MS = 60000, /* Between two returns of a link to its direct path, */
    GAP_DOUBLINGS_MAX = 3,  /* which doubles with each further return. */
    HOLD_MS_MAX = 9000,     /* Longer than the timeout of a silent link. */
};

enum shape {
    SHAPE_LINK,
    SHAPE_ONE_WAY,
    SHAPE_BRIDGE,
    SHAPE_RING,
    SHAPE_STAR,
    SHAPE_STALE_STAR,
    SHAPE_RANDOM,
    SHAPE_ISOLATED,
    SHAPE_CRASHED,
    SHAPES_DRAWN,
    SHAPE_HUB_ALONE = SHAPES_DRAWN,
    SHAPE_ALL_ALONE,
    SHAPE_HEALED,
};

struct pair {
    bool is_indirect;     /* Its latest link. */
    uint64_t broken_us;   /* When its direct path was last seen broken. */
    uint64_t returned_us; /* To the direct path, */
    uint32_t returns;     /* which it has done so often. */
};

struct partition {
    struct sim *s;
    const char *fault; /* For messages. */
    uint64_t fault_us;
    bool is_flapping;
    uint32_t order[SIM_NODES_MAX]; /* The nodes by their position in the shape. */
    struct pair pairs[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1];
};

static bool contended_draw(const struct sim *s, const struct sim_swarm *fixed)
{
    const struct sim_options *o = s->options;
    struct sim_options lan = *o;
    struct prng own;

    lan.wan = false;
    prng_init(&own, s->seed ^ 0x636f6e74656e64);
    if (o->partitions) {
        return o->strains;
    }
    return !options_are_restricted(&lan) && fixed->nodes == 0 && !s->swarm.is_steady &&
           prng_below(&own, o->strains || o->wan ? CONTENDED_SLOW_ONE_IN
                                                 : CONTENDED_ONE_IN) == 0;
}

static void contended_swarm(struct sim *s, struct prng *own)
{
    struct sim_swarm *w = &s->swarm;

    w->is_contended = true;
    w->clients = KV_MIN(w->clients + PARTITION_WRITERS + PARTITION_READERS,
                        (uint32_t)SIM_CLIENTS_MAX);
    if (w->f.wan_ms == 0 || s->options->strains) {
        w->f.fsync_ms = (uint32_t)prng_between(own, 50, 900);
    }
}

void partition_swarm(struct sim *s, const struct sim_swarm *fixed)
{
    static const uint32_t sizes[] = {3, 3, 4, 5, 5, 5, 5, 7};
    const struct sim_options *o = s->options;
    bool is_contended = contended_draw(s, fixed);
    struct sim_swarm *w = &s->swarm;
    struct prng own;

    prng_init(&own, s->seed ^ 0x7061727469);
    if ((prng_below(&own, PARTITION_ONE_IN) != 0 || options_are_restricted(o) ||
         o->strains || fixed->nodes != 0 || w->is_steady) &&
        !o->partitions && !is_contended) {
        return;
    }
    swarm_calm(w);
    w->is_steady = false;
    w->is_partition = true;
    w->nodes = sizes[prng_below(&own, is_contended ? 4 : KV_ARRAY_COUNT(sizes))];
    w->nodes = fixed->nodes != 0 ? KV_MAX(fixed->nodes, 3u) : w->nodes;
    w->replicas = prng_below(&own, 4) == 0 || w->nodes < 5 ? 3 : 5;
    w->groups = (uint32_t)prng_between(&own, 2, 5);
    w->clients = PARTITION_REQUESTS * w->nodes;
    w->ops_per_s = w->clients * 1000 / STEP_MS;
    /* These enable the checks of transactions, and authentication. */
    w->kinds = 1u << KINDS_cross;
    w->kinds |= prng_below(&own, 3) == 0 ? 1u << KINDS_principals : 0;
    if (prng_below(&own, 6) == 0 || o->wan) {
        w->f.wan_ms = (uint32_t)prng_between(&own, 20, WAN_TRIP_MS_MAX);
    }
    if (is_contended) {
        contended_swarm(s, &own);
    }
}

/* ---- which nodes tolerate the fault ---- */

static bool runs(const struct sim *s, uint32_t node)
{
    return world_is_up(s, node) && s->now_us >= s->nodes[node].paused_until_us;
}

static bool reaches(const struct sim *s, uint32_t from, uint32_t to)
{
    return runs(s, from) && runs(s, to) && !s->cut[from][to];
}

static bool are_neighbors(const struct sim *s, uint32_t a, uint32_t b)
{
    return reaches(s, a, b) && reaches(s, b, a);
}

/* The node that hears nothing opens the tunnel, which one of kvd 0.5.0 cannot. */
static bool are_connected(const struct sim *s, uint32_t a, uint32_t b)
{
    for (uint32_t via = 1; via <= s->swarm.nodes; via++) {
        if (are_neighbors(s, a, via) && are_neighbors(s, via, b) &&
            (via == a || (s->cut[b][a] && tunnel_is_allowed(s, a, via, b)) ||
             (s->cut[a][b] && tunnel_is_allowed(s, b, via, a)))) {
            return true;
        }
    }
    return false;
}

/* Adds the node's connected component to `core`. */
static void component_add(const struct sim *s, uint32_t node, bool *core)
{
    bool is_narrow = s->swarm.direct_nodes != 0;

    core[node] = true;
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (!core[i] && (is_narrow ? reaches(s, i, node) : are_neighbors(s, i, node))) {
            component_add(s, i, core);
        }
    }
}

static bool core_must_serve(const struct sim *s, const struct peace *p)
{
    bool must = true;

    for (uint32_t a = 1; a <= s->swarm.nodes; a++) {
        for (uint32_t b = 1; p->core[a] && b <= a; b++) {
            must = must && (!p->core[b] || are_connected(s, a, b));
        }
    }
    for (uint32_t group = 0; group <= s->last_group; group++) {
        must = must && peace_lives(s, p, group);
    }
    return must;
}

/* Returns false if no node tolerates the fault. At most one component has quorums. */
static bool core_find(const struct sim *s, struct peace *out)
{
    for (uint32_t node = 1; node <= s->swarm.nodes; node++) {
        *out = (struct peace){0};
        component_add(s, node, out->core);
        if (core_must_serve(s, out)) {
            return true;
        }
    }
    return false;
}

/* ---- bounds ---- */

static uint64_t bound_us(const struct sim *s, uint64_t lan_ms)
{
    return lan_ms * 1000 + BOUND_TRIPS * wan_longest_trip_us(s);
}

/* A round trip through a tunnel takes two direct ones. */
static uint64_t serve_us(const struct sim *s)
{
    return bound_us(s, SERVE_MS) + bound_us(s, 0);
}

static uint64_t next_return_us(const struct pair *p)
{
    uint64_t gap_us = (uint64_t)RETURNS_GAP_MS * 1000;

    if (p->returns == 0) {
        return 0;
    }
    return p->returned_us +
           (gap_us << KV_MIN(p->returns - 1, (uint32_t)GAP_DOUBLINGS_MAX));
}

/* Invariant 50. Returns true if the link between two running nodes is indirect. */
static bool pair_check(struct partition *t, uint32_t a, uint32_t b)
{
    struct sim *s = t->s;
    const struct node *na = s->nodes[a].node, *nb = s->nodes[b].node;
    struct pair *p = &t->pairs[a][b];
    uint64_t free_us = next_return_us(p);

    p->broken_us = are_neighbors(s, a, b) ? p->broken_us : s->now_us;
    if (na == NULL || nb == NULL) {
        return false;
    }
    if (peers_is_indirect(na, b) || peers_is_indirect(nb, a)) {
        p->is_indirect = true;
    } else if (p->is_indirect && peers_is_up(na, b) && peers_is_up(nb, a)) {
        if (t->is_flapping && s->now_us + 1000000 < free_us) {
            judge_fail(&s->judge, JUDGE_PATH,
                       "nodes %u and %u return to a flapping path twice in %" PRIu64
                       " ms",
                       a, b, (s->now_us - p->returned_us) / 1000);
        }
        p->is_indirect = false;
        p->returned_us = s->now_us;
        p->returns++;
        s->counts.partition_returns++;
    }
    if (p->is_indirect &&
        s->now_us > KV_MAX(p->broken_us, free_us) + bound_us(s, RETURN_MS)) {
        judge_fail(&s->judge, JUDGE_PATH,
                   "nodes %u and %u have no direct link %" PRIu64
                   " ms after its repair",
                   a, b, (s->now_us - p->broken_us) / 1000);
    }
    return p->is_indirect;
}

/* Runs the world for at least `ms`. Returns true if a link is indirect afterwards. */
static bool steps_run(struct partition *t, uint32_t ms)
{
    bool any = false;

    for (uint32_t at = 0; at < ms && !sim_failed(t->s); at += STEP_MS) {
        sim_run_for(t->s, STEP_MS);
        any = false;
        for (uint32_t a = 1; a <= t->s->swarm.nodes; a++) {
            for (uint32_t b = 1; b < a; b++) {
                any = pair_check(t, a, b) || any;
            }
        }
    }
    return any;
}

/* Invariant 49. A round that begins late in a fault has half of the time. */
static void round_run(struct partition *t)
{
    struct sim *s = t->s;
    uint64_t us = serve_us(s);
    uint64_t limit_us = KV_MAX(t->fault_us + us, s->now_us + us / 2);
    struct peace p;

    partition_round_begin(s);
    while (!sim_failed(s) && core_find(s, &p)) {
        if (partition_round_is_over(s, &p)) {
            s->counts.partition_rounds++;
            return;
        }
        if (s->now_us >= limit_us) {
            judge_fail(&s->judge, JUDGE_AVAILABLE, "%s: %s after %" PRIu64 " ms",
                       t->fault, p.why, (s->now_us - t->fault_us) / 1000);
        }
        steps_run(t, STEP_MS);
    }
    s->counts.partition_untolerated++;
}

/* Runs rounds for about `ms` during a fault that has just begun. */
static void fault_hold(struct partition *t, const char *fault, uint32_t ms)
{
    struct sim *s = t->s;

    t->fault = fault;
    t->fault_us = s->now_us;
    sim_note(s, 0, fault);
    round_run(t);
    while (!sim_failed(s) && s->now_us < t->fault_us + (uint64_t)ms * 1000) {
        steps_run(t, faults_draw_between(s, 1, ms));
        round_run(t);
    }
    if (faults_coin(s)) { /* The next fault meets requests in flight. */
        partition_round_begin(s);
        steps_run(t, STEP_MS);
    }
}

/* ---- faults ---- */

/* Is the path between the positions a < b cut? Position 0 is the hub, if any. */
static bool shape_cuts(struct sim *s, enum shape shape, uint32_t a, uint32_t b)
{
    uint32_t minority = (s->swarm.replicas - 1) / 2;

    switch (shape) {
    case SHAPE_LINK:
    case SHAPE_ONE_WAY:
        return b == 1;
    case SHAPE_BRIDGE:
        return a != 0 && a % 2 != b % 2;
    case SHAPE_RING:
        return KV_MIN(b - a, s->swarm.nodes + a - b) > (s->swarm.nodes + 2) / 4;
    case SHAPE_STAR:
    case SHAPE_STALE_STAR:
        return a != 0;
    case SHAPE_RANDOM:
        return faults_draw_between(s, 1, 3) == 1;
    case SHAPE_ISOLATED:
        return a < minority && b >= minority;
    case SHAPE_HUB_ALONE:
        return a == 0;
    case SHAPE_ALL_ALONE:
        return true;
    case SHAPE_CRASHED:
    case SHAPE_HEALED:
        break;
    }
    return false;
}

/* Replaces the current fault, without a repair in between. */
static void shape_hold(struct partition *t, enum shape shape, uint32_t ms)
{
    static const char *const names[SHAPE_HEALED + 1] = {"one link",
                                                        "one link, one way",
                                                        "bridge",
                                                        "ring",
                                                        "star",
                                                        "stale star",
                                                        "random graph",
                                                        "isolated minority",
                                                        "crashed minority",
                                                        "isolated hub",
                                                        "no links",
                                                        "healed"};
    struct sim *s = t->s;

    if (sim_failed(s)) {
        return;
    }
    for (uint32_t b = 0; b < s->swarm.nodes; b++) {
        uint32_t node = t->order[b];

        for (uint32_t a = 0; a < b; a++) {
            bool is_cut = shape_cuts(s, shape, a, b);
            bool is_one_way = shape == SHAPE_ONE_WAY ||
                              (shape == SHAPE_RANDOM && faults_draw(s) % 4 == 0);

            s->cut[t->order[a]][node] = is_cut;
            s->cut[node][t->order[a]] = is_cut && !is_one_way;
        }
        if (shape == SHAPE_CRASHED && b < (s->swarm.replicas - 1) / 2) {
            world_crash_node(s, node);
        } else if (!world_is_up(s, node)) {
            world_start_node(s, node);
        }
    }
    fault_hold(t, names[shape], ms);
}

static void order_draw(struct partition *t)
{
    for (uint32_t i = 0; i < t->s->swarm.nodes; i++) {
        uint32_t k = faults_draw_between(t->s, 0, i);

        t->order[i] = t->order[k];
        t->order[k] = i + 1;
    }
}

/* Crashes or pauses a node that carries a tunnel, if there is one. */
static void carrier_stop(struct partition *t)
{
    struct sim *s = t->s;
    uint32_t node = tunnel_carrier(s);
    uint64_t until_us = s->now_us + serve_us(s) + (uint64_t)4 * STEP_MS * 1000;

    if (node == 0 || sim_failed(s)) {
        return;
    }
    if (faults_coin(s)) {
        s->counts.partition_via_crashes++;
        world_crash_node(s, node);
        fault_hold(t, "crashed intermediate node", SERVE_MS);
        return;
    }
    s->counts.partition_via_pauses++;
    s->nodes[node].paused_until_us = until_us;
    fault_hold(t, "paused intermediate node", 0);
    steps_run(t, (uint32_t)((until_us - s->now_us) / 1000 + 1));
    fault_hold(t, "resumed intermediate node", 0);
}

static void link_flap(struct partition *t)
{
    struct sim *s = t->s;
    uint64_t until_us = s->now_us + (uint64_t)RETURNS_GAP_MS * 1000;

    t->is_flapping = true;
    while (!sim_failed(s) && s->now_us < until_us) {
        shape_hold(t, SHAPE_LINK, faults_draw_between(s, 0, HOLD_MS_MAX / 3));
        shape_hold(t, SHAPE_HEALED, faults_draw_between(s, 0, HOLD_MS_MAX));
    }
    s->counts.partition_flaps++;
}

static void shapes_run(struct partition *t)
{
    struct sim *s = t->s;

    for (uint32_t i = 0; i < FAULTS_COUNT; i++) {
        enum shape shape = (enum shape)faults_draw_between(s, 0, SHAPES_DRAWN - 1);

        order_draw(t);
        if (shape == SHAPE_STALE_STAR) {
            shape_hold(t, SHAPE_HUB_ALONE, 0);
            shape_hold(t, SHAPE_ALL_ALONE, 1500);
        }
        shape_hold(t, shape, faults_draw_between(s, 0, HOLD_MS_MAX));
        if (faults_draw_between(s, 1, 3) == 1) {
            carrier_stop(t);
        }
        if (faults_coin(s) || i + 1 == FAULTS_COUNT) {
            shape_hold(t, SHAPE_HEALED, faults_draw_between(s, 0, HOLD_MS_MAX));
        }
    }
}

/* Invariant 51. */
static void contention_run(struct partition *t)
{
    struct sim *s = t->s;
    uint32_t bound_ms = SERVE_MS + CONTENDED_COMMITS * partition_commit_ms(s);
    struct peace p;

    sim_note(s, 0, "steady transactions begin");
    s->strain.is_contending = true;
    steps_run(t, SERVE_MS / 2 + 4 * partition_commit_ms(s));
    for (uint32_t i = 0; i < CONTENDED_ROUNDS && core_find(s, &p); i++) {
        partition_round_begin(s);
        for (uint32_t ms = 0; !sim_failed(s) && !partition_round_is_over(s, &p);
             ms += STEP_MS) {
            if (ms >= bound_ms) {
                judge_fail(&s->judge, JUDGE_STARVES,
                           "%s after %u ms; a commit takes %u ms", p.why, ms,
                           partition_commit_ms(s));
            }
            steps_run(t, STEP_MS);
        }
        s->counts.contended_rounds++;
    }
    s->strain.is_contending = false;
    /* The last snapshot for marks ends, and so does the pause after it. */
    steps_run(t, (4 + 8) * partition_commit_ms(s));
}

void partition_run(struct sim *s)
{
    struct partition t = {.s = s};

    steps_run(&t, (uint32_t)(bound_us(s, SERVE_MS) / 2000)); /* The cluster forms. */
    order_draw(&t);
    shape_hold(&t, SHAPE_HEALED, 0);
    if (s->swarm.is_contended) {
        contention_run(&t);
    } else if (faults_draw_between(s, 1, 6) == 1) {
        link_flap(&t);
    } else {
        shapes_run(&t);
    }
    while (steps_run(&t, STEP_MS)) {
    }
    round_run(&t);
}
