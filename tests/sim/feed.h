/* tests/sim/feed.h - numbered keys: who reads on behind his offset misses none.
 *
 * The clients of the banks also add to one feed, and follow it. A new key must lie
 * behind all that its client knew when he asked, and each key that he was told must
 * come by when he reads on.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_FEED_H
#define KV_TESTS_SIM_FEED_H

#include "tests/sim/kinds.h"

enum {
    FEED_KEY_BYTES = 32,
    FEED_OWED_MAX = 16,
};

/* Zeroed at first. */
struct feed {
    char offset[FEED_KEY_BYTES];              /* The last key that was read. */
    char highest[FEED_KEY_BYTES];             /* Of those that were read or added. */
    char owed[FEED_OWED_MAX][FEED_KEY_BYTES]; /* Added and not read yet, ascending. */
    uint32_t owed_count;
};

/* As `choose` and `answer` of a kind; the answer is no error. */
void feed_ask(struct sim *s, struct sim_client *c, struct feed *f, struct buf *b);
void feed_take(struct sim *s, struct sim_client *c, struct feed *f,
               const struct rpc_reply *r);

#endif
