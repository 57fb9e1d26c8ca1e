/* tests/raft/test_election_steps.c - timers, votes and doubt of one replica. */
#include "common/base/hash.h"
#include "tests/lib/raft_cluster_fixture.h"

#define ASKED(term) "7 t" #term " 10/3, 9 t" #term " 10/3"

static const struct raft_config joint = {.voters_count = 3,
                                         .voters = {5, 7, 9},
                                         .voters_old_count = 3,
                                         .voters_old = {4, 7, 8}};

static void timer_is_new(void)
{
    assert_in_range(solo.up.deadline_ms, solo.now_ms + 150, solo.now_ms + 299);
}

static void stand_at(uint64_t ms)
{
    solo_tick_at(ms);
    RECV(RAFT_MSG_PRE_VOTE_REPLY, .from = 7, .term = solo_status().term + 1,
         .granted = true);
    assert_int_equal(solo.up.role, RAFT_CANDIDATE);
}

static void each_change_of_role_draws_a_timeout(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 50; seed++) {
        solo_start_with(&solo_three, seed);
        solo_tick_at(2000);
        SENT(PRE_VOTE, ASKED(4));
        timer_is_new();
        solo.now_ms += 149;
        RECV(RAFT_MSG_PRE_VOTE_REPLY, .from = 7, .term = 4, .granted = true);
        timer_is_new();
        solo.now_ms += 149;
        RECV(RAFT_MSG_VOTE_REPLY, .from = 7, .term = 6);
        assert_int_equal(solo.up.term, 6);
        assert_int_equal(solo.up.leader, 0);
        timer_is_new();
        solo.now_ms += 149;
        RECV(RAFT_MSG_VOTE, .from = 7, .term = 6, .last = {10, 3});
        timer_is_new();
        FEED(RAFT_EV_STATE_LOST, .u.index = 5);
        solo_tick_at(3000);
        assert_int_equal(solo.up.role, RAFT_FOLLOWER);
        timer_is_new();
    }
}

static void each_campaign_asks_and_waits_as_its_disk_did(void **state)
{
    (void)state;
    solo_start();
    stand_at(2000);
    solo_tick_at(2400);
    timer_is_new();
    solo_persist();
    SENT(VOTE, ASKED(4));
    assert_int_equal(solo.up.deadline_ms, 3600);
    solo_tick_at(3599);
    SENT(VOTE, "");
    assert_int_equal(solo.up.role, RAFT_CANDIDATE);
    stand_at(3600);
    solo_tick_at(5000);
    solo_persist();
    SENT(VOTE, ASKED(5));
    assert_int_equal(solo.up.deadline_ms, 8000); /* Twenty timeouts at most. */
}

static void a_hint_hurries_until_there_is_a_leader(void **state)
{
    uint64_t least = UINT64_MAX, most = 0;

    (void)state;
    for (uint64_t seed = 0; seed < 300; seed++) {
        solo_start_with(&solo_three, seed);
        RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3);
        FEED(RAFT_EV_PEER_DOWN, .u.peer = 9);
        timer_is_new();
        FEED(RAFT_EV_PEER_DOWN, .u.peer = 7);
        solo_tick_at(1100);
        SENT(PRE_VOTE, "7 t4 10/3 hint, 9 t4 10/3 hint");
        assert_int_equal(solo.up.leader, 0);
        least = KV_MIN(least, solo.up.deadline_ms);
        most = KV_MAX(most, solo.up.deadline_ms);
    }
    assert_int_equal(least, 1150);
    assert_int_equal(most, 1175);
    solo_win_at(2000);
    solo_tick_at(2150);
    assert_int_equal(solo.up.role, RAFT_FOLLOWER);
    FEED(RAFT_EV_PEER_DOWN, .u.peer = 0);
    timer_is_new();
    solo_tick_at(2500);
    SENT(PRE_VOTE, "7 t5 11/4, 9 t5 11/4");
}

static void a_lease_lasts_one_timeout(void **state)
{
    (void)state;
    solo_start();
    RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3);
    solo.now_ms = 1149;
    RECV(RAFT_MSG_PRE_VOTE, .from = 9, .term = 4, .last = {10, 3});
    SENT(PRE_VOTE_REPLY, "9 t3 no");
    RECV(RAFT_MSG_VOTE, .from = 9, .term = 3, .last = {10, 3});
    SENT(VOTE_REPLY, "9 t3 no");
    solo.now_ms = 1150;
    RECV(RAFT_MSG_PRE_VOTE, .from = 9, .term = 4, .last = {10, 3});
    SENT(PRE_VOTE_REPLY, "9 t4 yes");
}

static void damage_and_rollback_take_back_a_vote_not_yet_sent(void **state)
{
    const struct raft_event events[] = {
        {.kind = RAFT_EV_ROLLBACK_SUSPECTED},
        {.kind = RAFT_EV_IMPAIRED, .u.impaired.is_impaired = true}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(events); i++) {
        solo_start();
        RECV(RAFT_MSG_VOTE, .from = 9, .term = 4, .last = {10, 3});
        assert_int_equal(solo_feed(events[i]), 0);
        solo_persist();
        SENT(VOTE_REPLY, "");
        RECV(RAFT_MSG_HEARTBEAT, .from = 9, .term = 4);
        assert_int_equal(solo_feed(events[i]), 0);
        assert_int_equal(solo.up.leader, 9);
        solo_start_leading();
        assert_int_equal(solo_feed(events[i]), 0);
        assert_int_equal(solo.up.role, RAFT_FOLLOWER);
        assert_int_equal(solo.up.leader, 0);
    }
}

static void a_repair_that_fails_changes_nothing(void **state)
{
    /* The state ends before the log begins. */
    struct raft_event whole = {
        .kind = RAFT_EV_IMPAIRED,
        .u.impaired = {.applied = 2, .config_index = 2, .config = &joint}};
    raft_index index;

    (void)state;
    solo_start();
    FEED(RAFT_EV_IMPAIRED, .u.impaired.is_impaired = true);
    assert_int_equal(solo_feed(whole), KV_ECORRUPT);
    assert_true(solo_status().impaired);
    assert_false(solo.up.config_changed);
    assert_int_equal(raft_config_get(solo.r, &index)->voters_old_count, 0);
    assert_int_equal(index, 3);
    whole.u.impaired.applied = 6;
    assert_int_equal(solo_feed(whole), 0);
    assert_false(solo_status().impaired);
    assert_true(solo.up.config_changed);
    assert_int_equal(raft_config_get(solo.r, &index)->voters_old_count, 3);
}

static void a_new_term_forgets_proofs_and_rounds(void **state)
{
    (void)state;
    solo_start();
    RECV(RAFT_MSG_APPEND, .from = 7, .term = 3, .prev = {9, 3}, .prev_hash = 1009);
    RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3, .round = 30, .commit = 7);
    RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3, .round = 20);
    assert_int_equal(solo.up.messages[0].round, 30);
    RECV(RAFT_MSG_HEARTBEAT, .from = 9, .term = 4, .round = 0, .commit = 9);
    solo_persist();
    SENT(HEARTBEAT_REPLY, "9");
    assert_int_equal(solo.up.messages[0].round, 0);
    assert_int_equal(solo.up.messages[0].match, 7);
    assert_int_equal(solo.up.commit, 7);
}

static void only_the_leader_hands_over(void **state)
{
    struct raft_msg m = {.type = RAFT_MSG_TIMEOUT_NOW, .from = 9, .term = 3};

    (void)state;
    solo_start();
    RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3);
    assert_int_equal(solo_recv(m), KV_EPROTO);
    RECV(RAFT_MSG_TIMEOUT_NOW, .from = 7, .term = 2);
    assert_int_equal(solo.up.term, 3);
    RECV(RAFT_MSG_TIMEOUT_NOW, .from = 9, .term = 6);
    solo_persist();
    SENT(VOTE, "7 t7 10/3 transfer, 9 t7 10/3 transfer");
}

/* ---- doubt ---- */

static void in_rollback_all_voters_and_askers_are_asked_each_heartbeat(void **state)
{
    (void)state;
    solo_start_with(&joint, 77);
    FEED(RAFT_EV_ROLLBACK_SUSPECTED);
    SENT(PRE_VOTE, ASKED(4) ", 4 t4 10/3, 8 t4 10/3");
    RECV(RAFT_MSG_PRE_VOTE, .from = 12, .term = 4);
    RECV(RAFT_MSG_PRE_VOTE, .from = 12, .term = 4);
    RECV(RAFT_MSG_PRE_VOTE, .from = 7, .term = 4);
    solo_tick_at(1049);
    SENT(PRE_VOTE, "");
    solo_tick_at(1050);
    SENT(PRE_VOTE, ASKED(4) ", 4 t4 10/3, 8 t4 10/3, 12 t4 10/3");
    RECV(RAFT_MSG_PRE_VOTE_REPLY, .from = 9, .term = 3);
    RECV(RAFT_MSG_PRE_VOTE_REPLY, .from = 4, .term = 3);
    assert_int_equal(solo.up.vote, 0);
    RECV(RAFT_MSG_HEARTBEAT, .from = 8, .term = 3);
    assert_int_equal(solo.up.vote, 5); /* It may have been given away. */
    assert_true(solo.up.store_hard);
    solo_tick_at(1100);
    SENT(PRE_VOTE, "");
    for (raft_id id = 20; id < 40; id++) { /* Askers are noted as far as room is. */
        RECV(RAFT_MSG_PRE_VOTE, .from = id, .term = 4);
    }
    solo_tick_at(2000);
    solo_tick_at(2050);
    assert_int_equal(solo.up.messages_count, 4 + RAFT_REPLICAS_MAX - 1);
}

/* Replicas of all versions compare it. */
static uint64_t fingerprint(const raft_id *ids, size_t count)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < count; i++) {
        sum += kv_hash64_seed("", 0, ids[i]);
    }
    return sum;
}

static void requests_name_the_voters_of_both_halves(void **state)
{
    (void)state;
    solo_start_with(&joint, 77);
    solo_tick_at(2000);
    assert_int_equal(solo.up.messages[0].hash,
                     fingerprint((raft_id[]){5, 7, 9, 4, 7, 8}, 6));
}

static void in_rollback_only_the_newest_log_gets_a_vote(void **state)
{
    const uint64_t ours = fingerprint(solo_three.voters, 3);
    const struct {
        struct raft_pos of_7, of_9;
        uint64_t voters;
        const char *answer;
        bool doubtful;
    } rows[] = {
        {{10, 3}, {10, 3}, 1, "9 t6 yes", false},
        {{11, 3}, {11, 3}, ours, "9 t6 yes", true},
        {{11, 3}, {11, 3}, 0, "9 t6 yes", true},
        {{11, 3}, {11, 3}, 1, "9 t6 no", true},
        {{12, 3}, {11, 3}, ours, "9 t6 no", true},
        {{8, 4}, {12, 3}, ours, "9 t6 no", true},
        {{12, 3}, {8, 4}, ours, "9 t6 yes", true},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        solo_start();
        FEED(RAFT_EV_ROLLBACK_SUSPECTED);
        RECV(RAFT_MSG_PRE_VOTE, .from = 7, .term = 6, .last = rows[i].of_7,
             .hash = rows[i].voters);
        assert_int_equal(solo.up.term, 5);
        assert_int_equal(solo.up.leader, 0);
        RECV(RAFT_MSG_PRE_VOTE_REPLY, .from = 9, .term = 5);
        RECV(RAFT_MSG_VOTE, .from = 9, .term = 6, .last = rows[i].of_9,
             .hash = rows[i].voters);
        assert_true(solo_status().doubtful);
        solo_persist();
        SENT(VOTE_REPLY, rows[i].answer);
        assert_int_equal(solo_status().doubtful, rows[i].doubtful);
    }
}

static void rollback_ends_with_a_commit_of_the_leaders_term(void **state)
{
    static const struct {
        raft_index prev, commit, then;
        bool doubtful;
        raft_index acked; /* 0 asks the leader how much it has committed. */
    } rows[] = {
        {10, 6, 6, true, 0}, {10, 7, 6, false, 10}, {10, 6, 10, false, 10},
        {8, 9, 7, true, 8},  {8, 10, 7, true, 8},   {10, 11, 7, true, 10},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        solo_start();
        FEED(RAFT_EV_ROLLBACK_SUSPECTED);
        for (int k = 0; k < 2; k++) {
            RECV(RAFT_MSG_APPEND, .from = 7, .term = 3, .prev = {rows[i].prev, 3},
                 .prev_hash = 1000 + rows[i].prev,
                 .commit = k == 0 ? rows[i].commit : rows[i].then);
        }
        RECV(RAFT_MSG_PRE_VOTE_REPLY, .from = 9, .term = 3);
        assert_true(solo_status().doubtful);
        solo_persist();
        assert_int_equal(solo_status().doubtful, rows[i].doubtful);
        RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3);
        SENT(HEARTBEAT_REPLY, "7");
        assert_int_equal(solo.up.messages[0].match, rows[i].acked);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_change_of_role_draws_a_timeout),
        cmocka_unit_test(each_campaign_asks_and_waits_as_its_disk_did),
        cmocka_unit_test(a_hint_hurries_until_there_is_a_leader),
        cmocka_unit_test(a_lease_lasts_one_timeout),
        cmocka_unit_test(damage_and_rollback_take_back_a_vote_not_yet_sent),
        cmocka_unit_test(a_repair_that_fails_changes_nothing),
        cmocka_unit_test(a_new_term_forgets_proofs_and_rounds),
        cmocka_unit_test(only_the_leader_hands_over),
        cmocka_unit_test(in_rollback_all_voters_and_askers_are_asked_each_heartbeat),
        cmocka_unit_test(requests_name_the_voters_of_both_halves),
        cmocka_unit_test(in_rollback_only_the_newest_log_gets_a_vote),
        cmocka_unit_test(rollback_ends_with_a_commit_of_the_leaders_term),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/election_steps", tests, NULL, NULL);
}
