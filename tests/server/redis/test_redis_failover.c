/* tests/server/redis/test_redis_failover.c - clients that change nodes: SCAN behind a
 * load balancer, and Sentinel's announcements. */
#include <stdlib.h>

#include "server/peer/peers.h"
#include "tests/lib/node_fixture.h"

/* Returns the reply's key, or its error, and updates the cursor. */
static const char *scan_one(struct net *net, struct net_client *c, uint64_t *io_cursor)
{
    const char *said;

    say(net, c, "scan %llu count 1\n", (unsigned long long)*io_cursor);
    said = hear(net, c, 1);
    if (said[0] == '-') {
        return said;
    }
    *io_cursor = strtoull(said + strlen("*2 "), NULL, 10);
    assert_true(*io_cursor < (uint64_t)1 << 53);
    return strrchr(said, ' ') + 1;
}

/* Connects c[i] to node i + 1, in database 1, which gets the keys 0 to 9. */
static void connect_all(struct net *net, struct net_client *c[NODES])
{
    for (uint32_t i = 0; i < NODES; i++) {
        c[i] = net_connect(net, i + 1);
        assert_asks(c[i], "select 1", "+OK");
    }
    assert_no_errors(net, c[0], send_step(net, c[0], "mset <10*# v >"));
}

static void a_scan_continues_at_any_node(void **state)
{
    struct net *net = *state;
    struct net_client *c[NODES];
    uint64_t cursor = 0;

    connect_all(net, c);
    for (uint32_t i = 0; i < 10; i++) {
        assert_formatted(scan_one(net, c[i % NODES], &cursor), "%u", i);
    }
    assert_int_equal(cursor, 0);
    assert_int_equal(net->nodes[1].node->redis->cursor_next, 1);
}

static void a_scan_restarts_if_its_node_has_failed(void **state)
{
    struct net *net = *state;
    struct net_client *c[NODES];
    uint64_t cursor = 0, repeated;

    connect_all(net, c);
    assert_string_equal(scan_one(net, c[0], &cursor), "0");
    repeated = cursor;
    net_kill(net, 1);
    net_run_ms(net, 2000);
    for (uint32_t i = 0; i < 10; i++) {
        assert_formatted(scan_one(net, c[1 + i % 2], &cursor), "%u", i);
    }
    assert_int_equal(cursor, 0);
    assert_int_equal(net_start(net, 1), 0);
    net_run_ms(net, 2000);
    assert_string_equal(scan_one(net, c[1], &repeated), "0"); /* Node 1 is silent. */
}

static bool channels_lose(struct net *net, uint32_t from, uint32_t to,
                          struct kv_bytes frames)
{
    (void)net, (void)from, (void)to;
    for (size_t at = 0; at < frames.len;
         at += PEER_HEAD_BYTES + kv_get_u32le(frames.data + at + 8)) {
        if (frames.data[at + 5] == PEER_CHANNELS) {
            return true;
        }
    }
    return false;
}

/* Node 1 and node 2 cannot ask each other for a position. */
static void a_scan_that_keeps_losing_its_position_ends_with_an_error(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = NODES, .groups = 1, .replicas = 3});
    struct net_client *c[NODES];
    uint64_t cursor = 0;

    (void)state;
    net_start_ready(net);
    net->lose = channels_lose;
    connect_all(net, c);
    for (uint32_t i = 0; i < 4; i++) {
        assert_string_equal(scan_one(net, c[i % 2], &cursor), "0");
    }
    assert_has(scan_one(net, c[0], &cursor), "-ERR invalid cursor");
    net_free(net);
}

static struct net_client *sentinel_subscribe(struct net *net, uint32_t node)
{
    struct net_client *c = net_connect(net, node);

    assert_asks(c, "subscribe +switch-master", "*3 subscribe +switch-master :1");
    return c;
}

static void each_survivor_announces_a_failure_once(void **state)
{
    struct net *net = *state;
    struct net_client *b = sentinel_subscribe(net, 2), *c = sentinel_subscribe(net, 3);
    struct net_client *other = net_connect(net, 2);

    assert_asks(other, "psubscribe *", "*3 psubscribe * :1");
    for (int round = 0; round < 2; round++) {
        net_kill(net, 1);
        net_run_ms(net, 3500);
        assert_true(has_answer(net, b) && has_answer(net, c));
        assert_string_equal(hear(net, b, 1),
                            "*3 message +switch-master mymaster node1 1001 node2 1002");
        assert_string_equal(hear(net, c, 1),
                            "*3 message +switch-master mymaster node1 1001 node3 1003");
        net_run_ms(net, 4000);
        assert_int_equal(net_start(net, 1), 0);
        net_run_ms(net, 4000);
        assert_false(has_answer(net, b) || has_answer(net, c) ||
                     has_answer(net, other));
    }
}

static void a_node_in_a_minority_announces_nothing(void **state)
{
    struct net *net = *state;
    struct net_client *a = sentinel_subscribe(net, 1), *b = sentinel_subscribe(net, 2);

    net_cut(net, 1, 2, true);
    while (peers_silent_ms(net->nodes[1].node, 2) < 1800) {
        net_run_ms(net, 10);
    }
    /* Node 3 still counts as reachable when node 2 is due to be announced. */
    assert_asks(net_connect(net, 3), "publish news 1", ":0");
    net_run_ms(net, 10);
    net_cut(net, 1, 3, true);
    net_run_ms(net, 5000);
    assert_has(hear(net, b, 1), "mymaster node1 1001 node2 1002");
    net_isolate(net, 1, false);
    net_run_ms(net, 5000);
    assert_false(has_answer(net, a) || has_answer(net, b));
}

REDIS_TESTS_MAIN(
    REDIS_TEST(a_scan_continues_at_any_node),
    REDIS_TEST(a_scan_restarts_if_its_node_has_failed),
    cmocka_unit_test(a_scan_that_keeps_losing_its_position_ends_with_an_error),
    REDIS_TEST(each_survivor_announces_a_failure_once),
    REDIS_TEST(a_node_in_a_minority_announces_nothing))
