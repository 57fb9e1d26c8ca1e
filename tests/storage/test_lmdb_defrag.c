/* tests/storage/test_lmdb_defrag.c - defragmentation, and when it runs. */
#include "tests/lib/store_fixture.h"

#include <pthread.h>

#include "storage/lmdb_defrag.h"
#include "storage/state.h"

enum {
    GROUP = MODEL_GROUPS, /* The model does not write it. */
    ROWS = 2000,
    MINUTE_MS = 60 * 1000,
};

static uint64_t now_ms;

static struct store_reclaim reclaim(struct fixture *b)
{
    struct store_reclaim done;
    char text[300];

    now_ms += 1000;
    assert_int_equal(b->s->ops->reclaim(b->s, now_ms, &done), 0);
    assert_int_equal(store_check_files(b->s, b->dir, text, sizeof text), 0);
    return done;
}

/* Returns how often the file was replaced during so many calls. */
static uint32_t replacements(struct fixture *b, const char *file, uint32_t calls)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < calls; i++) {
        struct store_reclaim done = reclaim(b);

        assert_int_equal(done.result, 0);
        count += done.file != NULL && strcmp(done.file, file) == 0;
    }
    return count;
}

/* Checkpoints the rows [begin, end) of GROUP with values of `bytes`; 0 deletes them. */
static void rows_set(struct fixture *b, uint32_t begin, uint32_t end, size_t bytes)
{
    static const uint8_t value[5000];
    struct state_frozen frozen;
    struct state *st;
    bool existed;

    assert_int_equal(state_open(b->s, GROUP, 16 << 20, &st), 0);
    for (uint32_t i = begin; i < end; i++) {
        struct row row = {.kind = ROW_KV,
                          .key = fixture_key(&b->arena, i),
                          .value = kv_bytes(value, bytes)};

        assert_int_equal(bytes > 0 ? state_put(st, &row)
                                   : state_del(st, ROW_KV, row.key, &existed),
                         0);
    }
    assert_int_equal(state_freeze(st, &frozen), 0);
    assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, &frozen.meta, frozen.rows,
                                           frozen.rows_count),
                     0);
    state_close(st);
}

/* Leaves the first tenth of the rows, in a file that had all of them. */
static void state_shrink(struct fixture *b)
{
    rows_set(b, 0, ROWS, 200);
    (void)reclaim(b);
    rows_set(b, ROWS / 10, ROWS, 0);
}

static int setup(void **state)
{
    (void)fixture_setup_lmdb(state);
    (void)fixture_fill(*state, GROUP, 0, 0);
    return 0;
}

static int64_t size_of(struct fixture *b, const char *file)
{
    return size_at(lmdb_store_of(b->s)->dir_fd, file);
}

static void writes_during_the_copy_are_in_the_new_files(void **state)
{
    struct fixture *b = *state;
    struct lmdb_store *ls = lmdb_store_of(b->s);
    uint32_t replaced[2] = {0};
    uint64_t log, rows;
    struct store_model m;

    model_init(&m, b->s, 3);
    rows_set(b, 0, 300, 200);
    for (uint32_t i = 0; i < 600; i++) {
        struct store_reclaim done;

        model_step(&m);
        /* The same count of rows with other values: only the contents can tell. */
        rows_set(b, i * 7 % 290, i * 7 % 290 + 10, i % 5 == 0 ? 4500 : 100 + i % 50);
        assert_int_equal(store_dir_flush(b->s), 0);
        log = model_print_log(b->s);
        rows = model_print_state(b->s);
        ls->reclaim.state = ls->reclaim.log = (struct reclaim_file){0};
        (replaced[0] <= replaced[1] ? &ls->reclaim.state : &ls->reclaim.log)
            ->peak_bytes = 1 << 30;
        done = reclaim(b);
        assert_int_equal(done.result, 0);
        if (done.file != NULL) {
            replaced[done.file[0] == 'l']++;
            assert_int_equal(model_print_log(b->s), log);
            assert_int_equal(model_print_state(b->s), rows);
            model_check(&m);
        }
        if (replaced[1] == 3) {
            break;
        }
    }
    assert_true(replaced[0] >= 3 && replaced[1] == 3);
    model_close(&m);
    assert_int_equal(fixture_reopen(b), 0);
    assert_int_equal(model_print_log(b->s), log);
    assert_int_equal(model_print_state(b->s), rows);
}

static void compacted_entries_return_their_space(void **state)
{
    struct fixture *b = *state;
    struct history h = {0};
    struct raft_base base;
    int64_t full;

    history_make(&h, &b->arena, 1, 1, HISTORY_ENTRIES, 40000);
    history_store(&h, b->s, 1, 1, HISTORY_ENTRIES);
    assert_int_equal(store_dir_flush(b->s), 0);
    assert_int_equal(replacements(b, "log/data.mdb", 5), 0);
    full = size_of(b, "log/data.mdb");
    base = history_base(&h, HISTORY_ENTRIES - 2);
    assert_int_equal(b->s->ops->log_write(
                         b->s, &(struct log_write){.group = 1, .compact_to = &base}, 1),
                     0);
    for (bool more = true; more;) {
        assert_int_equal(store_sweep_step(b->s, &more), 0);
    }
    assert_int_equal(replacements(b, "log/data.mdb", 30), 1);
    assert_true(size_of(b, "log/data.mdb") < full / 4);
}

static void overwrites_do_not_trigger_it_and_regrowth_waits(void **state)
{
    struct fixture *b = *state;

    for (int i = 0; i < 20; i++) {
        rows_set(b, 0, ROWS, 200);
        assert_int_equal(replacements(b, "state/data.mdb", 3), 0);
    }
    state_shrink(b);
    assert_int_equal(replacements(b, "state/data.mdb", 20), 1);
    assert_true(size_of(b, "state/data.mdb") <= 512 * 1024);
    state_shrink(b);
    assert_int_equal(replacements(b, "state/data.mdb", 60), 0);
    now_ms += 10 * MINUTE_MS;
    assert_int_equal(replacements(b, "state/data.mdb", 20), 1);
}

static void the_directory_does_not_look_copied_afterwards(void **state)
{
    struct fixture *b = *state;
    uint64_t place = b->s->ops->place(b->s);

    for (int round = 0; round < 2; round++) {
        state_shrink(b);
        while (!reclaim(b).more) {
        }
        assert_int_equal(fixture_reopen(b), 0); /* Before the switch. */
        assert_int_equal(size_of(b, "state/defrag"), -1);
        assert_int_equal(b->s->ops->place(b->s), place);
        assert_int_equal(replacements(b, "state/data.mdb", 20), 1);
        assert_int_equal(fixture_reopen(b), 0);
        assert_int_equal(b->s->ops->place(b->s), place);
    }
}

static void the_switch_waits_for_a_snapshot_which_expires_later(void **state)
{
    struct fixture *b = *state;
    struct raft_snapshot snap;
    uint8_t byte;

    state_shrink(b);
    assert_int_equal(b->s->ops->snapshot_make(b->s, GROUP, &snap), KV_EAGAIN);
    assert_int_equal(replacements(b, "state/data.mdb", 20), 0);
    assert_int_equal(store_dir_snapshot(b->s, GROUP, &snap), 0);
    assert_int_equal(replacements(b, "state/data.mdb", 1), 1);
    for (int i = 0; i < 3; i++) {
        (void)replacements(b, "", 200);
        assert_int_equal(b->s->ops->snapshot_read(b->s, GROUP, snap.id, 0, 1, &byte),
                         0);
    }
    (void)replacements(b, "", 301);
    assert_int_equal(b->s->ops->snapshot_read(b->s, GROUP, snap.id, 0, 1, &byte),
                     KV_ENOTFOUND);
}

/* A copy would turn the damaged leaf into a well-formed one that lacks a row. */
static void a_damaged_leaf_is_not_copied(void **state)
{
    struct fixture *b = *state;
    struct lmdb_store *ls = lmdb_store_of(b->s);
    struct lmdb_reader r = {0};
    struct store_reclaim done = {0};
    MDB_val key = lmdb_val(fixture_row_key(&b->arena, GROUP, 1, 100)), value;
    const uint8_t *leaf;
    uint16_t lower;

    state_shrink(b);
    assert_int_equal(lmdb_read_begin(&ls->state, &r), 0);
    assert_int_equal(mdb_get(r.txn, ls->state.dbis[STATE_ROWS], &key, &value), 0);
    leaf = lmdb_page_of(&ls->state.pages, value.mv_data);
    lower = (uint16_t)((leaf[12] | leaf[13] << 8) - 2);
    write_at(ls->dir_fd, "state/data.mdb", leaf + 12 - ls->state.map, &lower,
             sizeof lower);
    lmdb_reader_close(&r);
    for (int i = 0; i < 20 && done.file == NULL; i++) {
        done = reclaim(b);
    }
    assert_int_equal(done.result, KV_EDAMAGED);
    assert_int_equal(size_of(b, "state/defrag"), -1);
    assert_int_equal(replacements(b, "state/data.mdb", 20), 0);
}

/* ---- other threads ---- */

struct readers {
    struct fixture *fixture;
    atomic_bool is_done;
    atomic_int failures;
};

static void *loop_thread(void *arg)
{
    struct readers *r = arg;
    struct store *s = r->fixture->s;
    struct store_span span = {
        .group = GROUP, .kind = ROW_KV, .rows_max = 50, .bytes_max = 1 << 20};
    struct arena arena;
    struct row row;

    arena_init(&arena, 4096, 0);
    for (uint32_t i = 0; !r->is_done; i++) {
        r->failures +=
            s->ops->state_get(s, GROUP, ROW_KV, fixture_key(&arena, i % (ROWS / 10)),
                              &arena, &row) != 0;
        r->failures += s->ops->log_meta(s, GROUP, 2, &(struct raft_meta){0}) != 0;
        (void)s->ops->span_is_warm(s, &span, i);
        arena_reset(&arena);
        (void)usleep(50);
    }
    arena_close(&arena);
    return NULL;
}

static void *other_threads(void *arg)
{
    struct readers *r = arg;
    struct store *s = r->fixture->s;
    const struct store_span span = {
        .group = GROUP, .kind = ROW_KV, .rows_max = 50, .bytes_max = 1 << 20};
    char text[300];

    for (raft_term term = 1; !r->is_done; term++) {
        const struct log_write vote = {.group = 1, .store_hard = true, .term = term};

        s->ops->spans_warm(s, &span);
        (void)s->ops->all_is_warm(s);
        r->failures += s->ops->log_write(s, &vote, 1) != 0;
        r->failures += store_check_files(s, r->fixture->dir, text, sizeof text) != 0;
        (void)usleep(50);
    }
    return NULL;
}

static void other_threads_continue_through_switches(void **state)
{
    struct fixture *b = *state;
    struct readers r = {.fixture = b};
    struct lmdb_store *ls;
    pthread_t threads[2];

    b->s->ops->close(b->s);
    assert_int_equal(store_dir_open_journal(b->dir, STORE_JOURNAL_NONE, &b->s), 0);
    ls = lmdb_store_of(b->s);
    state_shrink(b);
    assert_int_equal(pthread_create(&threads[0], NULL, loop_thread, &r), 0);
    assert_int_equal(pthread_create(&threads[1], NULL, other_threads, &r), 0);
    for (int i = 0; i < 40; i++) {
        struct store_reclaim done = {.more = true};

        pthread_mutex_lock(&ls->log.mover.lock);
        assert_int_equal(lmdb_defrag_begin(i % 2 == 0 ? &ls->state : &ls->log.rows.env),
                         0);
        pthread_mutex_unlock(&ls->log.mover.lock);
        while (done.more) {
            done = reclaim(b);
        }
        assert_int_equal(done.result, 0);
    }
    r.is_done = true;
    assert_int_equal(pthread_join(threads[0], NULL), 0);
    assert_int_equal(pthread_join(threads[1], NULL), 0);
    assert_int_equal(r.failures, 0);
    assert_int_equal(fixture_reopen(b), 0);
}

static void too_many_changed_keys_postpone_it_and_lose_no_write(void **state)
{
    static const uint8_t lowest[510];
    const MDB_val key = lmdb_val(kv_bytes(lowest, sizeof lowest));
    struct fixture *b = *state;
    uint64_t rows;

    state_shrink(b);
    while (!reclaim(b).more) {
    }
    for (size_t bytes = 0; bytes < 64 << 20; bytes += 2 + sizeof lowest) {
        lmdb_defrag_note(&lmdb_store_of(b->s)->state, &key);
    }
    rows_set(b, 0, 10, 100);
    rows = model_print_state(b->s);
    assert_int_equal(reclaim(b).result, KV_ENOMEM);
    assert_int_equal(size_of(b, "state/defrag"), -1);
    now_ms += 60 * MINUTE_MS;
    assert_int_equal(replacements(b, "state/data.mdb", 20), 1);
    assert_int_equal(model_print_state(b->s), rows);
}

int main(int argc, char **argv)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, setup, fixture_teardown)
    const struct CMUnitTest tests[] = {
        CASE(writes_during_the_copy_are_in_the_new_files),
        CASE(compacted_entries_return_their_space),
        CASE(overwrites_do_not_trigger_it_and_regrowth_waits),
        CASE(the_directory_does_not_look_copied_afterwards),
        CASE(the_switch_waits_for_a_snapshot_which_expires_later),
        CASE(a_damaged_leaf_is_not_copied),
        CASE(other_threads_continue_through_switches),
        CASE(too_many_changed_keys_postpone_it_and_lose_no_write),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/lmdb_defrag", tests, NULL, NULL);
}
