/* jepsen/checker/append.h - are transactions over lists strictly serializable?
 *
 * Each element is appended once, so a read of a list is its history. The longest
 * read of a key is the order of its versions, and the others must be beginnings of it
 * (if two disagree, the one that completed first gives the order);
 * from that follow edges between transactions, and a cycle of edges is a proof. Besides
 * cycles it looks for what no order needs: reads of failed, unfinished or invented
 * appends, elements twice, transactions that contradict themselves, lost updates.
 *
 * A transaction has committed if it was acknowledged, or if any of its elements was
 * read. Its appends that no read saw then follow the longest read, since lists only
 * grow. That finds lost writes and half of a transaction whose outcome is unknown.
 *
 * Threads:  any; the history is only read.
 * Source:   Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies", VLDB 2020.
 */
#ifndef KV_JEPSEN_CHECKER_APPEND_H
#define KV_JEPSEN_CHECKER_APPEND_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

/* Judges the txn operations of a history. Facts: txns, keys, appends, edges, components
 * (with a cycle). Anomalies: garbage-read, G1a, G1b, duplicate-elements,
 * incompatible-order, internal, own-order, future-read, dirty-update, lost-update, and
 * those of cycles.h. Unknown: an element is appended twice by the clients, or no
 * transaction succeeded. *out is initialised here. Cost: linear in the size of the
 * history. */
void append_check(const struct history *h, struct verdict *out);

#endif
