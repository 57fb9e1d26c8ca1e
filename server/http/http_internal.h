/* server/http/http_internal.h - the state of the HTTP front end and its sessions.
 * Private to server/http/.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_HTTP_HTTP_INTERNAL_H
#define KV_SERVER_HTTP_HTTP_INTERNAL_H

#include <llhttp.h>

#include "common/tls/secret.h"
#include "common/util/dlist.h"
#include "server/auth/principal.h"
#include "server/http/http.h"
#include "server/http/http_response.h"
#include "server/http/json.h"
#include "server/request/once.h"
#include "server/work_budget.h"

#define HTTP_JSON_TYPE "Content-Type: application/json\r\n"
#define HTTP_MSGPACK   "application/msgpack"

enum {
    /* Between two checks whether there is memory for a response. */
    HTTP_MEMORY_CHECK_MS = 20,
    HTTP_HEAD_BYTES_MAX = PRINCIPAL_INPUT_BYTES_MAX, /* Request line and headers. */
    HTTP_BODY_BYTES_MAX = 3 * 1024 * 1024,           /* Includes chunk framing. */
};

/* A session is one connection, and serves one request at a time. The head and the body
 * are separate messages for conn.c, so that no body is buffered before its request is
 * authenticated. Every state returns to HEAD when the response is written.
 *
 *   HEAD ──► BODY ──► CALL ──► POLL, REPLY
 *    ▲ ▼               ▲ ▼
 *   LOGIN             RESEND
 *
 * A session of the monitoring port collects the head in `held`, and alternates between
 * HEAD and RETRY. */
enum http_state {
    HTTP_STATE_HEAD,
    HTTP_STATE_LOGIN,  /* A password is being hashed. `held` is the head. */
    HTTP_STATE_BODY,   /* `held` is the idempotency key, then a raw target. */
    HTTP_STATE_CALL,   /* `held` is the request if it waits for a lock. */
    HTTP_STATE_RESEND, /* `held` is the request. */
    HTTP_STATE_POLL,   /* A watch is open. `held` has its notifications. */
    HTTP_STATE_REPLY,  /* `held` is the tail of a response that awaits conversion. */
    HTTP_STATE_RETRY,  /* A password hash or other nodes' diagnostics are awaited. */
};

enum http_header {
    HTTP_HOST,
    HTTP_AUTHORIZATION,
    HTTP_CONTENT_TYPE,
    HTTP_TRANSFER_ENCODING,
    HTTP_EXPECT,
    HTTP_ORIGIN,
    HTTP_SEC_FETCH_SITE,
    HTTP_IF_MATCH,
    HTTP_IF_NONE_MATCH,
    HTTP_IF_UNMODIFIED_SINCE,
    HTTP_CONTENT_RANGE,
    HTTP_CONTENT_ENCODING,
    HTTP_METHOD_OVERRIDE,
    HTTP_IDEMPOTENCY_KEY,
    HTTP_HEADERS_COUNT,
};

/* A parsed request line with its headers; views into the input. */
struct http_head {
    llhttp_method_t verb;
    struct kv_bytes path;                        /* With the query. */
    struct kv_bytes headers[HTTP_HEADERS_COUNT]; /* `data` is NULL if absent. */
    uint64_t body_bytes;                         /* Content-Length */
    uint32_t repeated; /* A bit for each header that is repeated or folded. */
    bool is_chunked, keeps_alive, is_1_0;
    bool accepts_html;
    bool prefers_msgpack; /* It is the first type in Accept. */
    bool is_proxied;      /* It has a header that proxies add. */
};

/* The current request; zeroed after each response. */
struct http_request {
    enum rpc_method method; /* RPC_UNKNOWN for the OpenAPI document. */
    bool is_raw;            /* /v1/kv/KEY */
    bool omits_body;        /* HEAD */
    bool is_chunked, keeps_alive, is_1_0;
    bool prefers_msgpack;   /* The result needs no conversion. */
    bool is_conditional;    /* It has the option if_rev or fill. */
    uint32_t scanned_bytes; /* Of the head or the body. */
    uint32_t last_four;     /* The last bytes scanned of the head. */
    uint32_t body_bytes;
    uint32_t idem_bytes; /* Of the header Idempotency-Key; 0 without it. */
    uint16_t slot;       /* Of a write that the node numbers. */
    struct once_ticket once;
    uint64_t deadline_ms; /* Of BODY, POLL and the monitoring port; otherwise 0. */
    uint64_t wait_end_ms; /* Of a watch, and of RETRY. */
    uint64_t poll_begin_ms;
    uint64_t pos_hash;  /* Of a watch's position. */
    bool is_consistent; /* The watch has that option, */
    bool needs_mark;    /* and needs a mark even without events. */
};

struct http_session {
    struct http *frontend;
    struct dlist_link link; /* In the list of all sessions. */
    struct http_session *next_ready;
    uint64_t conn;
    struct principal *principal; /* NULL if authentication is off. */
    enum http_state state;
    bool is_ready, is_closed;
    bool is_monitoring;
    bool has_login; /* The principal is the user of the header with `login_hash`. */
    struct http_request request;
    struct buf held;
    uint8_t login_hash[SECRET_HASH_BYTES];
    llhttp_t scanner; /* Finds the end of a chunked body, or of a monitoring request. */
};

struct http {
    struct node *node;
    struct dlist sessions; /* The newest is first. */
    struct http_session *ready, **ready_end;
    struct work_budget budget; /* For conversions to JSON. */
    uint64_t sweep_ms;         /* When the sessions' deadlines are checked next. */
    struct rpc_decoder decoder;
    struct buf message,
        spare;          /* Scratch space for a request and for its next version, */
    struct buf body;    /* and for a response. */
    struct buf openapi; /* Generated for the first request. */
    uint64_t salt;      /* Of http_session.login_hash. */
};

/* These iterate over all sessions, and return NULL at the end. */
static inline struct http_session *http_session_first(const struct http *frontend)
{
    return DLIST_ITEM(frontend->sessions.first, struct http_session, link);
}

static inline struct http_session *http_session_next(const struct http_session *s)
{
    return DLIST_ITEM(s->link.next, struct http_session, link);
}

/* ---- http.c ---- */

/* Allocates `bytes`, which begin with the session. Returns NULL if memory runs out. */
void *http_session_new(struct node *n, uint64_t conn, size_t bytes);
/* These implement conn_protocol.close, is_full, has_room and drained. */
void http_session_close(void *session);
bool http_session_is_full(const void *session);
bool http_session_has_room(const void *session);
void http_session_drained(void *session);

/* Schedules the session for the next http_flush(), now or at `deadline_ms`. */
void http_wake(struct http_session *s);
void http_wake_at(struct http_session *s, uint64_t deadline_ms);
/* Empties a scratch buffer, and frees its memory if it is large. */
void http_buf_reset(struct buf *b);
/* Completes the request. `headers` are whole lines and include Content-Type. */
void http_respond(struct http_session *s, int status, const char *headers,
                  struct kv_bytes body);
/* Completes the request with the JSON in frontend->body. */
void http_respond_json(struct http_session *s, int status);
/* Completes the request with an error. `status` 0 selects the status of `code`. */
void http_refuse(struct http_session *s, int status, int code, const char *format, ...)
    KV_PRINTF(4, 5);

/* ---- http_head.c ---- */

/* Implements conn_protocol.detect. */
int http_detect(struct kv_bytes first);
/* Parses a head as far as it is valid, and checks nothing else. Returns NULL, or what
 * is wrong with it. `parser` keeps the version and the flags. */
const char *http_head_scan(llhttp_t *parser, struct kv_bytes bytes,
                           struct http_head *out);
/* Moves the host of an absolute target from the path to the Host header (RFC 9112,
 * 3.2.2). Returns false if the target has another form. */
bool http_head_split_target(struct http_head *h);
/* Parses and checks a complete head of the client port. Returns as http_head_scan(). */
const char *http_head_parse(struct kv_bytes bytes, struct http_head *out);
/* Checks the origin, credentials, route and body size of a request, and sets
 * s->request.method. Returns 0, KV_EAGAIN while a password is being hashed, or another
 * error after it has completed the request. *out_target is the key and query of a raw
 * request. */
KV_MUST_CHECK int http_head_admit(struct http_session *s, const struct http_head *h,
                                  struct kv_bytes *out_target);

/* ---- http_call.c ---- */

/* Executes an admitted request. `idem` is empty without an Idempotency-Key. */
void http_call_begin(struct http_session *s, struct kv_bytes idem,
                     struct kv_bytes target, struct kv_bytes body);
/* Implements conn_protocol.reply. */
void http_call_reply(void *session, const struct request *req,
                     struct kv_bytes response);
/* Continues a session in state REPLY. */
void http_call_convert(struct http_session *s);
/* Continues a session in state RESEND. */
void http_call_resend(struct http_session *s);
/* Releases what the request of a disconnected client holds. */
void http_call_cancel(struct http_session *s);

/* ---- http_cluster.c ---- */

/* Completes POST /v1/hello. */
void http_cluster_hello(struct http_session *s);
/* Returns true if the node belongs to the cluster `expected`, and otherwise completes
 * the request. */
KV_MUST_CHECK bool http_cluster_admit(struct http_session *s, uint64_t expected);
/* Sets a bit for each slot of the group that has `slot`. The node must have a map. */
void http_cluster_slots(const struct node *n, uint16_t slot,
                        uint8_t out_bitmap[KV_SLOTS / 8]);

/* ---- http_monitoring.c ---- */

/* Retries the request of a monitoring session, or ends the session at its deadline. */
void http_monitoring_step(struct http_session *s);

/* ---- http_poll.c ---- */

/* Notes the options of a kv.watch that is about to be submitted. */
void http_poll_begin(struct http_session *s, const struct rpc_options *o);
/* Implements conn_protocol.notify. */
struct buf *http_poll_notify(void *session);
/* Continues a session in state POLL: responds if there are events or the wait is
 * over. */
void http_poll_step(struct http_session *s);

#endif
