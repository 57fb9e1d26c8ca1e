/* tests/storage/test_lmdb_state.c - rows on disk that change under an open store. */
#include "tests/lib/store_fixture.h"

#include "storage/lmdb_env.h"

#define STATE_FILE "state/data.mdb"

enum {
    PAGE_LEAF = 2,
    PAGE_HEAD_BYTES = 16, /* storage/lmdb_page.h has the format. */
    NODE_HEAD_BYTES = 8,
};

struct page {
    uint8_t bytes[DAMAGE_BLOCK_BYTES];
    uint32_t rows; /* 0: not a leaf. */
};

static uint16_t u16_at(const uint8_t *p)
{
    uint16_t v;

    memcpy(&v, p, sizeof v);
    return v;
}

static void page_read(const struct damage *b, off_t block, struct page *out)
{
    int fd = damage_file_open(b, STATE_FILE);

    assert_int_equal(
        pread(fd, out->bytes, sizeof out->bytes, block * DAMAGE_BLOCK_BYTES),
        sizeof out->bytes);
    close(fd);
    out->rows = u16_at(out->bytes + 10) == PAGE_LEAF
                    ? (u16_at(out->bytes + 12) - PAGE_HEAD_BYTES) / 2u
                    : 0;
}

/* Where the key of a row begins on its page. */
static uint32_t key_at(const struct page *p, uint32_t row, uint32_t *out_bytes)
{
    uint32_t node = u16_at(p->bytes + PAGE_HEAD_BYTES + 2 * row);

    *out_bytes = u16_at(p->bytes + node + 6);
    return node + NODE_HEAD_BYTES;
}

/* Tells rows and groups from LMDB's own keys, such as "groups", by their length. */
static bool is_ours(uint32_t key_bytes)
{
    return key_bytes == 4 || key_bytes > 9;
}

/* Is the row between others of its group and generation? */
static bool is_inner(const struct page *p, uint32_t row)
{
    uint32_t len;
    const uint8_t *key = p->bytes + key_at(p, row, &len);

    return row > 0 && row + 1 < p->rows && len > 9 &&
           memcmp(key, p->bytes + key_at(p, row - 1, &len), 8) == 0 &&
           memcmp(key, p->bytes + key_at(p, row + 1, &len), 8) == 0;
}

/* A row with a damaged key is found under neither key. The test damages the group, the
 * generation and the rest of the key in turn. No checksum covers the generation, so
 * damage to it is detectable only between other rows. */
static void a_changed_key_hides_no_row(void **state)
{
    struct prng p;
    struct damage b;
    struct page page;

    (void)state;
    prng_init(&p, 1);
    damage_open(&b, 1);
    damage_restore(&b);
    b.later = STATE_FILE;
    for (off_t block = 2; block < damage_blocks(&b, STATE_FILE);
         block += STORE_DIR_STRIDE) {
        uint32_t len = 0;

        page_read(&b, block, &page);
        if (page.rows > 0) {
            (void)key_at(&page, 0, &len);
        }
        for (uint32_t i = 0; i < 3 && is_ours(len); i++) {
            uint32_t row = (uint32_t)prng_below(&p, page.rows);
            uint32_t at = key_at(&page, row, &len);
            uint64_t bytes;
            char what[64];

            if (i > 0 && (len <= 9 || (i == 1 && !is_inner(&page, row)))) {
                continue;
            }
            bytes = i < 2 ? 4 : len - 8;
            b.later_group = kv_get_u32be(page.bytes + at);
            b.later_block = block;
            b.later_bit = 8 * (uint64_t)(at + 4 * i) + prng_below(&p, 8 * bytes);
            (void)snprintf(what, sizeof what, "block %lld bit %llu, row %u",
                           (long long)block, (unsigned long long)b.later_bit, row);
            damage_check(&b, what);
            damage_restore(&b);
        }
    }
    print_message("%llu right, %llu with errors, %llu stopped, %llu wrong: %s\n",
                  (unsigned long long)b.right, (unsigned long long)b.errors,
                  (unsigned long long)b.died, (unsigned long long)b.wrong, b.note);
    assert_int_equal(b.wrong, 0);
    assert_int_equal(b.died, 0);
    assert_true(b.errors >= 20 / STORE_DIR_STRIDE);
    damage_close(&b);
}

/* A group whose state record is damaged at open must not appear to be empty. */
static void a_group_whose_record_is_damaged_is_not_empty(void **state)
{
    struct prng p;
    struct damage b;
    struct page page;

    (void)state;
    prng_init(&p, 1);
    damage_open(&b, 1);
    damage_restore(&b);
    for (off_t block = 2; block < damage_blocks(&b, STATE_FILE); block++) {
        page_read(&b, block, &page);
        for (uint32_t row = 0; row < page.rows; row++) {
            uint32_t len;
            uint32_t at = key_at(&page, row, &len);
            uint32_t bytes = u16_at(page.bytes + at - NODE_HEAD_BYTES);
            char what[64];

            if (len != 4) {
                break;
            }
            damage_block(&b, STATE_FILE, block,
                         8 * (uint64_t)(at + len) + prng_below(&p, 8 * bytes));
            (void)snprintf(what, sizeof what, "block %lld, row %u", (long long)block,
                           row);
            damage_check(&b, what);
            damage_restore(&b);
        }
    }
    print_message("%llu right, %llu with errors, %llu refused: %s\n",
                  (unsigned long long)b.right, (unsigned long long)b.errors,
                  (unsigned long long)b.refused, b.note);
    assert_int_equal(b.wrong + b.died, 0);
    assert_true(b.errors > 1);
    damage_close(&b);
}

/* A KV_E* code from within a transaction is passed through unchanged. */
static void kvd_error_codes_pass_through(void **state)
{
    static const int ours[] = {
#define ERROR(name, number, word, outcome, text) name,
        KV_ERR_MAP(ERROR)
#undef ERROR
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(ours); i++) {
        assert_int_equal(lmdb_error(ours[i]), ours[i]);
    }
    assert_int_equal(lmdb_error(MDB_NOTFOUND), KV_ENOTFOUND);
    assert_int_equal(lmdb_error(KV_ERR_FIRST - 1), KV_EIO);
    assert_int_equal(lmdb_error(KV_ERR_LAST + 1), KV_EIO);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_changed_key_hides_no_row),
        cmocka_unit_test(a_group_whose_record_is_damaged_is_not_empty),
        cmocka_unit_test(kvd_error_codes_pass_through),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/lmdb_state", tests, NULL, NULL);
}
