/* tests/common/test_step_size.c - the step size limit and KV_PORTION. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/check.h"
#include "common/base/step_size.h"

static void the_cap_limits_each_step_size(void **state)
{
    (void)state;
    step_size_set(3);
    assert_int_equal(step_size(256), 3);
    assert_int_equal(step_size(3), 3);
    assert_int_equal(step_size(2), 2);
    step_size_set(UINT32_MAX);
    assert_int_equal(step_size(256), 256);
    step_size_set(0);
}

/* Re-executes this program, because KV_PORTION is read at startup. */
static void the_environment_sets_the_cap(void **state)
{
    static const char *const values[] = {"0", "3", "300"};
    static const int want[] = {100, 3, 100};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(values); i++) {
        int status;
        pid_t pid = fork();

        assert_true(pid >= 0);
        if (pid == 0) {
            (void)setenv("KV_PORTION", values[i], 1);
            (void)execl("/proc/self/exe", "test_portion", "--print", NULL);
            _exit(1);
        }
        assert_int_equal(waitpid(pid, &status, 0), pid);
        assert_true(WIFEXITED(status));
        assert_int_equal(WEXITSTATUS(status), want[i]);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_cap_limits_each_step_size),
        cmocka_unit_test(the_environment_sets_the_cap),
    };

    if (argc > 1 && strcmp(argv[1], "--print") == 0) {
        return (int)step_size(100);
    }
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/step_size", tests, NULL, NULL);
}
