/* common/util/memory_usage.c - sizes from malloc, residency from mincore(). */
#include "common/util/memory_usage.h"

#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/base/arena_internal.h"

enum {
    /* Fewer bytes share most of their pages with other objects, and count as
     * resident. */
    PROBED_BYTES_MIN = 8 * 1024,
    PROBE_PAGES = 4096, /* Per system call. */
};

const char *memory_purpose_label(enum memory_purpose purpose)
{
#define MEMORY_PURPOSE_LABEL(name, label) label,
    static const char *const labels[] = {MEMORY_PURPOSES(MEMORY_PURPOSE_LABEL)};
#undef MEMORY_PURPOSE_LABEL

    KV_ASSERT(purpose < MEMORY_PURPOSES_COUNT);
    return labels[purpose];
}

/* Returns how many bytes of [begin, end) lie in resident pages. */
static size_t resident_bytes(uintptr_t begin, uintptr_t end)
{
    size_t page_bytes = (size_t)sysconf(_SC_PAGESIZE);
    uintptr_t page = begin - begin % page_bytes;
    size_t bytes = 0;

    while (page < end) {
        unsigned char flags[PROBE_PAGES];
        size_t len = KV_MIN(end - page, PROBE_PAGES * page_bytes);

        if (mincore((void *)page, len, flags) != 0) {
            break; /* What is unknown does not count. */
        }
        for (size_t i = 0; i * page_bytes < len; i++, page += page_bytes) {
            if ((flags[i] & 1) != 0) {
                bytes += KV_MIN(page + page_bytes, end) - KV_MAX(page, begin);
            }
        }
    }
    return bytes;
}

size_t memory_object_bytes(const void *object)
{
    return object == NULL ? 0 : malloc_usable_size((void *)(uintptr_t)object);
}

void memory_add_filled(struct memory_usage *u, enum memory_purpose purpose,
                       const void *object, size_t filled_bytes)
{
    size_t bytes = memory_object_bytes(object);
    size_t resident = bytes;

    KV_ASSERT(filled_bytes <= bytes);
    if (bytes - filled_bytes >= PROBED_BYTES_MIN) {
        uintptr_t at = (uintptr_t)object;

        resident = filled_bytes + resident_bytes(at + filled_bytes, at + bytes);
    }
    u->resident_bytes[purpose] += resident;
    u->untouched_bytes += bytes - resident;
}

void memory_add(struct memory_usage *u, enum memory_purpose purpose, const void *object)
{
    memory_add_filled(u, purpose, object, 0);
}

void memory_add_buf(struct memory_usage *u, enum memory_purpose purpose,
                    const struct buf *b)
{
    memory_add_filled(u, purpose, b->data, b->len);
}

void memory_add_arena(struct memory_usage *u, enum memory_purpose purpose,
                      const struct arena *a)
{
    for (const struct arena_block *b = a->head; b != NULL; b = b->next) {
        memory_add_filled(u, purpose, b, sizeof *b + b->used_bytes);
    }
}

void memory_add_bytes(struct memory_usage *u, enum memory_purpose purpose, size_t bytes)
{
    u->resident_bytes[purpose] += bytes;
}

void memory_add_mapping(struct memory_usage *u, enum memory_purpose purpose,
                        const void *mapping, size_t bytes)
{
    if (mapping != NULL) {
        size_t resident =
            resident_bytes((uintptr_t)mapping, (uintptr_t)mapping + bytes);

        u->resident_bytes[purpose] += resident;
        u->mapped_bytes += resident;
    }
}

void memory_usage_finish(struct memory_usage *u, size_t anonymous_bytes)
{
    u->anonymous_bytes = anonymous_bytes;
#if defined(__GLIBC__) && __GLIBC__ * 100 + __GLIBC_MINOR__ >= 233
    struct mallinfo2 heap = mallinfo2();
    size_t allocated = heap.uordblks + heap.hblkhd;
    size_t in_use = u->mapped_bytes + allocated - KV_MIN(u->untouched_bytes, allocated);

    /* malloc's free bytes include pages that kv_mem_trim() has returned to the kernel.
     * No more of them can be resident than the memory in use leaves room for. */
    u->resident_bytes[MEMORY_ALLOCATOR_FREE] =
        KV_MIN(heap.fordblks, anonymous_bytes - KV_MIN(in_use, anonymous_bytes));
#endif
}
