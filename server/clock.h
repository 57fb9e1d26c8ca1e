/* server/clock.h - extrapolates a group's time from its last log entry.
 *
 * Log entries carry the group's time. The leader continues from the last entry's time,
 * adding the monotonic time since it received that entry. Group time therefore never
 * advances faster than real time, whichever replica leads. It lags by the time that the
 * entry spent in transit.
 *
 * Threads:  any; pure. */
#ifndef KV_SERVER_CLOCK_H
#define KV_SERVER_CLOCK_H

#include <stdint.h>

struct clock {
    uint64_t time_ms;   /* The group's time; 0 if it is unknown. */
    uint64_t steady_ms; /* The monotonic clock's reading at `time_ms`. */
};

/* Returns the group's time at the monotonic time `steady_ms`, or 0 if it is unknown. */
static inline uint64_t clock_at(const struct clock *c, uint64_t steady_ms)
{
    uint64_t passed_ms = steady_ms > c->steady_ms ? steady_ms - c->steady_ms : 0;

    return c->time_ms != 0 ? c->time_ms + passed_ms : 0;
}

#endif
