/* tests/sim/stale.h - stale rows, which the clients of --kinds stale cause and meet.
 *
 * Threads:  one. */
#ifndef KV_TESTS_SIM_STALE_H
#define KV_TESTS_SIM_STALE_H

#include "tests/sim/sim.h"

/* True if the replica may differ from the others until it installs a snapshot. */
bool stale_has_rows(const struct sim *s, uint32_t node, uint32_t group);
/* True for a row that a lost write has left. No client writes such a row. */
bool stale_is_row(const struct row *r);

#endif
