/* tests/sim/lists.c - records list transactions, and runs the checker. */
#include "tests/sim/lists.h"

#include <stdio.h>

/* The server has functions of these two names. */
#define history_init  lists_history_init
#define history_close lists_history_close
#include "jepsen/history.c" /* NOLINT(bugprone-suspicious-include) */

#include "jepsen/checker/append.h"

struct lists {
    struct history history;
    int32_t
        unknowns[LISTS_CLIENTS_MAX]; /* Each unknown outcome starts a new process. */
};

struct lists *lists_new(void)
{
    struct lists *l = kv_mem_zalloc(sizeof *l);

    KV_ASSERT(l != NULL);
    history_init(&l->history);
    return l;
}

void lists_free(struct lists *l)
{
    history_close(&l->history);
    kv_mem_free(l);
}

static void lists_add(struct lists *l, const struct lists_txn *t, uint64_t now_us,
                      enum history_type type)
{
    struct history_micro micros[LISTS_OPS_MAX];
    int64_t ints[LISTS_OPS_MAX * (4 + LISTS_LENGTH_MAX)];
    struct history_op row = {.time_ns = (int64_t)now_us * 1000,
                             .process = l->unknowns[t->client] * LISTS_CLIENTS_MAX +
                                        (int32_t)t->client,
                             .type = type,
                             .f = HISTORY_TXN};
    uint32_t count;

    for (uint32_t i = 0; i < t->count; i++) {
        const struct lists_op *op = &t->ops[i];
        bool is_known = op->element == 0 && type == HISTORY_OK && op->read.count > 0;

        micros[i] = (struct history_micro){.is_append = op->element != 0,
                                           .key = op->key,
                                           .is_nil = op->element == 0 && !is_known,
                                           .element = op->element,
                                           .ids = op->read.elements,
                                           .ids_count = is_known ? op->read.count : 0};
    }
    count = history_micro_pack(micros, t->count, ints, KV_ARRAY_COUNT(ints));
    KV_ASSERT(count <= KV_ARRAY_COUNT(ints));
    KV_ASSERT(history_append(&l->history, &row, HISTORY_MICRO, ints, count) == 0);
}

void lists_call(struct lists *l, const struct lists_txn *t, uint64_t now_us)
{
    lists_add(l, t, now_us, HISTORY_INVOKE);
}

void lists_return(struct lists *l, const struct lists_txn *t, uint64_t now_us,
                  enum linear_outcome outcome)
{
    lists_add(l, t, now_us,
              outcome == LINEAR_OK     ? HISTORY_OK
              : outcome == LINEAR_FAIL ? HISTORY_FAIL
                                       : HISTORY_INFO);
    l->unknowns[t->client] += outcome == LINEAR_UNKNOWN;
}

bool lists_are_serial(const struct lists *l, char *why, size_t why_bytes)
{
    struct verdict v;
    bool are;

    append_check(&l->history, &v);
    are = v.valid != VERDICT_INVALID;
    if (!are) {
        snprintf(why, why_bytes, "%s: %s", v.anomalies[0].kind, v.anomalies[0].text);
    }
    verdict_close(&v);
    return are;
}
