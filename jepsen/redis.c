/* jepsen/redis.c - translates libkv requests to Redis commands, and replies to results.
 *
 * It uses hiredis for encoding and decoding, so that a bug in the server's codec cannot
 * be masked by the same bug here. */
#include "jepsen/redis.h"

#include <hiredis/hiredis.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "client/url.h"
#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/util/address.h"
#include "common/tls/channel.h"
#include "jepsen/http.h"

enum {
    REDIS_BYTES = 1024, /* The maximum size of a reply. */
    REDIS_OUT_BYTES = 2 * HTTP_CALL_BYTES,
    REDIS_SEALED_BYTES = 2 * REDIS_OUT_BYTES,
};

/* The command whose reply is pending. A transaction's commands are not pipelined,
 * because a SET after a rejected MULTI would execute unconditionally. */
enum redis_step {
    STEP_NONE,
    STEP_GET,
    STEP_SET,
    STEP_INCR,
    STEP_IFEQ,
    STEP_EVAL,
    STEP_WATCH, /* From this step on, the connection has transaction state. */
    STEP_WATCHED_GET,
    STEP_UNWATCH,
    STEP_MULTI,
    STEP_QUEUE,
    STEP_EXEC,
};

/* A connection. It stays allocated after the client drops it, until libuv closes it. */
struct redis_conn {
    uv_tcp_t tcp;
    uv_connect_t connect;
    struct redis_client *client;
    struct tls *tls; /* NULL without TLS. */
    bool is_connected;
    bool is_handshaking;
    bool is_logging_in; /* The reply to AUTH is pending. */
    uint8_t sealed[REDIS_BYTES];
    redisReader *reader;
    size_t in_len, in_fed; /* Bytes received, and bytes passed to `reader`. */
    size_t in_cap;
    uint8_t in[];
};

struct redis_client {
    struct redis_client_options o;
    struct url url;
    struct addrinfo *addresses;
    const struct addrinfo *address; /* Of `addresses`; it changes after a failure. */
    uv_timer_t timer;
    struct redis_conn *conn; /* NULL if not connected. */
    char host[ADDRESS_HOST_BYTES];
    struct buf out;
    struct buf sealed; /* TLS records for the next write. */
    struct kv_request request;
    struct http_call http; /* Used with o.is_http. */
    enum redis_step step;
    uint64_t end_ms; /* The request's deadline, on the uv_now() clock. */
    uint32_t cas_count;
    bool may_be_done; /* A command that writes has been sent. */
};

static const char cas_script[] =
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end "
    "redis.call('SET', KEYS[1], ARGV[2]) return 1";

/* ---- completing a request ---- */

static void on_closed(uv_handle_t *handle)
{
    kv_mem_free(handle->data);
}

static void conn_drop(struct redis_client *c)
{
    if (c->conn != NULL) {
        if (!c->conn->is_connected) { /* The next connection tries the next address. */
            c->address = c->address->ai_next;
            if (c->address == NULL) {
                c->address = c->addresses;
            }
        }
        tls_destroy(c->conn->tls);
        redisReaderFree(c->conn->reader);
        uv_close((uv_handle_t *)&c->conn->tcp, on_closed);
        c->conn = NULL;
    }
}

static void finish(struct redis_client *c, struct kv_result r)
{
    r.op = c->request.op;
    r.at.node = c->o.node;
    c->step = STEP_NONE;
    uv_timer_stop(&c->timer);
    c->o.on_result(NULL, &r, c->o.ctx);
}

static void finish_done(struct redis_client *c, struct kv_result r)
{
    r.outcome = KV_DONE;
    r.text = "";
    finish(c, r);
}

/* Drops the connection and fails the pending request. Its outcome is unknown if a write
 * was sent. */
static void give_up(struct redis_client *c, int error, const char *text,
                    struct kv_bytes answer)
{
    conn_drop(c);
    if (c->step != STEP_NONE) {
        finish(c, (struct kv_result){
                      .error = error,
                      .outcome = c->may_be_done ? KV_UNKNOWN : KV_NOT_DONE,
                      .text = text,
                      .value = kv_mem(answer.data, answer.len),
                  });
    }
}

static void broken(struct redis_client *c, int error, const char *text)
{
    give_up(c, error, text, kv_bytes(NULL, 0));
}

static void on_timeout(uv_timer_t *timer)
{
    struct redis_client *c = timer->data;

    broken(c, KV_ERR_TIMEOUT, "no response in time");
}

/* ---- commands ---- */

/* Replaces c->out with a command; `format` is that of redisFormatCommand(). */
static void command_format(struct redis_client *c, const char *format, ...)
{
    char *command = NULL;
    va_list args;
    int len;

    va_start(args, format);
    len = redisvFormatCommand(&command, format, args);
    va_end(args);
    buf_reset(&c->out);
    if (len < 0) {
        c->out.error = KV_ENOMEM;
        return;
    }
    buf_append(&c->out, command, (size_t)len);
    redisFreeCommand(command);
}

static void command_write(struct redis_client *c)
{
    const struct kv_request *q = &c->request;

    /* With HTTP, the step only says whether the request writes. */
    if (c->o.is_http) {
        buf_reset(&c->out);
        http_call_write(&c->http, &c->out);
        return;
    }
    switch (c->step) {
    case STEP_GET:
    case STEP_WATCHED_GET:
        command_format(c, "GET %b", q->key.data, q->key.len);
        break;
    case STEP_SET:
    case STEP_QUEUE:
        command_format(c, "SET %b %b", q->key.data, q->key.len, q->value.data,
                       q->value.len);
        break;
    case STEP_INCR:
        command_format(c, "INCRBY %b %lld", q->key.data, q->key.len,
                       (long long)q->delta);
        break;
    case STEP_IFEQ:
        command_format(c, "SET %b %b IFEQ %b", q->key.data, q->key.len, q->value.data,
                       q->value.len, q->expected.data, q->expected.len);
        break;
    case STEP_EVAL:
        command_format(c, "EVAL %s 1 %b %b %b", cas_script, q->key.data, q->key.len,
                       q->expected.data, q->expected.len, q->value.data, q->value.len);
        break;
    case STEP_WATCH:
        command_format(c, "WATCH %b", q->key.data, q->key.len);
        break;
    case STEP_UNWATCH:
        command_format(c, "UNWATCH");
        break;
    case STEP_MULTI:
        command_format(c, "MULTI");
        break;
    case STEP_EXEC:
        command_format(c, "EXEC");
        break;
    case STEP_NONE:
        KV_ASSERT(false);
    }
}

/* Writes c->out, after any pending TLS records. Returns false on a short write. */
static bool out_write(struct redis_client *c)
{
    struct tls *tls = c->conn->tls;
    struct buf *out = tls != NULL ? &c->sealed : &c->out;
    uv_buf_t b;

    if (c->out.error != 0) {
        return false;
    }
    if (tls != NULL && c->out.len > 0 && tls_seal(tls, buf_bytes(&c->out), out) != 0) {
        return false;
    }
    b = uv_buf_init((char *)out->data, (unsigned)out->len);
    buf_reset(out);
    if (b.len == 0) {
        return true;
    }
    return uv_try_write((uv_stream_t *)&c->conn->tcp, &b, 1) == (int)b.len;
}

static bool step_writes(enum redis_step step)
{
    return (step >= STEP_SET && step <= STEP_EVAL) || step == STEP_EXEC;
}

/* An idle socket accepts a short command in one write. If it does not, no complete
 * command was sent, and the timer fails the request. */
static void command_send(struct redis_client *c, enum redis_step step)
{
    c->step = step;
    command_write(c);
    if (!out_write(c)) {
        conn_drop(c);
        uv_timer_start(&c->timer, on_timeout, 0, 0);
        return;
    }
    c->may_be_done = step_writes(step);
}

/* ---- replies: these functions return false for an invalid reply ---- */

static bool error_take(struct redis_client *c, const char *text)
{
    static const struct {
        const char *begins;
        int error;
    } errors[] = {
        {"CLUSTERDOWN ", KV_ERR_NO_LEADER}, {"TRYAGAIN ", KV_ERR_BUSY},
        {"OOM ", KV_ERR_NO_SPACE},          {"ERR ", KV_ERR_BAD_REQUEST},
        {"EXECABORT ", KV_ERR_BAD_REQUEST}, {"UNKNOWN ", KV_ERR_UNKNOWN},
        {"NOAUTH ", KV_ERR_DENIED},         {"WRONGPASS ", KV_ERR_DENIED},
        {"NOPERM ", KV_ERR_DENIED},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(errors); i++) {
        int error = errors[i].error;

        if (strncmp(text, errors[i].begins, strlen(errors[i].begins)) != 0) {
            continue;
        }
        c->may_be_done = c->may_be_done && error == KV_ERR_UNKNOWN;
        if (error == KV_ERR_UNKNOWN || c->step >= STEP_WATCH ||
            c->conn->is_logging_in) {
            broken(c, error, text);
        } else {
            finish(c, (struct kv_result){
                          .error = error, .outcome = KV_NOT_DONE, .text = text});
        }
        return true;
    }
    return false;
}

static bool is_status(const redisReply *reply, const char *text)
{
    return reply->type == REDIS_REPLY_STATUS && strcmp(reply->str, text) == 0;
}

static bool txn_take(struct redis_client *c, const redisReply *reply)
{
    struct kv_bytes expected =
        kv_bytes(c->request.expected.data, c->request.expected.len);
    bool is_nil = reply->type == REDIS_REPLY_NIL;

    if (c->step == STEP_WATCHED_GET && (reply->type == REDIS_REPLY_STRING || is_nil)) {
        bool matches =
            !is_nil && kv_bytes_equal(kv_bytes(reply->str, reply->len), expected);

        command_send(c, matches ? STEP_MULTI : STEP_UNWATCH);
    } else if (c->step == STEP_EXEC && is_nil) {
        /* Not a cas mismatch: the key may have been rewritten with the same value. */
        finish(c, (struct kv_result){.error = KV_ERR_BUSY,
                                     .outcome = KV_NOT_DONE,
                                     .text = "the watched key has changed"});
    } else if (c->step == STEP_WATCHED_GET ||
               !is_status(reply, c->step == STEP_QUEUE ? "QUEUED" : "OK")) {
        return false;
    } else if (c->step == STEP_UNWATCH || c->step == STEP_EXEC) {
        finish_done(c, (struct kv_result){.swapped = c->step == STEP_EXEC});
    } else {
        command_send(c, (enum redis_step)(c->step + 1));
    }
    return true;
}

static bool answer_take(struct redis_client *c, const redisReply *reply)
{
    struct kv_result r = {.value = kv_nil()};
    bool fits;

    if (c->step == STEP_NONE) {
        return false;
    }
    if (c->conn->is_logging_in && is_status(reply, "OK")) {
        c->conn->is_logging_in = false;
        command_send(c, c->step);
        return true;
    }
    if (c->conn->is_logging_in) {
        return reply->type == REDIS_REPLY_ERROR && error_take(c, reply->str);
    }
    /* The transaction has one command, whose reply EXEC returns in an array. */
    if (c->step == STEP_EXEC && reply->type != REDIS_REPLY_NIL &&
        reply->type != REDIS_REPLY_ERROR) {
        if (reply->type != REDIS_REPLY_ARRAY || reply->elements != 1 ||
            reply->element[0]->type == REDIS_REPLY_NIL) {
            return false;
        }
        reply = reply->element[0];
    }
    if (reply->type == REDIS_REPLY_ERROR) {
        return error_take(c, reply->str);
    }
    if (c->step >= STEP_WATCH) {
        return txn_take(c, reply);
    }
    if (c->step == STEP_GET) {
        r.found = reply->type == REDIS_REPLY_STRING;
        r.value = r.found ? kv_mem(reply->str, reply->len) : kv_nil();
        fits = r.found || reply->type == REDIS_REPLY_NIL;
    } else if (c->step == STEP_INCR) {
        r.number = reply->integer;
        fits = reply->type == REDIS_REPLY_INTEGER;
    } else if (c->step == STEP_EVAL) {
        r.swapped = reply->integer == 1;
        fits = reply->type == REDIS_REPLY_INTEGER && (r.swapped || reply->integer == 0);
    } else {
        r.swapped = is_status(reply, "OK");
        fits = r.swapped || (c->step == STEP_IFEQ && reply->type == REDIS_REPLY_NIL);
    }
    if (fits) {
        finish_done(c, r);
    }
    return fits;
}

/* Decodes conn->in. hiredis does not report where a reply ends, so it gets one byte at
 * a time: bytes after the only expected reply are a server bug. */
static void answer_read(struct redis_client *c)
{
    struct redis_conn *conn = c->conn;
    struct kv_bytes all = kv_bytes(conn->in, conn->in_len);
    void *reply = NULL;
    bool is_valid = true;

    while (is_valid && reply == NULL && conn->in_fed < all.len) {
        const char *next = (const char *)&conn->in[conn->in_fed++];

        is_valid = redisReaderFeed(conn->reader, next, 1) == REDIS_OK;
        if (is_valid) {
            is_valid = redisReaderGetReply(conn->reader, &reply) == REDIS_OK;
        }
    }
    if (is_valid && reply == NULL && all.len < conn->in_cap) {
        return;
    }
    is_valid = reply != NULL && conn->in_fed == all.len;
    conn->in_len = conn->in_fed = 0;
    if (!is_valid || !answer_take(c, reply)) {
        give_up(c, KV_ERR_PROTOCOL, "invalid response", all);
    }
    if (reply != NULL) {
        freeReplyObject(reply);
    }
}

static void http_answer_read(struct redis_client *c)
{
    struct kv_bytes all = kv_bytes(c->conn->in, c->conn->in_len);
    struct http_answer answer;
    int rc = http_call_read(&c->http, all, &answer);

    if (rc == KV_EAGAIN && all.len < c->conn->in_cap) {
        return;
    }
    c->conn->in_len = 0;
    if (rc != 0 || c->step == STEP_NONE) {
        give_up(c, KV_ERR_PROTOCOL, "invalid response", all);
        return;
    }
    if (answer.is_last) {
        conn_drop(c); /* Its input stays allocated until the next loop iteration. */
    }
    finish(c, answer.result);
}

/* ---- the connection ---- */

static void on_alloc(uv_handle_t *handle, size_t wanted, uv_buf_t *out)
{
    struct redis_conn *conn = handle->data;

    (void)wanted;
    if (conn->tls != NULL) {
        *out = uv_buf_init((char *)conn->sealed, sizeof conn->sealed);
    } else {
        *out = uv_buf_init((char *)conn->in + conn->in_len,
                           (unsigned)(conn->in_cap - conn->in_len));
    }
}

/* Continues the TLS handshake, and sends AUTH or the request when it completes. */
static int conn_handshake(struct redis_client *c, struct kv_bytes *io_in)
{
    int rc = tls_handshake(c->conn->tls, io_in, &c->sealed);

    buf_reset(&c->out);
    if (rc == 0 && (c->o.is_http || c->o.user == NULL)) {
        c->conn->is_handshaking = false;
        c->may_be_done = step_writes(c->step);
        command_write(c);
    } else if (rc == 0) {
        c->conn->is_handshaking = false;
        c->conn->is_logging_in = true;
        command_format(c, "AUTH %s %s", c->o.user, c->o.secret);
    } else if (rc != KV_EAGAIN) {
        return rc;
    }
    if (!out_write(c)) {
        return KV_ECLOSED;
    }
    return 0;
}

/* Decrypts received bytes into conn->in. Returns false if the connection failed. */
static bool sealed_take(struct redis_client *c, struct kv_bytes in)
{
    struct redis_conn *conn = c->conn;
    int rc = 0;
    char why[TLS_WHY_BYTES];
    size_t len = 1;

    if (conn->is_handshaking) {
        rc = conn_handshake(c, &in);
    }
    while (rc == 0 && !conn->is_handshaking && len > 0 && conn->in_len < conn->in_cap) {
        len = 0;
        rc = tls_open(conn->tls, &in, conn->in + conn->in_len,
                      conn->in_cap - conn->in_len, &len, &c->sealed);
        conn->in_len += len;
    }
    if (rc != 0) {
        snprintf(why, sizeof why, "%s",
                 rc == KV_EDENIED ? tls_why(conn->tls) : kv_err_text(rc));
        broken(c, rc, why);
    }
    return rc == 0;
}

/* Certificates are reloaded for each connection, because the CA may have been
 * rotated. */
static void tls_begin(struct redis_client *c)
{
    const struct tls_source source = {
        .dir = c->o.tls_dir,
        .ca_file = c->url.ca_file[0] != '\0' ? c->url.ca_file : NULL,
        .ca_hash = c->url.has_ca_hash ? c->url.ca_hash : NULL,
    };
    struct tls_context *context = NULL;
    char why[TLS_WHY_BYTES] = "out of memory";
    int rc = tls_context_new(&source, &context, why);

    if (rc == 0) {
        rc = tls_new(context, TLS_IS_CLIENT, c->host, &c->conn->tls);
        tls_context_free(context);
    }
    if (rc != 0) {
        broken(c, rc, why);
        return;
    }
    buf_reset(&c->sealed);
    c->conn->is_handshaking = true;
    (void)sealed_take(c, kv_bytes(NULL, 0));
}

static void on_read(uv_stream_t *stream, ssize_t got, const uv_buf_t *unused)
{
    struct redis_conn *conn = stream->data;
    struct redis_client *c = conn->client;

    (void)unused;
    if (got < 0) {
        broken(c, KV_ERR_CLOSED, uv_strerror((int)got));
        return;
    }
    if (conn->tls == NULL) {
        conn->in_len += (size_t)got;
    } else if (!sealed_take(c, kv_bytes(conn->sealed, (size_t)got))) {
        return;
    }
    if (c->o.is_http) {
        http_answer_read(c);
    } else {
        answer_read(c);
    }
}

static void on_connect(uv_connect_t *connect, int status)
{
    struct redis_conn *conn = connect->handle->data;
    struct redis_client *c = conn->client;

    if (uv_is_closing((uv_handle_t *)&conn->tcp)) {
        return;
    }
    if (status == 0) {
        status = uv_read_start((uv_stream_t *)&conn->tcp, on_alloc, on_read);
    }
    if (status != 0) {
        broken(c, KV_ERR_CONNECT, uv_strerror(status));
        return;
    }
    uv_timer_start(&c->timer, on_timeout,
                   c->end_ms - KV_MIN(c->end_ms, uv_now(c->o.loop)), 0);
    conn->is_connected = true;
    if (c->o.tls_dir != NULL || c->url.scheme == URL_TLS) {
        tls_begin(c);
    } else {
        command_send(c, c->step);
    }
}

static void conn_open(struct redis_client *c)
{
    size_t in_cap = c->o.is_http ? (size_t)HTTP_POLL_BYTES : (size_t)REDIS_BYTES;
    struct redis_conn *conn = kv_mem_zalloc(sizeof *conn + in_cap);
    uint64_t ms = 0;

    if (conn != NULL) {
        conn->reader = redisReaderCreate();
        if (conn->reader == NULL) {
            kv_mem_free(conn);
            conn = NULL;
        }
    }
    if (conn != NULL) {
        uv_tcp_init(c->o.loop, &conn->tcp);
        uv_tcp_nodelay(&conn->tcp, 1);
        conn->tcp.data = conn;
        conn->client = c;
        conn->in_cap = in_cap;
        c->conn = conn;
        if (uv_tcp_connect(&conn->connect, &conn->tcp, c->address->ai_addr,
                           on_connect) == 0) {
            ms = KV_MIN(c->o.connect_ms, c->request.deadline_ms);
        }
    }
    uv_timer_start(&c->timer, on_timeout, ms, 0);
}

/* ---- lifecycle ---- */

static bool endpoint_resolve(struct redis_client *c)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    uv_getaddrinfo_t lookup;
    char service[8];
    uint16_t port;

    if (url_parse(kv_bytes_str(c->o.endpoint), &c->url) != NULL) {
        return false;
    }
    if (address_parse(c->url.hosts, c->host, &port) != NULL) {
        return false;
    }
    snprintf(service, sizeof service, "%u", port);
    if (uv_getaddrinfo(c->o.loop, &lookup, NULL, c->host, service, &hints) != 0) {
        return false;
    }
    c->address = c->addresses = lookup.addrinfo;
    return true;
}

int redis_client_new(const struct redis_client_options *o, struct redis_client **out)
{
    struct redis_client *c = kv_mem_zalloc(sizeof *c);

    if (c == NULL) {
        return KV_ENOMEM;
    }
    c->o = *o;
    if (!endpoint_resolve(c)) {
        kv_mem_free(c);
        return KV_EINVAL;
    }
    if (c->o.user == NULL && c->url.user[0] != '\0') {
        c->o.user = c->url.user;
    }
    c->http = (struct http_call){.request = &c->request,
                                 .host = c->host,
                                 .user = c->o.user,
                                 .secret = o->secret};
    buf_init(&c->out, REDIS_OUT_BYTES);
    buf_init(&c->sealed, REDIS_SEALED_BYTES);
    uv_timer_init(o->loop, &c->timer);
    c->timer.data = c;
    *out = c;
    return 0;
}

static void request_start(struct redis_client *c, struct kv_request request)
{
    static const enum redis_step cas_ways[] = {STEP_IFEQ, STEP_EVAL, STEP_WATCH};

    KV_ASSERT(c->step == STEP_NONE);
    if (request.op == KV_OP_CAS) {
        KV_ASSERT(request.expected.data != NULL);
        if (c->o.is_http) {
            c->step = STEP_IFEQ;
        } else {
            c->step = cas_ways[c->cas_count % KV_ARRAY_COUNT(cas_ways)];
            c->cas_count++;
        }
    } else if (request.op == KV_OP_INCR) {
        KV_ASSERT(!c->o.is_http);
        c->step = STEP_INCR;
    } else {
        KV_ASSERT(c->o.is_http || request.op == KV_OP_GET || request.op == KV_OP_PUT);
        c->step = request.op == KV_OP_GET ? STEP_GET : STEP_SET;
    }
    c->request = request;
    c->http.is_raw = !c->http.is_raw;
    c->end_ms = uv_now(c->o.loop) + request.deadline_ms;
    c->may_be_done = false;
    if (c->conn == NULL) {
        conn_open(c);
        return;
    }
    uv_timer_start(&c->timer, on_timeout, request.deadline_ms, 0);
    command_send(c, c->step);
}

void redis_client_start(struct redis_client *c, struct kv_request request)
{
    c->http.watch = NULL;
    request_start(c, request);
}

void redis_client_poll(struct redis_client *c, const struct kv_watch_options *watch,
                       uint32_t wait_ms, uint32_t deadline_ms)
{
    KV_ASSERT(c->o.is_http);
    c->http.watch = watch;
    request_start(c, (struct kv_request){.op = KV_OP_GET,
                                         .wait_ms = wait_ms,
                                         .deadline_ms = deadline_ms});
}

void redis_client_free(struct redis_client *c)
{
    if (c != NULL) {
        broken(c, KV_ERR_CLOSED, "the client was closed");
        uv_freeaddrinfo(c->addresses);
        buf_close(&c->out);
        buf_close(&c->sealed);
        uv_close((uv_handle_t *)&c->timer, on_closed);
    }
}
