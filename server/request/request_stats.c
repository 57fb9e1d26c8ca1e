/* server/request/request_stats.c - counts completed client requests. */
#include "server/request/request_stats.h"

const uint64_t request_stats_bucket_us[REQUEST_STATS_BUCKETS] = {
    100,   250,   500,    1000,   2500,    5000,     10000,
    25000, 50000, 100000, 250000, 1000000, 10000000, UINT64_MAX,
};

static uint32_t code_slot(int code)
{
    if (code < KV_ERR_FIRST || code > KV_ERR_LAST) {
        return 0;
    }
    return (uint32_t)(code - KV_ERR_FIRST) + 1;
}

void request_stats_add(struct request_stats *s, enum rpc_method method, int code,
                       uint64_t us)
{
    uint32_t i = 0;

    KV_ASSERT(method < RPC_METHODS_COUNT);
    s->requests[method][code_slot(code)]++;
    s->latency[method].sum_us += us;
    while (us > request_stats_bucket_us[i]) {
        i++;
    }
    s->latency[method].buckets[i]++;
}

uint64_t request_stats_count(const struct request_stats *s, enum rpc_method method,
                             int code)
{
    return s->requests[method][code_slot(code)];
}
