/* server/lock/lease_rule.h - when a long lease's remainder is stored and deleted.
 *
 * Leases run in the leader's memory. If a new leader gave each its full TTL, a lease
 * that is longer than the time between two leader changes would never end. After each
 * hour without a renewal, the leader therefore stores the remainder of the lease in the
 * lock's row, and a new leader continues from there. The remainder is a duration that
 * leaders have measured on their own monotonic clocks. Time without a leader does not
 * count, and no two clocks are compared.
 *
 * A renewal promises the full TTL, so it is acknowledged only when the state has no
 * remainder and the log can bring none:
 *
 *   NONE ──proposed──► STORED ──renewed──► OUTDATED ──proposed──► DELETING
 *    ▲                                                               │
 *    └──────────────────────the deletion is applied──────────────────┘
 *
 * A new leader begins with NONE or STORED, after it has applied all earlier terms.
 * tests/server/lock/test_lease_rule.c explores these rules exhaustively.
 *
 * Threads:  any.
 * Source:   etcd's lease checkpoints. */
#ifndef KV_SERVER_LOCK_LEASE_RULE_H
#define KV_SERVER_LOCK_LEASE_RULE_H

#include <stdbool.h>

enum lease_remainder {
    REMAINDER_NONE,
    REMAINDER_STORED, /* Or proposed. */
    REMAINDER_OUTDATED,
    REMAINDER_DELETING,
};

static inline enum lease_remainder lease_rule_renewed(enum lease_remainder r)
{
    return r == REMAINDER_STORED ? REMAINDER_OUTDATED : r;
}

static inline bool lease_rule_may_acknowledge(enum lease_remainder r)
{
    return r == REMAINDER_NONE;
}

/* No remainder is proposed behind an unapplied deletion. At most one deletion is then
 * in flight, and it is the last of the lease's entries in the log. */
static inline bool lease_rule_may_store(enum lease_remainder r)
{
    return r == REMAINDER_NONE || r == REMAINDER_STORED;
}

static inline enum lease_remainder lease_rule_deleted(enum lease_remainder r)
{
    return r == REMAINDER_DELETING ? REMAINDER_NONE : r;
}

#endif
