/* client/jitter.c - retry backoff with jitter; see jitter.h. */
#include "client/jitter.h"

#include "common/base/check.h"
#include "rpc/error_detail.h"

uint32_t kv_jitter_ms(enum kv_jitter kind, uint32_t failures, uint32_t last_ms,
                      struct prng *prng)
{
    uint64_t top =
        KV_MIN((uint64_t)JITTER_FIRST_MS << KV_MIN(failures, 8), JITTER_MAX_MS);

    switch (kind) {
    case KV_JITTER_EQUAL:
        return (uint32_t)prng_between(prng, top / 2, top);
    case KV_JITTER_DECORRELATED:
        top = 3 * (uint64_t)KV_MAX(last_ms, JITTER_FIRST_MS);
        return (uint32_t)prng_between(prng, JITTER_FIRST_MS,
                                      KV_MIN(top, JITTER_MAX_MS));
    case KV_JITTER_NONE:
        return (uint32_t)top;
    default:
        return (uint32_t)prng_between(prng, 1, top);
    }
}

uint32_t kv_jitter_around_ms(enum kv_jitter kind, uint32_t ms, struct prng *prng)
{
    KV_ASSERT(ms >= 1 && ms <= JITTER_ASKED_MS_MAX);
    if (kind == KV_JITTER_NONE) {
        return ms;
    }
    return (uint32_t)prng_between(prng, (ms + 1) / 2, ms + ms / 2);
}

uint32_t kv_jitter_asked_ms(const char *text)
{
    struct rpc_error_detail detail =
        rpc_error_detail_parse(KV_EBUSY, kv_bytes_str(text));

    if (detail.cause != RPC_CAUSE_OVERLOAD) {
        return 0;
    }
    return (uint32_t)KV_MIN(detail.number, (uint64_t)JITTER_ASKED_MS_MAX);
}
