/* tests/server/test_latency.c - timeouts follow the latency of commits. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "server/group/group_store.h"
#include "tests/lib/node_net.h"

/* Sends puts for so long, without waiting for their replies. */
static void load_run(struct net *net, uint32_t ms)
{
    struct net_client *client = net_connect(net, net_leader(net, 1));
    struct rpc_request q;

    net_request_of(&q, RPC_KV_PUT);
    for (uint32_t at = 0; at < ms; at += 50) {
        (void)net_ask(net, client, &q);
        net_run_ms(net, 50);
    }
    net_disconnect(net, client);
}

static void assert_commit_ms(const struct net *net, uint32_t least, uint32_t most)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        assert_in_range(net->nodes[id].node->commit_ms, least, most);
    }
}

static void all_nodes_follow_the_slowest_quorum(void **state)
{
    struct net *net = net_ready(4, 1);

    (void)state;
    net->disk_us = 250 * 1000;
    load_run(net, 3000);
    assert_commit_ms(net, 240, 500);
    net->disk_us = 300;
    load_run(net, 2000);
    assert_commit_ms(net, 0, 0);
    net_free(net);
}

static void the_value_is_bounded_and_ignores_one_outage(void **state)
{
    struct commit_latency l = {0};

    (void)state;
    commit_latency_step(&l, 1000, 1, 0);
    commit_latency_step(&l, 9000, 2, 1);
    assert_int_equal(commit_latency_ms(&l, 9000), 0);
    commit_latency_step(&l, 20000, 2, 2);
    assert_int_equal(commit_latency_ms(&l, 20000), LATENCY_MS_MAX);
    assert_int_equal(commit_latency_ms(&l, 20000 + LATENCY_KEEP_MS), 0);
}

static void a_busy_leader_hands_over_on_slow_disks(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t leader = net_leader(net, 1);

    (void)state;
    net->disk_us = 400 * 1000;
    load_run(net, 2500);
    node_tick(net->nodes[leader].node);
    assert_int_equal(
        group_transfer(node_group(net->nodes[leader].node, 1), leader % 3 + 1), 0);
    net_run_ms(net, 2200);
    assert_int_equal(net_leader(net, 1), leader % 3 + 1);
    net_free(net);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_nodes_follow_the_slowest_quorum),
        cmocka_unit_test(the_value_is_bounded_and_ignores_one_outage),
        cmocka_unit_test(a_busy_leader_hands_over_on_slow_disks),
    };

    return cmocka_run_group_tests_name("server/latency", tests, NULL, NULL);
}
