/* tests/sim/overload.h - invariants 55 to 57: the cluster recovers from any stall, and
 * works at its capacity under any load.
 *
 * An overload seed is a partition seed (partition.h) with one bottleneck that lasts for
 * the whole run: the links, the disks or the processors. The clients of load.h write at
 * half of its capacity, and one burst or fault interrupts them. The capacity follows
 * from the simulated world, not from kvd's estimates or its measured rate.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_OVERLOAD_H
#define KV_TESTS_SIM_OVERLOAD_H

#include "tests/sim/sim.h"

/* Turns some seeds into overload seeds, by replacing their faults and clients. */
void overload_swarm(struct sim *s, const struct sim_swarm *fixed);
/* Runs an overload seed up to its liveness phase. */
void overload_run(struct sim *s);

#endif
