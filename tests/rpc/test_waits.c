/* tests/rpc/test_waits.c - `under` and records of waits: there and back, and cut. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "rpc/waits.h"

static void a_record_comes_back_and_no_part_of_it_does(void **state)
{
    uint8_t under[RPC_UNDER_BYTES_MAX];
    const struct rpc_under held = {kv_bytes_str("a"), UINT64_MAX};
    struct rpc_wait w = {RPC_WAIT_WAITER, true, 2, 3, 4, kv_bytes_str("who"), {0}}, got;
    struct rpc_under one;
    struct kv_bytes rest;
    struct buf b;

    (void)state;
    w.under = kv_bytes(under, (size_t)(rpc_under_put(under, &held) - under));
    buf_init(&b, 4096);
    rpc_wait_append(&b, &w);
    for (size_t len = 0; len < b.len; len++) {
        rest = kv_bytes(b.data, len);
        assert_false(rpc_wait_next(&rest, &got));
        rest = kv_bytes(under, KV_MIN(len, w.under.len - 1));
        assert_false(rpc_under_next(&rest, &one));
    }
    rest = buf_bytes(&b);
    assert_true(rpc_wait_next(&rest, &got));
    assert_true(got.kind == w.kind && got.is_asked && got.number == 2);
    assert_true(got.age_ms == 3 && got.id == 4 && kv_bytes_equal(got.text, w.text));
    assert_true(rpc_under_next(&got.under, &one));
    assert_true(one.token == UINT64_MAX && kv_bytes_equal(one.lock, held.lock));
    assert_int_equal(rest.len + got.under.len, 0);
    buf_close(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_record_comes_back_and_no_part_of_it_does),
    };

    return cmocka_run_group_tests_name("rpc/waits", tests, NULL, NULL);
}
