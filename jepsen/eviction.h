/* jepsen/eviction.h - the option --evict, and the verdict that it had an effect.
 *
 * Threads: the main thread; both functions do nothing without the option. */
#ifndef KV_JEPSEN_EVICTION_H
#define KV_JEPSEN_EVICTION_H

#include "jepsen/run.h"

/* Adds some data to the running cluster, and makes its nodes lose cached pages from
 * then on. A failure sets the error of the run. */
void eviction_begin(struct run *r, struct cluster *c);

/* Adds the verdict "eviction". It is unknown unless the running nodes report reads that
 * waited for pages, and the disk layer has seen them fetch pages that were missing. */
void eviction_check(struct run *r, struct cluster *c);

#endif
