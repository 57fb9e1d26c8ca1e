/* server/apply/initial_rev.h - numbers that never come twice.
 *
 * A cluster that was wiped and filled again counts on from higher up than the one
 * before: the revisions of a group begin at the seconds since 2026, times 2^20. Only a
 * group that took a million entries a second all its life could come that far. So old
 * lock tokens lose against new ones everywhere, and what a client brings from before is
 * told from what it got here. Below 2^53, which JSON keeps exactly, until 2298.
 *
 * Threads:  any; pure.
 */
#ifndef KV_SERVER_APPLY_INITIAL_REV_H
#define KV_SERVER_APPLY_INITIAL_REV_H

#include <stdint.h>

#include "common/base/check.h"

enum {
    INITIAL_REV_SHIFT = 20,
    INITIAL_REV_DAY_S =
        354 * 24 * 3600, /* 2026-12-21: no kvd with this rule is older. */
    INITIAL_REV_YEARS_S = 20 * 365 * 24 * 3600,
};

static const uint64_t founding_begin_ms = 1767225600000; /* 2026-01-01, UTC */

/* The number that a group founded at this time begins with. A clock before that day, or
 * 20 years past it, is wrong, and counts as that day. */
static inline uint64_t initial_rev_at(uint64_t time_ms)
{
    uint64_t s = (KV_MAX(time_ms, founding_begin_ms) - founding_begin_ms) / 1000;

    return (s >= INITIAL_REV_DAY_S && s - INITIAL_REV_DAY_S < INITIAL_REV_YEARS_S
                ? s
                : (uint64_t)INITIAL_REV_DAY_S)
           << INITIAL_REV_SHIFT;
}

/* When that was, to the second. */
static inline uint64_t initial_rev_ms(uint64_t rev)
{
    return founding_begin_ms + (rev >> INITIAL_REV_SHIFT) * 1000;
}

#endif
