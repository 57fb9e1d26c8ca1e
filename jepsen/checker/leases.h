/* jepsen/checker/leases.h - checks that no two owners hold a lock within their leases.
 *
 * A row's key is the lock, and its value the owner, whose operations do not overlap. An
 * owner holds the lock from the completion of an `acquire` until it invokes a
 * `release`, but at most for nine tenths of the TTL from that acquire's invocation.
 * Fencing tokens are not used.
 *
 * Threads:  any; the history is only read. */
#ifndef KV_JEPSEN_CHECKER_LEASES_H
#define KV_JEPSEN_CHECKER_LEASES_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

enum {
    LEASES_TTL_MS = 2000,
};

/* Reports the anomaly two-holders, and the fact `handovers`: the grants whose owner is
 * not that of the lock's previous grant. Unknown without one. Initializes *out. */
void leases_check(const struct history *h, struct verdict *out);

#endif
