/* tests/storage/test_frame.c - a commit as bytes: what it gives back and refuses. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "storage/frame.h"

enum {
    COUNT = 3,
    RECORD_BYTES = 50,
    BYTES = 1024,
    IDENTITY_BYTES = 11,
};

static const uint64_t nonce = 0xfeedbeefcafeu;

static const struct frame whole = {
    .number = 0x123456789abcu,
    .heads_hash = 99,
    .bytes = BYTES,
    .groups = 2,
    .items = COUNT,
    .identity_bytes = IDENTITY_BYTES,
};

static void make(uint8_t at[BYTES])
{
    memset(at, 7, BYTES);
    for (uint32_t i = 0; i < COUNT; i++) {
        const struct frame_item item = {.group = i + 7,
                                        .index = 1000 + i,
                                        .offset = (uint32_t)frame_records(&whole) +
                                                  i * RECORD_BYTES,
                                        .bytes = RECORD_BYTES};

        memset(at + item.offset, (int)('a' + i), RECORD_BYTES);
        frame_item_put(at, &whole, i, &item);
    }
    frame_seal(at, &whole, nonce);
}

static void gives_back_what_was_put(void **state)
{
    uint8_t at[BYTES];
    struct frame_item item;
    struct frame f;

    (void)state;
    make(at);
    assert_int_equal(frame_get(at, nonce, &f), 0);
    assert_true(f.number == whole.number && f.heads_hash == 99 && f.bytes == BYTES);
    assert_true(f.groups == 2 && f.items == COUNT &&
                f.identity_bytes == IDENTITY_BYTES);
    assert_true(frame_is_listed(at, &f));
    for (uint32_t i = 0; i < COUNT; i++) {
        assert_int_equal(frame_item_get(at, &f, i, &item), 0);
        assert_int_equal(item.group, i + 7);
        assert_int_equal(item.index, 1000 + i);
        assert_int_equal(item.bytes, RECORD_BYTES);
        assert_int_equal(at[item.offset], 'a' + i);
    }
    assert_int_equal(frame_item_get(at, &f, COUNT, &item), KV_EDAMAGED);
}

static void a_flipped_bit_before_the_records_is_seen(void **state)
{
    uint8_t at[BYTES];
    struct frame f;

    (void)state;
    for (size_t bit = 0; bit < 8 * frame_records(&whole); bit++) {
        make(at);
        at[bit / 8] ^= (uint8_t)(1u << bit % 8);
        assert_true(frame_get(at, nonce, &f) != 0 || !frame_is_listed(at, &f));
    }
}

/* What a client stores cannot look like a frame, for it does not know the nonce. */
static void the_frame_of_another_file_is_none(void **state)
{
    uint8_t at[BYTES];
    struct frame f;

    (void)state;
    make(at);
    assert_int_equal(frame_get(at, nonce + 1, &f), KV_EDAMAGED);
}

/* A line of the directory never leads out of the frame. */
static void a_lying_directory_is_never_believed(void **state)
{
    static const uint32_t lies[] = {0, FRAME_HEAD_BYTES, BYTES - 1, BYTES, UINT32_MAX};
    uint8_t at[BYTES];
    struct frame_item item;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(lies); i++) {
        make(at);
        kv_put_u32le(at + frame_directory(&whole) + 4, lies[i]); /* Offset. */
        assert_int_equal(frame_item_get(at, &whole, 0, &item), KV_EDAMAGED);
    }
    make(at);
    kv_put_u32le(at + frame_directory(&whole) + 8, UINT32_MAX); /* Bytes. */
    assert_int_equal(frame_item_get(at, &whole, 0, &item), KV_EDAMAGED);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(gives_back_what_was_put),
        cmocka_unit_test(a_flipped_bit_before_the_records_is_seen),
        cmocka_unit_test(the_frame_of_another_file_is_none),
        cmocka_unit_test(a_lying_directory_is_never_believed),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/frame", tests, NULL, NULL);
}
