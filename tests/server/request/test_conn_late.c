/* tests/server/request/test_conn_late.c - which input counts as having waited during a
 * pause, and when a connection's writes are accepted again. */
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"
#include "tests/lib/node_pause_fixture.h"

#define REFUSED  "-TRYAGAIN " PAUSE_REFUSAL_TEXT
#define PUT_HEAD "PUT /v1/kv/k" WEB_HOST "Content-Length: 4\r\n\r\n"

static void idle_and_new_connections_write_at_once(void **state)
{
    struct net *net = *state;
    struct net_client *idle = net_connect(net, 1), *late = net_connect(net, 1);

    assert_asks(idle, "ping", "+PONG");
    say(net, late, "set k ");
    pause_all(net, 0);
    net_run_ms(net, 1);
    assert_asks(idle, "incr n", ":1");
    assert_asks(net_connect(net, 1), "incr n", ":2");
    assert_int_equal(net->nodes[1].node->pause.late_conns, 1);
    net_disconnect(net, late);
    net_run_ms(net, 1);
    assert_int_equal(net->nodes[1].node->pause.late_conns, 0);
}

static void an_immediate_retry_succeeds(void **state)
{
    struct net *net = *state;
    struct net_client *redis = net_connect(net, 1), *web = net_connect(net, 1);

    say(net, redis, "incr n\n");
    web_send(net, web, PUT_HEAD "late");
    pause_all(net, 0);
    assert_response(web_hear(net, web), 429, "paused");
    web_send(net, web, PUT_HEAD "anew");
    assert_string_equal(hear(net, redis, 1), REFUSED);
    assert_asks(redis, "incr n", ":1");
    assert_response(web_hear(net, web), 200, "");
}

static void connections_of_the_backlog_are_late(void **state)
{
    struct net *net = *state;
    struct net_client *busy, *idle;

    pause_all(net, 2);
    busy = net_connect(net, 1);
    idle = net_connect(net, 1);
    assert_asks(busy, "incr n", REFUSED);
    assert_asks(idle, "incr n", ":1");
}

static void a_request_that_was_half_read_is_refused(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "ping", "+PONG");
    say(net, c, "set k la");
    net_run_ms(net, 1);
    pause_all(net, 0);
    net_run_ms(net, 5000);
    assert_asks(c, "te", REFUSED);
}

static void pipelined_http_requests_are_all_refused(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    web_send(net, c, "GET /v1/kv/k" WEB_HOST "\r\n" PUT_HEAD "late" PUT_HEAD "late");
    pause_all(net, 0);
    assert_response(web_hear(net, c), 404, "");
    assert_response(web_hear(net, c), 429, "paused");
    assert_response(web_hear(net, c), 429, "paused");
}

/* Each command waits for the one before it, which the disk holds up. */
static void queued_redis_commands_are_refused(void **state)
{
    struct net *net = *state;
    struct net_client *open = net_connect(net, 1), *gone = net_connect(net, 1);

    assert_asks(open, "set a 0\nset b 0", "+OK +OK");
    net_hang(net, 1, true);
    say(net, open, "incr a\ntime\nset a late\n");
    say(net, gone, "incr b\ntime\nset b late\n");
    net_disconnect(net, gone);
    net_run_ms(net, 10);
    pause_all(net, 0);
    net_hang(net, 1, false);
    assert_has(hear(net, open, 3), REFUSED);
    net_run_ms(net, 1000);
    assert_asks(open, "mget a b", "*2 1 1");
}

static void input_behind_a_full_socket_is_late(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    say_large(net, c, "set", "k", 100000);
    pause_all(net, 0);
    assert_string_equal(hear(net, c, 1), REFUSED);
    net_run_ms(net, 300); /* A round trip to a distant client. */
    assert_asks(c, "set k late", REFUSED);
    net_run_ms(net, 1000);
    assert_asks(c, "set k new", "+OK");
}

REDIS_TESTS_MAIN(PAUSE_ALONE_TEST(idle_and_new_connections_write_at_once),
                 PAUSE_ALONE_TEST(an_immediate_retry_succeeds),
                 PAUSE_ALONE_TEST(connections_of_the_backlog_are_late),
                 PAUSE_ALONE_TEST(a_request_that_was_half_read_is_refused),
                 PAUSE_ALONE_TEST(pipelined_http_requests_are_all_refused),
                 PAUSE_ALONE_TEST(queued_redis_commands_are_refused),
                 PAUSE_ALONE_TEST(input_behind_a_full_socket_is_late))
