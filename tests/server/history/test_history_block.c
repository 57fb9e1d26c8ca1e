/* tests/server/history/test_history_block.c - damaged history blocks are never
 * accepted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "server/apply/history.h"
#include "server/history/history_block.h"
#include "tests/lib/mem_store.h"

struct fixture {
    struct mem_store *store;
    struct history_job job;
};

static int run(struct fixture *f, enum disk_kind kind)
{
    f->job.job = (struct disk_job){.kind = kind, .store = mem_store_base(f->store)};
    history_job_run(&f->job.job);
    return f->job.result;
}

/* Writes a block for the revisions (4, 9] with one put at revision 7. */
static int setup(void **state)
{
    struct fixture *f = kv_mem_zalloc(sizeof *f);
    struct row row = {
        .kind = ROW_KV, .key = kv_bytes_str("key"), .value = kv_bytes_str("value")};
    struct history h;

    assert_non_null(f);
    assert_int_equal(mem_store_new(1, &f->store), 0);
    history_init(&h, 4096);
    history_begin(&h, 7, HISTORY_DEL);
    history_changing(&h, NULL, &row);
    assert_int_equal(history_commit(&h), 1);
    buf_init(&f->job.data, 4096);
    assert_non_null(buf_reserve(&f->job.data, HISTORY_BLOCK_HEADER_BYTES));
    buf_append_bytes(&f->job.data, history_newest_bytes(&h));
    f->job.block = (struct history_block){
        .begin = {4, 44, 400},
        .end = {9, 99, 900},
        .prev_floor = 5,
        .at = {1, 0},
        .group = 3,
        .bytes = (uint32_t)history_newest_bytes(&h).len,
    };
    history_close(&h);
    assert_int_equal(run(f, DISK_HISTORY), 0);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    buf_close(&f->job.data);
    mem_store_free(f->store);
    kv_mem_free(f);
    return 0;
}

static void every_flipped_bit_is_detected(void **state)
{
    struct fixture *f = *state;
    struct history_block b = {0};

    for (uint64_t bit = 0; bit < 8 * f->job.data.len; bit++) {
        assert_true(mem_store_flip_history(f->store, bit));
        assert_int_equal(run(f, DISK_HISTORY_READ), KV_EDAMAGED);
        assert_int_equal(history_block_decode(buf_bytes(&f->job.data), &b),
                         bit / 8 >= HISTORY_BLOCK_HEADER_BYTES);
        assert_true(mem_store_flip_history(f->store, bit));
    }
    assert_int_equal(run(f, DISK_HISTORY_READ), 0);
    assert_true(b.begin.rev == 4 && b.begin.hash == 44 && b.prev_floor == 5);
    assert_true(b.end.rev == 9 && b.end.hash == 99 && b.group == 3 && !b.is_gap);
    assert_true(b.begin.time_ms == 400 && b.end.time_ms == 900 && !b.is_old);
}

static void rejects_another_block_and_a_torn_one(void **state)
{
    struct fixture *f = *state;

    f->job.block.end.hash++;
    assert_int_equal(run(f, DISK_HISTORY_READ), KV_EDAMAGED);
    f->job.block.end.hash--;
    mem_store_tear_history(f->store, 1);
    assert_int_equal(run(f, DISK_HISTORY_READ), KV_EDAMAGED);
}

static void rejects_malformed_batches_with_a_valid_checksum(void **state)
{
    /* In the revision, the batch's length, the cause, and the change's lengths. */
    static const size_t offsets[] = {0, 12, 24, 26, 28, 32};
    struct fixture *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(offsets); i++) {
        uint8_t *byte = f->job.data.data + HISTORY_BLOCK_HEADER_BYTES + offsets[i];

        *byte ^= 0x40;
        assert_int_equal(run(f, DISK_HISTORY), 0);
        assert_int_equal(run(f, DISK_HISTORY_READ), KV_EDAMAGED);
        *byte ^= 0x40;
    }
}

static void rejects_references_outside_the_decoded_batches(void **state)
{
    /* The value's last 2 bytes repeat 2 earlier ones: offset, source, length, count. */
    static const uint32_t rows[][4] = {{50, 44, 2, 1},
                                       {50, 49, 2, 1},
                                       {51, 44, 1, 1},
                                       {50, UINT32_MAX, 2, 1},
                                       {50, 44, 2, 6}};
    struct fixture *f = *state;
    uint8_t batches[50];

    memcpy(batches, history_job_batches(&f->job).data, sizeof batches);
    f->job.block.has_references = true;
    f->job.block.bytes = sizeof batches + sizeof rows[0];
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        buf_rewind(&f->job.data, HISTORY_BLOCK_HEADER_BYTES);
        buf_append(&f->job.data, batches, sizeof batches);
        buf_append(&f->job.data, rows[i], sizeof rows[i]);
        assert_int_equal(run(f, DISK_HISTORY), 0);
        assert_int_equal(run(f, DISK_HISTORY_READ), i == 0 ? 0 : KV_EDAMAGED);
        if (i == 0) {
            assert_memory_equal(history_job_batches(&f->job).data + 44, "keyvalke", 8);
        }
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(every_flipped_bit_is_detected),
        TEST(rejects_another_block_and_a_torn_one),
        TEST(rejects_references_outside_the_decoded_batches),
        TEST(rejects_malformed_batches_with_a_valid_checksum),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/history_block", tests, NULL, NULL);
}
