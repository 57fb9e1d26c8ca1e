/* server/uv/uv_http.h - the HTTP port: GET and HEAD of what operators look at.
 *
 * HTTP/1.0 and 1.1 with keep-alive and pipelining. Requests are small and have no
 * body; answers come from admin_get(), nearly all at once. Never blocks the loop. No
 * client can hold its few connections: when all are taken, the one that was of no use
 * for the longest time makes room, so that a health check gets through.
 *
 * The health routes (/livez, /readyz, /health) also answer OPTIONS, with the status of
 * a GET, because that is HAProxy's default check.
 *
 * With --tls the health routes stay open to all. The other routes need TLS and a login
 * (auth_http()), unless the request is local: it comes from a loopback address, its
 * Host names this machine, and it has no header that a proxy adds. The check of Host
 * prevents DNS rebinding.
 *
 * Threads:  loop thread.
 * Source:   RFC 9110, RFC 9112.
 */
#ifndef KV_SERVER_UV_UV_HTTP_H
#define KV_SERVER_UV_UV_HTTP_H

#include <llhttp.h>
#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "common/base/check.h"
#include "common/util/buf.h"
#include "server/config/config.h"
#include "server/uv/uv_net.h"

struct tls;
struct uv_step;
struct uv_env;
struct uv_http;

enum {
    UV_HTTP_CONNS_MAX = 64,
    UV_HTTP_PLACES = UV_HTTP_CONNS_MAX + 16, /* With those that are on their way out. */
    UV_HTTP_HEAD_BYTES_MAX = 8 * 1024,       /* Request line and headers. */
    UV_HTTP_URL_BYTES_MAX = 2 * 1024,
    UV_HTTP_BODY_BYTES_MAX = 16 * 1024 * 1024, /* Of one answer. */
    UV_HTTP_OUT_BYTES = 256 * 1024, /* More waiting than this: the connection ends after
                                     * what is queued; the client asks again. */
    UV_HTTP_HEAD_MS = 10000,        /* A request's head must be complete within this. */
    UV_HTTP_IDLE_MS = 60000,        /* Between requests. */
    UV_HTTP_WRITE_MS = 10000,       /* A client that does not read its answer. */
    UV_HTTP_LINGER_MS = 1000,       /* After the last byte out. */
    UV_HTTP_LOGIN_BYTES = 512,      /* Of the header Authorization. */
    UV_HTTP_NAMES_MAX = 3,          /* See uv_http_name_add(). */
    UV_HTTP_MAGIC = 0x48545450,
};

/*  LISTENING ──► SERVING ◄──► ASKING
 *      │            ▲
 *      └──► SHAKING ──► STEP_DUE ──► STEPPING ──► SHAKING again */
enum uv_http_phase {
    UV_HTTP_LISTENING, /* For its first byte. */
    UV_HTTP_SHAKING,
    UV_HTTP_STEP_DUE, /* `held` waits for a step of the handshake (uv_handshake.h). */
    UV_HTTP_STEPPING, /* That is under way, and has `tls`. */
    UV_HTTP_SERVING,
    UV_HTTP_ASKING, /* Awaits authentication or a report; `held` came later. */
};

enum uv_http_header {
    UV_HTTP_OTHER,
    UV_HTTP_HOST,
    UV_HTTP_AUTHORIZATION,
    UV_HTTP_ACCEPT,
};

/* One HTTP connection; all of them lie in uv_http.conns. */
struct uv_http_conn {
    uint32_t magic;
    bool used;       /* Taken; from accept to the close callback. */
    bool closing;    /* uv_close() was called. */
    bool writing;    /* uv_write() is under way with `flying`. */
    bool ending;     /* No further request is read; closes when all is written. */
    bool shut;       /* Our side is shut down; input is dropped. */
    bool head_begun; /* Bytes of a request came, and it is not complete. */
    enum uv_http_phase phase;
    struct tls *tls; /* NULL: plain. */
    struct uv_http *http;
    uv_tcp_t tcp;
    uv_write_t write;
    uv_shutdown_t shutdown;
    llhttp_t parser;
    uint32_t head_bytes; /* Of the request that is being read. */
    uint32_t url_bytes;
    uint32_t path_at, query_at; /* In `url`, once the request is whole. */
    bool url_too_long;
    bool is_after_cr; /* The last byte that the parser got was a CR. */
    bool has_body;
    bool is_health;  /* The request is for a health route. */
    bool is_head;    /* The response must have no content. */
    bool is_proxied; /* The request has a header that proxies add. */
    bool keep_alive;
    bool is_admitted;    /* This request has passed authentication. */
    uint32_t html_bytes; /* So much of "text/html" came in Accept. */
    char name[16];       /* Of the header at hand, as far as it fits. */
    uint32_t name_len;
    enum uv_http_header header;
    bool in_value;    /* The name at hand is complete. */
    uint32_t hosts;   /* Of this request. */
    bool host_over;   /* A blank behind its value. */
    bool host_wrong;  /* No host and port. */
    uint64_t used_at; /* uv_http.uses at its accept or its last whole request. */
    uint64_t deadline_ms;
    struct buf out;       /* Answers that are not yet written. */
    struct buf flying;    /* Given to libuv. */
    struct buf held;      /* Received; nothing is read while it waits. */
    uint32_t login_bytes; /* More than UV_HTTP_LOGIN_BYTES: it is of no use. */
    char login[UV_HTTP_LOGIN_BYTES];
    uint32_t host_bytes;           /* 0: the request names no host. */
    char host[ADDRESS_TEXT_BYTES]; /* As far as it fits; not terminated. */
    char url[UV_HTTP_URL_BYTES_MAX + 1];
};

struct uv_http {
    struct uv_env *e;
    struct uv_listener listener;
    bool has_asking;            /* A connection may be ASKING. */
    uint32_t count;             /* Of conns in use. */
    uint64_t uses;              /* Counts accepts and requests. */
    struct uv_http_conn *conns; /* UV_HTTP_PLACES */
    llhttp_settings_t settings;
    uint16_t port;
    uint32_t names_count;
    char names[UV_HTTP_NAMES_MAX][ADDRESS_HOST_BYTES]; /* Of this machine. */
    struct buf body;   /* Of the answer that is being made. */
    uint64_t requests; /* Answered since start, errors included. */
};

/* Prepares; opens nothing. 0 or KV_ENOMEM. */
KV_MUST_CHECK int uv_http_init(struct uv_http *h, struct uv_env *e);
/* Binds and listens, as uv_net_listen(). */
KV_MUST_CHECK int uv_http_listen(struct uv_http *h, const struct config_address *at,
                                 uint16_t *out_port, char *error, size_t error_bytes);
/* Accepts `name`, with the listener's port, as the Host of a local request. Copies the
 * name. uv_http_listen() adds two: the machine's host name and the listener's. */
void uv_http_name_add(struct uv_http *h, const char *name);
/* Looks after deadlines. */
void uv_http_sweep(struct uv_http *h, uint64_t now_ms);
/* Stops listening and closes everything. Done when `count` is 0. */
void uv_http_stop(struct uv_http *h);
/* Gives memory back; `count` must be 0. */
void uv_http_close(struct uv_http *h);
/* Requests that wait ask again. */
void uv_http_ask_again(struct uv_http *h);
/* Chooses the next step of a handshake (uv_handshake_worker.h). False: none waits. */
bool uv_http_step(struct uv_http *h, struct uv_step *out);

/* ---- uv_http.c, for uv_http_auth.c ---- */

void uv_http_conn_close(struct uv_http_conn *c);
void uv_http_conn_flush(struct uv_http_conn *c);
/* Plain bytes of requests. */
void uv_http_conn_data(struct uv_http_conn *c, struct kv_bytes bytes);
/* Stops reading and keeps the bytes; resume reads again and hands them over. */
void uv_http_conn_hold(struct uv_http_conn *c, enum uv_http_phase phase,
                       struct kv_bytes bytes);
struct buf uv_http_conn_resume(struct uv_http_conn *c);

/* ---- uv_http_auth.c ---- */

/* Bytes as they came from the socket; plain bytes on their way out. */
void uv_http_received(struct uv_http_conn *c, struct kv_bytes bytes);
void uv_http_put(struct uv_http_conn *c, struct kv_bytes bytes);
bool uv_http_is_health_route(const char *path);
/* As auth_http(); or KV_EPROTO: the request needs TLS; or KV_EINVAL: it comes from a
 * loopback address but is not local. A stranger's query may be replaced. */
int uv_http_authorize(struct uv_http_conn *c, const char *path, const char **io_query);

#endif
