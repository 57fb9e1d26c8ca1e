/* jepsen/nemesis/bulk.h - a steady stream of large puts, which loads the links between
 * nodes under any workload.
 *
 * The puts are sent on schedule even if earlier ones are in flight, so that a slow link
 * gets a backlog. They overwrite a few keys under bulk/, and are not in the history.
 *
 * Threads: the thread that owns the nemesis. The puts have a thread of their own. */
#ifndef KV_JEPSEN_NEMESIS_BULK_H
#define KV_JEPSEN_NEMESIS_BULK_H

#include "jepsen/env/cluster.h"

struct bulk;

/* Starts to write through the nodes of `mask` in turn. Returns NULL on failure. */
struct bulk *bulk_start(struct cluster *c, uint32_t mask, uint32_t bytes_per_s);

/* Stops writing and frees `b`, which may be NULL. Returns the bytes of the puts that
 * were acknowledged. */
uint64_t bulk_stop(struct bulk *b);

#endif
