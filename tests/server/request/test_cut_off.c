/* tests/server/request/test_cut_off.c - the option fail_fast on partitioned nodes. */
#include "rpc/error_detail.h"
#include "rpc/feature_level.h"
#include "rpc/method.h"
#include "server/request/cut_off.h"
#include "server/watch/watch.h"
#include "tests/lib/node_fixture.h"

enum {
    NOTICED_MS = 2000,      /* By then a node knows that it is cut off. */
    AT_ONCE_US = 20 * 1000, /* It allows for one forward that comes back. */
    DEADLINE_MS = 3000,
    DATA_GROUPS = 6,
};

/* An answer, and how long it took. */
struct outcome {
    struct net_answer answer;
    uint64_t took_us;
    bool is_cut_off;
};

static struct outcome call(struct net *net, uint32_t node, struct rpc_request q,
                           bool fail_fast)
{
    uint64_t begin_us = net->now_us;
    struct kv_bytes text = {0};
    struct outcome o;

    q.options.fail_fast = fail_fast;
    q.options.has |= fail_fast ? RPC_OPT(fail_fast) : 0;
    (void)net_call_once(net, node, &q, &o.answer);
    o.took_us = net->now_us - begin_us;
    (void)rpc_error_read(kv_bytes_str(o.answer.text), &text);
    o.is_cut_off =
        rpc_error_detail_parse(o.answer.error, text).cause == RPC_CAUSE_CUT_OFF;
    return o;
}

static struct rpc_request request_of(enum rpc_method method)
{
    struct rpc_request q;

    net_request_of(&q, method);
    if (method == RPC_CLUSTER_CHECK_ROWS) {
        q.node = 2; /* Node 1 would answer it by itself. */
    }
    q.options.deadline_ms = DEADLINE_MS;
    q.options.has |= RPC_OPT(deadline_ms);
    return q;
}

static void assert_refused_at_once(struct outcome o, const char *what)
{
    if (!o.is_cut_off || o.took_us > AT_ONCE_US) {
        fail_msg("%s: %s %s after %llu us", what, kv_err_name(o.answer.error),
                 o.answer.text, (unsigned long long)o.took_us);
    }
}

static struct net *with_node_1_cut_off(void)
{
    struct net *net = net_ready(3, DATA_GROUPS);

    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_run_ms(net, 100);
    net_isolate(net, 1, true);
    net_run_ms(net, NOTICED_MS);
    return net;
}

static void the_silence_of_a_quorum_is_that_of_its_last_member(void **state)
{
    static const struct {
        uint32_t count;
        uint64_t silent_ms[5];
        uint64_t expected_ms;
    } rows[] = {
        {1, {7}, 7},
        {2, {0, 9}, 9},
        {3, {9, 0, 4}, 4},
        {3, {0, 0, 9}, 0},
        {4, {0, 1, 9, 8}, 8},
        {5, {9, 9, 0, 1, 9}, 9},
        {5, {9, 2, 0, 1, 9}, 2},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(cut_off_quorum_silence_ms(rows[i].silent_ms, rows[i].count),
                         rows[i].expected_ms);
    }
}

/* A method is refused, or needs no leader. */
static void no_method_waits_at_a_cut_off_node(void **state)
{
    struct net *net = with_node_1_cut_off();

    (void)state;
    for (enum rpc_method m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        enum rpc_kind kind = rpc_method_kind(m);
        bool is_local = kind == RPC_KIND_NODE;
        struct outcome o = call(net, 1, request_of(m), true);

        if (m == RPC_CLUSTER_WAITS || m == RPC_CLUSTER_MOMENT ||
            (!is_local && !net_is_for_nodes(m) && net_error_of(m) != KV_EDENIED)) {
            assert_refused_at_once(o, rpc_method_name(m));
        } else if (o.is_cut_off || o.took_us >= DEADLINE_MS * 1000 / 2) {
            fail_msg("%s: %s", rpc_method_name(m), o.answer.text);
        }
    }
    net_free(net);
}

static void snapshot_ranges_and_long_waits_are_refused_too(void **state)
{
    struct net *net = with_node_1_cut_off();
    struct rpc_request q = request_of(RPC_KV_RANGE);

    (void)state;
    q.options.snapshot = true;
    q.options.has |= RPC_OPT(snapshot);
    assert_refused_at_once(call(net, 1, q, true), "a snapshot range");
    net_request_of(&q, RPC_LOCK_ACQUIRE); /* Without a deadline. */
    q.options.wait_ms = 100 * 1000;
    q.options.has |= RPC_OPT(wait_ms);
    assert_refused_at_once(call(net, 1, q, true), "a waiting acquire");
    net_free(net);
}

static void an_outdated_map_is_no_reason_for_a_final_refusal(void **state)
{
    struct net *net = with_node_1_cut_off();
    struct rpc_request q = request_of(RPC_CLUSTER_SET_W);

    (void)state;
    q.group = DATA_GROUPS + 1;
    assert_refused_at_once(call(net, 1, q, true), "an unknown group");
    assert_int_equal(call(net, 2, q, true).answer.error, KV_EBADREQUEST);
    net_free(net);
}

static void without_the_option_a_request_waits_and_gets_the_view(void **state)
{
    struct net *net = with_node_1_cut_off();
    struct outcome o = call(net, 1, request_of(RPC_KV_GET), false);

    (void)state;
    assert_int_equal(o.answer.error, KV_ENOLEADER);
    assert_false(o.is_cut_off);
    assert_true(o.took_us >= DEADLINE_MS * 1000);
    assert_non_null(strstr(o.answer.text, "node 1 reaches only 1 of the 3 voters"));
    net_free(net);
}

static void other_consistency_levels_are_served_as_without_it(void **state)
{
    static const enum rpc_method methods[] = {RPC_KV_GET, RPC_KV_RANGE, RPC_KV_COUNT};
    struct net *net = with_node_1_cut_off();

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        for (enum rpc_level level = 0; level < RPC_LEVELS_COUNT; level++) {
            struct rpc_request q = request_of(methods[i]);
            struct outcome with, without;

            if (level == RPC_LINEARIZABLE) {
                continue;
            }
            q.options.level = level;
            q.options.has |= RPC_OPT(level);
            without = call(net, 1, q, false);
            with = call(net, 1, q, true);
            assert_false(with.is_cut_off);
            assert_int_equal(with.answer.error, without.answer.error);
            assert_true(level == RPC_QUORUM || with.answer.error == 0);
        }
    }
    net_free(net);
}

static void a_waiting_request_is_refused_when_the_node_notices(void **state)
{
    struct net *net = net_ready(3, DATA_GROUPS);
    uint32_t node = net_leader(net, net_group_of(net, "a"));
    struct outcome o;

    (void)state;
    net_isolate(net, node, true);
    net_run_ms(net, 800); /* It has stepped down, and knows no leader. */
    o = call(net, node, request_of(RPC_KV_PUT), true);
    assert_true(o.is_cut_off);
    assert_in_range(o.took_us, AT_ONCE_US, (NOTICED_MS - 800) * 1000);
    net_free(net);
}

static void an_appended_or_forwarded_write_is_never_refused(void **state)
{
    (void)state;
    for (uint32_t node = 1; node <= 3; node++) {
        struct net *net = net_ready(3, DATA_GROUPS);
        struct rpc_request q = request_of(RPC_LOCK_ACQUIRE);
        struct outcome o;

        q.options.deadline_ms = 8000; /* The link is lost before it. */
        net_isolate(net, node, true);
        o = call(net, node, q, true);
        assert_int_equal(o.answer.error, KV_EUNKNOWN);
        net_free(net);
    }
}

static void an_election_is_waited_out(void **state)
{
    struct net *net = net_ready(3, DATA_GROUPS);
    uint32_t leader = net_leader(net, net_group_of(net, "a"));

    (void)state;
    net_run_ms(net, 10 * 1000); /* The followers have little to say to each other. */
    net_kill(net, leader);
    net_run_ms(net, 5);
    assert_int_equal(
        call(net, leader % 3 + 1, request_of(RPC_KV_PUT), true).answer.error, 0);
    net_free(net);
}

static void status_and_map_say_that_their_node_is_cut_off(void **state)
{
    struct net *net = with_node_1_cut_off();

    (void)state;
    for (uint32_t node = 1; node <= 3; node++) {
        struct outcome status = call(net, node, request_of(RPC_CLUSTER_STATUS), false);
        struct outcome map = call(net, node, request_of(RPC_CLUSTER_MAP), false);

        assert_int_equal(status.answer.is_cut_off, node == 1);
        assert_int_equal(map.answer.is_cut_off, node == 1);
    }
    net_free(net);
}

static uint32_t watches_count(struct net *net, uint32_t node)
{
    struct watches_stats stats;

    watches_stats_get(net->nodes[node].node->watches, &stats);
    return stats.open;
}

/* The watch of a key, of a prefix, and a consistent one. */
static void watches_open(struct net *net, uint32_t node, bool fail_fast)
{
    for (uint32_t i = 0; i < 3; i++) {
        struct rpc_request q;

        net_request_of(&q, RPC_KV_WATCH);
        q.options.prefix = i > 0;
        q.options.consistent = i == 2;
        q.options.fail_fast = fail_fast;
        q.options.has |= RPC_OPT(prefix) | RPC_OPT(consistent) | RPC_OPT(fail_fast);
        (void)net_ask(net, net_connect(net, node), &q);
    }
    net_run_ms(net, 100);
}

static void an_open_watch_with_the_option_ends_when_the_node_notices(void **state)
{
    (void)state;
    for (uint32_t nodes = 3; nodes <= 5; nodes += 2) { /* With 5, some are relayed. */
        struct net *net = net_ready(nodes, DATA_GROUPS);
        uint32_t without;

        watches_open(net, 1, false);
        without = watches_count(net, 1);
        watches_open(net, 1, true);
        assert_true(without >= 3);
        assert_int_equal(watches_count(net, 1), without + 3);
        net_isolate(net, 1, true);
        net_run_ms(net, NOTICED_MS);
        assert_int_equal(watches_count(net, 1), without);
        watches_open(net, 1, true);
        assert_int_equal(watches_count(net, 1), without);
        net_free(net);
    }
}

static void a_healed_node_serves_again(void **state)
{
    struct net *net = with_node_1_cut_off();

    (void)state;
    net_isolate(net, 1, false);
    net_run_ms(net, 1500);
    assert_int_equal(call(net, 1, request_of(RPC_KV_PUT), true).answer.error, 0);
    net_free(net);
}

/* Nodes 1 to 3 are cut off from 4 to 6. Half of them have no replica of a group. */
static struct net *at_split(void)
{
    struct net *net = net_ready(6, DATA_GROUPS);

    for (uint32_t i = 0; i < 9; i++) {
        net_cut(net, 1 + i / 3, 4 + i % 3, true);
    }
    net_run_ms(net, NOTICED_MS + 1000);
    return net;
}

static void at_a_split_each_group_is_served_by_one_side(void **state)
{
    struct net *net = at_split();
    uint32_t served[2] = {0};

    (void)state;
    for (char key[] = "a"; key[0] <= 'z'; key[0]++) {
        struct rpc_request q = request_of(RPC_KV_PUT);
        uint32_t serving = 0;

        q.key = kv_bytes_str(key);
        for (uint32_t node = 1; node <= 6; node++) {
            struct outcome o = call(net, node, q, true);

            if (o.answer.error == 0) {
                serving |= 1u << node;
            } else {
                assert_refused_at_once(o, key);
            }
        }
        assert_true(serving == 0x0e || serving == 0x70);
        served[serving == 0x70]++;
    }
    assert_true(served[0] > 0 && served[1] > 0);
    assert_refused_at_once(call(net, 1, request_of(RPC_KV_DELRANGE), true), "all");
    net_free(net);
}

/* Node `asked` has no replica, and last heard of a leader on its own side. */
static void a_former_leader_on_the_same_side_keeps_no_request(void **state)
{
    static const enum rpc_method methods[] = {RPC_KV_PUT, RPC_KV_RANGE};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        struct net *net = net_ready(6, DATA_GROUPS);
        group_id group = net_group_of(net, "a");
        uint32_t leader = net_leader(net, group), asked = 1;
        struct rpc_request q = request_of(methods[i]);

        while (node_group(net->nodes[asked].node, group) != NULL) {
            asked++;
        }
        net_isolate(net, leader, true);
        net_isolate(net, asked, true);
        net_cut(net, leader, asked, false);
        net_run_ms(net, NOTICED_MS + 1000);
        q.begin = kv_bytes_str("{a}0");
        q.end = kv_bytes_str("{a}9");
        assert_refused_at_once(call(net, asked, q, true), rpc_method_name(methods[i]));
        net_free(net);
    }
}

static void a_transaction_is_refused_if_any_of_its_groups_is_cut_off(void **state)
{
    struct net *net = at_split();
    struct rpc_txn_op puts['z' - 'a' + 1];
    struct rpc_request q = request_of(RPC_KV_TXN);
    struct buf packed;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(puts); i++) {
        puts[i] = (struct rpc_txn_op){
            .verb = RPC_TXN_PUT, .key = kv_bytes(&"abcdefghijklmnopqrstuvwxyz"[i], 1)};
    }
    buf_init(&packed, 4096);
    rpc_txn_encode(
        &packed, &(struct rpc_txn){.ops = {puts}, .ops_count = {KV_ARRAY_COUNT(puts)}});
    q.txn_packed = buf_bytes(&packed);
    for (uint32_t node = 1; node <= 6; node++) {
        assert_refused_at_once(call(net, node, q, true), "a transaction");
    }
    buf_close(&packed);
    net_free(net);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_silence_of_a_quorum_is_that_of_its_last_member),
        cmocka_unit_test(no_method_waits_at_a_cut_off_node),
        cmocka_unit_test(snapshot_ranges_and_long_waits_are_refused_too),
        cmocka_unit_test(an_outdated_map_is_no_reason_for_a_final_refusal),
        cmocka_unit_test(without_the_option_a_request_waits_and_gets_the_view),
        cmocka_unit_test(other_consistency_levels_are_served_as_without_it),
        cmocka_unit_test(a_waiting_request_is_refused_when_the_node_notices),
        cmocka_unit_test(an_appended_or_forwarded_write_is_never_refused),
        cmocka_unit_test(an_election_is_waited_out),
        cmocka_unit_test(status_and_map_say_that_their_node_is_cut_off),
        cmocka_unit_test(an_open_watch_with_the_option_ends_when_the_node_notices),
        cmocka_unit_test(a_healed_node_serves_again),
        cmocka_unit_test(at_a_split_each_group_is_served_by_one_side),
        cmocka_unit_test(a_former_leader_on_the_same_side_keeps_no_request),
        cmocka_unit_test(a_transaction_is_refused_if_any_of_its_groups_is_cut_off),
    };

    return cmocka_run_group_tests_name("server/cut_off", tests, NULL, NULL);
}
