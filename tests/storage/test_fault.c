/* tests/storage/test_fault.c - the nth call fails, for every n.
 *
 * A fixed row of verbs runs again and again; in run n the nth system call, call of
 * LMDB or allocation fails. KV_ENOSPACE must have changed nothing, and the same verb
 * must succeed when it is made again. After anything else the store is closed, as the
 * process would end, and opened: it holds what it held before the verb, or after it.
 * What a system may do without failing changes nothing.
 */
#include "tests/lib/fault_interpose.h"

#include <setjmp.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>
#include <dlfcn.h>
#include <errno.h>
#include <lmdb.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/fault_script.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

enum {
    FAULT_STRIDE = (STORE_DIR_SLOW ? 4 : 1) * STORE_DIR_STRIDE
};

/* ---- memory, of which there is none the nth time ---- */

static struct {
    uint64_t calls;
    uint64_t fail_at; /* 0: there always is. */
    bool is_ours;     /* What a test takes does not count. */
} memory;

static void memory_fail(uint64_t nth, int code)
{
    (void)code;
    memory.calls = 0;
    memory.fail_at = nth;
}

static const char *memory_failed(void)
{
    return memory.fail_at != 0 && memory.calls >= memory.fail_at ? "malloc" : "";
}

static bool memory_fails(void)
{
    return !memory.is_ours && ++memory.calls == memory.fail_at;
}

/* The Makefile puts these between the store and those that they are named after. */
void *__real_kv_mem_zalloc(size_t bytes);
void *__wrap_kv_mem_zalloc(size_t bytes);
void *__wrap_kv_mem_zalloc(size_t bytes)
{
    return memory_fails() ? NULL : __real_kv_mem_zalloc(bytes);
}

void *__real_kv_mem_realloc(void *old, size_t bytes);
void *__wrap_kv_mem_realloc(void *old, size_t bytes);
void *__wrap_kv_mem_realloc(void *old, size_t bytes)
{
    return memory_fails() ? NULL : __real_kv_mem_realloc(old, bytes);
}

void *__real_arena_alloc(struct arena *a, size_t bytes);
void *__wrap_arena_alloc(struct arena *a, size_t bytes);
void *__wrap_arena_alloc(struct arena *a, size_t bytes)
{
    return memory_fails() ? NULL : __real_arena_alloc(a, bytes);
}

struct kv_bytes __real_model_record(const struct raft_meta *prev, raft_term term,
                                    uint64_t time_ms, uint32_t payload_bytes,
                                    uint64_t seed, struct raft_meta *out);
struct kv_bytes __wrap_model_record(const struct raft_meta *prev, raft_term term,
                                    uint64_t time_ms, uint32_t payload_bytes,
                                    uint64_t seed, struct raft_meta *out);
struct kv_bytes __wrap_model_record(const struct raft_meta *prev, raft_term term,
                                    uint64_t time_ms, uint32_t payload_bytes,
                                    uint64_t seed, struct raft_meta *out)
{
    struct kv_bytes record;

    memory.is_ours = true;
    record = __real_model_record(prev, term, time_ms, payload_bytes, seed, out);
    memory.is_ours = false;
    return record;
}

/* ---- LMDB's writing calls, of which the nth may fail ---- */

static struct {
    uint64_t calls;
    uint64_t fail_at; /* 0: none. */
    int fail_code;
    const char *failed;
} lmdb = {.failed = ""};

static void lmdb_fail(uint64_t nth, int code)
{
    lmdb.calls = 0;
    lmdb.fail_at = nth;
    lmdb.fail_code = code;
    lmdb.failed = "";
}

static bool lmdb_fails(const char *name)
{
    lmdb.calls++;
    if (lmdb.calls != lmdb.fail_at) {
        return false;
    }
    lmdb.failed = name;
    return true;
}

/* Stores the library's own function in the pointer at `out`. */
static void lmdb_real(const char *name, void *out)
{
    void *found = dlsym(RTLD_NEXT, name);

    assert_non_null(found);
    memcpy(out, &found, sizeof found);
}

int mdb_put(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *data, unsigned flags)
{
    int (*real)(MDB_txn *, MDB_dbi, MDB_val *, MDB_val *, unsigned);

    lmdb_real("mdb_put", &real);
    return lmdb_fails("mdb_put") ? lmdb.fail_code : real(txn, dbi, key, data, flags);
}

int mdb_del(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *data)
{
    int (*real)(MDB_txn *, MDB_dbi, MDB_val *, MDB_val *);

    lmdb_real("mdb_del", &real);
    return lmdb_fails("mdb_del") ? lmdb.fail_code : real(txn, dbi, key, data);
}

int mdb_cursor_put(MDB_cursor *cursor, MDB_val *key, MDB_val *data, unsigned flags)
{
    int (*real)(MDB_cursor *, MDB_val *, MDB_val *, unsigned);

    lmdb_real("mdb_cursor_put", &real);
    return lmdb_fails("mdb_cursor_put") ? lmdb.fail_code
                                        : real(cursor, key, data, flags);
}

int mdb_cursor_del(MDB_cursor *cursor, unsigned flags)
{
    int (*real)(MDB_cursor *, unsigned);

    lmdb_real("mdb_cursor_del", &real);
    return lmdb_fails("mdb_cursor_del") ? lmdb.fail_code : real(cursor, flags);
}

int mdb_txn_begin(MDB_env *env, MDB_txn *parent, unsigned flags, MDB_txn **out)
{
    int (*real)(MDB_env *, MDB_txn *, unsigned, MDB_txn **);

    lmdb_real("mdb_txn_begin", &real);
    return lmdb_fails("mdb_txn_begin") ? lmdb.fail_code : real(env, parent, flags, out);
}

int mdb_txn_commit(MDB_txn *txn)
{
    int (*real)(MDB_txn *);

    lmdb_real("mdb_txn_commit", &real);
    if (lmdb_fails("mdb_txn_commit")) {
        mdb_txn_abort(txn);
        return lmdb.fail_code;
    }
    return real(txn);
}

/* ---- the runs ---- */

struct prints {
    uint64_t log;
    uint64_t state;
};

struct faults {
    struct fault_script script;
    char empty[STORE_DIR_BYTES]; /* A store that was made and closed. */
    char dir[STORE_DIR_BYTES];
    struct prints expect[SCRIPT_STEPS_MAX + 1]; /* After so many steps. */
    uint64_t retried;
    uint64_t reopened;
};

static struct prints prints_of(struct store *s)
{
    return (struct prints){model_print_log(s), model_print_state(s)};
}

static bool same(struct prints a, struct prints b)
{
    return a.log == b.log && a.state == b.state;
}

static struct store *begin(struct faults *f)
{
    struct store *s;

    fault_io_begin("");
    store_dir_remove(f->dir);
    store_dir_copy(f->empty, f->dir);
    fault_io_begin(f->dir);
    fault_io_skip_syncs(true);
    assert_int_equal(store_dir_open(f->dir, &s), 0);
    return s;
}

static void faults_open(struct faults *f, uint64_t journal_bytes)
{
    struct store *s;

    *f = (struct faults){0};
    lmdb_fail(0, 0);
    fault_io_begin("");
    fault_script_open(&f->script);
    store_dir_make_fast(f->empty);
    store_dir_make_fast(f->dir);
    assert_int_equal(store_dir_open_journal(f->empty, journal_bytes, &s), 0);
    s->ops->close(s);
    s = begin(f);
    f->expect[0] = prints_of(s);
    for (uint32_t i = 0; i < f->script.steps; i++) {
        int rc = fault_script_step(&f->script, s, i);

        if (rc != 0) {
            fail_msg("step %s: %s", fault_script_name(&f->script, i), kv_err_name(rc));
        }
        f->expect[i + 1] = prints_of(s);
    }
    s->ops->close(s);
}

static void faults_close(struct faults *f)
{
    fault_io_begin("");
    lmdb_fail(0, 0);
    fault_script_close(&f->script);
    store_dir_remove(f->empty);
    store_dir_remove(f->dir);
}

/* The rest of the script comes to the same end. A snapshot that was on its way is sent
 * from the beginning. */
static void go_on(struct faults *f, struct store *s, uint32_t step, uint64_t n)
{
    bool is_installed = same(prints_of(s), f->expect[23]);

    for (uint32_t i = is_installed             ? 23
                      : step > 18 && step < 23 ? 18
                                               : step;
         i < f->script.steps; i++) {
        int rc = fault_script_step(&f->script, s, i);

        if (rc != 0 && !(rc == KV_EINVAL && (i == 18 || i == 19))) {
            fail_msg("n=%llu: step %s after a restart: %s", (unsigned long long)n,
                     fault_script_name(&f->script, i), kv_err_name(rc));
        }
    }
    if (!same(prints_of(s), f->expect[f->script.steps])) {
        fail_msg("n=%llu: another end after a restart before step %s",
                 (unsigned long long)n, fault_script_name(&f->script, step));
    }
}

/* After a step that failed for good: closes, opens, compares. A log reset that was left
 * undone is finished by opening, so one step more may be there. */
static void reopen_and_compare(struct faults *f, struct store *s, uint32_t step,
                               uint64_t n, const char *call)
{
    struct prints now;

    s->ops->close(s);
    fault_io_begin(f->dir);
    fault_io_skip_syncs(true);
    lmdb_fail(0, 0);
    assert_int_equal(store_dir_open(f->dir, &s), 0);
    now = prints_of(s);
    f->reopened++;
    /* Steps 20 to 22 are install, reset, mark_clear: opening goes through to their
     * end. */
    if (!same(now, f->expect[step]) && !same(now, f->expect[step + 1]) &&
        !(step >= 20 && step <= 22 && same(now, f->expect[23]))) {
        fail_msg("n=%llu: %s failed in step %s: neither before nor after",
                 (unsigned long long)n, call, fault_script_name(&f->script, step));
    }
    go_on(f, s, same(now, f->expect[step]) ? step : step + 1, n);
    s->ops->close(s);
}

/* ---- what may fail ---- */

struct kind {
    const char *name;
    void (*arm)(uint64_t nth, int code); /* 0: none. */
    const char *(*failed)(void);         /* "": nothing did. */
    int code;
    bool is_room; /* KV_ENOSPACE: nothing has changed, and a second try works. */
};

static const char *lmdb_failed(void)
{
    return lmdb.failed;
}

static const struct kind kinds[] = {
    {"EIO", fault_io_fail, fault_io_failed, EIO, false},
    {"ENOSPC", fault_io_fail, fault_io_failed, ENOSPC, true},
    {"EIO of LMDB", lmdb_fail, lmdb_failed, EIO, false},
    {"MDB_MAP_FULL", lmdb_fail, lmdb_failed, MDB_MAP_FULL, true},
    {"no memory", memory_fail, memory_failed, 0, false},
};

/* The verb said that there is no room: nothing has changed, and now there is. */
static int step_again(struct faults *f, const struct kind *k, struct store *s,
                      uint64_t n, uint32_t i)
{
    const char *name = fault_script_name(&f->script, i);
    int rc;

    if (!same(prints_of(s), f->expect[i])) {
        fail_msg("n=%llu: %s: step %s said KV_ENOSPACE but changed something",
                 (unsigned long long)n, k->failed(), name);
    }
    f->retried++;
    rc = fault_script_step(&f->script, s, i);
    if (rc == KV_EINVAL && i == 19) { /* The chunk is there already. */
        rc = 0;
    }
    if (rc != 0) {
        fail_msg("n=%llu: %s: step %s again: %s", (unsigned long long)n, k->failed(),
                 name, kv_err_name(rc));
    }
    return rc;
}

/* Runs the script, in which the nth call fails. False: there are not so many. */
static bool script_run(struct faults *f, const struct kind *k, uint64_t n)
{
    struct store *s = begin(f);
    bool has_failed = false;

    k->arm(n, k->code);
    for (uint32_t i = 0; i < f->script.steps; i++) {
        int rc = fault_script_step(&f->script, s, i);
        int os_error = errno;
        const char *call = k->failed();
        /* A sweep whose transaction was aborted for lack of space returns 0. */
        bool may_give_up =
            k->is_room && strcmp(fault_script_name(&f->script, i), "sweep") == 0;

        /* A sync must not be repeated: what it was about is lost. */
        if (rc == 0 && !has_failed && !may_give_up && strstr(call, "sync") != NULL) {
            fail_msg("n=%llu: step %s passed over a %s that failed",
                     (unsigned long long)n, fault_script_name(&f->script, i), call);
        }
        if (rc == KV_EIO && os_error != k->code) {
            fail_msg("n=%llu: %s failed in step %s, but errno is %d",
                     (unsigned long long)n, call, fault_script_name(&f->script, i),
                     os_error);
        }
        /* A failed write must not be repeated silently. */
        assert_false(rc == 0 && !has_failed && k->code == EIO &&
                     strstr(call, "write") != NULL);
        has_failed = call[0] != 0;
        assert_true(rc == 0 || has_failed);
        if (rc == KV_ENOSPACE && k->is_room) {
            rc = step_again(f, k, s, n, i);
        }
        if (rc != 0) {
            k->arm(0, 0);
            reopen_and_compare(f, s, i, n, call);
            return true;
        }
    }
    k->arm(0, 0);
    if (!same(prints_of(s), f->expect[f->script.steps])) {
        fail_msg("n=%llu: %s was swallowed and changed the end", (unsigned long long)n,
                 k->name);
    }
    s->ops->close(s);
    return has_failed;
}

static void script_fails_at_every_call(uint64_t journal_bytes)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        struct faults f;
        uint64_t n = 1;

        faults_open(&f, journal_bytes);
        while (!fault_sample_has(n / FAULT_STRIDE) || script_run(&f, &kinds[i], n)) {
            n += FAULT_STRIDE;
        }
        print_message("%s at each of %llu calls: %llu verbs tried again, %llu "
                      "reopened\n",
                      kinds[i].name, (unsigned long long)(n - 1),
                      (unsigned long long)f.retried, (unsigned long long)f.reopened);
        assert_true(n > 50);
        faults_close(&f);
    }
}

static void every_call_fails_once(void **unused)
{
    (void)unused;
    script_fails_at_every_call(STORE_DIR_JOURNAL_BYTES);
}

static void every_call_fails_once_without_a_journal(void **unused)
{
    (void)unused;
    script_fails_at_every_call(STORE_JOURNAL_NONE);
}

/* ---- flush, clean stop, and switching the journal off and on ---- */

/* Stops at the first error; the store is closed in any case. */
static int switches_run(struct faults *f, struct store *s)
{
    static const uint64_t sizes[] = {0, STORE_JOURNAL_NONE, STORE_DIR_JOURNAL_BYTES};
    bool more;
    int rc = s->ops->log_flush(s, &more);

    rc = rc == 0 ? store_seal(s) : rc;
    s->ops->close(s);
    for (size_t i = 0; rc == 0 && i < KV_ARRAY_COUNT(sizes); i++) {
        rc = store_dir_open_journal(f->dir, sizes[i], &s);
        if (rc == 0) {
            s->ops->close(s);
        }
    }
    return rc;
}

static void no_failure_in_a_flush_stop_or_switch_loses_a_commit(void **unused)
{
    const uint32_t steps = 9; /* Entries, a compaction, a truncation and votes. */
    struct faults f;

    (void)unused;
    faults_open(&f, STORE_DIR_JOURNAL_BYTES);
    for (const struct kind *k = kinds; k < kinds + KV_ARRAY_COUNT(kinds); k++) {
        bool has_failed = true;
        uint64_t n = 1;

        for (; has_failed; n += FAULT_STRIDE) {
            struct store *s;
            int rc;

            if (!fault_sample_has(n / FAULT_STRIDE)) {
                continue;
            }
            s = begin(&f);
            for (uint32_t i = 0; i < steps; i++) {
                assert_int_equal(fault_script_step(&f.script, s, i), 0);
            }
            k->arm(n, k->code);
            rc = switches_run(&f, s);
            has_failed = k->failed()[0] != 0;
            k->arm(0, 0);
            assert_true(rc == 0 || has_failed);
            assert_int_equal(store_dir_open(f.dir, &s), 0);
            assert_true(same(prints_of(s), f.expect[steps]));
            s->ops->close(s);
        }
        assert_true(n > 50);
    }
    faults_close(&f);
}

/* ---- what is no fault ---- */

static const struct {
    const char *name;
    struct fault_io_odd odd;
} systems[] = {
    {"does long reads and writes in halves", {.halves = true}},
    {"interrupts each call once", {.interrupts = 1}},
    {"interrupts each call twice", {.interrupts = 2, .halves = true}},
    {"cannot allocate space", {.no_fallocate = EOPNOTSUPP}},
    {"has no call for that", {.no_fallocate = ENOSYS}},
    {"writes through its memory only", {.direct = FAULT_IO_NO_DIRECT_OPEN}},
    {"says so late", {.direct = FAULT_IO_NO_DIRECT_WRITE}},
};

/* What a store has written is the same for the next one, whatever system is below it.
 * Steps 18 to 22 bring a snapshot, which another start would take up elsewhere. */
static void odd_systems_change_nothing(void **unused)
{
    struct faults f;

    (void)unused;
    faults_open(&f, STORE_DIR_JOURNAL_BYTES);
    for (size_t k = 0; k < KV_ARRAY_COUNT(systems); k++) {
        struct store *s = begin(&f);

        fault_io_be_odd(&systems[k].odd);
        for (uint32_t i = 0; i < f.script.steps; i++) {
            int rc = fault_script_step(&f.script, s, i);

            if (rc == 0 && (i < 18 || i > 21)) {
                s->ops->close(s);
                rc = store_dir_open(f.dir, &s);
            }
            if (rc != 0 || !same(prints_of(s), f.expect[i + 1])) {
                fail_msg("the system %s: step %s left something else (%s)",
                         systems[k].name, fault_script_name(&f.script, i),
                         rc == 0 ? "" : kv_err_name(rc));
            }
        }
        s->ops->close(s);
    }
    faults_close(&f);
}

/* Opens a folder while the nth call fails, then again. False: there are not so many. */
static bool open_twice(struct faults *f, const struct kind *k, uint64_t n, bool is_new)
{
    struct store *s = begin(f);
    bool has_failed;
    int rc;

    assert_int_equal(fault_script_step(&f->script, s, 0), 0);
    s->ops->close(s);
    if (is_new) {
        fault_io_begin("");
        store_dir_remove(f->dir);
        fault_io_begin(f->dir);
        fault_io_skip_syncs(true);
    }
    k->arm(n, k->code);
    rc = store_dir_open(f->dir, &s);
    has_failed = k->failed()[0] != 0;
    if (rc == KV_ENOSPACE && !k->is_room) {
        fail_msg("%s failed: %s", k->failed(), kv_err_name(rc));
    }
    if (rc == KV_EIO && k->code == ENOSPC) {
        fail_msg("%s found no space, but the open reports an I/O error", k->failed());
    }
    k->arm(0, 0);
    if (rc == 0) { /* Then it must work. */
        struct store_scrub scrubbed;
        bool more;

        assert_int_equal(s->ops->log_write(s, &(struct log_write){.urgent = true}, 1),
                         0);
        assert_int_equal(store_sweep_step(s, &more), 0);
        assert_int_equal(s->ops->scrub(s, 1 << 20, &scrubbed), 0);
        s->ops->close(s);
    }
    assert_int_equal(store_dir_open(f->dir, &s), 0);
    assert_true(same(prints_of(s), f->expect[is_new ? 0 : 1]));
    s->ops->close(s);
    return has_failed;
}

/* Opening an existing directory, and making a new one. */
static void open_fails_at_every_call(void **unused)
{
    (void)unused;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(kinds); i++) {
        struct faults f;
        uint64_t n = 1;

        faults_open(&f, STORE_DIR_JOURNAL_BYTES);
        while (!fault_sample_has(n / FAULT_STRIDE) ||
               open_twice(&f, &kinds[i / 2], n, i % 2 != 0)) {
            n += FAULT_STRIDE;
        }
        print_message("%s at each of %llu calls\n", kinds[i / 2].name,
                      (unsigned long long)(n - 1));
        assert_true(n > 5);
        faults_close(&f);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_call_fails_once),
        cmocka_unit_test(every_call_fails_once_without_a_journal),
        cmocka_unit_test(no_failure_in_a_flush_stop_or_switch_loses_a_commit),
        cmocka_unit_test(odd_systems_change_nothing),
        cmocka_unit_test(open_fails_at_every_call),
    };

    step_size_set(
        UINT32_MAX); /* Each step is a place to fail: small ones are too many. */
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/fault", tests, NULL, NULL);
}
