/* jepsen/program/dedupe.c - selects each change once; see dedupe.h. */
#include "jepsen/program/dedupe.h"

#include "common/base/hash.h"

enum {
    PRUNE_COUNT_MIN = 4096,
};

/* Forgets the changes below the highest revision of their slots. */
static void seen_prune(struct dedupe *d)
{
    struct pairs kept;

    pairs_init(&kept);
    for (size_t i = 0; i < d->seen.cap; i++) {
        const struct pairs_slot *change = &d->seen.slots[i];

        if (change->value == PAIRS_NONE || change->b < d->revs[change->value]) {
            continue;
        }
        if (pairs_put(&kept, change->a, change->b, change->value) != 0) {
            break;
        }
    }
    pairs_close(&d->seen);
    d->seen = kept;
    d->kept_count = kept.count;
}

bool dedupe_admit(struct dedupe *d, struct kv_bytes key, uint64_t rev)
{
    const uint16_t slot = slot_of(key);
    const uint64_t hash = kv_hash64(key.data, key.len);

    if (rev < d->revs[slot] || pairs_find(&d->seen, hash, rev) != PAIRS_NONE) {
        return false;
    }
    d->revs[slot] = rev;
    if (pairs_put(&d->seen, hash, rev, slot) != 0 ||
        d->seen.count >= 2 * d->kept_count + PRUNE_COUNT_MIN) {
        seen_prune(d);
    }
    return true;
}

void dedupe_close(struct dedupe *d)
{
    pairs_close(&d->seen);
}
