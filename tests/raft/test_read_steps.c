/* tests/raft/test_read_steps.c - whom a leader asks or names, and a state's age. */
#include "tests/lib/raft_cluster_fixture.h"

static void read_at(uint64_t ms, raft_id ask)
{
    solo.now_ms = ms;
    FEED(RAFT_EV_READ, .u.read = {.tag = ms, .ask = ask});
}

/* `from` answers the newest round. */
static void confirm_at(uint64_t ms, raft_id from, uint64_t stamp)
{
    struct raft_msg m = solo_reply(RAFT_MSG_HEARTBEAT_REPLY, from, 11, solo.r->round);

    solo.now_ms = ms;
    m.stamp = stamp;
    assert_int_equal(solo_recv(m), 0);
}

static void one_voter_gets_twice_the_last_trip(void **state)
{
    (void)state;
    solo_start_leading();
    read_at(2010, 7);
    SENT(HEARTBEAT, "7");
    assert_int_equal(solo.up.deadline_ms, 2012);
    confirm_at(2011, 7, 0);
    assert_int_equal(solo.up.reads_count, 1);
    assert_int_equal(solo.up.reads[0].tag, 2010);
    assert_int_equal(solo.up.reads[0].index, 11);
    assert_int_equal(solo.up.deadline_ms, 2050);
    read_at(2020, 7);
    solo_tick_at(2023);
    SENT(HEARTBEAT, "");
    solo_tick_at(2024);
    SENT(HEARTBEAT, "7, 9");
    assert_int_equal(solo.up.deadline_ms, 2050);
    confirm_at(2026, 9, 0);
    read_at(2027, 7);
    SENT(HEARTBEAT, "7, 9"); /* It was late, and has not answered since. */
    confirm_at(2028, 9, 0);
    read_at(2030, 9);
    SENT(HEARTBEAT, "9");
    assert_int_equal(solo.up.deadline_ms, 2040);
}

static void a_silent_voter_is_not_asked_alone(void **state)
{
    (void)state;
    for (uint64_t ms = 2100; ms <= 2101; ms++) {
        solo_start_leading();
        solo_ack_at(2001, 7, 11);
        solo_tick_at(2100);
        read_at(ms, 7);
        SENT(HEARTBEAT, ms == 2100 ? "7" : "7, 9");
    }
}

static void no_one_is_asked_alone_where_that_is_no_majority(void **state)
{
    static const struct raft_config rows[] = {
        {.voters_count = 4, .voters = {5, 7, 9, 11}},
        {.voters_count = 3, .voters = {5, 7, 11}, .learners_count = 1, .learners = {9}},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        solo_start_with(&rows[i], 77);
        solo_win_at(2000);
        solo_ack_at(2000, 7, 11);
        solo_ack_at(2000, 9, 11);
        read_at(2010, 9);
        SENT(HEARTBEAT, i == 0 ? "7, 9, 11" : "7, 11");
    }
}

static void the_successor_is_the_live_voter_that_holds_most(void **state)
{
    static const struct {
        raft_index of_7, of_9;
        uint64_t ms;
        raft_id to;
    } rows[] = {
        {11, 10, 2149, 7}, {11, 10, 2150, 9}, {11, 11, 2149, 7}, {10, 11, 2149, 9}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        solo_start();
        solo_win_at(2000);
        solo_ack_at(2000, 7, rows[i].of_7);
        solo_ack_at(2100, 9, rows[i].of_9);
        solo_tick_at(rows[i].ms);
        FEED(RAFT_EV_TRANSFER, .u.peer = 0);
        if (rows[i].ms == 2150) {
            SENT(TIMEOUT_NOW, "");
            solo_ack_at(2150, 9, 11);
        }
        SENT(TIMEOUT_NOW, rows[i].to == 7 ? "7" : "9");
    }
}

static void each_transfer_tells_its_target_at_once(void **state)
{
    const struct raft_event again = {.kind = RAFT_EV_TRANSFER, .u.peer = 9};

    (void)state;
    solo_start_leading();
    solo_ack_at(2010, 9, 11);
    FEED(RAFT_EV_TRANSFER, .u.peer = 7);
    SENT(TIMEOUT_NOW, "7");
    assert_int_equal(solo_feed(again), KV_EBUSY);
    solo_ack_at(2150, 9, 11);
    SENT(TIMEOUT_NOW, "7");
    solo_tick_at(2160);
    assert_int_equal(solo_feed(again), 0);
    SENT(TIMEOUT_NOW, "9");
    RECV(RAFT_MSG_APPEND_REPLY, .from = 9, .term = 4, .match = 11, .hash = 77);
    assert_false(solo_status().transferring); /* Its log is not ours. */
}

/* UINT64_MAX: not known. */
static uint64_t age_at(uint64_t ms)
{
    uint64_t age = 0;

    return raft_age_get(solo.r, ms, &age) ? age : UINT64_MAX;
}

/* A heartbeat with an echo; returns the stamp of its answer. */
static uint64_t echo_at(uint64_t ms, uint64_t stamp, raft_index fresh)
{
    solo.now_ms = ms;
    RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3, .stamp = stamp, .fresh = fresh);
    return solo.up.messages[0].stamp;
}

static void an_echo_counts_once_its_index_is_applied(void **state)
{
    uint64_t first;

    (void)state;
    solo_start();
    first = echo_at(1000, 0, 0);
    (void)echo_at(1000, first - 1, 6);
    (void)echo_at(1000, first + 1, 6); /* From the future. */
    (void)echo_at(1000, first ^ ((uint64_t)1 << 47), 6);
    (void)echo_at(1000, first ^ ((uint64_t)1 << 48), 6);
    assert_int_equal(age_at(1000), UINT64_MAX);
    (void)echo_at(1000, first, 6);
    assert_int_equal(age_at(999), 0);
    assert_int_equal(age_at(1001), 1);
    RECV(RAFT_MSG_APPEND, .from = 7, .term = 3, .prev = {10, 3}, .prev_hash = 1010,
         .commit = 10);
    assert_int_equal(echo_at(1050, first + 20, 8), first + 50);
    (void)echo_at(1060, first + 30, 9); /* One waits at a time. */
    FEED(RAFT_EV_APPLIED, .u.index = 7);
    assert_int_equal(age_at(1100), 100);
    FEED(RAFT_EV_APPLIED, .u.index = 8);
    assert_int_equal(age_at(1100), 80);
    (void)echo_at(1070, first + 40, 9);
    assert_int_equal(age_at(1100), 80);
    FEED(RAFT_EV_APPLIED, .u.index = 9);
    assert_int_equal(age_at(1100), 60);
}

static void a_stamp_is_echoed_after_the_next_round(void **state)
{
    (void)state;
    solo_start_leading();
    confirm_at(2001, 7, 41);
    confirm_at(2002, 7, 42);
    solo_tick_at(2050);
    assert_int_equal(solo.up.messages[0].stamp, 0);
    confirm_at(2051, 7, 43);
    solo_tick_at(2100);
    assert_int_equal(solo.up.messages[0].stamp, 41);
    assert_int_equal(solo.up.messages[0].fresh, 11);
}

static void a_leader_alone_is_as_fresh_as_its_last_round(void **state)
{
    const struct raft_config alone = {.voters_count = 1, .voters = {5}};

    (void)state;
    solo_start_with(&alone, 77);
    solo_tick_at(2000);
    solo_persist();
    solo_persist();
    FEED(RAFT_EV_APPLIED, .u.index = 11);
    solo_tick_at(2050);
    assert_int_equal(age_at(2060), 10);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_voter_gets_twice_the_last_trip),
        cmocka_unit_test(a_silent_voter_is_not_asked_alone),
        cmocka_unit_test(no_one_is_asked_alone_where_that_is_no_majority),
        cmocka_unit_test(the_successor_is_the_live_voter_that_holds_most),
        cmocka_unit_test(each_transfer_tells_its_target_at_once),
        cmocka_unit_test(an_echo_counts_once_its_index_is_applied),
        cmocka_unit_test(a_stamp_is_echoed_after_the_next_round),
        cmocka_unit_test(a_leader_alone_is_as_fresh_as_its_last_round),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/read_steps", tests, NULL, NULL);
}
