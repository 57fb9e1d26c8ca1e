/* tests/storage/test_log_rows.c - the log's LMDB environment in isolation: its contents
 * against a model, its record formats, and the space that a commit requests. */
#include "tests/lib/store_fixture.h"

#include "common/base/crc.h"

enum {
    GROUPS = 4,
    INDEXES = 200,
    HEADS = 0, /* Its databases. */
    ENTRIES = 1,
    NODE = 2,
};

struct context {
    struct temp_dir tmp;
    struct arena arena;
    struct ballast ballast;
    struct log_rows rows;
    struct log_rows_write write;
    struct log_head heads[GROUPS];
    raft_index bases[GROUPS];
    struct log_moment moment;
    struct log_boundary boundary;
    bool has[GROUPS][INDEXES];
};

static int context_try(struct context *l, uint32_t groups)
{
    char path[STORE_DIR_BYTES + 8];
    const struct log_rows_options o = {.dir_fd = l->tmp.fd,
                                       .path = path,
                                       .name = "log",
                                       .map_bytes = 1 << 26,
                                       .quota_bytes = 1 << 25,
                                       .ballast = &l->ballast,
                                       .groups_max = groups};
    const char *reason;

    (void)snprintf(path, sizeof path, "%s/log", l->tmp.dir);
    log_rows_close(&l->rows);
    log_rows_close(&l->rows);
    return log_rows_open(&l->rows, &o, &reason);
}

static void context_reopen(struct context *l, uint32_t groups)
{
    assert_int_equal(context_try(l, groups), 0);
}

static int setup(void **state)
{
    static struct context l;

    l = (struct context){.moment = {.heads = l.heads, .bases = l.bases}};
    l.write.moment = &l.moment;
    temp_dir_open(&l.tmp);
    arena_init(&l.arena, 4096, 0);
    assert_int_equal(ballast_open(&l.ballast, l.tmp.fd, LMDB_PAGE), 0);
    context_reopen(&l, GROUPS);
    *state = &l;
    return 0;
}

static int teardown(void **state)
{
    struct context *l = *state;

    step_size_set(0);
    kv_mem_free(l->write.rows);
    log_rows_close(&l->rows);
    ballast_close(&l->ballast);
    arena_close(&l->arena);
    temp_dir_close(&l->tmp);
    return 0;
}

/* ---- entries ---- */

/* is_exact: the spans are no wider than the entries. */
static void compare(struct context *l, bool is_exact)
{
    struct lmdb_reader reader = {0};
    bool has_old = false;

    assert_int_equal(lmdb_read_begin(&l->rows.env, &reader), 0);
    for (group_id g = 0; g < GROUPS; g++) {
        const struct log_rows_bounds *span = &l->rows.spans[g];
        raft_index first = 0, end = 0;

        for (raft_index i = 1; i < INDEXES; i++) {
            struct kv_bytes record;

            assert_int_equal(log_rows_get(&l->rows, &reader, g, i, &record),
                             l->has[g][i] ? 0 : KV_EDAMAGED);
            if (l->has[g][i]) {
                assert_true(record.len == 1 && record.data[0] == 'a' + g);
                assert_in_range(i, span->begin, span->end - 1);
                first = first == 0 ? i : first;
                end = i + 1;
            }
        }
        assert_true(!is_exact || (span->begin == first && span->end == end));
        has_old = has_old || (first != 0 && first <= l->bases[g]);
    }
    lmdb_reader_close(&reader);
    assert_true(!has_old || log_rows_has_compacted(&l->rows, l->bases));
    assert_true(has_old || !is_exact || !log_rows_has_compacted(&l->rows, l->bases));
}

static void compacted_entries_are_deleted_in_batches(void **state)
{
    struct context *l = *state;
    struct prng p;

    prng_init(&p, 1);
    for (uint32_t step = 0; step < 150; step++) {
        uint32_t left = (uint32_t)prng_between(&p, 1, 3);

        for (uint64_t n = prng_below(&p, 6); n > 0; n--) {
            group_id g = (group_id)prng_below(&p, GROUPS);
            raft_index i = l->bases[g] + prng_between(&p, 1, 6);

            l->has[g][i] = prng_below(&p, 5) > 0;
            assert_int_equal(
                log_rows_add(&l->write, g, i, kv_bytes(&"abcd"[g], l -> has[g][i])), 0);
        }
        l->write.boundary = prng_below(&p, 2) == 0 ? &l->boundary : NULL;
        l->bases[prng_below(&p, GROUPS)] += prng_below(&p, 4);
        step_size_set(left);
        left = step_size(8192);
        assert_int_equal(log_rows_commit(&l->rows, &l->write), 0);
        for (group_id g = 0; l->write.boundary != NULL && g < GROUPS; g++) {
            for (raft_index i = 1; left > 0 && i <= l->bases[g]; i++) {
                left -= l->has[g][i];
                l->has[g][i] = false;
            }
        }
        compare(l, false);
        if (l->write.boundary != NULL && left > 0) { /* All deleted: no sweep is due. */
            assert_false(log_rows_has_compacted(&l->rows, l->bases));
        }
        if (step % 10 == 9) {
            context_reopen(l, GROUPS);
            compare(l, true);
        }
    }
}

static void spans_are_as_wide_as_what_was_written(void **state)
{
    static const raft_index rows[][3] = {{7, 7, 8}, {9, 7, 10}, {8, 7, 10}, {3, 3, 10}};
    struct context *l = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(log_rows_add(&l->write, 3, rows[i][0], kv_bytes_str("d")), 0);
        assert_int_equal(log_rows_add(&l->write, 3, 50, kv_bytes(NULL, 0)), 0);
        assert_int_equal(l->write.bytes, 1);
        assert_int_equal(log_rows_commit(&l->rows, &l->write), 0);
        assert_int_equal(l->rows.spans[3].begin, rows[i][1]);
        assert_int_equal(l->rows.spans[3].end, rows[i][2]);
    }
    context_reopen(l, 3); /* The entries now belong to an unknown group. */
    assert_false(log_rows_has_compacted(&l->rows, (raft_index[]){99, 99, 99}));
}

/* ---- records ---- */

static void the_boundary_record_has_the_documented_encoding(void **state)
{
    struct kv_bytes key = kv_bytes_str("edge");
    struct context *l = *state;
    struct log_boundary boundary;
    uint8_t want[57] = {0, 0, 0, 0, 1}, *got;
    size_t len;

    assert_int_equal(log_rows_boundary(&l->rows, &boundary), KV_ENOTFOUND);
    l->boundary = (struct log_boundary){
        {.nonce = 11, .bytes = 12}, {.place = 13, .number = 14}, 15, 16};
    l->write.boundary = &l->boundary;
    assert_int_equal(log_rows_commit(&l->rows, &l->write), 0);
    assert_int_equal(log_rows_boundary(&l->rows, &boundary), 0);
    assert_memory_equal(&boundary, &l->boundary, sizeof boundary);
    for (size_t i = 1; i <= 6; i++) {
        want[8 * i] = (uint8_t)(10 + i);
    }
    kv_put_u32le(want, kv_crc32c(0, want + 4, 52));
    got = table_get(&l->rows.env, NODE, key, &l->arena, &len);
    assert_int_equal(len, 56);
    assert_memory_equal(got, want, len);
    table_flip(&l->rows.env, NODE, key, &l->arena);
    assert_int_equal(log_rows_boundary(&l->rows, &boundary), KV_EDAMAGED);
    table_put(&l->rows.env, NODE, key, kv_bytes(want, 57));
    assert_int_equal(log_rows_boundary(&l->rows, &boundary), KV_EDAMAGED);
    want[4] = 2;
    kv_put_u32le(want, kv_crc32c(0, want + 4, 52));
    table_put(&l->rows.env, NODE, key, kv_bytes(want, 56));
    assert_int_equal(log_rows_boundary(&l->rows, &boundary), KV_EFORMAT);
}

static void heads_are_known_once_they_are_stored(void **state)
{
    struct log_head heads[GROUPS] = {{0}};
    uint8_t record[META_LOG_BYTES], room[4];
    struct context *l = *state;

    for (uint32_t i = 0; i < 3; i++) {
        l->heads[i] = (struct log_head){.group = i + 1, .state.term = 10 + i};
        meta_log_encode(i + 1, &l->heads[i].state, record);
        l->heads[i].hash = log_head_hash(record);
    }
    l->write.heads_count = 3;
    assert_int_equal(log_rows_commit(&l->rows, &l->write), 0);
    assert_int_equal(l->rows.heads[1], 0); /* Not without a boundary. */
    l->write.boundary = &l->boundary;
    assert_int_equal(log_rows_commit(&l->rows, &l->write), 0);
    for (uint32_t i = 0; i < GROUPS; i++) {
        assert_int_equal(l->rows.heads[i], i == 0 ? 0 : l->heads[i - 1].hash);
    }
    table_flip(&l->rows.env, HEADS, lmdb_group_key(2, room), &l->arena);
    context_reopen(l, GROUPS);
    assert_int_equal(log_rows_heads(&l->rows, heads), 0);
    for (uint32_t i = 0; i < GROUPS; i++) {
        assert_int_equal(heads[i].hash, i % 2 == 0 ? 0 : l->heads[i - 1].hash);
        assert_int_equal(heads[i].state.term, i % 2 == 0 ? 0 : 9 + i);
        assert_int_equal(l->rows.heads[i], heads[i].hash);
    }
    context_reopen(l, GROUPS - 1);
    assert_int_equal(log_rows_heads(&l->rows, heads), KV_EFORMAT);
}

static void an_identity_of_any_size_is_kept(void **state)
{
    static const uint32_t sizes[] = {0, 1, META_IDENTITY_BYTES_MAX};
    uint8_t got[META_IDENTITY_BYTES_MAX + 1] = {0};
    struct context *l = *state;
    uint32_t bytes = 99;

    l->write.boundary = &l->boundary;
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        l->moment.identity_bytes = sizes[i];
        memset(l->moment.identity, 'a' + (int)i, sizes[i]);
        assert_int_equal(log_rows_commit(&l->rows, &l->write), 0);
        assert_int_equal(table_count(&l->rows.env, NODE), 1 + (i > 0));
        assert_int_equal(log_rows_identity(&l->rows, got, &bytes), 0);
        assert_int_equal(bytes, sizes[i]);
        assert_memory_equal(got, l->moment.identity, bytes);
    }
    table_put(&l->rows.env, NODE, kv_bytes_str("identity"), kv_bytes(got, sizeof got));
    assert_int_equal(log_rows_identity(&l->rows, got, &bytes), 0);
    assert_int_equal(bytes, 0);
}

/* ---- space ---- */

/* The quota that a commit needs in an empty environment: 32 pages, plus 3 and its own
 * pages for each of a few rows; otherwise 38 for the trees plus three times the
 * rows. */
static void a_commit_needs_quota_for_the_pages_that_it_may_dirty(void **state)
{
    static const struct {
        uint32_t count, bytes;
        bool has_boundary;
        uint64_t pages;
    } rows[] = {
        {0, 0, false, 32},          {1, 2000, false, 35},
        {1, 2001, false, 36},       {1, 3 * LMDB_PAGE, false, 39},
        {100, 988, false, 38 + 75}, {100, 2001, false, 38 + 100 + 2},
        {0, 0, true, 38},           {4, 700, true, 38 + 3},
    };
    static const uint8_t zeros[3 * LMDB_PAGE];

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct context *l = *state;

        l->write.boundary = rows[i].has_boundary ? &l->boundary : NULL;
        l->write.heads_count = rows[i].has_boundary ? 3 : 0;
        l->rows.env.quota_bytes = (5 + rows[i].pages) * LMDB_PAGE - 1;
        for (int try = 0; try < 2; try++, l->rows.env.quota_bytes++) {
            for (uint32_t k = 0; k < rows[i].count; k++) {
                assert_int_equal(
                    log_rows_add(&l->write, 1, k + 1, kv_bytes(zeros, rows[i].bytes)),
                    0);
            }
            if (log_rows_commit(&l->rows, &l->write) != (try == 0 ? KV_ENOSPACE : 0)) {
                fail_msg("row %zu, try %d", i, try);
            }
        }
        assert_int_equal(table_count(&l->rows.env, ENTRIES), 1 + rows[i].count);
        l->rows.env.quota_bytes =
            l->rows.env.shared.used_bytes + (uint64_t)34 * LMDB_PAGE;
        assert_int_equal(log_rows_probe(&l->rows, (uint64_t)3 * LMDB_PAGE),
                         KV_ENOSPACE);
        assert_int_equal(log_rows_probe(&l->rows, 3 * LMDB_PAGE - 1), 0);
        assert_int_equal(log_rows_probe(&l->rows, 0), 0);
        assert_int_equal(teardown(state) + setup(state), 0);
    }
}

/* The branch page leads to leaves of an earlier group, as after a lost write. */
static void keys_that_go_back_are_damage(void **state)
{
    static const uint8_t value[LMDB_PAGE / 3];
    static const uint8_t group_2[LOG_ROWS_KEY_BYTES - 1] = {0, 0, 0, 2};
    struct context *l = *state;
    uint8_t page[LMDB_PAGE];

    for (uint32_t i = 0; i < 16; i++) {
        assert_int_equal(
            log_rows_add(&l->write, 1 + i / 8, 1 + i, kv_bytes(value, sizeof value)),
            0);
    }
    assert_int_equal(log_rows_commit(&l->rows, &l->write), 0);
    for (off_t at = 2 * LMDB_PAGE; pread(l->rows.env.fd, page, sizeof page, at) > 0;
         at += LMDB_PAGE) {
        bool is_leaf = page[10] == 2; /* The page's flags. */

        for (size_t i = 0; is_leaf && i + LOG_ROWS_KEY_BYTES < sizeof page; i++) {
            if (memcmp(page + i, group_2, sizeof group_2) == 0 &&
                page[i + sizeof group_2] != 0) {
                write_at(l->tmp.fd, "log/data.mdb", at + (off_t)i + 3, "", 1);
            }
        }
    }
    assert_int_equal(context_try(l, GROUPS), KV_EDAMAGED);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(compacted_entries_are_deleted_in_batches),
        CASE(spans_are_as_wide_as_what_was_written),
        CASE(the_boundary_record_has_the_documented_encoding),
        CASE(keys_that_go_back_are_damage),
        CASE(heads_are_known_once_they_are_stored),
        CASE(an_identity_of_any_size_is_kept),
        CASE(a_commit_needs_quota_for_the_pages_that_it_may_dirty),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/log_rows", tests, NULL, NULL);
}
