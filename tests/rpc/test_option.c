/* tests/rpc/test_option.c - the table of options.
 *
 * test_request.c and test_request_encode.c check the values and their bounds. */
#include "tests/rpc/rpc_test.h"

#include "rpc/method.h"

static void every_option_is_taken_by_some_method(void **state)
{
    uint64_t taken = 0;

    (void)state;
    for (int m = 0; m < RPC_METHODS_COUNT; m++) {
        taken |= method_rows[m].options;
    }
    assert_int_equal(__builtin_popcountll(taken), RPC_OPTIONS_COUNT);
}

static void bounds_are_ordered_and_fit_their_member(void **state)
{
    (void)state;
    for (int i = 0; i < RPC_OPTIONS_COUNT; i++) {
        const struct option_row *row = &option_rows[i];

        assert_true(row->least <= row->most);
        assert_true(row->type == OPTION_TYPE_U64 || row->most <= UINT32_MAX);
    }
}

static void encodes_the_given_options_in_table_order(void **state)
{
    const struct rpc_options o = {.has = RPC_OPT(waiter) | RPC_OPT(forward) |
                                         RPC_OPT(level) | RPC_OPT(limit),
                                  .waiter = 7,
                                  .level = RPC_STALE,
                                  .limit = 3,
                                  .ttl_ms = 9};
    struct buf b;

    (void)state;
    buf_init(&b, 4096);
    rpc_options_encode(&b, &o);
    assert_string_equal(
        test_print(&b),
        "{\"level\"=>\"stale\", \"limit\"=>3, \"forward\"=>false, \"waiter\"=>7}");
    buf_close(&b);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(every_option_is_taken_by_some_method),
    cmocka_unit_test(bounds_are_ordered_and_fit_their_member),
    cmocka_unit_test(encodes_the_given_options_in_table_order),
};

TEST_MAIN("rpc/option", tests)
