/* jepsen/nemesis/guarantees.h - the fixed list of faults of `make partition-test`.
 *
 * Each guarantee of the README has a fault that breaks a kvd without it. The faults
 * come one at a time, and the seed only shuffles three of the partitions. A run that is
 * too short for the list keeps its four partitions, and a longer one repeats it.
 * It performs no I/O.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_NEMESIS_GUARANTEES_H
#define KV_JEPSEN_NEMESIS_GUARANTEES_H

#include "common/base/prng.h"
#include "jepsen/nemesis/round.h"

enum {
    GUARANTEES_FAULTS_MAX = 8,
};

struct guarantees {
    struct round_fault faults[GUARANTEES_FAULTS_MAX];
    uint32_t count;
    uint64_t next;   /* Counts on through the repetitions. */
    int64_t left_ms; /* Of the fault phase, after the faults so far. */
    bool has_deposed;
};

/* Omits the faults that the cluster or the length of the run excludes. */
void guarantees_init(struct guarantees *g, const struct nemesis_options *o,
                     struct prng *prng);

/* Returns NULL if a repetition has no time left for its next fault. */
const struct round_fault *guarantees_next(struct guarantees *g);

#endif
