/* jepsen/run_local.c - the target that starts its own cluster and runs a nemesis. */
#include "jepsen/run_internal.h"

#include <signal.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/err.h"
#include "jepsen/beside.h"
#include "jepsen/bottleneck.h"
#include "jepsen/env/auth.h"
#include "jepsen/eviction.h"
#include "jepsen/liveness.h"
#include "jepsen/quorum.h"
#include "jepsen/status.h"

enum {
    RUN_READY_MS = 60000,    /* Timeout for the first start of all nodes. */
    RUN_EQUAL_MS = 20000,    /* Timeout for the replicas to converge. */
    RUN_FRESH_KEY_MS = 2000, /* The longest wait for a key that stays in use. */
    RUN_STOP_MS = 10000,     /* Timeout for a node to exit after SIGTERM. */
    RUN_METRICS_MS = 20000,
    RUN_METRICS_BYTES = 1 << 20,
};

struct local {
    struct cluster *cluster;
    struct nemesis *nemesis;
    struct beside *beside;
    struct bottleneck *bottleneck;
    const char *endpoints[CLUSTER_NODES_MAX];
    bool has_begun; /* The first nemesis step has been chosen. */
    uv_work_t job;
    bool job_runs;
    /* The current or last job advances a task instead of running a step. */
    bool job_works;
    int64_t work_ns; /* Earliest time to advance the task again. */
    /* While the nemesis prolongs a fault, or begins a listed one late, the later steps
     * move by as much. */
    bool is_schedule_held;
    int64_t held_ns, tick_ns;
    bool has_step;
    struct nemesis_step step;
    struct nemesis_outcome outcome;
    uint32_t tolerated; /* The nodes that must serve since the last job. */
    /* The fault of the current step; NULL if it is not recorded. */
    struct run_fault *fault;
    struct stalls_meter meter;
    pid_t pids[CLUSTER_NODES_MAX]; /* After the last job, which may restart nodes. */
    uint64_t accepted[CLUSTER_NODES_MAX]; /* Connections, at the last had_client(). */
};

/* ---- the nemesis ---- */

static struct run_fault *fault_find(struct run *r, uint32_t number)
{
    for (uint32_t i = r->faults_count; i > 0; i--) {
        if (r->faults[i - 1].number == number) {
            return &r->faults[i - 1];
        }
    }
    return NULL;
}

/* Records the start of a step, which begins or ends a fault. Returns that fault, or
 * NULL if the table of faults had no room for it. */
static struct run_fault *fault_note(struct run_loop *l)
{
    struct local *t = l->state;
    struct run *r = l->r;
    const struct nemesis_step *step = &t->step;
    struct run_fault *f = NULL;

    if (!step->begins) {
        f = fault_find(r, step->fault);
        if (f != NULL) {
            f->ended = true;
            f->end_ns = run_now_ns(l);
        }
        return f;
    }
    f = run_fault_add(l, step->kind, step->fault);
    if (f != NULL) {
        snprintf(f->text, sizeof f->text, "%s%.60s", step->kind, step->value);
    }
    return f;
}

/* A fault with a task (see nemesis.h) ends, and counts as effective, only when the task
 * completes. */
static void task_note(struct run_loop *l, uint32_t number)
{
    struct run_fault *f = fault_find(l->r, number);

    if (f != NULL) {
        /* The faults since its planned end were not followed. */
        if (f->ended && l->r->faults + l->r->faults_count > f + 1) {
            f->tolerated = 0;
        }
        f->effective = true;
        f->is_pending = false;
        f->why[0] = '\0';
        f->ended = true;
        f->end_ns = f->ended_ns = run_now_ns(l);
    }
}

static void effects_note(struct run *r, const struct nemesis *nemesis)
{
    const struct nemesis_effect *effect;

    for (uint32_t slot = 0; (effect = nemesis_effect(nemesis, slot)) != NULL; slot++) {
        struct run_fault *f = effect->fault != 0 ? fault_find(r, effect->fault) : NULL;

        if (f != NULL) {
            f->effect = *effect;
            f->copy = effect->copy;
            if (effect->name != NULL) {
                snprintf(f->text, sizeof f->text, "%s", effect->name);
            }
        }
    }
}

/* A fault is tolerated at the nodes that had to serve after each step during it. */
static void tolerated_note(struct run *r, const struct local *t)
{
    for (struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        if (!f->ended) {
            f->tolerated &= t->outcome.prepared_ms == 0 ? t->tolerated : 0;
        }
    }
}

static bool has_long_faults(const struct options *o)
{
    const uint32_t fault_ms = o->fault_ms != 0 ? o->fault_ms : options_period_ms(o) / 2;

    return options_tests_guarantees(o) ||
           KV_MAX(fault_ms, o->long_partition_ms) >= o->recovery_max_ms;
}

static void job_work(uv_work_t *job)
{
    struct run_loop *l = job->data;
    struct local *t = l->state;

    if (l->phase == RUN_HEAL) {
        nemesis_heal(t->nemesis, RUN_HEAL_MS, &t->outcome);
    } else if (t->job_works) {
        nemesis_work(t->nemesis, &t->outcome);
    } else {
        nemesis_do(t->nemesis, &t->step, &t->outcome);
    }
    if (l->phase != RUN_HEAL && t->outcome.value[0] != '\0' &&
        has_long_faults(l->r->o)) {
        t->tolerated = nemesis_tolerated(t->nemesis);
    }
    for (uint32_t i = 0; t->outcome.value[0] != '\0' && i < l->r->o->nodes; i++) {
        struct cluster_node_info node;

        cluster_node(t->cluster, i + 1, &node);
        t->pids[i] = node.pid;
    }
}

static void job_done(uv_work_t *job, int status)
{
    struct run_loop *l = job->data;
    struct local *t = l->state;
    struct run_fault *f = t->fault;

    (void)status; /* Jobs are never canceled. */
    t->job_runs = false;
    for (uint32_t i = 0; t->outcome.value[0] != '\0' && i < l->r->o->nodes; i++) {
        l->r->nodes[i].pid = t->pids[i];
    }
    task_note(l, t->outcome.finished);
    task_note(l, t->outcome.finished_job);
    effects_note(l->r, t->nemesis);
    t->is_schedule_held = nemesis_holds_schedule(t->nemesis);
    if (l->phase == RUN_HEAL) {
        run_heal_end(l, t->outcome.effective, t->outcome.value, t->outcome.why);
        beside_heal_end(t->beside, t->outcome.effective);
        return;
    }
    tolerated_note(l->r, t);
    if (t->job_works) {
        /* A task that has nothing to report is advanced again after a pause. */
        if (t->outcome.value[0] != '\0') {
            run_nemesis_row(l, "task", t->outcome.value);
        } else {
            t->work_ns = run_now_ns(l) + NEMESIS_WORK_MS * NS_PER_MS;
        }
        return;
    }
    run_nemesis_row(l, t->step.f, t->outcome.value);
    if (f != NULL && t->step.begins) {
        f->begin_ns += t->outcome.prepared_ms * NS_PER_MS;
        f->begun_ns = run_now_ns(l);
        if (t->step.is_listed) {
            t->held_ns =
                f->begin_ns - l->r->times.clean_ns - (int64_t)t->step.at_ms * NS_PER_MS;
        }
        /* Service during a partition that never began would prove nothing. */
        f->tolerated = t->step.is_listed && !t->outcome.effective ? 0 : t->tolerated;
        f->healthy = t->outcome.healthy;
        f->effective = t->outcome.effective;
        f->is_pending = t->outcome.pending;
        snprintf(f->text, sizeof f->text, "%s", t->outcome.text);
        if (t->outcome.served_ms != 0) {
            f->serves_ns = f->begun_ns - t->outcome.served_ms * NS_PER_MS;
        }
        snprintf(f->value, sizeof f->value, "%.60s %.90s", t->step.value,
                 t->outcome.value);
        snprintf(f->why, sizeof f->why, "%.159s", t->outcome.why);
    } else if (f != NULL) {
        f->ended_ns = run_now_ns(l);
    }
    t->has_step = nemesis_next(t->nemesis, &t->step);
}

static void job_begin(struct run_loop *l)
{
    struct local *t = l->state;

    t->job_runs = true;
    t->job.data = l;
    if (uv_queue_work(&l->loop, &t->job, job_work, job_done) != 0) {
        KV_UNREACHABLE(); /* Fails only for a NULL callback. */
    }
}

/* Advances the clock of the nemesis' schedule, and returns it. */
static int64_t schedule_advance_ms(struct run_loop *l)
{
    struct local *t = l->state;
    const int64_t now_ns = run_now_ns(l);

    if (t->is_schedule_held) {
        t->held_ns += now_ns - t->tick_ns;
    }
    t->tick_ns = now_ns;
    return (now_ns - l->r->times.clean_ns - t->held_ns) / NS_PER_MS;
}

static void faults_tick(struct run_loop *l)
{
    struct local *t = l->state;
    struct run *r = l->r;
    int64_t ms = schedule_advance_ms(l);
    bool due = t->has_step && !t->is_schedule_held && (int64_t)t->step.at_ms <= ms;
    const bool must_go_on = t->has_step && t->step.is_required &&
                            r->cut_short[0] == '\0' && !l->are_clients_done;

    if (t->job_runs) {
        return;
    }
    if (!must_go_on && run_heal_begin(l)) {
        job_begin(l);
        return;
    }
    /* If both a task and a step are due, they alternate. */
    if (nemesis_has_task(t->nemesis) && run_now_ns(l) >= t->work_ns &&
        !(due && t->job_works)) {
        t->job_works = true;
        job_begin(l);
    } else if (due) {
        if (t->step.is_listed && r->program == NULL &&
            !run_group_in_use(r, &t->step.group) &&
            ms < (int64_t)t->step.at_ms +
                     KV_MIN(RUN_FRESH_KEY_MS, r->o->long_partition_ms / 4)) {
            return;
        }
        t->job_works = false;
        t->fault = fault_note(l);
        run_nemesis_row(l, t->step.f, t->step.value);
        if (t->step.begins) {
            snprintf(l->now_broken, sizeof l->now_broken, "%s %.40s", t->step.f,
                     t->step.value);
        } else {
            l->now_broken[0] = '\0';
        }
        job_begin(l);
    }
}

/* ---- the cluster ---- */

/* Starts all nodes, and with --secure adds the workload's user. */
static bool nodes_start(struct cluster *c, const struct options *o)
{
    if (cluster_start(c, CLUSTER_ALL(o->nodes)) != 0) {
        return false;
    }
    if (cluster_wait_ready(c, CLUSTER_ALL(o->nodes), RUN_READY_MS) != 0) {
        return false;
    }
    if (!o->secure) {
        return true;
    }
    return auth_admit(c, RUN_READY_MS);
}

static struct nemesis_options nemesis_options_of(const struct run_loop *l)
{
    const struct local *t = l->state;
    const struct options *o = l->r->o;
    const uint64_t phase_ms = (o->time_s - o->clean_s) * (uint64_t)MS_PER_S;

    return (struct nemesis_options){
        .text = o->nemesis,
        .seed = l->seed_nemesis,
        .copies = l->r->program != NULL ? o->copies : 0,
        .spares_copies = o->spares_copies,
        .is_encrypted = o->secure,
        .lacks_proxy = strcmp(o->env, "proxy") != 0,
        .interval_ms = options_period_ms(o),
        .fault_ms = o->fault_ms,
        .replicas = o->replicas,
        .write_quorum = o->write_quorum,
        .lead = o->lead,
        .long_partition_ms = o->long_partition_ms,
        .late_ms = phase_ms * 2 / 3,
        .has_indirect = l->r->has_indirect,
        .has_bottleneck = o->bottleneck != NULL,
        .nodes = o->nodes,
        .groups = o->groups,
        .recovery_max_ms = o->recovery_max_ms,
        .phase_ms = phase_ms,
        .lacks_disk = o->bare_disk,
        .lacks_shapes = cluster_env(t->cluster) == CLUSTER_VETH,
    };
}

static int cluster_begin(struct run_loop *l)
{
    struct local *t = l->state;
    struct run *r = l->r;
    char error[CLUSTER_ERROR_BYTES] = "";
    struct cluster_options co = {
        .nodes = r->o->nodes,
        .groups = r->o->groups,
        .lead = r->o->lead,
        .kvd = r->o->kvd,
        .kvd_old = r->o->kvd_old,
        .dir = r->dir,
        .seed = r->o->seed,
        .bare_disk = r->o->bare_disk || options_is_plain(r->o),
        .bypasses_proxy = options_is_plain(r->o),
        .secure = r->o->secure,
        .direct_only = options_is_direct_only(r->o),
        .spreads_leaders = options_spreads_leaders(r->o),
        .kvd_args = r->o->args,
    };
    struct nemesis_options no;

    if (!cluster_env_of(r->o->env, &co.env)) {
        return KV_EINVAL; /* Already checked by options_finish(). */
    }
    if (cluster_open(&co, &t->cluster, error) != 0) {
        snprintf(r->error, sizeof r->error, "environment: %s", error);
        return KV_EIO;
    }
    snprintf(r->env, sizeof r->env, "%s", cluster_env_name(t->cluster));
    r->has_indirect =
        cluster_has_indirect(t->cluster) || strcmp(r->o->indirect_links, "on") == 0;
    no = nemesis_options_of(l);
    if (nemesis_open(t->cluster, &no, &t->nemesis, error) != 0) {
        snprintf(r->error, sizeof r->error, "nemesis %s: %s", r->o->nemesis, error);
        return KV_EIO;
    }
    if (!nodes_start(t->cluster, r->o)) {
        snprintf(r->error, sizeof r->error, "the cluster did not start: %s",
                 cluster_error(t->cluster));
        return KV_EIO;
    }
    for (uint32_t i = 0; i < r->o->nodes; i++) {
        cluster_node(t->cluster, i + 1, &r->nodes[i]);
        t->endpoints[i] = r->nodes[i].client;
        /* The observer's connections would count as those of the program. */
        if (!options_is_plain(r->o)) {
            r->observed->nodes[r->observed->nodes_count++] =
                (struct observed_node){.id = i + 1, .endpoint = t->endpoints[i]};
        }
    }
    return quorum_set(r, t->cluster, RUN_READY_MS);
}

static void cluster_end(struct run_loop *l)
{
    struct local *t = l->state;
    struct run *r = l->r;

    if (t->nemesis != NULL) {
        nemesis_summary(t->nemesis, &r->nemesis);
        r->damaged = nemesis_damaged(t->nemesis);
    }
    if (t->cluster != NULL && r->error[0] == '\0' && !cluster_stands(t->cluster)) {
        snprintf(r->error, sizeof r->error, "environment: %s",
                 cluster_error(t->cluster));
    }
    bottleneck_end(t->bottleneck, r, l->begin_ns);
    if (r->error[0] == '\0') {
        status_compare(r, t->cluster, RUN_EQUAL_MS);
        liveness_check(r, t->cluster);
        eviction_check(r, t->cluster);
    }
    for (uint32_t i = 1; t->cluster != NULL && i <= r->o->nodes; i++) {
        struct cluster_node_info *n = &r->nodes[i - 1];

        cluster_node(t->cluster, i, n);
        if (r->error[0] == '\0' && n->state == CLUSTER_NODE_UP) {
            if (cluster_stop(t->cluster, CLUSTER_BIT(i), RUN_STOP_MS) != 0) {
                r->stops_late |= CLUSTER_BIT(i);
            }
            cluster_node(t->cluster, i, n); /* It may crash during shutdown. */
        }
    }
    nemesis_close(t->nemesis);
    cluster_close(t->cluster);
}

/* ---- the target ---- */

static void local_login(void *cluster, struct kv_options *options)
{
    auth_options(cluster, auth_worker(cluster), options);
}

static void local_open(struct run_loop *l)
{
    struct local *t = kv_mem_zalloc(sizeof *t);

    l->state = t;
    if (t == NULL) {
        snprintf(l->r->error, sizeof l->r->error, "out of memory");
    } else if (cluster_begin(l) == 0) {
        l->workers_options.endpoints = t->endpoints;
        l->workers_options.login = local_login;
        l->workers_options.login_ctx = t->cluster;
        l->copies = cluster_copies(t->cluster);
        eviction_begin(l->r, t->cluster);
        t->bottleneck = bottleneck_begin(l->r, t->cluster, t->nemesis);
    }
    if (t != NULL && l->r->error[0] == '\0') {
        t->beside = beside_start(l);
    }
}

/* The seed decides this, and the faults of the list are relative to the leaders. */
static void leaders_narrate(const struct run_loop *l)
{
    const struct options *o = l->r->o;
    const bool are_spread =
        o->replicas < o->nodes || (options_spreads_leaders(o) && o->lead == 0);

    if (options_tests_guarantees(o) && o->groups > 1) {
        narrate_line(&l->narrator, run_now_ns(l), "in this run, kvd %s",
                     are_spread ? "spreads the leaders over the nodes"
                                : "keeps the leaders together on one node");
    }
}

static void local_tick(struct run_loop *l)
{
    struct local *t = l->state;

    if (l->r->cut_short[0] != '\0') {
        beside_cut_short(t->beside);
    }
    stalls_sample(&t->meter, t->cluster, l->r->nodes, run_now_ns(l), &l->r->stalls,
                  &l->r->pauses);
    if (l->phase == RUN_FAULTS && !t->has_begun) {
        t->has_begun = true;
        leaders_narrate(l);
        t->has_step = nemesis_next(t->nemesis, &t->step);
    } else if (l->phase == RUN_FAULTS) {
        faults_tick(l);
    } else if (l->phase >= RUN_DRAIN) {
        bottleneck_load_end(t->bottleneck);
    }
}

static bool local_had_client(struct run_loop *l)
{
    struct local *t = l->state;
    char *text = kv_mem_zalloc(RUN_METRICS_BYTES);
    bool had_client = false;

    for (uint32_t i = 0; i < l->r->o->nodes; i++) {
        const uint64_t before = t->accepted[i];

        if (text == NULL || cluster_http(t->cluster, i + 1, "/metrics", text,
                                         RUN_METRICS_BYTES, RUN_METRICS_MS) != 200) {
            had_client = true;
            continue;
        }
        /* This counts all protocols of the client port, and not the HTTP port. */
        t->accepted[i] = liveness_metric_sum(text, "kvd_connections_accepted_total");
        if (t->accepted[i] != before) {
            had_client = true;
        }
    }
    kv_mem_free(text);
    return had_client;
}

static void signal_discard(int number)
{
    (void)number;
}

/* A first Ctrl-C asks for the checks, which now follow anyway. */
static void local_stop(struct run_loop *l)
{
    const struct sigaction once = {.sa_handler = signal_discard,
                                   .sa_flags = (int)(SA_RESETHAND | SA_RESTART)};

    if (l->signal_ns == 0) {
        (void)sigaction(SIGINT, &once, NULL);
    }
}

static void local_close(struct run_loop *l)
{
    struct local *t = l->state;

    if (t != NULL) {
        beside_join(t->beside);
        cluster_end(l);
        beside_finish(t->beside);
        kv_mem_free(t);
    }
}

const struct run_target run_local = {
    .open = local_open,
    .tick = local_tick,
    .stop = local_stop,
    .close = local_close,
    .had_client = local_had_client,
};
