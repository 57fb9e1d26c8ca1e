/* tests/raft/test_transfer.c - handing leadership over. */
#include "tests/lib/raft_cluster_fixture.h"

static void leadership_moves_without_a_timeout(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_transfer(c, 1, 3), 0);
    raft_cluster_settle(c); /* No time passes. */
    assert_int_equal(raft_cluster_leader(c), 3);
    assert_int_equal(c->nodes[1].role, RAFT_FOLLOWER);
    assert_true(status_of(c, 3).by_transfer);
    assert_int_equal(raft_cluster_transfer(c, 3, 1), 0);
    raft_cluster_settle(c);
    assert_true(status_of(c, 1).by_transfer);
    assert_false(status_of(c, 3).by_transfer); /* It leads no more. */
    raft_cluster_free(c);
}

static void waits_until_the_target_has_everything(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_propose(c, 1, 3), 0);
    assert_int_equal(raft_cluster_transfer(c, 1, 2), 0);
    assert_null(queued(c, 1, RAFT_MSG_TIMEOUT_NOW));
    deliver(c, 1, 2);
    deliver(c, 2, 1);
    assert_null(queued(c, 1, RAFT_MSG_TIMEOUT_NOW)); /* Not durable there. */
    persist(c, 2);
    deliver(c, 2, 1);
    assert_non_null(queued(c, 1, RAFT_MSG_TIMEOUT_NOW));
    raft_cluster_settle(c);
    assert_int_equal(raft_cluster_leader(c), 2);
    assert_int_equal(status_of(c, 2).commit, 5);
    raft_cluster_free(c);
}

/* The word is said again with each heartbeat: it may have been lost. */
static void repeats_a_lost_timeout_now(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_transfer(c, 1, 2), 0);
    for (int ms = 0; ms < 70; ms++) {
        drop_all(c);
        pass_ms(c, 1);
        assert_true((queued(c, 1, RAFT_MSG_TIMEOUT_NOW) != NULL) ==
                    (queued(c, 1, RAFT_MSG_HEARTBEAT) != NULL));
    }
    pass_ms(c, 50);
    raft_cluster_settle(c);
    assert_int_equal(raft_cluster_leader(c), 2);
    raft_cluster_free(c);
}

static void reads_go_on_while_handing_over(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_config two = voters_upto(2);

    (void)state;
    elect(c, 1);
    c->blocked[1][2] = true;
    assert_int_equal(raft_cluster_transfer(c, 1, 2), 0);
    assert_int_equal(raft_cluster_propose(c, 1, 1), KV_ENOTLEADER);
    assert_int_equal(raft_cluster_propose_config(c, 1, &two), KV_ENOTLEADER);
    assert_int_equal(raft_cluster_read(c, 1), 0);
    raft_cluster_settle(c);
    assert_true(c->reads[0].ok);
    raft_cluster_free(c);
}

static void ends_exactly_after_an_election_timeout(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    c->blocked[1][2] = true;
    assert_int_equal(raft_cluster_transfer(c, 1, 2), 0);
    for (int i = 0; i < 149; i++) {
        pass_ms(c, 1);
        raft_cluster_settle(c);
    }
    assert_true(status_of(c, 1).transferring);
    assert_int_equal(c->nodes[1].deadline_ms, raft_cluster_now_ms(c, 1) + 1);
    pass_ms(c, 1);
    assert_false(status_of(c, 1).transferring);
    assert_int_equal(raft_cluster_transfer(c, 1, 3), 0);
    raft_cluster_free(c);
}

static void names_that_cannot_be_are_refused(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_cluster *alone = cluster_of(1);

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_transfer(c, 1, 1), KV_EINVAL);
    assert_int_equal(raft_cluster_transfer(c, 1, 9), KV_EINVAL);
    elect(alone, 1);
    assert_int_equal(raft_cluster_transfer(alone, 1, 0), KV_EBUSY);
    raft_cluster_free(alone);
    raft_cluster_free(c);
}

static void a_target_that_was_voted_out_ends_the_transfer(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_config two = voters_upto(2);

    (void)state;
    elect(c, 1);
    c->blocked[1][3] = true;
    assert_int_equal(raft_cluster_propose_config(c, 1, &two), 0);
    assert_int_equal(raft_cluster_transfer(c, 1, 3),
                     KV_EINVAL); /* Only in the old half. */
    raft_cluster_settle(c);
    assert_int_equal(raft_cluster_transfer(c, 1, 2), 0);
    raft_cluster_settle(c);
    assert_int_equal(raft_cluster_leader(c), 2);
    raft_cluster_free(c);
}

/* With W=N the transfer leaves nothing behind: the new leader commits at once. */
static void works_with_w_of_all(void **state)
{
    struct raft_cluster *c = raft_cluster_new(1);
    struct raft_config config = voters_upto(3);

    (void)state;
    config.w = 3;
    for (raft_id id = 1; id <= 3; id++) {
        (void)raft_cluster_make(c, id, &config);
        raft_cluster_start(c, id);
    }
    elect(c, 1);
    assert_int_equal(raft_cluster_transfer(c, 1, 0), 0);
    raft_cluster_settle(c);
    assert_int_not_equal(raft_cluster_leader(c), 1);
    assert_true(status_of(c, raft_cluster_leader(c)).can_read);
    raft_cluster_free(c);
}

/* ---- a single replica, step by step ---- */

static void default_target_is_the_most_current_live_voter(void **state)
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

static void each_transfer_sends_timeout_now_at_once(void **state)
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

static void timeout_now_needs_a_round_trip_before_the_deadline(void **state)
{
    (void)state;
    solo_start_leading();
    solo_ack_at(2010, 9, 11);
    FEED(RAFT_EV_TIMING, .u.timing = {150, 30, 1});
    FEED(RAFT_EV_TRANSFER, .u.peer = 7);
    SENT(TIMEOUT_NOW, "7");
    solo_ack_at(2100, 9, 11);
    SENT(TIMEOUT_NOW, "7");
    solo_ack_at(2150, 9, 11); /* The transfer ends at 2160. */
    SENT(TIMEOUT_NOW, "");
}

static void only_the_leader_may_send_timeout_now(void **state)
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

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(leadership_moves_without_a_timeout),
        cmocka_unit_test(waits_until_the_target_has_everything),
        cmocka_unit_test(repeats_a_lost_timeout_now),
        cmocka_unit_test(reads_go_on_while_handing_over),
        cmocka_unit_test(ends_exactly_after_an_election_timeout),
        cmocka_unit_test(names_that_cannot_be_are_refused),
        cmocka_unit_test(a_target_that_was_voted_out_ends_the_transfer),
        cmocka_unit_test(works_with_w_of_all),
        cmocka_unit_test(default_target_is_the_most_current_live_voter),
        cmocka_unit_test(each_transfer_sends_timeout_now_at_once),
        cmocka_unit_test(timeout_now_needs_a_round_trip_before_the_deadline),
        cmocka_unit_test(only_the_leader_may_send_timeout_now),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/transfer", tests, NULL, NULL);
}
