/* common/base/hash_avx2.h - XXH3 compiled for AVX2, which hash.c selects at run time.
 *
 * Threads:  any. */
#ifndef KV_COMMON_BASE_HASH_AVX2_H
#define KV_COMMON_BASE_HASH_AVX2_H

#include <stddef.h>
#include <stdint.h>

/* Not in libkv, whose archive must not depend on the compiler's run-time library. */
#if defined(__x86_64__) && defined(__PIE__) && !defined(__clang__)
#define HASH_HAS_AVX2 1

/* As kv_hash64_seed(). The processor must support AVX2. */
uint64_t hash_avx2(const void *data, size_t len, uint64_t seed);
#else
#define HASH_HAS_AVX2 0
#endif

#endif
