/* tests/lib/fault_malloc.h - makes malloc(), calloc() and realloc() fail on demand.
 *
 * This header contains definitions. Include it in one file of a test program, and
 * define malloc_fails() there to decide whether each allocation fails. */
#ifndef KV_TESTS_LIB_FAULT_MALLOC_H
#define KV_TESTS_LIB_FAULT_MALLOC_H

#include <errno.h>
#include <stdbool.h>
#include <stdlib.h>

/* AddressSanitizer calls malloc() before its shadow memory exists. */
#define FAULT_MALLOC_EARLY __attribute__((no_sanitize_address))

FAULT_MALLOC_EARLY static bool malloc_fails(void);

/* The program's symbols override those of shared libraries. They forward to the
 * sanitizer's allocator if there is one, and otherwise to libc's. */
void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *old, size_t size);
__attribute__((weak)) void *__interceptor_malloc(size_t size);
__attribute__((weak)) void *__interceptor_calloc(size_t count, size_t size);
__attribute__((weak)) void *__interceptor_realloc(void *old, size_t size);

static bool is_refused(void)
{
    if (!malloc_fails()) {
        return false;
    }
    errno = ENOMEM;
    return true;
}

void *malloc(size_t size)
{
    return is_refused()                   ? NULL
           : __interceptor_malloc != NULL ? __interceptor_malloc(size)
                                          : __libc_malloc(size);
}

void *calloc(size_t count, size_t size)
{
    return is_refused()                   ? NULL
           : __interceptor_calloc != NULL ? __interceptor_calloc(count, size)
                                          : __libc_calloc(count, size);
}

void *realloc(void *old, size_t size)
{
    return is_refused()                    ? NULL
           : __interceptor_realloc != NULL ? __interceptor_realloc(old, size)
                                           : __libc_realloc(old, size);
}

#endif
