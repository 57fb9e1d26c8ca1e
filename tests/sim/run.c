/* tests/sim/run.c - one seed: faults for a while, then peace, then the verdict. */
#include <stdarg.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/recovery/revision_jump.h"
#include "server/request/conn.h"
#include "server/request/request.h"
#include "server/watch/watch.h"
#include "tests/lib/bug.h"
#include "tests/sim/age.h"
#include "tests/sim/chain.h"
#include "tests/sim/cross.h"
#include "tests/sim/auth_sim.h"
#include "tests/sim/degraded.h"
#include "tests/sim/groups.h"
#include "tests/sim/holders.h"
#include "tests/sim/kinds.h"
#include "tests/sim/levels.h"
#include "tests/sim/load.h"
#include "tests/sim/options.h"
#include "tests/sim/overload.h"
#include "tests/sim/partition.h"
#include "tests/sim/peace.h"
#include "tests/sim/probes.h"
#include "tests/sim/progress.h"
#include "tests/sim/raise.h"
#include "tests/sim/rescue.h"
#include "tests/sim/shards.h"
#include "tests/sim/strain.h"
#include "tests/sim/tcp.h"
#include "tests/sim/tries.h"
#include "tests/sim/trust.h"
#include "tests/sim/truth.h"
#include "tests/sim/wan.h"

enum {
    RUN_CHECK_EVENTS = 509, /* Between two looks at a node's accounts. */
    RUN_QUIET_MS = 10000,   /* Until what clients left behind has ended. */
};

void sim_fail(struct sim *s, const char *format, ...)
{
    char text[sizeof s->judge.why];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    judge_fail(&s->judge, JUDGE_HEALTH, "%s", text);
}

void sim_note(struct sim *s, uint32_t node, const char *line)
{
    trace_text(&s->trace, s->now_us, node, line);
}

static void dispatch(struct sim *s, struct sim_event *ev)
{
    struct sim_node *n;

    switch (ev->kind) {
    case EV_LINK_CONNECT:
    case EV_LINK_OPEN:
    case EV_LINK_DATA:
    case EV_LINK_CLOSED:
        net_event(s, ev);
        return;
    case EV_LINK_SEND:
        tcp_event(s, ev);
        return;
    case EV_CLIENT_DATA:
    case EV_CLIENT_CLOSED:
    case EV_CLIENT_WAKE:
        client_event(s, ev);
        return;
    case EV_RESTART:
    case EV_NEMESIS:
        faults_event(s, ev);
        return;
    default:
        break;
    }
    KV_ASSERT(ev->node <= SIM_NODES_MAX);
    n = &s->nodes[ev->node];
    if (n->node == NULL || n->life != ev->life) {
        return;
    }
    switch (ev->kind) {
    case EV_TICK:
        if (ev->arg != n->tick_at_us) {
            return; /* An earlier deadline took its place. */
        }
        n->tick_at_us = 0;
        memory_enter(&n->memory_in);
        node_tick(n->node);
        memory_leave();
        break;
    case EV_DISK:
        world_disk_event(s, ev->node, (enum disk_lane)ev->arg);
        return;
    case EV_CONN_OPEN:
        if (!node_conn_open(n->node, ev->id,
                            (const struct env_from *)(void *)ev->data)) {
            client_close_from_node(s, ev->node, ev->id);
        }
        break;
    case EV_CONN_DATA:
        memory_enter(&n->memory_in);
        node_conn_data(n->node, ev->id, ev->data, ev->len);
        memory_leave();
        break;
    case EV_CONN_CLOSED:
        node_conn_closed(n->node, ev->id);
        break;
    default:
        KV_UNREACHABLE();
    }
    world_turn_end(s, ev->node);
}

/* Clients and the world do not pause; nodes do: their events wait. */
static bool waits(struct sim *s, const struct sim_event *ev)
{
    switch (ev->kind) {
    case EV_TICK:
    case EV_DISK:
    case EV_LINK_CONNECT:
    case EV_LINK_OPEN:
    case EV_LINK_DATA:
    case EV_LINK_CLOSED:
    case EV_CONN_OPEN:
    case EV_CONN_DATA:
    case EV_CONN_CLOSED:
        return s->nodes[ev->node].paused_until_us > s->now_us;
    default:
        return false;
    }
}

/* Are the accounts of a node right? Each has its turn. */
static void accounts_look(const struct sim *s)
{
    const struct sim_node *n =
        &s->nodes[1 + s->counts.events / RUN_CHECK_EVENTS % s->swarm.nodes];

    if (n->node != NULL && !n->is_in_turn) {
        node_check(n->node, false);
    }
}

static bool step(struct sim *s, uint64_t until_us)
{
    struct sim_event ev;

    if (s->heap_count == 0 || s->heap[0].at_us > until_us || sim_failed(s)) {
        return false;
    }
    (void)heap_pop(s, &ev);
    s->now_us = ev.at_us;
    s->counts.events++;
    trace_mix(&s->trace, ev.at_us << 16 ^ (uint64_t)ev.node << 8 ^ ev.kind ^ ev.len);
    if (waits(s, &ev)) {
        ev.at_us = s->nodes[ev.node].paused_until_us;
        if (ev.kind == EV_TICK && ev.life == s->nodes[ev.node].life &&
            ev.arg == s->nodes[ev.node].tick_at_us) {
            s->nodes[ev.node].tick_at_us = ev.arg = ev.at_us;
        }
        heap_push(s, ev);
        return true;
    }
    if (age_defers(s, &ev)) {
        heap_push(s, ev);
        return true;
    }
    dispatch(s, &ev);
    if (s->options->probes) {
        probes_step(s);
    }
    levels_note(s);
    progress_event(s);
    faults_newest_copy_event(s);
    tries_event(s);
    shards_import_replay(s);
    kv_mem_free(ev.data);
    if (s->counts.events % RUN_CHECK_EVENTS == 0) {
        accounts_look(s);
    }
    return true;
}

void sim_run_for(struct sim *s, uint32_t ms)
{
    uint64_t until_us = s->now_us + (uint64_t)ms * 1000;

    while (step(s, until_us)) {
    }
    s->now_us = sim_failed(s) ? s->now_us : until_us;
}

/* The faults end at the worst moment of the next seconds, in half of the seeds. */
static void run_to_a_worse_moment(struct sim *s)
{
    uint64_t until_us = s->end_us + (uint64_t)PEACE_WORSE_MS * 1000;

    if (!faults_coin(s)) {
        return;
    }
    while (s->end_us < until_us && !sim_failed(s) && !peace_is_hard(s)) {
        s->end_us += (uint64_t)PEACE_STEP_MS * 1000;
        while (step(s, s->end_us)) {
        }
    }
}

static void run_faults(struct sim *s)
{
    if (s->swarm.is_steady) {
        steady_run(s);
        s->end_us = s->now_us;
    } else if (s->swarm.is_overload) {
        overload_run(s);
        s->end_us = s->now_us;
    } else if (s->swarm.is_degraded) {
        degraded_run(s);
        s->end_us = s->now_us;
    } else if (s->swarm.is_partition) {
        partition_run(s);
        s->end_us = s->now_us;
    } else if (s->swarm.is_aged) {
        age_run(s);
        s->end_us = s->now_us;
    } else {
        while (step(s, s->end_us)) {
        }
        run_to_a_worse_moment(s);
    }
}

static bool has_watches(const struct sim *s)
{
    struct watches_stats stats = {0};

    for (uint32_t i = 1; i <= s->swarm.nodes && stats.open == 0; i++) {
        if (s->nodes[i].node != NULL) {
            watches_stats_get(s->nodes[i].node->watches, &stats);
        }
    }
    return stats.open > 0;
}

static bool is_quiet(const struct sim *s)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;
        struct conns_stats conns = {0};

        if (n != NULL) {
            conns_stats_get(n->conns, &conns);
        }
        if (n != NULL && (conns.open > 0 || request_pool_count(n->requests) > 0)) {
            return false;
        }
    }
    return !has_watches(s);
}

/* Without a leader of meta, a node keeps requesting the user table. */
static void run_to_pause_of_auth(struct sim *s, const struct sim_node *n)
{
    uint64_t until_us = s->now_us + (uint64_t)RUN_QUIET_MS * 1000;

    while (s->tables != NULL && n->node != NULL &&
           request_pool_count(n->node->requests) > 0 && step(s, until_us)) {
    }
}

/* A restored node asks its groups whether they have jumped, even a dead group. */
static bool may_await_jump(struct sim *s, const struct peace *p, const struct node *n)
{
    if (n == NULL || revision_jump_own(n) != ROLLBACK_CERTAIN) {
        return false;
    }
    for (group_id id = 1; id < n->groups_end; id++) {
        if (n->groups[id] != NULL && !peace_lives(s, p, id)) {
            return true;
        }
    }
    return false;
}

static void txn_deadline_note(const struct request *req, void *ctx)
{
    uint64_t *deadline_ms = ctx;

    if (req->rpc.method == RPC_KV_TXN) {
        *deadline_ms = KV_MAX(*deadline_ms, req->deadline_ms);
    }
}

/* A transaction outlives its client. On a node that is cut off, it ends at its
 * deadline, which an overload may have made long. */
static uint64_t txns_left_ms(const struct sim *s)
{
    uint64_t left_ms = 0;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        const struct node *n = s->nodes[i].node;

        if (n != NULL) {
            uint64_t deadline_ms = n->now_ms;

            request_pool_each(n->requests, txn_deadline_note, &deadline_ms);
            left_ms = KV_MAX(left_ms, deadline_ms - n->now_ms);
        }
    }
    return left_ms;
}

/* All clients go: then no node has anything left of them. */
static void run_to_quiet(struct sim *s, const struct peace *p)
{
    uint64_t limit_ms = RUN_QUIET_MS + (has_watches(s) ? WATCH_FEED_LINGER_MS : 0);
    uint64_t begin_us = s->now_us;

    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        client_hang_up(s, &s->clients[i]);
    }
    for (uint64_t ms = PEACE_STEP_MS; !sim_failed(s) && ms <= limit_ms;
         ms += PEACE_STEP_MS) {
        while (step(s, begin_us + ms * 1000)) {
        }
        if (is_quiet(s)) {
            break;
        }
        /* A forwarded transaction may still be on its way when the clients go. */
        if (ms <= RUN_QUIET_MS) {
            limit_ms = KV_MAX(limit_ms, ms + txns_left_ms(s) + PEACE_STEP_MS);
        }
    }
    for (uint32_t i = 1; !sim_failed(s) && i <= s->swarm.nodes; i++) {
        /* At a leader of meta that cannot commit, some user.fetch always waits;
         * a part asks for ever what a dead group has decided; a job that lacks a
         * node repeats its step. */
        bool may_rest = (s->tables == NULL || peace_lives(s, p, NODE_META_GROUP)) &&
                        tries_can_all_end(s, p) && !shards_have_job(s) &&
                        !may_await_jump(s, p, s->nodes[i].node);

        if (may_rest) {
            run_to_pause_of_auth(s, &s->nodes[i]);
        }
        if (s->nodes[i].node != NULL && !s->nodes[i].is_in_turn && !sim_failed(s)) {
            node_check(s->nodes[i].node, may_rest);
        }
    }
}

/* A resharding job may need more time, as long as its steps are applied. So may a
 * replica that catches up over a slow link. */
static uint64_t peace_limit_ms(const struct sim *s)
{
    uint64_t moved_us =
        KV_MAX(s->long_send_us, s->shards == NULL ? 0 : s->shards->progress_us);

    return PEACE_LIMIT_MS + KV_MIN((moved_us - KV_MIN(moved_us, s->end_us)) / 1000,
                                   (uint64_t)PEACE_JOB_MS);
}

/* After the faults: within a bound everything must be as one wishes. */
static void run_to_peace(struct sim *s)
{
    struct peace p;
    uint64_t begin_us = s->now_us = s->end_us;

    peace_begin(s, &p);
    s->counts.peace_partial += p.partial;
    for (uint64_t ms = 0; ms <= peace_limit_ms(s) && !sim_failed(s);
         ms += PEACE_STEP_MS) {
        while (step(s, begin_us + ms * 1000)) {
        }
        s->now_us = KV_MAX(s->now_us, begin_us + ms * 1000);
        if (!sim_failed(s) && peace_reached(s, &p)) {
            s->counts.heal_at_peace += p.has_awaited_heal;
            kinds_check(s, &p);
            cross_judge(s, &p);
            run_to_quiet(s, &p);
            return;
        }
    }
    judge_fail(&s->judge, JUDGE_LIVENESS, "no recovery %d s after the last fault: %s",
               (int)(peace_limit_ms(s) / 1000), p.why);
}

static void world_free(struct sim *s)
{
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        if (s->nodes[i].node != NULL) {
            world_drop_jobs(&s->nodes[i]);
            node_free(s->nodes[i].node);
        }
    }
    store_free_all(s);
    for (size_t i = 0; i < s->heap_count; i++) {
        kv_mem_free(s->heap[i].data);
    }
    client_free_all(s);
    truth_close(s);
    shards_close(s);
    holders_free(s);
    chain_free(s);
    cross_close(s);
    tries_close(s);
    tables_free(s);
    judge_close(&s->judge);
    kv_mem_free(s->heap);
    tcp_free_all(s);
    kv_mem_free(s->degraded);
    load_free(s);
    kv_mem_free(s->links);
    kv_mem_free(s->jumps);
    kv_mem_free(s->ops);
    levels_free(s);
    arena_close(&s->peek);
}

/* In every other seed the clocks pass 24.8 or 49.7 days: 32 bits of milliseconds. */
static uint64_t clock_base_us(struct sim *s)
{
    uint64_t days =
        prng_below(&s->prng, 2) == 0 ? (uint64_t)1 << 31 : (uint64_t)1 << 32;

    return prng_below(&s->prng, 2) == 0
               ? 0
               : (days - prng_below(&s->prng, s->options->time_ms + 1)) * 1000;
}

static void world_make(struct sim *s)
{
    bool is_timed = s->swarm.is_partition || s->swarm.is_steady;
    uint64_t base_us = clock_base_us(s);
    char text[256] = "";
    int rc;

    /* Small steps slow a node down, so KV_PORTION must not reach a timed seed. */
    step_size_set(is_timed ? UINT32_MAX : s->swarm.f.limit_portion);
    raise_init(s);
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        struct sim_node *n = &s->nodes[i];

        n->env.ops = &world_env_ops;
        n->sim = s;
        n->id = i;
        n->clock_base_us = base_us;
        n->boots = 1;
        n->replica = i;
        s->number_given[i] = true;
        n->rate_ppm =
            s->swarm.f.rate_ppm == 0
                ? 0
                : (int64_t)prng_below(&s->prng, 2u * s->swarm.f.rate_ppm + 1) -
                      s->swarm.f.rate_ppm;
        rc = store_make(s, i, text, sizeof text);
        if (rc != 0) {
            sim_fail(s, "node %u: no store: %s %s", i, kv_err_name(rc), text);
            return;
        }
    }
    faults_clocks_begin(s);
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        world_start_node(s, i);
    }
}

/* All that is random comes from here. */
static void chances_init(struct sim *s)
{
    uint64_t at = s->seed << 8;

    prng_init(&s->prng, at++);
    s->dice = &s->prng;
    for (uint32_t i = 0; i < CHANCES_COUNT; i++) {
        prng_init(&s->chances[i], at++);
    }
    for (uint32_t i = 1; i <= SIM_NODES_MAX; i++) {
        prng_init(&s->nodes[i].prng, at++);
    }
    for (uint32_t i = 0; i < SIM_CLIENTS_MAX; i++) {
        prng_init(&s->clients[i].prng, at++);
    }
    prng_init(&s->auth_prng, at++);
    KV_ASSERT(at <= (s->seed + 1) << 8);
}

/* Objects that are held now; 0 in builds that do not count them. */
static size_t memory_held(void)
{
#ifdef KV_DEBUG_CHECKS
    return kv_mem_held().objects;
#else
    return 0;
#endif
}

/* The world is gone, and all memory with it. */
static void memory_check(struct sim *s, size_t before, struct sim_result *out)
{
    size_t now = memory_held();

    if (now != before && !sim_failed(s)) {
        s->gone = true;
        judge_fail(&s->judge, JUDGE_BOUNDS, "%zu allocations were not freed",
                   now - before);
        out->violated = s->judge.violated;
        if (!s->options->silent) {
            report_failure(s, s->options);
        }
    }
}

bool sim_run(struct sim *s, uint64_t seed, const struct sim_options *o,
             struct sim_result *out)
{
    size_t held = memory_held();
    uint64_t peace_us;

    s->seed = seed;
    s->trace.print = o->trace;
    s->trace.heartbeats = o->heartbeats;
    s->now_us = SIM_BEGIN_US;
    s->options = o;
    chances_init(s);
    swarm_draw(s, &o->fixed);
    bug_enabled = s->swarm.bug;
    options_apply(o, &s->swarm);
    arena_init(&s->peek, 4096, 0);
    watch_init(s);
    wan_open(s);
    groups_open(s);
    auth_sim_init(s);
    cross_open(s);
    tries_open(s);
    world_make(s);
    client_init_all(s);
    faults_start(s);
    s->end_us = s->now_us + (uint64_t)o->time_ms * 1000;
    run_faults(s);
    if (!sim_failed(s)) {
        strain_run(s);
    }
    if (!sim_failed(s)) {
        trust_run(s);
    }
    if (!sim_failed(s)) {
        run_to_peace(s);
    }
    if (!sim_failed(s)) {
        check_history(s);
    }
    peace_us = s->now_us - KV_MIN(s->now_us, s->end_us);
    if (!sim_failed(s) && s->swarm.f.rescue_ms != 0) {
        rescue_run(s);
    } else if (!sim_failed(s) && s->swarm.f.restore != 0) {
        rescue_restore_run(s);
    }
    s->counts.leaders = s->judge.leaders;
    s->counts.commits = s->judge.commits;
    *out = (struct sim_result){.violated = s->judge.violated,
                               .sim_us = s->now_us - s->age.episodes_us,
                               .failed_us = s->now_us,
                               .peace_us = peace_us,
                               .digest = s->trace.digest,
                               .faults = s->faults,
                               .swarm = s->swarm,
                               .counts = s->counts,
                               .cover = s->cover};
    if (sim_failed(s) && !o->silent) {
        report_failure(s, o);
    }
    world_free(s);
    memory_check(s, held, out);
    return out->violated == JUDGE_NOTHING;
}
