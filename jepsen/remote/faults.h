/* jepsen/remote/faults.h - the faults of a run in an existing cluster.
 *
 * The user's commands alternate, and each interval counts from the end of a command:
 *
 *   IDLE ──► STARTING ──► ACTIVE (--fault-ms) ──► HEALING ──► IDLE (rest of the period)
 *
 * A line in the FIFO `mark` of the run's directory records a fault that the user has
 * caused by hand, and the line "healed" ends it.
 *
 * Threads: the loop's thread. */
#ifndef KV_JEPSEN_REMOTE_FAULTS_H
#define KV_JEPSEN_REMOTE_FAULTS_H

#include "jepsen/remote/commands.h"
#include "jepsen/run_internal.h"

enum remote_faults_state {
    REMOTE_FAULTS_IDLE,
    REMOTE_FAULTS_STARTING,
    REMOTE_FAULTS_ACTIVE,
    REMOTE_FAULTS_HEALING,
};

struct remote_faults {
    struct commands commands;
    enum remote_faults_state state;
    int64_t due_ns; /* Of the next command. */
    uint32_t started;
    struct run_fault *commanded, *manual; /* The active faults, or NULL. */
    int mark_fd;                          /* -1: there is no FIFO. */
    char line[128];                       /* A longer mark is truncated. */
    size_t line_len;
};

/* Creates the FIFO. Without one, the run continues after a warning. */
void remote_faults_open(struct remote_faults *f, const struct run *r);

/* Reads marks and runs the commands. It starts no fault outside RUN_FAULTS, and cuts
 * the run short if a command fails. */
void remote_faults_tick(struct remote_faults *f, struct run_loop *l);

/* Removes the FIFO, and heals what is still broken. Returns false if that fails. */
bool remote_faults_close(struct remote_faults *f, const struct run *r);

#endif
