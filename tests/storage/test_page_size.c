/* tests/storage/test_page_size.c - stores created under kernels with large pages.
 *
 * LMDB takes the page size of a new file from sysconf(), which this test replaces.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "storage/lmdb_store.h"
#include "storage/store_verify.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

static long kernel_page_bytes = 4096;

/* Sanitizers call this too, before they are ready for instrumented code. */
__attribute__((no_sanitize_thread)) long sysconf(int name)
{
    return name == _SC_PAGESIZE                              ? kernel_page_bytes
           : name == _SC_SIGSTKSZ || name == _SC_MINSIGSTKSZ ? 64 * 1024
                                                             : -1;
}

#if !STORE_DIR_SLOW /* Sanitizers have their own mmap(). */
/* Maps LMDB's files 4 KiB past a multiple of the largest page size, as a kernel with
 * small pages may. */
void *mmap(void *at, size_t bytes, int prot, int flags, int fd, off_t offset)
{
    if (at == NULL && fd >= 0) {
        size_t room = bytes + 2 * LMDB_PAGE_BYTES_MAX;
        long free_at = syscall(SYS_mmap, NULL, room, PROT_NONE,
                               MAP_PRIVATE | MAP_ANONYMOUS, -1, 0L);

        assert_int_equal(munmap((void *)free_at, room), 0);
        at = (void *)((free_at | (LMDB_PAGE_BYTES_MAX - 1)) + 1 + LMDB_PAGE_BYTES_MIN);
    }
    return (void *)syscall(SYS_mmap, at, bytes, prot, flags, fd, offset);
}
#endif

/* Returns whether one pass of the scrubber finds damage. */
static bool scrub_finds_damage(struct store *s)
{
    struct store_scrub scrub = {0};

    while (scrub.round == 0 && !scrub.found) {
        assert_int_equal(s->ops->scrub(s, 1 << 20, &scrub), 0);
    }
    return scrub.found;
}

/* Hides the last row of the leaf that holds the first row of the state. */
static void row_hide(struct lmdb_store *ls)
{
    struct lmdb_reader r = {0};
    const uint8_t *page;
    MDB_cursor *cursor;
    MDB_val key, value;
    uint16_t lower;

    assert_int_equal(lmdb_read_begin(&ls->state, &r), 0);
    assert_int_equal(mdb_cursor_open(r.txn, ls->state.dbis[STATE_ROWS], &cursor), 0);
    assert_int_equal(mdb_cursor_get(cursor, &key, &value, MDB_FIRST), 0);
    page = lmdb_page_of(&ls->state.pages, key.mv_data);
    memcpy(&lower, page + 12, sizeof lower);
    lower -= 2;
    assert_int_equal(pwrite(ls->state.fd, &lower, 2, page + 12 - ls->state.map), 2);
    mdb_cursor_close(cursor);
    lmdb_reader_close(&r);
}

static void store_works(long kernel_bytes, size_t lmdb_bytes, uint64_t journal_bytes)
{
    /* The span starts after all rows of group 0. */
    struct store_span span = {.kind = UINT8_MAX, .rows_max = 1, .bytes_max = 1 << 20};
    char dir[STORE_DIR_BYTES];
    struct store_model m;
    struct store_stats stats;
    struct verify_report report;
    struct store *s;

    kernel_page_bytes = kernel_bytes;
    store_dir_make_fast(dir);
    assert_int_equal(store_dir_open_journal(dir, journal_bytes, &s), 0);
    model_init(&m, s, 1);
    m.value_bytes_max = 40000; /* Inline values, and values on overflow pages. */
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 300; i++) {
            model_step(&m);
        }
        model_check(&m);
        assert_int_equal(store_seal(s), 0);
        s->ops->close(s);
        assert_int_equal(store_verify_all(dir, STORE_DIR_GROUPS, &report), 0);
        assert_string_equal(report.log.text, "");
        assert_string_equal(report.state.text, "");
        kernel_page_bytes = 4096; /* The directory moves to another machine. */
        assert_int_equal(store_dir_open(dir, &s), 0);
        model_reopened(&m, s);
        model_check(&m);
    }
    assert_int_equal(lmdb_store_of(s)->state.pages.bytes, lmdb_bytes);
    assert_true(STORE_DIR_SLOW || lmdb_store_of(s)->state.pages.shift == 4096);
    s->ops->stats(s, &stats);
    assert_int_equal(stats.state_bytes % lmdb_bytes, 0);
    assert_non_null(lmdb_store_of(s)->state.map);
    s->ops->spans_warm(s, &span);
    assert_true(s->ops->span_is_warm(s, &span, 1));
    assert_false(scrub_finds_damage(s));
    row_hide(lmdb_store_of(s));
    assert_true(scrub_finds_damage(s));
    model_close(&m);
    s->ops->close(s);
    store_dir_remove(dir);
}

static void a_store_works_with_pages_of_16_kib(void **unused)
{
    (void)unused;
    store_works(16384, 16384, STORE_DIR_JOURNAL_BYTES);
}

static void a_store_works_with_pages_of_64_kib(void **unused)
{
    (void)unused;
    store_works(65536, LMDB_PAGE_BYTES_MAX, STORE_DIR_JOURNAL_BYTES);
    store_works(65536, LMDB_PAGE_BYTES_MAX, STORE_JOURNAL_NONE);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_store_works_with_pages_of_16_kib),
        cmocka_unit_test(a_store_works_with_pages_of_64_kib),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/page_size", tests, NULL, NULL);
}
