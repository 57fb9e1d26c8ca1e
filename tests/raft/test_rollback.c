/* tests/raft/test_rollback.c - a replica recovers safely from a suspected rollback. */
#include "tests/lib/raft_cluster_fixture.h"

#include "common/base/hash.h"

static void rollback(struct raft_cluster *c, raft_id id)
{
    struct raft_event ev = {.kind = RAFT_EV_ROLLBACK_SUSPECTED};

    assert_int_equal(raft_cluster_step(c, id, &ev), 0);
    c->nodes[id].doubtful = true;
}

/* Lets time pass without proposals. */
static void idle(struct raft_cluster *c, uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i += 10) {
        pass_ms(c, 10);
        raft_cluster_settle(c);
    }
}

static void an_idle_follower_leaves_rollback(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    idle(c, 500);
    rollback(c, 3);
    assert_true(status_of(c, 3).doubtful);
    idle(c, 5000);
    assert_false(status_of(c, 3).doubtful);
    raft_cluster_free(c);
}

static void an_idle_former_leader_leaves_rollback(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    idle(c, 500);
    rollback(c, 1);
    idle(c, 5000);
    assert_false(status_of(c, 1).doubtful);
    assert_int_not_equal(raft_cluster_leader(c), 0);
    raft_cluster_free(c);
}

static void all_replicas_leave_a_simultaneous_rollback(void **state)
{
    struct raft_cluster *c = cluster_of(3);

    (void)state;
    elect(c, 1);
    idle(c, 500);
    for (raft_id id = 1; id <= 3; id++) {
        rollback(c, id);
    }
    idle(c, 5000);
    for (raft_id id = 1; id <= 3; id++) {
        assert_false(status_of(c, id).doubtful);
    }
    assert_int_not_equal(raft_cluster_leader(c), 0);
    raft_cluster_free(c);
}

static void ends_in_a_learner_and_with_w_of_all(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_config config = voters_upto(3);

    (void)state;
    elect(c, 1);
    config.w = 3;
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 500);
    rollback(c, 3);
    idle(c, 5000);
    assert_false(status_of(c, 3).doubtful);
    config = voters_upto(2);
    config.learners_count = 1;
    config.learners[0] = 3;
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 500);
    rollback(c, 3);
    idle(c, 5000);
    assert_false(status_of(c, 3).doubtful);
    raft_cluster_free(c);
}

/* A crash could otherwise lose the recovered entries again. */
static void rollback_ends_only_when_the_entries_are_durable(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_status s;

    (void)state;
    elect(c, 1);
    raft_cluster_keep(c, 3);
    assert_int_equal(raft_cluster_propose(c, 1, 5), 0);
    idle(c, 100);
    raft_cluster_crash(c, 3, 0);
    raft_cluster_roll_back(c, 3);
    raft_cluster_start(c, 3);
    for (uint32_t i = 0; i < 500; i++) {
        pass_ms(c, 10);
        for (raft_id id = 1; id <= 3; id++) {
            deliver(c, 0, id);
            s = status_of(c, 3);
            assert_true(s.doubtful || s.last_durable >= status_of(c, 1).commit);
            if (id != 3 || s.last.index <= c->nodes[3].disk.log.last || i > 400) {
                persist(c, id);
            }
        }
    }
    assert_false(status_of(c, 3).doubtful);
    raft_cluster_free(c);
}

/* Replica 3 always learns of a newer commit before its disk has the previous one. */
static void ends_on_a_disk_that_stays_behind(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    raft_index committed = 0;

    (void)state;
    elect(c, 1);
    idle(c, 100);
    for (uint32_t i = 0; i <= 20 || (i < 100 && status_of(c, 3).doubtful); i++) {
        if (i == 20) {
            committed = status_of(c, 1).commit;
            rollback(c, 3);
        }
        pass_ms(c, 10);
        assert_int_equal(raft_cluster_propose(c, 1, 1), 0);
        for (raft_id id = 1; id <= 3; id++) {
            deliver(c, 0, id);
        }
        persist(c, 1);
        persist(c, 2);
        while (status_of(c, 3).last_durable + 2 < status_of(c, 3).last.index) {
            assert_int_equal(raft_cluster_persist(c, 3, 1, false), 1);
        }
    }
    assert_false(status_of(c, 3).doubtful);
    assert_true(status_of(c, 3).last_durable >= committed);
    raft_cluster_free(c);
}

/* The restored log names a voter that is gone, and the leader's match index is too
 * high. */
static void ends_though_a_voter_of_the_copy_is_gone(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_config config = voters_upto(2);

    (void)state;
    elect(c, 1);
    raft_cluster_keep(c, 2);
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 500);
    raft_cluster_crash(c, 3, 0);
    raft_cluster_crash(c, 2, 0);
    raft_cluster_roll_back(c, 2);
    raft_cluster_start(c, 2);
    idle(c, 5000);
    assert_false(status_of(c, 2).doubtful);
    assert_int_not_equal(raft_cluster_leader(c), 0);
    raft_cluster_free(c);
}

/* Replicas after the first `voters` start without a configuration. */
static struct raft_cluster *cluster_joining(uint32_t n, uint32_t voters)
{
    struct raft_cluster *c = raft_cluster_new(1);
    const struct raft_config config = voters_upto(voters), none = {0};

    for (raft_id id = 1; id <= n; id++) {
        (void)raft_cluster_make(c, id, id <= voters ? &config : &none);
    }
    for (raft_id id = 1; id <= n; id++) {
        raft_cluster_start(c, id);
    }
    return c;
}

/* The copy predates the replica's membership, and the leader's first batch of entries
 * does not reach the configuration that adds it. */
static void a_copy_without_voters_does_not_vote(void **state)
{
    struct raft_cluster *c = cluster_joining(3, 2);
    struct raft_config config = voters_upto(3);

    (void)state;
    elect(c, 1);
    raft_cluster_keep(c, 3);
    for (uint32_t i = 0; i < 300; i++) {
        assert_int_equal(raft_cluster_propose(c, 1, 5), 0);
        raft_cluster_settle(c);
    }
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 1000);
    raft_cluster_crash(c, 2, 0);
    assert_int_equal(raft_cluster_propose(c, 1, 5), 0);
    idle(c, 100);
    raft_cluster_crash(c, 1, 0);
    raft_cluster_crash(c, 3, 0);
    raft_cluster_roll_back(c, 3);
    raft_cluster_start(c, 3);
    raft_cluster_start(c, 2);
    idle(c, 5000);
    assert_int_equal(raft_cluster_leader(c), 0);
    raft_cluster_start(c, 1);
    idle(c, 10000);
    assert_false(status_of(c, 3).doubtful);
    raft_cluster_free(c);
}

/* The replica cannot poll voters that it does not know, but one of them needs its last
 * log position. */
static void a_copy_without_voters_lets_another_end_its_rollback(void **state)
{
    struct raft_cluster *c = cluster_joining(3, 2);
    struct raft_config config = voters_upto(3);

    (void)state;
    elect(c, 1);
    raft_cluster_keep(c, 3);
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 1000);
    raft_cluster_crash(c, 3, 0);
    raft_cluster_roll_back(c, 3);
    rollback(c, 1);
    raft_cluster_start(c, 3);
    idle(c, 10000);
    assert_false(status_of(c, 1).doubtful);
    assert_false(status_of(c, 3).doubtful);
    raft_cluster_free(c);
}

/* 4 has replaced 3, which does not know that. 1 and 4 commit an entry; 1 loses it. */
static void outdated_voters_do_not_end_the_rollback(void **state)
{
    struct raft_cluster *c = cluster_joining(4, 3);
    struct raft_config config = voters_upto(3);

    (void)state;
    elect(c, 1);
    idle(c, 500);
    raft_cluster_keep(c, 1);
    raft_cluster_crash(c, 3, 0);
    config.voters[2] = 4;
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 1000);
    raft_cluster_crash(c, 2, 0);
    assert_int_equal(raft_cluster_propose(c, 1, 5), 0);
    idle(c, 100);
    raft_cluster_crash(c, 4, 0);
    raft_cluster_crash(c, 1, 0);
    raft_cluster_roll_back(c, 1);
    for (raft_id id = 1; id <= 3; id++) {
        raft_cluster_start(c, id);
    }
    idle(c, 5000);
    assert_int_equal(raft_cluster_leader(c), 0);
    raft_cluster_start(c, 4);
    idle(c, 10000);
    assert_false(status_of(c, 1).doubtful);
    raft_cluster_free(c);
}

/* Only replica 1 has the entry that makes the learner 4 a voter. */
static void ends_in_a_majority_that_lacks_a_new_voter(void **state)
{
    struct raft_cluster *c = cluster_joining(4, 3);
    struct raft_config config = voters_upto(3);

    (void)state;
    elect(c, 1);
    config.learners[config.learners_count++] = 4;
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 500);
    for (raft_id id = 2; id <= 4; id++) {
        raft_cluster_crash(c, id, 0);
    }
    config = voters_upto(4);
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 2000);
    for (raft_id id = 2; id <= 3; id++) {
        raft_cluster_start(c, id);
        rollback(c, id);
    }
    idle(c, 3000);
    assert_int_equal(raft_cluster_leader(c), 0);
    raft_cluster_start(c, 4);
    idle(c, 5000);
    assert_int_equal(raft_cluster_leader(c), 1);
    assert_false(status_of(c, 2).doubtful || status_of(c, 3).doubtful);
    raft_cluster_free(c);
}

/* ---- a single replica, step by step ---- */

static void polls_voters_and_requesters_each_heartbeat(void **state)
{
    (void)state;
    solo_start_with(&solo_joint, 77);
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
    assert_int_equal(solo.up.vote, 5); /* A vote may have been forgotten. */
    assert_true(solo.up.store_hard);
    solo_tick_at(1100);
    SENT(PRE_VOTE, "");
    for (raft_id id = 20; id < 40; id++) { /* The list is bounded. */
        RECV(RAFT_MSG_PRE_VOTE, .from = id, .term = 4);
    }
    solo_tick_at(2000);
    solo_tick_at(2050);
    assert_int_equal(solo.up.messages_count, 4 + RAFT_REPLICAS_MAX - 1);
}

/* All versions of kvd must compute the same hash. */
static uint64_t fingerprint(const raft_id *ids, size_t count)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < count; i++) {
        sum += kv_hash64_seed("", 0, ids[i]);
    }
    return sum;
}

static void vote_requests_hash_both_joint_halves(void **state)
{
    (void)state;
    solo_start_with(&solo_joint, 77);
    solo_tick_at(2000);
    assert_int_equal(solo.up.messages[0].hash,
                     fingerprint((raft_id[]){5, 7, 9, 4, 7, 8}, 6));
}

static void in_rollback_only_the_newest_log_gets_a_vote(void **state)
{
    const uint64_t ours = fingerprint(solo_three.voters, 3);
    const uint64_t fewer = fingerprint((raft_id[]){5, 9}, 2);
    const uint64_t others = fingerprint((raft_id[]){5, 9, 11}, 3);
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
        {{11, 3}, {11, 3}, ours + ours, "9 t6 yes", true}, /* W changes. */
        {{11, 3}, {11, 3}, ours + fewer, "9 t6 yes", true},
        {{11, 3}, {11, 3}, fewer, "9 t6 yes", true},
        {{11, 3}, {11, 3}, ours + others, "9 t6 no", true},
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

/* The replica may have voted for 11 in term 8, and forgotten both. */
static void the_term_of_a_new_voter_gets_no_vote(void **state)
{
    const uint64_t voters = fingerprint((raft_id[]){5, 9, 11}, 3);

    (void)state;
    solo_start_with(&solo_three, 77);
    FEED(RAFT_EV_ROLLBACK_SUSPECTED);
    RECV(RAFT_MSG_PRE_VOTE, .from = 7, .term = 4, .last = {10, 3});
    RECV(RAFT_MSG_PRE_VOTE, .from = 9, .term = 4, .last = {11, 3}, .hash = voters);
    RECV(RAFT_MSG_PRE_VOTE, .from = 11, .term = 9, .last = {11, 3}, .hash = voters);
    RECV(RAFT_MSG_VOTE, .from = 9, .term = 8, .last = {11, 3}, .hash = voters);
    assert_int_not_equal(solo.up.vote, 9);
    RECV(RAFT_MSG_VOTE, .from = 9, .term = 9, .last = {11, 3}, .hash = voters);
    assert_int_equal(solo.up.vote, 9);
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

/* ---- struct raft_floor ---- */

/* Replica 4 is a learner. All replicas restart from copies, and only that of `newest`
 * has the last committed entries. `late` still suspects its rollback. */
static struct raft_cluster *cluster_restored(raft_id newest, raft_id late)
{
    struct raft_cluster *c = cluster_joining(4, 3);
    struct raft_config config = voters_upto(3);
    struct raft_event ev = {.kind = RAFT_EV_FLOOR};

    elect(c, 1);
    config.learners[config.learners_count++] = 4;
    assert_int_equal(raft_cluster_propose_config(c, 1, &config), 0);
    idle(c, 500);
    for (raft_id id = 1; id <= 4; id++) {
        raft_cluster_keep(c, id);
    }
    assert_int_equal(raft_cluster_propose(c, 1, 5), 0);
    idle(c, 500);
    raft_cluster_keep(c, newest);
    ev.u.floor.value.last = status_of(c, newest).last;
    for (raft_id id = 1; id <= 4; id++) {
        raft_cluster_crash(c, id, 0);
        raft_cluster_roll_back(c, id);
        raft_cluster_start(c, id);
        ev.u.floor.value.must_lead = id == 4 && newest == 4;
        ev.u.floor.was_compared = id != late;
        assert_int_equal(raft_cluster_step(c, id, &ev), 0);
        assert_int_equal(status_of(c, id).doubtful, id == late);
    }
    return c;
}

static void cut_off(struct raft_cluster *c, raft_id id, bool is_cut)
{
    for (raft_id other = 1; other <= 4; other++) {
        c->blocked[id][other] = c->blocked[other][id] = is_cut;
    }
}

/* A learner leads only until a voter can take over. */
static void the_newest_copy_is_elected_first(void **state)
{
    (void)state;
    for (raft_id newest = 3; newest <= 4; newest++) {
        for (raft_id late = 0; late <= 4; late++) {
            struct raft_cluster *c = cluster_restored(newest, late);
            struct raft_pos last = status_of(c, newest).last;

            cut_off(c, newest, true);
            idle(c, 3000);
            assert_int_equal(c->judge->leader_max, last.term);
            cut_off(c, newest, false);
            idle(c, 5000);
            assert_int_equal(c->judge->leaders[last.term + 1], newest);
            assert_in_range(raft_cluster_leader(c), 1, 3);
            for (raft_id id = 1; id <= 4; id++) {
                assert_true(status_of(c, id).commit > last.index);
                assert_false(status_of(c, id).doubtful);
            }
            cut_off(c, 4, true);
            idle(c, 3000);
            assert_int_equal(status_of(c, 4).role, RAFT_FOLLOWER);
            raft_cluster_free(c);
        }
    }
}

static void a_learner_that_must_lead_has_no_vote(void **state)
{
    struct raft_cluster *c = cluster_restored(4, 0);

    (void)state;
    cut_off(c, 1, true);
    cut_off(c, 2, true);
    idle(c, 3000);
    assert_int_equal(status_of(c, 4).role, RAFT_PRE_CANDIDATE);
    cut_off(c, 2, false);
    idle(c, 3000);
    assert_in_range(raft_cluster_leader(c), 2, 3);
    raft_cluster_free(c);
}

static void a_discarded_replica_votes_only_if_nobody_is_elected(void **state)
{
    (void)state;
    solo_start();
    FEED(RAFT_EV_FLOOR, .u.floor.value = {.last = {12, 4}, .was_discarded = true});
    solo_tick_at(2000);
    RECV(RAFT_MSG_VOTE, .from = 9, .term = 6, .last = {12, 4});
    assert_int_equal(solo.up.vote, 0);
    solo_tick_at(60000);
    RECV(RAFT_MSG_VOTE, .from = 9, .term = 7, .last = {11, 4});
    assert_int_equal(solo.up.vote, 0);
    RECV(RAFT_MSG_VOTE, .from = 9, .term = 8, .last = {12, 4});
    assert_int_equal(solo.up.vote, 9);
}

static void a_log_below_the_floor_gets_no_vote(void **state)
{
    static const struct {
        struct raft_pos last;
        raft_id vote;
    } rows[] = {{{11, 4}, 0}, {{20, 3}, 0}, {{12, 4}, 9}, {{11, 5}, 9}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        solo_start();
        FEED(RAFT_EV_FLOOR, .u.floor.value.last = {12, 4});
        solo_tick_at(2000);
        assert_int_equal(solo_status().role, RAFT_FOLLOWER);
        RECV(RAFT_MSG_VOTE, .from = 9, .term = 6, .last = rows[i].last);
        assert_int_equal(solo.up.vote, rows[i].vote);
    }
}

/* Only ten reporters are considered, so a later one counts as a missing voter. */
static void a_voter_after_ten_reporters_withholds_the_vote(void **state)
{
    (void)state;
    for (raft_id voter = 17; voter <= 18; voter++) {
        const uint64_t voters = fingerprint((raft_id[]){5, 9, voter}, 3);

        solo_start();
        FEED(RAFT_EV_ROLLBACK_SUSPECTED);
        RECV(RAFT_MSG_PRE_VOTE, .from = 7, .term = 6, .last = {10, 3});
        for (raft_id id = 9; id <= 18; id++) {
            RECV(RAFT_MSG_PRE_VOTE, .from = id, .term = 6, .last = {11, 3},
                 .hash = voters);
        }
        RECV(RAFT_MSG_VOTE, .from = 9, .term = 6, .last = {11, 3}, .hash = voters);
        assert_int_equal(solo.up.vote == 9, voter == 17);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_follower_leaves_rollback),
        cmocka_unit_test(an_idle_former_leader_leaves_rollback),
        cmocka_unit_test(all_replicas_leave_a_simultaneous_rollback),
        cmocka_unit_test(ends_in_a_learner_and_with_w_of_all),
        cmocka_unit_test(rollback_ends_only_when_the_entries_are_durable),
        cmocka_unit_test(ends_on_a_disk_that_stays_behind),
        cmocka_unit_test(ends_though_a_voter_of_the_copy_is_gone),
        cmocka_unit_test(a_copy_without_voters_does_not_vote),
        cmocka_unit_test(a_copy_without_voters_lets_another_end_its_rollback),
        cmocka_unit_test(outdated_voters_do_not_end_the_rollback),
        cmocka_unit_test(ends_in_a_majority_that_lacks_a_new_voter),
        cmocka_unit_test(the_term_of_a_new_voter_gets_no_vote),
        cmocka_unit_test(polls_voters_and_requesters_each_heartbeat),
        cmocka_unit_test(vote_requests_hash_both_joint_halves),
        cmocka_unit_test(in_rollback_only_the_newest_log_gets_a_vote),
        cmocka_unit_test(rollback_ends_with_a_commit_of_the_leaders_term),
        cmocka_unit_test(the_newest_copy_is_elected_first),
        cmocka_unit_test(a_learner_that_must_lead_has_no_vote),
        cmocka_unit_test(a_discarded_replica_votes_only_if_nobody_is_elected),
        cmocka_unit_test(a_log_below_the_floor_gets_no_vote),
        cmocka_unit_test(a_voter_after_ten_reporters_withholds_the_vote),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/rollback", tests, NULL, NULL);
}
