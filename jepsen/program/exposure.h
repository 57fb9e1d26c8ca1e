/* jepsen/program/exposure.h - sums up what a user's program could notice of the faults.
 *
 * Client libraries hide most faults by retrying. So only the symptoms that reach the
 * program's own code count (enum nemesis_symptom).
 *
 * Threads: the main thread. */
#ifndef KV_JEPSEN_PROGRAM_EXPOSURE_H
#define KV_JEPSEN_PROGRAM_EXPOSURE_H

#include "jepsen/run.h"

/* Returns how often the program has met a symptom. */
uint32_t exposure_count(const struct run *r, enum nemesis_symptom symptom);

/* Adds the verdict `exposure`. */
void exposure_judge(struct run *r);

/* Appends sentences on what the program has met and never met, and a space. */
void exposure_explain(const struct run *r, char *text, size_t bytes);

#endif
