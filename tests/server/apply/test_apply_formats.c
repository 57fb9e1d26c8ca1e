/* tests/server/apply/test_apply_formats.c - the encoding of commands, transactions and
 * locks.
 *
 * Logs and rows of released versions contain these bytes, so they are written out as
 * command.h, txn.h and lock.h specify them, without using an encoder. */
#include "tests/lib/txn_make.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/apply/command.h"
#include "server/apply/lock.h"
#include "server/apply/txn_message.h"

#define B(text)                                   \
    {                                             \
        (const uint8_t *)(text), sizeof(text) - 1 \
    }

static uint8_t spelt[2 * KV_VALUE_BYTES_MAX], written[2 * KV_VALUE_BYTES_MAX];

/* Words: b7, h7, w7 and q7 are numbers of 1, 2, 4 and 8 bytes; z7 is seven zeroes;
 * 'abc is a text. Returns the end. */
static uint8_t *spell_at(uint8_t *p, const char *words)
{
    for (const char *w = words; *w != '\0'; w += strspn(w, " ")) {
        size_t len = strcspn(w, " ");
        uint64_t number = strtoull(w + 1, NULL, 10);

        if (*w == '\'') {
            p = fields_put_bytes(p, kv_bytes(w + 1, len - 1));
        } else if (*w == 'z') {
            memset(p, 0, number);
            p += number;
        } else {
            assert_non_null(strchr("bhwq", *w));
            kv_put_u64le(p, number);
            p += *w == 'b' ? 1 : *w == 'h' ? 2 : *w == 'w' ? 4 : 8;
        }
        w += len;
    }
    return p;
}

static struct kv_bytes spell(const char *words)
{
    return kv_bytes(spelt, (size_t)(spell_at(spelt, words) - spelt));
}

static void expect_spelt(struct kv_bytes got, const char *words)
{
    if (!kv_bytes_equal(got, spell(words))) {
        fail_msg("other bytes than %s", words);
    }
}

/* ---- commands ---- */

#define TXN_GET   "b0 b1 b0 b1 h1 'k"
#define PART_HEAD "h2 q3 q4 q5 q6 q7 b0 b1 z18 h0 "

static const struct {
    const char *words;
    struct command c;
} commands[] = {
    {"b1 b1 h16383 h3 w5 'key 'value",
     {COMMAND_KV_PUT, 16383, .key = B("key"), .value = B("value")}},
    {"b1 b2 h9 h3 'key", {COMMAND_KV_DEL, 9, .key = B("key")}},
    {"b1 b3 h9 b3 h3 w2 w5 'key 'ex 'value",
     {.kind = COMMAND_KV_CAS,
      .slot = 9,
      .has_expected = true,
      .has_replacement = true,
      .key = B("key"),
      .expected = B("ex"),
      .replacement = B("value")}},
    {"b1 b3 h9 b1 h3 w2 w0 'key 'ex",
     {.kind = COMMAND_KV_CAS,
      .slot = 9,
      .has_expected = true,
      .has_replacement = false,
      .key = B("key"),
      .expected = B("ex")}},
    {"b1 b3 h9 b2 h3 w0 w1 'key 'v",
     {.kind = COMMAND_KV_CAS,
      .slot = 9,
      .has_expected = false,
      .has_replacement = true,
      .key = B("key"),
      .replacement = B("v")}},
    {"b1 b3 h9 b0 h3 w0 w0 'key", {COMMAND_KV_CAS, 9, .key = B("key")}},
    {"b1 b4 h9 q18446744073709551611 h3 'key",
     {COMMAND_KV_INCR, 9, .key = B("key"), .delta = -5}},
    {"b1 b52 h9 b1 b0 h3 w0 w0 'key",
     {COMMAND_KV_CAS_TTL, 9, .key = B("key"), .keep_ttl = true}},
    {"b2 b53 h9 b16 w7 b0 q5 h3 'key",
     {COMMAND_KV_INCR_TTL, 9, .key = B("key"), .delta = 5, .ttl_ms = 7}},
    {"b1 b5 h9 " TXN_GET, {COMMAND_KV_TXN, 9, .txn = B("\0\1\0\1\1\0k")}},
    {"b1 b6 h9 h3 w1 'key 'v",
     {COMMAND_KV_GETSET, 9, .key = B("key"), .value = B("v")}},
    {"b1 b7 h9 h77 h2 h3 'ab 'xyz",
     {COMMAND_KV_DELRANGE, 9, .rows_max = 77, .begin = B("ab"), .end = B("xyz")}},
    {"b1 b8 h9 b1 h7 w800 h4 b2 h5 'lock 'me 'value",
     {COMMAND_LOCK_ACQUIRE, 9, .key = B("lock"), .value = B("value"), .may_wait = true,
      .permits = 7, .ttl_ms = 800, .owner = B("me")}},
    {"b1 b8 h9 b0 h7 w800 h4 b2 h0 'lock 'me",
     {COMMAND_LOCK_ACQUIRE, 9, .key = B("lock"), .permits = 7, .ttl_ms = 800,
      .owner = B("me")}},
    {"b1 b9 h8 q77 h4 'lock", {COMMAND_LOCK_RELEASE, 8, .key = B("lock"), .token = 77}},
    {"b3 b8 h9 w256 q5 b1 b0 h7 w800 h4 b2 h0 'lock 'me",
     {COMMAND_LOCK_ACQUIRE, 9, .key = B("lock"), .permits = 7, .ttl_ms = 800,
      .owner = B("me"), .attempt = 5, .acts_again = true}},
    {"b3 b11 h9 w256 q5 b0 b1 h4 b2 'lock 'me",
     {COMMAND_LOCK_CANCEL, 9, .key = B("lock"), .owner = B("me"), .give_back = true,
      .attempt = 5}},
    {"b3 b9 h8 w256 q5 b0 q77 h4 'lock",
     {COMMAND_LOCK_RELEASE, 8, .key = B("lock"), .token = 77, .attempt = 5}},
    {"b1 b10 h8 q77 h4 'lock", {COMMAND_LOCK_EXPIRE, 8, .key = B("lock"), .token = 77}},
    {"b1 b54 h8 w900 q77 h4 'lock",
     {COMMAND_LOCK_REMAINDER, 8, .key = B("lock"), .token = 77, .remainder_ms = 900}},
    {"b1 b11 h9 b1 h4 b2 'lock 'me",
     {COMMAND_LOCK_CANCEL, 9, .key = B("lock"), .give_back = true, .owner = B("me")}},
    {"b1 b11 h9 b0 h4 b2 'lock 'me",
     {COMMAND_LOCK_CANCEL, 9, .key = B("lock"), .owner = B("me")}},
    {"b1 b12 h0 q77 h4 'lock", {COMMAND_FENCE_MARK, .key = B("lock"), .token = 77}},
    {"b2 b12 h0 b32 q77 q77 h4 'lock",
     {COMMAND_FENCE_MARK, .key = B("lock"), .token = 77, .fence.oldest = 77}},
    {"b3 b12 h0 w2080 q7 q77 h4 'lock",
     {COMMAND_FENCE_MARK, .key = B("lock"), .token = 77,
      .fence = {.oldest = 7, .is_exact = true}}},
    {"b3 b12 h0 w6144 q9 q77 h4 'lock",
     {COMMAND_FENCE_MARK, .key = B("lock"), .token = 77,
      .fence = {.is_exact = true, .confirmed_rev = 9}}},
    {"b3 b2 h9 w2052 q5 h1 'l h1 'k",
     {COMMAND_KV_DEL, 9, .key = B("k"),
      .fence = {.lock = B("l"), .token = 5, .is_exact = true}}},
    {"b1 b13 h9 " TXN_GET, {COMMAND_TXN_WIDE, 9, .txn = B("\0\1\0\1\1\0k")}},
    {"b3 b13 h9 w514 q7 w9 h2 'id " TXN_GET,
     {COMMAND_TXN_WIDE, 9, .txn = B("\0\1\0\1\1\0k"), .idem = {B("id"), 7, 9, true}}},
    {"b1 b16 h0 h77 h3 'row", {COMMAND_RECEIPT_SWEEP, .key = B("row"), .rows_max = 77}},
    {"b1 b17 h9 h3 'key", {COMMAND_KV_TOUCH, 9, .key = B("key")}},
    {"b2 b17 h9 b24 q0 w1 h3 'key",
     {COMMAND_KV_TOUCH, 9, .key = B("key"), .ttl_ms = 1, .has_if_rev = true}},
    {"b1 b20 h0 h77", {COMMAND_EXPIRE, .rows_max = 77}},
    {"b1 b27 h0 'an-id-of-18-bytes.",
     {COMMAND_TXN_FORGET, .value = B("an-id-of-18-bytes.")}},
    {"b1 b32 h0 q6 q7 w3 'map",
     {COMMAND_MAP_SET, .epoch_replaced = 6, .epoch = 7, .map = B("map")}},
    {"b1 b44 h0 q77", {COMMAND_RESCUE, .rev_least = 77}},
    {"b1 b48 h0 q77 b4 b3 w0 'root 'ann",
     {COMMAND_USER_SET, .key = B("ann"), .owner = B("root"), .rev_replaced = 77}},
    {"b2 b2 h9 b1 q1 q7 q7 q8 h1 'k",
     {COMMAND_KV_DEL, 9, .key = B("k"), .session = {1, 7, 7, 8, false}}},
    {"b3 b2 h9 w16385 q1 q7 q7 q8 h1 'k",
     {COMMAND_KV_DEL, 9, .key = B("k"), .session = {1, 7, 7, 8, true}}},
    {"b2 b2 h9 b6 q5 w1 h1 'i q1 h1 'l h1 'k",
     {COMMAND_KV_DEL, 9, .key = B("k"), .idem = {B("i"), 5, 1}, .fence = {B("l"), 1}}},
    {"b2 b1 h9 b61 q11 q13 q12 q14 q16 h4 'lock q17 w18 q15 h1 w0 'k",
     {COMMAND_KV_PUT, 9, .key = B("k"), .ttl_ms = 18, .has_if_rev = true, .if_rev = 17,
      .session = {11, 13, 12, 14, false},
      .fence = {.lock = B("lock"), .token = 16, .oldest = 15}}},
    {"b2 b2 h9 b132 q3 h1 'l h19 q1 q2 h1 'o h1 'k",
     {COMMAND_KV_DEL, 9, .key = B("k"),
      .fence = {B("l"), 3, 0, B("\1\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0\1\0o")}}},
};

static void a_command_has_the_bytes_that_logs_hold(void **state)
{
    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(commands); i++) {
        const struct command *c = &commands[i].c;
        size_t len = command_bytes(c);
        struct command back;

        command_encode(c, written);
        expect_spelt(kv_bytes(written, len), commands[i].words);
        assert_int_equal(command_decode(kv_bytes(spelt, len), &back), 0);
        assert_ptr_equal(back.body.data + back.body.len, spelt + len);
        memset(written, 0xff, len);
        command_encode(&back, written);
        assert_int_equal(command_bytes(&back), len);
        assert_memory_equal(written, spelt, len);
        for (size_t cut = 0; cut <= len + 1; cut++) {
            back.slot = 4444;
            assert_int_equal(command_decode(kv_bytes(spelt, cut), &back),
                             cut == len ? 0 : KV_ECORRUPT);
            assert_int_equal(back.slot, cut == len ? c->slot : 4444);
        }
    }
}

static void a_command_that_no_encoder_writes_is_refused(void **state)
{
    static const char *const damaged[] = {
        "b1 b2 h16384 h1 'k",
        "b1 b3 h9 b4 h1 w0 w0 'k",
        "b1 b3 h9 b2 h1 w1 w0 'k 'e",
        "b1 b3 h9 b1 h1 w0 w1 'k 'r",
        "b1 b8 h9 b2 h7 w800 h1 b1 h0 'l 'o",
        "b1 b11 h9 b2 h1 b1 'l 'o",
        ("b1 b24 h9 " PART_HEAD),
        ("b1 b25 h9 " PART_HEAD),
        ("b1 b26 h9 " PART_HEAD TXN_GET),
        "b1 b27 h0 z19",
        "b1 b32 h0 q7 q7 w1 'm",
        "b1 b33 h0 q7 z2047",
        "b1 b33 h0 q7 z2049",
        "b1 b48 h0 q7 b1 b1 w1 'a 'b z1",
        "b2 b2 h9 b0 h1 'k",
        "b2 b2 h9 b1 q0 q7 q7 q8 h1 'k",
        "b2 b2 h9 b1 q1 q7 q8 q8 h1 'k",
        "b2 b2 h9 b2 q5 w0 h1 'i h1 'k",
        "b2 b2 h9 b3 q1 q7 q7 q8 q5 w1 h1 'i h1 'k",
        "b2 b2 h9 b4 q0 h1 'l h1 'k",
        "b2 b2 h9 b16 w5 h1 'k",
        "b2 b17 h9 b16 w0 h1 'k",
        "b2 b4 h9 b8 q5 q1 h1 'k",
        "b2 b2 h9 b36 q5 h1 'l q0 h1 'k",
        "b2 b2 h9 b36 q5 h1 'l q6 h1 'k",
        "b2 b9 h9 b32 q5 q5 h1 'l",
        "b2 b12 h0 b32 q6 q5 h1 'l",
        "b2 b12 h0 b4 q5 h1 'l q5 h1 'l",
        "b2 b20 h0 b1 q1 q7 q7 q8 h5",
        "b3 b2 h9 w8 q5 h1 'k",
        "b3 b2 h9 w256 q5 b0 h1 'k",
        "b3 b9 h9 w256 q0 b0 q5 h1 'l",
        "b3 b2 h9 w512 h1 'k",
        "b3 b2 h9 w1024 q5 h1 'k h1 'k",
        "b3 b2 h9 w2048 h1 'k",
        "b3 b2 h9 w6148 q5 h1 'l q9 h1 'k",
        "b3 b2 h9 w16384 h1 'k",
        "b3 b2 h9 w32768 h1 'k",
        "b3 b7 h9 w16385 q1 q1 q1 q1 h1 h0 h0",
        "b3 b2 h9 w8192 w12 b1 h1 'k q0 h1 'k",
        "b3 b15 h9 w8192 w0",
        "b3 b15 h9 w8192 w11 b1 h0 q0",
        "b3 b15 h9 w8192 w12 b99 h1 'k q0",
        "b3 b15 h9 w8192 w11 b1 h1 'k z7",
        "b3 b15 h9 w8192 w18 b0 b1 w0 h0 h0 q0",
        "b1 b28 h0 z19",
        "b3 b12 h0 w4096 q9 q5 h1 'l",
        "b3 b12 h0 w6144 q0 q5 h1 'l",
        "b3 b12 h0 w6176 q4 q9 q5 h1 'l",
    };
    static const char *const later[] = {
        "b0 b2 h9 h1 'k", "b4 b2 h9 h1 'k", "b3 b2 h9 w65536 h1 'k",
        "b1 b0 h9",       "b1 b255 h9",
    };
    struct command c;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(damaged); i++) {
        if (command_decode(spell(damaged[i]), &c) != KV_ECORRUPT) {
            fail_msg("%s", damaged[i]);
        }
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(later); i++) {
        assert_int_equal(command_decode(spell(later[i]), &c), KV_EFORMAT);
    }
}

/* Votes differ between retransmissions of a DECIDE; its hash does not. */
static void a_part_is_known_by_all_its_bytes_and_a_decide_by_its_hash(void **state)
{
    struct command c;

    (void)state;
    assert_int_equal(command_decode(spell("b1 b24 h9 " PART_HEAD TXN_GET), &c), 0);
    assert_true(c.part.data == spelt + 4 && c.part.len == PART_HEAD_BYTES + 7);
    assert_true(c.txn.data == spelt + 4 + PART_HEAD_BYTES && c.txn.len == 7);
    assert_true(kv_bytes_equal(c.body, c.part));
    assert_int_equal(command_decode(spell("b1 b25 h9 " PART_HEAD TXN_GET), &c), 0);
    assert_true(c.body.len == 8 && kv_get_u64le(c.body.data) == 5);
    assert_int_equal(command_decode(spell("b1 b26 h9 " PART_HEAD), &c), 0);
    assert_true(c.txn.len == 0 && kv_bytes_equal(c.body, c.part));
    assert_int_equal(command_decode(spell("b1 b33 h0 q77 b2 z2046 b128"), &c), 0);
    assert_int_equal(c.rev_offset, 77);
    for (uint16_t slot = 0; slot < (uint16_t)KV_SLOTS; slot++) {
        assert_int_equal(command_slot_get(c.slots.data, slot),
                         slot == 1 || slot == KV_SLOTS - 1);
    }
}

/* ---- transactions ---- */

static void ttl_options_of_operations_have_their_own_numbers(void **state)
{
    static const struct rpc_txn_op ops[] = {
        {RPC_TXN_PUT, B("h"), B("v"), .keep_ttl = true},
        {RPC_TXN_INCR, B("k"), .delta = 24, .ttl_ms = 7},
        {RPC_TXN_INCR, B("k"), .delta = 24, .ttl_ms = 8, .keep_ttl = true},
    };
    const struct rpc_txn txn = {.ops = {ops}, .ops_count = {3}};
    struct rpc_error error;
    struct kv_bytes body;
    struct arena arena;
    uint16_t slot;

    (void)state;
    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_make(&txn, &arena, &body, &slot, &error), 0);
    expect_spelt(body, "b0 b3 b0 b8 h1 'h w0 w1 'v b9 h1 'k w7 q24 b10 h1 'k w8 q24");
    arena_close(&arena);
}

static void a_transaction_has_the_bytes_that_logs_hold(void **state)
{
    static const struct rpc_txn_compare compares[] = {
        {RPC_TXN_VALUE, RPC_TXN_GE, B("a"), .value = B("one")},
        {RPC_TXN_REV, RPC_TXN_LT, B("bb"), .rev = 21},
        {RPC_TXN_EXISTS, RPC_TXN_EQ, B("c"), .exists = true},
        {RPC_TXN_EXISTS, RPC_TXN_NE, B("d"), .exists = false},
        {RPC_TXN_LOCK, RPC_TXN_NE, B("e"), .rev = 22},
        {RPC_TXN_LEASE, RPC_TXN_GT, B("f"), .rev = 23},
    };
    static const struct rpc_txn_op ops[] = {
        {RPC_TXN_GET, .key = B("g")},
        {RPC_TXN_PUT, B("h"), .value = B("two")},
        {RPC_TXN_PUT, B("i"), B("four"), .ttl_ms = 1},
        {RPC_TXN_DEL, .key = B("j")},
        {RPC_TXN_INCR, B("k"), .delta = 24},
        {RPC_TXN_RANGE, B("{l}"), B("{l}~"), .limit = 25},
        {RPC_TXN_ADD, B("{m}"), B("v"), .ttl_ms = 26},
        {RPC_TXN_ADD, B("{n}"), .value = B("w")},
    };
    const struct rpc_txn txn = {compares, {ops, ops + 5}, 6, {5, 3}};
    struct rpc_txn_compare compare;
    struct rpc_error error;
    struct txn_reader r;
    struct rpc_txn_op op;
    struct kv_bytes body;
    struct arena arena;
    uint16_t slot;

    (void)state;
    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_make(&txn, &arena, &body, &slot, &error), 0);
    expect_spelt(body, "b6 b5 b3 b1 b6 h1 'a w3 'one b2 b3 h2 'bb q21 b3 b1 h1 'c b1 "
                       "b3 b2 h1 'd b0 b4 b2 h1 'e q22 b5 b4 h1 'f q23 "
                       "b1 h1 'g b2 h1 'h w3 'two b6 h1 'i w1 w4 'four b3 h1 'j "
                       "b4 h1 'k q24 b5 h3 '{l} h4 '{l}~ w25 "
                       "b7 h3 '{m} w26 w1 'v b7 h3 '{n} w0 w1 'w");
    assert_int_equal(txn_reader_at(&r, body, RPC_TXN_COMPARES), 6);
    for (const struct rpc_txn_compare *c = compares; c < compares + 6; c++) {
        memset(&compare, 1, sizeof compare);
        txn_next_compare(&r, &compare);
        assert_true(compare.what == c->what && compare.test == c->test &&
                    compare.rev == c->rev && compare.exists == c->exists);
        assert_true(kv_bytes_equal(compare.value, c->value));
    }
    for (const struct rpc_txn_op *o = ops; o < ops + 8; o++) {
        memset(&op, 1, sizeof op);
        txn_next_op(&r, &op);
        assert_true(op.verb == o->verb && op.delta == o->delta &&
                    op.limit == o->limit && op.ttl_ms == o->ttl_ms);
        assert_true(kv_bytes_equal(op.key, o->key));
        assert_true(kv_bytes_equal(op.value, o->value));
    }
    arena_close(&arena);
}

static void each_field_of_a_transaction_has_its_limits(void **state)
{
#define COMPARE "b1 b0 b0 "
#define OP      "b0 b0 b1 "
    static const char *const rows[][2] = {
        /* A valid value, and the first invalid value. */
        {COMPARE "b1 b1 h1 z1 w0", COMPARE "b0 b1 h1 z1 w0"},
        {COMPARE "b5 b1 h1 z1 q0", COMPARE "b6 b1 h1 z1 w0"},
        {COMPARE "b2 b1 h1 z1 q0", COMPARE "b2 b0 h1 z1 q0"},
        {COMPARE "b2 b6 h1 z1 q0", COMPARE "b2 b7 h1 z1 q0"},
        {COMPARE "b2 b1 h480 z480 q0", COMPARE "b2 b1 h481 z481 q0"},
        {COMPARE "b1 b1 h1 z1 w1048576 z1048576",
         COMPARE "b1 b1 h1 z1 w1048577 z1048577"},
        {COMPARE "b3 b1 h1 z1 b1", COMPARE "b3 b1 h1 z1 b2"},
        {COMPARE "b4 b1 h256 z256 q1", COMPARE "b4 b1 h257 z257 q1"},
        {COMPARE "b4 b1 h1 z1 q1", COMPARE "b4 b1 h1 z1 q0"},
        {COMPARE "b4 b2 h1 z1 q1", COMPARE "b4 b3 h1 z1 q1"},
        {OP "b1 h1 z1", OP "b0 h1 z1"},
        {OP "b3 h1 z1", OP "b8 h1 z1"},
        {OP "b3 h1 z1", OP "b3 h0"},
        {OP "b3 h1 z1", OP "b3 h1 z2"},
        {OP "b2 h1 z1 w1048576 z1048576", OP "b2 h1 z1 w1048577 z1048577"},
        {OP "b5 h1 z1 h1 z1 w0", OP "b5 h1 z1 h0 w0"},
        {OP "b5 h1 z1 h480 z480 w10000", OP "b5 h1 z1 h480 z480 w10001"},
        {OP "b6 h480 z480 w1 w0", OP "b6 h480 z480 w0 w0"},
        {OP "b7 h462 z462 w0 w0", OP "b7 h463 z463 w0 w0"},
    };
#undef COMPARE
#undef OP

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (!txn_is_valid(spell(rows[i][0])) || txn_is_valid(spell(rows[i][1]))) {
            fail_msg("%s", rows[i][1]);
        }
    }
    for (int list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        uint8_t *p = spell_at(spelt, "z3");

        for (int count = 1; count <= KV_TXN_OPS_MAX + 1; count++) {
            spelt[list] = (uint8_t)count;
            p = spell_at(p, list == RPC_TXN_COMPARES ? "b3 b1 h1 'k b0" : "b1 h1 'k");
            assert_int_equal(txn_is_valid(kv_bytes(spelt, (size_t)(p - spelt))),
                             count <= KV_TXN_OPS_MAX);
        }
    }
}

static void expect_made(const struct rpc_txn_op *ops, uint32_t count, int code,
                        const char *text)
{
    const struct rpc_txn txn = {NULL, {ops, NULL}, 0, {count, 0}};
    struct rpc_error error;
    struct kv_bytes body;
    struct arena arena;
    uint16_t slot;

    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_make(&txn, &arena, &body, &slot, &error), code);
    if (code != 0) {
        assert_string_equal(error.text, text);
    } else {
        assert_int_equal(slot, slot_of(ops[0].key));
    }
    arena_close(&arena);
}

static void an_invalid_transaction_gets_a_reason(void **state)
{
    static const uint8_t prefix[KV_KEY_BYTES_MAX] = "{t}";
    struct rpc_txn_op ops[102] = {{RPC_TXN_RANGE, B("{a}1"), .value = B("{ab}")},
                                  {RPC_TXN_DEL, .key = B("k")}};

    (void)state;
    expect_made(ops, 0, KV_EBADREQUEST,
                "kv.txn: the transaction has no compare and no operation");
    expect_made(
        ops, 2, KV_ECROSSSLOT,
        "kv.txn: the range from \"{a}1\" to \"{ab}\" may span several slots; beside a "
        "write, both "
        "bounds must begin with the same {tag}");
    ops[0] = (struct rpc_txn_op){RPC_TXN_ADD, .key = B("q/")};
    expect_made(
        ops, 2, KV_ECROSSSLOT,
        "add: keys with the prefix \"q/\" would hash to different slots; add a {tag}, "
        "as in {mail}q/");
    ops[0].key = kv_bytes(prefix, 462);
    expect_made(ops, 2, 0, NULL);
    ops[0].key.len++;
    expect_made(
        ops, 2, KV_ETOOLARGE,
        "add: the prefix has 463 bytes; the limit is 462, because 18 digits are "
        "appended");
    for (int i = 0; i < 102; i++) {
        ops[i] = (struct rpc_txn_op){i < 2 ? RPC_TXN_PUT : RPC_TXN_INCR, .key = B("k")};
    }
    ops[0].value = kv_bytes(spelt, KV_VALUE_BYTES_MAX);
    ops[1].value = kv_bytes(spelt, KV_REQUEST_BYTES_MAX - KV_VALUE_BYTES_MAX -
                                       (3 + 2 * 8 + 100 * 12));
    expect_made(ops, 102, 0, NULL);
    ops[1].value.len++;
    expect_made(
        ops, 102, KV_ETOOLARGE,
        "kv.txn: the transaction has 1572865 bytes, the limit is 1572864; split it "
        "into several");
}

static void an_add_is_a_transaction_of_one_operation(void **state)
{
    struct txn_shape shape;
    struct rpc_error error;
    struct rpc_request q;
    struct kv_bytes body;
    struct arena arena;

    (void)state;
    rpc_request_init(&q, RPC_KV_ADD, 1);
    q.key = kv_bytes_str("{m}q/");
    q.value = kv_bytes_str("job");
    q.options.ttl_ms = 77;
    arena_init(&arena, 4096, 0);
    assert_int_equal(txn_encode(&q, &arena, &body, &shape, &error), 0);
    expect_spelt(body, "b0 b1 b0 b7 h5 '{m}q/ w77 w3 'job");
    assert_true(shape.writes && !shape.has_lock && shape.other.len == 0);
    assert_int_equal(shape.slot, slot_of(kv_bytes_str("m")));
    arena.max_bytes = 1;
    q.value = kv_bytes(spelt, 100000);
    assert_int_equal(txn_encode(&q, &arena, &body, &shape, &error), KV_ENOMEM);
    assert_string_equal(error.text, "out of memory for the transaction");
    arena_close(&arena);
}

/* ---- locks ---- */

static void a_lock_has_the_bytes_that_rows_hold(void **state)
{
    static const struct lock_ask asks[] = {{{0, 200, 0, B("a"), B("one")}, 2, true},
                                           {{0, 300, 0, B("bb"), B("")}, 2, true},
                                           {{0, 400, 0, B("ccc"), B("v")}, 2, true}};
    struct lock_change change;
    struct arena arena;
    struct lock l;

    (void)state;
    arena_init(&arena, 4096, 0);
    assert_int_equal(lock_decode(kv_bytes(NULL, 0), &arena, &l), 0);
    for (uint32_t i = 0; i < 3; i++) {
        uint8_t *row = written + 1000 * (size_t)i;

        lock_acquire(&l, &asks[i], 11 + i, &change);
        assert_true(change.changed && change.held == (i < 2));
        assert_int_equal(change.token, i < 2 ? 11 + i : 0);
        assert_int_equal(change.oldest, i < 2 ? 11 : 0);
        assert_int_equal(change.place, i == 2);
        assert_int_equal(change.own.ttl_ms, asks[i].claim.ttl_ms);
        lock_encode(&l, row);
        assert_int_equal(lock_decode(kv_bytes(row, lock_bytes(&l)), &arena, &l), 0);
    }
    expect_spelt(kv_bytes(written + 2000, lock_bytes(&l)),
                 "b1 h2 h2 h1 q12 q11 w200 b1 h3 'a 'one q12 w300 b2 h0 'bb "
                 "q13 w400 b3 h1 'ccc 'v");
    lock_remainder_set(&l, 13, 150, &change);
    lock_encode(&l, written);
    expect_spelt(kv_bytes(written, lock_bytes(&l)),
                 "b2 h2 h2 h1 q12 q11 w200 b1 h3 'a 'one w0 q12 w300 b2 h0 'bb w0 "
                 "q13 w400 b3 h1 'ccc 'v w150");
    lock_cancel(&l, asks[0].claim.owner, true, 14, &change);
    assert_true(change.changed && change.released && change.gave_back && !change.held);
    assert_true(change.ended == 11 && change.oldest == 12 && change.waited == 13);
    assert_true(change.granted == 14 && change.next.id == 14);
    assert_int_equal(change.next.ttl_ms, 400);
    lock_encode(&l, written);
    expect_spelt(kv_bytes(written, lock_bytes(&l)),
                 "b1 h2 h2 h0 q14 q12 w300 b2 h0 'bb q14 w400 b3 h1 'ccc 'v");
    arena_close(&arena);
}

static void each_field_of_a_lock_has_its_limits(void **state)
{
#define CLAIM "q1 w100 b1 h0 'o"
    static const struct {
        const char *head, *claim;
        int count, code;
    } rows[] = {
        {"b1 h1 h1 h0 q9", CLAIM, 1, 0},
        {"b2 h1 h1 h0 q9", CLAIM, 1, KV_EFORMAT},
        {"b1 h0 h0 h0 q9", CLAIM, 0, KV_EFORMAT},
        {"b1 h1 h0 h0 q9", CLAIM, 0, KV_EFORMAT},
        {"b1 h1 h2 h0 q9", CLAIM, 2, KV_EFORMAT},
        {"b1 h2 h1 h1 q9", CLAIM, 2, KV_EFORMAT},
        {"b1 h513 h1 h0 q9", CLAIM, 1, KV_EFORMAT},
        {"b1 h512 h512 h512 q9", CLAIM, 1024, 0},
        {"b1 h512 h512 h513 q9", CLAIM, 1025, KV_EFORMAT},
        {"b1 h1 h1 h0 q9", CLAIM " z1", 1, KV_EFORMAT},
        {"b1 h1 h1 h0 q9", "q0 w100 b1 h0 'o", 1, KV_EFORMAT},
        {"b1 h1 h1 h0 q9", "q1 w100 b0 h0", 1, KV_EFORMAT},
        {"b1 h1 h1 h0 q9", "q1 w100 b128 h512 z640", 1, 0},
        {"b1 h1 h1 h0 q9", "q1 w100 b129 h512 z641", 1, KV_EFORMAT},
        {"b1 h1 h1 h0 q9", "q1 w100 b128 h513 z641", 1, KV_EFORMAT},
    };
#undef CLAIM
    struct arena arena;
    struct lock l;

    (void)state;
    arena_init(&arena, 4096, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint8_t *p = spell_at(spelt, rows[i].head);
        struct kv_bytes row;

        for (int n = 0; n < rows[i].count; n++) {
            p = spell_at(p, rows[i].claim);
        }
        row = kv_bytes(spelt, (size_t)(p - spelt));
        if (lock_decode(row, &arena, &l) != rows[i].code) {
            fail_msg("row %zu", i);
        }
        if (rows[i].code == 0) {
            lock_encode(&l, written);
            assert_true(kv_bytes_equal(kv_bytes(written, lock_bytes(&l)), row));
        }
    }
    arena_close(&arena);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_command_has_the_bytes_that_logs_hold),
        cmocka_unit_test(a_command_that_no_encoder_writes_is_refused),
        cmocka_unit_test(a_part_is_known_by_all_its_bytes_and_a_decide_by_its_hash),
        cmocka_unit_test(a_transaction_has_the_bytes_that_logs_hold),
        cmocka_unit_test(ttl_options_of_operations_have_their_own_numbers),
        cmocka_unit_test(each_field_of_a_transaction_has_its_limits),
        cmocka_unit_test(an_invalid_transaction_gets_a_reason),
        cmocka_unit_test(an_add_is_a_transaction_of_one_operation),
        cmocka_unit_test(a_lock_has_the_bytes_that_rows_hold),
        cmocka_unit_test(each_field_of_a_lock_has_its_limits),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/apply_formats", tests, NULL, NULL);
}
