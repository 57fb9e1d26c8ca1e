/* jepsen/checker/spans.h - did transactions really span groups?
 *
 * A run whose keys all lie in one group, or in which only such transactions succeed,
 * would pass every other checker and say nothing of transactions over groups.
 *
 * Threads:  any; the history is only read.
 */
#ifndef KV_JEPSEN_CHECKER_SPANS_H
#define KV_JEPSEN_CHECKER_SPANS_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

enum {
    SPANS_PART = 10, /* One success of so many, at least. */
};

/* Counts the successes whose reply names several groups, of those that write and of
 * those that only read. Facts: writes, writes_spanning, reads, reads_spanning. Anomaly:
 * few-spans. Unknown where one of the two kinds never succeeded. *out is initialised
 * here. */
void spans_check(const struct history *h, struct verdict *out);

#endif
