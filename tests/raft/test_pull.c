/* tests/raft/test_pull.c - groups in which the replicas with a state have older logs
 * than those without one. */
#include "tests/lib/raft_cluster_fixture.h"

static void run_ms(struct raft_cluster *c, uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += 10) {
        pass_ms(c, 10);
        raft_cluster_settle(c);
    }
}

static void commit(struct raft_cluster *c, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(raft_cluster_propose(c, raft_cluster_leader(c), 1), 0);
        raft_cluster_settle(c);
    }
}

static void compact(struct raft_cluster *c, raft_id id, raft_index index)
{
    raft_cluster_checkpoint(c, id);
    raft_cluster_compact(c, id, index, true);
}

/* Replica 1 leads. The last replica is down and has 5 of the 45 entries. */
static struct raft_cluster *cluster_with_laggard(uint32_t count)
{
    struct raft_cluster *c = cluster_of(count);

    elect(c, 1);
    commit(c, 4);
    raft_cluster_crash(c, count, 0);
    commit(c, 40);
    return c;
}

static void assert_repaired(struct raft_cluster *c, raft_id leader, raft_index commit)
{
    run_ms(c, 2000);
    assert_int_equal(raft_cluster_leader(c), leader);
    assert_true(c->pulls > 0);
    for (raft_id id = 1; c->nodes[id].made; id++) {
        assert_false(c->nodes[id].lost);
        assert_true(c->nodes[id].applied > commit);
    }
    raft_cluster_free(c);
}

/* ---- clusters ---- */

static void the_only_state_is_elected_after_it_has_pulled(void **state)
{
    (void)state;
    for (uint32_t count = 3; count <= 5; count += 2) {
        struct raft_cluster *c = cluster_with_laggard(count);

        for (raft_id id = 1; id < count; id++) {
            compact(c, id, 5);
            raft_cluster_wipe_state(c, id);
            assert_int_equal(raft_config_get(c->nodes[id].raft, NULL)->voters_count, 0);
        }
        raft_cluster_start(c, count);
        assert_repaired(c, count, 45);
    }
}

static void a_leader_that_loses_its_rows_supplies_its_successor(void **state)
{
    struct raft_cluster *c = cluster_with_laggard(3);

    (void)state;
    raft_cluster_crash(c, 2, 0);
    raft_cluster_lose(c, 1);
    raft_cluster_start(c, 3);
    run_ms(c, 2000);
    assert_int_equal(raft_cluster_leader(c), 3);
    raft_cluster_start(c, 2);
    assert_repaired(c, 3, 45);
}

static void two_logs_together_cover_the_gap(void **state)
{
    struct raft_cluster *c = cluster_with_laggard(5);

    (void)state;
    raft_cluster_crash(c, 4, 0);
    commit(c, 20);
    for (raft_id id = 1; id <= 4; id++) {
        if (id < 4) {
            compact(c, id, 45);
        }
        raft_cluster_wipe_state(c, id);
    }
    raft_cluster_start(c, 5);
    assert_repaired(c, 5, 65);
}

static void a_gap_leaves_the_group_waiting_in_its_term(void **state)
{
    struct raft_cluster *c = cluster_with_laggard(3);

    (void)state;
    for (raft_id id = 1; id <= 2; id++) {
        compact(c, id, 6);
        raft_cluster_wipe_state(c, id);
    }
    raft_cluster_start(c, 3);
    run_ms(c, 3000);
    assert_int_equal(c->judge->leader_max, 1);
    assert_int_equal(status_of(c, 3).term, 1);
    assert_int_equal(status_of(c, 3).last.index, 5);
    raft_cluster_free(c);
}

static void a_deposed_leader_drops_its_uncommitted_entries(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_propose(c, 1, 30), 0);
    raft_cluster_crash(c, 1, RAFT_DISK_JOBS_MAX);
    drop_all(c);
    run_ms(c, 1000);
    commit(c, 3);
    raft_cluster_wipe_state(c, 2);
    raft_cluster_wipe_state(c, 3);
    raft_cluster_start(c, 1);
    assert_int_equal(status_of(c, 1).last.index, 31);
    assert_repaired(c, 1, 5);
}

static void the_last_state_stays_until_a_new_voter_has_one(void **state)
{
    const struct raft_config two = voters_upto(2);
    struct raft_cluster *c = cluster_with_laggard(3);

    (void)state;
    assert_int_equal(raft_cluster_propose_config(c, 1, &two), 0);
    persist(c, 1);
    deliver(c, 1, 2);
    persist(c, 2);
    drop_all(c);
    raft_cluster_wipe_state(c, 1);
    raft_cluster_wipe_state(c, 2);
    raft_cluster_start(c, 3);
    run_ms(c, 3000);
    assert_in_range(raft_cluster_leader(c), 1, 2);
    assert_int_equal(raft_config_get(c->nodes[1].raft, NULL)->voters_old_count, 0);
    assert_false(c->nodes[1].lost || c->nodes[2].lost);
    raft_cluster_free(c);
}

static void the_first_entry_is_committed_before_a_snapshot_is_wanted(void **state)
{
    struct raft_cluster *c = stopped_cluster_of(3);

    (void)state;
    for (raft_id id = 1; id <= 3; id++) {
        c->nodes[id].disk.config.w = 3;
    }
    for (raft_id id = 1; id <= 3; id++) {
        disk_entry(c, id, 1);
        raft_cluster_start(c, id);
    }
    raft_cluster_crash(c, 3, 0);
    elect(c, 1);
    raft_cluster_wipe_state(c, 3);
    run_ms(c, 1000);
    assert_false(c->nodes[3].lost);
    raft_cluster_free(c);
}

/* ---- one replica ---- */

/* Delivers a reply with one entry of `term` after index `prev`, from a log that ends
 * with that entry or at `last`. Returns the number of entries that are stored. */
static uint32_t reply_take(raft_id from, raft_index prev, raft_term term,
                           struct raft_pos last)
{
    struct raft_entry e = {
        .pos = {prev + 1, term}, .type = RAFT_ENTRY_NOOP, .time_ms = 1u << 30};
    struct raft_meta ours;

    assert_int_equal(raft_meta_get(solo.r, prev, &ours), 0);
    e.hash = raft_entry_hash(ours.hash, &e);
    RECV(RAFT_MSG_PULL_REPLY, .from = from, .term = 3 + (last.term > 3),
         .prev = ours.pos, .prev_hash = ours.hash, .entries = &e, .entries_count = 1,
         .last = last);
    return solo.up.entries_count;
}

static void only_a_newer_log_replaces_entries(void **state)
{
    (void)state;
    solo_start();
    assert_int_equal(reply_take(7, 6, 2, (struct raft_pos){20, 2}), 0);
    assert_int_equal(reply_take(7, 6, 2, (struct raft_pos){10, 3}), 0);
    assert_int_equal(reply_take(7, 6, 2, (struct raft_pos){8, 4}), 1);
    assert_int_equal(solo_status().last.index, 7);
    assert_int_equal(solo_status().term, 4);
}

static void a_committed_entry_is_not_replaced(void **state)
{
    (void)state;
    solo_start();
    assert_int_equal(reply_take(7, 5, 4, (struct raft_pos){6, 4}), 0);
    assert_int_equal(solo_status().last.index, 10);
}

static void one_source_is_asked_until_the_next_pre_vote(void **state)
{
    const struct raft_pos last = {20, 3};

    (void)state;
    solo_start();
    assert_int_equal(reply_take(7, 10, 3, last), 1);
    solo_tick_at(5000); /* A slow disk does not end the pull. */
    SENT(PRE_VOTE, "");
    solo_persist();
    assert_int_equal(solo.up.messages_count, 1);
    assert_int_equal(solo.up.messages[0].type, RAFT_MSG_PULL);
    assert_int_equal(solo.up.messages[0].prev.index, 11);
    assert_int_equal(reply_take(9, 11, 3, last), 0);
    solo_tick_at(6000);
    assert_int_equal(reply_take(9, 11, 3, last), 1);
}

static void it_pulls_only_with_a_usable_log_and_no_leader(void **state)
{
    const struct raft_event events[] = {
        {.kind = RAFT_EV_IMPAIRED, .u.impaired.is_impaired = true},
        {.kind = RAFT_EV_ROLLBACK_SUSPECTED},
        {.kind = RAFT_EV_STATE_LOST},
        {.kind = RAFT_EV_FLOOR, .u.floor.value.last = {10, 3}},
        {.kind = RAFT_EV_MESSAGE,
         .u.message =
             &(struct raft_msg){
                 .type = RAFT_MSG_HEARTBEAT, .from = 9, .to = 5, .term = 3}},
        {.kind = RAFT_EV_MESSAGE,
         .u.message =
             &(struct raft_msg){
                 .type = RAFT_MSG_TIMEOUT_NOW, .from = 9, .to = 5, .term = 3}},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(events); i++) {
        solo_start();
        assert_int_equal(solo_feed(events[i]), 0);
        solo_persist();
        assert_int_equal(reply_take(7, 10, 3, (struct raft_pos){11, 3}), 0);
    }
}

static void only_a_replica_without_a_state_offers_and_supplies(void **state)
{
    (void)state;
    solo_start();
    for (int is_lost = 0; is_lost <= 1; is_lost++) {
        RECV(RAFT_MSG_PRE_VOTE, .from = 7, .term = 4, .last = {9, 3});
        assert_false(solo.up.messages[0].granted);
        assert_int_equal(solo.up.messages[0].rejected, is_lost);
        RECV(RAFT_MSG_PULL, .from = 7, .term = 1, .prev.index = 2);
        assert_int_equal(solo.up.messages_count, is_lost);
        if (!is_lost) {
            FEED(RAFT_EV_STATE_LOST);
        }
    }
    assert_int_equal(solo.up.messages[0].prev.index, 4);
    assert_int_equal(solo.up.messages[0].entries_count, 6);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_only_state_is_elected_after_it_has_pulled),
        cmocka_unit_test(a_leader_that_loses_its_rows_supplies_its_successor),
        cmocka_unit_test(two_logs_together_cover_the_gap),
        cmocka_unit_test(a_gap_leaves_the_group_waiting_in_its_term),
        cmocka_unit_test(a_deposed_leader_drops_its_uncommitted_entries),
        cmocka_unit_test(the_last_state_stays_until_a_new_voter_has_one),
        cmocka_unit_test(the_first_entry_is_committed_before_a_snapshot_is_wanted),
        cmocka_unit_test(only_a_newer_log_replaces_entries),
        cmocka_unit_test(a_committed_entry_is_not_replaced),
        cmocka_unit_test(one_source_is_asked_until_the_next_pre_vote),
        cmocka_unit_test(it_pulls_only_with_a_usable_log_and_no_leader),
        cmocka_unit_test(only_a_replica_without_a_state_offers_and_supplies),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/pull", tests, NULL, NULL);
}
