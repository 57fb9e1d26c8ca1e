/* tests/rpc/test_trace.c - traceparents, and editing the `trace` option and field. */
#include "tests/rpc/rpc_test.h"

#include "rpc/msg.h"

#define PARENT "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"

static void rejects_malformed_traceparents(void **state)
{
    static const char *const wrong[] = {
        "",
        "00-0123456789abcdef0123456789abcdef-0123456789abcdef-010",
        "00-00000000000000000000000000000000-0123456789abcdef-01",
        "00-0123456789abcdef0123456789abcdef-0000000000000000-01",
        "01-0123456789abcdef0123456789abcdef-0123456789abcdef-01",
    };
    uint8_t text[] = PARENT;

    (void)state;
    assert_true(rpc_trace_parent_is_valid(kv_bytes_str(PARENT)));
    assert_true(rpc_trace_parent_is_valid(
        kv_bytes_str("00-00000000000000000000000000000001-1000000000000000-00")));
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        assert_false(rpc_trace_parent_is_valid(kv_bytes_str(wrong[i])));
    }
    for (size_t i = 0; i < TRACE_PARENT_BYTES; i++) {
        for (const char *c = "\n \"/:`gA\xff"; *c != '\0'; c++) {
            text[i] = (uint8_t)*c;
            assert_false(rpc_trace_parent_is_valid(kv_bytes(text, TRACE_PARENT_BYTES)));
        }
        text[i] = (uint8_t)PARENT[i];
    }
}

#define BYTES(text) kv_bytes(text, sizeof(text) - 1)
#define GET         "\x94\x00\x01\xa6kv.get\x92\xa1k"

static int decode(struct kv_bytes message, struct rpc_request *out)
{
    struct rpc_decoder d;
    struct rpc_error error;
    int rc;

    assert_int_equal(rpc_decoder_init(&d), 0);
    rc = rpc_request_decode(&d, message, out, &error);
    rpc_decoder_close(&d);
    return rc;
}

static void the_option_is_a_bool_or_a_traceparent(void **state)
{
    struct rpc_request q;

    (void)state;
    assert_int_equal(decode(BYTES(GET "\x81\xa5trace\xc3"), &q), 0);
    assert_true(q.options.trace && q.options.trace_parent.len == 0);
    assert_int_equal(decode(BYTES(GET "\x81\xa5trace\xc2"), &q), 0);
    assert_false(q.options.trace);
    assert_int_equal(decode(BYTES(GET "\x81\xa5trace\xd9\x37" PARENT), &q), 0);
    assert_true(q.options.trace);
    test_assert_text(q.options.trace_parent, PARENT);
    assert_int_equal(decode(BYTES(GET "\x81\xa5trace\xa3x\ny"), &q), KV_EBADREQUEST);
    assert_int_equal(decode(BYTES(GET "\x81\xa5trace\x01"), &q), KV_EBADREQUEST);
}

static void the_option_is_taken_out_however_it_was_written(void **state)
{
    const struct {
        struct kv_bytes with, without;
    } rows[] = {
        {BYTES(GET "\x81\xa5trace\xc3"), BYTES(GET "\x80")},
        {BYTES(GET "\xde\x00\x02\xc4\x05trace\xd9\x37" PARENT "\xa1r\x02"),
         BYTES(GET "\x81\xa1r\x02")},
        {BYTES(GET "\xdf\x00\x00\x00\x02\xa5token\xa5trace\xd9\x05trace\xc2"),
         BYTES(GET "\x81\xa5token\xa5trace")},
        {BYTES("\xdc\x00\x04\x00\x01\xa6kv.txn\xdd\x00\x00\x00\x04\x90"
               "\x91\x92\xa3get\xa5trace\xc0\x81\xa5trace\xc3"),
         BYTES("\xdc\x00\x04\x00\x01\xa6kv.txn\xdd\x00\x00\x00\x04\x90"
               "\x91\x92\xa3get\xa5trace\xc0\x80")},
    };
    struct rpc_request q;
    struct buf b;

    (void)state;
    buf_init(&b, 1024);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(decode(rows[i].with, &q), 0);
        buf_reset(&b);
        rpc_option_strip(&b, rows[i].with, "trace");
        test_assert_bytes(buf_bytes(&b), rows[i].without);
    }
    buf_close(&b);
}

static const struct rpc_trace told = {.node = 3, .asked = 1, .us = {4, 5, 6, 7, 70000}};

static void the_field_is_added_to_the_last_response(void **state)
{
    struct rpc_decoder d;
    struct rpc_reply reply;
    struct buf b;
    size_t mark;

    (void)state;
    assert_int_equal(rpc_decoder_init(&d), 0);
    buf_init(&b, 1024);
    rpc_reply_put(&b, 1, &(struct rpc_at){0}, 8);
    mark = buf_mark(&b);
    rpc_reply_put(&b, 70000, &(struct rpc_at){0}, 9);
    rpc_trace_add(&b, mark, &told);

    assert_int_equal(rpc_reply_decode(&d, kv_bytes(b.data, mark), RPC_KV_PUT, &reply),
                     0);
    assert_int_equal(reply.trace.node, 0);
    assert_int_equal(
        rpc_reply_decode(&d, kv_bytes(b.data + mark, b.len - mark), RPC_KV_PUT, &reply),
        0);
    assert_int_equal(reply.rev, 9);
    assert_memory_equal(&reply.trace, &told, sizeof told);
    buf_close(&b);
    rpc_decoder_close(&d);
}

static void leaves_errors_and_full_buffers_unchanged(void **state)
{
    struct rpc_error error;
    struct buf b;
    size_t len;

    (void)state;
    buf_init(&b, 64);
    (void)rpc_error_set(&error, KV_EBUSY, "no");
    rpc_reply_error(&b, 1, &error);
    rpc_trace_add(&b, 0, &told);
    assert_string_equal(test_print(&b), "[1, 1, \"BUSY no\", nil]");

    buf_reset(&b);
    rpc_reply_put(&b, 1, &(struct rpc_at){0}, 8);
    len = b.len;
    rpc_trace_add(&b, 0, &told);
    assert_int_equal(b.error, 0);
    assert_int_equal(b.len, len);
    assert_int_equal(b.data[4], 0x82);
    buf_close(&b);
}

static void adds_the_field_only_to_a_fixmap_that_is_not_full(void **state)
{
    const struct {
        struct kv_bytes response;
        bool gets_it;
    } rows[] = {
        {BYTES(""), false},
        {BYTES("\x90"), false},
        {BYTES("\x94\x01\x01\xc0\x7f"), false},
        {BYTES("\x94\x01\x01\xc0\x90"), false},
        {BYTES("\x94\x01\x01\xa0\x80"), false},
        {BYTES("\x94\x01\x01\xc0\x80"), true},
        {BYTES("\x94\x01\x01\xc0\x8e"
               "aabbccddeeffgghhiijjkkllmmnn"),
         true},
        {BYTES("\x94\x01\x01\xc0\x8f"
               "aabbccddeeffgghhiijjkkllmmnnoo"),
         false},
    };
    struct buf b;

    (void)state;
    buf_init(&b, 1024);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        buf_reset(&b);
        buf_append_bytes(&b, rows[i].response);
        rpc_trace_add(&b, 0, &told);
        if (rows[i].gets_it) {
            assert_non_null(
                strstr(test_print(&b), "\"trace\"=>{\"node\"=>3, \"asked\"=>1, "));
        } else {
            test_assert_bytes(buf_bytes(&b), rows[i].response);
        }
    }
    buf_close(&b);
}

static void one_digit_anywhere_makes_an_id(void **state)
{
    (void)state;
    for (size_t i = 0; i < 32; i++) {
        char text[] = "00-00000000000000000000000000000000-0000000000000000-ff";

        text[3 + i] = 'a';
        text[36 + i % 16] = '9';
        assert_true(rpc_trace_parent_is_valid(kv_bytes_str(text)));
    }
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(rejects_malformed_traceparents),
    cmocka_unit_test(the_option_is_a_bool_or_a_traceparent),
    cmocka_unit_test(the_option_is_taken_out_however_it_was_written),
    cmocka_unit_test(the_field_is_added_to_the_last_response),
    cmocka_unit_test(leaves_errors_and_full_buffers_unchanged),
    cmocka_unit_test(adds_the_field_only_to_a_fixmap_that_is_not_full),
    cmocka_unit_test(one_digit_anywhere_makes_an_id),
};

TEST_MAIN("rpc/trace", tests)
