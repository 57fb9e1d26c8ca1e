/* tests/server/test_pause.c - what counts as a pause, and which requests are refused
 * after one. */
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"
#include "tests/lib/node_pause_fixture.h"

#define REFUSED "-TRYAGAIN " PAUSE_REFUSAL_TEXT

static struct rpc_request put_of(const char *key)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_PUT, 1);
    q.key = kv_bytes_str(key);
    q.value = kv_bytes_str("late");
    return q;
}

static int error_of(struct net *net, struct net_client *c)
{
    struct rpc_decoder d;
    struct rpc_reply reply;
    struct kv_bytes message;

    assert_true(net_run_until(net, net_has_reply, c, PATIENCE_MS));
    assert_true(net_take(c, &message));
    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(rpc_reply_decode(&d, message, RPC_KV_PUT, &reply), 0);
    rpc_decoder_close(&d);
    return reply.error;
}

/* Returns the error of `q` after it has waited during a pause. */
static int error_after_pause(struct net *net, struct rpc_request q)
{
    struct net_client *c = net_connect(net, 1);

    (void)net_ask(net, c, &q);
    pause_all(net, 0);
    return error_of(net, c);
}

static void an_idle_node_is_not_paused(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_true(pause_deadline_ms(net->nodes[1].node) <=
                net->now_us / 1000 + PAUSE_TICK_MS);
    net_run_ms(net, 10 * PAUSE_GAP_MS);
    assert_asks(c, "set k v", "+OK");
    assert_int_equal(net->nodes[1].node->pause.count, 0);
}

static void a_shorter_pause_refuses_nothing(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    say(net, c, "set k v\n");
    net->now_us += (uint64_t)(PAUSE_GAP_MS - PAUSE_TICK_MS - 1) * 1000;
    assert_string_equal(hear(net, c, 1), "+OK");
    assert_int_equal(net_lines(net, "paused_s="), 0);
}

static void a_write_without_a_stamp_is_refused(void **state)
{
    struct net *net = *state;
    const struct pause *p = &net->nodes[1].node->pause;
    struct rpc_request q = put_of("k");

    assert_int_equal(error_after_pause(net, q), KV_EBUSY);
    assert_int_equal(net_lines(net, "paused_s=60 "), 1);
    q.options.idem = kv_bytes_str("id");
    q.options.has = RPC_OPT(idem);
    assert_int_equal(error_after_pause(net, q), KV_EBUSY);
    assert_asks(net_connect(net, 1), "get k", "_");
    assert_int_equal(p->count, 2);
    assert_int_equal(p->refusals, 2);
}

static void the_group_judges_a_write_of_a_session(void **state)
{
    struct net *net = *state;
    struct rpc_request q = put_of("k");

    assert_int_equal(net_put(net, 1, "k", "first"), 0);
    q.options.session = q.options.seq = 1;
    q.options.stamp = once_stamp(net->nodes[1].node, slot_of(q.key));
    q.options.has = RPC_OPT(session) | RPC_OPT(seq) | RPC_OPT(stamp);
    assert_int_equal(error_after_pause(net, q), 0);
}

/* The copy belongs to a call that repeats an earlier one. During the pause, the result
 * of the earlier call expires, but the stamp of the copy stays valid. */
static void a_repeated_idempotency_key_is_refused_despite_its_stamp(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct rpc_request q = put_of("k");

    assert_int_equal(net_put(net, 1, "k", "first"), 0);
    q.options.idem = kv_bytes_str("id");
    q.options.has = RPC_OPT(idem);
    (void)net_ask(net, c, &q);
    assert_int_equal(error_of(net, c), 0);
    net_run_ms(net, KV_RETENTION_MS - PAUSE_GAP_MS / 2);
    q.options.stamp = once_stamp(net->nodes[1].node, slot_of(q.key));
    q.options.has = RPC_OPT(idem) | RPC_OPT(stamp);
    assert_int_equal(error_after_pause(net, q), KV_EBUSY);
}

/* Every node gets each request, so some are numbered for another node. */
static void http_writes_are_refused_and_reads_are_served(void **state)
{
    static const struct {
        const char *method, *body;
        int status;
    } rows[] = {
        {"kv.put", "{'key':'k','value':'late'}", 429},
        {"kv.incr", "{'key':'n','idem':'id'}", 429},
        {"kv.delrange", "{'prefix':'k'}", 429},
        {"kv.txn", "{'else':[['del','k']]}", 429},
        {"lock.acquire", "{'name':'l','owner':'o'}", 429},
        {"kv.txn", "{'then':[['get','k']]}", 200},
        {"kv.get", "{'key':'k'}", 200},
    };
    struct net *net = *state;
    struct net_client *clients[NODES * KV_ARRAY_COUNT(rows)];

    assert_int_equal(net_put(net, 1, "k", "first"), 0);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        clients[i] = net_connect(net, 1 + i % NODES);
        web_post(net, clients[i], rows[i / NODES].method, "%s", rows[i / NODES].body);
    }
    pause_all(net, 0);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        int status = rows[i / NODES].status;

        assert_response(web_hear(net, clients[i]), status,
                        status == 200 ? "first" : "'outcome':'not_done'");
    }
    assert_asks(net_connect(net, 1), "mget k n", "*2 first _");
}

static void redis_writes_are_refused_and_reads_are_served(void **state)
{
    static const char *const rows[][2] = {
        {"get k\nincr k\nget k", "1 " REFUSED " 1"},
        {"del k other", REFUSED},
        {"multi\nincr k\nget k\nexec", "+OK +QUEUED +QUEUED " REFUSED},
        {"multi\nget k\nexec", "+OK +QUEUED *1 1"},
        {"eval \"return redis.call('incr', KEYS[1])\" 1 k", REFUSED},
        {"flushall", REFUSED},
        {"kvd lock l owner 1000", REFUSED},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "set k 1", "+OK");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        pause_all(net, 0);
        assert_asks(c, rows[i][0], rows[i][1]);
        assert_asks(c, "get k", "1");
    }
}

static void a_forwarded_write_that_waited_is_not_applied(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "k"));
    struct rpc_request q = put_of("k");

    (void)net_ask(net, c, &q);
    net_run_us(net, net->delay_us); /* The frame has left. */
    pause_all(net, 0);
    assert_int_equal(error_of(net, c), KV_EUNKNOWN);
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    assert_asks(net_connect(net, 1), "get k", "_");
}

/* Only now_us advances, because now_ms is constant within an iteration. */
static void a_pause_within_an_iteration_is_noticed(void **state)
{
    struct net *net = *state;
    struct net_client *rpc = net_connect(net, 1), *redis = net_connect(net, 1);
    struct rpc_request q = put_of("k");

    net->worked_us += (uint64_t)(PAUSE_GAP_MS + 1) * 1000;
    (void)net_ask(net, rpc, &q);
    assert_int_equal(error_of(net, rpc), KV_EBUSY);
    assert_asks(redis, "set k late", REFUSED);
    pause_all(net, 0);
    net_run_ms(net, 1);
    assert_asks(redis, "set k new nx", "+OK");
    assert_int_equal(net_lines(net, "paused_s="), 1);
}

REDIS_TESTS_MAIN(
    PAUSE_ALONE_TEST(an_idle_node_is_not_paused),
    PAUSE_ALONE_TEST(a_shorter_pause_refuses_nothing),
    PAUSE_ALONE_TEST(a_write_without_a_stamp_is_refused),
    PAUSE_ALONE_TEST(the_group_judges_a_write_of_a_session),
    PAUSE_ALONE_TEST(a_repeated_idempotency_key_is_refused_despite_its_stamp),
    PAUSE_TEST(http_writes_are_refused_and_reads_are_served),
    PAUSE_ALONE_TEST(redis_writes_are_refused_and_reads_are_served),
    PAUSE_TEST(a_forwarded_write_that_waited_is_not_applied),
    PAUSE_ALONE_TEST(a_pause_within_an_iteration_is_noticed))
