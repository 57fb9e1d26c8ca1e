/* client/latency.h - a histogram of recent latencies in about 250 bytes.
 *
 * Threads: any; no I/O or shared state. */
#ifndef KV_CLIENT_LATENCY_H
#define KV_CLIENT_LATENCY_H

#include <stdint.h>

enum {
    LATENCY_BUCKETS = 124,    /* Four buckets per power of two. */
    LATENCY_COUNT_MAX = 1024, /* At this many samples, all counts are halved. */
};

/* A zeroed struct is an empty histogram. */
struct kv_latency {
    uint16_t counts[LATENCY_BUCKETS];
    uint32_t count; /* The sum of `counts`. */
};

void kv_latency_add(struct kv_latency *l, uint64_t us);

/* Returns the given percentile, up to 25% too high, or 0 without samples. */
uint32_t kv_latency_us(const struct kv_latency *l, uint32_t percent);

#endif
