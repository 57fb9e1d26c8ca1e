/* tests/server/audit/test_audit_write.c - the audit log writer over an in-memory store:
 * sequence numbers, file rotation, torn and lost lines. */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/audit/audit_write.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/mem_store_parts.h"
#include "tests/lib/node_transcript.h"

struct fixture {
    struct mem_store *store;
    struct audit_writer w;
    struct buf text;
};

static uint32_t mallocs_left; /* Countdown to a failure; 0: off. */

static bool malloc_fails(void)
{
    return mallocs_left > 0 && --mallocs_left == 0;
}

/* Resets the writer as a process start does. */
static void writer_begin(struct fixture *d, uint64_t file_bytes)
{
    d->w = (struct audit_writer){
        .node = 7, .directory = 0xabc, .file_bytes = file_bytes, .wall_ms = 9000};
    for (int chain = 0; chain < AUDIT_CHAINS; chain++) {
        buf_init(&d->w.chains[chain].batch, STEP_BYTES_MAX);
    }
}

static int setup(void **state)
{
    static struct fixture d;

    assert_int_equal(mem_store_new(1, &d.store), 0);
    buf_init(&d.text, STEP_BYTES_MAX);
    writer_begin(&d, 1 << 24);
    *state = &d;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *d = *state;

    buf_close(&d->text);
    mem_store_free(d->store);
    return 0;
}

static void add(struct fixture *d, enum audit_chain chain, const char *did,
                struct audit_record r)
{
    struct buf *batch = &d->w.chains[chain].batch;

    buf_reset(&d->text);
    audit_put_string(&d->text, "did", kv_bytes_str(did));
    r.wall_ms = 2000;
    r.bytes = (uint32_t)d->text.len;
    buf_append(batch, &r, sizeof r);
    buf_append_bytes(batch, buf_bytes(&d->text));
}

static void use(struct fixture *d, const char *did)
{
    add(d, AUDIT_USE, did, (struct audit_record){0});
}

static void assert_writes(struct fixture *d, uint64_t written, uint64_t lost, int error)
{
    audit_write(&d->w, &d->store->base);
    assert_int_equal(d->w.error, error);
    assert_int_equal(d->w.written, written);
    assert_int_equal(d->w.lost, lost);
}

static struct mem_audit_file *file_of(const struct fixture *d, const char *name)
{
    struct mem_audit_file *f = d->store->audit;

    while (f != NULL && !is_word(f->name, name)) {
        f = f->next;
    }
    return f;
}

/* Returns the file's lines, each followed by '|', without quotes, hashes and dates. */
static const char *lines_of(struct fixture *d, const char *name)
{
    static const struct {
        const char *begin;
        size_t len;
    } left_out[] = {
        {",\"h\":", 40}, {",\"before\":", 44}, {"\"t\":\"1970-01-01T00:00:0", 23},
        {"{\"n\":", 5},  {".000Z", 5},         {"\"did\":", 6},
        {"\"", 1}};
    const struct mem_audit_file *f = file_of(d, name);

    buf_reset(&d->text);
    for (size_t at = 0; f != NULL && at < f->len;) {
        size_t skip = 0;

        for (size_t i = 0; skip == 0 && i < KV_ARRAY_COUNT(left_out); i++) {
            size_t len = strlen(left_out[i].begin);

            if (len <= f->len - at &&
                memcmp(f->data + at, left_out[i].begin, len) == 0) {
                skip = left_out[i].len;
            }
        }
        out_printf(&d->text, "%.*s", skip == 0,
                   f->data[at] == '\n' ? "|" : (const char *)f->data + at);
        at += KV_MAX(skip, (size_t)1);
    }
    buf_append(&d->text, "", 1);
    return (const char *)d->text.data;
}

static void append(struct fixture *d, const char *name, const char *text)
{
    const struct mem_audit_file *f = file_of(d, name);
    struct store *s = &d->store->base;

    assert_int_equal(
        s->ops->audit_append(s, name, f != NULL ? f->len : 0, kv_bytes_str(text)), 0);
}

#define OPENS ",9,audit.file,node:7,folder:0000000000000abc"

static void each_chain_numbers_its_lines_over_jobs_and_starts(void **state)
{
    struct fixture *d = *state;

    assert_writes(d, 0, 0, 0);
    assert_null(d->store->audit);
    use(d, "a");
    use(d, "b");
    add(d, AUDIT_ADMIN, "x", (struct audit_record){.users_rev = 5});
    assert_writes(d, 3, 0, 0);
    use(d, "c");
    assert_writes(d, 1, 0, 0);
    writer_begin(d, 1 << 24);
    use(d, "d");
    add(d, AUDIT_ADMIN, "y", (struct audit_record){0});
    assert_writes(d, 2, 0, 0);
    assert_string_equal(lines_of(d, "1.jsonl"), "1" OPENS "|2,2,a|3,2,b|4,2,c|5,2,d|");
    assert_string_equal(lines_of(d, "admin-1.jsonl"),
                        "1" OPENS ",users:0|2,2,x,users:5|3,2,y,users:5|");
    assert_int_equal(d->w.chains[AUDIT_USE].end.head.n, 5);
}

static void a_change_that_is_replayed_is_written_only_if_it_is_new(void **state)
{
    struct fixture *d = *state;

    add(d, AUDIT_ADMIN, "a", (struct audit_record){.users_rev = 5});
    assert_writes(d, 1, 0, 0);
    writer_begin(d, 1 << 24);
    add(d, AUDIT_ADMIN, "a",
        (struct audit_record){.users_rev = 5, .is_replayed = true});
    assert_writes(d, 0, 0, 0);
    add(d, AUDIT_ADMIN, "a",
        (struct audit_record){.users_rev = 4, .is_replayed = true});
    add(d, AUDIT_ADMIN, "b",
        (struct audit_record){.users_rev = 6, .is_replayed = true});
    add(d, AUDIT_ADMIN, "c", (struct audit_record){.users_rev = 1});
    assert_writes(d, 2, 0, 0);
    d->store->is_full = true;
    add(d, AUDIT_ADMIN, "c",
        (struct audit_record){.users_rev = 1, .is_replayed = true});
    add(d, AUDIT_ADMIN, "d",
        (struct audit_record){.users_rev = 2, .is_replayed = true});
    assert_writes(d, 0, 1, KV_ENOSPACE);
    d->store->is_full = false;
    assert_writes(d, 0, 0, 0);
    assert_string_equal(lines_of(d, "admin-1.jsonl"),
                        "1" OPENS ",users:0|2,2,a,users:5|3,2,b,users:6|4,2,c,users:1|"
                        "5,9,audit.lost,lines:1,users:1|");
}

static void starts_a_new_file_at_the_size_limit(void **state)
{
    struct fixture *d = *state;
    size_t bytes;

    use(d, "a");
    assert_writes(d, 1, 0, 0);
    bytes = file_of(d, "1.jsonl")->len;
    d->w.file_bytes = bytes + 1;
    use(d, "b");
    use(d, "c");
    use(d, "d");
    use(d, "e");
    assert_writes(d, 4, 0, 0);
    d->w.file_bytes = bytes;
    use(d, "f");
    use(d, "g");
    assert_writes(d, 2, 0, 0);
    assert_string_equal(lines_of(d, "1.jsonl"), "1" OPENS "|2,2,a|3,2,b|");
    assert_string_equal(lines_of(d, "2.jsonl"), "4" OPENS "|5,2,c|6,2,d|");
    assert_string_equal(lines_of(d, "3.jsonl"), "7" OPENS "|8,2,e|");
    assert_string_equal(lines_of(d, "4.jsonl"), "9" OPENS "|10,2,f|");
    assert_string_equal(lines_of(d, "5.jsonl"), "11" OPENS "|12,2,g|");
}

static void the_oldest_file_goes_when_a_new_one_is_there(void **state)
{
    struct fixture *d = *state;

    writer_begin(d, 1);
    for (int i = 0; i < 4; i++) {
        add(d, AUDIT_ADMIN, "a", (struct audit_record){0});
    }
    assert_writes(d, 4, 0, 0);
    d->store->is_full = true;
    add(d, AUDIT_ADMIN, "b", (struct audit_record){0});
    assert_writes(d, 0, 1, KV_ENOSPACE);
    assert_non_null(file_of(d, "admin-1.jsonl"));
    d->store->is_full = false;
    assert_writes(d, 0, 0, 0);
    assert_null(file_of(d, "admin-1.jsonl"));
    assert_non_null(file_of(d, "admin-2.jsonl"));

    append(d, "admin-1.jsonl", "a crash has left it\n");
    writer_begin(d, 1);
    assert_writes(d, 0, 0, 0);
    assert_null(file_of(d, "admin-1.jsonl"));
    assert_non_null(file_of(d, "admin-2.jsonl"));
}

static void what_is_torn_is_cut_and_what_is_foreign_stays(void **state)
{
    struct fixture *d = *state;

    use(d, "a");
    assert_writes(d, 1, 0, 0);
    append(d, "1.jsonl", "foreign\n\nx");
    append(d, "2.jsonl", "torn");
    append(d, "3.jsonl", "");
    writer_begin(d, 1 << 24);
    assert_writes(d, 0, 0, 0);
    use(d, "b");
    assert_writes(d, 1, 0, 0);
    assert_string_equal(lines_of(d, "1.jsonl"),
                        "1" OPENS "|2,2,a|foreign||3,9,audit.torn,bytes:5|4,2,b|");
    assert_true(file_of(d, "2.jsonl") == NULL && file_of(d, "3.jsonl") == NULL);

    append(d, "1.jsonl", "meddled\n");
    use(d, "c");
    assert_writes(d, 1, 0, 0);
    assert_string_equal(lines_of(d, "2.jsonl"), "5" OPENS "|6,2,c|");
}

static void a_batch_of_any_size_is_written_and_found_again(void **state)
{
    static char did[AUDIT_LINE_BYTES_MAX - 512];
    struct fixture *d = *state;

    memset(did, 'x', sizeof did - 1);
    for (int i = 0; i < 9; i++) {
        use(d, did);
    }
    assert_writes(d, 9, 0, 0);
    append(d, "1.jsonl", did);
    writer_begin(d, 1 << 24);
    assert_writes(d, 0, 0, 0);
    assert_int_equal(d->w.chains[AUDIT_USE].end.head.n, 11);
    assert_int_equal(d->w.chains[AUDIT_USE].end.bytes, file_of(d, "1.jsonl")->len);
}

static void without_memory_lines_are_counted_and_leave_no_gap(void **state)
{
    struct fixture *d = *state;
    bool has_failed = true;

    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    for (uint32_t nth = 1; has_failed; nth++) {
        uint64_t lost;

        mem_audit_close(d->store);
        writer_begin(d, 1 << 24);
        use(d, "a");
        use(d, "b");
        mallocs_left = nth;
        audit_write(&d->w, &d->store->base);
        has_failed = mallocs_left == 0;
        mallocs_left = 0;
        lost = d->w.lost;
        assert_int_equal(d->w.error != 0, has_failed);
        assert_int_equal(d->w.written + lost, 2);
        use(d, "c");
        assert_writes(d, 1, 0, 0);
        assert_string_equal(lines_of(d, "1.jsonl"),
                            lost == 0 ? "1" OPENS "|2,2,a|3,2,b|4,2,c|"
                                      : "1" OPENS "|2,9,audit.lost,lines:2|3,2,c|");
    }
    step_size_set(0);
}

#define WRITER_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WRITER_TEST(each_chain_numbers_its_lines_over_jobs_and_starts),
        WRITER_TEST(a_change_that_is_replayed_is_written_only_if_it_is_new),
        WRITER_TEST(starts_a_new_file_at_the_size_limit),
        WRITER_TEST(the_oldest_file_goes_when_a_new_one_is_there),
        WRITER_TEST(what_is_torn_is_cut_and_what_is_foreign_stays),
        WRITER_TEST(a_batch_of_any_size_is_written_and_found_again),
        WRITER_TEST(without_memory_lines_are_counted_and_leave_no_gap),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/audit_write", tests, NULL, NULL);
}
