/* tests/server/test_node_methods.c - every method gets a reply; methods that a node
 * serves locally. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/node_parts.h"
#include "tests/lib/node_net.h"

static void all_methods(struct net *net)
{
    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        struct net_answer a;
        struct rpc_request q;

        net_request_of(&q, (enum rpc_method)m);
        if (net_call_once(net, 1, &q, &a) != net_error_of(q.method)) {
            fail_msg("%s: %s", rpc_method_name(q.method), a.text);
        }
    }
}

static void answers_every_method(void **state)
{
    struct net *net = net_ready(1, 2);

    (void)state;
    all_methods(net);
    net_free(net);
}

static void answers_hello_status_and_map_itself(void **state)
{
    struct net *net = net_ready(3, 4);
    struct net_client *c = net_connect(net, 2);
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;
    uint32_t i;

    (void)state;
    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_HELLO, 0);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    assert_int_equal(reply.error, 0);
    assert_int_equal(reply.node, 2);
    assert_int_equal(reply.proto, RPC_PROTO);
    assert_int_not_equal(reply.cluster, 0);

    rpc_request_init(&q, RPC_CLUSTER_STATUS, 0);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    assert_int_equal(reply.error, 0);
    assert_int_equal(reply.epoch, 1);
    assert_int_equal(reply.groups.count, 4);
    for (i = 0; i < 4; i++) {
        struct rpc_group_status s;

        rpc_reply_group_get(&reply, i, &s);
        assert_int_equal(s.id, i + 1);
        assert_int_equal(s.leader, net_leader(net, i + 1));
        assert_int_equal(s.voters_count, 3);
        assert_int_equal(s.w, 2);
    }
    rpc_request_init(&q, RPC_CLUSTER_MAP, 0);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    assert_int_equal(reply.error, 0);
    assert_int_equal(reply.leaders.count, 4);
    assert_int_equal(rpc_reply_node_get(&reply.leaders, 0), net_leader(net, 1));
    rpc_decoder_close(&d);
    net_free(net);
}

/* Does the method need a group's leader? */
static bool needs_leader(enum rpc_method method)
{
    enum rpc_kind kind = rpc_method_kind(method);

    return kind != RPC_KIND_NODE && kind != RPC_KIND_WATCH &&
           net_error_of(method) != KV_EDENIED;
}

/* An isolated node replies at the deadline, and not much earlier. */
static void each_method_keeps_the_deadline(void **state)
{
    static const struct {
        uint32_t asked_ms; /* 0: none. */
        uint32_t ms;
    } rows[] = {{0, 700}, {250, 250}, {1100, 1100}};
    struct net *net = net_ready(3, 2);
    int tried = 0;

    (void)state;
    net_isolate(net, 1, true);
    net_run_ms(net, 2000);
    net->nodes[1].node->config.request_deadline_ms = 700;
    for (int method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT; method++) {
        for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
            uint64_t begin_us = net->now_us;
            struct net_answer a;
            struct rpc_request q;
            uint64_t ms;

            if (!needs_leader((enum rpc_method)method) ||
                net_is_for_nodes((enum rpc_method)method)) {
                continue;
            }
            net_request_of(&q, (enum rpc_method)method);
            if (method == RPC_CLUSTER_CHECK_ROWS) {
                q.node = 2; /* Node 1 would answer it by itself. */
            }
            q.options.deadline_ms = rows[i].asked_ms;
            q.options.has |=
                rows[i].asked_ms == 0 ? 0 : RPC_OPT_BIT(RPC_OPT_deadline_ms);
            (void)net_call_once(net, 1, &q, &a);
            ms = (net->now_us - begin_us) / 1000;
            if ((a.error != KV_ENOLEADER && a.error != KV_ETIMEOUT) ||
                ms > rows[i].ms + 25 || ms < rows[i].ms * 3 / 4 - 10) {
                fail_msg("%s, deadline %u ms: \"%s\" after %llu ms",
                         rpc_method_name((enum rpc_method)method), rows[i].ms, a.text,
                         (unsigned long long)ms);
            }
            tried++;
        }
    }
    assert_true(tried > 60);
    net_free(net);
}

/* Requests a deadline one second above the maximum. */
static void no_deadline_is_later_than_the_latest(void **state)
{
    struct net *net = net_ready(3, 1);
    uint64_t begin_us;
    struct net_answer a;
    struct rpc_request q;

    (void)state;
    net_isolate(net, 1, true);
    net_run_ms(net, 2000);
    begin_us = net->now_us;
    net_request_of(&q, RPC_KV_GET);
    q.options.deadline_ms = NODE_DEADLINE_MS_MAX + 1000;
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(net_call_once(net, 1, &q, &a), KV_ENOLEADER);
    assert_in_range((net->now_us - begin_us) / 1000, NODE_DEADLINE_MS_MAX - 1,
                    NODE_DEADLINE_MS_MAX + 25);
    net_free(net);
}

/* A stopping node redirects every request that another node can serve. */
static void a_stopping_node_answers_only_for_itself(void **state)
{
    struct net *net = net_ready(3, 2);
    static const char want[] = "NO_LEADER node 1 is stopping; try another node";

    (void)state;
    node_stop(net->nodes[1].node);
    for (int method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT; method++) {
        enum rpc_kind kind = rpc_method_kind((enum rpc_method)method);
        struct net_answer a;
        struct rpc_request q;

        net_request_of(&q, (enum rpc_method)method);
        (void)net_call_once(net, 1, &q, &a);
        if (needs_leader((enum rpc_method)method) && kind != RPC_KIND_GROUP) {
            assert_string_equal(a.text, want);
        } else {
            assert_string_not_equal(a.text, want);
        }
    }
    net_free(net);
}

/* A node without a map reports what it waits for, for every method. */
static void without_a_map_each_method_says_what_is_missing(void **state)
{
    struct net_options o = {.nodes = 3, .groups = 2, .replicas = 3};
    struct net *net = net_new(&o);

    (void)state;
    assert_int_equal(net_start(net, 1), 0);
    net_run_ms(net, 500);
    net->nodes[1].node->config.request_deadline_ms = 100;
    for (int method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT; method++) {
        enum rpc_kind kind = rpc_method_kind((enum rpc_method)method);

        for (int level = 0; level < RPC_LEVELS_COUNT; level++) {
            struct net_answer a;
            struct rpc_request q;

            net_request_of(&q, (enum rpc_method)method);
            if (level != RPC_LINEARIZABLE && !rpc_method_reads_keys(q.method)) {
                continue;
            }
            q.options.level = (enum rpc_level)level;
            q.options.has |= level == RPC_LINEARIZABLE ? 0 : RPC_OPT_BIT(RPC_OPT_level);
            (void)net_call_once(net, 1, &q, &a);
            if ((kind == RPC_KIND_NODE && q.method != RPC_CLUSTER_WAITS &&
                 q.method != RPC_CLUSTER_MOMENT && q.method != RPC_CLUSTER_POINT) ||
                net_error_of(q.method) == KV_EDENIED) {
                assert_int_equal(a.error, net_error_of(q.method));
            } else if (net_is_for_nodes(q.method)) {
                assert_non_null(
                    strstr(a.text, "is reserved for nodes; connect a Redis"));
            } else if ((level == RPC_QUORUM && kind == RPC_KIND_RANGE) ||
                       (kind == RPC_KIND_RUN &&
                        (level == RPC_QUORUM || level == RPC_SESSION))) {
                assert_int_equal(a.error, KV_EBADREQUEST);
            } else if (a.error != KV_ENOLEADER ||
                       strstr(a.text, "the cluster has no map yet") == NULL) {
                fail_msg("%s: %s", rpc_method_name(q.method), a.text);
            }
        }
    }
    net_free(net);
}

/* Returns the node's timestamp for deduplicated writes. */
static uint64_t stamp_of(struct net *net)
{
    struct net_client *c = net_connect(net, 1);
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_HELLO, 0);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    rpc_decoder_close(&d);
    net_disconnect(net, c);
    return reply.time_ms;
}

/* Writes that conflict with the stored state fail and change nothing. */
static void writes_that_cannot_be_done_say_why(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q;
    struct net_answer a;
    char value[64];
    bool found;

    (void)state;
    assert_int_equal(net_put(net, 1, "n", "9223372036854775807"), 0);
    rpc_request_init(&q, RPC_KV_INCR, 0);
    q.key = kv_bytes_str("n");
    q.delta = 1;
    assert_int_equal(net_call_once(net, 1, &q, &a), KV_EOVERFLOW);
    assert_non_null(strstr(a.text, "overflow a 64-bit integer; nothing was changed"));
    assert_int_equal(net_get(net, 1, "n", &found, value), 0);
    assert_string_equal(value, "9223372036854775807");

    assert_int_equal(net_put(net, 1, "n", "word"), 0);
    assert_int_equal(net_call_once(net, 1, &q, &a), KV_EBADREQUEST);
    assert_non_null(strstr(a.text, "not a decimal 64-bit integer"));

    for (int is_idem = 0; is_idem < 2; is_idem++) {
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str("n");
        q.options.session = 5;
        q.options.seq = 1;
        q.options.idem = kv_bytes_str("order");
        q.options.stamp = stamp_of(net);
        q.options.has =
            RPC_OPT_BIT(RPC_OPT_stamp) |
            (is_idem ? RPC_OPT_BIT(RPC_OPT_idem)
                     : RPC_OPT_BIT(RPC_OPT_session) | RPC_OPT_BIT(RPC_OPT_seq));
        q.value = kv_bytes_str("1");
        assert_int_equal(net_call_once(net, 1, &q, &a), 0);
        assert_false(a.repeated);
        assert_int_equal(net_call_once(net, 1, &q, &a), 0);
        assert_true(a.repeated);
        q.value = kv_bytes_str("2"); /* Another request with the same id. */
        assert_int_equal(net_call_once(net, 1, &q, &a), KV_EBADREQUEST);
        assert_non_null(strstr(
            a.text,
            is_idem ? "this idempotency key was used for a different request"
                    : "this sequence number of the session was used for a different"));
        q.options.stamp += KV_STAMP_AHEAD_MS_MAX + 1000;
        q.options.seq = 2;
        q.options.idem = kv_bytes_str("other");
        assert_int_equal(net_call_once(net, 1, &q, &a), KV_EBUSY);
        assert_non_null(strstr(a.text, "check the clocks of the nodes"));
        assert_int_equal(net_get(net, 1, "n", &found, value), 0);
        assert_string_equal(value, "1");
    }

    rpc_request_init(&q, RPC_CLUSTER_SET_W, 0);
    q.group = 7;
    assert_int_equal(net_call_once(net, 1, &q, &a), KV_EBADREQUEST);
    assert_string_equal(a.text, "BAD_REQUEST there is no group 7");
    net_free(net);
}

/* The limit that apply enforces is reported to the client. */
static void a_txn_that_reads_too_much_changes_nothing(void **state)
{
    static uint8_t large[KV_VALUE_BYTES_MAX];
    struct rpc_txn_op ops[4] = {{.verb = RPC_TXN_PUT,
                                 .key = kv_bytes_str("{t}new"),
                                 .value = kv_bytes_str("1")}};
    const struct rpc_txn txn = {.ops = {ops, NULL}, .ops_count = {4, 0}};
    struct net *net = net_ready(1, 1);
    const char *const keys[] = {"{t}1", "{t}2", "{t}3"};
    struct net_answer a;
    struct rpc_request q;
    struct buf packed;
    char value[64];
    bool found;

    (void)state;
    for (int i = 0; i < 3; i++) {
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str(keys[i]);
        q.value = kv_bytes(large, sizeof large);
        assert_int_equal(net_call_once(net, 1, &q, &a), 0);
        ops[1 + i] = (struct rpc_txn_op){.verb = RPC_TXN_GET, .key = q.key};
    }
    buf_init(&packed, 4096);
    rpc_txn_encode(&packed, &txn);
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&packed);
    assert_int_equal(net_call_once(net, 1, &q, &a), KV_ETOOLARGE);
    assert_non_null(strstr(a.text, "nothing was changed"));
    assert_int_equal(net_get(net, 1, "{t}new", &found, value), 0);
    assert_false(found);
    buf_close(&packed);
    net_free(net);
}

/* Uses every node, so that two of them forward. The list fills a whole request. */
static void filters_accept_the_smallest_and_largest_items(void **state)
{
    static uint8_t fill[KV_VALUE_BYTES_MAX + KV_BLOOM_ITEMS_MAX];
    static struct kv_bytes items[KV_BLOOM_ITEMS_MAX];
    struct net *net = net_ready(3, 1);

    (void)state;
    memset(fill, 'x', sizeof fill);
    for (uint32_t i = 0; i < KV_BLOOM_ITEMS_MAX; i++) {
        items[i] = kv_bytes(fill, i == 1 ? KV_VALUE_BYTES_MAX : i);
    }
    for (uint32_t node = 1; node <= 3; node++) {
        struct rpc_request q;
        struct net_answer a;

        rpc_request_init(&q, RPC_BF_RESERVE, 0);
        q.key = kv_bytes(fill, KV_KEY_BYTES_MAX - 3 + node);
        q.one_in = UINT32_MAX;
        q.capacity = UINT32_MAX;
        assert_int_equal(net_call_once(net, node, &q, &a), KV_EBADREQUEST);
        assert_non_null(strstr(a.text, "at this error rate the capacity must be"));
        q.capacity = node == 1 ? 1 : node == 2 ? 1000 : 10 * 1000 * 1000;
        assert_int_equal(net_call_once(net, node, &q, &a), 0);
        assert_int_equal(net_call_once(net, node, &q, &a), KV_EBADREQUEST);
        assert_string_equal(a.text, "BAD_REQUEST bf.reserve: item exists");

        q.items = items;
        q.items_count = KV_BLOOM_ITEMS_MAX;
        for (int i = 0; i < 2; i++) {
            q.method = i == 0 ? RPC_BF_MADD : RPC_BF_MEXISTS;
            if (net_call_once(net, node, &q, &a) != 0) {
                fail_msg("node %u: %s", node, a.text);
            }
        }
        q.method = RPC_BF_EXISTS;
        for (uint32_t i = 0; i <= 3; i++) {
            q.value = i < 3 ? items[i] : kv_bytes_str("never added");
            assert_int_equal(net_call_once(net, node, &q, &a), 0);
            assert_int_equal(a.found, i < 3);
        }
    }
    net_free(net);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(filters_accept_the_smallest_and_largest_items),
    cmocka_unit_test(a_txn_that_reads_too_much_changes_nothing),
    cmocka_unit_test(without_a_map_each_method_says_what_is_missing),
    cmocka_unit_test(writes_that_cannot_be_done_say_why),
    cmocka_unit_test(each_method_keeps_the_deadline),
    cmocka_unit_test(no_deadline_is_later_than_the_latest),
    cmocka_unit_test(a_stopping_node_answers_only_for_itself),
    cmocka_unit_test(answers_every_method),
    cmocka_unit_test(answers_hello_status_and_map_itself),
};

int main(void)
{
    return cmocka_run_group_tests_name("server/node_methods", tests, NULL, NULL);
}
