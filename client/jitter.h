/* client/jitter.h - computes the delay before a call's next attempt.
 *
 * Threads: any; the only state is the caller's random number generator. */
#ifndef KV_CLIENT_JITTER_H
#define KV_CLIENT_JITTER_H

#include "client/kv.h"
#include "common/base/prng.h"

enum {
    JITTER_FIRST_MS = 10, /* The backoff, before it doubles with each failure. */
    JITTER_MAX_MS = 500,  /* The maximum backoff. */
    JITTER_ASKED_MS_MAX = 60000,
};

/* Returns the delay after `failures` failed attempts (at least 1). `last_ms` is the
 * previous delay, or 0. */
uint32_t kv_jitter_ms(enum kv_jitter kind, uint32_t failures, uint32_t last_ms,
                      struct prng *prng);

/* Returns a random delay between 0.5 and 1.5 times `ms`, and at least 1. KV_JITTER_NONE
 * returns `ms`. */
uint32_t kv_jitter_around_ms(enum kv_jitter kind, uint32_t ms, struct prng *prng);

/* Parses the delay N from the text "N ms: cause" of a BUSY error, capped at
 * JITTER_ASKED_MS_MAX. Returns 0 if the text has no delay. */
uint32_t kv_jitter_asked_ms(const char *text);

#endif
