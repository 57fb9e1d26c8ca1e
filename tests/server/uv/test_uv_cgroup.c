/* tests/server/uv/test_uv_cgroup.c - the memory limit, on made-up /proc and /sys. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/uv/uv_cgroup.h"
#include "tests/lib/store_fixture.h"

#define V2(top) "30 24 0:26 " top " /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw\n"
#define V1(top)                                                \
    "37 36 0:33 / /cpu rw - cgroup cgroup rw,cpu\n"            \
    "40 36 0:36 " top " /cg rw - cgroup cgroup rw,io,memory\n" \
    "46 36 0:42 / /unified rw - cgroup2 cgroup2 rw\n"
#define V1_UNLIMITED "9223372036854771712\n"

enum {
    PHYSICAL = 1000 * 1024
};

static struct temp_dir root;

static void put(const char *path, const char *text)
{
    char dir[256];
    int fd;

    for (const char *at = strchr(path, '/'); at != NULL; at = strchr(at + 1, '/')) {
        snprintf(dir, sizeof dir, "%.*s", (int)(at - path), path);
        (void)mkdirat(root.fd, dir, 0700);
    }
    fd = openat(root.fd, path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    assert_int_equal(close(fd), 0);
}

static uint64_t limit_of(const char *cgroups, const char *mounts)
{
    put("proc/meminfo", "MemTotal:       1000 kB\nMemFree:  5 kB\n");
    put("proc/self/cgroup", cgroups);
    put("proc/self/mountinfo", mounts);
    return uv_cgroup_memory_limit(root.dir);
}

static int setup(void **state)
{
    (void)state;
    temp_dir_open(&root);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    temp_dir_close(&root);
    return 0;
}

static void physical_memory_is_the_highest_limit(void **state)
{
    (void)state;
    assert_int_equal(uv_cgroup_memory_limit(root.dir), 0);
    assert_int_equal(limit_of("", ""), PHYSICAL);
    put("cg/a/memory.max", "max\n");
    put("cg/a/memory.high", "2000000\n");
    put("cg/b/memory.limit_in_bytes", V1_UNLIMITED);
    assert_int_equal(limit_of("0::/a\n", V2("/")), PHYSICAL);
    assert_int_equal(limit_of("4:memory:/b\n", V1("/")), PHYSICAL);
}

static void v2_has_the_lowest_max_or_high_of_the_ancestors(void **state)
{
    (void)state;
    put("memory.max", "1\n"); /* Above the mount. */
    put("cg/a/other/memory.max", "2\n");
    put("cg/a/b:c/d/memory.max", "900\n");
    assert_int_equal(limit_of("0::/a/b:c/d\n", V2("/")), 900);
    put("cg/a/memory.max", "800\n");
    assert_int_equal(limit_of("0::/a/b:c/d\n", V2("/")), 800);
    put("cg/a/b:c/memory.high", "700\n");
    assert_int_equal(limit_of("0::/a/b:c/d\n", V2("/")), 700);
}

static void v1_follows_the_memory_controller(void **state)
{
    static const char cgroups[] =
        "9:name=memory:/x\n5:cpu:/x\n4:io,memory:/a/b\n0::/x\n";

    (void)state;
    put("cpu/a/memory.limit_in_bytes", "1\n");
    put("cg/x/memory.limit_in_bytes", "2\n");
    put("cg/a/b/memory.limit_in_bytes", V1_UNLIMITED);
    put("cg/a/memory.limit_in_bytes", "800\n");
    assert_int_equal(limit_of(cgroups, V1("/")), 800);
    put("cg/a/b/memory.stat", "cache 3\nhierarchical_memory_limit 700\nrss 4\n");
    assert_int_equal(limit_of(cgroups, V1("/")), 700);
}

static void a_container_sees_its_cgroup_at_the_top_of_the_mount(void **state)
{
    (void)state;
    put("cg/memory.max", "900\n");
    put("cg/pod/memory.max", "800\n");
    assert_int_equal(limit_of("0::/\n", V2("/")), 900); /* In a cgroup namespace. */
    assert_int_equal(limit_of("0::/pod\n", V2("/pod")), 900);
    assert_int_equal(limit_of("0::/pod/pod\n", V2("/pod")), 800);
    assert_int_equal(limit_of("0::/a\\x2d b\n", V2("/a\\134x2d\\040b")), 900);
    put("cg/memory.limit_in_bytes", "700\n");
    assert_int_equal(limit_of("4:memory:/docker/1\n", V1("/docker/1")), 700);
}

static void mounts_of_other_cgroups_do_not_count(void **state)
{
    (void)state;
    put("cg/memory.max", "900\n");
    put("cg2/memory.max", "800\n");
    assert_int_equal(limit_of("0::/pod2\n", V2("/pod")), PHYSICAL);
    assert_int_equal(limit_of("0::/\n", V2("/pod")), PHYSICAL);
    assert_int_equal(limit_of("0::/..\n", V2("/")), PHYSICAL);
    assert_int_equal(limit_of("0::/../pod\n", V2("/")), PHYSICAL);
    assert_int_equal(limit_of("0::/pod\n", V2("/other") V2("/pod")), 900);
}

static void malformed_and_long_lines_are_skipped(void **state)
{
    static char mounts[40000];

    (void)state;
    put("cg/memory.max", "900");
    put("cg/memory.high", "");
    memset(mounts, 'x', 30000);
    snprintf(mounts + 30000, 10000, "\n\n - \n1 2 3 / - cgroup2 a b\n%s", V2("/"));
    assert_int_equal(limit_of("\n0\n0:\n0::/", mounts), 900);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(physical_memory_is_the_highest_limit),
        CASE(v2_has_the_lowest_max_or_high_of_the_ancestors),
        CASE(v1_follows_the_memory_controller),
        CASE(a_container_sees_its_cgroup_at_the_top_of_the_mount),
        CASE(mounts_of_other_cgroups_do_not_count),
        CASE(malformed_and_long_lines_are_skipped),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_cgroup", tests, NULL, NULL);
}
