/* tests/server/cluster/test_colocation.c - whole nodes keep their leaders together,
 * and spread them when they should. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "server/cluster/balance.h"
#include "server/cluster/colocation.h"
#include "server/cluster/handover.h"
#include "server/cluster/placement.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "tests/lib/node_net.h"

enum {
    GROUPS = 8,
    MOVES_MS = 20000, /* For all leaders to reach their nodes. */
};

static struct net *cluster_new(uint32_t nodes, uint32_t replicas)
{
    return net_new(&(struct net_options){
        .nodes = nodes, .groups = GROUPS, .replicas = replicas, .colocates = true});
}

/* Returns the node that leads `meta` and all other groups, or 0. */
static uint32_t sole_leader(struct net *net)
{
    for (uint32_t group = 1; group <= GROUPS; group++) {
        if (net_leader(net, group) != net_leader(net, NODE_META_GROUP)) {
            return 0;
        }
    }
    return net_leader(net, NODE_META_GROUP);
}

static bool has_other_leaders(struct net *net, void *ctx)
{
    for (uint32_t group = 0; group <= GROUPS; group++) {
        uint32_t leader = net_leader(net, group);

        if (leader == 0 || leader == *(uint32_t *)ctx) {
            return false;
        }
    }
    return true;
}

static bool is_spread(struct net *net)
{
    const struct map *m = &net->nodes[1].node->map;

    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (net_leader(net, m->groups[i].id) != placement_preferred(&m->groups[i])) {
            return false;
        }
    }
    return true;
}

static void the_first_elections_have_one_winner(void **state)
{
    (void)state;
    for (uint32_t nodes = 3; nodes <= 5; nodes += 2) {
        struct net *net = cluster_new(nodes, nodes);

        net_start_ready(net);
        assert_int_not_equal(sole_leader(net), 0);
        net_run_ms(net, 1000);
        for (uint32_t id = 1; id <= nodes; id++) {
            assert_int_equal(colocation_sole_leader(net->nodes[id].node),
                             sole_leader(net));
        }
        net_free(net);
    }
}

static void leaders_fail_over_together_and_do_not_return(void **state)
{
    (void)state;
    for (uint32_t nodes = 3; nodes <= 5; nodes += 2) {
        struct net *net = cluster_new(nodes, nodes);
        uint32_t timeout_ms = net->nodes[1].config.election_timeout_ms;

        net_start_ready(net);
        net_run_ms(net, 2000);
        for (int round = 0; round < 4; round++) {
            uint32_t old = sole_leader(net), successor;
            bool is_crash = round < 2;

            if (is_crash) {
                net_kill(net, old);
            } else {
                net_isolate(net, old, true);
            }
            assert_true(net_run_until(net, has_other_leaders, &old,
                                      is_crash ? 25 : timeout_ms * 3 / 2));
            successor = sole_leader(net);
            assert_int_not_equal(successor, 0);
            net_isolate(net, old, false);
            assert_int_equal(is_crash ? net_start(net, old) : 0, 0);
            net_run_ms(net, MOVES_MS);
            assert_int_equal(sole_leader(net), successor);
        }
        assert_int_equal(net_lines(net, "reason=balance"), 0);
        net_free(net);
    }
}

static void one_setting_spreads_the_leaders_while_it_lasts(void **state)
{
    struct net *net = cluster_new(3, 3);
    uint32_t old;

    (void)state;
    net_start_ready(net);
    net->nodes[3].node->config.spreads_leaders = true;
    net_run_ms(net, MOVES_MS);
    assert_true(is_spread(net));
    assert_int_equal(colocation_sole_leader(net->nodes[1].node), 0);
    net->nodes[3].node->config.spreads_leaders = false;
    net_run_ms(net, MOVES_MS);
    old = sole_leader(net);
    assert_int_not_equal(old, 0);
    /* `meta` returns too, although it has no preferred node. */
    assert_int_equal(
        group_transfer(node_group(net->nodes[old].node, NODE_META_GROUP), old % 3 + 1),
        0);
    node_group_touch(net->nodes[old].node, NODE_META_GROUP);
    net_run_ms(net, 100);
    assert_int_equal(sole_leader(net), 0);
    net_run_ms(net, MOVES_MS);
    assert_int_not_equal(sole_leader(net), 0);
    net_free(net);
}

static void leaders_are_spread_in_a_larger_cluster(void **state)
{
    struct net *net = cluster_new(4, 3);

    (void)state;
    net_start_ready(net);
    net_run_ms(net, MOVES_MS);
    assert_true(is_spread(net));
    net_free(net);
}

static void a_node_with_lead_takes_all_groups(void **state)
{
    struct net *net = cluster_new(3, 3);
    uint32_t other;

    (void)state;
    net_start_ready(net);
    other = sole_leader(net) % 3 + 1;
    net->nodes[other].node->config.wants_to_lead = true;
    net_run_ms(net, MOVES_MS);
    assert_int_equal(colocation_sole_leader(net->nodes[1].node), other);
    net_free(net);
}

static void a_node_that_stops_has_one_successor(void **state)
{
    struct net *net = cluster_new(5, 5);
    uint32_t old;

    (void)state;
    net_start_ready(net);
    net_run_ms(net, 6000);
    old = sole_leader(net);
    node_stop(net->nodes[old].node);
    assert_true(net_run_until(net, has_other_leaders, &old, 1000));
    assert_int_not_equal(sole_leader(net), 0);
    net_free(net);
}

static uint32_t lagging;

static bool hold_raft_to_lagging(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.kind == PEER_RAFT && f->head.to == lagging;
}

struct lag {
    bool has_hung_disk; /* Otherwise it gets no Raft messages. */
    bool misses_put;
    bool other_has_restarted;
};

static void stop_beside_lagging_successor(struct lag lag)
{
    struct net *net = net_new(&(struct net_options){
        .nodes = 3, .groups = 1, .replicas = 3, .colocates = true});
    uint32_t old, other;
    struct rpc_request q;

    net_start_ready(net);
    net_run_ms(net, 6000);
    old = net_leader(net, 1);
    lagging = colocation_node(net->nodes[old].node, old);
    other = 1 + 2 + 3 - old - lagging;
    if (lag.other_has_restarted) {
        net_kill(net, other);
        assert_int_equal(net_start(net, other), 0);
        net_run_ms(net, 1500);
        assert_false(handover_is_steady(net->nodes[old].node, other));
    }
    if (lag.has_hung_disk) {
        net_hang(net, lagging, true);
    } else {
        net->hold = hold_raft_to_lagging;
    }
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = q.value = kv_bytes_str("a");
    if (lag.misses_put) {
        (void)net_ask(net, net_connect(net, old), &q);
    }
    net_run_ms(net, 10);
    node_stop(net->nodes[old].node);
    net_run_ms(net, net->nodes[old].config.election_timeout_ms * 3 / 2);
    assert_int_equal(net_leader(net, 1), other);
    net_free(net);
}

static void a_node_that_stops_tries_a_lagging_successor_only_once(void **state)
{
    static const struct lag rows[] = {
        {.has_hung_disk = true, .misses_put = true},
        {.has_hung_disk = true, .misses_put = true, .other_has_restarted = true},
        {.misses_put = true},
        {.misses_put = true, .other_has_restarted = true},
        {.misses_put = false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        stop_beside_lagging_successor(rows[i]);
    }
}

/* The event loop's timer fires at most once per millisecond. */
static void a_range_at_the_leading_node_waits_for_no_timer(void **state)
{
    struct net *net = cluster_new(3, 3);
    struct net_client *client;
    struct rpc_request q;
    struct buf message;
    uint64_t sent;
    struct node *n;

    (void)state;
    net_start_ready(net);
    n = net->nodes[sole_leader(net)].node;
    client = net_connect(net, n->config.id);
    net_run_ms(net, 2000);
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    buf_init(&message, 1024);
    rpc_request_encode(&message, &q);
    sent = n->peers->stats.messages_out;
    node_conn_data(n, client->conn, message.data, message.len);
    node_turn_end(n);
    assert_int_equal(n->peers->stats.messages_out, sent + GROUPS);
    buf_close(&message);
    net_free(net);
}

static void full_links_spread_the_leaders_until_the_load_ends(void **state)
{
    static const uint8_t value[16 * 1024];
    struct net *net = cluster_new(3, 3);
    struct net_client *client;

    (void)state;
    net_start_ready(net);
    net_run_ms(net, 6000);
    client = net_connect(net, sole_leader(net));
    net->bytes_per_s = 200000;
    for (uint32_t i = 0; i < 600; i++) {
        uint8_t key = (uint8_t)i;
        struct rpc_request q;

        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes(&key, 1);
        q.value = kv_bytes(value, sizeof value);
        (void)net_ask(net, client, &q);
        net_run_ms(net, 50);
    }
    assert_true(is_spread(net));
    net_disconnect(net, client);
    net_run_ms(net, 75000 + MOVES_MS);
    assert_int_not_equal(sole_leader(net), 0);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_elections_have_one_winner),
        cmocka_unit_test(leaders_fail_over_together_and_do_not_return),
        cmocka_unit_test(one_setting_spreads_the_leaders_while_it_lasts),
        cmocka_unit_test(leaders_are_spread_in_a_larger_cluster),
        cmocka_unit_test(a_node_with_lead_takes_all_groups),
        cmocka_unit_test(a_node_that_stops_has_one_successor),
        cmocka_unit_test(a_node_that_stops_tries_a_lagging_successor_only_once),
        cmocka_unit_test(a_range_at_the_leading_node_waits_for_no_timer),
        cmocka_unit_test(full_links_spread_the_leaders_until_the_load_ends),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/colocation", tests, NULL, NULL);
}
