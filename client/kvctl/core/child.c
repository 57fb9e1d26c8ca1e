/* client/kvctl/core/child.c - commands that kvctl runs, with all their descendants.
 *
 *   kvctl ──socket── supervisor ── command ── descendants
 *
 * A command is often a script whose work is done by processes that the script started.
 * The supervisor is a fork of kvctl that adopts their orphans (PR_SET_CHILD_SUBREAPER),
 * so it finds all of them in /proc and knows when the last one has exited. It outlives
 * kvctl, and stops them when the socket closes. A process group would be simpler, but a
 * command in a group of its own could not read the terminal.
 *
 * The supervisor blocks all signals. It forwards those that come from its descendants
 * to kvctl, so that `kill $PPID` in a script still reaches kvctl.
 */
#include "client/kvctl/core/child.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/core/out.h"

enum {
    GRACE_MS_MAX = 5000,
    GRACE_LEASE_PART = 5,
    SCAN_MS = 50,       /* Between scans of /proc at first, */
    SCAN_MS_MAX = 1000, /* and once descendants have outlived the command so long. */
    PROCESSES_MAX = 32768,
    STAT_BYTES = 512,
    ORDER_RELOAD = -1, /* In place of a signal. */
};

/* From kvctl to the supervisor. The only message back is the exit status, an int. */
struct order {
    int64_t signal;
    uint64_t kill_at_ms; /* UINT64_MAX: no SIGKILL follows. */
};

struct process {
    pid_t pid;
    pid_t parent;
};

struct supervisor {
    const struct ctl_child *child;
    pid_t kvctl;
    pid_t command; /* 0 after it has exited. */
    int status;
    uint64_t exited_at_ms;
    int channel;    /* -1 after kvctl has died. */
    int signals;    /* A signalfd. */
    int sent;       /* The last signal that was sent to the descendants; 0: none. */
    int stopped_by; /* The last request to stop, by any route; 0: none. */
    bool has_terminal_sigint; /* The process group has received it already. */
    bool has_reloaded;
    bool has_warned;
    uint64_t kill_at_ms;
    struct process *processes; /* PROCESSES_MAX */
    pid_t *signaled;           /* PROCESSES_MAX: the processes that were sent `sent`. */
    size_t signaled_count;
};

static uint64_t now_ms(void)
{
    return uv_hrtime() / 1000000;
}

uint32_t ctl_child_grace_ms(uint32_t lease_ms)
{
    return lease_ms == 0 ? GRACE_MS_MAX
                         : KV_MIN(lease_ms / GRACE_LEASE_PART, (uint32_t)GRACE_MS_MAX);
}

/* ---- new processes ---- */

static bool is_among(const char *const *variables, const char *entry)
{
    size_t len = strcspn(entry, "=");

    for (const char *const *v = variables; *v != NULL; v++) {
        if (strncmp(*v, entry, len) == 0 && ((*v)[len] == '=' || (*v)[len] == '\0')) {
            return true;
        }
    }
    return false;
}

/* The environment with these in place of what was there. NULL: no memory. */
static char **environment(struct arena *a, const char *const *variables)
{
    size_t count = 0;
    size_t kept = 0;
    char **env;

    for (char **e = environ; *e != NULL; e++) {
        count++;
    }
    for (const char *const *v = variables; *v != NULL; v++) {
        count++;
    }
    env = arena_zalloc(a, (count + 1) * sizeof *env);
    for (char **e = environ; env != NULL && *e != NULL; e++) {
        if (!is_among(variables, *e)) {
            env[kept++] = *e;
        }
    }
    for (const char *const *v = variables; env != NULL && *v != NULL; v++) {
        if (strchr(*v, '=') != NULL) {
            env[kept++] = (char *)(uintptr_t)*v;
        }
    }
    return env;
}

static bool is_ignored(int signal)
{
    struct sigaction now;

    return sigaction(signal, NULL, &now) == 0 && now.sa_handler == SIG_IGN;
}

/* Forks with all signals blocked. They stay blocked in the child. */
static pid_t fork_blocked(sigset_t *out_mask)
{
    sigset_t all;
    pid_t pid;

    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, out_mask);
    pid = fork();
    if (pid != 0) {
        (void)pthread_sigmask(SIG_SETMASK, out_mask, NULL);
    }
    return pid;
}

/* Removes kvctl's handlers and sets the mask. Ignored signals stay ignored. */
static void signals_restore(const sigset_t *mask)
{
    static const struct sigaction usual = {.sa_handler = SIG_DFL};
    static const int caught[] = {SIGCHLD, SIGINT, SIGTERM, SIGHUP};

    for (size_t i = 0; i < KV_ARRAY_COUNT(caught); i++) {
        if (!is_ignored(caught[i])) {
            (void)sigaction(caught[i], &usual, NULL);
        }
    }
    (void)pthread_sigmask(SIG_SETMASK, mask, NULL);
}

pid_t ctl_fork(void)
{
    sigset_t mask;
    pid_t pid = fork_blocked(&mask);

    if (pid == 0) {
        signals_restore(&mask);
    }
    return pid;
}

/* musl has no closefrom(). */
void ctl_close_from(int first)
{
#ifdef __GLIBC__
    closefrom(first);
#else
    if (syscall(SYS_close_range, first, ~0u, 0) != 0) { /* Before Linux 5.9. */
        for (long fd = sysconf(_SC_OPEN_MAX) - 1; fd >= first; fd--) {
            (void)close((int)fd);
        }
    }
#endif
}

static _Noreturn void command_exec(const struct ctl_child *c, char **env,
                                   const sigset_t *mask, pid_t supervisor)
{
    static const struct sigaction usual = {.sa_handler = SIG_DFL};

    (void)sigaction(SIGPIPE, &usual, NULL); /* kvctl ignores it. */
    signals_restore(mask);
    if (prctl(PR_SET_PDEATHSIG, SIGTERM) != 0 || getppid() != supervisor) {
        _exit(CTL_CHILD_SIGNALED + SIGTERM);
    }
    if (c->input >= 0) {
        (void)dup2(c->input, STDIN_FILENO);
    }
    environ = env;
    (void)execvp(c->words[0], (char *const *)(uintptr_t)c->words);
    _exit(ctl_fail(CTL_CHILD_NOT_FOUND, "cannot run %s: %s", c->words[0],
                   strerror(errno)));
}

int ctl_child_input(struct kv_view value)
{
    int file = memfd_create("kvctl value", MFD_CLOEXEC);
    size_t written = 0;

    while (file >= 0 && written < value.len) {
        ssize_t len =
            write(file, (const char *)value.data + written, value.len - written);

        if (len <= 0) {
            (void)close(file);
            return -1;
        }
        written += (size_t)len;
    }
    if (file >= 0) {
        (void)lseek(file, 0, SEEK_SET);
    }
    return file;
}

int ctl_child_start_with(struct ctl_child *c, struct kv_view input)
{
    struct arena scratch;
    int status;

    c->input = ctl_child_input(input);
    if (c->input < 0) {
        return ctl_fail(CTL_DATA,
                        "cannot create a temporary file for the command's input: %s",
                        strerror(errno));
    }
    arena_init(&scratch, 16 * 1024, 0);
    status = ctl_child_start(c, &scratch);
    arena_close(&scratch);
    (void)close(c->input);
    return status;
}

/* ---- descendants ---- */

/* Reads /proc/PID/stat: "PID (NAME) STATE PARENT ...", where NAME may hold anything. */
static bool process_read(pid_t pid, struct process *out)
{
    char path[64];
    char text[STAT_BYTES + 1];
    const char *at;
    ssize_t len;
    int fd;

    (void)snprintf(path, sizeof path, "/proc/%ld/stat", (long)pid);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false; /* It has ended. */
    }
    len = read(fd, text, STAT_BYTES);
    (void)close(fd);
    text[len > 0 ? len : 0] = '\0';
    at = strrchr(text, ')');
    if (at == NULL || strlen(at) < 5) {
        return false;
    }
    *out = (struct process){.pid = pid, .parent = (pid_t)strtol(at + 4, NULL, 10)};
    return true;
}

static bool is_descendant(pid_t pid)
{
    struct process p = {.parent = pid};

    while (p.parent > 1 && process_read(p.parent, &p)) {
        if (p.parent == getpid()) {
            return true;
        }
    }
    return false;
}

/* Lists the descendants of this process in `out`, parents first. Returns the count. */
static size_t descendants_find(struct process *out)
{
    DIR *proc = opendir("/proc");
    const struct dirent *e;
    size_t count = 0, found = 0;
    pid_t parent = getpid();

    while (proc != NULL && count < PROCESSES_MAX && (e = readdir(proc)) != NULL) {
        if (e->d_name[0] >= '1' && e->d_name[0] <= '9') {
            count += process_read((pid_t)strtol(e->d_name, NULL, 10), &out[count]);
        }
    }
    if (proc != NULL) {
        (void)closedir(proc);
    }
    for (size_t next = 0;; parent = out[next++].pid) {
        for (size_t i = found; i < count; i++) {
            struct process p = out[i];

            if (p.parent == parent) {
                out[i] = out[found];
                out[found++] = p;
            }
        }
        if (next == found) {
            return found;
        }
    }
}

/* ---- the supervisor ---- */

static void descendants_signal(struct supervisor *s, int signal)
{
    size_t count = descendants_find(s->processes);
    /* A second SIGINT would look as if the user had pressed Ctrl-C twice. */
    bool skips_group = signal == SIGINT && s->has_terminal_sigint;

    for (size_t i = 0; i < count; i++) {
        if (!skips_group || getpgid(s->processes[i].pid) != getpgrp()) {
            (void)kill(s->processes[i].pid, signal);
        }
        s->signaled[i] = s->processes[i].pid;
    }
    s->signaled_count = count;
    if (count == 0 && s->command != 0 && !skips_group) {
        (void)kill(s->command, signal); /* /proc is not mounted. */
    }
    s->has_terminal_sigint = false;
    s->sent = signal;
}

/* A process that was forked during a scan has missed the signal. It is sent the signal
 * once its parent has exited. Until then it may be part of that parent's shutdown. */
static void late_orphans_signal(struct supervisor *s)
{
    size_t count = descendants_find(s->processes);

    for (size_t i = 0; i < count && s->processes[i].parent == getpid(); i++) {
        size_t at = 0;

        while (at < s->signaled_count && s->signaled[at] != s->processes[i].pid) {
            at++;
        }
        if (at == s->signaled_count && at < PROCESSES_MAX) {
            s->signaled[s->signaled_count++] = s->processes[i].pid;
            (void)kill(s->processes[i].pid, s->sent);
        }
    }
}

/* Counts the descendants that have not detached themselves with setsid(). */
static size_t attached_count(struct supervisor *s)
{
    size_t count = descendants_find(s->processes), attached = 0;

    for (size_t i = 0; i < count; i++) {
        attached += getsid(s->processes[i].pid) == getsid(0);
    }
    return attached;
}

static void signals_read(struct supervisor *s)
{
    struct signalfd_siginfo info;

    while (read(s->signals, &info, sizeof info) == (ssize_t)sizeof info) {
        int signal = (int)info.ssi_signo;

        if (info.ssi_code == SI_USER && is_descendant((pid_t)info.ssi_pid)) {
            if (getppid() == s->kvctl) {
                (void)kill(s->kvctl, signal);
            }
        } else if ((signal == SIGINT || signal == SIGTERM || signal == SIGHUP) &&
                   !is_ignored(signal)) {
            /* The terminal, or systemd, has signaled the command as well. */
            s->stopped_by = signal;
            s->has_terminal_sigint = signal == SIGINT && info.ssi_code == SI_KERNEL;
        }
    }
}

static void order_execute(struct supervisor *s, struct order order)
{
    if (order.signal == ORDER_RELOAD && s->command != 0) {
        s->has_reloaded = true;
        (void)kill(s->command, SIGHUP);
        return;
    }
    order.signal = order.signal == ORDER_RELOAD ? SIGHUP : order.signal;
    if (order.kill_at_ms == UINT64_MAX || s->sent != order.signal) {
        descendants_signal(s, (int)order.signal);
    }
    s->stopped_by = (int)order.signal;
    s->kill_at_ms = KV_MIN(s->kill_at_ms, order.kill_at_ms);
}

static void order_read(struct supervisor *s)
{
    struct order order;

    if (recv(s->channel, &order, sizeof order, 0) != (ssize_t)sizeof order) {
        s->channel = -1;
        order =
            (struct order){SIGTERM, now_ms() + ctl_child_grace_ms(s->child->lease_ms)};
    }
    order_execute(s, order);
}

/* Returns false when no child process is left. */
static bool children_reap(struct supervisor *s)
{
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid == s->command) {
            s->command = 0;
            s->exited_at_ms = now_ms();
            s->status = WIFEXITED(status) ? WEXITSTATUS(status)
                                          : CTL_CHILD_SIGNALED + WTERMSIG(status);
            if (s->has_reloaded && s->sent == 0 &&
                s->status == CTL_CHILD_SIGNALED + SIGHUP) {
                s->sent = SIGHUP; /* So that its descendants are stopped. */
            }
        }
    }
    return pid == 0;
}

/* The command has exited, but not all of its descendants. Returns how many ms to wait
 * for them before the next call, or 0 to leave them running. */
static int orphans_handle(struct supervisor *s)
{
    size_t count;

    if (s->sent == SIGINT || s->sent == SIGHUP) {
        descendants_signal(s, SIGTERM); /* A script's background jobs ignore SIGINT. */
    }
    if (s->sent != 0) {
        late_orphans_signal(s);
        return SCAN_MS_MAX;
    }
    count = s->child->lease_ms != 0 ? attached_count(s) : 0;
    if (count == 0 || now_ms() < s->exited_at_ms + SCAN_MS_MAX) {
        return count == 0 ? 0 : SCAN_MS;
    }
    if (!s->has_warned) {
        ctl_say("%s has exited; waiting for %zu of its descendants. To leave a process "
                "running, start it with: " CTL_CHILD_DETACH,
                s->child->words[0], count);
        s->has_warned = true;
    }
    return SCAN_MS_MAX;
}

static void supervisor_wait(struct supervisor *s)
{
    while (children_reap(s)) {
        struct pollfd fds[] = {{.fd = s->signals, .events = POLLIN},
                               {.fd = s->channel, .events = POLLIN}};
        int wait_ms = s->command != 0 ? -1 : orphans_handle(s);

        if (wait_ms == 0) {
            return;
        }
        if (s->kill_at_ms != UINT64_MAX) {
            uint64_t left_ms = s->kill_at_ms - KV_MIN(s->kill_at_ms, now_ms());

            if (left_ms == 0) { /* Repeated, since a process may fork during a scan. */
                descendants_signal(s, SIGKILL);
            }
            wait_ms = left_ms == 0 ? SCAN_MS : (int)left_ms;
        }
        (void)poll(fds, KV_ARRAY_COUNT(fds), wait_ms);
        signals_read(s);
        if (fds[1].revents != 0) {
            order_read(s);
        }
    }
}

/* Runs in the forked process, with all signals blocked. */
static _Noreturn void supervise(struct supervisor *s, char **env, const sigset_t *mask)
{
    static const struct sigaction usual = {.sa_handler = SIG_DFL};
    pid_t self = getpid();
    sigset_t all;

    (void)sigfillset(&all);
    (void)sigaction(SIGCHLD, &usual, NULL);
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    (void)prctl(PR_SET_NAME, "kv-supervisor");   /* `pkill -9 kvctl` must spare it, */
    (void)uv_set_process_title("kv-supervisor"); /* also with -f. */
    s->signals = signalfd(-1, &all, SFD_NONBLOCK | SFD_CLOEXEC);
    s->command = s->signals < 0 ? -1 : fork();
    if (s->command == 0) {
        command_exec(s->child, env, mask, self);
    }
    if (s->command < 0) {
        s->status = ctl_fail(CTL_DATA, "cannot start a process: %s", strerror(errno));
    } else {
        /* kvctl's connections and pipes must close when kvctl closes them. */
        s->channel = dup2(s->channel, STDIN_FILENO);
        s->signals = dup2(s->signals, STDOUT_FILENO);
        ctl_close_from(STDERR_FILENO + 1);
        supervisor_wait(s);
        signals_read(s);
    }
    if (s->status == 0 && s->stopped_by != 0) {
        s->status = CTL_CHILD_SIGNALED + s->stopped_by;
    }
    (void)send(s->channel, &s->status, sizeof s->status, MSG_NOSIGNAL);
    _exit(0);
}

/* ---- kvctl's side ---- */

int ctl_child_start(struct ctl_child *c, struct arena *scratch)
{
    struct supervisor s = {.child = c, .kvctl = getpid(), .kill_at_ms = UINT64_MAX};
    char **env = environment(scratch, c->variables);
    sigset_t mask;
    int ends[2], error;
    pid_t pid;

    s.processes = arena_alloc(scratch, PROCESSES_MAX * sizeof *s.processes);
    s.signaled = arena_alloc(scratch, PROCESSES_MAX * sizeof *s.signaled);
    if (env == NULL || s.processes == NULL || s.signaled == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        return ctl_fail(CTL_DATA, "cannot start a process: %s", strerror(errno));
    }
    (void)fflush(stdout);
    pid = fork_blocked(&mask);
    if (pid == 0) {
        s.channel = ends[1];
        supervise(&s, env, &mask);
    }
    error = errno;
    (void)close(ends[1]);
    if (pid < 0) {
        (void)close(ends[0]);
        return ctl_fail(CTL_DATA, "cannot start a process: %s", strerror(error));
    }
    c->supervisor = pid;
    c->channel = ends[0];
    return CTL_OK;
}

void ctl_child_reaped(struct ctl_child *c)
{
    if (recv(c->channel, &c->status, sizeof c->status, MSG_DONTWAIT) !=
        (ssize_t)sizeof c->status) {
        /* The supervisor was killed, so descendants may still run. kvctl dies with it,
         * and thereby neither releases a lease nor starts another command. */
        (void)raise(SIGKILL);
        _exit(CTL_CHILD_SIGNALED + SIGKILL); /* Process 1 cannot kill itself. */
    }
    (void)close(c->channel);
    c->supervisor = 0;
}

bool ctl_child_poll(struct ctl_child *c, bool waits)
{
    while (c->supervisor != 0) {
        pid_t pid = waitpid(-1, NULL, waits ? 0 : WNOHANG);

        if (pid == 0) {
            return false;
        }
        /* ECHILD: kvctl was started with SIGCHLD ignored. */
        if (pid == c->supervisor || (pid < 0 && errno == ECHILD)) {
            ctl_child_reaped(c);
        }
    }
    return true;
}

static void order_send(const struct ctl_child *c, struct order order)
{
    if (c->supervisor != 0) {
        (void)send(c->channel, &order, sizeof order, MSG_NOSIGNAL);
    }
}

int ctl_child_failure_say(const struct ctl_child *c)
{
    if (c->status == CTL_CHILD_NOT_FOUND) {
        return c->status;
    }
    if (c->status != 0) {
        ctl_say("%s failed with status %d; it runs again at the next change",
                c->words[0], c->status);
    }
    return CTL_OK;
}

void ctl_child_signal(const struct ctl_child *c, int signal)
{
    order_send(c, (struct order){signal, UINT64_MAX});
}

void ctl_child_reload(const struct ctl_child *c)
{
    order_send(c, (struct order){ORDER_RELOAD, UINT64_MAX});
}

void ctl_child_stop(const struct ctl_child *c, uint64_t latest_ms)
{
    uint64_t kill_at_ms = now_ms() + ctl_child_grace_ms(c->lease_ms);

    order_send(c, (struct order){SIGTERM, KV_MIN(kill_at_ms, latest_ms)});
}
