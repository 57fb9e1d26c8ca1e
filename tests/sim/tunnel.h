/* tests/sim/tunnel.h - which nodes use indirect links, and when they may open one.
 *
 * net.c carries the tunnels. partition.c checks the return to direct links.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_TUNNEL_H
#define KV_TESTS_SIM_TUNNEL_H

#include "tests/sim/sim.h"

/* Draws the nodes that have --disable-indirect-links. */
void tunnel_swarm(struct sim *s);
/* Do the settings and versions that the seed has drawn allow this tunnel? */
bool tunnel_is_allowed(const struct sim *s, uint32_t from, uint32_t via, uint32_t far);
/* Returns true if the network has had a fault, for which a link may be replaced. */
bool tunnel_has_cause(const struct sim *s);
/* Counts a new tunnel, and checks invariant 50. */
void tunnel_check(struct sim *s, uint32_t from, uint32_t via, uint32_t far);
/* Returns the node that carries the newest open tunnel, or 0. */
uint32_t tunnel_carrier(const struct sim *s);

#endif
