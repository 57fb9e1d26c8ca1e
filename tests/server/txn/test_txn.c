/* tests/server/txn/test_txn.c - the body of a transaction: its shape, there and
 * back. */
#include "tests/lib/txn_make.h"

#include <stdio.h>
#include <string.h>

#include "common/base/prng.h"
#include "rpc/slot.h"
#include "server/apply/command.h"

static struct rpc_txn_compare compare_of(const char *key)
{
    return (struct rpc_txn_compare){.what = RPC_TXN_EXISTS, .key = kv_bytes_str(key)};
}

static struct rpc_txn_op op_of(enum rpc_txn_verb verb, const char *key,
                               const char *value)
{
    return (struct rpc_txn_op){.verb = verb,
                               .key = kv_bytes_str(key),
                               .value = kv_bytes_str(value == NULL ? "" : value)};
}

static void a_body_reads_as_it_was_written(void **state)
{
    const struct rpc_txn_compare compares[] = {
        {RPC_TXN_VALUE, RPC_TXN_LE, kv_bytes_str("{a}1"), kv_bytes_str("v"), 0, false},
        {RPC_TXN_REV, RPC_TXN_GT, kv_bytes_str("{a}2"), kv_bytes(NULL, 0), UINT64_MAX,
         false},
        {RPC_TXN_EXISTS, RPC_TXN_NE, kv_bytes_str("{a}3"), kv_bytes(NULL, 0), 0, true},
        {RPC_TXN_LEASE, RPC_TXN_GE, kv_bytes_str("{a}3"), kv_bytes(NULL, 0), 77, false},
    };
    struct rpc_txn_op ops[] = {
        op_of(RPC_TXN_GET, "{a}4", NULL), op_of(RPC_TXN_PUT, "{a}5", "five"),
        op_of(RPC_TXN_DEL, "{a}6", NULL), op_of(RPC_TXN_INCR, "{a}7", NULL),
        op_of(RPC_TXN_PUT, "{a}8", "8"),  op_of(RPC_TXN_RANGE, "{a}", "{a}~"),
    };
    const struct rpc_txn txn = {compares, {ops, ops + 5}, 4, {5, 1}};
    struct rpc_txn_compare compare;
    struct rpc_error error;
    struct txn_reader r;
    struct rpc_txn_op op;
    struct kv_bytes body;
    struct arena arena;
    uint16_t slot;

    (void)state;
    ops[3].delta = INT64_MIN;
    ops[4].ttl_ms = 5000;
    ops[5].limit = 10;
    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_make(&txn, &arena, &body, &slot, &error), 0);
    assert_int_equal(slot, slot_of(kv_bytes_str("a")));
    assert_true(txn_is_valid(body));
    txn_reader_init(&r, body);
    assert_int_equal(r.counts[0], 4);
    assert_int_equal(r.counts[1], 5);
    assert_int_equal(r.counts[2], 1);
    for (int i = 0; i < 4; i++) {
        txn_next_compare(&r, &compare);
        assert_int_equal(compare.what, compares[i].what);
        assert_int_equal(compare.test, compares[i].test);
        assert_true(kv_bytes_equal(compare.key, compares[i].key));
        assert_true(kv_bytes_equal(compare.value, compares[i].value));
        assert_int_equal(compare.rev, compares[i].rev);
        assert_int_equal(compare.exists, compares[i].exists);
    }
    for (int i = 0; i < 6; i++) {
        txn_next_op(&r, &op);
        assert_int_equal(op.verb, ops[i].verb);
        assert_true(kv_bytes_equal(op.key, ops[i].key));
        assert_true(kv_bytes_equal(op.value, ops[i].value));
        assert_int_equal(op.delta, ops[i].delta);
        assert_int_equal(op.limit, ops[i].limit);
        assert_int_equal(op.ttl_ms, ops[i].ttl_ms);
    }
    assert_false(r.fields.bad);
    assert_int_equal(r.fields.left, 0);
    for (size_t len = 0; len < body.len; len++) {
        assert_false(txn_is_valid(kv_bytes(body.data, len)));
    }
    arena_close(&arena);
}

static void a_long_body_is_readable_but_not_valid(void **state)
{
    static const uint8_t get[] = {RPC_TXN_GET + 1, 1, 0, 'k'};
    uint8_t bytes[TXN_HEAD_BYTES + 2 + 300 * sizeof get] = {0, 255, 0, 300 % 256, 1};
    struct kv_bytes body = kv_bytes(bytes, sizeof bytes);
    struct rpc_txn_op op;
    struct txn_reader r;

    (void)state;
    for (size_t at = TXN_HEAD_BYTES + 2; at < sizeof bytes; at += sizeof get) {
        memcpy(bytes + at, get, sizeof get);
    }
    assert_true(txn_is_long(body));
    assert_int_equal(txn_count(body, RPC_TXN_THEN), 300);
    for (uint32_t left = txn_reader_at(&r, body, RPC_TXN_THEN); left > 0; left--) {
        txn_next_op(&r, &op);
    }
    assert_false(r.fields.bad);
    assert_int_equal(r.fields.left, 0);
    assert_false(txn_is_valid(body));
}

static struct txn_shape shape_of(const struct rpc_txn *txn, struct arena *arena)
{
    struct rpc_decoder decoder;
    struct buf params, message;
    struct txn_shape shape;
    struct rpc_error error;
    struct rpc_request q;
    struct kv_bytes kept, body;

    buf_init(&params, 4096);
    buf_init(&message, 4096);
    rpc_txn_encode(&params, txn);
    rpc_request_init(&q, RPC_KV_TXN, 1);
    q.txn_packed = buf_bytes(&params);
    rpc_request_encode(&message, &q);
    assert_int_equal(arena_copy(arena, buf_bytes(&message), &kept), 0);
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    assert_int_equal(rpc_request_decode(&decoder, kept, &q, &error), 0);
    assert_int_equal(txn_encode(&q, arena, &body, &shape, &error), 0);
    assert_int_equal(txn_first_slot(body), shape.slot);
    rpc_decoder_close(&decoder);
    buf_close(&params);
    buf_close(&message);
    return shape;
}

static void the_shape_names_the_first_key_and_one_of_another_slot(void **state)
{
    struct rpc_txn_compare compares[] = {compare_of("{a}x"), compare_of("{a}l")};
    struct rpc_txn_op ops[] = {op_of(RPC_TXN_GET, "{b}x", NULL),
                               op_of(RPC_TXN_GET, "{c}x", NULL)};
    struct rpc_txn txn = {compares, {NULL, ops}, 2, {0, 2}};
    struct txn_shape shape;
    struct arena arena;

    (void)state;
    arena_init(&arena, 4096, 0);
    shape = shape_of(&txn, &arena);
    assert_int_equal(shape.slot, slot_of(compares[0].key));
    assert_true(kv_bytes_equal(shape.key, compares[0].key));
    assert_true(kv_bytes_equal(shape.other, ops[0].key));
    assert_false(shape.writes || shape.has_lock);

    compares[1].what = RPC_TXN_LOCK;
    compares[1].rev = 1;
    ops[0] = ops[1] = op_of(RPC_TXN_DEL, "{a}y", NULL);
    shape = shape_of(&txn, &arena);
    assert_true(shape.writes && shape.has_lock);
    assert_int_equal(shape.other.len + shape.far_lock.len, 0);

    compares[1].key = kv_bytes_str("{b}l");
    assert_true(kv_bytes_equal(shape_of(&txn, &arena).far_lock, compares[1].key));

    txn.compares_count = 0; /* Only `else` is left. */
    assert_true(kv_bytes_equal(shape_of(&txn, &arena).key, ops[0].key));
    arena_close(&arena);
}

static void a_body_is_taken_apart_by_lists_and_items(void **state)
{
    const struct rpc_txn_compare compare = compare_of("a");
    const struct rpc_txn_op ops[] = {op_of(RPC_TXN_PUT, "b", "v"),
                                     op_of(RPC_TXN_GET, "c", NULL),
                                     op_of(RPC_TXN_DEL, "d", NULL)};
    const struct rpc_txn txn = {&compare, {ops, ops + 2}, 1, {2, 1}};
    size_t at = TXN_HEAD_BYTES;
    struct rpc_error error;
    struct kv_bytes body;
    struct arena arena;
    uint8_t key = 'a';
    uint16_t slot;

    (void)state;
    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_make(&txn, &arena, &body, &slot, &error), 0);
    for (enum rpc_txn_list list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        struct txn_reader r;

        for (uint32_t left = txn_reader_at(&r, body, list); left > 0; left--, key++) {
            struct kv_bytes item = txn_next_item(&r, list, &slot);

            assert_ptr_equal(item.data, body.data + at);
            assert_int_equal(slot, slot_of(kv_bytes(&key, 1)));
            at += item.len;
        }
    }
    assert_int_equal(at, body.len);
    arena_close(&arena);
}

static void a_range_beside_a_write_stays_behind_one_tag(void **state)
{
    static const struct {
        const char *begin, *end;
        int code;
    } rows[] = {
        {"a", "b", KV_ECROSSSLOT},     {"{a}", "{b}", KV_ECROSSSLOT},
        {"{a}1", "{a}2", 0},           {"{a}", "{a}", 0},
        {"{a}9", "{a}1", 0},           {"{a", "{b", KV_ECROSSSLOT},
        {"x{a}1", "x{a}", 0},          {"x{a}1", "y{a}2", KV_ECROSSSLOT},
        {"{a}1", "{a", KV_ECROSSSLOT}, {"{}a", "{}b", KV_ECROSSSLOT},
        {"{a}{b}1", "{a}{c}1", 0},
    };
    struct rpc_error error;
    struct kv_bytes body;
    struct arena arena;
    uint16_t slot;

    (void)state;
    arena_init(&arena, 4096, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct rpc_txn_op op = op_of(RPC_TXN_RANGE, rows[i].begin, rows[i].end);
        const struct rpc_txn_op del = {.verb = RPC_TXN_DEL, .key = op.key};
        const struct rpc_txn txn = {NULL, {&op, &del}, 0, {1, 1}};
        int rc = txn_make(&txn, &arena, &body, &slot, &error);

        if (rc != rows[i].code) {
            fail_msg("%s to %s: %d", rows[i].begin, rows[i].end, rc);
        }
    }
    arena_close(&arena);
}

static void an_empty_txn_is_refused(void **state)
{
    const struct rpc_txn txn = {0};
    struct rpc_error error;
    struct kv_bytes body;
    struct arena arena;
    uint16_t slot;

    (void)state;
    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_make(&txn, &arena, &body, &slot, &error), KV_EBADREQUEST);
    arena_close(&arena);
}

/* A message of the greatest length that is allowed takes more than that in the log. */
static void what_is_accepted_can_be_applied(void **state)
{
    enum {
        INCRS = 100,
        OPS = INCRS + 2
    };
    static uint8_t value[KV_VALUE_BYTES_MAX];
    struct rpc_txn_op ops[OPS];
    const struct rpc_txn txn = {NULL, {ops, NULL}, 0, {OPS, 0}};
    struct command c = {.kind = COMMAND_KV_TXN}, read;
    uint8_t *entry = kv_mem_zalloc(RAFT_RECORD_PAYLOAD_MAX);
    struct rpc_error error;
    struct arena arena;

    (void)state;
    assert_non_null(entry);
    arena_init(&arena, 4096, 0);
    for (int i = 0; i < OPS; i++) {
        ops[i] = op_of(i < 2 ? RPC_TXN_PUT : RPC_TXN_INCR, "{t}a", NULL);
        ops[i].delta = i >= 2;
    }
    ops[0].value = kv_bytes(value, sizeof value);
    ops[1].value = kv_bytes(value, 522830);
    assert_int_equal(txn_make(&txn, &arena, &c.txn, &c.slot, &error), KV_ETOOLARGE);
    ops[1].value.len -= 1000;
    assert_int_equal(txn_make(&txn, &arena, &c.txn, &c.slot, &error), 0);
    command_encode(&c, entry);
    assert_int_equal(command_decode(kv_bytes(entry, command_bytes(&c)), &read), 0);
    assert_int_equal(read.txn.len, c.txn.len);
    arena_close(&arena);
    kv_mem_free(entry);
}

/* Whatever stands in an entry: no crash, and what is valid is read to its end. */
static void no_bytes_lead_astray(void **state)
{
    uint8_t bytes[80];
    struct prng p;
    int valid = 0;

    (void)state;
    prng_init(&p, 77);
    for (int round = 0; round < 200000; round++) {
        size_t len = prng_below(&p, sizeof bytes);

        for (size_t i = 0; i < len; i++) {
            bytes[i] =
                (uint8_t)(prng_below(&p, 3) == 0 ? prng_next(&p) : prng_below(&p, 6));
        }
        valid += txn_is_valid(kv_bytes(bytes, len));
    }
    assert_true(valid > 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_body_reads_as_it_was_written),
        cmocka_unit_test(a_long_body_is_readable_but_not_valid),
        cmocka_unit_test(the_shape_names_the_first_key_and_one_of_another_slot),
        cmocka_unit_test(a_body_is_taken_apart_by_lists_and_items),
        cmocka_unit_test(a_range_beside_a_write_stays_behind_one_tag),
        cmocka_unit_test(an_empty_txn_is_refused),
        cmocka_unit_test(what_is_accepted_can_be_applied),
        cmocka_unit_test(no_bytes_lead_astray),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/txn", tests, NULL, NULL);
}
