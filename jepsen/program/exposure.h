/* jepsen/program/exposure.h - finds out which faults have met a user's program.
 *
 * A fault of the cluster has met it if a copy had a connection to a node, or sent
 * something, during the fault. A fault of the clients has met it if it dropped or held
 * some data, or paused a copy that had contacted the cluster. Only the proxy sees
 * traffic; in the other networks it suffices that a copy was running.
 *
 * Threads: the main thread. */
#ifndef KV_JEPSEN_PROGRAM_EXPOSURE_H
#define KV_JEPSEN_PROGRAM_EXPOSURE_H

#include "jepsen/run.h"

/* The proxy's counters at the last sample. It starts zeroed. */
struct exposure {
    uint64_t bytes, held, lost;
    int64_t time_ns;
};

/* Adds what has happened since the last sample to the `hits` of the run's faults. */
void exposure_sample(struct exposure *last, const struct copies *copies, struct run *r,
                     int64_t now_ns);

#endif
