/* common/base/hash_avx2.c - XXH3 compiled for AVX2. */
#include "common/base/hash_avx2.h"

#if HASH_HAS_AVX2
#pragma GCC target("avx2")
#define XXH_VECTOR XXH_AVX2
#include "common/base/hash_xxh3.h"

uint64_t hash_avx2(const void *data, size_t len, uint64_t seed)
{
    return XXH3_64bits_withSeed(data, len, seed);
}
#endif
