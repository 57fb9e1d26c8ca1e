/* tests/storage/test_store_verify.c - the check of a data directory, and what a start
 * confirms. */
#include "tests/lib/store_fixture.h"

#include "storage/suspicion.h"

static const char state_file[] = "state/data.mdb";
static const char log_file[] = "log/data.mdb";

/* A closed store with rows and entries in group 1. */
struct stopped {
    struct fixture f;
    int dir;
};

static void store_stop(struct stopped *s)
{
    s->f.s->ops->close(s->f.s);
    s->f.s = NULL;
}

static int setup(void **state)
{
    struct stopped *s = calloc(1, sizeof *s);

    fixture_open(&s->f, false);
    s->dir = open(s->f.dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    (void)fixture_fill(&s->f, 1, 200, 100);
    *state = s;
    return 0;
}

static int teardown(void **state)
{
    struct stopped *s = *state;

    close(s->dir);
    fixture_close(&s->f);
    free(s);
    return 0;
}

static void expect_results(struct stopped *s, enum verify_result log,
                           enum verify_result state)
{
    struct verify_report r;

    assert_int_equal(store_verify_all(s->f.dir, STORE_DIR_GROUPS, &r), 0);
    assert_int_equal(r.log.result, log);
    assert_int_equal(r.state.result, state);
}

static struct kv_bytes file_load(struct stopped *s, const char *name)
{
    size_t bytes = (size_t)size_at(s->dir, name);
    uint8_t *data = arena_alloc(&s->f.arena, bytes);
    int fd = openat(s->dir, name, O_RDONLY | O_CLOEXEC);

    assert_int_equal(read(fd, data, bytes), bytes);
    close(fd);
    return kv_bytes(data, bytes);
}

static void record_make(struct stopped *s, const char *name)
{
    write_at(s->dir, name, 0, "", 0);
}

static void changes_no_file_of_a_sound_store(void **state)
{
    struct stopped *s = *state;
    const char *const names[] = {state_file, log_file, store_dir_journal(s->f.dir),
                                 "LOCK"};
    struct kv_bytes before[KV_ARRAY_COUNT(names)];
    struct verify_report r;

    assert_int_equal(store_verify_all(s->f.dir, STORE_DIR_GROUPS, &r), KV_EEXIST);
    record_make(s, "SUSPECT.state");
    assert_false(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, true, &r));
    store_stop(s);
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        before[i] = file_load(s, names[i]);
    }
    expect_results(s, VERIFY_SOUND, VERIFY_SOUND);
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        assert_true(kv_bytes_equal(before[i], file_load(s, names[i])));
    }
    assert_true(suspicion_is_recorded(s->f.dir, SUSPICION_STATE));
}

static void a_damaged_value_is_repairable_and_confirms_nothing(void **state)
{
    struct stopped *s = *state;
    struct lmdb_store *ls = lmdb_store_of(s->f.s);
    uint8_t key[LOG_ROWS_KEY_BYTES];
    struct verify_report r;

    assert_int_equal(store_dir_flush(s->f.s), 0);
    table_flip(&ls->state, STATE_ROWS, fixture_row_key(&s->f.arena, 1, 1, 2),
               &s->f.arena);
    table_flip(&ls->log.rows.env, LMDB_BULK, log_rows_span(1, 2, 1, 1, key).begin,
               &s->f.arena);
    store_stop(s);
    expect_results(s, VERIFY_REPAIRABLE, VERIFY_REPAIRABLE);
    assert_false(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, false, &r));
    record_make(s, "SUSPECT.state");
    record_make(s, "SUSPECT.log");
    assert_true(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, false, &r));
    assert_int_equal(r.state.result, VERIFY_SOUND);
    assert_int_equal(r.log.result, VERIFY_SOUND);
    assert_false(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, false, &r));
}

static void a_missing_row_shows_in_the_sums(void **state)
{
    struct stopped *s = *state;

    table_put(&lmdb_store_of(s->f.s)->state, STATE_ROWS,
              fixture_row_key(&s->f.arena, 1, 1, 2), (struct kv_bytes){0});
    store_stop(s);
    expect_results(s, VERIFY_SOUND, VERIFY_REPAIRABLE);
}

static void a_dropped_replica_is_sound(void **state)
{
    struct stopped *s = *state;

    assert_int_equal(s->f.s->ops->state_drop(s->f.s, 1), 0);
    store_stop(s);
    expect_results(s, VERIFY_SOUND, VERIFY_SOUND);
}

static void a_small_state_is_checked_without_a_record(void **state)
{
    struct stopped *s = *state;
    struct verify_report r;

    table_flip(&lmdb_store_of(s->f.s)->state, STATE_NODE, kv_bytes_str("identity"),
               &s->f.arena);
    store_stop(s);
    assert_true(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, false, &r));
    assert_int_equal(r.state.result, VERIFY_DAMAGED);
    record_make(s, "NEW");
    assert_false(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, true, &r));
    assert_int_equal(unlinkat(s->dir, "NEW", 0), 0);
}

/* The disk loses the write of the freelist's only page. */
static void a_large_state_is_checked_if_its_freelist_is_stale(void **state)
{
    struct stopped *s = *state;
    struct lmdb_env *e = &lmdb_store_of(s->f.s)->state;
    size_t page_bytes = e->pages.bytes;
    struct kv_bytes old;
    struct verify_report r;
    size_t meta, root;

    for (uint32_t i = 0; i < 10; i++) {
        table_put(e, STATE_NODE, kv_bytes_str("other"), kv_bytes_str("value"));
    }
    old = file_load(s, state_file);
    table_put(e, STATE_ROWS, fixture_row_key(&s->f.arena, 1, 1, 2),
              (struct kv_bytes){0});
    meta = e->shared.txn_id % 2 * page_bytes;
    root = kv_get_u64le(file_load(s, state_file).data + meta + 80) * page_bytes;
    store_stop(s);
    truncate_at(s->dir, state_file, 2 * VERIFY_BYTES_MAX);
    assert_true(store_verify_state_freelist(s->dir));
    assert_true(root < old.len);
    write_at(s->dir, state_file, (int64_t)root, old.data + root, page_bytes);
    assert_true(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, false, &r));
    assert_int_equal(r.state.result, VERIFY_DAMAGED);
    suspicion_predict(s->f.dir, STORE_DIR_GROUPS, &r);
    assert_int_equal(r.state.result, VERIFY_DAMAGED);
}

static void the_record_of_a_damaged_log_stays(void **state)
{
    struct stopped *s = *state;
    struct verify_report r;

    store_stop(s);
    write_at(s->dir, log_file, 16, "none", 4);
    record_make(s, "SUSPECT.log");
    assert_true(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, false, &r));
    assert_int_equal(r.log.result, VERIFY_DAMAGED);
    assert_true(suspicion_is_recorded(s->f.dir, SUSPICION_LOG));
    suspicion_predict(s->f.dir, STORE_DIR_GROUPS, &r);
    assert_int_equal(r.log.result, VERIFY_DAMAGED);
}

/* The disk loses the meta page of a checkpoint, after which the log is compacted. */
static void a_state_that_is_older_than_its_log_is_damaged(void **state)
{
    struct stopped *s = *state;
    struct kv_bytes old = file_load(s, state_file);
    size_t page_bytes = lmdb_store_of(s->f.s)->state.pages.bytes;
    struct state_meta meta = fixture_fill(&s->f, 2, 1, 1);
    struct log_write compact = {.group = 2, .compact_to = &meta.applied};
    struct verify_report r;

    assert_int_equal(s->f.s->ops->log_write(s->f.s, &compact, 1), 0);
    store_stop(s);
    write_at(s->dir, state_file, 0, old.data, 2 * page_bytes);
    assert_true(suspicion_confirm(s->f.dir, STORE_DIR_GROUPS, true, &r));
    assert_int_equal(r.log.result, VERIFY_SOUND);
    assert_int_equal(r.state.result, VERIFY_DAMAGED);
}

static void a_missing_or_foreign_state_is_not_damaged(void **state)
{
    struct stopped *s = *state;
    struct store_identity other;
    uint8_t record[META_IDENTITY_BYTES_MAX];
    struct store *refused;

    assert_int_equal(s->f.s->ops->identity_load(s->f.s, &other), 0);
    other.incarnation++;
    table_put(&lmdb_store_of(s->f.s)->state, STATE_NODE, kv_bytes_str("identity"),
              kv_bytes(record, meta_identity_encode(&other, record)));
    store_stop(s);
    expect_results(s, VERIFY_SOUND, VERIFY_LOST);
    assert_int_equal(unlinkat(s->dir, state_file, 0), 0);
    expect_results(s, VERIFY_SOUND, VERIFY_LOST);
    assert_int_equal(store_dir_open(s->f.dir, &refused), KV_ELOST);
    expect_results(s, VERIFY_SOUND, VERIFY_LOST);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(changes_no_file_of_a_sound_store),
        TEST(a_damaged_value_is_repairable_and_confirms_nothing),
        TEST(a_missing_row_shows_in_the_sums),
        TEST(a_dropped_replica_is_sound),
        TEST(a_small_state_is_checked_without_a_record),
        TEST(a_large_state_is_checked_if_its_freelist_is_stale),
        TEST(the_record_of_a_damaged_log_stays),
        TEST(a_state_that_is_older_than_its_log_is_damaged),
        TEST(a_missing_or_foreign_state_is_not_damaged),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
