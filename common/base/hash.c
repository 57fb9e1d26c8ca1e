/* common/base/hash.c - XXH3, compiled in. */
#include "common/base/hash.h"

#define XXH_INLINE_ALL
#define XXH_NO_STREAM
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wpragmas"
#pragma GCC diagnostic ignored "-Wconversion"
#pragma GCC diagnostic ignored "-Wsign-conversion"
#pragma GCC diagnostic ignored "-Wpedantic"
#pragma GCC diagnostic ignored "-Wundef"
#include <xxhash.h>
#pragma GCC diagnostic pop

#if XXH_VERSION_NUMBER < 800
#error "kvd needs xxHash 0.8.0 or newer: older ones have another XXH3, so other slots"
#endif

uint64_t kv_hash64(const void *data, size_t len)
{
    return XXH3_64bits(data, len);
}

uint64_t kv_hash64_seed(const void *data, size_t len, uint64_t seed)
{
    return XXH3_64bits_withSeed(data, len, seed);
}
