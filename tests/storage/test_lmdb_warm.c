/* tests/storage/test_lmdb_warm.c - what is said to be in memory is, on a real disk.
 *
 * The pages of a store that is open are thrown out of memory; then the kernel's count
 * of faults that had to read the disk says whether a read met a missing page.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/prng.h"
#include "storage/lmdb_store.h"
#include "storage/row.h"
#include "tests/lib/store_dir.h"
#include "tests/lib/store_model.h"

enum {
    WARM_GROUP = 3,
    WARM_ROWS = 20000,
    WARM_LARGE_EVERY = 500, /* One value of so many lies on pages of its own. */
    WARM_LARGE_BYTES = 250000,
    WARM_CLOCK_STEP_MS = 10000, /* More than any answer of the kernel is believed. */
};

/* Behind each map of a file lies what nobody may read. */
__attribute__((no_sanitize_thread)) void *mmap(void *at, size_t len, int prot,
                                               int flags, int fd, off_t offset)
{
    const int nothing = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;

    if (at == NULL && fd >= 0) {
        at =
            (void *)syscall(SYS_mmap, NULL, len + (1 << 20), PROT_NONE, nothing, -1, 0);
        flags |= MAP_FIXED;
    }
    return (void *)syscall(SYS_mmap, at, len, prot, flags, fd, offset);
}

static size_t requested_bytes; /* With MADV_WILLNEED, as far as a small disk reads. */

__attribute__((no_sanitize_thread)) int madvise(void *at, size_t len, int advice)
{
    requested_bytes += advice == MADV_WILLNEED ? KV_MIN(len, (size_t)128 * 1024) : 0;
    return (int)syscall(SYS_madvise, at, len, advice);
}

struct fixture {
    char dir[STORE_DIR_BYTES];
    struct store *s;
    struct arena arena;
    uint64_t now_ms;
    struct prng prng;
};

static struct fixture f;

static void key_of(uint32_t i, char out[32])
{
    snprintf(out, 32, "user:%08u", 2 * i); /* Odd numbers are missing. */
}

static void fill(void)
{
    static uint8_t value[WARM_LARGE_BYTES];
    static char keys[WARM_ROWS][32];
    static struct row rows[WARM_ROWS];
    struct raft_meta last = {0};
    struct kv_bytes record = model_record(&last, 1, 1, 50, 1, &last);
    struct state_meta meta = {.applied = {last.pos, last.hash, last.time_ms}};
    struct log_write w = {.group = WARM_GROUP,
                          .records = &record,
                          .records_count = 1,
                          .first_index = 1,
                          .commit_hint = 1};

    assert_int_equal(f.s->ops->log_write(f.s, &w, 1), 0);
    kv_mem_free((void *)(uintptr_t)record.data);
    for (uint32_t i = 0; i < WARM_ROWS; i++) {
        size_t len = i % WARM_LARGE_EVERY == 7 ? sizeof value : 200;

        key_of(i, keys[i]);
        rows[i] = (struct row){.kind = ROW_KV,
                               .rev = 1,
                               .key = kv_bytes_str(keys[i]),
                               .value = kv_bytes(value, len)};
        meta.rows_count++;
        meta.rows_bytes += rows[i].key.len + len;
        meta.state_hash += row_hash(&rows[i]);
    }
    assert_int_equal(f.s->ops->checkpoint(f.s, WARM_GROUP, &meta, rows, WARM_ROWS), 0);
}

/* Evicts the pages of an environment. False where that cannot be done. */
static bool file_cool(const char *name)
{
    char path[STORE_DIR_BYTES + 32];
    char line[512];
    unsigned char in[64];
    void *map = NULL;
    FILE *maps = fopen("/proc/self/maps", "r");
    int fd;

    snprintf(path, sizeof path, "%s/%s/data.mdb", f.dir, name);
    while (maps != NULL && fgets(line, sizeof line, maps) != NULL) {
        uintptr_t begin;
        uintptr_t end;

        if (strstr(line, path) != NULL && sscanf(line, "%lx-%lx", &begin, &end) == 2) {
            map = (void *)begin;
            (void)madvise(map, end - begin, MADV_DONTNEED);
        }
    }
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (maps == NULL || fd < 0 || map == NULL) {
        return false;
    }
    (void)fsync(fd);
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    (void)close(fd);
    (void)fclose(maps);
    f.now_ms += WARM_CLOCK_STEP_MS;
    return mincore((uint8_t *)map + 64 * 4096, sizeof in * 4096, in) == 0 &&
           (in[0] & 1) == 0 && (in[63] & 1) == 0;
}

static bool cool(void)
{
    return file_cool("state");
}

static long disk_faults(void)
{
    struct rusage use;

    assert_int_equal(getrusage(RUSAGE_SELF, &use), 0);
    return use.ru_majflt;
}

static bool is_warm(const struct store_span *span)
{
    return f.s->ops->span_is_warm(f.s, span, f.now_ms);
}

static int setup(void **state)
{
    struct statfs fs;

    (void)state;
    memset(&f, 0, sizeof f);
    prng_init(&f.prng, 11);
    arena_init(&f.arena, 65536, 0);
    store_dir_make(f.dir);
    if (statfs(f.dir, &fs) == 0 && fs.f_type == TMPFS_MAGIC) {
        store_dir_remove(f.dir); /* Nothing can be thrown out of memory there. */
        (void)snprintf(f.dir, sizeof f.dir, "/var/tmp/kvd-test-XXXXXX");
        assert_non_null(mkdtemp(f.dir));
    }
    assert_int_equal(store_dir_open(f.dir, &f.s), 0);
    fill();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    f.s->ops->close(f.s);
    arena_close(&f.arena);
    store_dir_remove(f.dir);
    return 0;
}

static struct store_span one(char key[32])
{
    return (struct store_span){.group = WARM_GROUP,
                               .kind = ROW_KV,
                               .is_one = true,
                               .begin = kv_bytes_str(key),
                               .rows_max = 1,
                               .bytes_max = SIZE_MAX};
}

/* Reads as the loop does; returns how often the disk was read meanwhile. */
static long read_one(const struct store_span *span, bool exists)
{
    long before = disk_faults();
    struct row row;

    arena_reset(&f.arena);
    assert_int_equal(
        f.s->ops->state_get(f.s, span->group, span->kind, span->begin, &f.arena, &row),
        exists ? 0 : KV_ENOTFOUND);
    return disk_faults() - before;
}

static void a_read_that_is_warm_reads_no_disk(void **state)
{
    uint32_t cold = 0;
    uint32_t warm = 0;
    long faults = 0;

    (void)state;
    if (!cool()) {
        skip();
    }
    for (uint32_t n = 0; n < 3000; n++) {
        uint32_t i = (uint32_t)prng_below(&f.prng, 2 * WARM_ROWS);
        char key[32];
        struct store_span span;

        snprintf(key, sizeof key, "user:%08u", i);
        span = one(key);
        if (is_warm(&span)) {
            warm++;
        } else {
            cold++;
            f.s->ops->spans_warm(f.s, &span);
        }
        faults += read_one(&span, i % 2 == 0);
    }
    print_message("%u reads found all in memory, %u did not\n", warm, cold);
    assert_true(cold > 500 && warm > 500);
    assert_int_equal(faults, 0);
}

static void a_fetch_requests_its_pages_before_it_waits(void **state)
{
    static struct store_span spans[WARM_ROWS / 40];
    static char keys[KV_ARRAY_COUNT(spans)][32];
    struct store_span all = {.group = WARM_GROUP,
                             .kind = ROW_KV,
                             .rows_max = WARM_ROWS,
                             .bytes_max = SIZE_MAX};
    const struct store_span *lists[] = {spans, &all};

    (void)state;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(spans); i++) {
        key_of(40 * i + 7, keys[i]); /* Each on another leaf; some have long values. */
        spans[i] = one(keys[i]);
        spans[i].next = i + 1 < KV_ARRAY_COUNT(spans) ? &spans[i + 1] : NULL;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(lists); i++) {
        if (!cool()) {
            skip();
        }
        requested_bytes = 0;
        f.s->ops->spans_warm(f.s, lists[i]);
        assert_true(requested_bytes >= KV_ARRAY_COUNT(spans) * 4096);
        assert_true(lists[i] != &all ||
                    requested_bytes >= WARM_ROWS * 200 + WARM_ROWS / WARM_LARGE_EVERY *
                                                             WARM_LARGE_BYTES);
        for (const struct store_span *s = lists[i]; s != NULL; s = s->next) {
            assert_true(is_warm(s));
        }
    }
}

static void a_checkpoint_requests_missing_pages_only(void **state)
{
    static struct row rows[WARM_ROWS / 40];
    static char keys[KV_ARRAY_COUNT(rows)][32];
    struct state_meta meta;

    (void)state;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        key_of(40 * i, keys[i]);
        rows[i] = (struct row){.kind = ROW_KV, .rev = 2, .key = kv_bytes_str(keys[i])};
    }
    assert_int_equal(f.s->ops->state_load(f.s, WARM_GROUP, &meta), 0);
    for (int is_cold = 0; is_cold <= 1; is_cold++) {
        if (is_cold && !cool()) {
            skip();
        }
        requested_bytes = 0;
        assert_int_equal(
            f.s->ops->checkpoint(f.s, WARM_GROUP, &meta, rows, KV_ARRAY_COUNT(rows)),
            0);
        assert_int_equal(requested_bytes >= KV_ARRAY_COUNT(rows) * 4096, is_cold);
        assert_int_equal(requested_bytes > 0, is_cold);
    }
}

/* Entries are in the journal at first, and in LMDB after a clean stop. */
static void log_entries_are_tested_and_fetched(void **state)
{
    struct store_span span = {
        .group = WARM_GROUP, .index = 500, .rows_max = 300, .bytes_max = SIZE_MAX};
    struct raft_meta last;

    (void)state;
    assert_int_equal(f.s->ops->log_meta(f.s, WARM_GROUP, 1, &last), 0);
    while (last.pos.index < 1000) {
        struct kv_bytes records[111];
        struct log_write w = {.group = WARM_GROUP,
                              .records = records,
                              .records_count = KV_ARRAY_COUNT(records),
                              .first_index = last.pos.index + 1};

        for (size_t i = 0; i < KV_ARRAY_COUNT(records); i++) {
            records[i] = model_record(&last, 1, 1, 1500, 1, &last);
        }
        assert_int_equal(f.s->ops->log_write(f.s, &w, 1), 0);
        for (size_t i = 0; i < KV_ARRAY_COUNT(records); i++) {
            kv_mem_free((void *)(uintptr_t)records[i].data);
        }
    }
    for (int is_sealed = 0; is_sealed <= 1; is_sealed++) {
        struct kv_bytes *records;
        struct disklog *log;
        uint32_t count;
        long before;

        assert_int_equal(is_sealed ? store_seal(f.s) : 0, 0);
        f.s->ops->close(f.s);
        assert_int_equal(store_dir_open(f.dir, &f.s), 0);
        log = &lmdb_store_of(f.s)->log;
        (void)posix_fadvise(log->journal.disk.fd, 0, 0, POSIX_FADV_DONTNEED);
        if (!file_cool("log")) {
            skip();
        }
        assert_false(is_warm(&span));
        f.s->ops->spans_warm(f.s, &span);
        assert_true(is_warm(&span));
        before = disk_faults();
        assert_int_equal(f.s->ops->log_read(f.s, WARM_GROUP, 500, 800, 1 << 20,
                                            &f.arena, &records, &count),
                         0);
        assert_int_equal(count, 300);
        assert_int_equal(disk_faults() - before, 0);
    }
}

/* The test can fail: without the other thread the reads are what reads the disk. */
static void a_read_that_is_cold_reads_the_disk(void **state)
{
    uint32_t cold = 0;
    long faults = 0;

    (void)state;
    if (!cool()) {
        skip();
    }
    for (uint32_t n = 0; n < 300; n++) {
        char key[32];
        struct store_span span;

        key_of((uint32_t)prng_below(&f.prng, WARM_ROWS), key);
        span = one(key);
        cold += !is_warm(&span);
        faults += read_one(&span, true) > 0;
    }
    assert_true(cold > 100);
    assert_true(faults >= cold / 2); /* The kernel maps neighbours that are there. */
}

static void a_range_is_warmed_as_a_whole(void **state)
{
    struct store_span span = {
        .group = WARM_GROUP, .kind = ROW_KV, .bytes_max = SIZE_MAX};
    uint32_t warm = 0;
    uint32_t warm_then = 0;
    struct row *rows;
    uint32_t count;
    char begin[32];
    char end[32];

    (void)state;
    if (!cool()) {
        skip();
    }
    for (uint32_t n = 0; n < 200; n++) {
        uint32_t first = (uint32_t)prng_below(&f.prng, WARM_ROWS - 200);
        long before;

        key_of(first, begin);
        key_of(first + 100, end);
        span.rows_max = 1 + (uint32_t)prng_below(&f.prng, 150);
        span.begin = kv_bytes_str(begin);
        span.end = n % 2 == 0 ? kv_bytes_str(end) : kv_bytes(NULL, 0);
        span.keys_only = n % 3 == 0;
        if (is_warm(&span)) {
            warm++;
        } else {
            f.s->ops->spans_warm(f.s, &span);
            warm_then += is_warm(&span);
        }
        before = disk_faults();
        arena_reset(&f.arena);
        assert_int_equal(f.s->ops->state_range(f.s, &span, &f.arena, &rows, &count), 0);
        assert_int_equal(count,
                         n % 2 == 0 ? KV_MIN(span.rows_max, 100u) : span.rows_max);
        assert_int_equal(disk_faults() - before, 0);
    }
    print_message("%u ranges were in memory, and %u of the others behind the job\n",
                  warm, warm_then);
    assert_true(warm > 10 && warm < 200);
    assert_int_equal(warm_then, 200 - warm);
}

static void everything_is_warm_where_it_was_just_written(void **state)
{
    uint32_t warm = 0;
    uint64_t gets = 0;

    (void)state;
    for (uint32_t i = 0; i < WARM_ROWS; i += 7) {
        char key[32];
        struct store_span span;

        key_of(i, key);
        span = one(key);
        warm += is_warm(&span);
        gets++;
    }
    assert_int_equal(warm, gets);
}

static void a_state_that_fits_is_in_memory_in_the_end(void **state)
{
    uint32_t looks = 0;

    (void)state;
    assert_true(f.s->ops->all_is_warm(f.s));
    if (!cool()) {
        skip();
    }
    assert_false(f.s->ops->all_is_warm(f.s));
    while (!f.s->ops->all_is_warm(f.s)) {
        assert_true(looks++ < 1000); /* Each reads a few pages. */
    }
    assert_true(looks > 10);
}

/* ---- damage ---- */

static size_t u16_at(const uint8_t *p)
{
    uint16_t v;

    memcpy(&v, p, sizeof v);
    return v;
}

/* Lets all that leads from this page to others lead to page `to`: of a branch its
 * nodes, of a leaf its long values. storage/lmdb_page.h has the format. */
static void page_mislead(uint8_t page[4096], bool is_branch, uint64_t to)
{
    for (size_t at = 16; at < u16_at(page + 12); at += 2) {
        uint8_t *node = page + u16_at(page + at);

        if (is_branch) {
            memcpy(node, &to, 6);
        } else if (u16_at(node + 4) == 1) {
            memcpy(node + 8 + u16_at(node + 6), &to, sizeof to);
        }
    }
}

/* The same in all branches, or all leaves, of the state. */
static void state_mislead(int fd, bool is_branch, uint64_t to)
{
    uint8_t page[4096];

    for (off_t at = 2 * 4096; pread(fd, page, sizeof page, at) == sizeof page;
         at += 4096) {
        if (u16_at(page + 10) == (is_branch ? 1 : 2)) {
            page_mislead(page, is_branch, to);
            assert_int_equal(pwrite(fd, page, sizeof page, at), sizeof page);
        }
    }
}

/* Lets the nodes of all branches, or all leaves, lie at this offset. */
static void state_misplace(int fd, bool is_branch, uint16_t offset)
{
    uint8_t page[4096];

    for (off_t at = 2 * 4096; pread(fd, page, sizeof page, at) == sizeof page;
         at += 4096) {
        if (u16_at(page + 10) == (is_branch ? 1 : 2)) {
            for (size_t node = 16; node < u16_at(page + 12); node += 2) {
                memcpy(page + node, &offset, sizeof offset);
            }
            assert_int_equal(pwrite(fd, page, sizeof page, at), sizeof page);
        }
    }
}

static int state_open_to_write(void)
{
    char path[STORE_DIR_BYTES + 32];
    int fd;

    snprintf(path, sizeof path, "%s/state/data.mdb", f.dir);
    fd = open(path, O_RDWR | O_CLOEXEC);
    assert_true(fd >= 0);
    return fd;
}

/* Fetches two single rows and a long range, which must not crash. */
static void damaged_fetch(const struct store_span *span)
{
    struct store_span spans[] = {*span, *span, *span};

    spans[0].next = &spans[1];
    spans[1].next = &spans[2];
    spans[2].is_one = false;
    spans[2].rows_max = WARM_ROWS;
    f.s->ops->spans_warm(f.s, spans);
}

/* The walk looks at nothing outside of the map; the read says what is damaged. */
static void a_page_behind_the_map_is_left_to_the_read(void **state)
{
    const uint64_t end = lmdb_store_of(f.s)->state.map_bytes / 4096;
    const uint64_t pages[] = {end / 2, end, end + 1, end + 63, end + 64, 1ULL << 47};
    char key[32];
    int fd = state_open_to_write();

    (void)state;
    key_of(7, key);                                        /* Of a long value. */
    for (int is_branch = 0; is_branch <= 1; is_branch++) { /* Leaves are below. */
        for (size_t i = 0; i < KV_ARRAY_COUNT(pages); i++) {
            struct store_span span = one(key);

            state_mislead(fd, is_branch, pages[i]);
            damaged_fetch(&span);
            assert_true(is_warm(&span));
        }
    }
    close(fd);
}

/* The same within the pages. */
static void a_node_behind_its_page_is_left_to_the_read(void **state)
{
    static const uint16_t offsets[] = {4096 - 8, 4096 - 7, 4096, UINT16_MAX};
    struct store_span range = {
        .group = WARM_GROUP, .kind = ROW_KV, .rows_max = 10, .bytes_max = SIZE_MAX};
    char key[32];
    int fd = state_open_to_write();

    (void)state;
    key_of(7, key);
    for (int is_branch = 0; is_branch <= 1; is_branch++) {
        for (size_t i = 0; i < KV_ARRAY_COUNT(offsets); i++) {
            struct store_span span = one(key);

            state_misplace(fd, is_branch, offsets[i]);
            damaged_fetch(&span);
            assert_true(is_warm(&span));
            assert_true(is_warm(&range));
        }
    }
    close(fd);
}

/* Also one that the store has no place for. */
static void another_group_is_empty_and_warm(void **state)
{
    struct store_span span = {.kind = ROW_KV, .rows_max = 10, .bytes_max = 1000};

    (void)state;
    for (span.group = WARM_GROUP + 1; span.group <= STORE_DIR_GROUPS; span.group++) {
        assert_true(is_warm(&span));
        f.s->ops->spans_warm(f.s, &span);
    }
}

int main(int argc, char **argv)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(a_read_that_is_warm_reads_no_disk),
        T(a_fetch_requests_its_pages_before_it_waits),
        T(a_checkpoint_requests_missing_pages_only),
        T(log_entries_are_tested_and_fetched),
        T(a_read_that_is_cold_reads_the_disk),
        T(a_range_is_warmed_as_a_whole),
        T(everything_is_warm_where_it_was_just_written),
        T(a_state_that_fits_is_in_memory_in_the_end),
        T(a_page_behind_the_map_is_left_to_the_read),
        T(a_node_behind_its_page_is_left_to_the_read),
        T(another_group_is_empty_and_warm),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/lmdb_warm", tests, NULL, NULL);
}
