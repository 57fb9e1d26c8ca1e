/* tests/storage/test_lmdb_warm_pages.c - a span is cold if any page that its read
 * touches is not in the page cache, and warming touches all of those pages.
 *
 * mincore() and madvise() are mocked. Page accesses are traced by removing the read
 * permission from all pages. */
#include "tests/lib/store_fixture.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/syscall.h>

enum {
    GROUP = 2,
    PAGES_MAX = 1024,
    SMALL = 60,
    LONG = 2 * LMDB_PAGE - ROW_HEAD_BYTES - 16, /* Fills two pages to the byte. */
};

static struct {
    uint8_t *map; /* NULL: the mocks are off. */
    size_t pages;
    bool is_missing[PAGES_MAX], is_touched[PAGES_MAX];
    bool fails;
    unsigned asked;
    size_t advised_page, advised_bytes;
    uint64_t now_ms;
} kernel;

int mincore(void *at, size_t len, unsigned char *in)
{
    size_t first = (size_t)((uint8_t *)at - kernel.map) / LMDB_PAGE;

    kernel.asked++;
    for (size_t i = 0; i < len / LMDB_PAGE; i++) {
        in[i] = first + i < PAGES_MAX && kernel.is_missing[first + i] ? 2 : 3;
    }
    return kernel.fails ? -1 : 0;
}

__attribute__((no_sanitize_thread)) int madvise(void *at, size_t len, int advice)
{
    if (advice != MADV_WILLNEED) {
        return (int)syscall(SYS_madvise, at, len, advice);
    }
    kernel.advised_page = ((uintptr_t)at - (uintptr_t)kernel.map) / LMDB_PAGE;
    kernel.advised_bytes = (uintptr_t)at % LMDB_PAGE == 0 ? len : 0;
    return 0;
}

/* ---- tracing page accesses ---- */

static struct sigaction before;

static void on_fault(int signal, siginfo_t *info, void *context)
{
    size_t page = ((uintptr_t)info->si_addr - (uintptr_t)kernel.map) / LMDB_PAGE;

    (void)context;
    if (page >= kernel.pages) {
        (void)sigaction(signal, &before, NULL);
        return;
    }
    kernel.is_touched[page] = true;
    (void)syscall(SYS_mprotect, kernel.map + page * LMDB_PAGE, LMDB_PAGE, PROT_READ);
}

static void watch_begin(void)
{
    const struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO};

    memset(kernel.is_touched, 0, sizeof kernel.is_touched);
    assert_int_equal(sigaction(SIGSEGV, &action, &before), 0);
    assert_int_equal(mprotect(kernel.map, kernel.pages * LMDB_PAGE, PROT_NONE), 0);
}

static void watch_end(bool out[PAGES_MAX])
{
    assert_int_equal(mprotect(kernel.map, kernel.pages * LMDB_PAGE, PROT_READ), 0);
    assert_int_equal(sigaction(SIGSEGV, &before, NULL), 0);
    memcpy(out, kernel.is_touched, sizeof kernel.is_touched);
}

static void kernel_begin(struct fixture *b)
{
    struct lmdb_store *ls = lmdb_store_of(b->s);
    MDB_envinfo info;

    assert_int_equal(mdb_env_info(ls->state.env, &info), 0);
    memset(&kernel, 0, sizeof kernel);
    kernel.map = (uint8_t *)(uintptr_t)ls->state.map;
    kernel.pages = info.me_last_pgno + 1;
    assert_in_range(kernel.pages, 1, PAGES_MAX);
}

/* ---- spans ---- */

static struct store_span span_of(struct fixture *b, uint32_t begin, uint32_t end,
                                 uint32_t rows)
{
    return (struct store_span){.group = GROUP,
                               .kind = ROW_KV,
                               .is_one = rows == 0,
                               .begin = fixture_key(&b->arena, begin),
                               .end = end == 0 ? kv_bytes(NULL, 0)
                                               : fixture_key(&b->arena, end),
                               .rows_max = KV_MAX(rows, 1u),
                               .bytes_max = SIZE_MAX};
}

static void span_read(struct fixture *b, const struct store_span *p)
{
    struct row row, *rows;
    uint32_t count;
    int rc = p->is_one
                 ? b->s->ops->state_get(b->s, GROUP, ROW_KV, p->begin, &b->arena, &row)
                 : b->s->ops->state_range(b->s, p, &b->arena, &rows, &count);

    assert_true(rc == 0 || rc == KV_ENOTFOUND);
}

/* Tests the span with only this page missing, after cached results have expired. */
static bool is_warm_without(struct fixture *b, struct store_span *span, size_t page)
{
    bool is_warm;

    kernel.now_ms += 10000;
    kernel.is_missing[page] = true;
    is_warm = b->s->ops->span_is_warm(b->s, span, kernel.now_ms);
    kernel.is_missing[page] = false;
    return is_warm;
}

struct tally {
    unsigned needless_looks, needless_touches;
};

static void span_judge(struct fixture *b, struct store_span span, struct tally *t)
{
    static bool is_read[PAGES_MAX], is_warmed[PAGES_MAX], is_always[PAGES_MAX];

    assert_true(is_warm_without(b, &span, PAGES_MAX - 1));
    watch_begin(); /* LMDB's meta pages, database names and branch pages. */
    (void)b->s->ops->span_is_warm(
        b->s, &(struct store_span){.group = GROUP, .kind = ROW_KV}, 0);
    watch_end(is_always);
    watch_begin();
    span_read(b, &span);
    watch_end(is_read);
    watch_begin();
    b->s->ops->spans_warm(b->s, &span);
    watch_end(is_warmed);
    for (size_t page = 0; page < kernel.pages; page++) {
        bool is_warm = is_warm_without(b, &span, page);

        if (is_read[page] && !is_always[page] && (is_warm || !is_warmed[page])) {
            fail_msg("%.6s, %u rows: page %zu", span.begin.data, span.rows_max, page);
        }
        t->needless_looks += !is_read[page] && !is_warm;
        t->needless_touches += !is_read[page] && !is_always[page] && is_warmed[page];
    }
}

static void small_rows_depend_on_their_leaves(void **state)
{
    struct fixture *b = *state;
    struct tally t = {0};

    (void)fixture_fill(b, GROUP - 1, 10, SMALL);
    (void)fixture_fill(b, GROUP, 150, SMALL);
    (void)fixture_fill(b, GROUP + 1, 100, SMALL);
    kernel_begin(b);
    for (uint32_t key = 1; key <= 301; key++) {
        span_judge(b, span_of(b, key, 0, 0), &t);
        span_judge(b, span_of(b, key, 0, 3), &t);
        span_judge(b, span_of(b, key, key + 4, 1000), &t);
    }
    span_judge(b, span_of(b, 3, 0, 1000), &t);
    assert_int_equal(t.needless_looks + t.needless_touches, 0);
}

static void long_values_depend_on_all_their_pages(void **state)
{
    struct fixture *b = *state;
    struct tally t = {0};

    (void)fixture_fill(b, GROUP - 1, 3, SMALL);
    (void)fixture_fill(b, GROUP, 8, LONG);
    (void)fixture_fill(b, GROUP + 1, 3, LONG + 1);
    kernel_begin(b);
    for (uint32_t key = 1; key <= 17; key++) {
        span_judge(b, span_of(b, key, 0, 0), &t);
        span_judge(b, span_of(b, key, 0, 2), &t);
        span_judge(b, span_of(b, key, key + 4, 1000), &t);
    }
    /* The value after the end of a range is not read. */
    assert_true(t.needless_looks <= 18 && t.needless_touches <= 18);
}

/* Checks how many additional pages the span depends on, and warming touches. */
static void more_pages(struct fixture *b, struct store_span span, const int want[2])
{
    static bool is_warmed[PAGES_MAX];
    int got[2] = {0};

    for (int sign = 1; sign >= -1; sign -= 2, span = span_of(b, 4, 0, 0)) {
        watch_begin();
        b->s->ops->spans_warm(b->s, &span);
        watch_end(is_warmed);
        for (size_t page = 0; page < kernel.pages; page++) {
            got[0] += is_warm_without(b, &span, page) ? 0 : sign;
            got[1] += is_warmed[page] ? sign : 0;
        }
    }
    assert_int_equal(got[0], want[0]);
    assert_int_equal(got[1], want[1]);
}

static void a_span_ends_where_its_read_does(void **state)
{
    static const struct {
        uint32_t end, rows;
        size_t bytes;
        bool keys_only;
        int pages[2]; /* Beyond those of one row. */
    } rows[] = {
        {0, 1, SIZE_MAX, false, {2, 2}}, /* With the row before. */
        {0, 3, SIZE_MAX, false, {6, 6}},
        {8, 9, SIZE_MAX, false, {6, 6}}, /* With the row after. */
        {9, 9, SIZE_MAX, false, {8, 8}},
        {0, 9, 1, false, {2, 2}},
        {0, 9, LONG + ROW_HEAD_BYTES, false, {2, 2}},
        {0, 9, LONG + ROW_HEAD_BYTES + 1, false, {4, 4}},
        {0, 9, SIZE_MAX, true, {2, 2}}, /* The first row and the one before. */
    };
    struct fixture *b = *state;

    (void)fixture_fill(b, GROUP, 8, LONG);
    kernel_begin(b);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct store_span span = span_of(b, 4, rows[i].end, rows[i].rows);

        span.bytes_max = rows[i].bytes;
        span.keys_only = rows[i].keys_only;
        more_pages(b, span, rows[i].pages);
    }
}

/* ---- calls to the kernel ---- */

static void mincore_results_are_cached(void **state)
{
    static const struct {
        uint64_t at_ms;
        bool is_missing;
        unsigned asked;
    } rows[] = {
        {1000, false, 1}, {1499, false, 0}, {1500, false, 1}, {2000, true, 2},
        {2001, true, 1},  {2002, false, 1}, {2499, false, 0}, {2500, false, 1},
        {2509, false, 0}, {2510, false, 1}, {7001, false, 1}, {7500, false, 0},
    };
    struct fixture *b = *state;
    struct store_span span = span_of(b, 4, 0, 0);

    (void)fixture_fill(b, GROUP, 8, SMALL);
    kernel_begin(b);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        memset(kernel.is_missing, rows[i].is_missing, sizeof kernel.is_missing);
        kernel.asked = 0;
        assert_int_equal(b->s->ops->span_is_warm(b->s, &span, rows[i].at_ms),
                         !rows[i].is_missing);
        assert_int_equal(kernel.asked, rows[i].asked);
    }
    kernel.fails = true;
    memset(kernel.is_missing, true, sizeof kernel.is_missing);
    assert_true(b->s->ops->span_is_warm(b->s, &span, 20000));
    assert_true(b->s->ops->all_is_warm(b->s));
}

static void missing_pages_are_requested_together(void **state)
{
    struct fixture *b = *state;
    struct store_span span = span_of(b, 4, 0, 0);

    (void)fixture_fill(b, GROUP, 8, LONG);
    kernel_begin(b);
    b->s->ops->spans_warm(b->s, &span);
    assert_int_equal(kernel.advised_bytes, 2 * LMDB_PAGE);
    assert_false(is_warm_without(b, &span, kernel.advised_page + 1));
    /* A dropped state is not read. */
    assert_int_equal(b->s->ops->state_drop(b->s, GROUP), 0);
    (void)fixture_fill(b, GROUP + 1, 8, LONG);
    kernel.advised_bytes = 0;
    b->s->ops->spans_warm(b->s, &span);
    assert_int_equal(kernel.advised_bytes, 0);
}

static void all_is_warm_once_a_few_pages_are_read(void **state)
{
    static bool is_touched[PAGES_MAX];
    struct fixture *b = *state;

    (void)fixture_fill(b, GROUP, 50, LONG);
    kernel_begin(b);
    for (size_t missing = 0; missing <= 65; missing += missing == 1 ? 63 : 1) {
        for (size_t page = 0; page < PAGES_MAX; page++) {
            kernel.is_missing[page] = page + missing >= kernel.pages;
        }
        watch_begin();
        assert_int_equal(b->s->ops->all_is_warm(b->s), missing <= 64);
        watch_end(is_touched);
        for (size_t page = 2; page < kernel.pages && missing <= 64; page++) {
            assert_int_equal(is_touched[page], kernel.is_missing[page]);
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(small_rows_depend_on_their_leaves),
        ON_LMDB(long_values_depend_on_all_their_pages),
        ON_LMDB(a_span_ends_where_its_read_does),
        ON_LMDB(mincore_results_are_cached),
        ON_LMDB(missing_pages_are_requested_together),
        ON_LMDB(all_is_warm_once_a_few_pages_are_read),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/lmdb_warm_pages", tests, NULL, NULL);
}
