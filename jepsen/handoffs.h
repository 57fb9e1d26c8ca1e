/* jepsen/handoffs.h - the handoffs of slots that the nodes of a run have logged.
 *
 * The source's leader logs one line for each handoff. It logs none if the leadership
 * changes during the handoff, so all counts are lower bounds.
 *
 * Threads: any, after the nodes have stopped. */
#ifndef KV_JEPSEN_HANDOFFS_H
#define KV_JEPSEN_HANDOFFS_H

#include "jepsen/run.h"

struct handoff {
    uint64_t move, from, to, slots, bytes, pause_us, unavailable_us;
};

/* Stores the first `cap` handoffs found, sorted by move, and returns their number. */
size_t handoffs_read(const struct run *r, struct handoff *out, size_t cap);

/* Adds the verdict "handoffs" if the run has the nemesis groups. It is unknown if no
 * handoff was completed. */
void handoffs_judge(struct run *r);

#endif
