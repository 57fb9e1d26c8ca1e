/* tests/server/group/test_group_buffers.c - idle groups hold no copies of large
 * values. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "server/group/group_internal.h"
#include "tests/lib/node_net.h"

enum {
    GROUPS = 16,
    BUDGET_BYTES = 16 << 20,
};

static void buffers_are_freed_and_histories_share_the_budget(void **state)
{
    static uint8_t value[KV_VALUE_BYTES_MAX];
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = GROUPS, .replicas = 1});
    size_t history_bytes = 0;
    struct net_client *c;
    struct rpc_decoder d;

    (void)state;
    net->nodes[1].config.memory_bytes_max = BUDGET_BYTES;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    c = net_connect(net, 1);
    assert_int_equal(rpc_decoder_init(&d), 0);
    for (uint32_t i = 0; i < 2 * GROUPS; i++) {
        struct rpc_request q;
        struct rpc_reply reply;
        char key[16];

        snprintf(key, sizeof key, "%u", i % GROUPS);
        rpc_request_init(&q, RPC_KV_GETSET, 0);
        q.key = kv_bytes_str(key);
        q.value = kv_bytes(value, sizeof value);
        assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
        assert_int_equal(reply.error, 0);
    }
    for (group_id id = 1; id <= GROUPS; id++) {
        const struct group *g = node_group(net->nodes[1].node, id);

        assert_in_range(g->batch.taken_bytes + g->apply.scratch.taken_bytes +
                            g->ahead_arena.taken_bytes + g->tail.chunks_bytes +
                            g->history.batch.cap,
                        0, 64 * 1024);
        history_bytes += g->history.taken_bytes;
    }
    assert_in_range(history_bytes, 2 * sizeof value, BUDGET_BYTES / 4);
    rpc_decoder_close(&d);
    net_free(net);
}

static void the_rings_of_many_groups_take_half_of_the_budget(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 256, .replicas = 1});
    const struct group_limits *l;

    (void)state;
    net->nodes[1].config.memory_bytes_max = BUDGET_BYTES;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    l = &node_group(net->nodes[1].node, 1)->options.limits;
    assert_in_range(l->raft.window * sizeof(struct raft_meta) +
                        l->ring_max * sizeof(void *),
                    1, BUDGET_BYTES / 2 / 256);
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(buffers_are_freed_and_histories_share_the_budget),
        cmocka_unit_test(the_rings_of_many_groups_take_half_of_the_budget),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/group_buffers", tests, NULL, NULL);
}
