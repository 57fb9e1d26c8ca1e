/* jepsen/checker/graph.h - checks a history of steps for strict serializability.
 *
 * The order of each key's versions (versions.h) yields the edges of the dependency
 * graph, in which a cycle proves a violation (cycles.h). Watches (watch.h) and fencing
 * tokens (fences.h) must agree with the same order.
 *
 * - A range reads each of its keys, the absent ones too, so write skew on a range is a
 *   cycle.
 * - A read of an absent key may have seen any absence that can have existed while it
 *   ran. It follows the first of those, and precedes what follows the last.
 * - A count reads in the same way each key whose state follows from the time and the
 *   result.
 * - An operation without a reply has committed if any of its values was seen. Its other
 *   writes then lie in the first gap of their keys' orders that no watch has excluded,
 *   or later.
 * - Elle's rw-register histories have no revisions. A version there follows the one
 *   that its transaction read, those that were seen before that transaction began, and
 *   the other writes of a transaction that one of its readers has read from.
 *
 * Threads: any; the history is only read.
 * Source:  Adya 1999; Kingsbury and Alvaro, "Elle", 2020. */
#ifndef KV_JEPSEN_CHECKER_GRAPH_H
#define KV_JEPSEN_CHECKER_GRAPH_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

/* Initializes *out. Reports stale-read, wrong-count, internal, G1b, and the anomalies
 * of the headers above. The verdict is unknown if no operation succeeded. The time is
 * O(n log n), without revisions times the number of concurrent writes of a key. */
void graph_check(const struct history *h, struct verdict *out);

#endif
