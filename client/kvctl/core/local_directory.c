/* client/kvctl/core/local_directory.c - creates and deletes the directory of local
 * nodes.
 *
 * A directory counts as abandoned, and is deleted, if this user owns it, no process has
 * locked it, and its marker file "mark" contains the directory's own name and inode.
 * Copied, renamed and --keep directories therefore never qualify. The marker is written
 * after locking and deleted last. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/core/context.h"
#include "client/kvctl/core/local.h"
#include "client/kvctl/core/out.h"

enum {
    MARKER_BYTES = 512,
    WALK_FILES = 16,
    DIR_FLAGS = O_RDONLY | O_DIRECTORY | O_CLOEXEC,
};

static const char marker_name[] = "mark";

/* Formats the marker. Returns its length, or 0 if another user owns the directory. */
static size_t marker_make(const char *directory, int fd, char out[MARKER_BYTES])
{
    struct stat st;

    if (fstat(fd, &st) != 0 || st.st_uid != geteuid()) {
        return 0;
    }
    (void)snprintf(out, MARKER_BYTES, "kvctl deletes %s (%llu) once nobody locks it\n",
                   strrchr(directory, '/') + 1, (unsigned long long)st.st_ino);
    return strlen(out);
}

static bool has_marker(const char *directory, int fd)
{
    char wanted[MARKER_BYTES], found[MARKER_BYTES];
    size_t len = marker_make(directory, fd, wanted);
    int marker;
    bool is;

    if (len == 0) {
        return false;
    }
    marker = openat(fd, marker_name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (marker < 0) {
        return false;
    }
    is = read(marker, found, sizeof found) == (ssize_t)len &&
         memcmp(found, wanted, len) == 0;
    (void)close(marker);
    return is;
}

static bool marker_write(const char *directory, int fd)
{
    char text[MARKER_BYTES];
    size_t len = marker_make(directory, fd, text);
    int marker = openat(fd, marker_name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    bool is_done;

    if (marker < 0) {
        return false;
    }
    is_done = write(marker, text, len) == (ssize_t)len;
    (void)close(marker);
    return is_done;
}

static int on_entry(const char *path, const struct stat *st, int kind, struct FTW *at)
{
    (void)st;
    (void)kind;
    if (at->level == 0 ||
        (at->level == 1 && strcmp(path + at->base, marker_name) == 0)) {
        return 0;
    }
    if (remove(path) != 0 && errno != ENOENT) {
        return -1;
    }
    return 0;
}

int local_dir_delete(const char *directory, int lock)
{
    /* Do not follow symbolic links or cross mount points. */
    if (nftw(directory, on_entry, WALK_FILES, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) != 0) {
        return errno == ENOENT ? 0 : errno;
    }
    (void)unlinkat(lock, marker_name, 0);
    if (rmdir(directory) != 0) {
        return errno;
    }
    return 0;
}

static void sweep(struct ctl *ctl, const char *parent, const char *prefix)
{
    DIR *dir = opendir(parent);
    const struct dirent *e;

    while (dir != NULL && (e = readdir(dir)) != NULL) {
        const char *directory;
        int fd;

        if (strncmp(e->d_name, prefix, strlen(prefix)) != 0) {
            continue;
        }
        directory = ctl_text(ctl, "%s/%s", parent, e->d_name);
        fd = open(directory, DIR_FLAGS | O_NOFOLLOW);
        if (fd < 0) {
            continue;
        }
        if (has_marker(directory, fd) && flock(fd, LOCK_EX | LOCK_NB) == 0) {
            (void)local_dir_delete(directory, fd); /* The next run retries. */
        }
        (void)close(fd);
    }
    if (dir != NULL) {
        (void)closedir(dir);
    }
}

/* Creates, locks and marks a directory from the template `path`. Returns false with
 * errno set on failure. */
static bool temporary_make(struct local *l, char *path)
{
    if (mkdtemp(path) == NULL) {
        return false;
    }
    l->directory = ctl_text(l->ctl, "%s", path);
    l->lock = open(path, DIR_FLAGS | O_NOFOLLOW);
    if (l->lock < 0) {
        return false;
    }
    if (flock(l->lock, LOCK_EX | LOCK_NB) != 0) {
        return false;
    }
    return marker_write(path, l->lock);
}

static int temporary_take(struct local *l)
{
    const char *set = getenv("TMPDIR");
    const char *parent = set != NULL && set[0] != '\0' ? set : l->options.parent;
    const char *prefix = ctl_text(l->ctl, "kvd-%s.", l->options.name);
    char path[PATH_MAX];

    sweep(l->ctl, parent, prefix);
    (void)snprintf(path, sizeof path, "%s%s%sXXXXXX", parent,
                   parent[strlen(parent) - 1] == '/' ? "" : "/", prefix);
    if (!temporary_make(l, path)) {
        return ctl_fail(
            CTL_DATA,
            "cannot create a directory in %s: %s; set TMPDIR to use another location",
            parent, strerror(errno));
    }
    return CTL_OK;
}

static bool is_empty(const char *directory)
{
    DIR *dir = opendir(directory);
    const struct dirent *e;
    bool is = dir != NULL;

    while (is && (e = readdir(dir)) != NULL) {
        is = strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0;
    }
    if (dir != NULL) {
        (void)closedir(dir);
    }
    return is;
}

static int kept_take(struct local *l)
{
    const char *directory = file_path(l->ctl, l->options.keep);

    if (mkdir(directory, 0700) == 0 || errno == EEXIST) {
        l->lock = open(directory, DIR_FLAGS);
    }
    if (l->lock < 0) {
        return ctl_fail(CTL_USAGE, "--keep %s: %s; specify a new or empty directory",
                        directory, strerror(errno));
    }
    if (flock(l->lock, LOCK_EX | LOCK_NB) != 0 || !is_empty(directory)) {
        return ctl_fail(
            CTL_USAGE,
            "--keep %s: the directory is in use or not empty; specify a new or empty "
            "directory",
            directory);
    }
    l->directory = directory;
    return CTL_OK;
}

int local_dir_take(struct local *l)
{
    if (l->options.keep != NULL) {
        return kept_take(l);
    }
    return temporary_take(l);
}
