/* tests/common/test_fork_mark.c - a mark tells a child from its parent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/io/fork_mark.h"

static bool is_inherited_in_child(const struct fork_mark *m)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        _exit(fork_mark_is_inherited(m) ? 1 : 0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status) == 1;
}

static void only_a_child_inherits_a_mark_with_or_without_a_page(void **state)
{
    struct fork_mark m;
    struct fork_mark without_page = {.pid = getpid()};

    (void)state;
    fork_mark_init(&m);
    assert_true(is_inherited_in_child(&m));
    assert_true(is_inherited_in_child(&without_page));
    assert_false(fork_mark_is_inherited(&m));
    assert_false(fork_mark_is_inherited(&without_page));
    fork_mark_close(&m);
    assert_false(is_inherited_in_child(&m));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_child_inherits_a_mark_with_or_without_a_page),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/fork_mark", tests, NULL, NULL);
}
