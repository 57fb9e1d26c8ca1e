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
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/backup_out.h"
#include "client/kvctl/core/out.h"
#include "common/base/duration.h"

enum {
    DIR_LIST_BYTES_MAX = 1024 * 1024 * 1024,
    DIR_NAME_BYTES = 64,
    DIR_TAIL_BYTES = 2 * KV_TOKEN_BYTES_MAX, /* Holds the line of any point. */
};

const char *backup_path_word(const char *path, char out[BACKUP_WORD_BYTES])
{
    bool looks_like_option = path[0] == '-' && path[1] != '\0';
    char whole[PATH_MAX + 2];

    (void)snprintf(whole, sizeof whole, "%s%s", looks_like_option ? "./" : "", path);
    return shell_quote(kv_bytes_str(whole), out, BACKUP_WORD_BYTES);
}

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

void backup_dir_file_stat(const struct backup_dir *d, struct backup_dir_file *file)
{
    char name[DIR_NAME_BYTES];
    struct stat st = {0};

    (void)fstatat(d->fd, name_of(file, name), &st, 0);
    file->bytes = (uint64_t)st.st_size;
    file->modified_ns =
        (uint64_t)st.st_mtim.tv_sec * NS_PER_S + (uint64_t)st.st_mtim.tv_nsec;
}

/* ---- listing ---- */

/* A base follows the change file that ends with its point. */
int backup_dir_file_compare(const void *one, const void *other)
{
    const struct backup_dir_file *a = one, *b = other;

    if (a->first_ms != b->first_ms) {
        return a->first_ms < b->first_ms ? -1 : 1;
    }
    return a->is_base - b->is_base;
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

/* Adds the directory's entries to d->list and d->others. Returns 0 or an errno. */
static int entries_read(struct backup_dir *d)
{
    int fd = openat(d->fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *directory;
    int error = 0;

    if (fd < 0) {
        return errno;
    }
    directory = fdopendir(fd);
    if (directory == NULL) {
        error = errno;
        (void)close(fd);
        return error;
    }
    while (error == 0) {
        const struct dirent *e;

        errno = 0;
        e = readdir(directory);
        if (e == NULL) {
            error = errno;
            break;
        }
        entry_add(d, e->d_name);
        if (d->list.error != 0 || d->others.error != 0) {
            error = ENOMEM;
        }
    }
    (void)closedir(directory);
    return error;
}

int backup_dir_list(struct backup_dir *d)
{
    int error;

    buf_reset(&d->list);
    buf_reset(&d->others);
    error = entries_read(d);
    d->files = (struct backup_dir_file *)(void *)d->list.data;
    d->count = d->list.len / sizeof *d->files;
    if (d->count > 0) {
        qsort(d->files, d->count, sizeof *d->files, backup_dir_file_compare);
    }
    if (error != 0) {
        return ctl_fail(CTL_DATA, "cannot list %s: %s", d->path, strerror(error));
    }
    return CTL_OK;
}

void backup_dir_init(struct backup_dir *d, const char *path, int fd)
{
    *d = (struct backup_dir){.path = path, .fd = fd};
    buf_init(&d->list, DIR_LIST_BYTES_MAX);
    buf_init(&d->others, DIR_LIST_BYTES_MAX);
}

int backup_dir_open(struct backup_dir *d, struct ctl *ctl, const char *path)
{
    size_t len = strlen(path);
    const char *slashed = path;

    if (len == 0 || path[len - 1] != '/') {
        slashed = ctl_text(ctl, "%s/", path);
    }
    backup_dir_init(d, slashed, open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (d->fd < 0) {
        return ctl_fail(CTL_DATA, "cannot open the directory %s: %s", path,
                        strerror(errno));
    }
    (void)flock(d->fd, LOCK_SH); /* A file system without locks is usable too. */
    return backup_dir_list(d);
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

/* ---- changes by others ---- */

int backup_dir_path_check(const struct backup_dir *d)
{
    if (!backup_path_names(d->path, d->fd)) {
        return ctl_fail(CTL_DATA,
                        "the directory %s was moved, removed or unmounted; to continue "
                        "at this path, run this command again",
                        d->path);
    }
    return CTL_OK;
}

const char *backup_chain_compare(const struct backup_dir_file *chain, size_t count,
                                 const struct backup_dir *d, size_t first,
                                 const struct backup_dir_file **out_file)
{
    for (size_t i = 0, k = first; i < count || k < d->count; i++, k++) {
        int order = i == count      ? 1
                    : k == d->count ? -1
                                    : backup_dir_file_compare(&chain[i], &d->files[k]);

        if (order > 0) {
            *out_file = &d->files[k];
            return " was not written by this backup";
        }
        if (order < 0 || chain[i].bytes != d->files[k].bytes) {
            *out_file = &chain[i];
            return order < 0 ? " was removed" : " has changed its size";
        }
    }
    return NULL;
}

/* ---- retention ---- */

/* Returns the time of the last point near the file's end, or else of its first one. */
static uint64_t last_point_peek(const struct backup_dir *d,
                                const struct backup_dir_file *file)
{
    char path[PATH_MAX], time[BACKUP_TIME_BYTES] = "", tail[DIR_TAIL_BYTES + 1] = "";
    int fd = backup_dir_file_open(d, file, path);
    uint64_t last_ms = file->first_ms, ms;

    if (fd >= 0) {
        (void)lseek(fd, -DIR_TAIL_BYTES, SEEK_END); /* Fails in a shorter file. */
        (void)!read(fd, tail, DIR_TAIL_BYTES);
        (void)close(fd);
    }
    for (const char *at = tail; (at = strstr(at, "\n{\"point\"")) != NULL; at++) {
        if (sscanf(at, "\n{\"point\":\"%24s", time) == 1 &&
            backup_time_parse(time, 0, &ms) == NULL) {
            last_ms = KV_MAX(last_ms, ms);
        }
    }
    return last_ms;
}

uint64_t backup_dir_expired_ms(const struct backup_dir *d, uint64_t now_ms,
                               uint64_t keep_ms, uint64_t gap_ms_max,
                               uint64_t *out_wait_ms)
{
    uint64_t age_ms = 0, next_ms = now_ms;

    *out_wait_ms = keep_ms;
    for (size_t i = d->count; i-- > 0;) {
        const struct backup_dir_file *file = &d->files[i];
        uint64_t end_ms = last_point_peek(d, file) + gap_ms_max;

        if (file->first_ms < next_ms) {
            age_ms += KV_MIN(end_ms, next_ms) - file->first_ms;
            next_ms = file->first_ms;
        }
        if (file->is_base && age_ms >= keep_ms) {
            return file->first_ms;
        }
        if (file->is_base) {
            *out_wait_ms = keep_ms - age_ms;
        }
    }
    return 0;
}

/* Returns false if a reader holds the directory. */
static bool exclusive_trylock(struct backup_dir *d)
{
    return flock(d->fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK;
}

/* A file with a damaged header belongs to no cluster, and restores nothing. */
static bool is_of_other_cluster(const struct backup_dir *d,
                                const struct backup_dir_file *file, uint64_t cluster)
{
    struct backup_header header;
    char path[PATH_MAX];
    int fd = backup_dir_file_open(d, file, path);
    bool has_header;

    if (fd < 0) {
        return false;
    }
    has_header = backup_header_peek(fd, &header);
    (void)close(fd);
    return has_header && header.cluster != cluster;
}

static int files_delete(struct backup_dir *d, size_t count, uint64_t cluster)
{
    for (size_t i = 0; i < count; i++) {
        char name[DIR_NAME_BYTES];

        if (!backup_path_names(d->path, d->fd)) {
            break; /* The directory was moved aside to preserve it. */
        }
        if (is_of_other_cluster(d, &d->files[i], cluster)) {
            continue;
        }
        if (unlinkat(d->fd, name_of(&d->files[i], name), 0) == 0) {
            ctl_say("deleted %s%s, which is older than --keep-for", d->path, name);
        } else if (errno != ENOENT) {
            return ctl_fail(CTL_DATA,
                            "cannot delete %s%s, which is older than --keep-for: %s",
                            d->path, name, strerror(errno));
        }
    }
    return CTL_OK;
}

int backup_dir_prune(struct backup_dir *d, uint64_t cluster, uint64_t from_ms,
                     bool *out_is_done)
{
    size_t kept = 0; /* The first file that is still needed. */
    int status;

    *out_is_done = false;
    if (!exclusive_trylock(d)) {
        return CTL_OK;
    }
    backup_dir_unlock(d); /* Readers need not wait while a base is verified. */
    status = backup_dir_list(d);
    for (size_t i = 0; status == CTL_OK && i < d->count; i++) {
        if (d->files[i].is_base && d->files[i].first_ms <= from_ms) {
            kept = i;
        }
    }
    if (kept > 0) { /* If that base is damaged, an older one is still needed. */
        struct backup_walk walk;

        backup_walk_to(&walk, d, d->files[kept].first_ms);
        kept = walk.end.link != 0 && walk.header.cluster == cluster ? walk.base : 0;
    }
    if (status == CTL_OK && exclusive_trylock(d)) {
        *out_is_done = true;
        status = files_delete(d, kept, cluster);
        backup_dir_unlock(d);
    }
    return status;
}
