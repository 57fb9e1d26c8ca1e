/* jepsen/coverage.h - how often a run has tested each of kvd's guarantees.
 *
 * Threads: any; the run is only read. */
#ifndef KV_JEPSEN_COVERAGE_H
#define KV_JEPSEN_COVERAGE_H

#include "jepsen/run.h"

struct coverage_line {
    const char *name;
    const char
        *text; /* What was checked. If `times` is 0, "not tested" and the reason. */
    uint64_t times;
    uint32_t faults; /* Under which it was checked. */
};

/* Fills in the line of the at-th guarantee. Returns false after the last, and for a run
 * that is not valid, is a program's, or was only read from a file. */
bool coverage_line(const struct run *r, uint32_t at, struct coverage_line *out);

#endif
