/* tests/server/apply/test_initial_rev.c - revisions are never reused, and positions and
 * retries from before a bootstrap are rejected. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/token.h"
#include "server/apply/initial_rev.h"
#include "server/cluster/bootstrap.h"
#include "tests/lib/machine.h"
#include "tests/lib/node_net.h"

static const uint64_t day_ms = 24 * 3600 * 1000ull;

/* ---- the rule ---- */

static void later_bootstraps_start_at_higher_revisions(void **state)
{
    uint64_t first = initial_rev_epoch_ms + 354 * day_ms;

    (void)state;
    assert_true(initial_rev_at(first + 1000) == initial_rev_at(first) + (1 << 20));
    assert_true(initial_rev_at(first + 999) == initial_rev_at(first));
    assert_true(initial_rev_ms(initial_rev_at(first + 5999)) == first + 5000);
    assert_true(initial_rev_at(first + 20 * 365 * day_ms - 1) < (uint64_t)1 << 53);
}

static void a_wrong_clock_counts_as_the_first_day(void **state)
{
    uint64_t first = initial_rev_at(initial_rev_epoch_ms + 354 * day_ms);

    (void)state;
    assert_true(initial_rev_at(0) == first);
    assert_true(initial_rev_at(initial_rev_epoch_ms + 353 * day_ms) == first);
    assert_true(initial_rev_at(initial_rev_epoch_ms + (354 + 20 * 365) * day_ms) ==
                first);
    assert_true(initial_rev_at(UINT64_MAX) == first);
}

/* ---- the state machine ---- */

static uint64_t put(struct machine *m)
{
    struct command c = machine_command(COMMAND_KV_PUT, "k");

    return machine_run(m, &c).rev;
}

static struct apply_result rescue(struct machine *m, uint64_t least)
{
    struct command c = {.kind = COMMAND_RESCUE, .rev_least = least};

    return machine_run(m, &c);
}

static void a_rescued_group_continues_at_a_higher_revision(void **state)
{
    static const uint64_t offsets[] = {0, (uint64_t)7 << 20};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(offsets); i++) {
        struct machine *m = machine_new();
        uint64_t before;
        struct apply_result r;

        (void)machine_own_all(m, offsets[i]);
        (void)put(m);
        r = rescue(m, (uint64_t)9 << 20);
        assert_true(r.rev == (uint64_t)9 << 20 && r.is_founded);
        assert_true(m->apply.founded == r.rev && m->apply.created_ms == 0);
        assert_true(put(m) == r.rev + 1);

        /* With a slow clock, revisions still exceed all that may have been issued. */
        before = put(m);
        r = rescue(m, (uint64_t)8 << 20);
        assert_true(r.rev == before + 1 + (1 << 20));
        assert_true(put(m) == r.rev + 1);

        assert_int_equal(apply_reload(&m->apply), 0); /* As after a restart. */
        assert_true(m->apply.founded == r.rev && m->apply.created_ms == 0);
        assert_true(put(m) == r.rev + 2);
        machine_free(m);
    }
}

static void a_group_without_revisions_bootstraps_normally(void **state)
{
    struct machine *m = machine_new();

    (void)state;
    assert_false(rescue(m, (uint64_t)9 << 20).is_founded);
    assert_true(machine_own_all(m, (uint64_t)10 << 20).is_founded);
    assert_true(m->apply.founded == (uint64_t)10 << 20);
    assert_true(m->apply.created_ms == initial_rev_epoch_ms + 10000);
    machine_free(m);
}

/* ---- running nodes ---- */

enum {
    LATER_MS = 3600 * 1000, /* The second cluster starts this much later. */
};

/* A cluster whose clocks show a time of this release. */
static struct net *cluster(uint64_t later_ms)
{
    struct net_options o = {.nodes = 3, .groups = 1, .replicas = 3};
    struct net *net = net_new(&o);

    for (uint32_t i = 1; i <= 3; i++) {
        net->nodes[i].wall_off_ms =
            (int64_t)(initial_rev_epoch_ms + 400 * day_ms + later_ms - 1700000000000);
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    return net;
}

static struct rpc_request request_of(enum rpc_method method)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str("k");
    q.value = kv_bytes_str("v");
    return q;
}

static void a_new_cluster_does_not_reuse_revisions(void **state)
{
    struct rpc_request q = request_of(RPC_KV_PUT);
    struct net *old = cluster(0);
    struct net *new = cluster(LATER_MS);
    struct net_answer a, b;

    (void)state;
    for (uint32_t i = 0; i < 50; i++) {
        assert_int_equal(net_call_once(old, 1, &q, &a), 0);
    }
    assert_int_equal(net_call_once(new, 1, &q, &b), 0);
    assert_true(b.at.rev - a.at.rev > ((uint64_t)LATER_MS / 1000 - 10) << 20);
    net_free(old);
    net_free(new);
}

static void refuses_positions_from_before_the_bootstrap(void **state)
{
    struct net *net = cluster(0);
    struct rpc_request get = request_of(RPC_KV_GET);
    struct rpc_request watch = request_of(RPC_KV_WATCH);
    uint8_t token[TOKEN_ONE_BYTES_MAX];
    size_t len = token_make(bootstrap_cluster(net->nodes[1].node), 1, 70, token);
    struct net_answer a;

    (void)state;
    get.options.level = RPC_SESSION;
    get.options.token = kv_bytes(token, len);
    get.options.has = RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_token);
    watch.options.pos = get.options.token;
    watch.options.has = RPC_OPT_BIT(RPC_OPT_pos);
    for (uint32_t node = 1; node <= 3; node++) {
        assert_int_equal(net_call_once(net, node, &get, &a), KV_EBADREQUEST);
        assert_non_null(strstr(a.text, "predates this cluster's bootstrap"));
        assert_int_equal(net_call_once(net, node, &watch, &a), KV_ECOMPACTED);
    }
    net_free(net);
}

/* The original request may be in data imported from the previous cluster. */
static void a_numbered_write_from_before_is_not_done_again(void **state)
{
    struct net *net = cluster(0);
    uint64_t founded = initial_rev_epoch_ms + 400 * day_ms;
    struct net_answer a;

    (void)state;
    for (uint32_t i = 0; i < 2; i++) {
        struct rpc_request q = request_of(RPC_KV_PUT);

        if (i == 0) {
            q.options.session = 7;
            q.options.seq = 1;
            q.options.has = RPC_OPT_BIT(RPC_OPT_session) | RPC_OPT_BIT(RPC_OPT_seq);
        } else {
            q.options.idem = kv_bytes_str("order");
            q.options.has = RPC_OPT_BIT(RPC_OPT_idem);
        }
        q.options.has |= RPC_OPT_BIT(RPC_OPT_stamp);
        q.options.stamp = founded - 1;
        assert_int_equal(net_call_once(net, 1, &q, &a), KV_ESESSION);
        assert_non_null(strstr(a.text, "predates the cluster's bootstrap"));
        q.options.stamp = founded + 2000;
        assert_int_equal(net_call_once(net, 1, &q, &a), 0);
        assert_false(a.repeated);
    }
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(later_bootstraps_start_at_higher_revisions),
        cmocka_unit_test(a_wrong_clock_counts_as_the_first_day),
        cmocka_unit_test(a_rescued_group_continues_at_a_higher_revision),
        cmocka_unit_test(a_group_without_revisions_bootstraps_normally),
        cmocka_unit_test(a_new_cluster_does_not_reuse_revisions),
        cmocka_unit_test(refuses_positions_from_before_the_bootstrap),
        cmocka_unit_test(a_numbered_write_from_before_is_not_done_again),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
