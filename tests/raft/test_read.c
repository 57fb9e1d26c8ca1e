/* tests/raft/test_read.c - ReadIndex rounds. */
#include "tests/lib/raft_cluster_fixture.h"

static void one_round_serves_all_that_wait(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    uint64_t before;

    (void)state;
    elect(c, 1);
    before = c->messages_sent;
    for (int i = 0; i < 10; i++) {
        assert_int_equal(raft_cluster_read(c, 1), 0);
    }
    assert_int_equal(c->messages_sent - before, 2); /* The first one's round. */
    deliver(c, 1, 2);
    deliver(c, 2, 1); /* Its answer begins the second round, for the other nine. */
    assert_true(c->reads[0].ok);
    assert_false(c->reads[1].done);
    deliver(c, 1, 2);
    deliver(c, 2, 1);
    for (int i = 1; i < 10; i++) {
        assert_true(c->reads[i].ok);
    }
    raft_cluster_free(c);
}

static void a_single_voter_answers_at_once(void **state)
{
    struct raft_cluster *c = cluster_of(1);

    (void)state;
    raft_cluster_time_out(c, 1);
    assert_int_equal(raft_cluster_read(c, 1), KV_ENOTLEADER);
    (void)raft_cluster_persist(c, 1, 1, false);
    assert_int_equal(c->nodes[1].role, RAFT_LEADER);
    assert_int_equal(raft_cluster_read(c, 1), 0);
    assert_false(c->reads[1].done); /* Its first entry is not durable. */
    persist(c, 1);
    assert_true(c->reads[1].ok);
    assert_int_equal(c->reads[1].index, 1);
    assert_int_equal(raft_cluster_read(c, 1), 0);
    assert_true(c->reads[2].ok);
    raft_cluster_free(c);
}

static void too_many_reads_are_busy(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    for (int i = 0; i < RAFT_READS_MAX; i++) {
        assert_int_equal(raft_cluster_read(c, 1), 0);
    }
    assert_int_equal(raft_cluster_read(c, 1), KV_EBUSY);
    raft_cluster_settle(c);
    for (int i = 0; i < RAFT_READS_MAX; i++) {
        assert_true(c->reads[i].ok);
    }
    raft_cluster_free(c);
}

/* A lost round is not the end: the next heartbeat is a round as well. */
static void a_lost_round_is_made_up_by_the_next_heartbeat(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_read(c, 1), 0);
    assert_int_equal(raft_cluster_read(c, 1), 0);
    drop_all(c);
    pass_ms(c, 50);
    raft_cluster_settle(c);
    assert_true(c->reads[0].ok && c->reads[1].ok);
    raft_cluster_free(c);
}

/* An AppendEntries carries the round, and its ack confirms it as well. */
static void acks_confirm_rounds(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_read(c, 1), 0);
    drop_all(c); /* The heartbeats are lost. */
    assert_int_equal(raft_cluster_propose(c, 1, 1), 0);
    deliver(c, 1, 2);
    persist(c, 2);
    deliver(c, 2, 1);
    assert_true(c->reads[0].ok);
    assert_int_equal(c->reads[0].index, 1); /* What was committed when it came. */
    raft_cluster_free(c);
}

static void every_pending_read_is_answered_when_leadership_ends(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_event ev = {.kind = RAFT_EV_IMPAIRED, .u.impaired.is_impaired = true};

    (void)state;
    elect(c, 1);
    for (int i = 0; i < RAFT_READS_MAX; i++) {
        assert_int_equal(raft_cluster_read(c, 1), 0);
    }
    assert_int_equal(raft_cluster_step(c, 1, &ev), 0);
    for (int i = 0; i < RAFT_READS_MAX; i++) {
        assert_true(c->reads[i].done && !c->reads[i].ok);
    }
    raft_cluster_free(c);
}

/* In a joint configuration a round needs a majority of each half. */
static void joint_rounds_need_both_halves(void **state)
{
    struct raft_cluster *c = raft_cluster_new(1);
    struct raft_config config = voters_upto(3);
    struct raft_config next = {.voters_count = 3, .voters = {1, 4, 5}};
    const struct raft_config none = {0};

    (void)state;
    for (raft_id id = 1; id <= 5; id++) {
        (void)raft_cluster_make(c, id, id <= 3 ? &config : &none);
        raft_cluster_start(c, id);
    }
    elect(c, 1);
    c->blocked[1][4] = c->blocked[1][5] = true;
    assert_int_equal(raft_cluster_propose_config(c, 1, &next), 0);
    raft_cluster_settle(c);
    assert_int_equal(raft_cluster_read(c, 1), 0);
    raft_cluster_settle(c);
    assert_false(c->reads[0].done);
    c->blocked[1][4] = false;
    pass_ms(c, 50);
    raft_cluster_settle(c);
    assert_true(c->reads[0].ok);
    raft_cluster_free(c);
}

/* Begins a read and returns how many messages that sent. */
static uint64_t read_costs(struct raft_cluster *c)
{
    uint64_t before = c->messages_sent;

    assert_int_equal(raft_cluster_read(c, 1), 0);
    return c->messages_sent - before;
}

static void one_of_three_is_asked_alone(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    c->reads_ask = 3;
    assert_int_equal(read_costs(c), 1);
    assert_int_equal(read_costs(c), 0); /* It waits for the next round. */
    deliver(c, 1, 3);
    deliver(c, 3, 1);
    assert_true(c->reads[0].ok);
    deliver(c, 1, 3);
    deliver(c, 3, 1);
    assert_true(c->reads[1].ok);
    raft_cluster_free(c);
}

static void all_are_asked_when_the_one_is_late(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    c->reads_ask = 3;
    assert_int_equal(read_costs(c), 1);
    drop_all(c);
    assert_true(c->nodes[1].deadline_ms <= raft_cluster_now_ms(c, 1) + 2);
    pass_ms(c, 2);
    deliver(c, 1, 2);
    deliver(c, 2, 1);
    assert_true(c->reads[0].ok);

    /* Nor is it asked alone again before it has answered. */
    assert_int_equal(read_costs(c), 2);
    raft_cluster_settle(c);
    assert_true(c->reads[1].ok);
    assert_int_equal(read_costs(c), 1);
    raft_cluster_free(c);
}

/* Late is what takes longer than twice the last round, and 2 ms. */
static void patience_follows_the_last_round(void **state)
{
    static const uint32_t trips_ms[] = {0, 1, 8, 3};
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    c->reads_ask = 3;
    for (size_t i = 0; i < KV_ARRAY_COUNT(trips_ms); i++) {
        uint64_t before;

        pass_ms(c, 50 - raft_cluster_now_ms(c, 1) % 50); /* Behind a heartbeat. */
        raft_cluster_settle(c);
        assert_int_equal(read_costs(c), 1);
        pass_ms(c, trips_ms[i]);
        raft_cluster_settle(c);
        before = c->messages_sent;
        assert_int_equal(read_costs(c), 1);
        pass_ms(c, 2 * trips_ms[i] + 1);
        assert_int_equal(c->messages_sent - before, 1);
        pass_ms(c, 1);
        assert_int_equal(c->messages_sent - before, 3);
        raft_cluster_settle(c);
    }
    raft_cluster_free(c);
}

/* Who was not heard for two heartbeats is not asked alone. */
static void who_was_silent_is_not_asked_alone(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    c->reads_ask = 3;
    for (uint32_t silent_ms = 0; silent_ms < 150; silent_ms++) {
        raft_cluster_settle(c);
        pass_ms(c, silent_ms);
        drop_all(c);
        assert_int_equal(read_costs(c), silent_ms < 100 ? 1 : 2);
    }
    raft_cluster_free(c);
}

static void nobody_is_asked_alone_where_one_is_not_enough(void **state)
{
    struct raft_cluster *c = cluster_of(5);

    (void)state;
    elect(c, 1);
    c->reads_ask = 3;
    assert_int_equal(read_costs(c), 4);
    raft_cluster_settle(c);
    c->reads_ask = 1; /* The leader itself, */
    assert_int_equal(read_costs(c), 4);
    raft_cluster_settle(c);
    c->reads_ask = 9; /* or no voter at all. */
    assert_int_equal(read_costs(c), 4);
    raft_cluster_free(c);
}

/* ---- a single replica, step by step ---- */

static void read_at(uint64_t ms, raft_id ask)
{
    solo.now_ms = ms;
    FEED(RAFT_EV_READ, .u.read = {.tag = ms, .ask = ask});
}

static void single_voter_timeout_is_twice_the_round_trip(void **state)
{
    (void)state;
    solo_start_leading();
    read_at(2010, 7);
    SENT(HEARTBEAT, "7");
    assert_int_equal(solo.up.deadline_ms, 2012);
    solo_confirm_at(2011, 7, 0);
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
    solo_confirm_at(2026, 9, 0);
    read_at(2027, 7);
    SENT(HEARTBEAT, "7, 9"); /* It was late, and has not answered since. */
    solo_confirm_at(2028, 9, 0);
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

static void no_voter_is_asked_alone_without_a_majority(void **state)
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

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_round_serves_all_that_wait),
        cmocka_unit_test(a_single_voter_answers_at_once),
        cmocka_unit_test(too_many_reads_are_busy),
        cmocka_unit_test(a_lost_round_is_made_up_by_the_next_heartbeat),
        cmocka_unit_test(acks_confirm_rounds),
        cmocka_unit_test(every_pending_read_is_answered_when_leadership_ends),
        cmocka_unit_test(joint_rounds_need_both_halves),
        cmocka_unit_test(one_of_three_is_asked_alone),
        cmocka_unit_test(all_are_asked_when_the_one_is_late),
        cmocka_unit_test(patience_follows_the_last_round),
        cmocka_unit_test(who_was_silent_is_not_asked_alone),
        cmocka_unit_test(nobody_is_asked_alone_where_one_is_not_enough),
        cmocka_unit_test(single_voter_timeout_is_twice_the_round_trip),
        cmocka_unit_test(a_silent_voter_is_not_asked_alone),
        cmocka_unit_test(no_voter_is_asked_alone_without_a_majority),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/read", tests, NULL, NULL);
}
