/* tests/server/cluster/test_hash_check.c - detection and repair of diverged
 * replicas. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/cluster/hash_check.h"
#include "tests/lib/node_net.h"

static void a_replica_is_outvoted_only_by_more_equal_hashes(void **state)
{
    static const struct {
        uint64_t hashes[5];
        enum hash_check_verdict verdict;
    } rows[] = {
        {{7, 7, 7, 7, 7}, HASH_CHECK_SAME},     {{7, 0, 0, 0, 0}, HASH_CHECK_SAME},
        {{0, 8, 8, 9, 0}, HASH_CHECK_SAME}, /* This replica lags. */
        {{7, 8, 0, 0, 0}, HASH_CHECK_DIFFER},   {{7, 8, 9, 0, 0}, HASH_CHECK_DIFFER},
        {{7, 7, 8, 0, 0}, HASH_CHECK_DIFFER}, /* The other replica detects it. */
        {{7, 8, 8, 0, 0}, HASH_CHECK_OUTVOTED}, {{7, 7, 8, 8, 0}, HASH_CHECK_DIFFER},
        {{7, 7, 8, 8, 8}, HASH_CHECK_OUTVOTED}, {{7, 7, 7, 8, 8}, HASH_CHECK_DIFFER},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(hash_check_compare(rows[i].hashes, 5), rows[i].verdict);
    }
}

/* Changes one replica's state without a log entry. */
static void spoil(struct net *net, uint32_t node)
{
    struct state *st = group_state(node_group(net->nodes[node].node, 1));
    struct row row = {.kind = ROW_KV,
                      .rev = 1,
                      .key = kv_bytes_str("spoiled"),
                      .value = kv_bytes_str("by a bit that flipped")};

    assert_int_equal(state_put(st, &row), 0);
}

static uint64_t hash_of(struct net *net, uint32_t node)
{
    return group_state_meta(node_group(net->nodes[node].node, 1))->changes_hash;
}

static void write_some(struct net *net, uint32_t at)
{
    for (int i = 0; i < 8; i++) {
        assert_int_equal(net_put(net, at, "a", "1"), 0);
    }
    net_run_ms(net, 3000); /* Hashes are sent each second. */
}

static bool are_same(struct net *net, void *ctx)
{
    (void)ctx;
    return hash_of(net, 1) == hash_of(net, 2) && hash_of(net, 2) == hash_of(net, 3);
}

static void a_diverged_replica_is_repaired_from_the_majority(void **state)
{
    (void)state;
    step_size_set(2);                            /* A hash after every second entry. */
    for (uint32_t node = 1; node <= 3; node++) { /* One of them leads. */
        struct net *net = net_ready(3, 1);

        write_some(net, 1);
        spoil(net, node);
        for (int i = 0; i < 8; i++) {
            assert_int_equal(net_put(net, node % 3 + 1, "a", "1"), 0);
        }
        assert_false(are_same(net, NULL));
        assert_true(net_run_until(net, are_same, NULL, 20000));
        assert_int_equal(net_lines(net, "differs from that of the majority"), 1);
        assert_int_equal(hash_check_disputed(net->nodes[node].node), 0);
        net_free(net);
    }
    step_size_set(0);
}

static void an_idle_group_is_compared_after_a_pass_of_the_scrubber(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 1, .replicas = 3});

    (void)state;
    for (uint32_t node = 1; node <= 3; node++) {
        net->nodes[node].config.scrub_bytes_per_s = 1 << 20;
        net->nodes[node].config.scrub_pause_s = 10;
    }
    net_start_ready(net);
    write_some(net, 1);
    spoil(net, 2);
    assert_false(are_same(net, NULL));
    assert_true(net_run_until(net, are_same, NULL, 15000));
    assert_int_equal(net->nodes[2].node->damages_found, 1);
    net_free(net);
}

static void two_diverged_replicas_are_reported_until_a_third_decides(void **state)
{
    struct net *net;

    (void)state;
    step_size_set(2);
    net = net_ready(3, 1);
    net_kill(net, 3);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    spoil(net, 2);
    write_some(net, 1);
    assert_int_equal(hash_check_disputed(net->nodes[1].node), 1);
    assert_int_equal(hash_check_disputed(net->nodes[2].node), 1);
    assert_int_equal(net_lines(net, "the replicas of this group hold different"), 2);

    assert_int_equal(net_start(net, 3), 0); /* It knows who is right. */
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    write_some(net, 1);
    assert_true(net_run_until(net, are_same, NULL, 20000));
    write_some(net, 1);
    assert_int_equal(hash_check_disputed(net->nodes[1].node), 0);
    net_free(net);
    step_size_set(0);
}

/* ---- stale rows ---- */

/* Returns a cluster without scrubbers, whose checkpoints have the key "a". */
static struct net *net_with_stored_key(void)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 1, .replicas = 3});

    for (uint32_t node = 1; node <= 3; node++) {
        net->nodes[node].config.scrub_bytes_per_s = 0;
    }
    net_start_ready(net);
    write_some(net, 1);
    return net;
}

static void key_lose(struct net *net, uint32_t node)
{
    struct row gone = {.kind = ROW_KV, .deleted = true, .key = kv_bytes_str("a")};

    mem_store_stale_row(net->nodes[node].store, 1, &gone);
    assert_false(mem_store_is_whole(net->nodes[node].store, 1));
}

/* A replica that lacks the key changes nothing for this entry. */
static void key_delete(struct net *net, uint32_t node)
{
    struct net_answer answer;
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_DEL, 1);
    q.key = kv_bytes_str("a");
    (void)net_call_once(net, node, &q, &answer);
}

static bool are_whole(struct net *net, void *ctx)
{
    bool result = true;

    (void)ctx;
    for (uint32_t node = 1; node <= net->nodes_count; node++) {
        result = result && mem_store_is_whole(net->nodes[node].store, 1);
    }
    return result;
}

static void without_a_majority_the_replica_with_stale_rows_is_repaired(void **state)
{
    (void)state;
    for (uint32_t bad = 1; bad <= 2; bad++) { /* One of them leads. */
        struct net *net = net_with_stored_key();

        net_kill(net, 3);
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        key_lose(net, bad);
        key_delete(net, 1);
        net_run_ms(net, 4000);
        assert_int_equal(net->nodes[bad].node->damages_found, 1);
        assert_true(net_run_until(net, are_whole, NULL, 20000));
        assert_int_equal(net->nodes[3 - bad].node->damages_found, 0);
        net_free(net);
    }
}

/* The checks of the stale replicas take longer than that of the healthy one. */
static void two_stale_replicas_do_not_outvote_a_healthy_one(void **state)
{
    struct net *net = net_with_stored_key();
    uint32_t healthy = net_leader(net, 1);

    (void)state;
    for (uint32_t node = 1; node <= 3; node++) {
        net->nodes[node].state_hangs = node != healthy;
        if (node != healthy) {
            key_lose(net, node);
        }
    }
    key_delete(net, healthy);
    net_run_ms(net, 6000);
    assert_int_equal(hash_check_disputed(net->nodes[healthy].node), 1);
    net_hang_states(net, false);
    assert_true(net_run_until(net, are_whole, NULL, 30000));
    assert_int_equal(net->nodes[healthy].node->damages_found, 0);
    net_free(net);
}

/* The group is never idle for a second, and far from its 4,096th entry. */
static void replicas_are_compared_under_a_light_load(void **state)
{
    struct net *net = net_with_stored_key();

    (void)state;
    spoil(net, 2);
    for (int i = 0; i < 25; i++) {
        (void)net_put(net, 1, "b", "1");
        net_run_ms(net, 200);
    }
    assert_int_equal(net->nodes[2].node->damages_found, 1);
    net_free(net);
}

static bool hashes_refuse(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    assert_int_not_equal(frame->head.kind, PEER_HASHES);
    return false;
}

static void an_idle_cluster_sends_no_hashes(void **state)
{
    struct net *net = net_with_stored_key();

    (void)state;
    net_run_ms(net, 20000);
    net->hold = hashes_refuse;
    net_run_ms(net, 15000);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_replica_is_outvoted_only_by_more_equal_hashes),
        cmocka_unit_test(a_diverged_replica_is_repaired_from_the_majority),
        cmocka_unit_test(an_idle_group_is_compared_after_a_pass_of_the_scrubber),
        cmocka_unit_test(two_diverged_replicas_are_reported_until_a_third_decides),
        cmocka_unit_test(without_a_majority_the_replica_with_stale_rows_is_repaired),
        cmocka_unit_test(two_stale_replicas_do_not_outvote_a_healthy_one),
        cmocka_unit_test(replicas_are_compared_under_a_light_load),
        cmocka_unit_test(an_idle_cluster_sends_no_hashes),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/agree", tests, NULL, NULL);
}
