/* server/reshard/move_copy.h - reads the rows of a move from the source's live state.
 *
 * A scan reads each row once. Rows that change after the scan has passed them are
 * noted in the dirty set and read again, so no snapshot is needed. Once the scan is
 * complete and the set is empty, the batches so far equal the state. All of this is in
 * the leader's memory; a new leader starts over.
 *
 * A bad disk can return stale rows with valid checksums. The scan therefore adds up the
 * rows that it reads and their later changes, and counts only if the result equals the
 * sums of those slots (move_sums.h). Each row of the dirty set is compared with a hash
 * of its last change.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RESHARD_MOVE_COPY_H
#define KV_SERVER_RESHARD_MOVE_COPY_H

#include "common/util/name_table.h"
#include "server/reshard/move_sums.h"

enum {
    MOVE_DIRTY_BYTES_MAX = 64 * 1024 * 1024,
};

struct move_dirty;

struct move_copy {
    struct group *g; /* NULL: it is not open. */
    uint8_t slots[COMMAND_SLOTS_BYTES];
    struct move_cursor scan;
    struct move_sums *sums;
    uint64_t sum; /* Of the rows that the scan has passed. */
    struct warm_wait warm;
    struct name_table dirty;
    struct move_dirty *oldest, *newest;
    size_t dirty_bytes;
    bool is_broken; /* A change did not fit into the dirty set. */
};

/* Starts to track the changes of `slots`. The copy must not move in memory. `sums` is
 * borrowed until move_copy_close(), and must be prepared before the first batch. */
void move_copy_open(struct move_copy *c, struct move_sums *sums, const uint8_t *slots);
/* Also accepts a copy that is not open. */
void move_copy_close(struct move_copy *c);

static inline bool move_copy_is_complete(const struct move_copy *c)
{
    return c->scan.kind == 0 && c->dirty.count == 0 && !c->is_broken;
}

/* True if the next batch continues the scan instead of reducing the dirty set. */
static inline bool move_copy_is_scanning(const struct move_copy *c)
{
    return c->scan.kind != 0 && c->dirty_bytes < MOVE_DIRTY_BYTES_MAX / 4;
}

/* Appends the rows of the next batch, possibly none, to `b`. Returns 0, or KV_EAGAIN
 * until the rows are in memory. KV_ECORRUPT means that the scanned rows differ from the
 * sums. After that, KV_ENOMEM or an error of the state, the copy is useless. */
KV_MUST_CHECK int move_copy_next(struct move_copy *c, struct buf *b);

#endif
