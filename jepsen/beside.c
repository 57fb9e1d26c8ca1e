/* jepsen/beside.c - runs that follow the phases of the main run; see beside.h. */
#include "jepsen/beside.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "common/base/arena.h"
#include "jepsen/judge.h"
#include "jepsen/report/report.h"
#include "jepsen/store.h"

/* How far the main run is. */
enum main_state {
    MAIN_FAULTS,
    MAIN_HEALED,
    MAIN_NOT_HEALED,
    MAIN_FAILED,
};

struct side {
    struct beside *beside;
    struct options options;
    struct run run;
    char prefix[WORKLOAD_PREFIX_BYTES];
    uv_thread_t thread;
};

struct beside {
    struct run *main;
    struct workers_options access; /* The main run's endpoints and login. */
    _Atomic enum main_state state;
    _Atomic bool is_cut_short;
    char store[CLUSTER_PATH_BYTES + sizeof "/beside"];
    struct side sides[OPTIONS_BESIDE_MAX];
    uint32_t count; /* Those whose thread was started. */
};

/* ---- a workload's thread ---- */

static void side_open(struct run_loop *l)
{
    const struct side *s = l->state;

    l->workers_options.endpoints = s->beside->access.endpoints;
    l->workers_options.login = s->beside->access.login;
    l->workers_options.login_ctx = s->beside->access.login_ctx;
    l->workers_options.prefix = s->prefix;
}

static void side_tick(struct run_loop *l)
{
    const struct side *s = l->state;
    enum main_state state = s->beside->state;

    if (s->beside->is_cut_short) {
        run_cut_short(l, "the main run was interrupted");
    }
    if (state == MAIN_FAILED) {
        snprintf(l->r->error, sizeof l->r->error, "the main run has failed");
    } else if (l->phase == RUN_FAULTS) {
        (void)run_heal_begin(l);
    } else if (l->phase == RUN_HEAL && state != MAIN_FAULTS) {
        run_heal_end(l, state == MAIN_HEALED, "nil", "");
    }
}

static void side_run(void *argument)
{
    static const struct run_target target = {
        .open = side_open, .tick = side_tick, .is_beside = true};
    struct side *s = argument;

    int rc = run_cluster(&s->run, &target, s);

    if (rc != 0 && s->run.error[0] == '\0') {
        snprintf(s->run.error, sizeof s->run.error, "out of memory");
    }
}

/* ---- the main thread ---- */

static bool side_start(struct beside *b, struct side *s, const char *workload)
{
    s->beside = b;
    s->options = *b->main->o;
    s->options.workload = s->options.name = workload;
    s->options.read_level = NULL;
    s->options.seed += b->count + 1;
    s->options.store = b->store;
    s->options.quiet = true;
    snprintf(s->prefix, sizeof s->prefix, "beside%u/", b->count + 1);
    if (run_open(&s->run, &s->options) != 0) {
        return false;
    }
    if (uv_thread_create(&s->thread, side_run, s) != 0) {
        run_close(&s->run);
        return false;
    }
    return true;
}

struct beside *beside_start(struct run_loop *l)
{
    struct run *r = l->r;
    struct beside *b;

    if (r->o->beside_count == 0) {
        return NULL;
    }
    b = kv_mem_zalloc(sizeof *b);
    if (b == NULL) {
        snprintf(r->error, sizeof r->error, "out of memory");
        return NULL;
    }
    l->workers_options.prefix = "main/";
    b->main = r;
    b->access = l->workers_options;
    snprintf(b->store, sizeof b->store, "%s/beside", r->dir);
    for (; b->count < r->o->beside_count; b->count++) {
        if (!side_start(b, &b->sides[b->count], r->o->beside_names[b->count])) {
            snprintf(r->error, sizeof r->error, "--beside: out of memory or threads");
            break;
        }
    }
    return b;
}

void beside_cut_short(struct beside *b)
{
    if (b != NULL) {
        b->is_cut_short = true;
    }
}

void beside_heal_end(struct beside *b, bool is_healed)
{
    if (b != NULL) {
        b->state = is_healed ? MAIN_HEALED : MAIN_NOT_HEALED;
    }
}

void beside_join(struct beside *b)
{
    if (b != NULL && b->main->error[0] != '\0') {
        b->state = MAIN_FAILED;
    }
    for (uint32_t i = 0; b != NULL && i < b->count; i++) {
        (void)uv_thread_join(&b->sides[i].thread);
    }
}

/* Gives a workload's run what only the main run knows, for its report. */
static void cluster_facts_copy(struct run *to, const struct run *from)
{
    memcpy(to->command, from->command, sizeof to->command);
    memcpy(to->env, from->env, sizeof to->env);
    memcpy(to->nodes, from->nodes, sizeof to->nodes);
    memcpy(to->faults, from->faults, from->faults_count * sizeof *to->faults);
    to->faults_count = from->faults_count;
    *to->observed = *from->observed;
    to->nemesis = from->nemesis;
    to->damaged = from->damaged;
    to->stalls = from->stalls;
    to->pauses = from->pauses;
    run_recoveries(to);
}

/* Judges a workload's run and stores its report. Returns false on an error. */
static bool side_store(struct run *r, struct run *side)
{
    if (store_begin(side) != 0) {
        return false;
    }
    cluster_facts_copy(side, r);
    judge_beside(r, side);
    if (store_write(side) != 0) {
        return false;
    }
    if (report_write(side) != 0) {
        return false;
    }
    return report_index(side->o->store) == 0;
}

static void side_finish(struct run *r, struct run *side)
{
    if (side->error[0] == '\0' && side_store(r, side)) {
        return;
    }
    snprintf(r->error, sizeof r->error, "--beside %.32s: %.400s", side->workload->name,
             side->error[0] != '\0' ? side->error : "cannot write the report");
}

void beside_finish(struct beside *b)
{
    for (uint32_t i = 0; b != NULL && i < b->count; i++) {
        if (b->main->error[0] == '\0') {
            side_finish(b->main, &b->sides[i].run);
        }
        run_close(&b->sides[i].run);
    }
    kv_mem_free(b);
}
