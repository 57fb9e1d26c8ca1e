/* tests/server/txn/test_txn_eval.c - evaluates transactions without changing the
 * state. */
#include "tests/server/txn_test.h"

#include <stdio.h>

#include "common/base/err.h"
#include "common/base/prng.h"
#include "server/apply/txn_eval.h"
#include "tests/lib/machine.h"

static uint8_t room[KV_REQUEST_BYTES_MAX], zeros[KV_VALUE_BYTES_MAX];
static struct machine *m;
static struct txn_eval e;

static int setup(void **unused)
{
    (void)unused;
    m = machine_new();
    (void)machine_own_all(m, 0);
    return 0;
}

static int teardown(void **unused)
{
    (void)unused;
    machine_free(m);
    return 0;
}

static uint64_t put(const char *key, struct kv_bytes value)
{
    struct command c = machine_command(COMMAND_KV_PUT, key);

    c.value = value;
    return machine_run(m, &c).rev;
}

static void begin(const struct rpc_txn_op *ops, uint32_t count, struct arena *keep)
{
    txn_eval_init(&e, &m->apply, body_of_ops(ops, count, room), keep);
    e.rev = 1000;
    e.number = 0x900;
}

static int finish(void)
{
    uint64_t hash = state_meta_get(m->st)->changes_hash;

    assert_int_equal(txn_eval_list(&e, RPC_TXN_THEN), 0);
    assert_int_equal(state_meta_get(m->st)->changes_hash, hash);
    return e.sum.code;
}

/* Returns the result code, which must not depend on whether results are collected. */
static int evaluate(const struct rpc_txn_op *ops, uint32_t count)
{
    struct txn_sum unkept;

    begin(ops, count, NULL);
    (void)finish();
    assert_null(e.results);
    unkept = e.sum;
    begin(ops, count, &m->keep);
    (void)finish();
    assert_memory_equal(&unkept, &e.sum, sizeof unkept);
    return e.sum.code;
}

static void writes_are_listed_and_seen_by_what_follows(void **state)
{
    struct rpc_txn_op ops[] = {
        op_on(RPC_TXN_GET, "n", ""),         op_on(RPC_TXN_INCR, "n", ""),
        op_on(RPC_TXN_GET, "n", ""),         op_on(RPC_TXN_DEL, "n", ""),
        op_on(RPC_TXN_INCR, "n", ""),        op_on(RPC_TXN_ADD, "{q}", "job"),
        op_on(RPC_TXN_RANGE, "{q}", "{q}~"),
    };
    uint64_t rev = put("n", kv_bytes_str("41"));

    (void)state;
    ops[5].ttl_ms = 70;
    assert_int_equal(evaluate(ops, 7), 0);
    assert_int_equal(e.results_count, 7);
    assert_int_equal(e.results[0].rev, rev);
    expect_bytes(e.results[2].value, "42");
    assert_int_equal(e.results[2].rev, 1000);
    assert_true(e.results[3].deleted);
    assert_int_equal(e.results[4].number, 1);
    expect_bytes(e.results[5].value, "{q}000000000000090005");
    assert_int_equal(e.results[6].items[0].rev, 1000);
    assert_int_equal(e.writes_count, 4);
    expect_bytes(e.writes[0].value, "42");
    assert_true(e.writes[1].deletes);
    expect_bytes(e.writes[3].key, "{q}000000000000090005");
    assert_int_equal(e.writes[3].ttl_ms, 70);
    assert_int_equal(e.sum.bytes, 2 + 2 + 21 + 3);
    assert_int_equal(e.sum.items, 1);
}

static void evaluation_stops_at_the_first_failure(void **state)
{
    struct rpc_txn_op ops[] = {op_on(RPC_TXN_PUT, "n", "word"),
                               op_on(RPC_TXN_INCR, "n", ""),
                               op_on(RPC_TXN_PUT, "x", "")};

    (void)state;
    assert_int_equal(evaluate(ops, 3), KV_EBADREQUEST);
    assert_int_equal(e.writes_count, 1);
    ops[0].value = kv_bytes_str("9223372036854775807");
    assert_int_equal(evaluate(ops, 3), KV_EOVERFLOW);
    begin(ops, 3, &m->keep);
    e.sum.code = KV_ETOOLARGE; /* In another group. */
    assert_int_equal(finish(), KV_ETOOLARGE);
    assert_int_equal(e.writes_count, 0);
}

static void result_limits_include_the_reads_of_other_groups(void **state)
{
    const struct rpc_txn_op range = op_on(RPC_TXN_RANGE, "{a}", "{a}~");

    (void)state;
    (void)put("{a}1", kv_bytes_str("123456"));
    for (uint32_t more = 0; more < 3; more++) {
        begin(&range, 1, NULL);
        e.sum.bytes = TXN_RESULT_BYTES_MAX - 10 + (more == 1);
        e.sum.items = KV_RANGE_ITEMS_MAX - 1 + (more == 2);
        assert_int_equal(finish(), more == 0 ? 0 : KV_ETOOLARGE);
    }
}

/* The row that fills the answer is the last one, be it stored or just written. */
static void a_range_ends_at_the_limit_of_bytes(void **state)
{
    const struct kv_bytes half = kv_bytes(zeros, TXN_RESULT_BYTES_MAX / 2 - 4);
    struct rpc_txn_op ops[] = {op_on(RPC_TXN_PUT, "{a}2", ""),
                               op_on(RPC_TXN_PUT, "{a}3", ""),
                               op_on(RPC_TXN_RANGE, "{a}", "{a}~")};

    (void)state;
    (void)put("{a}1", half);
    ops[0].value = half;
    assert_int_equal(evaluate(ops, 3), 0);
    assert_true(e.results[2].items_count == 2 && e.results[2].more);
    assert_true(kv_bytes_equal(e.results[2].next, kv_bytes("{a}2", 5)));
    ops[0].value.len++;
    assert_int_equal(evaluate(ops, 3), KV_ETOOLARGE);

    (void)put("{a}2", half);
    assert_int_equal(evaluate(ops + 1, 2), 0);
    assert_true(e.results[1].items_count == 2 && e.results[1].more);
    (void)put("{a}3", kv_bytes_str(""));
    ops[1].verb = RPC_TXN_DEL;
    assert_int_equal(evaluate(ops + 1, 2), 0);
    assert_true(e.results[1].items_count == 2 && !e.results[1].more);
}

static void a_range_merges_the_state_and_its_own_writes(void **state)
{
    enum {
        KEYS = 8,
        WRITES = 5
    };
    static const char *const keys[KEYS + 1] = {"{a}0", "{a}1", "{a}2", "{a}3", "{a}4",
                                               "{a}5", "{a}6", "{a}7", "{a}8"};
    struct prng r;

    (void)state;
    prng_init(&r, 23);
    for (int k = 0; k < KEYS; k += 1 + k % 2) {
        (void)put(keys[k], kv_bytes_str("old"));
    }
    for (int round = 0; round < 5000; round++) {
        const char *values[KEYS] = {"old", "old", NULL, "old",
                                    NULL,  "old", NULL, "old"};
        uint64_t from = prng_below(&r, KEYS), to = prng_below(&r, KEYS + 1);
        const struct rpc_txn_result *got;
        struct rpc_txn_op ops[WRITES + 1];
        uint32_t count = 0;

        for (int i = 0; i < WRITES; i++) {
            uint64_t k = prng_below(&r, KEYS);

            values[k] = prng_below(&r, 2) == 0 ? NULL : keys[i];
            ops[i] =
                op_on(values[k] == NULL ? RPC_TXN_DEL : RPC_TXN_PUT, keys[k], keys[i]);
        }
        ops[WRITES] = op_on(RPC_TXN_RANGE, keys[from], keys[to]);
        ops[WRITES].limit = 1 + (uint32_t)prng_below(&r, 5);
        assert_int_equal(evaluate(ops, WRITES + 1), 0);
        got = &e.results[WRITES];
        for (uint64_t k = from; k < to; k++) {
            if (values[k] != NULL && count++ < got->items_count) {
                expect_bytes(got->items[count - 1].key, keys[k]);
                expect_bytes(got->items[count - 1].value, values[k]);
            }
        }
        assert_int_equal(got->items_count, KV_MIN(count, ops[WRITES].limit));
        assert_int_equal(got->more, count > ops[WRITES].limit);
        arena_reset(&m->keep);
    }
}

/* All replicas must reach the same state, even if one has no memory for results. */
static void without_memory_only_the_results_are_lost(void **state)
{
    const struct rpc_txn_op ops[] = {op_on(RPC_TXN_RANGE, "{a}", "{a}~"),
                                     op_on(RPC_TXN_GET, "{a}7", ""),
                                     op_on(RPC_TXN_ADD, "{a}", "")};
    bool is_lost = true;
    size_t bytes = 64;

    (void)state;
    for (int i = 0; i < 40; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "{a}%d", i);
        (void)put(key, kv_bytes(zeros, 100));
    }
    for (; is_lost; bytes += 64) {
        struct arena keep;

        arena_init(&keep, 64, bytes);
        begin(ops, 3, &keep);
        assert_int_equal(finish(), 0);
        assert_int_equal(e.sum.items, 40);
        assert_int_equal(e.writes_count, 1);
        is_lost = e.is_lost;
        assert_true(is_lost || (e.results[0].items[39].value.len == 100 &&
                                e.results[1].value.len == 100 &&
                                e.results[2].value.len == e.writes[0].key.len));
        arena_close(&keep);
    }
    assert_true(bytes > 4000);
}

static void a_lease_is_compared_at_the_time_that_is_given(void **state)
{
    const struct rpc_txn_compare lease = {
        .what = RPC_TXN_LEASE, .key = kv_bytes_str("k"), .rev = 30};
    struct command c = machine_command(COMMAND_KV_PUT, "k");
    bool holds;

    (void)state;
    c.ttl_ms = 100;
    assert_int_equal(machine_run(m, &c).code, 0);
    for (uint64_t ms = 69; ms <= 71; ms++) {
        txn_eval_init(
            &e, &m->apply,
            body_of(&(struct rpc_txn){.compares = &lease, .compares_count = 1}, room),
            NULL);
        e.time_ms = ms;
        assert_int_equal(txn_eval_compares(&e, &holds), 0);
        assert_int_equal(holds, ms == 70);
    }
}

static void numbers_are_compared_as_integers(void **state)
{
    static const struct {
        const char *value; /* NULL: the key is missing. */
        int64_t operand;
        const char *holds; /* The tests that are true. */
    } rows[] = {
        {"9", 30, "!= < <= "},
        {"100", 30, "!= > >= "},
        {"30", 30, "= <= >= "},
        {"030", 30, "= <= >= "},
        {"-21", -3, "!= < <= "},
        {"-0", 0, "= <= >= "},
        {"9223372036854775807", INT64_MIN, "!= > >= "},
        {"-9223372036854775808", INT64_MAX, "!= < <= "},
        {NULL, 0, "= <= >= "},
        {NULL, 1, "!= < <= "},
        {"", 0, ""},
        {"1.5", 1, ""},
        {"+1", 1, ""},
        {"30\n", 30, ""},
        {"9223372036854775808", 0, ""},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct rpc_txn_compare c = {
            .what = RPC_TXN_NUMBER,
            .key = kv_bytes_str(rows[i].value != NULL ? "k" : "missing"),
            .rev = (uint64_t)rows[i].operand};
        const struct rpc_txn txn = {.compares = &c, .compares_count = 1};
        char got[32] = "";
        size_t len = 0;
        bool holds;

        if (rows[i].value != NULL) {
            (void)put("k", kv_bytes_str(rows[i].value));
        }
        for (c.test = RPC_TXN_EQ; c.test < RPC_TXN_TESTS_COUNT; c.test++) {
            txn_eval_init(&e, &m->apply, body_of(&txn, room), NULL);
            assert_int_equal(txn_eval_compares(&e, &holds), 0);
            if (holds) {
                len += (size_t)snprintf(got + len, sizeof got - len, "%s ",
                                        rpc_txn_test_name(c.test));
            }
        }
        assert_string_equal(got, rows[i].holds);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(writes_are_listed_and_seen_by_what_follows,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(evaluation_stops_at_the_first_failure, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(result_limits_include_the_reads_of_other_groups,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_range_ends_at_the_limit_of_bytes, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_range_merges_the_state_and_its_own_writes,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(without_memory_only_the_results_are_lost, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_lease_is_compared_at_the_time_that_is_given,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(numbers_are_compared_as_integers, setup,
                                        teardown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/txn_eval", tests, NULL, NULL);
}
