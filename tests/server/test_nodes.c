/* tests/server/test_nodes.c - nodes come and go while the cluster serves. */
#include "tests/server/nodes_test.h"

/* ---- stories ---- */

static void a_node_is_added_and_takes_its_share(void **state)
{
    struct net *net = make(5, 3, 3);

    (void)state;
    done(net, RPC_CLUSTER_ADD, 4, 0);
    done(net, RPC_CLUSTER_ADD, 4, 0); /* Again: the same. */
    start_joining(net, 4, SECRET, 3); /* It does not know what was printed. */
    net_run_ms(net, 3000);
    assert_int_equal(net->nodes[4].node->phase, NODE_FORMING);
    net_kill(net, 4);
    start_joining(net, 4, SECRET + 4, 2);
    settle(net);
    assert_in_range(replicas_on(net, 1, 4), 4, 5); /* A quarter of 18. */
    assert_keys(net);

    done(net, RPC_CLUSTER_ADD, 5, 0);
    start_joining(net, 5, SECRET + 5, 2);
    settle(net);
    assert_in_range(replicas_on(net, 1, 5), 3, 4);
    assert_keys(net);
    net_free(net);
}

static bool meta_is_led_by(struct net *net, void *ctx)
{
    uint32_t node = *(uint32_t *)ctx;
    uint32_t leader = net_leader(net, NODE_META_GROUP);

    if (leader != 0 && leader != node) {
        struct node *n = net->nodes[leader].node;

        (void)!group_transfer(node_group(n, NODE_META_GROUP), node);
        node_group_touch(n, NODE_META_GROUP);
        net_run_ms(net, 500);
    }
    return leader == node;
}

/* Their flags have nothing in common. */
static void founders_and_newcomers_replace_each_other(void **state)
{
    static const struct {
        uint32_t lost, leader;
    } rows[] = {{3, 4}, {4, 1}, {1, 4}, {4, 3}};
    struct net *net = make(4, 3, 3);

    (void)state;
    done(net, RPC_CLUSTER_ADD, 4, 0);
    start_joining(net, 4, SECRET + 4, 2);
    settle(net);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t leader = rows[i].leader;
        struct rpc_request q = asking(RPC_CLUSTER_REPLACE, rows[i].lost, 0);
        struct net_answer a;

        assert_true(net_run_until(net, meta_is_led_by, &leader, 20000));
        net_kill(net, rows[i].lost);
        net_wipe(net, rows[i].lost);
        assert_int_equal(net_start(net, rows[i].lost), 0);
        net_run_ms(net, 5000);
        if (net_call_once(net, leader, &q, &a) != 0) {
            fail_msg("row %zu: %s", i, a.text);
        }
        settle(net);
        assert_keys(net);
    }
    net_free(net);
}

/* The other founders were removed, and are started again with empty folders, too. */
static void an_empty_founder_forms_no_second_cluster(void **state)
{
    struct net *net = make(5, 3, 3);
    uint64_t begin_us;
    struct net_answer a;
    struct rpc_request q;

    (void)state;
    for (uint32_t id = 4; id <= 5; id++) {
        done(net, RPC_CLUSTER_ADD, id, 0);
        start_joining(net, id, SECRET + id, 2);
        settle(net);
        done(net, RPC_CLUSTER_REMOVE, id - 2, 0);
        settle(net);
    }
    net_kill(net, 1);
    for (uint32_t id = 1; id <= 3; id++) {
        net_wipe(net, id);
        assert_int_equal(net_start(net, id), 0);
        net_run_ms(net, 3000);
    }
    assert_int_equal(net->nodes[1].node->phase, NODE_FORMING);
    begin_us = net->now_us;
    answered(net, asking(RPC_CLUSTER_MAP, 0, 0), KV_ENOLEADER, "kvctl node replace 1");
    assert_true(net->now_us - begin_us < 100000); /* Clients go on to the next node. */
    for (uint32_t id = 2; id <= 3; id++) {
        assert_int_equal(net->nodes[id].node->phase, NODE_FORMING);
        net_kill(net, id);
    }
    q = asking(RPC_CLUSTER_REPLACE, 1, 0);
    assert_int_equal(net_call_once(net, 4, &q, &a), 0);
    settle(net);
    assert_keys(net);
    net_free(net);
}

/* A script that asks again after the work is done must harm nobody. */
static void what_was_done_is_not_done_to_another_node(void **state)
{
    struct net *net = make(4, 3, 3);
    struct rpc_request add = asking(RPC_CLUSTER_ADD, 4, 0);

    (void)state;
    add.node = 0;
    answered(net, add, 0, "4.1f0c9a7b");
    add.token++;
    answered(net, add, 0, "4.1f0c9a7b");
    start_joining(net, 4, SECRET + 4, 2);
    settle(net);
    answered(net, add, 0, "4");
    answered(net, asking(RPC_CLUSTER_REPLACE_WITH, 4, 0), 0, "4");
    assert_int_equal(net->nodes[1].node->map.nodes_count, 4);
    done(net, RPC_CLUSTER_REMOVE, 4, 0);
    settle(net);
    assert_int_not_equal(net_lines(net, "is=back"), 0); /* And that is no damage. */
    assert_int_equal(net_lines(net, "is=state_lost"), 0);
    answered(net, add, 0, "5.1f0c9a7c");
    answered(net, asking(RPC_CLUSTER_REMOVE, 4, 0), 0,
             "node 4: not in the cluster any more");
    add.value = kv_bytes_str("node1:2000");
    answered(net, add, KV_EBADREQUEST, "node 1 has this port, or the next one");
    add.value = kv_bytes_str("0.0.0.0:7410");
    answered(net, add, KV_EBADREQUEST, "nobody can connect to this host");
    net_free(net);
}

static void a_node_is_removed_and_ends(void **state)
{
    struct net *net = make(4, 4, 3);

    (void)state;
    for (uint32_t id = 1; id <= 4; id += 3) {
        if (id == 4) {
            done(net, RPC_CLUSTER_SET_REPLICAS, 0, 2);
        }
        done(net, RPC_CLUSTER_REMOVE, id, 0);
        assert_true(net_run_until(net, is_forgotten, &id, 60000));
        assert_followed(net);
        settle(net);
        assert_false(net->nodes[id].up);
        assert_int_equal(net->nodes[id].halt_code, KV_ECLOSED);
        assert_keys(net);
    }
    net_free(net);
}

static bool has_ended(struct net *net, void *ctx)
{
    return !net->nodes[*(uint32_t *)ctx].up;
}

/* Refused until its groups have other leaders. */
static bool is_removed(struct net *net, void *ctx)
{
    struct net_answer a;

    return ask(net, RPC_CLUSTER_REMOVE, *(uint32_t *)ctx, 0, &a) == 0;
}

/* Nobody dials a node that was forgotten: it has to ask, whatever its number. */
static void one_that_was_removed_while_it_was_down_ends(void **state)
{
    struct net *net = make(5, 5, 3);

    (void)state;
    for (uint32_t id = 1; id <= 5; id += 4) {
        net_kill(net, id);
        assert_true(net_run_until(net, is_removed, &id, 20000));
        settle(net);
        assert_int_equal(net_start(net, id), 0);
        assert_true(net_run_until(net, has_ended, &id, 20000));
        assert_int_equal(net->nodes[id].halt_code, KV_ECLOSED);
        assert_keys(net);
    }
    net_free(net);
}

static void groups_get_more_and_fewer_replicas(void **state)
{
    static const uint32_t wanted[] = {5, 3, 1, 3, 5, 2};
    struct net *net = make(5, 5, 3);

    (void)state;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(wanted); i++) {
        done(net, RPC_CLUSTER_SET_REPLICAS, 0, wanted[i]);
        done(net, RPC_CLUSTER_SET_REPLICAS, 0, wanted[i]);
        settle(net);
        assert_int_equal(net->nodes[1].node->map.groups[0].replicas_count, wanted[i]);
        assert_keys(net);
    }
    net_free(net);
}

/* Groups do without the replica that is down, and none waits for it. */
static void fewer_replicas_while_a_node_is_down(void **state)
{
    struct net *net = make(3, 3, 3);

    (void)state;
    net_run_ms(net, 5000); /* Groups are quiet, */
    net_kill(net, 3);
    net_run_ms(net, 5000); /* and the others know that it is down. */
    done(net, RPC_CLUSTER_SET_REPLICAS, 0, 2);
    settle(net);
    assert_int_equal(replicas_on(net, 1, 3), 0);
    assert_keys(net);
    done(net, RPC_CLUSTER_REMOVE, 3, 0);
    settle(net);
    assert_keys(net);
    net_free(net);
}

static void what_cannot_be_is_refused(void **state)
{
    struct net *net = make(4, 3, 3);
    struct rpc_request again = asking(RPC_CLUSTER_ADD, 2, 0);

    (void)state;
    again.value = kv_bytes_str("node9:1000");
    answered(net, again, KV_EBADREQUEST, "there is a node 2");
    refused(net, RPC_CLUSTER_REMOVE, 9, 0, "there is no node 9");
    refused(net, RPC_CLUSTER_REMOVE, 2, 0,
            "3 nodes for 3 replicas: nobody can take those of node 2. Add one: kvctl "
            "node add   or keep fewer: kvctl cluster set-replicas 1");
    refused(net, RPC_CLUSTER_SET_REPLICAS, 0, 5,
            "5 replicas need 5 nodes, and there are 3. First: kvctl node add");
    refused(net, RPC_CLUSTER_SET_REPLICAS, 0, 0, "1 to 7 replicas, not 0");
    /* One that was added and never came is forgotten at once. */
    done(net, RPC_CLUSTER_ADD, 4, 0);
    refused(net, RPC_CLUSTER_REPLACE, 4, 0, "node 4 has not come yet");
    done(net, RPC_CLUSTER_REMOVE, 4, 0);
    settle(net);
    assert_null(map_node_find(&net->nodes[1].node->map, 4));
    start_joining(net, 4, SECRET + 4, 2);
    net_run_ms(net, 3000);
    assert_int_equal(net->nodes[4].node->phase, NODE_FORMING);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_is_added_and_takes_its_share),
        cmocka_unit_test(founders_and_newcomers_replace_each_other),
        cmocka_unit_test(an_empty_founder_forms_no_second_cluster),
        cmocka_unit_test(what_was_done_is_not_done_to_another_node),
        cmocka_unit_test(a_node_is_removed_and_ends),
        cmocka_unit_test(one_that_was_removed_while_it_was_down_ends),
        cmocka_unit_test(groups_get_more_and_fewer_replicas),
        cmocka_unit_test(fewer_replicas_while_a_node_is_down),
        cmocka_unit_test(what_cannot_be_is_refused),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/nodes", tests, NULL, NULL);
}
