/* common/base/arena.c - blocks from malloc, bytes from blocks. */
#include "common/base/arena.h"

#include <malloc.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/arena_internal.h"
#include "common/base/err.h"

#define ARENA_ALIGN ((size_t)16)

#define ARENA_SPOILED_BYTES ((size_t)4096) /* Of what a test build gives back. */

/* ---- what is held, in test builds ---- */

#ifdef KV_DEBUG_CHECKS
/* Globals, because malloc() has no context either; release builds have none. */
static atomic_size_t held_objects, held_bytes;

struct kv_mem_held kv_mem_held(void)
{
    return (struct kv_mem_held){held_objects, held_bytes};
}
#endif

/* `object` was taken; NULL is fine. */
static void *held_add(void *object)
{
#ifdef KV_DEBUG_CHECKS
    if (object != NULL) {
        atomic_fetch_add(&held_objects, 1);
        atomic_fetch_add(&held_bytes, malloc_usable_size(object));
    }
#endif
    return object;
}

/* `object` is about to be given back; NULL is fine. */
static void held_remove(void *object)
{
#ifdef KV_DEBUG_CHECKS
    if (object != NULL) {
        atomic_fetch_sub(&held_objects, 1);
        atomic_fetch_sub(&held_bytes, malloc_usable_size(object));
    }
#endif
    (void)object;
}

/* Gives `object` back; NULL is fine. Who reads it afterwards must not find it whole. */
static void give_back(void *object)
{
    held_remove(object);
#ifdef KV_DEBUG_CHECKS
    void *(*volatile fill)(void *, int, size_t) = memset; /* Not optimized away. */

    if (object != NULL) {
        (void)fill(object, 0xdb,
                   KV_MIN(malloc_usable_size(object), ARENA_SPOILED_BYTES));
    }
#endif
    free(object);
}

/* ---- arenas ---- */

void arena_init(struct arena *a, size_t block_bytes, size_t max_bytes)
{
    KV_ASSERT(block_bytes >= 64);
    *a = (struct arena){.block_bytes = block_bytes, .max_bytes = max_bytes};
}

static void arena_free_blocks(struct arena *a, struct arena_block *keep)
{
    struct arena_block *block = a->head;

    while (block != NULL) {
        struct arena_block *next = block->next;

        if (block != keep) {
            a->taken_bytes -= block->size_bytes;
            give_back(block);
        }
        block = next;
    }
    a->head = keep;
    if (keep != NULL) {
        keep->next = NULL;
        keep->used_bytes = 0;
    }
    a->used_bytes = 0;
}

void arena_close(struct arena *a)
{
    arena_free_blocks(a, NULL);
    KV_ASSERT(a->taken_bytes == 0);
}

void arena_reset(struct arena *a)
{
    struct arena_block *keep = NULL;

    for (struct arena_block *b = a->head; b != NULL && keep == NULL; b = b->next) {
        if (b->size_bytes == a->block_bytes) {
            keep = b;
        }
    }
    arena_free_blocks(a, keep);
}

static struct arena_block *arena_grow(struct arena *a, size_t bytes)
{
    size_t size = KV_MAX(a->block_bytes, bytes);
    struct arena_block *block;

    if (a->max_bytes != 0 &&
        (size > a->max_bytes || a->taken_bytes > a->max_bytes - size)) {
        return NULL;
    }
    block = held_add(malloc(sizeof *block + size));
    if (block == NULL) {
        return NULL;
    }
    *block = (struct arena_block){.next = a->head, .size_bytes = size};
    a->head = block;
    a->taken_bytes += size;
    return block;
}

void *arena_alloc(struct arena *a, size_t bytes)
{
    struct arena_block *block = a->head;
    size_t need;
    void *out;

    if (bytes > SIZE_MAX / 2) {
        return NULL;
    }
    need = (bytes + ARENA_ALIGN - 1) / ARENA_ALIGN * ARENA_ALIGN;
    if (block == NULL || block->size_bytes - block->used_bytes < need) {
        block = arena_grow(a, need);
        if (block == NULL) {
            return NULL;
        }
    }
    out = block->data + block->used_bytes;
    block->used_bytes += need;
    a->used_bytes += need;
    return out;
}

void *arena_zalloc(struct arena *a, size_t bytes)
{
    void *out = arena_alloc(a, bytes);

    if (out != NULL) {
        memset(out, 0, bytes);
    }
    return out;
}

int arena_copy(struct arena *a, struct kv_bytes src, struct kv_bytes *out_copy)
{
    uint8_t *data = arena_alloc(a, src.len);

    if (data == NULL) {
        return KV_ENOMEM;
    }
    if (src.len > 0) {
        memcpy(data, src.data, src.len);
    }
    *out_copy = kv_bytes(data, src.len);
    return 0;
}

void arena_check(const struct arena *a)
{
    size_t taken = 0;
    size_t used = 0;

    for (const struct arena_block *b = a->head; b != NULL; b = b->next) {
        taken += b->size_bytes;
        used += b->used_bytes;
    }
    KV_ASSERT(taken == a->taken_bytes);
    KV_ASSERT(used == a->used_bytes);
}

/* ---- single objects ---- */

void kv_mem_trim(void)
{
#ifdef __GLIBC__ /* musl has no malloc_trim(). */
    (void)malloc_trim(0);
#endif
}

void kv_mem_be_frugal(void)
{
#ifdef __GLIBC__ /* It would raise these thresholds up to 32 and 64 MiB. */
    (void)mallopt(M_MMAP_THRESHOLD, 256 * 1024);
    (void)mallopt(M_TRIM_THRESHOLD, 2 * 1024 * 1024);
#endif
}

void *kv_mem_zalloc(size_t bytes)
{
    return held_add(calloc(1, bytes));
}

void *kv_mem_realloc(void *old, size_t bytes)
{
    void *object;

    held_remove(old);
    object = realloc(old, bytes);
    if (object == NULL) {
        (void)held_add(old); /* It stays. */
        return NULL;
    }
    return held_add(object);
}

void kv_mem_free(void *object)
{
    give_back(object);
}
