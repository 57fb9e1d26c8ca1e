/* client/kvctl/core/child.h - runs a user's command for lock, queue work, service join,
 * watch and cache.
 *
 * Guarantees:
 *  - A command that was told to stop never reports status 0. Many programs exit 0 after
 *    a clean shutdown, although their work is unfinished.
 *  - A command that was told to stop has ended only when all its descendants have.
 *  - A command under a lease has ended only when its descendants have, except for those
 *    that detached themselves with setsid().
 *  - If kvctl dies, even by SIGKILL, the command is stopped as by ctl_child_stop().
 *
 * Times are those of monotonic_ms().
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_CORE_CHILD_H
#define KV_CLIENT_KVCTL_CORE_CHILD_H

#include <sys/types.h>

#include "client/kvctl/core/ctl.h"

/* Starts a process that neither holds up nor inherits the locks around it. */
#define CTL_CHILD_DETACH "KVCTL_FENCE= KVCTL_UNDER= setsid COMMAND"

enum {
    CTL_CHILD_NOT_FOUND = 127, /* The exit status, as in a shell. */
    CTL_CHILD_SIGNALED = 128,  /* Plus the signal: the exit status, as in a shell. */
};

struct ctl_child {
    /* Set by the caller. */
    const char *const *words;     /* The command and its arguments, then NULL. */
    const char *const *variables; /* "NAME=value" sets a variable, "NAME" unsets it. */
    int input;                    /* The command's stdin; -1: inherit kvctl's. */
    uint32_t lease_ms;            /* Duration of the command's lease; 0: none. */

    /* Set by the functions below. */
    pid_t supervisor; /* The command's parent process; 0 when the command has ended. */
    int channel;      /* A socket to the supervisor. */
    int status;       /* Exit status, when the command has ended. */
};

/* Starts the command. Returns CTL_OK, or CTL_DATA after a message. A command that
 * cannot be executed prints a message and ends with status 127. */
int ctl_child_start(struct ctl_child *c, struct arena *scratch);

/* The same, with `input` as the command's stdin instead of c->input. */
int ctl_child_start_with(struct ctl_child *c, struct kv_view input);

/* Returns an anonymous file that contains `value`, or -1 with errno set. */
int ctl_child_input(struct kv_view value);

/* Reaps exited child processes. Returns true if the command has ended; with `waits` it
 * blocks until then. kvctl receives SIGCHLD when the command ends. */
bool ctl_child_poll(struct ctl_child *c, bool waits);

/* For a caller that calls waitpid() itself: c->supervisor has been reaped. */
void ctl_child_reaped(struct ctl_child *c);

/* For a command that gets a complete state at each run, so that the next run makes up
 * for a failed one. Reports a failure of the ended command, and returns CTL_OK. Returns
 * CTL_CHILD_NOT_FOUND instead if no state can help. */
int ctl_child_failure_say(const struct ctl_child *c);

/* Passes a signal on to the command and its descendants. No SIGKILL follows. */
void ctl_child_signal(const struct ctl_child *c, int signal);

/* Sends SIGHUP to the command alone. That counts as a request to stop only if the
 * command dies of it, or has exited already. */
void ctl_child_reload(const struct ctl_child *c);

/* Sends SIGTERM to the command and its descendants, and SIGKILL after the grace period
 * or at `latest_ms`, whichever is earlier. */
void ctl_child_stop(const struct ctl_child *c, uint64_t latest_ms);

/* Returns the time between SIGTERM and SIGKILL: 5 s, but at most a fifth of the lease.
 * The holder must call ctl_child_stop() this long before its lease expires. */
uint32_t ctl_child_grace_ms(uint32_t lease_ms);

/* fork() for a process that will exec. The child never runs kvctl's signal handlers,
 * which would swallow a signal that arrives before the exec. */
pid_t ctl_fork(void);

/* Closes every file descriptor from `first` up. */
void ctl_close_from(int first);

#endif
