/* jepsen/scratch.c - creates and removes a run's temporary directory; see scratch.h. */
#include "jepsen/scratch.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/err.h"
#include "jepsen/store.h"

enum {
    REMOVALS_MAX = 50,
    REMOVAL_PAUSE_MS = 100,
};

static _Noreturn void remover_main(int pipe_end, const char *dir)
{
    sigset_t all;
    char byte;

    /* A signal to kvjepsen's process group must not end it first. */
    (void)setsid();
    (void)prctl(PR_SET_NAME, "kvj-remover");
    sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
    (void)dup2(pipe_end, STDIN_FILENO);
    (void)syscall(SYS_close_range, STDOUT_FILENO, ~0u, 0);
    while (read(STDIN_FILENO, &byte, 1) > 0) {
    }
    /* If kvjepsen was killed, its nodes and the program may still create files. */
    for (int i = 0; i < REMOVALS_MAX; i++) {
        store_remove(dir);
        if (access(dir, F_OK) != 0) {
            break;
        }
        (void)poll(NULL, 0, REMOVAL_PAUSE_MS);
    }
    _exit(0);
}

/* Returns 0 or an errno. */
static int directory_create(const char *parent, struct run *r)
{
    char real[PATH_MAX];
    int len;

    if (realpath(parent, real) == NULL) {
        return errno;
    }
    len = snprintf(r->dir, sizeof r->dir, "%s/kvjepsen-XXXXXX", real);
    if ((size_t)len >= sizeof r->dir / 2) {
        return ENAMETOOLONG; /* The nodes' paths must fit after it. */
    }
    if (mkdtemp(r->dir) == NULL) {
        return errno;
    }
    return 0;
}

/* Returns 0 or an errno. */
static int remover_start(struct scratch *s, const char *dir)
{
    int ends[2], error = 0;

    if (pipe2(ends, O_CLOEXEC) != 0) {
        return errno;
    }
    *s = (struct scratch){.remover = fork(), .pipe = ends[1]};
    if (s->remover == 0) {
        remover_main(ends[0], dir);
    }
    if (s->remover < 0) {
        error = errno;
        (void)close(ends[1]);
    }
    (void)close(ends[0]);
    return error;
}

int scratch_open(struct scratch *s, struct run *r)
{
    const char *parent = getenv("TMPDIR");
    int error;

    if (parent == NULL || parent[0] == '\0') {
        parent = "/tmp";
    }
    error = directory_create(parent, r);
    if (error != 0) {
        snprintf(r->error, sizeof r->error,
                 "cannot create a directory in %.300s: %s; set TMPDIR to another one",
                 parent, strerror(error));
        return KV_EIO;
    }
    error = remover_start(s, r->dir);
    if (error != 0) {
        (void)rmdir(r->dir);
        snprintf(r->error, sizeof r->error, "cannot start a process: %s",
                 strerror(error));
        return KV_EIO;
    }
    return 0;
}

void scratch_close(struct scratch *s, bool keeps_directory)
{
    if (keeps_directory) {
        (void)kill(s->remover, SIGKILL); /* Not reaped, so the pid is valid. */
    }
    (void)close(s->pipe);
    while (waitpid(s->remover, NULL, 0) < 0 && errno == EINTR) {
    }
}
