/* jepsen/explain.h - puts the verdict of a run into words.
 *
 * It claims only what the run's checkers have established. It calls an anomaly a stale
 * read only if the history proves that, and otherwise quotes the checker. Of several
 * violations it explains the first, and names no fault that began after that showed.
 *
 * Threads: any, one at a time. */
#ifndef KV_JEPSEN_EXPLAIN_H
#define KV_JEPSEN_EXPLAIN_H

#include "jepsen/run.h"

/* Fills in r->explanation from the run's verdicts, history and faults. */
void explain_run(struct run *r);

#endif
