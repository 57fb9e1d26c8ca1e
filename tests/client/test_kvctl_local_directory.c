/* tests/client/test_kvctl_local_directory.c - cleanup of abandoned temporary
 * directories.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/core/local.h"
#include "client/kvctl/core/out.h"

static struct ctl ctl;
static char parent[64];

static int begin(void **state)
{
    (void)state;
    memset(&ctl, 0, sizeof ctl);
    arena_init(&ctl.arena, 4096, 0);
    (void)snprintf(parent, sizeof parent, "/tmp/kvd-test-local.XXXXXX");
    assert_non_null(mkdtemp(parent));
    return unsetenv("TMPDIR");
}

static int end(void **state)
{
    (void)state;
    arena_close(&ctl.arena);
    return local_dir_delete(parent, -1);
}

static const char *in(const char *directory, const char *name)
{
    return ctl_text(&ctl, "%s/%s", directory, name);
}

static bool exists(const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0;
}

/* Creates a directory, which triggers a cleanup. Keeps it locked if `out_lock` is
 * set. */
static const char *take(const char *keep, int *out_lock)
{
    struct local l = {.ctl = &ctl,
                      .lock = -1,
                      .options = {.name = "t", .parent = parent, .keep = keep}};
    int status = local_dir_take(&l);

    if (out_lock != NULL) {
        *out_lock = l.lock;
    } else if (l.lock >= 0) {
        (void)close(l.lock);
    }
    return status == CTL_OK ? l.directory : NULL;
}

static void a_dir_is_swept_once_it_is_not_locked(void **state)
{
    int lock = -1;
    const char *directory = take(NULL, &lock);

    (void)state;
    assert_int_equal(mkdir(in(directory, "n1"), 0700), 0);
    (void)take(NULL, NULL);
    assert_true(exists(in(directory, "n1")));
    (void)close(lock);
    (void)take(NULL, NULL);
    assert_false(exists(directory));
}

static void sweep_spares_kept_moved_and_foreign_directories(void **state)
{
    const char *plain = in(parent, "kvd-t.plain"), *moved = in(parent, "kvd-t.moved");
    const char *kept = take(in(parent, "kvd-t.kept"), NULL);
    const char *copy = take(NULL, NULL);

    (void)state;
    assert_int_equal(mkdir(plain, 0700), 0);
    assert_int_equal(rename(copy, moved), 0);
    assert_int_equal(mkdir(copy, 0700), 0);
    assert_int_equal(link(in(moved, "mark"), in(copy, "mark")), 0);
    (void)take(NULL, NULL);
    assert_true(exists(plain) && exists(moved) && exists(kept) && exists(copy));
}

static void links_are_not_followed(void **state)
{
    const char *mine = in(parent, "mine");
    const char *directory = take(NULL, NULL);

    (void)state;
    assert_int_equal(mkdir(mine, 0700), 0);
    assert_int_equal(mkdir(in(mine, "data"), 0700), 0);
    assert_int_equal(symlink(mine, in(directory, "n1")), 0);
    (void)take(NULL, NULL);
    assert_false(exists(directory));
    assert_true(exists(in(mine, "data")));
}

static void a_kept_dir_is_new_or_empty(void **state)
{
    const char *path = in(parent, "kept");
    int lock = -1;

    (void)state;
    assert_non_null(take(path, &lock));
    assert_null(take(path, NULL));
    (void)close(lock);
    assert_non_null(take(path, NULL));
    assert_int_equal(mkdir(in(path, "n1"), 0700), 0);
    assert_null(take(path, NULL));
    assert_null(take(in(parent, "no/such"), NULL));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_dir_is_swept_once_it_is_not_locked, begin,
                                        end),
        cmocka_unit_test_setup_teardown(sweep_spares_kept_moved_and_foreign_directories,
                                        begin, end),
        cmocka_unit_test_setup_teardown(links_are_not_followed, begin, end),
        cmocka_unit_test_setup_teardown(a_kept_dir_is_new_or_empty, begin, end),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_local_directory", tests, NULL,
                                       NULL);
}
