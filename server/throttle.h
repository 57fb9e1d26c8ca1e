/* server/throttle.h - delays writes progressively while a buffer fills.
 *
 * A background job will empty the buffer at an unknown time: a checkpoint for a delta,
 * or a sweep for the journal. The throttle spreads the remaining room over the time
 * that the job is expected to need, plus a quarter. If the job takes longer, the room
 * shrinks with the square root of the delay, so writes slow down but do not stop.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_THROTTLE_H
#define KV_SERVER_THROTTLE_H

#include <stdint.h>

#include "common/base/check.h"
#include "common/base/duration.h"

enum {
    THROTTLE_DELAY_MS_MAX = 200, /* After one write. */
    THROTTLE_CREDIT_MS = 5,      /* Unused time that is kept, so writes form batches. */
};

struct throttle {
    uint64_t since_ms;    /* When the job began. */
    uint64_t expected_ms; /* Its expected duration; 0: unknown. */
    uint64_t next_us;     /* The writes so far have used the time until then. */
};

/* Returns the time before which no write may start. */
static inline uint64_t throttle_next_ms(const struct throttle *t)
{
    return t->next_us / US_PER_MS;
}

/* Records a write, of which `fitting` more would fill the buffer. */
static inline void throttle_charge(struct throttle *t, uint64_t now_ms,
                                   uint64_t fitting)
{
    uint64_t end_ms = t->since_ms + t->expected_ms;
    uint64_t left_ms = now_ms < end_ms ? end_ms - now_ms : 2 * (now_ms - end_ms);
    uint64_t delay_us = US_PER_MS * (left_ms + t->expected_ms / 4) / (fitting + 1);
    uint64_t from_ms = now_ms - KV_MIN(now_ms, (uint64_t)THROTTLE_CREDIT_MS);

    t->next_us = KV_MAX(t->next_us, from_ms * US_PER_MS) +
                 KV_MIN(delay_us, (uint64_t)THROTTLE_DELAY_MS_MAX * US_PER_MS);
}

#endif
