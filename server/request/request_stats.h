/* server/request/request_stats.h - counts and latencies of client requests by method.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_REQUEST_STATS_H
#define KV_SERVER_REQUEST_REQUEST_STATS_H

#include "common/base/err.h"
#include "rpc/msg.h"

enum {
    REQUEST_STATS_BUCKETS = 14,
    REQUEST_STATS_OUTCOMES = KV_ERR_LAST - KV_ERR_FIRST + 2, /* 0, then each KV_E*. */
};

/* Upper bounds of the latency buckets; the last one is UINT64_MAX. */
extern const uint64_t request_stats_bucket_us[REQUEST_STATS_BUCKETS];

/* All zero at the start. */
struct request_stats {
    uint64_t requests[RPC_METHODS_COUNT][REQUEST_STATS_OUTCOMES];
    struct {
        uint64_t buckets[REQUEST_STATS_BUCKETS]; /* Not cumulative. */
        uint64_t sum_us;
    } latency[RPC_METHODS_COUNT];
};

/* Counts a request that completed with `code` (0 or KV_E*) after `us` microseconds. */
void request_stats_add(struct request_stats *s, enum rpc_method method, int code,
                       uint64_t us);

/* Returns how many requests of `method` have completed with `code`. */
uint64_t request_stats_count(const struct request_stats *s, enum rpc_method method,
                             int code);

#endif
