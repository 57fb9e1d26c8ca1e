/* tests/server/txn/test_apply_txn_hashes.c - KV_TXN entries apply as in released
 * versions.
 *
 * Old logs are replayed, and replicas of different releases compare hashes. The
 * expected hashes come from an implementation that wrote each operation immediately and
 * undid it after a failure. Never regenerate them: a difference means that the change
 * is wrong.
 * Tier: ci */
#include "tests/server/txn_test.h"

#include <stdio.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/base/prng.h"
#include "raft/record.h"
#include "rpc/slot.h"
#include "tests/lib/machine.h"

enum {
    OPS_MAX = 40,
    KEY_BYTES = 8,
};

enum size {
    SMALL, /* Few keys, with numbers, words and TTLs. */
    LONG,  /* Values at the limits of what is read and replaced. */
    MANY,  /* Rows at the limits of ranges. */
};

struct eval {
    enum size size;
    struct prng r;
    struct machine *m, *unasked; /* No request awaits the results of `unasked`. */
    uint64_t seen;               /* Hash of all results and watch events. */
    uint32_t done, failed, too_large;
};

static uint8_t room[KV_REQUEST_BYTES_MAX], fill[KV_VALUE_BYTES_MAX];

static uint32_t below(struct eval *x, uint32_t limit)
{
    return (uint32_t)prng_below(&x->r, limit);
}

/* ---- results ---- */

static void see(struct eval *x, struct kv_bytes bytes, uint64_t number)
{
    uint8_t le[8];

    kv_put_u64le(le, number);
    x->seen = kv_hash64_seed(le, sizeof le, x->seen);
    x->seen = kv_hash64_seed(bytes.len > 0 ? bytes.data : le, bytes.len, x->seen);
}

static void see_result(struct eval *x, const struct rpc_txn_result *r)
{
    see(x, r->value, r->rev);
    see(x, r->next, (uint64_t)r->number);
    see(x, kv_bytes(NULL, 0), r->verb * 8u + r->found * 4u + r->deleted * 2u + r->more);
    for (uint32_t i = 0; i < r->items_count; i++) {
        see(x, r->items[i].key, r->items[i].rev);
        see(x, r->items[i].value, i);
    }
}

static void see_changes(struct eval *x)
{
    struct history_place place = history_newest(&x->m->history);
    struct history_change change;
    struct history_batch batch;

    assert_true(history_next(&place, &batch));
    while (history_take(&batch.changes, &change)) {
        see(x, change.key, change.cause);
        see(x, change.value, change.until_ms);
        see(x, change.prev, change.has_prev);
    }
}

static void entry(struct eval *x, const struct command *c)
{
    struct apply_result r = machine_run(x->m, c), other;
    uint8_t *payload = arena_alloc(&x->m->keep, command_bytes(c));
    struct raft_entry e = {.pos = {++x->unasked->last, 1},
                           .type = RAFT_ENTRY_COMMAND,
                           .time_ms = x->m->time_ms,
                           .payload = kv_bytes(payload, command_bytes(c))};

    command_encode(c, payload);
    assert_int_equal(apply_entry(&x->unasked->apply, &e, NULL, &other), 0);
    assert_int_equal(other.code, r.code);
    see(x, kv_bytes(NULL, 0), (uint64_t)-r.code * 2 + r.succeeded);
    for (uint32_t i = 0; i < r.results_count; i++) {
        see_result(x, &r.results[i]);
    }
    if (r.is_change) {
        see_changes(x);
    }
    x->done += r.code == 0;
    x->failed += r.code == KV_EBADREQUEST || r.code == KV_EOVERFLOW;
    x->too_large += r.code == KV_ETOOLARGE;
    arena_reset(&x->m->keep);
}

/* ---- random transactions; one draw in a statement, for a fixed order ---- */

static struct kv_bytes key_at(struct eval *x, uint32_t number)
{
    char *key = arena_alloc(&x->m->keep, 16);

    (void)snprintf(key, 16, "{a}%05u", number);
    return kv_bytes(key, KEY_BYTES);
}

static struct kv_bytes some_key(struct eval *x)
{
    static const uint32_t edges[] = {0, 995, 4995, 9995};
    uint32_t number = x->size == MANY ? edges[below(x, 4)] : 0;

    return key_at(x, number + below(x, x->size == LONG ? 24 : 10));
}

static struct kv_bytes some_value(struct eval *x)
{
    static const char *const values[] = {"1", "2", "-7", "", "9223372036854775806",
                                         "3"};

    return kv_bytes_str(values[below(x, KV_ARRAY_COUNT(values))]);
}

/* Rows of a half or a quarter of what may be read; seldom one byte more or less. */
static struct kv_bytes long_value(struct eval *x)
{
    size_t len = TXN_RESULT_BYTES_MAX / (below(x, 4) == 0 ? 4u : 2u) - KEY_BYTES;

    return kv_bytes(fill, below(x, 8) == 0 ? len + 1 - below(x, 3) : len);
}

static struct rpc_txn_op some_op(struct eval *x)
{
    static const uint32_t limits[] = {0, 0, 1, 2, 3, 5, 5000, KV_RANGE_ITEMS_MAX};
    struct rpc_txn_op op = {.verb = (enum rpc_txn_verb)below(x, RPC_TXN_VERBS_COUNT)};

    op.key = some_key(x);
    op.value = some_value(x);
    op.delta = (int64_t)below(x, 4) - 1;
    op.ttl_ms = below(x, 2) == 0 ? 0 : 1 + below(x, 40);
    if (op.verb == RPC_TXN_ADD) {
        op.verb = x->size == SMALL && below(x, 4) == 0 ? RPC_TXN_ADD : RPC_TXN_PUT;
    } else if (op.verb == RPC_TXN_RANGE) {
        op.value = below(x, 2) == 0 ? kv_bytes_str("{a}~") : some_key(x);
        op.limit = limits[below(x, KV_ARRAY_COUNT(limits))];
    }
    return op;
}

static struct rpc_txn_compare some_compare(struct eval *x)
{
    /* The hashes are those of released versions, which have no numeric compare. */
    struct rpc_txn_compare c = {.what = (enum rpc_txn_what)below(x, RPC_TXN_NUMBER)};
    bool is_flag = c.what == RPC_TXN_EXISTS || c.what == RPC_TXN_LOCK;

    c.test = (enum rpc_txn_test)below(x, is_flag ? 2 : RPC_TXN_TESTS_COUNT);
    c.key = some_key(x);
    c.value = some_value(x);
    c.rev = 1 + below(x, c.what == RPC_TXN_REV ? (uint32_t)x->m->last : 20);
    c.exists = below(x, 2) == 0;
    return c;
}

static void txn_entry(struct eval *x, const struct rpc_txn *txn)
{
    entry(x, &(struct command){.kind = COMMAND_KV_TXN,
                               .slot = slot_of(kv_bytes_str("a")),
                               .txn = body_of(txn, room)});
}

static void some_txn(struct eval *x)
{
    struct rpc_txn_op ops[2 * OPS_MAX] = {0};
    struct rpc_txn_compare compares[2] = {0};
    struct rpc_txn txn = {compares, {ops, ops + OPS_MAX}, below(x, 3), {0, 0}};
    bool replaces = x->size == LONG && below(x, 8) == 0;

    for (uint32_t i = 0; i < txn.compares_count; i++) {
        compares[i] = some_compare(x);
    }
    for (uint32_t list = 0; list < 2; list++) {
        txn.ops_count[list] = replaces ? 24 : 1 + below(x, x->size == LONG ? 3 : 8);
        for (uint32_t i = 0; i < txn.ops_count[list]; i++) {
            struct rpc_txn_op *op = &ops[list * OPS_MAX + i];

            *op = some_op(x);
            if (replaces) {
                op->verb = below(x, 2) == 0 ? RPC_TXN_PUT : RPC_TXN_DEL;
                op->key = key_at(x, i);
            }
        }
    }
    if (x->size == LONG && !replaces) {
        ops[0].verb = RPC_TXN_PUT;
        ops[0].value = long_value(x);
    }
    txn_entry(x, &txn);
}

/* Puts the keys that are missing or short. */
static void stock_up(struct eval *x)
{
    struct rpc_txn_op ops[100] = {0};
    struct row row;

    for (uint32_t i = 0; x->size == LONG && i < 24; i++) {
        ops[0] = (struct rpc_txn_op){.verb = RPC_TXN_PUT, .key = key_at(x, i)};
        if (state_get(x->m->st, ROW_KV, ops[0].key, &x->m->keep, &row) != 0 ||
            row.value.len < 100) {
            ops[0].value = long_value(x);
            txn_entry(x, &(struct rpc_txn){NULL, {ops, NULL}, 0, {1, 0}});
        }
    }
    for (uint32_t i = 0; x->size == MANY && x->m->last < 200 && i < 10100; i++) {
        ops[i % 100] = (struct rpc_txn_op){
            .verb = RPC_TXN_PUT, .key = key_at(x, i), .value = kv_bytes_str("1")};
        if (i % 100 == 99) {
            txn_entry(x, &(struct rpc_txn){NULL, {ops, NULL}, 0, {100, 0}});
        }
    }
}

/* out: the hashes of the state, of its changes, and of what was seen. */
static struct eval run(enum size size, uint64_t seed, uint32_t rounds, uint64_t out[3])
{
    struct eval x = {.size = size, .m = machine_new(), .unasked = machine_new()};

    prng_init(&x.r, seed);
    machine_keep_history(x.m);
    history_limit(&x.m->history, 64 << 20);
    history_keep_prev(&x.m->history, seed % 2 == 0, 0);
    (void)machine_own_all(x.m, 0);
    (void)machine_own_all(x.unasked, 0);
    for (uint32_t i = 0; i < rounds; i++) {
        if (i == 0 || (size == LONG && i % 10 == 0)) {
            stock_up(&x);
        }
        x.m->time_ms += below(&x, 4);
        some_txn(&x);
        if (below(&x, 10) == 0) { /* Keys with equal expiry go in put order. */
            entry(&x, &(struct command){.kind = COMMAND_EXPIRE,
                                        .rows_max = (uint16_t)(1 + below(&x, 3))});
        }
        if (i % (size == SMALL ? 200 : 10) == 5) {
            machine_checkpoint(x.m);
            machine_checkpoint(x.unasked);
        }
    }
    out[0] = state_meta_get(x.m->st)->state_hash;
    out[1] = state_meta_get(x.m->st)->changes_hash;
    out[2] = x.seen;
    assert_int_equal(state_meta_get(x.unasked->st)->changes_hash, out[1]);
    machine_free(x.m);
    machine_free(x.unasked);
    return x;
}

static void seeded_entries_give_the_hashes_that_they_gave(void **state)
{
    static const struct {
        enum size size;
        uint32_t seed, rounds;
        uint64_t hashes[3];
    } rows[] = {
        {SMALL,
         1,
         3000,
         {0xe3bd173c5cff972du, 0x1ba6fc752334d904u, 0xed4b48dc473397f0u}},
        {SMALL,
         2,
         3000,
         {0x5a40e46c8ecdc800u, 0x44a452c1da22bfd4u, 0x694535a6a74b9a5du}},
        /* A range of this one is full to the byte. */
        {LONG,
         14,
         100,
         {0x6ad182d3d8df0a32u, 0x7796a4a94de66a5du, 0xfc708146cb806021u}},
        {MANY,
         13,
         200,
         {0xf61abceb2c992ce0u, 0xdbf3a896e869e370u, 0x7ca2a9a45d017cd9u}},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t got[3];
        struct eval x = run(rows[i].size, rows[i].seed, rows[i].rounds, got);

        assert_true(x.done > 0 && x.failed > 0);
        assert_true(x.too_large > 0 || rows[i].size == SMALL);
        for (int k = 0; k < 3; k++) {
            assert_int_equal(got[k], rows[i].hashes[k]);
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(seeded_entries_give_the_hashes_that_they_gave),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/apply_txn_hashes", tests, NULL, NULL);
}
