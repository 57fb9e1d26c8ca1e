/* tests/server/test_reconcile_steps.c - a leader brings its group to what the map
 * wants, step by step; what it tells of that, and what others make of it. */
#include "server/cluster/rollback_detect.h"
#include "tests/server/scene.h"

enum {
    LARGE = 100000000,
};

static void say_news(const struct peer_status_group *g)
{
    say("group %u flags=%u w=%u bytes=%llu copied=%llu age=%u still=%u", g->group,
        g->flags, g->w, LLU(g->bytes), LLU(g->copied), g->age_ms, g->still_ms);
    say_list("voters", g->voters, g->voters_count);
    say("\n");
}

static void news_are(group_id id, bool is_fresh)
{
    struct peer_status_group g;

    assert_int_equal(status_broadcast_of_group(self, id, &g), is_fresh);
    say_news(&g);
}

static void say_moves(void)
{
    group_id id = 0;
    struct move m;

    while (moves_next(self, &id, &m)) {
        assert_int_equal(id, m.told.group + 1);
        say("r%u %.*s %llu/%llu age=%u still=%u", m.told.group, TEXT(m.told.state),
            LLU(m.told.copied), LLU(m.told.bytes), m.told.age_ms, m.told.still_ms);
        say_list("from", m.told.from, m.told.from_count);
        say_list("to", m.told.to, m.told.to_count);
        say("%s%.*s\n", m.told.why.len > 0 ? " " : "", TEXT(m.told.why));
    }
}

static void look(void)
{
    after(RECONCILE_LOOK_MS, reconcile_tick);
}

/* The group is to go from node 1 to node 4; its leader has had its first look. */
static struct group *moving(const char *learners)
{
    struct group *g = leads(FAR, "123", learners);

    wants(FAR, "234");
    g->meta.rows_bytes = LARGE;
    reconcile_leading(self, FAR);
    look();
    said_forget();
    return g;
}

static void a_group_follows_the_map_in_steps(void **state)
{
    struct group *g = leads(FAR, "123", "");

    (void)state;
    wants(FAR, "234")->since = 18;
    g->map_epoch = 17;
    assert_int_equal(reconcile_deadline_ms(self), UINT64_MAX);
    reconcile_map_changed(self);
    look(); /* It learns what is committed. */
    said("touched 70\n");
    assert_int_equal(reconcile_deadline_ms(self), self->now_ms + RECONCILE_LOOK_MS);
    after(RECONCILE_LOOK_MS - 1, reconcile_tick);
    said("");
    after(1, reconcile_tick);
    said("group 70 proposes for 17: map 20\n"
         "touched 70\n");
    look(); /* That is on its way. */
    said("touched 70\n");
    g->map_epoch = 18;
    look();
    said("group 70 proposes w=0 voters=[11 12 13] learners=[14]\n"
         "info: group=70 node=2 voters=3 learners=1 members=follow_map\n"
         "touched 70\n");
    (void)leads(FAR, "123", "4");
    assert_true(reconcile_are_changing(self, FAR));
    assert_int_equal(reconcile_moving(self), 1);
    look();
    said("tell all\n"
         "group 70 proposes w=0 voters=[12 13 14] learners=[]\n"
         "info: group=70 node=2 voters=3 learners=0 members=follow_map\n"
         "touched 70\n");
    g = leads(FAR, "234", "");
    g->config_index = 101;
    look();
    said("touched 70\n");
    assert_false(reconcile_have_followed(self, FAR));
    g->config_index = 100;
    look();
    said("tell all\n"
         "touched 70\n");
    assert_true(reconcile_have_followed(self, FAR));
    assert_false(reconcile_are_changing(self, FAR));
    assert_int_equal(reconcile_moving(self), 0);
    assert_int_equal(reconcile_deadline_ms(self), UINT64_MAX);
    news_are(FAR, true);
    said("group 70 flags=1 w=0 bytes=0 copied=0 age=0 still=0 voters=[12 13 14]\n");
}

static void the_map_is_proposed_again_when_it_may_be_lost(void **state)
{
    struct group *g = moving("");

    (void)state;
    g->map_epoch = 3;
    scene.answer = KV_EBUSY;
    look();
    scene.answer = 0;
    look();
    look();
    said("group 70 proposes for 3: map 20\n"
         "touched 70\n"
         "group 70 proposes for 3: map 20\n"
         "touched 70\n"
         "touched 70\n");
    g->map_epoch = 4; /* An older one came between. */
    look();
    said("group 70 proposes for 4: map 20\n"
         "touched 70\n");
    self->map.epoch++;
    look();
    said("group 70 proposes for 4: map 21\n"
         "touched 70\n");
    g->status.term++;
    look();
    look();
    said("touched 70\n"
         "group 70 proposes for 4: map 21\n"
         "touched 70\n");
}

static void meta_waits_for_the_very_map(void **state)
{
    struct group *g = leads(NODE_META_GROUP, "123", "");

    (void)state;
    mapped(1)->gone = 5;
    mapped(4)->gone = 1;
    g->map_epoch = EPOCH - 1;
    reconcile_leading(self, NODE_META_GROUP);
    look();
    said_forget();
    look();
    said("group 0 waits not for 5\n"
         "group 0 waits not for 1\n"
         "touched 0\n");
    mapped(1)->gone = mapped(4)->gone = 0;
    g->map_epoch = EPOCH;
    scene.answer = KV_EBUSY;
    look();
    scene.answer = 0;
    look();
    said("group 0 proposes w=0 voters=[11 12 13] learners=[14]\n"
         "touched 0\n"
         "group 0 proposes w=0 voters=[11 12 13] learners=[14]\n"
         "info: group=0 node=2 voters=3 learners=1 members=change\n"
         "touched 0\n");
}

/* With `peer` as node 4, and so long after its last answer: does it get its vote? */
static bool gets_vote(struct raft_peer_status peer, uint64_t quiet_ms)
{
    struct group *g = leads(FAR, "123", "4");
    bool gets;

    peer.id = 14;
    peer.active_ms =
        quiet_ms == UINT64_MAX ? 0 : self->now_ms + RECONCILE_LOOK_MS - quiet_ms;
    g->status.peers[2] = peer;
    look();
    gets = strstr(said_text, "voters=[12 13 14] learners=[]") != NULL;
    said_forget();
    return gets;
}

static void only_a_replica_that_has_caught_up_gets_a_vote(void **state)
{
    static const struct {
        struct raft_peer_status peer;
        uint64_t quiet_ms;
        bool gets;
    } rows[] = {
        {{.match = 100, .has_state = true}, RECONCILE_LIVE_MS - 1, true},
        {{.match = 100, .has_state = true}, RECONCILE_LIVE_MS, false},
        {{.match = 100, .has_state = true}, UINT64_MAX, false},
        {{.match = 99, .has_state = true}, 0, false},
        {{.match = 100}, 0, false},
        {{.match = 100, .has_state = true, .in_snapshot = true}, 0, false},
        {{.match = 100, .has_state = true, .amnesiac = true}, 0, false},
    };
    struct group *g = moving("4");

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(gets_vote(rows[i].peer, rows[i].quiet_ms), rows[i].gets);
    }
    (void)leads(FAR, "123", "4");
    g->status.applied = 99; /* The leader itself lags. */
    g->status.can_read = false;
    look();
    g->status.applied = 100;
    g->status.can_read = true;
    look();
    said("touched 70\n"
         "touched 70\n");
    g->status.peers[1].match = 0; /* The leader and the newcomer are a majority. */
    look();
    said("group 70 proposes w=0 voters=[12 13 14] learners=[]\n"
         "info: group=70 node=2 voters=3 learners=0 members=follow_map\n"
         "touched 70\n");
}

static void nothing_is_done_before_there_is_a_map_of_members(void **state)
{
    (void)state;
    (void)moving("");
    for (int i = 0; i < 3; i++) {
        self->phase = i == 0 ? NODE_STOPPING : NODE_RUNNING;
        self->map_known = i != 1;
        self->map.level = i == 2 ? LEVEL_FIRST : LEVEL_MEMBERS;
        look();
        assert_int_equal(reconcile_deadline_ms(self), UINT64_MAX);
        assert_int_equal(reconcile_moving(self), i == 0);
        assert_int_equal(reconcile_are_changing(self, FAR), i == 0);
    }
    said("");
    self->map.level = LEVEL_MEMBERS;
    assert_true(reconcile_deadline_ms(self) <= self->now_ms);
    assert_int_equal(reconcile_moving(self), 1);
    look();
    said("group 70 proposes w=0 voters=[11 12 13] learners=[14]\n"
         "info: group=70 node=2 voters=3 learners=1 members=follow_map\n"
         "touched 70\n");
}

static void a_leader_measures_how_far_the_copy_is(void **state)
{
    struct group *g = leads(FAR, "123", "4");
    struct raft_peer_status *p = &g->status.peers[2];

    (void)state;
    wants(FAR, "234");
    g->meta.rows_bytes = LARGE;
    *p = (struct raft_peer_status){.id = 14, .in_snapshot = true};
    reconcile_leading(self, FAR);
    look();
    look();
    say_moves();
    said("tell all\n"
         "touched 70\n"
         "touched 70\n"
         "r70 copying 0/100000000 age=200 still=200 from=[1] to=[4]\n");
    p->snapshot_bytes = 800;
    p->snapshot_stored = 200;
    look();
    say_moves();
    look();
    say_moves();
    said("touched 70\n"
         "r70 copying 25000000/100000000 age=400 still=0 from=[1] to=[4]\n"
         "touched 70\n"
         "r70 copying 25000000/100000000 age=600 still=200 from=[1] to=[4]\n");
    *p = (struct raft_peer_status){.id = 14,
                                   .match = 10}; /* What is told never shrinks. */
    look();
    say_moves();
    p->match = 75;
    look();
    say_moves();
    said("touched 70\n"
         "r70 copying 25000000/100000000 age=800 still=0 from=[1] to=[4]\n"
         "touched 70\n"
         "r70 copying 75000000/100000000 age=1000 still=0 from=[1] to=[4]\n");
    assert_int_equal(moves_bytes_copied(self), LARGE / 4 * 3);
    p->match = 100;
    look();
    p->match = g->status.commit = 120; /* It merely keeps up. */
    look();
    g->meta.rows_bytes = LARGE / 2;
    say_moves();
    said("touched 70\n"
         "touched 70\n"
         "r70 copying 50000000/50000000 age=1400 still=200 from=[1] to=[4]\n");
    g->status.term++;
    look();
    say_moves();
    said("touched 70\n"
         "r70 copying 50000000/50000000 age=0 still=0 from=[1] to=[4]\n");
    assert_int_equal(moves_bytes_copied(self), LARGE + LARGE / 2);
}

/* Does FAR wait, if this is told of another group that is to go to node 4? */
static bool waits_for(const char *voters, struct peer_status_group other)
{
    struct desired_config wish;
    bool is_turn;

    hears_of(voters, other);
    assert_true(desired_config_of(&self->map, FAR, NULL, 0, &wish));
    is_turn = moves_look(self, FAR, &wish);
    said_forget();
    return !is_turn;
}

static void two_large_groups_at_a_time_are_copied(void **state)
{
    typedef struct peer_status_group told;
    const uint64_t small = step_size(MOVES_SMALL_BYTES);
    struct group *g;

    (void)state;
    wants(1, "234");
    wants(2, "234");
    wants(3, "123");
    g = moving("");
    wants(99, "234");
    assert_false(waits_for("123", (told){.group = 1, .bytes = LARGE}));
    assert_false(waits_for("12", (told){.group = 3, .bytes = LARGE}));
    assert_false(waits_for("123", (told){.group = 2, .bytes = small}));
    assert_true(waits_for("123", (told){.group = 2, .bytes = small + 1}));
    assert_true(waits_for(
        "123", (told){.group = 2, .bytes = LARGE, .still_ms = MOVES_STUCK_MS - 1}));
    assert_false(waits_for(
        "123", (told){.group = 2, .bytes = LARGE, .still_ms = MOVES_STUCK_MS}));
    assert_false(waits_for("234", (told){.group = 2, .bytes = LARGE}));
    assert_false(waits_for("123", (told){.group = 99, .bytes = LARGE}));
    assert_true(waits_for(
        "123", (told){.group = 99, .bytes = LARGE, .flags = PEER_STATUS_COPYING}));
    look();
    news_are(FAR, true);
    said("touched 70\n"
         "group 70 flags=8 w=0 bytes=100000000 copied=0 age=0 still=0 voters=[11 12 "
         "13]\n");
    g->meta.rows_bytes = small;
    assert_false(waits_for("123", (told){.group = 1, .bytes = LARGE}));
    (void)moving("4"); /* One that is being copied goes on. */
    assert_false(waits_for("123", (told){.group = 1, .bytes = LARGE}));
    (void)moving("");
    self->now_ms += STATUS_BROADCAST_FRESH_MS;
    assert_false(waits_for("123", (told){.group = 1, .bytes = LARGE}));
}

static void stands_for(uint32_t still_ms)
{
    hears_of("123", (struct peer_status_group){.group = FAR,
                                               .flags = PEER_STATUS_COPYING,
                                               .bytes = 900,
                                               .copied = 300,
                                               .age_ms = 77777,
                                               .still_ms = still_ms});
    say_moves();
}

static void a_move_that_stands_says_why(void **state)
{
    (void)state;
    wants(FAR, "234");
    stands_for(MOVES_SLOW_MS - 1);
    stands_for(MOVES_SLOW_MS);
    said("r70 copying 300/900 age=77777 still=59999 from=[1] to=[4]\n"
         "r70 stuck 300/900 age=77777 still=60000 from=[1] to=[4] no cause is "
         "known. Read the log of the group's leader\n");
    scene.is_full = true;
    stands_for(MOVES_STUCK_MS - 1);
    stands_for(MOVES_STUCK_MS);
    said("r70 copying 300/900 age=77777 still=9999 from=[1] to=[4]\n"
         "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 2 is full. "
         "Free space\n");
    scene.peers[4].blank = 0xe4;
    scene.peers[4].silent_ms = STATUS_BROADCAST_FRESH_MS - 1;
    hears(4, (struct peer_status){.epoch = EPOCH, .is_full = true});
    stands_for(MOVES_STUCK_MS);
    scene.peers[4].silent_ms++;
    stands_for(MOVES_STUCK_MS);
    is_down(4, STATUS_BROADCAST_FRESH_MS);
    stands_for(MOVES_STUCK_MS);
    mapped(4)->state = MAP_JOINING;
    stands_for(MOVES_STUCK_MS);
    said("r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 is full. "
         "Free space\n"
         "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 is down. "
         "Start it\n"
         "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 has an "
         "empty disk. Replace it\n"
         "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 has not "
         "come yet. Start it\n");
    self->now_ms += MOVES_STUCK_MS - 1;
    say_moves();
    self->now_ms++;
    say_moves();
    said("r70 copying 300/900 age=77777 still=9999 from=[1] to=[4]\n"
         "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] the group has no "
         "leader. Start the nodes that are down\n");
    self->map.level = LEVEL_MEMBERS; /* Nobody tells news there. */
    say_moves();
    self->map.level = LEVEL_FIRST;
    say_moves();
    said("r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 has not "
         "come yet. Start it\n");
}

static void each_group_that_differs_from_the_map_is_a_move(void **state)
{
    typedef struct peer_status_group told;

    (void)state;
    for (group_id id = 1; id <= 8; id++) {
        wants(id, id == 8 ? "12" : "123");
    }
    hears_of("123", (told){.group = NODE_META_GROUP});
    hears_of("123", (told){.group = 1});
    hears_of("1234", (told){.group = 2});
    hears_of("123", (told){.group = 3, .flags = PEER_STATUS_JOINT});
    hears_of("349", (told){.group = 4});
    hears_of("124", (told){.group = 5});
    (void)holds(5, "123"); /* It is further than the news. */
    hears_of("124", (told){.group = 6});
    (void)holds(6, "124");
    hears_of("1", (told){.group = 8});
    say_moves();
    said("r0 waiting 0/0 age=0 still=0 from=[] to=[4]\n"
         "r2 voting 0/0 age=0 still=0 from=[4] to=[]\n"
         "r3 voting 0/0 age=0 still=0 from=[] to=[]\n"
         "r4 waiting 0/0 age=0 still=0 from=[4] to=[1 2]\n"
         "r6 waiting 0/0 age=0 still=0 from=[4] to=[3]\n"
         "r8 waiting 0/0 age=0 still=0 from=[] to=[2]\n");
    assert_int_equal(moves_replicas_missing(self), 2 + 1 + 1 + 2);
    self->map_known = false;
    say_moves();
    assert_int_equal(moves_replicas_missing(self), 0);
}

static void news_are_fresh_for_a_while(void **state)
{
    struct group *g;

    (void)state;
    wants(FAR, "123");
    assert_int_equal(status_broadcast_age_ms(self, FAR), BEGIN_MS - self->start_ms);
    news_are(FAR, false);
    hears_of("134", (struct peer_status_group){.group = FAR, .w = 3, .bytes = 50});
    hears(3, (struct peer_status){.epoch = EPOCH, .missed = 4, .is_full = true});
    g = holds(FAR, "123");
    g->config.voters_old_count = 3;
    g->config.w = 2;
    g->meta.rows_bytes = 60;
    self->now_ms += STATUS_BROADCAST_FRESH_MS - 1;
    news_are(FAR, true);
    assert_int_equal(status_broadcast_missed(self, 3), 4);
    assert_true(status_broadcast_is_full(self, 3));
    assert_false(status_broadcast_is_full(self, 1) ||
                 status_broadcast_is_full(self, SELF) ||
                 status_broadcast_is_full(self, 9));
    self->nodes[2].id = 9; /* Another node has its place. */
    assert_false(status_broadcast_is_full(self, 9));
    self->nodes[2].id = 3;
    self->now_ms++;
    news_are(FAR, false);
    assert_int_equal(status_broadcast_missed(self, 3), 0);
    g->config.voters_count = 0;
    news_are(FAR, false);
    said("group 70 flags=0 w=0 bytes=0 copied=0 age=0 still=0 voters=[]\n"
         "group 70 flags=0 w=3 bytes=50 copied=0 age=0 still=0 voters=[11 13 14]\n"
         "group 70 flags=2 w=2 bytes=60 copied=0 age=0 still=0 voters=[11 12 13]\n"
         "group 70 flags=0 w=3 bytes=50 copied=0 age=0 still=0 voters=[11 13 14]\n");
    assert_int_equal(status_broadcast_age_ms(self, FAR), STATUS_BROADCAST_FRESH_MS);
    g->leads = true;
    assert_int_equal(status_broadcast_age_ms(self, FAR), 0);
    assert_int_equal(status_broadcast_take(self, 1, kv_bytes_str("x")), KV_EPROTO);
}

static void a_node_tells_of_the_groups_that_it_leads(void **state)
{
    struct peer to = {.node = 3};
    struct peer_frame f;
    struct peer_status news;
    size_t need;

    (void)state;
    buf_init(&to.out, 4096);
    (void)leads(NODE_META_GROUP, "1234", "");
    (void)holds(1, "123");
    leads(FAR, "123", "")->meta.rows_bytes = 60;
    self->map.heal_ms = 5000;
    is_down(4, 5000);
    scene.is_full = true;
    self->map.level = LEVEL_MEMBERS;
    status_broadcast_frame(self, &to);
    assert_int_equal(to.out.len, 0);
    self->map.level = LEVEL_NODES;
    status_broadcast_frame(self, &to);
    assert_int_equal(scene.links.stats.frames_out, 1);
    assert_int_equal(scene.links.arena_out.used_bytes, 0);
    assert_int_equal(peer_frame_decode(to.out.data, to.out.len, &f, &need), 0);
    assert_int_equal(f.head.kind, PEER_STATUS);
    assert_int_equal(
        peer_status_decode(&scene.links.decoder, f.body, &scene.links.arena, &news), 0);
    say("epoch=%llu missed=%u full=%d\n", LLU(news.epoch), news.missed, news.is_full);
    for (uint32_t i = 0; i < news.groups_count; i++) {
        say_news(&news.groups[i]);
    }
    self->groups[FAR] = NULL; /* What it told last is news to itself. */
    news_are(FAR, true);
    said("epoch=20 missed=4 full=1\n"
         "group 0 flags=0 w=0 bytes=0 copied=0 age=0 still=0 voters=[11 12 13 14]\n"
         "group 70 flags=0 w=0 bytes=60 copied=0 age=0 still=0 voters=[11 12 13]\n"
         "group 70 flags=0 w=0 bytes=60 copied=0 age=0 still=0 voters=[11 12 13]\n");
    buf_close(&to.out);
}

static void say_wish(group_id id, const char *voters)
{
    struct desired_config wish;
    raft_id now[RAFT_REPLICAS_MAX];
    uint32_t count = replicas_of(voters, now);

    assert_true(desired_config_of(&self->map, id, now, count, &wish));
    say("w=%u", wish.w);
    say_list("voters", wish.voters, wish.voters_count);
    say_list("learners", wish.learners, wish.learners_count);
    say("\n");
}

static void the_map_says_who_votes_and_who_learns(void **state)
{
    struct desired_config wish;

    (void)state;
    nodes_are(20);
    say_wish(NODE_META_GROUP, "");
    nodes_are(9);
    mapped(1)->state = mapped(3)->state = mapped(4)->state = MAP_AWAY;
    mapped(5)->state = MAP_LEAVING;
    mapped(6)->incarnation = RESCUE_NO_DIR;
    mapped(7)->is_reader = true;
    say_wish(NODE_META_GROUP, "2345");
    say_wish(NODE_META_GROUP, "134");
    said("w=0 voters=[11 12 13 14 15] learners=[16 17 18 19 20 21 22 23 24 25]\n"
         "w=0 voters=[12 13 14 18 19] learners=[17]\n"
         "w=0 voters=[11 12 13 18 19] learners=[17]\n");
    self->map.w = 3;
    mapped(1)->is_reader = mapped(6)->is_reader = mapped(9)->is_reader = true;
    wants(1, "829");
    wants(2, "862");
    say_wish(1, "");
    say_wish(2, "");
    said("w=3 voters=[12 18 19] learners=[17]\n"
         "w=0 voters=[12 18] learners=[17 19]\n");
    assert_false(desired_config_of(&self->map, 3, NULL, 0, &wish));
}

static void w_is_kept_as_far_as_the_voters_can_have_it(void **state)
{
    static const struct {
        const char *now, *wish, *fit;
        uint32_t w, wish_w;
    } rows[] = {
        {"123", "124", "1234", 3, 0},      {"123", "124", "1234", 2, 3},
        {"123", "12345", "12345", 2, 5},   {"12345", "123", "12345", 5, 0},
        {"123", "1234567", "12345", 2, 7}, {"123", "1234567", "12345", 3, 7},
        {"123", "12345", "1234", 0, 0},    {"1234", "1234567", "12345", 0, 0},
        {"123", "124", "124", 3, 0},       {"123", "124", "14", 3, 0},
        {"123", "124", "4", 0, 0},         {"1", "123", "12", 0, 0},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_config now = {.w = rows[i].w}, next;
        struct desired_config wish = {.w = rows[i].wish_w};

        now.voters_count = replicas_of(rows[i].now, now.voters);
        wish.voters_count = replicas_of(rows[i].wish, wish.voters);
        wish.fit_count = replicas_of(rows[i].fit, wish.fit);
        if (reconcile_next(&now, &wish, &next) == RECONCILE_CHANGE &&
            next.learners_count > 0) {
            now = next;
        }
        say("%s to %s:", rows[i].now, rows[i].wish);
        if (reconcile_next(&now, &wish, &next) == RECONCILE_CHANGE) {
            say(" w=%u", next.w);
            say_list("voters", next.voters, next.voters_count);
            say_list("learners", next.learners, next.learners_count);
        } else {
            say(" waits");
        }
        say("\n");
    }
    said("123 to 124: w=3 voters=[11 12 14] learners=[]\n"
         "123 to 124: w=2 voters=[11 12 14] learners=[]\n"
         "123 to 12345: w=5 voters=[11 12 13 14 15] learners=[]\n"
         "12345 to 123: w=0 voters=[11 12 13] learners=[]\n"
         "123 to 1234567: w=0 voters=[11 12 13 14 15] learners=[16 17]\n"
         "123 to 1234567: w=3 voters=[11 12 13 14 15] learners=[16 17]\n"
         "123 to 12345: waits\n"
         "1234 to 1234567: w=0 voters=[11 12 13 14 15] learners=[16 17]\n"
         "123 to 124: w=3 voters=[11 12 14] learners=[]\n"
         "123 to 124: waits\n"
         "123 to 124: waits\n"
         "1 to 123: waits\n");
}

/* rescue.c names it; the real one would bring the real peers with it. */
bool rollback_detect_would_suspect(struct store *s)
{
    (void)s;
    return false;
}

static void the_map_of_a_rescue_is_proposed_until_meta_has_it(void **state)
{
    struct group *meta = leads(NODE_META_GROUP, "123", "");

    (void)state;
    for (int i = 0; i < 4; i++) {
        meta->map_epoch = i == 0 ? EPOCH : 17;
        meta->leads = i != 1;
        self->map_known = i != 2;
        self->phase = i == 3 ? NODE_STOPPING : NODE_RUNNING;
        assert_int_equal(rescue_deadline_ms(self), UINT64_MAX);
        after(100, rescue_tick);
    }
    self->phase = NODE_RUNNING;
    meta->status.can_read = false;
    after(100, rescue_tick);
    meta->status.can_read = true;
    meta->status.applied--; /* It may be in the log. */
    after(100, rescue_tick);
    meta->status.applied++;
    assert_int_equal(rescue_deadline_ms(self), self->now_ms + 100);
    after(99, rescue_tick);
    said("");
    after(1, rescue_tick);
    scene.answer = KV_EBUSY;
    after(100, rescue_tick);
    said("group 0 proposes for 17: map 20\n"
         "info: map epoch=20 rescued=yes proposed=yes\n"
         "touched 0\n"
         "group 0 proposes for 17: map 20\n"
         "info: map epoch=20 rescued=yes proposed=KV_EBUSY\n"
         "touched 0\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        STORY(a_group_follows_the_map_in_steps),
        STORY(the_map_is_proposed_again_when_it_may_be_lost),
        STORY(meta_waits_for_the_very_map),
        STORY(only_a_replica_that_has_caught_up_gets_a_vote),
        STORY(nothing_is_done_before_there_is_a_map_of_members),
        STORY(a_leader_measures_how_far_the_copy_is),
        STORY(two_large_groups_at_a_time_are_copied),
        STORY(a_move_that_stands_says_why),
        STORY(each_group_that_differs_from_the_map_is_a_move),
        STORY(news_are_fresh_for_a_while),
        STORY(a_node_tells_of_the_groups_that_it_leads),
        STORY(the_map_says_who_votes_and_who_learns),
        STORY(w_is_kept_as_far_as_the_voters_can_have_it),
        STORY(the_map_of_a_rescue_is_proposed_until_meta_has_it),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/members_steps", tests, NULL, NULL);
}
