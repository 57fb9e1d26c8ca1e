/* storage/history_files.c - the numbered files in history/, which is created on demand.
 *
 * No descriptor stays open, so any thread can free the space by deleting the files. */
#include "storage/history_files.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "common/base/err.h"
#include "storage/file.h"
#include "storage/listing.h"
#include "storage/lmdb_store.h"

#define HISTORY_DIR    "history"
#define HISTORY_SUFFIX ".changes"

enum {
    NAME_DIGITS = 15, /* Hexadecimal. */
    PATH_BYTES = 48,
    WRITEBACK_BYTES = 256 * 1024,
};

static int history_open(struct store *s, uint64_t file, int flags)
{
    char path[PATH_BYTES];

    (void)snprintf(path, sizeof path, HISTORY_DIR "/%0*" PRIx64 HISTORY_SUFFIX,
                   NAME_DIGITS, file);
    return openat(lmdb_store_of(s)->dir_fd, path,
                  flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
}

/* Returns the name of the next history file, or NULL. Skips all other files. */
static const char *next_file(DIR *dir, uint64_t *out_file)
{
    const struct dirent *entry;

    while ((entry = readdir(dir)) != NULL) {
        if (strspn(entry->d_name, "0123456789abcdef") == NAME_DIGITS &&
            strcmp(entry->d_name + NAME_DIGITS, HISTORY_SUFFIX) == 0) {
            *out_file = strtoull(entry->d_name, NULL, 16);
            return entry->d_name;
        }
    }
    return NULL;
}

void history_files_list(struct store *s, store_file_fn *found, void *ctx)
{
    DIR *dir = listing_open(lmdb_store_of(s)->dir_fd, HISTORY_DIR);
    const char *name;
    uint64_t file;
    struct stat st;

    if (dir == NULL) {
        return;
    }
    while ((name = next_file(dir, &file)) != NULL) {
        if (fstatat(dirfd(dir), name, &st, AT_SYMLINK_NOFOLLOW) == 0) {
            found(ctx, file, (uint64_t)st.st_size);
        }
    }
    (void)closedir(dir);
}

/* Starts the writeback of each WRITEBACK_BYTES that a write has completed. The kernel
 * would otherwise write all history in one burst, ahead of the journal. The call does
 * not wait for the result, and so consumes no write error. */
static void writeback_start(int fd, uint64_t begin, uint64_t end)
{
    begin -= begin % WRITEBACK_BYTES;
    end -= end % WRITEBACK_BYTES;
    if (begin < end) {
        (void)sync_file_range(fd, (off_t)begin, (off_t)(end - begin),
                              SYNC_FILE_RANGE_WRITE);
    }
}

int history_files_write(struct store *s, struct store_offset at, struct kv_bytes bytes)
{
    int flags = O_WRONLY;
    int fd, rc;

    if (at.offset == 0) {
        if (mkdirat(lmdb_store_of(s)->dir_fd, HISTORY_DIR, 0700) != 0 &&
            errno != EEXIST) {
            return file_error(errno);
        }
        flags |= O_CREAT | O_TRUNC;
    }
    fd = history_open(s, at.file, flags);
    if (fd < 0 && errno == ENOENT) {
        return KV_ENOTFOUND;
    }
    if (fd < 0) {
        return file_error(errno);
    }
    rc = file_write(fd, bytes.data, bytes.len, at.offset);
    if (rc == 0) {
        writeback_start(fd, at.offset, at.offset + bytes.len);
    }
    (void)close(fd);
    return rc;
}

int history_files_read(struct store *s, struct store_offset at, uint8_t *out,
                       size_t len)
{
    int fd = history_open(s, at.file, O_RDONLY);
    ssize_t got;

    if (fd < 0) {
        return errno == ENOENT ? KV_ENOTFOUND : KV_EIO;
    }
    got = file_read(fd, out, len, at.offset);
    (void)close(fd);
    if (got < 0) {
        return KV_EIO;
    }
    return (size_t)got < len ? KV_EDAMAGED : 0;
}

/* Returns false if there is no directory. */
static bool files_delete(int dir_fd, uint64_t first_file)
{
    DIR *dir = listing_open(dir_fd, HISTORY_DIR);
    const char *name;
    uint64_t file;

    if (dir == NULL) {
        return false;
    }
    while ((name = next_file(dir, &file)) != NULL) {
        if (file < first_file) {
            file_discard(dirfd(dir), name);
        }
    }
    (void)closedir(dir);
    return true;
}

void history_files_trim(struct store *s, uint64_t first_file)
{
    (void)files_delete(lmdb_store_of(s)->dir_fd, first_file);
}

/* The result is true for an empty directory too: another thread may have emptied it
 * after the caller's write failed. */
bool history_files_drop(int dir_fd)
{
    int os_error = errno;
    bool has_dir = files_delete(dir_fd, UINT64_MAX);

    errno = os_error;
    return has_dir;
}
