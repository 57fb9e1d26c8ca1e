/* tests/rpc/test_request_level.c - the feature level that a request needs. */
#include "tests/rpc/rpc_test.h"

#include "rpc/msg.h"

#define KEEP_TTL "keep_ttl, or ttl_ms on incr or cas, needs"

static void assert_level(const struct rpc_request *q, uint32_t level, const char *text)
{
    const char *feature = "";

    assert_int_equal(rpc_request_level(q, &feature), level);
    assert_string_equal(feature, text);
}

static void takes_the_highest_level_of_method_and_options(void **state)
{
    static const struct {
        enum rpc_method method;
        uint32_t level;
        uint64_t options;
        const char *text;
    } cases[] = {
        {RPC_KV_GET, 0, 0, ""},
        {RPC_KV_PUT, 0, RPC_OPT(ttl_ms) | RPC_OPT(trace) | RPC_OPT(restore), ""},
        {RPC_KV_PUT, 0, RPC_OPT(fence) | RPC_OPT(under), ""},
        {RPC_LOCK_ACQUIRE, 0, RPC_OPT(ttl_ms) | RPC_OPT(waiter), ""},
        {RPC_KV_WATCH, 0, RPC_OPT(layout), ""},
        {RPC_CLUSTER_UPGRADE, 0, 0, ""},
        {RPC_BF_ADD, 5, 0, "Redis commands and Bloom filters need"},
        {RPC_USER_SET, 6, RPC_OPT(by), "users need"},
        {RPC_KV_TOUCH, 8, 0, "kv.touch needs"},
        {RPC_KV_ADD, 8, RPC_OPT(ttl_ms), "numbered keys need"},
        {RPC_KV_GET, 8, RPC_OPT(fill_ms), "fill tokens need"},
        {RPC_LOCK_ACQUIRE, 8, RPC_OPT(under), "option under needs"},
        {RPC_SEM_INFO, 8, RPC_OPT(after), "option after needs"},
        {RPC_CLUSTER_MOMENT, 9, RPC_OPT(layout), "cluster.moment needs"},
        {RPC_LOCK_LIST, 11, 0, "lock.list needs"},
        {RPC_KV_PUT, 11, RPC_OPT(fill) | RPC_OPT(long_ttl_ms),
         "a TTL above 30 days needs"},
        {RPC_KV_RANGE, 13, RPC_OPT(long_ttl) | RPC_OPT(limit_bytes),
         "option limit_bytes needs"},
        {RPC_KV_INCR, 14, RPC_OPT(ttl_ms), KEEP_TTL},
        {RPC_KV_CAS, 14, RPC_OPT(ttl_ms), KEEP_TTL},
        {RPC_KV_CAS, 14, RPC_OPT(keep_ttl), KEEP_TTL},
        {RPC_LOCK_ACQUIRE, 15, RPC_OPT(under) | RPC_OPT(attempt),
         "option attempt needs"},
        {RPC_KV_COUNT, 15, RPC_OPT(partial), "option partial needs"},
        {RPC_CLUSTER_POINT, 16, 0, "cluster.point needs"},
        {RPC_CLUSTER_CHECK_ROWS, 18, 0, "cluster.check_rows needs"},
        {RPC_CLUSTER_DRAIN, 18, 0, "cluster.drain needs"},
        {RPC_CLUSTER_UNDRAIN, 18, 0, "cluster.undrain needs"},
    };
    struct rpc_request q;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        rpc_request_init(&q, cases[i].method, 1);
        q.options.has = cases[i].options;
        assert_level(&q, cases[i].level, cases[i].text);
    }
}

static void takes_the_highest_level_of_a_transaction(void **state)
{
    static const struct {
        enum rpc_txn_what what;
        struct rpc_txn_op op;
        uint32_t level;
        const char *text;
    } cases[] = {
        {RPC_TXN_REV, {.verb = RPC_TXN_PUT, .ttl_ms = 5}, 0, ""},
        {RPC_TXN_REV, {.verb = RPC_TXN_INCR}, 0, ""},
        {RPC_TXN_REV, {.verb = RPC_TXN_ADD}, 8, "numbered keys need"},
        {RPC_TXN_NUMBER, {.verb = RPC_TXN_ADD}, 11, "a numeric compare needs"},
        {RPC_TXN_NUMBER, {.verb = RPC_TXN_INCR, .ttl_ms = 5}, 14, KEEP_TTL},
        {RPC_TXN_REV, {.verb = RPC_TXN_PUT, .keep_ttl = true}, 14, KEEP_TTL},
    };
    struct rpc_decoder decoder;
    struct rpc_request q;
    struct rpc_error error;
    struct buf lists, message;

    (void)state;
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(cases); i++) {
        struct rpc_txn_compare compare = {.what = cases[i / 2].what,
                                          .key = kv_bytes_str("k")};
        struct rpc_txn_op op = cases[i / 2].op;
        struct rpc_txn txn = {.compares = &compare, .compares_count = 1};

        op.key = compare.key;
        txn.ops[i % 2] = &op;
        txn.ops_count[i % 2] = 1;
        buf_init(&lists, 4096);
        buf_init(&message, 4096);
        rpc_txn_encode(&lists, &txn);
        rpc_request_init(&q, RPC_KV_TXN, 1);
        q.txn_packed = buf_bytes(&lists);
        rpc_request_encode(&message, &q);
        assert_int_equal(rpc_request_decode(&decoder, buf_bytes(&message), &q, &error),
                         0);
        assert_level(&q, cases[i / 2].level, cases[i / 2].text);
        buf_close(&lists);
        buf_close(&message);
    }
    rpc_decoder_close(&decoder);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(takes_the_highest_level_of_method_and_options),
    cmocka_unit_test(takes_the_highest_level_of_a_transaction),
};

TEST_MAIN("rpc/request_level", tests)
