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
    int rc = 0;

    if (fd < 0) {
        return file_error(errno);
    }
    if (fsync(fd) != 0) {
        rc = file_error(errno);
    }
    (void)close(fd);
    return rc;
}

static int dir_make(struct store *s)
{
    int dir = lmdb_store_of(s)->dir_fd;

    if (mkdirat(dir, AUDIT_DIR, 0700) != 0) {
        return errno == EEXIST ? 0 : file_error(errno);
    }
    if (fsync(dir) != 0) {
        return file_error(errno);
    }
    return 0;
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

static int tail_read(int fd, struct store_tail *io)
{
    struct stat st;

    if (fstat(fd, &st) != 0) {
        return KV_EIO;
    }
    /* A killed process may have left lines that were never fsynced. */
    if (fdatasync(fd) != 0) {
        return KV_EIO;
    }
    io->file_bytes = (uint64_t)st.st_size;
    io->len = (size_t)KV_MIN((uint64_t)io->len, io->file_bytes);
    if (file_read(fd, io->data, io->len, io->file_bytes - io->len) !=
        (ssize_t)io->len) {
        return KV_EIO;
    }
    return 0;
}

int audit_files_tail(struct store *s, const char *name, struct store_tail *io)
{
    int fd = audit_open(s, name, O_RDONLY);
    int rc;

    if (fd < 0) {
        return errno == ENOENT ? KV_ENOTFOUND : KV_EIO;
    }
    rc = tail_read(fd, io);
    (void)close(fd);
    return rc;
}

static int write_durably(struct store *s, int fd, uint64_t offset,
                         struct kv_bytes bytes)
{
    int rc = file_write(fd, bytes.data, bytes.len, offset);

    if (rc != 0) {
        return rc;
    }
    if (fdatasync(fd) != 0) {
        return file_error(errno);
    }
    if (offset == 0) {
        return dir_sync(s); /* The name of a new file must be durable too. */
    }
    return 0;
}

int audit_files_append(struct store *s, const char *name, uint64_t offset,
                       struct kv_bytes bytes)
{
    int flags = O_WRONLY;
    struct stat st;
    int fd, rc;

    if (offset == 0) {
        rc = dir_make(s);
        if (rc != 0) {
            return rc;
        }
        flags |= O_CREAT;
    }
    fd = audit_open(s, name, flags);
    if (fd < 0 && errno == ENOENT) {
        return KV_ELOST;
    }
    if (fd < 0) {
        return file_error(errno);
    }
    if (fstat(fd, &st) != 0) {
        rc = KV_EIO;
    } else if ((uint64_t)st.st_size != offset) {
        rc = KV_ELOST;
    } else {
        rc = write_durably(s, fd, offset, bytes);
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
    rc = ftruncate(fd, (off_t)bytes);
    (void)close(fd);
    return rc == 0 ? 0 : KV_EIO;
}
