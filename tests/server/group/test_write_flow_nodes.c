/* tests/server/group/test_write_flow_nodes.c - admission on whole nodes, which must
 * measure the latency themselves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/peer/peers_parts.h"
#include "tests/lib/node_net.h"

enum {
    CLIENTS = 16,
    VALUE_BYTES_MAX = 16 * 1024,
    DEFAULT_DEADLINE_MS = 5000,
};

static const uint8_t value[VALUE_BYTES_MAX];
static struct net *net;
static uint32_t leader, follower;
static struct net_client *clients[CLIENTS];

static void clients_connect(uint32_t node)
{
    for (uint32_t i = 0; i < CLIENTS; i++) {
        clients[i] = net_connect(net, node);
    }
}

static int setup(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* Group commit has its usual size. */
    net = net_ready(3, 1);
    net_run_ms(net, 8000); /* Until the leaders are balanced. */
    leader = net_leader(net, 1);
    follower = leader % 3 + 1;
    clients_connect(leader);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    net_free(net);
    return 0;
}

/* Takes the replies that have arrived, and returns how many are errors. */
static uint32_t errors_take(enum rpc_method method)
{
    struct rpc_decoder d;
    uint32_t errors = 0;

    assert_int_equal(rpc_decoder_init(&d), 0);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        struct kv_bytes message;
        struct rpc_reply reply;

        while (net_take(clients[i], &message)) {
            assert_int_equal(rpc_reply_decode(&d, message, method, &reply), 0);
            errors += reply.error != 0;
        }
    }
    rpc_decoder_close(&d);
    return errors;
}

/* Sends 100 puts per second, and returns the number of errors meanwhile. */
static uint32_t load(uint32_t seconds, size_t bytes, uint32_t deadline_ms)
{
    for (uint32_t i = 0; i < 100 * seconds; i++) {
        struct rpc_request q;

        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str("key");
        q.value = kv_bytes(value, bytes);
        q.options.deadline_ms = deadline_ms;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
        (void)net_ask(net, clients[i % CLIENTS], &q);
        net_run_ms(net, 10);
    }
    return errors_take(RPC_KV_PUT);
}

static void a_distant_replica_that_w_needs_causes_no_refusal(void **state)
{
    struct net_answer answer;
    struct rpc_request q;

    (void)state;
    rpc_request_init(&q, RPC_CLUSTER_SET_W, 0);
    q.group = 1;
    q.w = 3;
    assert_int_equal(net_call_once(net, leader, &q, &answer), 0);
    net->nodes[follower].far_us = 75000;
    net_run_ms(net, 8000);
    assert_int_equal(load(10, 100, 250), 0);
}

static void disks_that_become_slow_under_large_commits_cause_no_refusal(void **state)
{
    static const uint32_t fsync_ms[] = {300, 600, 900};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(fsync_ms); i++) {
        net->disk_us = 30000;
        assert_int_equal(load(5, VALUE_BYTES_MAX, DEFAULT_DEADLINE_MS), 0);
        net->disk_us = fsync_ms[i] * 1000;
        assert_int_equal(load(8, VALUE_BYTES_MAX, DEFAULT_DEADLINE_MS), 0);
    }
}

static void refusals_of_short_deadlines_end_once_the_latency_is_known(void **state)
{
    (void)state;
    net->disk_us = 30000;
    assert_int_equal(load(3, VALUE_BYTES_MAX, 1500), 0);
    net->disk_us = 400000;
    (void)load(8, VALUE_BYTES_MAX, 1500);
    assert_int_equal(load(8, VALUE_BYTES_MAX, 1500), 0);
}

static void refusals_end_after_a_gradual_rise_of_the_latency(void **state)
{
    static const size_t sizes[] = {4096, VALUE_BYTES_MAX};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        for (uint32_t ms = 30; ms <= 900; ms = ms * 5 / 3) {
            net->disk_us = ms * 1000;
            (void)load(1, sizes[i], DEFAULT_DEADLINE_MS);
        }
        (void)load(10, sizes[i], DEFAULT_DEADLINE_MS);
        assert_int_equal(load(8, sizes[i], DEFAULT_DEADLINE_MS), 0);
    }
}

/* Each failed cas returns the value, which is more than the link carries. */
static void forwarded_replies_form_no_queue_before_the_heartbeats(void **state)
{
    const struct peer *p = peers_find(net->nodes[leader].node->peers, follower);

    (void)state;
    assert_int_equal(load(1, 900, DEFAULT_DEADLINE_MS), 0);
    clients_connect(follower);
    net->bytes_per_s = 250000;
    for (uint32_t i = 0; i < 1500; i++) {
        struct rpc_request q;

        rpc_request_init(&q, RPC_KV_CAS, 0);
        q.key = kv_bytes_str("key");
        q.has_expected = q.has_replacement = true;
        q.expected = q.replacement = kv_bytes_str("other");
        (void)net_ask(net, clients[i % CLIENTS], &q);
        net_run_ms(net, 2);
        assert_in_range(net->links[p->control->id - 1].sent_us, 0, net->now_us + 50000);
    }
    assert_true(probe_is_narrow(net->nodes[leader].node, p));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_distant_replica_that_w_needs_causes_no_refusal),
        TEST(disks_that_become_slow_under_large_commits_cause_no_refusal),
        TEST(refusals_of_short_deadlines_end_once_the_latency_is_known),
        TEST(forwarded_replies_form_no_queue_before_the_heartbeats),
        TEST(refusals_end_after_a_gradual_rise_of_the_latency),
    };

    return cmocka_run_group_tests_name("server/write_flow_nodes", tests, NULL, NULL);
}
