/* tests/server/redis/test_redis.c - Redis sessions: ordering, limits and
 * transactions.
 * Tier: ci */
#include <stdlib.h>

#include "server/request/request_stats.h"
#include "tests/lib/node_fixture.h"

static uint64_t runs_of(struct net *net, uint32_t node, enum rpc_method method)
{
    return request_stats_count(net->nodes[node].node->request_stats, method, 0);
}

static void the_front_end_is_created_on_first_use(void **state)
{
    struct net *net = *state;
    uint32_t leader = leader_of(net, "k"), other = follower_of(net, "k");

    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    for (uint32_t id = 1; id <= NODES; id++) {
        assert_null(net->nodes[id].node->redis);
        assert_null(net->nodes[id].node->run);
    }
    assert_asks(net_connect(net, leader), "get k\nincr {k}n", "v :1");
    assert_null(net->nodes[other].node->redis);
    assert_null(net->nodes[other].node->run);
}

static void any_node_answers_any_key_in_the_order_asked(void **state)
{
    struct net *net = *state;

    for (uint32_t id = 1; id <= NODES; id++) {
        assert_asks(
            net_connect(net, id),
            "set a 1\nping\nset b 2\nnope\nget a\nincr b\nget\necho x\nget b\ndel a b",
            "+OK +PONG +OK -ERR unknown command 'nope', with args beginning with:  "
            "1 :3 -ERR wrong number of arguments for 'get' command x 3 :2");
    }
}

static void hello_and_select_affect_only_later_pipelined_commands(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char value[64];
    bool found;

    say(net, c,
        "hset h a 1\nhgetall h\nhello 3\nhgetall h\nselect 15\nhgetall h\nset k v\n");
    assert_string_equal(hear(net, c, 2), ":1 *2 a 1");
    assert_has(hear(net, c, 1), "%7 server redis version 7.2.4 proto :3");
    assert_string_equal(hear(net, c, 4), "%1 a 1 +OK %0 +OK");
    assert_int_equal(net_get(net, 2, "{db15}k", &found, value), 0);
    assert_string_equal(value, "v");
    assert_asks(c, "select 16\nreset\nhgetall h",
                "-ERR DB index is out of range +RESET *2 a 1");
}

static void neighbours_of_one_slot_travel_together(void **state)
{
    enum {
        COUNT = 5000
    };
    struct net *net = *state;
    uint32_t node = follower_of(net, "n");
    struct net_client *c = net_connect(net, node);
    char want[32];

    for (int i = 0; i < COUNT; i++) {
        say(net, c, "incr n\n");
    }
    for (int i = 1; i <= COUNT; i++) {
        (void)snprintf(want, sizeof want, ":%d", i);
        assert_string_equal(hear(net, c, 1), want);
    }
    assert_true(getenv("KV_PORTION") != NULL ||
                runs_of(net, node, RPC_REDIS_WRITE) < 20);
}

static void commands_of_one_slot_travel_together_with_others_between(void **state)
{
    enum {
        COUNT = 2000
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char want[32];

    for (int i = 1; i <= COUNT; i++) {
        say(net, c, "incr a\nping\nincrby {a}b 2\nget {a}b\n");
    }
    for (int i = 1; i <= COUNT; i++) {
        (void)snprintf(want, sizeof want, ":%d +PONG :%d %d", i, 2 * i, 2 * i);
        assert_string_equal(hear(net, c, 4), want);
    }
    assert_true(getenv("KV_PORTION") != NULL ||
                runs_of(net, 1, RPC_REDIS_WRITE) < COUNT / 10);
    net_kill(net, 2);
    net_kill(net, 3);
    net_run_ms(net, 2000);
    say(net, c, "get a\necho 1\nget a\nget a\necho 2\n");
    for (int i = 0; i < 5; i++) {
        assert_int_equal(hear(net, c, 1)[0], "-1--2"[i]);
    }
}

static void keys_of_many_slots_go_one_by_one(void **state)
{
    enum {
        COUNT = REDIS_PARTS_MAX + 1
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 2);
    char keys[COUNT * 8] = "", want[COUNT * 8];
    size_t len = 0, want_len = (size_t)snprintf(want, sizeof want, "*%d _", COUNT + 2);

    for (int i = 0; i < COUNT; i++) {
        say(net, c, "set k%d %d\n", i, i);
        len += (size_t)snprintf(keys + len, sizeof keys - len, " k%d", i);
        want_len += (size_t)snprintf(want + want_len, sizeof want - want_len, " %d", i);
    }
    (void)snprintf(want + want_len, sizeof want - want_len, " 0");
    (void)hear(net, c, COUNT);
    for (int round = 0; round < 2; round++) {
        say(net, c, "mget none%s k0\n", keys);
        assert_string_equal(hear(net, c, 1), want);
    }
    say(net, c, "exists k0%s\ndel k0%s none\nexists%s\nmset a 1 b 2\n", keys + len - 5,
        keys, " k0 k1");
    assert_string_equal(
        hear(net, c, 4),
        ":2 :257 :0 -CROSSSLOT Keys in request don't hash to the same slot");
}

static void a_pipeline_of_large_answers_waits_for_its_reader(void **state)
{
    enum {
        COUNT = 40
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    const char *keys[] = {"a", "a", "b", "c"};

    for (int i = 1; i < 4; i++) {
        say_large(net, c, "set", keys[i], KV_VALUE_BYTES_MAX - (size_t)i);
        assert_string_equal(hear(net, c, 1), "+OK");
    }
    for (int i = 0; i < COUNT; i++) {
        say(net, c, "get %s\n", keys[i % 4]);
    }
    for (int i = 0; i < COUNT; i++) {
        assert_int_equal(hear_raw(net, c).len,
                         KV_VALUE_BYTES_MAX - (size_t)KV_MAX(i % 4, 1) + 12);
    }

    net_stall(c, true);
    for (int i = 0; i < 5 * COUNT; i++) {
        say(net, c, "get %s\n", keys[i % 4]);
    }
    say(net, c, "ping\n");
    net_run_ms(net, 5000);
    assert_true(c->open && c->reading);
    assert_in_range(c->queued, REDIS_UNREAD_BYTES_MAX, 2 * REDIS_UNREAD_BYTES_MAX);
    net_stall(c, false);
    assert_true(hear_raw(net, c).len > KV_VALUE_BYTES_MAX - 4);
    net_disconnect(net, c);
}

static void writes_beside_large_reads_keep_their_answers(void **state)
{
    enum {
        COUNT = 100
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char key[16];

    for (int i = 0; i < COUNT; i++) {
        (void)snprintf(key, sizeof key, "{%d}b", i);
        say_large(net, c, "set", key, KV_VALUE_BYTES_MAX / 2);
        if (i % 25 == 24) {
            net_run_ms(net, 1);
            assert_true(request_pool_bytes(net->nodes[1].node->requests) <
                        2 * (size_t)REDIS_SENT_BYTES_MAX);
            assert_null(strchr(hear(net, c, 25), '-'));
        }
    }
    for (int i = 0; i < COUNT; i++) {
        say(net, c, "incr {%d}n\nget {%d}b\n", i, i);
    }
    net_stall(c, true);
    net_run_ms(net, 1000);
    assert_true(c->open && c->queued < 2 * (uint64_t)REDIS_UNREAD_BYTES_MAX);
    assert_true(net->nodes[1].node->redis->held_bytes <
                2 * (size_t)REDIS_UNREAD_BYTES_MAX);
    net_stall(c, false);
    net_run_ms(net, 2000);
    assert_null(memchr(c->in.data, '-', c->in.len));
    assert_asks(net_connect(net, 2), "get {99}n", "1");
}

static void merged_replies_share_a_memory_limit(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct redis *redis;

    say_large(net, c, "set", "a", KV_VALUE_BYTES_MAX);
    (void)hear(net, c, 1);
    redis = net->nodes[1].node->redis;
    redis->gathered_bytes += 2 * redis->bytes_max + 1; /* Of others. */
    assert_has(ask(net, c, "mget b a c\nmget b c"), "for replies is used up *2 _ _");
    redis->gathered_bytes -= 2 * redis->bytes_max + 1;
    say(net, c, "mget b a c\nmget b a a a a a a a a a a a a a a a a\n");
    assert_true(hear_raw(net, c).len > KV_VALUE_BYTES_MAX);
    assert_has(hear(net, c, 1), "-ERR the reply exceeds 16 MiB");
    assert_int_equal(redis->gathered_bytes, 0);
}

static void reading_pauses_at_the_input_limit_and_resumes(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    uint32_t sent = 0;

    net_stall(c, true);
    for (; c->reading && sent < 40; sent++) {
        say_large(net, c, "getset", "k", KV_VALUE_BYTES_MAX);
        net_run_ms(net, 20);
    }
    assert_in_range(sent, 24, 27); /* 8 MiB of answers, 16 of commands. */
    net_stall(c, false);
    net_run_ms(net, 2000);
    assert_true(c->open && c->reading);
    assert_int_equal(net->nodes[1].node->redis->in_bytes, 0);
}

static void what_is_too_large_is_refused_and_the_connection_lives(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (int round = 0; round < 2; round++) {
        say(net, c, "set k v\n");
        say_large(net, c, "set", "k", KV_VALUE_BYTES_MAX + 1);
        say(net, c, "get k\nmulti\n");
        say_large(net, c, "set", "k", 3 * (size_t)KV_VALUE_BYTES_MAX);
        say(net, c, "exec\n");
        assert_string_equal(
            hear(net, c, 3),
            "+OK -ERR string exceeds maximum allowed size (proto-max-bulk-len) v");
        assert_has(hear(net, c, 3), "len) -EXECABORT");
    }
    say(net, c, "multi\n");
    say_large(net, c, "set", "k", KV_VALUE_BYTES_MAX);
    say_large(net, c, "set", "k", KV_VALUE_BYTES_MAX);
    assert_has(hear(net, c, 3), "+QUEUED -ERR a transaction must not exceed 1.5 MiB");
    assert_asks(c, "discard\nget k", "+OK v");
}

static void broken_input_closes_after_the_earlier_replies(void **state)
{
    static const char *const rows[][2] = {
        {"*1\r\n:1\r\n", "expected '$'"},
        {"*99999999999\r\n", "invalid multibulk length"},
        {"get \"a\n", "unbalanced quotes"},
        {"quit\n", "+OK"},
    };
    struct net *net = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net_client *c = net_connect(net, 1);

        say(net, c, "set k before\n\r\n*0\r\n%sset k behind\n", rows[i][0]);
        assert_string_equal(hear(net, c, 1), "+OK");
        assert_has(hear(net, c, 1), rows[i][1]);
        net_run_ms(net, 100);
        assert_false(c->open);
        assert_asks(net_connect(net, 2), "get k", "before");
    }
}

static void an_inline_command_with_a_nul_is_a_protocol_error(void **state)
{
    static const char line[] = "set k \0v\n";
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    net_send(net, c, line, sizeof line - 1);
    assert_has(hear(net, c, 1), "-ERR Protocol error: a control character");
    assert_asks(net_connect(net, 1), "get k", "_");
}

static void info_counts_each_command_once(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "get a\nmulti\nget a\nexec\nkeys *", "_ +OK +QUEUED *1 _ *0");
    assert_has(
        ask(net, c, "info commandstats"),
        "cmdstat_get:calls=2,usec=0,usec_per_call=0.00\r\ncmdstat_keys:calls=1,");
    assert_has(ask(net, c, "info all"), "cmdstat_info:calls=1,");
    assert_null(strstr(ask(net, c, "info"), "cmdstat_"));
}

static void a_browser_cannot_send_commands(void **state)
{
    static const char *const heads[] = {"POST / HTTP/1.1", "GET /k HTTP/1.1",
                                        "DEL k HTTP/1.0", "ping\r\nHost: localhost"};
    struct net *net = *state;

    assert_int_equal(net_put(net, 1, "k", "mine"), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(heads); i++) {
        struct net_client *c = net_connect(net, 1);

        say(net, c, "%s\r\n\r\nset k theirs\r\n", heads[i]);
        net_run_ms(net, 100);
        assert_false(c->open);
    }
    assert_asks(net_connect(net, 2), "get k", "mine");
}

static void what_a_client_has_sent_before_it_went_is_done(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    say(net, c, "incr a\nincr b\nincr a\nmulti\nincr a\n");
    net_run_ms(net, 0);
    net_disconnect(net, c);
    net_run_ms(net, 500);
    assert_asks(net_connect(net, 2), "get a\nget b", "2 1");
    assert_null(redis_session_first(net->nodes[1].node->redis));
}

static void multi_is_all_or_nothing(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "exec\ndiscard",
                "-ERR EXEC without MULTI -ERR DISCARD without MULTI");
    assert_has(ask(net, c, "multi\nset a 1\nset b 2\nexec"), "+QUEUED -CROSSSLOT");
    assert_asks(c, "multi\nping\nexec\nmulti\nexec", "+OK +QUEUED *1 +PONG +OK *0");
    assert_asks(c, "select 1\nmulti\nset a 1\nset b x\nincr a\nexec",
                "+OK +OK +QUEUED +QUEUED +QUEUED *3 +OK +OK :2");
    for (int round = 0; round < 2; round++) {
        assert_has(ask(net, c, "multi\nincr a\nincr b\nexec"),
                   "-EXECABORT Transaction discarded because of: ERR value is not an");
        assert_has(ask(net, c, "multi\nincr a\nselect 2\nexec"),
                   "because of previous errors");
        assert_has(ask(net, c, "multi\nincr a\nnope\nexec"),
                   "because of previous errors");
        assert_asks(c, "get a", "2");
    }
    assert_asks(c, "multi\nselect 1\nincr a\nexec", "+OK +QUEUED +QUEUED *2 +OK :3");
}

static void watch_notices_each_change_by_either_protocol(void **state)
{
    static const char *const changes[] = {"set k 1", "expire k 100", "del k", "set k 1",
                                          NULL};
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *other = net_connect(net, 2);

    assert_asks(c, "select 3", "+OK");
    assert_asks(other, "select 3", "+OK");
    for (size_t i = 0; i < KV_ARRAY_COUNT(changes); i++) {
        assert_asks(c, "watch x k", "+OK");
        if (changes[i] != NULL) {
            (void)ask(net, other, changes[i]);
        } else {
            assert_int_equal(net_put(net, 3, "{db3}k", "2"), 0);
        }
        assert_asks(c, "multi\nincr n\nexec", "+OK +QUEUED _");
    }
    assert_asks(c, "watch k\nunwatch\nset k 3\nmulti\nincr n\nexec",
                "+OK +OK +OK +OK +QUEUED *1 :1");
    assert_asks(c, "watch k\nwatch x\nmulti\nincr n\nexec",
                "+OK +OK +OK +QUEUED *1 :2");
    assert_has(ask(net, c, "select 0\nwatch a b"), "-CROSSSLOT");
    assert_asks(c, "multi\nincr b\nexec", "+OK +QUEUED *1 :1");
}

#define GETS      "\"return redis.call('get', 'k')\""
#define ECHOES    "\"return ARGV[1]\""
#define ECHOES_ID "098e0f0d1448c0a81dafe820f66d460eb09263da"

static void a_loaded_script_is_known_at_all_nodes(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2);

    assert_has(ask(net, a, "evalsha " ECHOES_ID " 0 x"), "-NOSCRIPT");
    assert_has(ask(net, a, "script load \"return (\""), "-ERR Error compiling script");
    assert_asks(a, "script load " ECHOES, ECHOES_ID);
    assert_asks(b,
                "multi\nevalsha " ECHOES_ID " 1 k x\nexec\nevalsha " ECHOES_ID " 0 y",
                "+OK +QUEUED *1 x y");
    assert_asks(net_connect(net, 3),
                "script exists " ECHOES_ID " nope\nflushall\nkeys *\n"
                "evalsha_ro " ECHOES_ID " 0 z",
                "*2 :1 :0 +OK *0 z");
    assert_asks(a, "script flush\nscript exists " ECHOES_ID, "+OK *1 :0");
    assert_asks(a, "eval " ECHOES " 0 1\nevalsha " ECHOES_ID " 0 2", "1 2");
    for (int i = 0; i < REDIS_SCRIPTS_MAX; i++) {
        say(net, a, "eval \"return %d\" 1 k\n", i);
    }
    (void)hear(net, a, REDIS_SCRIPTS_MAX);
    assert_has(ask(net, a, "evalsha " ECHOES_ID " 0 x"), "-NOSCRIPT");
}

static void time_increases_across_commands_scripts_and_multi(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, leader_of(net, "k"));
    const char *said = ask(net, c,
                           "time\neval \"return redis.call('time')\" 1 k\ntime\n"
                           "multi\nget k\ntime\nexec\ntime");
    uint64_t last_us = 0;
    int count = 0;

    for (char *end; (said = strstr(said, "*2 17")) != NULL; said = end, count++) {
        uint64_t us = strtoull(said + 3, &end, 10) * 1000000;

        us += strtoull(end, &end, 10);
        assert_true(us > last_us);
        last_us = us;
    }
    assert_int_equal(count, 5);
}

static void a_script_without_keys_goes_where_its_first_one_is(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "set k 1\neval " GETS " 0\nset k 2\neval " GETS " 0", "+OK 1 +OK 2");
    assert_has(ask(net, c, "eval " GETS " 1 other"), "-CROSSSLOT");
}

static void once_deduplicates_fence_rejects_and_stale_reads_are_local(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply r;
    uint64_t tokens[2];

    assert_asks(c, "kvd once o1 incr n\nkvd once o1 INCR n\nkvd once o2 incr n",
                ":1 :1 :2");
    assert_has(ask(net, c, "kvd once o1 ping"), "take a command that has a key");
    assert_int_equal(rpc_decoder_init(&d), 0);
    for (int i = 0; i < 2; i++) {
        rpc_request_init(&q, RPC_LOCK_ACQUIRE, 0);
        q.key = kv_bytes_str("lock");
        q.options = (struct rpc_options){.has = RPC_OPT_BIT(RPC_OPT_owner) |
                                                RPC_OPT_BIT(RPC_OPT_ttl_ms),
                                         .owner = kv_bytes_str(i == 0 ? "a" : "b"),
                                         .ttl_ms = 500};
        assert_int_equal(net_call(net, net_connect(net, 2), &q, &d, &r), 0);
        assert_true(r.acquired);
        tokens[i] = r.lock_token;
        say(net, c, "kvd fence lock %llu incr n\n", (unsigned long long)tokens[i]);
        assert_string_equal(hear(net, c, 1), i == 0 ? ":3" : ":4");
        net_run_ms(net, 1500);
    }
    rpc_decoder_close(&d);
    say(net, c, "kvd fence lock %llu incr n\n", (unsigned long long)tokens[0]);
    assert_has(hear(net, c, 1), "-FENCED");
    say(net, c, "kvd fence lock %llu incr n\n", (unsigned long long)tokens[1] + 1000);
    assert_has(hear(net, c, 1), "-FENCED");
    say(net, c, "kvd fence lock %llu get n\n", (unsigned long long)tokens[1]);
    assert_string_equal(hear(net, c, 1), "4");

    net_isolate(net, 1, true);
    assert_asks(c, "kvd level stale 60000\nget n\nkvd level linearizable", "+OK 4 +OK");
    assert_has(ask(net, c, "get n"), "-CLUSTERDOWN");
}

static void cluster_commands_omit_silent_nodes_and_report_isolation(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_has(ask(net, c, "cluster slots"), "*3 *3 :0 :5460 *3 ");
    assert_has(ask(net, c, "cluster shards"), "slots *2 :10922 :16383 nodes");
    assert_has(ask(net, c, "sentinel get-master-addr-by-name any"), " 1001");
    net_kill(net, 2);
    net_run_ms(net, 2000);
    assert_has(ask(net, c, "cluster nodes"),
               "myself,master - 0 0 1 connected 0-8191\n");
    net_kill(net, 3);
    net_run_ms(net, 2000);
    assert_has(ask(net, c, "cluster slots"), "-CLUSTERDOWN CLUSTERDOWN");
    assert_has(ask(net, c, "cluster info"), "cluster_state:fail");
    assert_asks(c, "sentinel get-master-addr-by-name any", "_");
    assert_has(ask(net, c, "info"), "loading:0");
    assert_has(ask(net, c, "set k v"), "-CLUSTERDOWN");
    assert_has(ask(net, c, "del a b"), "-CLUSTERDOWN");
    assert_has(ask(net, c, "keys *"), "-CLUSTERDOWN");
}

static void a_full_disk_refuses_what_adds_and_takes_what_deletes(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});
    struct net_client *c;
    const char *said;

    (void)state;
    net_start_ready(net);
    c = net_connect(net, 1);
    assert_asks(c, "select 1\nmset a 1 b 2", "+OK +OK");
    mem_store_full(net->nodes[1].store, true);
    (void)ask(net, c, "incr met"); /* This command triggers the detection. */
    assert_has(ask(net, c, "set c 3"), "-OOM");
    assert_has(ask(net, c, "multi\nset c 3\nexec"), "+OK +QUEUED -OOM");
    assert_has(ask(net, c, "eval \"redis.call('set', 'c', 3)\" 0"), "-OOM");
    said = ask(net, c, "del b\nset c 3"); /* One batch: both are refused. */
    assert_has(said, " -OOM");
    said = said[0] == '-' ? "*4 _ 2 _ 1 +OK" : "*4 _ _ _ 1 +OK";
    assert_asks(c, "get a", "1");
    assert_asks(c, "del a", ":1");
    mem_store_full(net->nodes[1].store, false);
    net_run_ms(net, 2000);
    assert_asks(c, "mget a b c met\nset c 3", said);
    net_free(net);
}

/* Each command with each number of odd arguments has exactly one answer. */
static void every_command_answers_once(void **state)
{
    struct net *net = *state;

    for (const struct eval_command *c = eval_commands;
         c < eval_commands + eval_commands_count; c++) {
        struct net_client *client = net_connect(net, 1);

        for (int count = 0; count < 6 && (c->flags & CMD_LISTENS) == 0; count++) {
            say(net, client, "%s%.*s\nreset\n", c->name, 2 * count, " 1 1 1 1 1");
            (void)hear_raw(net, client);
            assert_string_equal(hear(net, client, 1), "+RESET");
        }
        net_disconnect(net, client);
    }
}

static void the_manual_lists_the_table(void **state)
{
    static const char *const families[] = {
        "string",  "generic",      "hash",      "set",    "sorted-set",
        "bloom",   "transactions", "scripting", "pubsub", "connection",
        "cluster", "server",       "kvd"};
    static char page[32 * 1024];
    FILE *f = fopen("docs/redis.md", "r");
    uint32_t listed = 0;
    struct buf table;

    (void)state;
    assert_non_null(f);
    page[fread(page, 1, sizeof page - 1, f)] = '\0';
    (void)fclose(f);
    buf_init(&table, sizeof page);
    for (size_t i = 0; i < KV_ARRAY_COUNT(families); i++) {
        buf_printf(&table, "| %s |", families[i]);
        for (const struct eval_command *c = eval_commands;
             c < eval_commands + eval_commands_count; c++) {
            bool is_here = strcmp(c->family, families[i]) == 0;

            listed += is_here;
            if (is_here && (c->flags & (CMD_OURS | CMD_REFUSED)) == 0) {
                buf_printf(&table, " %s", c->name);
            }
        }
        buf_printf(&table, " |\n");
    }
    buf_append(&table, "", 1);
    assert_int_equal(listed, eval_commands_count);
    if (strstr(page, (const char *)table.data) == NULL) {
        (void)fputs((const char *)table.data, stderr);
        fail_msg("put these rows into docs/redis.md");
    }
    buf_close(&table);
}

REDIS_TESTS_MAIN(REDIS_TEST(the_front_end_is_created_on_first_use),
                 REDIS_TEST(any_node_answers_any_key_in_the_order_asked),
                 REDIS_TEST(hello_and_select_affect_only_later_pipelined_commands),
                 REDIS_TEST(neighbours_of_one_slot_travel_together),
                 REDIS_TEST(commands_of_one_slot_travel_together_with_others_between),
                 REDIS_TEST(keys_of_many_slots_go_one_by_one),
                 REDIS_TEST(a_pipeline_of_large_answers_waits_for_its_reader),
                 REDIS_TEST(writes_beside_large_reads_keep_their_answers),
                 REDIS_TEST(merged_replies_share_a_memory_limit),
                 REDIS_TEST(reading_pauses_at_the_input_limit_and_resumes),
                 REDIS_TEST(what_is_too_large_is_refused_and_the_connection_lives),
                 REDIS_TEST(broken_input_closes_after_the_earlier_replies),
                 REDIS_TEST(a_browser_cannot_send_commands),
                 ALONE_TEST(an_inline_command_with_a_nul_is_a_protocol_error),
                 ALONE_TEST(info_counts_each_command_once),
                 REDIS_TEST(what_a_client_has_sent_before_it_went_is_done),
                 REDIS_TEST(multi_is_all_or_nothing),
                 REDIS_TEST(watch_notices_each_change_by_either_protocol),
                 REDIS_TEST(a_loaded_script_is_known_at_all_nodes),
                 REDIS_TEST(time_increases_across_commands_scripts_and_multi),
                 REDIS_TEST(a_script_without_keys_goes_where_its_first_one_is),
                 REDIS_TEST(once_deduplicates_fence_rejects_and_stale_reads_are_local),
                 REDIS_TEST(cluster_commands_omit_silent_nodes_and_report_isolation),
                 cmocka_unit_test(a_full_disk_refuses_what_adds_and_takes_what_deletes),
                 REDIS_TEST(every_command_answers_once),
                 cmocka_unit_test(the_manual_lists_the_table))
