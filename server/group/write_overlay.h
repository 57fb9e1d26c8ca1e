/* server/group/write_overlay.h - rows that this leader's runs have written, until they
 * are applied.
 *
 * The next run is evaluated on top of them, so runs of one key need not wait for each
 * other. Each row is kept once, as its newest entry has it.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_GROUP_WRITE_OVERLAY_H
#define KV_SERVER_GROUP_WRITE_OVERLAY_H

#include "raft/types.h"
#include "server/redis/eval/eval.h"

struct write_overlay_row {
    struct named named;
    struct write_overlay_row *older, *newer;
    raft_index index; /* Of its entry. */
    bool exists;
    struct eval_row row;
};

/* Zeroed, it is empty. Indexes ascend from `oldest` on. */
struct write_overlay {
    struct name_table rows;
    struct write_overlay_row *oldest, *newest;
    size_t bytes;
};

/* Copies the rows that a run has changed; their values may lie in `a`, and are not
 * valid afterwards. 0, or KV_ENOMEM: only some of them. */
KV_MUST_CHECK int write_overlay_put(struct write_overlay *a,
                                    const struct eval_key *changed, raft_index index);
/* Forgets the rows of entries up to `index`. */
void write_overlay_drop(struct write_overlay *a, raft_index index);
/* Forgets all, and holds no memory. */
void write_overlay_close(struct write_overlay *a);

#endif
