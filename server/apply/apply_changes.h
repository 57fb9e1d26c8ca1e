/* server/apply/apply_changes.h - tells an atomic read whether its keys have changed
 * after a revision (server/txn/atomic_read.h).
 *
 * An answer may report a change that did not happen, but never omits one. Three sources
 * rule changes out, and none of them is replicated or stored:
 *
 *   apply.changed   the latest change in each set of slots; quick, but coarse
 *   the history     exact, but it reaches back only so far
 *   a read claim    exact for its keys while it lasts, and only at the leader
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_APPLY_APPLY_CHANGES_H
#define KV_SERVER_APPLY_APPLY_CHANGES_H

#include "server/apply/apply.h"

/* Returns true if the history has all changes after `rev`. */
bool apply_history_reaches(const struct apply *a, uint64_t rev);

/* Returns the lowest key in [begin, end) that may have changed after `rev`, or empty
 * bytes. An empty `end` is unbounded. The result is valid until the state, the read
 * claims or `begin` change. */
struct kv_bytes apply_lowest_changed(const struct apply *a, struct kv_bytes begin,
                                     struct kv_bytes end, uint64_t rev);

/* Returns true if a key of the claims may have changed after `rev`. */
bool apply_has_changed(const struct apply *a, const struct claims *claims,
                       uint64_t rev);

/* The same for a txn.read. It is exact while the reader has its read claim. */
bool apply_read_has_changed(const struct apply *a, const struct claims *claims,
                            const struct part *read);

#endif
