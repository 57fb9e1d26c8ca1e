/* jepsen/http.h - translates libkv requests to HTTP requests, and replies to results.
 *
 *   get   POST /v1/kv.get, or GET /v1/kv/KEY in the raw form
 *   put   POST /v1/kv.put, or PUT /v1/kv/KEY in the raw form
 *   cas   POST /v1/kv.cas
 *
 * Deletes, transactions of puts and deletes, acquires and releases by owner use their
 * JSON methods. Lock requests carry the wall clock as `attempt`. A watch is one long
 * poll.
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
    HTTP_CALL_BYTES = 8192, /* The maximum size of a request or of a reply's body. */
    HTTP_POLL_BYTES = 1024 * 1024, /* Of the reply to a poll. */
    HTTP_TXN_OPS_MAX = 8,
};

/* One request. Its key and values are ASCII that needs no escaping in a URL. */
struct http_call {
    const struct kv_request *request;
    /* Not NULL: polls for request->wait_ms instead, and the result's value is the
     * JSON. */
    const struct kv_watch_options *watch;
    bool is_raw; /* For a get or put. */
    const char *host;
    const char *user, *secret; /* For Basic authentication, or NULL. */
};

struct http_answer {
    struct kv_result result; /* Its value and text point into `body`. */
    bool is_last;            /* The server closes the connection after this reply. */
    struct kv_txn_result results[HTTP_TXN_OPS_MAX];
    struct kv_bytes received; /* The reply's body. */
    char body[HTTP_CALL_BYTES];
};

/* Appends the request to `out`, whose `error` reports a failure. The node gets three
 * quarters of the request's deadline, so that its errors arrive in time. */
void http_call_write(const struct http_call *call, struct buf *out);

/* Decodes all bytes received since the request. Returns 0, KV_EAGAIN if the reply is
 * incomplete, or KV_EPROTO if it is invalid or followed by more bytes. */
KV_MUST_CHECK int http_call_read(const struct http_call *call, struct kv_bytes in,
                                 struct http_answer *answer);

/* Calls `on_batch` with the JSON result of a poll as a batch. Returns false instead if
 * the result is invalid or memory runs out. */
bool http_poll_read(struct kv_view json,
                    void (*on_batch)(const struct kv_watch_batch *batch, void *ctx),
                    void *ctx);

#endif
