/* client/kvctl/child.c - commands that kvctl runs, with all that they start.
 *
 * A command is often a script, and the work is done by processes that the script
 * started. Ending the script alone would leave them running. Orphans below kvctl become
 * its children (PR_SET_CHILD_SUBREAPER), so all of them can be found below it in /proc.
 * A process group would be simpler, but in one of its own a command could not read the
 * terminal.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/kvctl/ctl.h"

enum {
    CHILD_NOT_FOUND = 127, /* As a shell says it. */
    CHILD_SIGNAL = 128,
    CHILDREN_MAX = 32768,
    STAT_BYTES = 512,
};

/* ---- starting ---- */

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

pid_t ctl_fork(void)
{
    static const struct sigaction usual = {.sa_handler = SIG_DFL};
    static const int caught[] = {SIGCHLD, SIGINT, SIGTERM, SIGHUP};
    struct sigaction now;
    sigset_t all, before;
    pid_t pid;

    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    pid = fork();
    /* What kvctl was told to ignore stays ignored. */
    for (size_t i = 0; pid == 0 && i < KV_ARRAY_COUNT(caught); i++) {
        if (sigaction(caught[i], NULL, &now) == 0 && now.sa_handler != SIG_IGN) {
            (void)sigaction(caught[i], &usual, NULL);
        }
    }
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return pid;
}

/* In the new process: only calls that are safe between fork and exec. */
static void child_become(const struct ctl_child *c, char **env, pid_t parent)
{
    static const struct sigaction usual = {.sa_handler = SIG_DFL};

    (void)sigaction(SIGPIPE, &usual, NULL); /* kvctl ignores it. */
    if (c->is_bound && (prctl(PR_SET_PDEATHSIG, SIGTERM) != 0 || getppid() != parent)) {
        _exit(CHILD_SIGNAL + SIGTERM); /* kvctl is gone already. */
    }
    if (c->input >= 0) {
        (void)dup2(c->input, STDIN_FILENO);
    }
    environ = env;
    (void)execvp(c->words[0], (char *const *)(uintptr_t)c->words);
    _exit(ctl_fail(CHILD_NOT_FOUND, "cannot run %s: %s", c->words[0], strerror(errno)));
}

int ctl_child_start(const struct ctl_child *c, struct arena *scratch, pid_t *out)
{
    char **env = environment(scratch, c->variables);
    pid_t parent = getpid();

    if (env == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    (void)fflush(stdout);
    if (c->is_bound) {
        (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    }
    *out = ctl_fork();
    if (*out < 0) {
        return ctl_fail(CTL_DATA, "cannot start a process: %s", strerror(errno));
    }
    if (*out == 0) {
        child_become(c, env, parent);
    }
    return CTL_OK;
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

bool ctl_child_ended(pid_t child, bool waits, int *out)
{
    bool has_ended = false;
    int status = 0;
    pid_t pid;

    do { /* Orphans that were given to us end here as well. */
        pid = waitpid(waits ? child : -1, &status, waits ? 0 : WNOHANG);
        if (pid == child) {
            has_ended = true;
            *out = WIFEXITED(status) ? WEXITSTATUS(status)
                                     : CHILD_SIGNAL + WTERMSIG(status);
        }
    } while ((pid > 0 && !waits) || (pid < 0 && errno == EINTR));
    return has_ended;
}

/* ---- ending ---- */

struct process {
    pid_t pid;
    pid_t parent;
    bool is_below; /* kvctl */
};

/* Reads /proc/PID/stat: "PID (NAME) STATE PARENT ...", where NAME may hold anything. */
static bool process_read(const char *pid, struct process *out)
{
    char path[64];
    char text[STAT_BYTES + 1];
    const char *at;
    ssize_t len;
    int fd;

    (void)snprintf(path, sizeof path, "/proc/%s/stat", pid);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false; /* It has ended. */
    }
    len = read(fd, text, STAT_BYTES);
    (void)close(fd);
    text[len > 0 ? len : 0] = '\0';
    at = strrchr(text, ')');
    if (at == NULL || strlen(at) < 5 || at[2] == 'Z') {
        return false; /* It is gone, or a zombie. */
    }
    *out = (struct process){.pid = (pid_t)strtol(pid, NULL, 10),
                            .parent = (pid_t)strtol(at + 4, NULL, 10)};
    return true;
}

/* All processes that can be seen. */
static size_t processes_read(struct process *out)
{
    DIR *proc = opendir("/proc");
    const struct dirent *e;
    size_t count = 0;

    while (proc != NULL && count < CHILDREN_MAX && (e = readdir(proc)) != NULL) {
        if (e->d_name[0] >= '1' && e->d_name[0] <= '9') {
            count += process_read(e->d_name, &out[count]);
        }
    }
    if (proc != NULL) {
        (void)closedir(proc);
    }
    return count;
}

static bool is_below(const struct process *p, const struct process *all, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (all[i].is_below && all[i].pid == p->parent) {
            return true;
        }
    }
    return p->parent == getpid();
}

uint32_t ctl_child_signal(struct arena *scratch, int signal, pid_t but)
{
    struct process *all = arena_alloc(scratch, CHILDREN_MAX * sizeof *all);
    size_t count = all == NULL ? 0 : processes_read(all);
    uint32_t found = 0;
    bool grows = true;

    while (grows) {
        grows = false;
        for (size_t i = 0; i < count; i++) {
            if (!all[i].is_below && is_below(&all[i], all, count)) {
                all[i].is_below = true;
                grows = true;
                found++;
                if (but == 0 || getpgid(all[i].pid) != but) {
                    (void)kill(all[i].pid, signal);
                }
            }
        }
    }
    return found;
}
