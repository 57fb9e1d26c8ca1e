/* server/uv/uv_handshake_worker.c - swaps two batches with the worker thread. */
#include "server/uv/uv_handshake_worker.h"

#include "common/base/err.h"

enum {
    OUT_BYTES_MAX = 2 * 1024 * 1024, /* Exceeds the largest certificate file. */
};

static void thread_main(void *arg)
{
    struct uv_handshake_worker *s = arg;

    for (uv_sem_wait(&s->go); s->given != NULL; uv_sem_wait(&s->go)) {
        for (uint32_t i = 0; i < s->given->count; i++) {
            struct uv_step *step = &s->given->steps[i];

            step->rest = buf_bytes(&step->in);
            step->rc = tls_handshake(step->tls, &step->rest, &step->out);
        }
        uv_sem_post(&s->done);
        (void)uv_async_send(&s->async);
    }
}

static void batch_give(struct uv_handshake_worker *s,
                       struct uv_handshake_worker_batch *b)
{
    KV_ASSERT(b->count == 0);
    while (b->count < UV_HANDSHAKE_WORKER_BATCH &&
           s->choose(s->ctx, &b->steps[b->count])) {
        buf_init(&b->steps[b->count++].out, OUT_BYTES_MAX);
    }
    if (b->count == 0) {
        s->given = NULL;
        return;
    }
    s->given = b;
    uv_sem_post(&s->go);
}

/* Finishing a step may close the owner of a later step, so check each owner late. */
static void batch_finish(struct uv_handshake_worker_batch *b, bool is_wanted)
{
    for (uint32_t i = 0; i < b->count; i++) {
        struct uv_step *step = &b->steps[i];

        if (is_wanted && step->owner != NULL) {
            step->finish(step);
        } else {
            tls_destroy(step->tls);
        }
        buf_close(&step->in);
        buf_close(&step->out);
    }
    b->count = 0;
}

static void on_async(uv_async_t *async)
{
    struct uv_handshake_worker *s = async->data;
    struct uv_handshake_worker_batch *back = s->given;

    if (back == NULL) {
        batch_give(s, &s->batches[0]);
    } else if (uv_sem_trywait(&s->done) == 0) {
        batch_give(s, back == &s->batches[0] ? &s->batches[1] : &s->batches[0]);
        batch_finish(back, true);
    }
}

void uv_handshake_worker_wake(struct uv_handshake_worker *s)
{
    if (s->is_open && s->given == NULL) {
        (void)uv_async_send(&s->async);
    }
}

void uv_handshake_worker_forget(struct uv_handshake_worker *s, const void *owner)
{
    for (size_t b = 0; b < KV_ARRAY_COUNT(s->batches); b++) {
        for (uint32_t i = 0; i < s->batches[b].count; i++) {
            if (s->batches[b].steps[i].owner == owner) {
                s->batches[b].steps[i].owner = NULL;
            }
        }
    }
}

/* ---- life cycle ---- */

int uv_handshake_worker_start(struct uv_handshake_worker *s, uv_loop_t *loop,
                              bool (*choose)(void *ctx, struct uv_step *out), void *ctx)
{
    int rc;

    *s = (struct uv_handshake_worker){.choose = choose, .ctx = ctx};
    rc = uv_sem_init(&s->go, 0);
    KV_ASSERT(rc == 0);
    rc = uv_sem_init(&s->done, 0);
    KV_ASSERT(rc == 0);
    if (uv_thread_create(&s->thread, thread_main, s) != 0) {
        uv_sem_destroy(&s->go);
        uv_sem_destroy(&s->done);
        return KV_ENOMEM;
    }
    /* Cannot fail: the loop's internal async handle has already created the eventfd. */
    rc = uv_async_init(loop, &s->async, on_async);
    KV_ASSERT(rc == 0);
    s->async.data = s;
    s->is_open = true;
    return 0;
}

void uv_handshake_worker_stop(struct uv_handshake_worker *s)
{
    if (!s->is_open) {
        return;
    }
    s->is_open = false;
    if (s->given != NULL) {
        uv_sem_wait(&s->done);
        batch_finish(s->given, false);
        s->given = NULL;
    }
    uv_sem_post(&s->go);
    (void)uv_thread_join(&s->thread);
    uv_sem_destroy(&s->go);
    uv_sem_destroy(&s->done);
    uv_close((uv_handle_t *)&s->async, NULL);
}
