/* tests/storage/test_lmdb_page.c - detection of malformed leaf pages.
 *
 * All rows have the same size, so that a damaged offset points to another row as often
 * as possible. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdint.h>
#include <string.h>

#include "storage/lmdb_page.h"

enum {
    PAGE_BYTES = 4096,
    HEAD_BYTES = 16,
    ROW_BYTES = 64,
    ROWS = 60,
    KEY_BYTES = 4,
};

static const struct lmdb_pages pages = {.bytes = PAGE_BYTES};
static _Alignas(PAGE_BYTES) uint8_t page[PAGE_BYTES];

static void u16_put(size_t at, size_t v)
{
    uint16_t word = (uint16_t)v;

    memcpy(page + at, &word, sizeof word);
}

static void page_make(void)
{
    memset(page, 0, sizeof page);
    u16_put(10, 2); /* A leaf. */
    u16_put(12, HEAD_BYTES + 2 * ROWS);
    u16_put(14, PAGE_BYTES - ROWS * ROW_BYTES);
    for (size_t i = 0; i < ROWS; i++) {
        size_t row = PAGE_BYTES - (i + 1) * ROW_BYTES;

        u16_put(HEAD_BYTES + 2 * i, row);
        u16_put(row, ROW_BYTES - 8 - KEY_BYTES);
        u16_put(row + 6, KEY_BYTES);
        page[row + 8] = (uint8_t)i;
    }
}

/* Each flip would hide a row or invent one. */
static void detects_each_flipped_bit_in_the_list_of_rows(void **state)
{
    (void)state;
    page_make();
    assert_true(lmdb_page_leaf_ok(&pages, page));
    for (size_t bit = 8 * 10; bit < 8 * (HEAD_BYTES + 2 * ROWS); bit++) {
        page[bit / 8] ^= (uint8_t)(1 << bit % 8);
        if (lmdb_page_leaf_ok(&pages, page)) {
            fail_msg("bit %zu of byte %zu", bit % 8, bit / 8);
        }
        page[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    assert_true(lmdb_page_leaf_ok(&pages, page));
}

/* A flipped size is detected, whichever address in the page is checked. */
static void detects_each_flipped_bit_in_a_size(void **state)
{
    (void)state;
    page_make();
    for (size_t i = 0; i < ROWS; i++) {
        size_t row = PAGE_BYTES - (i + 1) * ROW_BYTES;

        assert_true(lmdb_page_leaf_ok(&pages, page + row));
        for (size_t bit = 1; bit < 64; bit++) { /* Bit 0: sizes are rounded up. */
            if (bit / 16 == 2 || bit == 48) {
                continue; /* Flags. */
            }
            page[row + bit / 8] ^= (uint8_t)(1 << bit % 8);
            assert_false(lmdb_page_leaf_ok(&pages, page + row));
            page[row + bit / 8] ^= (uint8_t)(1 << bit % 8);
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(detects_each_flipped_bit_in_the_list_of_rows),
        cmocka_unit_test(detects_each_flipped_bit_in_a_size),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/lmdb_page", tests, NULL, NULL);
}
