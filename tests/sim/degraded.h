/* tests/sim/degraded.h - invariants 52 and 53: a degraded link is no worse than a cut
 * one, and no other link is treated as degraded.
 *
 * A degraded seed is a partition seed (partition.h) that runs one scenario in place of
 * the partitions. Beside their clients' requests, the nodes keep a lock in each group.
 * They also send large puts at a fixed rate, whether or not earlier ones have ended.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_DEGRADED_H
#define KV_TESTS_SIM_DEGRADED_H

#include "tests/sim/partition.h"
#include "tests/sim/rest.h"

enum {
    DEGRADED_STEP_MS = 20,
    DEGRADED_DEADLINE_MS = 1000, /* A request must succeed within this time. */
    DEGRADED_VALUE_BYTES = 8192, /* Of a large put. */
};

struct degraded {
    const char *scenario; /* For messages. */
    uint32_t node, peer; /* The ends of the degraded link; peer 0: all of the node's. */
    uint64_t fault_us;
    bool is_narrow; /* The bottlenecks limit only the bandwidth. */
    struct rest before;
    /* The scenario sets these. */
    uint32_t askers;  /* Bits by node id: its clients send requests. */
    uint32_t healthy; /* The same: it sends large puts, and its clients are judged. */
    uint32_t load_bytes_per_s;
    uint32_t load_group; /* Of all large puts; 0: the groups take turns. */
    uint32_t load_keys;
    bool keeps_locks;
    uint64_t judged_us; /* Requests that begin from then on are counted. */
    /* degraded_traffic.c keeps these. */
    uint64_t load_due_us, load_puts, load_done, load_in_flight;
    struct degraded_lock {
        uint64_t token;      /* 0: the lock is not held. */
        uint64_t sent_us;    /* Of the latest request, */
        uint64_t renewed_us; /* and of the latest that succeeded. */
        bool is_asking;
    } locks[SIM_NODES_MAX + 1][SIM_GROUPS_MAX];
    uint64_t begun_us[SIM_CLIENTS_MAX]; /* Of each client's request. */
    bool is_open[SIM_CLIENTS_MAX];
    struct degraded_tally {
        uint32_t requests, late;
        uint32_t node; /* Of the slowest late request, */
        struct partition_outcome slowest;
        uint64_t slowest_us; /* and when that began. */
    } tallies[PARTITION_REQUESTS];
};

/* ---- degraded.c ---- */

/* Turns some seeds into degraded seeds, by replacing their faults and clients. */
void degraded_swarm(struct sim *s, const struct sim_swarm *fixed);
/* Runs a degraded seed up to its liveness phase. */
void degraded_run(struct sim *s);
/* A node has found a link impaired. Checks invariant 53, in every kind of seed. */
void degraded_impaired_check(struct sim *s, uint32_t node, const char *line);

/* ---- degraded_traffic.c ---- */

/* Runs the world for at least `ms`, with the traffic that s->degraded asks for. */
void degraded_traffic_run(struct sim *s, uint32_t ms);
/* Checks the requests since `judged_us` against invariant 52. */
void degraded_traffic_check(struct sim *s);

#endif
