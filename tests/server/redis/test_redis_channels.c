/* tests/server/redis/test_redis_channels.c - pub/sub across nodes: messages, subscriber
 * counts and keyspace notifications. */
#include "tests/lib/node_fixture.h"

static void a_message_reaches_the_subscribers_of_all_nodes(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2),
                      *c = net_connect(net, 3);

    say(net, a, "subscribe news news\nssubscribe news\n");
    assert_string_equal(
        hear(net, a, 3),
        "*3 subscribe news :1 *3 subscribe news :1 *3 ssubscribe news :1");
    assert_has(ask(net, b, "hello 3\npsubscribe n*"), ">3 psubscribe n* :1");
    net_run_ms(net, 10);
    assert_asks(c, "publish news 1\nspublish news 2\npublish nix 3\npublish x 4",
                ":2 :1 :1 :0");
    assert_string_equal(hear(net, a, 2), "*3 message news 1 *3 smessage news 2");
    assert_string_equal(hear(net, b, 2), ">4 pmessage n* news 1 >4 pmessage n* nix 3");
    assert_asks(c, "pubsub channels\npubsub numsub news x\npubsub numpat",
                "*1 news *4 news :1 x :0 :1");
    assert_has(ask(net, a, "ping\nget k"), "*2 pong  -ERR Can't execute 'get'");
    assert_asks(b, "get k", "_");
    assert_asks(
        a, "unsubscribe\nunsubscribe\nsunsubscribe news\nping",
        "*3 unsubscribe news :0 *3 unsubscribe _ :0 *3 sunsubscribe news :0 +PONG");
    net_disconnect(net, b);
    net_run_ms(net, 10);
    assert_asks(c, "publish news 5", ":0");
    assert_int_equal(net->nodes[3].node->redis->channels.count, 0);
}

static void counts_follow_nodes_that_go_and_come(void **state)
{
    struct net *net = *state;

    (void)ask(net, net_connect(net, 1), "subscribe a");
    for (int round = 0; round < 2; round++) {
        (void)ask(net, net_connect(net, 2), "subscribe a");
        net_run_ms(net, 10);
        assert_asks(net_connect(net, 3), "pubsub numsub a", "*2 a :2");
        net_kill(net, 2);
        net_run_ms(net, 100);
        assert_int_equal(net_start(net, 2), 0);
        net_run_ms(net, 2000);
        assert_asks(net_connect(net, 3), "pubsub numsub a", "*2 a :1");
        assert_asks(net_connect(net, 2), "pubsub numsub a", "*2 a :1");
    }
}

static void a_batch_publishes_only_if_it_is_applied(void **state)
{
    struct net *net = *state;
    struct net_client *sub = net_connect(net, follower_of(net, "k")),
                      *c = net_connect(net, 1);

    (void)ask(net, sub, "subscribe done");
    net_run_ms(net, 10);
    assert_has(ask(net, c, "multi\npublish done no\nset k x\nincr k\nexec"),
               "-EXECABORT");
    assert_has(ask(net, c, "multi\nset k v\npublish done yes\nexec"), "*2 +OK :1");
    assert_string_equal(hear(net, sub, 1), "*3 message done yes");
    (void)ask(net, sub, "ssubscribe shard");
    net_run_ms(net, 10);
    assert_has(
        ask(net, c,
            "select 1\nmulti\nspublish done 1\nspublish shard 2\npublish shard 3\n"
            "publish done 4\nexec"),
        "*4 :0 :1 :0 :1");
    assert_string_equal(hear(net, sub, 2), "*3 smessage shard 2 *3 message done 4");
    assert_asks(c,
                "multi\nspublish shard 5\nexec\neval \"return redis.call('spublish', "
                "'shard', 6)\" 0",
                "+OK +QUEUED *1 :1 :1");
    assert_string_equal(hear(net, sub, 2), "*3 smessage shard 5 *3 smessage shard 6");
}

static void a_subscriber_that_does_not_read_is_closed(void **state)
{
    struct net *net = *state;
    struct net_client *sub = net_connect(net, 1), *c = net_connect(net, 1);
    uint32_t sent = 0;

    (void)ask(net, sub, "subscribe big");
    net_stall(sub, true);
    for (; sub->open && sent < 40; sent++) {
        say_large(net, c, "publish", "big", KV_VALUE_BYTES_MAX);
        (void)hear(net, c, 1);
        net_run_ms(net, 5);
    }
    assert_in_range(sent, 8, 18);
    assert_asks(c, "publish big x", ":0");
}

static void changes_of_keys_are_told_to_who_names_them(void **state)
{
    struct net *net = *state;
    struct node *n = net->nodes[2].node;
    struct net_client *events = net_connect(net, 1), *space = net_connect(net, 2);
    struct net_client *all = net_connect(net, 2), *c = net_connect(net, 3);

    (void)ask(net, events, "subscribe __keyevent@11__:expired");
    (void)ask(net, space, "psubscribe __keyspace@*");
    (void)ask(net, all, "psubscribe *");
    assert_asks(c, "select 11\nset k v px 100", "+OK +OK");
    assert_string_equal(hear(net, events, 1), "*3 message __keyevent@11__:expired k");
    assert_has(hear(net, space, 3),
               "@11__:k expire *4 pmessage __keyspace@* __keyspace@11__:k expired");
    (void)ask(net, c, "script load return\nhset h a 1");
    assert_has(hear(net, space, 1), "@11__:h hset");
    assert_int_equal(net_put(net, 1, "plain", "v"), 0);
    assert_has(hear(net, space, 1), "@0__:plain set");
    assert_false(has_answer(net, all));

    n->hooks->history_reset(n, node_group(n, 1), true);
    net_run_ms(net, 100);
    assert_true(!space->open && all->open);
}

static void patterns_of_keys_are_few_and_others_cost_keys_nothing(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 1);

    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < REDIS_KEY_PATTERNS_MAX; i++) {
            say(net, a, "psubscribe __keyspace@0__:k%d other%d*\n", i, i);
        }
        assert_null(strchr(hear(net, a, 2 * REDIS_KEY_PATTERNS_MAX), '-'));
        assert_has(ask(net, b, "psubscribe __key*"), "64 keyspace patterns");
        assert_has(ask(net, b, "psubscribe __keyspace@0__:k63"), ":1");
        assert_asks(a, "reset", "+RESET");
        assert_int_equal(net->nodes[1].node->redis->key_patterns_count, 1);
        assert_int_equal(net_put(net, 2, "k63", "v"), 0);
        assert_has(hear(net, b, 1), "k63 set");
        assert_asks(b, "reset", "+RESET");
    }
}

/* Every node matches each message against each pattern on its event loop. */
static void what_patterns_cost_a_message_has_a_bound(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2);
    const int fitting = 128 * 1024 / EVAL_CHANNEL_BYTES_MAX;

    for (int i = 0; i < fitting; i++) {
        say(net, a, "psubscribe %0*d\n", EVAL_CHANNEL_BYTES_MAX, i);
    }
    for (int i = 0; i < fitting; i++) {
        assert_has(hear(net, a, 1), "*3 psubscribe");
    }
    net_run_ms(net, 100);
    assert_has(ask(net, b, "psubscribe one-more"), "a total of 131072 bytes");

    say(net, b, "eval \"for i = 1, 100 do redis.call('publish', '%0*d', 'm') end\" 0\n",
        EVAL_CHANNEL_BYTES_MAX, 7);
    assert_has(hear(net, b, 1), "nothing was changed");
    assert_asks(b, "eval \"return redis.call('publish', 'short', 'm')\" 0", ":0");
    net_run_ms(net, 100);
    assert_false(has_answer(net, a));

    assert_asks(a, "reset", "+RESET");
    net_run_ms(net, 100);
    assert_asks(b, "psubscribe one-more", "*3 psubscribe one-more :1");
}

static void client_info_counts_each_kind_of_subscription(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    (void)ask(net, c, "hello 3");
    say(net, c, "subscribe a\npsubscribe b c\nssubscribe d e f\n");
    assert_has(hear(net, c, 6), "psubscribe c :3 >3 ssubscribe d :1");
    assert_has(ask(net, c, "client info"), " sub=1 psub=2 ssub=3 ");
}

static void frames_that_no_node_writes_are_refused(void **state)
{
    static const char *const bodies[] = {":0\r\n$1\r\na\r\n",
                                         ":4\r\n$1\r\na\r\n:1\r\n",
                                         ":0\r\n:1\r\n:1\r\n",
                                         ":4\r\n$1\r\na\r\n$0\r\n\r\n",
                                         ":5\r\n$8\r\n12345678\r\n$1\r\na\r\n",
                                         ":6\r\n$8\r\n12345678\r\n$0\r\n\r\n",
                                         ":0\r\n$1\r\na\r\n:-1\r\n"};
    struct net *net = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(bodies); i++) {
        assert_int_equal(
            redis_channels_take(net->nodes[1].node, 2, kv_bytes_str(bodies[i])),
            KV_EPROTO);
    }
}

REDIS_TESTS_MAIN(REDIS_TEST(a_message_reaches_the_subscribers_of_all_nodes),
                 REDIS_TEST(counts_follow_nodes_that_go_and_come),
                 REDIS_TEST(a_batch_publishes_only_if_it_is_applied),
                 REDIS_TEST(a_subscriber_that_does_not_read_is_closed),
                 REDIS_TEST(changes_of_keys_are_told_to_who_names_them),
                 REDIS_TEST(patterns_of_keys_are_few_and_others_cost_keys_nothing),
                 REDIS_TEST(what_patterns_cost_a_message_has_a_bound),
                 REDIS_TEST(client_info_counts_each_kind_of_subscription),
                 REDIS_TEST(frames_that_no_node_writes_are_refused))
