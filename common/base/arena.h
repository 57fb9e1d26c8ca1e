/* common/base/arena.h - bump allocation with a named end, and the only malloc.
 *
 * An arena hands out memory that is never freed piece by piece: all of it goes at
 * once, at arena_reset() or arena_close(). It is capped, so that no input can
 * make it grow without bound. Objects of one size that come and go one by one use
 * a pool instead. Nothing else in the house calls malloc.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_COMMON_BASE_ARENA_H
#define KV_COMMON_BASE_ARENA_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"

struct arena_block;

/* used_bytes <= taken_bytes <= max_bytes, unless max_bytes is 0 (no cap). */
struct arena {
    struct arena_block *head; /* Newest block first; NULL when nothing was taken. */
    size_t block_bytes;       /* Size of a usual block. */
    size_t max_bytes;         /* Cap over all blocks; 0 means none. */
    size_t taken_bytes;       /* Taken from malloc so far. */
    size_t used_bytes;        /* Handed out since the last reset, padding included. */
};

/* ---- life ---- */

/* Prepares an arena; takes no memory yet. The struct belongs to the caller.
 * block_bytes  size of a usual block, at least 64.
 * max_bytes    cap over all blocks, 0 for none. Cannot fail. */
void arena_init(struct arena *a, size_t block_bytes, size_t max_bytes);

/* Gives everything back. The arena may be used again afterwards. */
void arena_close(struct arena *a);

/* Forgets everything handed out, but keeps one usual block for what comes next. */
void arena_reset(struct arena *a);

/* ---- work ---- */

/* Hands out `bytes` bytes, aligned to 16, not zeroed.
 * Returns NULL when the cap is reached or malloc fails; the arena stays usable. */
KV_MUST_CHECK void *arena_alloc(struct arena *a, size_t bytes);

/* As arena_alloc, zeroed. */
KV_MUST_CHECK void *arena_zalloc(struct arena *a, size_t bytes);

/* Copies `src` into the arena; *out_copy lives until the next reset.
 * Returns 0 or KV_ENOMEM (*out_copy is then left alone). */
KV_MUST_CHECK int arena_copy(struct arena *a, struct kv_bytes src,
                             struct kv_bytes *out_copy);

/* Asserts that both sums are those of the blocks. */
void arena_check(const struct arena *a);

/* ---- single objects ---- */

/* Takes one zeroed object that lives longer than any arena; NULL when there is no
 * memory. It goes back with kv_mem_free(). For objects made at start (node,
 * group, buffers that grow) and for pools. */
KV_MUST_CHECK void *kv_mem_zalloc(size_t bytes);

/* Resizes as realloc does; NULL leaves the old object as it was. */
KV_MUST_CHECK void *kv_mem_realloc(void *old, size_t bytes);

/* Gives pages of freed objects back to the system, even if they lie between objects
 * that stay. For a process that has become quiet: a hundred megabytes take
 * milliseconds, and memory that is taken again soon costs each page anew. */
void kv_mem_trim(void);

/* From now on, large objects return to the system as soon as they are freed, at the
 * cost of page faults for each new one. Call it before any thread starts. */
void kv_mem_be_frugal(void);

/* Gives back what kv_mem_zalloc() or kv_mem_realloc() handed out; NULL is fine. */
void kv_mem_free(void *object);

/* Test builds count what was taken from malloc and not given back, in all threads:
 * single objects and blocks of arenas; others say 0. tests/lib/held.c looks at it. */
struct kv_mem_held {
    size_t objects, bytes;
};
#ifdef KV_DEBUG_CHECKS
struct kv_mem_held kv_mem_held(void);
#else
static inline struct kv_mem_held kv_mem_held(void)
{
    return (struct kv_mem_held){0};
}
#endif

#endif
