/* tests/server/uv/test_uv_machine.c - system information, compared with independent
 * sources.
 * Tier: test, tsan-long */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "server/uv/uv_machine.h"

static struct diag diag_of(const char *dir)
{
    struct diag f = {0};

    uv_machine_diag(dir, &f);
    return f;
}

static void counts_open_files_and_leaves_none_open(void **state)
{
    struct diag before = diag_of(".");
    int fd = open(".", O_RDONLY | O_CLOEXEC);

    (void)state;
    assert_int_equal(diag_of(".").files_open, before.files_open + 1);
    assert_int_equal(close(fd), 0);
    assert_int_equal(diag_of(".").files_open, before.files_open);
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
    assert_in_range(diag_of(dir).disk_bytes, 1, fs.f_blocks * fs.f_frsize);
    assert_non_null(diag_of(dir).fs);
    (void)snprintf(path, sizeof path, "%s/ballast", dir);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_true(diag_of(dir).is_reserve_gone);
    assert_int_equal(write(fd, "x", 1), 1);
    assert_false(diag_of(dir).is_reserve_gone);
    assert_int_equal(close(fd) | unlink(path) | rmdir(dir), 0);

    assert_null(diag_of(dir).fs);
    assert_int_equal(diag_of(NULL).disk_bytes, 0);
}

/* ---- a fake machine ---- */

static struct {
    uint32_t fs;        /* 0: all is as it is. */
    const char *status; /* NULL: /proc cannot be read. */
    unsigned dir_flags, file_flags;
    int clock;
} made_up;

int fstatfs(int fd, struct statfs *out)
{
    if (made_up.fs == 0) {
        return (int)syscall(SYS_fstatfs, fd, out);
    }
    *out = (struct statfs){.f_type = made_up.fs,
                           .f_bsize = 9,
                           .f_frsize = 512,
                           .f_blocks = 100,
                           .f_bfree = 50,
                           .f_bavail = 40};
    return 0;
}

int adjtimex(struct timex *clock)
{
    assert_int_equal(clock->modes, 0);
    return made_up.clock;
}

int ioctl(int fd, unsigned long request, ...)
{
    struct stat st;
    va_list args;
    unsigned *out;

    va_start(args, request);
    out = va_arg(args, unsigned *);
    va_end(args);
    if (request != FS_IOC_GETFLAGS || fstat(fd, &st) != 0) {
        return (int)syscall(SYS_ioctl, fd, request, out);
    }
    *out = S_ISDIR(st.st_mode) ? made_up.dir_flags : made_up.file_flags;
    return 0;
}

int open(const char *path, int flags, ...)
{
    const char *text = strstr(path, "boot_id") != NULL ? "b" : made_up.status;
    int fd;

    if (made_up.fs == 0 || strncmp(path, "/proc/", 6) != 0) {
        return openat(AT_FDCWD, path, flags, 0600);
    }
    if (made_up.status == NULL) {
        errno = ENOENT;
        return -1;
    }
    fd = memfd_create("proc", MFD_CLOEXEC);
    assert_int_equal(pwrite(fd, text, strlen(text), 0), strlen(text));
    return fd;
}

/* As before Linux 6.2. */
int stat(const char *restrict path, struct stat *restrict out)
{
    int rc = fstatat(AT_FDCWD, path, out, 0);

    out->st_size = made_up.fs != 0 ? 0 : out->st_size;
    return rc;
}

static void tells_memory_boot_clock_and_sizes_as_linux_does(void **state)
{
    uint64_t files = diag_of(NULL).files_open;
    struct diag f;

    (void)state;
    made_up.fs = 1;
    made_up.clock = TIME_ERROR;
    made_up.status = "Name:\tVmRSS: 9\nVmRSS:\t  1234 kB\nVmSwap:\t56 kB\n"
                     "RssAnon:\t78 kB\n";
    f = diag_of(".");
    assert_int_equal(uv_machine_anonymous_bytes(), 78 * 1024);
    assert_int_equal(f.memory_bytes, 1234 * 1024);
    assert_int_equal(f.swap_bytes, 56 * 1024);
    assert_int_equal(f.machine, kv_hash64("b", 1));
    assert_int_equal(f.disk_bytes, 46080); /* Without the 10 reserved blocks. */
    assert_int_equal(f.disk_free_bytes, 20480);
    assert_int_equal(f.files_open, files);
    assert_string_equal(f.data_dir, ".");
    assert_true(f.is_clock_unsynced);
    made_up.clock = TIME_OK;
    made_up.status = NULL;
    f = diag_of(".");
    assert_int_equal(f.memory_bytes | f.swap_bytes | f.machine | f.is_clock_unsynced,
                     0);
    made_up.fs = 0;
}

/* Source: statfs(2). */
static void file_systems_have_their_names_and_btrfs_may_copy_on_write(void **state)
{
    static const struct {
        uint32_t type;
        const char *name;
    } rows[] = {
        {0xef53, "ext4"},      {0x58465342, "xfs"},   {0x2fc12fc1, "zfs"},
        {0xf2f52010, "f2fs"},  {0x6969, "nfs"},       {0xff534d42, "cifs"},
        {0xfe534d42, "cifs"},  {0x00c36400, "ceph"},  {0x01021997, "9p"},
        {0x01021994, "tmpfs"}, {0x858458f6, "ramfs"}, {0x794c7630, "overlay"},
        {0x65735546, "fuse"},  {1, "other"},          {0x9123683e, "btrfs"},
    };
    char dir[] = "/tmp/kvd-machine.XXXXXX";
    int at;

    (void)state;
    assert_non_null(mkdtemp(dir));
    made_up.fs = 0x9123683e;
    assert_false(diag_of(dir).is_cow || diag_of(dir).is_reserve_gone);
    at = open(dir, O_RDONLY | O_CLOEXEC);
    assert_int_equal(mkdirat(at, "log", 0700) | mkdirat(at, "state", 0700), 0);
    assert_int_equal(mknodat(at, "state/data.mdb", S_IFREG | 0600, 0), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        made_up.fs = rows[i].type;
        assert_string_equal(diag_of(dir).fs, rows[i].name);
        assert_int_equal(diag_of(dir).is_cow, i == KV_ARRAY_COUNT(rows) - 1);
    }
    for (int i = 1; i < 4; i++) {
        made_up.dir_flags = (i & 1) != 0 ? FS_NOCOW_FL : FS_SYNC_FL;
        made_up.file_flags = (i & 2) != 0 ? FS_NOCOW_FL : FS_SYNC_FL;
        assert_int_equal(diag_of(dir).is_cow, i < 3);
    }
    memset(&made_up, 0, sizeof made_up);
    assert_int_equal(unlinkat(at, "state/data.mdb", 0), 0);
    assert_int_equal(
        unlinkat(at, "state", AT_REMOVEDIR) | unlinkat(at, "log", AT_REMOVEDIR), 0);
    assert_int_equal(close(at) | rmdir(dir), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(counts_open_files_and_leaves_none_open),
        cmocka_unit_test(tells_the_file_system_and_an_empty_reserve),
        cmocka_unit_test(tells_memory_boot_clock_and_sizes_as_linux_does),
        cmocka_unit_test(file_systems_have_their_names_and_btrfs_may_copy_on_write),
    };

    return cmocka_run_group_tests_name("server/uv_machine", tests, NULL, NULL);
}
