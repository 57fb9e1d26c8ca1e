/* jepsen/checker/availability.h - how long did nothing succeed, per kind of fault?
 *
 * It measures all faults. After one that leaves a healthy majority, requests through
 * every node must also succeed again from a time that the caller names. While links are
 * degraded, the nodes that would serve if those links were cut must serve promptly.
 *
 * Threads:  any; the history is only read.
 */
#ifndef KV_JEPSEN_CHECKER_AVAILABILITY_H
#define KV_JEPSEN_CHECKER_AVAILABILITY_H

#include "jepsen/history.h"
#include "jepsen/stalls.h"
#include "jepsen/verdict.h"

/* One fault of a run; times since it began. */
struct availability_fault {
    const char *kind; /* "partition", at most 15 letters of it are shown. */
    int64_t begin_ns;
    int64_t end_ns;    /* > begin_ns */
    double recover_ms; /* Until writes succeeded again; or one of the enum below. */
    int64_t serves_ns; /* Requests from then on must succeed; 0: they need not. */
    /* Degraded links: only these nodes must serve, but promptly. A mask; else 0. */
    uint32_t healthy;
    /* Set if stalls may explain their bad service, and so excuse it. May be NULL. */
    bool *out_is_stalled;
};

enum {
    AVAILABILITY_NEVER = -1,      /* Writes kept failing. */
    AVAILABILITY_UNMEASURED = -2, /* The writers were waiting or idle. */
};

enum {
    AVAILABILITY_FAILED_PERCENT = 10, /* Of a node's requests, on a busy machine. */
    AVAILABILITY_PROMPT_MS = 1000, /* A request through a healthy node may take this, */
    AVAILABILITY_MISSED_PERCENT = 1, /* except for this share of each kind. */
    AVAILABILITY_KINDS_MAX = 6,      /* More are left out: a verdict has 32 facts. */
};

/* Did a completed operation go unserved? A compare that did not match was served. */
bool availability_is_error(const struct history_op *op);

/* The longest time without a success of any client that overlaps [begin, end), in ms;
 * 0 where there was none longer than that between two operations. `pauses` do not
 * count. */
double availability_gap_ms(const struct history *h, const struct stalls *pauses,
                           int64_t begin_ns, int64_t end_ns);

/* Measures. Facts per kind: KIND_recover_p50_ms, _p99_ms, _max_ms, KIND_gap_max_ms,
 * KIND_never (faults in which writes did not succeed again). Invalid (`unavailable`) if
 * too many requests failed after a serves_ns, or were late at a `healthy` node and
 * `stalls` cannot explain that. Unknown without memory. Requests that `pauses` can
 * explain are not counted. *out is initialised here, and is only measured if no fault
 * was judged. */
void availability_check(const struct history *h,
                        const struct availability_fault *faults, size_t count,
                        const struct stalls *stalls, const struct stalls *pauses,
                        struct verdict *out);

#endif
