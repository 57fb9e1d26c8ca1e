/* jepsen/checker/scan.c - checks ranges and counts of a fixed key set; see scan.h. */
#include "jepsen/checker/scan.h"

#include <inttypes.h>
#include <stdio.h>

static void blame(struct verdict *v, const struct history_op *op, const char *kind,
                  const char *what, int64_t number)
{
    struct verdict_anomaly a = {
        .key = op->key, .ops = {op->mate, op->index}, .ops_count = 2};

    snprintf(a.kind, sizeof a.kind, "%s", kind);
    snprintf(a.text, sizeof a.text,
             "row %" PRIu64 " scanned keys 0 to %d and %s %" PRId64, op->index,
             SCAN_KEYS - 1, what, number);
    verdict_add(v, &a);
}

static void range_check(struct verdict *v, const struct history_op *op,
                        const int64_t *keys)
{
    uint64_t seen = 0;

    for (uint32_t i = 0; i < op->value.count; i++) {
        if (keys[i] < 0 || keys[i] >= SCAN_KEYS) {
            blame(v, op, "unknown-key", "returned key", keys[i]);
            return;
        }
        if ((seen >> keys[i] & 1) != 0) {
            blame(v, op, "doubled-key", "repeated key", keys[i]);
            return;
        }
        if (i > 0 && keys[i] < keys[i - 1]) {
            blame(v, op, "out-of-order", "went back to key", keys[i]);
            return;
        }
        seen |= UINT64_C(1) << keys[i];
    }
    if (seen != UINT64_MAX) {
        blame(v, op, "missing-key", "omitted key", __builtin_ctzll(~seen));
    }
}

static void relay_check(struct verdict *v, const struct history_op *op, int64_t count)
{
    struct verdict_anomaly a = {.kind = "inverted-count",
                                .key = op->key,
                                .ops = {op->mate, op->index},
                                .ops_count = 2};

    if (count != 1 && count != 2) {
        snprintf(a.text, sizeof a.text,
                 "row %" PRIu64 " counted %" PRId64
                 " keys in a range that always had one or two",
                 op->index, count);
        verdict_add(v, &a);
    }
}

void scan_check(const struct history *h, struct verdict *out)
{
    uint64_t ranges = 0, counts = 0, relay_counts = 0;

    verdict_init(out, "scan");
    for (size_t i = 0; i < h->count; i++) {
        const struct history_op *op = &h->ops[i];
        const int64_t *ints = history_ints(h, &op->value);

        if (op->f != HISTORY_READ || op->type != HISTORY_OK) {
            continue;
        }
        if (op->key == SCAN_RANGE) {
            ranges++;
            range_check(out, op, ints);
            continue;
        }
        if (op->key == SCAN_RELAY) {
            relay_counts++;
            relay_check(out, op, op->value.count == 1 ? ints[0] : 0);
            continue;
        }
        counts++;
        if (op->value.count != 1 || ints[0] != SCAN_KEYS) {
            blame(out, op, "wrong-count", "counted", op->value.count > 0 ? ints[0] : 0);
        }
    }
    if (ranges == 0 || counts == 0) {
        verdict_doubt(out, "no %s succeeded", ranges == 0 ? "range" : "count");
    }
    verdict_fact(out, "ranges", (double)ranges);
    verdict_fact(out, "counts", (double)counts);
    verdict_fact(out, "relay_counts", (double)relay_counts);
}
