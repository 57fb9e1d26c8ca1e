/* tests/server/test_uv_machine.c - what Linux says, held against other ways to ask. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "server/uv/uv_machine.h"

static struct facts facts_of(const char *dir)
{
    struct facts f = {0};

    uv_machine_facts(dir, &f);
    return f;
}

static void counts_open_files_and_leaves_none_open(void **state)
{
    struct facts before = facts_of(".");
    int fd = open(".", O_RDONLY | O_CLOEXEC);

    (void)state;
    assert_int_equal(facts_of(".").files_open, before.files_open + 1);
    assert_int_equal(close(fd), 0);
    assert_int_equal(facts_of(".").files_open, before.files_open);
    assert_int_equal(before.files_max, sysconf(_SC_OPEN_MAX));
    assert_true(before.memory_bytes > 100000);
}

static void tells_the_file_system_and_an_empty_reserve(void **state)
{
    char dir[] = "/tmp/kvd-machine.XXXXXX", path[64];
    struct statvfs fs;
    int fd;

    (void)state;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(statvfs(dir, &fs), 0);
    assert_int_equal(facts_of(dir).disk_bytes, fs.f_blocks * fs.f_frsize);
    assert_non_null(facts_of(dir).fs);
    (void)snprintf(path, sizeof path, "%s/ballast", dir);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_true(facts_of(dir).is_reserve_gone);
    assert_int_equal(write(fd, "x", 1), 1);
    assert_false(facts_of(dir).is_reserve_gone);
    assert_int_equal(close(fd) | unlink(path) | rmdir(dir), 0);

    assert_null(facts_of(dir).fs);
    assert_int_equal(facts_of(NULL).disk_bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(counts_open_files_and_leaves_none_open),
        cmocka_unit_test(tells_the_file_system_and_an_empty_reserve),
    };

    return cmocka_run_group_tests_name("server/uv_machine", tests, NULL, NULL);
}
