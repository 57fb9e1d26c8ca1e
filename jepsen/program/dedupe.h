/* jepsen/program/dedupe.h - selects each change once from several watches of all keys.
 *
 * A watch delivers the changes of a slot in the order of their revisions, and without a
 * gap. A change is therefore new if its revision is above the highest one of its slot.
 * Further changes of that revision are taken from the same watch.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_PROGRAM_DEDUPE_H
#define KV_JEPSEN_PROGRAM_DEDUPE_H

#include "rpc/slot.h"

/* It starts zeroed. */
struct dedupe {
    struct {
        uint64_t rev;
        uint64_t watch;
    } slots[KV_SLOTS];
};

/* Notes a change, and returns true if it is new. Each start of a watch needs a new
 * number `watch`, and a position up to which all changes have been noted. */
static inline bool dedupe_admit(struct dedupe *d, uint64_t watch, struct kv_bytes key,
                                uint64_t rev)
{
    const uint16_t slot = slot_of(key);

    if (rev > d->slots[slot].rev) {
        d->slots[slot].rev = rev;
        d->slots[slot].watch = watch;
    }
    return rev == d->slots[slot].rev && watch == d->slots[slot].watch;
}

#endif
