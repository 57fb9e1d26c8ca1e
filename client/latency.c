/* client/latency.c - a decaying latency histogram; see latency.h. */
#include "client/latency.h"

static uint32_t bucket_of(uint32_t us)
{
    uint32_t shift = us < 8 ? 0 : 29 - (uint32_t)__builtin_clz(us);

    return 4 * shift + (us >> shift);
}

static uint32_t bucket_top(uint32_t bucket)
{
    uint32_t shift = bucket < 8 ? 0 : bucket / 4 - 1;

    return (uint32_t)(((uint64_t)(bucket - 4 * shift + 1) << shift) - 1);
}

void kv_latency_add(struct kv_latency *l, uint64_t us)
{
    if (l->count == LATENCY_COUNT_MAX) {
        l->count = 0;
        for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
            l->counts[i] /= 2;
            l->count += l->counts[i];
        }
    }
    l->counts[bucket_of(us < UINT32_MAX ? (uint32_t)us : UINT32_MAX)]++;
    l->count++;
}

uint32_t kv_latency_us(const struct kv_latency *l, uint32_t percent)
{
    uint32_t sum = 0;

    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
        sum += l->counts[i];
        if (sum > 0 && 100 * sum >= percent * l->count) {
            return bucket_top(i);
        }
    }
    return 0;
}
