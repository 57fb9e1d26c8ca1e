/* tests/storage/test_journal_file.c - the journal file in isolation: its writes, its
 * cache, and the boundaries of its parts. */
#include "tests/lib/fault_interpose.h"

#include "tests/lib/store_fixture.h"

enum {
    BLOCK = JOURNAL_BLOCK_BYTES,
    STEP = 16 * BLOCK, /* The minimum formatting step. */
    BYTES = 4 * STEP,
    MIB = 1024 * 1024,
    NONCE = 0xab,
    ONE = 8 * JOURNAL_BODY_BYTES - JOURNAL_HEAD_BYTES, /* Contents that fill a block. */
};

#define NAME "00000000000000ab.journal"

struct context {
    struct temp_dir tmp;
    struct journal_form form;
    struct journal_file file;
    struct fault_recording recording;
};

static uint8_t contents[MIB];

static int setup(void **state)
{
    static struct context l;

    l = (struct context){.form = {.nonce = NONCE}};
    temp_dir_open(&l.tmp);
    fault_io_begin(l.tmp.dir);
    fault_io_record(&l.recording);
    for (size_t i = 0; i < sizeof contents; i++) {
        contents[i] = (uint8_t)(i % 251);
    }
    *state = &l;
    return 0;
}

static int teardown(void **state)
{
    struct context *l = *state;

    fault_io_begin("");
    fault_recording_close(&l->recording);
    journal_file_close(&l->file);
    journal_file_close(&l->file);
    temp_dir_close(&l->tmp);
    return 0;
}

/* Returns the writes since the last call as "block+blocks"; all must be durable. */
static const char *written(struct context *l)
{
    static char text[256];
    bool is_durable = true;
    int len = 0;

    text[0] = 0;
    for (size_t i = 0; i < l->recording.count; i++) {
        const struct fault_op *op = &l->recording.ops[i];

        if (op->kind == FAULT_WRITE && len < 200) {
            len += snprintf(text + len, 32, "%s%d+%d", len == 0 ? "" : " ",
                            (int)(op->offset / BLOCK), (int)(op->len / BLOCK));
        }
        is_durable = op->kind == FAULT_SYNC ||
                     (is_durable && (op->kind != FAULT_WRITE || op->is_dsync));
    }
    assert_true(is_durable);
    fault_recording_close(&l->recording);
    return text;
}

/* Opens and replays the journal from `from`. */
static void replay(struct context *l, struct journal_position from)
{
    uint64_t newest = 0, next;

    journal_file_close(&l->file);
    assert_int_equal(journal_file_open(&l->file, l->tmp.fd, &l->form, &from), 0);
    while (journal_file_next(&l->file, from.place, &next) == JOURNAL_COMMIT) {
        newest = from.place;
        from = (struct journal_position){next, from.number + 1};
        journal_file_advance(&l->file, from.place, from.number);
    }
    assert_int_equal(journal_file_replay_end(&l->file, newest), 0);
}

static void begin(struct context *l, uint64_t bytes)
{
    l->form.bytes = bytes;
    assert_int_equal(journal_file_make(l->tmp.fd, NONCE, &l->form.bytes), 0);
    replay(l, (struct journal_position){l->form.bytes, 1});
}

static uint64_t append(struct context *l, size_t blocks)
{
    uint64_t place = 0, end = l->file.end.place;

    assert_int_equal(journal_file_append(&l->file, contents, blocks * ONE,
                                         l->file.end.number, &place),
                     0);
    assert_int_equal(place, end);
    assert_int_equal(l->file.end.place, end + blocks * BLOCK);
    return place;
}

static int read_back(struct context *l, uint64_t place, uint64_t offset, size_t bytes,
                     bool on_disk)
{
    static uint8_t got[MIB];
    int rc = journal_file_read(&l->file, place, offset, bytes, on_disk, got);

    assert_true(rc != 0 || memcmp(got, contents + offset, bytes) == 0);
    return rc;
}

/* ---- creating ---- */

static void a_journal_is_as_long_as_the_disk_allows(void **state)
{
    static const struct {
        uint64_t wanted;
        int64_t space, bytes;
        const char *written;
    } rows[] = {
        {1, MIB, STEP, "0+16"},
        {BYTES + STEP - 1, MIB, BYTES, "0+16"},
        {BYTES, BYTES - 1, BYTES / 2, "0+16"},
        {BYTES, STEP, STEP, "0+16"},
        {BYTES, STEP - 1, -1, ""},
        {(uint64_t)8 * MIB, FAULT_IO_ENDLESS, (int64_t)8 * MIB, "0+32"},
        {(uint64_t)65 * MIB, FAULT_IO_ENDLESS, (int64_t)65 * MIB, "0+256"},
    };
    struct context *l = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t bytes = rows[i].wanted;

        fault_io_space(rows[i].space);
        assert_int_equal(journal_file_make(l->tmp.fd, NONCE, &bytes),
                         rows[i].bytes < 0 ? KV_ENOSPACE : 0);
        assert_true(rows[i].bytes < 0 || bytes == (uint64_t)rows[i].bytes);
        assert_int_equal(size_at(l->tmp.fd, NAME), rows[i].bytes);
        assert_string_equal(written(l), rows[i].written);
        assert_int_equal(journal_file_any(l->tmp.fd), rows[i].bytes >= 0);
        assert_int_equal(journal_file_clear(l->tmp.fd, 0), 0);
    }
}

static void failed_creation_leaves_no_file(void **state)
{
    struct context *l = *state;
    uint64_t n = 0, bytes = BYTES;
    int rc;

    fault_io_record_end();
    fault_io_be_odd(&(struct fault_io_odd){.no_fallocate = ENOSYS});
    do {
        fault_io_fail(++n, EIO);
        rc = journal_file_make(l->tmp.fd, NONCE, &bytes);
        assert_int_equal(size_at(l->tmp.fd, NAME), rc == 0 ? BYTES : -1);
        assert_true(rc == KV_EIO || strstr(fault_io_failed(), "sync") == NULL);
        (void)unlinkat(l->tmp.fd, NAME, 0);
    } while (fault_io_calls() > n);
    assert_true(n > 4);
}

static void only_journals_are_cleared(void **state)
{
    static const char *const others[] = {"ab.journal", "00000000000000AB.journal",
                                         "00000000000000ab.journal~", "data.mdb"};
    const struct journal_position from = {BYTES, 1};
    struct context *l = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        write_at(l->tmp.fd, others[i], 0, "x", 1);
    }
    assert_false(journal_file_any(l->tmp.fd));
    l->form.bytes = BYTES;
    assert_int_equal(journal_file_open(&l->file, l->tmp.fd, &l->form, &from),
                     KV_ENOTFOUND);
    write_at(l->tmp.fd, NAME, 0, "x", 1);
    write_at(l->tmp.fd, "00000000000000ac.journal", 0, "x", 1);
    fault_io_fail(2, EIO);
    assert_int_equal(journal_file_clear(l->tmp.fd, NONCE), KV_EIO);
    assert_int_equal(journal_file_clear(l->tmp.fd, NONCE), 0);
    assert_int_equal(size_at(l->tmp.fd, "00000000000000ac.journal"), -1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        assert_int_equal(size_at(l->tmp.fd, others[i]), 1);
    }
    journal_file_close(&l->file);
    assert_int_equal(journal_file_open(&l->file, l->tmp.fd, &l->form, &from),
                     KV_EDAMAGED);
}

/* ---- writing ---- */

/* The block after a commit is formatted before the commit is written. A start rewrites
 * the newest commit and finds the end of the formatted area. */
static void the_first_pass_formats_a_step_ahead(void **state)
{
    static const struct {
        size_t blocks; /* 0: a start. */
        const char *written;
    } rows[] = {
        {15, "0+15"},    {0, "0+15"},   {1, "16+16 15+1"},
        {0, "15+1"},     {15, "16+15"}, {18, "32+16 48+16 31+18"},
        {0, "31+18"},    {14, "49+14"}, {3, "63+1 0+2"},
        {0, "63+1 0+2"}, {20, "2+20"},
    };
    struct context *l = *state;

    begin(l, BYTES);
    (void)written(l);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (rows[i].blocks == 0) {
            replay(l, l->file.from);
        } else {
            journal_file_free(&l->file, &(struct journal_position){l->file.end.place,
                                                                   l->file.end.number});
            (void)append(l, rows[i].blocks);
        }
        assert_string_equal(written(l), rows[i].written);
    }
}

/* ---- reading ---- */

static void any_part_of_a_commit_can_be_read(void **state)
{
    static const size_t at[] = {0,   1,       487, 488,     489,
                                984, ONE - 1, ONE, ONE + 1, 2 * ONE};
    struct context *l = *state;
    uint64_t place;

    begin(l, BYTES);
    place = append(l, 2);
    for (size_t i = 0; i < KV_ARRAY_COUNT(at); i++) {
        for (size_t k = i; k < KV_ARRAY_COUNT(at); k++) {
            assert_int_equal(read_back(l, place, at[i], at[k] - at[i], k % 2 == 0), 0);
        }
    }
    assert_int_equal(read_back(l, place + BLOCK, 0, 1, false), KV_EDAMAGED);
    /* Data past the end of the file is not a valid sector. */
    truncate_at(l->tmp.fd, NAME, BLOCK);
    assert_int_equal(read_back(l, place, 0, ONE, true), 0);
    memset(contents, 1, 3 * BLOCK);
    journal_disk_get(&l->file.disk, place + BLOCK - 1, contents, 1000);
    assert_true(contents[1] == 0 && contents[999] == 0 && contents[1000] == 1);
    assert_memory_equal(contents + 1, contents + 2, 998);
}

/* The file is truncated, so whatever can still be read is cached. */
static void the_newest_16_mib_are_in_memory(void **state)
{
    struct context *l = *state;
    uint64_t places[3];

    fault_io_record_end();
    begin(l, (uint64_t)17 * MIB);
    places[0] = append(l, 1);
    replay(l, l->file.from);
    places[1] = append(l, 1);
    places[2] = append(l, 255);
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < (round == 0 ? 15 : 1); i++) {
            (void)append(l, round == 0 ? 256 : 1);
        }
        truncate_at(l->tmp.fd, NAME, 0);
        for (int i = 0; i < 3; i++) {
            uint8_t got = 0;

            (void)!journal_file_read(&l->file, places[i], 7, 1, false, &got);
            assert_int_equal(got == 7, i > round);
        }
    }
    assert_int_equal(read_back(l, l->file.end.place - BLOCK, 0, ONE, false), 0);
}

/* ---- parts ---- */

static void a_part_begins_with_its_first_commit(void **state)
{
    const uint64_t part = BYTES / JOURNAL_PARTS;
    struct journal_position marks[400];
    struct context *l = *state;
    size_t from = 0;
    struct prng p;

    prng_init(&p, 1);
    fault_io_record_end();
    begin(l, BYTES);
    marks[0] = l->file.end;
    for (size_t end = 1; end < KV_ARRAY_COUNT(marks); end++) {
        (void)append(l, prng_below(&p, 4) == 0 ? prng_between(&p, 2, 10) : 1);
        marks[end] = l->file.end;
        if (prng_below(&p, 20) == 0) {
            replay(l, marks[from]);
        }
        while (journal_file_available(&l->file) < (uint64_t)10 * BLOCK ||
               prng_below(&p, 8) == 0) {
            struct journal_position next = journal_file_next_part(&l->file);
            uint64_t oldest = marks[from].place / part;

            while (from < end && marks[from].place / part == oldest) {
                from++;
            }
            assert_memory_equal(&next, &marks[from], sizeof next);
            journal_file_free(&l->file, &next);
        }
    }
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(a_journal_is_as_long_as_the_disk_allows),
        CASE(failed_creation_leaves_no_file),
        CASE(only_journals_are_cleared),
        CASE(the_first_pass_formats_a_step_ahead),
        CASE(any_part_of_a_commit_can_be_read),
        CASE(the_newest_16_mib_are_in_memory),
        CASE(a_part_begins_with_its_first_commit),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/journal_file", tests, NULL, NULL);
}
