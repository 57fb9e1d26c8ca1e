/* storage/datadir.c - creates, locks and validates the data directory. */
#include "storage/datadir.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/ioctl.h"
#include "common/util/shell.h"
#include "storage/failpoint.h"
#include "storage/file.h"
#include "storage/listing.h"
#include "storage/legacy/log_v1.h"
#include "storage/meta.h"

enum {
    DIR_PREFIX_BYTES = 512,           /* Bytes read to recognize a file as kvd's. */
    DIR_FULL_BYTES = 8 * 1024 * 1024, /* With less available, the disk is full. */
    DIR_LOCK_BYTES = 24,              /* LOCK holds a pid and a newline. */
    /* Maximum size of a state file that has no identity yet. */
    DIR_BARE_PAGES = 16,
};

/* ---- file systems ---- */

enum filesystem_kind {
    FILESYSTEM_REMOTE,  /* Another host may open the directory too. */
    FILESYSTEM_MEMORY,  /* Lost when the host restarts. */
    FILESYSTEM_LAYERED, /* Lost when the container is deleted. */
    FILESYSTEM_UNKNOWN, /* The guarantees of fsync depend on its server. */
    FILESYSTEM_COW,     /* Copy-on-write: overwriting needs new space. */
};

/* f_type of statfs(2). */
static const struct filesystem {
    uint32_t type;
    enum filesystem_kind kind;
    const char *name;
} filesystems[] = {
    {0x6969, FILESYSTEM_REMOTE, "NFS"},
    {0x517b, FILESYSTEM_REMOTE, "SMB"},
    {0xff534d42, FILESYSTEM_REMOTE, "SMB (CIFS)"},
    {0xfe534d42, FILESYSTEM_REMOTE, "SMB"},
    {0x00c36400, FILESYSTEM_REMOTE, "Ceph"},
    {0x5346414f, FILESYSTEM_REMOTE, "AFS"},
    {0x6b414653, FILESYSTEM_REMOTE, "AFS"},
    {0x01021994, FILESYSTEM_MEMORY, "tmpfs"},
    {0x858458f6, FILESYSTEM_MEMORY, "ramfs"},
    {0x794c7630, FILESYSTEM_LAYERED, "overlayfs"},
    {0x65735546, FILESYSTEM_UNKNOWN, "FUSE"},
    {0x01021997, FILESYSTEM_UNKNOWN, "9p"},
    {0x9123683e, FILESYSTEM_COW, "btrfs"},
    {0x2fc12fc1, FILESYSTEM_COW, "ZFS"},
    {0xca451a4e, FILESYSTEM_COW, "bcachefs"},
    {0xf2f52010, FILESYSTEM_COW, "F2FS"},
    {0x3434, FILESYSTEM_COW, "NILFS"},
};

/* Returns NULL for a file system that needs no special handling. */
static const struct filesystem *filesystem_of(int fd)
{
    struct statfs fs;

    if (fstatfs(fd, &fs) != 0) {
        return NULL;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(filesystems); i++) {
        if ((uint32_t)fs.f_type == filesystems[i].type) {
            return &filesystems[i];
        }
    }
    return NULL;
}

/* ---- messages ---- */

/* Replaces control characters: the text contains a path and goes to a terminal. */
static void text_escape(char *text)
{
    for (; *text != 0; text++) {
        if ((unsigned char)*text < 0x20 || *text == 0x7f) {
            *text = '?';
        }
    }
}

int open_failed(const struct opening *op, int code, const char *format, ...)
{
    va_list args;

    if (op->text_bytes > 0) {
        int len;

        va_start(args, format);
        len = vsnprintf(op->text, op->text_bytes, format, args);
        va_end(args);
        shell_mark_cut(op->text, op->text_bytes, len);
        text_escape(op->text);
    }
    return code;
}

/* Appends a line to the warnings. */
KV_PRINTF(2, 3)
static void warn(const struct opening *op, const char *format, ...)
{
    size_t len = op->text_bytes > 0 ? strlen(op->text) : 0;
    va_list args;

    if (len + 2 >= op->text_bytes) {
        return;
    }
    if (len > 0) {
        op->text[len++] = '\n';
    }
    va_start(args, format);
    (void)vsnprintf(op->text + len, op->text_bytes - len, format, args);
    va_end(args);
    text_escape(op->text + len);
}

static void explain_no_space(const struct opening *op)
{
    const struct filesystem *type = filesystem_of(op->ls->dir_fd);
    const char *dir = op->o->dir;
    struct statvfs fs;

    if (op->ls->dir_fd < 0 || fstatvfs(op->ls->dir_fd, &fs) != 0) {
        return; /* Keep the existing message. */
    }
    if (fs.f_files > 0 && fs.f_favail == 0) {
        (void)open_failed(
            op, 0,
            "%s: disk full: out of inodes (see df -i); delete some files, then "
            "restart kvd",
            dir);
    } else if (type != NULL && type->kind == FILESYSTEM_COW) {
        /* Here statvfs() can report free space although writes fail. */
        (void)open_failed(
            op, 0,
            "%s: disk full; free some space (on %s, snapshots also use space), then "
            "restart kvd",
            dir, type->name);
    } else if ((uint64_t)fs.f_bavail * fs.f_frsize < DIR_FULL_BYTES) {
        (void)open_failed(op, 0, "%s: disk full; free some space, then restart kvd",
                          dir);
    } else {
        (void)open_failed(
            op, 0,
            "%s: quota exceeded; raise the disk quota of user %lu, the directory's "
            "quota or --map-bytes, then restart kvd",
            dir, (unsigned long)geteuid());
    }
}

int datadir_explain(const struct opening *op, int code, int os_error)
{
    size_t len = op->text_bytes > 0 ? strlen(op->text) : 0;

    if (code == KV_EIO && os_error != 0) {
        code = file_error(os_error);
    }
    if (code == KV_ENOSPACE) {
        explain_no_space(op);
    } else if (code == KV_EIO && os_error != 0 && len > 0 &&
               strstr(op->text, strerror(os_error)) == NULL) {
        (void)snprintf(op->text + len, op->text_bytes - len, " (%s)",
                       strerror(os_error));
    }
    return code;
}

/* ---- recognizing kvd's files ---- */

static bool is_filled_with(const uint8_t *prefix, size_t len, size_t period)
{
    for (size_t i = period; i < len; i++) {
        if (prefix[i] != prefix[i - period]) {
            return false;
        }
    }
    return true;
}

/* The ballast is never written, so it holds only zeros. */
static bool is_ballast(const uint8_t *prefix, size_t len)
{
    return len == 0 || (prefix[0] == 0 && is_filled_with(prefix, len, 1));
}

/* After a power cut, the file may have its size but not its bytes. */
static bool is_lock(const uint8_t *prefix, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if ((prefix[i] < '0' || prefix[i] > '9') && prefix[i] != '\n' &&
            prefix[i] != 0) {
            return false;
        }
    }
    return len < DIR_LOCK_BYTES;
}

/* Also accepts the prefix that an interrupted copy leaves. */
static bool is_place(const uint8_t *prefix, size_t len)
{
    return len == 0 || memcmp(prefix, "kvd", KV_MIN(len, (size_t)3)) == 0;
}

/* The paths that kvd opens, writes or deletes. */
static const struct part {
    const char *name;
    bool is_dir;
    bool (*is_ours)(const uint8_t *prefix, size_t len); /* NULL: checked when opened. */
} parts[] = {
    {"LOCK", false, is_lock},
    {"PLACE", false, is_place},
    {"ballast", false, is_ballast},
    {"log", true, NULL},
    {"log/data.mdb", false, NULL},
    {"log/lock.mdb", false, NULL},
    {"log/next", true, NULL},
    {"state", true, NULL},
    {"state/data.mdb", false, NULL},
    {"state/lock.mdb", false, NULL},
    {"snap", true, NULL},
};

/* Checks that this process may read and write `name`. */
static int access_check(const struct opening *op, const char *name, bool is_dir)
{
    bool is_all = strcmp(name, ".") == 0;
    const char *slash = is_all ? "" : "/";
    const char *suffix = is_all ? "" : name;
    const char *options_end = op->o->dir[0] == '-' ? "-- " : "";
    int dir = op->ls->dir_fd;
    char quoted[PATH_MAX];
    struct stat st = {0};

    if (faccessat(dir, name, R_OK | W_OK | (is_dir ? X_OK : 0), AT_EACCESS) == 0) {
        return 0;
    }
    if (errno != EACCES && errno != EPERM) {
        return open_failed(op, file_error(errno), "cannot write to %s%s%s: %s",
                           op->o->dir, slash, suffix, strerror(errno));
    }
    (void)fstatat(dir, name, &st, 0);
    (void)shell_quote(kv_bytes_str(op->o->dir), quoted, sizeof quoted);
    if (st.st_uid == geteuid()) {
        return open_failed(
            op, KV_EINVAL,
            "%s%s%s is write-protected; fix it with: chmod -R u+rwX %s%s", op->o->dir,
            slash, suffix, options_end, quoted);
    }
    return open_failed(
        op, KV_EINVAL,
        "%s%s%s belongs to user %lu and is not writable by user %lu; run kvd as the "
        "owner, or run as root: chown -R %lu %s%s",
        op->o->dir, slash, suffix, (unsigned long)st.st_uid, (unsigned long)geteuid(),
        (unsigned long)geteuid(), options_end, quoted);
}

/* Returns true if `name` is kvd's whatever it contains: kvd has created it with the
 * log, so other contents are damage. A link may lead to anyone's file. */
static bool is_beside_log(int dir, const char *name)
{
    struct stat st;
    int log_fd;
    bool has_log;

    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) != 0 || S_ISLNK(st.st_mode)) {
        return false;
    }
    log_fd = openat(dir, "log", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (log_fd < 0) {
        return false;
    }
    has_log =
        journal_file_any(log_fd) || (faccessat(log_fd, "data.mdb", F_OK, 0) == 0 &&
                                     faccessat(dir, "state", F_OK, 0) == 0);
    (void)close(log_fd);
    return has_log;
}

static int part_check(const struct opening *op, const struct part *p)
{
    int dir = op->ls->dir_fd;
    uint8_t prefix[DIR_PREFIX_BYTES];
    ssize_t len = 0;
    struct stat st;
    int rc;
    int fd;

    if (fstatat(dir, p->name, &st, 0) != 0) {
        if (errno == ENOENT && fstatat(dir, p->name, &st, AT_SYMLINK_NOFOLLOW) == 0) {
            return open_failed(
                op, KV_EINVAL,
                "%s/%s is a dangling symbolic link; mount or create its target, or "
                "delete the link",
                op->o->dir, p->name);
        }
        if (errno == ENOENT || errno == ENOTDIR || errno == EACCES) {
            return 0; /* The parent has its own check. */
        }
        return open_failed(op, KV_EIO, "cannot stat %s/%s: %s", op->o->dir, p->name,
                           strerror(errno));
    }
    if (p->is_dir ? !S_ISDIR(st.st_mode) : !S_ISREG(st.st_mode)) {
        return open_failed(
            op, KV_EINVAL,
            "%s/%s is not a %s, so it belongs to another program; move it away, or use "
            "another --data-dir",
            op->o->dir, p->name, p->is_dir ? "directory" : "regular file");
    }
    rc = access_check(op, p->name, p->is_dir);
    if (rc != 0 || p->is_ours == NULL || is_beside_log(dir, p->name)) {
        return rc;
    }
    /* kvd would overwrite the file, so its first bytes must show that it is kvd's. */
    fd = openat(dir, p->name, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        len = file_read(fd, prefix, sizeof prefix, 0);
        (void)close(fd);
    }
    if (fd < 0 || len < 0) {
        return open_failed(op, KV_EIO, "cannot read %s/%s: %s", op->o->dir, p->name,
                           strerror(errno));
    }
    if (!p->is_ours(prefix, (size_t)len)) {
        return open_failed(
            op, KV_EINVAL,
            "%s/%s contains data of another program; move it away, or use "
            "another --data-dir",
            op->o->dir, p->name);
    }
    return 0;
}

struct log_listing {
    bool has_log;
    char other[NAME_MAX + 1]; /* A name that kvd does not use; "" if none. */
};

static int log_list(const struct opening *op, struct log_listing *out)
{
    DIR *dir = listing_open(op->ls->dir_fd, "log");
    struct dirent *entry;
    int rc = 0;

    *out = (struct log_listing){0};
    if (dir == NULL) {
        return 0; /* Not created yet, or opening the log will report the error. */
    }
    while (rc == 0 && (entry = readdir(dir)) != NULL) {
        const char *name = entry->d_name;
        char path[NAME_MAX + 8];

        if (log_v1_is(name) || journal_file_is(name)) {
            (void)snprintf(path, sizeof path, "log/%s", name);
            rc = part_check(op, &(struct part){path, false, NULL});
            out->has_log = true;
        } else if (name[0] != '.' && strcmp(name, "next") != 0 &&
                   strcmp(name, "lost+found") != 0 && strstr(name, ".mdb") == NULL &&
                   strcmp(name, "notes") != 0 && strcmp(name, "notes.tmp") != 0) {
            (void)snprintf(out->other, sizeof out->other, "%s", name);
        }
    }
    (void)closedir(dir);
    return rc;
}

/* ---- initializing a directory ----
 *
 * LMDB writes the first pages of a new environment without fsync, so a crash can leave
 * files that look damaged. The empty file NEW exists from before that write until the
 * identity is durable. Anyone can create such a file, so it is only a hint: the state
 * is deleted only if the log also proves that it was never used. */

/* Returns true if NEW is an empty regular file. Sets *out_is_other if something else
 * has that name. */
static bool is_marked(int dir, bool *out_is_other)
{
    struct stat st;
    bool is_there = fstatat(dir, "NEW", &st, AT_SYMLINK_NOFOLLOW) == 0;
    bool is_ours = is_there && S_ISREG(st.st_mode) && st.st_size == 0;

    *out_is_other = is_there && !is_ours;
    return is_ours;
}

/* Reports the error in errno. */
static int write_failed(const struct opening *op)
{
    return open_failed(op, file_error(errno), "cannot write to %s: %s", op->o->dir,
                       strerror(errno));
}

static int new_file_create(const struct opening *op)
{
    int dir = op->ls->dir_fd;
    int fd = openat(dir, "NEW", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    if (fd < 0) {
        return write_failed(op);
    }
    if (close(fd) != 0) {
        return write_failed(op);
    }
    if (fsync(dir) != 0) {
        return write_failed(op);
    }
    (void)KV_FAILPOINT(open_new);
    return 0;
}

int datadir_clear(const struct opening *op)
{
    static const char *const files[] = {"state/data.mdb", "state/lock.mdb"};
    uint8_t record[META_IDENTITY_BYTES_MAX];
    uint32_t bytes = log_index_identity(&op->ls->log.index, record);
    struct store_identity id = {0};
    int dir = op->ls->dir_fd;
    struct stat st;
    bool is_other, was_used;

    if (!is_marked(dir, &is_other) || fstatat(dir, files[0], &st, 0) != 0) {
        return 0;
    }
    if (bytes == 0) {
        was_used =
            st.st_size > DIR_BARE_PAGES * (off_t)op->ls->log.rows.env.pages.bytes;
    } else {
        was_used =
            meta_identity_decode(kv_bytes(record, bytes), &id) != 0 || id.boots > 0;
    }
    if (was_used) {
        return 0;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(files); i++) {
        if (unlinkat(dir, files[i], 0) != 0 && errno != ENOENT) {
            return open_failed(op, file_error(errno), "cannot delete %s/%s: %s",
                               op->o->dir, files[i], strerror(errno));
        }
    }
    return 0;
}

int datadir_finish(const struct opening *op)
{
    int dir = op->ls->dir_fd;
    bool is_other;
    int rc = 0;

    if (is_marked(dir, &is_other)) {
        rc = unlinkat(dir, "NEW", 0);
    }
    (void)KV_FAILPOINT(open_new_gone);
    if (rc != 0) {
        return write_failed(op);
    }
    if (fsync(dir) != 0) {
        return write_failed(op);
    }
    return 0;
}

/* ---- opening ---- */

/* Opens the directory, creating it durably if it is missing. */
static int dir_open(const struct opening *op)
{
    const char *dir = op->o->dir;
    int parent;

    if (mkdir(dir, 0700) != 0 && errno != EEXIST) {
        return open_failed(
            op, file_error(errno),
            "cannot create %s: %s; its parent directory must exist and be writable",
            dir, strerror(errno));
    }
    op->ls->dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (op->ls->dir_fd < 0 && errno == ENOENT) {
        return open_failed(op, KV_EINVAL,
                           "%s is a dangling symbolic link; mount or create its target",
                           dir);
    }
    if (op->ls->dir_fd < 0) {
        return open_failed(op, errno == EIO ? KV_EIO : KV_EINVAL,
                           "cannot open %s: %s; use a writable directory", dir,
                           strerror(errno));
    }
    parent = openat(op->ls->dir_fd, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    /* An unreadable parent means that the directory already existed. */
    if (parent >= 0) {
        (void)fsync(parent);
        (void)close(parent);
    }
    return 0;
}

static int in_use(const struct opening *op, const char *where)
{
    char pid[DIR_LOCK_BYTES] = "";
    int fd = openat(op->ls->dir_fd, "LOCK", O_RDONLY | O_CLOEXEC);
    ssize_t len = 0;

    if (fd >= 0) {
        len = file_read(fd, pid, sizeof pid - 1, 0);
        (void)close(fd);
    }
    pid[KV_MAX(len, 0)] = 0;
    pid[strspn(pid, "0123456789")] = 0;
    return open_failed(op, KV_EEXIST, "%s is in use by another process%s%s%s",
                       op->o->dir, where, pid[0] == 0 ? "" : ", pid ", pid);
}

/* Locks the file LOCK and records the pid in it. The caller holds flock() on the
 * directory, which cannot be bypassed by deleting a file, but network file systems keep
 * that lock local. They do share the lock of a file that is open for writing. */
static int lock_take(const struct opening *op)
{
    struct flock all = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    struct lmdb_store *ls = op->ls;
    char pid[DIR_LOCK_BYTES];

    ls->lock_fd = openat(ls->dir_fd, "LOCK", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (ls->lock_fd < 0) {
        return open_failed(op, file_error(errno), "cannot open %s/LOCK: %s", op->o->dir,
                           strerror(errno));
    }
    if (fcntl(ls->lock_fd, F_OFD_SETLK, &all) != 0 &&
        (errno == EAGAIN || errno == EACCES)) {
        return in_use(op, " on another host");
    }
    (void)snprintf(pid, sizeof pid, "%ld\n", (long)getpid());
    (void)!ftruncate(ls->lock_fd, 0); /* The pid is informational only. */
    (void)!file_write(ls->lock_fd, pid, strlen(pid), 0);
    (void)KV_FAILPOINT(open_lock);
    return 0;
}

/* Checks that a directory without a store is suitable for a new one. */
static int new_dir_check(const struct opening *op, const struct log_listing *log)
{
    const struct filesystem *fs = filesystem_of(op->ls->dir_fd);

    if (log->other[0] != 0) {
        return open_failed(
            op, KV_EINVAL,
            "%s/log contains files of another program (%s); use a dedicated --data-dir",
            op->o->dir, log->other);
    }
    if (fs != NULL && fs->kind == FILESYSTEM_REMOTE && !op->o->network_disk) {
        return open_failed(
            op, KV_EINVAL,
            "%s is on %s, where fsync may not be durable and a lost connection stops "
            "the node; use a local disk, or add --network-disk",
            op->o->dir, fs->name);
    }
    return 0;
}

/* Disables copy-on-write for new files in `name`, so that a full disk is detected when
 * space is allocated for a commit and not in the middle of the commit. */
static void nocow_set(int dir, const char *name)
{
    unsigned flags = 0;
    int fd;

    (void)mkdirat(dir, name, 0700); /* A later open reports any failure. */
    fd = openat(dir, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (ioctl(fd, IOCTL_REQUEST(FS_IOC_GETFLAGS), &flags) == 0 &&
        (flags & FS_NOCOW_FL) == 0) {
        flags |= FS_NOCOW_FL;
        (void)ioctl(fd, IOCTL_REQUEST(FS_IOC_SETFLAGS), &flags);
    }
    (void)close(fd);
}

/* Creates NEW in a new directory, and disables copy-on-write where it applies. */
static int dir_begin(const struct opening *op, bool *out_is_new)
{
    int dir = op->ls->dir_fd;
    const struct filesystem *fs = filesystem_of(dir);
    bool is_other = false;
    int rc = 0;

    *out_is_new = is_marked(dir, &is_other) ||
                  (!is_other && faccessat(dir, "log", F_OK, 0) != 0 &&
                   faccessat(dir, "state", F_OK, 0) != 0);
    if (*out_is_new) {
        rc = new_file_create(op);
    }
    if (rc == 0 && fs != NULL && fs->kind == FILESYSTEM_COW) {
        nocow_set(dir, "log");
        nocow_set(dir, "state");
    }
    return rc;
}

int datadir_open(const struct opening *op, bool *out_is_new)
{
    struct log_listing log = {0};
    int rc = dir_open(op);
    int dir = op->ls->dir_fd;

    if (rc == 0 && flock(dir, LOCK_EX | LOCK_NB) != 0) {
        rc = in_use(op, "");
    }
    if (rc == 0) {
        rc = access_check(op, ".", true);
    }
    for (size_t i = 0; rc == 0 && i < KV_ARRAY_COUNT(parts); i++) {
        rc = part_check(op, &parts[i]);
    }
    if (rc == 0) {
        rc = log_list(op, &log);
    }
    if (rc == 0 && !log.has_log && faccessat(dir, "state/data.mdb", F_OK, 0) != 0) {
        rc = new_dir_check(op, &log);
    }
    if (rc == 0) {
        rc = lock_take(op);
    }
    if (rc != 0) {
        return rc;
    }
    return dir_begin(op, out_is_new);
}

/* ---- warnings ---- */

void datadir_warn(const struct opening *op)
{
    int dir = op->ls->dir_fd;
    const struct filesystem *fs = filesystem_of(dir);
    const char *name = op->o->dir;
    bool is_other;

    (void)is_marked(dir, &is_other);
    if (is_other) {
        warn(op, "%s/NEW was not created by kvd; move it away", name);
    }
    if (!op->ls->state.is_lock_in_memory || !op->ls->log.rows.env.is_lock_in_memory) {
        warn(op,
             "%s: LMDB's lock files are on disk, so reads block while the file system "
             "is frozen; to avoid that, mount /proc and allow symbolic links there",
             name);
    }
    if (fs == NULL) {
        return;
    }
    switch (fs->kind) {
    case FILESYSTEM_REMOTE:
        warn(op,
             "%s is on %s: a crash may lose acknowledged writes, and a lost connection "
             "stops the node; use a local disk",
             name, fs->name);
        break;
    case FILESYSTEM_MEMORY:
        warn(op, "%s is on %s: all data is lost when this host restarts; use a disk",
             name, fs->name);
        break;
    case FILESYSTEM_LAYERED:
        warn(
            op,
            "%s is on %s: all data is lost when the container is deleted; use a volume",
            name, fs->name);
        break;
    case FILESYSTEM_UNKNOWN:
        warn(op, "%s is on %s: a crash may lose acknowledged writes; use a local disk",
             name, fs->name);
        break;
    case FILESYSTEM_COW:
        warn(op,
             "%s is on %s, a copy-on-write file system: the node may exit when the "
             "disk is full, especially with snapshots; keep space free, or use ext4 "
             "or XFS",
             name, fs->name);
        break;
    }
}
