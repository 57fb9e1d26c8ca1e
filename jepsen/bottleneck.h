/* jepsen/bottleneck.h - a run with --bottleneck: a lasting limit, a steady load of half
 * of its capacity, and the observations for the verdicts of liveness.h.
 *
 * Threads:  the main thread. The load has its own. */
#ifndef KV_JEPSEN_BOTTLENECK_H
#define KV_JEPSEN_BOTTLENECK_H

#include "jepsen/env/faults.h"
#include "jepsen/run.h"

struct bottleneck;

/* Returns the limits that a value of --bottleneck stands for, or NULL. Static. */
const struct fault_limits *bottleneck_limits(const char *name);

/* Limits the running nodes, observes them at rest, measures their capacity and starts
 * the load. That blocks for up to 40 s. Returns NULL without --bottleneck, or with
 * r->error set. */
struct bottleneck *bottleneck_begin(struct run *r, struct cluster *c,
                                    struct nemesis *n);

/* Ends the load without waiting for it. `b` may be NULL. */
void bottleneck_load_end(struct bottleneck *b);

/* Adds the verdicts "recovered" and "settled", unless the harness has failed, and frees
 * `b`, which may be NULL. It may block for kvd's longest hold-down. `begin_ns` is the
 * monotonic_ns() of the run's time 0. */
void bottleneck_end(struct bottleneck *b, struct run *r, uint64_t begin_ns);

#endif
