/* tests/sim/raise.h - clusters that begin below LEVEL_MIN and must raise themselves.
 *
 * Half of the seeds with the fault `upgrade` get a first map of level 1 to 17. Nodes
 * that have this map crash at random points until the level is raised.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_RAISE_H
#define KV_TESTS_SIM_RAISE_H

#include "tests/sim/sim.h"

/* Draws the level of the first map, and the version of each node. */
void raise_init(struct sim *s);
/* Before a node's event loop iteration ends: proposes the old map, or arms a crash. */
void raise_turn(struct sim *s, uint32_t node);
/* Invariant 27: a cluster writes nothing below LEVEL_MIN, and raises itself only to
 * that level. */
void raise_check(struct sim *s, uint32_t node);

#endif
