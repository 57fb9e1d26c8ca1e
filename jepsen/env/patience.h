/* jepsen/env/patience.h - the timeout of a polling loop, without kvjepsen's own pauses.
 *
 * A deadline on the clock would expire while kvjepsen, its keeper or the machine is
 * stopped, and the nodes would be blamed. Therefore one iteration of the loop uses up
 * at most PATIENCE_STEP_MS, however long it took.
 *
 * Threads: one owner. */
#ifndef KV_JEPSEN_ENV_PATIENCE_H
#define KV_JEPSEN_ENV_PATIENCE_H

#include <stdbool.h>
#include <stdint.h>

enum {
    PATIENCE_STEP_MS = 2000,
};

struct patience {
    int64_t left_ns;
    uint64_t counted_ns; /* The time of the previous call, on the monotonic clock. */
};

struct patience patience_begin(uint32_t timeout_ms);

/* Subtracts the time since the previous call. Returns true if some is left. */
bool patience_spend(struct patience *p);

#endif
