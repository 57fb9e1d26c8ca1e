/* tests/rpc/test_waits.c - round trips and truncation of `under` and wait records. */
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

static void records_have_the_form_that_the_header_shows(void **state)
{
    static const char want[] = "\2\0nbagesidnumber\2\0\13\0me"
                               "thetoken\1\0l";
    const struct rpc_under held = {kv_bytes_str("l"), 0x6e656b6f74656874};
    uint8_t under[11];
    const struct rpc_wait w = {RPC_WAIT_HOLDER,
                               false,
                               0x626e,
                               0x73656761,
                               0x7265626d756e6469,
                               kv_bytes_str("me"),
                               kv_bytes(under, sizeof under)};
    struct kv_bytes rest = kv_bytes(want, sizeof want);
    struct rpc_wait got;
    struct buf b;

    (void)state;
    assert_ptr_equal(rpc_under_put(under, &held), under + sizeof under);
    buf_init(&b, 4096);
    rpc_wait_append(&b, &w);
    assert_true(kv_bytes_equal(buf_bytes(&b), kv_bytes(want, sizeof want - 1)));
    assert_true(rpc_wait_next(&rest, &got));
    assert_true(got.kind == w.kind && !got.is_asked && got.number == w.number);
    assert_true(got.age_ms == w.age_ms && got.id == w.id && rest.len == 1);
    buf_close(&b);
}

static void limits_the_lengths_of_names_and_held_lock_lists(void **state)
{
    static const struct {
        uint16_t text, under;
        bool is_whole;
    } rows[] = {{0, 0, true},
                {1, 0, true},
                {257, 0, false},
                {256, RPC_UNDER_BYTES_MAX, true},
                {1, RPC_UNDER_BYTES_MAX + 1, false}};
    static uint8_t bytes[2 * RPC_UNDER_BYTES_MAX];
    struct rpc_under one;
    struct rpc_wait got;
    struct buf b;

    (void)state;
    buf_init(&b, sizeof bytes);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct kv_bytes all = kv_bytes(bytes, 20u + rows[i].text + rows[i].under);
        struct kv_bytes rest = all;

        kv_put_u16le(bytes + 8, rows[i].text);
        kv_put_u16le(bytes + 16, rows[i].text);
        kv_put_u16le(bytes + 18, rows[i].under);
        assert_int_equal(rpc_wait_next(&rest, &got), rows[i].is_whole);
        if (rows[i].is_whole) {
            buf_reset(&b);
            rpc_wait_append(&b, &got);
            assert_true(kv_bytes_equal(buf_bytes(&b), all));
        }
        rest = kv_bytes(bytes, 10u + rows[i].text);
        assert_int_equal(rpc_under_next(&rest, &one),
                         rows[i].text >= 1 && rows[i].text <= 256);
    }
    buf_close(&b);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_record_comes_back_and_no_part_of_it_does),
        cmocka_unit_test(records_have_the_form_that_the_header_shows),
        cmocka_unit_test(limits_the_lengths_of_names_and_held_lock_lists),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("rpc/waits", tests, NULL, NULL);
}
