/* jepsen/checker/spans.h - checks that enough transactions spanned several groups.
 *
 * A run in which all keys are in one group, or in which only single-group transactions
 * succeed, would pass every other checker without testing cross-group transactions.
 *
 * Threads: any; the history is only read. */
#ifndef KV_JEPSEN_CHECKER_SPANS_H
#define KV_JEPSEN_CHECKER_SPANS_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

enum {
    SPANS_ONE_IN = 10, /* At least one in this many successes must span groups. */
};

/* Initializes *out and counts the successful transactions whose response names several
 * groups, separately for writes and for read-only transactions. Reports the anomaly
 * few-spans and the statistics writes, writes_spanning, reads and reads_spanning. The
 * verdict is unknown if either kind never succeeded. */
void spans_check(const struct history *h, struct verdict *out);

#endif
