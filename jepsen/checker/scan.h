/* jepsen/checker/scan.h - checks that every scan of a fixed key set returned each key
 * exactly once.
 *
 * The history is that of a set. An add writes the key with that number, and reads start
 * only after all keys exist. The row's key says what kind of read it is.
 *
 * Threads: any; the history is only read. */
#ifndef KV_JEPSEN_CHECKER_SCAN_H
#define KV_JEPSEN_CHECKER_SCAN_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

enum {
    SCAN_KEYS = 64, /* Numbered from 0; a set of them is a uint64_t. */
    SCAN_RANGE = 0, /* The value lists the keys of all pages, as they were returned. */
    SCAN_COUNT = 1, /* The value is a list of one number, the count. */
};

/* Anomalies: missing-key, doubled-key, unknown-key, out-of-order, wrong-count. Facts:
 * ranges, counts. Unknown unless both kinds of read succeeded. Initializes *out. */
void scan_check(const struct history *h, struct verdict *out);

#endif
