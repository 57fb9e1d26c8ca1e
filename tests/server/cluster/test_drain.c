/* tests/server/cluster/test_drain.c - where the leaders of a cluster with drained nodes
 * are.
 * Tier: ci */
#include "server/cluster/placement.h"
#include "server/group/group.h"
#include "tests/lib/node_admin_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    HANDOVER_MS = 2000, /* Less than the time after which leaders are balanced. */
    QUIET_MS = 30 * 1000,
};

/* Counts the groups that the node leads, including `meta`. */
static uint32_t leads(const struct net *net, uint32_t node)
{
    const struct node *n = net->nodes[node].node;
    uint32_t count = 0;

    for (group_id id = 0; id < n->groups_end; id++) {
        count += node_leads(n, id);
    }
    return count;
}

/* Grows with each election that the node learns of. */
static uint64_t terms(const struct net *net, uint32_t node)
{
    const struct node *n = net->nodes[node].node;
    uint64_t sum = 0;

    for (group_id id = 0; id < n->groups_end; id++) {
        struct raft_status status;

        if (n->groups[id] != NULL) {
            group_raft_status(n->groups[id], &status);
            sum += status.term;
        }
    }
    return sum;
}

static void assert_quiet(struct net *net, uint32_t node)
{
    uint64_t before = terms(net, node);

    net_run_ms(net, QUIET_MS);
    assert_int_equal(terms(net, node), before);
    assert_keys(net);
}

static void drain(struct net *net, uint32_t node)
{
    assert_done(net, RPC_CLUSTER_DRAIN, node, 0);
    net_run_ms(net, HANDOVER_MS);
}

static bool leads_some(struct net *net, void *ctx)
{
    return leads(net, *(uint32_t *)ctx) > 0;
}

static void assert_never_leads(struct net *net, uint32_t node)
{
    assert_false(net_run_until(net, leads_some, &node, QUIET_MS));
}

static struct net *balanced(uint32_t nodes, uint32_t bootstrap_nodes)
{
    struct net *net = cluster_new(nodes, bootstrap_nodes, 3);

    net_run_ms(net, QUIET_MS);
    return net;
}

static void gives_up_all_groups_until_undrained(void **state)
{
    struct net *net = balanced(3, 3);
    uint32_t node = net_leader(net, NODE_META_GROUP);
    const struct map *map = &net->nodes[node].node->map;

    (void)state;
    drain(net, node);
    assert_never_leads(net, node);
    assert_quiet(net, node);
    assert_done(net, RPC_CLUSTER_UNDRAIN, node, 0);
    net_run_ms(net, QUIET_MS);
    for (uint32_t i = 0; i < map->groups_count; i++) {
        assert_int_equal(net_leader(net, map->groups[i].id),
                         placement_preferred(&map->groups[i]));
    }
    net_free(net);
}

static void wins_no_election_after_a_failure_or_a_restart(void **state)
{
    struct net *net = balanced(3, 3);

    (void)state;
    drain(net, 2);
    net_kill(net, 1);
    assert_never_leads(net, 2);
    assert_keys(net);
    assert_int_equal(net_start(net, 1), 0);
    net_run_ms(net, QUIET_MS);
    for (uint32_t id = 1; id <= 3; id++) {
        net_kill(net, id);
    }
    net_start_all(net);
    assert_never_leads(net, 2);
    assert_keys(net);
    net_free(net);
}

static void is_drained_and_undrained_while_down(void **state)
{
    struct net *net = balanced(3, 3);

    (void)state;
    net_kill(net, 3);
    net_run_ms(net, 5000);
    drain(net, 3);
    assert_int_equal(net_start(net, 3), 0);
    assert_never_leads(net, 3);
    net_kill(net, 3);
    assert_done(net, RPC_CLUSTER_UNDRAIN, 3, 0);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, QUIET_MS);
    assert_int_equal(leads(net, 3), GROUPS / 3);
    net_free(net);
}

/* Node 3 misses a write, so only node 2 can be elected when node 1 fails. */
static void leads_while_it_alone_has_the_whole_log(void **state)
{
    struct net *net = balanced(3, 3);
    uint32_t node = 2;

    (void)state;
    net_kill(net, 3);
    net_run_ms(net, 5000);
    drain(net, node);
    assert_int_equal(leads(net, 1), GROUPS + 1);
    assert_int_equal(net_put(net, 1, "missed", "by node 3"), 0);
    net_kill(net, 1);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, leads_some, &node, 10000));
    net_run_ms(net, 10000);
    assert_int_equal(leads(net, 3), GROUPS + 1);
    assert_quiet(net, node);
    net_free(net);
}

static void waits_for_the_hold_down_of_a_node_that_was_silent(void **state)
{
    struct net *net = balanced(3, 3);
    uint32_t node = 3;

    (void)state;
    drain(net, 1);
    drain(net, 2);
    for (uint32_t hold_ms = 5000; hold_ms <= 20000; hold_ms *= 2) {
        assert_int_equal(leads(net, node), GROUPS + 1);
        net_isolate(net, node, true);
        net_run_ms(net, 3000);
        net_isolate(net, node, false);
        assert_false(net_run_until(net, leads_some, &node, hold_ms));
        net_run_ms(net, HANDOVER_MS);
    }
    net_free(net);
}

static void leaders_stay_if_all_nodes_are_drained(void **state)
{
    struct net *net = balanced(3, 3);

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        drain(net, id);
    }
    assert_int_equal(leads(net, 3), GROUPS + 1);
    assert_quiet(net, 3);
    /* A node that stops still hands over, before any election timeout. */
    node_stop(net->nodes[3].node);
    net_run_ms(net, 200);
    assert_int_equal(leads(net, 1) + leads(net, 2), GROUPS + 1);
    net_kill(net, 3);
    net_run_ms(net, 5000);
    assert_quiet(net, 1);
    net_free(net);
}

static void a_single_node_can_be_undrained_after_a_restart(void **state)
{
    struct net *net = cluster_new(1, 1, 1);

    (void)state;
    drain(net, 1);
    assert_quiet(net, 1);
    net_kill(net, 1);
    net_start_ready(net);
    assert_keys(net);
    assert_done(net, RPC_CLUSTER_UNDRAIN, 1, 0);
    net_free(net);
}

static void restart_with_lead(struct net *net, uint32_t node)
{
    net_kill(net, node);
    net->nodes[node].config.wants_to_lead = true;
    assert_int_equal(net_start(net, node), 0);
    net_run_ms(net, QUIET_MS);
}

static void overrides_the_wish_to_lead(void **state)
{
    struct net *net = balanced(3, 3);

    (void)state;
    restart_with_lead(net, 2);
    restart_with_lead(net, 3);
    drain(net, 2);
    assert_never_leads(net, 2);
    assert_in_range(leads(net, 3), GROUPS, GROUPS + 1); /* Any node may lead `meta`. */
    assert_quiet(net, 2);
    drain(net, 3);
    assert_int_equal(leads(net, 1), GROUPS + 1);
    assert_done(net, RPC_CLUSTER_UNDRAIN, 2, 0);
    net_run_ms(net, QUIET_MS);
    assert_int_equal(leads(net, 2), GROUPS);
    net_free(net);
}

static bool has_move(struct net *net, void *ctx)
{
    (void)ctx;
    return reshard_map(net)->move.id != 0;
}

static void is_drained_during_a_resharding_job(void **state)
{
    struct net *net = balanced(3, 3);
    uint32_t node;

    (void)state;
    reshard_start(net, "1-9");
    reshard_run_until(net, has_move, NULL);
    node = net_leader(net, reshard_map(net)->move.from);
    drain(net, node);
    assert_int_equal(leads(net, node), 0);
    reshard_finish(net);
    assert_never_leads(net, node);
    assert_keys(net);
    net_free(net);
}

static void the_mark_outlives_a_disk_but_not_a_removal(void **state)
{
    struct net *net = balanced(4, 4);
    uint32_t node = 4;

    (void)state;
    drain(net, node);
    net_kill(net, node);
    net_wipe(net, node);
    assert_int_equal(net_start(net, node), 0);
    net_run_ms(net, 5000);
    assert_done(net, RPC_CLUSTER_REPLACE, node, 0);
    settle(net);
    assert_never_leads(net, node);

    assert_done(net, RPC_CLUSTER_REMOVE, node, 0);
    assert_true(net_run_until(net, is_forgotten, &node, 60000));
    net_run_ms(net, 5000);
    assert_refused(net, RPC_CLUSTER_DRAIN, node, 0, "node 4 does not exist");
    assert_refused(net, RPC_CLUSTER_UNDRAIN, node, 0, "node 4 does not exist");
    assert_done(net, RPC_CLUSTER_ADD, node, 0);
    net_run_ms(net, 100);
    assert_non_null(map_node_find(&net->nodes[1].node->map, node));
    assert_false(map_node_is_drained(&net->nodes[1].node->map, node));
    net_free(net);
}

static void removes_the_only_node_that_is_not_drained(void **state)
{
    struct net *net = balanced(4, 4);
    uint32_t node = 4;

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        drain(net, id);
    }
    assert_done(net, RPC_CLUSTER_REMOVE, node, 0);
    assert_true(net_run_until(net, is_forgotten, &node, 60000));
    settle(net);
    assert_quiet(net, 1);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(gives_up_all_groups_until_undrained),
        cmocka_unit_test(wins_no_election_after_a_failure_or_a_restart),
        cmocka_unit_test(is_drained_and_undrained_while_down),
        cmocka_unit_test(leads_while_it_alone_has_the_whole_log),
        cmocka_unit_test(waits_for_the_hold_down_of_a_node_that_was_silent),
        cmocka_unit_test(leaders_stay_if_all_nodes_are_drained),
        cmocka_unit_test(a_single_node_can_be_undrained_after_a_restart),
        cmocka_unit_test(overrides_the_wish_to_lead),
        cmocka_unit_test(is_drained_during_a_resharding_job),
        cmocka_unit_test(the_mark_outlives_a_disk_but_not_a_removal),
        cmocka_unit_test(removes_the_only_node_that_is_not_drained),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/drain", tests, NULL, NULL);
}
