/* server/feature/write_overlay.h - rows written by this leader's Redis command batches
 * whose entries are not applied yet.
 *
 * The next batch is evaluated on top of these rows, so batches that write the same key
 * are pipelined. Only the newest version of each row is kept.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_FEATURE_WRITE_OVERLAY_H
#define KV_SERVER_FEATURE_WRITE_OVERLAY_H

#include "common/util/dlist.h"
#include "raft/types.h"
#include "server/redis/eval/eval.h"

struct write_overlay_row {
    struct named named;
    struct dlist_link link;
    raft_index index; /* The entry that writes the row. */
    bool exists;
    struct eval_row row;
};

/* A zeroed overlay is empty. */
struct write_overlay {
    struct name_table rows;
    struct dlist by_index; /* The same rows, in ascending order of their entries. */
    size_t bytes;
};

/* Copies the rows that the batch at `index` changed. Their values may point into `a`,
 * and are invalid after the call. Returns 0, or KV_ENOMEM after copying only some
 * rows. */
KV_MUST_CHECK int write_overlay_put(struct write_overlay *a,
                                    const struct eval_key *changed, raft_index index);
/* Removes the rows of entries up to and including `index`. */
void write_overlay_drop(struct write_overlay *a, raft_index index);
/* Removes all rows and frees all memory. The overlay remains usable. */
void write_overlay_close(struct write_overlay *a);

#endif
