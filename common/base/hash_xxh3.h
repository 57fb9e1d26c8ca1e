/* common/base/hash_xxh3.h - compiles XXH3 into the file that includes it.
 *
 * Only for hash.c, hash_avx2.c and their test. */
#ifndef KV_COMMON_BASE_HASH_XXH3_H
#define KV_COMMON_BASE_HASH_XXH3_H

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

#endif
