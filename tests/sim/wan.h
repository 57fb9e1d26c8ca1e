/* tests/sim/wan.h - wide-area networks: round trips, bandwidth and large values.
 *
 * Each node has a distance from the center of the network, and the round trip between
 * two nodes is the sum of their distances. Each direction of a pair has a bandwidth,
 * which its connections share. Clients are next to their nodes.
 *
 * The bandwidth is drawn in large values per second. A seed with values of 16 KiB thus
 * has the timing of 1 MiB values on a link that is 64 times faster, for less CPU time.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_WAN_H
#define KV_TESTS_SIM_WAN_H

#include "tests/sim/kinds.h"

enum {
    WAN_TRIP_MS_MAX = 300,
    LARGE_KEYS = 8, /* In the history, they follow the keys of workload_probe(). */
};

/* ---- wan.c ---- */

/* Draws the size of large values, and whether the seed has the fault `wan`. */
void wan_swarm(struct sim *s, const struct sim_swarm *fixed);
/* Sets s->paths from the seed's parameters. */
void wan_open(struct sim *s);
uint64_t wan_longest_trip_us(const struct sim *s);
/* Queues `bytes` on a connection. Returns when the last of them leaves the sender. */
uint64_t wan_transmit(struct sim *s, uint64_t link, size_t bytes);
/* The bytes of a connection that have not left the sender. */
uint64_t wan_queued(const struct sim *s, const struct sim_link *l);

/* ---- steady.c: invariant 42 ---- */

extern const struct client_kind kind_steady;

/* Turns some seeds into steady seeds, by replacing their faults and clients. */
void steady_swarm(struct sim *s, const struct sim_swarm *fixed);
/* Runs a steady seed up to its liveness phase. */
void steady_run(struct sim *s);

#endif
