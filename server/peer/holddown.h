/* server/peer/holddown.h - a hold-down timer whose time doubles with each relapse.
 *
 * Threads:  any. */
#ifndef KV_SERVER_PEER_HOLDDOWN_H
#define KV_SERVER_PEER_HOLDDOWN_H

#include <stdint.h>

#include "common/base/check.h"

struct holddown {
    uint64_t until_ms;
    uint32_t hold_ms; /* 0 before the first failure. */
};

/* Starts the timer for a new failure. Earlier failures are forgotten if the timer ended
 * more than twice `hold_ms_max` ago. */
static inline void holddown_begin(struct holddown *h, uint64_t now_ms,
                                  uint32_t hold_ms_min, uint32_t hold_ms_max)
{
    if (h->hold_ms == 0 || now_ms >= h->until_ms + 2 * (uint64_t)hold_ms_max) {
        h->hold_ms = hold_ms_min;
    } else {
        h->hold_ms = KV_MIN(2 * h->hold_ms, hold_ms_max);
    }
    h->until_ms = now_ms + h->hold_ms;
}

/* Starts the same time again, because the failure goes on. */
static inline void holddown_extend(struct holddown *h, uint64_t now_ms)
{
    h->until_ms = now_ms + h->hold_ms;
}

#endif
