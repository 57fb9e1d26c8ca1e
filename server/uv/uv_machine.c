/* server/uv/uv_machine.c - reads /proc, statfs(2) and adjtimex(2). */
#include "server/uv/uv_machine.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/timex.h>
#include <unistd.h>

#include "common/base/hash.h"
#include "common/base/ioctl.h"

/* ---- the process ---- */

/* Reads the start of a file as a NUL-terminated string. Returns its length, or 0 on
 * failure. */
static size_t text_read(const char *path, char *text, size_t bytes)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t len;

    text[0] = '\0';
    if (fd < 0) {
        return 0;
    }
    len = read(fd, text, bytes - 1);
    (void)close(fd);
    if (len < 0) {
        return 0;
    }
    text[len] = '\0';
    return (size_t)len;
}

/* Parses a line such as "VmRSS:   1234 kB" into bytes. */
static uint64_t status_bytes(const char *status, const char *name)
{
    const char *line = strstr(status, name);

    if (line == NULL) {
        return 0;
    }
    return (uint64_t)strtoull(line + strlen(name), NULL, 10) * 1024;
}

uint64_t uv_machine_anonymous_bytes(void)
{
    char text[4096];

    (void)text_read("/proc/self/status", text, sizeof text);
    return status_bytes(text, "\nRssAnon:");
}

static uint64_t files_open(uint64_t files_max)
{
    uint64_t entries = 0;
    struct stat st;
    DIR *dir;

    if (stat("/proc/self/fd", &st) == 0 && st.st_size > 0) {
        return (uint64_t)st.st_size; /* Linux 6.2 and later report the count here. */
    }
    dir = opendir("/proc/self/fd");
    if (dir == NULL) {
        return errno == EMFILE ? files_max : 0;
    }
    while (readdir(dir) != NULL) {
        entries++;
    }
    (void)closedir(dir);
    return entries - KV_MIN(entries, (uint64_t)3); /* ".", ".." and `dir` */
}

static void process_fill(struct diag *out)
{
    struct rlimit files;
    char text[4096];
    size_t len = text_read("/proc/sys/kernel/random/boot_id", text, sizeof text);

    out->machine = len == 0 ? 0 : kv_hash64(text, len);
    (void)text_read("/proc/self/status", text, sizeof text);
    out->memory_bytes = status_bytes(text, "\nVmRSS:");
    out->swap_bytes = status_bytes(text, "\nVmSwap:");
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
        out->files_max = files.rlim_cur;
    }
    out->files_open = files_open(out->files_max);
}

/* ---- the disk ---- */

/* Source: statfs(2). */
static const char *fs_name(uint32_t type)
{
    static const struct {
        uint32_t type;
        const char *name;
    } names[] = {
        {0xef53, "ext4"},        {0x58465342, "xfs"},   {0x9123683e, "btrfs"},
        {0x2fc12fc1, "zfs"},     {0xf2f52010, "f2fs"},  {0x6969, "nfs"},
        {0xff534d42, "cifs"},    {0xfe534d42, "cifs"},  {0x00c36400, "ceph"},
        {0x01021997, "9p"},      {0x01021994, "tmpfs"}, {0x858458f6, "ramfs"},
        {0x794c7630, "overlay"}, {0x65735546, "fuse"},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        if (names[i].type == type) {
            return names[i].name;
        }
    }
    return "other";
}

static bool is_copied_on_write(int dir, const char *name)
{
    int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    unsigned flags = 0;
    int rc;

    if (fd < 0) {
        return false;
    }
    rc = ioctl(fd, IOCTL_REQUEST(FS_IOC_GETFLAGS), &flags);
    (void)close(fd);
    return rc == 0 && (flags & FS_NOCOW_FL) == 0;
}

static void disk_fill(int dir, struct diag *out)
{
    struct statfs fs;
    struct stat ballast; /* storage/ballast.h */

    if (fstatfs(dir, &fs) == 0) {
        /* Blocks reserved for root are neither used nor free, as in df's percentage. */
        uint64_t used = fs.f_blocks - KV_MIN(fs.f_bfree, fs.f_blocks);

        out->fs = fs_name((uint32_t)fs.f_type);
        out->disk_bytes = (used + fs.f_bavail) * (uint64_t)fs.f_frsize;
        out->disk_free_bytes = (uint64_t)fs.f_bavail * (uint64_t)fs.f_frsize;
        out->is_cow = strcmp(out->fs, "btrfs") == 0 &&
                      (is_copied_on_write(dir, "log") ||
                       is_copied_on_write(dir, "state/data.mdb"));
    }
    out->is_reserve_gone =
        fstatat(dir, "ballast", &ballast, 0) == 0 && ballast.st_size == 0;
}

void uv_machine_disk_diag(const char *data_dir, struct diag *out)
{
    int dir;

    out->data_dir = data_dir;
    if (data_dir == NULL) {
        return;
    }
    dir = open(data_dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (dir >= 0) {
        disk_fill(dir, out);
        (void)close(dir);
    }
}

void uv_machine_diag(const char *data_dir, struct diag *out)
{
    struct timex clock = {0}; /* With no modes set, adjtimex() only reads. */

    uv_machine_disk_diag(data_dir, out);
    out->is_clock_unsynced = adjtimex(&clock) == TIME_ERROR;
    process_fill(out);
}
