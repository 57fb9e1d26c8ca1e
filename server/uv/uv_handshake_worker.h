/* server/uv/uv_handshake_worker.h - the thread that runs the cryptography of TLS
 * handshakes.
 *
 *   loop     fill A ─ fill B, finish A ─ fill A, finish B ─ ...
 *   thread          A ───────────────── B ─────────────────
 *
 * A handshake step costs as much CPU time as about a hundred requests, so the event
 * loop only selects a batch of steps and later sends their output. There is one thread,
 * so a flood of handshakes uses at most one core, and not the event loop's.
 *
 * A step takes the TLS channel from its owner and `finish` returns it. The two threads
 * therefore never share a channel.
 *
 * Threads:  call all functions on the loop thread. */
#ifndef KV_SERVER_UV_UV_HANDSHAKE_WORKER_H
#define KV_SERVER_UV_UV_HANDSHAKE_WORKER_H

#include <uv.h>

#include "common/tls/channel.h"

enum {
    UV_HANDSHAKE_WORKER_BATCH =
        16, /* About 5 ms of work; finished in one loop iteration. */
};

struct uv_step {
    /* Set by `choose`: */
    void *owner; /* NULL if the owner has closed; the channel is then freed. */
    void (*finish)(struct uv_step *step);
    struct tls *tls;
    struct buf in; /* The input; closed after `finish`. */

    /* The results of tls_handshake(), for `finish`: */
    int rc;
    struct kv_bytes rest; /* The unconsumed input. */
    struct buf out;
};

struct uv_handshake_worker_batch {
    struct uv_step steps[UV_HANDSHAKE_WORKER_BATCH];
    uint32_t count;
};

struct uv_handshake_worker {
    /* Returns false if none is pending. */
    bool (*choose)(void *ctx, struct uv_step *out);
    void *ctx;
    struct uv_handshake_worker_batch batches[2];
    struct uv_handshake_worker_batch
        *given; /* Owned by the thread until `done`; NULL if it is idle. */
    uv_thread_t thread;
    uv_sem_t go, done;
    uv_async_t async;
    bool is_open;
};

/* Returns 0, or KV_ENOMEM if the thread cannot be created. */
KV_MUST_CHECK int uv_handshake_worker_start(
    struct uv_handshake_worker *s, uv_loop_t *loop,
    bool (*choose)(void *ctx, struct uv_step *out), void *ctx);
/* Joins the thread and discards unfinished steps. Accepts a zeroed worker. The loop
 * must run once more before `s` is freed. */
void uv_handshake_worker_stop(struct uv_handshake_worker *s);

/* Signals that a step is pending. `choose` is called soon, but never from this call. */
void uv_handshake_worker_wake(struct uv_handshake_worker *s);
/* Detaches a closing owner from its step in progress, if it has one. */
void uv_handshake_worker_forget(struct uv_handshake_worker *s, const void *owner);

#endif
