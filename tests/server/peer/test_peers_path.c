/* tests/server/peer/test_peers_path.c - indirect links between whole nodes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "rpc/feature_level.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "tests/lib/node_net.h"

static struct net *net;

static void cluster_new(uint32_t nodes)
{
    net = net_new(&(struct net_options){.nodes = nodes, .groups = 3, .replicas = 3});
    for (uint32_t id = 1; id <= nodes; id++) {
        net->nodes[id].config.disable_indirect_links = false;
    }
}

static void cluster_start(void)
{
    net_start_ready(net);
    net_run_ms(net, 3000);
}

static int teardown(void **state)
{
    (void)state;
    net_free(net);
    return 0;
}

static struct node *node(uint32_t id)
{
    return net->nodes[id].node;
}

static struct peers_stats stats(uint32_t id)
{
    return node(id)->peers->stats;
}

static const char *path(uint32_t a, uint32_t b)
{
    if (!peers_is_responsive(node(a), b) || !peers_is_responsive(node(b), a)) {
        return "none";
    }
    return peers_is_indirect(node(a), b) || peers_is_indirect(node(b), a) ? "indirect"
                                                                          : "direct";
}

/* Starts a cluster whose nodes 1 and 2 have an indirect link. Returns its third
 * node. */
static uint32_t link_break(uint32_t nodes)
{
    cluster_new(nodes);
    cluster_start();
    net_cut(net, 1, 2, true);
    net_run_ms(net, 2500);
    assert_string_equal(path(1, 2), "indirect");
    return peers_via(node(2), 1);
}

/* Counts the TUNNEL frames for each node. */
static uint32_t tunnel_frames[NET_NODES_MAX + 1];

static bool tunnel_count(struct net *unused, const struct peer_frame *f)
{
    (void)unused;
    tunnel_frames[f->head.to] += f->head.kind == PEER_TUNNEL;
    return false;
}

static void tunnel_count_begin(void)
{
    memset(tunnel_frames, 0, sizeof tunnel_frames);
    net->hold = tunnel_count;
}

static void a_broken_link_is_replaced_until_it_heals(void **state)
{
    (void)state;
    assert_int_equal(link_break(3), 3);
    assert_true(peers_is_indirect(node(1), 2));
    assert_int_equal(stats(3).tunnels, 2);
    for (uint32_t i = 0; i < 30; i++) {
        assert_int_equal(net_put(net, 1 + i % 3, (char[]){(char)('a' + i), 0}, "v"), 0);
    }
    net_run_ms(net, 20000);
    assert_int_equal(stats(1).indirect_total, 1);
    assert_int_equal(node_address_dial(node(2), 1, 0)->peer_port, NET_PEER_PORT + 1);
    assert_null(peers_twin(node(1), 2));

    net_cut(net, 1, 2, false);
    net_run_ms(net, 2500);
    assert_string_equal(path(1, 2), "indirect");
    net_run_ms(net, 2500);
    assert_string_equal(path(1, 2), "direct");
    assert_int_equal(stats(3).tunnels, 0);
    assert_int_equal(net_lines(net, "process=gone"), 0);
}

static void restarts_and_isolation_open_no_tunnel(void **state)
{
    (void)state;
    cluster_new(3);
    cluster_start();
    tunnel_count_begin();
    net_run_ms(net, 5000);
    assert_int_equal(tunnel_frames[1] + tunnel_frames[2] + tunnel_frames[3], 0);
    for (uint32_t i = 0; i < 12; i++) {
        net_kill(net, 1 + i % 3);
        net_run_ms(net, 3000 + 37 * i);
        net_start_all(net);
        net_run_ms(net, 3000);
        net_isolate(net, 1 + i % 3, true);
        net_run_ms(net, 6000 + 37 * i);
        net_isolate(net, 1 + i % 3, false);
        net_run_ms(net, 3000);
    }
    assert_int_equal(net_lines(net, "link=indirect"), 0);
}

static void a_flapping_link_changes_twice_a_minute(void **state)
{
    (void)state;
    (void)link_break(3);
    for (uint32_t i = 0; i < 16; i++) {
        net_cut(net, 1, 2, i % 2 == 1);
        net_run_ms(net, 7000);
        assert_string_not_equal(path(1, 2), "none");
    }
    assert_int_equal(net_lines(net, "peer=1 node=2 link=direct"), 2);
    assert_int_equal(net_lines(net, "peer=1 node=2 link=indirect"), 3);
}

static void a_path_whose_links_keep_ending_is_replaced(void **state)
{
    (void)state;
    cluster_new(3);
    cluster_start();
    for (uint32_t i = 0; i < 3; i++) {
        assert_string_equal(path(1, 2), "direct");
        peers_find(node(1)->peers, 2)->link->is_cut = true;
        net_run_ms(net, 800);
    }
    assert_string_equal(path(1, 2), "indirect");
}

/* A node that resumes accepts all the dials that its peer has abandoned. */
static void a_burst_of_links_opens_no_tunnel(void **state)
{
    (void)state;
    cluster_new(3);
    cluster_start();
    for (uint32_t i = 0; i < 5; i++) {
        path_link_up(node(1), peers_find(node(1)->peers, 2), false);
        net_run_ms(net, 10);
    }
    net_run_ms(net, 10000);
    assert_int_equal(stats(1).indirect_total, 0);
}

static bool is_for_node_3(struct net *unused, const struct peer_frame *f)
{
    (void)unused;
    return f->head.to == 3;
}

static bool is_from_node_1(struct net *unused, uint32_t from, uint32_t to,
                           struct kv_bytes frames)
{
    (void)unused;
    (void)to;
    (void)frames;
    return from == 1;
}

/* Node 3 resumes, and reads what node 1 has sent before it fell silent. */
static void input_from_before_a_stall_leads_to_no_offer(void **state)
{
    (void)state;
    cluster_new(3);
    cluster_start();
    net->hold = is_for_node_3;
    node(3)->peers->look_ms += 2500;
    net_run_ms(net, 1000);
    net->lose = is_from_node_1;
    net_run_ms(net, 1400);
    net_release(net);
    tunnel_count_begin();
    net_run_ms(net, 700);
    assert_true(tunnel_frames[3] > 0);
    assert_int_equal(tunnel_frames[2], 0);
}

static void a_healed_link_is_used_at_once_if_a_tunnel_needs_it(void **state)
{
    (void)state;
    cluster_new(4);
    cluster_start();
    net_cut(net, 1, 4, true);
    for (uint32_t i = 0; i < 4; i++) {
        net_cut(net, 1, 2, i % 2 == 0);
        net_run_ms(net, 6000);
    }
    assert_int_equal(peers_via(node(2), 1), 3);
    net_cut(net, 3, 4, true);
    net_run_ms(net, 4000);
    assert_int_equal(peers_via(node(4), 1), 2);
}

static void the_death_of_the_third_node_is_not_blamed_on_the_far_end(void **state)
{
    uint32_t via = link_break(4);

    (void)state;
    net->cuts_refuse = true;
    net_kill(net, via);
    net_run_ms(net, 2500);
    assert_int_equal(peers_via(node(2), 1), 3 + 4 - via);
    assert_int_equal(net_lines(net, "peer=1 node=2 process=gone"), 0);
    assert_int_equal(net_lines(net, "peer=2 node=1 process=gone"), 0);
}

static void a_tunnel_ends_with_the_direct_link_of_its_leg(void **state)
{
    (void)state;
    (void)link_break(3);
    /* As a revocation does. */
    peers_find(node(3)->peers, 1)->link->is_cut = true;
    net_run_ms(net, 300);
    assert_int_equal(stats(3).tunnels, 0);
    assert_false(peers_is_up(node(2), 1));
}

static void the_nearest_node_carries_the_tunnel(void **state)
{
    (void)state;
    cluster_new(6);
    net->nodes[3].far_us = net->nodes[4].far_us = net->nodes[6].far_us = 20000;
    cluster_start();
    net_cut(net, 1, 2, true);
    net_run_ms(net, 3000);
    assert_int_equal(peers_via(node(2), 1), 5);
}

static void a_small_node_carries_few_tunnels(void **state)
{
    (void)state;
    cluster_new(8);
    net->nodes[8].config.memory_bytes_max = (size_t)16 << 20;
    cluster_start();
    for (uint32_t i = 0; i < 49; i++) {
        net_cut(net, 1 + i / 7, 1 + i % 7, true);
    }
    net_run_ms(net, 6000);
    assert_int_equal(stats(8).tunnels, 32); /* 21 pairs want 42. */
}

static void any_of_the_three_nodes_can_disable_the_link(void **state)
{
    (void)state;
    (void)link_break(3);
    for (uint32_t id = 1; id <= 3; id++) {
        net_kill(net, id);
        net->nodes[id].config.disable_indirect_links = true;
        net_start_all(net);
        net_run_ms(net, 6000);
        assert_string_equal(path(1, 2), "none");
        net_kill(net, id);
        net->nodes[id].config.disable_indirect_links = false;
        net_start_all(net);
        net_run_ms(net, 4000);
        assert_string_equal(path(1, 2), "indirect");
    }
}

/* Nodes 1 and 2 connect, but reject each other's TLS. */
static bool pair_deny(struct net *unused, uint32_t from, uint32_t to, struct kv_bytes b)
{
    const struct link *l = peers_find(node(from)->peers, to)->link;

    (void)unused;
    (void)b;
    if (from + to == 3 && l != NULL && l->dialed) {
        node_link_denied(node(from), l->id);
        peers_find(node(from)->peers, to)->link->is_cut = true;
    }
    return from + to == 3;
}

static void a_peer_that_refuses_is_not_tried_indirectly(void **state)
{
    (void)state;
    cluster_new(3);
    cluster_start();
    net->lose = pair_deny;
    net_run_ms(net, 20000);
    assert_string_equal(path(1, 2), "none");
    assert_int_equal(net_lines(net, "link=indirect"), 0);
}

/* Returns true if node 3 opens a tunnel for a connection that sends this header. */
static bool opens(struct peer_head head, uint32_t far)
{
    uint64_t link = net_raw_open(net, 3);
    bool is_open;
    struct buf b;
    size_t mark;

    buf_init(&b, 256);
    mark = peer_frame_begin(&b, &head);
    peer_tunnel_encode(&b, &(struct peer_tunnel){.op = PEER_TUNNEL_OPEN, .node = far});
    assert_int_equal(peer_frame_end(&b, mark), 0);
    net_raw_send(net, link, buf_bytes(&b));
    buf_close(&b);
    net_run_ms(net, 5);
    mark = net_raw_received(net, link, &is_open).len;
    assert_int_equal(mark > 0, is_open);
    return is_open;
}

static void discard(uint32_t id, uint32_t a, uint32_t b)
{
    node_partition_set(node(id), &(struct node_partition){{a, b},
                                                          a == 0   ? 0
                                                          : b == 0 ? 1
                                                                   : 2});
}

static void a_test_partition_cuts_direct_links_and_their_tunnels(void **state)
{
    (void)state;
    cluster_new(3);
    cluster_start();
    for (uint32_t end = 1; end <= 2; end++) {
        discard(1, 2, 0);
        discard(2, 1, 0);
        net_run_ms(net, 1000);
        assert_true(peers_is_up(node(1), 2)); /* Nothing was closed. */
        net_run_ms(net, 20000);
        assert_string_equal(path(1, 2), "indirect");
        assert_int_equal(stats(1).indirect_total, end);
        assert_int_equal(peers_find(node(1)->peers, 2)->control->state, LINK_CONTROL);
        discard(end, 3 - end, 3);
        discard(3, end, 0);
        net_run_ms(net, 2000);
        assert_string_equal(path(1, 2), "none");
        assert_string_equal(path(end, 3), "none");
        for (uint32_t id = 1; id <= 3; id++) {
            discard(id, 0, 0);
        }
        net_run_ms(net, 1000);
        assert_string_equal(path(1, 2), "direct");
        assert_string_equal(path(end, 3), "direct");
        net_run_ms(net, 3000);
    }
    assert_int_equal(stats(1).closed_protocol + stats(2).closed_protocol, 0);
}

static void a_node_is_no_open_proxy(void **state)
{
    struct peer_head good, bad[4];

    (void)state;
    cluster_new(4);
    cluster_start();
    good = bad[0] = bad[1] = bad[2] = bad[3] = peers_head(node(2), 3, PEER_TUNNEL);
    bad[0].from = 9;
    bad[1].cluster++;
    bad[2].boot_nonce++;
    bad[3].incarnation++;
    for (size_t i = 0; i < KV_ARRAY_COUNT(bad); i++) {
        assert_false(opens(bad[i], 1));
    }
    net_kill(net, 4);
    for (uint32_t far = 0; far <= 5; far++) {
        assert_int_equal(opens(good, far), far == 1);
    }
    net_kill(net, 2);
    net_run_ms(net, 200);
    assert_false(opens(good, 1));
    assert_int_equal(stats(3).tunnels, 0);
}

#define T(name) cmocka_unit_test_teardown(name, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(a_broken_link_is_replaced_until_it_heals),
        T(restarts_and_isolation_open_no_tunnel),
        T(a_flapping_link_changes_twice_a_minute),
        T(a_path_whose_links_keep_ending_is_replaced),
        T(a_burst_of_links_opens_no_tunnel),
        T(input_from_before_a_stall_leads_to_no_offer),
        T(a_healed_link_is_used_at_once_if_a_tunnel_needs_it),
        T(the_death_of_the_third_node_is_not_blamed_on_the_far_end),
        T(a_tunnel_ends_with_the_direct_link_of_its_leg),
        T(the_nearest_node_carries_the_tunnel),
        T(a_small_node_carries_few_tunnels),
        T(any_of_the_three_nodes_can_disable_the_link),
        T(a_peer_that_refuses_is_not_tried_indirectly),
        T(a_test_partition_cuts_direct_links_and_their_tunnels),
        T(a_node_is_no_open_proxy),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/peers_path", tests, NULL, NULL);
}
