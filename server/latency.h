/* server/latency.h - measures how long commits take, for the timeouts that wait for
 * them (server/README.md#timeouts).
 *
 * A leader times one entry at a time, from its append to its commit. That includes the
 * round trip and the disks of a quorum, but no slower replica. Each node sends the
 * value of its slowest group in its STATUS frames, and uses the highest of all nodes.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LATENCY_H
#define KV_SERVER_LATENCY_H

#include "common/base/check.h"
#include "common/base/duration.h"
#include "raft/types.h"

enum {
    LATENCY_MS_MAX = 2000,           /* Bounds every timeout that is derived from it. */
    LATENCY_STEP_MS = 20,            /* Rounding down leaves a fast cluster at 0. */
    LATENCY_KEEP_MS = 30 * MS_PER_S, /* How long the value of an idle group counts. */
};

/* Of one leadership. Starts zeroed. */
struct commit_latency {
    raft_index index;  /* The entry that is being timed; 0: none. */
    uint64_t since_ms; /* When it was appended, or else when the last one committed. */
    uint32_t took_ms[2]; /* The latest samples. */
};

/* Call after each step of a leader, with its last index and its commit index. */
static inline void commit_latency_step(struct commit_latency *l, uint64_t now_ms,
                                       raft_index last, raft_index commit)
{
    if (l->index != 0 && commit >= l->index) {
        uint32_t ms = (uint32_t)KV_MIN(now_ms - l->since_ms, (uint64_t)LATENCY_MS_MAX);

        *l =
            (struct commit_latency){.since_ms = now_ms, .took_ms = {ms, l->took_ms[0]}};
    }
    if (l->index == 0 && last > commit) {
        l->index = last;
        l->since_ms = now_ms;
    }
}

/* A single slow commit may have met a hang or an outage, so it does not count. */
static inline uint32_t commit_latency_ms(const struct commit_latency *l,
                                         uint64_t now_ms)
{
    uint32_t ms = KV_MIN(l->took_ms[0], l->took_ms[1]);

    return now_ms < l->since_ms + LATENCY_KEEP_MS ? ms - ms % LATENCY_STEP_MS : 0;
}

#endif
