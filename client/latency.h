/* client/latency.h - how long the recent answers took, in a quarter of a kilobyte.
 *
 * Threads:  any; pure.
 */
#ifndef KV_CLIENT_LATENCY_H
#define KV_CLIENT_LATENCY_H

#include <stdint.h>

enum {
    LATENCY_BUCKETS = 124,    /* Four for each power of two. */
    LATENCY_COUNT_MAX = 1024, /* Then all that is there counts half. */
};

/* All zero is an empty one. */
struct kv_latency {
    uint16_t counts[LATENCY_BUCKETS];
    uint32_t count; /* Their sum. */
};

void kv_latency_add(struct kv_latency *l, uint64_t us);

/* What so many percent did not exceed; up to a quarter too high. 0 while empty. */
uint32_t kv_latency_us(const struct kv_latency *l, uint32_t percent);

#endif
