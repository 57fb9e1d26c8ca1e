/* jepsen/stalls.h - records when the test machine itself delayed a run.
 *
 * In a stall, kvjepsen, the keeper or a node mostly waited for a CPU, or a node waited
 * long for one fsync. A request that is late at such a time says nothing about kvd.
 * Without the kernel's scheduler statistics, only kvjepsen's own pauses and the fsyncs
 * are seen.
 *
 * A *pause* is a stall in which kvjepsen or the keeper did not run at all, as after
 * Ctrl-Z or in a suspended virtual machine. No request can succeed then, so no
 * measurement of an outage includes a pause.
 *
 * Threads: one owner. No call waits for the keeper. */
#ifndef KV_JEPSEN_STALLS_H
#define KV_JEPSEN_STALLS_H

#include "jepsen/env/cluster.h"

enum {
    STALLS_MAX = 1024,      /* Further ones extend the last. */
    STALLS_SAMPLE_MS = 500, /* A wait for half of this time is a stall. */
    STALLS_PAUSE_MS = 150,  /* So long between two ticks is a pause. */
};

/* Disjoint and in order; times since the run began. */
struct stalls {
    struct stall {
        int64_t begin_ns, end_ns;
    } list[STALLS_MAX];
    uint32_t count;
    int64_t tick_ns; /* Of the last call of stalls_tick(). */
};

/* The previous sample. */
struct stalls_meter {
    int64_t sampled_ns;                        /* 0: there is none. */
    uint64_t waited_ns[CLUSTER_NODES_MAX + 2]; /* kvjepsen, the keeper, the nodes. */
    bool was_keeper_stopped;
};

/* Adds a stall that ends no earlier than the others. */
void stalls_add(struct stalls *s, int64_t begin_ns, int64_t end_ns);

/* Returns how much of [begin_ns, end_ns) lies in stalls. */
int64_t stalls_overlap_ns(const struct stalls *s, int64_t begin_ns, int64_t end_ns);

/* Returns the length of [begin_ns, end_ns) without the stalls, in milliseconds. */
double stalls_excluded_ms(const struct stalls *s, int64_t begin_ns, int64_t end_ns);

/* Notes that kvjepsen is running, and adds a pause if the previous call was long ago.
 * Call it every few milliseconds. Returns the length of that pause, or 0. */
int64_t stalls_tick(struct stalls *io_pauses, int64_t now_ns);

/* Takes a sample if one is due, and adds any stall, and any pause of the keeper, since
 * the previous one. Call it every few milliseconds. `nodes` has the processes of all
 * nodes of `c`. */
void stalls_sample(struct stalls_meter *m, struct cluster *c,
                   const struct cluster_node_info *nodes, int64_t now_ns,
                   struct stalls *io_stalls, struct stalls *io_pauses);

#endif
