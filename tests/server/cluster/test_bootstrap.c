/* tests/server/cluster/test_bootstrap.c - which nodes it waits for or refuses, which
 * id. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "server/cluster/bootstrap.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "tests/lib/node_net.h"

static struct net *make(uint32_t nodes)
{
    struct net_options o = {.nodes = nodes, .groups = 3, .replicas = 3};

    return net_new(&o);
}

static void waits_for_every_initial_node(void **state)
{
    struct net *net = make(3);

    (void)state;
    assert_int_equal(net_start(net, 1), 0);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 30000);

    /* Two of three would be a majority: it does not count before all were seen. */
    assert_int_equal(net->nodes[1].node->phase, NODE_FORMING);
    assert_int_equal(net->nodes[3].node->phase, NODE_FORMING);
    assert_null(node_group(net->nodes[1].node, NODE_META_GROUP));
    assert_non_null(strstr(serving_text(net->nodes[1].node), "node 2 (node2:2002)"));
    assert_null(strstr(serving_text(net->nodes[1].node), "node 3"));

    assert_int_equal(net_start(net, 2), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    assert_string_equal(serving_text(net->nodes[1].node), "");
    net_free(net);
}

static void a_formed_node_does_not_wait_again(void **state)
{
    struct net *net = make(3);

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    net_kill(net, 1);
    net_kill(net, 2);
    net_kill(net, 3);

    assert_int_equal(net_start(net, 1), 0);
    assert_int_equal(net_start(net, 2), 0);
    assert_int_equal(net->nodes[1].node->phase, NODE_RUNNING);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_free(net);
}

/* Its votes and acknowledged writes are gone: it must not take part with a new one, but
 * waits for an operator to say so (test_change.c). */
static void a_node_that_lost_its_directory_waits(void **state)
{
    struct net *net = make(3);
    char value[64];
    bool found;

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_kill(net, 2);
    net_wipe(net, 2);

    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 3000);

    assert_int_equal(net->nodes[2].node->phase, NODE_FORMING);
    assert_non_null(strstr(serving_text(net->nodes[2].node), "kvctl node replace 2"));
    assert_int_equal(net_get(net, 3, "a", &found, value), 0);
    assert_string_equal(value, "1");
    net_free(net);
}

static void a_directory_lost_while_forming_is_refused_too(void **state)
{
    struct net *net = make(3);

    (void)state;
    assert_int_equal(net_start(net, 1), 0);
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 1000);
    net_kill(net, 2);
    net_wipe(net, 2);

    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 3000);
    assert_int_equal(net->nodes[2].halt_code, KV_ELOST);
    net_free(net);
}

static void a_directory_of_another_node_is_refused_at_start(void **state)
{
    struct net *net = make(3);

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    net_kill(net, 1);
    net->nodes[1].config.id = 2;

    assert_int_equal(net_start(net, 1), KV_ELOST);
    assert_non_null(strstr(net->nodes[1].error_text, "belongs to node 1"));
    net_free(net);
}

static void nodes_of_another_configuration_never_join(void **state)
{
    struct net *net = make(3);
    uint32_t warned;

    (void)state;
    net->nodes[3].config.groups = 5; /* Another cluster id. */
    net_start_all(net);
    net_run_ms(net, 20000);

    assert_int_equal(net->nodes[1].node->phase, NODE_FORMING);
    assert_int_equal(net->nodes[3].node->phase, NODE_FORMING);
    assert_non_null(strstr(serving_text(net->nodes[3].node), "the clusters differ"));
    assert_string_not_equal(peers_trouble(net->nodes[1].node, 3), "");
    /* Said once by each side of each pair, not at each try. */
    warned = net_lines(net, "why=\"the clusters differ");
    assert_true(warned >= 2 && warned <= 4);

    net_kill(net, 3);
    net->nodes[3].config.groups = 3;
    /* Its directory remembers nothing of the mistake but its node id. */
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    net_free(net);
}

static void the_stored_map_overrides_the_flags(void **state)
{
    struct net *net = make(3);

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    net_kill(net, 1);
    net->nodes[1].config.groups = 7;
    net->nodes[1].config.groups_given = true;

    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    assert_int_equal(net->nodes[1].node->map.groups_count, 3);
    net_run_ms(net, 1000);
    assert_int_equal(net_lines(net, "--groups 7 is ignored"), 1);
    net_free(net);
}

static void a_crash_at_any_point_of_forming_is_survived(void **state)
{
    uint32_t us;

    (void)state;
    for (us = 100; us < 3000; us += 150) {
        struct net *net = make(3);
        uint32_t victim = us % 3 + 1;
        uint64_t end = net->now_us + us;

        net_start_all(net);
        while (net->now_us < end) {
            net_run_ms(net, 0);
            net->now_us += 50;
        }
        net_kill(net, victim);
        assert_int_equal(net_start(net, victim), 0);
        assert_true(net_run_until(net, net_is_ready, NULL, 10000));
        assert_int_equal(net_put(net, victim, "a", "1"), 0);
        net_free(net);
    }
}

/* Nodes of two versions of kvd form a cluster: no version makes another id. */
static void the_founding_id_is_the_same_in_all_versions(void **state)
{
    struct node_config c;

    (void)state;
    node_config_init(&c);
    c.groups = 8;
    c.replicas = 3;
    c.nodes_count = 2;
    c.nodes[0] =
        (struct node_address){.id = 1, .host = "a", .client_port = 11, .peer_port = 12};
    c.nodes[1] = (struct node_address){
        .id = 7, .host = "b.example", .client_port = 21, .peer_port = 22};
    assert_true(bootstrap_initial_id(&c) == UINT64_C(0x97160e7a63616d7d));
}

static void the_founding_id_follows_from_the_configuration(void **state)
{
    struct net *net = make(3);
    struct node_config c = net->nodes[1].config;
    uint64_t id = bootstrap_initial_id(&c);

    (void)state;
    assert_true(id == bootstrap_initial_id(&net->nodes[2].config));
    c.replicas = 1;
    assert_true(id != bootstrap_initial_id(&c));
    c = net->nodes[1].config;
    c.groups++;
    assert_true(id != bootstrap_initial_id(&c));
    c = net->nodes[1].config;
    c.nodes[2].peer_port++;
    assert_true(id != bootstrap_initial_id(&c));
    c = net->nodes[1].config;
    c.nodes_count--;
    assert_true(id != bootstrap_initial_id(&c));
    net_free(net);
}

static uint64_t id_of(struct net *net)
{
    uint64_t id = bootstrap_cluster(net->nodes[1].node);

    for (uint32_t i = 2; i <= 3; i++) {
        assert_true(bootstrap_cluster(net->nodes[i].node) == id);
    }
    return id;
}

/* Clients tell clusters apart by it, also behind a port forward. */
static void clusters_of_one_configuration_have_different_ids(void **state)
{
    struct net *first = net_ready(3, 3);
    uint64_t id = id_of(first);
    struct net *second;

    (void)state;
    for (uint32_t i = 1; i <= 3; i++) {
        net_kill(first, i);
    }
    net_start_all(first);
    assert_true(net_run_until(first, net_is_ready, NULL, 10000));
    assert_true(id_of(first) == id);
    net_free(first);

    second = make(3);
    for (uint32_t i = 1; i <= 3; i++) {
        net_wipe(second, i); /* Other directories than the first ones had. */
    }
    net_start_all(second);
    assert_true(net_run_until(second, net_is_ready, NULL, 10000));
    assert_true(id_of(second) != id);
    net_free(second);
}

/* A node that dies while the others form comes to the same id. */
static void a_node_restarted_during_bootstrap_gets_the_same_id(void **state)
{
    (void)state;
    for (uint32_t at = 1; at <= 60; at++) {
        struct net *net = make(3);

        net_start_all(net);
        net_run_ms(net, at);
        net_kill(net, 1 + at % 3);
        net_run_ms(net, 500);
        assert_int_equal(net_start(net, 1 + at % 3), 0);
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        (void)id_of(net);
        net_free(net);
    }
}

/* Stores a cluster's id where a kvd that knew the founding one alone had stored it. */
static void cluster_store(struct net *net, uint32_t id, uint64_t cluster)
{
    struct store *s = mem_store_base(net->nodes[id].store);
    struct store_identity identity;

    assert_int_equal(s->ops->identity_load(s, &identity), 0);
    identity.cluster = cluster;
    assert_int_equal(s->ops->identity_save(s, &identity), 0);
}

/* Node 3 had met both and ended before it stored the id; then all were replaced. */
static void a_late_node_adopts_the_founding_id_of_the_others(void **state)
{
    struct net *net = make(3);
    uint64_t founding;

    (void)state;
    net_start_all(net);
    while (net->nodes[1].node->identity.cluster == 0 ||
           net->nodes[2].node->identity.cluster == 0) {
        net_run_ms(net, 1);
    }
    founding = bootstrap_initial_id(&net->nodes[1].config);
    for (uint32_t id = 1; id <= 3; id++) {
        net_kill(net, id);
        cluster_store(net, id, id < 3 ? founding : 0);
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(net->nodes[3].node->identity.cluster, founding);
    net_free(net);
}

/* Whoever dials whom: the copy hears of it, or gets the cluster's map. */
static void a_copy_from_before_the_bootstrap_is_refused(void **state)
{
    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        struct net *net = make(3);
        struct mem_image *image;

        assert_int_equal(net_start(net, id), 0);
        net_run_ms(net, 100);
        net_kill(net, id);
        image = mem_store_image(net->nodes[id].store);
        net_start_all(net);
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        net_kill(net, id);
        mem_store_put_back(net->nodes[id].store, image, true);
        mem_image_free(image);
        assert_int_equal(net_start(net, id), 0);
        net_run_ms(net, 1000);
        assert_int_equal(net->nodes[id].halt_code, KV_ELOST);
        net_free(net);
    }
}

/* A lost frame may leave it with nothing but the map. */
static void a_map_does_not_let_a_bootstrap_node_in(void **state)
{
    struct net *net = make(3);
    struct map map = {.nodes_count = 1, .next = 5};
    struct node *n;

    (void)state;
    assert_int_equal(net_start(net, 3), 0);
    n = net->nodes[3].node;
    map.nodes[0] =
        (struct map_node){.id = 3, .incarnation = n->identity.incarnation, .meta = 3};
    assert_false(bootstrap_join(n, &map));
    map.nodes[0].meta = 4;
    assert_true(bootstrap_join(n, &map));
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_late_node_adopts_the_founding_id_of_the_others),
        cmocka_unit_test(a_copy_from_before_the_bootstrap_is_refused),
        cmocka_unit_test(a_map_does_not_let_a_bootstrap_node_in),
        cmocka_unit_test(waits_for_every_initial_node),
        cmocka_unit_test(a_formed_node_does_not_wait_again),
        cmocka_unit_test(a_node_that_lost_its_directory_waits),
        cmocka_unit_test(a_directory_lost_while_forming_is_refused_too),
        cmocka_unit_test(a_directory_of_another_node_is_refused_at_start),
        cmocka_unit_test(nodes_of_another_configuration_never_join),
        cmocka_unit_test(the_stored_map_overrides_the_flags),
        cmocka_unit_test(a_crash_at_any_point_of_forming_is_survived),
        cmocka_unit_test(the_founding_id_is_the_same_in_all_versions),
        cmocka_unit_test(the_founding_id_follows_from_the_configuration),
        cmocka_unit_test(clusters_of_one_configuration_have_different_ids),
        cmocka_unit_test(a_node_restarted_during_bootstrap_gets_the_same_id),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/bootstrap", tests, NULL, NULL);
}
