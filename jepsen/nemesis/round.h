/* jepsen/nemesis/round.h - the default faults of a user's program, in their order.
 *
 * The order does not depend on the seed, so neither does what a program meets. The
 * faults come one at a time. Most of them hold the schedule until they have reached the
 * program, and `length_ms` counts from then on. It performs no I/O.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_NEMESIS_ROUND_H
#define KV_JEPSEN_NEMESIS_ROUND_H

#include "jepsen/nemesis/nemesis.h"

struct round_fault {
    const char *kind, *word;
    uint32_t length_ms;
    uint32_t rest_ms; /* Until the next fault. */
    bool is_once;     /* Repetitions of the round omit it. */
    bool needs_proxy;
};

struct round {
    const struct round_fault *faults;
    uint32_t count;
    uint64_t next; /* Counts on through the repetitions. */
    bool spares_copies, lacks_proxy;
};

void round_init(struct round *round, const struct nemesis_options *o);

/* The round repeats without end. */
const struct round_fault *round_next(struct round *round);

#endif
