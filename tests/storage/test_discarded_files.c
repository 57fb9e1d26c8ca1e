/* tests/storage/test_discarded_files.c - the discarded/ directory of the LMDB store. */
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "storage/lmdb_store.h"
#include "tests/lib/store_fixture.h"

#define FIRST  "group1-00000000000000a1"
#define SECOND "group1-00000000000000a2"

static void count(void *ctx, const char *dir, const char *file)
{
    assert_non_null(strstr(dir, "/discarded"));
    assert_non_null(strstr(file, "node3-group1-"));
    ++*(int *)ctx;
}

static int files_count(struct store *s, uint32_t node)
{
    int files = 0;

    s->ops->discarded_list(s, node, count, &files);
    return files;
}

static int piece(struct store *s, const char *name, uint64_t offset, const char *text,
                 bool is_last)
{
    struct store_discarded w = {.node = 3,
                                .name = name,
                                .offset = offset,
                                .bytes = kv_bytes_str(text),
                                .is_last = is_last};

    return s->ops->discarded_write(s, &w);
}

/* Returns -1 if the file does not exist. */
static off_t size_of(struct store *s, const char *path)
{
    struct stat st;

    if (fstatat(lmdb_store_of(s)->dir_fd, path, &st, 0) != 0) {
        return -1;
    }
    assert_int_equal(st.st_mode & 0777, 0600);
    return st.st_size;
}

static void only_a_complete_file_has_its_name_and_keeps_it(void **state)
{
    struct fixture *b = *state;

    assert_int_equal(piece(b->s, FIRST, 0, "interrupted", false), 0);
    assert_int_equal(fixture_reopen(b), 0);
    assert_int_equal(files_count(b->s, 3), 0);
    assert_int_equal(piece(b->s, FIRST, 0, "abc", false), 0);
    assert_int_equal(piece(b->s, FIRST, 3, "de", true), 0);
    assert_int_equal(piece(b->s, FIRST, 0, "x", true), KV_EEXIST);
    assert_int_equal(piece(b->s, SECOND, 0, "x", true), 0);
    assert_int_equal(size_of(b->s, "discarded/node3-" FIRST ".jsonl"), 5);
    assert_int_equal(files_count(b->s, 3), 2);
    assert_int_equal(files_count(b->s, 33), 0);
}

static void a_failure_leaves_no_partial_file(void **state)
{
    struct store *s = ((struct fixture *)*state)->s;
    struct store_discarded w = {.node = 3, .name = FIRST, .offset = 3, .is_last = true};
    struct rlimit old, small;
    int rc;

    assert_int_equal(piece(s, FIRST, 0, "abc", false), 0);
    w.bytes_expected = UINT64_MAX / 2;
    assert_int_equal(s->ops->discarded_write(s, &w), KV_ENOSPACE);
    assert_int_equal(size_of(s, "discarded/node3.partial"), -1);
    assert_int_equal(piece(s, FIRST, 3, "de", true), KV_EIO);

    assert_int_equal(piece(s, FIRST, 0, "abc", false), 0);
    w.is_canceled = true;
    assert_int_equal(s->ops->discarded_write(s, &w), 0);
    assert_int_equal(size_of(s, "discarded/node3.partial"), -1);

    assert_int_equal(getrlimit(RLIMIT_FSIZE, &old), 0);
    small = (struct rlimit){2, old.rlim_max};
    assert_int_equal(
        sigaction(SIGXFSZ, &(struct sigaction){.sa_handler = SIG_IGN}, NULL), 0);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &small), 0);
    rc = piece(s, FIRST, 0, "abc", true);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &old), 0);
    assert_int_not_equal(rc, 0);
    assert_int_equal(size_of(s, "discarded/node3.partial"), -1);
    assert_int_equal(files_count(s, 3), 0);
}

static void the_operator_can_move_or_waive_the_files(void **state)
{
    struct store *s = ((struct fixture *)*state)->s;
    struct discarded_files *f = &lmdb_store_of(s)->discarded;

    discarded_files_init(f, &(struct store_options){.dir = "d", .discarded_dir = ""});
    assert_string_equal(s->ops->discarded_dir(s), "d/discarded");
    discarded_files_init(f, &(struct store_options){.dir = "d", .discarded_dir = "/e"});
    assert_string_equal(s->ops->discarded_dir(s), "/e");
    discarded_files_init(f,
                         &(struct store_options){.dir = "d", .discarded_dir = "none"});
    assert_null(s->ops->discarded_dir(s));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(only_a_complete_file_has_its_name_and_keeps_it),
        ON_LMDB(a_failure_leaves_no_partial_file),
        ON_LMDB(the_operator_can_move_or_waive_the_files),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/discarded_files", tests, NULL, NULL);
}
