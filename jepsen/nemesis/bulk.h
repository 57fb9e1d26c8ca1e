/* jepsen/nemesis/bulk.h - a stream of large puts, which loads the cluster under any
 * workload.
 *
 * The puts are sent on schedule even if earlier ones are in flight, so that a slow link
 * gets a backlog. They overwrite a few keys under bulk/, and are not in the history.
 *
 * Threads: one owner. The puts have a thread of their own. */
#ifndef KV_JEPSEN_NEMESIS_BULK_H
#define KV_JEPSEN_NEMESIS_BULK_H

#include "jepsen/env/cluster.h"

enum {
    BULK_VALUE_BYTES = 16384,
};

struct bulk;

struct bulk_options {
    /* Each put is sent once, through the nodes of this mask in turn. With 0, the
     * clients know all nodes and have libkv's default settings, so they retry. */
    uint32_t mask;
    uint32_t bytes_per_s;
    uint32_t writers; /* If not 0, a closed loop of so many instead of that rate. */
};

/* A put that has completed. The times are those of monotonic_ns(). */
struct bulk_put {
    uint64_t begin_ns, end_ns;
    bool is_ok;
};

struct bulk_log {
    struct bulk_put *puts; /* In order of completion. Free it with kv_mem_free(). */
    size_t count;
    bool is_incomplete; /* There was no memory for some. */
};

/* Starts to write. Returns NULL on failure. */
struct bulk *bulk_start(struct cluster *c, const struct bulk_options *o);

/* Returns the bytes of the puts that are in flight or have failed. */
uint64_t bulk_backlog_bytes(const struct bulk *b);

/* Begins no further put, and returns at once. */
void bulk_finish(struct bulk *b);

/* Stops writing and frees `b`, which may be NULL. Clients that retry first complete
 * their puts. `out_log` may be NULL. Returns the bytes that were acknowledged. */
uint64_t bulk_stop(struct bulk *b, struct bulk_log *out_log);

#endif
