/* tests/server/redis/test_redis_order.c - the order of one connection's commands across
 * slots, and the SETs that are written together. */
#include <stdlib.h>

#include "common/base/step_size.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_transcript.h"

/* Returns the tag of a slot whose group `node` leads. Valid until the next call. */
static const char *tag_led_by(struct net *net, uint32_t node)
{
    static char tag[16];
    int i = 0;

    do {
        assert_true(i < 1000);
        (void)snprintf(tag, sizeof tag, "{%d}", i++);
    } while (leader_of(net, tag) != node);
    return tag;
}

/* Sends inline commands, with ^ and ~ replaced by tags of the nodes 1 and 3. */
static void say_tagged(struct net *net, struct net_client *c, const char *lines)
{
    struct buf b;

    buf_init(&b, STEP_BYTES_MAX);
    for (const char *at = lines; *at != '\0'; at++) {
        if (*at == '^' || *at == '~') {
            out_printf(&b, "%s", tag_led_by(net, *at == '^' ? 1 : 3));
        } else {
            buf_append(&b, at, 1);
        }
    }
    buf_append(&b, "\n", 1);
    net_send(net, c, b.data, b.len);
    buf_close(&b);
}

static const char *ask_tagged(struct net *net, struct net_client *c, const char *line)
{
    say_tagged(net, c, line);
    return hear(net, c, 1);
}

static bool holds_frames_to_node_3(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return frame->head.from == 1 && frame->head.to == 3;
}

/* ---- order ---- */

/* The first command cannot reach its leader, while the last one could commit. */
static void a_write_waits_for_the_earlier_commands_of_other_slots(void **state)
{
    static const struct {
        const char *commands, *replies;
        uint32_t count;
    } rows[] = {
        {"set ~data 1\nset ^ready 1", "+OK +OK", 2},
        {"set ~data 1 ex 99\nping\nincr ^ready", "+OK +PONG :1", 3},
        {"multi\nset ~data 1\nexec\nset ^ready 1", "+OK +QUEUED *1 +OK +OK", 4},
        {"del ~data ^other\nmulti\nincr ^ready\nexec", ":1 +OK +QUEUED *1 :1", 4},
        {"get ^other\nset ~data 1\nset ^ready 1", "_ +OK +OK", 3},
        {"set ^other 1\nincr ~data\nset ^ready 1", "+OK :2 +OK", 3},
        {"set ^ready 1\nset ~data 1\nset ^other 1\nset ~more 1", "+OK +OK +OK +OK", 4},
    };
    struct net *net = *state;
    struct net_client *writer = net_connect(net, 1), *reader = net_connect(net, 1);

    assert_asks(reader, "kvd level stale 10000", "+OK");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (i + 1 == KV_ARRAY_COUNT(rows)) {
            step_size_set(UINT32_MAX); /* Only one transaction holds back the first. */
        }
        net->hold = holds_frames_to_node_3;
        say_tagged(net, writer, rows[i].commands);
        net_run_ms(net, 50);
        assert_string_equal(ask_tagged(net, reader, "get ^ready"), "_");
        net_release(net);
        assert_string_equal(hear(net, writer, rows[i].count), rows[i].replies);
        assert_string_equal(ask_tagged(net, writer, "getdel ^ready"), "1");
    }
    step_size_set(0);
}

/* Another client writes the second key while the first write is delayed. */
static void a_read_waits_for_an_earlier_write_of_another_slot(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 1);

    net->hold = holds_frames_to_node_3;
    say_tagged(net, a, "set ~mine 1\nget ^yours");
    net_run_ms(net, 30);
    assert_string_equal(ask_tagged(net, b, "set ^yours 1"), "+OK");
    net_release(net);
    assert_string_equal(hear(net, a, 2), "+OK 1");
}

static void pairs_of_writes_to_one_key_keep_their_order(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_no_errors(net, c, send_step(net, c, "<20*set k# v ; ><20*del k# ; >ping"));
    for (int i = 0; i < 20; i++) {
        say(net, c, "zadd z%d 1 a\nzremrangebyscore z%d 1 1\n", i, i);
        say(net, c, "incrby n%d 2\nexpire n%d 0\n", i, i);
    }
    assert_no_errors(net, c, 80);
    assert_asks(c, "dbsize", ":0");
}

/* ---- SETs that are written together ---- */

static void a_load_of_sets_takes_one_transaction_per_96_keys_of_each_group(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    uint64_t one_us, begin_us = net->now_us;

    step_size_set(UINT32_MAX);
    assert_string_equal(ask_tagged(net, c, "set ~k v"), "+OK");
    one_us = net->now_us - begin_us;
    begin_us = net->now_us;
    assert_no_errors(net, c, send_step(net, c, "<768*set k# v ; >ping"));
    assert_in_range(net->now_us - begin_us, one_us, 3 * 3 * one_us);
    assert_asks(c, "dbsize\nget k0\nget k767", ":769 v v");
    step_size_set(0);
}

static void a_load_of_sets_succeeds_on_slow_disks(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    step_size_set(UINT32_MAX);
    net->disk_us = 600000;
    for (int i = 0; i < 3; i++) { /* The nodes measure their commits. */
        assert_asks(c, "set k v", "+OK");
    }
    assert_no_errors(net, c, send_step(net, c, "<200*set k# v ; >ping"));
    step_size_set(0);
}

static void a_load_of_sets_succeeds_on_narrow_links(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    step_size_set(UINT32_MAX);
    net->bytes_per_s = 100000;
    for (int i = 0; i < 300; i++) {
        say(net, c, "set k%d %02000d\n", i, i);
    }
    for (int i = 0; i < 300; i++) {
        assert_string_equal(hear(net, c, 1), "+OK");
    }
    step_size_set(0);
}

static void sets_of_few_groups_are_divided_at_the_limit_of_a_group(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (int i = 0; i < 600; i++) {
        say(net, c, "set %sk%d v\n", tag_led_by(net, i % 2 == 0 ? 1 : 3), i);
    }
    for (int i = 0; i < 600; i++) {
        assert_string_equal(hear(net, c, 1), "+OK");
    }
    assert_asks(c, "dbsize", ":600");
    assert_int_equal(net->nodes[1].node->redis->sets.keys.count, 0);
}

/* The loads overlap, and each of them is atomic. */
static void long_transactions_of_several_nodes_can_set_the_same_keys(void **state)
{
    struct net *net = *state;
    struct net_client *c[NODES];
    char step[64];

    step_size_set(UINT32_MAX);
    for (uint32_t i = 0; i < NODES; i++) {
        c[i] = net_connect(net, 1 + i);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        (void)snprintf(step, sizeof step, "<300*set k# %u ; >ping", i);
        (void)send_step(net, c[i], step);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        assert_no_errors(net, c[i], 301);
    }
    (void)snprintf(step, sizeof step, "%s", ask(net, c[0], "get k0"));
    assert_asks(c[0], "get k150", step);
    assert_asks(c[0], "get k299", step);
    step_size_set(0);
}

static void leaders_move(struct net *net, uint32_t from, uint32_t to)
{
    for (uint32_t id = 1; id <= GROUPS; id++) {
        if (net_leader(net, id) == from) {
            struct node *n = net->nodes[from].node;

            assert_int_equal(group_transfer(node_group(n, id), to), 0);
            node_group_touch(n, id);
        }
    }
}

/* The client's node gives up its groups at each moment of a long transaction, which
 * cannot follow them. */
static void sets_survive_a_change_of_their_coordinator(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    step_size_set(UINT32_MAX);
    for (uint32_t round = 0; round < 8; round++) {
        uint32_t count;
        char step[64];

        (void)snprintf(step, sizeof step, "<300*set k#%c v ; >ping", 'a' + round);
        count = send_step(net, c, step);
        net_run_us(net, round * (net->delay_us + net->disk_us / 2));
        leaders_move(net, 1, 2);
        assert_no_errors(net, c, count);
        assert_formatted(ask(net, c, "dbsize"), ":%u", 300 * (round + 1));
        leaders_move(net, 2, 1);
        net_run_ms(net, 100);
    }
    step_size_set(0);
}

static void many_clients_can_set_the_same_keys(void **state)
{
    struct net *net = *state;
    struct net_client *c[60];

    for (uint32_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        c[i] = net_connect(net, 1 + i % NODES);
    }
    net->disk_us = 10000;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        char step[64];

        (void)snprintf(step, sizeof step, "set k%u v ; <15*set k# v ; >ping", i % 15);
        (void)send_step(net, c[i], step);
    }
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        assert_no_errors(net, c[i], 17);
    }
}

static void sets_in_one_transaction_act_like_separate_ones(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *events = net_connect(net, 2);

    assert_asks(c, "hset a f 1\nset b 1 ex 100\nbf.add c x", ":1 +OK :1");
    net_run_ms(net, 50);
    (void)ask(net, events, "subscribe __keyspace@0__:a");
    assert_asks(c, "set a 1\nset b \"\"\necho e\nset c 3\nset a 4\nset d 5",
                "+OK +OK e +OK +OK +OK");
    assert_asks(c, "get a\nttl b\nstrlen b\nget c\ndel a", "4 :-1 :0 3 :1");
    assert_string_equal(hear(net, events, 3), "*3 message __keyspace@0__:a set "
                                              "*3 message __keyspace@0__:a set "
                                              "*3 message __keyspace@0__:a del");
    assert_has(ask(net, c, "set a 1\nset b 1\nset \"\" 1\nset c 1\nset d 1"),
               "+OK +OK -ERR the key has 0 bytes");
    assert_asks(c, "mget c d", "*2 1 1");
}

static void a_value_that_looks_like_a_hash_stays_a_string(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct kv_bytes words[] = {kv_bytes_str("set"), kv_bytes_str("copy"), {0}};
    struct rpc_decoder *decoder = &net->nodes[2].node->decoder;
    struct rpc_reply reply;
    struct rpc_request q;
    struct buf b;

    assert_asks(c, "hset h f 1", ":1");
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("h");
    assert_int_equal(net_call(net, net_connect(net, 1), &q, decoder, &reply), 0);
    words[2] = reply.value;
    buf_init(&b, STEP_BYTES_MAX);
    out_printf(&b, "set a 1\nset b 1\nset c 1\n");
    resp_command(&b, (struct resp_args){words, 3});
    net_send(net, c, b.data, b.len);
    buf_close(&b);
    assert_no_errors(net, c, 4);
    assert_asks(c, "type copy", "+string");
}

/* A transaction may replace 16 MiB in a group. */
static void sets_that_replace_too_much_are_written_one_by_one(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_no_errors(net, c, send_step(net, c, "<40*setrange k# 1048575 x ; >ping"));
    assert_no_errors(net, c, send_step(net, c, "<40*set k# v ; >ping"));
    assert_asks(c, "get k0\nget k39", "v v");
}

/* Each node but the client's fails at each moment of the transaction. */
static void sets_survive_the_failure_of_any_leader(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    uint32_t total = 0;

    for (uint32_t round = 0; round < 16; round++) {
        uint32_t victim = 2 + round % 2, keys = round % 3 == 0 ? 12 : 200, count;
        char step[64];

        (void)snprintf(step, sizeof step, "<%u*set k#%c %u ; >ping", keys, 'a' + round,
                       round);
        count = send_step(net, c, step);
        net_run_us(net, round / 2 * (net->delay_us + net->disk_us / 2));
        net_kill(net, victim);
        assert_no_errors(net, c, count);
        total += keys;
        assert_formatted(ask(net, c, "dbsize"), ":%u", total);
        assert_int_equal(net_start(net, victim), 0);
        net_run_ms(net, 3000);
    }
}

static void wait_covers_all_groups_of_a_transaction(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    const struct redis_session *s;

    assert_no_errors(net, c, send_step(net, c, "<40*set k# v ; >ping"));
    s = redis_session_first(net->nodes[1].node->redis);
    assert_int_equal(__builtin_popcountll(s->written[0]), GROUPS);
}

REDIS_TESTS_MAIN(
    REDIS_TEST(a_write_waits_for_the_earlier_commands_of_other_slots),
    REDIS_TEST(a_read_waits_for_an_earlier_write_of_another_slot),
    REDIS_TEST(pairs_of_writes_to_one_key_keep_their_order),
    REDIS_TEST(a_load_of_sets_takes_one_transaction_per_96_keys_of_each_group),
    REDIS_TEST(a_load_of_sets_succeeds_on_slow_disks),
    REDIS_TEST(a_load_of_sets_succeeds_on_narrow_links),
    REDIS_TEST(sets_of_few_groups_are_divided_at_the_limit_of_a_group),
    REDIS_TEST(long_transactions_of_several_nodes_can_set_the_same_keys),
    REDIS_TEST(sets_survive_a_change_of_their_coordinator),
    REDIS_TEST(many_clients_can_set_the_same_keys),
    REDIS_TEST(sets_in_one_transaction_act_like_separate_ones),
    REDIS_TEST(a_value_that_looks_like_a_hash_stays_a_string),
    ALONE_TEST(sets_that_replace_too_much_are_written_one_by_one),
    REDIS_TEST(sets_survive_the_failure_of_any_leader),
    REDIS_TEST(wait_covers_all_groups_of_a_transaction))
