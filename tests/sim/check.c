/* tests/sim/check.c - the history of each key must be linearizable. */
#include <stdlib.h>

#include "common/base/arena.h"
#include "tests/sim/ask.h"
#include "tests/sim/wan.h"

/* Returns whether `cas` may have replaced the value that `end` lets expire, and kept
 * its TTL. */
static bool inherits(const struct linear_op *cas, const struct linear_op *end)
{
    return cas->kind == LINEAR_CAS && cas->keeps_ttl && cas->key == end->key &&
           cas->expected == end->expected && cas->value != 0 &&
           cas->outcome != LINEAR_FAIL && (cas->outcome != LINEAR_OK || cas->condition);
}

/* Adds an expiry for each value that may have inherited one. The loop also visits the
 * expiries that it adds, because they can be inherited again. */
static void expiries_inherit(struct sim *s)
{
    for (size_t at = 0; at < s->ops_count; at++) {
        for (size_t i = 0; s->ops[at].kind == LINEAR_EXPIRE && i < s->ops_count; i++) {
            if (inherits(&s->ops[i], &s->ops[at])) {
                struct linear_op end = s->ops[at];

                end.expected = end.value = s->ops[i].value;
                ask_history(s, &end);
            }
        }
    }
}

void check_history(struct sim *s)
{
    uint32_t keys = s->swarm.keys + SIM_GROUPS_MAX + LARGE_KEYS;
    const struct linear_op **list;

    expiries_inherit(s);
    list = kv_mem_zalloc((s->ops_count + 1) * sizeof *list);
    KV_ASSERT(list != NULL);
    for (uint32_t key = 0; key < keys && !sim_failed(s); key++) {
        const struct linear_op *bad = NULL;
        enum linear_verdict verdict;
        size_t count = 0;

        for (size_t i = 0; i < s->ops_count; i++) {
            if (s->ops[i].key == key) {
                list[count++] = &s->ops[i];
            }
        }
        verdict = linear_check(list, count, 20000000, &bad);
        s->counts.keys_undecided += verdict == LINEAR_TOO_HARD;
        if (verdict == LINEAR_INVALID) {
            judge_fail(
                &s->judge, JUDGE_LINEAR,
                "key %u is not linearizable; stuck at client %u, kind %d, value %llu, "
                "%llu..%llu us, group %llu rev %llu term %llu node %u",
                key, bad->process, (int)bad->kind, (unsigned long long)bad->value,
                (unsigned long long)bad->call_us, (unsigned long long)bad->return_us,
                (unsigned long long)bad->group, (unsigned long long)bad->rev,
                (unsigned long long)bad->term, bad->node);
        }
    }
    kv_mem_free(list);
}
