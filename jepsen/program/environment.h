/* jepsen/program/environment.h - the environment variables of a user's program.
 *
 * Threads: the only thread of a process that is about to start the program. */
#ifndef KV_JEPSEN_PROGRAM_ENVIRONMENT_H
#define KV_JEPSEN_PROGRAM_ENVIRONMENT_H

#include "jepsen/run_internal.h"

#define ENVIRONMENT_DIR_NAME "shared" /* KVJEPSEN_DIR, in the run's directory. */

/* Changes the calling process's environment to that of a copy, counted from 1, or of
 * the final check if `copy` is 0. docs/program-testing.md lists the variables. */
void environment_set(const struct run_loop *l, uint32_t copy);

/* Sets KVJEPSEN_SECONDS to the rest of --time, rounded up and at least 1. */
void environment_seconds_set(const struct options *o, int64_t elapsed_ns);

#endif
