/* jepsen/program/dedupe.h - selects each change once from several watches of all keys.
 *
 * A watch delivers the changes of a slot in the order of their revisions, without a
 * gap, and with one change per key and revision. A change is therefore old if its
 * revision is below the highest one of its slot. Within that revision the key decides,
 * because a large revision arrives in parts, and watches can overtake each other
 * between them.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_PROGRAM_DEDUPE_H
#define KV_JEPSEN_PROGRAM_DEDUPE_H

#include "jepsen/checker/pairs.h"
#include "rpc/slot.h"

/* It starts zeroed. */
struct dedupe {
    uint64_t revs[KV_SLOTS]; /* The highest of each slot. */
    struct pairs seen;       /* (hash of the key, revision) -> slot. */
    size_t kept_count;       /* The size of `seen` when it was last pruned. */
};

/* Notes a change, and returns true if it is new. Each watch must start at a position up
 * to which all changes have been noted. Without memory, a change may be new twice. */
bool dedupe_admit(struct dedupe *d, struct kv_bytes key, uint64_t rev);

void dedupe_close(struct dedupe *d);

#endif
