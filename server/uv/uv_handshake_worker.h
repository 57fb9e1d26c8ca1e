/* server/uv/uv_handshake_worker.h - the thread that does the arithmetic of handshakes.
 *
 *   loop     fill A ─ fill B, finish A ─ fill A, finish B ─ ...
 *   thread          A ───────────────── B ─────────────────
 *
 * A step of a handshake takes as long as a hundred requests. So the loop only chooses
 * who is next, a batch at a time, and later sends what has come of it. One thread: a
 * flood of handshakes takes one processor, and not the loop's.
 *
 * A step takes the channel away from its owner, and `finish` gives it back: nobody can
 * touch it meanwhile.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_UV_UV_HANDSHAKE_WORKER_H
#define KV_SERVER_UV_UV_HANDSHAKE_WORKER_H

#include <uv.h>

#include "common/tls/channel.h"

enum {
    UV_HANDSHAKE_WORKER_BATCH =
        16, /* Some 5 ms of the thread; finishing them is one turn. */
};

struct uv_step {
    /* `choose` fills these. */
    void *owner; /* NULL: it has gone, and the channel is freed. */
    void (*finish)(struct uv_step *step);
    struct tls *tls;
    struct buf came; /* Closed behind `finish`. */

    /* For `finish`: what tls_handshake() has made. */
    int rc;
    struct kv_bytes rest; /* Of `came`. */
    struct buf out;
};

struct uv_handshake_worker_batch {
    struct uv_step steps[UV_HANDSHAKE_WORKER_BATCH];
    uint32_t count;
};

struct uv_handshake_worker {
    bool (*choose)(void *ctx, struct uv_step *out); /* False: nobody waits. */
    void *ctx;
    struct uv_handshake_worker_batch batches[2];
    struct uv_handshake_worker_batch
        *given; /* The thread's until `done`; NULL: it rests. */
    uv_thread_t thread;
    uv_sem_t go, done;
    uv_async_t async;
    bool is_open;
};

/* 0, or KV_ENOMEM: no thread is to be had. */
KV_MUST_CHECK int uv_handshake_worker_start(
    struct uv_handshake_worker *s, uv_loop_t *loop,
    bool (*choose)(void *ctx, struct uv_step *out), void *ctx);
/* Waits for the thread; nothing is finished any more. A zeroed one is fine. The loop
 * must run once more before `s` may go. */
void uv_handshake_worker_stop(struct uv_handshake_worker *s);

/* Somebody waits: `choose` is asked soon, never inside this call. */
void uv_handshake_worker_wake(struct uv_handshake_worker *s);
/* The owner goes; he may have a step under way. */
void uv_handshake_worker_forget(struct uv_handshake_worker *s, const void *owner);

#endif
