/* common/io/stream.h - TCP connections on a libuv loop that are read and written in
 * batches.
 *
 * libuv's own streams cost one system call per socket and direction. Here libuv only
 * accepts or connects, through `tcp`. stream_open() then takes the socket over and
 * closes `tcp`; from then on a uv_poll_t reports readiness, and common/io/batch.h does
 * the I/O. Errors are libuv's codes. No callback runs inside a stream_*() call on a
 * single stream.
 *
 * Threads:  loop thread. */
#ifndef KV_COMMON_IO_STREAM_H
#define KV_COMMON_IO_STREAM_H

#include <uv.h>

#include "common/io/batch.h"
#include "common/base/bytes.h"
#include "common/base/check.h"

enum {
    STREAM_READ_BYTES = 64 * 1024, /* The most that one on_read() delivers. */
};

struct stream;

struct stream_ops {
    /* The stream will be read by stream_set_read(), or sooner if a batch fills up. */
    void (*on_readable)(struct stream *s);
    /* `count` bytes arrived, which are borrowed during the call. A negative count is
     * UV_EOF or an error, and stops reading. */
    void (*on_read)(struct stream *s, const uint8_t *data, ssize_t count);
    /* Completes a stream_write() with 0 or an error, or UV_ECANCELED before
     * on_closed(). */
    void (*on_written)(struct stream *s, int status);
    /* libuv no longer refers to the stream: it may be freed or initialized again. */
    void (*on_closed)(struct stream *s);
};

/* Streams of one loop that share read buffers and batches. */
struct stream_set {
    const struct stream_ops *ops;
    struct batch batch;
    uint8_t *buffer; /* STREAM_READ_BYTES, for one stream at a time. */
    uint8_t *pieces; /* A read buffer per batched stream; NULL without io_uring. */
    size_t piece_bytes;
    struct stream *readable[BATCH_OPS_MAX];
    uint32_t readable_count;
    uint64_t round; /* Counts calls of stream_set_read(), from 1. */
};

struct stream {
    void *data;             /* For the owner's use. */
    struct stream_set *set; /* Not used after stream_close(). */
    const struct stream_ops *ops;
    int fd;          /* -1 unless the stream is open. */
    int events;      /* What `poll` waits for. */
    uint8_t handles; /* How many of `tcp` and `poll` are not yet closed. */
    bool is_reading;
    bool is_closing;
    uint32_t read_bytes;    /* Of one read. The owner may lower it at any time. */
    uint64_t read_round;    /* set->round when it was last found readable. */
    struct kv_bytes unsent; /* The rest of the stream_write() in flight. */
    uv_poll_t poll;
    uv_tcp_t tcp; /* For uv_accept() or uv_tcp_connect(), until stream_open(). */
};

/* ---- sets ---- */

/* Returns 0 or KV_ENOMEM. The set must be closed in both cases. */
KV_MUST_CHECK int stream_set_init(struct stream_set *set, const struct stream_ops *ops);

/* Starts using io_uring; a batch reads up to `piece_bytes` from each stream. Returns
 * false if io_uring is unavailable or memory is short; each stream then costs its own
 * system calls. */
bool stream_set_open_ring(struct stream_set *set, size_t piece_bytes);

/* Frees the set, which may be zeroed. Its streams may still await on_closed(). */
void stream_set_close(struct stream_set *set);

/* Reads the streams that were found readable. After an on_readable() the owner must
 * call it from a uv_check_t in the same loop iteration, before streams are freed. */
void stream_set_read(struct stream_set *set);

/* As stream_try_write() for up to BATCH_OPS_MAX streams; sets each op's result. */
void stream_set_write(struct stream_set *set, struct batch_op *ops, uint32_t count);

/* ---- streams ---- */

/* Initializes `tcp`. Returns 0, after which stream_close() is required, or an error. */
KV_MUST_CHECK int stream_init(struct stream *s, struct stream_set *set, uv_loop_t *loop,
                              void *data);

/* Takes the connected socket over from `tcp` and sets TCP_NODELAY. Needs a second file
 * descriptor during the call. Returns 0 or an error. */
KV_MUST_CHECK int stream_open(struct stream *s);

/* Closes the socket now; on_closed() follows. Must be called exactly once. */
void stream_close(struct stream *s);

/* Returns 0 or an error. */
KV_MUST_CHECK int stream_read_start(struct stream *s);

/* Bytes that the current batch has already received are still delivered. */
void stream_read_stop(struct stream *s);

/* Returns how many bytes the kernel took, UV_EAGAIN or another error. No stream_write()
 * may be in flight. */
ssize_t stream_try_write(struct stream *s, struct kv_bytes bytes);

/* Writes `bytes`, at least one, as the socket accepts them. They are borrowed until
 * on_written(). Returns 0, or an error without a callback. */
KV_MUST_CHECK int stream_write(struct stream *s, struct kv_bytes bytes);

/* Sends FIN. No stream_write() may be in flight. Returns 0 or an error. */
KV_MUST_CHECK int stream_shutdown(struct stream *s);

#endif
