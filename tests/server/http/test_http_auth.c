/* tests/server/http/test_http_auth.c - HTTP clients on nodes with authentication. */
#include "common/tls/base64.h"
#include "server/http/http_basic.h"
#include "tests/lib/mem_store_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"
#include "tests/lib/node_http_fixture.h"

/* Returns the header line for "user:secret"; valid until the next call. */
static const char *basic(const char *credentials)
{
    static char line[256];
    char text[128];

    base64_encode(kv_bytes_str(credentials), text);
    (void)snprintf(line, sizeof line, "Authorization: Basic %s\r\n", text);
    return line;
}

static const char *put_as(struct net *net, struct net_client *c,
                          const char *credentials, const char *key)
{
    char request[64];

    (void)snprintf(request, sizeof request, "PUT /v1/kv/%s", key);
    return web_ask(net, c, request, credentials != NULL ? basic(credentials) : "", "v");
}

static struct auth_stats stats_of(struct net *net)
{
    struct auth_stats stats;

    auth_stats_get(net->nodes[1].node, &stats);
    return stats;
}

static bool is_audited(struct net *net, void *text)
{
    for (const struct mem_audit_file *f = net->nodes[1].store->audit; f != NULL;
         f = f->next) {
        if (f->len > 0 && memmem(f->data, f->len, text, strlen(text)) != NULL) {
            return true;
        }
    }
    return false;
}

static void each_request_runs_as_the_user_of_its_own_header(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "ann", "rw:a");
    user_put(net, "bob", "rw:b");
    c = connect_tls(net, 1, NULL);
    assert_response(put_as(net, c, "ann:" SECRET, "a"), 200, "");
    assert_response(put_as(net, c, "ann:" SECRET, "b"), 403, "ann lacks the write");
    assert_response(put_as(net, c, "bob:" SECRET, "a"), 403, "bob lacks the write");
    assert_response(put_as(net, c, "bob:" SECRET, "b"), 200, "");
    assert_response(put_as(net, c, NULL, "b"), 401, "WWW-Authenticate: Basic");

    c = connect_tls(net, 1, "ann");
    assert_response(put_as(net, c, NULL, "a"), 200, "");
    assert_response(put_as(net, c, "bob:" SECRET, "b"), 200, "");
    assert_response(put_as(net, c, NULL, "b"), 403, "ann lacks the write");
    assert_response(put_as(net, c, "bob:" SECRET, "b"), 200, "");
    assert_response(put_as(net, c, "bob:kvd_wrong", "b"), 401, "wrong user or secret");
}

static void wrong_credentials_close_the_connection(void **state)
{
    static const char *const lines[] = {
        "", "Authorization: Bearer abc\r\n", "Authorization:\r\n",
        "Authorization: Basic YW5u\r\n", "Authorization: Basic !\r\n"};
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "ann", "rw:a");
    for (size_t i = 0; i < KV_ARRAY_COUNT(lines); i++) {
        c = connect_tls(net, 1, i == 0 ? NULL : "ann");
        assert_response(web_ask(net, c, "GET /v1/openapi.json", lines[i], ""), 401,
                        "Basic cred");
        net_run_ms(net, 10);
        assert_false(c->open);
    }
    assert_response(put_as(net, connect_tls(net, 1, "eve"), NULL, "a"), 401,
                    "certificate of eve");
    assert_response(put_as(net, net_connect(net, 1), NULL, "a"), 403, "https://");
    assert_response(put_as(net, net_connect(net, 1), "ann:" SECRET, "a"), 403,
                    "unencrypted");
}

static void a_password_is_checked_once_and_before_the_body(void **state)
{
    static char value[100 * 1000];
    struct net *net = *state;
    struct net_client *c;
    uint64_t logins;

    user_store(net, "ann", with_secret(PASSWORD), "rw:a");
    logins = stats_of(net).logins;
    c = connect_tls(net, 1, NULL);
    web_send(net, c, "PUT /v1/kv/a" WEB_HOST "%sContent-Length: %zu\r\n\r\n",
             basic("ann:" PASSWORD), sizeof value);
    net_send(net, c, value, sizeof value);
    assert_response(web_hear(net, c), 200, "'rev':");
    for (int i = 0; i < 40; i++) {
        assert_response(put_as(net, c, "ann:" PASSWORD, "a"), 200, "");
    }
    assert_int_equal(stats_of(net).logins, logins + 1);
    assert_int_equal(stats_of(net).hashes, 1);

    /* A client may disconnect while its password is being hashed. */
    c = connect_tls(net, 1, NULL);
    web_send(net, c, "GET /v1/kv/a" WEB_HOST "%s\r\n", basic("ann:another password"));
    net_disconnect(net, c);
    net_run_ms(net, 200);
    assert_int_equal(stats_of(net).hashes, 2);
}

static void revocations_reach_open_connections(void **state)
{
    struct net *net = *state;
    struct user changed = with_secret(SECRET);
    struct net_client *c;
    const char *body = "{'key':'a','wait_ms':60000}";

    user_put(net, "ann", "*:a");
    c = connect_tls(net, 1, NULL);
    web_send(net, c,
             "POST /v1/kv.watch" WEB_HOST WEB_JSON "%sContent-Length: %zu\r\n\r\n%s",
             basic("ann:" SECRET), strlen(body), body);
    net_run_ms(net, 50);
    user_put(net, "ann", "w:a");
    assert_response(put_as(net, connect_tls(net, 1, "root"), NULL, "a"), 200, "");
    assert_response(web_hear(net, c), 200, "'events':[]");
    assert_response(web_ask(net, c, "GET /v1/kv/a", basic("ann:" SECRET), ""), 403,
                    "read");

    changed.secrets[0] = secret_of("kvd_new", 9);
    user_store(net, "ann", changed, "w:a");
    net_run_ms(net, 10);
    assert_false(c->open);
    assert_response(put_as(net, connect_tls(net, 1, NULL), "ann:" SECRET, "a"), 401,
                    "");
    assert_response(put_as(net, connect_tls(net, 1, NULL), "ann:kvd_new", "a"), 200,
                    "");
}

static void requests_are_audited(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "ann", "rwU:a");
    c = connect_tls(net, 1, NULL);
    assert_response(put_as(net, c, "ann:" SECRET, "a/audited"), 200, "");
    assert_response(put_as(net, c, "ann:" SECRET, "b/denied"), 403, "");
    assert_true(net_run_until(net, is_audited, (char[]){"\"a/audited\""}, PATIENCE_MS));
    assert_true(net_run_until(net, is_audited, (char[]){"\"b/denied\""}, 120 * 1000));
}

static void tls_needs_no_host_check_but_refuses_web_pages(void **state)
{
    struct net *net = *state;
    struct net_client *c = connect_tls(net, 1, NULL);

    web_send(net, c, "GET /v1/kv/a HTTP/1.1\r\nHost: lb.example\r\n\r\n");
    assert_response(web_hear(net, c), 404, "NOT_FOUND");
    assert_response(web_ask(net, c, "GET /v1/kv/a", "Origin: null\r\n", ""), 403,
                    "web pages");
    c = net_connect(net, 1);
    web_send(net, c, "GET /v1/kv/a HTTP/1.1\r\nHost: lb.example\r\n\r\n");
    assert_response(web_hear(net, c), 403, "lb.example");
    assert_response(put_as(net, c, NULL, "a"), 200, "");
}

static void basic_credentials_are_decoded_as_the_rfc_says(void **state)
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
    };
    uint8_t space[HTTP_LOGIN_BYTES];
    char text[HTTP_LOGIN_BYTES + 2];
    struct kv_bytes user, secret;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(
            http_basic_decode(kv_bytes_str(rows[i][0]), space, &user, &secret),
            rows[i][1] != NULL);
        if (rows[i][1] != NULL) {
            assert_formatted(rows[i][1], "%.*s/%.*s", (int)user.len,
                             (const char *)user.data, (int)secret.len,
                             (const char *)secret.data);
        }
    }
    for (int extra = 0; extra < 2; extra++) {
        (void)snprintf(text, sizeof text, "Basic%*s", HTTP_LOGIN_BYTES - 5 + extra,
                       "YTpi");
        assert_int_equal(http_basic_decode(kv_bytes_str(text), space, &user, &secret),
                         extra == 0);
    }
}

/* ---- the monitoring port ---- */

/* Sends one request on a new connection. `head` lacks the method and the last CRLF. */
static const char *monitor_get(struct net *net, bool is_tls, bool is_loopback,
                               const char *head)
{
    const struct env_from from = {
        .address = "192.0.2.1", .is_tls = is_tls, .is_loopback = is_loopback};
    struct net_client *c = web_monitor(net, 1, &from);
    const char *response;

    web_send(net, c, "GET %s\r\n\r\n", head);
    response = web_hear(net, c);
    net_disconnect(net, c);
    return response;
}

static void monitoring_depends_on_the_mode_the_address_and_tls(void **state)
{
    static const struct {
        enum rpc_auth_state auth;
        bool is_tls, is_loopback;
        const char *target;
        int status;
        const char *part;
    } rows[] = {
        {RPC_AUTH_OFF, false, false, "/v1/status", 200, "'node':1"},
        {RPC_AUTH_OPTIONAL, false, false, "/v1/status", 200, "'node':1"},
        {RPC_AUTH_OPTIONAL, false, false, "/readyz", 503, "[-]running"},
        {RPC_AUTH_OPTIONAL, true, false, "/v1/status", 200, "'node':1"},
        {RPC_AUTH_REQUIRED, false, true, "/v1/status", 200, "'node':1"},
        {RPC_AUTH_REQUIRED, false, true, "/readyz?verbose", 503, "[-]running"},
        {RPC_AUTH_REQUIRED, false, false, "/livez?verbose", 200, "ok"},
        {RPC_AUTH_REQUIRED, false, false, "/readyz?a", 503, "\r\n\r\nreadyz check"},
        {RPC_AUTH_REQUIRED, false, false, "/health", 503, "\r\n\r\nreadyz check"},
        {RPC_AUTH_REQUIRED, false, false, "/health?a&verbose", 400, "requires TLS"},
        {RPC_AUTH_REQUIRED, false, false, "/metrics", 400, "requires TLS"},
        {RPC_AUTH_REQUIRED, true, false, "/livez", 200, "ok"},
        {RPC_AUTH_REQUIRED, true, false, "/readyz", 503, "\r\n\r\nreadyz check"},
        {RPC_AUTH_REQUIRED, true, true, "/readyz", 503, "[-]running"},
        {RPC_AUTH_REQUIRED, true, true, "/readyz?verbose", 401,
         "Basic realm='kvd'\r\n"},
        {RPC_AUTH_REQUIRED, true, true, "/metrics", 401, "authentication required"},
    };
    struct net *net = *state;
    struct node *n = net->nodes[1].node;

    node_stop(n); /* An unready node has details to hide. */
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char head[64];

        n->config.auth = rows[i].auth;
        (void)snprintf(head, sizeof head, "%s HTTP/1.0", rows[i].target);
        assert_response(monitor_get(net, rows[i].is_tls, rows[i].is_loopback, head),
                        rows[i].status, rows[i].part);
    }
}

static void monitoring_refuses_other_hosts_and_proxies_on_loopback(void **state)
{
#define FOR "/x HTTP/1.1\r\nHost: "
    static const char *const local[] = {
        FOR "localhost",
        FOR "LocalHost:9000 ",
        FOR "kvd.localhost",
        FOR "127.0.0.1:7412",
        FOR "127.0.1.1",
        FOR "[::1]",
        FOR "[::1]:9000",
        FOR "[::]:7412",
        FOR "0.0.0.0:7412",
        FOR "DB1.example:7412",
        FOR "bound.example:7412",
        FOR "node1:7412",
        "/x HTTP/1.0",
        "http://localhost/x HTTP/1.1\r\nHost: other.example",
    };
    static const char *const not_local[] = {
        FOR "other.example:7412",
        FOR "localhost.example",
        FOR "notlocalhost",
        FOR "127.0.0.1.example",
        FOR "192.0.2.2:7412",
        FOR "[2001:db8::1]",
        FOR "db1.example",
        FOR "db1.example.org:7412",
        FOR "localhost:x",
        "http://other.example/x HTTP/1.1\r\nHost: localhost",
        FOR "localhost\r\nForwarded: for=192.0.2.1",
        FOR "localhost\r\nX-Forwarded-For: 192.0.2.1",
        FOR "localhost\r\nx-forwarded-proto: https",
        FOR "localhost\r\nX-Real-IP: 192.0.2.1",
        "/x HTTP/1.0\r\nVia: 1.1 proxy",
    };
    struct net *net = *state;
    struct node_config *c = &net->nodes[1].node->config;
    char head[512];

    c->nodes[0].http_port = 7412;
    (void)snprintf(c->local_names[0], sizeof c->local_names[0], "db1.example");
    (void)snprintf(c->local_names[1], sizeof c->local_names[1], "bound.example");
    for (size_t i = 0; i < KV_ARRAY_COUNT(local); i++) {
        assert_response(monitor_get(net, false, true, local[i]), 404, "not found");
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(not_local); i++) {
        assert_response(monitor_get(net, false, true, not_local[i]), 421, "proxy");
    }
    assert_response(monitor_get(net, false, true, FOR "node2:7412"), 421, "");
    (void)snprintf(head, sizeof head, FOR "%0300d.localhost", 0);
    assert_response(monitor_get(net, false, true, head), 421, "");
    assert_response(monitor_get(net, false, true, "/readyz HTTP/1.0\r\nVia: a"), 200,
                    "");
}

static void a_monitoring_login_counts_for_one_request(void **state)
{
    struct net *net = *state;
    struct env_from from = from_of(net, NULL);
    struct net_client *c = web_monitor(net, 1, &from);
    uint32_t principals;

    user_store(net, "ann", with_secret(PASSWORD), "rw:a");
    net_run_ms(net, 10);
    principals = stats_of(net).principals;
    web_send(net, c, "GET /v1/cluster" WEB_HOST "%s\r\nGET /livez" WEB_HOST "\r\n",
             basic("ann:" PASSWORD));
    assert_response(web_hear(net, c), 200, "'verdict':");
    assert_response(web_hear(net, c), 200, "ok\n");
    assert_int_equal(stats_of(net).hashes, 1);
    assert_true(net_run_until(net, is_audited, (char[]){"\"http\""}, 120 * 1000));
    assert_response(web_ask(net, c, "GET /metrics", "", ""), 401, "required");

    assert_response(web_ask(net, web_monitor(net, 1, &from), "GET /metrics",
                            basic("ann:kvd_wrong"), ""),
                    401, "wrong user or secret");
    from = from_of(net, "root");
    c = web_monitor(net, 1, &from);
    assert_response(web_ask(net, c, "GET /metrics", "", ""), 200, "kvd_");
    assert_int_equal(stats_of(net).principals, principals);
    assert_response(
        web_ask(net, c, "GET /metrics", "Authorization:\r\nAuthorization:\r\n", ""),
        401, "");
}

REDIS_TESTS_MAIN(cmocka_unit_test(basic_credentials_are_decoded_as_the_rfc_says),
                 AUTH_TEST(monitoring_depends_on_the_mode_the_address_and_tls),
                 AUTH_TEST(monitoring_refuses_other_hosts_and_proxies_on_loopback),
                 AUTH_TEST(a_monitoring_login_counts_for_one_request),
                 AUTH_TEST(each_request_runs_as_the_user_of_its_own_header),
                 AUTH_TEST(wrong_credentials_close_the_connection),
                 AUTH_TEST(a_password_is_checked_once_and_before_the_body),
                 AUTH_TEST(revocations_reach_open_connections),
                 AUTH_TEST(requests_are_audited),
                 OPTIONAL_AUTH_TEST(tls_needs_no_host_check_but_refuses_web_pages))
