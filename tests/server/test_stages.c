/* tests/server/test_stages.c - request stage timings, on nodes whose links and disks
 * have known latencies.
 * Tier: ci */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/stages.h"
#include "tests/lib/node_net.h"

#define ID     "0123456789abcdef0123456789abcdef"
#define PARENT "00-" ID "-0123456789abcdef-01"

/* Three nodes and one group. */
struct fixture {
    struct net *net;
    uint32_t leader, other;
    struct rpc_decoder decoder;
    struct rpc_reply reply; /* The last one. */
};

static void find_leader(struct fixture *f)
{
    f->leader = net_leader(f->net, 1);
    f->other = f->leader % 3 + 1;
}

static int setup(void **state)
{
    static struct fixture f;

    f = (struct fixture){.net = net_ready(3, 1)};
    net_run_ms(f.net, 30000); /* Leaders have been spread. */
    find_leader(&f);
    assert_int_equal(rpc_decoder_init(&f.decoder), 0);
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    net_free(f->net);
    rpc_decoder_close(&f->decoder);
    return 0;
}

static struct rpc_request traced(enum rpc_method method)
{
    struct rpc_request q;

    net_request_of(&q, method);
    q.key = kv_bytes_str("secret-key");
    q.options.trace = true;
    q.options.trace_parent = kv_bytes_str(PARENT);
    q.options.has |= RPC_OPT_BIT(RPC_OPT_trace);
    return q;
}

/* Returns the reply's error. */
static int call(struct fixture *f, uint32_t node, struct rpc_request q)
{
    struct net_client *c = net_connect(f->net, node);

    assert_int_equal(net_call(f->net, c, &q, &f->decoder, &f->reply), 0);
    net_disconnect(f->net, c);
    return f->reply.error;
}

/* "queue disk peers apply answer", in us. */
static const char *stages_of(const struct fixture *f)
{
    static char text[128];
    const uint32_t *us = f->reply.trace.us;

    (void)snprintf(text, sizeof text, "%u %u %u %u %u", us[0], us[1], us[2], us[3],
                   us[4]);
    return text;
}

static struct diag diag_of(const struct fixture *f, uint32_t node)
{
    struct diag diag = {0};

    stages_diag(f->net->nodes[node].node, &diag);
    return diag;
}

/* ---- the option ---- */

static void a_write_waits_for_the_disk_and_then_for_peers(void **state)
{
    struct fixture *f = *state;

    f->net->disk_us = 3000;
    f->net->delay_us = 500;
    assert_int_equal(call(f, f->leader, traced(RPC_KV_PUT)), 0);

    assert_string_equal(stages_of(f), "0 3000 1000 0 0");
    assert_int_equal(f->reply.trace.node, f->leader);
    assert_int_equal(f->reply.trace.asked, f->leader);
}

static void a_disk_that_was_not_waited_for_has_no_share(void **state)
{
    struct fixture *f = *state;

    net_hang(f->net, f->leader, true);
    assert_int_equal(call(f, f->leader, traced(RPC_KV_PUT)), 0);

    assert_string_equal(stages_of(f), "0 0 700 0 0");
}

static void waiting_for_more_replicas_is_waiting_for_peers(void **state)
{
    struct fixture *f = *state;
    struct rpc_request q = traced(RPC_KV_PUT);

    net_hang(f->net, f->other, true);
    q.options.w = 3;
    q.options.deadline_ms = 100;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_w) | RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(call(f, f->leader, q), 0);

    assert_in_range(f->reply.trace.us[TRACE_PEERS], 95000, 125000);
    assert_int_equal(f->reply.trace.us[TRACE_ANSWER], 0);
}

static void a_read_waits_for_peers_at_any_node(void **state)
{
    struct fixture *f = *state;
    struct rpc_request stale = traced(RPC_KV_GET);

    assert_int_equal(call(f, f->leader, traced(RPC_KV_GET)), 0);
    assert_string_equal(stages_of(f), "0 0 400 0 0");

    assert_int_equal(call(f, f->other, traced(RPC_KV_GET)), 0);
    assert_int_equal(f->reply.trace.node, f->other);
    assert_true(f->reply.trace.us[TRACE_PEERS] >= 400);

    stale.options.level = RPC_STALE;
    stale.options.has |= RPC_OPT_BIT(RPC_OPT_level);
    assert_int_equal(call(f, f->other, stale), 0);
    assert_string_equal(stages_of(f), "0 0 0 0 0");
    assert_int_equal(f->reply.trace.node, f->other);
}

static void what_is_passed_on_has_the_leaders_stages_and_counts_there(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(call(f, f->other, traced(RPC_KV_PUT)), 0);

    assert_string_equal(stages_of(f), "0 300 400 0 0");
    assert_int_equal(f->reply.trace.node, f->leader);
    assert_int_equal(f->reply.trace.asked, f->other);
    assert_int_equal(diag_of(f, f->other).writes, 1);
    assert_int_equal(diag_of(f, f->other).write_stages.count, 0);
    assert_int_equal(diag_of(f, f->leader).writes, 0);
    assert_int_equal(diag_of(f, f->leader).write_stages.count, 1);
    assert_int_equal(
        stages_histogram(f->net->nodes[f->leader].node, STAGES_WRITE, TRACE_DISK)
            ->sum_us,
        300);
}

static bool is_of_keys(enum rpc_method method)
{
    enum rpc_kind kind = rpc_method_kind(method);

    return kind == RPC_KIND_KEY || kind == RPC_KIND_KEYS || kind == RPC_KIND_RANGE;
}

/* Each is answered with a trace at `node`. */
static void trace_all(struct fixture *f, uint32_t node)
{
    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        struct rpc_request q = traced((enum rpc_method)m);

        q.value = kv_bytes_str("1");
        q.key = m == RPC_KV_ADD ? kv_bytes_str("{a}") : q.key;
        if (is_of_keys(q.method) &&
            (call(f, node, q) != 0 || f->reply.trace.asked != node)) {
            fail_msg("%s: %s", rpc_method_name(q.method), kv_err_name(f->reply.error));
        }
    }
}

static void each_method_of_keys_has_a_trace_only_when_asked(void **state)
{
    struct fixture *f = *state;
    struct rpc_request q = traced(RPC_KV_PUT);

    trace_all(f, f->leader);
    trace_all(f, f->other);

    q.options.trace = false;
    q.options.trace_parent = kv_bytes(NULL, 0);
    assert_int_equal(call(f, f->other, q), 0);
    assert_int_equal(f->reply.trace.node, 0);
}

/* ---- the cost ---- */

static const struct env_ops *true_ops;
static uint32_t readings;

static uint64_t count_reading(struct env *e)
{
    readings++;
    return true_ops->now_us(e);
}

/* Counts the leader's clock reads for a batch of requests. */
static uint32_t readings_for(struct fixture *f, uint32_t node, enum rpc_method method,
                             uint32_t count)
{
    struct net_client *c = net_connect(f->net, node);
    struct env *env = &f->net->nodes[f->leader].env;
    struct env_ops ops = *env->ops;
    struct kv_bytes answer;
    struct rpc_request q;
    struct buf b;

    net_request_of(&q, method);
    buf_init(&b, 65536);
    for (q.msgid = 0; q.msgid < count; q.msgid++) {
        rpc_request_encode(&b, &q);
    }
    true_ops = env->ops;
    ops.now_us = count_reading;
    env->ops = &ops;
    readings = 0;
    net_send(f->net, c, b.data, b.len);
    net_run_ms(f->net, 5);
    env->ops = true_ops;
    buf_close(&b);
    for (uint32_t i = 0; i < count; i++) {
        assert_true(net_take(c, &answer));
    }
    return readings;
}

/* /metrics reads the clock when a request begins, and when a client's request
 * completes. */
static void no_clock_is_read_for_one_requests_stages(void **state)
{
    struct fixture *f = *state;

    assert_in_range(readings_for(f, f->leader, RPC_KV_PUT, 60), 120, 130);
    assert_in_range(readings_for(f, f->leader, RPC_KV_GET, 60), 120, 130);
    assert_in_range(readings_for(f, f->other, RPC_KV_PUT, 60), 60, 70);
}

/* ---- slow requests ---- */

static void a_failed_request_says_where_it_stood_and_few_are_logged(void **state)
{
    struct fixture *f = *state;
    struct rpc_request q = traced(RPC_KV_PUT);
    struct stages_slow slowest[STAGES_SLOWEST];

    net_isolate(f->net, f->other, true);
    net_run_ms(f->net, 2000);
    q.options.deadline_ms = 600;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(call(f, f->other, q), KV_ENOLEADER);
    }
    assert_int_equal(stages_slowest(f->net->nodes[f->other].node, slowest), 3);
    assert_in_range(slowest[0].us[TRACE_QUEUE], 599000, 620000);
    assert_int_equal(slowest[0].total_us, slowest[0].us[TRACE_QUEUE]);
    assert_string_equal(slowest[0].trace_id, ID);
    assert_int_equal(net_lines(f->net, "request=slow"), 1);
    assert_int_equal(net_lines(f->net, "method=kv.put group=1 outcome=NO_LEADER ms="),
                     1);
    assert_int_equal(net_lines(f->net, "others=0 trace=" ID), 1);

    net_run_ms(f->net, STAGES_LOG_MS);
    assert_int_equal(call(f, f->other, q), KV_ENOLEADER);
    assert_int_equal(net_lines(f->net, "others=2 "), 1);
    assert_int_equal(net_lines(f->net, "secret-key"), 0);
}

static void put_with_disk(struct fixture *f, uint32_t ms)
{
    f->net->disk_us = ms * 1000;
    assert_int_equal(call(f, f->leader, traced(RPC_KV_PUT)), 0);
    net_run_ms(f->net, 2 * (uint64_t)ms);
}

static void the_slowest_are_kept_in_order_until_they_are_old(void **state)
{
    struct fixture *f = *state;
    const struct node *n = f->net->nodes[f->leader].node;
    struct stages_slow slowest[STAGES_SLOWEST];

    put_with_disk(f, 5);
    assert_int_equal(stages_slowest(n, slowest), 0);
    for (uint32_t i = 0; i < 50; i++) {
        put_with_disk(f, 11 + i * 7 % 50); /* Each of 11 to 60. */
    }
    assert_int_equal(stages_slowest(n, slowest), STAGES_SLOWEST);
    for (uint32_t i = 0; i < STAGES_SLOWEST; i++) {
        assert_int_equal(slowest[i].us[TRACE_DISK], (60 - i) * 1000);
    }
    assert_int_equal(net_lines(f->net, "request=slow"), 0);

    net_run_ms(f->net, STAGES_SLOWEST_MS);
    put_with_disk(f, 12);
    assert_int_equal(stages_slowest(n, slowest), 1);
}

static void waiting_for_a_lock_is_not_slow(void **state)
{
    struct fixture *f = *state;
    struct stages_slow slowest[STAGES_SLOWEST];
    struct rpc_request q;

    net_request_of(&q, RPC_LOCK_ACQUIRE);
    assert_int_equal(call(f, f->leader, q), 0);
    q.options.owner = kv_bytes_str("another");
    q.options.wait_ms = 1000;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_wait_ms);
    assert_int_equal(call(f, f->leader, q), 0);

    assert_false(f->reply.acquired);
    assert_int_equal(stages_slowest(f->net->nodes[f->leader].node, slowest), 0);
}

/* ---- fsync ---- */

static void write_for(struct fixture *f, uint32_t seconds, uint32_t disk_ms)
{
    for (uint32_t i = 0; i < seconds; i++) {
        put_with_disk(f, disk_ms);
        net_run_ms(f->net, 1000 - 3 * (uint64_t)disk_ms);
    }
}

static void a_slow_disk_shows_while_it_is_slow(void **state)
{
    struct fixture *f = *state;

    write_for(f, 120, 80);
    assert_in_range(diag_of(f, f->leader).sync_p99_us, 80000, 100000);
    assert_in_range(diag_of(f, f->leader).sync_slow_ms, 85000, 120000);

    write_for(f, 65, 1);
    assert_in_range(diag_of(f, f->leader).sync_p99_us, 500, 1000);
    assert_int_equal(diag_of(f, f->leader).sync_slow_ms, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static const struct CMUnitTest tests[] = {
    TEST(a_write_waits_for_the_disk_and_then_for_peers),
    TEST(a_disk_that_was_not_waited_for_has_no_share),
    TEST(waiting_for_more_replicas_is_waiting_for_peers),
    TEST(a_read_waits_for_peers_at_any_node),
    TEST(what_is_passed_on_has_the_leaders_stages_and_counts_there),
    TEST(each_method_of_keys_has_a_trace_only_when_asked),
    TEST(no_clock_is_read_for_one_requests_stages),
    TEST(a_failed_request_says_where_it_stood_and_few_are_logged),
    TEST(the_slowest_are_kept_in_order_until_they_are_old),
    TEST(waiting_for_a_lock_is_not_slow),
    TEST(a_slow_disk_shows_while_it_is_slow),
};

int main(void)
{
    return cmocka_run_group_tests_name("server/stages", tests, NULL, NULL);
}
