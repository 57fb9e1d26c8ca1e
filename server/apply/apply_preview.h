/* server/apply/apply_preview.h - reads the rows that a command names, without
 * evaluating it.
 *
 * A follower does this for entries that are not committed yet, and sends the leader the
 * fingerprints of the reads (server/feature/group_preview.c). A preview may read too
 * much or too little. A row that it misses only costs the entry a round trip.
 *
 * The functions return 0, or an error from the state as apply_entry() does. They leave
 * what they have read in a->scratch.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_APPLY_APPLY_PREVIEW_H
#define KV_SERVER_APPLY_APPLY_PREVIEW_H

#include "server/apply/apply.h"

enum {
    APPLY_PREVIEW_BYTES_MAX = 1024 * 1024, /* In a->scratch. */
};

/* Previews the command of the entry at `index`. Returns KV_ETOOLARGE once a->scratch
 * has reached its limit. */
KV_MUST_CHECK int apply_preview(struct apply *a, const struct command *c,
                                raft_index index);

/* Reads one row, which may be missing. */
KV_MUST_CHECK int apply_row_preview(struct apply *a, uint8_t kind, struct kv_bytes key);

#endif
