/* tests/server/admin/test_preflight.c - the checks and verdicts of kvd --check. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "rpc/feature_level.h"
#include "server/admin/preflight.h"

static struct config config = {.data_dir = "/d"};
static const struct preflight well = {
    .is_new = true,
    .failed = "write to",
    .sync_us = 50000,
    .machine = {.fs = "ext4", .disk_bytes = 100, .disk_free_bytes = 20}};

/* Expects `line` in the output; NULL expects no warning. */
static void expect_verdict(const struct preflight *p, bool is_fit, const char *line)
{
    char text[4096] = "";
    FILE *to = fmemopen(text, sizeof text, "w");

    assert_int_equal(preflight_print(&config, p, to), is_fit);
    fclose(to);
    assert_true(line == NULL ? strpbrk(text, "!N") == NULL
                             : strstr(text, line) != NULL);
    assert_non_null(strstr(text, is_fit ? "can start" : "cannot start"));
}

static void warnings_do_not_prevent_a_start(void **state)
{
    struct preflight p = well;

    (void)state;
    expect_verdict(&p, true, NULL);
    p.sync_us++;
    expect_verdict(&p, true, "!  disk: the slowest of 3 fsyncs took 50.0 ms");
    p.machine.disk_free_bytes--;
    expect_verdict(&p, true, "writes are rejected when the disk is full");
    p.machine.is_clock_unsynced = true;
    expect_verdict(&p, true, "!  clock");
    p.machine.fs = "overlay";
    expect_verdict(&p, true, "!  data: /d is on overlay");
    config.node.memory_limit_bytes = 100 << 20;
    expect_verdict(&well, true, "!  memory: a limit of 100 MiB");
    config.node.memory_limit_bytes = 1 << 30;
    expect_verdict(&well, true, "ok memory: a limit of 1024 MiB");
    config.node.memory_limit_bytes = 0;
}

static void data_of_a_later_feature_level_prevents_a_start(void **state)
{
    struct preflight p = well;

    (void)state;
    p.is_new = false;
    p.level = LEVEL_NEWEST;
    expect_verdict(&p, true, NULL);
    p.level++;
    expect_verdict(&p, false, "use the newer kvd that wrote it");
}

static void a_node_with_data_starts_where_a_new_one_does_not(void **state)
{
    struct preflight p = well;

    (void)state;
    p.machine.fs = "nfs";
    expect_verdict(&p, false, "--network-disk");
    p.is_new = false;
    expect_verdict(&p, true, "!  data: /d is on nfs");
    p.error = ENOSPC;
    expect_verdict(&p, true, "!  data");
    p.is_new = true;
    expect_verdict(&p, false, "NO data");
}

/* ---- the whole text ---- */

static const char *printed(const struct config *c, const struct preflight *p,
                           bool is_fit)
{
    static char text[4096];
    FILE *to = fmemopen(text, sizeof text, "w");

    assert_int_equal(preflight_print(c, p, to), is_fit);
    fclose(to);
    return text;
}

static void prints_one_line_for_each_check(void **state)
{
    static struct config c = {.data_dir = "/d",
                              .node = {.id = 3, .max_connections = 44},
                              .listen = {"a", 10},
                              .peer = {"::1", 11},
                              .http = {"c", 12}};
    struct preflight p = {
        .is_new = true,
        .failed = "create",
        .sync_us = 1300,
        .machine = {.disk_bytes = 500000000000, .disk_free_bytes = 100000000000}};
    char want[1024];

    (void)state;
    assert_string_equal(printed(&c, &p, true),
                        "ok settings: node 3, listening on loopback only\n"
                        "ok data: /d, new\n"
                        "ok disk: 100.0 of 500.0 GB free\n"
                        "ok disk: the slowest of 3 fsyncs took 1.3 ms\n"
                        "ok ports: a:10 [::1]:11 c:12\n"
                        "ok open files: enough for 44 clients\n"
                        "ok clock: synchronized\n"
                        "This node can start.\n");
    c.tls_dir[0] = 't';
    p.is_new = false;
    p.is_in_use = p.machine.is_clock_unsynced = true;
    p.files_short = 1;
    p.sync_us = 777700;
    p.machine.disk_free_bytes--;
    assert_string_equal(
        printed(&c, &p, true),
        "ok settings: node 3, certificates loaded\n"
        "ok data: /d, contains a node's data\n"
        "!  disk: 100.0 of 500.0 GB free; writes are rejected when the disk is full\n"
        "!  disk: the slowest of 3 fsyncs took 777.7 ms; every write waits for an "
        "fsync, so use a faster disk\n"
        "ok ports: a:10 [::1]:11 c:12, not checked while a node is running\n"
        "!  open files: enough for 44 clients only; raise the limit with ulimit -n "
        "or LimitNOFILE\n"
        "!  clock: not synchronized; certificates and backups depend on it, so run "
        "chrony or systemd-timesyncd\n"
        "A node is running on this data directory; this node can start after it "
        "stops.\n");
    c.insecure = true;
    p = (struct preflight){.is_deaf = true, .error = EDQUOT, .machine.fs = "9p"};
    assert_string_equal(
        printed(&c, &p, true),
        "!  settings: node 3, insecure: anyone who can connect may read and write all "
        "data\n"
        "!  data: /d is on 9p, which may lose acknowledged writes; use a local disk or "
        "a volume\n"
        "ok disk: 0.0 of 0.0 GB free\n"
        "NO ports: a:10 [::1]:11 c:12\n"
        "ok open files: enough for 44 clients\n"
        "ok clock: synchronized\n"
        "This node cannot start.\n");
    p = (struct preflight){.error = EROFS, .failed = "create"};
    snprintf(
        want, sizeof want,
        "\n"
        "NO data: user %lu cannot create /d: %s; choose a --data-dir that this user "
        "can write to, or can create in an existing directory\n"
        "ok ports",
        (unsigned long)geteuid(), strerror(EROFS));
    assert_non_null(strstr(printed(&c, &p, false), want));
    p = (struct preflight){.is_new = true, .machine.fs = "ceph"};
    assert_non_null(
        strstr(printed(&c, &p, false),
               "\n"
               "NO data: /d is on ceph; use a directory on a local disk, or add "
               "--network-disk\n"
               "ok ports"));
    c.network_disk = true;
    c.data_dir[1] = '\n';
    assert_non_null(strstr(printed(&c, &p, true), " is on ceph, which may lose"));
    assert_null(strstr(printed(&c, &p, true), "/\n"));
}

static void damage_decides_whether_the_node_can_start(void **state)
{
    struct preflight p = well;

    (void)state;
    p.stored.state = (struct verify_finding){VERIFY_UNKNOWN, "state: killed"};
    expect_verdict(&p, true, "!  data: not checked for damage: state: killed");
    p.stored.state.result = VERIFY_DAMAGED;
    assert_null(strstr(printed(&config, &p, true), "can start"));
    p.stored.has_only_copy = true;
    assert_non_null(strstr(printed(&config, &p, false), "restore a backup"));
    p.stored.state.result = VERIFY_LOST;
    expect_verdict(&p, false, "NO data: state: killed; restore");
    p.stored.log = (struct verify_finding){VERIFY_DAMAGED, "log: page 5"};
    expect_verdict(&p, false, "NO data: log: page 5; replace the disk");
}

/* ---- probing ---- */

/* A disk with set fsync durations, and a clock that only fsync advances. */
static struct {
    uint64_t now_us, sync_us[4];
    uint32_t syncs, failing_sync;
    bool has_no_tmpfile, is_short;
    const char *forbidden;
} disk;

int clock_gettime(clockid_t id, struct timespec *out)
{
    if (disk.now_us == 0) {
        return (int)syscall(SYS_clock_gettime, id, out);
    }
    *out = (struct timespec){(time_t)(disk.now_us / 1000000),
                             (long)(disk.now_us % 1000000 * 1000)};
    return 0;
}

int fdatasync(int fd)
{
    struct stat st;

    assert_true(fstat(fd, &st) == 0 && st.st_nlink == 0 && st.st_size == 4096);
    assert_true(disk.syncs < 4);
    disk.now_us += disk.sync_us[disk.syncs++];
    errno = EIO;
    return disk.syncs == disk.failing_sync ? -1 : 0;
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t at)
{
    return syscall(SYS_pwrite64, fd, data, disk.is_short ? len - 1 : len, at);
}

int open(const char *path, int flags, ...)
{
    if ((flags & O_TMPFILE) == O_TMPFILE && disk.has_no_tmpfile) {
        errno = EOPNOTSUPP;
        return -1;
    }
    return openat(AT_FDCWD, path, flags, 0600);
}

int access(const char *path, int mode)
{
    if (disk.forbidden != NULL && strstr(path, disk.forbidden) != NULL &&
        mode == (R_OK | W_OK)) {
        errno = EACCES;
        return -1;
    }
    return faccessat(AT_FDCWD, path, mode, 0);
}

static char directory[64];

static const char *inside(const char *name)
{
    static char path[128];

    snprintf(path, sizeof path, "%s%s", directory, name);
    return path;
}

static struct preflight probe(const char *name)
{
    static struct config c;
    struct preflight p;

    memset(&p, 1, sizeof p);
    snprintf(c.data_dir, sizeof c.data_dir, "%s", inside(name));
    disk.syncs = 0;
    preflight_probe(&c, &p);
    return p;
}

static void directory_make(void)
{
    memset(&disk, 0, sizeof disk);
    snprintf(directory, sizeof directory, "/tmp/kvd-preflight.XXXXXX");
    assert_non_null(mkdtemp(directory));
}

static void probes_the_data_directory_or_its_parent(void **state)
{
    static const char *const parts[] = {"/log", "/state", "/LOCK"};
    struct preflight p;

    (void)state;
    directory_make();
    for (int is_missing = 0; is_missing < 2; is_missing++) {
        disk.has_no_tmpfile = is_missing;
        p = probe(is_missing ? "/new" : "");
        assert_string_equal(p.dir, directory);
        assert_string_equal(p.failed, is_missing ? "create" : "write to");
        assert_true(p.is_new && !p.is_in_use && p.error == 0 && disk.syncs == 4);
    }
    assert_int_equal(probe("/far/away").error, ENOENT);
    disk.has_no_tmpfile = false;
    assert_int_equal(probe("/far/away").error, ENOENT);
    for (size_t i = 0; i < KV_ARRAY_COUNT(parts); i++) {
        assert_int_equal(mkdir(inside(parts[i]), 0700), 0);
        assert_false(probe("").is_new);
        disk.forbidden = parts[i];
        assert_int_equal(probe("").error, EACCES);
        assert_int_equal(disk.syncs, 0);
        disk.forbidden = NULL;
        assert_int_equal(rmdir(inside(parts[i])), 0);
    }
    assert_int_equal(rmdir(directory), 0); /* Nothing was left in it. */
}

static void the_lock_of_a_node_is_seen(void **state)
{
    struct flock all = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    int fd;

    (void)state;
    directory_make();
    fd = open(inside("/LOCK"), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    assert_false(probe("").is_in_use);
    assert_int_equal(fcntl(fd, F_OFD_SETLK, &all), 0);
    assert_true(probe("").is_in_use);
    assert_int_equal(probe("/LOCK").error, ENOTDIR);
    assert_string_equal(probe("/LOCK/below").failed, "write to");
    assert_int_equal(close(fd) | unlink(inside("/LOCK")), 0);
    assert_int_equal(rmdir(directory), 0);
}

static void the_slowest_fsync_counts_but_not_the_first(void **state)
{
    static const uint64_t rows[][5] = {{9000000, 1500002, 30, 20, 1500002},
                                       {99, 10, 20, 30, 30},
                                       {0, 0, 1ull << 33, 0, UINT32_MAX}};

    (void)state;
    directory_make();
    disk.now_us = 5999990;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        memcpy(disk.sync_us, rows[i], sizeof disk.sync_us);
        assert_int_equal(probe("").sync_us, rows[i][4]);
    }
    disk.now_us = 0;
    memset(disk.sync_us, 0, sizeof disk.sync_us);
    disk.failing_sync = 2;
    assert_int_equal(probe("").error, EIO);
    assert_int_equal(disk.syncs, 2);
    disk.is_short = true;
    assert_int_equal(probe("").error, ENOSPC);
    assert_int_equal(rmdir(directory), 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(warnings_do_not_prevent_a_start),
        cmocka_unit_test(data_of_a_later_feature_level_prevents_a_start),
        cmocka_unit_test(a_node_with_data_starts_where_a_new_one_does_not),
        cmocka_unit_test(prints_one_line_for_each_check),
        cmocka_unit_test(damage_decides_whether_the_node_can_start),
        cmocka_unit_test(probes_the_data_directory_or_its_parent),
        cmocka_unit_test(the_lock_of_a_node_is_seen),
        cmocka_unit_test(the_slowest_fsync_counts_but_not_the_first),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/preflight", tests, NULL, NULL);
}
