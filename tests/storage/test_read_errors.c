/* tests/storage/test_read_errors.c - a file that cannot be read may be intact, so a
 * start neither changes it nor calls it damaged. */
#include "tests/lib/fault_interpose.h"

#include "tests/lib/store_fixture.h"

#include "storage/suspicion.h"

enum {
    GROUP = 1,
};

static const char state_file[] = "state/data.mdb";
static const char log_file[] = "log/data.mdb";

/* A closed store whose journal has commits. */
static int setup(void **state)
{
    struct fixture *f;

    (void)fixture_setup_lmdb(state);
    f = *state;
    (void)fixture_fill(f, GROUP, 200, 100);
    assert_int_equal(f->s->ops->note_save(f->s, "generation", kv_bytes_str("kept")), 0);
    f->s->ops->close(f->s);
    f->s = NULL;
    fault_io_begin(f->dir);
    return 0;
}

static int teardown(void **state)
{
    fault_io_begin("");
    return fixture_teardown(state);
}

static void expect_results(struct fixture *f, enum verify_result log,
                           enum verify_result state)
{
    struct verify_report r;

    assert_int_equal(store_verify_all(f->dir, STORE_DIR_GROUPS, &r), 0);
    assert_int_equal(r.log.result, log);
    assert_int_equal(r.state.result, state);
}

/* Opens and closes the store. If it opens, it must have its entries and its note. */
static int start(struct fixture *f, bool state_is_damaged)
{
    const struct store_options o = {.dir = f->dir,
                                    .map_bytes = 64 * 1024 * 1024,
                                    .reserve_bytes = 64 * 1024,
                                    .groups_max = STORE_DIR_GROUPS,
                                    .state_is_damaged = state_is_damaged};
    uint8_t note[8];
    char text[400];
    struct store *s;
    size_t len;
    int rc = store_dir_open_as(&o, &s, text, sizeof text);

    if (rc == 0) {
        assert_int_equal(head_of(s, GROUP).last.pos.index, 3);
        assert_int_equal(s->ops->note_load(s, "generation", note, sizeof note, &len),
                         0);
        assert_false(store_rebuild_get(s).notes_are_lost);
        s->ops->close(s);
    }
    return rc;
}

static void a_failing_disk_confirms_no_damage(void **state)
{
    struct fixture *f = *state;
    struct verify_report r;

    fault_io_unreadable(log_file, 0, INT64_MAX, 0);
    expect_results(f, VERIFY_UNREADABLE, VERIFY_SOUND);
    fault_io_unreadable(".journal", 0, INT64_MAX, 0);
    expect_results(f, VERIFY_UNREADABLE, VERIFY_SOUND);
    /* The disk may also fail in the middle of the check. */
    for (uint32_t spared = 0; spared < 8; spared++) {
        fault_io_unreadable(state_file, 0, INT64_MAX, spared);
        assert_true(suspicion_confirm(f->dir, STORE_DIR_GROUPS, false, &r));
        assert_int_equal(r.state.result, VERIFY_UNREADABLE);
    }
    fault_io_unreadable(NULL, 0, 0, 0);
    expect_results(f, VERIFY_SOUND, VERIFY_SOUND);
}

static void only_a_bad_block_of_the_state_is_damage(void **state)
{
    struct fixture *f = *state;

    for (int64_t at = 0; at <= LMDB_PAGE; at += LMDB_PAGE) {
        fault_io_unreadable(state_file, at, at + LMDB_PAGE, 0);
        expect_results(f, VERIFY_SOUND, VERIFY_DAMAGED);
        fault_io_unreadable(log_file, at, at + LMDB_PAGE, 0);
        expect_results(f, VERIFY_UNREADABLE, VERIFY_SOUND);
    }
}

/* The disk fails at each read in turn, also at the one that precedes the rewrite of
 * the last commit. */
static void the_journal_survives_a_failing_disk(void **state)
{
    struct fixture *f = *state;
    int rc = KV_EIO;

    for (uint32_t spared = 0; rc == KV_EIO; spared++) {
        fault_io_unreadable(".journal", 0, INT64_MAX, spared);
        rc = start(f, false);
        assert_true(rc == KV_EIO || (rc == 0 && spared > 0));
        fault_io_unreadable(NULL, 0, 0, 0);
        if (spared % 16 == 0 || rc == 0) {
            expect_results(f, VERIFY_SOUND, VERIFY_SOUND);
        }
    }
    assert_int_equal(start(f, false), 0);
}

static void unreadable_notes_are_replaced_only_from_the_state(void **state)
{
    struct fixture *f = *state;

    fault_io_unreadable(NOTES_COPY_FILE, 0, INT64_MAX, 0);
    assert_int_equal(start(f, false), 0);
    assert_int_equal(start(f, true), KV_EIO);
    fault_io_unreadable(NULL, 0, 0, 0);
    assert_int_equal(start(f, true), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_failing_disk_confirms_no_damage),
        TEST(only_a_bad_block_of_the_state_is_damage),
        TEST(the_journal_survives_a_failing_disk),
        TEST(unreadable_notes_are_replaced_only_from_the_state),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
