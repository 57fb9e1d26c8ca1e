/* tests/storage/test_audit_files.c - the audit/ directory of the LMDB store. */
#include <signal.h>
#include <sys/resource.h>

#include "tests/lib/store_fixture.h"

static void count(void *ctx, const char *name)
{
    *(int *)ctx += name[0] != '.';
}

static int files_count(struct store *s)
{
    int files = 0;

    assert_int_equal(s->ops->audit_list(s, count, &files), 0);
    return files;
}

static void assert_ends(struct store *s, uint64_t bytes, const char *want)
{
    uint8_t room[5] = {0};
    struct store_tail tail = {.data = room, .len = sizeof room - 1};

    assert_int_equal(s->ops->audit_tail(s, "1.jsonl", &tail), 0);
    assert_int_equal(tail.file_bytes, bytes);
    assert_int_equal(tail.len, strlen(want));
    assert_string_equal((const char *)room, want);
}

static int append(struct store *s, uint64_t offset, const char *text)
{
    return s->ops->audit_append(s, "1.jsonl", offset, kv_bytes_str(text));
}

static void a_file_grows_only_at_its_end(void **state)
{
    struct fixture *b = *state;

    assert_int_equal(files_count(b->s), 0);
    assert_int_equal(b->s->ops->audit_tail(b->s, "1.jsonl", &(struct store_tail){0}),
                     KV_ENOTFOUND);
    assert_int_equal(append(b->s, 3, "abc"), KV_ELOST);
    assert_int_equal(append(b->s, 0, "abc"), 0);
    assert_ends(b->s, 3, "abc");
    assert_int_equal(fixture_reopen(b), 0);
    assert_int_equal(append(b->s, 0, "x"), KV_ELOST);
    assert_int_equal(append(b->s, 4, "x"), KV_ELOST);
    assert_int_equal(append(b->s, 3, "def"), 0);
    assert_ends(b->s, 6, "cdef");
    assert_int_equal(b->s->ops->audit_cut(b->s, "1.jsonl", 2), 0);
    assert_ends(b->s, 2, "ab");
    assert_int_equal(files_count(b->s), 1);
    assert_int_equal(b->s->ops->audit_cut(b->s, "1.jsonl", 0), 0);
    assert_int_equal(b->s->ops->audit_cut(b->s, "1.jsonl", 0), 0);
    assert_int_equal(files_count(b->s), 0);
}

/* The file size limit causes a partial write. */
static void a_write_that_fails_leaves_nothing(void **state)
{
    struct fixture *b = *state;
    struct rlimit before;
    int first, second, third, files;

    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(
        sigaction(SIGXFSZ, &(struct sigaction){.sa_handler = SIG_IGN}, NULL), 0);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){5, before.rlim_max}), 0);
    first = append(b->s, 0, "abcdef");
    files = files_count(b->s);
    second = append(b->s, 0, "abc");
    third = append(b->s, 3, "def");
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);

    assert_true(first != 0 && files == 0 && second == 0 && third != 0);
    assert_ends(b->s, 3, "abc");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_BOTH(a_file_grows_only_at_its_end),
        ON_LMDB(a_write_that_fails_leaves_nothing),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/audit_files", tests, NULL, NULL);
}
