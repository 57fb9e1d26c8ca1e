/* jepsen/nemesis/burst.c - the nemesis burst: clients that retry offer a multiple of
 * the capacity of the run's bottleneck. */
#include <inttypes.h>
#include <stdlib.h>

#include "jepsen/nemesis/nemesis_parts.h"

enum {
    PROBE_MS = 3000,
    PROBE_STEP_MS = 50,
};

static const char *burst_open(struct nemesis *n)
{
    return n->has_bottleneck ? NULL : "a capacity to exceed; add --bottleneck";
}

static bool burst_begin(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    const uint64_t capacity = n->capacity_bytes_per_s;
    const uint64_t bytes_per_s = capacity * strtoul(f->word, NULL, 10);
    const struct bulk_options o = {.bytes_per_s =
                                       (uint32_t)KV_MIN(bytes_per_s, UINT32_MAX)};

    if (n->burst != NULL) {
        return nemesis_blame(out, "another burst is under way");
    }
    n->burst = bulk_start(n->c, &o);
    if (n->burst == NULL) {
        return nemesis_blame(out, "cannot start the bulk writes");
    }
    f->mask = CLUSTER_ALL(n->nodes);
    nemesis_say(out, "{:bytes-per-s %u}", o.bytes_per_s);
    /* The cluster is overloaded once it is a second of its capacity behind. */
    for (uint32_t ms = 0; ms < PROBE_MS; ms += PROBE_STEP_MS) {
        if (bulk_backlog_bytes(n->burst) > capacity) {
            return true;
        }
        nemesis_sleep_ms(PROBE_STEP_MS);
    }
    return nemesis_blame(out, "the cluster kept up with the burst");
}

static bool burst_end(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    uint64_t bytes;

    if (f->mask == 0) {
        return nemesis_blame(out, "the fault never started");
    }
    bytes = bulk_stop(n->burst, NULL);
    n->burst = NULL;
    nemesis_say(out, "{:bulk-bytes %" PRIu64 "}", bytes);
    return true;
}

const struct nemesis_action nemesis_burst = {
    .kind = {"burst", "2x 10x",
             "write twice or ten times the capacity, with retries; needs --bottleneck",
             false, false, false},
    .f_begin = "start-burst",
    .f_end = "stop-burst",
    .begin = burst_begin,
    .end = burst_end,
    .open = burst_open,
};
