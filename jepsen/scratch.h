/* jepsen/scratch.h - a temporary directory for a run that leaves no files.
 *
 * A child process removes it, which it also does if kvjepsen is killed.
 *
 * Threads: the main thread. scratch_open() forks, so no other thread may exist yet. */
#ifndef KV_JEPSEN_SCRATCH_H
#define KV_JEPSEN_SCRATCH_H

#include "jepsen/run.h"

struct scratch {
    pid_t remover;
    int pipe; /* The remover waits for its end. */
};

/* Creates r->dir in $TMPDIR or /tmp. Returns 0, or KV_EIO and sets r->error. */
KV_MUST_CHECK int scratch_open(struct scratch *s, struct run *r);

/* Call after the run's other processes have exited. */
void scratch_close(struct scratch *s, bool keeps_directory);

#endif
