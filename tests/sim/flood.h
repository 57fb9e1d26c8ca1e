/* tests/sim/flood.h - floods of requests beside the lockers, and invariant 35.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_FLOOD_H
#define KV_TESTS_SIM_FLOOD_H

#include "tests/sim/sim.h"

/* A seed with a flood has bounds that a flood fills. It draws nothing. */
void flood_swarm(struct sim_swarm *w);
/* 35, for each answer to a client of any seed: no keepalive or release hears BUSY. A
 * keepalive that gets through renews the lease, which is invariant 20. */
void flood_judge(struct sim *s, const struct sim_client *c, const struct rpc_reply *r);

#endif
