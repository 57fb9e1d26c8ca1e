/* tests/rpc/test_method.c - names of methods and levels. */
#include "tests/rpc/rpc_test.h"

#include "rpc/method.h"

static void knows_every_method_by_its_name_and_no_other(void **state)
{
    (void)state;
    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        enum rpc_method method = (enum rpc_method)m;

        assert_int_equal(method_find(kv_bytes_str(rpc_method_name(method))), method);
        assert_int_equal(rpc_method_kind(method) == RPC_KIND_LOCK,
                         rpc_method_lock(method) != RPC_UNKNOWN);
    }
    assert_int_equal(method_find(kv_bytes_str("kv.ge")), RPC_UNKNOWN);
    assert_int_equal(method_find(kv_bytes_str("kv.gett")), RPC_UNKNOWN);
    assert_int_equal(method_find(kv_bytes_str("?")), RPC_UNKNOWN);
    assert_int_equal(method_find(kv_bytes_str("")), RPC_UNKNOWN);
}

static void knows_which_methods_write(void **state)
{
    (void)state;
    assert_true(rpc_method_is_write(RPC_KV_PUT));
    assert_true(rpc_method_is_write(RPC_KV_DEL));
    assert_true(rpc_method_is_write(RPC_KV_CAS));
    assert_true(rpc_method_is_write(RPC_KV_INCR));
    assert_false(rpc_method_is_write(RPC_KV_GET));
    assert_false(rpc_method_is_write(RPC_KV_RANGE));
    assert_false(rpc_method_is_write(RPC_CLUSTER_MAP));
    assert_true(rpc_method_reads_keys(RPC_KV_GET));
    assert_true(rpc_method_reads_keys(RPC_KV_RANGE));
    assert_false(rpc_method_reads_keys(RPC_KV_PUT));
    assert_false(rpc_method_reads_keys(RPC_LOCK_INFO));
    assert_true(rpc_method_is_write(RPC_BF_RESERVE));
    assert_true(rpc_method_is_write(RPC_BF_ADD));
    assert_true(rpc_method_is_write(RPC_BF_MADD));
    assert_true(rpc_method_is_write(RPC_REDIS_WRITE));
    assert_true(rpc_method_reads_keys(RPC_BF_EXISTS));
    assert_true(rpc_method_reads_keys(RPC_BF_MEXISTS));
    assert_true(rpc_method_reads_keys(RPC_BF_INFO));
    assert_true(rpc_method_reads_keys(RPC_REDIS_READ));
    /* An unknown method may write. */
    assert_true(rpc_method_is_write(RPC_UNKNOWN));
}

static void knows_which_writes_are_done_once(void **state)
{
    (void)state;
    for (int m = RPC_UNKNOWN; m < RPC_METHODS_COUNT; m++) {
        enum rpc_method method = (enum rpc_method)m;

        /* Exactly those can be given a session; and nodes number their runs, and
         * reserve receipts. */
        assert_int_equal(rpc_method_is_once(method) || method == RPC_REDIS_WRITE ||
                             method == RPC_TXN_PREPARE,
                         (method_rows[m].options & RPC_OPT_BIT(RPC_OPT_session)) != 0);
        assert_true(rpc_method_is_write(method) || !rpc_method_is_once(method));
    }
    assert_true(rpc_method_is_once(RPC_KV_DELRANGE));
    assert_false(rpc_method_is_once(RPC_LOCK_ACQUIRE));
}

static void knows_what_a_full_disk_and_a_full_answer_concern(void **state)
{
    (void)state;
    assert_true(rpc_method_frees_space(RPC_KV_DEL));
    assert_true(rpc_method_frees_space(RPC_ELECTION_RESIGN));
    assert_false(rpc_method_frees_space(RPC_KV_PUT));
    assert_false(rpc_method_frees_space(RPC_LOCK_ACQUIRE));
    assert_true(rpc_method_tells_values(RPC_KV_CAS));
    assert_false(rpc_method_tells_values(RPC_KV_INCR));
}

static void knows_every_level_by_its_name(void **state)
{
    enum rpc_level level;

    (void)state;
    for (int l = 0; l < RPC_LEVELS_COUNT; l++) {
        assert_true(
            method_find_level(kv_bytes_str(rpc_level_name((enum rpc_level)l)), &level));
        assert_int_equal(level, l);
    }
    assert_false(method_find_level(kv_bytes_str("Stale"), &level));
    assert_false(method_find_level(kv_bytes_str(""), &level));
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(knows_every_method_by_its_name_and_no_other),
    cmocka_unit_test(knows_which_methods_write),
    cmocka_unit_test(knows_which_writes_are_done_once),
    cmocka_unit_test(knows_what_a_full_disk_and_a_full_answer_concern),
    cmocka_unit_test(knows_every_level_by_its_name),
};

TEST_MAIN("rpc/method", tests)
