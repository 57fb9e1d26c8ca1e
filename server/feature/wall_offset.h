/* server/feature/wall_offset.h - estimates the wall clock minus a group's time.
 *
 * A follower sets its group clock from entries that have been under way for a while, so
 * each measurement is too high by that delay. As in NTP, the lowest one is the best.
 *
 * Threads:  any; pure. */
#ifndef KV_SERVER_FEATURE_WALL_OFFSET_H
#define KV_SERVER_FEATURE_WALL_OFFSET_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/types.h"

enum {
    WALL_OFFSET_DRIFT_DIVISOR = 1000, /* Two clocks drift apart by less than this. */
    WALL_OFFSET_STEP_MS = 250,        /* A larger rise means that a clock was set. */
};

struct wall_offset {
    int64_t ms;
    raft_term term;     /* Each leader has its own clock. */
    uint64_t steady_ms; /* When it was measured. */
};

static inline bool wall_offset_is_better(struct wall_offset measured,
                                         struct wall_offset known)
{
    int64_t rise_ms = measured.ms - known.ms;
    uint64_t drift_ms =
        (measured.steady_ms - known.steady_ms) / WALL_OFFSET_DRIFT_DIVISOR;

    return measured.term != known.term || rise_ms <= (int64_t)drift_ms ||
           rise_ms > WALL_OFFSET_STEP_MS;
}

#endif
