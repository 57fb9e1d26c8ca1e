/* tests/server/cluster/test_node_lifecycle.c - timing of automatic membership work:
 * joining and removing nodes, replica GC, hash checks and leader balancing. */
#include "tests/lib/membership_fixture.h"

enum {
    LOOK_MS = 200,
    AGAIN_MS = 2000,
};

static void has_followed(group_id id)
{
    receive_group_status(
        "123", (struct peer_status_group){.group = id, .flags = PEER_STATUS_FOLLOWS});
}

/* ---- joining and leaving ---- */

static void a_node_that_says_its_secret_is_let_in(void **state)
{
    struct fake_peer *p = &fixture.peers[4];

    (void)state;
    (void)leads(NODE_META_GROUP, "123", "");
    wants(1, "123");
    wants(2, "231");
    assert_int_equal(node_lifecycle_deadline_ms(self), UINT64_MAX);
    mapped(4)->state = MAP_JOINING;
    *p = (struct fake_peer){.blank = 0xe4,
                            .secret = 5,
                            .hello = {.client_port = 900,
                                      .peer_port = 910,
                                      .http_port = 920,
                                      .zone = "west",
                                      .level_max = LEVEL_NEWEST}};
    after(0, node_lifecycle_tick);
    assert_int_equal(node_lifecycle_deadline_ms(self), self->now_ms + LOOK_MS);
    p->secret = mapped(4)->incarnation;
    p->hello.level_max--;
    after(LOOK_MS, node_lifecycle_tick);
    p->hello.level_max++;
    self->groups[NODE_META_GROUP]->map_epoch--;
    after(LOOK_MS, node_lifecycle_tick);
    self->groups[NODE_META_GROUP]->map_epoch++;
    after(LOOK_MS - 1, node_lifecycle_tick);
    expect("");
    after(1, node_lifecycle_tick);
    expect("group 0 proposes for 20: map 21 r2=234\n"
           "  node 4 here h:900,910,920 zone=west disk=e4 replica=14 gone=0\n"
           "info: map epoch=21 nodes=4 proposed=yes\n"
           "touched 0\n");
    after(AGAIN_MS - 1, node_lifecycle_tick);
    expect("");
    fixture.result = KV_EBUSY;
    after(1, node_lifecycle_tick);
    expect("group 0 proposes for 20: map 21 r2=234\n"
           "  node 4 here h:900,910,920 zone=west disk=e4 replica=14 gone=0\n"
           "info: map epoch=21 nodes=4 proposed=KV_EBUSY\n"
           "touched 0\n");
    for (int i = 0; i < 3; i++) {
        self->phase = i == 0 ? NODE_STOPPING : NODE_RUNNING;
        self->map_known = i != 1;
        self->groups[NODE_META_GROUP]->leads = i != 2;
        after(AGAIN_MS, node_lifecycle_tick);
        assert_int_equal(node_lifecycle_deadline_ms(self), UINT64_MAX);
    }
}

static void a_node_is_forgotten_when_all_groups_do_without_it(void **state)
{
    static const group_id groups[] = {NODE_META_GROUP, 1, FAR};

    (void)state;
    (void)leads(NODE_META_GROUP, "234", "");
    wants(1, "234");
    wants(FAR, "234");
    mapped(1)->state = MAP_LEAVING;
    for (size_t late = 0; late < KV_ARRAY_COUNT(groups); late++) {
        self->groups[NODE_META_GROUP]->map_epoch = ++self->map.epoch;
        has_followed(groups[(late + 1) % 3]);
        has_followed(groups[(late + 2) % 3]);
        after(LOOK_MS, node_lifecycle_tick);
        expect("");
    }
    has_followed(FAR);
    reconcile_reported(self, FAR, EPOCH); /* A stale status changes nothing. */
    after(LOOK_MS, node_lifecycle_tick);
    expect("group 0 proposes for 23: map 24 nodes=3\n"
           "info: map epoch=24 nodes=3 proposed=yes\n"
           "touched 0\n");
}

static void misses(uint32_t from, uint32_t node)
{
    receive_status(from, (struct peer_status){.epoch = EPOCH, .missed = node});
}

static void heal_selects_a_node_only_if_it_alone_is_silent(void **state)
{
    (void)state;
    is_down(1, 8000);
    assert_int_equal(heal_missed(self), 0);
    self->map.heal_ms = 8001;
    assert_int_equal(heal_missed(self), 0);
    self->map.heal_ms = 8000;
    is_down(4, STATUS_BROADCAST_FRESH_MS - 1);
    assert_int_equal(heal_missed(self), 1);
    is_down(4, STATUS_BROADCAST_FRESH_MS);
    assert_int_equal(heal_missed(self), 0);
    is_down(4, 8000);
    for (uint8_t s = MAP_HERE; s < (uint8_t)MAP_STATES_COUNT; s++) {
        mapped(1)->state = s;
        assert_int_equal(heal_missed(self), s == MAP_JOINING || s == MAP_AWAY ? 4 : 0);
    }
    mapped(1)->state = MAP_HERE;
    mapped(1)->is_reader = true;
    assert_int_equal(heal_missed(self), 4);
}

static void heal_needs_a_majority_report_and_an_unaffected_quorum(void **state)
{
    (void)state;
    nodes_are(5);
    (void)leads(NODE_META_GROUP, "1234", "");
    wants(1, "412");
    wants(2, "123");
    self->map.heal_ms = 8000;
    is_down(4, 8000);
    receive_group_status("124", (struct peer_status_group){.group = 1, .w = 3});
    misses(1, 4);
    misses(3, 4);
    assert_int_equal(heal_next(self), 0);
    self->now_ms += STATUS_BROADCAST_FRESH_MS; /* Nothing is known of the group. */
    misses(1, 4);
    misses(3, 4);
    assert_int_equal(heal_next(self), 0);
    receive_group_status("124", (struct peer_status_group){.group = 1, .w = 2});
    misses(5, 4); /* It has no vote. */
    assert_int_equal(heal_next(self), 0);
    misses(1, 4);
    assert_int_equal(heal_next(self), 4);
    mapped(5)->state = MAP_AWAY; /* One at a time. */
    is_down(5, 9000);
    after(0, node_lifecycle_tick);
    expect("");
    has_followed(NODE_META_GROUP);
    has_followed(1);
    has_followed(2);
    misses(1, 4);
    after(LOOK_MS, node_lifecycle_tick);
    expect("group 0 proposes for 20: map 21 r1=213\n"
           "  node 4 away h:400,401,405 zone= disk=d4 replica=14 gone=0\n"
           "info: map epoch=21 nodes=5 proposed=yes\n"
           "touched 0\n");
    fixture.peers[5] = (struct fake_peer){.up_since_ms = self->now_ms + 1};
    self->now_ms += AGAIN_MS;
    assert_false(heal_is_back(self, 5));
    assert_true(heal_is_back(self, SELF));
    after(1, node_lifecycle_tick);
    expect("group 0 proposes for 20: map 21 r1=452\n"
           "  node 5 here h:500,501,505 zone= disk=d5 replica=15 gone=0\n"
           "info: map epoch=21 nodes=5 proposed=yes\n"
           "touched 0\n");
    fixture.peers[5].silent_ms = PEERS_QUIET_MS_MAX;
    assert_false(heal_is_back(self, 5));
}

/* ---- node addresses ---- */

static void say_places(void)
{
    for (const struct node_address *a = self->nodes; a < self->nodes + self->nodes_end;
         a++) {
        trace_add("%u=%s:%u,%u,%u ", a->id, a->host, a->client_port, a->peer_port,
                  a->http_port);
    }
    trace_add("\n");
}

static void flags_name_three(void)
{
    self->config.nodes_count = 3;
    for (uint16_t i = 0; i < 3; i++) {
        self->config.nodes[i] = (struct node_address){.id = i + 1u,
                                                      .host = "flag",
                                                      .client_port = (uint16_t)(10 + i),
                                                      .peer_port = (uint16_t)(20 + i),
                                                      .http_port = (uint16_t)(30 + i)};
    }
    nodes_init(self);
}

static void the_flags_say_where_bootstrap_nodes_are(void **state)
{
    const struct peer_hello right = {
        .host = "flag", .client_port = 12, .peer_port = 22};

    (void)state;
    flags_name_three();
    mapped(1)->meta = 1;
    self->phase = NODE_FORMING; /* Otherwise such flags would mean a copy. */
    nodes_adopt(self, &self->map);
    say_places();
    expect("new peer 4\n"
           "info: node=2 peer=4 is=new host=h port=401\n"
           "1=flag:10,20,30 2=flag:11,21,31 3=h:300,301,305 4=h:400,401,405 \n");
    for (uint32_t failures = 0; failures < 4; failures++) {
        assert_int_equal(node_address_dial(self, 3, failures)->peer_port,
                         failures % 2 == 0 ? 301 : 22);
        assert_int_equal(node_address_dial(self, 4, failures)->peer_port, 401);
    }
    assert_false(nodes_has_moved(self, 3));
    nodes_met(self, 3, mapped(3)->incarnation, &right, NULL);
    assert_true(nodes_has_moved(self, 3));
    nodes_adopt(self, &self->map);
    say_places();
    mapped(3)->incarnation++;
    self->config.join = 5; /* Then its flags name only whom it asked. */
    nodes_adopt(self, &self->map);
    say_places();
    expect("1=flag:10,20,30 2=flag:11,21,31 3=flag:12,22,305 4=h:400,401,405 \n"
           "1=h:100,101,105 2=h:11,21,31 3=h:300,301,305 4=h:400,401,405 \n");
}

static void a_new_node_takes_the_place_of_one_that_is_gone(void **state)
{
    (void)state;
    flags_name_three();
    self->map.nodes[0] = *mapped(3);
    self->map.nodes[1] = *mapped(4);
    self->map.nodes_count = 1;
    self->phase = NODE_FORMING;
    nodes_adopt(self, &self->map);
    expect("");
    self->phase = NODE_RUNNING;
    nodes_adopt(self, &self->map);
    assert_int_equal(node_position(self, 0), UINT32_MAX);
    assert_null(node_address_find(self, 1));
    self->map.nodes_count = 2;
    nodes_adopt(self, &self->map);
    say_places();
    expect("info: node=2 peer=1 is=gone\n"
           "gone peer 1\n"
           "new peer 4\n"
           "info: node=2 peer=4 is=new host=h port=401\n"
           "4=h:400,401,405 2=flag:11,21,31 3=h:300,301,305 \n");
}

/* ---- replica GC ---- */

static void job_ends(int result)
{
    fixture.job->result = result;
    replica_gc_on_job(self, fixture.job);
}

static void a_replica_is_closed_and_then_dropped(void **state)
{
    (void)state;
    holds(NODE_META_GROUP, "134")->is_unwanted = true;
    holds(1, "134")->is_unwanted = true;
    (void)holds(2, "123");
    holds(FAR, "134")->is_unwanted = true;
    assert_int_equal(replica_gc_deadline_ms(self), UINT64_MAX);
    replica_gc_map_changed(self);
    assert_int_equal(replica_gc_deadline_ms(self), self->now_ms);
    after(0, replica_gc_tick);
    for (group_id id = 0; id <= FAR; id++) {
        has_followed(id);
    }
    after(LOOK_MS - 1, replica_gc_tick);
    expect("");
    after(1, replica_gc_tick);
    expect("group 0 shortens its log\n"
           "group 1 shortens its log\n"
           "group 70 shortens its log\n"
           "touched 0\n"
           "touched 1\n"
           "touched 70\n");
    fixture.groups[1].is_busy = true;
    after(LOOK_MS, replica_gc_tick);
    expect("leave 0\n"
           "info: group=0 node=2 replica=closed\n"
           "leave 1\n"
           "leave 70\n"
           "info: group=70 node=2 replica=closed\n"
           "drop 70\n");
    assert_true(replica_gc_is_deleting(self, FAR));
    assert_false(replica_gc_is_deleting(self, 1) ||
                 replica_gc_is_deleting(self, NODE_META_GROUP));
    fixture.groups[1].is_busy = false;
    after(LOOK_MS, replica_gc_tick);
    expect("leave 1\n"
           "info: group=1 node=2 replica=closed\n");
    assert_int_equal(replica_gc_deadline_ms(self), UINT64_MAX);
    self->now_ms += 50;
    job_ends(KV_ENOSPACE);
    assert_int_equal(replica_gc_deadline_ms(self), self->now_ms + LOOK_MS);
    after(LOOK_MS, replica_gc_tick);
    job_ends(0);
    assert_false(replica_gc_is_deleting(self, 1));
    after(LOOK_MS, replica_gc_tick);
    fixture.result = KV_EIO;
    job_ends(0);
    expect("drop 1\n"
           "open groups\n"
           "drop 70\n"
           "open groups\n"
           "halt KV_EIO: cannot open a group of the cluster map: disk or socket I/O "
           "error\n");
    assert_int_equal(replica_gc_deadline_ms(self), UINT64_MAX);
    holds(FAR, "134")->is_unwanted = true; /* It came back, and goes again. */
    replica_gc_map_changed(self);
    for (int i = 0; i < 2; i++) {
        self->phase = i == 0 ? NODE_STOPPING : NODE_RUNNING;
        self->map_known = i != 1;
        after(0, replica_gc_tick);
        assert_int_equal(replica_gc_deadline_ms(self), UINT64_MAX);
    }
    expect("");
    self->map_known = true;
    assert_int_equal(replica_gc_deadline_ms(self), self->now_ms);
    after(0, replica_gc_tick);
    expect("group 70 shortens its log\n"
           "touched 70\n");
}

/* ---- hash checks ---- */

enum {
    INDEX = HASH_CHECK_EVERY * 3 * 5 * 7, /* Noted also where steps are small. */
};

static void holds_hash(uint32_t node, raft_index index, uint64_t hash)
{
    struct peer from = {.node = node};
    struct peer_hash hashes[] = {{9, index, hash, true}, {FAR, index, hash, true}};
    struct buf b;

    if (node == SELF) {
        self->groups[FAR]->meta.changes_hash = hash;
        hash_check_applied(self, self->groups[FAR], index);
        return;
    }
    buf_init(&b, 4096);
    peer_hashes_encode(&b, hashes, 2);
    assert_int_equal(hash_check_take(self, &from, buf_bytes(&b)), 0);
    buf_close(&b);
}

/* Traces the hashes sent to node 3. */
static void trace_hashes(void)
{
    struct peer to = {.node = 3};
    struct peer_hash *hashes;
    struct peer_frame f;
    uint32_t count = 0;
    size_t need;

    buf_init(&to.out.frames, 4096);
    fixture.links.stats.frames_out = 0;
    hash_check_frame(self, &to);
    assert_int_equal(fixture.links.stats.frames_out, to.out.frames.len > 0);
    assert_int_equal(fixture.links.arena_out.used_bytes, 0);
    if (to.out.frames.len > 0) {
        assert_int_equal(
            peer_frame_decode(to.out.frames.data, to.out.frames.len, &f, &need), 0);
        assert_int_equal(peer_hashes_decode(&fixture.links.decoder, f.body,
                                            &fixture.links.arena, &hashes, &count),
                         0);
        assert_int_equal(count, 1);
        trace_add("r%u %llu %llx\n", hashes->group, LLU(hashes->index),
                  LLU(hashes->hash));
    }
    buf_close(&to.out.frames);
}

static void a_hash_is_broadcast_for_ten_seconds(void **state)
{
    (void)state;
    (void)holds(FAR, "123");
    trace_hashes();
    expect("");
    holds_hash(SELF, INDEX, 0xa0);
    if (step_size(HASH_CHECK_EVERY) > 1) {
        holds_hash(SELF, INDEX + 1, 0xb0);
    }
    self->now_ms += 9999;
    trace_hashes();
    expect("r70 430080 a1\n");
    self->now_ms++;
    trace_hashes();
    expect("");
}

static void replicas_that_differ_are_named_once(void **state)
{
    struct group *g = holds(FAR, "123");

    (void)state;
    holds_hash(1, INDEX, 0xb1);
    for (uint32_t i = 1; i < HASH_CHECK_KEPT; i++) {
        holds_hash(1, INDEX + i, 0xb1);
        holds_hash(1, INDEX + i, 0xb1); /* A repeat uses no slot. */
    }
    holds_hash(SELF, INDEX, 0xa1);
    holds_hash(4, INDEX, 0xc1);
    expect(
        "error: group=70 node=2 state=differs index=430080 text=\"the replicas of this "
        "group hold different data, and too few respond to determine which is correct; "
        "start the other nodes\"\n");
    assert_int_equal(hash_check_disputed(self), 1);
    hash_check_node_new(self, node_position(self, 1));
    hash_check_node_new(self, node_position(self, 4));
    holds_hash(3, INDEX, 0xa1);
    assert_int_equal(hash_check_disputed(self), 0);
    holds_hash(1, INDEX + INDEX, 0xb1);
    holds_hash(3, INDEX + INDEX, 0xb1);
    g->is_hidden = true;
    holds_hash(SELF, INDEX + INDEX, 0xa1);
    expect("");
    g->is_hidden = false;
    holds_hash(4, INDEX + INDEX, 0xb1);
    trace_touched();
    trace_hashes(); /* What it noted is void. */
    expect(
        "error: group=70 node=2 state=differs index=860160 text=\"this replica's state "
        "differs from that of the majority; replacing it with a snapshot\"\n"
        "group 70 damaged in_state=1 at 860160\n"
        "touched 70\n");
}

/* ---- leader balancing ---- */

static struct group *leads_for(group_id id, const char *wanted)
{
    wants(id, wanted);
    balance_note(self, id, true);
    return leads(id, "123", "");
}

static void leaders_return_to_their_preferred_nodes_one_at_a_time(void **state)
{
    (void)state;
    assert_int_equal(balance_deadline_ms(self), UINT64_MAX);
    (void)leads_for(1, "123");
    (void)leads_for(2, "231");
    (void)leads_for(FAR, "312");
    balance_note(self, FAR, true);
    assert_int_equal(balance_leading(self), 3);
    assert_int_equal(balance_deadline_ms(self), self->now_ms + BALANCE_STABLE_MS);
    after(BALANCE_STABLE_MS - 1, balance_tick);
    expect("");
    fixture.result = KV_EBUSY;
    fixture.peers[3].up_since_ms = self->now_ms + 2 - BALANCE_STABLE_MS;
    after(1, balance_tick);
    expect("group 1 goes to 1\n"
           "info: group=1 node=2 transfer_to=1 reason=balance result=KV_EBUSY\n"
           "touched 1\n");
    fixture.result = 0;
    assert_int_equal(balance_deadline_ms(self), self->now_ms + BALANCE_EVERY_MS);
    fixture.peers[3].up_since_ms = self->now_ms + BALANCE_EVERY_MS - BALANCE_STABLE_MS;
    after(BALANCE_EVERY_MS, balance_tick);
    expect("group 70 goes to 3\n"
           "info: group=70 node=2 transfer_to=3 reason=balance result=begun\n"
           "touched 70\n");
    balance_note(self, FAR, false);
    assert_int_equal(balance_leading(self), 2);
    assert_int_equal(balance_deadline_ms(self), self->now_ms + BALANCE_EVERY_MS);
    after(BALANCE_AGAIN_MS - 2 * BALANCE_EVERY_MS, balance_tick);
    expect("");
    after(BALANCE_EVERY_MS, balance_tick);
    expect("group 1 goes to 1\n"
           "info: group=1 node=2 transfer_to=1 reason=balance result=begun\n"
           "touched 1\n");
    assert_int_equal(balance_transfers(self), 2);
}

static void no_leader_goes_to_a_node_that_is_not_ready(void **state)
{
    for (int i = 0; i <= 11; i++) {
        struct group *g = leads_for(FAR, "312");
        struct raft_peer_status *p = &g->status.peers[1];

        (void)state;
        g->status.can_read = i != 0;
        g->status.transferring = i == 1;
        g->status.impaired = i == 2;
        p->amnesiac = i == 3;
        p->in_snapshot = i == 4;
        p->match = 100 - BALANCE_LAG_MAX - (i == 5);
        g->status.peers_count -= i == 6;
        self->phase = i == 7 ? NODE_STOPPING : NODE_RUNNING;
        self->map_known = i != 8;
        balance_enable(self, i != 9);
        fixture.has_narrow_links = i == 10;
        assert_int_equal(balance_deadline_ms(self) == UINT64_MAX, i >= 7 && i <= 9);
        after(BALANCE_AGAIN_MS, balance_tick);
        assert_int_equal(balance_transfers(self), i == 11);
    }
    expect("group 70 goes to 3\n"
           "info: group=70 node=2 transfer_to=3 reason=balance result=begun\n"
           "touched 70\n");
}

/* The target has what was committed a moment ago, but many entries follow that. */
static void no_transfer_begins_that_the_backlog_would_outlast(void **state)
{
    struct group *g = leads_for(FAR, "312");
    struct raft_peer_status *p = &g->status.peers[1];

    (void)state;
    fixture.has_narrow_links = true;
    self->timing.election_timeout_ms = 2 * BALANCE_LAG_MS;
    for (raft_index missing = 5; missing >= 4; missing--) {
        g->status.commit = 100 - missing;
        p->match = g->status.commit - 2;
        after(BALANCE_AGAIN_MS, balance_tick);
        expect("");
        p->match = g->status.commit;
        after(BALANCE_LAG_MS, balance_tick);
        assert_int_equal(balance_transfers(self), missing == 4);
    }
    expect("group 70 goes to 3\n"
           "info: group=70 node=2 transfer_to=3 reason=balance result=begun\n"
           "touched 70\n");
}

/* The node has just won the group, so no pass for balance has run yet. */
static void a_drain_hands_over_to_a_target_that_is_catching_up(void **state)
{
    struct group *g = leads_for(FAR, "213");

    (void)state;
    fixture.has_narrow_links = true;
    self->timing.election_timeout_ms = BALANCE_FLEE_MS;
    self->map.nodes[SELF - 1].is_drained = true;
    g->status.commit = 96;
    g->status.peers[0].match = g->status.peers[1].match = 90;
    after(BALANCE_FLEE_MS, balance_tick);
    expect("touched 70\n");
    g->status.peers[0].match = g->status.peers[1].match = 96;
    after(BALANCE_FLEE_MS, balance_tick);
    expect("group 70 goes to 1\n"
           "debug: group=70 node=2 transfer_to=1 result=begun\n"
           "touched 70\n");
}

static void a_node_with_many_leaders_hands_over_faster(void **state)
{
    (void)state;
    for (group_id id = 1; id <= 2 * BALANCE_FEW; id++) {
        (void)leads_for(id, "213");
    }
    after(BALANCE_STABLE_MS, balance_tick);
    assert_int_equal(balance_deadline_ms(self), self->now_ms + BALANCE_EVERY_MS / 2);
}

static void a_stuck_disk_hands_over_all_leaders(void **state)
{
    (void)state;
    fixture.stuck_ms = self->now_ms;
    after(0, balance_tick);
    (void)leads_for(1, "213");
    (void)leads_for(FAR, "213");
    fixture.stuck_ms += 100;
    assert_int_equal(balance_deadline_ms(self), fixture.stuck_ms + BALANCE_REPORT_MS);
    after(99 + BALANCE_REPORT_MS, balance_tick);
    expect("");
    after(1, balance_tick);
    expect("warn: disk log=stuck leaders=2\n"
           "group 1 goes to 1\n"
           "debug: group=1 node=2 transfer_to=1 result=begun\n"
           "group 70 goes to 1\n"
           "debug: group=70 node=2 transfer_to=1 result=begun\n"
           "touched 1\n"
           "touched 70\n");
    assert_int_equal(balance_deadline_ms(self), self->now_ms + BALANCE_FLEE_MS);
    balance_enable(self, false);
    after(BALANCE_FLEE_MS, balance_tick);
    expect("");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        MEMBERSHIP_TEST(a_node_that_says_its_secret_is_let_in),
        MEMBERSHIP_TEST(a_node_is_forgotten_when_all_groups_do_without_it),
        MEMBERSHIP_TEST(heal_selects_a_node_only_if_it_alone_is_silent),
        MEMBERSHIP_TEST(heal_needs_a_majority_report_and_an_unaffected_quorum),
        MEMBERSHIP_TEST(the_flags_say_where_bootstrap_nodes_are),
        MEMBERSHIP_TEST(a_new_node_takes_the_place_of_one_that_is_gone),
        MEMBERSHIP_TEST(a_replica_is_closed_and_then_dropped),
        MEMBERSHIP_TEST(a_hash_is_broadcast_for_ten_seconds),
        MEMBERSHIP_TEST(replicas_that_differ_are_named_once),
        MEMBERSHIP_TEST(leaders_return_to_their_preferred_nodes_one_at_a_time),
        MEMBERSHIP_TEST(no_leader_goes_to_a_node_that_is_not_ready),
        MEMBERSHIP_TEST(no_transfer_begins_that_the_backlog_would_outlast),
        MEMBERSHIP_TEST(a_drain_hands_over_to_a_target_that_is_catching_up),
        MEMBERSHIP_TEST(a_node_with_many_leaders_hands_over_faster),
        MEMBERSHIP_TEST(a_stuck_disk_hands_over_all_leaders),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/node_lifecycle", tests, NULL, NULL);
}
