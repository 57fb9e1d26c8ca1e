/* server/reshard/move_copy.h - reads the rows of a move from the source's live state.
 *
 * A scan reads each row once. Rows that change after the scan has passed them are
 * noted in the dirty set and read again, so no snapshot is needed. Once the scan is
 * complete and the set is empty, the batches so far equal the state. All of this is in
 * the leader's memory; a new leader starts over.
 *
 * A lost disk write leaves stale rows with valid checksums. They show once the page has
 * left the page cache, and from then on. The scan therefore counts only if the group's
 * rows add up to its sums in a check that begins after the scan. Rows of the dirty set
 * may be read later than that, so each is compared with a hash of its last change.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_RESHARD_MOVE_COPY_H
#define KV_SERVER_RESHARD_MOVE_COPY_H

#include "common/util/name_table.h"
#include "server/group/group_internal.h"

enum {
    MOVE_DIRTY_BYTES_MAX = 64 * 1024 * 1024,
};

struct move_dirty;

struct move_copy {
    struct group *g; /* NULL: it is not open. */
    uint8_t slots[COMMAND_SLOTS_BYTES];
    struct move_cursor scan;
    uint64_t scanned_ms; /* When the scan ended. */
    struct warm_wait warm;
    struct name_table dirty;
    struct move_dirty *oldest, *newest;
    size_t dirty_bytes;
    bool is_broken; /* A change did not fit into the dirty set. */
};

/* Starts to track the changes of `slots`. The copy must not move in memory. */
void move_copy_open(struct move_copy *c, struct group *g, const uint8_t *slots);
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
 * until the rows are in memory. After KV_ENOMEM or an error of the state, the copy is
 * of no further use. */
KV_MUST_CHECK int move_copy_next(struct move_copy *c, struct buf *b);

/* Returns true once the scanned rows have passed their check, which it starts when the
 * scan has ended. If the check fails, the replica's state is lost. */
bool move_copy_verify(struct move_copy *c);

#endif
