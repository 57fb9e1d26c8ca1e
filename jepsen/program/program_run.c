/* jepsen/program/program_run.c - a user's program as the clients of a run.
 *
 *   clean, faults   The copies run. The faults end early when all have exited, or when
 *                   one has failed.
 *   heal, quiet     The copies go on, until they exit or --quiet is over.
 *   drain           The remaining copies get SIGTERM, and later SIGKILL. In a run
 *                   without faults, Ctrl-C gives them SIGINT instead of SIGTERM.
 *   final           The check runs, unless a copy has failed. */
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/io/monotonic.h"
#include "jepsen/env/descendants.h"
#include "jepsen/program/environment.h"
#include "jepsen/program/output.h"
#include "jepsen/program/reaper.h"
#include "jepsen/program/recorder.h"

enum {
    TERM_WAIT_S = 10, /* From SIGTERM to SIGKILL. */
    READ_BYTES = 16 * 1024,
    LAST_READS_MAX = 64,     /* After the exit; a terminal or a pipe holds less. */
    EXIT_AFTER_SIGNAL = 128, /* Shells add the signal's number to this. */
};

/* A copy or the check while the run lasts. */
struct process {
    struct runner *runner;
    struct program_command *command;
    struct copy *copy; /* NULL for the check. */
    struct reaper reaper;
    struct output_partial partial;
    uv_poll_t readable;
    bool is_polled;
    bool loops;
    bool is_terminated;
    bool is_interrupted; /* It was terminated with SIGINT. */
    bool is_killed;
    uint32_t crashes;  /* That the output has reported. */
    uint64_t first_ns; /* In the reaper: monotonic_ns() of the first start. */
    int64_t kill_ns;   /* The awake_ns() at which it gets SIGKILL; 0: none yet. */
};

struct runner {
    struct run_loop *l;
    struct program *program;
    struct process processes[COPIES_MAX + 1]; /* Like program->commands. */
    struct output output;
    struct recorder *recorder; /* NULL without faults. */
    bool has_started;
};

/* The clock of the timeouts, which stands still while kvjepsen is suspended. */
static int64_t awake_ns(const struct run_loop *l)
{
    return run_now_ns(l) - l->paused_ns;
}

static bool is_running(const struct process *p)
{
    return p->command->state == PROGRAM_RUNNING;
}

static uint32_t state_count(const struct program *program, enum program_state state)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < program->count; i++) {
        if (program->commands[i].state == state) {
            count++;
        }
    }
    return count;
}

/* ---- one process ---- */

/* Returns the result of read(). */
static ssize_t output_read(struct process *p)
{
    uint8_t bytes[READ_BYTES];
    ssize_t len = read(p->reaper.output, bytes, sizeof bytes);

    if (len > 0) {
        output_add(&p->runner->output, p->command, &p->partial,
                   kv_bytes(bytes, (size_t)len), run_now_ns(p->runner->l));
    }
    return len;
}

static void on_readable(uv_poll_t *handle, int status, int events)
{
    ssize_t len = output_read(handle->data);

    (void)status, (void)events;
    /* A terminal reports its end as EIO. */
    if (len == 0 || (len < 0 && errno != EAGAIN && errno != EINTR)) {
        uv_poll_stop(handle);
    }
}

static void process_start(struct process *p)
{
    struct run_loop *l = p->runner->l;

    if (uv_poll_init(&l->loop, &p->readable, p->reaper.output) != 0) {
        snprintf(l->r->error, sizeof l->r->error, "cannot read the program's output");
        return;
    }
    p->is_polled = true;
    p->readable.data = p;
    uv_poll_start(&p->readable, UV_READABLE, on_readable);
    if (p->copy != NULL) {
        p->copy->root = p->reaper.pid;
    }
    p->command->state = PROGRAM_RUNNING;
    p->command->begin_ns = run_now_ns(l);
    reaper_start(&p->reaper);
}

static void process_terminate(struct process *p)
{
    const struct run_loop *l = p->runner->l;

    p->is_terminated = true;
    p->is_interrupted = l->signal == SIGINT && options_is_plain(l->r->o);
    p->kill_ns = awake_ns(l) + TERM_WAIT_S * NS_PER_S;
    if (p->is_interrupted) {
        reaper_interrupt(&p->reaper);
    } else {
        reaper_terminate(&p->reaper);
    }
}

static bool has_ended_by(int status, int number)
{
    if (WIFSIGNALED(status)) {
        return WTERMSIG(status) == number;
    }
    return WEXITSTATUS(status) == EXIT_AFTER_SIGNAL + number;
}

/* Sets the command's state and the words for its end. */
static void end_judge(const struct process *p, int status)
{
    struct program_command *c = p->command;
    const bool was_killed = p->is_killed && has_ended_by(status, SIGKILL);
    const int number = p->is_interrupted ? SIGINT : SIGTERM;
    const char *name = p->is_interrupted ? "SIGINT" : "SIGTERM";

    c->state = PROGRAM_FAILED;
    if (p->is_terminated && was_killed) {
        c->state = PROGRAM_STOPPED;
        snprintf(c->end, sizeof c->end, "was stopped with SIGKILL, %d s after %s",
                 TERM_WAIT_S, name);
    } else if (p->is_terminated && has_ended_by(status, number)) {
        c->state = PROGRAM_STOPPED;
        snprintf(c->end, sizeof c->end, "was stopped with %s", name);
    } else if (was_killed) {
        snprintf(c->end, sizeof c->end, "did not exit within %u s (--check-timeout)",
                 p->runner->l->r->o->check_timeout_s);
    } else if (WIFSIGNALED(status)) {
        snprintf(c->end, sizeof c->end, "was killed by signal %d (%s)",
                 WTERMSIG(status), strsignal(WTERMSIG(status)));
    } else {
        c->state = WEXITSTATUS(status) == 0 ? PROGRAM_PASSED : PROGRAM_FAILED;
        snprintf(c->end, sizeof c->end, "exited with status %d", WEXITSTATUS(status));
    }
    /* After an interruption, an error may only be the answer to kvjepsen's signal. */
    if (c->state == PROGRAM_FAILED && p->is_terminated &&
        p->runner->l->signal_ns != 0) {
        c->state = PROGRAM_STOPPED;
    }
}

static void start_failure_report(const struct process *p, int error)
{
    struct run *r = p->runner->l->r;
    const char *name = p->copy != NULL ? r->o->program[0] : "/bin/sh";
    const char *remedy = "give the path of an executable file";

    if (error == EACCES) {
        remedy = "make it executable, or name its interpreter first";
    } else if (strchr(name, ' ') != NULL) {
        remedy = "give each word as its own argument, or use: -- sh -c 'COMMAND'";
    } else if (error == ENOENT && access(name, F_OK) == 0) {
        if (strchr(name, '/') == NULL) {
            remedy = "write ./ before a program in this directory";
        } else {
            remedy = "check the interpreter in its first line, and its line ends";
        }
    }
    snprintf(r->error, sizeof r->error, "cannot run %.300s: %s; %s", name,
             strerror(error), remedy);
}

static void crash_report(struct process *p)
{
    char text[sizeof p->copy->crash_text + 32];

    if (p->copy == NULL || p->crashes == p->copy->crashes) {
        return;
    }
    p->crashes = p->copy->crashes;
    snprintf(text, sizeof text, "was killed%s, and starts again", p->copy->crash_text);
    output_event(&p->runner->output, p->command, &p->partial, text,
                 (int64_t)(p->copy->crash_ns - p->runner->l->begin_ns));
}

static void process_poll(struct process *p)
{
    const int64_t now_ns = awake_ns(p->runner->l);
    struct reaper_end end;

    crash_report(p);
    if (!reaper_poll(&p->reaper, &end)) {
        if (p->kill_ns != 0 && now_ns >= p->kill_ns && !p->is_killed) {
            p->is_killed = true;
            reaper_kill(&p->reaper);
        }
        return;
    }
    for (int i = 0; i < LAST_READS_MAX && output_read(p) > 0; i++) {
    }
    if (p->copy != NULL) {
        p->copy->root = 0;
    }
    p->command->end_ns = run_now_ns(p->runner->l);
    end_judge(p, end.wait_status);
    if (end.start_errno != 0) {
        start_failure_report(p, end.start_errno);
    } else if (!options_is_temporary(p->runner->l->r->o)) {
        output_event(&p->runner->output, p->command, &p->partial, p->command->end,
                     p->command->end_ns);
    }
}

/* ---- life ---- */

static void process_prepare(void *ctx, bool is_first)
{
    struct process *p = ctx;
    const struct run_loop *l = p->runner->l;
    const uint32_t number = (uint32_t)(p - p->runner->processes) + 1;

    if (is_first) {
        p->first_ns = monotonic_ns();
        environment_set(l, p->copy != NULL ? number : 0);
    }
    environment_seconds_set(l->r->o, (int64_t)(monotonic_ns() - p->first_ns));
}

static int process_open(struct runner *runner, uint32_t at)
{
    const struct options *o = runner->l->r->o;
    const char *check[] = {"/bin/sh", "-c", o->check, NULL};
    struct process *p = &runner->processes[at];
    struct reaper_command command = {.inherits_stdio = options_is_temporary(o),
                                     .prepare = process_prepare,
                                     .ctx = p};

    p->runner = runner;
    p->command = &runner->program->commands[at];
    if (at < o->copies) {
        p->copy = &runner->l->copies->list[at];
        command.argv = o->program;
        p->loops = command.loops = o->loops;
        snprintf(p->command->name, sizeof p->command->name, "copy %u", at + 1);
    } else {
        command.argv = (char *const *)(uintptr_t)check;
        snprintf(p->command->name, sizeof p->command->name, "check");
    }
    return reaper_open(&p->reaper, &command);
}

static int files_create(struct runner *runner)
{
    struct run *r = runner->l->r;
    char path[CLUSTER_PATH_BYTES + 32];

    snprintf(path, sizeof path, "%s/" ENVIRONMENT_DIR_NAME, r->dir);
    if (mkdir(path, 0777) == 0) {
        snprintf(path, sizeof path, "%s/" PROGRAM_LOG_NAME, r->dir);
        runner->output.log = fopen(path, "we");
    }
    if (runner->output.log == NULL) {
        snprintf(r->error, sizeof r->error, "%.400s: %s", path, strerror(errno));
        return KV_EIO;
    }
    return 0;
}

static void runner_prepare(struct run_loop *l)
{
    struct run *r = l->r;
    struct runner *runner = kv_mem_zalloc(sizeof *runner);

    l->clients_state = runner;
    if (runner == NULL) {
        snprintf(r->error, sizeof r->error, "out of memory");
        return;
    }
    runner->l = l;
    runner->program = r->program;
    runner->output.narrator = &l->narrator;
    l->copies->count = r->o->copies;
    r->program->copies = r->o->copies;
    r->program->count = r->o->copies;
    if (r->o->check != NULL) {
        r->program->count++;
    }
    r->program->sees_traffic = strcmp(r->env, "proxy") == 0 && !options_is_plain(r->o);
    r->program->has_connected = !r->program->sees_traffic;
    if (!descendants_are_listed()) {
        snprintf(r->error, sizeof r->error,
                 "/proc does not list the children of a process; testing a program "
                 "needs a kernel with CONFIG_PROC_CHILDREN");
        return;
    }
    if (files_create(runner) != 0) {
        return;
    }
    for (uint32_t i = 0; i < r->program->count; i++) {
        if (process_open(runner, i) != 0) {
            snprintf(r->error, sizeof r->error, "cannot start a process: %s",
                     strerror(errno));
            return;
        }
    }
}

static void copies_start(struct runner *runner)
{
    runner->has_started = true;
    for (uint32_t i = 0; i < runner->program->copies; i++) {
        process_start(&runner->processes[i]);
    }
}

/* Without a clean phase, the round's first fault must see the program's first request.
 * Otherwise the verdict on a short program would depend on which of them is faster. */
static bool awaits_first_fault(const struct run_loop *l)
{
    const struct run *r = l->r;

    if (r->o->clean_s > 0 || strcmp(r->o->nemesis, NEMESIS_ROUND) != 0) {
        return false;
    }
    return l->phase <= RUN_FAULTS &&
           (r->faults_count == 0 || r->faults[0].begun_ns == 0);
}

static void runner_open(struct run_loop *l)
{
    struct runner *runner = l->clients_state;

    if (options_is_plain(l->r->o)) {
        (void)l->target->had_client(l); /* So far, the clients were kvjepsen's. */
    } else {
        runner->recorder = recorder_open(l);
    }
}

static void runner_start(struct run_loop *l)
{
    const struct options *o = l->r->o;

    if (options_is_plain(o)) {
        return;
    }
    narrate_line(&l->narrator, 0,
                 "starting %u %s on %u node%s, with faults for up to %u s", o->copies,
                 o->copies > 1 ? "copies" : "copy", o->nodes, o->nodes > 1 ? "s" : "",
                 o->time_s);
}

/* Ends the run if kvjepsen itself can no longer do its work. */
static void harness_check(struct runner *runner)
{
    const struct copies *copies = runner->l->copies;
    struct run *r = runner->l->r;

    if (fflush(runner->output.log) != 0) {
        snprintf(r->error, sizeof r->error, "%.400s/" PROGRAM_LOG_NAME ": %s", r->dir,
                 strerror(errno));
    }
    if (copies->lookup_errno != 0) {
        snprintf(r->error, sizeof r->error,
                 "cannot find the process of a connection: %s; testing a program needs "
                 "a kernel with CONFIG_INET_DIAG",
                 strerror(copies->lookup_errno));
    }
    if (copies->refused > 0) {
        snprintf(r->error, sizeof r->error,
                 "the proxy has no room for more connections; open fewer, or raise the "
                 "hard limit on open files");
    }
}

static void races_note(struct run_loop *l)
{
    struct race_record *races = &l->r->program->races;

    copies_lock(l->copies);
    *races = l->copies->trigger.race.record;
    copies_unlock(l->copies);
    races->hold.ms -= l->begin_ns / NS_PER_MS;
    for (enum race_hazard hazard = 0; hazard < RACE_HAZARDS; hazard++) {
        races->findings[hazard].ms -= l->begin_ns / NS_PER_MS;
    }
}

static void runner_tick(struct run_loop *l)
{
    struct runner *runner = l->clients_state;
    const struct program *program = runner->program;
    struct run *r = l->r;
    bool is_idle, has_failed;

    if (!runner->has_started) {
        if (awaits_first_fault(l)) {
            return;
        }
        copies_start(runner);
    }
    for (uint32_t i = 0; i < program->count; i++) {
        struct process *p = &runner->processes[i];

        if (is_running(p) && l->phase == RUN_FINAL && r->cut_short[0] != '\0' &&
            !p->is_terminated) {
            process_terminate(p);
        }
        if (p->copy != NULL && p->copy->bytes > 0) {
            r->program->has_connected = true;
        }
        if (p->loops && l->phase >= RUN_QUIET) {
            p->loops = false;
            reaper_loop_end(&p->reaper);
        }
        if (is_running(p)) {
            process_poll(p);
        }
    }
    r->program->is_unreadable = l->copies->has_opaque && !l->copies->has_request;
    races_note(l);
    /* A fault is announced after its probe, and the lines since its start follow it. */
    narrate_faults(&l->narrator, r, run_now_ns(l));
    output_narrate(&runner->output, narrate_complete_ns(&l->narrator, r));
    recorder_tick(runner->recorder);
    harness_check(runner);
    is_idle = state_count(program, PROGRAM_RUNNING) == 0;
    has_failed = state_count(program, PROGRAM_FAILED) > 0;
    l->are_clients_done = is_idle || has_failed;
    if (is_idle && l->phase == RUN_FINAL) {
        is_idle = recorder_drain(runner->recorder);
    }
    if (is_idle && (l->phase == RUN_DRAIN || l->phase == RUN_FINAL)) {
        run_clients_idle(l);
    }
}

static void runner_stop(struct run_loop *l)
{
    struct runner *runner = l->clients_state;

    for (uint32_t i = 0; i < runner->program->copies; i++) {
        if (is_running(&runner->processes[i])) {
            process_terminate(&runner->processes[i]);
        }
    }
}

static void runner_finish(struct run_loop *l)
{
    struct runner *runner = l->clients_state;
    struct process *check = &runner->processes[runner->program->copies];
    const struct run *r = l->r;

    /* The check's connections must not count either. */
    if (options_is_plain(r->o)) {
        r->program->has_connected = l->target->had_client(l);
    }
    /* In these cases its failure would say nothing new about the program. */
    if (r->o->check == NULL || state_count(runner->program, PROGRAM_FAILED) > 0 ||
        r->cut_short[0] != '\0' || !r->healed) {
        return;
    }
    process_start(check);
    check->kill_ns = awake_ns(l) + r->o->check_timeout_s * NS_PER_S;
}

static void runner_close(struct run_loop *l)
{
    struct runner *runner = l->clients_state;

    output_narrate(&runner->output, INT64_MAX);
    recorder_close(runner->recorder);
    for (uint32_t i = 0; i < runner->program->count; i++) {
        struct process *p = &runner->processes[i];

        reaper_kill(&p->reaper);
        if (p->is_polled) {
            uv_close((uv_handle_t *)&p->readable, NULL);
        }
    }
}

/* The reapers are reaped only now, when no step of the nemesis can use their pids. */
static void runner_free(struct run_loop *l)
{
    struct runner *runner = l->clients_state;

    if (runner == NULL) {
        return;
    }
    for (uint32_t i = 0; i < runner->program->count; i++) {
        struct process *p = &runner->processes[i];

        if (p->copy != NULL) {
            p->copy->root = 0;
        }
        reaper_close(&p->reaper);
    }
    if (runner->output.log != NULL) {
        (void)fclose(runner->output.log); /* Each tick has flushed it. */
    }
    kv_mem_free(runner);
}

const struct run_clients run_program = {
    .prepare = runner_prepare,
    .open = runner_open,
    .start = runner_start,
    .tick = runner_tick,
    .stop = runner_stop,
    .finish = runner_finish,
    .close = runner_close,
    .free = runner_free,
};
