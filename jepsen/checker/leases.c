/* jepsen/checker/leases.c - follows the holder of each lock through the history. */
#include "jepsen/checker/leases.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "jepsen/checker/pairs.h"

/* What `struct pairs` maps a lock to: the row of the latest of each. */
enum {
    LATEST_GRANT,
    LATEST_RELEASE, /* By the owner of the latest grant. */
};

static int64_t owner_of(const struct history *h, const struct history_op *op)
{
    return history_ints(h, &op->value)[0];
}

static int64_t lease_end_ns(const struct history *h, const struct history_op *grant)
{
    return h->ops[grant->mate].time_ns + LEASES_TTL_MS * NS_PER_MS * 9 / 10;
}

static void overlap_report(const struct history *h, const struct history_op *first,
                           const struct history_op *second, struct verdict *out)
{
    struct verdict_anomaly a = {.kind = "two-holders",
                                .key = first->key,
                                .ops = {first->mate, first->index, second->index},
                                .ops_count = 3};

    (void)snprintf(
        a.text, sizeof a.text,
        "owner %" PRId64 " got lock %u at row %" PRIu64 ", while owner %" PRId64
        " had %" PRId64 " ms left of its lease from row %" PRIu64,
        owner_of(h, second), first->key, second->index, owner_of(h, first),
        (lease_end_ns(h, first) - second->time_ns) / NS_PER_MS, first->index);
    verdict_add(out, &a);
}

static int row_check(const struct history *h, const struct history_op *op,
                     struct pairs *latest, uint64_t *io_handovers, struct verdict *out)
{
    uint64_t grant = pairs_find(latest, op->key, LATEST_GRANT);
    uint64_t release = pairs_find(latest, op->key, LATEST_RELEASE);
    bool is_same =
        grant != PAIRS_NONE && owner_of(h, &h->ops[grant]) == owner_of(h, op);

    if (op->f == HISTORY_RELEASE && is_same) {
        return pairs_put(latest, op->key, LATEST_RELEASE, op->index);
    }
    if (op->f == HISTORY_RELEASE) {
        return 0;
    }
    if (lease_end_ns(h, op) <= op->time_ns) {
        return 0; /* The reply came too late to be relied on. */
    }
    if (grant != PAIRS_NONE && !is_same) {
        ++*io_handovers;
        if ((release == PAIRS_NONE || release < grant) &&
            op->time_ns < lease_end_ns(h, &h->ops[grant])) {
            overlap_report(h, &h->ops[grant], op, out);
        }
    }
    return pairs_put(latest, op->key, LATEST_GRANT, op->index);
}

void leases_check(const struct history *h, struct verdict *out)
{
    uint64_t handovers = 0;
    struct pairs latest;
    int rc = 0;

    verdict_init(out, "leases");
    pairs_init(&latest);
    for (size_t i = 0; i < h->count && rc == 0; i++) {
        const struct history_op *op = &h->ops[i];

        if ((op->f == HISTORY_ACQUIRE && op->type == HISTORY_OK) ||
            (op->f == HISTORY_RELEASE && op->type == HISTORY_INVOKE)) {
            rc = row_check(h, op, &latest, &handovers, out);
        }
    }
    if (rc != 0) {
        verdict_doubt(out, "out of memory");
    } else if (handovers == 0) {
        verdict_doubt(out, "no lock ever changed its holder");
    }
    verdict_fact(out, "handovers", (double)handovers);
    pairs_close(&latest);
}
