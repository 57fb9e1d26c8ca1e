/* client/jitter.h - how long a call waits before its next try.
 *
 * Threads:  any; pure but for the generator that it is given.
 */
#ifndef KV_CLIENT_JITTER_H
#define KV_CLIENT_JITTER_H

#include "client/kv.h"
#include "common/base/prng.h"

enum {
    JITTER_FIRST_MS = 10, /* Doubles with each failure, */
    JITTER_MAX_MS = 500,  /* up to this. */
    JITTER_ASKED_MS_MAX = 60000,
};

/* The pause behind so many failures, from 1. last_ms: the one before, or 0. */
uint32_t kv_jitter_ms(enum kv_jitter kind, uint32_t failures, uint32_t last_ms,
                      struct prng *prng);

/* Half of `ms` to one and a half times it, at least 1; KV_JITTER_NONE: `ms`. */
uint32_t kv_jitter_around_ms(enum kv_jitter kind, uint32_t ms, struct prng *prng);

/* N of the text "N ms: cause" behind BUSY, at most JITTER_ASKED_MS_MAX; 0: the server
 * names no time. */
uint32_t kv_jitter_asked_ms(const char *text);

#endif
