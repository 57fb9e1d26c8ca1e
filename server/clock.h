/* server/clock.h - extrapolates a group's time with the machine's monotonic clock.
 *
 * Log entries carry the time of their leader's clock. Every replica keeps such a clock,
 * and a new leader continues with its own. server/feature/README.md describes how the
 * replicas set their clocks.
 *
 * Threads:  any; pure. */
#ifndef KV_SERVER_CLOCK_H
#define KV_SERVER_CLOCK_H

#include <stdint.h>

struct clock {
    uint64_t time_ms;   /* The group's time; 0 if it is unknown. */
    uint64_t steady_ms; /* The monotonic clock's reading at `time_ms`. */
    /* A Raft term since which no time is missing. 0: the time is that of an entry of
     * unknown age. */
    uint64_t origin;
};

/* Returns the group's time at the monotonic time `steady_ms`, or 0 if it is unknown. */
static inline uint64_t clock_at(const struct clock *c, uint64_t steady_ms)
{
    uint64_t passed_ms = steady_ms > c->steady_ms ? steady_ms - c->steady_ms : 0;

    return c->time_ms != 0 ? c->time_ms + passed_ms : 0;
}

#endif
