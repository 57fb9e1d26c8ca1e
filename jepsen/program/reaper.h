/* jepsen/program/reaper.h - runs one command, and ends all processes that it leaves.
 *
 * A *reaper* is a child of kvjepsen and a subreaper (PR_SET_CHILD_SUBREAPER), so all
 * processes of its command stay its descendants, even after a double fork. It kills
 * them when the command has exited, and when its socket to kvjepsen closes. No process
 * therefore outlives kvjepsen, even if kvjepsen gets SIGKILL.
 *
 * On COPIES_CRASH_SIGNAL, it kills all those processes and starts the command again.
 *
 * The command runs in a new session. Unless it inherits them, its standard input is
 * /dev/null, and its standard output and error are one pseudoterminal, so that stdio
 * does not hold lines back.
 *
 * Threads: one. reaper_open() forks, so no other thread may exist yet. */
#ifndef KV_JEPSEN_PROGRAM_REAPER_H
#define KV_JEPSEN_PROGRAM_REAPER_H

#include <stdbool.h>
#include <sys/types.h>

#include "common/base/check.h"

struct reaper_command {
    char *const *argv;   /* argv[0] is searched in PATH. */
    bool loops;          /* After status 0 it starts again, until reaper_loop_end(). */
    bool inherits_stdio; /* Then reaper.output stays empty. */
    /* Sets the environment before each start. It runs in the reaper's process. */
    void (*prepare)(void *ctx, bool is_first);
    void *ctx;
};

struct reaper {
    pid_t pid; /* 0: not open. */
    int control;
    int output; /* Does not block. */
};

/* How the command has ended. */
struct reaper_end {
    int start_errno; /* Not 0: it could not be started. */
    int wait_status;
};

/* Starts the reaper, which waits for reaper_start(). Returns 0, or KV_EIO with errno
 * set. */
KV_MUST_CHECK int reaper_open(struct reaper *r, const struct reaper_command *command);

void reaper_start(struct reaper *r);

/* Makes the command's current run its last. */
void reaper_loop_end(struct reaper *r);

/* Sends SIGTERM to the command's first process. This also ends a loop. */
void reaper_terminate(struct reaper *r);

/* Sends SIGINT to the command's process group, as Ctrl-C at a terminal does. This also
 * ends a loop. */
void reaper_interrupt(struct reaper *r);

/* Sends SIGKILL to all processes of the command. */
void reaper_kill(struct reaper *r);

/* Returns true, without blocking, if the command and all its processes have ended. */
bool reaper_poll(struct reaper *r, struct reaper_end *out_end);

/* Kills the command and waits for the reaper. Does nothing if `r` is not open. */
void reaper_close(struct reaper *r);

#endif
