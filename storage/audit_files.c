/* storage/audit_files.c - append-only files in audit/, which is created on demand.
 *
 * No descriptor stays open, so each operation uses the file that currently has the
 * name. */
#include "storage/audit_files.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/base/err.h"
#include "storage/file.h"
#include "storage/listing.h"
#include "storage/lmdb_store.h"

#define AUDIT_DIR "audit"

enum {
    PATH_BYTES = 64,
};

static const char *path_of(const char *name, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, AUDIT_DIR "/%s", name);
    return out;
}

static int audit_open(struct store *s, const char *name, int flags)
{
    char path[PATH_BYTES];

    return openat(lmdb_store_of(s)->dir_fd, path_of(name, path),
                  flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
}

static int dir_sync(struct store *s)
{
    int fd = audit_open(s, ".", O_RDONLY | O_DIRECTORY);
    int rc = fd >= 0 && fsync(fd) == 0 ? 0 : file_error(errno);

    if (fd >= 0) {
        (void)close(fd);
    }
    return rc;
}

static int dir_make(struct store *s)
{
    int dir = lmdb_store_of(s)->dir_fd;

    if (mkdirat(dir, AUDIT_DIR, 0700) != 0) {
        return errno == EEXIST ? 0 : file_error(errno);
    }
    return fsync(dir) == 0 ? 0 : file_error(errno);
}

int audit_files_list(struct store *s, void (*found)(void *ctx, const char *name),
                     void *ctx)
{
    DIR *dir = listing_open(lmdb_store_of(s)->dir_fd, AUDIT_DIR);
    const struct dirent *entry;
    int rc;

    if (dir == NULL) {
        return errno == ENOENT ? 0 : KV_EIO;
    }
    for (errno = 0; (entry = readdir(dir)) != NULL; errno = 0) {
        found(ctx, entry->d_name);
    }
    rc = errno == 0 ? 0 : KV_EIO;
    (void)closedir(dir);
    return rc;
}

int audit_files_tail(struct store *s, const char *name, struct store_tail *io)
{
    int fd = audit_open(s, name, O_RDONLY);
    struct stat st;
    int rc = KV_EIO;

    if (fd < 0) {
        return errno == ENOENT ? KV_ENOTFOUND : KV_EIO;
    }
    /* A killed process may have left lines that were never fsynced. */
    if (fstat(fd, &st) == 0 && fdatasync(fd) == 0) {
        io->file_bytes = (uint64_t)st.st_size;
        io->len = (size_t)KV_MIN((uint64_t)io->len, io->file_bytes);
        rc = file_read(fd, io->data, io->len, io->file_bytes - io->len) ==
                     (ssize_t)io->len
                 ? 0
                 : KV_EIO;
    }
    (void)close(fd);
    return rc;
}

int audit_files_append(struct store *s, const char *name, uint64_t offset,
                       struct kv_bytes bytes)
{
    int rc = offset == 0 ? dir_make(s) : 0;
    int fd = rc != 0 ? -1 : audit_open(s, name, O_WRONLY | (offset == 0 ? O_CREAT : 0));
    struct stat st;

    if (fd < 0) {
        return rc != 0 ? rc : errno == ENOENT ? KV_ELOST : file_error(errno);
    }
    rc = fstat(fd, &st) != 0 ? KV_EIO : (uint64_t)st.st_size != offset ? KV_ELOST : 0;
    if (rc == 0) {
        rc = file_write(fd, bytes.data, bytes.len, offset);
        rc = rc != 0 || fdatasync(fd) == 0 ? rc : file_error(errno);
        rc = rc != 0 || offset != 0 ? rc : dir_sync(s);
        if (rc != 0) {
            (void)audit_files_cut(s, name, offset);
        }
    }
    (void)close(fd);
    return rc;
}

int audit_files_cut(struct store *s, const char *name, uint64_t bytes)
{
    char path[PATH_BYTES];
    int fd, rc;

    if (bytes == 0) {
        rc = unlinkat(lmdb_store_of(s)->dir_fd, path_of(name, path), 0);
        return rc == 0 || errno == ENOENT ? 0 : KV_EIO;
    }
    fd = audit_open(s, name, O_WRONLY);
    if (fd < 0) {
        return KV_EIO;
    }
    rc = ftruncate(fd, (off_t)bytes) == 0 ? 0 : KV_EIO;
    (void)close(fd);
    return rc;
}
