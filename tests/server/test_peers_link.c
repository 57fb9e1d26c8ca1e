/* tests/server/test_peers_link.c - peer links of one node: dialling, timeouts, the
 * HELLO handshake and the frames that the node sends. */
#include "server/cluster/leader_cache.h"
#include "tests/lib/fault_malloc.h"
#include "tests/server/lone.h"

static bool has_no_memory;

static bool malloc_fails(void)
{
    return has_no_memory;
}

/* ---- dialling ---- */

static void dials_come_later_each_time(void **state)
{
    formed();
    for (int i = 0; i < 6; i++) {
        uint64_t dials = lone.dials;

        (void)state;
        ends(dials, true);
        while (lone.dials == dials) {
            pass(1);
        }
    }
    said("14 ms, link 102 dials h1:101\n"
         "47 ms, link 103 dials h1:101\n"
         "145 ms, link 104 dials h1:101\n"
         "257 ms, link 105 dials h1:101\n"
         "401 ms, link 106 dials h1:101\n"
         "545 ms, link 107 dials h1:101\n");
    hello(answered(), .from = 1, .flags = USUAL);
    said("link 107 to 1: HELLO epoch=20 ask formed\n"
         "info: peer=1 node=2 link=up host=h1 port=101\n"
         "link 107 to 1: HELLO epoch=20 stored formed\n");
    assert_int_equal(peers_up_since_ms(self, 1), lone.now_ms);
    from_now();
    ends(lone.dials, false); /* Redials at once, then restarts the backoff. */
    ends(lone.dials, false);
    pass(40);
    said("info: peer=1 node=2 link=down\n"
         "link 108 dials h1:101\n"
         "0 ms, notes folder\n"
         "14 ms, link 109 dials h1:101\n");
}

static void each_state_of_a_link_has_its_time(void **state)
{
    (void)state;
    formed();
    pass(600);
    said("500 ms, link 101 closed\n"
         "514 ms, link 102 dials h1:101\n");
    (void)answered();
    hello(incoming(), .from = 3, .flags = USUAL);
    (void)incoming();
    hello(incoming(), .from = 9, .flags = USUAL);
    from_now();
    lone.shown = 0;
    pass(2010);
    said("0 ms, notes folder\n"
         "1000 ms, link 3 closed\n"
         "2000 ms, link 2 closed\n"
         "2000 ms, link 102 closed\n");
    assert_int_equal(peers_silent_ms(self, 3), 2010);
    assert_int_equal(peers_silent_ms(self, 1), 2610);
    assert_int_equal(peers_silent_ms(self, SELF), 0);
}

static void a_slow_cluster_dials_for_longer(void **state)
{
    (void)state;
    lone.config.election_timeout_ms = 400;
    formed();
    pass(800);
    said("800 ms, link 101 closed\n");
}

static void a_link_that_is_silent_ends(void **state)
{
    (void)state;
    linked();
    lone.shown = 0;
    pass(1000);
    state_comes(101, 2, 1, 7);
    pass(PEERS_QUIET_MS_MAX - 1001);
    assert_true(peers_is_responsive(self, 3));
    assert_int_equal(peers_first_replica(self, 1), 3);
    pass(1);
    assert_false(peers_is_responsive(self, 3));
    assert_int_equal(peers_first_replica(self, 1), 1);
    assert_int_equal(peers_first_replica(self, FAR), 0);
    pass(PEERS_SILENT_MS_MAX - PEERS_QUIET_MS_MAX);
    said("5000 ms, link 1 closed\n"
         "5000 ms, info: peer=3 node=2 link=down\n"
         "5000 ms, link 102 dials h3:301\n");
    (void)answered(); /* That dial only probed for a listener. */
    pass(500);
    said("link 102 closed\n");
    assert_int_equal(peers_silent_ms(self, 3), PEERS_SILENT_MS_MAX + 500);
}

static void who_is_alone_dials_higher_ids_too(void **state)
{
    (void)state;
    lone.config.election_timeout_ms = 5000;
    formed();
    pass(PEERS_ALONE_MS + 500);
    said("2000 ms, link 102 dials h3:301\n");
    hello(answered(), .from = 3, .flags = USUAL);
    said("link 102 to 3: HELLO epoch=20 ask formed\n"
         "info: peer=3 node=2 link=up host=h3 port=301\n"
         "link 102 to 3: HELLO epoch=20 stored formed\n");
}

static void a_refused_dial_soon_after_a_loss_is_a_death(void **state)
{
    (void)state;
    lone.config.election_timeout_ms = 5000;
    linked();
    lone.shown = 0;
    ends(1, false);
    ends(102, true);
    said("info: peer=3 node=2 link=down\n"
         "link 102 dials h3:301\n"
         "info: peer=3 node=2 process=gone\n");
    ends(101, false);
    pass(PEERS_RECONNECT_MS - 1);
    from_now();
    lone.now_ms++;
    ends(103, true);
    said("info: peer=1 node=2 process=gone\n");
    hello(incoming(), .from = 1, .flags = USUAL);
    ends(lone.links, false);
    from_now();
    lone.now_ms += PEERS_RECONNECT_MS + 1;
    ends(lone.dials, true);
    said("");
}

/* ---- HELLO ---- */

static void a_hello_is_answered_if_there_is_something_to_say(void **state)
{
    enum rpc_auth_state auth;
    uint64_t link;

    (void)state;
    formed();
    assert_false(peers_was_met(self, 3) || peers_auth(self, 3, &auth));
    assert_null(peers_hello_get(self, 3));
    assert_int_equal(peers_level(self, 3), 0);
    link = incoming();
    hello(link, .from = 3, .flags = FLAG(FORMED) | FLAG(OWN_ID), .level_max = 11);
    said("info: peer=3 node=2 link=up host=h3 port=301\n"
         "link 1 to 3: HELLO epoch=20 stored formed\n");
    assert_true(peers_was_met(self, 3) && !peers_is_confirmed(self, 3));
    assert_int_equal(peers_level(self, 3), 11);
    assert_int_equal(map_node_find(&self->map, 3)->http_port, 307);
    pass(2 * PEERS_LOOK_MS);
    said("0 ms, notes folder\n"
         "100 ms, link 1 to 3: HELLO epoch=20 ask formed\n"
         "200 ms, link 1 to 3: HELLO epoch=20 ask formed\n");
    hello(link, .from = 3, .flags = USUAL);
    pass(PEERS_LOOK_MS);
    said("");
    hello(link, .from = 3, .flags = USUAL | FLAG(ASK), .epoch = EPOCH - 1);
    said("link 1 to 3: MAP 20\n"
         "link 1 to 3: HELLO epoch=20 stored formed\n");
    hello(link, .from = 3, .flags = USUAL, .epoch = EPOCH - 1, .level_max = 8);
    said("");
    buf_append(&lone.body, "\xc1", 1);
    frame(link, PEER_HELLO, 0);
    said("link 1 closed\n"
         "info: peer=3 node=2 link=down\n"
         "link 102 dials h3:301\n"
         "closed_protocol +1\n");
}

static void each_refusal_says_why(void **state)
{
    (void)state;
    formed();
    hello(incoming(), .from = 3, .flags = USUAL, .cluster = 5);
    hello(incoming(), .from = 3, .flags = USUAL, .cluster = 5); /* It is logged once. */
    said("link 1 to 3: HELLO epoch=20 refused formed why=1\n"
         "warn: peer=3 node=2 refused=yes why=\"it belongs to another cluster: "
         "compare --initial-cluster, --groups and --replicas\"\n"
         "refused +1\n"
         "link 2 to 3: HELLO epoch=20 refused formed why=1\n"
         "refused +1\n");
    hello(answered(), .from = 3, .flags = USUAL);
    said("link 101 to 1: HELLO epoch=20 ask formed\n"
         "link 101 to 3: HELLO epoch=20 refused formed why=2\n"
         "warn: peer=1 node=2 refused=yes why=\"another node answers at its "
         "address: compare --initial-cluster and --id\"\n"
         "refused +1\n");
    hello(incoming(), .from = 9, .flags = USUAL, .epoch = EPOCH - 1);
    said(
        "link 3 to 9: MAP 20\n"
        "link 3 to 9: HELLO epoch=20 refused formed why=3\n"
        "warn: link=3 node=2 peer=9 refused=yes why=\"it is no node of this cluster\"\n"
        "refused +1\n");
    hello(incoming(), .from = 3, .flags = USUAL, .level_max = 8);
    hello(incoming(), .from = 3, .flags = USUAL, .level_min = LEVEL_NEWEST + 1,
          .level_max = LEVEL_NEWEST + 1);
    said("link 4 to 3: HELLO epoch=20 refused formed why=6\n"
         "warn: peer=3 node=2 refused=yes why=\"its kvd is too old for this "
         "cluster: start a newer one\"\n"
         "refused +1\n"
         "link 5 to 3: HELLO epoch=20 refused formed why=6\n"
         "refused +1\n");
    say("%s\n%s\n", peers_trouble(self, 3), peers_trouble(self, SELF));
    frame(lone.links, PEER_RAFT, 0); /* A refused link's frames are ignored. */
    hello(incoming(), .from = 3, .flags = USUAL, .level_min = 9);
    said("its kvd is too old for this cluster: start a newer one\n"
         "\n"
         "info: peer=3 node=2 link=up host=h3 port=301\n"
         "link 6 to 3: HELLO epoch=20 stored formed\n");
    assert_string_equal(peers_trouble(self, 3), "");
}

static void a_second_process_is_refused_while_the_first_is_heard(void **state)
{
    (void)state;
    linked();
    lone.now_ms += PEERS_TWIN_MS_MAX - 1;
    hello(incoming(), .from = 3, .flags = USUAL, .start = 6);
    said("link 2 to 3: HELLO epoch=20 refused formed why=5\n"
         "warn: peer=3 node=2 refused=yes why=\"two processes run with the same id\"\n"
         "refused +1\n");
    hello(incoming(), .from = 3, .disk = 0xe3, .start = 1, .no_map = true);
    said("link 3 to 3: HELLO epoch=20 refused formed why=5\n"
         "refused +1\n");
    lone.now_ms++;
    hello(incoming(), .from = 3, .flags = FLAG(FORMED) | FLAG(OWN_ID), .start = 6);
    said("link 1 closed\n"
         "info: peer=3 node=2 process=gone\n"
         "info: peer=3 node=2 link=up host=h3 port=301\n"
         "link 4 to 3: HELLO epoch=20 stored formed\n");
    assert_false(peers_is_confirmed(self, 3));
    hello(incoming(), .from = 3, .flags = USUAL, .start = 6); /* The same one again. */
    said("link 4 closed\n"
         "info: peer=3 node=2 link=up host=h3 port=301\n"
         "link 5 to 3: HELLO epoch=20 stored formed\n");
}

static void an_empty_disk_is_noted_for_a_while(void **state)
{
    (void)state;
    formed();
    hello(incoming(), .from = 3, .flags = USUAL, .disk = 0xe3);
    assert_int_equal(peers_blank(self, 3), 0);
    said("link 1 to 3: HELLO epoch=20 refused formed why=4\n"
         "warn: peer=3 node=2 refused=yes why=\"its data directory was lost or "
         "replaced\"\n"
         "refused +1\n");
    hello(incoming(), .from = 3, .disk = 0xe3, .no_map = true, .level_max = 12);
    said("link 2 to 3: MAP 20\n"
         "link 2 to 3: HELLO epoch=20 refused formed why=4\n"
         "refused +1\n");
    self->now_ms = lone.now_ms += PEERS_BLANK_MS - 1;
    assert_int_equal(peers_blank(self, 3), 0xe3);
    assert_int_equal(peers_level(self, 3), 12);
    self->now_ms = ++lone.now_ms;
    assert_int_equal(peers_blank(self, 3), 0);
    assert_int_equal(peers_level(self, 3), 0);
    assert_null(peers_joining(self, 3, 0));
}

static void a_node_that_joins_says_its_secret(void **state)
{
    struct map_node *m = map_gets(4);

    (void)state;
    m->state = MAP_JOINING;
    m->incarnation = 77;
    m->meta = 24;
    formed();
    hello(incoming(), .from = 4, .to_nobody = true, .cluster = 5, .flags = FLAG(JOIN),
          .epoch = 77);
    hello(incoming(), .from = 4, .to_nobody = true, .cluster = 5);
    hello(incoming(), .from = 4, .to_nobody = true);
    said("link 1 to 4: MAP 20\n"
         "link 3 to 4: MAP 20\n");
    hello(incoming(), .from = 4, .cluster = 5, .flags = FLAG(JOIN), .epoch = 77);
    said("link 4 to 4: MAP 20\n"
         "link 4 to 4: HELLO epoch=20 refused formed why=4\n"
         "refused +1\n");
    assert_int_equal(peers_joining(self, 4, 77)->http_port, 407);
    assert_null(peers_joining(self, 4, 78));
    hello(incoming(), .from = 4, .cluster = 5, .flags = FLAG(JOIN), .epoch = 78);
    said("link 5 to 4: MAP 20\n"
         "link 5 to 4: HELLO epoch=20 refused formed why=4\n"
         "warn: peer=4 node=2 refused=yes why=\"its data directory was lost or "
         "replaced\"\n"
         "refused +1\n");
    pass(PEERS_REFUSED_MS - 1);
    from_now();
    pass(1);
    assert_non_null(strstr(said_text, "link 1 closed"));
}

static void refusals_by_others_are_logged(void **state)
{
    (void)state;
    formed();
    hello(answered(), .from = 1, .flags = FLAG(REFUSED) | REFUSAL_LEVEL << 8);
    pass(400);
    said("link 101 to 1: HELLO epoch=20 ask formed\n"
         "warn: peer=1 node=2 refuses_us=yes why=\"its kvd is too old for this "
         "cluster: start a newer one\"\n"
         "link 101 closed\n"
         "144 ms, link 102 dials h1:101\n");
    hello(incoming(), .from = 3, .flags = FLAG(REFUSED));
    hello(incoming(), .from = 3, .flags = FLAG(REFUSED) | REFUSALS_COUNT << 8);
    hello(incoming(), .from = 9, .flags = FLAG(REFUSED));
    said("warn: peer=3 node=2 refuses_us=yes why=\"this node is no member of its "
         "cluster; see: kvctl node add\"\n"
         "link 1 closed\n"
         "warn: peer=3 node=2 refuses_us=yes why=\"it is refused\"\n"
         "link 2 closed\n"
         "link 3 closed\n");
    hello(answered(), .from = 3, .flags = FLAG(REFUSED) | REFUSAL_INCARNATION << 8);
    said("link 102 to 1: HELLO epoch=20 ask formed\n"
         "warn: peer=1 node=2 refuses_us=yes why=\"its data directory was lost or "
         "replaced\"\n"
         "link 102 closed\n");
    hello(incoming(), .from = 3, .flags = FLAG(REFUSED) | REFUSAL_INCARNATION << 8);
    said("halt KV_ELOST: node 3 knows this node with another data directory: that "
         "of node 2 was lost or replaced, and with it votes and acknowledged "
         "writes. Bring it back in place of this one, which is new; if it is gone, "
         "the others go on without this node: kvctl export from them, and kvctl "
         "import into a new cluster (docs/recovery.md)\n");
}

static void a_certificate_names_the_only_sender(void **state)
{
    struct env_from from = {.is_tls = true, .name = {.kind = TLS_NODE, .node = 3}};

    (void)state;
    formed();
    node_link_open(self, 101, true, &from);
    turn();
    said("link 101 to 3: HELLO epoch=20 refused formed why=2\n"
         "warn: peer=1 node=2 refused=yes why=\"another node answers at its "
         "address: compare --initial-cluster and --id\"\n"
         "refused +1\n");
    node_link_open(self, 1, false, &from);
    hello(1, .from = 1, .flags = USUAL);
    said("link 1 to 3: HELLO epoch=20 refused formed why=7\n"
         "warn: peer=3 node=2 refused=yes why=\"its certificate is that of another "
         "node\"\n"
         "refused +1\n");
    node_link_open(self, 2, false, &from);
    hello(2, .from = 3, .flags = USUAL);
    from_now();
    hello(2, .from = 1, .flags = USUAL);
    said("warn: link=2 node=2 peer=3 closed=protocol error=KV_EPROTO why=\"the "
         "sender differs from its certificate\"\n"
         "link 2 closed\n"
         "info: peer=3 node=2 link=down\n"
         "link 102 dials h3:301\n"
         "closed_protocol +1\n");
}

/* ---- maps ---- */

static void a_newer_map_is_waited_for_and_then_all_begins_anew(void **state)
{
    (void)state;
    formed();
    hello(incoming(), .from = 4, .flags = USUAL, .epoch = EPOCH + 1);
    hello(1, .from = 4, .flags = USUAL, .epoch = EPOCH + 1);
    frame(1, PEER_RAFT, 0);
    map_comes(1); /* Not newer. */
    lone.map.epoch++;
    lone.map.cluster++;
    map_comes(1);
    said("link 1 to 4: HELLO epoch=20 formed\n");
    lone.map.cluster--;
    (void)map_gets(4);
    map_comes(1);
    said("link 1 closed\n"
         "info: node=2 peer=4 is=new host=h4 port=401\n"
         "info: map epoch=21 nodes=4 groups=3 adopted=yes\n");
    hello(incoming(), .from = 4, .flags = USUAL);
    said("info: peer=4 node=2 link=up host=h4 port=401\n"
         "link 2 to 4: HELLO epoch=21 stored formed\n");
    map_comes(incoming());
    said("debug: link=3 node=2 peer=0 closed=protocol error=KV_EPROTO why=\"a frame "
         "before HELLO\"\n"
         "link 3 closed\n"
         "closed_protocol +1\n");
}

static void a_map_ends_links_to_who_is_gone(void **state)
{
    (void)state;
    (void)map_gets(4);
    linked();
    hello(incoming(), .from = 4, .flags = USUAL);
    from_now();
    lone.map.epoch++;
    lone.map.nodes_count--;
    lone.map.nodes[2].incarnation++;
    map_comes(101);
    said("info: node=2 peer=4 is=gone\n"
         "link 2 to 4: MAP 21\n"
         "info: map epoch=21 nodes=3 groups=3 adopted=yes\n"
         "link 1 closed\n"
         "info: peer=3 node=2 link=down\n"
         "link 102 dials h3:301\n");
    (void)answered();
    pass(PEERS_REFUSED_MS);
    said("link 102 closed\n"
         "0 ms, notes folder\n"
         "600 ms, link 101 to 1: HELLO epoch=21 stored formed\n"
         "1000 ms, link 2 closed\n");
    lone.map.epoch++;
    (void)map_gets(5);
    map_comes(101);
    hello(incoming(), .from = 5, .flags = USUAL);
    said("info: node=2 peer=5 is=new host=h5 port=501\n"
         "info: map epoch=22 nodes=4 groups=3 adopted=yes\n"
         "info: peer=5 node=2 link=up host=h5 port=501\n"
         "link 3 to 5: HELLO epoch=22 stored formed\n");
    lone.map.epoch++;
    lone.map.nodes[1].incarnation++;
    map_comes(101);
    said("info: map epoch=23 nodes=4 groups=3 adopted=yes\n"
         "halt KV_ELOST: node 2 was replaced: the cluster goes on with another data "
         "directory in place of this one, which is not needed any more\n");
}

static void each_second_all_hear_the_state_and_one_is_asked(void **state)
{
    (void)state;
    linked();
    pass(999);
    state_comes(1, 2, 0, 0);
    state_comes(101, 2, 0, 0);
    from_now();
    lone.shown |= KIND(STATE) | KIND(STATUS);
    pass(1001);
    said("601 ms, link 101 to 1: HELLO epoch=20 stored formed\n"
         "601 ms, link 101 to 1: STATE flags=0 r70:leader=2,term=1\n"
         "601 ms, link 101 to 1: NEWS\n"
         "601 ms, link 1 to 3: STATE flags=0 r70:leader=2,term=1\n"
         "601 ms, link 1 to 3: NEWS\n");
    lone.shown = KIND(STATE);
    self->config.auth = RPC_AUTH_OPTIONAL;
    peers_state_changed(self, 1);
    turn();
    self->config.auth = RPC_AUTH_REQUIRED;
    peers_state_changed(self, FAR);
    turn();
    turn();
    said("link 101 to 1: STATE flags=2 r1:leader=0,term=0\n"
         "link 1 to 3: STATE flags=2 r1:leader=0,term=0\n"
         "link 101 to 1: STATE flags=6 r70:leader=2,term=1\n"
         "link 1 to 3: STATE flags=6 r70:leader=2,term=1\n");
    pass(10);
    peers_tell_state(self);
    pass(0);
    said("1011 ms, link 101 to 1: STATE flags=6 r70:leader=2,term=1\n"
         "1011 ms, link 1 to 3: STATE flags=6 r70:leader=2,term=1\n");
}

static void a_state_tells_leaders_and_the_auth(void **state)
{
    static const uint16_t flags[] = {[RPC_AUTH_OFF] = 0,
                                     [RPC_AUTH_OPTIONAL] = FLAG(TLS),
                                     [RPC_AUTH_REQUIRED] = FLAG(TLS) | FLAG(LOCKED)};
    const struct peer_state states[] = {{5, 1, 7, 0}, {2, 3, 7, 0}, {6, 3, 7, 9}};
    enum rpc_auth_state auth;

    (void)state;
    linked();
    for (size_t i = 0; i < KV_ARRAY_COUNT(flags); i++) {
        peer_state_encode(&lone.body, states, 3);
        frame(1, PEER_STATE, flags[i] | FLAG(USERS));
        assert_true(peers_auth(self, 3, &auth));
        assert_int_equal(auth, i);
    }
    assert_int_equal(leader_cache_find(self, 5), 1);
    assert_int_equal(leader_cache_find(self, 2), 3);
    /* That item names no known group. */
    assert_int_equal(leader_cache_find(self, 6), 0);
    assert_true(peers_auth(self, SELF, &auth) && !peers_auth(self, 9, &auth));
    state_comes(1, KV_GROUPS_MAX - 1, 3, 7);
    said("");
    state_comes(1, KV_GROUPS_MAX, 3, 7);
    said("warn: link=1 node=2 peer=3 closed=protocol error=KV_EPROTO why=\"a frame "
         "that no node sends\"\n"
         "link 1 closed\n"
         "info: peer=3 node=2 link=down\n"
         "link 102 dials h3:301\n"
         "closed_protocol +1\n");
}

/* ---- bytes ---- */

static void frames_are_counted_in_whatever_pieces(void **state)
{
    struct peer_head head;
    struct buf b;

    (void)state;
    linked();
    head = lone.heads[1];
    head.kind = PEER_STATE;
    buf_init(&b, 4096);
    for (int i = 0; i < 3; i++) {
        peer_state_encode(&lone.body, NULL, 0);
        frame_put(&b, head);
    }
    for (size_t piece = 1; piece <= b.len; piece++) {
        uint64_t before = self->peers->stats.frames_in;

        for (size_t at = 0; at < b.len; at += piece) {
            bytes_come(1, b.data + at, KV_MIN(piece, b.len - at));
        }
        turn();
        assert_int_equal(self->peers->stats.frames_in - before, 3);
    }
    said("");
    kv_put_u32le(b.data + 8, PEERS_HELLO_BYTES_MAX - PEER_HEAD_BYTES);
    bytes_come(incoming(), b.data, PEER_HEAD_BYTES);
    said("");
    b.data[8]++;
    bytes_come(incoming(), b.data, PEER_HEAD_BYTES);
    b.data[0]++;
    bytes_come(1, b.data, b.len);
    turn();
    said("debug: link=3 node=2 peer=0 closed=protocol error=KV_ETOOLARGE why=\"a "
         "stranger's frame is too large\"\n"
         "link 3 closed\n"
         "warn: link=1 node=2 peer=3 closed=protocol error=KV_EPROTO why=\"not a "
         "frame\"\n"
         "link 1 closed\n"
         "info: peer=3 node=2 link=down\n"
         "link 102 dials h3:301\n"
         "closed_protocol +2\n");
    buf_close(&b);
}

static void one_stranger_too_many_is_closed(void **state)
{
    (void)state;
    formed();
    for (int i = 0; i < PEERS_STRANGERS_MAX; i++) {
        (void)incoming();
    }
    said("");
    (void)incoming();
    said("link 65 closed\n"
         "refused +1\n");
    ends(1, false);
    (void)incoming();
    said("");
}

static void a_link_without_memory_is_closed(void **state)
{
    static const uint8_t rest[64 * 1024];
    struct buf b;

    (void)state;
    linked();
    buf_init(&b, sizeof rest * 2);
    buf_append(&lone.body, rest, sizeof rest);
    frame_put(&b, (struct peer_head){
                      .kind = PEER_RAFT, .cluster = CLUSTER, .from = 1, .to = SELF});
    bytes_come(101, b.data, PEER_HEAD_BYTES);
    has_no_memory = true;
    node_link_open(self, 9, false, NULL);
    bytes_come(101, rest, sizeof rest);
    has_no_memory = false;
    turn();
    pass(20);
    said("link 9 closed\n"
         "warn: link=101 node=2 peer=1 closed=protocol error=KV_ENOMEM why=\"no "
         "memory for a frame\"\n"
         "link 101 closed\n"
         "info: peer=1 node=2 link=down\n"
         "link 102 dials h1:101\n"
         "link 102 closed\n"
         "refused +1\n"
         "closed_protocol +1\n"
         "14 ms, link 103 dials h1:101\n");
    buf_close(&b);
}

static void a_link_that_is_not_up_ends_with_its_node(void **state)
{
    (void)state;
    formed();
    hello(incoming(), .from = 3, .flags = USUAL);
    from_now();
    lone.map.epoch++;
    memmove(lone.map.nodes, lone.map.nodes + 1,
            --lone.map.nodes_count * sizeof lone.map.nodes[0]);
    for (struct map_group *g = lone.map.groups; g < lone.map.groups + 2; g++) {
        g->replicas[0] = g->replicas[--g->replicas_count];
    }
    map_comes(1);
    node_link_open(self, 101, true, NULL); /* The dial was in flight. */
    pass(500);
    said("info: node=2 peer=1 is=gone\n"
         "link 101 closed\n"
         "info: map epoch=21 nodes=2 groups=3 adopted=yes\n"
         "0 ms, notes folder\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        STORY(dials_come_later_each_time),
        STORY(each_state_of_a_link_has_its_time),
        STORY(a_slow_cluster_dials_for_longer),
        STORY(a_link_that_is_silent_ends),
        STORY(who_is_alone_dials_higher_ids_too),
        STORY(a_refused_dial_soon_after_a_loss_is_a_death),
        STORY(a_hello_is_answered_if_there_is_something_to_say),
        STORY(each_refusal_says_why),
        STORY(a_second_process_is_refused_while_the_first_is_heard),
        STORY(an_empty_disk_is_noted_for_a_while),
        STORY(a_node_that_joins_says_its_secret),
        STORY(refusals_by_others_are_logged),
        STORY(a_certificate_names_the_only_sender),
        STORY(a_newer_map_is_waited_for_and_then_all_begins_anew),
        STORY(a_map_ends_links_to_who_is_gone),
        STORY(each_second_all_hear_the_state_and_one_is_asked),
        STORY(a_state_tells_leaders_and_the_auth),
        STORY(frames_are_counted_in_whatever_pieces),
        STORY(one_stranger_too_many_is_closed),
        STORY(a_link_without_memory_is_closed),
        STORY(a_link_that_is_not_up_ends_with_its_node),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/peers_link", tests, NULL, NULL);
}
