/* jepsen/checker/leased.c - checks the lives of leased keys; see leased.h. */
#include "jepsen/checker/leased.h"

#include <inttypes.h>
#include <stdio.h>

static void blame(struct verdict *v, const struct history_op *op, const char *kind,
                  const char *what)
{
    struct verdict_anomaly a = {
        .key = op->key, .ops = {op->mate, op->index}, .ops_count = 2};

    snprintf(a.kind, sizeof a.kind, "%s", kind);
    snprintf(a.text, sizeof a.text, "row %" PRIu64 " %s", op->index, what);
    verdict_add(v, &a);
}

void leased_check(const struct history *h, struct verdict *out)
{
    uint64_t keys = 0;

    verdict_init(out, "leased");
    for (size_t i = 0; i < h->count; i++) {
        const struct history_op *op = &h->ops[i];
        const int64_t *found = history_ints(h, &op->value);

        if (op->f != HISTORY_READ || op->type != HISTORY_OK || op->value.count != 2) {
            continue;
        }
        keys++;
        if (found[0] == 0) {
            blame(out, op, "deleted-early", "missed a key whose lease was still held");
        }
        if (found[1] != 0) {
            blame(out, op, "outlived", "read a key after the end of its lease");
        }
    }
    if (keys == 0) {
        verdict_doubt(out, "no key was followed to the end of its lease");
    }
    verdict_fact(out, "keys", (double)keys);
}
