/* common/base/arena_internal.h - the blocks of an arena, for code that measures them.
 *
 * Threads:  the arena's owner. */
#ifndef KV_COMMON_BASE_ARENA_INTERNAL_H
#define KV_COMMON_BASE_ARENA_INTERNAL_H

#include <stddef.h>
#include <stdint.h>

struct arena_block {
    struct arena_block *next;
    size_t size_bytes; /* Of data[]. */
    size_t used_bytes; /* Of data[]. */
    _Alignas(16) uint8_t data[];
};

#endif
