/* jepsen/checker/versions.h - checks strict serializability of transactions on
 * arbitrary values.
 *
 * Unlike an append-only list, a balance does not reveal its own history. But kvd
 * reports the revision of each key that a transaction read or wrote, and the history
 * stores them as the row's marks. Revisions order a key's versions, which yields the
 * edges of the direct serialization graph (Adya 1999). A cycle of these edges and
 * real-time edges proves a violation. Only successful operations are considered.
 *
 * Threads: any; the history is only read. */
#ifndef KV_JEPSEN_CHECKER_VERSIONS_H
#define KV_JEPSEN_CHECKER_VERSIONS_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

/* Initializes *out and checks the marks HISTORY_MARK_READ and HISTORY_MARK_WROTE in O(n
 * log n). Reports duplicate-revision and the anomalies of cycles.h, and the statistics
 * txns, versions, edges and components (those with a cycle). The verdict is unknown if
 * no row has such a mark. */
void versions_check(const struct history *h, struct verdict *out);

#endif
