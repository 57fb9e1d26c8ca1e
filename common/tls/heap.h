/* common/tls/heap.h - counts the memory that OpenSSL allocates.
 *
 * Threads:  any. */
#ifndef KV_COMMON_TLS_HEAP_H
#define KV_COMMON_TLS_HEAP_H

#include <stddef.h>

/* Starts counting, for the whole process. It has no effect after OpenSSL's first
 * allocation, so only a program's main() calls it, never a library. */
void tls_heap_count(void);

/* Returns the bytes that OpenSSL holds, or 0 if they are not counted. */
size_t tls_heap_bytes(void);

#endif
