/* jepsen/layer/evict.c - evicts a node's files from the page cache, for --evict.
 *
 * The kernel keeps pages that a process has mapped, and without privileges only that
 * process can release them. The layer does so just before kvd tests them with
 * mincore(), so the kernel's answer and the following disk reads are real. */
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "jepsen/layer/layer_parts.h"
#include "common/base/duration.h"

enum {
    /* Evicting blocks the caller, which may be the event loop. The pause after it is at
     * least this long, and this many times as long as it took. */
    EVICT_PAUSE_MS = 100,
    EVICT_PAUSE_FACTOR = 50,
    /* A test of the whole state always evicts, or kvd would skip the other tests. */
    EVICT_ALWAYS_BYTES = 1024 * 1024,
    EVICT_FDS = 256, /* kvd opens its store before it accepts connections. */
};

/* The layer does not link libuv, which common/io/monotonic.h needs. */
static uint64_t now_ms(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * MS_PER_S + (uint64_t)now.tv_nsec / NS_PER_MS;
}

/* Neither call changes any data, even if a descriptor has just been reused. */
static void pages_evict(void *start, size_t len)
{
    uint64_t begin_ms = now_ms();

    (void)madvise(start, len, MADV_PAGEOUT);
    for (int fd = 0; fd < EVICT_FDS; fd++) {
        if (g.fds[fd].ino != 0 && !g.fds[fd].folder) {
            (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
        }
    }
    atomic_store(&g.control->evict_due_ms,
                 begin_ms + EVICT_PAUSE_MS +
                     EVICT_PAUSE_FACTOR * (now_ms() - begin_ms));
}

LAYER_API int mincore(void *start, size_t len, unsigned char *vec)
{
    if (g.control != NULL && atomic_load(&g.control->evicts) != 0 &&
        (len >= EVICT_ALWAYS_BYTES ||
         now_ms() >= atomic_load(&g.control->evict_due_ms))) {
        pages_evict(start, len);
    }
    return (int)syscall(SYS_mincore, start, len, vec);
}

/* Counts the requests for read-ahead whose first page has to come from the disk. */
LAYER_API int madvise(void *addr, size_t len, int advice)
{
    unsigned char is_resident = 1;

    if (advice == MADV_WILLNEED && g.control != NULL &&
        syscall(SYS_mincore, addr, (size_t)1, &is_resident) == 0 &&
        (is_resident & 1) == 0) {
        atomic_fetch_add(&g.control->fetches, 1);
    }
    return (int)syscall(SYS_madvise, addr, len, advice);
}
