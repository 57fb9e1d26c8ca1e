/* tests/lib/fault_malloc.h - memory that a program asks for and does not get.
 *
 * Definitions, not declarations: include it in one file of a test program, which says
 * in malloc_fails() whether this time there is none.
 */
#ifndef KV_TESTS_LIB_FAULT_MALLOC_H
#define KV_TESTS_LIB_FAULT_MALLOC_H

#include <errno.h>
#include <stdbool.h>
#include <stdlib.h>

/* AddressSanitizer calls malloc() before its shadow memory exists. */
#define FAULT_MALLOC_EARLY __attribute__((no_sanitize_address))

FAULT_MALLOC_EARLY static bool malloc_fails(void);

/* A program's own symbols win over those of shared libraries. Behind them is the memory
 * of a sanitizer, if there is one, or libc's. */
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
