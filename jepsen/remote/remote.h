/* jepsen/remote/remote.h - the target that tests an existing cluster.
 *
 * It sends only the workload's requests, status requests, and counts and deletes under
 * the run's prefix. See README.md.
 *
 * Threads: the main thread. */
#ifndef KV_JEPSEN_REMOTE_REMOTE_H
#define KV_JEPSEN_REMOTE_REMOTE_H

#include "jepsen/run.h"

struct remote;

/* Logs in, verifies that the cluster can run the workload, chooses the prefix, and
 * calls options_finish() with the cluster's size. No other thread may exist yet.
 * Returns NULL after a message on stderr. */
struct remote *remote_new(struct options *o);

/* Accepts NULL. A run refers to `t` until run_close(). */
void remote_free(struct remote *t);

/* For run_cluster(), with a struct remote as the state. */
extern const struct run_target remote_target;

#endif
