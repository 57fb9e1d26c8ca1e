/* server/apply/apply_changes.c - finds the keys that have changed after a revision. */
#include "server/apply/apply_changes.h"

#include "rpc/slot.h"
#include "server/apply/history.h"

static uint64_t applied_rev(const struct apply *a)
{
    return apply_rev(a, state_meta_get(a->st)->applied.pos.index);
}

/* Nothing is known of the time before the state was loaded or its slots changed. A
 * revision beyond the state comes from entries that the group has lost. */
static bool is_comparable(const struct apply *a, uint64_t rev)
{
    return rev >= a->loaded_rev && rev <= applied_rev(a);
}

bool apply_history_reaches(const struct apply *a, uint64_t rev)
{
    return a->history != NULL && rev >= history_floor(a->history, false);
}

/* Returns a claim on a range that contains `key`, and that no write has changed after
 * `rev`; or NULL. Of several, it returns the one that reaches furthest. */
static const struct claim *unchanged_claim_find(const struct apply *a,
                                                struct kv_bytes key, uint64_t rev)
{
    const struct claim *found = NULL;

    for (const struct prepared *p = a->read_claims.first; p != NULL; p = p->next) {
        for (uint32_t i = 0; p->changed_rev <= rev && i < p->claims.count; i++) {
            const struct claim *c = &p->claims.items[i];

            if (c->slot != KV_SLOTS || kv_bytes_compare(c->begin, key) > 0) {
                continue;
            }
            if (c->end.len == 0) {
                return c;
            }
            if (kv_bytes_compare(c->end, found != NULL ? found->end : key) > 0) {
                found = c;
            }
        }
    }
    return found;
}

struct kv_bytes apply_lowest_changed(const struct apply *a, struct kv_bytes begin,
                                     struct kv_bytes end, uint64_t rev)
{
    struct kv_bytes first = begin.len > 0 ? begin : kv_bytes("", 1);
    const struct claim *unchanged;

    if (!is_comparable(a, rev)) {
        return first;
    }
    if (rev == applied_rev(a)) {
        return kv_bytes(NULL, 0);
    }
    if (apply_history_reaches(a, rev)) {
        return history_lowest_changed(a->history, begin, end, rev);
    }
    /* Without this, heavy writes to other keys could starve the reader. */
    unchanged = unchanged_claim_find(a, begin, rev);
    if (unchanged == NULL) {
        return first;
    }
    if (end.len > 0 && kv_bytes_compare(unchanged->end, end) >= 0) {
        return kv_bytes(NULL, 0);
    }
    return unchanged->end;
}

/* Returns false if the claim's slot has not changed. */
static bool claim_may_have_changed(const struct apply *a, const struct claim *c,
                                   uint64_t rev)
{
    return c->slot == KV_SLOTS || a->changed[c->slot % APPLY_CHANGED_CELLS] > rev;
}

static bool history_meets(const struct history *h, const struct claims *claims,
                          uint64_t rev)
{
    struct history_place place = history_find(h, rev);
    struct history_batch batch;
    struct history_change c;

    while (history_next(&place, &batch)) {
        while (history_take(&batch.changes, &c)) {
            struct claim room;
            struct claims write = claims_of_key(c.key, slot_of(c.key), true, &room);

            if (claims_meet(&write, claims) != NULL) {
                return true;
            }
        }
    }
    return false;
}

bool apply_has_changed(const struct apply *a, const struct claims *claims, uint64_t rev)
{
    if (!is_comparable(a, rev)) {
        return true;
    }
    for (uint32_t i = 0; rev < applied_rev(a) && i < claims->count; i++) {
        if (claim_may_have_changed(a, &claims->items[i], rev)) {
            return !apply_history_reaches(a, rev) ||
                   history_meets(a->history, claims, rev);
        }
    }
    return false;
}

bool apply_read_has_changed(const struct apply *a, const struct claims *claims,
                            const struct part *read)
{
    const struct prepared *claim = txn_locks_find(&a->read_claims, &read->id);

    if (claim == NULL) {
        return apply_has_changed(a, claims, read->rev);
    }
    return read->rev < KV_MAX(a->loaded_rev, claim->changed_rev);
}
