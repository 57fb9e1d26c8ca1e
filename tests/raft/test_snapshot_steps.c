/* tests/raft/test_snapshot_steps.c - each chunk and each answer, to the millisecond. */
#include "tests/lib/raft_cluster_fixture.h"

#define FIRST_TWO "9 #21 0+10, 9 #21 10+10"

static struct raft_snapshot snap(uint64_t id, raft_index last, uint64_t bytes)
{
    return (struct raft_snapshot){.id = id,
                                  .last = solo_base(last),
                                  .bytes = bytes,
                                  .config = solo_three,
                                  .config_index = 1};
}

/* ---- leader ---- */

static void ready(struct raft_snapshot s)
{
    FEED(RAFT_EV_SNAPSHOT_READY, .u.snapshot = &s);
}

/* The log of 9 ends before our base. */
static void start_with_laggard(void)
{
    solo_start_leading();
    RECV(RAFT_MSG_APPEND_REPLY, .from = 9, .term = 4, .rejected = true, .prev = {10, 3},
         .conflict = {2, 2});
    assert_true(solo.up.snapshot_wanted);
}

static void reply(uint64_t id, uint64_t offset, bool gap)
{
    RECV(RAFT_MSG_SNAPSHOT_REPLY, .from = 9, .term = 4, .rejected = gap,
         .chunk = {.snapshot_id = id, .offset = offset});
}

static void wanted_from(uint64_t ms)
{
    assert_false(solo.up.snapshot_wanted);
    solo_ack_at(ms - 1, 7, 11);
    assert_false(solo.up.snapshot_wanted);
    solo_ack_at(ms, 7, 11);
    assert_true(solo.up.snapshot_wanted);
}

static void only_one_between_base_and_commit_is_sent(void **state)
{
    static const struct {
        raft_index last;
        uint32_t voters;
        uint64_t bytes;
        const char *sent;
    } rows[] = {
        {3, 3, 35, ""},
        {4, 3, 35, FIRST_TWO},
        {11, 1, 35, FIRST_TWO},
        {12, 3, 35, ""},
        {8, 0, 35, ""},
        {8, 3, 1, "9 #21 0+1 done"},
        {8, 3, 20, FIRST_TWO " done"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_snapshot s = snap(21, rows[i].last, rows[i].bytes);

        start_with_laggard();
        s.config = voters_upto(rows[i].voters);
        ready(s);
        SENT(SNAPSHOT, rows[i].sent);
        if (rows[i].sent[0] == 0) {
            wanted_from(2050);
        }
    }
}

static void answers_and_silence_move_the_offsets(void **state)
{
    enum what {
        WAIT,
        STORED,
        GAP
    };
    static const struct {
        uint64_t ms;
        enum what what;
        uint64_t offset;
        const char *sent;
        uint64_t stored;
    } rows[] = {
        {2199, WAIT, 0, "", 0},
        {2200, WAIT, 0, FIRST_TWO, 0},
        {2250, GAP, 0, FIRST_TWO, 0},
        {2260, GAP, 0, "", 0},
        {2270, GAP, 20, "", 0}, /* Nothing was sent behind it. */
        {2399, WAIT, 0, "", 0},
        {2400, WAIT, 0, FIRST_TWO, 0},
        {2400, GAP, 0, FIRST_TWO, 0}, /* The same gap in what was sent again. */
        {2450, STORED, 10, "9 #21 20+10", 10},
        {2500, STORED, 10, "", 10},
        {2500, STORED, 5, "", 10},
        {2599, WAIT, 0, "", 10},
        {2600, WAIT, 0, "9 #21 10+10, 9 #21 20+10", 10},
        {2749, WAIT, 0, "", 10},
        {2749, GAP, 20, "9 #21 20+10", 10},
        {2749, GAP, 0, FIRST_TWO, 0},
        {2749, STORED, 30, "9 #21 30+5 done", 30}, /* It had more from before. */
        {2750, STORED, 35, "", 35},
        {2900, WAIT, 0, "9 #21 25+10 done", 25},
        {2900, STORED, 35, "", 35},
        {2900, GAP, 20, "9 #21 20+10, 9 #21 30+5 done", 20},
    };

    (void)state;
    start_with_laggard();
    solo_ack_at(2050, 7, 11);
    ready(snap(21, 8, 35));
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        solo_ack_at(rows[i].ms, 7, 11);
        if (rows[i].what != WAIT) {
            SENT(SNAPSHOT, "");
            reply(21, rows[i].offset, rows[i].what == GAP);
            assert_int_equal(solo_status().peers[1].active_ms, rows[i].ms);
        }
        SENT(SNAPSHOT, rows[i].sent);
        assert_int_equal(solo_status().peers[1].snapshot_stored, rows[i].stored);
        assert_int_equal(solo_status().peers[1].snapshot_bytes, 35);
    }
    RECV(RAFT_MSG_SNAPSHOT_REPLY, .from = 9, .term = 4,
         .chunk = {.snapshot_id = 21, .offset = 35, .done = true});
    assert_false(solo_status().peers[1].in_snapshot);
    assert_int_equal(solo_status().peers[1].match, 8);
    assert_int_equal(solo_status().peers[1].next, 9);
}

static void another_snapshot_begins_anew(void **state)
{
    struct raft_msg m = {.type = RAFT_MSG_SNAPSHOT_REPLY, .from = 9, .term = 4};

    (void)state;
    start_with_laggard();
    ready(snap(20, 8, 35));
    reply(20, 0, true);
    reply(20, 10, false);
    ready(snap(21, 9, 35));
    SENT(SNAPSHOT, FIRST_TWO);
    reply(20, 20, false);
    assert_int_equal(solo_status().peers[1].snapshot_stored, 0);
    reply(21, 0, true);
    SENT(SNAPSHOT, FIRST_TWO);
    m.chunk = (struct raft_chunk){.snapshot_id = 21, .offset = 36};
    assert_int_equal(solo_recv(m), KV_EPROTO);
    m.from = 8; /* A stranger. */
    assert_int_equal(solo_recv(m), 0);
    m.from = 9;
    m.term = 3;
    assert_int_equal(solo_recv(m), 0);
    FEED(RAFT_EV_SNAPSHOT_FAILED, .u.snapshot_id = 20);
    reply(21, 10, false);
    SENT(SNAPSHOT, "9 #21 20+10");
    solo.now_ms = 2020;
    FEED(RAFT_EV_SNAPSHOT_FAILED, .u.snapshot_id = 21);
    wanted_from(2070);
    ready(snap(21, 9, 35));
    reply(21, 35, false);
    solo.now_ms = 2080;
    reply(21, 0, true);
    assert_int_equal(solo.up.snapshot_bad, 21);
    assert_int_equal(solo_status().peers[1].snapshot_bytes, 0);
    wanted_from(2130);
    ready(snap(21, 9, 35));
    SENT(SNAPSHOT, FIRST_TWO);
}

static void lost(raft_index least)
{
    struct raft_msg m = solo_reply(RAFT_MSG_HEARTBEAT_REPLY, 9, 11, 1);

    m.rejected = true;
    m.conflict.index = least;
    assert_int_equal(solo_recv(m), 0);
}

static void a_lost_state_gets_one_that_reaches_far_enough(void **state)
{
    (void)state;
    solo_start_leading();
    lost(8);
    assert_int_equal(solo.up.snapshot_least, 8);
    assert_int_equal(solo_status().peers[1].next, 12);
    ready(snap(20, 7, 35));
    SENT(SNAPSHOT, "");
    ready(snap(21, 8, 35));
    SENT(SNAPSHOT, FIRST_TWO);
    lost(8);
    SENT(SNAPSHOT, "");
    assert_int_equal(solo_status().peers[1].snapshot_bytes, 35);
    lost(9);
    assert_int_equal(solo_status().peers[1].snapshot_bytes, 0);
    assert_int_equal(solo.up.snapshot_least, 9);
    wanted_from(2050);
}

/* ---- follower ---- */

static struct raft_msg piece(struct raft_snapshot s, uint64_t offset, uint32_t len)
{
    return (struct raft_msg){.type = RAFT_MSG_SNAPSHOT,
                             .from = 7,
                             .term = solo_status().term,
                             .snapshot = s,
                             .chunk = {.snapshot_id = s.id,
                                       .offset = offset,
                                       .len = len,
                                       .done = offset + len == s.bytes,
                                       .data = kv_bytes("0123456789", len)}};
}

/* Returns whether the chunk is to be stored. */
static bool takes(struct raft_snapshot s, uint64_t offset, uint32_t len)
{
    assert_int_equal(solo_recv(piece(s, offset, len)), 0);
    if (solo.up.chunk_store != NULL) {
        assert_int_equal(solo.up.chunk_store->offset, offset);
        assert_int_equal(solo.up.chunk_snapshot->id, s.id);
    }
    return solo.up.chunk_store != NULL;
}

static void stored(uint64_t id, uint64_t offset)
{
    FEED(RAFT_EV_SNAPSHOT_STORED, .u.stored = {id, offset});
}

static int installed(struct raft_snapshot s)
{
    return solo_feed(
        (struct raft_event){.kind = RAFT_EV_SNAPSHOT_INSTALLED, .u.snapshot = &s});
}

static void each_chunk_has_its_answer(void **state)
{
    const struct raft_snapshot s = snap(21, 12, 25);

    (void)state;
    solo_start();
    assert_true(takes(s, 0, 10));
    assert_false(takes(s, 11, 10));
    SENT(SNAPSHOT_REPLY, "7 #21 10+0 rejected");
    assert_false(takes(s, 9, 10));
    SENT(SNAPSHOT_REPLY, "7 #21 0+0");
    stored(20, 10);
    SENT(SNAPSHOT_REPLY, "");
    stored(21, 25);
    SENT(SNAPSHOT_REPLY, "7 #21 10+0");
    stored(21, 5);
    SENT(SNAPSHOT_REPLY, "7 #21 10+0");
    FEED(RAFT_EV_SNAPSHOT_FAILED, .u.snapshot_id = 20);
    SENT(SNAPSHOT_REPLY, "");
    FEED(RAFT_EV_SNAPSHOT_FAILED, .u.snapshot_id = 21);
    SENT(SNAPSHOT_REPLY, "7 #21 0+0 rejected");
    FEED(RAFT_EV_SNAPSHOT_FAILED, .u.snapshot_id = 21);
    SENT(SNAPSHOT_REPLY, "");
    assert_true(takes(s, 0, 10) && takes(s, 10, 10) && takes(s, 20, 5));
    stored(21, 24);
    assert_null(solo.up.install);
    stored(21, 25);
    assert_non_null(solo.up.install);
    assert_int_equal(solo.up.leader, 7);
    assert_false(takes(snap(22, 13, 25), 0, 10));
    assert_null(solo.up.install);
    assert_int_equal(installed(snap(22, 13, 25)), KV_EINVAL);
    assert_int_equal(installed(s), 0);
    SENT(SNAPSHOT_REPLY, "7 #21 25+0 done");
    assert_int_equal(solo_status().applied, 12);
    assert_false(takes(s, 0, 10));
    SENT(SNAPSHOT_REPLY, "7 #21 25+0 done");
}

static void only_an_older_one_of_the_same_leader_is_ignored(void **state)
{
    struct raft_msg m;

    (void)state;
    solo_start();
    assert_true(takes(snap(21, 12, 25), 0, 10));
    assert_false(takes(snap(22, 11, 25), 0, 10));
    assert_true(takes(snap(23, 12, 25), 0, 10));
    assert_false(takes(snap(24, 6, 25), 0, 10)); /* Late: it ends what was begun. */
    assert_true(takes(snap(23, 12, 25), 0, 10));
    m = piece(snap(22, 11, 25), 0, 10);
    m.term = 4;
    assert_int_equal(solo_recv(m), 0);
    assert_non_null(solo.up.chunk_store);
    solo_persist();
    m.term = 3;
    assert_int_equal(solo_recv(m), 0);
    assert_null(solo.up.chunk_store);
    SENT(SNAPSHOT_REPLY, "7 #0 0+0");
}

static void chunks_that_cannot_be_are_refused(void **state)
{
    struct raft_msg m[11];

    (void)state;
    solo_start();
    assert_true(takes(snap(21, 12, 25), 0, 10));
    m[0] = piece(snap(0, 12, 25), 0, 10);
    m[1] = piece(snap(22, 0, 25), 0, 10);
    m[1].snapshot.config_index = 0;
    m[2] = piece(snap(22, 12, 25), 0, 0);
    m[3] = piece(snap(22, 12, 25), 26, 1);
    m[4] = piece(snap(22, 12, 25), 16, 10);
    m[5] = piece(snap(21, 13, 25), 0, 10);
    m[6] = piece(snap(21, 12, 25), 0, 10);
    m[6].snapshot.last.pos.term = 2;
    m[7] = m[8] = m[9] = m[10] = piece(snap(22, 12, 25), 0, 10);
    m[7].snapshot.last.pos.term = 4;
    m[8].snapshot.config_index = 13;
    m[9].chunk.snapshot_id = 21;
    m[10].from = 9;
    for (size_t i = 0; i < KV_ARRAY_COUNT(m); i++) {
        assert_int_equal(solo_recv(m[i]), KV_EPROTO);
    }
    m[0] = piece(snap(1, 1, 1), 0, 1); /* The least that can be. */
    m[0].snapshot.config = voters_upto(1);
    assert_int_equal(solo_recv(m[0]), 0);
    SENT(SNAPSHOT_REPLY, "7 #1 1+0 done");
}

static void an_install_keeps_what_follows_an_equal_entry(void **state)
{
    static const struct {
        struct raft_base last;
        bool state_lost;
        int rc;
        raft_index end, commit;
    } rows[] = {
        {{.pos = {8, 3}, .hash = 1008}, false, 0, 10, 8},
        {{.pos = {8, 2}, .hash = 77}, false, 0, 8, 8},
        {{.pos = {7, 2}, .hash = 77}, true, 0, 7, 7},
        {{.pos = {8, 3}, .hash = 77}, false, KV_ECORRUPT, 10, 6},
        {{.pos = {6, 3}, .hash = 77}, true, KV_ECORRUPT, 10, 6},
        {{.pos = {5, 2}, .hash = 1005}, true, 0, 10, 6},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_snapshot s = snap(21, 0, 5);

        solo_start();
        s.last = rows[i].last;
        if (rows[i].state_lost) {
            FEED(RAFT_EV_STATE_LOST, .u.index = 5);
            assert_false(takes(snap(20, 4, 5), 0, 5));
            SENT(SNAPSHOT_REPLY, "");
        }
        assert_true(takes(s, 0, 5));
        stored(21, 5);
        assert_int_equal(installed(s), rows[i].rc);
        assert_int_equal(solo_status().last.index, rows[i].end);
        assert_int_equal(solo_status().commit, rows[i].commit);
        assert_int_equal(solo_status().applied, rows[i].rc == 0 ? s.last.pos.index : 6);
    }
}

static void one_that_the_log_overtook_is_dropped(void **state)
{
    (void)state;
    solo_start();
    assert_true(takes(snap(21, 8, 5), 0, 5));
    RECV(RAFT_MSG_APPEND, .from = 7, .term = 3, .prev = {10, 3}, .prev_hash = 1010,
         .commit = 8);
    stored(21, 5);
    assert_null(solo.up.install);
    stored(21, 5);
    SENT(SNAPSHOT_REPLY, "");
}

static void the_configuration_before_a_newer_one_is_the_snapshots(void **state)
{
    const struct raft_config two = {.voters_count = 2, .voters = {5, 7}};

    (void)state;
    for (raft_index last = 7; last <= 10; last++) {
        struct raft_snapshot s = snap(21, last, 5);
        struct raft_config_view view;

        solo_start();
        raft_config_adopt(solo.r, &two, 8);
        raft_config_adopt(solo.r, &two, 10);
        s.config_index = 7;
        assert_true(takes(s, 0, 5));
        stored(21, 5);
        assert_int_equal(installed(s), 0);
        raft_config_view_get(solo.r, &view);
        assert_int_equal(view.before_index, last == 7 ? 8 : 7);
        assert_int_equal(view.before->voters_count, last == 7 ? 2 : 3);
        assert_int_equal(view.now_index, last == 10 ? 7 : 10);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_one_between_base_and_commit_is_sent),
        cmocka_unit_test(answers_and_silence_move_the_offsets),
        cmocka_unit_test(another_snapshot_begins_anew),
        cmocka_unit_test(a_lost_state_gets_one_that_reaches_far_enough),
        cmocka_unit_test(each_chunk_has_its_answer),
        cmocka_unit_test(only_an_older_one_of_the_same_leader_is_ignored),
        cmocka_unit_test(chunks_that_cannot_be_are_refused),
        cmocka_unit_test(an_install_keeps_what_follows_an_equal_entry),
        cmocka_unit_test(one_that_the_log_overtook_is_dropped),
        cmocka_unit_test(the_configuration_before_a_newer_one_is_the_snapshots),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/snapshot_steps", tests, NULL, NULL);
}
