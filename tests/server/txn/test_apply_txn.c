/* tests/server/txn/test_apply_txn.c - transactions against a state, and against a
 * model. */
#include "tests/lib/txn_make.h"

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/base/prng.h"
#include "raft/record.h"
#include "rpc/slot.h"
#include "tests/lib/machine.h"

static struct machine *ready(void)
{
    struct machine *m = machine_new();

    (void)machine_own_all(m, 0);
    return m;
}

static struct apply_result run(struct machine *m, const struct rpc_txn *txn)
{
    struct command c = {.kind = COMMAND_KV_TXN};
    struct rpc_error error;
    struct apply_result r;
    struct arena arena;

    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_make(txn, &arena, &c.txn, &c.slot, &error), 0);
    r = machine_run(m, &c);
    arena_close(&arena);
    return r;
}

static struct apply_result run_ops(struct machine *m, const struct rpc_txn_op *ops,
                                   uint32_t count)
{
    const struct rpc_txn txn = {NULL, {ops, NULL}, 0, {count, 0}};

    return run(m, &txn);
}

static struct rpc_txn_op op_of(enum rpc_txn_verb verb, const char *key,
                               const char *value)
{
    return (struct rpc_txn_op){.verb = verb,
                               .key = kv_bytes_str(key),
                               .value = kv_bytes_str(value == NULL ? "" : value)};
}

static void expect_text(struct kv_bytes got, const char *want)
{
    assert_int_equal(got.len, strlen(want));
    assert_memory_equal(got.data, want, got.len);
}

static void operations_see_what_those_before_them_did(void **state)
{
    struct machine *m = ready();
    struct rpc_txn_op ops[] = {
        op_of(RPC_TXN_GET, "{a}1", NULL),    op_of(RPC_TXN_PUT, "{a}1", "41"),
        op_of(RPC_TXN_INCR, "{a}1", NULL),   op_of(RPC_TXN_GET, "{a}1", NULL),
        op_of(RPC_TXN_PUT, "{a}2", "two"),   op_of(RPC_TXN_RANGE, "{a}", "{a}~"),
        op_of(RPC_TXN_DEL, "{a}1", NULL),    op_of(RPC_TXN_DEL, "{a}1", NULL),
        op_of(RPC_TXN_RANGE, "{a}", "{a}~"),
    };
    struct apply_result r;

    (void)state;
    ops[2].delta = 1;
    r = run_ops(m, ops, KV_ARRAY_COUNT(ops));
    assert_int_equal(r.code, 0);
    assert_true(r.succeeded);
    assert_int_equal(r.results_count, 9);
    assert_false(r.results[0].found);
    assert_int_equal(r.results[1].rev, r.rev);
    assert_int_equal(r.results[2].number, 42);
    assert_true(r.results[3].found);
    expect_text(r.results[3].value, "42");
    assert_int_equal(r.results[3].rev, r.rev);
    assert_int_equal(r.results[5].items_count, 2);
    expect_text(r.results[5].items[0].key, "{a}1");
    expect_text(r.results[5].items[1].value, "two");
    assert_true(r.results[6].deleted);
    assert_false(r.results[7].deleted);
    assert_int_equal(r.results[8].items_count, 1);
    machine_free(m);
}

/* With any limit, the steps find every key once. */
static void a_range_goes_on_where_it_ended(void **state)
{
    enum {
        COUNT = 7
    };
    struct machine *m = ready();

    (void)state;
    for (uint32_t i = 0; i < COUNT; i++) {
        struct command put;
        char key[16];

        (void)snprintf(key, sizeof key, "{a}%u", i);
        put = machine_command(COMMAND_KV_PUT, key);
        assert_int_equal(machine_run(m, &put).code, 0);
    }
    for (uint32_t limit = 1; limit <= COUNT + 1; limit++) {
        struct rpc_txn_op op = op_of(RPC_TXN_RANGE, "{a}", "{a}~");
        uint32_t found = 0;
        bool more = true;

        op.limit = limit;
        while (more) {
            struct apply_result r = run_ops(m, &op, 1);
            const struct rpc_txn_result *range = &r.results[0];

            assert_int_equal(range->items_count, KV_MIN(limit, COUNT - found));
            for (uint32_t i = 0; i < range->items_count; i++) {
                char key[16];

                (void)snprintf(key, sizeof key, "{a}%u", found++);
                expect_text(range->items[i].key, key);
            }
            more = range->more;
            assert_int_equal(more, found < COUNT);
            assert_int_equal(range->next.len > 0, more);
            op.key = range->next;
        }
        assert_int_equal(found, COUNT);
    }
    machine_free(m);
}

/* It replaces more than it may, and all that it did is put back. */
static void what_is_taken_back_has_room_beside_a_small_delta(void **state)
{
    enum {
        COUNT = 17
    };
    static uint8_t value[KV_VALUE_BYTES_MAX];
    struct machine *m = machine_new_small(64 * 1024);
    struct rpc_txn_op ops[COUNT];
    char keys[COUNT][16];

    (void)state;
    (void)machine_own_all(m, 0);
    for (int i = 0; i < COUNT; i++) {
        struct command put;

        (void)snprintf(keys[i], sizeof keys[i], "{a}%d", i);
        put = machine_command(COMMAND_KV_PUT, keys[i]);
        put.value = kv_bytes(value, sizeof value);
        assert_int_equal(machine_run(m, &put).code, 0);
        machine_checkpoint(m);
        ops[i] = op_of(RPC_TXN_PUT, keys[i], "x");
    }
    assert_int_equal(run_ops(m, ops, COUNT).code, KV_ETOOLARGE);
    ops[0].verb = RPC_TXN_GET;
    assert_int_equal(run_ops(m, ops, 1).results[0].value.len, sizeof value);
    ops[0].verb = RPC_TXN_PUT;
    assert_int_equal(run_ops(m, ops, COUNT - 1).code, 0); /* As much as may be. */
    machine_free(m);
}

/* A lock with the keys' tag, held with one token and no other. */
static void a_token_that_is_not_held_any_more_stops_a_transaction(void **state)
{
    struct machine *m = ready();
    struct rpc_txn_op put = op_of(RPC_TXN_PUT, "{a}1", "5");
    struct rpc_txn_compare compare = {.what = RPC_TXN_LOCK,
                                      .key = kv_bytes_str("{a}l")};
    const struct rpc_txn txn = {&compare, {&put, NULL}, 1, {1, 0}};
    struct command acquire = {.kind = COMMAND_LOCK_ACQUIRE,
                              .slot = slot_of(compare.key),
                              .key = compare.key,
                              .owner = kv_bytes_str("o"),
                              .permits = 1,
                              .ttl_ms = 1000};
    struct command release = {
        .kind = COMMAND_LOCK_RELEASE, .slot = acquire.slot, .key = compare.key};
    struct apply_result r;

    (void)state;
    compare.rev = 1;
    assert_false(run(m, &txn).succeeded);
    r = machine_run(m, &acquire);
    release.token = compare.rev = r.lock.token;
    assert_true(run(m, &txn).succeeded);
    compare.test = RPC_TXN_NE;
    assert_false(run(m, &txn).succeeded);
    r = machine_run(m, &release);
    assert_int_equal(r.lock.ended, release.token);
    assert_true(run(m, &txn).succeeded);
    compare.test = RPC_TXN_EQ;
    assert_false(run(m, &txn).succeeded);
    machine_free(m);
}

/* One compare of each kind, with what it must say about a key "5" of some rev. */
static void compares_decide_which_list_is_carried_out(void **state)
{
    static const struct {
        enum rpc_txn_what what;
        enum rpc_txn_test test;
        const char *key, *value;
        int rev; /* Added to that of the key. */
        bool exists, holds;
    } rows[] = {
        {RPC_TXN_VALUE, RPC_TXN_EQ, "{a}1", "5", 0, false, true},
        {RPC_TXN_VALUE, RPC_TXN_EQ, "{a}1", "", 0, false, false},
        {RPC_TXN_VALUE, RPC_TXN_NE, "{a}1", "6", 0, false, true},
        {RPC_TXN_VALUE, RPC_TXN_LT, "{a}1", "6", 0, false, true},
        {RPC_TXN_VALUE, RPC_TXN_LT, "{a}1", "5", 0, false, false},
        {RPC_TXN_VALUE, RPC_TXN_GT, "{a}1", "4", 0, false, true},
        {RPC_TXN_VALUE, RPC_TXN_LE, "{a}1", "5", 0, false, true},
        {RPC_TXN_VALUE, RPC_TXN_GE, "{a}1", "50", 0, false, false},
        {RPC_TXN_VALUE, RPC_TXN_EQ, "{a}2", "", 0, false, false},
        {RPC_TXN_VALUE, RPC_TXN_NE, "{a}2", "", 0, false, true},
        {RPC_TXN_VALUE, RPC_TXN_LE, "{a}2", "z", 0, false, false},
        {RPC_TXN_REV, RPC_TXN_EQ, "{a}1", NULL, 0, false, true},
        {RPC_TXN_REV, RPC_TXN_EQ, "{a}1", NULL, 1, false, false},
        {RPC_TXN_REV, RPC_TXN_LT, "{a}1", NULL, 1, false, true},
        {RPC_TXN_REV, RPC_TXN_GT, "{a}1", NULL, -1, false, true},
        {RPC_TXN_REV, RPC_TXN_GE, "{a}1", NULL, 1, false, false},
        {RPC_TXN_REV, RPC_TXN_LT, "{a}2", NULL, 0, false, true},
        {RPC_TXN_EXISTS, RPC_TXN_EQ, "{a}1", NULL, 0, true, true},
        {RPC_TXN_EXISTS, RPC_TXN_EQ, "{a}1", NULL, 0, false, false},
        {RPC_TXN_EXISTS, RPC_TXN_NE, "{a}2", NULL, 0, true, true},
        {RPC_TXN_EXISTS, RPC_TXN_EQ, "{a}2", NULL, 0, false, true},
    };
    struct machine *m = ready();
    struct rpc_txn_op put = op_of(RPC_TXN_PUT, "{a}1", "5");
    struct rpc_txn_op mark[] = {op_of(RPC_TXN_GET, "{a}1", NULL),
                                op_of(RPC_TXN_GET, "{a}2", NULL)};
    uint64_t rev = run_ops(m, &put, 1).rev;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct rpc_txn_compare compares[] = {
            {RPC_TXN_EXISTS, RPC_TXN_EQ, kv_bytes_str("{a}1"), kv_bytes(NULL, 0), 0,
             true},
            {rows[i].what, rows[i].test, kv_bytes_str(rows[i].key),
             kv_bytes_str(rows[i].value == NULL ? "" : rows[i].value),
             rows[i].what == RPC_TXN_REV ? rev + (uint64_t)(int64_t)rows[i].rev : 0,
             rows[i].exists},
        };
        const struct rpc_txn txn = {compares, {mark, mark}, 2, {1, 2}};
        struct apply_result r = run(m, &txn);

        if (r.succeeded != rows[i].holds) {
            fail_msg("row %zu", i);
        }
        assert_int_equal(r.results_count, rows[i].holds ? 1 : 2);
        assert_true(r.results[0].found); /* Not what the list was passed over for. */
    }
    machine_free(m);
}

static void what_fails_leaves_no_trace(void **state)
{
    struct machine *m = ready();
    struct rpc_txn_op before[] = {op_of(RPC_TXN_PUT, "{a}1", "one"),
                                  op_of(RPC_TXN_PUT, "{a}9", "9223372036854775807")};
    struct rpc_txn_op ops[] = {
        op_of(RPC_TXN_PUT, "{a}1", "changed"), op_of(RPC_TXN_PUT, "{a}1", "again"),
        op_of(RPC_TXN_DEL, "{a}9", NULL),      op_of(RPC_TXN_PUT, "{a}3", "new"),
        op_of(RPC_TXN_INCR, "{a}1", NULL),
    };
    struct apply_result r;
    uint64_t hash;
    uint64_t rows;

    (void)state;
    (void)run_ops(m, before, 2);
    hash = state_meta_get(m->st)->state_hash;
    rows = state_meta_get(m->st)->rows_count;
    r = run_ops(m, ops, 5);
    assert_int_equal(r.code, KV_EBADREQUEST);
    assert_int_equal(state_meta_get(m->st)->state_hash, hash);
    assert_int_equal(state_meta_get(m->st)->rows_count, rows);
    ops[2] = op_of(RPC_TXN_PUT, "{a}2", "x");
    ops[4] = op_of(RPC_TXN_INCR, "{a}9", NULL);
    ops[4].delta = 1;
    r = run_ops(m, ops, 5);
    assert_int_equal(r.code, KV_EOVERFLOW);
    assert_int_equal(state_meta_get(m->st)->state_hash, hash);
    assert_int_equal(state_meta_get(m->st)->applied.pos.index, m->last);
    machine_free(m);
}

/* Results are bounded, and alike on a replica where no request waits for them. */
static void what_reads_too_much_is_refused_everywhere(void **state)
{
    enum {
        LARGE = KV_VALUE_BYTES_MAX
    };
    uint8_t *large = kv_mem_zalloc(LARGE);
    struct rpc_txn_op gets[3];
    struct rpc_txn_op put = op_of(RPC_TXN_PUT, "{a}1", NULL);
    struct command c = {.kind = COMMAND_KV_TXN};
    struct machine *m = ready();
    struct rpc_error error;
    struct apply_result r;
    struct arena arena;
    struct rpc_txn txn = {NULL, {gets, NULL}, 0, {3, 0}};

    (void)state;
    assert_non_null(large);
    put.value = kv_bytes(large, LARGE);
    (void)run_ops(m, &put, 1);
    for (int i = 0; i < 3; i++) {
        gets[i] = op_of(RPC_TXN_GET, "{a}1", NULL);
    }
    assert_int_equal(run(m, &txn).code, KV_ETOOLARGE);
    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_make(&txn, &arena, &c.txn, &c.slot, &error), 0);
    {
        uint8_t payload[256];
        struct raft_entry e = {.pos = {m->last + 1, 1}, .type = RAFT_ENTRY_COMMAND};

        command_encode(&c, payload);
        e.payload = kv_bytes(payload, command_bytes(&c));
        assert_int_equal(apply_entry(&m->apply, &e, NULL, &r), 0);
        assert_int_equal(r.code, KV_ETOOLARGE);
        m->last++;
    }
    txn.ops_count[0] = 2;
    assert_int_equal(run(m, &txn).code, 0);
    arena_close(&arena);
    machine_free(m);
    kv_mem_free(large);
}

/* ---- a model: eight keys with small numbers ---- */

enum {
    MODEL_KEYS = 8,
    MODEL_OPS = 6,
};

struct model {
    int64_t number[MODEL_KEYS]; /* -1: no such key; 100: a word, not a number. */
};

static const char *const model_keys[MODEL_KEYS] = {"{a}0", "{a}1", "{a}2", "{a}3",
                                                   "{a}4", "{a}5", "{a}6", "{a}7"};

/* Carries the list out on a copy; false: it fails, and nothing changes. */
static bool model_run(struct model *m, const struct rpc_txn_op *ops, uint32_t count,
                      struct rpc_txn_result *results)
{
    struct model copy = *m;

    for (uint32_t i = 0; i < count; i++) {
        int k = ops[i].key.data[3] - '0';
        struct rpc_txn_result *r = &results[i];

        *r = (struct rpc_txn_result){.verb = ops[i].verb};
        switch (ops[i].verb) {
        case RPC_TXN_GET:
            r->found = copy.number[k] >= 0;
            r->number = copy.number[k];
            break;
        case RPC_TXN_PUT:
            copy.number[k] =
                ops[i].value.data[0] == 'w' ? 100 : ops[i].value.data[0] - '0';
            break;
        case RPC_TXN_DEL:
            r->deleted = copy.number[k] >= 0;
            copy.number[k] = -1;
            break;
        case RPC_TXN_INCR:
            if (copy.number[k] == 100) {
                return false;
            }
            copy.number[k] = (copy.number[k] < 0 ? 0 : copy.number[k]) + ops[i].delta;
            r->number = copy.number[k];
            break;
        default:
            for (int n = k; n < MODEL_KEYS; n++) {
                r->items_count += copy.number[n] >= 0;
            }
            break;
        }
    }
    *m = copy;
    return true;
}

static struct rpc_txn_op random_op(struct prng *p)
{
    static const char *const values[] = {"0", "1", "2", "w"};
    struct rpc_txn_op op = op_of((enum rpc_txn_verb)prng_below(p, RPC_TXN_ADD),
                                 model_keys[prng_below(p, MODEL_KEYS)], NULL);

    if (op.verb == RPC_TXN_PUT) {
        op.value = kv_bytes_str(values[prng_below(p, 4)]);
    } else if (op.verb == RPC_TXN_RANGE) {
        op.value = kv_bytes_str("{a}~");
    }
    op.delta = op.verb == RPC_TXN_INCR ? 1 : 0;
    return op;
}

static void result_expect(const struct rpc_txn_result *got,
                          const struct rpc_txn_result *want)
{
    char text[16];

    assert_int_equal(got->verb, want->verb);
    assert_int_equal(got->found, want->found);
    assert_int_equal(got->deleted, want->deleted);
    assert_int_equal(got->items_count, want->items_count);
    if (want->verb == RPC_TXN_INCR) {
        assert_int_equal(got->number, want->number);
    } else if (want->verb == RPC_TXN_GET && want->found) {
        (void)snprintf(text, sizeof text, "%d", (int)want->number);
        expect_text(got->value, want->number == 100 ? "w" : text);
    }
}

static void it_does_what_a_naive_model_does(void **state)
{
    struct rpc_txn_result want[MODEL_OPS];
    struct rpc_txn_op ops[MODEL_OPS];
    struct machine *m = ready();
    struct model model;
    struct prng p;
    int failed = 0;

    (void)state;
    prng_init(&p, 4711);
    for (int k = 0; k < MODEL_KEYS; k++) {
        model.number[k] = -1;
    }
    for (int round = 0; round < 20000; round++) {
        uint32_t count = 1 + (uint32_t)prng_below(&p, MODEL_OPS);
        struct apply_result r;

        for (uint32_t i = 0; i < count; i++) {
            ops[i] = random_op(&p);
        }
        for (int k = 0; k < MODEL_KEYS; k++) {
            if (model.number[k] > 50 && model.number[k] < 100) {
                ops[0] = op_of(RPC_TXN_DEL, model_keys[k], NULL); /* Stays small. */
            }
        }
        arena_reset(&m->keep);
        r = run_ops(m, ops, count);
        if (!model_run(&model, ops, count, want)) {
            assert_int_equal(r.code, KV_EBADREQUEST);
            failed++;
            continue;
        }
        assert_int_equal(r.code, 0);
        assert_int_equal(r.results_count, count);
        for (uint32_t i = 0; i < count; i++) {
            result_expect(&r.results[i], &want[i]);
        }
    }
    assert_in_range(failed, 1000, 19000);
    machine_free(m);
}

/* 128 looks at 1 MiB each; nothing of that stays behind the entry. */
static void compares_of_long_values_take_little_memory(void **state)
{
    enum {
        LOOKS = 128
    };
    struct machine *m = ready();
    struct command put = machine_command(COMMAND_KV_PUT, "{a}k");
    uint8_t *value = kv_mem_zalloc(KV_VALUE_BYTES_MAX);
    struct rpc_txn_compare compares[LOOKS];
    const struct rpc_txn_op op = op_of(RPC_TXN_PUT, "{a}done", "1");
    const struct rpc_txn txn = {compares, {&op, NULL}, LOOKS, {1, 0}};

    (void)state;
    assert_non_null(value);
    put.value = kv_bytes(value, KV_VALUE_BYTES_MAX);
    assert_int_equal(machine_run(m, &put).code, 0);
    machine_checkpoint(m);
    for (int i = 0; i < LOOKS; i++) {
        compares[i] = (struct rpc_txn_compare){.what = RPC_TXN_VALUE,
                                               .test = RPC_TXN_NE,
                                               .key = put.key,
                                               .value = kv_bytes_str("x")};
    }
    assert_true(run(m, &txn).succeeded);
    assert_true(m->apply.scratch.taken_bytes < (size_t)4 * KV_VALUE_BYTES_MAX);
    /* They count as read for this entry, and not for the next one. */
    assert_true(m->apply.looked_bytes >= (size_t)LOOKS * KV_VALUE_BYTES_MAX);
    put.value = kv_bytes_str("1");
    assert_int_equal(machine_run(m, &put).code, 0);
    assert_int_equal(m->apply.looked_bytes, 0);
    kv_mem_free(value);
    machine_free(m);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(operations_see_what_those_before_them_did),
        cmocka_unit_test(compares_decide_which_list_is_carried_out),
        cmocka_unit_test(a_range_goes_on_where_it_ended),
        cmocka_unit_test(what_is_taken_back_has_room_beside_a_small_delta),
        cmocka_unit_test(a_token_that_is_not_held_any_more_stops_a_transaction),
        cmocka_unit_test(what_fails_leaves_no_trace),
        cmocka_unit_test(compares_of_long_values_take_little_memory),
        cmocka_unit_test(what_reads_too_much_is_refused_everywhere),
        cmocka_unit_test(it_does_what_a_naive_model_does),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/apply_txn", tests, NULL, NULL);
}
