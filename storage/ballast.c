/* storage/ballast.c - space held back for urgent writes. */
#include "storage/ballast.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/err.h"
#include "storage/failpoint.h"
#include "storage/file.h"

enum {
    BALLAST_STEPS = 8
}; /* Given up in parts of this many. */

/* Allocates `more` bytes; the lock is held. Never holds a part of a failed try. */
static bool grow(struct ballast *b, uint64_t more)
{
    (void)KV_FAILPOINT(ballast_fill);
    if (posix_fallocate(b->fd, (off_t)b->held_bytes, (off_t)more) != 0) {
        /* Give back the part that fitted; if that fails, the file is longer than it
         * counts, and the next try goes over it again. */
        int rc = ftruncate(b->fd, (off_t)b->held_bytes);

        (void)rc;
        return false;
    }
    b->held_bytes += more;
    if (b->held_bytes == b->full_bytes) {
        b->is_used_by_state = false;
    }
    return true;
}

/* Allocates up to full_bytes if as much again stays free; the lock is held. */
static bool fill(struct ballast *b)
{
    uint64_t more = b->full_bytes - b->held_bytes;

    return more == 0 || (file_available_bytes(b->fd) >= 2 * more && grow(b, more));
}

int ballast_open(struct ballast *b, int dir_fd, uint64_t full_bytes)
{
    struct stat st;

    *b = (struct ballast){.fd = -1, .full_bytes = full_bytes};
    pthread_mutex_init(&b->lock, NULL);
    b->fd = openat(dir_fd, "ballast", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (b->fd < 0 || fstat(b->fd, &st) != 0) {
        return file_error(errno);
    }
    b->held_bytes = (uint64_t)st.st_size;
    if ((uint64_t)st.st_blocks * 512 < b->held_bytes) {
        b->held_bytes = 0; /* A copy with holes: it holds nothing for sure. */
    }
    if (b->held_bytes > full_bytes) {
        if (ftruncate(b->fd, (off_t)full_bytes) != 0) {
            return KV_EIO;
        }
        b->held_bytes = full_bytes;
    }
    (void)fill(b); /* Less is fine: urgent writes then have less. */
    return 0;
}

void ballast_close(struct ballast *b)
{
    (void)close(b->fd);
    pthread_mutex_destroy(&b->lock);
}

bool ballast_give(struct ballast *b, uint64_t bytes)
{
    uint64_t part;
    bool given = false;

    pthread_mutex_lock(&b->lock);
    part = KV_MAX(bytes, b->full_bytes / BALLAST_STEPS);
    part = KV_MIN(part, b->held_bytes);
    (void)KV_FAILPOINT(ballast_give);
    if (part > 0 && ftruncate(b->fd, (off_t)(b->held_bytes - part)) == 0) {
        b->held_bytes -= part;
        given = true;
        (void)KV_FAILPOINT(ballast_given);
    }
    pthread_mutex_unlock(&b->lock);
    return given;
}

void ballast_take_back(struct ballast *b, uint64_t held_bytes)
{
    pthread_mutex_lock(&b->lock);
    if (b->held_bytes < held_bytes) {
        (void)grow(b, held_bytes - b->held_bytes);
    }
    pthread_mutex_unlock(&b->lock);
}

bool ballast_restore(struct ballast *b)
{
    bool full;

    pthread_mutex_lock(&b->lock);
    full = fill(b);
    pthread_mutex_unlock(&b->lock);
    return full || ballast_missing_bytes(b) == 0;
}

uint64_t ballast_missing_bytes(struct ballast *b)
{
    /* Free pages may be scattered, and long values need contiguous ones. */
    uint64_t scattered = KV_MIN(b->state_free_bytes, b->full_bytes / 4 * 3);
    uint64_t bytes = b->held_bytes + b->state_tail_bytes + scattered;

    return b->full_bytes - KV_MIN(bytes, b->full_bytes);
}

void ballast_adjust(struct ballast *b, bool is_log_full)
{
    uint64_t wanted = b->full_bytes - KV_MIN(b->state_free_bytes, b->full_bytes / 2);

    pthread_mutex_lock(&b->lock);
    if (b->held_bytes < wanted) {
        uint64_t more = KV_MIN(wanted - b->held_bytes, file_available_bytes(b->fd));

        (void)(more > 0 && grow(b, more));
    } else if (!is_log_full) {
        (void)fill(b);
    } else if (b->held_bytes > wanted && ftruncate(b->fd, (off_t)wanted) == 0) {
        b->held_bytes = wanted;
    }
    pthread_mutex_unlock(&b->lock);
}

bool ballast_is_full(struct ballast *b)
{
    return b->held_bytes == b->full_bytes;
}
