/* tests/storage/test_suspicion.c - how a guarded process ends, and what it records.
 *
 * Each case runs in a child process, which opens the store under a guard.
 */
#include "tests/lib/store_fixture.h"

#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>

#include "storage/suspicion.h"

enum {
    EXIT_SUSPECTED = 7,
    EXIT_FINAL = 8,
    CPU_MS = 1,
    WAIT_S = 120, /* Only ends a hang. */
    NOTHING = 0,
    LOG = 1 << SUSPICION_LOG,
    STATE = 1 << SUSPICION_STATE,
};

/* Runs `act` on a store with rows. `end` is an exit status, or minus a signal. */
static void expect_end(struct fixture *f, void (*act)(struct lmdb_store *ls), int end,
                       unsigned records)
{
    pid_t child;
    int status;

    (void)fixture_fill(f, 1, 200, 100);
    f->s->ops->close(f->s);
    f->s = NULL;
    child = fork();
    if (child == 0) {
        const struct suspicion_guard guard = {f->dir, "# ", "restart", EXIT_SUSPECTED};
        const struct sigaction usual = {.sa_handler = SIG_DFL};
        struct store *s;

        (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        (void)sigaction(SIGSEGV, &usual, NULL); /* cmocka has a handler. */
        (void)alarm(WAIT_S);
        suspicion_guard(&guard);
        if (suspicion_watch_start(CPU_MS) != 0 || store_dir_open(f->dir, &s) != 0) {
            _exit(1);
        }
        act(lmdb_store_of(s));
        suspicion_watch_stop();
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status), end);
    assert_int_equal(suspicion_is_recorded(f->dir, SUSPICION_LOG),
                     (records & LOG) != 0);
    assert_int_equal(suspicion_is_recorded(f->dir, SUSPICION_STATE),
                     (records & STATE) != 0);
}

/* Zeroes the leaf with row `number`. */
static void leaf_zero(struct lmdb_store *ls, uint32_t number)
{
    static const uint8_t zeros[LMDB_PAGE_BYTES_MAX];
    struct lmdb_env *e = &ls->state;
    struct arena arena;
    MDB_val key, value;

    arena_init(&arena, 4096, 0);
    key = lmdb_val(fixture_row_key(&arena, 1, 1, number));
    KV_ASSERT(lmdb_read_begin(e, &ls->state_reader) == 0);
    KV_ASSERT(mdb_get(ls->state_reader.txn, e->dbis[STATE_ROWS], &key, &value) == 0);
    lmdb_read_end(&ls->state_reader);
    KV_ASSERT(pwrite(e->fd, zeros, e->pages.bytes,
                     lmdb_page_of(&e->pages, value.mv_data) - e->map) > 0);
}

static void rows_read(struct lmdb_store *ls)
{
    const struct store_span all = {
        .group = 1, .kind = ROW_KV, .rows_max = 1000, .bytes_max = SIZE_MAX};
    struct arena arena;
    struct row *rows;
    uint32_t count;

    arena_init(&arena, 4096, 0);
    (void)lmdb_state_range(&ls->base, &all, &arena, &rows, &count);
}

static void read_over_a_zeroed_leaf(struct lmdb_store *ls)
{
    leaf_zero(ls, 200);
    rows_read(ls);
}

static void read_a_truncated_file(struct lmdb_store *ls)
{
    KV_ASSERT(ftruncate(ls->state.fd, (off_t)(2 * ls->state.pages.bytes)) == 0);
    rows_read(ls);
}

static void write_into_a_zeroed_leaf(struct lmdb_store *ls)
{
    bool more;

    leaf_zero(ls, 400); /* It also has the mark, which each commit writes. */
    (void)lmdb_state_drop(&ls->base, 1);
    (void)lmdb_state_sweep(&ls->base, &more);
}

static void crash_in_the_log(struct lmdb_store *ls)
{
    MDB_txn *txn;

    KV_ASSERT(lmdb_write_begin(&ls->log.rows.env, &(struct lmdb_demand){0}, &txn) == 0);
    (void)raise(SIGSEGV);
}

static void abort_after_transactions(struct lmdb_store *ls)
{
    rows_read(ls);
    KV_ASSERT(lmdb_state_drop(&ls->base, 1) == 0);
    KV_ASSERT(log_rows_probe(&ls->log.rows, 1) == 0);
    abort();
}

/* Creating a file fails here as it does without a free inode. */
static void crash_without_descriptors(struct lmdb_store *ls)
{
    (void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){0});
    crash_in_the_log(ls);
}

static void loop_in_a_damaged_file(struct lmdb_store *ls)
{
    leaf_zero(ls, 200);
    KV_ASSERT(lmdb_read_begin(&ls->state, &ls->state_reader) == 0);
    for (volatile bool is_endless = true; is_endless;) {
    }
}

/* Computes in a transaction until the watchdog has begun two checks. */
static void compute_in_a_sound_file(struct lmdb_store *ls)
{
    const struct suspicion_thread *watchdog = &suspicion_threads()[1];

    KV_ASSERT(lmdb_read_begin(&ls->state, &ls->state_reader) == 0);
    while (atomic_load(&watchdog->begun) < 2) {
    }
}

static void doubt_a_damaged_file(struct lmdb_store *ls)
{
    leaf_zero(ls, 200);
    suspicion_doubt_state();
    (void)pause();
}

static void crash_in_the_only_copy(struct lmdb_store *ls)
{
    suspicion_tolerate_state(EXIT_FINAL, "replace");
    read_over_a_zeroed_leaf(ls);
}

#define CASE(name, act, end, records)          \
    static void name(void **state)             \
    {                                          \
        expect_end(*state, act, end, records); \
    }

CASE(records_an_assertion_of_lmdb, read_over_a_zeroed_leaf, EXIT_SUSPECTED, STATE)
CASE(records_an_unreadable_page, read_a_truncated_file, EXIT_SUSPECTED, STATE)
CASE(records_a_write_that_meets_damage, write_into_a_zeroed_leaf, EXIT_SUSPECTED, STATE)
CASE(names_the_file_of_the_transaction, crash_in_the_log, EXIT_SUSPECTED, LOG)
CASE(records_without_a_new_file, crash_without_descriptors, EXIT_SUSPECTED, LOG)
CASE(ignores_an_abort_outside_transactions, abort_after_transactions, -SIGABRT, NOTHING)
CASE(ends_an_endless_loop, loop_in_a_damaged_file, EXIT_SUSPECTED, STATE)
CASE(lets_a_long_transaction_run, compute_in_a_sound_file, 0, NOTHING)
CASE(checks_a_doubted_state, doubt_a_damaged_file, EXIT_SUSPECTED, STATE)
CASE(a_crash_in_a_tolerated_state_is_final, crash_in_the_only_copy, EXIT_FINAL, STATE)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(records_an_assertion_of_lmdb),
        ON_LMDB(records_an_unreadable_page),
        ON_LMDB(records_a_write_that_meets_damage),
        ON_LMDB(names_the_file_of_the_transaction),
        ON_LMDB(records_without_a_new_file),
        ON_LMDB(ignores_an_abort_outside_transactions),
        ON_LMDB(ends_an_endless_loop),
        ON_LMDB(lets_a_long_transaction_run),
        ON_LMDB(checks_a_doubted_state),
        ON_LMDB(a_crash_in_a_tolerated_state_is_final),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
