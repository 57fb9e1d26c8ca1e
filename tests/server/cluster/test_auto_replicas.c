/* tests/server/cluster/test_auto_replicas.c - the replication factor without
 * --replicas.
 * Tier: ci */
#include "rpc/feature_level.h"
#include "tests/lib/node_admin_fixture.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/old_first_map.h"

enum {
    NODES = 5,
};

/* Configures the initial nodes as config_parse() does without --replicas. Starts no
 * node. */
static struct net *configure(uint32_t bootstrap_nodes)
{
    struct net_options o = {
        .nodes = NODES + 1, .groups = GROUPS, .replicas = KV_MIN(bootstrap_nodes, 3u)};
    struct net *net = net_new(&o);

    for (uint32_t id = 1; id <= o.nodes; id++) {
        net->nodes[id].config.nodes_count = bootstrap_nodes;
        net->nodes[id].config.auto_replicas = true;
    }
    return net;
}

static void put_keys(struct net *net)
{
    assert_true(net_run_until(net, net_is_ready, NULL, 30000));
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];

        snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(net_put(net, 1, key, key), 0);
    }
}

static struct net *bootstrap(uint32_t bootstrap_nodes)
{
    struct net *net = configure(bootstrap_nodes);

    for (uint32_t id = 1; id <= bootstrap_nodes; id++) {
        assert_int_equal(net_start(net, id), 0);
    }
    put_keys(net);
    return net;
}

/* Waits until the cluster has settled, then checks the map and the voters. */
static void assert_factor(struct net *net, uint32_t copies)
{
    net_run_ms(net, 5000); /* A change that is due has been proposed by then. */
    settle(net);
    for (group_id g = 1; g <= GROUPS; g++) {
        const struct node *leader = net->nodes[net_leader(net, g)].node;

        assert_int_equal(leader->map.copies, copies);
        assert_int_equal(group_config(node_group(leader, g))->voters_count, copies);
    }
}

static void add_and_start(struct net *net, uint32_t id)
{
    assert_done(net, RPC_CLUSTER_ADD, id, 0);
    start_joining(net, id, SECRET + id, 1);
}

static void set_w(struct net *net, uint32_t w)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_CLUSTER_SET_W, 0);
    q.group = 1;
    q.w = w;
    assert_reply(net, q, 0, "");
    net_run_ms(net, 3000); /* The leader of meta has noticed. */
}

static void kill_and_wait(struct net *net, uint32_t id)
{
    net_kill(net, id);
    net_run_ms(net, 6000);
}

static void new_cluster_gets_the_default_for_its_size(void **state)
{
    static const uint32_t copies[] = {1, 2, 3, 3, 5, 5};

    (void)state;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(copies); i++) {
        struct net *net = bootstrap(i + 1);

        assert_factor(net, copies[i]);
        net_free(net);
    }
}

/* Each initial node has --replicas 3 or not; each starts last in turn. */
static void every_mix_of_bootstrap_nodes_forms_one_cluster_with_one_map(void **state)
{
    (void)state;
    for (uint32_t mix = 0; mix < 1u << NODES; mix++) {
        uint32_t kinds = mix;
        struct net *net;

        if (mix != 0 && !fault_sample_has(mix)) { /* Only mix 0 has five copies. */
            continue;
        }
        net = configure(NODES);
        for (uint32_t id = 1; id <= NODES; id++, kinds /= 2) {
            net->nodes[id].config.auto_replicas = kinds % 2 == 0;
        }
        for (uint32_t i = 0; i < NODES; i++) {
            assert_int_equal(net_start(net, 1 + (mix + i) % NODES), 0);
            net_run_ms(net, 100);
        }
        assert_true(net_run_until(net, net_is_ready, NULL, 30000));
        for (uint32_t id = 1; id <= NODES; id++) {
            const struct map *first = &net->nodes[1].node->map;
            const struct map *map = &net->nodes[id].node->map;

            assert_int_equal(map->cluster, first->cluster);
            assert_int_equal(map->copies, mix == 0 ? 5 : 3);
            assert_int_equal(map->copies_min, mix == 0 ? 3 : 0);
            assert_memory_equal(map->groups, first->groups,
                                GROUPS * sizeof map->groups[0]);
        }
        net_free(net);
    }
}

static void old_cluster_keeps_its_factor_and_id(void **state)
{
    struct net *net = configure(NODES);
    uint64_t cluster;

    (void)state;
    for (uint32_t id = 1; id <= NODES; id++) {
        assert_int_equal(net_start(net, id), 0);
    }
    net_old_first_map(net, LEVEL_AUTO_REPLICAS - 1);
    put_keys(net);
    cluster = net->nodes[1].node->map.cluster;
    assert_factor(net, 3);
    assert_reply(net, admin_request(RPC_CLUSTER_UPGRADE, 0, 0), 0,
                 "is at feature level");
    assert_factor(net, 3);
    assert_int_equal(net->nodes[1].node->map.level, LEVEL_NEWEST);
    net_kill(net, 2);
    net_wipe(net, 2);
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 5000);
    assert_done(net, RPC_CLUSTER_REPLACE, 2, 0);
    assert_factor(net, 3);
    assert_int_equal(net->nodes[2].node->map.cluster, cluster);
    net_kill(net, 2);
    assert_int_equal(net_start(net, 2), 0);
    assert_factor(net, 3);
    assert_int_equal(net_lines(net, "the clusters differ"), 0);
    assert_int_equal(net_lines(net, "formed with another"), 0);
    assert_keys(net);
    net_free(net);
}

static void factor_follows_nodes_up_and_down(void **state)
{
    static const uint32_t copies[] = {[1] = 1, 2, 3, 3, 5, 5};
    struct net *net = bootstrap(1);

    (void)state;
    for (uint32_t id = 2; id <= NODES + 1; id++) {
        add_and_start(net, id);
        assert_factor(net, copies[id]);
    }
    for (uint32_t id = NODES + 1; id >= 2; id--) {
        assert_done(net, RPC_CLUSTER_REMOVE, id, 0);
        assert_factor(net, copies[id - 1]);
        assert_keys(net);
    }
    net_free(net);
}

static void absent_nodes_and_readers_do_not_count(void **state)
{
    struct rpc_request reader = admin_request(RPC_CLUSTER_ADD, 2, 0);
    struct net *net = bootstrap(1);

    (void)state;
    reader.options.has = RPC_OPT_BIT(RPC_OPT_reader);
    reader.options.reader = true;
    assert_reply(net, reader, 0, "");
    start_joining(net, 2, SECRET + 2, 1);
    assert_factor(net, 1);
    assert_done(net, RPC_CLUSTER_ADD, 3, 0);
    net_run_ms(net, 10000);
    assert_int_equal(net->nodes[1].node->map.copies, 1);
    assert_keys(net);
    net_free(net);
}

static void set_replicas_fixes_the_factor_across_restarts(void **state)
{
    struct net *net = bootstrap(4);

    (void)state;
    assert_reply(net, admin_request(RPC_CLUSTER_SET_REPLICAS, 0, 3), 0,
                 "stops following");
    for (uint32_t id = 1; id <= 4; id++) {
        net_kill(net, id);
    }
    for (uint32_t id = 1; id <= 4; id++) {
        assert_int_equal(net_start(net, id), 0);
    }
    assert_factor(net, 3);
    add_and_start(net, 5);
    assert_factor(net, 3);
    net_free(net);
}

static void factor_does_not_drop_below_three_bootstrap_nodes(void **state)
{
    struct net *net = bootstrap(3);

    (void)state;
    assert_refused(net, RPC_CLUSTER_REMOVE, 3, 0, "3 nodes for 3 replicas");
    net_free(net);
}

/* The groups that shrink must not keep the replica of the other node that is down. */
static void two_dead_nodes_of_five_are_removed(void **state)
{
    struct net *net = bootstrap(NODES);

    (void)state;
    kill_and_wait(net, 2);
    kill_and_wait(net, 5);
    assert_reply(net, admin_request(RPC_CLUSTER_REMOVE, 2, 0), 0, "drops from 5 to 3");
    assert_factor(net, 3);
    assert_int_equal(replicas_on(net, 1, 5), 0);
    assert_done(net, RPC_CLUSTER_REMOVE, 5, 0);
    assert_factor(net, 3);
    assert_keys(net);
    net_free(net);
}

/* Node 1 leaves the map at once, which shifts the position of the dead node. */
static void shrinking_avoids_a_dead_node_after_one_that_never_started(void **state)
{
    struct rpc_request both = admin_request(RPC_CLUSTER_REMOVE, 2, 0);
    struct net *net = bootstrap(NODES + 1);

    (void)state;
    assert_done(net, RPC_CLUSTER_REMOVE, 1, 0);
    assert_factor(net, 5);
    assert_done(net, RPC_CLUSTER_ADD, 1, 0);
    kill_and_wait(net, 5);
    both.options.has = RPC_OPT_BIT(RPC_OPT_others);
    both.options.others = kv_bytes_str("1");
    assert_reply(net, both, 0, "drops from 5 to 3");
    assert_factor(net, 3);
    assert_int_equal(replicas_on(net, 3, 5), 0);
    net_free(net);
}

static void factor_rises_only_when_all_nodes_are_up(void **state)
{
    struct net *net = bootstrap(4);

    (void)state;
    kill_and_wait(net, 4);
    add_and_start(net, 5);
    net_run_ms(net, 10000);
    assert_int_equal(map_node_find(&net->nodes[1].node->map, 5)->state, MAP_HERE);
    assert_int_equal(net->nodes[1].node->map.copies, 3);
    assert_int_equal(net_start(net, 4), 0);
    assert_factor(net, 5);
    net_free(net);
}

static void w_above_the_majority_holds_the_factor(void **state)
{
    struct net *net = bootstrap(4);

    (void)state;
    set_w(net, 3);
    add_and_start(net, 5);
    assert_factor(net, 3);
    set_w(net, 2);
    assert_factor(net, 5);
    set_w(net, 4);
    assert_refused(net, RPC_CLUSTER_REMOVE, 5, 0, "kvctl cluster set-w majority");
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(new_cluster_gets_the_default_for_its_size),
        cmocka_unit_test(every_mix_of_bootstrap_nodes_forms_one_cluster_with_one_map),
        cmocka_unit_test(old_cluster_keeps_its_factor_and_id),
        cmocka_unit_test(factor_follows_nodes_up_and_down),
        cmocka_unit_test(absent_nodes_and_readers_do_not_count),
        cmocka_unit_test(set_replicas_fixes_the_factor_across_restarts),
        cmocka_unit_test(factor_does_not_drop_below_three_bootstrap_nodes),
        cmocka_unit_test(two_dead_nodes_of_five_are_removed),
        cmocka_unit_test(shrinking_avoids_a_dead_node_after_one_that_never_started),
        cmocka_unit_test(factor_rises_only_when_all_nodes_are_up),
        cmocka_unit_test(w_above_the_majority_holds_the_factor),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/auto_replicas", tests, NULL, NULL);
}
