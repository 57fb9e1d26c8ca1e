/* jepsen/http.h - translates libkv requests to HTTP requests, and replies to results.
 *
 *   get   POST /v1/kv.get, or GET /v1/kv/KEY in the raw form
 *   put   POST /v1/kv.put, or PUT /v1/kv/KEY in the raw form
 *   cas   POST /v1/kv.cas
 *
 * Outcomes follow docs/http.md. Status 200 is KV_DONE, and so is a raw get's 404 with
 * NOT_FOUND. Any other 4xx, 503 and 507 are KV_NOT_DONE; 500 is KV_UNKNOWN. A reply is
 * invalid if it has another status, or if its "outcome" contradicts its status.
 *
 * These functions perform no I/O; the connection is that of redis.h.
 *
 * Threads: any. */
#ifndef KV_JEPSEN_HTTP_H
#define KV_JEPSEN_HTTP_H

#include "client/kv.h"
#include "common/base/check.h"
#include "common/util/buf.h"

enum {
    HTTP_CALL_BYTES = 1024, /* The maximum size of a request or of a reply's body. */
};

/* One request. Its key and values are ASCII that needs no escaping in a URL. */
struct http_call {
    const struct kv_request *request; /* A get, put or cas. */
    bool is_raw;                      /* Ignored for a cas. */
    const char *host;
    const char *user, *secret; /* For Basic authentication, or NULL. */
};

struct http_answer {
    struct kv_result result; /* Its value and text point into `body`. */
    bool is_last;            /* The server closes the connection after this reply. */
    size_t body_len;
    char body[HTTP_CALL_BYTES];
};

/* Appends the request to `out`, whose `error` reports a failure. The node gets three
 * quarters of the request's deadline, so that its errors arrive in time. */
void http_call_write(const struct http_call *call, struct buf *out);

/* Decodes all bytes received since the request. Returns 0, KV_EAGAIN if the reply is
 * incomplete, or KV_EPROTO if it is invalid or followed by more bytes. */
KV_MUST_CHECK int http_call_read(const struct http_call *call, struct kv_bytes in,
                                 struct http_answer *answer);

#endif
