/* server/http/http_poll_large.h - fits a large revision into the response of a poll.
 *
 * A poll never splits a revision, and Redis commands can write 16 MiB in one. JSON
 * needs six bytes for a control character, but base64 only four for three bytes. The
 * size of both forms is computed before anything is encoded.
 *
 * Threads:  any. */
#ifndef KV_SERVER_HTTP_HTTP_POLL_LARGE_H
#define KV_SERVER_HTTP_HTTP_POLL_LARGE_H

#include "rpc/event.h"

enum {
    /* The JSON of a notification is at most so many times its size. */
    HTTP_POLL_GROWTH_MAX = 8,
};

/* Upper bounds of the JSON of some events. */
struct http_poll_sizes {
    size_t usual_bytes;  /* With HTTP_JSON_ESCAPED. */
    size_t base64_bytes; /* With HTTP_JSON_BASE64. */
};

/* Adds the sizes of the events to *io. */
void http_poll_large_measure(const struct rpc_events *events,
                             struct http_poll_sizes *io);

#endif
