/* server/http/json.h - converts between the JSON of the HTTP API and MessagePack-RPC.
 *
 * A request is one JSON object with a method's parameters and options by name. It
 * becomes a MessagePack-RPC request, which rpc_request_decode() validates like any
 * other. Names and option sets come from the method table (rpc/method.h).
 *
 * Bytes that are valid UTF-8 are a JSON string; any others are {"b64": "..."}. Watch
 * positions and session tokens are hex strings. Output is one line that ends with a
 * newline and contains no control characters.
 *
 * Every function appends to `out`. A refused request leaves its length unchanged.
 *
 * Threads:  any.
 * Source:   RFC 8259; docs/http.md.
 */
#ifndef KV_SERVER_HTTP_JSON_H
#define KV_SERVER_HTTP_JSON_H

#include "rpc/msg.h"

/* The context of one request's conversion. */
struct http_json_call {
    /* Set by the caller. */
    enum rpc_method method; /* From http_json_method(). */
    uint32_t msgid;
    struct kv_bytes idem; /* The header Idempotency-Key; empty without it. */
    /* Set by the conversion. */
    bool has_wait;    /* The request has the field wait_ms. */
    uint32_t wait_ms; /* For kv.watch, it is not part of the converted request. */
    uint64_t cluster; /* The field `cluster`, or 0. It is never part of that request. */
};

/* ---- requests ---- */

/* Returns the method with this name, or RPC_UNKNOWN if HTTP does not offer it. */
enum rpc_method http_json_method(struct kv_bytes name);

/* Converts the body of POST /v1/METHOD; an empty body means {}.
 * Returns 0, or KV_EBADREQUEST, KV_ETOOLARGE or KV_ENOMEM with *out_error set. */
KV_MUST_CHECK int http_json_request(struct http_json_call *call, struct kv_bytes body,
                                    struct buf *out, struct rpc_error *out_error);

/* Converts GET, PUT or DELETE /v1/kv/KEY?QUERY; call->method is RPC_KV_GET, RPC_KV_PUT
 * or RPC_KV_DEL. `key` and `query` (without the "?") are still percent-encoded. The
 * query holds options by name. `value` is used by RPC_KV_PUT only.
 * Returns as http_json_request(). */
KV_MUST_CHECK int http_json_raw_request(struct http_json_call *call,
                                        struct kv_bytes key, struct kv_bytes query,
                                        struct kv_bytes value, struct buf *out,
                                        struct rpc_error *out_error);

/* ---- replies ---- */

/* Converts the tail of a response (rpc_response_split()), result or error, to a body.
 * Returns the HTTP status. A result can take six times its size. If it does not fit,
 * the body is an error, which is UNKNOWN for a write. The caller checks out->error. */
int http_json_reply(enum rpc_method method, struct kv_bytes tail, struct buf *out);

/* Appends {"error", "message", "outcome"} and returns the HTTP status of `code`.
 * Status 503 always means that the request was not applied. */
int http_json_error(int code, struct kv_bytes message, struct buf *out);

/* These add a field to the error that http_json_error() has just appended. */
void http_json_error_add_true(const char *name, struct buf *out);
void http_json_error_add_hex(const char *name, struct kv_bytes bytes, struct buf *out);

/* How a key or value is written that is valid UTF-8, but needs escape sequences. */
enum http_json_form {
    HTTP_JSON_ESCAPED, /* As a string. */
    HTTP_JSON_BASE64,  /* As {"b64": "..."}, like bytes that are not UTF-8. */
};

/* Returns how many bytes escape sequences add to `text`, which must be valid UTF-8. */
size_t http_json_escapes_bytes(struct kv_bytes text);

/* The body of a watch's long poll, {"events": [...], "pos": "..."}, is written in
 * three steps. `count` holds the number of events so far and starts at 0. */
void http_json_events_begin(struct buf *out);
/* Appends the changes in one whole watch notification; other events are
 * left out. Returns 0, KV_ENOTFOUND (not a watch notification), KV_EPROTO or
 * KV_ENOMEM. */
KV_MUST_CHECK int http_json_events_add(struct kv_bytes notification,
                                       enum http_json_form form, uint32_t *io_count,
                                       struct buf *out);
void http_json_events_end(struct kv_bytes pos, bool is_mark, struct buf *out);

#endif
