/* tests/server/peer/test_peers_impaired.c - whole nodes on narrow or long links. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "rpc/feature_level.h"
#include "server/admin/readiness.h"
#include "server/cluster/balance.h"
#include "server/condition.h"
#include "server/group/group_internal.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "tests/lib/node_net.h"

enum {
    NARROW_BYTES_PER_S = 60000,
    VALUE_BYTES = 24000, /* Ten of them per second overfill a narrow link. */
    LARGE_BYTES = 256 * 1024,
};

static struct net *net;

static struct node *node(uint32_t id)
{
    return net->nodes[id].node;
}

/* Starts three nodes that lead a group each. */
static void cluster_start(void)
{
    net = net_new(&(struct net_options){.nodes = 3, .groups = 3, .replicas = 3});
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.disable_indirect_links = false;
    }
    net_start_ready(net);
    net_run_ms(net, 13000); /* Until the leaders are balanced. */
    assert_true(balance_leading(node(1)) > 0);
}

static int teardown(void **state)
{
    (void)state;
    net_free(net);
    return 0;
}

static void node_1_narrow(uint32_t bytes_per_s)
{
    net_narrow(net, 1, 2, bytes_per_s);
    net_narrow(net, 1, 3, bytes_per_s);
}

/* Writes through node 3 without waiting for replies, to so many keys. */
static void load_with(uint32_t seconds, uint32_t keys, size_t value_bytes,
                      uint32_t pause_ms)
{
    static const uint8_t value[LARGE_BYTES];
    struct net_client *c = net_connect(net, 3);

    for (uint32_t i = 0; i < 1000 * seconds / pause_ms; i++) {
        uint8_t key = (uint8_t)('a' + i % keys);
        struct rpc_request q;

        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes(&key, 1);
        q.value = kv_bytes(value, value_bytes);
        (void)net_ask(net, c, &q);
        net_run_ms(net, pause_ms);
    }
    net_disconnect(net, c);
}

static void load(uint32_t seconds, uint32_t keys)
{
    load_with(seconds, keys, VALUE_BYTES, 100);
}

static void assert_only_node_1_is_impaired(void)
{
    for (uint32_t id = 1; id <= 3; id++) {
        assert_true(peers_node_is_impaired(node(id), 1));
        assert_false(peers_node_is_impaired(node(id), 2));
        assert_false(peers_node_is_impaired(node(id), 3));
    }
    assert_int_equal(balance_leading(node(1)), 0);
}

static bool node_1_leads(struct net *unused, void *ctx)
{
    (void)unused;
    (void)ctx;
    return balance_leading(node(1)) > 0;
}

static bool node_1_is_well(struct net *unused, void *ctx)
{
    struct readiness readiness;

    (void)unused;
    (void)ctx;
    return readiness_get(node(1), &readiness) && !condition_is_impaired(node(2), 1) &&
           !condition_is_impaired(node(3), 1);
}

/* The links stay narrow. */
static void a_narrow_node_leads_again_once_it_carries_the_load_and_later_each_time(
    void **state)
{
    (void)state;
    cluster_start();
    node_1_narrow(NARROW_BYTES_PER_S);
    load(9, 20);
    assert_only_node_1_is_impaired();
    assert_false(node_1_is_well(net, NULL));
    assert_true(net_run_until(net, node_1_leads, NULL, 120000));

    net_run_ms(net, 3000);
    load(9, 20);
    assert_only_node_1_is_impaired();
    assert_true(net_run_until(net, node_1_is_well, NULL, 60000));
    assert_int_equal(net_lines(net, "hold_ms=20000"), 2);
    assert_false(net_run_until(net, node_1_leads, NULL, 5000));
    assert_true(net_run_until(net, node_1_leads, NULL, 25000));
    assert_int_equal(net_lines(net, "link=indirect"), 0);
}

static bool no_link_is_impaired(struct net *unused, void *ctx)
{
    (void)unused;
    (void)ctx;
    return !peers_knows_impaired_links(node(1));
}

/* With one key, one link of node 1 is idle, and keeps failing the other's test. */
static void a_lasting_fault_is_no_relapse(void **state)
{
    (void)state;
    cluster_start();
    node_1_narrow(NARROW_BYTES_PER_S);
    load(45, 1);
    assert_only_node_1_is_impaired();
    assert_int_equal(net_lines(net, "link=recovered"), 0);
    node_1_narrow(0);
    assert_true(net_run_until(net, no_link_is_impaired, NULL, 20000));
}

/* Gives node 1 a hold-down time of 40 s, and then repairs its links. */
static void node_1_relapse(void)
{
    for (uint32_t faults = 1; faults <= 3; faults++) {
        assert_true(net_run_until(net, node_1_leads, NULL, 60000));
        net_run_ms(net, 3000);
        node_1_narrow(NARROW_BYTES_PER_S);
        load(9, 20);
        node_1_narrow(0);
    }
    net_run_ms(net, 10000);
    assert_only_node_1_is_impaired();
}

static void a_node_in_its_hold_down_is_ready_and_takes_over_from_drained_nodes(
    void **state)
{
    uint32_t elections;

    (void)state;
    cluster_start();
    node_1_relapse();
    assert_true(net_run_until(net, node_1_is_well, NULL, 10000));
    for (uint32_t id = 2; id <= 3; id++) {
        struct net_answer answer;
        struct rpc_request q;

        rpc_request_init(&q, RPC_CLUSTER_DRAIN, 0);
        q.node = id;
        assert_int_equal(net_call_once(net, id, &q, &answer), 0);
    }
    net_run_ms(net, 2000);
    assert_int_equal(balance_leading(node(1)), 4);
    elections = net_lines(net, "became=leader");
    net_run_ms(net, 10000);
    assert_true(peers_node_is_impaired(node(2), 1));
    assert_int_equal(net_lines(net, "became=leader"), elections);
}

static bool is_claimed(struct net *unused, void *ctx)
{
    (void)unused;
    (void)ctx;
    for (group_id id = 1; id <= 3; id++) {
        if (node_group(node(net_leader(net, id)), id)->apply.read_claims.count > 0) {
            return true;
        }
    }
    return false;
}

static void a_read_at_an_impaired_node_holds_no_writer_back(void **state)
{
    struct rpc_request q;

    (void)state;
    cluster_start();
    node_1_narrow(NARROW_BYTES_PER_S);
    load(9, 20);
    assert_only_node_1_is_impaired();
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.begin = kv_bytes_str("x");
    for (uint32_t id = 1; id <= 2; id++) {
        node(id)->config.limits.unclaimed_tries = 0;
        (void)net_ask(net, net_connect(net, id), &q);
        assert_int_equal(net_run_until(net, is_claimed, NULL, 3000), id == 2);
    }
}

static void writers_starve_no_read_at_an_impaired_node(void **state)
{
    static const enum rpc_method methods[] = {RPC_KV_RANGE, RPC_KV_COUNT, RPC_KV_TXN};
    struct rpc_txn_op all = {
        .verb = RPC_TXN_RANGE, .key = kv_bytes_str("x"), .value = kv_bytes_str("y")};
    struct net_client *writer, *reader;
    struct rpc_request put, q;
    struct rpc_decoder d;
    struct rpc_reply reply;
    struct kv_bytes message;
    struct buf packed;

    (void)state;
    cluster_start();
    net->nodes[1].far_us = 400000;
    load_with(12, 20, 1, 100);
    assert_only_node_1_is_impaired();
    assert_int_equal(rpc_decoder_init(&d), 0);
    buf_init(&packed, 1024);
    rpc_txn_encode(&packed, &(struct rpc_txn){.ops = {&all}, .ops_count = {1}});
    rpc_request_init(&put, RPC_KV_PUT, 0);
    put.key = put.value = all.key;
    writer = net_connect(net, 3);
    reader = net_connect(net, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        rpc_request_init(&q, methods[i], 0);
        q.begin = all.key;
        q.txn_packed = buf_bytes(&packed);
        (void)net_ask(net, reader, &q);
        while (!net_take(reader, &message)) {
            (void)net_ask(net, writer, &put);
            net_run_ms(net, 100);
        }
        assert_int_equal(rpc_reply_decode(&d, message, methods[i], &reply), 0);
        assert_int_equal(reply.error, 0);
        assert_int_equal(reply.items.count + reply.count + reply.results.count, 1);
    }
    buf_close(&packed);
    rpc_decoder_close(&d);
}

/* The only link to compare with is then one that still counts as impaired. */
static void a_narrow_node_is_found_during_the_hold_down_of_another(void **state)
{
    (void)state;
    cluster_start();
    node_1_relapse();
    assert_true(balance_leading(node(2)) > 0);

    net_narrow(net, 2, 1, NARROW_BYTES_PER_S);
    net_narrow(net, 2, 3, NARROW_BYTES_PER_S);
    load(9, 20);
    for (uint32_t id = 1; id <= 3; id++) {
        assert_false(peers_node_is_impaired(node(id), 1));
        assert_true(peers_node_is_impaired(node(id), 2));
        assert_false(peers_node_is_impaired(node(id), 3));
    }
    assert_int_equal(balance_leading(node(2)), 0);
}

/* Of four nodes, two reports are too few, and the third node has only marked links. */
static void a_node_in_its_hold_down_reports_a_distant_node(void **state)
{
    (void)state;
    net = net_new(&(struct net_options){.nodes = 4, .groups = 4, .replicas = 3});
    net_start_ready(net);
    net_run_ms(net, 13000);
    net->nodes[1].far_us = 400000;
    net_run_ms(net, 9000);
    net->nodes[1].far_us = 0;
    for (uint32_t id = 2; id <= 4; id++) {
        peers_find(node(id)->peers, 1)->impairment.hold.until_ms += 80000;
        peers_find(node(id)->peers, 1)->impairment.hold.hold_ms = 80000;
    }
    net_run_ms(net, 10000);
    assert_true(peers_node_is_impaired(node(3), 1));
    net->nodes[2].far_us = 400000;
    net_run_ms(net, 9000);
    assert_true(peers_node_is_impaired(node(3), 2));
}

static bool link_is_direct(struct net *unused, void *ctx)
{
    (void)unused;
    (void)ctx;
    return path_is_direct(peers_find(node(1)->peers, 2));
}

static void a_narrow_link_has_a_tunnel_under_load_and_moves_no_leader(void **state)
{
    uint32_t leaders[4];

    (void)state;
    cluster_start();
    for (uint32_t group = 0; group <= 3; group++) {
        leaders[group] = net_leader(net, group);
    }
    net_narrow(net, 1, 2, NARROW_BYTES_PER_S * 2 / 3);
    load(9, 20);
    assert_true(peers_is_indirect(node(1), 2));
    load(30, 20);
    assert_true(peers_link_is_impaired(node(1), 2) &&
                peers_link_is_impaired(node(2), 1));
    assert_int_equal(net_lines(net, "link=direct"), 0);
    assert_int_equal(net_lines(net, "impaired_node"), 0);
    for (uint32_t group = 0; group <= 3; group++) {
        assert_int_equal(net_leader(net, group), leaders[group]);
    }
    assert_true(net_run_until(net, link_is_direct, NULL, 15000));
}

static void a_repaired_link_returns_under_load(void **state)
{
    (void)state;
    cluster_start();
    net_narrow(net, 1, 2, NARROW_BYTES_PER_S * 2 / 3);
    load(20, 20);
    assert_false(link_is_direct(net, NULL));
    net_narrow(net, 1, 2, 0);
    load(15, 20);
    assert_true(link_is_direct(net, NULL));
}

static void a_full_link_of_100_mbit_is_found_although_its_probes_are_on_time(
    void **state)
{
    (void)state;
    cluster_start();
    node_1_narrow(12500000);
    load_with(6, 1, LARGE_BYTES, 16);
    assert_true(net_lines(net, "link=impaired") > 0);
}

/* With one key, two links are full and the third is idle, as for a narrow node. */
static void overload_on_equal_links_impairs_nothing(void **state)
{
    (void)state;
    cluster_start();
    net->bytes_per_s = 2 * NARROW_BYTES_PER_S;
    load(20, 1);
    assert_true(net_lines(net, "link=suspected") > 0);
    assert_int_equal(net_lines(net, "link=impaired"), 0);
}

static void a_node_with_mostly_full_links_sends_no_tests(void **state)
{
    char tested[40];
    uint32_t leader;

    (void)state;
    net = net_new(&(struct net_options){.nodes = 4, .groups = 1, .replicas = 3});
    net_start_ready(net);
    net_run_ms(net, 13000);
    leader = net_leader(net, 1);
    net->bytes_per_s = 2 * NARROW_BYTES_PER_S;
    /* The link to the node without a replica stays clean, so it could be tested. */
    for (uint32_t id = 1; id <= 4; id++) {
        if (node_group(net->nodes[id].node, 1) == NULL) {
            net_narrow(net, leader, id, 1000 * NARROW_BYTES_PER_S);
        }
    }
    load(20, 1);
    assert_int_equal(net_leader(net, 1), leader);
    assert_true(net_lines(net, "link=suspected") > 0);
    snprintf(tested, sizeof tested, "node=%u link=suspected", leader);
    assert_int_equal(net_lines(net, tested), 0);
    snprintf(tested, sizeof tested, "node=%u link=impaired", leader);
    assert_int_equal(net_lines(net, tested), 0);
}

static bool is_suspected_link_tested(struct net *unused, void *ctx)
{
    (void)unused;
    (void)ctx;
    for (uint32_t id = 1; id <= 3; id++) {
        const struct peers *ps = node(id)->peers;

        for (uint32_t i = 0; i < ps->count; i++) {
            if (ps->peers[i].impairment.purpose == PEER_TEST_COMPARE) {
                return true;
            }
        }
    }
    return false;
}

/* As when all links share a bottleneck, and its load comes in waves. */
static void equal_links_that_narrow_between_two_tests_impair_nothing(void **state)
{
    (void)state;
    cluster_start();
    net->bytes_per_s = NARROW_BYTES_PER_S;
    load(6, 1);
    net->bytes_per_s = 0;
    assert_true(net_run_until(net, is_suspected_link_tested, NULL, 5000));
    net->bytes_per_s = NARROW_BYTES_PER_S;
    load(3, 1);
    assert_int_equal(net_lines(net, "link=impaired"), 0);
}

static void narrow_links_between_equal_sites_impair_no_node(void **state)
{
    (void)state;
    net = net_new(&(struct net_options){.nodes = 4, .groups = 4, .replicas = 3});
    net_start_ready(net);
    net_run_ms(net, 13000);
    for (uint32_t id = 1; id <= 2; id++) {
        net_narrow(net, id, 3, NARROW_BYTES_PER_S / 2);
        net_narrow(net, id, 4, NARROW_BYTES_PER_S / 2);
    }
    load(30, 20);
    assert_true(net_lines(net, "link=impaired") >= 2);
    assert_int_equal(net_lines(net, "impaired_node"), 0);
}

static void a_distant_node_is_impaired_but_not_a_region_or_equal_distances(void **state)
{
    (void)state;
    cluster_start();
    net->nodes[1].far_us = 150000;
    net_run_ms(net, 15000);
    assert_int_equal(net_lines(net, "link=impaired"), 0);
    net->nodes[1].far_us = 400000;
    net_run_ms(net, 9000);
    assert_only_node_1_is_impaired();
    net_run_ms(net, 30000);
    assert_int_equal(net_lines(net, "link=recovered"), 0);
    assert_false(node_1_is_well(net, NULL));
    net_free(net);

    cluster_start();
    net->nodes[1].far_us = net->nodes[2].far_us = 400000;
    net_run_ms(net, 20000);
    assert_int_equal(net_lines(net, "link=impaired"), 0);
}

static void an_impaired_node_still_completes_a_quorum(void **state)
{
    struct net_answer answer;
    struct rpc_request q;

    (void)state;
    cluster_start();
    net->nodes[1].far_us = 400000;
    net_run_ms(net, 9000);
    assert_only_node_1_is_impaired();
    net_kill(net, 2);
    net_run_ms(net, 15000);
    net_request_of(&q, RPC_KV_PUT);
    assert_int_equal(net_call_once(net, 3, &q, &answer), 0);
}

static void a_node_that_falls_silent_again_waits_longer_for_its_groups(void **state)
{
    (void)state;
    cluster_start();
    for (uint32_t hold_ms = 5000; hold_ms <= 20000; hold_ms *= 2) {
        net_isolate(net, 1, true);
        net_run_ms(net, 1000);
        net_isolate(net, 1, false);
        assert_false(net_run_until(net, node_1_leads, NULL, hold_ms));
        assert_true(net_run_until(net, node_1_leads, NULL, 3000));
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(
            a_narrow_node_leads_again_once_it_carries_the_load_and_later_each_time,
            teardown),
        cmocka_unit_test_teardown(
            a_node_in_its_hold_down_is_ready_and_takes_over_from_drained_nodes,
            teardown),
        cmocka_unit_test_teardown(a_lasting_fault_is_no_relapse, teardown),
        cmocka_unit_test_teardown(a_repaired_link_returns_under_load, teardown),
        cmocka_unit_test_teardown(a_node_in_its_hold_down_reports_a_distant_node,
                                  teardown),
        cmocka_unit_test_teardown(
            a_narrow_node_is_found_during_the_hold_down_of_another, teardown),
        cmocka_unit_test_teardown(
            a_narrow_link_has_a_tunnel_under_load_and_moves_no_leader, teardown),
        cmocka_unit_test_teardown(
            a_full_link_of_100_mbit_is_found_although_its_probes_are_on_time, teardown),
        cmocka_unit_test_teardown(a_read_at_an_impaired_node_holds_no_writer_back,
                                  teardown),
        cmocka_unit_test_teardown(writers_starve_no_read_at_an_impaired_node, teardown),
        cmocka_unit_test_teardown(narrow_links_between_equal_sites_impair_no_node,
                                  teardown),
        cmocka_unit_test_teardown(overload_on_equal_links_impairs_nothing, teardown),
        cmocka_unit_test_teardown(
            equal_links_that_narrow_between_two_tests_impair_nothing, teardown),
        cmocka_unit_test_teardown(
            a_distant_node_is_impaired_but_not_a_region_or_equal_distances, teardown),
        cmocka_unit_test_teardown(an_impaired_node_still_completes_a_quorum, teardown),
        cmocka_unit_test_teardown(
            a_node_that_falls_silent_again_waits_longer_for_its_groups, teardown),
        cmocka_unit_test_teardown(a_node_with_mostly_full_links_sends_no_tests,
                                  teardown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
