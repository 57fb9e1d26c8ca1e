/* tests/sim/cross_snapshot.c - a client that reads the bank's accounts as a range,
 * with or without `snapshot`, or in a transaction (invariant 39). */
#include <inttypes.h>

#include "common/base/arena.h"
#include "rpc/token.h"
#include "tests/sim/cross.h"
#include "tests/sim/truth.h"

#define SNAPSHOT_BEGIN kv_bytes_str("x-account-")
#define SNAPSHOT_END   kv_bytes_str("x-account.")

static bool snapshot_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct rpc_txn_op range = {
        .verb = RPC_TXN_RANGE, .key = SNAPSHOT_BEGIN, .value = SNAPSHOT_END};
    struct rpc_request q;

    if (!cross_is_beat(s, c)) {
        return false;
    }
    ask_begin(s, c, &q, ask_chance(c, 4) ? RPC_KV_TXN : RPC_KV_RANGE, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    if (c->method == RPC_KV_TXN) {
        cross_send(s, c, &q, &(struct rpc_txn){.ops = {&range}, .ops_count = {1}}, b);
        return true;
    }
    q.begin = range.key;
    q.end = range.value;
    if (!cross_reads_are_atomic(s, c) || ask_chance(c, 3)) {
        q.options.snapshot = true;
        q.options.has |= RPC_OPT(snapshot);
    }
    ask_send(s, c, &q, b);
    return true;
}

/* The accounts must be those at the revisions of the token, as far as they are
 * known. */
static void position_check(struct sim *s, const struct rpc_reply *r)
{
    struct truth_key *table = kv_mem_zalloc(TRUTH_KEYS * sizeof *table);

    KV_ASSERT(table != NULL);
    for (uint32_t i = 0; i < r->ats.count; i++) {
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        if (token_rev(r->token, at.group) != at.rev) {
            judge_fail(&s->judge, JUDGE_WATCHES,
                       "the token of a snapshot has another revision of group %u",
                       at.group);
        }
        (void)truth_keys(s, at.group, at.rev, table);
        for (uint32_t k = 0; k < r->items.count; k++) {
            const struct truth_key *known;
            struct rpc_item item;

            rpc_reply_item_get(r, k, &item);
            known = truth_key_of(table, item.key);
            if (known->key.len > 0 && known->rev != item.rev) {
                judge_fail(&s->judge, JUDGE_WATCHES,
                           "a snapshot at %" PRIu64
                           " has an account of revision %" PRIu64 ", not %" PRIu64,
                           at.rev, item.rev, known->rev);
            }
        }
    }
    kv_mem_free(table);
}

static void snapshot_take(struct sim *s, struct sim_client *c,
                          const struct rpc_reply *r)
{
    struct rpc_reply_op range = {.items = r->items};
    int64_t sum = 0;

    if (c->method == RPC_KV_TXN) {
        rpc_reply_result_get(r, 0, &range);
    } else if (r->token.len > 0 && ask_chance(c, 4)) {
        position_check(s, r);
    }
    for (uint32_t i = 0; i < range.items.count; i++) {
        struct rpc_item item;

        rpc_reply_list_item_get(&range.items, i, &item);
        sum += cross_amount(s, item.value);
    }
    for (uint32_t i = 0; i < r->ats.count; i++) {
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        judge_reply(&s->judge, at.group, at.rev, c->least[at.group]);
    }
    if (r->more) {
        cross_short_page_check(s, c);
        return;
    }
    cross_sum_check(s, sum, "in a range");
    s->counts.snapshot_ranges++;
}

static void snapshot_answer(struct sim *s, struct sim_client *c,
                            const struct rpc_reply *r)
{
    enum linear_outcome outcome = cross_outcome(s, c, r);

    if (outcome == LINEAR_OK) {
        snapshot_take(s, c, r);
    }
    ask_finish(s, c, outcome, r->error);
}

const struct client_kind kind_cross_snapshot = {.choose = snapshot_choose,
                                                .answer = snapshot_answer};
