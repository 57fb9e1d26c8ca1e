/* tests/storage/test_lmdb_env.c - one LMDB environment and its ballast: quota, file
 * growth, failed commits, and errors at open. */
#include "tests/lib/fault_interpose.h"

#include "tests/lib/store_fixture.h"

#include <sys/statvfs.h>
#include <sys/syscall.h>

#include "common/base/crc.h"

enum {
    STEP = 256 * 1024,
    MIB = 1024 * 1024,
    BALLAST = 64 * LMDB_PAGE,
};

#define DATA "env/data.mdb"

/* Reports the space that fault_io_space() has left. */
int fstatvfs(int fd, struct statvfs *out)
{
    (void)fd;
    *out =
        (struct statvfs){.f_frsize = 1, .f_bavail = (fsblkcnt_t)fault_io_space_left()};
    errno = EIO;
    return fault_io_space_left() < 0 ? -1 : 0;
}

struct context {
    struct temp_dir tmp;
    struct arena arena;
    struct ballast ballast;
    struct lmdb_env env;
    struct lmdb_env_options options;
    char path[STORE_DIR_BYTES + 8];
    const char *reason;
};

static int context_reopen(struct context *l)
{
    int rc;

    lmdb_env_close(&l->env);
    rc = lmdb_env_open(&l->env, &l->options, &l->reason);
    assert_int_equal(l->env.env == NULL, rc != 0);
    return rc != 0 ? rc : lmdb_env_verify(&l->env, &l->reason);
}

static int setup(void **state)
{
    static const char *const names[] = {"a", "b", "c", "d"};
    static struct context l;

    l = (struct context){0};
    temp_dir_open(&l.tmp);
    arena_init(&l.arena, 4096, 0);
    fault_io_begin(l.tmp.dir);
    (void)snprintf(l.path, sizeof l.path, "%s/env", l.tmp.dir);
    l.options = (struct lmdb_env_options){.dir_fd = l.tmp.fd,
                                          .path = l.path,
                                          .name = "env",
                                          .map_bytes = (uint64_t)100 * MIB,
                                          .quota_bytes = (uint64_t)200 * MIB,
                                          .databases = names,
                                          .databases_count = 3,
                                          .marked_count = 2,
                                          .ballast = &l.ballast};
    assert_int_equal(ballast_open(&l.ballast, l.tmp.fd, BALLAST), 0);
    assert_int_equal(context_reopen(&l), 0);
    *state = &l;
    return 0;
}

static int teardown(void **state)
{
    struct context *l = *state;

    fault_io_begin("");
    lmdb_env_close(&l->env);
    ballast_close(&l->ballast);
    arena_close(&l->arena);
    temp_dir_close(&l->tmp);
    return 0;
}

/* Requests space without writing. */
static int ask(struct context *l, struct lmdb_demand d)
{
    MDB_txn *txn;
    int rc = lmdb_write_begin(&l->env, &d, &txn);

    if (rc == 0) {
        mdb_txn_abort(txn);
    }
    assert_int_equal(l->env.file_bytes, size_at(l->tmp.fd, DATA));
    assert_int_equal(l->ballast.held_bytes, size_at(l->tmp.fd, "ballast"));
    return rc;
}

/* Returns the number of pages up to LMDB's last one. */
static uint64_t pages_of(struct context *l)
{
    MDB_envinfo info;

    assert_int_equal(mdb_env_info(l->env.env, &info), 0);
    return info.me_last_pgno + 1;
}

/* Truncates the file to those pages. */
static void trim(struct context *l)
{
    truncate_at(l->tmp.fd, DATA, (int64_t)pages_of(l) * LMDB_PAGE);
    assert_int_equal(context_reopen(l), 0);
}

static void long_value(struct context *l, size_t pages)
{
    table_put(&l->env, 2, kv_bytes_str("long"),
              kv_bytes(pages == 0 ? NULL : arena_zalloc(&l->arena, pages * LMDB_PAGE),
                       pages == 0 ? 0 : pages * LMDB_PAGE - 16));
}

/* ---- space ---- */

/* Writes `count` rows with values of `bytes` in one commit. */
static void rows_commit(struct context *l, uint32_t count, size_t bytes)
{
    struct lmdb_demand d = {.pages = 2048,
                            .long_pages = count * lmdb_long_pages(bytes, LMDB_PAGE)};
    MDB_val value = {bytes, arena_zalloc(&l->arena, bytes)};
    MDB_txn *txn;

    assert_int_equal(lmdb_write_begin(&l->env, &d, &txn), 0);
    for (uint32_t i = 0; i < count; i++) {
        MDB_val key = {sizeof i, &i};

        assert_int_equal(mdb_put(txn, l->env.dbis[2], &key, &value, 0), 0);
    }
    assert_int_equal(lmdb_write_end(&l->env, txn, 0), 0);
}

static void kept_bytes_are_the_single_pages_of_the_largest_commit(void **state)
{
    struct context *l = *state;
    const size_t one_page = LMDB_PAGE - 100;

    rows_commit(l, 50, 5 * LMDB_PAGE);
    assert_in_range(l->env.shared.kept_bytes, LMDB_PAGE, 10 * LMDB_PAGE);

    rows_commit(l, 300, one_page);
    rows_commit(l, 1, one_page);
    assert_in_range(l->env.shared.kept_bytes, 300 * LMDB_PAGE, 320 * LMDB_PAGE);

    /* Pages that replace others count too, although the file's use does not grow. */
    assert_int_equal(context_reopen(l), 0);
    assert_in_range(l->env.shared.kept_bytes, 0, 10 * LMDB_PAGE);
    rows_commit(l, 200, one_page);
    assert_in_range(l->env.shared.kept_bytes, 200 * LMDB_PAGE, 220 * LMDB_PAGE);
}

static void pages_are_counted(void **state)
{
    struct context *l = *state;

    /* Two meta pages, the names, two marks. */
    assert_int_equal(l->env.shared.used_bytes, 5 * LMDB_PAGE);
    assert_int_equal(l->env.shared.free_bytes, 0);
    for (int round = 0; round < 2; round++) {
        uint64_t commits = l->env.shared.commits;

        long_value(l, 20);
        long_value(l, 20);
        assert_int_equal(l->env.shared.commits, commits + 2);
        for (int opened = 0; opened < 2;
             opened++) { /* With a leaf, and the free list. */
            assert_int_equal(l->env.shared.used_bytes, (5 + 20 + 2) * LMDB_PAGE);
            assert_int_equal(l->env.shared.free_bytes, (pages_of(l) - 27) * LMDB_PAGE);
            assert_int_equal(context_reopen(l), 0);
        }
    }
}

static void the_quota_is_what_is_used_and_what_may_be_dirtied(void **state)
{
    static const struct {
        struct lmdb_demand d;
        uint64_t pages;
    } rows[] = {
        {{.pages = 10}, 10},
        {{.pages = 1000, .run_pages = 7}, 1000},
        {{.pages = 10, .row_bytes = 1}, 10},
        /* The least, each of 5 pages of trees twice, and one for 256 numbers. */
        {{.pages = 1000, .row_bytes = 1}, 32 + 2 * 5 + 1},
        {{.pages = 1000, .row_bytes = (uint64_t)10 * LMDB_PAGE, .run_pages = 7},
         43 + 30 + 7},
    };
    struct context *l = *state;

    long_value(l, 300);
    table_put(&l->env, 0, kv_bytes_str("k"), kv_bytes_str("v"));
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct lmdb_demand urgent = rows[i].d;

        urgent.urgent = true;
        l->env.quota_bytes = l->env.shared.used_bytes + rows[i].pages * LMDB_PAGE - 1;
        assert_int_equal(ask(l, rows[i].d), KV_ENOSPACE);
        assert_int_equal(ask(l, urgent), 0);
        assert_true(l->env.shared.is_full);
        l->env.quota_bytes++;
        assert_int_equal(ask(l, rows[i].d), 0);
        assert_false(l->env.shared.is_full || l->env.shared.is_broken);
    }
}

static void the_file_grows_in_steps_up_to_the_map(void **state)
{
    static const int64_t rows[][2] = {
        {6 * LMDB_PAGE, STEP},
        {STEP, STEP},
        {STEP + LMDB_PAGE, 2 * STEP},
        {64 * MIB - STEP, 64 * MIB - STEP},
        {64 * MIB + LMDB_PAGE, 80 * MIB},
        {96 * MIB + LMDB_PAGE, 100 * MIB},
        {150 * MIB, 100 * MIB},
    };
    struct context *l = *state;

    fault_io_be_odd(
        &(struct fault_io_odd){.no_fallocate = ENOSYS}); /* Takes no memory. */
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t pages = (uint64_t)rows[i][0] / LMDB_PAGE - pages_of(l);

        assert_int_equal(ask(l, (struct lmdb_demand){.pages = pages}), 0);
        assert_int_equal(l->env.file_bytes, rows[i][1]);
    }
}

static void only_urgent_writes_use_the_ballast(void **state)
{
    struct context *l = *state;
    int64_t begin = (int64_t)pages_of(l) * LMDB_PAGE;

    fault_io_space((int64_t)10 * LMDB_PAGE);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 11}), KV_ENOSPACE);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 10}), 0);
    assert_int_equal(l->env.file_bytes, begin + (int64_t)10 * LMDB_PAGE);
    assert_int_equal(l->ballast.held_bytes, BALLAST);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 11, .urgent = true}), 0);
    assert_int_equal(l->ballast.held_bytes, BALLAST - BALLAST / 8);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 1}), KV_ENOSPACE);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 31, .urgent = true}), 0);
    assert_int_equal(l->ballast.held_bytes, BALLAST - 28 * LMDB_PAGE);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 75, .urgent = true}),
                     KV_ENOSPACE);
    assert_int_equal(l->ballast.held_bytes, BALLAST - 28 * LMDB_PAGE); /* Too little. */
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 74, .urgent = true}), 0);
    assert_int_equal(l->ballast.held_bytes, 0);
    /* The ballast is restored only if as much space again stays free. */
    fault_io_space(2 * BALLAST - 1);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 1}), KV_ENOSPACE);
    fault_io_space((int64_t)2 * BALLAST);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 1}), 0);
    assert_int_equal(l->ballast.held_bytes, BALLAST);
}

/* Pages that a commit frees are reusable two commits later, unless a reader has
 * them. */
static void freed_pages_count_as_space_once_they_are_reusable(void **state)
{
    const struct lmdb_demand some = {.pages = 100};
    struct lmdb_reader reader = {0};
    struct context *l = *state;
    uint64_t commits;

    long_value(l, 300);
    long_value(l, 0);
    trim(l);
    fault_io_space(0);
    assert_int_equal(ask(l, some), KV_ENOSPACE);
    commits = l->env.shared.commits;
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 100, .urgent = true}), 0);
    assert_int_equal(l->env.shared.commits, commits + 1);
    assert_in_range(l->ballast.held_bytes, BALLAST - 16 * LMDB_PAGE, BALLAST - 1);
    /* Twice the demand must be free, in addition to the ballast's deficit. */
    fault_io_space(0);
    assert_int_equal(ask(l, some), 0);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 130}), KV_ENOSPACE);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 100, .run_pages = 50}),
                     KV_ENOSPACE);
    fault_io_space(FAULT_IO_ENDLESS);
    long_value(l, 300);
    trim(l);
    assert_int_equal(lmdb_read_begin(&l->env, &reader), 0);
    long_value(l, 0);
    table_put(&l->env, 0, kv_bytes_str("k"), kv_bytes_str("v"));
    table_put(&l->env, 0, kv_bytes_str("k"), kv_bytes_str("w"));
    fault_io_space(0);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 280}), KV_ENOSPACE);
    lmdb_read_end(&reader);
    assert_int_equal(
        ballast_is_full(&l->ballast) ? ask(l, (struct lmdb_demand){.pages = 280}) : 0,
        0);
    lmdb_reader_close(&reader);
}

/* ---- failures ---- */

/* The reader may be on a stack, and its owner may return without closing it. */
static void a_reader_whose_first_read_fails_is_not_listed(void **state)
{
    static MDB_txn *txns[4096];
    struct context *l = *state;
    struct lmdb_reader reader = {0};
    size_t count = 0;
    bool is_listed;

    while (mdb_txn_begin(l->env.env, NULL, MDB_RDONLY, &txns[count]) == 0) {
        count++;
        assert_true(count < KV_ARRAY_COUNT(txns));
    }
    assert_int_not_equal(lmdb_read_begin(&l->env, &reader), 0);
    while (count > 0) {
        mdb_txn_abort(txns[--count]);
    }
    is_listed = l->env.readers == &reader;
    lmdb_reader_close(&reader);
    assert_false(is_listed);
    assert_int_equal(l->env.reading_count, 0);
    assert_int_equal(lmdb_read_begin(&l->env, &reader), 0);
    lmdb_read_end(&reader);
    lmdb_reader_close(&reader);
}

static void only_a_failure_of_the_disk_ends_all_writing(void **state)
{
    static const struct {
        int given, rc;
        bool is_full, is_broken;
    } rows[] = {
        {KV_EINVAL, KV_EINVAL, false, false},
        {MDB_MAP_FULL, KV_ENOSPACE, true, false},
        {KV_ENOSPACE, KV_ENOSPACE, true, false},
        {EIO, KV_EIO, false, true},
        {MDB_CORRUPTED, KV_EDAMAGED, false, true},
    };
    const struct lmdb_demand d = {.pages = 8};
    struct context *l = *state;
    MDB_txn *txn;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(lmdb_write_begin(&l->env, &d, &txn), 0);
        assert_int_equal(lmdb_write_end(&l->env, txn, rows[i].given), rows[i].rc);
        assert_int_equal(l->env.shared.is_full, rows[i].is_full);
        assert_int_equal(l->env.shared.commits, i == 0);
        assert_int_equal(ask(l, d), rows[i].is_broken ? KV_EIO : 0);
        assert_int_equal(context_reopen(l), 0);
    }
    fault_io_fail(1, EIO);
    assert_int_equal(ask(l, (struct lmdb_demand){.pages = 500}), KV_EIO);
    assert_int_equal(ask(l, d), KV_EIO);
    assert_false(l->env.shared.is_full);
}

static void translates_lmdb_and_system_error_codes(void **state)
{
    static const int rows[][2] = {
        {0, 0},
        {KV_ERR_FIRST, KV_ERR_FIRST},
        {KV_ERR_LAST, KV_ERR_LAST},
        {KV_ERR_FIRST - 1, KV_EIO},
        {KV_ERR_LAST + 1, KV_EIO},
        {MDB_NOTFOUND, KV_ENOTFOUND},
        {EDQUOT, KV_ENOSPACE},
        {MDB_BAD_TXN, KV_EDAMAGED},
        {MDB_INCOMPATIBLE, KV_EFORMAT},
        {ENOMEM, KV_ENOMEM},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(lmdb_error(rows[i][0]), rows[i][1]);
    }
}

/* ---- opening ---- */

static const uint8_t mark_key[8] = {0xff, 0xff, 0xff, 0xff, 'm', 'a', 'r', 'k'};

/* Commits directly through LMDB, with the defect that `flaw` selects. */
static void commit_beside(struct context *l, char flaw)
{
    MDB_val key = lmdb_val(kv_bytes(mark_key, sizeof mark_key));
    MDB_txn *txn;
    MDB_dbi dbi;

    assert_int_equal(mdb_txn_begin(l->env.env, NULL, 0, &txn), 0);
    for (uint32_t i = 0; i < 2; i++) {
        uint8_t mark[13] = {0};
        MDB_val value = {12 + (size_t)(i == 1 && flaw == 'l'), mark};

        kv_put_u64le(mark + 4, mdb_txn_id(txn) - (i == 1 && flaw == 'o'));
        kv_put_u32le(mark, kv_crc32c(0, mark + 4, 8) + (i == 1 && flaw == 'c'));
        assert_int_equal(mdb_put(txn, l->env.dbis[i], &key, &value, 0), 0);
    }
    assert_true(flaw != 'g' || mdb_del(txn, l->env.dbis[1], &key, NULL) == 0);
    assert_true(flaw != 'd' || mdb_dbi_open(txn, "d", MDB_CREATE, &dbi) == 0);
    assert_int_equal(mdb_txn_commit(txn), 0);
}

static void opening_reports_what_is_damaged(void **state)
{
    static const uint8_t zeros[2 * LMDB_PAGE];
    struct context *l = *state;

    for (const char *flaw = "locg"; *flaw != 0; flaw++) {
        commit_beside(l, *flaw);
        assert_int_equal(context_reopen(l), KV_EDAMAGED);
        assert_string_equal(l->reason,
                            "LMDB's meta page does not match the newest commit");
        commit_beside(l, '-');
        assert_int_equal(context_reopen(l), 0);
        assert_string_equal(l->reason, "");
    }
    l->options.databases_count = 4;
    assert_int_equal(context_reopen(l), KV_EDAMAGED);
    assert_string_equal(l->reason, "LMDB's databases are damaged");
    l->options.databases_count = 3;
    assert_int_equal(context_reopen(l), 0);
    commit_beside(l, 'd');
    assert_int_equal(context_reopen(l), KV_EDAMAGED);
    assert_string_equal(l->reason, "LMDB's table of databases is damaged");
    truncate_at(l->tmp.fd, DATA, (int64_t)pages_of(l) * LMDB_PAGE - 1);
    assert_int_equal(context_reopen(l), KV_EDAMAGED);
    assert_string_equal(l->reason, "data.mdb is truncated");
    write_at(l->tmp.fd, DATA, 0, zeros, sizeof zeros);
    assert_int_equal(context_reopen(l), KV_EDAMAGED);
    assert_string_equal(l->reason, "LMDB's meta pages are damaged");
}

static void a_map_that_does_not_fit_is_made_smaller(void **state)
{
    struct context *l = *state;

    l->options.map_bytes = l->options.quota_bytes = 1ULL << 62;
    assert_int_equal(context_reopen(l), 0);
    assert_int_equal(l->env.map_bytes, 1024 * MIB);
    assert_int_equal(l->env.quota_bytes, 896 * MIB);
}

/* ---- the ballast alone ---- */

static void ballast_is_held_as_the_disk_allows(void **state)
{
    struct context *l = *state;
    struct ballast *b = &l->ballast;

    assert_true(ballast_give(b, 1) && b->held_bytes == BALLAST - BALLAST / 8);
    assert_true(ballast_give(b, BALLAST / 2) && b->held_bytes == 3 * BALLAST / 8);
    fault_io_fail(1, EIO);
    assert_false(ballast_give(b, 1));
    fault_io_fail(1, ENOSPC);
    assert_false(ballast_restore(b));
    assert_int_equal(fault_io_calls(), 2); /* A partial allocation is released. */
    fault_io_space(-1);
    assert_false(ballast_restore(b));
    assert_int_equal(size_at(l->tmp.fd, "ballast"), 3 * BALLAST / 8);
    fault_io_space(FAULT_IO_ENDLESS);
    assert_true(ballast_give(b, 3 * BALLAST / 8 - 1) && b->held_bytes == 1);
    assert_true(ballast_give(b, 0) && !ballast_give(b, 1));
    assert_true(ballast_restore(b) && ballast_is_full(b));
    fault_io_space(0);
    assert_true(ballast_restore(b));
    ballast_close(b);
    fault_io_fail(0, 0);
    assert_int_equal(ballast_open(b, l->tmp.fd, BALLAST), 0);
    assert_true(ballast_is_full(b));
    assert_int_equal(fault_io_calls(), 1); /* Only opened. */
    ballast_close(b);
    fault_io_fail(2, EIO);
    assert_int_equal(ballast_open(b, l->tmp.fd, BALLAST / 2), KV_EIO);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(pages_are_counted),
        CASE(kept_bytes_are_the_single_pages_of_the_largest_commit),
        CASE(the_quota_is_what_is_used_and_what_may_be_dirtied),
        CASE(the_file_grows_in_steps_up_to_the_map),
        CASE(only_urgent_writes_use_the_ballast),
        CASE(freed_pages_count_as_space_once_they_are_reusable),
        CASE(a_reader_whose_first_read_fails_is_not_listed),
        CASE(only_a_failure_of_the_disk_ends_all_writing),
        CASE(translates_lmdb_and_system_error_codes),
        CASE(opening_reports_what_is_damaged),
        CASE(a_map_that_does_not_fit_is_made_smaller),
        CASE(ballast_is_held_as_the_disk_allows),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/lmdb_env", tests, NULL, NULL);
}
