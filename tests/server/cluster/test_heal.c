/* tests/server/cluster/test_heal.c - automatic re-replication of an unresponsive node's
 * replicas, and the conditions that prevent it.
 * Tier: ci */
#include "server/cluster/heal.h"
#include "tests/lib/node_admin_fixture.h"

enum {
    HEAL_MS = 20 * 1000,
};

static uint8_t state_of(const struct net *net, uint32_t at, uint32_t node)
{
    return map_node_find(&net->nodes[at].node->map, node)->state;
}

static uint32_t meta_voters(struct net *net)
{
    return group_config(node_group(net->nodes[net_leader(net, 0)].node, 0))
        ->voters_count;
}

static void a_silent_node_is_replaced_elsewhere_and_comes_back(void **state)
{
    struct net *net = cluster_new(4, 4, 3);

    (void)state;
    assert_reply(
        net, admin_request(RPC_CLUSTER_SET_HEAL, 0, HEAL_MS), 0,
        "the replicas of a node that is unreachable for 20 s are rebuilt on other "
        "nodes");
    for (uint32_t round = 0; round < 2; round++) {
        net_kill(net, 4);
        net_run_ms(net, HEAL_MS - 1000);
        assert_int_equal(state_of(net, 1, 4), MAP_HERE);
        net_run_ms(net, 4000);
        assert_int_equal(state_of(net, 1, 4), MAP_AWAY);
        settle(net);
        assert_int_equal(replicas_on(net, 1, 4), 0);
        assert_int_equal(replicas_on(net, 1, 3), GROUPS);
        assert_int_equal(meta_voters(net), 4); /* No quorum has shrunk. */
        assert_keys(net);

        assert_int_equal(net_start(net, 4), 0);
        net_run_ms(net, HEAL_BACK_MS + 2000);
        assert_int_equal(state_of(net, 1, 4), MAP_HERE);
        settle(net);
        assert_in_range(replicas_on(net, 1, 4), 4, 5);
        assert_keys(net);
    }
    net_free(net);
}

static void heals_two_nodes_in_turn_and_keeps_five_voters_in_meta(void **state)
{
    struct net *net = cluster_new(6, 6, 3);

    (void)state;
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, HEAL_MS);
    for (uint32_t id = 2; id <= 6; id += 4) {
        net_kill(net, id);
        net_run_ms(net, HEAL_MS + 3000);
        settle(net);
        assert_int_equal(state_of(net, 1, id), MAP_AWAY);
        assert_int_equal(meta_voters(net), 5);
        assert_keys(net);
    }
    assert_done(net, RPC_CLUSTER_REMOVE, 6, 0); /* The node is permanently lost. */
    settle(net);
    assert_null(map_node_find(&net->nodes[1].node->map, 6));
    net_free(net);
}

static void assert_stays(struct net *net, uint32_t at)
{
    uint64_t epoch = net->nodes[at].node->map.epoch;

    net_run_ms(net, 2 * HEAL_MS);
    assert_int_equal(net->nodes[at].node->map.epoch, epoch);
}

static void does_not_heal_while_disabled_or_two_nodes_are_down(void **state)
{
    struct net *net = cluster_new(5, 5, 3);

    (void)state;
    net_kill(net, 5);
    assert_stays(net, 1);
    net_kill(net, 4);
    net_run_ms(net, 5000);
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, HEAL_MS);
    net_run_ms(net, 500);
    assert_stays(net, 1);
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, 0);
    net_run_ms(net, 500);
    assert_int_equal(net_start(net, 4), 0);
    assert_stays(net, 1);
    assert_refused(net, RPC_CLUSTER_SET_HEAL, 0, KV_HEAL_MS_MIN - 1,
                   "999 ms is too short");
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, KV_HEAL_MS_MIN);
    net_run_ms(net, 3000);
    assert_int_equal(state_of(net, 1, 5), MAP_AWAY);
    net_free(net);
}

/* Two of four voters are no majority. */
static void does_not_heal_a_node_that_half_of_the_voters_reach(void **state)
{
    struct net *net = cluster_new(4, 4, 3);
    uint32_t leader, node, other;

    (void)state;
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, HEAL_MS);
    net_run_ms(net, 10000);
    leader = net_leader(net, NODE_META_GROUP);
    node = leader % 4 + 1;
    other = node % 4 + 1;
    net_cut(net, leader, node, true);
    net_cut(net, other, node, true);
    assert_stays(net, leader);
    assert_int_equal(heal_missed(net->nodes[leader].node), node);
    net_cut(net, other % 4 + 1, node, true);
    net_run_ms(net, HEAL_MS + 3000);
    assert_int_equal(state_of(net, leader, node), MAP_AWAY);
    net_free(net);
}

static void does_not_heal_a_node_that_the_write_quorum_needs(void **state)
{
    struct net *net = cluster_new(4, 4, 3);
    struct rpc_request q = admin_request(RPC_CLUSTER_SET_W, 1, 0);
    uint32_t node = net->nodes[1].node->map.groups[0].replicas[1].node;

    (void)state;
    q.w = 3;
    assert_reply(net, q, 0, "");
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, HEAL_MS);
    net_run_ms(net, 500);
    net_kill(net, node);
    assert_stays(net, node % 4 + 1);
    net_free(net);
}

/* The node gets its replicas back in the map, but no vote, because its disk hangs. */
static void heals_a_node_that_does_not_vote_yet_with_any_write_quorum(void **state)
{
    struct net *net = cluster_new(4, 4, 3);

    (void)state;
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, HEAL_MS);
    net_kill(net, 4);
    net_run_ms(net, HEAL_MS + 3000);
    settle(net);
    for (uint32_t group = 1; group <= GROUPS; group++) {
        struct rpc_request q = admin_request(RPC_CLUSTER_SET_W, group, 0);

        q.w = 3;
        assert_reply(net, q, 0, "");
    }
    assert_int_equal(net_start(net, 4), 0);
    net_hang(net, 4, true);
    net_run_ms(net, HEAL_BACK_MS + 2000);
    assert_int_equal(state_of(net, 1, 4), MAP_HERE);
    net_kill(net, 4);
    net_run_ms(net, HEAL_MS + 3000);
    assert_int_equal(state_of(net, 1, 4), MAP_AWAY);
    settle(net);
    assert_keys(net);
    net_free(net);
}

static void heals_only_if_other_nodes_can_take_the_replicas(void **state)
{
    static const struct {
        const char
            *zones; /* A letter for each node; '-': none, 'L': it leaves, 'R': reads. */
        uint32_t copies;
        bool is_possible; /* For the first one. */
    } rows[] = {
        {"----", 3, true},   {"---", 3, false},   {"----", 2, false},
        {"-----", 5, false}, {"------", 5, true}, {"---L", 3, false},
        {"---R", 3, false},  {"L----", 3, false}, {"R----", 3, false},
        {"abca", 3, true},   {"abcb", 3, false},  {"-abc", 3, true},
    };
    struct map *map = kv_mem_zalloc(sizeof *map);

    (void)state;
    assert_non_null(map);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        map_init(map, 1);
        map->copies = rows[i].copies;
        for (const char *z = rows[i].zones; *z != '\0'; z++) {
            struct map_node *node = &map->nodes[map->nodes_count++];

            node->id = map->nodes_count;
            node->zone[0] = (char)(*z >= 'a' ? *z : '\0');
            node->state = *z == 'L' ? MAP_LEAVING : MAP_HERE;
            node->is_reader = *z == 'R';
        }
        if (heal_is_possible(map, 1) != rows[i].is_possible) {
            fail_msg("%s with %u copies", rows[i].zones, rows[i].copies);
        }
    }
    assert_false(heal_is_possible(map, 9));
    kv_mem_free(map);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_silent_node_is_replaced_elsewhere_and_comes_back),
        cmocka_unit_test(heals_two_nodes_in_turn_and_keeps_five_voters_in_meta),
        cmocka_unit_test(does_not_heal_while_disabled_or_two_nodes_are_down),
        cmocka_unit_test(does_not_heal_a_node_that_half_of_the_voters_reach),
        cmocka_unit_test(does_not_heal_a_node_that_the_write_quorum_needs),
        cmocka_unit_test(heals_a_node_that_does_not_vote_yet_with_any_write_quorum),
        cmocka_unit_test(heals_only_if_other_nodes_can_take_the_replicas),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/heal", tests, NULL, NULL);
}
