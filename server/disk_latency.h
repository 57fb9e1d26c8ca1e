/* server/disk_latency.h - estimates the part of a log commit's time that does not
 * depend on its size.
 *
 * A commit takes the latency plus the time of its transfer. A small commit shows the
 * latency, and any commit is an upper bound. So do two commits of different sizes,
 * which a disk makes when it becomes slow under load: what arrives during one commit
 * goes into the next.
 *
 * Threads:  any; the function is pure. */
#ifndef KV_SERVER_DISK_LATENCY_H
#define KV_SERVER_DISK_LATENCY_H

#include "common/base/check.h"

enum {
    DISK_LATENCY_SMALL_BYTES = 4096,
};

/* Starts zeroed. */
struct disk_latency {
    uint64_t ms;
    uint64_t last_bytes, last_ms; /* Of the previous commit. */
};

static inline void disk_latency_note(struct disk_latency *l, uint64_t bytes,
                                     uint64_t took_ms)
{
    if (bytes <= DISK_LATENCY_SMALL_BYTES) {
        l->ms = took_ms;
    } else if (l->last_bytes != 0 && bytes >= 2 * l->last_bytes) {
        /* The additional time is the transfer of the additional bytes. */
        uint64_t more_ms = took_ms - KV_MIN(took_ms, l->last_ms);
        uint64_t transfer_ms = more_ms * l->last_bytes / (bytes - l->last_bytes);

        l->ms = l->last_ms - KV_MIN(l->last_ms, transfer_ms);
    }
    l->ms = KV_MIN(l->ms, took_ms);
    l->last_bytes = bytes;
    l->last_ms = took_ms;
}

#endif
