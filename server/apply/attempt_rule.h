/* server/apply/attempt_rule.h - which acquires and releases take effect.
 *
 * An owner stamps each acquire and each release with a number that is higher
 * than all its earlier ones. A group records the highest stamp of each lock and owner.
 * A request that its client has abandoned is therefore recognized, however late it
 * comes.
 *
 * Records expire. Deleting one raises its slot's floor to its stamp, and an attempt
 * without a record must be above that floor. Clients take their stamps from the wall
 * clock so that they stay above the floor, but safety does not depend on any clock.
 * tests/server/lock/test_attempt_rule.c explores these rules exhaustively.
 *
 * Threads:  any.
 * Source:   Liskov, Shrira and Wroclawski, "Efficient at-most-once messages based on
 *           synchronized clocks". */
#ifndef KV_SERVER_APPLY_ATTEMPT_RULE_H
#define KV_SERVER_APPLY_ATTEMPT_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/duration.h"
#include "rpc/limits.h"

enum attempt_verdict {
    ATTEMPT_NEW,
    /* It reports the owner's token or place, but changes nothing: its client may
     * already have acted on the result of the first copy. */
    ATTEMPT_REPEATED,
    ATTEMPT_SUPERSEDED,
    ATTEMPT_FORGOTTEN, /* It may be superseded by one whose record is gone. */
};

/* `recorded` is 0 if the lock and owner have no record. */
static inline enum attempt_verdict attempt_rule_verdict(uint64_t stamp,
                                                        uint64_t recorded,
                                                        uint64_t floor)
{
    if (recorded == 0) {
        return stamp > floor ? ATTEMPT_NEW : ATTEMPT_FORGOTTEN;
    }
    return stamp > recorded    ? ATTEMPT_NEW
           : stamp == recorded ? ATTEMPT_REPEATED
                               : ATTEMPT_SUPERSEDED;
}

/* True if the leader may serve a waiter's acquire without a log entry. `applied` is the
 * stamp of the owner's last applied request. A higher stamp must be recorded: the next
 * leader would otherwise apply a late release whose stamp lies between the two. */
static inline bool attempt_rule_is_repeat(uint64_t stamp, uint64_t applied)
{
    return stamp == applied;
}

/* True if the leader refuses to propose an attempt, which would raise the floor far
 * above other clients' clocks. `bound` is the record or floor that it must exceed.
 * A wrong clock may have put it into the future, and the stamps after it stay valid. */
static inline bool attempt_rule_is_ahead(uint64_t stamp, uint64_t now_ms,
                                         uint64_t bound)
{
    return stamp / US_PER_MS > now_ms + KV_ATTEMPT_AHEAD_MS_MAX &&
           stamp / US_PER_MS > bound / US_PER_MS + KV_ATTEMPT_AHEAD_MS_MAX;
}

#endif
