/* tests/server/test_node_busy.c - changes of a cluster whose clients never pause. */
#include "server/cluster/balance.h"
#include "tests/lib/node_admin_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

/* Sends `puts` puts every 20 ms until `done`, for at most two minutes. */
static void write_until(struct net *net, uint32_t puts,
                        bool (*done)(struct net *net, void *ctx), void *ctx)
{
    struct net_client *c = net_connect(net, net_leader(net, 1));
    struct kv_bytes reply;
    struct rpc_request q;
    uint16_t key = 0;

    for (uint32_t ms = 0; !done(net, ctx); ms += 20) {
        assert_true(ms < 120000);
        for (uint32_t i = 0; i < puts; i++) {
            key = (uint16_t)((key + 1) % 8);
            rpc_request_init(&q, RPC_KV_PUT, 0);
            q.key = q.value = kv_bytes(&key, sizeof key);
            (void)net_ask(net, c, &q);
        }
        net_run_ms(net, 20);
        while (net_take(c, &reply)) {
        }
    }
}

static bool leads(struct net *net, void *node)
{
    return net_leader(net, 1) == *(uint32_t *)node;
}

static void a_leader_moves_to_a_follower_that_always_lags(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t home = net_leader(net, 1) % 3 + 1;

    (void)state;
    net_kill(net, home);
    net->nodes[home].config.wants_to_lead = true;
    net->nodes[home].far_us = 50000;
    assert_int_equal(net_start(net, home), 0);
    net_run_ms(net, BALANCE_STABLE_MS - 1000);
    assert_false(leads(net, &home));
    write_until(net, BALANCE_LAG_MAX / 2, leads, &home);
    net_free(net);
}

static bool has_five_voters(struct net *net, void *ctx)
{
    uint32_t leader = net_leader(net, 1);

    (void)ctx;
    return leader != 0 &&
           group_config(node_group(net->nodes[leader].node, 1))->voters_count == 5;
}

static void distant_learners_become_voters(void **state)
{
    struct net *net = net_ready(5, 1);
    struct net_answer a;

    (void)state;
    for (uint32_t id = 1; id <= 5; id++) {
        net->nodes[id].far_us = node_group(net->nodes[id].node, 1) == NULL ? 150000 : 0;
    }
    net_run_ms(net, 5000);
    assert_int_equal(admin_call(net, RPC_CLUSTER_SET_REPLICAS, 0, 5, &a), 0);
    write_until(net, 1, has_five_voters, NULL);
    net_free(net);
}

static bool has_no_job(struct net *net, void *ctx)
{
    (void)ctx;
    return reshard_map(net)->job == MAP_JOB_NONE;
}

static void slots_move_while_a_write_takes_over_a_second(void **state)
{
    struct net *net = net_ready(3, 1);

    (void)state;
    reshard_start(net, "1-2");
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    for (uint32_t id = 1; id <= 3; id++) {
        balance_enable(net->nodes[id].node, false);
    }
    net->disk_us = 1100000;
    assert_false(has_no_job(net, NULL));
    write_until(net, 1, has_no_job, NULL);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_moves_to_a_follower_that_always_lags),
        cmocka_unit_test(distant_learners_become_voters),
        cmocka_unit_test(slots_move_while_a_write_takes_over_a_second),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/node_busy", tests, NULL, NULL);
}
