/* jepsen/liveness.h - the verdict "liveness": a slow network alone is not a fault.
 *
 * It applies to the workload `large` under the nemesis `wan` alone. The limits are on
 * counts and ratios, not on rates or latencies, so they also hold on a busy machine.
 *
 * Threads:  blocks; after the clients have stopped.
 */
#ifndef KV_JEPSEN_LIVENESS_H
#define KV_JEPSEN_LIVENESS_H

#include "jepsen/run.h"

/* Totals of a run, over all nodes. */
struct liveness_counts {
    uint64_t ok, failed;  /* Operations; `failed` includes unknown outcomes. */
    uint64_t groups;      /* With `meta`. */
    uint64_t elections;   /* Won without a transfer, including each group's first. */
    uint64_t sent_bytes;  /* Between nodes. */
    uint64_t value_bytes; /* The most that the successful operations had to send. */
    bool was_paused;      /* See stalls.h. */
};

/* Returns the sum of the samples whose lines in `text` begin with `prefix`. */
uint64_t liveness_metric_sum(const char *text, const char *prefix);

/* Adds the elections and the bytes sent in a node's /metrics to *io. */
void liveness_metrics_add(const char *text, struct liveness_counts *io);

/* Adds the counts to `v`, and an anomaly for each limit that they exceed. After a
 * pause, the verdict is unknown instead. */
void liveness_judge(const struct liveness_counts *c, struct verdict *v);

/* Reads the metrics of the running nodes and adds the verdict, if it applies. */
void liveness_check(struct run *r, struct cluster *c);

#endif
