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
    uintptr_t at = (uintptr_t)object,
              end = at + KV_MIN(bytes, (size_t)PREFETCH_BYTES_MAX);

    for (; object != NULL && at < end; at = (at | (PREFETCH_LINE_BYTES - 1)) + 1) {
        __builtin_prefetch((const void *)at); /* NOLINT(performance-no-int-to-ptr) */
    }
}

#endif
