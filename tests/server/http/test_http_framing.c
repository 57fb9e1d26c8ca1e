/* tests/server/http/test_http_framing.c - HTTP on the client port: detection, framing,
 * routes, limits and requests from browsers. */
#include "server/http/http_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"

#define PUT     "PUT /v1/kv/k" WEB_HOST
#define CHUNKED PUT "Transfer-Encoding: chunked\r\n\r\n"

static struct conns_stats stats_of(struct net *net)
{
    struct conns_stats stats;

    conns_stats_get(net->nodes[1].node->conns, &stats);
    return stats;
}

static void send_in_pieces(struct net *net, struct net_client *c, const char *text,
                           size_t piece)
{
    for (size_t at = 0; at < strlen(text); at += piece) {
        net_send(net, c, text + at, KV_MIN(piece, strlen(text) - at));
        net_run_us(net, 300);
    }
}

static void assert_closed(struct net *net, struct net_client *c)
{
    net_run_ms(net, 20);
    assert_false(c->open);
    assert_int_equal(c->at, c->in.len);
    net_disconnect(net, c);
}

static void raw_values_are_stored_and_never_served_as_html(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    const char *said = web_ask(net, c, "PUT /v1/kv/a/b%20c?ttl_ms=500",
                               "Content-Type: text/html\r\n", "<html>");
    char line[64];

    (void)snprintf(line, sizeof line, "Kvd-Revision: %.30s\r\n",
                   web_field(said, "rev"));
    said = web_ask(net, c, "GET /v1/kv/a%2Fb%20c?level=stale", "Accept: text/html\r\n",
                   "");
    assert_response(said, 200, line);
    assert_has(said, "Content-Type: application/octet-stream\r\n");
    assert_has(said, "X-Content-Type-Options: nosniff\r\n");
    assert_has(said, "Cache-Control: no-store\r\n");
    assert_null(strstr(said, "Access-Control"));
    assert_string_equal(web_body(said), "<html>");
    assert_response(web_call(net, c, "kv.get", "{'key':'a/b c'}"), 200, "'ttl_ms':");
    assert_response(web_ask(net, c, "DELETE /v1/kv/a/b%20c", "", ""), 200,
                    "'deleted':true");
    assert_response(web_ask(net, c, "GET /v1/kv/a/b%20c", "", ""), 404, "NOT_FOUND");
    assert_response(web_ask(net, c, "PUT /v1/kv/empty", "", ""), 200, "'rev':");
    assert_response(web_ask(net, c, "GET /v1/kv/empty", "", ""), 200, "Length: 0\r\n");
    assert_response(web_ask(net, c, "GET /v1/openapi.json", "", ""), 200, "/v1/kv.put");

    assert_int_equal(net_put(net, 1, "k", "value"), 0);
    web_send(net, c, "HEAD /v1/kv/k" WEB_HOST "\r\n");
    net_run_ms(net, 20);
    assert_memory_equal(c->in.data + c->in.len - 13, "Length: 5\r\n\r\n", 13);
}

/* curl sends a query as it was typed. llhttp 8 accepts that, and llhttp 9 does not. */
static void a_target_may_have_bytes_outside_ascii(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_response(web_ask(net, c, "PUT /v1/kv/\xc3\xa9t\xc3\xa9", "", "summer"), 200,
                    "'rev':");
    assert_string_equal(web_body(web_ask(net, c, "GET /v1/kv/%C3%A9t%C3%A9", "", "")),
                        "summer");
    assert_response(web_ask(net, c, "GET \xc3\xa9/v1/kv/k", "", ""), 400, "malformed");
}

static void the_first_line_selects_the_protocol_in_any_pieces(void **state)
{
    struct net *net = *state;

    assert_int_equal(net_put(net, 1, "/v1/kv/k", "redis"), 0);
    assert_int_equal(net_put(net, 1, "k", "http"), 0);
    for (size_t piece = 1; piece < 30; piece++) {
        struct net_client *a = net_connect(net, 1), *b = net_connect(net, 1);

        send_in_pieces(net, a, "GET /v1/kv/k\r\nGET k\n", piece);
        assert_string_equal(hear(net, a, 2), "redis http");
        send_in_pieces(net, b, "GET /v1/kv/k" WEB_HOST "\r\n", piece);
        assert_string_equal(web_body(web_hear(net, b)), "http");
        net_disconnect(net, a);
        net_disconnect(net, b);
    }
    assert_int_equal(stats_of(net).input_bytes, 0);
}

static void pipelined_requests_run_in_order_in_any_pieces(void **state)
{
    static const char text[] =
        PUT "Content-Length: 3\r\n\r\none\r\n" /* An empty line may follow a body. */
            "GET /v1/kv/k" WEB_HOST "\r\n" CHUNKED
            "2;x=y\r\ntw\r\n1\r\no\r\n0\r\nTrailer: 1\r\n\r\n"
            "GET HTTP://127.0.0.1/v1/kv/k HTTP/1.1\r\nHost: proxy\r\n\r\n";
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (size_t piece = 1; piece < 2 * sizeof text; piece += 1 + piece / 4) {
        send_in_pieces(net, c, text, piece);
        assert_response(web_hear(net, c), 200, "'rev':");
        assert_string_equal(web_body(web_hear(net, c)), "one");
        assert_response(web_hear(net, c), 200, "'rev':");
        assert_string_equal(web_body(web_hear(net, c)), "two");
    }
    net_run_ms(net, CONN_PARTIAL_MS_MAX + 100);
    assert_true(c->open && c->reading);
    assert_int_equal(stats_of(net).input_bytes, 0);
}

static void connection_options_are_honored(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    web_send(net, c, PUT "Expect: 100-continue\r\nContent-Length: 1\r\n\r\n");
    assert_response(web_hear(net, c), 100, "Continue");
    web_send(net, c, "v");
    assert_response(web_hear(net, c), 200, "'rev':");
    assert_response(web_ask(net, c, "PUT /v1/kv/k",
                            "Connection: Upgrade, HTTP2-Settings\r\n"
                            "Upgrade: h2c\r\nHTTP2-Settings: AAMA\r\n",
                            "up"),
                    200, "'rev':");
    web_send(net, c, "GET /v1/kv/k HTTP/1.0\r\nConnection: keep-alive\r\n\r\n");
    assert_response(web_hear(net, c), 200, "Connection: keep-alive\r\n");
    web_send(net, c, "GET /v1/kv/k HTTP/1.0\r\n\r\n");
    assert_string_equal(web_body(web_hear(net, c)), "up");
    assert_closed(net, c);

    c = net_connect(net, 1);
    web_send(net, c, PUT "Connection: close\r\n\r\nDELETE /v1/kv/k" WEB_HOST "\r\n");
    assert_response(web_hear(net, c), 200, "Connection: close\r\n");
    assert_closed(net, c);
    assert_response(web_ask(net, net_connect(net, 1), "GET /v1/kv/k", "", ""), 200, "");
}

static void wrong_requests_get_their_cause_and_keep_the_connection(void **state)
{
    static const struct {
        const char *request, *headers, *body;
        int status;
        const char *part;
    } rows[] = {
        {"GET /", "", "", 404, "/v1/openapi.json"},
        {"GET /metrics", "", "", 404, "the --http port"},
        {"POST /v1/user.list", WEB_JSON, "", 404, "no path"},
        {"GET /v1/kv.put", "", "", 405, "Allow: POST\r\n"},
        {"POST /v1/kv/k", "", "", 405, "Allow: GET, HEAD, PUT, DELETE\r\n"},
        {"PUT /v1/openapi.json", "", "", 405, "Allow: GET, HEAD\r\n"},
        {"POST /v1/kv.range", "Content-Type: text/plain\r\n", "", 415, "--json"},
        {"POST /v1/kv.range", "", "", 415, "application/json"},
        {"POST /v1/kv.get", WEB_JSON, "{'key':", 400, "invalid JSON"},
        {"POST /v1/kv.get", WEB_JSON, "[[[[[[[[[[[[[[[[[[[[", 400, "nested"},
        {"POST /v1/kv.get", WEB_JSON, "{'key':''}", 400, "'outcome':'not_done'"},
        {"PUT /v1/kv/k?idem=a", "Idempotency-Key: b\r\n", "", 400, "differs"},
        {"PUT /v1/kv/k", "Idempotency-Key:\r\n", "", 400, "idem"},
        {"POST /v1/lock.revoke", WEB_JSON "Idempotency-Key: a\r\n",
         "{'name':'l','token':1}", 400, "Idempotency-Key"},
        {"GET /v1/kv/k", "Idempotency-Key: a\r\nContent-Encoding: gzip\r\n", "", 404,
         "NOT_FOUND"},
        {"GET /v1/kv/k", "Accept: a\r\nAccept: b\r\nVia: a\r\nVia: b\r\n", "", 404,
         "NOT_FOUND"},
        {"GET /v1/kv/k?nope=1", "", "", 400, "nope"},
        {"GET /v1/kv/k?fill_ms=100", "", "", 400, "change state"},
        {"GET /v1/kv/k?fence=%5B%22l%22,1%5D", "", "", 400, "change state"},
        {"POST /v1/kv.get", "content-type: Application/JSON ; charset=utf-8\r\n",
         "{'key':'k'}", 200, "'found':false"},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_response(web_ask(net, c, rows[i].request, rows[i].headers, rows[i].body),
                        rows[i].status, rows[i].part);
    }
}

static void malformed_and_oversized_requests_are_refused_at_once(void **state)
{
    static const struct {
        const char *text;
        int status;
        const char *part;
    } rows[] = {
        {"PUT /v1/kv/k HTTP/1.1\r\n\r\n", 400, "Host"},
        {"PUT /v1/kv/k HTTP/1.1\n", 400, "CRLF"},
        {"PUT /v1/kv/a b" WEB_HOST "\r\n", 400, "malformed"},
        {PUT "X: a\rContent-Length: 1\r\n", 400, "CRLF"},
        {PUT "no colon\r\n\r\n", 400, "malformed"},
        {PUT "Host: localhost\r\n\r\n", 400, "repeated"},
        {PUT "Content-Length: -1\r\n\r\n", 400, "malformed"},
        {PUT "Content-Length: 1\r\nContent-Length: 2\r\n\r\nab", 400, "malformed"},
        {PUT "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400,
         "Length"},
        {PUT "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 400, "chunked"},
        {CHUNKED "zz\r\n", 400, "chunked"},
        {CHUNKED "3\r\nhello0\r\n\r\n", 400, "chunked"},
        {CHUNKED "3\rXhel\r\n0\r\n\r\n", 400, "chunked"},
        {PUT "Content-Range: bytes 5-5/6\r\nContent-Length: 1\r\n\r\nv", 400, "whole"},
        {PUT "Content-Encoding: gzip\r\nContent-Length: 1\r\n\r\nv", 415, "compress"},
        {PUT "X-HTTP-Method-Override: DELETE\r\nContent-Length: 1\r\n\r\nv", 400,
         "itself"},
        {PUT "Idempotency-Key: a\r\nX-Idempotency-Key: b\r\n\r\n", 400, "repeated"},
        {PUT "Expect: 100-continue\r\nContent-Length: 1048577\r\n\r\n", 413, "1048576"},
        {"POST /v1/kv.put" WEB_HOST WEB_JSON "Content-Length: 4294967297\r\n\r\n", 413,
         "TOO_LARGE"},
        {PUT "If-Match: \"1\"\r\nContent-Length: 1\r\n\r\nv", 400, "if_rev"},
        {PUT "If-None-Match: *\r\nContent-Length: 1\r\n\r\nv", 400, "400 Bad Request"},
        {"DELETE /v1/kv/k" WEB_HOST "Content-Length: 2\r\n\r\n{}", 400, "no body"},
        {"POST /v1/kv.get?level=quorum" WEB_HOST WEB_JSON "Content-Length: 2\r\n\r\n{}",
         400, "has a query"},
        /* The body of a refused request is neither a command nor a request. */
        {"POST /" WEB_HOST "Content-Length: 9\r\n\r\nset k v\r\n", 404, "close"},
        {"POST /" WEB_HOST "Content-Length: 50\r\n\r\n" PUT "\r\n", 404, "close"},
    };
    static char chunk[HTTP_BODY_BYTES_MAX];
    struct net *net = *state;
    struct net_client *c;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        c = net_connect(net, 1);
        web_send(net, c, "%s", rows[i].text);
        assert_true(net_run_until(net, web_has_response, c, 5));
        assert_response(web_hear(net, c), rows[i].status, rows[i].part);
        assert_closed(net, c);
    }
    c = net_connect(net, 1);
    web_send(net, c, "GET /%020000d", 0);
    assert_response(web_hear(net, c), 431, "16 KiB");
    assert_closed(net, c);
    c = net_connect(net, 1);
    web_send(net, c, CHUNKED "fffffff\r\n");
    net_send(net, c, chunk, sizeof chunk);
    assert_response(web_hear(net, c), 413, "1 MiB");
    assert_closed(net, c);
    assert_response(web_ask(net, net_connect(net, 1), "GET /v1/kv/k", "", ""), 404, "");
}

static void slow_senders_are_disconnected(void **state)
{
    static const char *const texts[] = {"GET /v1", PUT, PUT "Content-Length: 2\r\n\r\n",
                                        PUT "Content-Length: 2\r\n\r\na"};
    struct net *net = *state;
    struct net_client *c[KV_ARRAY_COUNT(texts)];

    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        c[i] = net_connect(net, 1);
        web_send(net, c[i], "%s", texts[i]);
    }
    net_run_ms(net, CONN_PARTIAL_MS_MAX - 100);
    assert_int_equal(stats_of(net).open, KV_ARRAY_COUNT(texts));
    net_run_ms(net, 200);
    assert_int_equal(stats_of(net).open, 0);
    for (size_t i = 1; i < KV_ARRAY_COUNT(texts); i++) {
        assert_response(web_hear(net, c[i]), 408, "'TIMEOUT','message':'the ");
    }
    assert_null(http_session_first(net->nodes[1].node->http));
}

static void a_slow_reader_gets_no_more_until_it_reads(void **state)
{
    static char value[KV_VALUE_BYTES_MAX];
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    web_send(net, c, PUT "Content-Length: %zu\r\n\r\n", sizeof value);
    net_send(net, c, value, sizeof value);
    assert_response(web_hear(net, c), 200, "'rev':");
    net_stall(c, true);
    for (int i = 0; i < 4; i++) {
        web_send(net, c, "GET /v1/kv/k" WEB_HOST "\r\n");
    }
    net_run_ms(net, 200);
    assert_false(c->reading);
    assert_in_range(c->queued, sizeof value, sizeof value + 1000);
    net_stall(c, false);
    for (int i = 1; i < 4; i++) {
        assert_response(web_hear(net, c), 200, "Length: 1048576\r\n");
    }
}

static void web_pages_can_neither_read_nor_write(void **state)
{
    static const struct {
        const char *headers;
        int status;
    } rows[] = {
        {"Host: localhost\r\nOrigin: https://page.example", 403},
        {"Host: localhost\r\norigin: null", 403},
        {"Host: localhost\r\nOrigin:", 403},
        {"Host: localhost\r\nSec-Fetch-Site: cross-site", 403},
        {"Host: localhost\r\nSec-Fetch-Site: same-site", 403},
        {"Host: page.example:1001", 403},
        {"Host: 127.0.0.1.page.example", 403},
        {"Host: localhost.page.example", 403},
        {"Host: notlocalhost", 403},
        {"Host: localhost\r\nSec-Fetch-Site: none", 200},
        {"Host: localhost\r\nSec-Fetch-Mode: cors", 200},
        {"Host: LOCALHOST:8000", 200},
        {"Host: a.localhost", 200},
        {"Host: 10.0.0.1:7410", 200},
        {"Host: [::1]:7410", 200},
        {"Host: db.example:7410", 200},
        {"Host: node.example", 200},
        {"Host: kvd", 200},
        {"Host: KVD.default.svc:7410", 200},
        {"Host: lb.example", 200},
        {"Host: kvd.default", 403},
        {"Host: default.svc", 403},
        {"Host: kvd.page.example", 403},
        {"Host: kvd\r\nOrigin: http://kvd", 403},
    };
    struct net *net = *state;
    struct node *n = net->nodes[1].node;
    struct net_client *c = net_connect(net, 1);

    (void)snprintf(n->config.advertise, sizeof n->config.advertise, "db.example");
    (void)snprintf(n->config.allowed_hosts, sizeof n->config.allowed_hosts,
                   "kvd,kvd.default.svc, lb.example");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char value[64];
        bool is_found;

        assert_int_equal(net_put(net, 1, "k", "mine"), 0);
        (void)snprintf(n->nodes[0].host, sizeof n->nodes[0].host, "node.example");
        web_send(net, c, "GET /v1/kv/k HTTP/1.1\r\n%s\r\n\r\n", rows[i].headers);
        assert_response(web_hear(net, c), rows[i].status,
                        rows[i].status == 200 ? "mine" : "DENIED");
        web_send(net, c, "DELETE /v1/kv/k HTTP/1.1\r\n%s\r\n\r\n", rows[i].headers);
        assert_response(web_hear(net, c), rows[i].status, "");
        assert_int_equal(net_get(net, 1, "k", &is_found, value), 0);
        assert_int_equal(is_found, rows[i].status == 403);
    }
    web_send(net, c, "GET http://page.example:80/v1/kv/k" WEB_HOST "\r\n");
    assert_response(web_hear(net, c), 403, /* The name as the setting takes it. */
                    "page.example\\' is not a name of this cluster; add it to "
                    "--allowed-hosts");
    assert_null(strstr(web_ask(net, c, "OPTIONS /v1/kv/k", "Origin: null\r\n", ""),
                       "Access-Control"));
}

static void a_follower_names_the_node_that_leads_all_groups(void **state)
{
    struct net *net = net_new(&(struct net_options){
        .nodes = 3, .groups = 4, .replicas = 3, .colocates = true});
    char header[32];

    (void)state;
    net_start_ready(net);
    net_run_ms(net, 1000);
    (void)snprintf(header, sizeof header, "\nKvd-Leader: %u\r", net_leader(net, 1));
    for (uint32_t id = 1; id <= 3; id++) {
        const char *response =
            web_ask(net, net_connect(net, id), "PUT /v1/kv/k", "", "v");

        if (id == net_leader(net, 1)) {
            assert_null(strstr(response, "Kvd-Leader"));
        } else {
            assert_response(response, 200, header);
        }
    }
    net->nodes[1].node->config.spreads_leaders = true;
    net_run_ms(net, 10000);
    assert_response(web_ask(net, net_connect(net, 2), "GET /v1/kv/k", "", ""), 200,
                    "\nKvd-Leader: 0\r");
    net_free(net);
}

REDIS_TESTS_MAIN(cmocka_unit_test(a_follower_names_the_node_that_leads_all_groups),
                 ALONE_TEST(raw_values_are_stored_and_never_served_as_html),
                 ALONE_TEST(a_target_may_have_bytes_outside_ascii),
                 ALONE_TEST(the_first_line_selects_the_protocol_in_any_pieces),
                 ALONE_TEST(pipelined_requests_run_in_order_in_any_pieces),
                 ALONE_TEST(connection_options_are_honored),
                 ALONE_TEST(wrong_requests_get_their_cause_and_keep_the_connection),
                 ALONE_TEST(malformed_and_oversized_requests_are_refused_at_once),
                 ALONE_TEST(slow_senders_are_disconnected),
                 ALONE_TEST(a_slow_reader_gets_no_more_until_it_reads),
                 ALONE_TEST(web_pages_can_neither_read_nor_write))
