/* common/util/memory_usage.h - adds up the resident memory of a process by purpose.
 *
 * Nothing is counted when memory is allocated. For each report, every module passes the
 * objects that it holds, and only their resident pages count: a large table that was
 * never written takes no memory.
 *
 * Threads:  one owner at a time. The objects must not be freed during a call. */
#ifndef KV_COMMON_UTIL_MEMORY_USAGE_H
#define KV_COMMON_UTIL_MEMORY_USAGE_H

#include <stddef.h>

#include "common/base/arena.h"
#include "common/util/buf.h"

/* X(name, label of the metric). docs/limits.md describes each purpose. */
#define MEMORY_PURPOSES(X)                   \
    X(MEMORY_DELTAS, "deltas")               \
    X(MEMORY_LOG_TAILS, "log_tails")         \
    X(MEMORY_LOG_INDEX, "log_index")         \
    X(MEMORY_JOURNAL, "journal")             \
    X(MEMORY_LMDB, "lmdb")                   \
    X(MEMORY_LOOKUP_TABLES, "lookup_tables") \
    X(MEMORY_HISTORY, "history")             \
    X(MEMORY_WATCHES, "watches")             \
    X(MEMORY_LOCKS, "locks")                 \
    X(MEMORY_REQUESTS, "requests")           \
    X(MEMORY_CONNECTIONS, "connections")     \
    X(MEMORY_PEERS, "peers")                 \
    X(MEMORY_TLS, "tls")                     \
    X(MEMORY_GROUPS, "groups")               \
    X(MEMORY_ALLOCATOR_FREE, "allocator_free")

enum memory_purpose {
#define MEMORY_PURPOSE_NAME(name, label) name,
    MEMORY_PURPOSES(MEMORY_PURPOSE_NAME)
#undef MEMORY_PURPOSE_NAME
    MEMORY_PURPOSES_COUNT
};

/* Zero it to begin a report. */
struct memory_usage {
    size_t resident_bytes[MEMORY_PURPOSES_COUNT];
    size_t untouched_bytes; /* Allocated from malloc, but not resident. */
    size_t mapped_bytes;    /* Resident, but not from malloc. */
    size_t anonymous_bytes; /* Of the process; set by memory_usage_finish(). */
};

const char *memory_purpose_label(enum memory_purpose purpose);

/* Returns the allocated size of an object of kv_mem_zalloc() or kv_mem_realloc(), or 0
 * for NULL. */
size_t memory_object_bytes(const void *object);

/* Adds such an object; NULL is fine. A large object costs a system call. */
void memory_add(struct memory_usage *u, enum memory_purpose purpose,
                const void *object);

/* As memory_add(), for an object whose first `filled_bytes` were written. Only the rest
 * can cost a system call. */
void memory_add_filled(struct memory_usage *u, enum memory_purpose purpose,
                       const void *object, size_t filled_bytes);

void memory_add_buf(struct memory_usage *u, enum memory_purpose purpose,
                    const struct buf *b);

void memory_add_arena(struct memory_usage *u, enum memory_purpose purpose,
                      const struct arena *a);

/* Adds bytes from malloc that their owner has counted and written. */
void memory_add_bytes(struct memory_usage *u, enum memory_purpose purpose,
                      size_t bytes);

/* Adds a private anonymous mapping; NULL is fine. */
void memory_add_mapping(struct memory_usage *u, enum memory_purpose purpose,
                        const void *mapping, size_t bytes);

/* Ends a report with the process's RssAnon, and adds the free memory that malloc keeps
 * resident. That needs glibc 2.33, and takes time for each free chunk. Memory in use
 * that nobody has added never counts as free. */
void memory_usage_finish(struct memory_usage *u, size_t anonymous_bytes);

#endif
