/* common/base/hash.c - XXH3, compiled in. */
#include "common/base/hash.h"

#include "common/base/hash_avx2.h"
#include "common/base/hash_xxh3.h"

#if HASH_HAS_AVX2
/* XXH3 uses vector instructions only for inputs of more than 240 bytes. */
static inline int prefers_avx2(size_t len)
{
    return len > 240 && __builtin_cpu_supports("avx2");
}
#endif

uint64_t kv_hash64(const void *data, size_t len)
{
#if HASH_HAS_AVX2
    if (prefers_avx2(len)) {
        return hash_avx2(data, len, 0);
    }
#endif
    return XXH3_64bits(data, len);
}

uint64_t kv_hash64_seed(const void *data, size_t len, uint64_t seed)
{
#if HASH_HAS_AVX2
    if (prefers_avx2(len)) {
        return hash_avx2(data, len, seed);
    }
#endif
    return XXH3_64bits_withSeed(data, len, seed);
}
