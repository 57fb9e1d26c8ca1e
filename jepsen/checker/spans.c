/* jepsen/checker/spans.c - checks that enough transactions spanned groups; see
 * spans.h. */
#include "jepsen/checker/spans.h"

#include <inttypes.h>
#include <stdio.h>

struct tally {
    uint64_t all, spanning;
};

static bool spans(const struct history *h, const struct history_op *op)
{
    for (uint32_t i = 0; i < op->marks_count; i++) {
        struct history_mark m = history_mark_at(h, op, i);

        if (m.kind == HISTORY_MARK_AT && m.id != op->group) {
            return true;
        }
    }
    return false;
}

static void tally_check(const struct tally *t, const char *what, struct verdict *v)
{
    struct verdict_anomaly a = {.kind = "few-spans", .key = VERDICT_NO_KEY};

    if (t->all == 0) {
        verdict_doubt(v, "none of the transactions that %s succeeded", what);
    } else if (t->spanning * SPANS_ONE_IN < t->all) {
        snprintf(a.text, sizeof a.text,
                 "only %" PRIu64 " of %" PRIu64 " transactions that %s spanned "
                 "groups; at least 1 in %d must",
                 t->spanning, t->all, what, SPANS_ONE_IN);
        verdict_add(v, &a);
    }
}

void spans_check(const struct history *h, struct verdict *out)
{
    struct tally reads = {0};
    struct tally writes = {0};

    verdict_init(out, "spans");
    for (size_t i = 0; i < h->count; i++) {
        const struct history_op *op = &h->ops[i];

        if (op->type == HISTORY_OK) {
            struct tally *t = history_writes(h, op) ? &writes : &reads;

            t->all++;
            if (spans(h, op)) {
                t->spanning++;
            }
        }
    }
    tally_check(&writes, "write", out);
    tally_check(&reads, "only read", out);
    verdict_fact(out, "writes", (double)writes.all);
    verdict_fact(out, "writes_spanning", (double)writes.spanning);
    verdict_fact(out, "reads", (double)reads.all);
    verdict_fact(out, "reads_spanning", (double)reads.spanning);
}
