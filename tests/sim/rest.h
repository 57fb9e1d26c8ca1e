/* tests/sim/rest.h - invariant 56: a reaction to a fault ends with the fault.
 *
 * An idle cluster is compared with itself before the fault, by what an operator sees:
 * readiness, the findings of `kvctl check`, tunnels and the traffic between the nodes.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_REST_H
#define KV_TESTS_SIM_REST_H

#include "tests/sim/sim.h"

/* An idle cluster before any fault. */
struct rest {
    uint64_t bytes_per_s; /* Between all nodes. */
    uint32_t meta_leader;
    char findings[256]; /* Their ids, each between two spaces. */
};

/* Both run the world, in which all nodes must be up and no client may send. */
struct rest rest_measure(struct sim *s);
/* Fails the seed unless it is as `before` within the longest hold-down time. */
void rest_await(struct sim *s, const struct rest *before, const char *scenario);

#endif
