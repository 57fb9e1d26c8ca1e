/* server/uv/uv_http.c - requests through llhttp, answers from admin_get(). */
#include "server/uv/uv_http.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "server/admin/admin.h"
#include "server/admin/page.h"
#include "server/node.h"
#include "server/uv/uv_env.h"
#include "common/tls/secret.h"

/* Room for the answers of one read: what UV_HTTP_OUT_BYTES lets wait, and one more,
 * sealed. */
enum {
    OUT_BYTES_MAX = UV_HTTP_OUT_BYTES + UV_HTTP_BODY_BYTES_MAX / 8 * 9,
    DATE_BYTES = 48,
};

static const char HTML[] = "text/html";

static const char *status_text(int status)
{
    switch (status) {
    case 200:
        return "OK";
    case 400:
        return "Bad Request";
    case 401:
        return "Unauthorized";
    case 404:
        return "Not Found";
    case 405:
        return "Method Not Allowed";
    case 408:
        return "Request Timeout";
    case 413:
        return "Content Too Large";
    case 414:
        return "URI Too Long";
    case 421:
        return "Misdirected Request";
    case 431:
        return "Request Header Fields Too Large";
    case 500:
        return "Internal Server Error";
    case 503:
        return "Service Unavailable";
    default:
        return "Error";
    }
}

/* ---- the end of a connection ---- */

static void on_closed(uv_handle_t *handle)
{
    struct uv_http_conn *c = handle->data;
    struct uv_http *h = c->http;

    KV_ASSERT(c->magic == UV_HTTP_MAGIC && c->used && !c->writing);
    buf_close(&c->out);
    buf_close(&c->flying);
    buf_close(&c->held);
    tls_free(c->tls);
    secret_wipe(c->login, sizeof c->login);
    c->used = false;
    h->count--;
    uv_listener_resume(&h->listener);
}

void uv_http_conn_close(struct uv_http_conn *c)
{
    if (!c->closing) {
        c->closing = true;
        uv_handshake_worker_forget(&c->http->e->handshakes.steps, c);
        uv_close((uv_handle_t *)&c->tcp, on_closed);
    }
}

static void on_shutdown(uv_shutdown_t *request, int status)
{
    if (status != 0) {
        uv_http_conn_close(request->data);
    }
}

/* ---- bytes out ---- */

static void on_written(uv_write_t *request, int status);

/* Writes what waits; when all is written and the connection is to end, ends our side
 * and waits for the other: closing with unread input would cut off the answer. */
void uv_http_conn_flush(struct uv_http_conn *c)
{
    struct buf none = c->flying;
    uv_buf_t bytes;
    int wrote;
    size_t done;

    if (c->closing || c->writing) {
        return;
    }
    if (c->ending && c->tls != NULL) {
        tls_shutdown(c->tls, &c->out);
    }
    if (c->out.len > 0) {
        bytes = uv_buf_init((char *)c->out.data, (unsigned)c->out.len);
        wrote = uv_try_write((uv_stream_t *)&c->tcp, &bytes, 1);
        done = wrote > 0 ? (size_t)wrote : 0;
        if (done < c->out.len) {
            c->flying = c->out;
            c->out = none;
            bytes = uv_buf_init((char *)c->flying.data + done,
                                (unsigned)(c->flying.len - done));
            c->write.data = c;
            c->writing = true;
            c->deadline_ms = uv_env_now_ms(c->http->e) + UV_HTTP_WRITE_MS;
            if (uv_write(&c->write, (uv_stream_t *)&c->tcp, &bytes, 1, on_written) !=
                0) {
                c->writing = false;
                uv_http_conn_close(c);
            }
            return;
        }
        buf_close(&c->out);
    }
    if (c->ending && !c->shut) {
        c->shut = true;
        c->shutdown.data = c;
        c->deadline_ms = uv_env_now_ms(c->http->e) + UV_HTTP_LINGER_MS;
        /* If that fails, the deadline ends it. */
        (void)uv_shutdown(&c->shutdown, (uv_stream_t *)&c->tcp, on_shutdown);
    }
}

static void on_written(uv_write_t *request, int status)
{
    struct uv_http_conn *c = request->data;

    c->writing = false;
    buf_close(&c->flying);
    if (status != 0) {
        uv_http_conn_close(c);
        return;
    }
    c->deadline_ms = uv_env_now_ms(c->http->e) +
                     (uint64_t)(c->head_begun ? UV_HTTP_HEAD_MS : UV_HTTP_IDLE_MS);
    uv_http_conn_flush(c);
}

/* Writes the time in the format of RFC 9110, 5.6.7. kvd runs in the C locale. */
static void date_print(struct uv_env *e, char out[DATE_BYTES])
{
    time_t now = (time_t)(e->env.ops->wall_ms(&e->env) / 1000);
    struct tm utc = {0};

    (void)gmtime_r(&now, &utc);
    (void)strftime(out, DATE_BYTES, "%a, %d %b %Y %H:%M:%S GMT", &utc);
}

/* Returns the header line that depends on the status or the method, or "". */
static const char *status_header(const struct uv_http_conn *c, int status)
{
    if (status == 401) {
        return "WWW-Authenticate: Basic realm=\"kvd\"\r\n";
    }
    if (c->is_health && (status == 405 || c->parser.method == HTTP_OPTIONS)) {
        return "Allow: GET, HEAD, OPTIONS\r\n";
    }
    return status == 405 ? "Allow: GET, HEAD\r\n" : "";
}

/* Appends a response. For HEAD it gives the length of `body` and omits the bytes. */
static void answer(struct uv_http_conn *c, int status, const char *type,
                   struct kv_bytes body)
{
    char date[DATE_BYTES];
    char head[512 + PAGE_POLICY_BYTES];
    char policy[PAGE_POLICY_BYTES] = "default-src 'none'";
    int len;

    if (strcmp(type, PAGE_TYPE) == 0) {
        page_policy(policy);
    }
    date_print(c->http->e, date);
    len = snprintf(head, sizeof head,
                   "HTTP/1.1 %d %s\r\n"
                   "Date: %s\r\n"
                   "Content-Type: %s\r\n"
                   "Content-Length: %zu\r\n"
                   "Cache-Control: no-store\r\n"
                   "Content-Security-Policy: %s\r\n"
                   "X-Content-Type-Options: nosniff\r\n"
                   "%s%s\r\n",
                   status, status_text(status), date, type, body.len, policy,
                   status_header(c, status),
                   c->ending              ? "Connection: close\r\n"
                   : c->parser.http_minor ? ""
                                          : "Connection: keep-alive\r\n");
    KV_ASSERT(len > 0 && (size_t)len < sizeof head);
    uv_http_put(c, kv_bytes(head, (size_t)len));
    if (!c->is_head && body.len > 0) {
        uv_http_put(c, body);
    }
    c->is_head = c->is_health = false;
    c->http->requests++;
    if (c->out.error != 0) {
        uv_http_conn_close(c);
    }
}

/* Answers with an error of our own and ends the connection. */
static void refuse(struct uv_http_conn *c, int status, const char *why)
{
    char text[192];
    int len =
        snprintf(text, sizeof text, "%d %s: %s\n", status, status_text(status), why);

    KV_ASSERT(len > 0 && (size_t)len < sizeof text);
    c->ending = true;
    answer(c, status, "text/plain; charset=utf-8", kv_bytes(text, (size_t)len));
}

/* ---- one request ---- */

static void host_append(struct uv_http_conn *c, const char *text, size_t len)
{
    for (size_t i = 0; i < len && c->host_bytes < sizeof c->host; i++) {
        c->host[c->host_bytes++] = text[i];
    }
}

/* Returns the path of the request's target, "/path" or "http://host/path", or NULL.
 * A host in the target replaces the Host header. Source: RFC 9112, 3.2. */
static char *target_split(struct uv_http_conn *c)
{
    static const char *const schemes[] = {"http://", "https://"};
    char *url = c->url;

    for (size_t i = 0; url[0] != '/' && i < KV_ARRAY_COUNT(schemes); i++) {
        size_t len = strlen(schemes[i]);

        if (strncasecmp(url, schemes[i], len) == 0) {
            char *path = url + len + strcspn(url + len, "/?");

            if (path == url + len) {
                return NULL;
            }
            c->host_bytes = 0;
            host_append(c, url + len, (size_t)(path - url) - len);
            if (*path != '/') {
                *--path = '/'; /* Nothing behind the host: the root. */
            }
            return path;
        }
    }
    return url[0] == '/' ? url : NULL;
}

/* Does it name the host once, as it has to? Source: RFC 9112, 3.2. */
static bool host_is_right(const struct uv_http_conn *c)
{
    bool is_old = c->parser.http_major == 1 && c->parser.http_minor == 0;

    return c->hosts <= 1 && !c->host_wrong && (c->hosts == 1 || is_old);
}

static void auth_refuse(struct uv_http_conn *c, int rc)
{
    if (rc == KV_EPROTO) {
        refuse(
            c, 400,
            "this node requires TLS; use https://. This request was sent unencrypted");
    } else if (rc == KV_EINVAL) {
        refuse(c, 421,
               "this request names another host or came through a proxy; use https:// "
               "with authentication, or connect to localhost directly");
    } else if (rc != KV_EDENIED) {
        refuse(c, 503,
               "credentials cannot be verified now; try again, or try another node");
    } else if (c->login_bytes > 0) {
        refuse(c, 401, "wrong user or secret");
    } else {
        refuse(c, 401,
               "authentication required; use HTTP Basic (curl --user NAME) or a client "
               "certificate");
    }
}

static void request_put_off(struct uv_http_conn *c)
{
    c->phase = UV_HTTP_ASKING;
    c->http->has_asking = true;
}

/* Answers the request for c->url, or leaves it ASKING. */
static void request_serve(struct uv_http_conn *c)
{
    struct uv_http *h = c->http;
    const char *type = "text/plain; charset=utf-8";
    const char *path = c->url + c->path_at;
    const char *query = c->url + c->query_at;
    int status, rc;

    c->phase = UV_HTTP_SERVING;
    if (h->e->node == NULL || h->e->halted) {
        refuse(c, 503, "the node is not running");
        return;
    }
    if (strcmp(path, "/") == 0 && c->html_bytes == strlen(HTML)) {
        path = PAGE_PATH;
    }
    rc = c->is_admitted ? 0 : uv_http_authorize(c, path, &query);
    if (rc == KV_EAGAIN) {
        request_put_off(c);
        return;
    }
    secret_wipe(c->login, sizeof c->login);
    if (rc != 0) {
        auth_refuse(c, rc);
        return;
    }
    c->is_admitted = true;
    uv_env_touch(h->e); /* A look may give the node something to do. */
    buf_reset(&h->body);
    status = admin_get(h->e->node, path, query, &h->body, &type);
    if (status == ADMIN_LATER) {
        request_put_off(c);
        return;
    }
    c->ending |= !c->keep_alive || c->out.len > UV_HTTP_OUT_BYTES;
    if (h->body.error != 0) {
        refuse(c, 503, "out of memory: the response is too large");
        return;
    }
    answer(c, status, type, buf_bytes(&h->body));
}

/* Looks at the request whose head is complete. */
static void request_end(struct uv_http_conn *c)
{
    char *path = target_split(c);
    uint8_t method = c->parser.method;

    c->used_at = ++c->http->uses;
    if (path != NULL) {
        char *query = path + strcspn(path, "?");

        if (*query == '?') {
            *query++ = '\0';
        }
        c->path_at = (uint32_t)(path - c->url);
        c->query_at = (uint32_t)(query - c->url);
        c->is_health = uv_http_is_health_route(path);
    }
    if (method != HTTP_GET && method != HTTP_HEAD &&
        !(method == HTTP_OPTIONS && c->is_health)) {
        refuse(c, 405,
               c->is_health ? "this path supports only GET, HEAD and OPTIONS"
                            : "this path supports only GET and HEAD");
        return;
    }
    if (c->has_body) {
        refuse(c, 413, "request bodies are not supported");
        return;
    }
    if (c->url_too_long) {
        refuse(c, 414, "the path is too long");
        return;
    }
    if (path == NULL) {
        refuse(c, 400, "the path must begin with a slash");
        return;
    }
    if (!host_is_right(c)) {
        refuse(c, 400, "HTTP/1.1 requires exactly one valid Host header");
        return;
    }
    request_serve(c);
}

/* ---- llhttp's callbacks ---- */

static int on_message_begin(llhttp_t *parser)
{
    struct uv_http_conn *c = parser->data;

    c->url_bytes = 0;
    c->url[0] = '\0';
    c->url_too_long = false;
    c->has_body = false;
    c->is_admitted = false;
    c->html_bytes = 0;
    c->name_len = 0;
    c->in_value = false;
    c->login_bytes = 0;
    c->hosts = 0;
    c->host_wrong = false;
    c->host_bytes = 0;
    c->is_proxied = false;
    return 0;
}

static int on_method_complete(llhttp_t *parser)
{
    struct uv_http_conn *c = parser->data;

    c->is_head = parser->method == HTTP_HEAD;
    return 0;
}

static int on_url(llhttp_t *parser, const char *at, size_t len)
{
    struct uv_http_conn *c = parser->data;

    if (len > UV_HTTP_URL_BYTES_MAX - c->url_bytes) {
        c->url_too_long = true;
        return 0;
    }
    memcpy(c->url + c->url_bytes, at, len);
    c->url_bytes += (uint32_t)len;
    c->url[c->url_bytes] = '\0';
    return 0;
}

/* Both come in pieces. */
static int on_header_field(llhttp_t *parser, const char *at, size_t len)
{
    struct uv_http_conn *c = parser->data;

    c->name_len = c->in_value ? 0 : c->name_len;
    c->in_value = false;
    for (size_t i = 0; i < len && c->name_len < sizeof c->name; i++) {
        c->name[c->name_len++] = at[i];
    }
    return 0;
}

static bool name_is(const struct uv_http_conn *c, const char *name)
{
    return c->name_len == strlen(name) && strncasecmp(c->name, name, c->name_len) == 0;
}

static bool name_is_from_proxy(const struct uv_http_conn *c)
{
    static const char prefix[] = "x-forwarded-";

    return name_is(c, "forwarded") || name_is(c, "via") || name_is(c, "x-real-ip") ||
           (c->name_len >= strlen(prefix) &&
            strncasecmp(c->name, prefix, strlen(prefix)) == 0);
}

static void value_begin(struct uv_http_conn *c)
{
    c->in_value = true;
    c->header = UV_HTTP_OTHER;
    if (name_is(c, "host")) {
        c->header = UV_HTTP_HOST;
        c->hosts++;
        c->host_over = false;
    } else if (name_is(c, "authorization")) {
        c->header = UV_HTTP_AUTHORIZATION;
        c->login_bytes = c->login_bytes > 0 ? UV_HTTP_LOGIN_BYTES + 1 : 0; /* Twice. */
    } else if (name_is(c, "accept")) {
        c->header = UV_HTTP_ACCEPT;
    } else if (name_is_from_proxy(c)) {
        c->is_proxied = true;
    }
}

static int on_header_value(llhttp_t *parser, const char *at, size_t len)
{
    struct uv_http_conn *c = parser->data;

    if (!c->in_value) {
        value_begin(c);
    }
    if (c->header == UV_HTTP_AUTHORIZATION) {
        if (c->login_bytes + len <= UV_HTTP_LOGIN_BYTES) {
            memcpy(c->login + c->login_bytes, at, len);
        }
        c->login_bytes += (uint32_t)len;
    }
    for (size_t i = 0; c->header == UV_HTTP_ACCEPT && i < len; i++) {
        if (c->html_bytes < strlen(HTML)) {
            c->html_bytes = at[i] == HTML[c->html_bytes] ? c->html_bytes + 1 : 0;
        }
    }
    for (size_t i = 0; c->header == UV_HTTP_HOST && i < len; i++) {
        bool blank = at[i] == ' ' || at[i] == '\t';

        c->host_wrong |=
            !blank && (c->host_over || strchr("/?#@,\\\"<>", at[i]) != NULL);
        c->host_over |= blank;
        host_append(c, &at[i], blank ? 0 : 1);
    }
    return 0;
}

/* Returns 1: whatever the headers say, no body is read. */
static int on_headers_complete(llhttp_t *parser)
{
    struct uv_http_conn *c = parser->data;

    c->has_body = parser->content_length > 0 || (parser->flags & F_CHUNKED) != 0;
    return 1;
}

static int on_message_complete(llhttp_t *parser)
{
    struct uv_http_conn *c = parser->data;

    c->keep_alive =
        llhttp_should_keep_alive(parser) != 0 && parser->upgrade == 0 && !c->has_body;
    return HPE_PAUSED; /* request_end() is called with the parser off the stack. */
}

/* ---- bytes in ---- */

/* Returns the length of the next piece: the bytes before an LF, or that LF. The parser
 * gets a CR before a bare LF, which probes send. llhttp 8 accepts some lines without
 * it; llhttp 9 refuses them, or in its lenient mode misses the end of the request. */
static size_t piece_begin(struct uv_http_conn *c, const char *data, size_t len)
{
    const char *lf = memchr(data, '\n', len);
    size_t piece = lf == NULL ? len : lf == data ? 1 : (size_t)(lf - data);

    if (lf == data && !c->is_after_cr) {
        (void)llhttp_execute(&c->parser, "\r", 1); /* The next call repeats an error. */
    }
    c->is_after_cr = piece > 0 && data[piece - 1] == '\r';
    return piece;
}

/* Feeds one piece; returns how many bytes of it were used, 0 to stop. */
static size_t conn_feed(struct uv_http_conn *c, const char *data, size_t len)
{
    size_t room = UV_HTTP_HEAD_BYTES_MAX + 1 - c->head_bytes;
    size_t piece = piece_begin(c, data, KV_MIN(len, room));
    llhttp_errno_t rc = llhttp_execute(&c->parser, data, piece);
    size_t used;

    switch (rc) {
    case HPE_OK:
        c->head_bytes += (uint32_t)piece;
        if (c->head_bytes > UV_HTTP_HEAD_BYTES_MAX) {
            refuse(c, c->url_too_long ? 414 : 431,
                   "the request line and headers are too large");
            return 0;
        }
        if (!c->head_begun) {
            c->head_begun = true;
            c->deadline_ms = uv_env_now_ms(c->http->e) + UV_HTTP_HEAD_MS;
        }
        return piece;
    case HPE_PAUSED:
    case HPE_PAUSED_UPGRADE:
        used = (size_t)(llhttp_get_error_pos(&c->parser) - data);
        KV_ASSERT(used <= piece);
        request_end(c);
        c->head_begun = false;
        c->head_bytes = 0;
        if (rc == HPE_PAUSED_UPGRADE) {
            c->ending |= c->phase != UV_HTTP_ASKING;
        } else {
            llhttp_resume(&c->parser);
        }
        c->deadline_ms =
            uv_env_now_ms(c->http->e) +
            (uint64_t)(c->phase == UV_HTTP_ASKING ? UV_HTTP_HEAD_MS : UV_HTTP_IDLE_MS);
        return used;
    case HPE_INVALID_METHOD:
        refuse(c, 405, "this port supports only GET and HEAD over HTTP/1.1");
        return 0;
    default:
        refuse(c, 400, "malformed HTTP/1.1 request");
        return 0;
    }
}

void uv_http_conn_data(struct uv_http_conn *c, struct kv_bytes bytes)
{
    while (bytes.len > 0 && c->phase == UV_HTTP_SERVING && !c->ending && !c->closing) {
        size_t used = conn_feed(c, (const char *)bytes.data, bytes.len);

        if (used == 0) {
            break;
        }
        bytes = kv_bytes(bytes.data + used, bytes.len - used);
    }
    if (c->phase == UV_HTTP_ASKING) {
        uv_http_conn_hold(c, UV_HTTP_ASKING, bytes);
    }
    uv_http_conn_flush(c);
}

static void on_read(uv_stream_t *stream, ssize_t nread, const uv_buf_t *buf)
{
    struct uv_http_conn *c = stream->data;

    KV_ASSERT(c->magic == UV_HTTP_MAGIC);
    if (nread < 0) {
        uv_http_conn_close(c);
        return;
    }
    if (nread > 0 && !c->ending && !c->closing) {
        uv_http_received(c, kv_bytes(buf->base, (size_t)nread));
    }
}

void uv_http_conn_hold(struct uv_http_conn *c, enum uv_http_phase phase,
                       struct kv_bytes bytes)
{
    c->phase = phase;
    (void)uv_read_stop((uv_stream_t *)&c->tcp);
    buf_append_bytes(&c->held, bytes);
    if (c->held.error != 0) {
        uv_http_conn_close(c);
    }
}

struct buf uv_http_conn_resume(struct uv_http_conn *c)
{
    struct buf held = c->held;

    buf_init(&c->held, held.max);
    if (uv_read_start((uv_stream_t *)&c->tcp, uv_env_alloc, on_read) != 0) {
        uv_http_conn_close(c);
    }
    return held;
}

void uv_http_ask_again(struct uv_http *h)
{
    h->has_asking = false;
    for (uint32_t i = 0; i < UV_HTTP_PLACES; i++) {
        struct uv_http_conn *c = &h->conns[i];
        struct buf held;

        if (!c->used || c->closing || c->phase != UV_HTTP_ASKING) {
            continue;
        }
        request_serve(c);
        if (c->phase != UV_HTTP_ASKING) {
            c->deadline_ms = uv_env_now_ms(h->e) + UV_HTTP_HEAD_MS;
            held = uv_http_conn_resume(c);
            uv_http_conn_data(c, buf_bytes(&held));
            buf_close(&held);
        }
    }
}

/* ---- accept ---- */

static struct uv_http_conn *conn_take(struct uv_http *h)
{
    for (uint32_t i = 0; i < UV_HTTP_PLACES; i++) {
        if (!h->conns[i].used) {
            return &h->conns[i];
        }
    }
    return NULL;
}

/* Finds the connection that was of no use for the longest time. ended: among those
 * that only linger; else among those that neither linger nor are being written to. */
static struct uv_http_conn *conn_useless(struct uv_http *h, bool ended)
{
    struct uv_http_conn *oldest = NULL;

    for (uint32_t i = 0; i < UV_HTTP_PLACES; i++) {
        struct uv_http_conn *c = &h->conns[i];

        if (c->used && !c->closing && !c->writing && c->shut == ended &&
            (oldest == NULL || c->used_at < oldest->used_at)) {
            oldest = c;
        }
    }
    return oldest;
}

/* Makes room for `c`, accepted last. False when all others are being written to. */
static bool conn_make_room(struct uv_http *h, const struct uv_http_conn *c)
{
    struct uv_http_conn *victim;
    uint32_t live = 0;

    for (uint32_t i = 0; i < UV_HTTP_PLACES; i++) {
        live += h->conns[i].used && !h->conns[i].closing && !h->conns[i].shut;
    }
    if (live <= UV_HTTP_CONNS_MAX) {
        return true;
    }
    victim = conn_useless(h, false);
    KV_ASSERT(victim != NULL); /* At least `c` itself, as the newest. */
    if (victim == c) {
        return false;
    }
    uv_http_conn_close(victim);
    return true;
}

static bool on_connection(struct uv_listener *l, int fd)
{
    struct uv_http *h = &l->net->e->http;
    struct uv_http_conn *c = conn_take(h);

    if (c == NULL) {
        c = conn_useless(h, true);
        if (c != NULL) {
            uv_http_conn_close(c);
        }
        return false;
    }
    memset(c, 0, sizeof *c);
    c->magic = UV_HTTP_MAGIC;
    c->http = h;
    buf_init(&c->out, OUT_BYTES_MAX);
    buf_init(&c->flying, OUT_BYTES_MAX);
    buf_init(&c->held, UV_TLS_PLAIN_BYTES);
    llhttp_init(&c->parser, HTTP_REQUEST, &h->settings);
    c->parser.data = c;
    if (uv_tcp_init(&h->e->loop, &c->tcp) != 0) {
        return false;
    }
    c->tcp.data = c;
    c->used = true;
    c->used_at = ++h->uses;
    h->count++;
    if (!uv_net_has_files(l->net) || uv_tcp_open(&c->tcp, fd) != 0) {
        close(fd);
        uv_http_conn_close(c);
        return true;
    }
    if (uv_read_start((uv_stream_t *)&c->tcp, uv_env_alloc, on_read) != 0) {
        uv_http_conn_close(c);
        return true;
    }
    uv_tcp_nodelay(&c->tcp, 1);
    c->deadline_ms = uv_env_now_ms(h->e) + UV_HTTP_HEAD_MS;
    if (!conn_make_room(h, c)) {
        /* The method is not known yet, and a response to HEAD must have no content. */
        c->ending = true;
        answer(c, 503, "text/plain; charset=utf-8", kv_bytes(NULL, 0));
        uv_http_conn_flush(c);
    }
    return true;
}

/* ---- life ---- */

int uv_http_init(struct uv_http *h, struct uv_env *e)
{
    *h = (struct uv_http){.e = e};
    buf_init(&h->body, UV_HTTP_BODY_BYTES_MAX);
    llhttp_settings_init(&h->settings);
    h->settings.on_message_begin = on_message_begin;
    h->settings.on_method_complete = on_method_complete;
    h->settings.on_url = on_url;
    h->settings.on_header_field = on_header_field;
    h->settings.on_header_value = on_header_value;
    h->settings.on_headers_complete = on_headers_complete;
    h->settings.on_message_complete = on_message_complete;
    h->conns = kv_mem_zalloc(UV_HTTP_PLACES * sizeof *h->conns);
    return h->conns == NULL ? KV_ENOMEM : 0;
}

void uv_http_name_add(struct uv_http *h, const char *name)
{
    KV_ASSERT(h->names_count < UV_HTTP_NAMES_MAX);
    (void)snprintf(h->names[h->names_count++], ADDRESS_HOST_BYTES, "%s", name);
}

int uv_http_listen(struct uv_http *h, const struct config_address *at,
                   uint16_t *out_port, char *error, size_t error_bytes)
{
    char name[ADDRESS_HOST_BYTES];
    size_t name_bytes = sizeof name;
    int rc;

    KV_ASSERT(!h->listener.open);
    h->listener = (struct uv_listener){
        .net = &h->e->net, .kind = UV_SOCK_CLIENT, .take = on_connection};
    rc = uv_listener_open(&h->listener, "http", at, out_port, error, error_bytes);
    if (rc == 0) {
        h->port = *out_port;
        h->names_count = 0;
        uv_http_name_add(h, at->host);
        if (uv_os_gethostname(name, &name_bytes) == 0) {
            uv_http_name_add(h, name);
        }
    }
    return rc;
}

void uv_http_sweep(struct uv_http *h, uint64_t now_ms)
{
    for (uint32_t i = 0; h->conns != NULL && i < UV_HTTP_PLACES; i++) {
        struct uv_http_conn *c = &h->conns[i];

        if (!c->used || c->closing || now_ms < c->deadline_ms) {
            continue;
        }
        if (c->head_begun && !c->writing && !c->ending) {
            refuse(c, 408, "timed out waiting for the request");
            uv_http_conn_flush(c);
        } else {
            uv_http_conn_close(c);
        }
    }
    uv_listener_resume(&h->listener);
}

void uv_http_stop(struct uv_http *h)
{
    uv_listener_close(&h->listener);
    for (uint32_t i = 0; h->conns != NULL && i < UV_HTTP_PLACES; i++) {
        if (h->conns[i].used) {
            uv_http_conn_close(&h->conns[i]);
        }
    }
}

void uv_http_close(struct uv_http *h)
{
    if (h->e == NULL) {
        return; /* uv_env_init() has failed before it came to us. */
    }
    KV_ASSERT(h->count == 0);
    buf_close(&h->body);
    kv_mem_free(h->conns);
    h->conns = NULL;
}
