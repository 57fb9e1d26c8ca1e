/* jepsen/stalls.h - records when the test machine itself delayed a run.
 *
 * In a stall, kvjepsen, the keeper or a node mostly waited for a CPU, or a node waited
 * long for one fsync. A request that is late at such a time says nothing about kvd.
 * Without the kernel's scheduler statistics, only kvjepsen's own pauses and the fsyncs
 * are seen.
 *
 * Threads: one owner. No call waits for the keeper. */
#ifndef KV_JEPSEN_STALLS_H
#define KV_JEPSEN_STALLS_H

#include "jepsen/env/cluster.h"

enum {
    STALLS_MAX = 1024,      /* Further ones extend the last. */
    STALLS_SAMPLE_MS = 500, /* A wait for half of this time is a stall. */
};

/* Disjoint and in order; times since the run began. */
struct stalls {
    struct stall {
        int64_t begin_ns, end_ns;
    } list[STALLS_MAX];
    uint32_t count;
};

/* The previous sample. */
struct stalls_meter {
    int64_t sampled_ns;                        /* 0: there is none. */
    uint64_t waited_ns[CLUSTER_NODES_MAX + 2]; /* kvjepsen, the keeper, the nodes. */
};

/* Adds a stall that ends no earlier than the others. */
void stalls_add(struct stalls *s, int64_t begin_ns, int64_t end_ns);

/* Returns how much of [begin_ns, end_ns) lies in stalls. */
int64_t stalls_overlap_ns(const struct stalls *s, int64_t begin_ns, int64_t end_ns);

/* Takes a sample if one is due, and adds any stall since the previous one. Call it
 * every few milliseconds. `nodes` has the processes of all nodes of `c`. */
void stalls_sample(struct stalls_meter *m, struct cluster *c,
                   const struct cluster_node_info *nodes, int64_t now_ns,
                   struct stalls *io_stalls);

#endif
