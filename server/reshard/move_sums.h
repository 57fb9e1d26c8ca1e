/* server/reshard/move_sums.h - what the rows of each slot of a source add up to.
 *
 * A move compares the very rows that it has copied with these sums. The source's leader
 * computes them once for all moves of a job:
 *
 *   1. It reads every row of a kind that moves, and adds its hash to its slot's sum.
 *   2. It then has the group's stored rows checked (server/upkeep.h).
 *   3. Meanwhile and afterwards, it adds each change of a row that it has read.
 *
 * A stale row on the disk fails the check. A row that reads wrong only in step 1, or
 * only later, makes a copy differ from the sums, which are then computed again.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RESHARD_MOVE_SUMS_H
#define KV_SERVER_RESHARD_MOVE_SUMS_H

#include "server/group/group_internal.h"

enum {
    MOVE_FILTER_OWNER_BYTES = 1 + 10, /* 'o' and the id; see eval_bloom.c. */
};

struct move_sums {
    struct group *g;
    struct move_cursor next; /* Of step 1. */
    struct warm_wait warm;
    uint64_t summed_ms;      /* When step 1 ended. */
    state_tracker *follower; /* Sees each change too; NULL: nobody does. */
    void *follower_ctx;
    uint64_t shared; /* Of the rows that every move reads. */
    uint64_t slots[KV_SLOTS];
};

/* Takes over the tracker of the group's state. Returns NULL if memory is short. */
struct move_sums *move_sums_new(struct group *g);
void move_sums_free(struct move_sums *s); /* Accepts NULL. */

/* Does a bounded part of the work. Returns 0 once the sums are complete and checked,
 * KV_EAGAIN before that, or an error of the state. If the check fails, the replica's
 * state is lost. */
KV_MUST_CHECK int move_sums_prepare(struct move_sums *s);

/* Returns the slot with which a row moves, MOVE_SLOT_GROUP if every move has to read
 * it, or MOVE_SLOT_NONE. */
uint16_t move_sums_slot(const struct group *g, uint8_t kind, struct kv_bytes key);

/* Returns the sum of the rows that a move of `slots`, a bitmap, reads. */
uint64_t move_sums_get(const struct move_sums *s, const uint8_t *slots);

/* True for a row of a Bloom filter whose key does not name its slot. */
static inline bool move_row_is_local_filter(uint8_t kind, struct kv_bytes key)
{
    return kind == ROW_BLOOM && key.len >= MOVE_FILTER_OWNER_BYTES &&
           (key.data[0] == 'o' || key.data[0] == 'r');
}

#endif
