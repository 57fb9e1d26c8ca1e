/* server/disk_latency.h - estimates the part of a log commit's time that does not
 * depend on its size.
 *
 * A commit takes the latency plus the time of its transfer, so any commit is an upper
 * bound. A small commit shows the latency, and so do two commits of different sizes. A
 * disk makes those when it becomes slow under load, because what arrives during one
 * commit goes into the next.
 *
 * Threads:  any; the function is pure. */
#ifndef KV_SERVER_DISK_LATENCY_H
#define KV_SERVER_DISK_LATENCY_H

#include <stdint.h>

#include "common/base/check.h"

enum {
    DISK_LATENCY_SMALL_BYTES = 4096,
};

struct disk_commit {
    uint64_t bytes, ms;
};

/* Starts zeroed. */
struct disk_latency {
    uint64_t ms;
    struct disk_commit earlier; /* The next commit is compared with this one. */
};

/* The additional time of the larger commit is the transfer of its additional bytes. */
static inline uint64_t disk_latency_of(struct disk_commit small,
                                       struct disk_commit large)
{
    uint64_t more_ms = large.ms - KV_MIN(large.ms, small.ms);
    uint64_t transfer_ms = more_ms * small.bytes / (large.bytes - small.bytes);

    return KV_MIN(small.ms - KV_MIN(small.ms, transfer_ms), large.ms);
}

static inline void disk_latency_note(struct disk_latency *l, struct disk_commit commit)
{
    struct disk_commit earlier = l->earlier;

    l->earlier = commit;
    if (commit.bytes <= DISK_LATENCY_SMALL_BYTES) {
        l->ms = commit.ms;
    } else if (earlier.bytes != 0 && commit.bytes >= 2 * earlier.bytes) {
        l->ms = disk_latency_of(earlier, commit);
    } else if (earlier.bytes >= 2 * commit.bytes) {
        l->ms = disk_latency_of(commit, earlier);
    } else if (4 * KV_MAX(commit.ms, earlier.ms) < 5 * KV_MIN(commit.ms, earlier.ms)) {
        l->earlier = earlier; /* The size may change slowly at an equal time. */
    }
    l->ms = KV_MIN(l->ms, commit.ms);
}

#endif
