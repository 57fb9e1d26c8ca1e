/* storage/state_gaps.h - ranges of keys in which a state is known to have no live row.
 *
 * A queue leaves a run of tombstones at its head, and each may hide a row of the store.
 * The first read that passes such a run records it as a gap, and later reads jump over
 * the gap. A gap describes what reads return, wherever the rows are kept, so only a put
 * inside it makes it wrong. Gaps are a cache: forgetting one changes no result.
 *
 * Threads:  as state.h. */
#ifndef KV_STORAGE_STATE_GAPS_H
#define KV_STORAGE_STATE_GAPS_H

#include "common/base/bytes.h"

enum {
    STATE_GAPS_MAX = 4096,    /* Of one state. Further gaps replace others in turn. */
    STATE_GAP_TOMBSTONES = 8, /* Passing fewer costs less than keeping a gap. */
};

/* The keys of one kind with begin <= key < end. */
struct state_gap {
    uint8_t kind;
    struct kv_bytes begin;
    struct kv_bytes end; /* Empty: none. */
};

/* All zero is an empty set. */
struct state_gaps {
    struct state_gap **items; /* Ascending; they neither overlap nor touch. */
    uint32_t count, cap;
    uint32_t evictions;
};

/* Forgets all gaps and frees their memory. */
void state_gaps_clear(struct state_gaps *gaps);

/* Returns the gap that contains the key, or NULL. It is valid until `gaps` changes. */
const struct state_gap *state_gaps_find(const struct state_gaps *gaps, uint8_t kind,
                                        struct kv_bytes key);

/* Adds a copy of `gap`, which must not be empty, and joins it with the gaps that it
 * overlaps or touches. Does nothing if memory is short. */
void state_gaps_add(struct state_gaps *gaps, struct state_gap gap);

/* Removes the gap that contains the key, and returns it for kv_mem_free(). Returns NULL
 * if there is none. */
struct state_gap *state_gaps_take(struct state_gaps *gaps, uint8_t kind,
                                  struct kv_bytes key);

/* Returns true if a key of the gap's kind lies before the gap's end. */
static inline bool state_gap_ends_after(const struct state_gap *gap,
                                        struct kv_bytes key)
{
    return gap->end.len == 0 || kv_bytes_compare(key, gap->end) < 0;
}

#endif
