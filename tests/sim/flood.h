/* tests/sim/flood.h - request floods alongside lock clients (invariant 35).
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_FLOOD_H
#define KV_TESTS_SIM_FLOOD_H

#include "tests/sim/sim.h"

/* Sets limits that a flood reaches. Consumes no randomness. */
void flood_swarm(struct sim_swarm *w);
/* Checks a reply in any seed: no keepalive or release gets BUSY. Invariant 20 checks
 * that an accepted keepalive renews the lease. */
void flood_judge(struct sim *s, const struct sim_client *c, const struct rpc_reply *r);

#endif
