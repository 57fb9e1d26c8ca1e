/* tests/e2e/unreadable_block.c - a library for LD_PRELOAD that simulates a bad sector.
 *
 * The block at $KV_UNREADABLE_OFFSET of any file is unreadable while it begins with
 * MARK: a read fails with EIO, and an access through a map raises SIGBUS. As on a disk,
 * overwriting the block makes it readable again. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define MARK "an unreadable block"

enum {
    BLOCK_BYTES = 4096,
};

/* The latest map of the block, and the file behind it; NULL if there is none. */
static char *hole;
static int hole_fd = -1;

static off_t bad_offset(void)
{
    return (off_t)strtoll(getenv("KV_UNREADABLE_OFFSET"), NULL, 10);
}

static bool is_marked(int fd)
{
    _Alignas(BLOCK_BYTES) char block[BLOCK_BYTES]; /* For O_DIRECT. */

    return syscall(SYS_pread64, fd, block, sizeof block, bad_offset()) == BLOCK_BYTES &&
           memcmp(block, MARK, strlen(MARK)) == 0;
}

static bool is_hit(int fd, off_t offset, size_t bytes)
{
    return offset < bad_offset() + BLOCK_BYTES &&
           offset + (off_t)bytes > bad_offset() && is_marked(fd);
}

static void *map(void *at, size_t bytes, int protection, int flags, int fd,
                 off_t offset)
{
    return (void *)syscall(SYS_mmap, at, bytes, protection, flags, fd, offset);
}

/* The kernel returns the bytes before a bad sector, and fails the next read. */
ssize_t pread(int fd, void *out, size_t bytes, off_t offset)
{
    if (is_hit(fd, offset, bytes)) {
        if (offset >= bad_offset()) {
            errno = EIO;
            return -1;
        }
        bytes = (size_t)(bad_offset() - offset);
    }
    return syscall(SYS_pread64, fd, out, bytes, offset);
}

/* A page beyond the end of an empty file raises SIGBUS. */
void *mmap(void *at, size_t bytes, int protection, int flags, int fd, off_t offset)
{
    char *start = map(at, bytes, protection, flags, fd, offset);
    char path[32];
    int empty;

    if (start == MAP_FAILED || fd < 0 || !is_hit(fd, offset, bytes)) {
        return start;
    }
    empty = memfd_create("empty", MFD_CLOEXEC);
    hole = map(start + (bad_offset() - offset), BLOCK_BYTES, PROT_READ,
               MAP_SHARED | MAP_FIXED, empty, 0);
    close(empty);
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    hole_fd = open(path, O_RDONLY | O_CLOEXEC);
    return start;
}

int munmap(void *start, size_t bytes)
{
    if (hole >= (char *)start && hole < (char *)start + bytes) {
        hole = NULL;
    }
    return (int)syscall(SYS_munmap, start, bytes);
}

static ssize_t after_write(ssize_t result)
{
    if (result > 0 && hole != NULL && !is_marked(hole_fd)) {
        map(hole, BLOCK_BYTES, PROT_READ, MAP_SHARED | MAP_FIXED, hole_fd,
            bad_offset());
        hole = NULL;
    }
    return result;
}

ssize_t pwrite(int fd, const void *data, size_t bytes, off_t offset)
{
    return after_write(syscall(SYS_pwrite64, fd, data, bytes, offset));
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    return after_write(syscall(SYS_writev, fd, parts, count));
}

__typeof__(pread) pread64 __attribute__((alias("pread")));
__typeof__(pwrite) pwrite64 __attribute__((alias("pwrite")));
void *mmap64(void *, size_t, int, int, int, off_t) __attribute__((alias("mmap")));
