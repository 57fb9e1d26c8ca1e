/* tests/sim/tries.h - the tries of transactions over groups, on all replicas.
 *
 *   36  A try is decided once at most, while all its parts are prepared. A part ends
 *       once, with the list of the decision that names it, else with none. Until then
 *       no key that it names changes. Each replica does what the first one did.
 *   37  Who holds locks does not wait for an older one.
 *   38  Where nodes crash one at a time and nothing else goes wrong, a part is prepared
 *       for 200 ms at most, beside the time in which a group has no leader.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_TRIES_H
#define KV_TESTS_SIM_TRIES_H

#include "tests/sim/peace.h"
#include "tests/sim/sim.h"

/* Nothing happens in a seed without clients of the kind `cross`. */
void tries_open(struct sim *s);
void tries_close(struct sim *s);

/* env_ops.applied */
void tries_applied(struct env *e, struct group *g, const struct raft_entry *entry,
                   const struct apply_result *result);
/* A turn of the node has ended. */
void tries_turn(struct sim *s, uint32_t node);
/* An event is over. */
void tries_event(struct sim *s);

/* Do all groups live, so that no part has to wait for ever? */
bool tries_can_all_end(const struct sim *s, const struct peace *p);
/* Is no row of a transaction left, but those that wait for a dead group? */
bool tries_are_over(struct sim *s, struct peace *p);

#endif
