/* tests/server/feature/test_group_eval.c - Redis command batches during leader changes
 * and concurrent writes.
 * Tier: test, asan-long */
#include "common/base/step_size.h"
#include "server/feature/group_eval.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/fault_sample.h"

static struct group *leading(struct net *net, const char *key)
{
    return node_group(net->nodes[leader_of(net, key)].node, group_of(net, key));
}

static uint32_t rows_of(struct net *net, const char *key, uint8_t kind)
{
    struct kv_bytes next;
    struct arena arena;
    uint32_t count;

    arena_init(&arena, 4096, 0);
    assert_int_equal(state_count(leading(net, key)->st, kind, kv_bytes(NULL, 0),
                                 kv_bytes(NULL, 0), 100000, &arena, &count, &next),
                     0);
    arena_close(&arena);
    return count;
}

static void batches_on_one_key_do_not_wait_for_each_other(void **state)
{
    enum {
        CLIENTS = 50
    };
    struct net *net = *state;
    struct net_client *clients[CLIENTS];
    struct group *g = leading(net, "n");
    raft_index last;

    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    assert_asks(net_connect(net, 1), "incr n", ":1");
    last = g->last.index;
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, true);
    }
    for (uint32_t i = 0; i < CLIENTS; i++) {
        clients[i] = net_connect(net, 1 + i % NODES);
        say(net, clients[i], "incr n\n");
    }
    net_run_ms(net, 20);
    assert_int_equal(g->last.index, last + CLIENTS);
    assert_false(has_answer(net, clients[0]));
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, false);
    }
    net_run_ms(net, 50);
    assert_asks(net_connect(net, 2), "get n", "51");
    assert_int_equal(g->eval_state->ahead.bytes, 0);
    step_size_set(0);
}

/* Answers to `lines`, each sent by a client of its own. `is_ahead`: no entry is applied
 * before the last has been evaluated. */
static void play(struct net *net, struct net_client **clients, const char **lines,
                 uint32_t count, bool is_ahead, char out[1024])
{
    struct group *g = leading(net, "{db1}");
    raft_index last;
    size_t len = 0;

    (void)ask(net, clients[0], "del a b");
    last = g->last.index;
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, is_ahead);
    }
    for (uint32_t i = 0; i < count; i++) {
        say(net, clients[i], "%s\n", lines[i]);
        net_run_ms(net, 1);
        assert_true(is_ahead || has_answer(net, clients[i]) ||
                    net_run_until(net, has_answer, clients[i], PATIENCE_MS));
    }
    assert_true(!is_ahead ||
                (g->last.index >= last + count && group_applied(g) <= last));
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, false);
    }
    for (uint32_t i = 0; i < count; i++) {
        len += (size_t)snprintf(out + len, 1024 - len, "%s: %s\n", lines[i],
                                hear(net, clients[i], 1));
    }
}

static void batch_results_do_not_depend_on_apply_progress(void **state)
{
    static const char *const firsts[] = {"set a 41", "set a 41 ex 500", "hset a f 1",
                                         "sadd a x y", "zadd a 1 x"};
    static const char *const thens[] = {
        "expire a 900",    "persist a",     "getex a ex 900",   "rename a b",
        "rename b a",      "copy a b",      "incr a",           "append a 7",
        "set a 5 keepttl", "getdel a",      "hincrby a f 2",    "smove a b x",
        "sunionstore b a", "zincrby a 2 x", "zunionstore b 1 a"};
    const char *lines[4] = {
        [3] = "eval \"local all = {} for _, k in ipairs(KEYS) do "
              "for _, c in ipairs{'get', 'hvals', 'smembers'} do "
              "local r = redis.pcall(c, k) all[#all + 1] = r and not r.err and r end "
              "all[#all + 1] = redis.call('ttl', k) > 600 "
              "local r = redis.pcall('zscore', k, 'x') "
              "all[#all + 1] = r and not r.err and r end return all\" 2 a b"};
    struct net *net = *state;
    struct net_client *clients[KV_ARRAY_COUNT(lines)];
    size_t count = KV_ARRAY_COUNT(thens);
    char applied[1024], ahead[1024];

    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    for (size_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        clients[i] = net_connect(net, leader_of(net, "{db1}"));
        assert_asks(clients[i], "select 1", "+OK");
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(firsts) * count * count; i++) {
        if (!fault_sample_has(i)) {
            continue;
        }
        lines[0] = firsts[i / count / count];
        lines[1] = thens[i / count % count];
        lines[2] = thens[i % count];
        play(net, clients, lines, KV_ARRAY_COUNT(lines), false, applied);
        play(net, clients, lines, KV_ARRAY_COUNT(lines), true, ahead);
        assert_non_null(strstr(applied, "2 a b: *10 "));
        assert_string_equal(ahead, applied);
    }
    step_size_set(0);
}

static void a_batch_waits_only_for_a_put_of_its_key(void **state)
{
    struct net *net = *state;
    uint32_t leader = leader_of(net, "{a}");
    struct net_client *c = net_connect(net, leader), *d = net_connect(net, leader);
    struct group *g = leading(net, "{a}");
    struct rpc_request q;
    raft_index last;

    assert_asks(c, "incr {a}n", ":1");
    last = g->last.index;
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, true);
    }
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str("{a}n");
    q.value = kv_bytes_str("10");
    (void)net_ask(net, net_connect(net, leader), &q);
    say(net, d, "incr {a}m\n");
    say(net, c, "incr {a}n\n");
    net_run_ms(net, 20);
    assert_int_equal(g->last.index, last + 2);
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, false);
    }
    assert_string_equal(hear(net, c, 1), ":11");
}

/* Kills the leader at every point between request and reply. */
static void a_leaders_death_leaves_no_unknown_outcome(void **state)
{
    struct net *net = *state;
    char want[32];

    for (uint32_t round = 1; round <= 12; round++) {
        uint32_t leader = leader_of(net, "n");
        struct net_client *c = net_connect(net, follower_of(net, "n"));

        net->delay_us = 1000;
        say(net, c, "incr n\n");
        net_run_ms(net, round / 2 + 1);
        net_kill(net, leader);
        (void)snprintf(want, sizeof want, ":%u", round);
        assert_string_equal(hear(net, c, 1), want);
        assert_int_equal(net_start(net, leader), 0);
        assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
        net_run_ms(net, 1000);
    }
}

static void an_unknown_outcome_is_never_reported_as_not_applied(void **state)
{
    struct net *net = *state;
    uint32_t leader = leader_of(net, "n"), node = follower_of(net, "n");
    struct net_client *c = net_connect(net, node);

    net->delay_us = 1000;
    say(net, c, "incr n\n");
    net_run_ms(net, 3);
    net_kill(net, leader);
    net_kill(net, 6 - leader - node);
    assert_has(hear(net, c, 1), "-UNKNOWN");
    assert_has(ask(net, c, "incr n"), "-CLUSTERDOWN");
}

static void a_ttl_survives_incr_can_be_changed_and_expires(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "n"));

    assert_asks(c, "set n 1 ex 1\nincr n\nttl n\nexpire n 40000000\nttl n",
                "+OK :2 :1 :1 :40000000");
    net_run_ms(net, 2000);
    assert_asks(c, "get n\npexpire n 500", "2 :1");
    net_run_ms(net, 400);
    assert_asks(c, "get n", "2");
    net_run_ms(net, 150);
    assert_asks(c, "get n", "_");
    assert_int_equal(rows_of(net, "n", ROW_TTL) + rows_of(net, "n", ROW_DUE), 0);
}

static void receipts_of_dedup_sessions_are_few_and_forgotten(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "n"));

    for (int i = 0; i < 20; i++) {
        (void)ask(net, c, "incr n");
    }
    assert_int_equal(rows_of(net, "n", ROW_RECEIPT), 1);
    net_run_ms(net, 3 * RETENTION_MS);
    assert_int_equal(rows_of(net, "n", ROW_RECEIPT), 0);
}

static void rows_of_filters_go_when_their_key_has(void **state)
{
    static const char *const ends[] = {"del f", "set f v", "pexpire f 10", "flushdb"};
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "select 1", "+OK");
    for (size_t i = 0; i < KV_ARRAY_COUNT(ends); i++) {
        uint32_t rows;

        assert_asks(c, "del f\nbf.reserve g 0.01 10000000",
                    i == 2 ? ":1 +OK" : ":0 +OK");
        for (int k = 0; k < 300; k++) {
            say(net, c, "bf.add g %d\n", k);
        }
        (void)hear(net, c, 300);
        rows = rows_of(net, "{db1}", ROW_BLOOM);
        assert_in_range(rows, 258, 301);
        assert_asks(c, "rename g f", "+OK");
        net_run_ms(net, 2500);
        assert_int_equal(rows_of(net, "{db1}", ROW_BLOOM), rows);
        assert_asks(c, "bf.exists f 299", ":1");
        (void)ask(net, c, ends[i]);
        net_run_ms(net, 8000);
        assert_int_equal(rows_of(net, "{db1}", ROW_BLOOM), 0);
        assert_int_equal(group_bloom_deadline_ms(leading(net, "{db1}")), UINT64_MAX);
    }
}

static void a_script_that_never_ends_lets_the_write_behind_it_pass(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *d = net_connect(net, 1);

    say(net, c, "eval \"redis.call('incr', KEYS[1]) while true do end\" 1 n\n");
    assert_asks(d, "incr n", ":1");
    assert_has(hear(net, c, 1), "-ERR the script exceeds");
}

static void a_node_with_scripts_disabled_neither_accepts_nor_evaluates_them(
    void **state)
{
    static const char *const commands[] = {
        "eval 'return 1' 0",
        "eval_ro 'return 1' 0",
        "evalsha e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0",
        "evalsha_ro e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0",
        "kvd once n eval 'return 1' 0",
        "multi\nincr n\neval 'return 1' 0\nexec",
    };
    struct net *net = *state;
    uint32_t nodes[] = {follower_of(net, "{db1}"), leader_of(net, "{db1}")};
    struct net_client *c = net_connect(net, nodes[0]);

    assert_has(ask(net, c, "select 1\nscript load 'return 1'"), "e0e1f9fa");
    for (size_t n = 0; n < KV_ARRAY_COUNT(nodes); n++) {
        net->nodes[nodes[n]].node->config.disable_scripts = true;
        for (size_t i = 0; i < KV_ARRAY_COUNT(commands); i++) {
            /* A follower evaluates read-only scripts itself. */
            bool runs = n == 1 && strstr(commands[i], "_ro ") != NULL;

            assert_has(ask(net, c, commands[i]),
                       runs ? ":1" : "-ERR scripts are disabled");
        }
        assert_has(ask(net, net_connect(net, nodes[n]), "script load 'return 2'"),
                   "-ERR scripts are disabled");
        net->nodes[nodes[n]].node->config.disable_scripts = false;
    }
    assert_asks(c, "eval 'return 1' 0\nget n", ":1 _");
}

REDIS_TESTS_MAIN(
    REDIS_TEST(a_node_with_scripts_disabled_neither_accepts_nor_evaluates_them),
    REDIS_TEST(batches_on_one_key_do_not_wait_for_each_other),
    REDIS_TEST(batch_results_do_not_depend_on_apply_progress),
    REDIS_TEST(a_batch_waits_only_for_a_put_of_its_key),
    REDIS_TEST(a_leaders_death_leaves_no_unknown_outcome),
    REDIS_TEST(an_unknown_outcome_is_never_reported_as_not_applied),
    REDIS_TEST(a_ttl_survives_incr_can_be_changed_and_expires),
    REDIS_TEST(receipts_of_dedup_sessions_are_few_and_forgotten),
    REDIS_TEST(rows_of_filters_go_when_their_key_has),
    REDIS_TEST(a_script_that_never_ends_lets_the_write_behind_it_pass))
