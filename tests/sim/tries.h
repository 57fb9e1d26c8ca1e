/* tests/sim/tries.h - checks each attempt (try) of a cross-group transaction.
 *
 *   36  An attempt is decided at most once, while all its parts are prepared. A part
 *       ends once, with the branch of the decision that names it, or else with none.
 *       Until then none of its keys changes. All replicas do the same.
 *   37  An attempt that holds locks does not wait for an older attempt.
 *   38  If nodes crash one at a time and there is no other fault, a part is prepared
 *       for at most 200 ms, not counting time in which a group has no leader.
 *   44  A read-only attempt prepares no part, and its claims end at their deadlines.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_TRIES_H
#define KV_TESTS_SIM_TRIES_H

#include "tests/sim/peace.h"
#include "tests/sim/sim.h"

/* These do nothing in a seed without clients of the kind `cross`. */
void tries_open(struct sim *s);
void tries_close(struct sim *s);

/* env_ops.applied */
void tries_applied(struct env *e, struct group *g, const struct raft_entry *entry,
                   const struct apply_result *result);
/* Called after each event loop iteration of the node. */
void tries_turn(struct sim *s, uint32_t node);
/* Called after each simulator event. */
void tries_event(struct sim *s);

/* Calls `visit` for each decided attempt, with the revisions of its DECIDE and of the
 * ENDs that have been applied. */
typedef void tries_visitor(struct sim *s, const struct token_at *parts, uint32_t count,
                           const void *ctx);
void tries_visit_decided(struct sim *s, tries_visitor *visit, const void *ctx);

/* Returns whether all groups are available, so that every part can be resolved. */
bool tries_can_all_end(const struct sim *s, const struct peace *p);
/* Returns whether all transaction rows are gone, except those awaiting a dead group. */
bool tries_are_over(struct sim *s, struct peace *p);

#endif
