/* jepsen/liveness.h - the verdicts on progress.
 *
 * "liveness": a slow network alone is not a fault. It applies to the workload `large`
 * under the nemesis `wan` alone. The limits are on counts and ratios, not on rates or
 * latencies, so they also hold on a busy machine.
 *
 * "recovered" and "settled": a cluster with a bottleneck (bottleneck.h) serves its load
 * again after each fault, and is finally as it was.
 *
 * Threads:  after the clients have stopped. Only liveness_check() blocks.
 */
#ifndef KV_JEPSEN_LIVENESS_H
#define KV_JEPSEN_LIVENESS_H

#include "jepsen/checker/health.h"
#include "jepsen/nemesis/bulk.h"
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

/* A cluster without clients. */
struct liveness_rest {
    uint32_t unready;                /* Nodes, a mask. */
    uint32_t tunneled;               /* Nodes with an indirect link, a mask. */
    uint64_t bytes_per_s;            /* Between nodes; 0: not measured. */
    char finding[HEALTH_TEXT_BYTES]; /* A new one of `kvctl check`; "": none. */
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

/* Judges the steady load. From --recovery-max after the end of a fault until the next
 * one, 99% of the puts must succeed. `begin_ns` is the monotonic_ns() of the run's time
 * 0. The verdict is unknown if no put was judged, if the load failed before the first
 * fault, or if the machine stalled for most of the time since the fault. */
void liveness_judge_recovery(const struct run *r, const struct bulk_log *log,
                             uint64_t begin_ns, struct verdict *v);

/* Is every node ready, without a finding, a tunnel or much more traffic than before? */
bool liveness_is_settled(const struct liveness_rest *before,
                         const struct liveness_rest *after);

/* Adds an anomaly for each of those conditions that does not hold. The verdict is
 * unknown if `before` does not meet them itself. */
void liveness_judge_settled(const struct liveness_rest *before,
                            const struct liveness_rest *after, struct verdict *v);

#endif
