/* tests/sim/probes.h - health checks on the monitoring port (--probes, invariant 18).
 *
 * A running node must answer in the turn in which it is asked, whatever the state of
 * its disk, its peers and its client port.
 *
 * Threads:  one. */
#ifndef KV_TESTS_SIM_PROBES_H
#define KV_TESTS_SIM_PROBES_H

#include "tests/sim/sim.h"

/* Probes all running nodes if that is due. Call between events. */
void probes_step(struct sim *s);
/* Takes what a node sends on any connection. */
void probes_hear(struct sim *s, uint64_t conn, struct kv_bytes bytes);

#endif
