/* tests/sim/feed.h - checks that a reader of sequential keys misses none.
 *
 * The bank clients also append to one feed and follow it. A new key must sort after all
 * keys that its client knew, and must appear when the client reads on from its offset.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_FEED_H
#define KV_TESTS_SIM_FEED_H

#include "tests/sim/kinds.h"

enum {
    FEED_KEY_BYTES = 32,
    FEED_OWED_MAX = 16,
};

/* Zero-initialize. */
struct feed {
    char offset[FEED_KEY_BYTES];              /* The last key that was read. */
    char highest[FEED_KEY_BYTES];             /* Highest key read or added. */
    char owed[FEED_OWED_MAX][FEED_KEY_BYTES]; /* Added and not read yet, ascending. */
    uint32_t owed_count;
};

/* Like client_kind's `choose` and `answer`. `r` must not be an error. */
void feed_ask(struct sim *s, struct sim_client *c, struct feed *f, struct buf *b);
void feed_take(struct sim *s, struct sim_client *c, struct feed *f,
               const struct rpc_reply *r);

#endif
