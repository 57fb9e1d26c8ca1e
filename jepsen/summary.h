/* jepsen/summary.h - the result of a run or a check, for the terminal.
 *
 * Threads: any. */
#ifndef KV_JEPSEN_SUMMARY_H
#define KV_JEPSEN_SUMMARY_H

#include <stdio.h>

#include "jepsen/run.h"

enum {
    SUMMARY_EXIT_HARNESS = 3, /* The exit status if there is no verdict. */
};

/* Prints one line for each checker, and its first anomalies. */
void summary_verdicts(FILE *out, const struct run *r);

/* Prints the counts of a run, its verdicts and the command that repeats it. */
void summary_run(FILE *out, const struct run *r);

/* Prints the report's path, the explanation and the bare verdict. Returns the exit
 * status: 0 for valid, 1 for invalid and 2 for unknown. */
int summary_end(FILE *out, const struct run *r);

/* Prints a line, with the control characters of `text` escaped. */
void summary_text(FILE *out, const char *label, const char *text);

#endif
