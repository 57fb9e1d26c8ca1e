/* tests/client/test_kvctl_child.c - the guarantees of client/kvctl/core/child.h.
 * Tier: test, no-tsan */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>
#include <uv.h>

#include "client/kvctl/core/child.h"

enum {
    HANG_SECONDS = 120,
    LONG_LEASE_MS = 60000,
};

/* Scripts write lines to descriptor 8 and read lines from their stdin. */
static int from_script[2], to_script[2];
static struct arena scratch;

/* If set, the clock of this process and of the supervisors that it starts. */
static _Atomic uint64_t *frozen_ms;

uint64_t uv_hrtime(void)
{
    struct timespec now;

    if (frozen_ms != NULL) {
        return *frozen_ms * 1000000;
    }
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static int setup(void **state)
{
    static const struct sigaction usual = {.sa_handler = SIG_DFL};

    (void)state;
    frozen_ms = NULL;
    (void)alarm(HANG_SECONDS);
    (void)sigaction(SIGINT, &usual, NULL);
    (void)sigaction(SIGHUP, &usual, NULL);
    arena_init(&scratch, 16 * 1024, 0);
    assert_int_equal(dup2(STDERR_FILENO, 8), 8); /* Keeps the pipes away from it. */
    assert_int_equal(pipe2(from_script, O_CLOEXEC), 0);
    assert_int_equal(pipe2(to_script, O_CLOEXEC), 0);
    assert_int_equal(dup2(from_script[1], 8), 8);
    return close(from_script[1]);
}

static int teardown(void **state)
{
    (void)state;
    arena_close(&scratch);
    return close(from_script[0]) | close(to_script[0]) | close(to_script[1]);
}

static struct ctl_child start(uint32_t lease_ms, const char *script)
{
    static const char *const no_variables[] = {NULL};
    static const char *words[] = {"sh", "-c", NULL, NULL};
    struct ctl_child c = {.words = words,
                          .variables = no_variables,
                          .input = to_script[0],
                          .lease_ms = lease_ms};

    words[2] = script;
    assert_int_equal(ctl_child_start(&c, &scratch), CTL_OK);
    assert_int_equal(close(8), 0);
    return c;
}

/* "" means that all processes of the script have exited. */
static void expect_line(const char *expected)
{
    char line[64] = "";

    for (size_t i = 0; i + 1 < sizeof line && read(from_script[0], &line[i], 1) == 1;
         i++) {
        if (line[i] == '\n') {
            line[i] = '\0';
            break;
        }
    }
    assert_string_equal(line, expected);
}

static void send_line(void)
{
    assert_int_equal(write(to_script[1], "\n", 1), 1);
}

static int status_of(struct ctl_child *c)
{
    assert_true(ctl_child_poll(c, true));
    return c->status;
}

/* Fails if the command ends although a descendant waits for a line. */
static void expect_running(struct ctl_child *c)
{
    uv_sleep(150);
    assert_false(ctl_child_poll(c, false));
}

/* dash runs no trap while `read` blocks, if the signal came just before read(2). */
#define AWAIT_TRAP      "while :; do sleep 0.05; done"
#define EXITS_0_ON_TERM "trap 'exit 0' TERM; echo ready >&8; " AWAIT_TRAP

static void status_0_after_a_forwarded_signal_is_not_success(void **state)
{
    struct ctl_child c = start(0, EXITS_0_ON_TERM);

    (void)state;
    expect_line("ready");
    ctl_child_signal(&c, SIGTERM);
    assert_int_equal(status_of(&c), 143);
}

static void status_0_after_a_stop_is_not_success(void **state)
{
    struct ctl_child c = start(0, EXITS_0_ON_TERM);

    (void)state;
    expect_line("ready");
    ctl_child_stop(&c, UINT64_MAX);
    assert_int_equal(status_of(&c), 143);
}

static void a_command_that_survives_a_reload_can_succeed(void **state)
{
    struct ctl_child c = start(0, "trap 'echo reloaded >&8; read line; exit 0' HUP; "
                                  "echo ready >&8; while :; do sleep 0.05; done");

    (void)state;
    expect_line("ready");
    ctl_child_reload(&c);
    expect_line("reloaded");
    send_line();
    assert_int_equal(status_of(&c), 0);
}

static void descendants_are_stopped_if_a_reload_kills_the_command(void **state)
{
    struct ctl_child c = start(0, "sleep 1000 & echo ready >&8; wait");

    (void)state;
    expect_line("ready");
    ctl_child_reload(&c);
    assert_int_equal(status_of(&c), 129);
    expect_line("");
}

/* systemd signals every process of a unit. */
static void status_0_after_a_signal_to_all_processes_is_not_success(void **state)
{
    struct ctl_child c = start(0, "echo ready >&8; read line");

    (void)state;
    expect_line("ready");
    assert_int_equal(kill(c.supervisor, SIGTERM), 0);
    send_line();
    assert_int_equal(status_of(&c), 143);
}

static void a_stopped_command_ends_with_its_last_descendant(void **state)
{
    struct ctl_child c = start(
        0, "exec 7<&0; setsid sh -c 'trap \"echo stopping >&8; read line; exit\" "
           "TERM; echo ready >&8; " AWAIT_TRAP "' <&7 & trap 'exit 9' TERM; wait");

    (void)state;
    expect_line("ready");
    ctl_child_signal(&c, SIGTERM);
    expect_line("stopping");
    expect_running(&c);
    send_line();
    assert_int_not_equal(status_of(&c), 0);
    expect_line("");
}

static void background_jobs_get_sigterm_after_sigint_ended_the_command(void **state)
{
    struct ctl_child c = start(0, "(echo ready >&8; exec sleep 600) & read line");

    (void)state;
    expect_line("ready");
    ctl_child_signal(&c, SIGINT);
    assert_int_equal(status_of(&c), 130);
    expect_line("");
}

static void a_process_that_missed_the_signal_gets_it_as_an_orphan(void **state)
{
    struct ctl_child c =
        start(0, "trap '(echo late >&8; exec sleep 600) & read line; exit 0' TERM; "
                 "echo ready >&8; while :; do sleep 0.1; done");

    (void)state;
    expect_line("ready");
    ctl_child_signal(&c, SIGTERM);
    expect_line("late");
    expect_running(&c);
    send_line();
    assert_int_equal(status_of(&c), 143);
    expect_line("");
}

static void sigkill_comes_at_the_latest_time(void **state)
{
    struct ctl_child c;

    (void)state;
    frozen_ms = mmap(NULL, sizeof *frozen_ms, PROT_READ | PROT_WRITE,
                     MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_true(frozen_ms != MAP_FAILED);
    c = start(LONG_LEASE_MS, "trap '' TERM; sleep 600 & echo ready >&8; read line");
    expect_line("ready");
    ctl_child_stop(&c, 100);
    *frozen_ms = 99;
    expect_running(&c);
    *frozen_ms = 100;
    assert_int_equal(status_of(&c), 137);
    expect_line("");
    assert_int_equal(munmap((void *)frozen_ms, sizeof *frozen_ms), 0);
}

#define BACKGROUND_JOB(launcher) \
    "exec 7<&0; " launcher " sh -c 'echo ready >&8; read line; echo done >&8' <&7 &"

static void a_command_under_a_lease_ends_with_its_background_jobs(void **state)
{
    struct ctl_child c = start(LONG_LEASE_MS, BACKGROUND_JOB(""));

    (void)state;
    expect_line("ready");
    expect_running(&c);
    send_line();
    assert_int_equal(status_of(&c), 0);
    expect_line("done");
}

static void expect_job_outlives(struct ctl_child c)
{
    assert_int_equal(status_of(&c), 0);
    expect_line("ready");
    send_line();
    expect_line("done");
}

static void a_detached_process_outlives_a_command_under_a_lease(void **state)
{
    (void)state;
    expect_job_outlives(start(LONG_LEASE_MS, BACKGROUND_JOB("setsid")));
}

static void a_background_job_outlives_a_command_without_a_lease(void **state)
{
    (void)state;
    expect_job_outlives(start(0, BACKGROUND_JOB("")));
}

/* The supervisor sees the death of kvctl as the end of the socket. */
static void descendants_are_killed_after_kvctl_has_died(void **state)
{
    struct ctl_child c =
        start(500, "(trap '' TERM; setsid sleep 600 &); echo ready >&8; read line");

    (void)state;
    expect_line("ready");
    assert_int_equal(close(c.channel), 0);
    expect_line("");
    assert_int_equal(waitpid(c.supervisor, NULL, 0), c.supervisor);
}

/* Plays kvctl in a session of its own on `terminal`. Exits with the command's
 * status. */
static _Noreturn void run_on_terminal(const char *terminal)
{
    struct ctl_child c;
    sigset_t interrupt;
    int signal;

    (void)alarm(HANG_SECONDS);
    if (setsid() < 0 || open(terminal, O_RDWR | O_CLOEXEC) < 0) {
        _exit(1);
    }
    c = start(0, "n=0; trap 'n=$((n + 1)); echo interrupted >&8' INT; "
                 "trap 'exit $((10 + n))' TERM; echo ready >&8; " AWAIT_TRAP);
    (void)sigemptyset(&interrupt);
    (void)sigaddset(&interrupt, SIGINT);
    (void)sigprocmask(SIG_BLOCK, &interrupt, NULL);
    (void)kill(getppid(), SIGUSR1);
    (void)sigwait(&interrupt, &signal);
    uv_sleep(100); /* Two signals that are pending together would merge. */
    ctl_child_signal(&c, signal);
    uv_sleep(100);
    ctl_child_signal(&c, SIGTERM);
    (void)ctl_child_poll(&c, true);
    _exit(c.status);
}

static void ctrl_c_reaches_the_command_once(void **state)
{
    int master = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC);
    int signal, status = 0;
    sigset_t started;
    pid_t pid;

    (void)state;
    assert_true(master >= 0 && grantpt(master) == 0 && unlockpt(master) == 0);
    (void)sigemptyset(&started);
    (void)sigaddset(&started, SIGUSR1);
    (void)sigprocmask(SIG_BLOCK, &started, NULL);
    pid = fork();
    if (pid == 0) {
        run_on_terminal(ptsname(master));
    }
    assert_int_equal(sigwait(&started, &signal), 0);
    expect_line("ready");
    assert_int_equal(write(master, "\003", 1), 1);
    expect_line("interrupted");
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(WEXITSTATUS(status), 11);
    assert_int_equal(close(master) | close(8), 0);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(status_0_after_a_forwarded_signal_is_not_success),
        CASE(status_0_after_a_stop_is_not_success),
        CASE(a_command_that_survives_a_reload_can_succeed),
        CASE(descendants_are_stopped_if_a_reload_kills_the_command),
        CASE(status_0_after_a_signal_to_all_processes_is_not_success),
        CASE(a_stopped_command_ends_with_its_last_descendant),
        CASE(background_jobs_get_sigterm_after_sigint_ended_the_command),
        CASE(a_process_that_missed_the_signal_gets_it_as_an_orphan),
        CASE(sigkill_comes_at_the_latest_time),
        CASE(a_command_under_a_lease_ends_with_its_background_jobs),
        CASE(a_detached_process_outlives_a_command_under_a_lease),
        CASE(a_background_job_outlives_a_command_without_a_lease),
        CASE(descendants_are_killed_after_kvctl_has_died),
        CASE(ctrl_c_reaches_the_command_once),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_child", tests, NULL, NULL);
}
