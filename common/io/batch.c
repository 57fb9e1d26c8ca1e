/* common/io/batch.c - sends to or receives from many sockets in one system call. */
#include "common/io/batch.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/base/arena.h"

enum {
    SEND_FLAGS = MSG_DONTWAIT | MSG_NOSIGNAL,
    RECV_FLAGS = MSG_DONTWAIT, /* gVisor rejects MSG_NOSIGNAL here. */
};

static void plain_run(enum batch_kind kind, struct batch_op *op)
{
    do {
        if (kind == BATCH_SEND) {
            op->result = send(op->fd, op->data, op->len, SEND_FLAGS);
        } else {
            op->result = recv(op->fd, op->data, op->len, RECV_FLAGS);
        }
    } while (op->result < 0 && errno == EINTR);
    if (op->result < 0) {
        op->result = -errno;
    }
}

/* libkv.a is built without io_uring, so that programs need not link with liburing. */
#ifdef KV_WITHOUT_URING

bool batch_open(struct batch *b)
{
    (void)b;
    return false;
}

void batch_close(struct batch *b)
{
    (void)b;
}

#define ring_run(ring, kind, ops, count) 0

#else

#include <liburing.h>

/* Kernels with IORING_FEAT_LINKED_FILE honor MSG_DONTWAIT, so every operation completes
 * during its submission. The no-op detects a seccomp filter that allows creating a ring
 * but not using it. */
static bool ring_is_usable(struct io_uring *ring, const struct io_uring_params *params)
{
    struct io_uring_cqe *cqe;

    if ((params->features & IORING_FEAT_LINKED_FILE) == 0) {
        return false;
    }
    io_uring_prep_nop(io_uring_get_sqe(ring));
    if (io_uring_submit(ring) != 1) {
        return false;
    }
    if (io_uring_peek_cqe(ring, &cqe) != 0) {
        return false;
    }
    io_uring_cqe_seen(ring, cqe);
    return true;
}

bool batch_open(struct batch *b)
{
    struct io_uring_params params = {0};
    struct io_uring *ring = kv_mem_zalloc(sizeof *ring);

    KV_ASSERT(b->ring == NULL);
    if (ring == NULL || io_uring_queue_init_params(BATCH_OPS_MAX, ring, &params) != 0) {
        kv_mem_free(ring);
        return false;
    }
    b->ring = ring;
    if (!ring_is_usable(ring, &params)) {
        batch_close(b);
        return false;
    }
    return true;
}

void batch_close(struct batch *b)
{
    if (b->ring != NULL) {
        io_uring_queue_exit(b->ring);
        kv_mem_free(b->ring);
        b->ring = NULL;
    }
}

/* Returns how many operations, from the first on, have run. */
static uint32_t ring_run(struct io_uring *ring, enum batch_kind kind,
                         struct batch_op *ops, uint32_t count)
{
    int submitted;

    for (uint32_t i = 0; i < count; i++) {
        struct io_uring_sqe *sqe = io_uring_get_sqe(ring);
        size_t len = KV_MIN(ops[i].len, (size_t)INT32_MAX);

        KV_ASSERT(sqe != NULL);
        if (kind == BATCH_SEND) {
            io_uring_prep_send(sqe, ops[i].fd, ops[i].data, len, SEND_FLAGS);
        } else {
            io_uring_prep_recv(sqe, ops[i].fd, ops[i].data, len, RECV_FLAGS);
        }
        io_uring_sqe_set_data(sqe, &ops[i]);
    }
    submitted = io_uring_submit(ring);
    for (int i = 0; i < submitted; i++) {
        struct io_uring_cqe *cqe;
        struct batch_op *op;
        int rc;

        /* The completion is already there (see batch_open()), so this makes no system
         * call. Returning without it would leave the kernel a borrowed buffer. */
        do {
            rc = io_uring_wait_cqe(ring, &cqe);
        } while (rc == -EINTR);
        KV_ASSERT(rc == 0);
        op = io_uring_cqe_get_data(cqe);
        op->result = cqe->res == -EINTR ? -EAGAIN : cqe->res;
        io_uring_cqe_seen(ring, cqe);
    }
    return submitted > 0 ? (uint32_t)submitted : 0;
}

#endif

void batch_run(struct batch *b, enum batch_kind kind, struct batch_op *ops,
               uint32_t count)
{
    uint32_t done = 0;

    KV_ASSERT(count <= BATCH_OPS_MAX);
    if (fork_mark_is_inherited(&b->owner)) {
        for (; done < count; done++) {
            ops[done].result = -EBADF;
        }
    } else if (b->ring != NULL && count > 1) {
        done = ring_run(b->ring, kind, ops, count);
        if (done < count) {
            /* The kernel is short of memory. Closing the ring withdraws the entries
             * that it has not taken. */
            batch_close(b);
        }
    }
    for (; done < count; done++) {
        plain_run(kind, &ops[done]);
    }
}
