/* tests/rpc/test_result.c - the rows that describe results.
 *
 * test_reply_sizes.c checks the bytes and the round trip of every method's result. */
#include "tests/rpc/rpc_test.h"

#include "rpc/method.h"
#include "rpc/result.h"

static bool is_number(struct result_member m)
{
    return m.ctype >= RESULT_C_BOOL && m.ctype <= RESULT_C_I64;
}

/* Returns true if the codecs can use the member for a value of this type. */
static bool can_hold(struct result_member m, enum result_type type)
{
    switch (type) {
    case RESULT_BOOL:
        return m.ctype == RESULT_C_BOOL;
    case RESULT_UINT:
        return is_number(m);
    case RESULT_INT:
        return m.ctype == RESULT_C_I64;
    case RESULT_HEX64:
        return m.ctype == RESULT_C_U64;
    case RESULT_BIN:
    case RESULT_NULLABLE:
    case RESULT_TOKEN:
    case RESULT_STR:
        return m.ctype == RESULT_C_BYTES;
    default:
        return m.ctype == RESULT_C_OTHER;
    }
}

static bool is_consistent(const struct result_field *f)
{
    bool is_skipped = f->to.ctype == RESULT_C_NONE;

    if (f->presence == RESULT_IF_SET && !is_number(f->condition) &&
        f->condition.ctype != RESULT_C_BYTES) {
        return false;
    }
    if (f->is_list) {
        return f->from.ctype == RESULT_C_OTHER &&
               (f->extent.ctype == RESULT_C_U32 || f->presence == RESULT_APPENDED) &&
               (is_skipped || f->to.ctype == RESULT_C_LIST) &&
               f->bytes <= sizeof(union result_element) &&
               (f->type != RESULT_RECORD || f->record->source_bytes == f->bytes);
    }
    if (f->type == RESULT_TRUE) {
        return is_skipped || f->to.ctype == RESULT_C_BOOL;
    }
    return can_hold(f->from, f->type) && (is_skipped || can_hold(f->to, f->type)) &&
           (f->type != RESULT_UINT || f->to.ctype != RESULT_C_I64);
}

/* NOLINTNEXTLINE(misc-no-recursion) */
static void assert_shape(const char *method, const struct result_shape *shape)
{
    assert_in_range(shape->count, 1, 64);
    for (uint32_t i = 0; i < shape->count; i++) {
        const struct result_field *f = &shape->fields[i];

        if (!is_consistent(f)) {
            fail_msg("%s: the members of %s do not fit its type", method, f->name);
        }
        if (f->type == RESULT_RECORD) {
            assert_shape(method, f->record);
        }
    }
}

static void members_have_the_types_of_their_fields(void **state)
{
    (void)state;
    for (int m = 0; m < RPC_METHODS_COUNT; m++) {
        assert_shape(method_rows[m].name, method_rows[m].result);
    }
}

static void assert_same_and_reset(struct buf *by_hand, struct buf *by_rows)
{
    assert_int_equal(by_hand->error | by_rows->error, 0);
    test_assert_bytes(buf_bytes(by_hand), buf_bytes(by_rows));
    buf_reset(by_hand);
    buf_reset(by_rows);
}

static void get_and_put_encode_as_their_rows_do(void **state)
{
    struct buf by_hand, by_rows;

    (void)state;
    /* After adding a field to these results, set it below. */
    assert_int_equal(result_get.count, 15);
    assert_int_equal(result_put.count, 12);
    buf_init(&by_hand, 4096);
    buf_init(&by_rows, 4096);
    for (uint32_t bits = 0; bits < 1u << 11; bits++) {
        struct rpc_result r = {.at = {.group = 1,
                                      .node = 2,
                                      .rev = 3,
                                      .term = 4,
                                      .level = RPC_STALE,
                                      .age_ms = 5,
                                      .token = kv_bytes("t", bits & 1),
                                      .audit = kv_bytes("a", bits >> 1 & 1),
                                      .ttl_ms = bits & 4,
                                      .replicas = bits & 8,
                                      .fill = bits & 16,
                                      .version = bits & 32,
                                      .has_swapped = (bits & 64) != 0,
                                      .swapped = (bits & 128) != 0,
                                      .leased = (bits & 1024) != 0,
                                      .repeated = (bits & 256) != 0},
                               .found = (bits & 512) != 0,
                               .rev = bits & 512,
                               .value = kv_bytes_str("v")};

        rpc_reply_result(&by_hand, 7, RPC_KV_GET, &r);
        result_encode(&by_rows, 7, &result_get, &r);
        assert_same_and_reset(&by_hand, &by_rows);
        rpc_reply_result(&by_hand, 7, RPC_KV_PUT, &r);
        result_encode(&by_rows, 7, &result_put, &r);
        assert_same_and_reset(&by_hand, &by_rows);
    }
    buf_close(&by_hand);
    buf_close(&by_rows);
}

static bool is_public(enum rpc_method method, const char *name)
{
    const struct result_shape *shape = method_rows[method].result;
    const struct result_field *f =
        result_field_find(shape, shape->count, kv_bytes_str(name));

    return f != NULL && result_field_is_public(f, method);
}

static void optional_fields_follow_the_options_of_the_method(void **state)
{
    (void)state;
    assert_true(is_public(RPC_KV_GET, "ttl_ms"));
    assert_true(is_public(RPC_KV_TXN, "trace"));
    assert_true(is_public(RPC_KV_PUT, "swapped"));
    assert_false(is_public(RPC_KV_INCR, "swapped"));
    assert_false(is_public(RPC_KV_GET, "repeated"));
    assert_false(is_public(RPC_KV_GET, "audit"));
    assert_false(is_public(RPC_LOCK_RELEASE, "token"));
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(members_have_the_types_of_their_fields),
    cmocka_unit_test(get_and_put_encode_as_their_rows_do),
    cmocka_unit_test(optional_fields_follow_the_options_of_the_method),
};

TEST_MAIN("rpc/result", tests)
