/* tests/sim/workload.h - plain clients: every method and level, on a few shared keys.
 *
 * A range is as many reads as it covers keys, all with the same call and return. Some
 * requests are wrong on purpose.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_WORKLOAD_H
#define KV_TESTS_SIM_WORKLOAD_H

#include "tests/sim/kinds.h"

/* Encodes a put of a key of this group that no other request uses; a plain request. */
void workload_probe(struct sim *s, struct sim_client *c, uint32_t group, struct buf *b);

/* Does the group own a slot that the current move does not take? */
bool workload_can_probe(const struct sim *s, uint32_t group);

#endif
