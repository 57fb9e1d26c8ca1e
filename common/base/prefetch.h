/* common/base/prefetch.h - asks for memory before it is needed.
 *
 * What belongs to one connection or request has left the processor's caches when its
 * turn comes again. Read field by field, each line of it is waited for by itself; asked
 * for together, or one request ahead, they come side by side.
 *
 * Threads:  any.
 */
#ifndef KV_COMMON_BASE_PREFETCH_H
#define KV_COMMON_BASE_PREFETCH_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/check.h"

enum {
    FETCH_LINE_BYTES = 64,
    FETCH_BYTES_MAX = 1280, /* What is longer is read in order: processors see that. */
};

/* Only a hint: nothing is read, so any address will do, NULL too. */
static inline void kv_prefetch(const void *object, size_t bytes)
{
    uintptr_t at = (uintptr_t)object, end = at + KV_MIN(bytes, (size_t)FETCH_BYTES_MAX);

    for (; object != NULL && at < end; at = (at | (FETCH_LINE_BYTES - 1)) + 1) {
        __builtin_prefetch((const void *)at); /* NOLINT(performance-no-int-to-ptr) */
    }
}

#endif
