/* jepsen/checker/leased.h - checks that a leased key lived as long as its lease.
 *
 * Each successful read is the whole life of one key. Its value lists whether the key
 * was found before a keepalive that succeeded, and whether it was found after the lease
 * was released or had a successor.
 *
 * Threads: any; the history is only read. */
#ifndef KV_JEPSEN_CHECKER_LEASED_H
#define KV_JEPSEN_CHECKER_LEASED_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

/* Anomalies: deleted-early, outlived. Fact: keys. Initializes *out. */
void leased_check(const struct history *h, struct verdict *out);

#endif
