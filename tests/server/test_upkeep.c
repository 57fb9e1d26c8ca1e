/* tests/server/test_upkeep.c - the pace of sweeping and scrubbing, and findings.
 * Tier: ci */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/event.h"
#include "rpc/slot.h"
#include "server/group/group_internal.h"
#include "server/node_parts.h"
#include "server/upkeep.h"
#include "tests/lib/node_net.h"

static struct net *ready(uint64_t scrub_bytes_per_s)
{
    struct net_options o = {.nodes = 3, .groups = 1, .replicas = 3};
    struct net *net = net_new(&o);
    uint32_t id;

    for (id = 1; id <= 3; id++) {
        net->nodes[id].config.scrub_bytes_per_s = scrub_bytes_per_s;
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    return net;
}

static struct upkeep_stats stats(struct net *net, uint32_t id)
{
    struct upkeep_stats s;

    upkeep_stats_get(net->nodes[id].node->upkeep, &s);
    return s;
}

static void scrubs_so_many_bytes_a_second(void **state)
{
    struct net *net = ready(20000);
    struct upkeep_stats before, after;
    char key[16];

    (void)state;
    for (uint32_t i = 0; i < 200; i++) {
        snprintf(key, sizeof(key), "key%u", i);
        assert_int_equal(net_put(net, 1, key, "a value of no special meaning"), 0);
    }
    before = stats(net, 1);
    net_run_ms(net, 10000);
    after = stats(net, 1);
    /* Each step ends with a whole record, each round before its step is used up. */
    assert_in_range(after.scrub_bytes - before.scrub_bytes, 150000, 250000);
    assert_true(after.scrub_rounds > before.scrub_rounds);
    assert_int_equal(net->nodes[1].node->damages_found, 0);
    net_free(net);
}

static void pauses_after_each_round(void **state)
{
    struct net *net = ready(1 << 20);
    uint64_t rounds;

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net->nodes[1].node->config.scrub_pause_s = 60;
    net_run_ms(net, 2000);
    rounds = stats(net, 1).scrub_rounds;
    net_run_ms(net, 50000);
    assert_int_equal(stats(net, 1).scrub_rounds, rounds);
    net_run_ms(net, 15000);
    assert_int_equal(stats(net, 1).scrub_rounds, rounds + 1);
    net_free(net);
}

static void can_be_switched_off(void **state)
{
    struct net *net = ready(0);

    (void)state;
    net_run_ms(net, 5000);
    assert_int_equal(stats(net, 1).scrubs, 0);
    assert_in_range(stats(net, 1).sweeps, 3, 7);
    net_free(net);
}

static void tells_the_group_whose_entry_is_damaged(void **state)
{
    struct net *net = ready(1 << 20);
    struct raft_status status;
    char line[64];
    uint32_t i;

    (void)state;
    for (i = 0; i < 20; i++) {
        assert_int_equal(net_put(net, 1, "a", "1"), 0);
    }
    group_raft_status(node_group(net->nodes[2].node, 1), &status);
    (void)snprintf(line, sizeof line, "group=1 damaged=entry index=%llu",
                   (unsigned long long)status.last.index);
    assert_true(mem_store_flip_entry(net->nodes[2].store, 1, status.last.index, 77));
    net_run_ms(net, 3000);

    assert_true(net->nodes[2].node->damages_found >= 1);
    assert_true(net_lines(net, "damaged=log") >= 1);
    assert_true(net_lines(net, line) >= 1);
    /* It was fetched from the others by its hash; nobody noticed. */
    group_raft_status(node_group(net->nodes[2].node, 1), &status);
    assert_false(status.impaired);
    assert_int_equal(net_put(net, 2, "a", "2"), 0);
    net_free(net);
}

/* An entry that is not yet in a checkpoint is missing after a restart. */
static void a_damaged_entry_is_fetched_from_another_node(void **state)
{
    struct net *net = ready(1 << 20);
    struct raft_status status;

    (void)state;
    for (uint32_t i = 0; i < 20; i++) {
        assert_int_equal(net_put(net, 1, "a", "1"), 0);
    }
    group_raft_status(node_group(net->nodes[2].node, 1), &status);
    net_kill(net, 2);
    assert_true(
        mem_store_flip_entry(net->nodes[2].store, 1, status.last.index - 5, 500));
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 1000); /* The first request can precede the links. */
    assert_true(mem_store_is_whole(net->nodes[2].store, 1));
    group_raft_status(node_group(net->nodes[2].node, 1), &status);
    assert_false(status.impaired);
    net_free(net);
}

static void a_damaged_row_is_told_and_replaced(void **state)
{
    struct net *net = ready(1 << 20);
    uint32_t victim;
    char value[64];
    bool found;

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_run_ms(net, 5000); /* Until it was checkpointed. */
    victim = net_leader(net, 1) % 3 + 1;
    assert_true(
        mem_store_flip_row(net->nodes[victim].store, 1, ROW_KV, kv_bytes_str("a"), 5));
    net_run_ms(net, 10000);
    assert_true(net_lines(net, "damaged=state") >= 1);
    assert_int_equal(net_get(net, victim, "a", &found, value), 0);
    assert_string_equal(value, "1");
    net_free(net);
}

/* What takes the damaged state's place is as new: a watch has missed nothing. */
static void a_watch_outlives_a_damaged_row(void **state)
{
    struct net *net = ready(1 << 20);
    struct net_client *c;
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply r;
    struct rpc_events events;
    struct rpc_event e;
    struct kv_bytes message;
    uint32_t victim;

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_run_ms(net, 5000); /* Checkpointed, and who leads is settled. */
    victim = net_leader(net, 1) % 3 + 1;
    c = net_connect(net, victim);
    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_KV_WATCH, 0);
    q.key = kv_bytes_str("a");
    assert_int_equal(net_call(net, c, &q, &d, &r), 0);
    assert_int_equal(r.error, 0);
    assert_true(
        mem_store_flip_row(net->nodes[victim].store, 1, ROW_KV, kv_bytes_str("a"), 5));
    for (int i = 0; i < 100 && net_lines(net, "snapshot=installed") == 0; i++) {
        net_run_ms(net, 100);
    }
    assert_int_equal(net_lines(net, "snapshot=installed"), 1);
    assert_int_equal(net_put(net, 1, "a", "2"), 0);
    net_run_ms(net, 1000);
    assert_true(net_take(c, &message));
    assert_int_equal(rpc_events_decode(&d, message, &events), 0);
    rpc_event_get(&events, 0, &e);
    assert_int_equal(e.type, RPC_EVENT_PUT); /* And not its end. */
    rpc_decoder_close(&d);
    net_free(net);
}

/* ---- the budget for deltas ---- */

enum {
    MIB = 1024 * 1024,
    VALUE_BYTES = 200 * 1000,
};

static struct {
    struct store_ops ops;
    const struct store_ops *real;
    const struct store *stalled; /* Writes no checkpoint. */
    uint64_t room_bytes;
} wrapped;

static int wrapped_checkpoint(struct store *s, group_id group,
                              struct state_meta *io_meta, const struct row *rows,
                              size_t count)
{
    return s == wrapped.stalled
               ? KV_ENOSPACE
               : wrapped.real->checkpoint(s, group, io_meta, rows, count);
}

static void wrapped_stats(struct store *s, struct store_stats *out)
{
    wrapped.real->stats(s, out);
    out->state_room_bytes = wrapped.room_bytes;
}

static struct net *budgeted(uint32_t groups, size_t delta_bytes, uint64_t room_bytes)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = groups, .replicas = 3});

    wrapped.real = mem_store_base(net->nodes[1].store)->ops;
    wrapped.ops = *wrapped.real;
    wrapped.ops.checkpoint = wrapped_checkpoint;
    wrapped.ops.stats = wrapped_stats;
    wrapped.stalled = NULL;
    wrapped.room_bytes = room_bytes;
    for (uint32_t id = 1; id <= 3; id++) {
        mem_store_base(net->nodes[id].store)->ops = &wrapped.ops;
        net->nodes[id].config.memory_bytes_max = 16 * MIB;
        net->nodes[id].config.delta_bytes_max = delta_bytes;
        net->nodes[id].config.checkpoint_ms_max = 3600 * 1000;
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    return net;
}

/* Puts 20 MB through node 1; returns the most that a node's deltas have held. */
static size_t deltas_peak(struct net *net)
{
    static char value[VALUE_BYTES + 1];
    size_t peak = 0;

    memset(value, 'v', VALUE_BYTES);
    for (uint32_t i = 0; i < 100; i++) {
        char key[16];

        snprintf(key, sizeof key, "key%u", i);
        assert_int_equal(net_put(net, 1, key, value), 0);
        for (uint32_t id = 1; id <= 3; id++) {
            peak = KV_MAX(peak, net->nodes[id].node->deltas.bytes);
        }
    }
    return peak;
}

static void deltas_stay_within_memory_and_disk(void **state)
{
    static const struct {
        uint32_t groups;
        size_t delta_bytes;
        uint64_t room_bytes;
        size_t least, most;
    } rows[] = {
        {1, 0, 0, 4 * MIB, 12 * MIB},
        {40, 0, 0, 4 * MIB, 12 * MIB},
        {4, 0, 8 * MIB, 0, 2 * MIB + VALUE_BYTES},
        {1, 64 * MIB, 0, 18 * MIB, 21 * MIB}, /* --delta-bytes overrides the budget. */
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net *net =
            budgeted(rows[i].groups, rows[i].delta_bytes, rows[i].room_bytes);

        assert_in_range(deltas_peak(net), rows[i].least, rows[i].most);
        net_free(net);
    }
}

static bool has_applied_all(struct net *net, void *ctx)
{
    return group_state_meta(node_group(net->nodes[*(uint32_t *)ctx].node, 1))
               ->rows_count > 100;
}

static void a_follower_with_full_deltas_waits_and_catches_up(void **state)
{
    struct net *net = budgeted(1, 0, 0);
    uint32_t follower = net_leader(net, 1) == 3 ? 2 : 3;

    (void)state;
    wrapped.stalled = mem_store_base(net->nodes[follower].store);
    assert_in_range(deltas_peak(net), 8 * MIB, 12 * MIB + VALUE_BYTES);
    assert_false(has_applied_all(net, &follower));
    wrapped.stalled = NULL;
    assert_true(net_run_until(net, has_applied_all, &follower, 20000));
    net_free(net);
}

/* Their deletes are what frees the disk for the group that cannot write. */
static void other_groups_apply_when_the_budget_shrinks_below_a_stuck_delta(void **state)
{
    static char value[VALUE_BYTES + 1];
    struct net *net = budgeted(2, 0, 0);
    const struct node *n = net->nodes[1].node;
    group_id stuck = n->map.slots[slot_of(kv_bytes_str("a"))];

    (void)state;
    memset(value, 'v', VALUE_BYTES);
    wrapped.stalled = mem_store_base(net->nodes[1].store);
    for (uint32_t i = 0; i < 10; i++) {
        char key[16];

        snprintf(key, sizeof key, "{a}%u", i);
        assert_int_equal(net_put(net, 1, key, value), 0);
    }
    wrapped.room_bytes = MIB;
    net_run_ms(net, 2000);
    assert_int_equal(net_put(net, 1, "{a}reserve", value), 0);
    net_run_ms(net, 100);
    assert_false(state_has_room(node_group(n, stuck)->st));
    assert_true(state_has_room(node_group(n, stuck == 1 ? 2 : 1)->st));

    wrapped.stalled = NULL;
    net_run_ms(net, 20000);
    assert_in_range(n->deltas.bytes_max, 1, MIB / 2);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(scrubs_so_many_bytes_a_second),
        cmocka_unit_test(pauses_after_each_round),
        cmocka_unit_test(can_be_switched_off),
        cmocka_unit_test(
            other_groups_apply_when_the_budget_shrinks_below_a_stuck_delta),
        cmocka_unit_test(tells_the_group_whose_entry_is_damaged),
        cmocka_unit_test(a_damaged_entry_is_fetched_from_another_node),
        cmocka_unit_test(a_damaged_row_is_told_and_replaced),
        cmocka_unit_test(a_watch_outlives_a_damaged_row),
        cmocka_unit_test(deltas_stay_within_memory_and_disk),
        cmocka_unit_test(a_follower_with_full_deltas_waits_and_catches_up),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/upkeep", tests, NULL, NULL);
}
