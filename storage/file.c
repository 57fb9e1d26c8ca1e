/* storage/file.c - file I/O that retries after EINTR and short transfers. */
#include "storage/file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/err.h"

enum {
    BAD_BLOCK_READS = 3,
};

int file_error(int code)
{
    errno = code;
    return code == ENOSPC || code == EDQUOT ? KV_ENOSPACE : KV_EIO;
}

void file_discard(int dir_fd, const char *name)
{
    int saved = errno;

    (void)unlinkat(dir_fd, name, 0);
    errno = saved;
}

int file_allocate(int fd, int mode, uint64_t offset, uint64_t len)
{
    while (fallocate(fd, mode, (off_t)offset, (off_t)len) != 0) {
        if (errno != EINTR) {
            return errno;
        }
    }
    return 0;
}

uint64_t file_available_bytes(int fd)
{
    struct statvfs fs;

    if (fstatvfs(fd, &fs) != 0) {
        return 0;
    }
    return (uint64_t)fs.f_bavail * fs.f_frsize;
}

int file_write(int fd, const void *data, size_t len, uint64_t offset)
{
    const uint8_t *in = data;

    while (len > 0) {
        ssize_t done = pwrite(fd, in, len, (off_t)offset);

        if (done < 0 && errno == EINTR) {
            continue;
        }
        if (done <= 0) {
            return file_error(done < 0 ? errno : EIO);
        }
        in += done;
        len -= (size_t)done;
        offset += (uint64_t)done;
    }
    return 0;
}

ssize_t file_read(int fd, void *out, size_t len, uint64_t offset)
{
    size_t got = 0;

    while (got < len) {
        ssize_t done =
            pread(fd, (uint8_t *)out + got, len - got, (off_t)(offset + got));

        if (done < 0 && errno == EINTR) {
            continue;
        }
        if (done < 0) {
            return -1;
        }
        if (done == 0) {
            break;
        }
        got += (size_t)done;
    }
    return (ssize_t)got;
}

bool file_is_disk_error(int code)
{
    /* Some file systems report a wrong checksum with the last two. */
    return code == EIO || code == EBADMSG || code == EUCLEAN;
}

static bool is_readable(int fd, uint64_t offset, size_t len, uint64_t page_bytes)
{
    for (uint64_t at = offset; at < offset + len; at += page_bytes - at % page_bytes) {
        uint8_t byte;

        if (file_read(fd, &byte, 1, at) < 0) {
            return false;
        }
    }
    return true;
}

bool file_has_bad_block(int fd, uint64_t offset, size_t len)
{
    int os_error = errno;
    uint64_t page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    uint64_t other = offset < page_bytes ? page_bytes : 0;
    bool is_bad = file_is_disk_error(os_error);

    for (int i = 0; is_bad && i < BAD_BLOCK_READS; i++) {
        /* A page from the cache would not show that the disk works. */
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
        is_bad = is_readable(fd, other, 1, page_bytes) &&
                 !is_readable(fd, offset, len, page_bytes);
    }
    errno = os_error;
    return is_bad;
}

void file_read_ahead(int fd, uint64_t offset, uint64_t bytes)
{
    for (uint64_t at = 0; at < bytes; at += FILE_AHEAD_BYTES) {
        (void)posix_fadvise(fd, (off_t)(offset + at),
                            (off_t)KV_MIN(bytes - at, (uint64_t)FILE_AHEAD_BYTES),
                            POSIX_FADV_WILLNEED);
    }
}

int file_sync_dir(int dir_fd, const char *name)
{
    int fd = openat(dir_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int os_error = 0;

    if (fd < 0) {
        return file_error(errno);
    }
    if (fsync(fd) != 0) {
        os_error = errno;
    }
    (void)close(fd);
    if (os_error != 0) {
        return file_error(os_error);
    }
    return 0;
}
