/* tests/server/txn/test_txn_message.c - encoding, limits and sums of parts and
 * votes. */
#include "tests/server/txn_test.h"

#include "common/base/err.h"
#include "common/base/prng.h"
#include "server/apply/txn_message.h"

enum {
    AT_FLAGS = PART_ID_BYTES + 3 * 8,
    AT_LIST,
    AT_SUMS,
};

static uint8_t room[KV_REQUEST_BYTES_MAX + PART_MEMBERS_MAX * PART_MEMBER_BYTES];
static uint8_t body[KV_REQUEST_BYTES_MAX];

/* Logs and rows hold this. */
/* clang-format off */
static const uint8_t written[] = {
    1, 2,  3, 0, 0, 0, 0, 0, 0, 0,  4, 0, 0, 0, 0, 0, 0, 0x80,                 /* id */
    5, 0, 0, 0, 0, 0, 0, 0,  6, 0, 0, 0, 0, 0, 0, 0,  7, 0, 0, 0, 0, 0, 0, 0,
    6, 2,                                                             /* flags, list */
    2,  8, 0, 0, 0,  9, 0, 0, 0,  3,  10, 0, 0, 0,  11, 0, 0, 0,             /* sums */
    1, 0,  12, 0,  13, 0, 0, 0, 0, 0, 0, 0,  2,                           /* members */
    0, 1, 0,  1, 1, 0, 'k',                                                   /* txn */
};
/* clang-format on */

static void a_part_has_a_stable_encoding(void **state)
{
    const struct rpc_txn_op get = op_on(RPC_TXN_GET, "k", "");
    uint8_t member[PART_MEMBER_BYTES];
    struct part p = {.id = {0x201, 3, 4 | (uint64_t)1 << 63},
                     .hash = 5,
                     .age = 6,
                     .rev = 7,
                     .flags = PART_FAILS | PART_FENCED,
                     .list = RPC_TXN_ELSE,
                     .sums = {{KV_EOVERFLOW, 8, 9, 0}, {KV_ETOOLARGE, 10, 11, 0}},
                     .members = kv_bytes(member, sizeof member),
                     .txn = body_of_ops(&get, 1, body)};
    struct kv_bytes bytes = kv_bytes(written, sizeof written);
    struct part_member m = {12, 13, 1 << RPC_TXN_THEN};

    (void)state;
    assert_ptr_equal(part_member_put(member, &m), member + sizeof member);
    assert_int_equal(part_bytes(&p), sizeof written);
    assert_true(kv_bytes_equal(part_encode(&p, room), bytes));
    assert_int_equal(kv_get_u64le(part_hash_bytes(bytes).data), 5);

    p = (struct part){0};
    m = (struct part_member){0};
    assert_true(part_decode(bytes, &p));
    assert_true(kv_bytes_equal(part_encode(&p, room), bytes));
    assert_true(part_member_next(&p.members, &m));
    assert_true(m.group == 12 && m.rev == 13 && m.lists == 1 << RPC_TXN_THEN);
    assert_false(part_member_next(&p.members, &m));
}

static void what_no_encoder_writes_is_refused(void **state)
{
    static const struct {
        size_t at;
        uint8_t byte;
    } wrong[] = {
        {1, KV_GROUPS_MAX >> 8},
        {AT_FLAGS, 64},
        {AT_LIST, RPC_TXN_LISTS_COUNT},
        {AT_SUMS, 5},
        {AT_SUMS + 3, 0x20},
        {AT_SUMS + 6, 0x28},
        {AT_SUMS + PART_SUM_BYTES, 5},
        {PART_HEAD_BYTES - 2, 2},
        {sizeof written - 4, 0},
    };
    const size_t without_txn = PART_HEAD_BYTES + PART_MEMBER_BYTES;
    struct part p;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        memcpy(room, written, sizeof written);
        room[wrong[i].at] = wrong[i].byte;
        if (part_decode(kv_bytes(room, sizeof written), &p)) {
            fail_msg("row %zu", i);
        }
    }
    memcpy(room, written, sizeof written);
    for (size_t len = 0; len <= sizeof written + 1; len++) {
        assert_int_equal(part_decode(kv_bytes(room, len), &p),
                         len == sizeof written || len == without_txn);
    }
    room[without_txn + 1] = 0; /* A txn without items has no slot. */
    assert_false(part_decode(kv_bytes(room, without_txn + TXN_HEAD_BYTES), &p));
}

static void decodes_parts_only_up_to_the_size_and_member_limits(void **state)
{
    static const uint8_t zeros[KV_VALUE_BYTES_MAX];
    struct rpc_txn_op ops[] = {op_on(RPC_TXN_PUT, "a", ""),
                               op_on(RPC_TXN_PUT, "b", "")};
    struct part back, p = {0};
    size_t rest;

    (void)state;
    ops[0].value = kv_bytes(zeros, sizeof zeros);
    rest = PART_TXN_BYTES_MAX - body_of_ops(ops, 2, body).len;
    for (size_t more = 0; more < 4; more++) {
        ops[1].value = kv_bytes(zeros, rest + more % 2);
        p.txn = body_of_ops(ops, 2, body);
        p.members = kv_bytes(zeros, (PART_MEMBERS_MAX + more / 2) * PART_MEMBER_BYTES);
        assert_int_equal(part_decode(part_encode(&p, room), &back), more == 0);
    }
}

static void every_decoded_part_encodes_to_the_same_bytes(void **state)
{
    uint8_t bytes[sizeof written];
    int taken = 0;
    struct prng r;

    (void)state;
    prng_init(&r, 23);
    for (int round = 0; round < 20000; round++) {
        struct part p;

        memcpy(bytes, written, sizeof bytes);
        for (int i = 0; i < 3; i++) {
            bytes[prng_below(&r, sizeof bytes)] = (uint8_t)prng_below(&r, 10);
        }
        if (part_decode(kv_bytes(bytes, sizeof bytes), &p)) {
            assert_int_equal(part_encode(&p, room).len, sizeof bytes);
            assert_memory_equal(room, bytes, sizeof bytes);
            taken++;
        }
    }
    assert_in_range(taken, 2000, 18000);
}

static void a_vote_reads_as_it_was_written(void **state)
{
    struct vote back, v = {.sums = {{KV_EBADREQUEST, TXN_RESULT_BYTES_MAX, 1, 128},
                                    {0, 2, KV_RANGE_ITEMS_MAX, 0}}};

    (void)state;
    for (v.word = VOTE_DONE; v.word < VOTE_WORDS_COUNT; v.word++) {
        assert_true(vote_decode(vote_encode(&v, room), &back));
        assert_int_equal(back.word, v.word);
        assert_memory_equal(back.sums, v.sums, sizeof v.sums);
    }
    assert_false(vote_decode(kv_bytes(room, PART_VOTE_BYTES - 1), &back));
    assert_false(vote_decode(kv_bytes(room, PART_VOTE_BYTES + 1), &back));
    assert_false(vote_decode(kv_bytes(NULL, 0), &back));
    assert_false(vote_decode(vote_encode(&v, room), &back));
}

static void sums_have_the_limits_of_one_transaction(void **state)
{
    static const struct {
        struct txn_sum more;
        int code;
    } rows[] = {
        {{0, TXN_RESULT_BYTES_MAX - 1, KV_RANGE_ITEMS_MAX - 1, 0}, 0},
        {{0, TXN_RESULT_BYTES_MAX, 0, 0}, KV_ETOOLARGE},
        {{0, 0, KV_RANGE_ITEMS_MAX, 0}, KV_ETOOLARGE},
        {{0, UINT32_MAX, 0, 0}, KV_ETOOLARGE},
        {{0, 0, UINT32_MAX, 0}, KV_ETOOLARGE},
        {{KV_EOVERFLOW, 0, 0, 0}, KV_EOVERFLOW},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct vote back, v = {.sums = {{0, 1, 1, 0}}};

        txn_sum_add(&v.sums[0], &rows[i].more);
        assert_int_equal(v.sums[0].code, rows[i].code);
        assert_int_equal(v.sums[0].bytes, i == 0 ? TXN_RESULT_BYTES_MAX : 1);
        assert_true(vote_decode(vote_encode(&v, room), &back)); /* It can be sent. */
        txn_sum_add(&v.sums[0], &(struct txn_sum){.code = KV_EBADREQUEST});
        assert_int_equal(v.sums[0].code, i == 0 ? KV_EBADREQUEST : rows[i].code);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_part_has_a_stable_encoding),
        cmocka_unit_test(what_no_encoder_writes_is_refused),
        cmocka_unit_test(decodes_parts_only_up_to_the_size_and_member_limits),
        cmocka_unit_test(every_decoded_part_encodes_to_the_same_bytes),
        cmocka_unit_test(a_vote_reads_as_it_was_written),
        cmocka_unit_test(sums_have_the_limits_of_one_transaction),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/part", tests, NULL, NULL);
}
