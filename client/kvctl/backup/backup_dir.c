/* client/kvctl/backup/backup_dir.c - names, lists and deletes the files of a continuous
 * backup. */
#include "client/kvctl/backup/backup_dir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "client/kvctl/core/out.h"

enum {
    DIR_LIST_BYTES_MAX = 1024 * 1024 * 1024,
    DIR_NAME_BYTES = 64,
};

static const char *name_of(const struct backup_dir_file *file, char out[DIR_NAME_BYTES])
{
    char time[BACKUP_TIME_BYTES];

    (void)snprintf(out, DIR_NAME_BYTES, "%s-%s.jsonl",
                   backup_time_name(file->first_ms, time),
                   file->is_base ? "base" : "changes");
    return out;
}

void backup_dir_file_path(const struct backup_dir *d,
                          const struct backup_dir_file *file, char out[PATH_MAX])
{
    char name[DIR_NAME_BYTES];

    (void)snprintf(out, PATH_MAX, "%s%s", d->path, name_of(file, name));
}

int backup_dir_file_open(const struct backup_dir *d, const struct backup_dir_file *file,
                         char out_path[PATH_MAX])
{
    char name[DIR_NAME_BYTES];

    backup_dir_file_path(d, file, out_path);
    return openat(d->fd, name_of(file, name), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
}

/* ---- listing ---- */

/* A base follows the change file that ends with its point. */
static int by_time(const void *one, const void *other)
{
    const struct backup_dir_file *a = one, *b = other;

    return a->first_ms != b->first_ms
               ? (a->first_ms > b->first_ms) - (a->first_ms < b->first_ms)
               : a->is_base - b->is_base;
}

static void entry_add(struct backup_dir *d, const char *name)
{
    struct backup_dir_file file = {.is_base = strstr(name, "-base") != NULL};
    char expected[DIR_NAME_BYTES];

    if (backup_time_of_name(name, &file.first_ms) &&
        strcmp(name, name_of(&file, expected)) == 0) {
        buf_append(&d->list, &file, sizeof file);
    } else if (fnmatch("kvd-" BACKUP_TIME_NAME "-*.jsonl", name, 0) == 0) {
        buf_append(&d->others, name, strlen(name) + 1);
    }
}

static int dir_list(struct backup_dir *d)
{
    int fd = openat(d->fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *directory = fd < 0 ? NULL : fdopendir(fd);
    int error = directory == NULL ? errno : 0;

    buf_reset(&d->list);
    buf_reset(&d->others);
    while (directory != NULL && error == 0) {
        const struct dirent *e;

        errno = 0;
        e = readdir(directory);
        if (e == NULL) {
            error = errno;
            break;
        }
        entry_add(d, e->d_name);
        error = d->list.error != 0 || d->others.error != 0 ? ENOMEM : 0;
    }
    if (directory != NULL) {
        (void)closedir(directory);
    } else if (fd >= 0) {
        (void)close(fd);
    }
    d->files = (struct backup_dir_file *)(void *)d->list.data;
    d->count = d->list.len / sizeof *d->files;
    if (d->count > 0) {
        qsort(d->files, d->count, sizeof *d->files, by_time);
    }
    return error == 0
               ? CTL_OK
               : ctl_fail(CTL_DATA, "cannot list %s: %s", d->path, strerror(error));
}

int backup_dir_open(struct backup_dir *d, struct ctl *ctl, const char *path)
{
    size_t len = strlen(path);

    *d = (struct backup_dir){
        .path = len > 0 && path[len - 1] == '/' ? path : ctl_text(ctl, "%s/", path),
        .fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    buf_init(&d->list, DIR_LIST_BYTES_MAX);
    buf_init(&d->others, DIR_LIST_BYTES_MAX);
    if (d->fd < 0) {
        return ctl_fail(CTL_DATA, "cannot open the directory %s: %s", path,
                        strerror(errno));
    }
    (void)flock(d->fd, LOCK_SH); /* A file system without locks is usable too. */
    return dir_list(d);
}

void backup_dir_unlock(struct backup_dir *d)
{
    (void)flock(d->fd, LOCK_UN);
}

void backup_dir_close(struct backup_dir *d)
{
    if (d->path == NULL) {
        return;
    }
    if (d->fd >= 0) {
        (void)close(d->fd);
    }
    buf_close(&d->list);
    buf_close(&d->others);
    *d = (struct backup_dir){0};
}

/* ---- retention ---- */

/* Returns false if a reader holds the directory. */
static bool exclusive_try(struct backup_dir *d)
{
    return flock(d->fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK;
}

static int files_delete(struct backup_dir *d, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        char name[DIR_NAME_BYTES];

        if (unlinkat(d->fd, name_of(&d->files[i], name), 0) != 0 && errno != ENOENT) {
            return ctl_fail(CTL_DATA,
                            "cannot delete %s%s, which is older than --keep-for: %s",
                            d->path, name, strerror(errno));
        }
    }
    return CTL_OK;
}

int backup_dir_prune(struct backup_dir *d, uint64_t from_ms, uint64_t *out_next_ms)
{
    uint64_t next_ms = UINT64_MAX;
    size_t kept = 0; /* The first file that is still needed. */
    int status;

    *out_next_ms = from_ms;
    if (!exclusive_try(d)) {
        return CTL_OK;
    }
    backup_dir_unlock(d); /* Readers need not wait while a base is verified. */
    status = dir_list(d);
    for (size_t i = 0; status == CTL_OK && i < d->count; i++) {
        if (d->files[i].is_base && d->files[i].first_ms <= from_ms) {
            kept = i;
        } else if (d->files[i].is_base) {
            next_ms = KV_MIN(next_ms, d->files[i].first_ms);
        }
    }
    if (kept > 0) { /* If that base is damaged, an older one is still needed. */
        struct backup_walk walk;

        backup_walk_to(&walk, d, d->files[kept].first_ms);
        kept = walk.end.link != 0 ? walk.base : 0;
    }
    if (status == CTL_OK && exclusive_try(d)) {
        *out_next_ms = next_ms;
        status = files_delete(d, kept);
        backup_dir_unlock(d);
    }
    return status;
}
