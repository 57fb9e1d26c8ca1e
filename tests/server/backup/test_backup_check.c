/* tests/server/backup/test_backup_check.c - cluster.check_rows, on whole nodes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "tests/lib/node_net.h"

enum {
    AGE_MS = 5000, /* Of the cluster, when a test begins. */
};

struct verdict {
    int error;
    uint64_t ticket, kept_ms;
};

/* Asks node 1 about the replicas of `groups`, a bitmap, on `node`. */
static struct verdict ask(struct net *net, uint32_t node, uint8_t groups,
                          uint64_t ticket)
{
    struct net_client *c = net_connect(net, 1);
    struct verdict v = {0};
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_CLUSTER_CHECK_ROWS, 0);
    q.node = node;
    q.value = kv_bytes(&groups, 1);
    q.token = ticket;
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    v.error = reply.error;
    if (v.error == 0) {
        assert_int_equal(reply.at.node, node);
        v.ticket = reply.rev;
        v.kept_ms = kv_get_u64le(reply.value.data);
    }
    rpc_decoder_close(&d);
    net_disconnect(net, c);
    return v;
}

static int setup(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 2, .replicas = 3});

    for (uint32_t node = 1; node <= 3; node++) {
        net->nodes[node].config.scrub_bytes_per_s = 0;
    }
    net_start_ready(net);
    net_run_ms(net, AGE_MS);
    *state = net;
    return 0;
}

static int teardown(void **state)
{
    net_free(*state);
    return 0;
}

static void only_a_check_after_the_request_counts(void **state)
{
    struct net *net = *state;

    for (uint32_t i = 0; i < 6; i++) {
        uint32_t node = 1 + i % 3;
        struct verdict v;

        net->nodes[node].state_hangs = true;
        v = ask(net, node, 1 << 1 | 1 << 2, 0);
        net_run_ms(net, 100);
        assert_int_not_equal(v.ticket, 0);
        assert_int_equal(ask(net, node, 1 << 1 | 1 << 2, v.ticket).ticket, v.ticket);
        net_hang_states(net, false);
        net_run_ms(net, 100);
        v = ask(net, node, 1 << 1 | 1 << 2, v.ticket);
        assert_true(v.error == 0 && v.ticket == 0 && v.kept_ms >= AGE_MS);
    }
}

/* The rows pass a check after their repair, which says nothing about earlier reads. */
static void a_repair_does_not_confirm_the_rows_before_it(void **state)
{
    const struct row back = {.kind = ROW_KV, .rev = 1, .key = kv_bytes_str("deleted")};
    struct net *net = *state;
    struct verdict v;

    mem_store_stale_row(net->nodes[2].store, 2, &back);
    v = ask(net, 2, 1 << 2, 0);
    for (int i = 0; i < 100; i++) {
        net_run_ms(net, 10);
        assert_true(ask(net, 2, 1 << 2, v.ticket).kept_ms < AGE_MS);
    }
    assert_true(mem_store_is_whole(net->nodes[2].store, 2));
    assert_true(ask(net, 2, 1 << 1, 0).kept_ms >= AGE_MS);
}

static void a_node_confirms_no_rows_that_it_may_not_have_had(void **state)
{
    struct net *net = *state;

    assert_int_equal(ask(net, 2, 1 << 7, 0).kept_ms, 0);
    assert_int_equal(ask(net, 9, 1 << 1, 0).error, KV_EBADREQUEST);
    net_kill(net, 2);
    assert_int_not_equal(ask(net, 2, 1 << 1, 0).error, 0);
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 2000);
    assert_in_range(ask(net, 2, 1 << 1, 0).kept_ms, 1, AGE_MS - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(only_a_check_after_the_request_counts, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_repair_does_not_confirm_the_rows_before_it,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_node_confirms_no_rows_that_it_may_not_have_had, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
