/* tests/raft/test_snapshot.c - chunks under loss, failures and restarts. */
#include "tests/lib/raft_cluster_fixture.h"

/* 1 leads three; 3 is cut off while the others go on and compact their logs. */
static struct raft_cluster *cluster_with_laggard(void)
{
    struct raft_cluster *c = cluster_of(3);

    elect(c, 1);
    c->blocked[1][3] = true;
    assert_int_equal(raft_cluster_propose(c, 1, 9), 0);
    raft_cluster_settle(c);
    raft_cluster_checkpoint(c, 1);
    raft_cluster_compact(c, 1, 8, true);
    return c;
}

/* The laggard is back and the leader notices. */
static void reconnect(struct raft_cluster *c)
{
    memset(c->blocked, 0, sizeof c->blocked);
    pass_ms(c, 120);
    for (int i = 0; i < 2; i++) { /* A heartbeat, and then a check. */
        deliver(c, 1, 0);
        deliver(c, 0, 1);
    }
}

static void wanted_until_one_is_ready(void **state)
{
    struct raft_cluster *c = cluster_with_laggard();

    (void)state;
    c->auto_snapshot = false;
    reconnect(c);
    assert_true(c->nodes[1].snapshot_wanted);
    (void)raft_cluster_tick(c, 1);
    assert_true(c->nodes[1].snapshot_wanted);
    raft_cluster_snapshot(c, 1, 0);
    assert_false(c->nodes[1].snapshot_wanted);
    assert_true(status_of(c, 1).peers[1].in_snapshot);
    raft_cluster_settle(c);
    pass_ms(c, 50);
    raft_cluster_settle(c);
    assert_false(status_of(c, 1).peers[1].in_snapshot);
    assert_int_equal(status_of(c, 3).commit, 10);
    raft_cluster_free(c);
}

/* After a failure it is not asked for again at once. */
static void a_failure_delays_the_next_request(void **state)
{
    struct raft_cluster *c = cluster_with_laggard();
    struct raft_event ev = {.kind = RAFT_EV_SNAPSHOT_FAILED};

    (void)state;
    c->auto_snapshot = false;
    reconnect(c);
    assert_int_equal(raft_cluster_step(c, 1, &ev), 0);
    assert_false(c->nodes[1].snapshot_wanted);
    pass_ms(c, 50);
    assert_true(c->nodes[1].snapshot_wanted);
    raft_cluster_free(c);
}

/* Each chunk behind it is answered with the same gap. */
static void a_gap_is_filled_once(void **state)
{
    struct raft_cluster *c = cluster_with_laggard();
    struct raft_msg m = {
        .type = RAFT_MSG_SNAPSHOT_REPLY, .from = 3, .to = 1, .rejected = true};
    struct raft_event ev = {.kind = RAFT_EV_MESSAGE, .u.message = &m};
    struct raft_update up;

    (void)state;
    reconnect(c);
    m.term = status_of(c, 1).term;
    m.chunk.snapshot_id = c->nodes[1].snapshot.id;
    ev.now_ms = raft_cluster_now_ms(c, 1);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(raft_step(c->nodes[1].raft, &ev, &up), 0);
        assert_int_equal(up.messages_count, i == 0 ? 2 : 0);
    }
    raft_cluster_free(c);
}

/* The receiver has all of it, and it is damaged: the sender must not send the same
 * bytes for ever. */
static void a_rejected_snapshot_is_recreated(void **state)
{
    struct raft_cluster *c = cluster_with_laggard();
    struct raft_msg m = {
        .type = RAFT_MSG_SNAPSHOT_REPLY, .from = 3, .to = 1, .rejected = true};
    struct raft_event ev = {
        .kind = RAFT_EV_MESSAGE, .now_ms = c->now_ms, .u.message = &m};
    struct raft_update up;

    (void)state;
    reconnect(c);
    m.term = status_of(c, 1).term;
    m.chunk.snapshot_id = c->nodes[1].snapshot.id;
    ev.now_ms = raft_cluster_now_ms(c, 1);
    assert_int_equal(raft_step(c->nodes[1].raft, &ev, &up), 0);
    assert_int_equal(up.snapshot_bad, 0); /* A gap: it has not got all of it yet. */
    m.rejected = false;
    m.chunk.offset = c->nodes[1].snapshot.bytes;
    assert_int_equal(raft_step(c->nodes[1].raft, &ev, &up), 0);
    m.rejected = true;
    m.chunk.offset = 0;
    ev.now_ms += 60; /* The pause after it was made is over. */
    assert_int_equal(raft_step(c->nodes[1].raft, &ev, &up), 0);
    assert_int_equal(up.snapshot_bad, c->nodes[1].snapshot.id);
    assert_false(up.snapshot_wanted); /* Not at once. */
    ev = (struct raft_event){.kind = RAFT_EV_TICK, .now_ms = ev.now_ms + 60};
    assert_int_equal(raft_step(c->nodes[1].raft, &ev, &up), 0);
    assert_int_equal(up.snapshot_bad, 0);
    assert_true(up.snapshot_wanted);
    raft_cluster_free(c);
}

/* Everything that can be lost is lost once; it arrives all the same. */
static void survives_every_single_loss(void **state)
{
    bool more = true;

    (void)state;
    for (uint64_t lost = 0; more && lost < 100; lost++) {
        struct raft_cluster *c = cluster_with_laggard();
        uint64_t seen = 0;

        reconnect(c);
        more = false;
        for (int round = 0; round < 60 && status_of(c, 3).commit < 10; round++) {
            while (c->queue_count > 0) {
                if (seen++ == lost) {
                    more = true;
                    raft_cluster_drop(c, 0);
                    continue;
                }
                raft_cluster_deliver(c, 0, false);
                persist(c, 3);
            }
            pass_ms(c, 30);
        }
        assert_int_equal(status_of(c, 3).commit, 10);
        assert_int_equal(c->nodes[3].role, RAFT_FOLLOWER);
        raft_cluster_free(c);
    }
}

/* The receiver dies at each point of the way; it starts over and arrives. */
static void survives_a_crash_at_every_step(void **state)
{
    (void)state;
    for (uint64_t at = 0; at < 14; at++) {
        struct raft_cluster *c = cluster_with_laggard();
        uint64_t seen = 0;

        reconnect(c);
        for (int round = 0; round < 80 && status_of(c, 3).commit < 10; round++) {
            while (c->queue_count > 0) {
                raft_cluster_deliver(c, 0, false);
                if (seen++ == at) {
                    raft_cluster_crash(c, 3, (uint32_t)(at % 2));
                    raft_cluster_start(c, 3);
                }
                (void)raft_cluster_persist(c, 3, 1, false);
            }
            persist(c, 3);
            pass_ms(c, 30);
        }
        assert_int_equal(status_of(c, 3).commit, 10);
        raft_cluster_free(c);
    }
}

/* The same snapshot goes on under a new leader: (id, offset) is enough. */
static void resumes_by_id_and_offset_under_a_new_leader(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_msg m = {.type = RAFT_MSG_SNAPSHOT, .from = 1, .to = 3, .term = 4};

    (void)state;
    m.snapshot = (struct raft_snapshot){.id = 5,
                                        .last = {.pos = {9, 3}, .hash = 1},
                                        .bytes = 8,
                                        .config = voters_upto(3)};
    m.chunk =
        (struct raft_chunk){.snapshot_id = 5, .len = 4, .data = kv_bytes("abcd", 4)};
    assert_int_equal(send_msg(c, &m), 0);
    persist(c, 3);
    m.from = 2;
    m.term = 5;
    m.chunk.offset = 4;
    m.chunk.done = true;
    assert_int_equal(send_msg(c, &m), 0);
    persist(c, 3);
    assert_int_equal(status_of(c, 3).base.pos.index, 9);
    assert_int_equal(status_of(c, 3).term, 5);
    raft_cluster_free(c);
}

/* Its configuration is checked before it is adopted. */
static void refuses_a_snapshot_with_an_impossible_configuration(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_msg m = {.type = RAFT_MSG_SNAPSHOT, .from = 1, .to = 3, .term = 4};

    (void)state;
    m.snapshot = (struct raft_snapshot){.id = 5, .last = {.pos = {9, 3}}, .bytes = 4};
    m.chunk = (struct raft_chunk){
        .snapshot_id = 5, .len = 4, .done = true, .data = kv_bytes("abcd", 4)};
    assert_int_equal(send_msg(c, &m), KV_EPROTO); /* There is no voter. */
    m.snapshot.config = voters_upto(3);
    m.snapshot.config.w = 1;
    assert_int_equal(send_msg(c, &m), KV_EPROTO);
    m.snapshot.config.w = 0;
    m.chunk.data.len = 3;
    assert_int_equal(send_msg(c, &m), KV_EPROTO); /* Lengths differ. */
    m.chunk.data.len = 4;
    m.chunk.done = false;
    assert_int_equal(send_msg(c, &m), KV_EPROTO); /* It is the last. */
    m.chunk.done = true;
    assert_int_equal(send_msg(c, &m), 0);
    m.snapshot.bytes = 8;
    m.chunk.done = false;
    assert_int_equal(send_msg(c, &m), KV_EPROTO); /* The same id, another content. */
    raft_cluster_free(c);
}

static void an_install_that_nobody_asked_for_is_refused(void **state)
{
    struct raft_cluster *c = cluster_of(3);
    struct raft_snapshot s = {
        .id = 5, .last = {.pos = {9, 3}}, .config = voters_upto(3)};
    struct raft_event ev = {.kind = RAFT_EV_SNAPSHOT_INSTALLED, .u.snapshot = &s};

    (void)state;
    assert_int_equal(raft_cluster_step(c, 1, &ev), KV_EINVAL);
    assert_int_equal(status_of(c, 1).base.pos.index, 0);
    raft_cluster_free(c);
}

/* ---- a single leader, step by step ---- */

#define FIRST_TWO "9 #21 0+10, 9 #21 10+10"

static struct raft_snapshot snap(uint64_t id, raft_index last, uint64_t bytes)
{
    return (struct raft_snapshot){.id = id,
                                  .last = solo_base(last),
                                  .bytes = bytes,
                                  .config = solo_three,
                                  .config_index = 1};
}

static void ready(struct raft_snapshot s)
{
    FEED(RAFT_EV_SNAPSHOT_READY, .u.snapshot = &s);
}

/* The log of 9 ends before the leader's base. */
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

static void only_a_snapshot_between_base_and_commit_is_sent(void **state)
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

static void replies_and_timeouts_move_the_offsets(void **state)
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
        {2200, WAIT, 0, "9 #21 19+1", 0},
        {2250, GAP, 0, FIRST_TWO, 0},
        {2260, GAP, 0, "", 0},
        {2270, GAP, 20, "", 0}, /* Nothing was sent after it. */
        {2399, WAIT, 0, "", 0},
        {2400, WAIT, 0, "9 #21 19+1", 0},
        {2400, GAP, 0, FIRST_TWO, 0}, /* The same gap in what was sent again. */
        {2450, STORED, 10, "9 #21 20+10", 10},
        {2500, STORED, 10, "", 10},
        {2500, STORED, 5, "", 10},
        {2599, WAIT, 0, "", 10},
        {2600, WAIT, 0, "9 #21 29+1", 10},
        {2749, WAIT, 0, "", 10},
        {2749, GAP, 20, "9 #21 20+10", 10},
        {2749, GAP, 0, FIRST_TWO, 0},
        {2749, STORED, 30, "9 #21 30+5 done", 30}, /* A resumed transfer. */
        {2750, STORED, 35, "", 35},
        {2900, WAIT, 0, "9 #21 34+1 done", 34},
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

static void a_new_snapshot_restarts_the_transfer(void **state)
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
    m.from = 8; /* Not a member. */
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

static void a_lost_state_gets_a_recent_enough_snapshot(void **state)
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

/* ---- a single follower, step by step ---- */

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

static void each_chunk_gets_a_reply(void **state)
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

static void only_an_older_snapshot_of_the_same_leader_is_ignored(void **state)
{
    struct raft_msg m;

    (void)state;
    solo_start();
    assert_true(takes(snap(21, 12, 25), 0, 10));
    assert_false(takes(snap(22, 11, 25), 0, 10));
    assert_true(takes(snap(23, 12, 25), 0, 10));
    assert_false(takes(snap(24, 6, 25), 0, 10)); /* Aborts the transfer. */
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

static void malformed_chunks_are_refused(void **state)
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
    m[0] = piece(snap(1, 1, 1), 0, 1); /* The smallest valid snapshot. */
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

static void a_snapshot_that_the_log_overtook_is_dropped(void **state)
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
        cmocka_unit_test(wanted_until_one_is_ready),
        cmocka_unit_test(a_failure_delays_the_next_request),
        cmocka_unit_test(a_gap_is_filled_once),
        cmocka_unit_test(a_rejected_snapshot_is_recreated),
        cmocka_unit_test(survives_every_single_loss),
        cmocka_unit_test(survives_a_crash_at_every_step),
        cmocka_unit_test(resumes_by_id_and_offset_under_a_new_leader),
        cmocka_unit_test(refuses_a_snapshot_with_an_impossible_configuration),
        cmocka_unit_test(an_install_that_nobody_asked_for_is_refused),
        cmocka_unit_test(only_a_snapshot_between_base_and_commit_is_sent),
        cmocka_unit_test(replies_and_timeouts_move_the_offsets),
        cmocka_unit_test(a_new_snapshot_restarts_the_transfer),
        cmocka_unit_test(a_lost_state_gets_a_recent_enough_snapshot),
        cmocka_unit_test(each_chunk_gets_a_reply),
        cmocka_unit_test(only_an_older_snapshot_of_the_same_leader_is_ignored),
        cmocka_unit_test(malformed_chunks_are_refused),
        cmocka_unit_test(an_install_keeps_what_follows_an_equal_entry),
        cmocka_unit_test(a_snapshot_that_the_log_overtook_is_dropped),
        cmocka_unit_test(the_configuration_before_a_newer_one_is_the_snapshots),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/snapshot", tests, NULL, NULL);
}
