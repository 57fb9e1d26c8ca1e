/* jepsen/checker/scan.h - checks that every scan of a fixed key set returned each key
 * exactly once.
 *
 * The history is that of a set. An add writes the key with that number, and reads start
 * only after all keys exist. The row's key says what kind of read it is.
 *
 * Some keys are renamed by transactions, so a torn read omits or repeats them. The
 * relay is a separate range, in which each insert precedes the delete of the previous
 * key. It always has one or two keys, so any other count shows a write without an
 * earlier one.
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
    SCAN_RELAY = 2, /* The same for a count of the relay. */
};

/* Anomalies: missing-key, doubled-key, unknown-key, out-of-order, wrong-count,
 * inverted-count. Facts: ranges, counts, relay_counts. Unknown unless a range and a
 * count succeeded. Initializes *out. */
void scan_check(const struct history *h, struct verdict *out);

#endif
