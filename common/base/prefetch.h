/* common/base/prefetch.h - software prefetch of an object into the CPU cache.
 *
 * The state of a connection or request is usually evicted between two uses. Reading it
 * field by field takes one cache miss after another; a prefetch overlaps the misses.
 *
 * Threads:  any. */
#ifndef KV_COMMON_BASE_PREFETCH_H
#define KV_COMMON_BASE_PREFETCH_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/check.h"

enum {
    PREFETCH_LINE_BYTES = 64,
    PREFETCH_BYTES_MAX = 1280, /* The hardware prefetcher handles longer objects. */
};

/* Only a hint: `object` is not dereferenced, so it may be invalid or NULL. */
static inline void kv_prefetch(const void *object, size_t bytes)
{
    uintptr_t begin = (uintptr_t)object;
    size_t len = KV_MIN(bytes, (size_t)PREFETCH_BYTES_MAX);

    if (object == NULL || len == 0) {
        return;
    }
    /* NOLINTBEGIN(performance-no-int-to-ptr) */
#pragma GCC unroll 20 /* A constant size then costs one instruction per line. */
    for (size_t at = 0; at < len; at += PREFETCH_LINE_BYTES) {
        __builtin_prefetch((const void *)(begin + at));
    }
    __builtin_prefetch((const void *)(begin + len - 1));
    /* NOLINTEND(performance-no-int-to-ptr) */
}

#endif
