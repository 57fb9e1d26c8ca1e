/* tests/server/test_http_auth.c - HTTP clients on nodes with authentication. */
#include "common/tls/base64.h"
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

REDIS_TESTS_MAIN(AUTH_TEST(each_request_runs_as_the_user_of_its_own_header),
                 AUTH_TEST(wrong_credentials_close_the_connection),
                 AUTH_TEST(a_password_is_checked_once_and_before_the_body),
                 AUTH_TEST(revocations_reach_open_connections),
                 AUTH_TEST(requests_are_audited),
                 OPTIONAL_AUTH_TEST(tls_needs_no_host_check_but_refuses_web_pages))
