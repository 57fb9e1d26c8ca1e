/* tests/server/request/test_work_budget.c - clients can neither prolong a turn nor fill
 * the memory for output, on any protocol. Turns are measured by the work that they
 * complete. */
#include <stdlib.h>

#include "common/base/step_size.h"
#include "server/watch/watch_parts.h"
#include "server/work_budget.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"

enum {
    CLIENTS = 24,
    BIG_BYTES = 100 * 1000,
    OUTPUT_BYTES = 2 * 1024 * 1024, /* An eighth of the node's memory. */
};

static int setup_small(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});

    net->nodes[1].config.memory_bytes_max = (size_t)8 * OUTPUT_BYTES;
    net->nodes[1].config.max_connections = 3 * CLIENTS;
    net_start_ready(net);
    assert_int_equal(net_put(net, 1, "first", ""), 0);
    net_run_ms(net, 1);
    *state = net;
    return 0;
}

static struct conns_stats stats_of(struct net *net)
{
    struct conns_stats stats;

    conns_stats_get(net->nodes[1].node->conns, &stats);
    return stats;
}

static void big_put(struct net *net)
{
    struct net_client *c = net_connect(net, 1);

    say_large(net, c, "set", "big", BIG_BYTES);
    assert_string_equal(hear(net, c, 1), "+OK");
    net_disconnect(net, c);
}

static void rpc_send(struct net *net, struct net_client *c, enum rpc_method method)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str("big");
    (void)net_ask(net, c, &q);
}

/* Returns the error of a get of the large key. */
static int call_big(struct net *net, struct net_client *c)
{
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("big");
    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    rpc_decoder_close(&d);
    return reply.error;
}

/* Delivers one text to every client's connection in a single turn. Returns the most
 * bytes that a turn has sent, until all clients have a response. */
static uint64_t send_together(struct net *net, struct net_client **clients,
                              const char *text, uint32_t *out_turns)
{
    struct node *n = net->nodes[1].node;
    uint64_t before = stats_of(net).bytes_out, most = 0;

    net->reading_us = WORK_BUDGET_US;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        node_conn_data(n, clients[i]->conn, (const uint8_t *)text, strlen(text));
    }
    for (*out_turns = 0; *out_turns == 0 || node_deadline_ms(n) <= n->now_ms;
         ++*out_turns) {
        node_tick(n);
        node_turn_end(n);
        node_check(n, false);
        most = KV_MAX(most, stats_of(net).bytes_out - before);
        before = stats_of(net).bytes_out;
    }
    return most;
}

static void large_input_takes_turns_and_small_input_does_not_wait(void **state)
{
    struct net *net = *state;
    struct node *n = net->nodes[1].node;
    struct net_client *clients[CLIENTS], *small = net_connect(net, 1);
    static const char get[] = "GET /v1/openapi.jso" WEB_HOST "\r\n";
    uint64_t before;

    for (uint32_t i = 0; i < CLIENTS; i++) {
        clients[i] = net_connect(net, 1);
        web_send(net, clients[i],
                 "POST /v1/kv.incr" WEB_HOST WEB_JSON "Content-Length: 5000\r\n\r\n"
                 "{'key':'n'%4989s",
                 "");
    }
    net_run_ms(net, 10);
    net->reading_us = WORK_BUDGET_US;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        node_conn_data(n, clients[i]->conn, (const uint8_t *)"}", 1);
    }
    before = stats_of(net).bytes_out;
    node_conn_data(n, small->conn, (const uint8_t *)get, strlen(get));
    for (uint32_t turn = 1; turn <= CLIENTS; turn++) {
        node_turn_end(n);
        node_check(n, false);
        assert_int_equal(stats_of(net).paused, CLIENTS - turn);
        assert_true(stats_of(net).bytes_out > before);
    }
    for (uint32_t i = 0; i < CLIENTS; i++) {
        assert_int_equal(
            strtol(web_field(web_hear(net, clients[i]), "value"), NULL, 10), i + 1);
    }
    assert_int_equal(stats_of(net).input_bytes, 0);
}

struct backlog {
    uint64_t revs[2]; /* Of the two groups, before the range deletes. */
    uint64_t applied;
};

/* Checks one step of the node. Returns true when all deletes are applied. */
static bool backlog_is_applied(struct net *net, void *ctx)
{
    struct backlog *b = ctx;
    uint64_t first = group_rev(node_group(net->nodes[1].node, 1)) - b->revs[0];
    uint64_t second = group_rev(node_group(net->nodes[1].node, 2)) - b->revs[1];

    assert_in_range(first + second, b->applied, b->applied + 1);
    assert_true(KV_MAX(first, second) - KV_MIN(first, second) <= 2);
    b->applied = first + second;
    return b->applied == (uint64_t)2 * CLIENTS;
}

/* Each entry uses up a turn's budget. */
static void costly_entries_take_turns_among_the_groups(void **state)
{
    struct net *net = *state;
    struct node *n = net->nodes[1].node;
    struct net_client *c = net_connect(net, 1);
    struct backlog b = {0};
    struct rpc_request q;

    /* Both groups get their whole backlog at once. A commit sets the size of the
     * next one. */
    step_size_set(UINT32_MAX);
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    b.revs[0] = group_rev(node_group(n, 1));
    b.revs[1] = group_rev(node_group(n, 2));
    rpc_request_init(&q, RPC_KV_DELRANGE, 0);
    q.options.deadline_ms = NODE_DEADLINE_MS_MAX;
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        (void)net_ask(net, c, &q);
    }
    net->reading_us = WORK_BUDGET_US;
    assert_true(net_run_until(net, backlog_is_applied, &b, PATIENCE_MS));
    step_size_set(0);
}

static void large_results_are_converted_in_turns(void **state)
{
    struct net *net = *state;
    struct net_client *clients[CLIENTS];
    uint32_t turns;

    big_put(net);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        clients[i] = net_connect(net, 1);
    }
    assert_in_range(send_together(net, clients,
                                  "POST /v1/kv.get" WEB_HOST WEB_JSON
                                  "Content-Length: 13\r\n\r\n{\"key\":\"big\"}",
                                  &turns),
                    BIG_BYTES, BIG_BYTES + 1000);
    assert_true(turns >= CLIENTS);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        assert_response(web_hear(net, clients[i]), 200, "'found':true");
    }
}

/* The kernel takes most of each client's queue at once, and the rest in small parts.
 * Returns how many have received the value. */
static uint32_t read_some(struct net *net, struct net_client **clients, uint64_t *got)
{
    struct env *env = &net->nodes[1].env;
    uint32_t done = 0;

    for (uint32_t i = 0; i < 2 * CLIENTS; i++) {
        uint64_t queued = clients[i]->queued;
        uint64_t taken =
            KV_MIN(queued, (uint64_t)(queued > BIG_BYTES / 2 ? BIG_BYTES / 10 * 9
                                                             : BIG_BYTES / 100));

        clients[i]->queued -= taken;
        got[i] += taken;
        done += got[i] > BIG_BYTES;
    }
    net_run_ms(net, 1000);
    assert_true(stats_of(net).output_bytes <= OUTPUT_BYTES);
    assert_true(env->ops->conns_held(env) <= (uint64_t)2 * OUTPUT_BYTES);
    return done;
}

static void steady_watchers_wait_and_are_not_disconnected(void **state)
{
    struct net *net = *state;
    struct net_client *clients[2 * CLIENTS];
    uint64_t got[2 * CLIENTS] = {0};
    uint32_t seconds = 0;

    for (uint32_t i = 0; i < 2 * CLIENTS; i++) {
        clients[i] = net_connect(net, 1);
        if (i % 2 == 0) {
            rpc_send(net, clients[i], RPC_KV_WATCH);
        } else {
            web_post(net, clients[i], "kv.watch", "{'key':'big','wait_ms':600000}");
        }
        net_run_ms(net, 1);
        net_stall(clients[i], true);
    }
    big_put(net);
    while (read_some(net, clients, got) < 2 * CLIENTS) {
        assert_true(++seconds < 100);
    }
    assert_int_equal(stats_of(net).closed_slow, 0);
}

static void large_reads_get_busy_until_stalled_clients_are_disconnected(void **state)
{
    struct net *net = *state;
    struct net_client *rpc = net_connect(net, 1), *web = net_connect(net, 1);
    struct net_client *redis = net_connect(net, 1);

    big_put(net);
    for (uint32_t i = 0; i < 2 * CLIENTS; i++) {
        struct net_client *c = net_connect(net, 1);

        net_stall(c, true);
        rpc_send(net, c, RPC_KV_GET);
    }
    net_run_ms(net, CONN_STALLED_MS - 1000);
    assert_int_equal(stats_of(net).closed_slow, 0);
    assert_int_equal(call_big(net, rpc), KV_EBUSY);
    assert_response(web_ask(net, web, "GET /v1/kv/big", "", ""), 429, "left to read");
    assert_has(ask(net, redis, "get big"), "-TRYAGAIN");
    assert_asks(redis, "set small v\nget small", "+OK v");

    net_run_ms(net, 1100);
    assert_int_equal(stats_of(net).closed_slow, 1);
    assert_int_equal(call_big(net, rpc), 0);
    assert_response(web_ask(net, web, "GET /v1/kv/big", "", ""), 200, "");
}

static void many_changes_for_many_watches_are_matched_in_linear_time(void **state)
{
    enum {
        WATCHES = 1000,
        KEYS = 1000,
    };
    struct net *net = *state;
    struct watches *ws = net->nodes[1].node->watches;
    struct net_client *c = net_connect(net, 1), *redis = net_connect(net, 1);
    struct rpc_request q;

    step_size_set(UINT32_MAX); /* Small steps would send a million notifications. */
    for (uint32_t i = 0; i < KEYS; i++) {
        say(net, redis, "set k%u v\n", i);
    }
    assert_no_errors(net, redis, KEYS);
    rpc_request_init(&q, RPC_KV_WATCH, 0);
    q.key = kv_bytes_str("k");
    q.options.prefix = true;
    q.options.has = RPC_OPT_BIT(RPC_OPT_prefix);
    for (uint32_t i = 0; i < WATCHES; i++) {
        (void)net_ask(net, c, &q);
    }
    net_run_ms(net, 10);
    assert_int_equal(ws->stats.open, WATCHES);
    net_stall(c, true);
    assert_response(web_call(net, net_connect(net, 1), "kv.delrange", "{'prefix':'k'}"),
                    200, "'deleted':1000");
    assert_in_range(ws->stats.matches, WATCHES, KEYS * WATCHES / 3);
    for (int i = 0; i < 1000 && ws->stats.behind > 0; i++) {
        c->queued = 0;
        net_run_ms(net, 25);
    }
    assert_int_equal(ws->stats.events, KEYS * WATCHES);
    step_size_set(0);
}

static void clients_above_the_limit_are_told_the_reason(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    for (uint32_t i = 0; i < 3 * CLIENTS; i++) {
        assert_non_null(net_connect(net, 1));
    }
    assert_response(web_ask(net, net_connect(net, 1), "PUT /v1/kv/k", "", "v"), 429,
                    "--max-connections");
    assert_has(ask(net, net_connect(net, 1), "set k v"), "-ERR max number of clients");
    assert_int_equal(call_big(net, net_connect(net, 1)), KV_EBUSY);
    c = net_connect(net, 1);
    rpc_send(net, c, RPC_HELLO);
    net_run_ms(net, 10);
    assert_true(!c->open && c->in.len == 0);
    for (uint32_t i = 0; i < CONN_EXCESS_MAX; i++) {
        assert_non_null(net_connect(net, 1));
    }
    assert_null(net_connect(net, 1));
    net_disconnect(net, &net->clients[0]);
    net_run_ms(net, 10);
    assert_asks(net_connect(net, 1), "exists k", ":0");
}

#define SMALL_TEST(name) cmocka_unit_test_setup_teardown(name, setup_small, teardown)

REDIS_TESTS_MAIN(
    ALONE_TEST(large_input_takes_turns_and_small_input_does_not_wait),
    ALONE_TEST(costly_entries_take_turns_among_the_groups),
    ALONE_TEST(large_results_are_converted_in_turns),
    SMALL_TEST(steady_watchers_wait_and_are_not_disconnected),
    SMALL_TEST(large_reads_get_busy_until_stalled_clients_are_disconnected),
    SMALL_TEST(many_changes_for_many_watches_are_matched_in_linear_time),
    SMALL_TEST(clients_above_the_limit_are_told_the_reason))
