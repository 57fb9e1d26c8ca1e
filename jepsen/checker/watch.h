/* jepsen/checker/watch.h - checks that watches report each key's versions in order.
 *
 * A watch consists of an operation without SCOPE_RESUMES, and of the watcher's
 * following ones with that flag. For each key, its events must be consecutive versions.
 * They must begin no later than with the first write after its first operation, and at
 * a STEP_CURRENT reach the last write before that operation.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_CHECKER_WATCH_H
#define KV_JEPSEN_CHECKER_WATCH_H

#include "jepsen/checker/versions.h"

/* Reports not-watched, missed, repeated, out-of-order, wrong-prev and early-expiry. The
 * verdict is unknown if there are watches, but no event or no resumed watch. Sets
 * version.is_next. Facts: events, resumes. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int watch_judge(struct versions *all);

#endif
