/* tests/server/group/test_group_no_state.c - replicas that open with a log, a term and
 * a vote, but without any state. */
#include "rpc/peer/peer.h"
#include "server/group/group_internal.h"
#include "tests/lib/group_fixture.h"

/* Three replicas of the group whose logs no longer hold a configuration. */
static int compacted_setup(void **state, group_id group)
{
    struct fake_world *w = fake_world_new(3);

    w->group_id = group;
    w->options.log_window = 8;
    fake_world_start(w);
    (void)fake_elect(w);
    for (int i = 0; i < 40; i++) {
        const struct command c = {.kind = COMMAND_KV_PUT,
                                  .key = kv_bytes_str("a"),
                                  .value = kv_bytes_str("1"),
                                  .slot = slot_of(kv_bytes_str("a"))};

        fake_turn_begin(fake_leader(w));
        assert_int_equal(group_propose(fake_leader(w)->group, &c), 0);
        fake_turn_end(fake_leader(w));
        fake_pass_ms(w, 10);
    }
    assert_converged(w);
    *state = w;
    return 0;
}

static int data_setup(void **state)
{
    return compacted_setup(state, FAKE_GROUP);
}

static int meta_setup(void **state)
{
    return compacted_setup(state, NODE_META_GROUP);
}

static struct raft_status status_of(const struct fake_node *f)
{
    struct raft_status status;

    group_raft_status(f->group, &status);
    return status;
}

static void lose_state(struct fake_node *f)
{
    uint32_t id = id_of(f);

    fake_crash(f);
    mem_store_lose_state(f->mem, f->world->group_id);
    fake_restart(f->world, id);
    assert_true(status_of(f).impaired);
    assert_true(status_of(f).base.pos.index > 1);
}

static void assert_repaired(struct fake_world *w)
{
    fake_pass_ms(w, 3000);
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        assert_false(status_of(&w->nodes[id]).impaired);
        assert_int_equal(group_config(w->nodes[id].group)->voters_count, 3);
        assert_true(mem_store_is_whole(w->nodes[id].mem, w->group_id));
    }
    assert_converged(w);
}

static void it_keeps_its_log_and_takes_a_snapshot(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *victim = follower_of(w, fake_leader(w));
    struct raft_status before = status_of(victim), after;

    lose_state(victim);
    after = status_of(victim);
    assert_int_equal(after.term, before.term);
    assert_int_equal(after.vote, before.vote);
    assert_int_equal(after.last_hash, before.last_hash);
    assert_int_equal(after.applied, 0);
    assert_repaired(w);
    assert_int_equal(group_transfer(fake_leader(w)->group, id_of(victim)), 0);
    fake_pass_ms(w, 500);
    assert_ptr_equal(fake_leader(w), victim);
}

static void it_is_not_an_initial_replica_and_shows_nothing(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *victim = follower_of(w, fake_leader(w));
    struct peer_quorum_answer answer;
    struct warm_wait wait = {0};
    struct arena arena;

    w->dropped_from = id_of(victim);
    lose_state(victim);
    fake_pass_ms(w, 2000);
    assert_int_equal(group_config(victim->group)->voters_count, 0);
    assert_int_equal(status_of(victim).role, RAFT_FOLLOWER);
    assert_false(group_can_show(victim->group));
    assert_int_equal(group_age_ms(victim->group), RPC_AGE_UNKNOWN);
    arena_init(&arena, 1024, 0);
    assert_true(
        group_quorum_answer(victim->group, kv_bytes_str("a"), &wait, &arena, &answer));
    assert_false(answer.ok);
    arena_close(&arena);

    fake_crash(victim); /* A restart changes nothing. */
    fake_restart(w, w->dropped_from);
    assert_true(status_of(victim).impaired);
    w->dropped_from = 0;
    assert_repaired(w);
}

static void two_of_them_elect_the_third_and_are_repaired(void **state)
{
    struct fake_world *w = *state;
    uint32_t leader = id_of(fake_leader(w));

    lose_state(&w->nodes[leader]);
    lose_state(&w->nodes[leader % 3 + 1]);
    assert_repaired(w);
    fake_get_is(fake_leader(w), "a", "1");
}

static void the_third_first_pulls_the_entries_that_it_lacks(void **state)
{
    struct fake_world *w = *state;
    uint32_t leader = id_of(fake_leader(w)), keeper = leader % 3 + 1;

    w->dropped_from = keeper;
    fake_put_ok(&w->nodes[leader], "a", "2");
    lose_state(&w->nodes[leader]);
    lose_state(&w->nodes[keeper % 3 + 1]);
    drop_network(w);
    assert_true(status_of(&w->nodes[keeper]).last.index <
                status_of(&w->nodes[leader]).last.index);
    w->dropped_from = 0;
    assert_repaired(w);
    fake_get_is(fake_leader(w), "a", "2");
}

/* The core reads the configurations again after the repair, from the base on. */
static void a_damaged_entry_is_repaired_without_a_state(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    struct fake_node *victim = follower_of(w, leader);
    raft_index index = status_of(victim).last.index - 1;
    struct kv_bytes record;

    w->dropped_from = id_of(victim);
    assert_true(mem_store_flip_entry(victim->mem, FAKE_GROUP, index, 99));
    lose_state(victim);
    fake_pass_ms(w, 100);
    assert_int_equal(victim->fetch_index, index);
    assert_int_equal(group_records(leader->group, index - 1, 1, &record), 1);
    fake_turn_begin(victim);
    group_on_fetched(victim->group, index, record);
    fake_turn_end(victim);
    fake_pass_ms(w, 100);
    assert_int_equal(group_halted(victim->group), 0);
    assert_false(victim->group->damage.told);
    assert_int_equal(group_config(victim->group)->voters_count, 0);
    w->dropped_from = 0;
    assert_repaired(w);
}

#define DATA_TEST(name) \
    cmocka_unit_test_setup_teardown(name, data_setup, fake_cluster_teardown)
#define META_TEST(name)                                                 \
    {                                                                   \
#name "_of_meta", name, meta_setup, fake_cluster_teardown, NULL \
    }

GROUP_TESTS_MAIN("server/group_no_state",
                 DATA_TEST(it_keeps_its_log_and_takes_a_snapshot),
                 META_TEST(it_keeps_its_log_and_takes_a_snapshot),
                 DATA_TEST(it_is_not_an_initial_replica_and_shows_nothing),
                 DATA_TEST(two_of_them_elect_the_third_and_are_repaired),
                 DATA_TEST(the_third_first_pulls_the_entries_that_it_lacks),
                 DATA_TEST(a_damaged_entry_is_repaired_without_a_state))
