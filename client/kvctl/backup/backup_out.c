/* client/kvctl/backup/backup_out.c - atomic files, retention and pipe output. */
#include "client/kvctl/backup/backup_out.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <libgen.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/core/out.h"

enum {
    PRUNE_FILES_MAX = 1024 * 1024,
    /* Start writeback after this many bytes, since a node may share the disk and a
     * large backlog would delay its fsyncs. */
    OUT_SYNC_BYTES = 8 * 1024 * 1024,
    OUT_LOCK_ATTEMPTS = 8,
};

static int cannot(const struct backup_out *o, const char *what, const char *path)
{
    int error = errno;
    const char *remedy;

    if (o->is_continuous && error == ENOENT) {
        remedy = ". The directory was moved or removed; run this command again";
    } else if (o->is_continuous) {
        remedy = ". Earlier recovery points are intact; make space or repair the "
                 "directory, and run this command again";
    } else if (o->is_file) {
        remedy = ". No backup was written; older backups are unchanged";
    } else {
        remedy = ". The backup is incomplete";
    }
    return ctl_fail(CTL_DATA, "cannot %s %s: %s%s", what, path, strerror(error),
                    remedy);
}

static const char *shown(const struct backup_out *o)
{
    return o->part != NULL ? o->part : o->path;
}

/* ---- opening ---- */

bool backup_path_names(const char *path, int fd)
{
    struct stat named, opened;

    if (fd < 0 || stat(path, &named) != 0) {
        return false;
    }
    if (fstat(fd, &opened) != 0) {
        return false;
    }
    return named.st_dev == opened.st_dev && named.st_ino == opened.st_ino;
}

bool backup_out_is_dir(const char *where)
{
    struct stat st;

    if (where[0] != '\0' && where[strlen(where) - 1] == '/') {
        return true;
    }
    return strcmp(where, "-") != 0 && stat(where, &st) == 0 && S_ISDIR(st.st_mode);
}

bool backup_header_peek(int fd, struct backup_header *out)
{
    struct backup_line line;
    struct backup_reader r;
    bool is_read = backup_reader_open(&r, fd, kv_nil());

    if (is_read) {
        is_read = backup_read(&r, &line);
    }
    if (is_read) {
        *out = r.header;
    }
    backup_reader_close(&r);
    return is_read;
}

/* Fails unless renaming a single backup to o->path would destroy nothing but an earlier
 * single backup of the same cluster. */
static int replace_check(const struct backup_out *o)
{
    struct backup_header old;
    const char *what = NULL;
    struct stat st;
    int fd;

    if (stat(o->path, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size == 0) {
        return CTL_OK;
    }
    fd = open(o->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return cannot(o, "read the existing file", o->path);
    }
    if (!backup_header_peek(fd, &old)) {
        what = "not a backup that this kvctl can read";
    } else if (old.cluster != o->cluster) {
        what =
            ctl_text(o->ctl, "a backup of cluster %016llx, not of this one, %016llx",
                     (unsigned long long)old.cluster, (unsigned long long)o->cluster);
    } else if (old.every_ms != 0) {
        what = "a part of a continuous backup";
    }
    (void)close(fd);
    if (what == NULL) {
        return CTL_OK;
    }
    return ctl_fail(CTL_REFUSED,
                    "%s is %s. No backup was written; move that file away, or choose "
                    "another name",
                    o->path, what);
}

/* Sets o->part only for a file that this call has created and locked, so that no other
 * process has it open. */
static int part_open(struct backup_out *o, const char *part)
{
    const int flags = O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;

    o->is_file = true;
    for (int i = 0; i < OUT_LOCK_ATTEMPTS; i++) {
        bool is_new;

        o->fd = open(part, flags | O_CREAT | O_EXCL, 0600);
        is_new = o->fd >= 0;
        if (!is_new && errno == EEXIST) {
            o->fd = open(part, flags | O_CREAT, 0600);
        }
        if (o->fd < 0) {
            return cannot(o, "create", part);
        }
        if (flock(o->fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
            break;
        }
        /* The previous lock holder may have just renamed the file. */
        if (backup_path_names(part, o->fd)) {
            if (is_new) {
                o->part = part;
                return CTL_OK;
            }
            if (unlink(part) != 0) { /* Left over from a failed backup. */
                return cannot(o, "remove", part);
            }
        }
        (void)close(o->fd);
        o->fd = -1;
    }
    return ctl_fail(CTL_REFUSED, "another backup is writing %s; wait for it to finish",
                    part);
}

static int stream_open(struct backup_out *o, const char *where)
{
    struct stat st;

    if (strcmp(where, "-") == 0) {
        o->path = "to stdout";
        o->fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    } else {
        o->path = where;
        o->fd = open(where, O_WRONLY | O_NOCTTY | O_CLOEXEC);
    }
    if (o->fd < 0 || fstat(o->fd, &st) != 0) {
        return cannot(o, "write", o->path);
    }
    if (isatty(o->fd)) {
        return ctl_fail(
            CTL_USAGE,
            "cannot write a backup to a terminal; name a file: kvctl backup kvd.jsonl");
    }
    o->may_block = !S_ISREG(st.st_mode);
    return CTL_OK;
}

static void out_init(struct backup_out *o, struct ctl *ctl, const char *path)
{
    static const struct sigaction ignore = {.sa_handler = SIG_IGN};

    *o = (struct backup_out){.ctl = ctl, .fd = -1, .path = path};
    o->clock.offset_ms = backup_clock_wall_offset_ms();
    buf_init(&o->text, BACKUP_WAITING_BYTES_MAX);
    (void)sigaction(SIGXFSZ, &ignore, NULL); /* Fail with EFBIG, as on a full disk. */
}

int backup_out_open_part(struct backup_out *o, struct ctl *ctl, const char *part)
{
    out_init(o, ctl, part);
    o->is_continuous = true;
    return part_open(o, part);
}

int backup_out_open(struct backup_out *o, struct ctl *ctl, const char *where,
                    uint64_t cluster)
{
    char real[PATH_MAX];
    struct stat st;
    int status;

    out_init(o, ctl, where);
    o->cluster = cluster;
    if (backup_out_is_dir(where)) {
        o->is_file = true;
        if (where[strlen(where) - 1] == '/') {
            o->directory = where;
        } else {
            o->directory = ctl_text(ctl, "%s/", where);
        }
        if (mkdir(where, 0700) != 0 && errno != EEXIST) {
            return cannot(o, "create the directory", where);
        }
        return part_open(o, ctl_text(ctl, "%skvd-%016llx.part", o->directory,
                                     (unsigned long long)cluster));
    }
    if (strcmp(where, "-") == 0 || (stat(where, &st) == 0 && !S_ISREG(st.st_mode))) {
        return stream_open(o, where);
    }
    o->is_file = true;
    if (lstat(where, &st) == 0 && S_ISLNK(st.st_mode)) { /* Keep the symlink. */
        if (realpath(where, real) == NULL) {
            return cannot(o, "follow the link", where);
        }
        o->path = ctl_text(ctl, "%s", real);
    }
    status = replace_check(o);
    if (status != CTL_OK) {
        return status;
    }
    return part_open(o, ctl_text(ctl, "%s.part", o->path));
}

void backup_out_close(struct backup_out *o)
{
    if (o->part != NULL && backup_path_names(o->part, o->fd)) {
        (void)unlink(o->part);
    }
    if (o->fd >= 0) {
        (void)close(o->fd);
    }
    o->part = NULL;
    o->fd = -1;
    buf_close(&o->text);
}

/* ---- writing ---- */

static int overflow(const struct backup_out *o)
{
    if (o->text.is_starved) {
        return ctl_fail(CTL_DATA, "out of memory; the backup is incomplete");
    }
    return ctl_fail(CTL_DATA,
                    "the output cannot keep up with the cluster's changes, and %d MiB "
                    "are buffered. The backup is incomplete; write to a file instead",
                    BACKUP_WAITING_BYTES_MAX >> 20);
}

int backup_out_write(struct backup_out *o, int wait_ms)
{
    if (o->text.error != 0) {
        return overflow(o);
    }
    while (backup_out_waiting(o) > 0) {
        struct pollfd writable = {.fd = o->fd, .events = POLLOUT};
        size_t len = backup_out_waiting(o);
        ssize_t wrote;

        /* O_NONBLOCK would affect other processes that share the pipe. A writable pipe
         * accepts PIPE_BUF bytes without blocking. */
        if (o->may_block && poll(&writable, 1, wait_ms) <= 0) {
            break;
        }
        wait_ms = 0;
        wrote = write(o->fd, o->text.data + o->sent,
                      o->may_block ? KV_MIN(len, (size_t)PIPE_BUF) : len);
        if (wrote < 0 && (errno == EINTR || errno == EAGAIN)) {
            break;
        }
        if (wrote < 0) {
            return cannot(o, "write", shown(o));
        }
        o->sent += (size_t)wrote;
        o->unsynced += (size_t)wrote;
    }
    if (o->sent > 0 && o->sent >= backup_out_waiting(o)) {
        memmove(o->text.data, o->text.data + o->sent, backup_out_waiting(o));
        buf_rewind(&o->text, backup_out_waiting(o));
        o->sent = 0;
    }
    if (!o->may_block && o->unsynced >= OUT_SYNC_BYTES) {
        (void)sync_file_range(o->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
        o->unsynced = 0;
    }
    return CTL_OK;
}

int backup_out_rewind(struct backup_out *o)
{
    KV_ASSERT(o->part != NULL);
    buf_reset(&o->text);
    o->sent = 0;
    if (ftruncate(o->fd, 0) != 0) {
        return cannot(o, "truncate", o->part);
    }
    if (lseek(o->fd, 0, SEEK_SET) != 0) {
        return cannot(o, "truncate", o->part);
    }
    return CTL_OK;
}

/* ---- finishing ---- */

static int directory_fsync(const struct backup_out *o)
{
    char path[PATH_MAX];
    int fd, rc, error;

    (void)snprintf(path, sizeof path, "%s", o->path);
    fd = open(dirname(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0) {
        rc = fsync(fd);
    } else {
        /* An unreadable directory cannot be opened for fsync, so use syncfs. */
        rc = syncfs(o->fd);
    }
    error = rc == 0 ? 0 : errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    if (error != 0 && error != EINVAL) {
        return ctl_fail(CTL_DATA,
                        "%s is complete, but fsync of its directory failed: %s",
                        o->path, strerror(error));
    }
    return CTL_OK;
}

int backup_out_fsync(struct backup_out *o)
{
    KV_ASSERT(backup_out_waiting(o) == 0);
    if (o->may_block) {
        return CTL_OK;
    }
    if (fsync(o->fd) != 0 && errno != EINVAL) {
        return cannot(o, "fsync", shown(o));
    }
    return CTL_OK;
}

int backup_out_end(struct backup_out *o, uint64_t moment_ms)
{
    char time_text[BACKUP_TIME_BYTES];
    int status = backup_out_fsync(o);

    if (status != CTL_OK || o->part == NULL) {
        return status;
    }
    if (o->directory != NULL) {
        o->path = ctl_text(o->ctl, "%skvd-%s-%016llx.jsonl", o->directory,
                           backup_time_name(moment_ms, time_text),
                           (unsigned long long)o->cluster);
    }
    if (access(o->part, F_OK) == 0 && !backup_path_names(o->part, o->fd)) {
        return ctl_fail(CTL_REFUSED,
                        "another backup has replaced %s; run only one at a time",
                        o->part);
    }
    if (!o->is_continuous) {
        status = replace_check(o); /* The file may have appeared during the backup. */
    }
    if (status != CTL_OK) {
        return status;
    }
    if (rename(o->part, o->path) != 0) {
        return cannot(o, "create", o->path);
    }
    o->part = NULL;
    (void)flock(o->fd, LOCK_UN); /* On SMB, the lock would make reads fail. */
    return directory_fsync(o);
}

static int newest_first(const void *a, const void *b)
{
    return strcmp(*(const char *const *)b, *(const char *const *)a);
}

/* Appends pointers to the paths of this cluster's older backups. Backups of other
 * clusters are excluded, so that those of a wiped cluster cannot evict the last good
 * ones. On failure returns false and sets errno. */
static bool others_list(const struct backup_out *o, struct buf *out)
{
    const char *ours = ctl_text(o->ctl, "kvd-" BACKUP_TIME_NAME "-%016llx.jsonl",
                                (unsigned long long)o->cluster);
    DIR *directory = opendir(o->directory);

    if (directory == NULL) {
        return false;
    }
    for (const struct dirent *e; (e = readdir(directory)) != NULL;) {
        int order;

        if (fnmatch(ours, e->d_name, 0) != 0) {
            continue;
        }
        order = strcmp(e->d_name, o->path + strlen(o->directory));
        if (order > 0) {
            ctl_say(
                "warning: %s%s is dated after the new backup, so --keep ignores it; "
                "check the clock",
                o->directory, e->d_name);
        } else if (order < 0) {
            const char *path = ctl_text(o->ctl, "%s%s", o->directory, e->d_name);

            buf_append(out, (const void *)&path, sizeof path);
        }
    }
    (void)closedir(directory);
    errno = ENOMEM;
    return out->error == 0;
}

/* Returns true unless the file is a complete backup without keys. */
static bool may_have_keys(const char *path)
{
    struct backup_line line = {.kind = BACKUP_HEADER};
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    struct backup_reader r;
    bool is_read;

    if (fd < 0) {
        return true;
    }
    is_read = backup_reader_open(&r, fd, kv_nil());
    while (is_read && line.kind != BACKUP_END && line.kind != BACKUP_KEY) {
        is_read = backup_read(&r, &line);
    }
    backup_reader_close(&r);
    (void)close(fd);
    return line.kind != BACKUP_END;
}

/* Returns the index of the newest backup with keys, if the new backup has none. */
static size_t last_with_keys(const struct backup_out *o, const char *const *paths,
                             size_t count)
{
    size_t i = 0;

    if (count == 0 || may_have_keys(o->path)) {
        return count;
    }
    while (i < count && !may_have_keys(paths[i])) {
        i++;
    }
    return i;
}

int backup_out_prune(struct backup_out *o, uint32_t keep, uint32_t *out_deleted)
{
    const char **paths;
    struct buf list;
    int status = CTL_OK;
    size_t count, spared;

    *out_deleted = 0;
    buf_init(&list, PRUNE_FILES_MAX * sizeof *paths);
    if (!others_list(o, &list)) {
        status =
            ctl_fail(CTL_DATA, "%s is complete, but its directory cannot be read: %s",
                     o->path, strerror(errno));
    }
    paths = (const char **)(void *)list.data;
    count = status == CTL_OK ? list.len / sizeof *paths : 0;
    if (count > 0) {
        qsort((void *)paths, count, sizeof *paths, newest_first);
    }
    spared = last_with_keys(o, paths, count);
    for (size_t i = KV_MAX(keep, 1u) - 1; i < count; i++) {
        if (i == spared) {
            ctl_say("the new backup has no keys; keeping %s, the last one that has",
                    paths[i]);
        } else if (unlink(paths[i]) == 0) {
            ctl_say("deleted %s, because of --keep %u", paths[i], keep);
            ++*out_deleted;
        } else if (errno != ENOENT && status == CTL_OK) {
            status = ctl_fail(CTL_DATA, "%s is complete, but %s cannot be deleted: %s",
                              o->path, paths[i], strerror(errno));
        }
    }
    buf_close(&list);
    return status;
}
