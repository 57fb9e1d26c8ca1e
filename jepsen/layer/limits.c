/* jepsen/layer/limits.c - limits a node's disk throughput and CPU time, for
 * --bottleneck.
 *
 * Each use takes some time of the resource, after all earlier uses, and the caller
 * sleeps until that time has passed. The CPU time is that which the process has really
 * used, so the limit does not depend on other load on the machine. */
#include <errno.h>

#include "jepsen/layer/layer_parts.h"
#include "common/base/duration.h"

enum {
    CPU_CHECK_US = 200,    /* Reading the CPU time takes a system call. */
    CPU_CREDIT_US = 25000, /* An idle node saves up its share of this time. */
};

static uint64_t clock_us(clockid_t clock)
{
    struct timespec t;

    real.clock_gettime(clock, &t);
    return (uint64_t)t.tv_sec * US_PER_S + (uint64_t)t.tv_nsec / NS_PER_US;
}

/* Occupies a resource for `cost_us`, from `earliest_us` or when it is free. */
static void resource_use(_Atomic uint64_t *busy_until_us, uint64_t earliest_us,
                         uint64_t cost_us)
{
    uint64_t busy_us = atomic_load(busy_until_us), done_us;
    struct timespec done;

    do {
        done_us = (busy_us > earliest_us ? busy_us : earliest_us) + cost_us;
    } while (!atomic_compare_exchange_weak(busy_until_us, &busy_us, done_us));
    done.tv_sec = (time_t)(done_us / US_PER_S);
    done.tv_nsec = (long)(done_us % US_PER_S * NS_PER_US);
    while (done_us > clock_us(CLOCK_MONOTONIC) &&
           clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &done, NULL) == EINTR) {
    }
}

void limits_write(uint64_t bytes)
{
    const uint32_t bytes_per_s = atomic_load(&g.control->write_bytes_per_s);

    if (bytes_per_s != 0) {
        resource_use(&g.disk_busy_us, clock_us(CLOCK_MONOTONIC),
                     bytes * US_PER_S / bytes_per_s);
    }
}

void limits_cpu(void)
{
    const uint32_t percent = atomic_load(&g.control->cpu_percent);
    uint64_t now_us, charged_us, used_us;

    if (percent == 0) {
        return;
    }
    now_us = clock_us(CLOCK_MONOTONIC);
    if (now_us < atomic_load(&g.cpu_checked_us) + CPU_CHECK_US) {
        return;
    }
    atomic_store(&g.cpu_checked_us, now_us);
    charged_us = atomic_load(&g.cpu_charged_us);
    used_us = clock_us(CLOCK_PROCESS_CPUTIME_ID);
    /* The first call charges nothing, and of two threads only one charges the time. */
    if (atomic_compare_exchange_strong(&g.cpu_charged_us, &charged_us, used_us) &&
        charged_us != 0) {
        resource_use(&g.cpu_busy_us, now_us - CPU_CREDIT_US,
                     (used_us - charged_us) * 100 / percent);
    }
}
