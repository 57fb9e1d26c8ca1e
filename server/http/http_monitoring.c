/* server/http/http_monitoring.c - the monitoring port (--http): GET and HEAD of the
 * resources in server/admin/admin.h.
 *
 * The health routes (/livez, /readyz, /health) also answer OPTIONS, with the status of
 * a GET, because that is HAProxy's default check.
 *
 * With --tls the health routes stay open to all. The other routes need TLS and a login
 * (auth_http()), unless the request is local: it comes from a loopback address, its
 * Host names this machine, and it has no header that a proxy adds. The check of Host
 * prevents DNS rebinding. */
#include "server/http/http_internal.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <strings.h>

#include "common/util/address.h"
#include "server/auth/auth.h"
#include "server/http/http_basic.h"

enum {
    TARGET_BYTES_MAX = 2 * 1024,
    HEADERS_BYTES = 1024,
    REQUEST_MS = 10000, /* For a head to arrive, and then for its response. */
    IDLE_MS = 60000,    /* Between requests. */
};

struct monitoring_session {
    struct http_session session; /* First. */
    struct env_from from;
    bool is_health;   /* The request is for a health route. */
    bool is_admitted; /* The request has passed authentication. */
    bool sees_users;  /* It is local, or from an administrator. */
};

/* ---- responses ---- */

static void respond(struct monitoring_session *m, int status,
                    const char *content_headers, struct kv_bytes body)
{
    struct http_session *s = &m->session;
    struct node *n = s->frontend->node;
    char date[HTTP_DATE_BYTES], headers[HEADERS_BYTES];
    const char *extra = "";

    if (status == 401) {
        extra = "WWW-Authenticate: Basic realm=\"kvd\"\r\n";
    } else if (m->is_health && (status == 405 || s->scanner.method == HTTP_OPTIONS)) {
        extra = "Allow: GET, HEAD, OPTIONS\r\n";
    } else if (status == 405) {
        extra = "Allow: GET, HEAD\r\n";
    }
    http_response_date(n->env->ops->wall_ms(n->env), date);
    (void)snprintf(headers, sizeof headers, "%s%s%s", date, content_headers, extra);
    secret_wipe(s->held.data, s->held.len);
    m->is_health = m->is_admitted = m->sees_users = false;
    http_respond(s, status, headers, body);
    http_wake_at(s, n->now_ms + IDLE_MS);
}

/* Responds with an error and closes the connection. */
static void refuse(struct monitoring_session *m, int status, const char *why)
{
    char text[192];

    (void)snprintf(text, sizeof text, "%d %s: %s\n", status,
                   http_response_reason(status), why);
    m->session.request.keeps_alive = false;
    respond(m, status, HTTP_TEXT_HEADERS, kv_bytes_str(text));
}

/* ---- authentication ---- */

/* Returns true for names and addresses that always lead to the local machine. */
static bool host_is_loopback(const char *host)
{
    const char *dot = strrchr(host, '.');
    struct in_addr v4;
    struct in6_addr v6;

    if (inet_pton(AF_INET, host, &v4) == 1) {
        return ntohl(v4.s_addr) >> 24 == 127 || v4.s_addr == 0;
    }
    if (inet_pton(AF_INET6, host, &v6) == 1) {
        return IN6_IS_ADDR_LOOPBACK(&v6) || strcmp(host, "::") == 0;
    }
    return strcasecmp(dot != NULL ? dot + 1 : host, "localhost") == 0; /* RFC 6761 */
}

/* A loopback name is accepted with any port, so that SSH tunnels work. The machine's
 * other names are accepted only with this port's number, because another one means a
 * proxy. */
static bool host_is_local(const struct node_config *c, struct kv_bytes value)
{
    char text[ADDRESS_TEXT_BYTES + sizeof ":80"], host[ADDRESS_HOST_BYTES];
    const char *why;
    uint16_t port;

    if (value.len == 0) {
        return true; /* Browsers always send a Host header. */
    }
    if (value.len >= ADDRESS_TEXT_BYTES) {
        return false;
    }
    (void)snprintf(text, sizeof text, "%.*s:80", (int)value.len,
                   (const char *)value.data);
    why = address_parse(value, host, &port);
    if (why != NULL) { /* The value may omit the default port. */
        why = address_parse(kv_bytes_str(text), host, &port);
    }
    if (why != NULL) {
        return false;
    }
    for (uint32_t i = 0; i < c->nodes_count; i++) {
        if (c->nodes[i].id == c->id && c->nodes[i].http_port == port &&
            (strcasecmp(host, c->nodes[i].host) == 0 ||
             strcasecmp(host, c->local_names[0]) == 0 ||
             strcasecmp(host, c->local_names[1]) == 0)) {
            return true;
        }
    }
    return host_is_loopback(host);
}

static int login(struct monitoring_session *m, const struct http_head *h)
{
    struct kv_bytes value = h->headers[HTTP_AUTHORIZATION], user = {0}, secret = {0};
    uint8_t space[HTTP_LOGIN_BYTES];
    int rc = KV_EDENIED;

    if ((h->repeated & 1u << HTTP_AUTHORIZATION) == 0 &&
        (value.len == 0 || http_basic_decode(value, space, &user, &secret))) {
        rc = auth_http(m->session.frontend->node, &m->from, user, secret);
    }
    m->sees_users = false;
    if (rc == 0) {
        m->sees_users = auth_http_is_admin(m->session.frontend->node, &m->from, user);
    }
    secret_wipe(space, sizeof space);
    if (rc == KV_EDENIED) {
        refuse(m, 401,
               value.len > 0 ? "wrong user or secret"
                             : "authentication required; use HTTP Basic (curl --user "
                               "NAME) or a client certificate");
    } else if (rc != 0 && rc != KV_EAGAIN) {
        refuse(m, 503,
               "credentials cannot be verified now; try again, or try another node");
    }
    return rc;
}

/* Returns 0, KV_EAGAIN while a password is being hashed, or another error after it has
 * refused the request. May replace the query, to hide details from a stranger. */
static int authorize(struct monitoring_session *m, const struct http_head *h,
                     const char *path, const char **io_query)
{
    const struct node_config *c = &m->session.frontend->node->config;
    bool is_local;

    if (c->auth == RPC_AUTH_OFF || strcmp(path, "/livez") == 0) {
        return 0;
    }
    is_local = m->from.is_loopback && !h->is_proxied &&
               host_is_local(c, h->headers[HTTP_HOST]);
    if (!m->from.is_tls && (is_local || c->auth == RPC_AUTH_OPTIONAL)) {
        m->sees_users = is_local;
        return 0;
    }
    if (m->is_health && strstr(*io_query, "verbose") == NULL) {
        if (!is_local) {
            *io_query = "brief";
        }
        return 0;
    }
    if (m->from.is_tls) {
        return login(m, h);
    }
    if (m->from.is_loopback) {
        refuse(m, 421,
               "this request names another host or came through a proxy; use https:// "
               "with authentication, or connect to localhost directly");
    } else {
        refuse(
            m, 400,
            "this node requires TLS; use https://. This request was sent unencrypted");
    }
    return KV_EDENIED;
}

/* ---- requests ---- */

/* Source: RFC 9112, 3.2. */
static bool host_is_valid(const struct http_head *h, const llhttp_t *parser)
{
    struct kv_bytes host = h->headers[HTTP_HOST];

    for (size_t i = 0; i < host.len; i++) {
        if (strchr(" \t/?#@,\\\"<>", host.data[i]) != NULL) {
            return false;
        }
    }
    return (h->repeated & 1u << HTTP_HOST) == 0 &&
           (host.data != NULL || (parser->http_major == 1 && h->is_1_0));
}

/* Copies the path, which is "" if the target has none, and returns the query. */
static const char *target_copy(struct http_head *h, char out_path[TARGET_BYTES_MAX + 1])
{
    bool is_absolute = http_head_split_target(h);
    bool has_slash = h->path.len > 0 && h->path.data[0] == '/';
    bool has_path = is_absolute ? h->headers[HTTP_HOST].len > 0 : has_slash;
    char *query;

    out_path[0] = '\0';
    if (has_path) {
        (void)snprintf(out_path, TARGET_BYTES_MAX + 1, "%s%.*s", has_slash ? "" : "/",
                       (int)h->path.len, (const char *)h->path.data);
    }
    query = out_path + strcspn(out_path, "?");
    if (*query == '?') {
        *query++ = '\0';
    }
    return query;
}

/* Returns 0 after a response, or KV_EAGAIN if the request must be retried. */
static int resource_serve(struct monitoring_session *m, const struct http_head *h,
                          const char *path, const char *query)
{
    struct http *frontend = m->session.frontend;
    struct buf *headers = &frontend->spare, *body = &frontend->body;
    struct node *n = frontend->node;
    int status;

    if (h->accepts_html && strcmp(path, "/") == 0) {
        path = "/index.html";
    }
    if (!m->is_admitted) {
        int rc = authorize(m, h, path, &query);

        if (rc == KV_EAGAIN) {
            return KV_EAGAIN;
        }
        if (rc != 0) {
            return 0; /* authorize() has responded. */
        }
    }
    m->is_admitted = true;
    /* These paths take no query from the client, who must not choose what it sees. */
    if (strcmp(path, "/metrics") == 0 || strcmp(path, "/v1/cluster") == 0) {
        query = m->sees_users ? AUTH_QUERY_USERS : "";
    }
    buf_reset(headers);
    buf_reset(body);
    status = n->hooks->monitoring_get(n, path, query, headers, body);
    buf_append(headers, "", 1);
    if (status != 0 && (headers->error != 0 || body->error != 0)) {
        refuse(m, 503, "out of memory: the response is too large");
    } else if (status != 0) {
        respond(m, status, (const char *)headers->data, buf_bytes(body));
    }
    http_buf_reset(headers);
    http_buf_reset(body);
    return status != 0 ? 0 : KV_EAGAIN;
}

/* Serves the complete head in `held`, or schedules another attempt. */
static void request_serve(struct monitoring_session *m)
{
    struct http_session *s = &m->session;
    struct node *n = s->frontend->node;
    char path[TARGET_BYTES_MAX + 1];
    struct http_head h;
    llhttp_t parser;
    bool is_parsed = http_head_scan(&parser, buf_bytes(&s->held), &h) == NULL;
    bool has_host = host_is_valid(&h, &parser);
    bool is_too_long = h.path.len > TARGET_BYTES_MAX;
    const char *query = target_copy(&h, path);

    m->is_health = strcmp(path, "/livez") == 0 || strcmp(path, "/readyz") == 0 ||
                   strcmp(path, "/health") == 0;
    s->request.keeps_alive = h.keeps_alive && parser.upgrade == 0;
    s->request.is_1_0 = h.is_1_0;
    if (!is_parsed) {
        refuse(m, 400, "malformed HTTP/1.1 request");
    } else if (h.verb != HTTP_GET && h.verb != HTTP_HEAD &&
               !(h.verb == HTTP_OPTIONS && m->is_health)) {
        refuse(m, 405,
               m->is_health ? "this path supports only GET, HEAD and OPTIONS"
                            : "this path supports only GET and HEAD");
    } else if (h.body_bytes > 0 || (parser.flags & F_CHUNKED) != 0) {
        refuse(m, 413, "request bodies are not supported");
    } else if (is_too_long) {
        refuse(m, 414, "the path is too long");
    } else if (path[0] == '\0') {
        refuse(m, 400, "the path must begin with a slash");
    } else if (!has_host) {
        refuse(m, 400, "HTTP/1.1 requires exactly one valid Host header");
    } else if (resource_serve(m, &h, path, query) == KV_EAGAIN) {
        s->state = HTTP_STATE_RETRY;
        http_wake_at(s, n->now_ms + 1);
        /* conn.c then stops reading, so a client that half-closes gets its response. */
        (void)conn_resp_out(n, s->conn);
    }
}

void http_monitoring_step(struct http_session *s)
{
    struct monitoring_session *m = (struct monitoring_session *)s;
    struct node *n = s->frontend->node;

    if (s->request.deadline_ms > n->now_ms) {
        http_wake_at(s, s->request.deadline_ms);
    } else if (s->state == HTTP_STATE_RETRY && n->now_ms < s->request.wait_end_ms) {
        request_serve(m);
    } else if (s->state == HTTP_STATE_HEAD && s->held.len > 0) {
        refuse(m, 408, "timed out waiting for the request");
    } else {
        s->request.deadline_ms = 0;
        conn_finish(n, s->conn, false);
    }
}

/* ---- input ---- */

static int on_headers_complete(llhttp_t *parser)
{
    (void)parser;
    return -1;
}

/* Each line, or as much of it as has arrived, is a message. Another protocol is thus
 * refused at once, although it never sends the blank line that ends a head. */
static int session_feed(void *session, const uint8_t *data, size_t len,
                        size_t *out_part, bool *io_drops)
{
    const uint8_t *end = memchr(data, '\n', len);

    (void)session;
    (void)io_drops;
    *out_part = end != NULL ? (size_t)(end - data) + 1 : len;
    return 0;
}

/* Adds a line to the head, with a CR before a bare LF, which simple probes send. That
 * is safe here, unlike on the client port, because no request has a body or an
 * effect. */
static llhttp_errno_t line_scan(struct http_session *s, struct kv_bytes line)
{
    struct buf *head = &s->held;
    size_t begin = head->len, len = KV_MIN(line.len, HTTP_HEAD_BYTES_MAX + 1 - begin);
    bool is_whole = line.data[len - 1] == '\n';

    buf_append(head, line.data, is_whole ? len - 1 : len);
    if (is_whole) {
        bool has_cr = head->len > 0 && head->data[head->len - 1] == '\r';

        buf_append_bytes(head, kv_bytes_str(has_cr ? "\n" : "\r\n"));
    }
    if (head->error != 0) {
        return HPE_INTERNAL;
    }
    return llhttp_execute(&s->scanner, (const char *)head->data + begin,
                          head->len - begin);
}

static bool session_execute(void *session, struct kv_bytes line)
{
    static const llhttp_settings_t settings = {.on_headers_complete =
                                                   on_headers_complete};
    struct monitoring_session *m = session;
    struct http_session *s = session;
    uint64_t end_ms = s->frontend->node->now_ms + REQUEST_MS;
    struct http_head h;
    llhttp_errno_t rc;

    if (s->held.len == 0) {
        llhttp_init(&s->scanner, HTTP_REQUEST, &settings);
        http_wake_at(s, end_ms);
    }
    rc = line_scan(s, line);
    s->request.omits_body = s->scanner.method == HTTP_HEAD;
    if (s->held.error != 0) {
        refuse(m, 503, "out of memory for the request; try again");
    } else if (rc == HPE_INVALID_METHOD) {
        refuse(m, 405, "this port supports only GET and HEAD over HTTP/1.1");
    } else if (rc != HPE_OK && rc != HPE_CB_HEADERS_COMPLETE) {
        refuse(m, 400, "malformed HTTP/1.1 request");
    } else if (s->held.len > HTTP_HEAD_BYTES_MAX) {
        (void)http_head_scan(&s->scanner, buf_bytes(&s->held), &h);
        refuse(m, h.path.len > TARGET_BYTES_MAX ? 414 : 431,
               "the request line and headers are too large");
    } else if (rc == HPE_CB_HEADERS_COMPLETE) {
        s->request.wait_end_ms = end_ms;
        request_serve(m);
    }
    return true;
}

static void *session_accept(struct node *n, uint64_t conn, const struct env_from *from)
{
    struct monitoring_session *m = http_session_new(n, conn, sizeof *m);

    if (m != NULL) {
        m->session.is_monitoring = true;
        m->from = *from;
        http_wake_at(&m->session, n->now_ms + REQUEST_MS);
    }
    return m;
}

/* The port is full. The method is not known yet, and a response to HEAD must have no
 * content. */
static void session_refuse(void *session, int code, const char *why)
{
    (void)code;
    (void)why;
    respond(session, 503, HTTP_TEXT_HEADERS, kv_bytes(NULL, 0));
}

/* session_feed() never fails and the port has no limit on input, so reject() and
 * dropped() are never called. */
const struct conn_protocol http_monitoring_protocol = {
    .accept = session_accept,
    .close = http_session_close,
    .feed = session_feed,
    .execute = session_execute,
    .refuse = session_refuse,
    .is_full = http_session_is_full,
    .has_room = http_session_has_room,
    .drained = http_session_drained,
};
