/* storage/journal_disk.c - raw I/O on the journal file. */
#include "storage/journal_disk.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/err.h"
#include "storage/file.h"
#include "storage/journal.h"

/* ---- open and close ---- */

int journal_disk_open(struct journal_disk *d, int dir_fd, const char *name,
                      uint64_t bytes)
{
    *d = (struct journal_disk){.bytes = bytes, .direct_fd = -1, .is_replaying = true};
    d->fd = openat(dir_fd, name, O_RDWR | O_CLOEXEC);
    /* A failing disk is often mounted read-only. A start has refused that already, but
     * disklog_inspect() only reads. */
    if (d->fd < 0 && (errno == EROFS || errno == EACCES)) {
        d->fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC);
    }
    if (d->fd < 0) {
        return errno == ENOENT ? KV_ENOTFOUND : KV_EIO;
    }
    d->direct_fd = openat(dir_fd, name, O_RDWR | O_CLOEXEC | O_DIRECT | O_DSYNC);
    return 0;
}

/* Preallocates the whole file. Returns 0 or an errno value. */
static int preallocate(int fd, uint64_t bytes)
{
    int rc = file_allocate(fd, 0, 0, bytes);

    if (rc == EOPNOTSUPP || rc == ENOSYS) { /* Fall back to writing each block. */
        rc = posix_fallocate(fd, 0, (off_t)bytes);
    }
    return rc;
}

int journal_disk_make(struct journal_disk *d, int dir_fd, const char *name,
                      uint64_t bytes)
{
    int fd = openat(dir_fd, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    int rc;

    *d = (struct journal_disk){.fd = -1, .direct_fd = -1};
    if (fd < 0) {
        return file_error(errno);
    }
    rc = preallocate(fd, bytes);
    (void)close(fd);
    if (rc != 0) {
        (void)unlinkat(dir_fd, name, 0);
        return file_error(rc);
    }
    return journal_disk_open(d, dir_fd, name, bytes);
}

void journal_disk_close(struct journal_disk *d)
{
    if (d->fd >= 0) {
        (void)close(d->fd);
    }
    if (d->direct_fd >= 0) {
        (void)close(d->direct_fd);
    }
    d->fd = -1;
    d->direct_fd = -1;
}

/* ---- memory ---- */

uint8_t *journal_disk_alloc(uint64_t bytes)
{
    void *memory =
        mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    return memory == MAP_FAILED ? NULL : memory;
}

void journal_disk_free(uint8_t *memory, uint64_t bytes)
{
    if (memory != NULL) {
        (void)munmap(memory, bytes);
    }
}

void journal_disk_release(uint8_t *memory, uint64_t bytes)
{
    (void)madvise(memory, bytes, MADV_DONTNEED);
}

/* ---- I/O ---- */

int journal_disk_put(struct journal_disk *d, uint64_t place, const uint8_t *in,
                     uint64_t bytes)
{
    while (bytes > 0) {
        bool is_direct = d->direct_fd >= 0;
        uint64_t at = place % d->bytes;
        uint64_t len = KV_MIN(bytes, d->bytes - at);
        int rc = file_write(is_direct ? d->direct_fd : d->fd, in, len, at);

        if (rc == 0) {
            place += len;
            in += len;
            bytes -= len;
        } else if (is_direct && errno == EINVAL) { /* O_DIRECT is unsupported. */
            (void)close(d->direct_fd);
            d->direct_fd = -1;
        } else {
            return KV_EIO;
        }
    }
    /* Only the direct descriptor has O_DSYNC. */
    if (d->direct_fd < 0 && fdatasync(d->fd) != 0) {
        return KV_EIO;
    }
    return 0;
}

/* Call it after a read at this offset of the file has failed. */
static void read_error_record(struct journal_disk *d, uint64_t at)
{
    uint64_t block = at / JOURNAL_BLOCK_BYTES + 1;

    if (!d->is_replaying || d->has_failed || block == d->bad_block) {
        return;
    }
    d->read_error = errno;
    d->has_failed = !file_has_bad_block(d->fd, at, 1);
    d->bad_block = block;
}

bool journal_disk_get(struct journal_disk *d, uint64_t place, uint8_t *out,
                      uint64_t bytes)
{
    bool is_read = true;

    while (bytes > 0) {
        uint64_t at = place % d->bytes;
        uint64_t len = KV_MIN(bytes, d->bytes - at);
        ssize_t got = pread(d->fd, out, len, (off_t)at);

        if (got <= 0 && !(got < 0 && errno == EINTR)) {
            if (got < 0) {
                read_error_record(d, at);
            }
            is_read = false;
            len = KV_MIN(bytes, JOURNAL_SECTOR_BYTES - place % JOURNAL_SECTOR_BYTES);
            memset(out, 0, len);
            got = (ssize_t)len;
        }
        got = KV_MAX(got, 0);
        place += (uint64_t)got;
        out += got;
        bytes -= (uint64_t)got;
    }
    return is_read;
}

void journal_disk_get_direct(struct journal_disk *d, uint64_t place, uint8_t *out,
                             uint64_t bytes)
{
    for (uint64_t done = 0, len; done < bytes; done += len) {
        uint64_t at = (place + done) % d->bytes;

        len = KV_MIN(bytes - done, d->bytes - at);
        if (d->direct_fd < 0 ||
            file_read(d->direct_fd, out + done, len, at) != (ssize_t)len) {
            /* A buffered read loses only the sectors that are unreadable. */
            journal_disk_get(d, at, out + done, len);
        }
    }
}

void journal_disk_request(const struct journal_disk *d, uint64_t place, uint64_t bytes)
{
    uint64_t at = place % d->bytes;

    file_read_ahead(d->fd, at, KV_MIN(bytes, d->bytes - at));
}

bool journal_disk_is_warm(const struct journal_disk *d, uint64_t place, bool waits)
{
    uint8_t byte;
    struct iovec v = {&byte, 1};
    ssize_t got =
        preadv2(d->fd, &v, 1, (off_t)(place % d->bytes), waits ? 0 : RWF_NOWAIT);

    return got >= 0 || errno != EAGAIN;
}
