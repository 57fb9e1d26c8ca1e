/* client/kvctl/coord/lock_guard.c - the process that outlives a killed waiter. */
#include "client/kvctl/coord/lock_guard.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/child.h"

/* Makes `pipe` the only input, and keeps no reader of kvctl's output waiting. */
static bool files_replace(int pipe)
{
    int nothing = open("/dev/null", O_WRONLY | O_CLOEXEC);

    if (nothing < 0 || dup2(pipe, STDIN_FILENO) < 0) {
        return false;
    }
    (void)dup2(nothing, STDOUT_FILENO);
    (void)dup2(nothing, STDERR_FILENO);
    ctl_close_from(STDERR_FILENO + 1);
    return true;
}

static _Noreturn void guard_run(struct ctl *ctl, int pipe, const char *name,
                                const char *owner)
{
    struct kv_request release = kv_lock_release(kv_str(name), 0);
    ssize_t got;
    char byte;

    /* A signal for kvctl's process group, or `pkill -9 kvctl`, must spare the guard. */
    (void)setsid();
    (void)prctl(PR_SET_NAME, LOCK_GUARD_NAME);
    (void)uv_set_process_title(LOCK_GUARD_NAME);
    if (!files_replace(pipe)) {
        _exit(CTL_DATA);
    }
    do {
        got = read(STDIN_FILENO, &byte, 1);
    } while (got < 0 && errno == EINTR);
    if (got == 0 && ctl_open(ctl) == CTL_OK) {
        release.owner = kv_str(owner);
        release.deadline_ms = ctl->timeout_ms;
        kv_result_free(kv_wait(ctl->client, release));
    }
    _exit(CTL_OK);
}

void lock_guard_start(struct lock_guard *g, struct ctl *ctl, const char *name,
                      const char *owner)
{
    int ends[2];
    pid_t pid;

    if (pipe2(ends, O_CLOEXEC) != 0) {
        return;
    }
    pid = fork();
    if (pid == 0) {
        guard_run(ctl, ends[0], name, owner);
    }
    (void)close(ends[0]);
    if (pid < 0) {
        (void)close(ends[1]);
        return;
    }
    *g = (struct lock_guard){.pid = pid, .pipe = ends[1]};
}

void lock_guard_stop(struct lock_guard *g)
{
    if (g->pid == 0) {
        return;
    }
    (void)kill(g->pid, SIGKILL);
    while (waitpid(g->pid, NULL, 0) < 0 && errno == EINTR) {
        /* A signal for kvctl has arrived. */
    }
    (void)close(g->pipe);
    g->pid = 0;
}
