/* server/apply/initial_rev.h - the first revision of a new group.
 *
 * A cluster that is wiped and bootstrapped again must not reuse revisions. A group's
 * revisions therefore start at the number of seconds since 2026, times 2^20. The
 * previous cluster can have reached that number only by committing more than a million
 * entries per second and group for its whole life. As a result, old fencing tokens are
 * lower than all new ones, and a revision that a client kept from the previous cluster
 * is recognized as such.
 *
 * Revisions stay below 2^53, which JSON represents exactly, until the year 2298.
 *
 * Threads: any; pure functions. */
#ifndef KV_SERVER_APPLY_INITIAL_REV_H
#define KV_SERVER_APPLY_INITIAL_REV_H

#include <stdint.h>

#include "common/base/check.h"
#include "common/base/duration.h"

enum {
    INITIAL_REV_SHIFT = 20,
    INITIAL_REV_DAY_S =
        354 * S_PER_DAY, /* 2026-12-21: the earliest plausible bootstrap. */
    INITIAL_REV_YEARS_S = 20 * 365 * S_PER_DAY,
};

static const uint64_t initial_rev_epoch_ms = 1767225600000; /* 2026-01-01, UTC */

/* Returns the initial revision of a group created at Unix time `time_ms`. A time before
 * INITIAL_REV_DAY_S, or 20 years or more after it, comes from a wrong clock and is
 * replaced by that day. */
static inline uint64_t initial_rev_at(uint64_t time_ms)
{
    uint64_t s =
        (KV_MAX(time_ms, initial_rev_epoch_ms) - initial_rev_epoch_ms) / MS_PER_S;

    if (s < INITIAL_REV_DAY_S || s - INITIAL_REV_DAY_S >= INITIAL_REV_YEARS_S) {
        s = INITIAL_REV_DAY_S;
    }
    return s << INITIAL_REV_SHIFT;
}

/* The inverse of initial_rev_at(), to the second. */
static inline uint64_t initial_rev_ms(uint64_t rev)
{
    return initial_rev_epoch_ms + (rev >> INITIAL_REV_SHIFT) * MS_PER_S;
}

#endif
