/* tests/server/redis/test_redis_limits.c - the Redis front end: counters, exact limits,
 * batching and allocation failures. */
#include "common/base/step_size.h"
#include "server/request/conn.h"
#include "server/request/request_stats.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_transcript.h"

#define ECHOES    "\"return ARGV[1]\""
#define ECHOES_ID "098e0f0d1448c0a81dafe820f66d460eb09263da"

static const struct net *starved;
static uint32_t mallocs_left; /* Countdown to a failure; 0: off. */

static bool malloc_fails(void)
{
    return mallocs_left > 0 && starved->in_node && --mallocs_left == 0;
}

/* ---- introspection ---- */

static void info_has_the_counts_of_the_node(void **state)
{
    struct net *net = *state;
    struct node *n = net->nodes[1].node;
    struct net_client *c = net_connect(net, 1), *sub = net_connect(net, 1);
    const uint64_t up_ms = (uint64_t)(3 * 86400 + 7) * 1000 + 500;
    uint64_t start_ms = n->start_ms, rows = 0;
    struct conns_stats conns;
    const char *said;

    net_disconnect(net, net_connect(net, 1));
    say(net, sub, "subscribe a b c d\npsubscribe e f g h i\n");
    assert_no_errors(net, sub, 9);
    assert_no_errors(
        net, c, send_step(net, c, "set a <700000*x> ; set b <900000*x> ; ping ; ping"));
    conns_stats_get(n->conns, &conns);
    said = ask(net, c, "info stats clients");
    assert_formatted(
        said,
        "# Clients\r\nconnected_clients:2\r\nmaxclients:%u\r\n"
        "blocked_clients:0\r\n\r\n# Stats\r\ntotal_connections_received:3\r\n"
        "total_commands_processed:6\r\ntotal_net_input_bytes:%llu\r\n"
        "total_net_output_bytes:%zu\r\nrejected_connections:0\r\n"
        "evicted_keys:0\r\npubsub_channels:4\r\npubsub_patterns:5\r\n",
        n->config.max_connections,
        (unsigned long long)conns.bytes_in + strlen("info stats clients\n"),
        (size_t)conns.bytes_out);
    for (group_id id = 1; id <= 2; id++) {
        rows += group_state_meta(n->groups[id])->rows_bytes;
    }
    assert_in_range(rows, 1600000, 1610000);
    assert_formatted(ask(net, c, "info memory"),
                     "# Memory\r\nused_memory:%llu\r\nused_memory_human:1.53M\r\n"
                     "maxmemory:0\r\nmaxmemory_policy:noeviction\r\n",
                     (unsigned long long)rows);
    n->start_ms = n->now_ms - up_ms;
    said = ask(net, c, "info server");
    n->start_ms = start_ms;
    assert_formatted(
        said,
        "# Server\r\nredis_version:7.2.4\r\nkvd_version:" KV_VERSION_STRING
        "\r\nredis_mode:standalone\r\narch_bits:%zu\r\nrun_id:00000001%016d"
        "%016llx\r\ntcp_port:1001\r\nuptime_in_seconds:259207\r\n"
        "uptime_in_days:3\r\n",
        8 * sizeof(void *), 0, (unsigned long long)n->boot_nonce);
}

static void info_without_a_section_has_them_all(void **state)
{
    static const char *const asked[] = {"info", "info all", "info default",
                                        "info nope everything"};
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (size_t i = 0; i < KV_ARRAY_COUNT(asked); i++) {
        char titles[256] = "";
        size_t len = 0;

        for (const char *at = strchr(ask(net, c, asked[i]), '#'); at != NULL;
             at = strchr(at + 1, '#')) {
            len += (size_t)snprintf(titles + len, sizeof titles - len, "%.*s",
                                    (int)strcspn(at + 1, "\r"), at + 1);
        }
        assert_formatted(
            titles,
            " Server Clients Stats Memory Persistence Replication%s Cluster Keyspace",
            i % 2 == 1 ? " Commandstats" : "");
    }
}

static void keys_are_counted_for_info_once_a_second(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (int round = 1; round <= 2; round++) {
        char old[32], now[32];

        (void)snprintf(old, sizeof old, "db0:keys=%d,", 2 * round - 1);
        (void)snprintf(now, sizeof now, "db0:keys=%d,", 2 * round);
        say(net, c, "set a%d v\ninfo keyspace\nset b%d v\n", round, round);
        assert_has(hear(net, c, 3), old);
        net_run_ms(net, 900);
        (void)ask(net, c, "info");
        net_run_ms(net, 150);
        (void)ask(net, c, "info server");
        net_run_ms(net, 20);
        assert_has(ask(net, c, "info default"), old);
        (void)ask(net, c, round == 1 ? "info" : "info all");
        net_run_ms(net, 20);
        assert_has(ask(net, c, "info"), now);
    }
}

/* Removes the fields that depend on memory use. */
static const char *without_memory(const char *said)
{
    static char line[1024];
    size_t len = 0;

    while (*said != '\0' && len + 1 < sizeof line) {
        if (strncmp(said, " tot-mem=", 9) == 0) {
            assert_true(to_number(said + 9) >= sizeof(struct redis_session));
            assert_true(to_number(said + 9) < 16 * 1024);
            said += 1 + strcspn(said + 1, " ");
        }
        line[len++] = *said++;
    }
    line[len] = '\0';
    return line;
}

static void client_list_has_a_line_for_each_that_is_there(void **state)
{
    static const char rest[] = "qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 user=default";
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 1);
    struct net_client *c = net_connect(net, 1), *gone = net_connect(net, 1);

    (void)ask(net, a, "client setname first\nselect 9\nmulti\nping\nping");
    (void)ask(net, b,
              "hello 3\nclient setinfo lib-name py\nclient setinfo lib-ver 5.1");
    (void)ask(net, gone, "ping");
    net_run_ms(net, 4500);
    (void)ask(net, b, "psubscribe x");
    net_disconnect(net, gone);
    net_run_ms(net, 3000);
    assert_formatted(
        without_memory(ask(net, c, "client list")),
        "id=3 addr=?:0 name= age=0 idle=0 flags=N db=0 sub=0 psub=0 ssub=0 "
        "multi=-1 qbuf=31 %s resp=2 lib-name= lib-ver=\n"
        "id=2 addr=?:0 name= age=7 idle=3 flags=P db=0 sub=0 psub=1 ssub=0 "
        "multi=-1 qbuf=0 %s resp=3 lib-name=py lib-ver=5.1\n"
        "id=1 addr=?:0 name=first age=7 idle=7 flags=x db=9 sub=0 psub=0 ssub=0 "
        "multi=2 qbuf=0 %s resp=2 lib-name= lib-ver=\n",
        rest, rest, rest);
    assert_formatted(
        without_memory(ask(net, c, "client info")),
        "id=3 addr=?:0 name= age=0 idle=0 flags=N db=0 sub=0 psub=0 ssub=0 "
        "multi=-1 qbuf=31 %s resp=2 lib-name= lib-ver=\n",
        rest);
}

static void command_lists_the_table_and_time_reads_the_wall_clock(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct buf names, all;
    uint32_t count = 0;

    buf_init(&names, STEP_BYTES_MAX);
    buf_init(&all, STEP_BYTES_MAX);
    for (const struct eval_command *at = eval_commands;
         at < eval_commands + eval_commands_count; at++) {
        if ((at->flags & (CMD_OURS | CMD_REFUSED)) == 0) {
            count++;
            out_printf(&names, " %s", at->name);
            say(net, c, "command info %s\n", at->name);
            out_printf(&all, "%s", hear(net, c, 1) + strlen("*1"));
        }
    }
    buf_append(&names, "", 1);
    buf_append(&all, "", 1);
    assert_formatted(ask(net, c, "command count"), ":%u", count);
    assert_formatted(ask(net, c, "command list"), "*%u%s", count,
                     (const char *)names.data);
    for (int i = 0; i < 2; i++) {
        const char *said = ask(net, c, i == 0 ? "command" : "command info");

        assert_int_equal(to_number(said + 1), count);
        assert_string_equal(strchr(said, ' '), (const char *)all.data);
    }
    buf_close(&names);
    buf_close(&all);

    net_run_us(net, 1000 - net->now_us % 1000);
    net->nodes[1].wall_off_ms = 98765 - (int64_t)(net->now_us / 1000);
    assert_asks(c, "time", "*2 1700000098 765000");
}

static void errors_get_the_words_that_clients_act_on(void **state)
{
    static const struct {
        int code;
        const char *word;
    } rows[] = {
        {KV_EUNKNOWN, "UNKNOWN"},       {KV_ENOLEADER, "CLUSTERDOWN"},
        {KV_ENOTLEADER, "CLUSTERDOWN"}, {KV_ETIMEOUT, "CLUSTERDOWN"},
        {KV_EBUSY, "TRYAGAIN"},         {KV_EDAMAGED, "TRYAGAIN"},
        {KV_ESESSION, "TRYAGAIN"},      {KV_ENOSPACE, "OOM"},
        {KV_EDENIED, "NOPERM"},         {KV_EFENCED, "FENCED"},
        {KV_EBADREQUEST, "ERR"},        {KV_ETOOLARGE, "ERR"},
    };
    struct buf b;

    (void)state;
    buf_init(&b, 100);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        buf_reset(&b);
        redis_error((struct resp_out){.buf = &b},
                    &(struct rpc_reply){.error = rows[i].code,
                                        .error_detail = kv_bytes("why", i % 3)});
        buf_append(&b, "", 1);
        assert_formatted((const char *)b.data, "-%s %.*s\r\n", rows[i].word,
                         (int)(i % 3), "why");
    }
    buf_close(&b);
}

static void a_node_without_a_map_says_so(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = NODES, .groups = 1, .replicas = 3});
    struct net_client *c;

    (void)state;
    assert_int_equal(net_start(net, 2), 0);
    c = net_connect(net, 2);
    assert_asks(c, "keys *\nrandomkey\nscan 0",
                "-CLUSTERDOWN the cluster has no map yet -CLUSTERDOWN the cluster has "
                "no map yet -CLUSTERDOWN the cluster has no map yet");
    assert_asks(c, "dbsize\nflushdb\nwait 0 0",
                "-CLUSTERDOWN the cluster has no map yet -CLUSTERDOWN the cluster has "
                "no map yet -CLUSTERDOWN the cluster has no map yet");
    assert_asks(c, "info keyspace\npublish a b", "# Keyspace\r\n :0");
    assert_has(ask(net, c, "sentinel master m"), "ip node2 port 1002 runid 00000002");
    assert_has(ask(net, c, "sentinel master m"),
               "s_down num-slaves 0 num-other-sentinels 0");
    net_free(net);
}

/* ---- batching ---- */

static uint64_t runs_of(struct net *net, enum rpc_method method)
{
    return request_stats_count(net->nodes[1].node->request_stats, method, 0);
}

static void commands_of_a_slot_and_a_kind_form_one_batch(void **state)
{
    static const struct {
        const char *step;
        uint32_t reads, writes;
    } rows[] = {
        {"get a ; get a ; ping ; get {a}b", 1, 0},
        {"get a ; incr a ; get a", 0, 1},
        {"get a ; get b ; get a ; get b", 2, 0},
        {"get a ; incr b ; get a ; get b", 3, 1},
        {"set a v ; set b v", 0, 2},
        {"set a v ; set b v ; set c v", 0, 1},
        {"get a ; hello 3 ; get a ; get a ; hello 2", 2, 0},
        {"get {db1}a ; select 1 ; get a ; mget b c ; select 0", 2, 0},
        {"get a ; kvd level stale 5000 ; get a ; get a ; kvd level linearizable", 2, 0},
        {"get a ; multi ; get a ; exec ; get a", 3, 0},
        {"multi ; publish a b ; exec", 0, 1},
        {"watch a ; multi ; get a ; exec", 2, 0},
        {"kvd level stale 5000 ; multi ; get a ; exec ; watch a ; multi ; get a ; "
         "exec ; kvd level linearizable",
         2, 1},
        {"mget a {a}b", 1, 0},
        {"mget a {a}b b", 1, 0},
        {"del a b", 0, 2},
        {"kvd rev a ; kvd once n get b", 1, 1},
        {"eval_ro " ECHOES " 1 a x ; evalsha_ro " ECHOES_ID " 1 a y", 1, 0},
        {"evalsha " ECHOES_ID " 1 a x ; evalsha " ECHOES_ID " 1 a y", 0, 1},
        {"eval_ro " ECHOES " 0 x ; eval_ro " ECHOES " 0 y", 2, 0},
        {"eval_ro \"return redis.call('get', 'a')\" 0", 2, 0},
        {"setex a 99 <130000*x> ; setex a 99 <130000*x>", 0, 1},
        {"setex a 99 <131100*x> ; setex a 99 <131100*x>", 0, 2},
        {"set a <30000*x> ; set a <30000*x> ; set a x", 0, 2},
        {"del a ; <1023*get a ; >ping", 0, 1},
        {"del a ; <1024*get a ; >ping", 1, 1},
        {"set a v ; wait 0 0", 0, 1},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    step_size_set(1000 * 1000);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t reads = runs_of(net, RPC_REDIS_READ);
        uint64_t writes = runs_of(net, RPC_REDIS_WRITE);

        assert_no_errors(net, c, send_step(net, c, rows[i].step));
        reads = runs_of(net, RPC_REDIS_READ) - reads;
        writes = runs_of(net, RPC_REDIS_WRITE) - writes;
        if (reads != rows[i].reads || writes != rows[i].writes) {
            fail_msg("%s: %d reads, %d writes", rows[i].step, (int)reads, (int)writes);
        }
    }
    step_size_set(0);
}

static void a_session_has_a_limit_of_batches_in_flight(void **state)
{
    static const struct {
        const char *step;
        uint32_t runs;
    } rows[] = {
        {"<40*multi ; del k# ; exec ; >ping", 1},
        {"<40*getset k# v ; >ping", 1},
        {"<40*eval return 1 k# ; >ping", 1},
        {"del <40*k# >", 40},
        {"del <300*{#} >", REDIS_PARTS_MAX},
        {"set a v ; eval return 0 ; set b v", 1},
        {"eval return 0 ; set b v", 1},
        {"set a v ; publish c m ; set b v", 1},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    const struct node *n = net->nodes[1].node;

    step_size_set(1000 * 1000);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t count;

        net_hang(net, 1, true);
        count = send_step(net, c, rows[i].step);
        net_run_ms(net, 20);
        if (request_pool_count(n->requests) != rows[i].runs) {
            fail_msg("%s: %u", rows[i].step, (unsigned)request_pool_count(n->requests));
        }
        net_hang(net, 1, false);
        assert_no_errors(net, c, count);
        net_run_ms(net, 20);
    }
    step_size_set(0);
}

/* A batch ends after 1 MiB of replies. The remaining commands are resubmitted
 * unchanged. */
static void the_rest_of_a_batch_keeps_its_order_and_protocol(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_no_errors(net, c,
                     send_step(net, c, "hello 3 ; select 2 ; set big <600000*x>"));
    for (int round = 0; round < 2; round++) {
        (void)send_step(net, c, "<6*get big ; incr n ; echo # ; get none ; >del n");
        for (int i = 0; i < 6; i++) {
            assert_int_equal(hear_raw(net, c).len, 600000 + strlen("$600000\r\n\r\n"));
            assert_formatted(hear(net, c, 2), ":%d %d", i + 1, i);
            assert_true(kv_bytes_equal(hear_raw(net, c), kv_bytes_str("_\r\n")));
        }
        assert_string_equal(hear(net, c, 1), ":1");
    }
}

static void a_fence_covers_kvd_once_but_no_adjacent_command(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    const char *said = ask(net, c, "incr n\nkvd fence l 999 kvd once o incr n\nincr n");

    assert_memory_equal(said, ":1 -FENCED ", strlen(":1 -FENCED "));
    assert_string_equal(said + strlen(said) - strlen(" :2"), " :2");
}

static void pipelined_commands_complete_after_a_disconnect(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    (void)send_step(net, c, "del c d ; keys * ; script load " ECHOES " ; incr e");
    net_run_ms(net, 0);
    net_disconnect(net, c);
    net_run_ms(net, 500);
    assert_null(redis_session_first(net->nodes[1].node->redis));
    assert_asks(net_connect(net, 1), "get e", "1");
}

/* ---- bounds ---- */

static void the_cache_keeps_the_newest_scripts(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    const size_t rest = REDIS_SCRIPTS_BYTES_MAX - 8 * 1000000 - (sizeof ECHOES - 3);
    char step[128];

    for (int round = 0; round < 2; round++) {
        assert_no_errors(net, c,
                         send_step(net, c, "script flush ; eval_ro " ECHOES " 1 k x"));
        assert_no_errors(net, c,
                         send_step(net, c, "<499*eval_ro --# 1 k ; >eval_ro --0 1 k"));
        assert_asks(c, "script exists " ECHOES_ID, "*1 :1");
        assert_asks(c, "eval_ro --more 1 k\nscript exists " ECHOES_ID, "_ *1 :0");
    }
    assert_no_errors(net, c,
                     send_step(net, c, "script flush ; eval_ro " ECHOES " 1 k x"));
    for (int i = 0; i <= 8; i++) { /* Recorded whether or not it runs. */
        (void)snprintf(step, sizeof step, "eval_ro %d<%zu*x> -1", i,
                       (i < 8 ? 1000000 : rest) - 1);
        (void)hear(net, c, send_step(net, c, step));
    }
    assert_asks(c, "script exists " ECHOES_ID, "*1 :1");
    assert_has(ask(net, c, "eval_ro x -1\nscript exists " ECHOES_ID), "*1 :0");
}

static void a_script_that_was_fetched_is_cached(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2);

    assert_asks(b, "script load " ECHOES, ECHOES_ID);
    assert_asks(a, "evalsha " ECHOES_ID " 1 k x", "x");
    assert_int_equal(runs_of(net, RPC_REDIS_READ), 1);
    assert_asks(a, "evalsha " ECHOES_ID " 1 k y", "y");
    assert_int_equal(runs_of(net, RPC_REDIS_READ), 1);
    assert_asks(a, "del {redis}script/" ECHOES_ID, ":1");
    assert_asks(b, "evalsha " ECHOES_ID " 1 k z", "z");
}

static void a_transaction_has_its_bound_with_what_it_watches(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    /* Less WATCH's key and revision, and the frames of two commands. */
    const size_t last = KV_RESP_COMMAND_BYTES_MAX - 1000000 - 14 - 32 - 31;
    struct redis *redis;
    char step[128];

    for (size_t more = 0; more <= 1; more++) {
        (void)snprintf(step, sizeof step,
                       "watch k ; multi ; set k <1000000*x> ; set k <%zu*x> ; discard",
                       last + more);
        assert_formatted(
            hear(net, c, send_step(net, c, step)), "+OK +OK +QUEUED %s +OK",
            more == 0
                ? "+QUEUED"
                : "-ERR a transaction must not exceed 1.5 MiB. For bulk loads, use "
                  "pipeline(transaction=False)");
    }
    redis = net->nodes[1].node->redis;
    redis->bytes_max = 20000;
    assert_string_equal(
        hear(net, c,
             send_step(net, c,
                       "multi ; set k <60000*x> ; set k <6000*x> ; ping ; exec")),
        "+OK +QUEUED -TRYAGAIN the node's memory for input is used up +QUEUED "
        "-EXECABORT Transaction discarded because of previous errors.");
    assert_int_equal(redis->in_bytes, 0);
}

static void open_transactions_of_many_sessions_have_a_bound_together(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct redis *redis;

    assert_asks(c, "ping", "+PONG");
    redis = net->nodes[1].node->redis;
    redis->bytes_max = 20000;
    for (int i = 0; i < 10; i++) {
        c = net_connect(net, 1);
        assert_has(hear(net, c, send_step(net, c, "multi ; set k <30000*x>")),
                   i < 2 ? "+QUEUED" : "-TRYAGAIN");
    }
    assert_in_range(redis->in_bytes, 60000, 4 * redis->bytes_max);

    redis->bytes_max = 10000;
    c = net_connect(net, 1);
    assert_asks(c, "multi\nset k v\nexec", "+OK +QUEUED *1 +OK");
}

static void blocked_sessions_queue_one_command_each_when_input_is_short(void **state)
{
    struct net *net = *state;
    struct net_client *holder = net_connect(net, 1), *waiters[10];
    struct redis *redis;

    assert_has(ask(net, holder, "kvd lock l holder 60000"), ":");
    redis = net->nodes[1].node->redis;
    redis->bytes_max = 20000;
    for (int i = 0; i < 10; i++) {
        char step[96];

        (void)snprintf(step, sizeof step,
                       "kvd lock l o%d 60000 wait 500 ; set k <30000*x> ; strlen k", i);
        waiters[i] = net_connect(net, 1);
        (void)send_step(net, waiters[i], step);
        net_run_ms(net, 10);
    }
    (void)send_step(net, net_connect(net, 1),
                    "kvd lock l late 60000 wait 300 ; <400*set k# v ; >ping");
    net_run_ms(net, 10);
    assert_in_range(redis->in_bytes, 4 * redis->bytes_max, 95000);
    assert_asks(holder, "set a b\nget a", "+OK b");
    assert_string_equal(hear(net, holder, send_step(net, holder, "set a <5000*x>")),
                        "-TRYAGAIN the node's memory for input is used up");
    for (int i = 0; i < 10; i++) {
        const char *replies = hear(net, waiters[i], 3);

        /* Only three SETs were queued. Another is refused if it is read too early. */
        if (i < 3 || strstr(replies, "-TRYAGAIN") == NULL) {
            assert_string_equal(replies, "_ +OK :30000");
        } else {
            assert_string_equal(
                replies, "_ -TRYAGAIN the node's memory for input is used up :30000");
        }
    }
    assert_string_equal(hear(net, holder, send_step(net, holder, "set a <5000*x>")),
                        "+OK");
}

static void a_blocked_session_is_read_again_when_the_shortage_ends(void **state)
{
    struct net *net = *state;
    struct net_client *holder = net_connect(net, 1);
    struct redis *redis;

    assert_has(ask(net, holder, "kvd lock l holder 60000"), ":");
    redis = net->nodes[1].node->redis;
    redis->bytes_max = 5000;
    (void)send_step(net, net_connect(net, 1),
                    "kvd lock l first 60000 wait 300 ; set k <30000*x>");
    net_run_ms(net, 10);
    (void)send_step(net, net_connect(net, 1),
                    "kvd lock l late 60000 wait 5000 ; <100*set k# v ; >ping");
    net_run_ms(net, 10);
    assert_true(redis_input_is_short(redis));
    net_run_ms(net, 500);
    assert_in_range(redis->in_bytes, 2000, 4000);
}

static void a_session_starts_one_command_at_a_time_when_parts_are_short(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 1);
    const struct node *n = net->nodes[1].node;

    step_size_set(1000 * 1000);
    assert_asks(a, "ping", "+PONG");
    n->redis->bytes_max = 20000;
    net_hang(net, 1, true);
    (void)send_step(net, a, "set k <40000*x>");
    net_run_ms(net, 20);
    (void)send_step(net, b, "echo <9000*x> ; del <40*k# > ; set x 1 ; incr x");
    net_run_ms(net, 20);
    assert_int_equal(request_pool_count(n->requests), 2);
    assert_in_range(redis_session_first(n->redis)->in.cap, 1, REDIS_SPARE_BYTES_MAX);
    net_hang(net, 1, false);
    assert_string_equal(hear(net, a, 1), "+OK");
    assert_no_errors(net, b, 1);
    assert_string_equal(hear(net, b, 3), ":0 +OK :2");
    assert_int_equal(n->redis->parts_bytes, 0);
}

static void large_commands_in_flight_have_a_bound_together(void **state)
{
    struct net *net = *state;
    struct net_client *clients[5];

    assert_asks(net_connect(net, 1), "ping", "+PONG");
    net->nodes[1].node->redis->bytes_max = 20000;
    net_hang(net, 1, true);
    for (int i = 0; i < 5; i++) {
        clients[i] = net_connect(net, 1);
        (void)send_step(net, clients[i], "set k <60000*x>");
        net_run_ms(net, 10);
    }
    net_hang(net, 1, false);
    for (int i = 0; i < 5; i++) {
        assert_has(hear(net, clients[i], 1), i < 3 ? "+OK" : "-TRYAGAIN");
    }
}

static void a_session_that_waits_keeps_no_memory_of_earlier_commands(void **state)
{
    struct net *net = *state;
    struct net_client *holder = net_connect(net, 1), *waiter = net_connect(net, 1);
    struct redis *redis;

    assert_has(ask(net, holder, "kvd lock l holder 60000"), ":");
    redis = net->nodes[1].node->redis;
    (void)send_step(net, waiter,
                    "set k <300000*x> ; kvd lock l o 60000 wait 500 ; strlen k");
    net_run_ms(net, 100);
    redis->bytes_max = 100000;
    assert_has(hear(net, holder, send_step(net, holder, "multi ; set k <300000*x>")),
               "+OK -TRYAGAIN");
    for (const struct redis_session *s = redis_session_first(redis); s != NULL;
         s = redis_session_next(s)) {
        assert_in_range(s->in.cap + s->multi.cap, 0, REDIS_SPARE_BYTES_MAX);
    }
    assert_string_equal(hear(net, waiter, 3), "+OK _ :300000");
}

static void the_channels_of_all_nodes_have_a_bound_together(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2);

    assert_asks(b, "ping", "+PONG");
    net->nodes[2].node->redis->bytes_max = 1024;
    (void)send_step(net, a, "subscribe one <20*# >");
    assert_no_errors(net, a, 21);
    net_run_ms(net, 100);
    assert_asks(b, "subscribe new",
                "-TRYAGAIN the cluster has reached its limit of 4 KiB for subscribed "
                "channels; unsubscribe, or raise --memory-bytes");
    assert_asks(b, "subscribe one", "*3 subscribe one :1");
    net_disconnect(net, a);
    net_run_ms(net, 100);
    assert_asks(b, "subscribe new", "*3 subscribe new :2");
}

static void limits_patterns_and_subscriptions(void **state)
{
    static const char full[] =
        "-ERR subscription limit reached: 131072 subscriptions and 64 keyspace "
        "patterns per node, 4096 patterns with a total of 131072 bytes per cluster";
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 1);
    struct net_client *c = net_connect(net, 1);

    (void)send_step(net, a, "psubscribe <4096*# >");
    assert_no_errors(net, a, REDIS_PATTERNS_MAX);
    net->nodes[1].node->redis->bytes_max *= 4; /* As with default settings. */
    assert_asks(b, "psubscribe more 7", full);
    assert_asks(b, "psubscribe 7", "*3 psubscribe 7 :1");
    (void)send_step(net, a, "subscribe <126974*# >");
    assert_no_errors(net, a, REDIS_CHANNELS_MAX - REDIS_PATTERNS_MAX - 2);
    assert_asks(b, "subscribe last", "*3 subscribe last :2");
    assert_asks(b, "subscribe last", "*3 subscribe last :2");
    assert_asks(b, "subscribe 7", full);
    assert_string_equal(
        hear(net, c, send_step(net, c, "pubsub channels <500*x>")),
        "-ERR the pattern is too long to match against this many channels; use a "
        "shorter pattern");
    assert_asks(c, "pubsub channels las?", "*1 last");
}

static void frames_have_the_bounds_of_commands(void **state)
{
    static const struct {
        const char *body;
        int rc;
    } rows[] = {
        {":0\r\n$512\r\n<512*n>\r\n:131072\r\n", 0},
        {":0\r\n$513\r\n<513*n>\r\n:1\r\n", KV_EPROTO},
        {":0\r\n$1\r\na\r\n:131073\r\n", KV_EPROTO},
        {":2\r\n$1\r\na\r\n$1048576\r\n<1048576*m>\r\n", 0},
        {":2\r\n$1\r\na\r\n$1048577\r\n<1048577*m>\r\n", KV_EPROTO},
        {":-1\r\n$1\r\na\r\n:1\r\n", KV_EPROTO},
        {"+0\r\n$1\r\na\r\n:1\r\n", KV_EPROTO},
        {":", KV_EPROTO},
        {":0\r\n$1\r\nb\r\n:7\r\n:3\r\n$0\r\n\r\n:0\r\n:0\r\n$1\r\na\r\n:5\r\n", 0},
    };
    struct net *net = *state;
    struct buf b;

    buf_init(&b, STEP_BYTES_MAX);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        step_expand(&b, rows[i].body);
        assert_int_equal(
            redis_channels_take(net->nodes[1].node, 2, kv_bytes(b.data, b.len - 1)),
            rows[i].rc);
    }
    assert_int_equal(redis_channels_take(net->nodes[1].node, 9,
                                         kv_bytes_str(":0\r\n$1\r\nc\r\n:5\r\n")),
                     0);
    buf_close(&b);
    assert_asks(net_connect(net, 1), "pubsub channels\npubsub numsub a",
                "*1 a *2 a :5");
}

static void subscription_counts_survive_a_full_link_and_a_restart(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2);
    char step[600];

    (void)ask(net, a, "psubscribe old");
    net_run_ms(net, 10);
    net->link_queued = UINT32_MAX;
    (void)send_step(net, a, "punsubscribe ; psubscribe a b");
    for (int i = 0; i < 2; i++) {
        (void)snprintf(step, sizeof step, "subscribe <2500*#%0500d >", i);
        (void)send_step(net, a, step);
    }
    assert_no_errors(net, a, 5003);
    assert_asks(b, "pubsub numpat", ":1");
    net->link_queued = 0;
    for (int round = 0; round < 2; round++) {
        net_run_ms(net, 2500);
        assert_has(ask(net, b, "info stats"),
                   "pubsub_channels:5000\r\npubsub_patterns:2\r\n");
        net_kill(net, 2);
        assert_int_equal(net_start(net, 2), 0);
        b = net_connect(net, 2);
    }
    net_run_ms(net, 2500);
    net_kill(net, 1);
    net_run_ms(net, 100);
    assert_asks(b, "pubsub numpat\npubsub channels", ":0 *0");
}

static void memory_is_released_after_large_commands(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *sub = net_connect(net, 1);
    const struct redis *redis;

    (void)ask(net, sub, "subscribe c");
    assert_no_errors(
        net, c,
        send_step(net, c,
                  "set a <90000*x> ; mget a b ; publish c <90000*x> ; watch a ; "
                  "multi ; set a <90000*x> ; exec ; script load --<90000*x> ; "
                  "echo <90000*x>"));
    redis = net->nodes[1].node->redis;
    assert_true(redis->text.cap + redis->push.cap + redis->broadcast.cap <=
                3 * (size_t)REDIS_SPARE_BYTES_MAX);
    for (const struct redis_session *s = redis_session_first(redis); s != NULL;
         s = redis_session_next(s)) {
        assert_true(s->in.cap + s->joined.cap + s->multi.cap + s->fetched.cap <=
                    4 * (size_t)REDIS_SPARE_BYTES_MAX);
    }
    for (const struct redis_part *p = redis->spare; p != NULL; p = p->next) {
        assert_true(p->body.cap + p->replies.cap <= 2 * (size_t)REDIS_SPARE_BYTES_MAX);
    }
}

/* ---- scans ---- */

/* Returns what follows the cursor. */
static const char *scan_on(struct net *net, struct net_client *c, char cursor[32],
                           const char *options)
{
    const char *said;

    say(net, c, "scan %s %s\n", cursor, options);
    said = hear(net, c, 1) + strlen("*2 ");
    (void)snprintf(cursor, 32, "%.*s", (int)strcspn(said, " "), said);
    return strchr(said, ' ') + 1;
}

static void scans_keep_their_places_and_may_change_their_patterns(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char one[32] = "0", other[32] = "0", old[32];

    assert_no_errors(net, c,
                     send_step(net, c, "select 1 ; mset <4*a# v > b v c v d v e v"));
    assert_string_equal(scan_on(net, c, one, "count 2"), "*2 a0 a1");
    assert_string_equal(scan_on(net, c, other, "count 1"), "*1 a0");
    memcpy(old, one, sizeof old);
    assert_string_equal(scan_on(net, c, one, "match a* count 1"), "*1 a2");
    assert_int_equal(to_number(old) % REDIS_SCANS_MAX,
                     to_number(one) % REDIS_SCANS_MAX);
    assert_string_equal(scan_on(net, c, old, "count 1"), "*1 a0");
    assert_string_equal(scan_on(net, c, one, "count 3"), "*3 a3 b c");
    assert_string_equal(scan_on(net, c, other, "match c* count 5"), "*1 c");
    assert_string_equal(other, "0");
    memcpy(old, one, sizeof old);
    assert_string_equal(scan_on(net, c, one, "match a*"), "*0");
    assert_string_equal(one, "0");
    assert_string_equal(scan_on(net, c, old, "count 1"), "*1 a0");
    assert_no_errors(net, c, send_step(net, c, "mset <20*k# v >"));
    assert_memory_equal(scan_on(net, c, one, "match k*"), "*10 ", 4);
}

static void randomkey_takes_any_key(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    uint32_t seen[3] = {0};

    assert_asks(c, "select 1\nmset 0 v 1 v 2 v", "+OK +OK");
    for (int i = 0; i < 120; i++) {
        seen[KV_MIN(to_number(ask(net, c, "randomkey")), (uint64_t)2)]++;
    }
    assert_true(seen[0] > 15 && seen[1] > 15 && seen[2] > 15);
}

static void a_flush_that_has_begun_is_not_said_to_be_undone(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 2, .groups = 2, .replicas = 1});
    uint32_t first;
    struct net_client *c;

    (void)state;
    net_start_ready(net);
    net_run_ms(net, 500);
    first = net_leader(net, 1);
    assert_int_not_equal(first, net_leader(net, 2));
    c = net_connect(net, first);
    assert_no_errors(net, c, send_step(net, c, "<20*set k# v ; >ping"));
    net_kill(net, 3 - first);
    net_run_ms(net, 3000);
    assert_memory_equal(ask(net, c, "keys *"), "-CLUSTERDOWN ", 13);
    assert_memory_equal(ask(net, c, "info keyspace"), "-CLUSTERDOWN ", 13);
    assert_memory_equal(ask(net, c, "flushall"), "-UNKNOWN ", 9);
    assert_memory_equal(ask(net, c, "flushall"), "-CLUSTERDOWN ", 13);
    assert_memory_equal(ask(net, c, "dbsize"), "-CLUSTERDOWN ", 13);
    for (int i = 0; i < 20; i++) {
        say(net, c, "get k%d\n", i);
        assert_string_not_equal(hear(net, c, 1), "v");
    }
    net_free(net);
}

/* ---- allocation failures ---- */

static bool has_answer_or_ends(struct net *net, void *ctx)
{
    return has_answer(net, ctx) || !((const struct net_client *)ctx)->open;
}

/* Replies are correct up to the first error. After it, each command still gets one
 * reply. */
static void answers_check(struct net *net, struct net_client *c, const char *step,
                          const char *want)
{
    bool is_right = true;

    for (uint32_t left = send_step(net, c, step); left > 0; left--) {
        size_t len = strcspn(want, "|");
        const char *said;

        assert_true(net_run_until(net, has_answer_or_ends, c, PATIENCE_MS));
        if (!has_answer(net, c)) {
            assert_int_equal(mallocs_left, 0);
            return;
        }
        said = hear(net, c, 1);
        is_right &= said[0] != '-' || mallocs_left > 0;
        if (is_right && (strlen(said) != len || memcmp(said, want, len) != 0)) {
            fail_msg("%s: %s and not %s", step, said, want);
        }
        want += len + (want[len] == '|');
    }
    net_run_ms(net, 5);
    assert_false(has_answer(net, c));
}

static void without_memory_each_command_has_its_answer_or_an_error(void **state)
{
    static const char *const rows[][2] = {
        {"get a ; ping ; get b ; get a ; echo x", "1|+PONG|_|1|x"},
        {"mget a {a}b c ; exists a {a}b c", "*3 1 2 _|:2"},
        {"watch a ; multi ; get a ; exec", "+OK|+OK|+QUEUED|*1 1"},
        {"keys a ; dbsize ; wait 0 0", "*1 a|:2|:0"},
        {"scan 0 match a ; info keyspace",
         "*2 0 *1 a|# Keyspace\r\ndb0:keys=2,expires=0,avg_ttl=0\r\n"},
        {"script exists x ; role", "*1 :0|*3 master :0 *0"},
        {"multi ; set a 1 ; echo <5000*x> ; discard", "+OK|+QUEUED|+QUEUED|+OK"},
        {"info cluster ; ping", "# Cluster\r\ncluster_enabled:1\r\n|+PONG"},
        {"subscribe a ; psubscribe b ; reset",
         "*3 subscribe a :1|*3 psubscribe b :2|+RESET"},
    };
    struct net *net = *state;

    starved = net;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    assert_int_equal(net_put(net, 1, "{a}b", "2"), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        bool has_failed = true;

        for (uint32_t nth = 1; has_failed; nth++) {
            struct node *n = net->nodes[1].node;
            struct net_client *c = net_connect(net, 1);

            mallocs_left = nth;
            answers_check(net, c, rows[i][0], rows[i][1]);
            has_failed = mallocs_left == 0;
            mallocs_left = 0;
            net_disconnect(net, c);
            net_run_ms(net, 5);
            assert_true(n->redis == NULL ||
                        (redis_session_first(n->redis) == NULL &&
                         n->redis->channels.count + n->redis->patterns.count == 0));
            redis_free(n->redis); /* The next instance has no cached buffers. */
            n->redis = NULL;
        }
    }
}

REDIS_TESTS_MAIN(
    ALONE_TEST(info_has_the_counts_of_the_node),
    ALONE_TEST(info_without_a_section_has_them_all),
    ALONE_TEST(keys_are_counted_for_info_once_a_second),
    ALONE_TEST(client_list_has_a_line_for_each_that_is_there),
    ALONE_TEST(command_lists_the_table_and_time_reads_the_wall_clock),
    cmocka_unit_test(errors_get_the_words_that_clients_act_on),
    cmocka_unit_test(a_node_without_a_map_says_so),
    ALONE_TEST(commands_of_a_slot_and_a_kind_form_one_batch),
    ALONE_TEST(a_session_has_a_limit_of_batches_in_flight),
    ALONE_TEST(the_rest_of_a_batch_keeps_its_order_and_protocol),
    ALONE_TEST(a_fence_covers_kvd_once_but_no_adjacent_command),
    ALONE_TEST(pipelined_commands_complete_after_a_disconnect),
    ALONE_TEST(the_cache_keeps_the_newest_scripts),
    REDIS_TEST(a_script_that_was_fetched_is_cached),
    ALONE_TEST(a_transaction_has_its_bound_with_what_it_watches),
    ALONE_TEST(open_transactions_of_many_sessions_have_a_bound_together),
    ALONE_TEST(blocked_sessions_queue_one_command_each_when_input_is_short),
    ALONE_TEST(a_blocked_session_is_read_again_when_the_shortage_ends),
    ALONE_TEST(a_session_starts_one_command_at_a_time_when_parts_are_short),
    ALONE_TEST(large_commands_in_flight_have_a_bound_together),
    ALONE_TEST(a_session_that_waits_keeps_no_memory_of_earlier_commands),
    REDIS_TEST(the_channels_of_all_nodes_have_a_bound_together),
    ALONE_TEST(limits_patterns_and_subscriptions),
    REDIS_TEST(frames_have_the_bounds_of_commands),
    REDIS_TEST(subscription_counts_survive_a_full_link_and_a_restart),
    ALONE_TEST(memory_is_released_after_large_commands),
    ALONE_TEST(scans_keep_their_places_and_may_change_their_patterns),
    ALONE_TEST(randomkey_takes_any_key),
    cmocka_unit_test(a_flush_that_has_begun_is_not_said_to_be_undone),
    ALONE_TEST(without_memory_each_command_has_its_answer_or_an_error))
