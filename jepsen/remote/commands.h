/* jepsen/remote/commands.h - runs the user's commands that start and heal a fault.
 *
 * A child process in a session of its own runs them, one at a time. When its socket to
 * kvjepsen closes, it lets a running command finish, and then runs the healing command,
 * up to twice, unless that has succeeded since the last start. A fault is therefore
 * healed however kvjepsen ends, even by SIGKILL.
 *
 * Threads: one. commands_open() forks, so no other thread may exist yet. */
#ifndef KV_JEPSEN_REMOTE_COMMANDS_H
#define KV_JEPSEN_REMOTE_COMMANDS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/base/check.h"
#include "common/util/address.h"

enum {
    COMMANDS_PATH_BYTES = 1024,
    COMMANDS_WHY_BYTES = 64,
};

struct commands_options {
    const char *start, *heal; /* For /bin/sh -c. */
    uint32_t timeout_ms;      /* After it, a command's process group is killed. */
};

/* What a command is run for. */
struct commands_fault {
    uint32_t number;               /* KVJEPSEN_FAULT */
    uint32_t node;                 /* KVJEPSEN_NODE */
    char host[ADDRESS_HOST_BYTES]; /* KVJEPSEN_HOST */
    char log[COMMANDS_PATH_BYTES]; /* The file to which its output is appended. */
};

struct commands {
    pid_t pid; /* 0: not open. */
    int fd;
};

/* Starts the child process. Returns 0 or KV_EIO, with errno set. */
KV_MUST_CHECK int commands_open(struct commands *c, const struct commands_options *o);

/* These begin a command. The previous one must have been reported by commands_poll().
 * The healing command runs with the variables of the last start. */
void commands_start(struct commands *c, const struct commands_fault *fault);
void commands_heal(struct commands *c);

/* Returns true, without blocking, if the command has ended. `out_why` is then "" or the
 * failure, such as "exited with status 1". */
bool commands_poll(struct commands *c, char out_why[COMMANDS_WHY_BYTES]);

/* Waits for the child process. Returns false if a fault may remain, which a message on
 * stderr has then reported. Does nothing if `c` is not open. */
bool commands_close(struct commands *c);

#endif
