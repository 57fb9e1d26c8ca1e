/* tests/server/apply/test_numbered.c - sequential keys from kv.add and from
 * transactions. */
#include "tests/lib/txn_make.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/node_parts.h"
#include "tests/lib/machine.h"
#include "tests/lib/node_net.h"

static struct rpc_request add_of(const char *prefix)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_ADD, 0);
    q.key = kv_bytes_str(prefix);
    q.value = kv_bytes_str("v");
    return q;
}

static uint64_t stamp_of(struct net *net)
{
    struct net_client *c = net_connect(net, 1);
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_SESSION_OPEN, 0);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    rpc_decoder_close(&d);
    net_disconnect(net, c);
    return reply.time_ms;
}

static void a_repeated_add_answers_the_same_key(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q = add_of("{a}q/"), other = q;
    struct net_answer first, a;
    char value[64];
    bool found;

    (void)state;
    q.options.idem = kv_bytes_str("order");
    q.options.stamp = stamp_of(net);
    q.options.has = RPC_OPT_BIT(RPC_OPT_stamp) | RPC_OPT_BIT(RPC_OPT_idem);
    assert_int_equal(net_call_once(net, 1, &q, &first), 0);
    (void)snprintf(value, sizeof value, "{a}q/%016" PRIx64 "00", first.at.rev);
    assert_string_equal(first.value, value);
    for (uint32_t node = 1; node <= 3; node++) {
        assert_int_equal(net_call_once(net, node, &other, &a), 0);
        assert_true(strcmp(a.value, first.value) > 0);
        assert_int_equal(net_call_once(net, node, &q, &a), 0);
        assert_true(a.repeated);
        assert_string_equal(a.value, first.value);
    }
    assert_int_equal(net_get(net, 2, first.value, &found, value), 0);
    assert_string_equal(value, "v");
    net_free(net);
}

static void an_added_key_may_have_a_ttl(void **state)
{
    struct net *net = net_ready(1, 1);
    struct rpc_request q = add_of("{a}");
    struct net_answer a;
    char value[64];
    bool found;

    (void)state;
    q.options.ttl_ms = 2000;
    q.options.has = RPC_OPT_BIT(RPC_OPT_ttl_ms);
    assert_int_equal(net_call_once(net, 1, &q, &a), 0);
    assert_int_equal(net_get(net, 1, a.value, &found, value), 0);
    assert_true(found);
    net_run_ms(net, 4000);
    assert_int_equal(net_get(net, 1, a.value, &found, value), 0);
    assert_false(found);
    net_free(net);
}

static int apply_ops(struct machine *m, const struct rpc_txn_op *ops, uint32_t count,
                     struct apply_result *out)
{
    const struct rpc_txn txn = {.ops = {ops}, .ops_count = {count}};
    struct command c = {.kind = COMMAND_KV_TXN};
    struct rpc_error error;
    int rc = txn_make(&txn, &m->keep, &c.txn, &c.slot, &error);

    if (rc == 0) {
        *out = machine_run(m, &c);
    }
    return rc == 0 ? out->code : rc;
}

static void adds_up_to_the_limits_apply_entirely_or_not_at_all(void **state)
{
    static const char prefix[RPC_TXN_PREFIX_BYTES_MAX + 1] = "{a}";
    const struct rpc_txn_op all = {.verb = RPC_TXN_RANGE,
                                   .key = kv_bytes_str("{a}"),
                                   .value = kv_bytes_str("{a}~")};
    struct machine *m = machine_new();
    struct rpc_txn_op ops[KV_TXN_OPS_MAX];
    struct apply_result r = {0};

    (void)state;
    (void)machine_own_all(m, 0);
    for (uint32_t i = 0; i < KV_TXN_OPS_MAX; i++) {
        ops[i] = (struct rpc_txn_op){.verb = RPC_TXN_ADD,
                                     .key = kv_bytes(prefix, RPC_TXN_PREFIX_BYTES_MAX)};
    }
    assert_int_equal(apply_ops(m, ops, KV_TXN_OPS_MAX, &r), 0);
    assert_int_equal(r.results[127].value.len, KV_KEY_BYTES_MAX);
    assert_memory_equal(r.results[127].value.data + KV_KEY_BYTES_MAX - 2, "7f", 2);
    ops[2] = ops[3] =
        (struct rpc_txn_op){.verb = RPC_TXN_INCR, .key = all.key, .delta = INT64_MAX};
    assert_int_equal(apply_ops(m, ops, 4, &r), KV_EOVERFLOW);
    ops[0].key.len++;
    assert_int_equal(apply_ops(m, ops, 1, &r), KV_ETOOLARGE);
    ops[0].key = kv_bytes_str("{a");
    assert_int_equal(apply_ops(m, ops, 1, &r), KV_ECROSSSLOT);
    ops[0].key = kv_bytes_str("{}{a}");
    assert_int_equal(apply_ops(m, ops, 1, &r), KV_ECROSSSLOT);
    assert_int_equal(apply_ops(m, &all, 1, &r), 0);
    assert_int_equal(r.results[0].items_count, KV_TXN_OPS_MAX);
    machine_free(m);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_repeated_add_answers_the_same_key),
        cmocka_unit_test(an_added_key_may_have_a_ttl),
        cmocka_unit_test(adds_up_to_the_limits_apply_entirely_or_not_at_all),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/numbered", tests, NULL, NULL);
}
