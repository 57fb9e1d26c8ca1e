/* jepsen/run.c - the phases of a run. */
#include "jepsen/run_internal.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"

enum {
    RUN_TICK_MS = 10,
    RUN_FAULT_WORD_BYTES = 1024,
    RUN_SIGNAL_ECHO_MS = 1000, /* timeout(1) and make deliver one signal twice. */
};

static const int run_signals[] = {SIGINT, SIGTERM, SIGHUP};

int64_t run_now_ns(const struct run_loop *l)
{
    return (int64_t)(uv_hrtime() - l->begin_ns);
}

/* ---- the status line ---- */

static const char *phase_text(enum run_phase phase)
{
    static const char *const texts[] = {
        [RUN_CONNECT] = "connecting", [RUN_CLEAN] = "clean", [RUN_FAULTS] = "faults",
        [RUN_HEAL] = "healing",       [RUN_QUIET] = "quiet", [RUN_DRAIN] = "drain",
        [RUN_FINAL] = "final reads",  [RUN_OVER] = "over",
    };

    return texts[phase];
}

/* A program has no operations to count. */
static bool has_status_line(const struct run *r)
{
    return !r->o->quiet && r->program == NULL;
}

static void status_print(struct run_loop *l, uint64_t completed)
{
    const struct workers_count *c = &l->workers.count;
    const struct run *r = l->r;
    const char *what = l->now_broken[0] != '\0' ? l->now_broken : phase_text(l->phase);

    if (!has_status_line(r)) {
        return;
    }
    /* A terminal must not wrap the line, or the next one could not replace it. */
    printf("%s%4" PRId64 "/%u s %5" PRIu64 " ops/s  ok %-7" PRIu64
           " mismatch %-6" PRIu64 " fail %-5" PRIu64 " info %-5" PRIu64 " %-32.32s%s",
           l->tty ? "\r\033[?7l" : "", l->second_end_ns / NS_PER_S, r->o->time_s,
           completed, c->ok, c->mismatch, c->fail - c->mismatch, c->info, what,
           l->tty ? "\033[?7h" : "\n");
    fflush(stdout);
}

/* Closes the seconds that are over. */
static void seconds_count(struct run_loop *l)
{
    const struct workers_count *c = &l->workers.count;

    while (run_now_ns(l) >= l->second_end_ns) {
        status_print(l, c->ok + c->fail + c->info - l->second_count);
        l->second_count = c->ok + c->fail + c->info;
        l->second_end_ns += NS_PER_S;
    }
}

/* ---- faults ---- */

void run_nemesis_row(struct run_loop *l, const char *f, const char *value)
{
    char text[RUN_FAULT_WORD_BYTES];
    const struct history_op op = {
        .time_ns = run_now_ns(l),
        .process = HISTORY_NEMESIS,
        .type = HISTORY_INFO,
        .f = HISTORY_FAULT,
        .text = text,
    };

    snprintf(text, sizeof text, "%s %s", f, value);
    if (history_append(&l->r->history, &op, HISTORY_NIL, NULL, 0) != 0) {
        l->workers.failed = true;
    }
}

void run_cut_short(struct run_loop *l, const char *format, ...)
{
    va_list args;

    if (l->r->cut_short[0] == '\0') {
        va_start(args, format);
        vsnprintf(l->r->cut_short, sizeof l->r->cut_short, format, args);
        va_end(args);
    }
}

/* Has the current phase reached its end at `end_ns`? */
static bool phase_is_over(const struct run_loop *l, int64_t end_ns)
{
    return run_now_ns(l) >= end_ns || l->r->cut_short[0] != '\0' || l->are_clients_done;
}

struct run_fault *run_fault_add(struct run_loop *l, const char *kind, uint32_t number)
{
    struct run *r = l->r;
    struct run_fault *f;

    if (r->faults_count == RUN_FAULTS_MAX) {
        return NULL;
    }
    f = &r->faults[r->faults_count++];
    *f = (struct run_fault){.number = number, .begin_ns = run_now_ns(l)};
    snprintf(f->kind, sizeof f->kind, "%s", kind);
    return f;
}

bool run_heal_begin(struct run_loop *l)
{
    if (!phase_is_over(l, l->r->o->time_s * NS_PER_S)) {
        return false;
    }
    l->r->times.faults_ns = run_now_ns(l);
    l->phase = RUN_HEAL;
    run_nemesis_row(l, "heal", "nil");
    return true;
}

void run_heal_end(struct run_loop *l, bool is_healed, const char *value,
                  const char *why)
{
    struct run *r = l->r;

    run_nemesis_row(l, "healed", value);
    r->healed = is_healed;
    snprintf(r->heal_why, sizeof r->heal_why, "%s", why);
    r->times.heal_ns = run_now_ns(l);
    l->now_broken[0] = '\0';
    l->phase = RUN_QUIET;
}

/* ---- phases ---- */

void run_clients_idle(struct run_loop *l)
{
    struct run *r = l->r;

    if (l->phase == RUN_DRAIN) {
        r->times.drain_ns = run_now_ns(l);
        l->phase = RUN_FINAL;
        l->clients->finish(l);
        return;
    }
    KV_ASSERT(l->phase == RUN_FINAL);
    r->times.final_ns = run_now_ns(l);
    l->phase = RUN_OVER;
    uv_stop(&l->loop);
}

/* Records a pause that has just ended, and gives that time back to the final reads. */
static void pauses_note(struct run_loop *l)
{
    struct run *r = l->r;
    int64_t paused_ns;

    (void)stalls_tick(&r->pauses, run_now_ns(l));
    paused_ns = stalls_overlap_ns(&r->pauses, 0, INT64_MAX);
    if (l->phase == RUN_FINAL) {
        l->workers.final_end_ns += (uint64_t)(paused_ns - l->paused_ns);
    }
    l->paused_ns = paused_ns;
}

static void run_on_tick(uv_timer_t *timer)
{
    struct run_loop *l = timer->data;
    struct run *r = l->r;

    if (l->phase == RUN_CONNECT) {
        return; /* The tick only ends each UV_RUN_ONCE. */
    }
    pauses_note(l);
    seconds_count(l);
    if (run_now_ns(l) >= l->poll_ns) {
        l->poll_ns = run_now_ns(l) + OBSERVED_POLL_MS * NS_PER_MS;
        observer_poll(&l->observer);
        narrate_faults(&l->narrator, r, run_now_ns(l));
    }
    if (l->phase == RUN_CLEAN && phase_is_over(l, r->o->clean_s * NS_PER_S)) {
        r->times.clean_ns = run_now_ns(l);
        r->clean_rate = (double)(l->workers.count.ok + l->workers.count.fail) * 1e3 /
                        KV_MAX(stalls_excluded_ms(&r->pauses, 0, run_now_ns(l)), 1.0);
        l->phase = RUN_FAULTS;
    } else if (l->phase == RUN_QUIET &&
               phase_is_over(l, r->times.heal_ns + r->o->quiet_s * NS_PER_S)) {
        r->times.quiet_ns = run_now_ns(l);
        l->phase = RUN_DRAIN;
        l->clients->stop(l);
    }
    if (l->clients->tick != NULL && r->error[0] == '\0') {
        l->clients->tick(l);
    }
    if (l->workers.failed) {
        snprintf(r->error, sizeof r->error, "cannot append to the history");
    } else if (r->error[0] == '\0') {
        l->target->tick(l);
    }
    if (r->error[0] != '\0') {
        uv_stop(&l->loop);
    }
}

static void run_on_signal(uv_signal_t *handle, int number)
{
    struct run_loop *l = handle->data;
    const char *name = number == SIGINT   ? "Ctrl-C"
                       : number == SIGHUP ? "SIGHUP"
                                          : "SIGTERM";
    const char *next = "healing and checking the run so far";

    if (options_is_plain(l->r->o)) {
        next = "waiting for the program to exit";
    } else if (strcmp(l->r->o->nemesis, "none") == 0 &&
               l->r->o->long_partition_ms == 0) {
        next = "checking the run so far";
    }
    if (l->signal_ns == 0) {
        l->signal = number;
        l->signal_ns = uv_hrtime();
        run_cut_short(l, "interrupted by %s", name);
        fprintf(stderr, "%skvjepsen: %s; interrupt again to skip that\n",
                l->tty ? "\n" : "", next);
    } else if (uv_hrtime() - l->signal_ns >= RUN_SIGNAL_ECHO_MS * NS_PER_MS) {
        snprintf(l->r->error, sizeof l->r->error, "interrupted by %s", name);
        uv_stop(&l->loop);
    }
}

static void signals_open(struct run_loop *l)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(run_signals); i++) {
        struct sigaction old = {.sa_handler = SIG_DFL};

        uv_signal_init(&l->loop, &l->signals[i]);
        l->signals[i].data = l;
        (void)sigaction(run_signals[i], NULL, &old);
        /* nohup ignores SIGHUP. */
        if (!l->target->is_beside &&
            (run_signals[i] != SIGHUP || old.sa_handler != SIG_IGN)) {
            uv_signal_start(&l->signals[i], run_on_signal, run_signals[i]);
        }
    }
}

static void loop_open(struct run_loop *l)
{
    int rc = uv_loop_init(&l->loop);

    KV_ASSERT(rc == 0);
    l->begin_ns = uv_hrtime();
    l->second_end_ns = NS_PER_S;
    l->tty = isatty(STDOUT_FILENO) == 1;
    l->narrator.out = options_is_temporary(l->r->o) ? stderr : stdout;
    l->narrator.has_status_line = l->tty && has_status_line(l->r);
    l->observer.observed = l->r->observed;
    l->observer.pauses = &l->r->pauses;
    uv_timer_init(&l->loop, &l->tick);
    l->tick.data = l;
    signals_open(l);
    uv_timer_start(&l->tick, run_on_tick, RUN_TICK_MS, RUN_TICK_MS);
    if (l->clients->open != NULL) {
        l->clients->open(l);
    }
}

static void loop_close(struct run_loop *l)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(run_signals); i++) {
        uv_close((uv_handle_t *)&l->signals[i], NULL);
    }
    if (l->target->stop != NULL) {
        l->target->stop(l);
    }
    observer_close(&l->observer);
    observed_end(l->r->observed, run_now_ns(l));
    l->clients->close(l);
    uv_close((uv_handle_t *)&l->tick, NULL);
    uv_run(&l->loop, UV_RUN_DEFAULT); /* Also waits for a job under way. */
    uv_loop_close(&l->loop);
}

/* Lets clients and nemesis work. */
static void loop_run(struct run_loop *l)
{
    struct run *r = l->r;

    loop_open(l);
    if (r->error[0] == '\0' && observer_open(&l->observer, &l->workers_options) != 0) {
        snprintf(r->error, sizeof r->error, "cannot create the clients");
    }
    if (r->error[0] == '\0') {
        l->begin_ns = l->observer.begin_ns = uv_hrtime();
        l->phase = RUN_CLEAN;
        l->clients->start(l);
        uv_run(&l->loop, UV_RUN_DEFAULT);
        if (l->narrator.has_status_line) {
            printf("\r\033[K");
        }
    }
    loop_close(l);
}

static struct workers_options workers_options_of(struct run_loop *l, uint64_t seed)
{
    struct run *r = l->r;

    return (struct workers_options){
        .loop = &l->loop,
        .workload = r->workload,
        .setup = {.keys = r->o->keys,
                  .workers = r->o->concurrency,
                  .nodes = r->o->nodes,
                  .ops_per_key = r->o->ops_per_key,
                  .deadline_ms = r->o->deadline_ms},
        .rate = r->o->rate,
        .deadline_ms = r->o->deadline_ms,
        .level = options_level(r->o) == KV_LEVEL_DEFAULT ? r->workload->level
                                                         : options_level(r->o),
        .seed = seed,
        .history = &r->history,
    };
}

int run_cluster(struct run *r, const struct run_target *target, void *state)
{
    struct run_loop *l = kv_mem_zalloc(sizeof *l);
    struct prng seeds;

    if (l == NULL) {
        return KV_ENOMEM;
    }
    l->r = r;
    l->target = target;
    l->state = state;
    l->clients = r->program != NULL ? &run_program : &run_workers;
    prng_init(&seeds, r->o->seed);
    l->workers_options = workers_options_of(l, prng_next(&seeds));
    l->seed_nemesis = prng_next(&seeds);
    target->open(l);
    if (r->error[0] == '\0' && l->clients->prepare != NULL) {
        l->clients->prepare(l);
    }
    if (r->error[0] == '\0') {
        loop_run(l);
    }
    if (l->clients->free != NULL) {
        l->clients->free(l);
    }
    if (target->close != NULL) {
        target->close(l);
    }
    kv_mem_free(l);
    run_recoveries(r);
    return r->error[0] == '\0' ? 0 : KV_EIO;
}
