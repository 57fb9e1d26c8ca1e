/* tests/server/redis/test_redis_flow.c - flow control of the Redis front end: input,
 * work per event loop iteration, and replies. */
#include "common/base/step_size.h"
#include "server/request/conn.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_transcript.h"

enum {
    KEYS = 5,
    LARGE = 100 * 1000,
};

static struct redis *redis_of(struct net *net)
{
    return net->nodes[1].node->redis;
}

/* ---- order ---- */

/* Adds a command to `commands`, and to `want` what a single map of counters answers. */
static void command_draw(struct prng *prng, int counters[KEYS], struct buf *commands,
                         struct buf *want)
{
    int a = (int)prng_below(prng, KEYS), b = (a + 1) % KEYS;

    switch (prng_below(prng, 12)) {
    case 0:
        out_printf(commands, "echo %d\n", a);
        out_printf(want, " %d", a);
        break;
    case 1:
        out_printf(commands, "del %d %d\n", a, b);
        out_printf(want, " :%d", (counters[a] > 0) + (counters[b] > 0));
        counters[a] = counters[b] = 0;
        break;
    case 2:
        out_printf(commands, "mget none %d\n", a);
        out_printf(want, counters[a] > 0 ? " *2 _ %d" : " *2 _ _%.0d", counters[a]);
        break;
    case 3:
        out_printf(commands, "eval \"return redis.call('incr', %d)\" 0\n", a);
        out_printf(want, " :%d", ++counters[a]);
        break;
    case 4:
    case 5:
    case 6:
        out_printf(commands, "get %d\n", a);
        out_printf(want, counters[a] > 0 ? " %d" : " _%.0d", counters[a]);
        break;
    default:
        out_printf(commands, "incr %d\n", a);
        out_printf(want, " :%d", ++counters[a]);
    }
}

static void a_fragmented_pipeline_matches_a_sequential_model(void **state)
{
    enum {
        COUNT = 250
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct buf commands, want;
    int counters[KEYS] = {0};
    struct prng prng;

    buf_init(&commands, STEP_BYTES_MAX);
    buf_init(&want, STEP_BYTES_MAX);
    prng_init(&prng, 1);
    for (uint32_t most = 0; most <= 3; most++) {
        buf_reset(&commands);
        buf_reset(&want);
        for (int i = 0; i < COUNT; i++) {
            command_draw(&prng, counters, &commands, &want);
        }
        buf_append(&want, "", 1);
        step_size_set(most);
        for (size_t at = 0, len; at < commands.len; at += len) {
            len = 1 + prng_below(&prng, 200);
            len = KV_MIN(len, commands.len - at);
            net_send(net, c, commands.data + at, len);
            net_run_us(net, prng_below(&prng, 6000));
        }
        assert_string_equal(hear(net, c, COUNT), (const char *)want.data + 1);
    }
    step_size_set(0);
    buf_close(&commands);
    buf_close(&want);
}

/* 1 MiB of replies ends a batch: first with one command left, then with two. */
static void the_remainder_of_a_batch_is_resubmitted(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    step_size_set(1000 * 1000);
    assert_no_errors(net, c, send_step(net, c, "set {a}big <1048576*x>"));
    (void)send_step(net, c, "incr a ; get {a}big ; incr a");
    assert_string_equal(hear(net, c, 1), ":1");
    assert_true(hear_raw(net, c).len > KV_VALUE_BYTES_MAX);
    assert_string_equal(hear(net, c, 1), ":2");
    (void)send_step(net, c, "get {a}big ; ping ; incrby a 5 ; get a");
    assert_true(hear_raw(net, c).len > KV_VALUE_BYTES_MAX);
    assert_string_equal(hear(net, c, 3), "+PONG :7 7");
    step_size_set(0);
}

/* ---- input and work limits ---- */

/* Gives commands to the newest session without running the event loop. */
static void input_add(struct net *net, const char *step, uint32_t times)
{
    struct buf expanded, b;

    buf_init(&expanded, STEP_BYTES_MAX);
    buf_init(&b, STEP_BYTES_MAX);
    step_expand(&expanded, step);
    (void)step_encode(&b, (const char *)expanded.data);
    while (times-- > 0) {
        assert_true(
            redis_protocol.execute(redis_session_first(redis_of(net)), buf_bytes(&b)));
    }
    buf_close(&expanded);
    buf_close(&b);
}

static void reading_stops_and_goes_on_at_the_bounds_of_input(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    const struct redis_session *s;
    struct redis *redis;

    /* With its frames and its record each of these takes 64 KiB, or a byte less. */
    for (int less = 1; less >= 0; less--) {
        assert_no_errors(net, c, send_step(net, c, "ping"));
        redis = redis_of(net);
        s = redis_session_first(redis);
        input_add(net, less ? "select <65504*x>" : "select <65505*x>", 1);
        assert_int_equal(redis->in_bytes, REDIS_INPUT_BYTES_LEAST - less);
        assert_int_equal(redis_protocol.has_room(s), less);
        redis->bytes_max = redis->in_bytes + 1;
        assert_false(redis_protocol.is_full(s));
        redis->bytes_max--;
        assert_int_equal(redis_protocol.is_full(s), !less);
        redis->bytes_max = 2 * (size_t)REDIS_INPUT_BYTES_MAX;
        input_add(net, "select <65505*x>", 255);
        assert_int_equal(redis_protocol.is_full(s), !less);
        for (int i = 0; i < 256; i++) {
            assert_int_equal(hear_raw(net, c).data[0], '-');
        }
    }
}

static uint64_t commands_of_a_pass(struct net *net)
{
    uint64_t before = redis_of(net)->commands;

    redis_flush(net->nodes[1].node);
    return redis_of(net)->commands - before;
}

static void limits_commands_per_pass_and_work_per_iteration(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct node *n = net->nodes[1].node;

    step_size_set(1000 * 1000);
    assert_no_errors(net, c, send_step(net, c, "ping"));
    assert_int_equal(redis_deadline_ms(n), UINT64_MAX);
    input_add(net, "ping", 20000);
    assert_int_equal(redis_deadline_ms(n), 0);
    for (int i = 0; i < 7; i++) {
        assert_int_equal(commands_of_a_pass(net), 2048);
    }
    /* Each costs 256, its answer, and a quarter of its bytes: 4 MiB are 15769. */
    assert_int_equal(commands_of_a_pass(net), 15769 - 7 * 2048);
    assert_int_equal(commands_of_a_pass(net), 0);
    redis_flush_peers(n);
    assert_int_equal(commands_of_a_pass(net), 2048);
    assert_no_errors(net, c, 20000);

    input_add(net, "echo <500000*x>", 8);
    assert_int_equal(commands_of_a_pass(net), 7);
    assert_no_errors(net, c, 8);
    input_add(net, "script load --<30000*x>", 1);
    input_add(net, "ping", 1);
    assert_int_equal(commands_of_a_pass(net), 0);
    assert_in_range(redis_of(net)->loop_work, 66 * 30000, 67 * 30000);
    assert_no_errors(net, c, 2);
    step_size_set(0);
}

static void a_transaction_waits_for_memory_only_when_all_have_too_much(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (size_t less = 0; less <= 1; less++) {
        assert_no_errors(net, c, send_step(net, c, "multi ; echo <70000*x>"));
        /* What is queued, and the next command with its record. */
        redis_of(net)->bytes_max = (70024 + 5 + 21) / 2 - less;
        assert_int_equal(hear(net, c, send_step(net, c, "ping x"))[0],
                         less ? '-' : '+');
        assert_asks(c, "discard", "+OK");
        redis_of(net)->bytes_max = REDIS_INPUT_BYTES_MAX;
    }
}

/* ---- replies ---- */

/* The replies after a blocked write are buffered until they exceed the limit. */
static void without_room_reads_go_again_and_writes_wait(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (int i = 0; i < 6; i++) {
        say(net, c, "setrange k%d %d x\n", i, LARGE - 1);
    }
    assert_no_errors(net, c, 6);
    redis_of(net)->bytes_max = LARGE / 4;
    for (int round = 0; round < 2; round++) {
        net_hang(net, 1, true);
        (void)send_step(net, c, "incr n ; <6*get k# ; >echo last");
        net_run_ms(net, 50);
        assert_in_range(redis_of(net)->held_bytes, 0, LARGE + 100);
        net_hang(net, 1, false);
        assert_formatted(hear(net, c, 1), ":%d", round + 1);
        for (int i = 0; i < 6; i++) {
            assert_int_equal(hear_raw(net, c).len, LARGE + 11);
        }
        assert_string_equal(hear(net, c, 1), "last");
    }

    step_size_set(1000 * 1000);
    net_stall(c, true);
    c->queued = REDIS_UNREAD_BYTES_MAX - 100;
    say(net, c, "ping\n"); /* This reply reveals the unread output. */
    net_run_ms(net, 5);
    (void)send_step(net, c, "<6*getset k# small ; >ping");
    net_run_ms(net, 50);
    assert_in_range(redis_of(net)->held_bytes, 0, LARGE + 100);
    assert_asks(net_connect(net, 1), "strlen k5", ":100000");
    net_stall(c, false);
    net_run_ms(net, 2000);
    while (has_answer(net, c)) {
        assert_int_not_equal(hear_raw(net, c).data[0], '-');
    }
    assert_asks(c, "get k5", "small");
    step_size_set(0);
}

static void keys_that_find_no_room_say_why(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char step[500];
    struct redis *redis;

    (void)snprintf(step, sizeof step, "select 1 ; mset <200*#%0400d v >", 0);
    assert_no_errors(net, c, send_step(net, c, step));
    redis = redis_of(net);
    for (size_t more = 0; more <= 1; more++) {
        size_t others = 2 * redis->bytes_max - 100 * 1000 + more * 100001;

        redis->gathered_bytes += others;
        say(net, c, "keys 1?0*\nscan 0 count 1000\n");
        assert_int_equal(hear_raw(net, c).data[0], '*');
        if (more) {
            assert_string_equal(hear(net, c, 1),
                                "-TRYAGAIN the node's memory for replies is used up");
        } else {
            assert_int_equal(hear_raw(net, c).data[0], '*');
        }
        redis->gathered_bytes -= others;
        net_run_ms(net, 10);
    }
    assert_int_equal(redis->gathered_bytes, 0);
}

static void messages_of_a_turn_have_a_bound_together(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *subs[5];
    const size_t note = strlen("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n");
    struct conns_stats conns;
    uint32_t open = 0;

    for (size_t i = 0; i < KV_ARRAY_COUNT(subs); i++) {
        subs[i] = net_connect(net, 1);
        (void)ask(net, subs[i], "subscribe c");
    }
    redis_of(net)->bytes_max = note; /* Four times as much may go. */
    assert_asks(c, "publish c m", ":5");
    net_run_ms(net, 10);
    assert_asks(c, "publish c m", ":4");
    net_run_ms(net, 10);
    for (size_t i = 0; i < KV_ARRAY_COUNT(subs); i++) {
        if (subs[i]->open) {
            open++;
            assert_string_equal(hear(net, subs[i], 2), "*3 message c m *3 message c m");
        }
    }
    conns_stats_get(net->nodes[1].node->conns, &conns);
    assert_int_equal(open, 4);
    assert_int_equal(conns.closed_slow, 1);
}

static void many_subscriptions_in_one_turn_reach_the_others(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2);
    char step[600];

    (void)ask(net, a, "psubscribe first");
    net_run_ms(net, 10);
    (void)snprintf(step, sizeof step, "subscribe <2500*#%0500d >", 0);
    (void)send_step(net, a, step);
    assert_no_errors(net, a, 2500);
    net_run_ms(net, 10);
    assert_has(ask(net, b, "info stats"), "pubsub_channels:2500\r\n");
}

/* ---- CLUSTER INFO ---- */

static void cluster_info_counts_nodes_by_their_state(void **state)
{
    static const struct {
        uint8_t second, third;
        bool is_third_reader;
        const char *state, *known;
    } rows[] = {
        /* The second one is silent. */
        {MAP_HERE, MAP_LEAVING, false, "state:ok", "known_nodes:2"},
        {MAP_HERE, MAP_JOINING, false, "state:fail", "known_nodes:1"},
        {MAP_HERE, MAP_HERE, true, "state:fail", "known_nodes:2"},
        {MAP_LEAVING, MAP_HERE, true, "state:fail", "known_nodes:2"},
        {MAP_JOINING, MAP_HERE, true, "state:ok", "known_nodes:2"},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct map_node *nodes = net->nodes[1].node->map.nodes;

    net_kill(net, 2);
    net_run_ms(net, 2000);
    assert_no_errors(net, c, send_step(net, c, "ping"));
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const char *said;

        nodes[1].state = rows[i].second;
        nodes[2].state = rows[i].third;
        nodes[2].is_reader = rows[i].is_third_reader;
        input_add(net, "cluster info", 1);
        assert_int_equal(commands_of_a_pass(net), 1);
        nodes[1].state = nodes[2].state = MAP_HERE;
        nodes[2].is_reader = false;
        said = hear(net, c, 1);
        assert_has(said, rows[i].state);
        assert_has(said, rows[i].known);
    }
}

REDIS_TESTS_MAIN(REDIS_TEST(a_fragmented_pipeline_matches_a_sequential_model),
                 ALONE_TEST(the_remainder_of_a_batch_is_resubmitted),
                 ALONE_TEST(reading_stops_and_goes_on_at_the_bounds_of_input),
                 ALONE_TEST(limits_commands_per_pass_and_work_per_iteration),
                 ALONE_TEST(a_transaction_waits_for_memory_only_when_all_have_too_much),
                 ALONE_TEST(without_room_reads_go_again_and_writes_wait),
                 ALONE_TEST(keys_that_find_no_room_say_why),
                 ALONE_TEST(messages_of_a_turn_have_a_bound_together),
                 REDIS_TEST(many_subscriptions_in_one_turn_reach_the_others),
                 REDIS_TEST(cluster_info_counts_nodes_by_their_state))
