/* tests/server/http/test_http_monitoring.c - the monitoring port: requests, refusals,
 * timeouts and limits. test_http_auth.c has its access control. */
#include <openssl/evp.h>

#include "server/admin/page.h"
#include "server/http/http_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"

#define LIVEZ "GET /livez" WEB_HOST "\r\n"
#define LAST  "Connection: close\r\n\r\n"

/* Returns all that the node sends for `request` before it closes the connection. */
static const char *exchange(struct net *net, const char *request)
{
    static char text[4096];
    struct net_client *c = web_monitor(net, 1, NULL);

    web_send(net, c, "%s", request);
    net_run_ms(net, 5);
    assert_false(c->open);
    assert_true(c->in.len > 9);
    (void)snprintf(text, sizeof text, "%.*s", (int)c->in.len - 9,
                   (char *)c->in.data + 9);
    net_disconnect(net, c);
    return text;
}

static void assert_closes_after(struct net *net, struct net_client *c, uint64_t ms)
{
    net_run_ms(net, ms - 50);
    assert_true(c->open);
    net_run_ms(net, 100);
    assert_false(c->open);
}

/* ---- requests ---- */

static void a_response_has_a_date_and_security_headers(void **state)
{
    const char *response =
        web_ask(*state, web_monitor(*state, 1, NULL), "GET /livez", "", "");
    char date[HTTP_DATE_BYTES];

    assert_memory_equal(response, "200 OK\r\nDate: ", 14);
    assert_string_equal(strstr(response, " GMT\r\n") + 6,
                        "Content-Type: text/plain; charset=utf-8\r\n"
                        "Content-Security-Policy: default-src 'none'\r\n"
                        "Cache-Control: no-store\r\n"
                        "X-Content-Type-Options: nosniff\r\n"
                        "Content-Length: 3\r\n\r\nok\n");
    http_response_date(784111777000, date);
    assert_string_equal(date, "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\n");
}

/* Source: W3C, Content Security Policy Level 3, 2.3.1. */
static void a_browser_gets_the_page_with_the_hash_of_its_script(void **state)
{
    const char *page = (const char *)page_html().data;
    const char *script = strstr(page, "<script>") + 8;
    struct net *net = *state;
    struct net_client *c = web_monitor(net, 1, NULL);
    char want[PAGE_POLICY_BYTES];
    uint8_t hash[32], digits[48];

    assert_int_equal(EVP_Digest(script, (size_t)(strstr(page, "</script>") - script),
                                hash, NULL, EVP_sha256(), NULL),
                     1);
    assert_int_equal(EVP_EncodeBlock(digits, hash, sizeof hash), 44);
    snprintf(want, sizeof want,
             "default-src 'none'; script-src 'sha256-%s'; style-src 'unsafe-inline'; "
             "img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; "
             "frame-ancestors 'none'; require-trusted-types-for 'script'\r\n",
             digits);
    assert_response(
        web_ask(net, c, "GET /?a", "accept: a, text/html\r\nAccept: b\r\n", ""), 200,
        want);
    assert_response(web_ask(net, c, "GET /", "Accept: text/htm\r\n", ""), 404, "");
    assert_response(web_ask(net, c, "GET /", "X-Accept: text/html\r\n", ""), 404, "");
    assert_response(web_ask(net, c, "GET /livez", "Accept: text/html\r\n", ""), 200,
                    "ok\n");
}

static void every_form_of_a_probe_is_understood(void **state)
{
    static const char *const rows[][2] = {
        {"GET /livez HTTP/1.0\n\n", "\r\n\r\nok\n"},
        {"\r\nGET /livez HTTP/1.0\r\nHost: x\n\n", "\r\n\r\nok\n"},
        {"GET /livez HTTP/1.1\r\nHOST:\r\n" LAST, "\r\n\r\nok\n"},
        {"GET /livez HTTP/1.1\r\nhost:  [::1]:7412 \r\n" LAST, "\r\n\r\nok\n"},
        {"GET HTTPS://a:80/readyz?verbose" WEB_HOST LAST, "[+]disk"},
        {"GET http://a?q" WEB_HOST "Accept: text/html\r\n" LAST, "text/html"},
        {"GET /livez" WEB_HOST "Connection: upgrade\r\nUpgrade: a\r\n\r\n", "close"},
        {"GET /livez" WEB_HOST "Origin: a\r\nOrigin: b\r\n" LAST, "\r\n\r\nok\n"},
        {"OPTIONS /health HTTP/1.0\r\n\r\n", "Allow: GET, HEAD, OPTIONS\r\n"},
        {"GET /livez HTTP/1.0\r\nConnection: keep-alive\r\n\r\nGET / HTTP/1.0\n\n",
         "Connection: keep-alive\r\n"},
    };
    const char *response;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_response(exchange(*state, rows[i][0]), 200, rows[i][1]);
    }
    response = exchange(*state, "HEAD /livez HTTP/1.0\r\n\r\n");
    assert_response(response, 200, "Content-Length: 3\r\n");
    assert_string_equal(web_body(response), "");
}

static void pipelined_requests_keep_their_order_while_one_waits(void **state)
{
    static const char text[] =
        LIVEZ "GET /v1/cluster" WEB_HOST "\r\nGET /v1/slot?n=7" WEB_HOST "\n";
    struct net *net = *state;
    struct net_client *c = web_monitor(net, 1, NULL);

    /* A node that is still reading would take a half-close for a disconnect. */
    web_send(net, c, "GET /v1/cluster" WEB_HOST "\r\n");
    net_run_ms(net, 1);
    assert_false(c->reading);
    assert_response(web_hear(net, c), 200, "'verdict':");
    for (size_t piece = 1; piece < 4 * sizeof text; piece *= 3) {
        for (size_t at = 0; at < strlen(text); at += piece) {
            net_send(net, c, text + at, KV_MIN(piece, strlen(text) - at));
        }
        assert_response(web_hear(net, c), 200, "ok\n");
        assert_response(web_hear(net, c), 200, "'verdict':");
        assert_response(web_hear(net, c), 200, "'slot':7");
        net_run_ms(net, 30000); /* The report grows too old. */
        assert_true(c->reading);
    }
}

static void a_refusal_says_why_and_closes_the_connection(void **state)
{
    static const struct {
        const char *text;
        int status;
        const char *part;
    } rows[] = {
        {"PUT /x" WEB_HOST "\r\n" LIVEZ, 405,
         "\n405 Method Not Allowed: this path supports only GET and HEAD\n"},
        {"POST /readyz" WEB_HOST "\r\n", 405, "Allow: GET, HEAD, OPTIONS\r\n"},
        {"OPTIONS /metrics" WEB_HOST "\r\n", 405, "Allow: GET, HEAD\r\n"},
        {"CONNECT x:1" WEB_HOST "\r\n", 405, "this path"},
        {"BREW /x", 405, "this port"},
        {"\x93\x01\x02\x03", 405, "this port"},
        {"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 400, "malformed"},
        {"GET /x HTTP/3.7\r\n", 400, "malformed"},
        {"GET /x HTTP/1.1\r\nHost x\r\n\r\n", 400, "malformed"},
        {"GET ftp://a/x" WEB_HOST "\r\n", 400, "slash"},
        {"GET http:///x" WEB_HOST "\r\n", 400, "slash"},
        {"GET /x HTTP/1.1\r\nHosts: x\r\nGhost: x\r\n\r\n", 400, "one valid Host"},
        {"GET /x HTTP/1.0\r\nHost: x\r\nhost: x\r\n\r\n", 400, "one valid Host"},
        {"GET /x HTTP/1.1\r\nHost: x\ty\r\n\r\n", 400, "one valid Host"},
        {"GET /x HTTP/1.1\r\nHost: @x\r\n\r\n", 400, "one valid Host"},
        {"GET /x" WEB_HOST "Content-Length: 1\r\n\r\nx", 413, "bodies"},
        {"GET /x" WEB_HOST "Transfer-Encoding: chunked\r\n\r\n", 413, "bodies"},
        {"HEAD /x" WEB_HOST "\r\n\x01", 404, "\r\n\r\n405 "},
    };
    struct net *net = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const char *response = exchange(net, rows[i].text);

        assert_response(response, rows[i].status, rows[i].part);
        assert_null(strstr(response, "200 OK"));
    }
    assert_string_equal(web_body(exchange(net, "HEAD /x HTTP/x")), "");
    assert_int_equal(net_lines(net, "closed"), 0);
}

static void the_target_and_the_head_have_limits(void **state)
{
    static char text[2 * HTTP_HEAD_BYTES_MAX];
    int rest = HTTP_HEAD_BYTES_MAX - (int)strlen("GET /x" WEB_HOST "A: \r\n" LAST);

    for (int extra = 0; extra < 2; extra++) {
        (void)snprintf(text, sizeof text, "GET /%0*d" WEB_HOST LAST, 2047 + extra, 0);
        assert_response(exchange(*state, text), extra == 0 ? 404 : 414, "");
        (void)snprintf(text, sizeof text, "GET /x" WEB_HOST "A: %0*d\r\n" LAST,
                       rest + extra, 0);
        assert_response(exchange(*state, text), extra == 0 ? 404 : 431, "");
    }
    (void)snprintf(text, sizeof text, "GET /%0*d", HTTP_HEAD_BYTES_MAX, 0);
    assert_response(exchange(*state, text), 414, "URI Too Long");
}

/* ---- limits ---- */

static void each_wait_has_its_timeout(void **state)
{
    struct net *net = *state;
    struct net_client *c = web_monitor(net, 1, NULL);

    assert_closes_after(net, c, 10000);
    assert_int_equal(c->in.len, 0);

    c = web_monitor(net, 1, NULL);
    assert_response(web_ask(net, c, "GET /livez", "", ""), 200, "");
    assert_closes_after(net, c, 60000);
    assert_int_equal(c->in.len, c->at);

    c = web_monitor(net, 1, NULL);
    net_run_ms(net, 5000);
    web_send(net, c, "GET /livez" WEB_HOST);
    net_run_ms(net, 5000);
    web_send(net, c, "A: more input does not extend it\r\n");
    assert_closes_after(net, c, 5000);
    assert_response(web_hear(net, c), 408, "timed out");
    assert_null(http_session_first(net->nodes[1].node->http));
}

static void a_new_connection_evicts_the_least_recently_used(void **state)
{
    struct net *net = *state;
    struct net_client *c[CONN_MONITORING_MAX + 1];

    for (size_t i = 0; i < CONN_MONITORING_MAX; i++) {
        c[i] = web_monitor(net, 1, NULL);
    }
    assert_response(web_ask(net, c[0], "GET /livez", "", ""), 200, "");
    web_send(net, c[1], "GET /livez" WEB_HOST); /* Half a request is no use. */
    net_run_ms(net, 5);
    c[CONN_MONITORING_MAX] = web_monitor(net, 1, NULL);
    assert_response(web_ask(net, c[CONN_MONITORING_MAX], "GET /livez", "", ""), 200,
                    "");
    net_run_ms(net, 5);
    for (size_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        assert_int_equal(c[i]->open, i != 1);
        net_stall(c[i], true);
        web_send(net, c[i], LIVEZ);
    }
    net_run_ms(net, 5);

    /* Connections with unread output are not evicted. */
    c[1] = web_monitor(net, 1, NULL);
    assert_response(web_hear(net, c[1]), 503, "Content-Length: 0\r\n");
    net_run_ms(net, 5);
    for (size_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        assert_int_equal(c[i]->open, i != 1);
    }
}

static void a_slow_reader_gets_no_more_until_it_reads(void **state)
{
    struct net *net = *state;
    struct net_client *c = web_monitor(net, 1, NULL);

    net_stall(c, true);
    for (int i = 0; i < 100; i++) {
        web_send(net, c, "GET /index.html" WEB_HOST "\r\n");
    }
    net_run_ms(net, 100);
    assert_false(c->reading);
    assert_in_range(c->queued, 256 * 1024, 257 * 1024 + page_html().len);
    net_stall(c, false);
    assert_response(web_hear(net, c), 200, "text/html");
}

static void the_ports_share_no_limits_and_no_statistics(void **state)
{
    static const uint8_t put[512 * 1024] = {0x94, 0, 1,  0xa1, 'x', 0x91,
                                            0xc6, 0, 15, 0,    0};
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});
    struct conns_stats before, after;
    struct net_client *c;

    *state = net;
    net->nodes[1].config.max_connections = 20;
    net_start_ready(net);
    for (int i = 0; (c = net_connect(net, 1)) != NULL; i++) {
        net_send(net, c, put, i < 20 ? sizeof put : 1);
    }
    net_run_ms(net, 100);
    conns_stats_get(net->nodes[1].node->conns, &before);
    assert_true(before.input_bytes + sizeof put >
                net->nodes[1].config.memory_bytes_max / 8);
    c = web_monitor(net, 1, NULL);
    web_send(net, c, "GET /readyz" WEB_HOST "A: %08000d", 0);
    web_send(net, c, "\r\n\r\n");
    assert_response(web_hear(net, c), 200, "ok\n");
    assert_response(web_ask(net, c, "GET /metrics", "", ""), 200, "kvd_");
    assert_response(exchange(net, "BREW"), 405, "");
    conns_stats_get(net->nodes[1].node->conns, &after);
    assert_memory_equal(&before, &after, sizeof before);
    node_check(net->nodes[1].node, false);
}

REDIS_TESTS_MAIN(ALONE_TEST(a_response_has_a_date_and_security_headers),
                 ALONE_TEST(a_browser_gets_the_page_with_the_hash_of_its_script),
                 ALONE_TEST(every_form_of_a_probe_is_understood),
                 REDIS_TEST(pipelined_requests_keep_their_order_while_one_waits),
                 ALONE_TEST(a_refusal_says_why_and_closes_the_connection),
                 ALONE_TEST(the_target_and_the_head_have_limits),
                 ALONE_TEST(each_wait_has_its_timeout),
                 ALONE_TEST(a_new_connection_evicts_the_least_recently_used),
                 ALONE_TEST(a_slow_reader_gets_no_more_until_it_reads),
                 cmocka_unit_test_teardown(the_ports_share_no_limits_and_no_statistics,
                                           teardown))
