/* tests/storage/test_meta.c - records with a valid checksum but invalid fields: heads,
 * identities, log frames and snapshot frames. */
#include "tests/lib/store_fixture.h"

#include "common/base/crc.h"
#include "storage/frame.h"
#include "storage/snapshot.h"

static void rejects_a_head_whose_indexes_exceed_the_last(void **state)
{
    static const raft_index rows[][3] = {{5, 5, 0}, {6, 5, 1}, {5, 6, 1}, {0, 0, 0}};
    uint8_t record[META_LOG_BYTES];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct log_state head = {.base.pos.index = rows[i][0],
                                 .commit_hint = rows[i][1],
                                 .last.pos.index = 5};

        meta_log_encode(1, &head, record);
        assert_int_equal(meta_log_decode(1, kv_bytes(record, sizeof record), &head),
                         rows[i][2] ? KV_EDAMAGED : 0);
    }
}

static void rejects_a_frame_with_inconsistent_sizes(void **state)
{
    static const struct {
        uint32_t offset, bytes; /* After the directory. */
        int rc;
    } items[] = {
        {0, 10, 0}, {10, 0, 0}, {9, 1, 0}, {11, 0, KV_EDAMAGED}, {1, 10, KV_EDAMAGED}};
    const uint32_t records = FRAME_HEAD_BYTES + FRAME_ITEM_BYTES;
    struct frame f = {.number = 1, .bytes = records + 10, .items = 1}, got;
    uint8_t at[FRAME_HEAD_BYTES + 2 * FRAME_ITEM_BYTES] = {0}, nonce[8] = {7};
    struct frame_item item;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(items); i++) {
        frame_item_put(
            at, &f, 0,
            &(struct frame_item){1, 2, records + items[i].offset, items[i].bytes});
        assert_int_equal(frame_item_get(at, &f, 0, &item), items[i].rc);
    }
    kv_put_u64le(at + FRAME_HEAD_BYTES + 4, records - 1);
    assert_int_equal(frame_item_get(at, &f, 0, &item), KV_EDAMAGED);
    for (int flaw = 0; flaw < 4; flaw++) {
        f = (struct frame){.number = flaw != 1, .bytes = records, .items = 1};
        frame_seal(at, &f, 7);
        at[24] = (uint8_t)(records - (flaw == 2));
        at[4] = flaw == 3 ? FRAME_VERSION + 1 : FRAME_VERSION;
        kv_put_u32le(at,
                     kv_crc32c(kv_crc32c(0, nonce, 8), at + 4, FRAME_HEAD_BYTES - 4));
        assert_int_equal(frame_get(at, 7, &got), flaw == 0   ? 0
                                                 : flaw == 3 ? KV_EFORMAT
                                                             : KV_EDAMAGED);
    }
}

/* Reads a snapshot of one row "k", with one byte changed and the frame's checksum
 * recomputed. Returns the final result. */
static int stream_read(size_t frame, size_t at, int change)
{
    const struct row row = {.kind = ROW_KV, .key = kv_bytes_str("k")};
    const struct snapshot_head head = {
        .meta = {.config = {.voters = {1}, .voters_count = 1, .w = 1},
                 .state_hash = row_hash(&row),
                 .rows_count = 1,
                 .rows_bytes = 1}};
    uint8_t frames[3][SNAPSHOT_HEAD_BYTES_MAX + 1] = {{0}};
    struct snapshot_reader reader;
    int rc = 0;

    (void)snapshot_head_encode(&head, frames[0]);
    (void)snapshot_row_encode(&row, frames[1]);
    (void)snapshot_end_encode(1, head.meta.state_hash, frames[2]);
    frames[frame][at] = (uint8_t)(frames[frame][at] + change);
    snapshot_reader_init(&reader);
    for (size_t i = 0; rc == 0 && i < 3; i++) {
        size_t len = SNAPSHOT_FRAME_HEAD_BYTES + kv_get_u32le(frames[i] + 4), used;
        enum snapshot_item item;
        struct row got;

        kv_put_u32le(frames[i], kv_crc32c(0, frames[i] + 4, len - 4));
        assert_int_equal(snapshot_reader_next(&reader, kv_bytes(frames[i], len - 1),
                                              &used, &item, &got),
                         KV_EAGAIN);
        rc =
            snapshot_reader_next(&reader, kv_bytes(frames[i], len), &used, &item, &got);
        assert_true(rc == 0 || i >= frame);
    }
    return rc;
}

static void rejects_a_snapshot_with_any_altered_header_field(void **state)
{
    static const struct {
        size_t frame, at; /* The body begins at 9. */
        int change, rc;
    } rows[] = {
        {0, 0, 0, 0},
        {0, 4, 1, KV_EDAMAGED},
        {0, 4, -40, KV_EDAMAGED},
        {0, 8, 1, KV_EDAMAGED},
        {0, 9 + 7, 1, KV_EDAMAGED},
        {0, 9 + 8, 1, KV_EFORMAT},
        {0, 9 + 54, 1, KV_EDAMAGED},
        {0, 9 + 62, 1, KV_EDAMAGED},
        {0, 9 + 70, 1, KV_EDAMAGED},
        {1, 4, -2, KV_EDAMAGED},
        {1, 4, -1, KV_EDAMAGED},
        {1, 8, -1, KV_EDAMAGED},
        {1, 8, 2, KV_EDAMAGED},
        {1, 9 + 11, -1, KV_EDAMAGED},
        {2, 4, 1, KV_EDAMAGED},
        {2, 4, -1, KV_EDAMAGED},
        {2, 9, 1, KV_EDAMAGED},
        {2, 9 + 8, 1, KV_EDAMAGED},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(stream_read(rows[i].frame, rows[i].at, rows[i].change),
                         rows[i].rc);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rejects_a_head_whose_indexes_exceed_the_last),
        cmocka_unit_test(rejects_a_frame_with_inconsistent_sizes),
        cmocka_unit_test(rejects_a_snapshot_with_any_altered_header_field),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/meta", tests, NULL, NULL);
}
