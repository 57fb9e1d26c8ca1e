/* server/uv/uv_log.h - a thread that writes the log when it goes to a regular file.
 *
 * poll() reports a file as writable even if its file system is frozen or stalled, so a
 * write on the event loop could block indefinitely. The loop instead queues each line
 * and waits briefly for this thread, which keeps the log complete up to a crash. While
 * the thread is behind, the loop does not wait; when the queue is full, lines are
 * dropped and counted (server/admin/log.h).
 *
 * Threads:  call all functions on the loop thread.
 */
#ifndef KV_SERVER_UV_UV_LOG_H
#define KV_SERVER_UV_UV_LOG_H

#include <uv.h>

#include "server/admin/log.h"

enum {
    UV_LOG_QUEUE_BYTES = 256 * 1024,
};

struct uv_log {
    struct log_sink *sink; /* NULL: not running. */
    uv_thread_t thread;
    uv_mutex_t mutex; /* Guards the rest. */
    uv_cond_t cond;   /* Broadcast when `len` or `stop` changes. */
    bool stop;
    size_t len; /* Queued bytes, including those being written. */
    char queue[UV_LOG_QUEUE_BYTES];
};

/* Sends the lines of `sink` through a thread if its descriptor is a regular file.
 * Otherwise, or if no thread can be started, the sink keeps writing directly. */
void uv_log_start(struct uv_log *l, struct log_sink *sink);

/* Waits until the queue is empty, for at most `timeout_ms`. */
void uv_log_drain(struct uv_log *l, uint32_t timeout_ms);

/* Writes the queued lines and joins the thread. The sink writes directly afterwards. */
void uv_log_stop(struct uv_log *l);

#endif
