/* tests/server/cluster/test_cluster_map.c - creation, replication and repair of the
 * map. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "server/node_parts.h"
#include "tests/lib/node_net.h"

static struct net *make(uint32_t nodes)
{
    struct net_options o = {.nodes = nodes, .groups = 3, .replicas = 3};

    return net_new(&o);
}

static void the_map_respects_the_zones_of_all_nodes(void **state)
{
    struct net_options o = {.nodes = 6,
                            .groups = 12,
                            .replicas = 3,
                            .zones = {NULL, "a", "a", "b", "b", "c", "c"}};
    struct net *net = net_new(&o);
    const struct map *m;
    uint32_t g, r;

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    m = &net->nodes[1].node->map;
    assert_int_equal(m->groups_count, 12);
    for (g = 0; g < 12; g++) {
        bool used[3] = {false};

        for (r = 0; r < 3; r++) {
            used[(m->groups[g].replicas[r].node - 1) / 2] = true;
        }
        assert_true(used[0] && used[1] && used[2]);
    }
    /* Five nodes vote in meta; the sixth is a learner. */
    assert_int_equal(
        group_config(node_group(net->nodes[6].node, NODE_META_GROUP))->voters_count, 5);
    assert_int_equal(
        group_config(node_group(net->nodes[6].node, NODE_META_GROUP))->learners_count,
        1);
    net_free(net);
}

static void all_nodes_have_the_same_map(void **state)
{
    struct net *net = make(5);
    uint32_t id;

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    for (id = 2; id <= 5; id++) {
        assert_memory_equal(&net->nodes[1].node->map, &net->nodes[id].node->map,
                            sizeof(struct map));
    }
    net_free(net);
}

static bool map_damage(struct net *net, uint32_t node)
{
    return mem_store_flip_row(net->nodes[node].store, NODE_META_GROUP, ROW_META,
                              kv_bytes_str("map"), 77);
}

static bool is_installed(struct net *net, void *ctx)
{
    const struct disk_job *job = net->nodes[3].running[DISK_LANE_STATE];

    (void)ctx;
    return job != NULL && job->kind == DISK_MARK_CLEAR;
}

static bool has_installed_twice(struct net *net, void *ctx)
{
    struct group_stats stats;

    (void)ctx;
    group_stats_get(node_group(net->nodes[3].node, NODE_META_GROUP), &stats);
    return stats.snapshots_installed == 2;
}

/* A map that came with a snapshot and is unreadable is repaired by another snapshot. */
static void a_map_damaged_right_after_an_install_is_fetched_again(void **state)
{
    struct net *net = make(3);

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    net_run_ms(net, 5000); /* Checkpointed. */
    net_kill(net, 3);
    assert_true(map_damage(net, 3));
    net->nodes[3].config.scrub_bytes_per_s = 0; /* The scrubber must not find it. */
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net->nodes[3].node->map_known); /* From its note. */
    assert_true(net_run_until(net, is_installed, NULL, 5000));
    assert_true(map_damage(net, 3));
    assert_true(net_run_until(net, has_installed_twice, NULL, 10000));
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    assert_int_equal(net_put(net, 3, "a", "1"), 0);
    net_free(net);
}

/* Every node would store such a map and halt. */
static void a_map_that_nobody_could_read_is_not_proposed(void **state)
{
    struct net *net = make(1);

    (void)state;
    net->nodes[1].config.nodes[0].host[0] = ' ';
    net_start_all(net);
    net_run_ms(net, 3000);
    assert_true(net->nodes[1].up);
    assert_false(net->nodes[1].node->map_known);
    assert_true(net_lines(net, "map epoch=1 groups=3 replicas=3 proposed=KV_EINVAL") >
                0);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_map_respects_the_zones_of_all_nodes),
        cmocka_unit_test(all_nodes_have_the_same_map),
        cmocka_unit_test(a_map_that_nobody_could_read_is_not_proposed),
        cmocka_unit_test(a_map_damaged_right_after_an_install_is_fetched_again),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/cluster_map", tests, NULL, NULL);
}
