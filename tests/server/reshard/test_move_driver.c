/* tests/server/reshard/test_move_driver.c - moves of slots between groups, on whole
 * nodes. */
#include "common/base/step_size.h"
#include "raft/state.h"
#include "rpc/peer/peer.h"
#include "rpc/slot.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group_internal.h"
#include "server/upkeep.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 24,
};

static uint32_t running_node(const struct net *net, uint32_t nth)
{
    uint32_t id = 1 + nth % net->nodes_count;

    return net->nodes[id].up ? id : 1 + id % net->nodes_count;
}

static void keys_put(struct net *net, const char *value)
{
    char key[16];

    for (uint32_t i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%u", i);
        assert_int_equal(net_put(net, running_node(net, i), key, value), 0);
    }
}

static void keys_assert(struct net *net, const char *expected)
{
    char key[16], value[64];
    bool found;

    for (uint32_t i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%u", i);
        assert_int_equal(net_get(net, running_node(net, i), key, &found, value), 0);
        assert_true(found);
        assert_string_equal(value, expected);
    }
}

/* Every replica owns exactly the map's slots, and has no hidden rows. */
static void assert_clean(struct net *net)
{
    const struct map *m = reshard_map(net);

    net_run_ms(net, 1000);
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        for (uint16_t group = 1; group <= m->last_group; group++) {
            const struct group *g = node_group(net->nodes[id].node, group);

            assert_int_equal(g == NULL, map_group_is_retired(m, group));
            for (uint16_t s = 0; g != NULL && s < KV_SLOTS; s++) {
                if (group_owns(g, s) != (m->slots[s] == group)) {
                    fail_msg("node %u, group %u: slot %u is wrong", id, group, s);
                }
            }
            assert_true(g == NULL || (group_move_state(g)->rule.move == 0 &&
                                      group_move_state(g)->rule.hidden == 0));
        }
    }
}

static struct net *net_with_keys(uint32_t groups)
{
    struct net *net = net_ready(3, groups);

    keys_put(net, "one");
    return net;
}

static void restart(struct net *net, uint32_t id, uint64_t down_ms)
{
    net_kill(net, id);
    net_run_ms(net, down_ms);
    assert_int_equal(net_start(net, id), 0);
}

static void adds_and_removes_groups(void **state)
{
    struct net *net = net_with_keys(2);

    (void)state;
    reshard_to(net, "1-4");
    assert_int_equal(reshard_map(net)->groups_count, 4);
    keys_assert(net, "one");
    keys_put(net, "two");
    reshard_to(net, "2,4");
    assert_int_equal(reshard_map(net)->groups_count, 2);
    keys_assert(net, "two");
    assert_clean(net);
    net_free(net);
}

static void writes_and_deletes_during_the_copy_arrive(void **state)
{
    struct net *net = net_with_keys(1);
    char key[RESHARD_KEY_BYTES], value[64];
    struct net_answer answer;
    struct rpc_request q;
    group_id to = 2;
    bool found;

    (void)state;
    step_size_set(1); /* The first batch has only this key. */
    reshard_key(net, "a", 0, 1, 2, 2, key);
    assert_int_equal(net_put(net, 1, key, "v"), 0);
    reshard_start(net, "1-2");
    reshard_run_until(net, reshard_has_imported, &to);
    /* A follower that lags keeps the move from going on, but not the clients. */
    net_hang(net, 1 + net_leader(net, 1) % 3, true);
    rpc_request_init(&q, RPC_KV_DEL, 0);
    q.key = kv_bytes_str(key);
    assert_int_equal(net_call_once(net, net_leader(net, 1), &q, &answer), 0);
    keys_put(net, "two");
    assert_int_equal(reshard_map(net)->layout, 0);
    for (uint32_t id = 1; id <= 3; id++) {
        net_hang(net, id, false);
    }
    reshard_finish(net);
    keys_assert(net, "two");
    assert_int_equal(net_get(net, 1, key, &found, value), 0);
    assert_false(found);
    step_size_set(0);
    net_free(net);
}

static void survives_the_crash_of_each_leader_at_each_step(void **state)
{
    static const struct {
        bool (*reached)(struct net *net, void *ctx);
        group_id group;
    } steps[] = {{reshard_has_imported, 2},
                 {reshard_has_handed_off, 1},
                 {reshard_has_handed_off, 2}};

    (void)state;
    for (size_t i = 0; i < 3 * KV_ARRAY_COUNT(steps); i++) {
        struct net *net = net_with_keys(1);
        group_id group = steps[i / 3].group;
        uint32_t victim;

        reshard_start(net, "1-2");
        reshard_run_until(net, steps[i / 3].reached, &group);
        victim = net_leader(net, (uint32_t)(i % 3));
        net_kill(net, victim);
        keys_assert(net, "one"); /* Quorums suffice to complete a handoff. */
        keys_put(net, "two");
        assert_int_equal(net_start(net, victim), 0);
        reshard_finish(net);
        keys_assert(net, "two");
        assert_clean(net);
        net_free(net);
    }
}

static void waits_for_a_node_that_is_down_and_names_it(void **state)
{
    struct net *net = net_with_keys(1);
    struct peer_status_move status;
    uint32_t down;

    (void)state;
    down = 1 + net_leader(net, 1) % 3;
    reshard_start(net, "1-2");
    net_kill(net, down);
    net_run_ms(net, 5000);
    assert_true(
        status_broadcast_of_move(net->nodes[running_node(net, down)].node, &status));
    assert_int_equal(status.wait, PEER_MOVE_WAIT_MAP);
    assert_int_equal(status.culprit, down);
    assert_true(status.still_ms >= 3000);
    keys_put(net, "two");
    assert_int_equal(net_start(net, down), 0);
    reshard_finish(net);
    keys_assert(net, "two");
    net_free(net);
}

static void continues_after_a_voter_was_rolled_back(void **state)
{
    struct net *net = net_with_keys(2);

    (void)state;
    for (group_id id = 1; id <= 2; id++) {
        struct group *leader = node_group(net->nodes[net_leader(net, id)].node, id);

        leader->raft->peers[0].amnesiac = true;
    }
    reshard_to(net, "1");
    keys_assert(net, "one");
    net_free(net);
}

static bool has_purge_in_flight(struct net *net, void *ctx)
{
    (void)ctx;
    return group_move_state(node_group(net->nodes[net_leader(net, 2)].node, 2))
               ->rule.hidden == MOVE_HIDDEN_PURGING;
}

/* A follower that is far behind would be unavailable for as long after an election. */
static void a_purge_waits_for_a_follower_that_applies_slowly(void **state)
{
    struct net *net = net_with_keys(2);
    struct group *leader, *follower;
    raft_index before;

    (void)state;
    step_size_set(1); /* One row per PURGE. */
    reshard_start(net, "1");
    reshard_run_until(net, has_purge_in_flight, NULL);
    leader = node_group(net->nodes[net_leader(net, 2)].node, 2);
    follower = node_group(net->nodes[net_leader(net, 2) % 3 + 1].node, 2);
    before = leader->last.index;
    follower->cold.apply.ticket = UINT64_MAX; /* A fetch that does not complete. */
    net_run_ms(net, 500);
    assert_in_range(leader->last.index, before + 1, before + 5);
    follower->cold.apply.ticket = 0;
    group_on_warm(follower);
    net_run_ms(net, 300);
    assert_int_equal(group_move_state(follower)->rule.hidden, MOVE_HIDDEN_NONE);
    reshard_finish(net);
    net_free(net);
    step_size_set(0);
}

static void cancel_restores_the_former_groups(void **state)
{
    static uint16_t before[KV_SLOTS];

    (void)state;
    for (int is_late = 0; is_late <= 1; is_late++) {
        struct net *net = net_with_keys(2);
        group_id to = 3;

        memcpy(before, reshard_map(net)->slots, sizeof before);
        reshard_start(net, "1-3");
        reshard_run_until(net, is_late ? reshard_has_handed_off : reshard_has_imported,
                          &to);
        reshard_cancel(net);
        reshard_cancel(net); /* A repeat must not undo it. */
        reshard_finish(net);
        assert_memory_equal(reshard_map(net)->slots, before, sizeof before);
        assert_true(map_group_is_retired(reshard_map(net), 3));
        keys_assert(net, "one");
        assert_clean(net);
        net_free(net);
    }
}

static void a_node_that_restarts_deletes_retired_replicas(void **state)
{
    struct net *net = net_with_keys(2);
    struct store *s = mem_store_base(net->nodes[2].store);
    struct state_meta meta;

    (void)state;
    reshard_to(net, "1");
    net_run_ms(net, 20); /* The map is stored, but the replica is not yet closed. */
    assert_non_null(node_group(net->nodes[2].node, 2));
    restart(net, 2, 100);
    assert_clean(net);
    assert_int_not_equal(s->ops->state_load(s, 2, &meta), 0);
    net_free(net);
}

/* Puts an older row of the key into the store of group 1 on `node`, removes its row, or
 * brings back a deleted one. */
static void write_lose(struct net *net, uint32_t node, const char *key, bool is_missing)
{
    struct row old = {.kind = ROW_KV,
                      .deleted = is_missing,
                      .slot = slot_of(kv_bytes_str(key)),
                      .rev = 1,
                      .key = kv_bytes_str(key),
                      .value = kv_bytes_str("old")};

    mem_store_stale_row(net->nodes[node].store, 1, &old);
}

/* Returns a cluster whose keys are checkpointed, and where only a move checks rows. */
static struct net *net_unscrubbed(void)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 1, .replicas = 3});

    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.scrub_bytes_per_s = 0;
    }
    net_start_ready(net);
    keys_put(net, "one");
    net_run_ms(net, 5000);
    return net;
}

static void the_stale_rows_of_a_leader_do_not_move(void **state)
{
    (void)state;
    for (int kind = 0; kind < 3; kind++) {
        struct net *net = net_unscrubbed();
        uint32_t leader = net_leader(net, 1);
        char key[RESHARD_KEY_BYTES], value[64];
        bool found;

        reshard_key(net, kind == 2 ? "deleted" : "key", 0, 1, 2, 2, key);
        write_lose(net, leader, key, kind == 1);
        reshard_to(net, "1-2");
        keys_assert(net, "one");
        assert_int_equal(net_get(net, 1, key, &found, value), 0);
        assert_int_equal(found, kind != 2);
        for (uint32_t id = 1; id <= 3; id++) {
            assert_int_equal(net->nodes[id].node->damages_found, id == leader);
        }
        assert_clean(net);
        net_free(net);
    }
}

static bool source_has_begun(struct net *net, void *ctx)
{
    (void)ctx;
    return group_move_state(node_group(net->nodes[1].node, 1))->rule.move != 0;
}

static bool source_has_checked(struct net *net, void *ctx)
{
    return upkeep_check_passed_ms(net->nodes[*(uint32_t *)ctx].node, 1) != 0;
}

static bool source_starts_over(struct net *net, void *ctx)
{
    return net->nodes[*(uint32_t *)ctx].node->move_stats.attempts > 1;
}

/* The row is stale in the page cache only, and is evicted before a check reads it. */
static void a_row_that_reads_wrong_once_does_not_move(void **state)
{
    (void)state;
    for (int is_late = 0; is_late < 2; is_late++) {
        struct net *net = net_unscrubbed();
        uint32_t leader = net_leader(net, 1);
        struct state *st = node_group(net->nodes[leader].node, 1)->st;
        char key[RESHARD_KEY_BYTES];
        struct arena arena;
        struct row right;

        reshard_key(net, "key", 0, 1, 2, 2, key);
        arena_init(&arena, 4096, 0);
        assert_int_equal(state_read(st, ROW_KV, kv_bytes_str(key), &arena, &right), 0);
        reshard_start(net, "1-2");
        if (is_late) {
            reshard_run_until(net, source_has_checked, &leader);
            write_lose(net, leader, key, false);
            reshard_run_until(net, source_starts_over, &leader);
        } else {
            write_lose(net, leader, key, false);
            reshard_run_until(net, source_has_begun, NULL);
            net_hang_states(net, true);
            net_run_ms(net, 1000);
        }
        mem_store_stale_row(net->nodes[leader].store, 1, &right);
        net_hang_states(net, false);
        reshard_finish(net);
        keys_assert(net, "one");
        assert_int_equal(net->nodes[leader].node->damages_found, 0);
        arena_close(&arena);
        net_free(net);
    }
}

static void a_source_is_checked_once_for_all_moves_of_a_job(void **state)
{
    struct net *net = net_unscrubbed();
    uint32_t leader = net_leader(net, 1);
    const struct node *n = net->nodes[leader].node;
    uint64_t checked_ms;

    (void)state;
    reshard_start(net, "1-4");
    reshard_run_until(net, source_has_checked, &leader);
    checked_ms = upkeep_check_passed_ms(n, 1);
    keys_put(net, "two");
    reshard_finish(net);
    keys_assert(net, "two");
    assert_int_equal(n->move_stats.attempts, 3);
    assert_int_equal(upkeep_check_passed_ms(n, 1), checked_ms);
    net_free(net);
}

static void writes_continue_while_the_source_checks_its_rows(void **state)
{
    struct net *net = net_with_keys(1);
    group_id to = 2;

    (void)state;
    reshard_start(net, "1-2");
    reshard_run_until(net, source_has_begun, NULL);
    net_hang_states(net, true);
    keys_put(net, "two");
    net_run_ms(net, 2000);
    assert_false(reshard_has_handed_off(net, &to));
    for (uint32_t id = 1; id <= 3; id++) {
        assert_int_equal(net->nodes[id].node->move_stats.pauses, 0);
    }
    net_hang_states(net, false);
    reshard_finish(net);
    keys_assert(net, "two");
    net_free(net);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(adds_and_removes_groups),
        cmocka_unit_test(writes_and_deletes_during_the_copy_arrive),
        cmocka_unit_test(survives_the_crash_of_each_leader_at_each_step),
        cmocka_unit_test(waits_for_a_node_that_is_down_and_names_it),
        cmocka_unit_test(continues_after_a_voter_was_rolled_back),
        cmocka_unit_test(a_purge_waits_for_a_follower_that_applies_slowly),
        cmocka_unit_test(cancel_restores_the_former_groups),
        cmocka_unit_test(a_node_that_restarts_deletes_retired_replicas),
        cmocka_unit_test(the_stale_rows_of_a_leader_do_not_move),
        cmocka_unit_test(a_row_that_reads_wrong_once_does_not_move),
        cmocka_unit_test(a_source_is_checked_once_for_all_moves_of_a_job),
        cmocka_unit_test(writes_continue_while_the_source_checks_its_rows),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
