/* tests/server/request/test_quorum_read.c - quorum reads between nodes, with and
 * without leader. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/node_parts.h"
#include "server/request/quorum_read.h"
#include "tests/lib/node_net.h"

/* A quorum read of "k"; r 0: the default. */
static void read_at(struct net *net, uint32_t node, uint32_t r, uint32_t deadline_ms,
                    struct net_answer *out)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("k");
    q.options.level = RPC_QUORUM;
    q.options.r = r;
    q.options.deadline_ms = deadline_ms;
    q.options.has = RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_deadline_ms) |
                    (r != 0 ? RPC_OPT_BIT(RPC_OPT_r) : 0);
    (void)net_call_once(net, node, &q, out);
}

/* Asks the leader as well: both say the same, but for who answered and the level. */
static void expect_as_the_leader_says(struct net *net, const struct net_answer *a)
{
    struct rpc_request q;
    struct net_answer want;

    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("k");
    assert_int_equal(net_call_once(net, 1, &q, &want), 0);
    assert_string_equal(a->value, want.value);
    assert_int_equal(a->at.group, want.at.group);
    assert_int_equal(a->at.rev, want.at.rev);
    assert_true(a->at.term > 0);
    assert_int_equal(a->at.term, want.at.term);
    assert_int_equal(a->at.age_ms, 0);
    assert_int_equal(a->at.level, RPC_QUORUM);
}

static void any_node_reads_what_was_written(void **state)
{
    struct net *net = net_ready(5, 4);
    struct net_answer a;

    (void)state;
    for (uint32_t i = 0; i < 20; i++) {
        char value[16];

        snprintf(value, sizeof value, "%u", i);
        assert_int_equal(net_put(net, 1 + i % 5, "k", value), 0);
        read_at(net, 1 + (i + 2) % 5, 0, 2000, &a); /* At once: some have it pending. */
        assert_int_equal(a.error, 0);
        assert_string_equal(a.value, value);
        expect_as_the_leader_says(net, &a);
    }
    net_free(net);
}

/* No replica has the row in memory: each reads it from its disk before it answers. */
static void replicas_read_their_disks_first(void **state)
{
    struct net_options o = {.nodes = 3, .groups = 1, .replicas = 3};
    struct net *net = net_new(&o);
    struct net_answer a;

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.cold_bytes_min = 0;
        mem_store_cool(net->nodes[id].store, 1);
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    net_run_ms(net, 3000); /* Until a checkpoint has it. */
    for (uint32_t i = 0; i < 9; i++) {
        uint64_t before = mem_store_warmed(net->nodes[1 + i % 3].store);

        mem_store_cool(net->nodes[1 + i % 3].store, 1);
        read_at(net, 1 + i % 3, i < 6 ? 0 : 3, 2000, &a);
        assert_int_equal(a.error, 0);
        assert_string_equal(a.value, "v");
        assert_true(mem_store_warmed(net->nodes[1 + i % 3].store) == before + 1);
    }
    net_free(net);
}

/* Many at a time, of which some ask all replicas, while the key is written and its row
 * is on the disks only. Each sees what was written before it was asked. */
static void many_at_a_time_are_kept_apart(void **state)
{
    enum {
        READS = 30
    };
    struct net_options o = {.nodes = 3, .groups = 1, .replicas = 3};
    struct net *net = net_new(&o);
    struct net_client *c;
    struct rpc_decoder d;
    bool found;
    char value[64];

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.cold_bytes_min = 0;
        mem_store_cool(net->nodes[id].store, 2);
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(rpc_decoder_init(&d), 0);
    c = net_connect(net, 2);
    for (uint32_t round = 1; round <= 10; round++) {
        uint32_t last = 0;

        snprintf(value, sizeof value, "%u", round);
        assert_int_equal(net_put(net, 1, "k", value), 0);
        net_run_ms(net, round % 3 == 0 ? 2500 : 1);
        for (uint32_t i = 0; i < READS; i++) {
            struct rpc_request q;

            rpc_request_init(&q, i % 10 == 9 ? RPC_KV_PUT : RPC_KV_GET, 0);
            q.key = kv_bytes_str("k");
            q.value = kv_bytes_str(value);
            if (q.method == RPC_KV_GET) {
                q.options.level = RPC_QUORUM;
                q.options.r = i % 3 == 0 ? 3 : 0;
                q.options.has = RPC_OPT_BIT(RPC_OPT_level) |
                                (i % 3 == 0 ? RPC_OPT_BIT(RPC_OPT_r) : 0);
            }
            last = net_ask(net, c, &q);
        }
        net_run_ms(net, 300);
        for (uint32_t i = 0; i < READS; i++) {
            struct kv_bytes m;
            struct rpc_reply r;
            enum rpc_type type;
            uint32_t id;

            assert_true(net_take(c, &m));
            assert_int_equal(rpc_peek(m, &type, &id), 0);
            if ((last - id) % 10 == 0) { /* A write. */
                continue;
            }
            assert_int_equal(rpc_reply_decode(&d, m, RPC_KV_GET, &r), 0);
            if (r.error != 0) {
                fail_msg("%.*s", (int)r.error_text.len,
                         (const char *)r.error_text.data);
            }
            assert_int_equal(r.at.level, RPC_QUORUM);
            assert_true(r.found && kv_bytes_equal(r.value, kv_bytes_str(value)));
        }
    }
    assert_int_equal(net_get(net, 3, "k", &found, value), 0);
    rpc_decoder_close(&d);
    net_free(net);
}

/* Both reads wait for a write and then for their row, but only one can be parked. */
static void a_read_that_cannot_be_parked_does_not_poll_the_disk(void **state)
{
    struct net_options o = {.nodes = 1, .groups = 1, .replicas = 1};
    struct net *net = net_new(&o);
    struct net_client *reader;
    struct rpc_request q;
    struct kv_bytes reply;

    (void)state;
    net->nodes[1].config.cold_bytes_min = 0;
    net_start_ready(net);
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    net_run_ms(net, 3000); /* Until a checkpoint has it. */
    mem_store_cool(net->nodes[1].store, 1);
    net_hang(net, 1, true);
    rpc_request_init(&q, RPC_KV_DELRANGE, 0);
    q.begin = kv_bytes_str("x");
    q.end = kv_bytes_str("y");
    (void)net_ask(net, net_connect(net, 1), &q);
    net_run_ms(net, 10);
    reader = net_connect(net, 1);
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("k");
    q.options.level = RPC_QUORUM;
    q.options.has = RPC_OPT_BIT(RPC_OPT_level);
    (void)net_ask(net, reader, &q);
    (void)net_ask(net, reader, &q);
    net_run_ms(net, 120);
    assert_false(net_take(reader, &reply));

    step_size_set(1);
    mem_store_cool(net->nodes[1].store, 1);
    net_hang(net, 1, false);
    net->events = 0;
    net_run_ms(net, 3000);
    step_size_set(0);
    assert_in_range(net->events, 1, 1000);
    assert_true(net_take(reader, &reply));
    assert_true(net_take(reader, &reply));
    net_free(net);
}

/* The leader dies; before another one is elected, its writes are read. */
static void the_leader_need_not_live(void **state)
{
    struct net *net = net_ready(3, 1);
    struct net_answer a;
    uint32_t leader = net_leader(net, 1);
    uint64_t began_us;

    (void)state;
    assert_int_equal(net_put(net, leader, "k", "v"), 0);
    net_run_ms(net, 200);
    net_kill(net, leader);
    began_us = net->now_us;
    read_at(net, leader % 3 + 1, 0, 2000, &a);
    assert_int_equal(a.error, 0);
    assert_string_equal(a.value, "v");
    assert_true(net->now_us - began_us < 50000);
    net_free(net);
}

static void a_minority_gives_a_clear_error(void **state)
{
    struct net *net = net_ready(3, 1);
    struct net_answer a;

    (void)state;
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    net_isolate(net, 2, true);
    read_at(net, 2, 0, 400, &a);
    assert_int_equal(a.error, KV_ETIMEOUT);
    assert_non_null(strstr(a.text, "1 of 3 replicas replied"));
    read_at(net, 2, 1, 400, &a);
    assert_int_equal(a.error, KV_EBADQUORUM);
    assert_non_null(strstr(a.text, "it must be 2 to 3"));
    net_isolate(net, 2, false);
    read_at(net, 2, 3, 4000, &a);
    assert_int_equal(a.error, 0);
    net_free(net);
}

static raft_index applied_at(struct net *net, uint32_t node)
{
    return group_state_meta(node_group(net->nodes[node].node, 1))->applied.pos.index;
}

/* The next node behind `node` that has a replica of group 1, or has none. */
static uint32_t node_behind(struct net *net, uint32_t node, bool has_replica)
{
    do {
        node = node % net->nodes_count + 1;
    } while ((node_group(net->nodes[node].node, 1) != NULL) != has_replica);
    return node;
}

/* The key is there; then a write comes that only the leader and one more have, and the
 * leader dies. A node without a replica answers as soon as one has applied it. */
static void read_behind(struct rpc_request *q, struct net_answer *out)
{
    raft_index pending = 0;
    uint64_t applied_us = 0;
    struct rpc_request get;
    struct rpc_decoder d;
    struct rpc_reply r;
    struct kv_bytes m;
    struct net *net = net_ready(5, 1);
    uint32_t leader = net_leader(net, 1);
    uint32_t other = node_behind(net, leader, true);
    uint32_t third = node_behind(net, other, true);
    uint32_t reader = node_behind(net, third, false);
    struct net_client *c = net_connect(net, leader);

    assert_int_equal(net_put(net, leader, "k", "old"), 0);
    net_run_ms(net, 200);
    net_cut(net, leader, third, true);
    (void)net_ask(net, c, q);
    for (uint32_t i = 0; i < 2000; i++) { /* Until the other one has it in its log. */
        struct raft_status s;
        struct raft_status l;

        group_raft_status(node_group(net->nodes[other].node, 1), &s);
        group_raft_status(node_group(net->nodes[leader].node, 1), &l);
        if (s.last.index == l.last.index && s.last.index > s.applied) {
            pending = s.last.index;
            break;
        }
        net->now_us += 25; /* Before it hears that it is committed. */
        net_run_ms(net, 0);
    }
    net_kill(net, leader);
    net_cut(net, leader, third, false);
    c = net_connect(net, reader);
    rpc_request_init(&get, RPC_KV_GET, 0);
    get.key = kv_bytes_str("k");
    get.options.level = RPC_QUORUM;
    get.options.has = RPC_OPT_BIT(RPC_OPT_level);
    (void)net_ask(net, c, &get);
    while (!net_take(c, &m)) {
        net_run_ms(net, 1);
        if (applied_us == 0 &&
            KV_MAX(applied_at(net, other), applied_at(net, third)) >= pending) {
            applied_us = net->now_us;
        }
    }
    assert_true(pending > 0 && applied_us > 0 && net->now_us - applied_us <= 2000);
    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(rpc_reply_decode(&d, m, RPC_KV_GET, &r), 0);
    assert_int_equal(r.error, 0);
    out->found = r.found;
    (void)snprintf(out->value, sizeof out->value, "%.*s", (int)r.value.len,
                   (const char *)r.value.data);
    rpc_decoder_close(&d);
    net_free(net);
}

/* It is waited for, and then seen: the new leader commits it. */
static void a_pending_write_is_waited_for(void **state)
{
    struct rpc_request q;
    struct net_answer a;

    (void)state;
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str("k");
    q.value = kv_bytes_str("new");
    read_behind(&q, &a);
    assert_string_equal(a.value, "new");
}

/* It names no keys; this one may lie in its range. */
static void a_pending_range_delete_is_waited_for(void **state)
{
    struct rpc_request q;
    struct net_answer a;

    (void)state;
    rpc_request_init(&q, RPC_KV_DELRANGE, 0);
    q.begin = kv_bytes_str("a");
    q.end = kv_bytes_str("z");
    read_behind(&q, &a);
    assert_false(a.found);
}

static void ranges_are_refused(void **state)
{
    struct net *net = net_ready(3, 2);
    struct net_client *c = net_connect(net, 1);
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply r;

    (void)state;
    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.options.level = RPC_QUORUM;
    q.options.has = RPC_OPT_BIT(RPC_OPT_level);
    assert_int_equal(net_call(net, c, &q, &d, &r), 0);
    assert_int_equal(r.error, KV_EBADREQUEST);
    rpc_decoder_close(&d);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_node_reads_what_was_written),
        cmocka_unit_test(replicas_read_their_disks_first),
        cmocka_unit_test(many_at_a_time_are_kept_apart),
        cmocka_unit_test(a_read_that_cannot_be_parked_does_not_poll_the_disk),
        cmocka_unit_test(the_leader_need_not_live),
        cmocka_unit_test(a_minority_gives_a_clear_error),
        cmocka_unit_test(a_pending_write_is_waited_for),
        cmocka_unit_test(a_pending_range_delete_is_waited_for),
        cmocka_unit_test(ranges_are_refused),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/quorum_read", tests, NULL, NULL);
}
