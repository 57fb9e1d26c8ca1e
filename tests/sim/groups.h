/* tests/sim/groups.h - the fault `groups`: an operator who reshards the cluster.
 *
 * The operator adds and removes groups, repeats requests and cancels jobs. A job needs
 * all nodes, so other faults rest for some seconds after many of these requests. The
 * steps of a move last milliseconds, so faults and bursts of requests are aimed at
 * them. In two of three seeds the groups' clocks are seconds or hours apart.
 *
 * The fault draws from its own generator, so seeds without it are unaffected.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_GROUPS_H
#define KV_TESTS_SIM_GROUPS_H

#include "server/apply/move_rule.h"
#include "tests/sim/sim.h"

enum {
    GROUPS_AT_MAP = MOVE_PURGE + 1, /* Follows the verbs of a move's entries. */
};

/* Called by swarm_draw(): before the options override the swarm, and at its end. */
void groups_swarm(struct sim *s);
void groups_swarm_end(struct sim *s);
/* Called before the nodes start, and whenever the faults start. */
void groups_open(struct sim *s);
void groups_start(struct sim *s);
/* The operator acts. */
void groups_event(struct sim *s);
/* Called when the first replica has applied an entry with this verb, or a map. */
void groups_ambush(struct sim *s, uint32_t at);

#endif
