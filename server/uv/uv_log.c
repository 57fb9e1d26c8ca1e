/* server/uv/uv_log.c - the thread that writes the log to a regular file. */
#include "server/uv/uv_log.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/io/monotonic.h"

enum {
    LINE_WAIT_MS = 10,
};

static void writer_main(void *arg)
{
    struct uv_log *l = arg;

    uv_mutex_lock(&l->mutex);
    while (l->len > 0 || !l->stop) {
        size_t len = l->len;

        if (len == 0) {
            uv_cond_wait(&l->cond, &l->mutex);
            continue;
        }
        uv_mutex_unlock(&l->mutex);
        /* There is nowhere to report errors. */
        (void)!write(l->sink->fd, l->queue, len);
        uv_mutex_lock(&l->mutex);
        l->len -= len;
        memmove(l->queue, l->queue + len, l->len);
        uv_cond_broadcast(&l->cond);
    }
    uv_mutex_unlock(&l->mutex);
}

void uv_log_drain(struct uv_log *l, uint32_t timeout_ms)
{
    uint64_t now = monotonic_ns();
    uint64_t end = now + (uint64_t)timeout_ms * NS_PER_MS;

    if (l->sink == NULL) {
        return;
    }
    uv_mutex_lock(&l->mutex);
    for (; l->len > 0 && now < end; now = monotonic_ns()) {
        (void)uv_cond_timedwait(&l->cond, &l->mutex, end - now);
    }
    uv_mutex_unlock(&l->mutex);
}

static bool line_queue(void *ctx, const char *line, size_t len)
{
    struct uv_log *l = ctx;
    bool was_idle, fits;

    uv_mutex_lock(&l->mutex);
    was_idle = l->len == 0;
    fits = len <= sizeof l->queue - l->len;
    if (fits) {
        memcpy(l->queue + l->len, line, len);
        l->len += len;
    }
    uv_mutex_unlock(&l->mutex);
    if (was_idle) {
        uv_cond_broadcast(&l->cond);
        uv_log_drain(l, LINE_WAIT_MS);
    }
    return fits;
}

void uv_log_start(struct uv_log *l, struct log_sink *sink)
{
    struct stat st;

    l->sink = NULL;
    l->stop = false;
    l->len = 0;
    if (fstat(sink->fd, &st) != 0 || !S_ISREG(st.st_mode)) {
        return;
    }
    if (uv_mutex_init(&l->mutex) != 0) {
        return;
    }
    if (uv_cond_init(&l->cond) != 0) {
        goto destroy_mutex;
    }
    l->sink = sink;
    if (uv_thread_create(&l->thread, writer_main, l) == 0) {
        sink->queue = line_queue;
        sink->queue_ctx = l;
        return;
    }
    l->sink = NULL;
    uv_cond_destroy(&l->cond);
destroy_mutex:
    uv_mutex_destroy(&l->mutex);
}

void uv_log_stop(struct uv_log *l)
{
    if (l->sink == NULL) {
        return;
    }
    uv_mutex_lock(&l->mutex);
    l->stop = true;
    uv_cond_broadcast(&l->cond);
    uv_mutex_unlock(&l->mutex);
    uv_thread_join(&l->thread);
    uv_cond_destroy(&l->cond);
    uv_mutex_destroy(&l->mutex);
    l->sink->queue = NULL;
    l->sink = NULL;
}
