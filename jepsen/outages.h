/* jepsen/outages.h - measures and judges the service of each node during faults.
 *
 * An outage is a time in which operations of one kind were tried through a node, and
 * none succeeded. An operation belongs to the node that its client contacted, not to
 * the leader that answered. Clients that know several nodes count only for the cluster
 * as a whole, because their failover would hide a node that serves nothing.
 *
 * kvjepsen's own waiting is not part of an outage. A write that was lost with a leader
 * keeps its worker waiting for --deadline, however soon kvd recovers, so it shows only
 * that the outage included its start. The time from the start of an outage to the next
 * success, with such waiting, is a *gap*. Neither includes the pauses of stalls.h.
 *
 * Threads: any; the run is only read. */
#ifndef KV_JEPSEN_OUTAGES_H
#define KV_JEPSEN_OUTAGES_H

#include "jepsen/checker/availability.h"
#include "jepsen/run.h"

enum {
    OUTAGES_LATENCY_MS = 200, /* A shorter outage does not postpone the recovery. */
};

struct outage {
    uint32_t node; /* 0: all nodes together. */
    enum history_f f;
    double longest_ms;
    double gap_ms;     /* The longest gap; at least longest_ms. */
    double recover_ms; /* From the start until the success after that gap; -1: none. */
    bool is_failing;   /* There was none, and most of the gap was an outage. */
    double error_ms;   /* From the start until the last error; 0: none. */
    uint64_t row;      /* The first invocation of the longest outage. */
};

/* An entry for each node and kind of operation that was tried, sorted in that order. */
struct outages {
    struct outage list[(OPTIONS_NODES_MAX + 1) * HISTORY_F_COUNT];
    uint32_t count;
};

/* Measures the outages during a fault or, with NULL, during the whole fault phase. */
void outages_measure(const struct run *r, const struct run_fault *fault,
                     struct outages *out);

/* Measures all kinds of writes together, by key and by node. In `out_keys`, `node`
 * numbers the --keys keys in use at a time, and a key shares its entry with those that
 * replace it. Operations may still be in flight. */
void outages_of_writes(const struct run *r, int64_t begin_ns, int64_t end_ns,
                       struct outages *out_keys, struct outages *out_nodes);

/* Returns the entries that are failing. */
uint32_t outages_failing_count(const struct outages *all);

/* Returns f->recover_ms or, with `is_after`, f->recover_end_ms. If there is no such
 * time, it returns AVAILABILITY_NEVER or AVAILABILITY_UNMEASURED. */
double outages_recover_ms(const struct run *r, const struct run_fault *f,
                          bool is_after);

/* Returns the times in which the machine may explain bad service: its stalls or, if
 * requests already timed out before the first fault, the whole run. */
const struct stalls *outages_stalls(const struct run *r);

/* Adds the anomaly `unavailable` for each outage beyond --recovery-max at a node that
 * had to tolerate the fault, and for each key that had one at all those nodes. The
 * verdict is unknown if only a gap was that long. A fault is not judged if the machine
 * may explain either, or if pauses left too little of it. Sets each fault's `service`.
 * An existing cluster is judged as a whole, and only if the option was given. Clears
 * v->is_measured if that proves anything. */
void outages_judge(struct run *r, struct verdict *v);

#endif
