/* common/io/stream.c - TCP connections that are read and written in batches. */
#include "common/io/stream.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/prefetch.h"

enum {
    READS_MAX = 32, /* Per stream and event loop iteration. */
    /* Between pieces, so that they use different sets of the CPU cache. */
    PIECE_GAP_BYTES = 7 * PREFETCH_LINE_BYTES,
};

/* ---- sets ---- */

int stream_set_init(struct stream_set *set, const struct stream_ops *ops)
{
    *set = (struct stream_set){.ops = ops, .round = 1};
    /* Not zeroed, so that pages which are never filled cost no memory. */
    set->buffer = kv_mem_realloc(NULL, STREAM_READ_BYTES);
    return set->buffer == NULL ? KV_ENOMEM : 0;
}

bool stream_set_open_ring(struct stream_set *set, size_t piece_bytes)
{
    KV_ASSERT(piece_bytes <= STREAM_READ_BYTES);
    if (set->pieces == NULL && batch_open(&set->batch)) {
        set->piece_bytes = piece_bytes;
        set->pieces =
            kv_mem_realloc(NULL, BATCH_OPS_MAX * (piece_bytes + PIECE_GAP_BYTES));
        if (set->pieces == NULL) {
            batch_close(&set->batch);
        }
    }
    return set->batch.ring != NULL;
}

void stream_set_close(struct stream_set *set)
{
    batch_close(&set->batch);
    kv_mem_free(set->pieces);
    kv_mem_free(set->buffer);
    set->pieces = set->buffer = NULL;
}

/* ---- readiness ---- */

static void on_poll(uv_poll_t *poll, int status, int events);

/* Makes `poll` wait for what the stream needs. Each change costs system calls. */
static int poll_update(struct stream *s)
{
    int events = 0;
    int rc;

    if (s->is_reading) {
        events |= UV_READABLE;
    }
    if (s->unsent.len > 0) {
        events |= UV_WRITABLE;
    }
    if (events == s->events || s->is_closing) {
        return 0;
    }
    if (events != 0) {
        rc = uv_poll_start(&s->poll, events, on_poll);
    } else {
        rc = uv_poll_stop(&s->poll);
    }
    if (rc == 0) {
        s->events = events;
    }
    return rc;
}

/* For changes that add no event. libuv refuses only a descriptor that another handle
 * watches, and no other handle has this one. */
static void poll_restart(struct stream *s)
{
    int rc = poll_update(s);

    KV_ASSERT(rc == 0);
}

/* ---- reading ---- */

static void deliver(struct stream *s, const struct batch_op *op)
{
    ssize_t result = op->result;

    if (result == -EAGAIN || s->is_closing) {
        return;
    }
    if (result <= 0) {
        stream_read_stop(s);
        result = result == 0 ? UV_EOF : uv_translate_sys_error((int)-result);
    }
    s->ops->on_read(s, op->data, result);
}

/* Reads until a read is short, which shows that the socket is drained. */
static void read_one(struct stream *s)
{
    struct batch_op op = {s->fd, s->set->buffer, s->read_bytes, s->read_bytes};

    for (int i = 0; i < READS_MAX && op.result == (ssize_t)op.len && s->is_reading;
         i++) {
        batch_run(&s->set->batch, BATCH_RECV, &op, 1);
        deliver(s, &op);
    }
}

/* Callbacks may close any stream; its memory stays until libuv's close phase. */
static void read_batch(struct stream_set *set)
{
    struct stream *streams[BATCH_OPS_MAX];
    struct batch_op ops[BATCH_OPS_MAX];
    uint32_t count = 0;

    for (uint32_t i = 0; i < set->readable_count; i++) {
        if (set->readable[i]->is_reading) {
            streams[count++] = set->readable[i];
        }
    }
    set->readable_count = 0;
    if (count < 2 || set->batch.ring == NULL) {
        for (uint32_t i = 0; i < count; i++) {
            read_one(streams[i]);
        }
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        ops[i] = (struct batch_op){
            .fd = streams[i]->fd,
            .data = set->pieces + i * (set->piece_bytes + PIECE_GAP_BYTES),
            .len = KV_MIN(set->piece_bytes, (size_t)streams[i]->read_bytes)};
    }
    batch_run(&set->batch, BATCH_RECV, ops, count);
    for (uint32_t i = 0; i < count; i++) {
        deliver(streams[i], &ops[i]);
        if (ops[i].result == (ssize_t)ops[i].len) {
            read_one(streams[i]);
        }
    }
}

/* When very many sockets are readable, libuv polls dozens of times before it continues
 * with the iteration. A full batch is therefore read at once, and each stream only once
 * per iteration, so that senders that never pause cannot delay timers and writes. */
static void readable_add(struct stream *s)
{
    struct stream_set *set = s->set;

    if (s->read_round == set->round) {
        return;
    }
    s->read_round = set->round;
    set->readable[set->readable_count++] = s;
    s->ops->on_readable(s);
    if (set->readable_count == BATCH_OPS_MAX) {
        read_batch(set);
    }
}

void stream_set_read(struct stream_set *set)
{
    read_batch(set);
    set->round++;
}

int stream_read_start(struct stream *s)
{
    int rc;

    if (s->fd < 0) {
        return UV_ENOTCONN;
    }
    s->is_reading = true;
    rc = poll_update(s);
    s->is_reading = rc == 0;
    return rc;
}

void stream_read_stop(struct stream *s)
{
    s->is_reading = false;
    poll_restart(s);
}

/* ---- writing ---- */

void stream_set_write(struct stream_set *set, struct batch_op *ops, uint32_t count)
{
    batch_run(&set->batch, BATCH_SEND, ops, count);
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].result < 0) {
            ops[i].result = uv_translate_sys_error((int)-ops[i].result);
        }
    }
}

ssize_t stream_try_write(struct stream *s, struct kv_bytes bytes)
{
    struct batch_op op = {.fd = s->fd, .data = (void *)bytes.data, .len = bytes.len};

    stream_set_write(s->set, &op, 1);
    return op.result;
}

int stream_write(struct stream *s, struct kv_bytes bytes)
{
    int rc;

    KV_ASSERT(bytes.len > 0);
    KV_ASSERT(s->unsent.len == 0);
    if (s->fd < 0) {
        return UV_ENOTCONN;
    }
    s->unsent = bytes;
    rc = poll_update(s);
    if (rc != 0) {
        s->unsent.len = 0;
    }
    return rc;
}

static void write_continue(struct stream *s)
{
    ssize_t wrote = stream_try_write(s, s->unsent);

    if (wrote == UV_EAGAIN) {
        return;
    }
    if (wrote >= 0 && (size_t)wrote < s->unsent.len) {
        s->unsent = kv_bytes(s->unsent.data + wrote, s->unsent.len - (size_t)wrote);
        return;
    }
    s->unsent.len = 0;
    s->ops->on_written(s, wrote < 0 ? (int)wrote : 0);
    poll_restart(s); /* After the callback, which often begins the next write. */
}

int stream_shutdown(struct stream *s)
{
    KV_ASSERT(s->unsent.len == 0);
    if (shutdown(s->fd, SHUT_WR) != 0) {
        return uv_translate_sys_error(errno);
    }
    return 0;
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    struct stream *s = poll->data;

    if (status < 0) {
        /* The status does not name the socket's error, and data may precede the error.
         * The next send or receive reports both. libuv may have stopped the handle. */
        events = s->events;
        s->events = 0;
        poll_restart(s);
    }
    if ((events & UV_WRITABLE) != 0 && s->unsent.len > 0) {
        write_continue(s);
    }
    if ((events & UV_READABLE) != 0 && s->is_reading) {
        readable_add(s);
    }
}

/* ---- open and close ---- */

int stream_init(struct stream *s, struct stream_set *set, uv_loop_t *loop, void *data)
{
    int rc;

    *s = (struct stream){.data = data,
                         .set = set,
                         .ops = set->ops,
                         .fd = -1,
                         .read_bytes = STREAM_READ_BYTES};
    rc = uv_tcp_init(loop, &s->tcp);
    s->tcp.data = s;
    s->handles = rc == 0 ? 1 : 0;
    return rc;
}

static void on_handle_closed(uv_handle_t *handle)
{
    struct stream *s = handle->data;

    if (--s->handles > 0) {
        return;
    }
    if (s->unsent.len > 0) {
        s->unsent.len = 0;
        s->ops->on_written(s, UV_ECANCELED);
    }
    s->ops->on_closed(s);
}

int stream_open(struct stream *s)
{
    uv_handle_t *tcp = (uv_handle_t *)&s->tcp;
    uv_os_fd_t fd;
    int rc = uv_fileno(tcp, &fd);

    if (rc != 0) {
        return rc;
    }
    (void)uv_tcp_nodelay(&s->tcp, 1);
    /* libuv cannot give up a descriptor without closing it. */
    fd = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    if (fd < 0) {
        return uv_translate_sys_error(errno);
    }
    rc = uv_poll_init_socket(uv_handle_get_loop(tcp), &s->poll, fd);
    if (rc != 0) {
        (void)close(fd);
        return rc;
    }
    s->fd = fd;
    s->poll.data = s;
    s->handles++;
    uv_close(tcp, on_handle_closed);
    return 0;
}

void stream_close(struct stream *s)
{
    KV_ASSERT(!s->is_closing);
    s->is_closing = true;
    s->is_reading = false;
    if (s->fd < 0) {
        uv_close((uv_handle_t *)&s->tcp, on_handle_closed);
        return;
    }
    uv_close((uv_handle_t *)&s->poll, on_handle_closed);
    (void)close(s->fd);
    s->fd = -1;
}
