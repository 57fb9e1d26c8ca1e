/* server/cluster/colocation_rule.h - decides when one node should no longer lead all
 * groups, and when it can again.
 *
 * A node asks for spread leaders once it has been saturated for some seconds. It goes
 * on asking until the cluster's load has been low enough for one node during a
 * hold-down time. That time doubles if the node is soon saturated again, as happens
 * when the load is skewed.
 *
 * Threads:  any; the functions are pure. */
#ifndef KV_SERVER_CLUSTER_COLOCATION_RULE_H
#define KV_SERVER_CLUSTER_COLOCATION_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "server/peer/holddown.h"

enum {
    SATURATION_SAMPLE_MS = 1000,
    SATURATION_CPU_PERCENT = 90,
    /* Spreading costs processor time, so only a lasting load is worth it. */
    SATURATION_CPU_SAMPLES = 5,
    /* Writes that wait or are refused harm clients at once. */
    SATURATION_WRITE_SAMPLES = 3,
    /* A disk that needs so long limits the writes, whichever node leads. */
    SATURATION_SLOW_LOG_MS = 100,
    SATURATION_HOLD_MS_MIN = 60 * 1000,
    SATURATION_HOLD_MS_MAX = 60 * 60 * 1000,
    /* A passing fault may have limited the rate, so that counts for so many holds. */
    SATURATION_CAPACITY_HOLDS = 10,
};

/* The load of one node since the previous sample. */
struct saturation_sample {
    uint32_t cpu_percent;   /* Of the event loop's thread. */
    uint64_t bytes_per_s;   /* Of applied entries, and so the whole cluster's. */
    bool has_excess_writes; /* A group has refused one, or has had full links. */
    uint64_t log_ms;        /* The time of the latest log commit. */
    bool is_leading;        /* It leads the most groups, and they are colocated. */
    uint32_t nodes_count;
};

/* Zero it before the first sample. */
struct saturation {
    uint32_t cpu_samples, write_samples; /* Consecutive ones that were saturated. */
    uint64_t capacity_bytes_per_s;       /* The rate at which they began; 0: never. */
    uint64_t capacity_until_ms;
    struct holddown hold;
};

void saturation_add(struct saturation *s, const struct saturation_sample *sample,
                    uint64_t now_ms);
bool saturation_asks_to_spread(const struct saturation *s, uint64_t now_ms);

#endif
