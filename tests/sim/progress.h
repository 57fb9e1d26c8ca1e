/* tests/sim/progress.h - bounded progress during load and faults (invariants 45 to 47).
 *
 * The bounds count only time in which progress is possible, so they hold in every seed.
 * strain.h creates the conditions in which they are hardest to meet.
 *
 * Threads:  one. */
#ifndef KV_TESTS_SIM_PROGRESS_H
#define KV_TESTS_SIM_PROGRESS_H

#include "tests/sim/sim.h"

enum {
    PROGRESS_STEP_MS = 100, /* Between two samples of the groups. */
    /* A round ends when the leader has applied the log as of the round's start,
     * so it takes as long as a write, and at least one step. */
    PROGRESS_EXPIRY_ROUNDS = 8,
};

/* Call after each event. Checks expiry (45) and elections (46) once per step. */
void progress_event(struct sim *s);
/* Call when a node wants another iteration at the same instant (47). */
void progress_no_sleep(struct sim *s, uint32_t node);
/* Returns true if the latest sample found a connected quorum without a leader. */
bool progress_awaits_leader(const struct sim *s);

#endif
