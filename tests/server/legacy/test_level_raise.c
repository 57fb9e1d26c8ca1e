/* tests/server/legacy/test_level_raise.c - whole nodes raise a cluster to LEVEL_MIN,
 * and refuse nodes of older releases. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/admin/readiness.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "tests/lib/node_net.h"
#include "tests/lib/old_first_map.h"

enum {
    NODES = 3,
    WAIT_MS = 20000
};

static struct net *cluster_start(void)
{
    struct net_options o = {.nodes = NODES, .groups = 2, .replicas = NODES};
    struct net *net = net_new(&o);

    net_start_all(net);
    return net;
}

static void every_old_level_is_raised_without_a_dead_node(void **state)
{
    (void)state;
    for (uint32_t level = LEVEL_FIRST; level < LEVEL_MIN; level++) {
        struct net *net = cluster_start();
        uint32_t leader = net_old_first_map(net, level);
        const struct map *m = &net->nodes[leader].node->map;
        uint32_t dead = leader % NODES + 1;
        uint64_t incarnation = net->nodes[dead].node->identity.incarnation;

        net_kill(net, dead);
        assert_true(net_run_until(net, net_is_ready, NULL, WAIT_MS));
        assert_int_equal(net_put(net, leader, "k", "v"), 0);
        assert_int_equal(m->level, LEVEL_MIN);
        assert_int_equal(m->epoch, 2);
        assert_int_equal(m->copies, NODES);
        assert_int_equal(map_node_find(m, dead)->incarnation, incarnation);

        assert_int_equal(net_start(net, dead), 0);
        assert_true(net_run_until(net, net_is_ready, NULL, WAIT_MS));
        assert_int_equal(net_put(net, dead, "k", "w"), 0);
        assert_int_equal(net->nodes[dead].node->map.level, LEVEL_MIN);
        net_free(net);
    }
}

static void a_node_that_stops_at_the_bootstrap_does_not_lower_the_level(void **state)
{
    struct net *net = cluster_start();
    uint32_t leader;

    (void)state;
    assert_true(net_run_until(net, net_has_meta_leader, &leader, WAIT_MS));
    net_kill(net, leader % NODES + 1);
    assert_true(net_run_until(net, net_is_ready, NULL, WAIT_MS));
    assert_int_equal(net->nodes[leader].node->map.level, LEVEL_NEWEST);
    net_free(net);
}

/* Other leaders would log the parts, which only nodes of LEVEL_MIN can read. */
static void a_transaction_across_groups_is_refused_before_the_raise(void **state)
{
    const struct rpc_txn_op puts[] = {{.verb = RPC_TXN_PUT, .key = kv_bytes_str("a")},
                                      {.verb = RPC_TXN_PUT, .key = kv_bytes_str("b")},
                                      {.verb = RPC_TXN_PUT, .key = kv_bytes_str("c")}};
    struct net *net = net_ready(1, 4);
    struct net_answer answer;
    struct rpc_request q;
    struct buf packed;

    (void)state;
    buf_init(&packed, 4096);
    rpc_txn_encode(&packed, &(struct rpc_txn){.ops = {puts}, .ops_count = {3}});
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&packed);
    net->nodes[1].node->map.level = LEVEL_MIN - 1;
    assert_int_equal(net_call_once(net, 1, &q, &answer), KV_ENOLEADER);
    assert_non_null(strstr(answer.text, "writes need feature level 19"));
    buf_close(&packed);
    net_free(net);
}

/* Node 2 dials one of the others, and is dialed by one. */
static void nodes_before_0_8_are_named_to_the_operator(void **state)
{
    static const char line[] =
        "node 1 runs a kvd before 0.8.0; restart it with this kvd";
    struct net *net = net_ready(NODES, 2);
    const struct node *self = net->nodes[2].node;
    struct readiness readiness;
    struct net_answer answer;
    struct rpc_request q;
    uint64_t asked_us;

    (void)state;
    for (uint32_t id = 1; id <= NODES; id += 2) {
        net_kill(net, id);
        net->nodes[id].config.level_max = LEVEL_MIN - 1;
        assert_int_equal(net_start(net, id), 0);
    }
    net_run_ms(net, 5000);
    assert_false(peers_is_up(self, 1) || peers_is_up(self, 3));
    assert_string_equal(peers_trouble(self, 1), line);
    assert_non_null(strstr(peers_trouble(self, 3), "node 3 runs a kvd before 0.8.0"));
    assert_int_equal(net_lines(net, "node=2 refused=yes why=\"node 1 runs a kvd"), 1);
    assert_false(readiness_get(self, &readiness));
    assert_non_null(strstr(readiness.checks[READINESS_GROUPS].detail, line));
    net_request_of(&q, RPC_KV_PUT);
    asked_us = net->now_us;
    assert_int_equal(net_call_once(net, 2, &q, &answer), KV_ENOLEADER);
    assert_true(net->now_us - asked_us < 100 * 1000); /* Also without fail_fast. */
    assert_non_null(strstr(answer.text, line));

    net_kill(net, 1);
    net->nodes[1].config.level_max = LEVEL_NEWEST;
    assert_int_equal(net_start(net, 1), 0);
    net_run_ms(net, 5000);
    assert_string_equal(peers_trouble(self, 1), "");
    assert_int_equal(net_put(net, 2, "k", "v"), 0);
    net_free(net);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_old_level_is_raised_without_a_dead_node),
        cmocka_unit_test(a_node_that_stops_at_the_bootstrap_does_not_lower_the_level),
        cmocka_unit_test(a_transaction_across_groups_is_refused_before_the_raise),
        cmocka_unit_test(nodes_before_0_8_are_named_to_the_operator),
    };

    return cmocka_run_group_tests_name("server/level_raise", tests, NULL, NULL);
}
