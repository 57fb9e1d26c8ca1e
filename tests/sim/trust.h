/* tests/sim/trust.h - the fault `trust`: a copy starts while a disk is lost.
 *
 * It follows the other faults, because --trusted gives up the writes of every node that
 * happens to be absent. Here only the lost disk is absent, and it never has the only
 * copy of an acknowledged write, so all invariants hold.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_TRUST_H
#define KV_TESTS_SIM_TRUST_H

#include "tests/sim/sim.h"

/* Draws the fault with a generator of its own, after the faults of the disks. */
void trust_swarm(struct sim *s, const struct sim_swarm *fixed);
/* Loses a disk, restores a copy of another, and repairs the cluster as the manual says.
 * Does nothing unless the other faults have left a whole cluster. */
void trust_run(struct sim *s);

#endif
