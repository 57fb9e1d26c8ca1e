/* jepsen/checker/versions.h - are transactions over any values strictly serializable?
 *
 * A balance does not tell its past as a list does, but kvd names the revision of each
 * key that a transaction read or wrote: the row's marks. Revisions are the order of a
 * key's versions; from that follow edges between transactions, and a cycle of these and
 * of real time is a proof. Only operations that succeeded are looked at.
 *
 * Threads:  any; the history is only read.
 * Source:   Adya 1999: the direct serialization graph.
 */
#ifndef KV_JEPSEN_CHECKER_VERSIONS_H
#define KV_JEPSEN_CHECKER_VERSIONS_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

/* Judges the marks HISTORY_MARK_READ and _WROTE. Facts: txns, versions, edges,
 * components (with a cycle). Anomalies: duplicate-revision, and those of cycles.h.
 * Unknown where no row has such a mark. *out is initialised here. Cost: n log n. */
void versions_check(const struct history *h, struct verdict *out);

#endif
