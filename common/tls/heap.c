/* common/tls/heap.c - OpenSSL's allocation functions, with a counter. */
#include "common/tls/heap.h"

#include <stdatomic.h>

#include <openssl/crypto.h>

#include "common/base/arena.h"
#include "common/util/memory_usage.h"

/* A global, because OpenSSL passes no context to these functions. */
static atomic_size_t heap_bytes;

static void heap_free(void *object, const char *file, int line)
{
    (void)file;
    (void)line;
    if (object != NULL) {
        atomic_fetch_sub(&heap_bytes, memory_object_bytes(object));
        kv_mem_free(object);
    }
}

static void *heap_realloc(void *old, size_t bytes, const char *file, int line)
{
    size_t old_bytes = memory_object_bytes(old);
    void *object;

    /* OpenSSL's own functions free the object and return NULL for this size. */
    if (bytes == 0) {
        heap_free(old, file, line);
        return NULL;
    }
    object = kv_mem_realloc(old, bytes);
    if (object != NULL) {
        /* If the object shrank, the unsigned difference wraps and subtracts. */
        atomic_fetch_add(&heap_bytes, memory_object_bytes(object) - old_bytes);
    }
    return object;
}

static void *heap_alloc(size_t bytes, const char *file, int line)
{
    return heap_realloc(NULL, bytes, file, line);
}

void tls_heap_count(void)
{
    (void)CRYPTO_set_mem_functions(heap_alloc, heap_realloc, heap_free);
}

size_t tls_heap_bytes(void)
{
    return atomic_load(&heap_bytes);
}
