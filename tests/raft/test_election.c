/* tests/raft/test_election.c - timers, leases, hints and who may stand. */
#include "tests/lib/raft_cluster_fixture.h"

static void follower_sleeps_until_its_deadline(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    uint64_t at = c->nodes[1].deadline_ms;

    (void)state;
    c->now_ms = at - 1;
    (void)raft_cluster_tick(c, 1);
    assert_int_equal(c->nodes[1].role, RAFT_FOLLOWER);
    assert_int_equal(c->nodes[1].deadline_ms, at);
    c->now_ms = at;
    (void)raft_cluster_tick(c, 1);
    assert_int_equal(c->nodes[1].role, RAFT_PRE_CANDIDATE);
    raft_cluster_free(c);
}

/* A disk that takes longer than the timeout: a new term each time would never win. */
static void a_campaign_waits_for_its_own_disk(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    uint64_t begin;
    raft_term term;

    (void)state;
    c->now_ms += 400;
    raft_cluster_time_out(c, 1);
    deliver(c, 1, 0);
    deliver(c, 2, 1);
    assert_int_equal(c->nodes[1].role, RAFT_CANDIDATE);
    term = c->nodes[1].term;
    begin = raft_cluster_now_ms(c, 1);
    for (int i = 0; i < 3; i++) {
        raft_cluster_time_out(c, 1);
        assert_int_equal(c->nodes[1].role, RAFT_CANDIDATE);
        assert_int_equal(c->nodes[1].term, term);
    }
    /* Now it asks; the others' disks get as much time and more. */
    begin = raft_cluster_now_ms(c, 1) - begin;
    (void)raft_cluster_persist(c, 1, 10, false);
    assert_true(c->nodes[1].deadline_ms >= raft_cluster_now_ms(c, 1) + 3 * begin);
    raft_cluster_settle(c);
    assert_int_equal(c->nodes[1].role, RAFT_LEADER);
    raft_cluster_free(c);
}

static void a_leader_heard_puts_the_election_off(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_msg m = {.type = RAFT_MSG_HEARTBEAT, .from = 1, .to = 2, .term = 1};

    (void)state;
    for (int i = 0; i < 20; i++) {
        c->now_ms += 140;
        assert_int_equal(send_msg(c, &m), 0);
        assert_in_range(c->nodes[2].deadline_ms, c->now_ms + 150, c->now_ms + 299);
        assert_int_equal(c->nodes[2].role, RAFT_FOLLOWER);
        m.round++;
    }
    raft_cluster_free(c);
}

static void different_seeds_draw_different_timeouts(void **state)
{
    struct raft_cluster *c = cluster_of(5);
    uint64_t different = 0;

    (void)state;
    for (raft_id id = 2; id <= 5; id++) {
        different += c->nodes[id].deadline_ms != c->nodes[id - 1].deadline_ms;
    }
    assert_true(different >= 3);
    raft_cluster_free(c);
}

/* A vote that was given puts the own election off; one that was refused does not. */
static void only_a_granted_vote_resets_the_timer(void **state)
{
    struct raft_cluster *c = stopped_cluster_of(3);
    struct raft_msg m = {.type = RAFT_MSG_VOTE, .from = 1, .to = 2, .term = 2};
    uint64_t before;

    (void)state;
    disk_entry(c, 2, 1);
    raft_cluster_start(c, 2);
    before = c->nodes[2].deadline_ms;
    c->now_ms += 100;
    assert_int_equal(send_msg(c, &m), 0); /* Its log is behind. */
    assert_int_equal(c->nodes[2].deadline_ms, before);
    m.term = 3;
    m.last = (struct raft_pos){1, 1};
    assert_int_equal(send_msg(c, &m), 0);
    assert_true(c->nodes[2].deadline_ms >= c->now_ms + 150);
    raft_cluster_free(c);
}

/* Sends the question to replica 2; returns whether it says yes. */
static bool is_granted(struct raft_cluster *c, struct raft_msg m,
                       enum raft_msg_type answer)
{
    const struct raft_msg *reply;

    drop_all(c);
    assert_int_equal(send_msg(c, &m), 0);
    persist(c, 2);
    reply = queued(c, 2, answer);
    return reply != NULL && reply->granted;
}

/* Whatever is asked, and whoever has the vote already: a yes that the vote does not
 * keep costs a term, a no that it would not repeat costs a round. */
static void a_pre_vote_says_what_the_vote_will_be(void **state)
{
    static const struct raft_pos lasts[] = {{0, 0}, {1, 1}, {2, 1}, {3, 1}, {1, 2}};
    uint32_t granted = 0;

    (void)state;
    for (raft_id vote = 0; vote <= 3; vote++) {
        for (raft_term term = 1; term <= 4; term++) {
            for (size_t i = 0; i < KV_ARRAY_COUNT(lasts); i++) {
                struct raft_cluster *c = stopped_cluster_of(3);
                struct raft_msg m = {.type = RAFT_MSG_PRE_VOTE,
                                     .from = 1,
                                     .to = 2,
                                     .term = term,
                                     .last = lasts[i]};
                bool would;

                disk_entry(c, 2, 1);
                disk_entry(c, 2, 1);
                c->nodes[2].disk.term = 3;
                c->nodes[2].disk.vote = vote;
                raft_cluster_start(c, 2);
                would = is_granted(c, m, RAFT_MSG_PRE_VOTE_REPLY);
                m.type = RAFT_MSG_VOTE;
                assert_int_equal(would, is_granted(c, m, RAFT_MSG_VOTE_REPLY));
                granted += would;
                raft_cluster_free(c);
            }
        }
    }
    assert_int_equal(granted, 3 * (2 + 4)); /* Of term 3 to two, of term 4 to all. */
}

static void lease_lasts_the_shortest_timeout(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    const struct raft *r;

    (void)state;
    elect(c, 1);
    r = c->nodes[2].raft;
    assert_true(raft_election_leased(r));
    c->now_ms += 149;
    (void)raft_cluster_tick(c, 2);
    assert_true(raft_election_leased(r));
    c->now_ms += 1;
    (void)raft_cluster_tick(c, 2);
    assert_false(raft_election_leased(r));
    assert_true(raft_election_leased(c->nodes[1].raft)); /* Check-quorum ends that. */
    raft_cluster_free(c);
}

static void hint_shortens_the_wait_to_half_a_heartbeat(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_event ev = {.kind = RAFT_EV_PEER_DOWN, .u.peer = 1};

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_step(c, 2, &ev), 0);
    assert_in_range(c->nodes[2].deadline_ms, c->now_ms, c->now_ms + 25);
    assert_false(raft_election_leased(c->nodes[2].raft));
    /* And again soon, because the others may get their hint later. */
    raft_cluster_time_out(c, 2);
    assert_int_equal(c->nodes[2].role, RAFT_PRE_CANDIDATE);
    assert_true(c->nodes[2].deadline_ms <= raft_cluster_now_ms(c, 2) + 75);
    raft_cluster_free(c);
}

static void prefer(struct raft_cluster *c, raft_id id, struct raft_preference p)
{
    struct raft_event ev = {.kind = RAFT_EV_PREFERENCE, .u.preference = &p};

    assert_int_equal(raft_cluster_step(c, id, &ev), 0);
}

/* Runs all three replicas for two seconds on a network without faults. */
static void run_connected(struct raft_cluster *c)
{
    for (uint32_t step = 0; step < 200; step++) {
        c->now_ms += 10;
        for (raft_id id = 1; id <= 3; id++) {
            (void)raft_cluster_tick(c, id);
            raft_cluster_settle(c);
        }
    }
}

static void only_a_majority_deposes_an_unfit_leader(void **state)
{
    const struct raft_preference against_1 = {.unfit_count = 1, .unfit = {1}};
    struct raft_cluster *c = cluster_of(3);
    raft_term term;

    (void)state;
    elect(c, 1);
    term = c->nodes[1].term;
    prefer(c, 2, against_1);
    run_connected(c);
    assert_int_equal(c->nodes[1].role, RAFT_LEADER);
    assert_int_equal(c->nodes[2].term, term);

    prefer(c, 3, against_1);
    run_connected(c);
    assert_int_equal(c->nodes[1].role, RAFT_FOLLOWER);
    assert_true(c->nodes[2].role == RAFT_LEADER || c->nodes[3].role == RAFT_LEADER);
    assert_int_equal(c->nodes[1].term, term + 1);
    raft_cluster_free(c);
}

static void a_late_replica_campaigns_after_the_others(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_event down = {.kind = RAFT_EV_PEER_DOWN, .u.peer = 1};

    (void)state;
    prefer(c, 2, (struct raft_preference){.campaigns_late = true});
    elect(c, 1);
    assert_in_range(c->nodes[2].deadline_ms - raft_cluster_now_ms(c, 2), 300, 450);
    assert_int_equal(raft_cluster_step(c, 2, &down), 0);
    assert_in_range(c->nodes[2].deadline_ms - raft_cluster_now_ms(c, 2), 150, 175);
    raft_cluster_time_out(c, 2);
    assert_int_equal(c->nodes[2].role, RAFT_PRE_CANDIDATE);
    raft_cluster_free(c);
}

static void early_and_late_timers_keep_apart(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_event down = {.kind = RAFT_EV_PEER_DOWN, .u.peer = 1};

    (void)state;
    prefer(c, 2, (struct raft_preference){.timer_part = RAFT_TIMER_EARLY});
    prefer(c, 3, (struct raft_preference){.timer_part = RAFT_TIMER_LATE});
    elect(c, 1);
    assert_in_range(c->nodes[2].deadline_ms - raft_cluster_now_ms(c, 2), 168, 187);
    assert_in_range(c->nodes[3].deadline_ms - raft_cluster_now_ms(c, 3), 224, 299);
    assert_int_equal(raft_cluster_step(c, 2, &down), 0);
    assert_int_equal(raft_cluster_step(c, 3, &down), 0);
    assert_in_range(c->nodes[2].deadline_ms - raft_cluster_now_ms(c, 2), 3, 6);
    assert_in_range(c->nodes[3].deadline_ms - raft_cluster_now_ms(c, 3), 12, 25);
    raft_cluster_free(c);
}

static void hint_about_a_follower_restarts_its_pipeline(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_event ev = {.kind = RAFT_EV_PEER_DOWN, .u.peer = 2};

    (void)state;
    elect(c, 1);
    assert_int_equal(raft_cluster_propose(c, 1, 1), 0);
    assert_int_equal(raft_cluster_step(c, 1, &ev), 0);
    assert_int_equal(c->nodes[1].role, RAFT_LEADER);
    assert_int_equal(raft_replication_find(c->nodes[1].raft, 2)->state,
                     RAFT_PROGRESS_PROBE);
    assert_int_equal(raft_replication_find(c->nodes[1].raft, 3)->state,
                     RAFT_PROGRESS_REPLICATE);
    raft_cluster_free(c);
}

static void only_voters_may_campaign(void **state)
{
    struct raft_cluster *c = raft_cluster_new(1);
    struct raft_config config = {
        .voters_count = 1, .voters = {1}, .learners_count = 1, .learners = {2}};
    const struct raft_config none = {0};

    (void)state;
    for (raft_id id = 1; id <= 3; id++) {
        (void)raft_cluster_make(c, id, id == 3 ? &none : &config);
        raft_cluster_start(c, id);
    }
    assert_true(raft_election_may_campaign(c->nodes[1].raft));
    assert_false(raft_election_may_campaign(c->nodes[2].raft));
    assert_false(raft_election_may_campaign(c->nodes[3].raft));
    (void)send_msg(c, &(struct raft_msg){
                          .type = RAFT_MSG_TIMEOUT_NOW, .from = 1, .to = 2, .term = 1});
    assert_int_equal(c->nodes[2].role, RAFT_FOLLOWER);
    raft_cluster_free(c);
}

/* Such votes are not even recorded. */
static void votes_of_non_members_are_ignored(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    raft_cluster_time_out(c, 1);
    for (raft_id from = 10; from < 200; from++) {
        struct raft_msg m = {.type = RAFT_MSG_PRE_VOTE_REPLY,
                             .from = from,
                             .to = 1,
                             .term = 1,
                             .granted = true};

        assert_int_equal(send_msg(c, &m), 0);
    }
    assert_int_equal(c->nodes[1].role, RAFT_PRE_CANDIDATE);
    raft_cluster_free(c);
}

/* The longest a leader rules without its quorum is one election timeout. */
static void leader_without_quorum_ends_in_one_timeout(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    uint64_t cut_ms;

    (void)state;
    elect(c, 1);
    raft_cluster_settle(c);
    cut_ms = raft_cluster_now_ms(c, 1);
    while (c->nodes[1].role == RAFT_LEADER) {
        drop_all(c);
        raft_cluster_time_out(c, 1); /* Exactly at its own deadlines. */
        assert_true(raft_cluster_now_ms(c, 1) <= cut_ms + 150);
    }
    raft_cluster_free(c);
}

/* A leader that hears its quorum, however late in the interval, stays. */
static void leader_with_quorum_stays(void **state)
{
    struct raft_cluster *c = cluster_of(5);

    (void)state;
    elect(c, 1);
    raft_cluster_crash(c, 4, 0);
    raft_cluster_crash(c, 5, 0);
    for (int i = 0; i < 50; i++) {
        pass_ms(c, 50);
        raft_cluster_settle(c);
        assert_int_equal(c->nodes[1].role, RAFT_LEADER);
    }
    raft_cluster_free(c);
}

static void impaired_candidate_gives_up(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_event ev = {.kind = RAFT_EV_IMPAIRED, .u.impaired.is_impaired = true};

    (void)state;
    raft_cluster_time_out(c, 1);
    assert_int_equal(raft_cluster_step(c, 1, &ev), 0);
    assert_int_equal(c->nodes[1].role, RAFT_FOLLOWER);
    for (int i = 0; i < 5; i++) {
        raft_cluster_time_out(c, 1);
        assert_int_equal(c->nodes[1].role, RAFT_FOLLOWER);
    }
    ev.u.impaired.is_impaired = false;
    assert_int_equal(raft_cluster_step(c, 1, &ev), 0);
    raft_cluster_time_out(c, 1);
    assert_int_equal(c->nodes[1].role, RAFT_PRE_CANDIDATE);
    raft_cluster_free(c);
}

/* Anybody may ask; what cannot be owed is asked for again. */
static void owes_answers_to_as_many_as_a_group_has(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_msg m = {.type = RAFT_MSG_VOTE, .to = 2, .term = 1};

    (void)state;
    c->now_ms += 400;
    for (m.from = 3; m.from < 3 + 2 * RAFT_REPLICAS_MAX; m.from++) {
        assert_int_equal(send_msg(c, &m), 0);
    }
    raft_check(c->nodes[2].raft);
    raft_cluster_free(c);
}

/* What an earlier leadership or half a snapshot has left behind means nothing to the
 * next. */
static void every_leadership_begins_alike(void **state)
{
    struct raft_cluster *c[2] = {cluster_of(3), cluster_of(3)};
    struct raft *r[2] = {c[0]->nodes[1].raft, c[1]->nodes[1].raft};

    (void)state;
    memset(r[1]->peers, 0xff, sizeof r[1]->peers);
    r[1]->term_begin = r[1]->led_since_ms = UINT64_MAX;
    r[1]->heartbeat_at_ms = r[1]->check_quorum_at_ms = UINT64_MAX;
    r[1]->read_all_at_ms = r[1]->read_trip_ms = r[1]->read_late_round = UINT64_MAX;
    r[1]->snapshot_wanted_from_ms = UINT64_MAX;
    r[1]->incoming.state = RAFT_INCOMING_RECEIVING;
    for (int i = 0; i < 2; i++) {
        c[i]->now_ms += 400;
        raft_cluster_time_out(c[i], 1);
        raft_cluster_settle(c[i]);
        assert_int_equal(c[i]->nodes[1].role, RAFT_LEADER);
    }
#define SAME(field) assert_int_equal(r[0]->field, r[1]->field)
    SAME(term_begin);
    SAME(led_since_ms);
    SAME(heartbeat_at_ms);
    SAME(check_quorum_at_ms);
    SAME(read_all_at_ms);
    SAME(read_trip_ms);
    SAME(read_late_round);
    SAME(snapshot_wanted_from_ms);
    SAME(incoming.state);
    for (uint32_t i = 0; i < 2; i++) {
        SAME(peers[i].match);
        SAME(peers[i].next);
        SAME(peers[i].round);
        SAME(peers[i].match_round);
        SAME(peers[i].active_ms);
        SAME(peers[i].moved_ms);
        SAME(peers[i].amnesiac);
        SAME(peers[i].state_lost);
        SAME(peers[i].snapshot_id);
    }
#undef SAME
    raft_cluster_free(c[0]);
    raft_cluster_free(c[1]);
}

/* ---- a single replica, step by step ---- */

static void assert_timer_reset(void)
{
    assert_in_range(solo.up.deadline_ms, solo.now_ms + 150, solo.now_ms + 299);
}

static void campaign_at(uint64_t ms)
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
        assert_int_equal(solo.up.role, RAFT_PRE_CANDIDATE);
        assert_timer_reset();
        solo.now_ms = solo.up.deadline_ms - 1;
        RECV(RAFT_MSG_PRE_VOTE_REPLY, .from = 7, .term = 4, .granted = true);
        assert_int_equal(solo.up.role, RAFT_CANDIDATE);
        assert_timer_reset();
        solo.now_ms += 149;
        RECV(RAFT_MSG_VOTE_REPLY, .from = 7, .term = 6);
        assert_int_equal(solo.up.term, 6);
        assert_int_equal(solo.up.leader, 0);
        assert_timer_reset();
        solo.now_ms += 149;
        RECV(RAFT_MSG_VOTE, .from = 7, .term = 6, .last = {10, 3});
        assert_timer_reset();
        FEED(RAFT_EV_STATE_LOST, .u.index = 5);
        solo_tick_at(3000);
        assert_int_equal(solo.up.role, RAFT_FOLLOWER);
        assert_timer_reset();
    }
}

static void election_timeout_grows_with_disk_latency(void **state)
{
    (void)state;
    solo_start();
    campaign_at(2000);
    solo_tick_at(2400);
    assert_timer_reset();
    solo_persist();
    SENT(VOTE, ASKED(4));
    assert_in_range(solo.up.deadline_ms, 3600, 4000);
    solo_tick_at(3599);
    SENT(VOTE, "");
    assert_int_equal(solo.up.role, RAFT_CANDIDATE);
    campaign_at(4000);
    solo_tick_at(6000);
    solo_persist();
    SENT(VOTE, ASKED(5));
    assert_in_range(solo.up.deadline_ms, 9000,
                    10000); /* Twenty timeouts, and jitter. */
    for (uint64_t ms = 8000; ms <= 9000; ms += 1000) { /* A rival gets them once. */
        solo_tick_at(ms);
        RECV(RAFT_MSG_PRE_VOTE, .from = 7, .term = 6, .last = {10, 3});
        assert_int_equal(solo.up.deadline_ms, 11000);
    }
}

static void peer_down_hint_shortens_timeouts_until_elected(void **state)
{
    uint64_t least = UINT64_MAX, most = 0;

    (void)state;
    for (uint64_t seed = 0; seed < 300; seed++) {
        solo_start_with(&solo_three, seed);
        RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3);
        FEED(RAFT_EV_PEER_DOWN, .u.peer = 9);
        assert_timer_reset();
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
    assert_timer_reset();
    solo_tick_at(2500);
    SENT(PRE_VOTE, "7 t5 11/4, 9 t5 11/4");
}

/* Starts replica 5, whose leader 7 is reported dead at 1000 ms. */
static void start_with_dead_leader(void)
{
    solo_start();
    RECV(RAFT_MSG_HEARTBEAT, .from = 7, .term = 3);
    FEED(RAFT_EV_PEER_DOWN, .u.peer = 7);
}

static void a_hinted_follower_yields_once_to_a_pre_candidate(void **state)
{
    uint64_t deadline_ms;

    (void)state;
    start_with_dead_leader();
    RECV(RAFT_MSG_PRE_VOTE, .from = 9, .term = 4, .last = {9, 3});
    SENT(PRE_VOTE_REPLY, "9 t3 no");
    assert_in_range(solo.up.deadline_ms, 1000, 1025);
    RECV(RAFT_MSG_PRE_VOTE, .from = 9, .term = 4, .last = {10, 3});
    SENT(PRE_VOTE_REPLY, "9 t4 yes");
    deadline_ms = solo.up.deadline_ms;
    assert_in_range(deadline_ms, 1050, 1075);

    /* A replica that never receives our replies must not delay us again. */
    solo.now_ms = 1049;
    RECV(RAFT_MSG_PRE_VOTE, .from = 9, .term = 4, .last = {10, 3});
    assert_int_equal(solo.up.deadline_ms, deadline_ms);
}

static void crossing_pre_votes_after_a_hint_do_not_split_the_vote(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_event ev = {.kind = RAFT_EV_PEER_DOWN, .u.peer = 1};
    raft_term term;

    (void)state;
    elect(c, 1);
    term = c->nodes[2].term;
    raft_cluster_crash(c, 1, 0);
    for (raft_id id = 2; id <= 3; id++) {
        assert_int_equal(raft_cluster_step(c, id, &ev), 0);
        raft_cluster_time_out(c, id);
        assert_int_equal(c->nodes[id].role, RAFT_PRE_CANDIDATE);
    }
    raft_cluster_settle(c);
    assert_int_equal(c->nodes[2].role, RAFT_LEADER);
    assert_int_equal(c->nodes[2].term, term + 1);
    raft_cluster_free(c);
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

static void damage_and_rollback_cancel_an_unsent_vote(void **state)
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

static void a_new_term_resets_match_and_round(void **state)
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

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(follower_sleeps_until_its_deadline),
        cmocka_unit_test(a_campaign_waits_for_its_own_disk),
        cmocka_unit_test(a_leader_heard_puts_the_election_off),
        cmocka_unit_test(different_seeds_draw_different_timeouts),
        cmocka_unit_test(only_a_granted_vote_resets_the_timer),
        cmocka_unit_test(a_pre_vote_says_what_the_vote_will_be),
        cmocka_unit_test(lease_lasts_the_shortest_timeout),
        cmocka_unit_test(hint_shortens_the_wait_to_half_a_heartbeat),
        cmocka_unit_test(only_a_majority_deposes_an_unfit_leader),
        cmocka_unit_test(a_late_replica_campaigns_after_the_others),
        cmocka_unit_test(early_and_late_timers_keep_apart),
        cmocka_unit_test(hint_about_a_follower_restarts_its_pipeline),
        cmocka_unit_test(only_voters_may_campaign),
        cmocka_unit_test(votes_of_non_members_are_ignored),
        cmocka_unit_test(leader_without_quorum_ends_in_one_timeout),
        cmocka_unit_test(leader_with_quorum_stays),
        cmocka_unit_test(impaired_candidate_gives_up),
        cmocka_unit_test(owes_answers_to_as_many_as_a_group_has),
        cmocka_unit_test(every_leadership_begins_alike),
        cmocka_unit_test(each_change_of_role_draws_a_timeout),
        cmocka_unit_test(election_timeout_grows_with_disk_latency),
        cmocka_unit_test(peer_down_hint_shortens_timeouts_until_elected),
        cmocka_unit_test(a_hinted_follower_yields_once_to_a_pre_candidate),
        cmocka_unit_test(crossing_pre_votes_after_a_hint_do_not_split_the_vote),
        cmocka_unit_test(a_lease_lasts_one_timeout),
        cmocka_unit_test(damage_and_rollback_cancel_an_unsent_vote),
        cmocka_unit_test(a_new_term_resets_match_and_round),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/election", tests, NULL, NULL);
}
