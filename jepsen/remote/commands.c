/* jepsen/remote/commands.c - the process that runs fault commands; see commands.h. */
#include "jepsen/remote/commands.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/io/monotonic.h"
#include "common/util/parse.h"

enum {
    COMMANDS_POLL_MS = 5,
    COMMANDS_HEAL_ATTEMPTS = 2,
    COMMANDS_EXEC_FAILED = 127,
};

struct request {
    bool is_start;
    struct commands_fault fault;
};

/* The signals that end kvjepsen, and must not end the process that heals. */
static const int ending_signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGPIPE};

static void signals_set(void (*handler)(int))
{
    const struct sigaction action = {.sa_handler = handler};

    for (size_t i = 0; i < KV_ARRAY_COUNT(ending_signals); i++) {
        (void)sigaction(ending_signals[i], &action, NULL);
    }
}

/* ---- the child process ---- */

static void number_export(const char *name, uint32_t number)
{
    char text[16];

    snprintf(text, sizeof text, "%u", number);
    (void)setenv(name, text, 1);
}

/* Without a log, as on a full disk, the command still runs, and writes to stderr. */
static _Noreturn void command_exec(const char *option, const char *command,
                                   const struct commands_fault *fault)
{
    int log = open(fault->log, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0666);

    (void)setpgid(0, 0);
    signals_set(SIG_DFL);
    if (log >= 0) {
        (void)dup2(log, STDERR_FILENO);
        dprintf(log, "== %s of fault %u, host %s\n", option, fault->number,
                fault->host);
    }
    (void)dup2(STDERR_FILENO, STDOUT_FILENO);
    number_export("KVJEPSEN_FAULT", fault->number);
    number_export("KVJEPSEN_NODE", fault->node);
    (void)setenv("KVJEPSEN_HOST", fault->host, 1);
    execl("/bin/sh", "sh", "-c", command, (char *)NULL);
    _exit(COMMANDS_EXEC_FAILED);
}

/* Runs a command to its end. Writes "" or the failure to `why`. */
static void command_run(const struct commands_options *o, bool is_start,
                        const struct commands_fault *fault, char *why)
{
    uint64_t end_ns = monotonic_ns() + o->timeout_ms * (uint64_t)NS_PER_MS;
    pid_t pid = fork();
    int status = 0;

    if (pid == 0 && is_start) {
        command_exec("--fault-start", o->start, fault);
    }
    if (pid == 0) {
        command_exec("--fault-heal", o->heal, fault);
    }
    if (pid < 0) {
        snprintf(why, COMMANDS_WHY_BYTES, "could not be run: %.40s", strerror(errno));
        return;
    }
    (void)setpgid(pid, pid);
    while (waitpid(pid, &status, WNOHANG) == 0) {
        if (monotonic_ns() >= end_ns) {
            /* It is not waited for: after sudo, it may not accept the signal. */
            (void)kill(-pid, SIGKILL);
            snprintf(why, COMMANDS_WHY_BYTES, "did not exit within --fault-timeout");
            return;
        }
        (void)poll(NULL, 0, COMMANDS_POLL_MS);
    }
    if (WIFSIGNALED(status)) {
        snprintf(why, COMMANDS_WHY_BYTES, "was killed by signal %d", WTERMSIG(status));
    } else if (WEXITSTATUS(status) != 0) {
        snprintf(why, COMMANDS_WHY_BYTES, "exited with status %d", WEXITSTATUS(status));
    } else {
        why[0] = '\0';
    }
}

static _Noreturn void child_main(const struct commands_options *o, int fd)
{
    struct commands_fault fault = {0};
    char why[COMMANDS_WHY_BYTES] = "", log[COMMANDS_PATH_BYTES];
    struct request request;
    uint32_t heals = 0; /* Since the last start. */
    bool is_broken = false;
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    (void)setsid();
    signals_set(SIG_IGN);
    (void)dup2(null, STDIN_FILENO);
    (void)dup2(null, STDOUT_FILENO);
    while (recv(fd, &request, sizeof request, 0) == (ssize_t)sizeof request) {
        if (request.is_start) {
            fault = request.fault;
            heals = 0;
        } else {
            heals++;
        }
        command_run(o, request.is_start, &fault, why);
        is_broken = request.is_start || why[0] != '\0';
        (void)send(fd, why, sizeof why, MSG_NOSIGNAL);
    }
    for (; is_broken && heals < COMMANDS_HEAL_ATTEMPTS; heals++) {
        command_run(o, false, &fault, why);
        is_broken = why[0] != '\0';
    }
    if (why[0] != '\0') {
        parse_escape(fault.log, log, sizeof log);
        dprintf(
            STDERR_FILENO,
            "kvjepsen: --fault-heal %s, so fault %u (KVJEPSEN_HOST=%s) may still be "
            "active; heal it by hand, and see %s\n",
            why, fault.number, fault.host, log);
    }
    _exit(why[0] != '\0');
}

/* ---- kvjepsen's side ---- */

int commands_open(struct commands *c, const struct commands_options *o)
{
    const struct sigaction reap = {.sa_handler = SIG_DFL};
    int fds[2];
    pid_t pid;

    /* An inherited SIG_IGN would discard the exit statuses. */
    (void)sigaction(SIGCHLD, &reap, NULL);
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) != 0) {
        return KV_EIO;
    }
    pid = fork();
    if (pid == 0) {
        (void)close(fds[0]);
        child_main(o, fds[1]);
    }
    (void)close(fds[1]);
    if (pid < 0) {
        (void)close(fds[0]);
        return KV_EIO;
    }
    *c = (struct commands){.pid = pid, .fd = fds[0]};
    return 0;
}

/* commands_poll() reports a failure to send. */
static void request_send(struct commands *c, const struct commands_fault *fault)
{
    struct request request;

    memset(&request, 0, sizeof request);
    if (fault != NULL) {
        request.is_start = true;
        request.fault = *fault;
    }
    (void)send(c->fd, &request, sizeof request, MSG_NOSIGNAL);
}

void commands_start(struct commands *c, const struct commands_fault *fault)
{
    request_send(c, fault);
}

void commands_heal(struct commands *c)
{
    request_send(c, NULL);
}

bool commands_poll(struct commands *c, char out_why[COMMANDS_WHY_BYTES])
{
    ssize_t len = recv(c->fd, out_why, COMMANDS_WHY_BYTES, MSG_DONTWAIT);

    if (len < 0 && (errno == EAGAIN || errno == EINTR)) {
        return false;
    }
    if (len != COMMANDS_WHY_BYTES) {
        snprintf(out_why, COMMANDS_WHY_BYTES, "lost the process that runs it");
    }
    return true;
}

bool commands_close(struct commands *c)
{
    int status = 0;

    if (c->pid == 0) {
        return true;
    }
    (void)close(c->fd);
    while (waitpid(c->pid, &status, 0) < 0 && errno == EINTR) {
    }
    c->pid = 0;
    if (WIFSIGNALED(status)) {
        fputs("kvjepsen: the process that runs --fault-heal was killed, so a fault may "
              "still be active; heal it by hand\n",
              stderr);
    }
    return status == 0;
}
