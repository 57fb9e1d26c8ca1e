/* common/io/batch.h - sends to or receives from many sockets in one system call.
 *
 * A batch uses io_uring through liburing. Where io_uring is unavailable (Linux before
 * 5.19, kernel.io_uring_disabled, a seccomp filter), the same operations run as plain
 * send() and recv() calls with the same results.
 *
 * No operation waits: a socket that is not ready gives -EAGAIN. No send raises SIGPIPE.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_COMMON_IO_BATCH_H
#define KV_COMMON_IO_BATCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/io/fork_mark.h"

enum {
    BATCH_OPS_MAX = 64,
};

enum batch_kind {
    BATCH_RECV,
    BATCH_SEND,
};

struct batch_op {
    int fd;
    void *data; /* Borrowed during batch_run(). A send does not modify it. */
    size_t len;
    ssize_t result; /* Bytes, or -errno. A receive gives 0 at the end of the stream. */
};

struct io_uring;

/* A zeroed batch is valid and uses plain system calls. */
struct batch {
    struct io_uring *ring; /* NULL without io_uring. */
    /* If the caller sets this mark, operations fail with -EBADF in a child that shares
     * the sockets after fork(). The caller also closes the mark. */
    struct fork_mark owner;
};

/* Starts using io_uring. Returns false if it is unavailable; the batch stays usable. */
bool batch_open(struct batch *b);

/* Releases the ring. In a child after fork() this does not affect the parent. */
void batch_close(struct batch *b);

/* Runs up to BATCH_OPS_MAX operations and sets their results. */
void batch_run(struct batch *b, enum batch_kind kind, struct batch_op *ops,
               uint32_t count);

#endif
