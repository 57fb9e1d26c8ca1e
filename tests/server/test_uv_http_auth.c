/* tests/server/test_uv_http_auth.c - HTTP access control, error responses and
 * timeouts. */
#include <netinet/tcp.h>

#include "tests/lib/uv_fixture.h"

#define FAR  "192.0.2.1" /* What a socket on loopback is made to seem. */
#define HOST " HTTP/1.1\r\nHost: localhost\r\n"
#define DATE "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\n"
#define LAST "Connection: close\r\n\r\n"
#define WANTS_TLS                                                                   \
    "400 Bad Request: this node requires TLS; use https://. This request was sent " \
    "unencrypted\n"
#define LOG_IN                                                                         \
    "401 Unauthorized: authentication required; use HTTP Basic (curl --user NAME) or " \
    "a client certificate\n"
#define NOT_LOCAL                                                                 \
    "421 Misdirected Request: this request names another host or came through a " \
    "proxy; use https:// with authentication, or connect to localhost directly\n"
#define WRONG "401 Unauthorized: wrong user or secret\n"

static struct uv_http *const http = &edge.e.http;
static struct tls_context *root;
static char got[16384];

static int setup(void **state)
{
    (void)state;
    fixture_open(10);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    fixture_close();
    if (root != NULL) {
        tls_context_free(root);
        root = NULL;
        made_leave();
    }
    return 0;
}

static void secure(void)
{
    struct made ca = made_authority();
    char why[TLS_WHY_BYTES];

    made_enter();
    made_dir("n", ca, ca,
             (struct cert_spec){.names = "URI:kvd://prod/node/1,DNS:localhost",
                                .until_s = 99 * DAY_S});
    made_dir("root", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/root"});
    made_free(ca);
    root = made_context((struct tls_source){.dir = "root"});
    assert_int_equal(uv_tls_start(&edge.e, "n", 1, RPC_AUTH_REQUIRED, why), 0);
}

static const char *body(void)
{
    assert_non_null(strstr(got, "\r\n\r\n"));
    return strstr(got, "\r\n\r\n") + 4;
}

/* Sends a request on a connection that the node then closes. Returns the body. */
static const char *ask(bool with_tls, const char *request)
{
    struct remote g;

    got[0] = '\0';
    if (with_tls) {
        remote_handshake(&g, root, edge.http_port);
        remote_write(&g, request);
        EDGE_UNTIL(&edge,
                   g.end.rc == KV_ECLOSED || remote_pump(&g)->end.rc == KV_ECLOSED);
        snprintf(got, sizeof got, "%.*s", (int)g.plain.len, (const char *)g.plain.data);
        remote_close(&g);
    } else {
        g.fd = fd_dial(edge.http_port);
        fd_write(g.fd, request);
        EDGE_UNTIL(&edge, fd_read(g.fd, got, sizeof got));
        close(g.fd);
    }
    EDGE_UNTIL(&edge, http->count == 0);
    return body();
}

/* Checks the Date header, and removes it from `got`. */
static void date_take(void)
{
    char *date = strstr(got, "\r\nDate: ");
    struct tm utc = {0};
    const char *end;

    assert_non_null(date);
    end = strptime(date, "\r\nDate: %a, %d %b %Y %H:%M:%S GMT", &utc);
    assert_non_null(end);
    memmove(date, end, strlen(end) + 1);
}

/* `got` is this refusal and nothing else. */
static void is_refusal(const char *text)
{
    char want[1024];

    snprintf(want, sizeof want,
             "HTTP/1.1 %.*s\r\nContent-Type: text/plain; charset=utf-8\r\n"
             "Content-Length: %zu\r\nCache-Control: no-store\r\n"
             "Content-Security-Policy: default-src 'none'\r\n"
             "X-Content-Type-Options: nosniff\r\n%s" LAST "%s",
             (int)strcspn(text, ":"), text, strlen(text),
             strncmp(text, "405", 3) == 0 ? "Allow: GET, HEAD\r\n"
             : strncmp(text, "401", 3) == 0
                 ? "WWW-Authenticate: Basic realm=\"kvd\"\r\n"
                 : "",
             text);
    date_take();
    assert_string_equal(got, want);
}

/* ---- requests ---- */

static void each_refusal_says_why(void **state)
{
    static const char *const rows[][2] = {
        {"PUT /x" HOST "\r\n",
         "405 Method Not Allowed: this path supports only GET and HEAD\n"},
        {"BREW /x" HOST "\r\n",
         "405 Method Not Allowed: this port supports only GET and HEAD over "
         "HTTP/1.1\n"},
        {"GET /x" HOST "Content-Length: 1\r\n\r\nx",
         "413 Content Too Large: request bodies are not supported\n"},
        {"GET ftp://a/x" HOST "\r\n",
         "400 Bad Request: the path must begin with a slash\n"},
        {"GET /x HTTP/1.1\r\n\r\n",
         "400 Bad Request: HTTP/1.1 requires exactly one valid Host header\n"},
        {"GET /x HTTP/1.1\r\nHost: a\tb\r\n\r\n",
         "400 Bad Request: HTTP/1.1 requires exactly one valid Host header\n"},
        {"GET /x HTTP/1.1\r\nHost: @a\r\n\r\n",
         "400 Bad Request: HTTP/1.1 requires exactly one valid Host header\n"},
        {"GET /x HTTP/x\r\n\r\n", "400 Bad Request: malformed HTTP/1.1 request\n"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        (void)ask(false, rows[i][0]);
        is_refusal(rows[i][1]);
        assert_int_equal(http->requests, i + 1);
    }
    assert_string_equal(ask(false, "GET /x" HOST "Content-Length: 0\r\n" LAST),
                        "path=/x query=\n");
    edge.e.halted = true;
    (void)ask(false, "GET /x" HOST "\r\n");
    is_refusal("503 Service Unavailable: the node is not running\n");
    edge.e.halted = false;
    buf_close(&http->body);
    buf_init(&http->body, 5);
    (void)ask(false, "GET /x" HOST "\r\n");
    is_refusal("503 Service Unavailable: out of memory: the response is too large\n");
}

static void the_date_has_the_format_of_the_rfc(void **state)
{
    (void)state;
    sys.wall_ms = 784111777000;
    (void)ask(false, "GET /x" HOST LAST);
    assert_non_null(strstr(got, "\r\n" DATE));
}

static void no_refusal_of_head_has_content(void **state)
{
    static char long_path[UV_HTTP_URL_BYTES_MAX + 64];
    static char long_head[UV_HTTP_HEAD_BYTES_MAX + 64];
    const char *const rows[][2] = {
        {"HEAD /x HTTP/1.1\r\n\r\n", "400"},
        {"HEAD x" HOST "\r\n", "400"},
        {"HEAD /x HTTP/x\r\n\r\n", "400"},
        {"HEAD /x" HOST "Content-Length: 1\r\n\r\nx", "413"},
        {long_path, "414"},
        {long_head, "431"},
    };
    int fd;

    (void)state;
    snprintf(long_path, sizeof long_path, "HEAD /%0*d" HOST "\r\n",
             UV_HTTP_URL_BYTES_MAX, 0);
    snprintf(long_head, sizeof long_head, "HEAD /" HOST "A: %0*d",
             UV_HTTP_HEAD_BYTES_MAX, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(ask(false, rows[i][0]), "");
        assert_memory_equal(got + 9, rows[i][1], 3);
    }
    edge.e.halted = true;
    assert_string_equal(ask(false, "HEAD /x" HOST "\r\n"), "");
    assert_memory_equal(got + 9, "503", 3);
    edge.e.halted = false;

    /* The request after a HEAD is not taken for one. */
    (void)ask(false, "HEAD /x" HOST "\r\n\x01");
    assert_non_null(strstr(body(), "\r\n\r\n40"));

    fd = fd_dial(edge.http_port);
    fd_write(fd, "HEAD /x");
    EDGE_UNTIL(&edge, http->conns[0].used && http->conns[0].head_begun);
    sweep_after(UV_HTTP_HEAD_MS);
    got[0] = '\0';
    EDGE_UNTIL(&edge, fd_read(fd, got, sizeof got));
    assert_memory_equal(got + 9, "408", 3);
    assert_string_equal(body(), "");
    close(fd);
}

static void path_and_head_may_be_so_long_and_no_longer(void **state)
{
    static char text[3 * UV_HTTP_HEAD_BYTES_MAX];
    int rest = UV_HTTP_HEAD_BYTES_MAX - (int)strlen("GET /x" HOST "A: \r\n" LAST);

    (void)state;
    snprintf(text, sizeof text, "GET /x?%0*d" HOST LAST, UV_HTTP_URL_BYTES_MAX - 3, 0);
    assert_memory_equal(ask(false, text), "path=/x query=000", 17);
    snprintf(text, sizeof text, "GET /x?%0*d" HOST LAST, UV_HTTP_URL_BYTES_MAX - 2, 0);
    (void)ask(false, text);
    is_refusal("414 URI Too Long: the path is too long\n");
    snprintf(text, sizeof text, "GET /x" HOST "A: %0*d\r\n" LAST, rest, 0);
    assert_string_equal(ask(false, text), "path=/x query=\n");
    snprintf(text, sizeof text, "GET /x" HOST "A: %0*d\r\n" LAST, rest + 2, 0);
    (void)ask(false, text);
    is_refusal(
        "431 Request Header Fields Too Large: the request line and headers are too "
        "large\n");
}

/* Sends a request on a persistent connection. */
static void ask_on(int fd, const char *request, const char *end)
{
    got[0] = '\0';
    fd_write(fd, request);
    EDGE_UNTIL(&edge, !fd_read(fd, got, sizeof got) && strstr(got, end) != NULL);
}

static void each_request_starts_with_a_clean_state(void **state)
{
    static char text[UV_HTTP_HEAD_BYTES_MAX];
    int fd = fd_dial(edge.http_port);

    (void)state;
    for (int i = 0; i < 3; i++) {
        const struct uv_http_conn *c = &http->conns[0];

        snprintf(
            text, sizeof text,
            "GET /?%01500d HTTP/1.1\r\nAccept: text/html\r\nA: %05000d\r\nHost: a ", 0,
            0);
        fd_write(fd, text);
        EDGE_UNTIL(&edge, c->head_bytes == strlen(text));
        ask_on(fd, "\r\n\r\n", "path=/index.html query=000");
        ask_on(fd, "GET /" HOST "Accept: text/htm\r\n\r\n", "path=/ query=\n");
    }
    assert_int_equal(option_of(&http->conns[0].tcp, IPPROTO_TCP, TCP_NODELAY), 1);
    close(fd);
}

/* ---- time ---- */

static void ends_after(uint64_t ms)
{
    sweep_after(ms - 1);
    assert_int_equal(http->count, 1);
    sweep_after(1);
    assert_int_equal(http->count, 0);
}

static void each_wait_has_its_own_time(void **state)
{
    int fd = fd_dial(edge.http_port);

    (void)state;
    EDGE_UNTIL(&edge, http->count == 1);
    ends_after(UV_HTTP_HEAD_MS);
    close(fd);

    for (int is_late = 0; is_late < 2; is_late++) {
        fd = fd_dial(edge.http_port);
        sys_fail(is_late ? "uv_try_write" : NULL, 0, UV_EAGAIN);
        ask_on(fd, "GET /x" HOST "\r\n", "path=/x");
        ends_after(UV_HTTP_IDLE_MS);
        close(fd);
    }

    fd = fd_dial(edge.http_port);
    stub.laters = UINT32_MAX;
    fd_write(fd, "GET /later" HOST "\r\n");
    EDGE_UNTIL(&edge, http->conns[0].phase == UV_HTTP_ASKING);
    ends_after(UV_HTTP_HEAD_MS);
    close(fd);

    fd = fd_dial(edge.http_port);
    ask_on(fd, "GET /x" HOST "\r\n", "path=/x");
    sweep_after(500);
    fd_write(fd, "GET /y");
    EDGE_UNTIL(&edge, http->conns[0].head_begun);
    sweep_after(UV_HTTP_HEAD_MS - 1);
    assert_false(http->conns[0].ending);
    sweep_after(1);
    got[0] = '\0';
    EDGE_UNTIL(&edge, fd_read(fd, got, sizeof got));
    is_refusal("408 Request Timeout: timed out waiting for the request\n");
    ends_after(UV_HTTP_LINGER_MS);
    close(fd);
}

static void a_connection_whose_calls_fail_ends_and_others_go_on(void **state)
{
    static const struct {
        const char *call;
        int skips;
        const char *request;
    } rows[] = {
        {"uv_read_start", 0, "GET /x" HOST "\r\n"},
        {"uv_read_start", 1, "GET /later" HOST "\r\n"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        int fd = fd_dial(edge.http_port);

        stub.laters = 3;
        sys_fail(rows[i].call, rows[i].skips, UV_EINVAL);
        fd_write(fd, rows[i].request);
        EDGE_UNTIL(&edge, sys.failing == NULL && http->count == 0);
        close(fd);
        assert_string_equal(ask(false, "GET /y" HOST LAST), "path=/y query=\n");
    }
}

static void lingering_connections_are_evicted_when_full(void **state)
{
    int fds[UV_HTTP_PLACES + 2];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(fds); i++) {
        fds[i] = fd_dial(edge.http_port);
        got[0] = '\0';
        fd_write(fds[i], "GET /x" HOST LAST);
        EDGE_UNTIL(&edge, fd_read(fds[i], got, sizeof got));
        assert_string_equal(body(), "path=/x query=\n");
        assert_int_equal(http->count, KV_MIN(i + 1, (size_t)UV_HTTP_PLACES));
    }
    /* The two oldest have gone. */
    assert_true(http->conns[0].used_at > http->conns[UV_HTTP_PLACES - 1].used_at);
    assert_true(http->conns[1].used_at > http->conns[0].used_at);
    for (size_t i = 0; i < KV_ARRAY_COUNT(fds); i++) {
        close(fds[i]);
    }
}

static void one_more_than_may_be_ends_the_one_that_was_of_least_use(void **state)
{
    int fds[UV_HTTP_CONNS_MAX + 1];

    (void)state;
    for (uint32_t i = 0; i < UV_HTTP_CONNS_MAX; i++) {
        fds[i] = fd_dial(edge.http_port);
    }
    EDGE_UNTIL(&edge, http->uses == UV_HTTP_CONNS_MAX);
    ask_on(fds[0], "GET /x" HOST "\r\n", "path=/x");
    assert_int_equal(http->count, UV_HTTP_CONNS_MAX);
    fds[UV_HTTP_CONNS_MAX] = fd_dial(edge.http_port);
    EDGE_UNTIL(&edge, fd_is_closed(fds[1]));
    for (uint32_t i = 0; i <= UV_HTTP_CONNS_MAX; i++) {
        assert_int_equal(fd_is_closed(fds[i]), i == 1);
        close(fds[i]);
    }
}

/* ---- authentication ---- */

static void tls_on_a_plain_port_is_reported(void **state)
{
    static const uint8_t hello[] = {TLS_FIRST_BYTE, 3, 1, 0};
    int fd = fd_dial(edge.http_port);

    (void)state;
    fd_write(fd, (const char *)hello);
    EDGE_UNTIL(&edge, http->conns[0].shut);
    assert_int_equal(recv(fd, got, sizeof got, 0), tls_refusal().len);
    assert_memory_equal(got, tls_refusal().data, tls_refusal().len);
    close(fd);
}

static void pages_are_shown_by_auth_address_and_tls(void **state)
{
    static const struct {
        enum rpc_auth_state auth;
        bool with_tls;
        const char *other, *target, *body;
    } rows[] = {
        {RPC_AUTH_OFF, false, FAR, "/metrics?a", "path=/metrics query=a\n"},
        {RPC_AUTH_OPTIONAL, false, FAR, "/metrics", "path=/metrics query=\n"},
        {RPC_AUTH_OPTIONAL, false, FAR, "/readyz", "path=/readyz query=\n"},
        {RPC_AUTH_OPTIONAL, true, FAR, "/metrics", LOG_IN},
        {RPC_AUTH_REQUIRED, false, NULL, "/metrics", "path=/metrics query=\n"},
        {RPC_AUTH_REQUIRED, false, NULL, "/readyz?verbose",
         "path=/readyz query=verbose\n"},
        {RPC_AUTH_REQUIRED, false, FAR, "/livez?a", "path=/livez query=a\n"},
        {RPC_AUTH_REQUIRED, false, FAR, "/readyz?a", "path=/readyz query=brief\n"},
        {RPC_AUTH_REQUIRED, false, FAR, "/health", "path=/health query=brief\n"},
        {RPC_AUTH_REQUIRED, false, FAR, "/health?a&verbose", WANTS_TLS},
        {RPC_AUTH_REQUIRED, false, FAR, "/metrics", WANTS_TLS},
        {RPC_AUTH_REQUIRED, true, FAR, "/livez", "path=/livez query=\n"},
        {RPC_AUTH_REQUIRED, true, FAR, "/readyz", "path=/readyz query=brief\n"},
        {RPC_AUTH_REQUIRED, true, NULL, "/readyz?a", "path=/readyz query=a\n"},
        {RPC_AUTH_REQUIRED, true, NULL, "/readyz?verbose", LOG_IN},
        {RPC_AUTH_REQUIRED, true, NULL, "/metrics", LOG_IN},
    };

    (void)state;
    secure();
    stub.auth_rc = KV_EDENIED;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char request[128];

        edge.e.tls.auth = rows[i].auth;
        sys.remote_ip = rows[i].other;
        stub.auth_asks = 0;
        snprintf(request, sizeof request, "GET %s" HOST LAST, rows[i].target);
        assert_string_equal(ask(rows[i].with_tls, request), rows[i].body);
        assert_int_equal(stub.auth_asks, strcmp(rows[i].body, LOG_IN) == 0);
        if (rows[i].body[0] != 'p') {
            is_refusal(rows[i].body);
        }
    }
    assert_int_equal(stub.from.name.kind, TLS_ROOT);
    stub.auth_rc = KV_EBUSY;
    (void)ask(true, "GET /metrics" HOST "\r\n");
    is_refusal(
        "503 Service Unavailable: credentials cannot be verified now; try again, or "
        "try another node\n");
}

struct caller {
    bool with_tls;
    const char *other;   /* As sys.remote_ip. */
    const char *version; /* The rest of the request line, and headers. */
    int status;          /* Of a GET that is no health check. */
};

static void route_check(const struct caller *caller, const char *method,
                        const char *path, bool is_health)
{
    bool is_head = strcmp(method, "HEAD") == 0;
    bool is_options = strcmp(method, "OPTIONS") == 0;
    bool is_allowed =
        is_head || strcmp(method, "GET") == 0 || (is_options && is_health);
    int status = !is_allowed ? 405 : is_health ? 200 : caller->status;
    const char *allow =
        is_health ? "\r\nAllow: GET, HEAD, OPTIONS\r\n" : "\r\nAllow: GET, HEAD\r\n";
    char request[256];

    sys.remote_ip = caller->other;
    snprintf(request, sizeof request, "%s %s%s" LAST, method, path, caller->version);
    (void)ask(caller->with_tls, request);
    if (strtol(got + 9, NULL, 10) != status || (body()[0] == '\0') != is_head ||
        (strstr(got, allow) != NULL) != (is_options || !is_allowed)) {
        fail_msg("%s from %s gave %s", request,
                 caller->other != NULL ? caller->other : "loopback", got);
    }
    date_take();
}

static void every_route_and_method_for_every_caller(void **state)
{
    static const char *const paths[] = {"/livez",       "/readyz",     "/health",
                                        "/metrics",     "/v1/status",  "/v1/cluster",
                                        "/v1/slot?n=1", "/index.html", "/"};
    static const char *const methods[] = {"GET", "HEAD",   "OPTIONS", "POST",
                                          "PUT", "DELETE", "PATCH",   "TRACE"};
    static const struct caller callers[] = {
        {false, NULL, HOST, 200},
        {false, NULL, " HTTP/1.0\r\n", 200},
        {false, NULL, " HTTP/1.1\r\nHost: other.example\r\n", 421},
        {false, FAR, " HTTP/1.0\r\ncontent-length: 0\r\n", 400},    /* HAProxy */
        {false, FAR, " HTTP/1.1\r\nHost: 192.0.2.2:7412\r\n", 400}, /* kubelet */
        {true, FAR, " HTTP/1.1\r\nHost: kvd-0.kvd:7412\r\n", 401},
    };

    (void)state;
    secure();
    stub.auth_rc = KV_EDENIED;
    for (size_t c = 0; c < KV_ARRAY_COUNT(callers); c++) {
        for (size_t p = 0; p < KV_ARRAY_COUNT(paths); p++) {
            for (size_t m = 0; m < KV_ARRAY_COUNT(methods); m++) {
                route_check(&callers[c], methods[m], paths[p], p < 3);
            }
        }
    }
}

/* `head` is a request line from its target on, with headers; PORT is the listener's. */
static void local_check(const char *head, bool is_local)
{
    const char *port = strstr(head, "PORT");
    char request[1024];

    if (port != NULL) {
        snprintf(request, sizeof request, "GET %.*s%u%s\r\n" LAST, (int)(port - head),
                 head, edge.http_port, port + 4);
    } else {
        snprintf(request, sizeof request, "GET %s\r\n" LAST, head);
    }
    if (strcmp(ask(false, request), is_local ? "path=/x query=\n" : NOT_LOCAL) != 0) {
        fail_msg("%s gave %s", request, got);
    }
    stub.auth_rc = 0;
    assert_string_equal(ask(true, request), "path=/x query=\n");
    edge.e.tls.auth = RPC_AUTH_OFF;
    assert_string_equal(ask(false, request), "path=/x query=\n");
    edge.e.tls.auth = RPC_AUTH_REQUIRED;
}

static void loopback_needs_a_login_for_other_hosts_and_through_proxies(void **state)
{
#define FOR "/x HTTP/1.1\r\nHost: "
    static const char *const local[] = {
        FOR "localhost",     FOR "LocalHost:9000 ",
        FOR "kvd.localhost", FOR "127.0.0.1:PORT",
        FOR "127.0.1.1",     FOR "[::1]",
        FOR "[::1]:9000",    FOR "[::]:PORT",
        FOR "0.0.0.0:PORT",  FOR "DB1.example:PORT",
        "/x HTTP/1.0",       "http://localhost/x HTTP/1.1\r\nHost: other.example",
    };
    static const char *const not_local[] = {
        FOR "other.example:PORT",
        FOR "localhost.example",
        FOR "notlocalhost",
        FOR "127.0.0.1.example",
        FOR "192.0.2.2:PORT",
        FOR "[2001:db8::1]",
        FOR "db1.example",
        FOR "db1.example.org:PORT",
        FOR "localhost:x",
        "http://other.example/x HTTP/1.1\r\nHost: localhost",
        FOR "localhost\r\nForwarded: for=192.0.2.1",
        FOR "localhost\r\nX-Forwarded-For: 192.0.2.1",
        FOR "localhost\r\nx-forwarded-proto: https",
        FOR "localhost\r\nX-Real-IP: 192.0.2.1",
        "/x HTTP/1.0\r\nVia: 1.1 proxy",
    };
    char name[256], head[512];

    (void)state;
    secure();
    uv_http_name_add(http, "db1.example");
    for (size_t i = 0; i < KV_ARRAY_COUNT(local); i++) {
        local_check(local[i], true);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(not_local); i++) {
        local_check(not_local[i], false);
    }
    assert_int_equal(gethostname(name, sizeof name), 0);
    snprintf(head, sizeof head, FOR "%s:PORT", name);
    local_check(head, true);
    snprintf(head, sizeof head, FOR "%0300d.localhost", 0);
    local_check(head, false);
    assert_string_equal(ask(false, "GET /readyz" HOST "Via: 1.1 proxy\r\n" LAST),
                        "path=/readyz query=brief\n");
    assert_string_equal(
        ask(false, "GET /readyz?verbose" HOST "Via: 1.1 proxy\r\n" LAST), NOT_LOCAL);
}

/* `login` is what auth_http() must receive. NULL: the login is rejected before that. */
static void logs_in(const char *value, const char *login)
{
    char request[1024];

    stub.auth_asks = 0;
    snprintf(request, sizeof request, "GET /x" HOST "Authorization: %s\r\n" LAST,
             value);
    assert_string_equal(ask(true, request), login != NULL ? "path=/x query=\n" : WRONG);
    assert_int_equal(stub.auth_asks, login != NULL);
    if (login != NULL) {
        assert_string_equal(stub.login, login);
    }
    assert_null(memmem(http->conns[0].login, UV_HTTP_LOGIN_BYTES, "asic", 4));
}

static void a_login_is_read_as_the_rfc_says(void **state)
{
    static const char *const rows[][2] = {
        {"Basic YTpi", "a/b"},
        {"BASIC   YWI6Yw==", "ab/c"},
        {"Basic YWI6Y2Q= \t", "ab/cd"},
        {"Basic YWI6Y2Q", "ab/cd"},
        {"Basic Og==", "/"},
        {"Basic YTo=", "a/"},
        {"Basic YTp+Pj4/Pz8=", "a/~>>???"},
        {"Basic YWJj", NULL},
        {"Basic YTpi*", NULL},
        {"Basic YT pi", NULL},
        {"Basic =", NULL},
        {"Basic", NULL},
        {"BasicxYTpi", NULL},
        {"Bearer YTpi", NULL},
        {"Basic YTpi\r\nAuthorization: YTpi", NULL},
    };
    char value[UV_HTTP_LOGIN_BYTES + 2];

    (void)state;
    secure();
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        logs_in(rows[i][0], rows[i][1]);
    }
    snprintf(value, sizeof value, "Basic%*s", UV_HTTP_LOGIN_BYTES - 5, "YTpi");
    logs_in(value, "a/b");
    snprintf(value, sizeof value, "Basic%*s", UV_HTTP_LOGIN_BYTES - 4, "YTpi");
    logs_in(value, NULL);
}

static void a_login_counts_for_one_request_and_is_checked_once(void **state)
{
    struct remote g;

    (void)state;
    secure();
    remote_handshake(&g, root, edge.http_port);
    stub.laters = 5;
    remote_write(&g, "GET /later" HOST "Authorization: Basic YT");
    remote_write(&g, "pi\r\n\r\n");
    EDGE_UNTIL(&edge, remote_has(&g, "path=/later"));
    assert_int_equal(stub.auth_asks, 1);
    assert_string_equal(stub.login, "a/b");
    assert_null(memmem(http->conns[0].login, UV_HTTP_LOGIN_BYTES, "YTpi", 4));
    stub.auth_rc = KV_EDENIED;
    remote_write(&g, "GET /x" HOST "\r\n");
    EDGE_UNTIL(&edge, remote_has(&g, LOG_IN));
    assert_string_equal(stub.login, "/");
    assert_int_equal(edge.e.tls.handshakes, 1);
    remote_close(&g);
}

static void a_handshake_has_its_time_and_the_request_its_own(void **state)
{
    struct remote g;

    (void)state;
    secure();
    remote_handshake(&g, root, edge.http_port);
    ends_after(UV_HANDSHAKE_MS);
    remote_close(&g);
    remote_handshake(&g, root, edge.http_port);
    sweep_after(UV_HANDSHAKE_MS - 1);
    remote_send(&g);
    EDGE_UNTIL(&edge, edge.e.tls.handshakes == 1);
    ends_after(UV_HTTP_HEAD_MS);
    remote_close(&g);
}

static void what_is_no_tls_ends_the_connection(void **state)
{
    static const char line[] = "<4>tls=refused port=http other=127.0.0.1 why=\"";
    struct remote g;
    int fd = fd_dial(edge.http_port);

    (void)state;
    secure();
    fd_write(fd, "\x16\x03\x01\x01\x01");
    snprintf(got, sizeof got, "%0300d", 0);
    fd_write(fd, got);
    EDGE_UNTIL(&edge, http->conns[0].shut);
    assert_memory_equal(logged(), line, strlen(line));
    assert_int_equal(edge.e.tls.refusals, 1);
    close(fd);
    EDGE_UNTIL(&edge, http->count == 0);

    remote_handshake(&g, root, edge.http_port);
    remote_write(&g, "GET /livez" HOST "\r\n");
    g.end.out.data[g.end.out.len - 1] ^= 1;
    EDGE_UNTIL(&edge, remote_pump(&g)->has_ended);
    assert_int_equal(g.plain.len + http->requests, 0);
    remote_close(&g);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(each_refusal_says_why),
        T(the_date_has_the_format_of_the_rfc),
        T(no_refusal_of_head_has_content),
        T(path_and_head_may_be_so_long_and_no_longer),
        T(each_request_starts_with_a_clean_state),
        T(each_wait_has_its_own_time),
        T(a_connection_whose_calls_fail_ends_and_others_go_on),
        T(lingering_connections_are_evicted_when_full),
        T(one_more_than_may_be_ends_the_one_that_was_of_least_use),
        T(tls_on_a_plain_port_is_reported),
        T(pages_are_shown_by_auth_address_and_tls),
        T(every_route_and_method_for_every_caller),
        T(loopback_needs_a_login_for_other_hosts_and_through_proxies),
        T(a_login_is_read_as_the_rfc_says),
        T(a_login_counts_for_one_request_and_is_checked_once),
        T(a_handshake_has_its_time_and_the_request_its_own),
        T(what_is_no_tls_ends_the_connection),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_http_auth", tests, NULL, NULL);
}
