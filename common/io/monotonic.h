/* common/io/monotonic.h - the monotonic clock (CLOCK_MONOTONIC), in three units.
 *
 * Only the difference between two readings has a meaning. Setting the date does not
 * affect the clock, and it stands still while the machine is suspended. Code that runs
 * in the simulator takes its time from server/env.h instead.
 *
 * Threads:  any. */
#ifndef KV_COMMON_IO_MONOTONIC_H
#define KV_COMMON_IO_MONOTONIC_H

#include <stdint.h>
#include <uv.h>

#include "common/base/duration.h"

static inline uint64_t monotonic_ns(void)
{
    return uv_hrtime();
}

static inline uint64_t monotonic_us(void)
{
    return monotonic_ns() / NS_PER_US;
}

static inline uint64_t monotonic_ms(void)
{
    return monotonic_ns() / NS_PER_MS;
}

#endif
