/* tests/server/peer/test_peers_link.c - peer links of one node: dialling, timeouts, the
 * HELLO handshake and the frames that the node sends. */
#include "server/cluster/leader_cache.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_peer_fixture.h"

static bool has_no_memory;

static bool malloc_fails(void)
{
    return has_no_memory;
}

/* ---- dialling ---- */

static void start_dialing_only_node_1(void)
{
    start_formed();
    peers_find(self->peers, 3)->yield_ms = UINT64_MAX;
}

static void dials_back_off(void **state)
{
    start_dialing_only_node_1();
    for (int i = 0; i < 6; i++) {
        uint64_t dials = fx.dials;

        (void)state;
        close_link(dials, true);
        while (fx.dials == dials) {
            advance(1);
        }
    }
    assert_trace("14 ms, link 102 dials h1:101\n"
                 "47 ms, link 103 dials h1:101\n"
                 "145 ms, link 104 dials h1:101\n"
                 "257 ms, link 105 dials h1:101\n"
                 "401 ms, link 106 dials h1:101\n"
                 "545 ms, link 107 dials h1:101\n");
    hello(complete_dial(), .from = 1, .flags = USUAL);
    assert_trace("link 107 to 1: HELLO epoch=20 ask formed\n"
                 "info: peer=1 node=2 link=up host=h1 port=101\n"
                 "link 107 to 1: HELLO epoch=20 stored formed\n");
    assert_int_equal(peers_up_since_ms(self, 1), fx.now_ms);
    trace_restart();
    close_link(fx.dials, false); /* Redials at once, then restarts the backoff. */
    close_link(fx.dials, false);
    advance(40);
    assert_trace("info: peer=1 node=2 link=down\n"
                 "link 108 dials h1:101\n"
                 "0 ms, notes folder\n"
                 "14 ms, link 109 dials h1:101\n");
}

static void each_state_of_a_link_has_a_timeout(void **state)
{
    (void)state;
    start_dialing_only_node_1();
    advance(600);
    assert_trace("500 ms, link 101 closed\n"
                 "514 ms, link 102 dials h1:101\n");
    (void)complete_dial();
    hello(accept_link(), .from = 3, .flags = USUAL);
    (void)accept_link();
    hello(accept_link(), .from = 9, .flags = USUAL);
    trace_restart();
    fx.shown = 0;
    advance(2010);
    assert_trace("0 ms, notes folder\n"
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
    fx.config.election_timeout_ms = 400;
    start_dialing_only_node_1();
    advance(800);
    assert_trace("800 ms, link 101 closed\n");
}

static bool is_preparing_for_1500_ms(struct env *e, uint64_t link)
{
    (void)e;
    (void)link;
    return fx.now_ms - fx.zero_ms <= 1500;
}

/* On a long link, or on a node that is busy with the handshakes of its clients. */
static void a_slow_tls_handshake_does_not_end_a_dial(void **state)
{
    (void)state;
    fx.ops.link_is_preparing = is_preparing_for_1500_ms;
    start_dialing_only_node_1();
    advance(1500);
    assert_trace("");
    hello(complete_dial(), .from = 1, .flags = USUAL);
    assert_true(peers_is_up(self, 1));
}

static void a_link_that_is_silent_ends(void **state)
{
    (void)state;
    start_linked();
    fx.shown = 0;
    advance(1000);
    receive_state(101, 2, 1, 7);
    advance(PEERS_QUIET_MS_MAX - 1001);
    assert_true(peers_is_responsive(self, 3));
    assert_int_equal(peers_first_replica(self, 1), 3);
    advance(1);
    assert_false(peers_is_responsive(self, 3));
    assert_int_equal(peers_first_replica(self, 1), 1);
    assert_int_equal(peers_first_replica(self, FAR), 0);
    advance(PEERS_SILENT_MS_MAX - PEERS_QUIET_MS_MAX);
    assert_trace("5000 ms, link 1 closed\n"
                 "5000 ms, info: peer=3 node=2 link=down\n"
                 "5000 ms, link 102 dials h3:301\n");
    (void)complete_dial(); /* That dial only probed for a listener. */
    advance(500);
    assert_trace("link 102 closed\n"
                 "5005 ms, link 103 dials h3:301\n"
                 "5375 ms, link 104 dials h3:301\n");
    assert_int_equal(peers_silent_ms(self, 3), PEERS_SILENT_MS_MAX + 500);
}

static void a_node_without_links_also_dials_higher_ids(void **state)
{
    (void)state;
    fx.config.election_timeout_ms = 5000;
    start_formed();
    advance(PEERS_YIELD_MS + 100);
    assert_trace("375 ms, link 102 dials h3:301\n");
    hello(complete_dial(), .from = 3, .flags = USUAL);
    assert_trace("link 102 to 3: HELLO epoch=20 ask formed\n"
                 "info: peer=3 node=2 link=up host=h3 port=301\n"
                 "link 102 to 3: HELLO epoch=20 stored formed\n");
}

static void the_lower_id_pauses_after_dials_have_crossed(void **state)
{
    uint64_t link;

    (void)state;
    fx.config.election_timeout_ms = 5000;
    start_formed();
    advance(PEERS_YIELD_MS);
    (void)complete_dial();
    link = accept_link();
    hello(link, .from = 3, .flags = USUAL);
    close_link(link, false);    /* Node 3 has accepted the other one. */
    close_link(fx.dials, true); /* The probe. */
    link = fx.dials;
    advance(PEERS_CROSSED_MS - 1);
    assert_int_equal(fx.dials, link);
    advance(1);
    assert_int_equal(fx.dials, link + 1);
}

static void a_refused_redial_means_that_the_peer_has_exited(void **state)
{
    (void)state;
    fx.config.election_timeout_ms = 5000;
    start_linked();
    fx.shown = 0;
    close_link(1, false);
    close_link(102, true);
    assert_trace("info: peer=3 node=2 link=down\n"
                 "link 102 dials h3:301\n"
                 "info: peer=3 node=2 process=gone\n");
    close_link(101, false);
    advance(PEERS_RECONNECT_MS - 1);
    trace_restart();
    fx.now_ms++;
    close_link(103, true);
    assert_trace("info: peer=1 node=2 process=gone\n");
    hello(accept_link(), .from = 1, .flags = USUAL);
    close_link(fx.links, false);
    trace_restart();
    fx.now_ms += PEERS_RECONNECT_MS + 1;
    close_link(fx.dials, true);
    assert_trace("");
}

/* The kernel may close a dying process's connections before its listening socket. */
static void a_probe_that_connects_is_repeated(void **state)
{
    (void)state;
    start_linked();
    fx.shown = 0;
    close_link(1, false);
    (void)complete_dial();
    trace_restart();
    advance(PEERS_PROBE_PAUSE_MS_MIN);
    close_link(103, true);
    assert_trace("5 ms, link 103 dials h3:301\n"
                 "info: peer=3 node=2 process=gone\n");
}

static void probes_end_after_an_election_timeout(void **state)
{
    uint64_t first;

    (void)state;
    start_linked();
    close_link(1, false);
    first = complete_dial();
    for (int i = 0; i < 1000; i++) {
        uint64_t dials = fx.dials;

        advance(1);
        if (fx.dials != dials) {
            (void)complete_dial();
        }
    }
    /* At 5, 10, 20, ... 320 ms. The eighth is a dial that waits for its HELLO. */
    assert_int_equal(fx.dials - first, 7 + 1);
}

static void probes_end_when_the_peer_reconnects(void **state)
{
    uint64_t first;

    (void)state;
    start_linked();
    close_link(1, false);
    first = complete_dial();
    hello(accept_link(), .from = 3, .flags = USUAL);
    advance(1000);
    assert_int_equal(fx.dials, first);
}

/* ---- HELLO ---- */

static void a_hello_is_answered_only_when_a_reply_is_needed(void **state)
{
    enum rpc_auth_state auth;
    uint64_t link;

    (void)state;
    start_formed();
    assert_false(peers_was_met(self, 3) || peers_auth(self, 3, &auth));
    assert_null(peers_hello_get(self, 3));
    assert_int_equal(peers_level(self, 3), 0);
    link = accept_link();
    hello(link, .from = 3, .flags = FLAG(FORMED) | FLAG(OWN_ID),
          .level_max = LEVEL_NEWEST);
    assert_trace("info: peer=3 node=2 link=up host=h3 port=301\n"
                 "link 1 to 3: HELLO epoch=20 stored formed\n");
    assert_true(peers_was_met(self, 3) && !peers_is_confirmed(self, 3));
    assert_int_equal(peers_level(self, 3), LEVEL_NEWEST);
    assert_int_equal(map_node_find(&self->map, 3)->http_port, 307);
    advance(2 * PEERS_LOOK_MS);
    assert_trace("0 ms, notes folder\n"
                 "100 ms, link 1 to 3: HELLO epoch=20 ask formed\n"
                 "200 ms, link 1 to 3: HELLO epoch=20 ask formed\n");
    hello(link, .from = 3, .flags = USUAL);
    advance(PEERS_LOOK_MS);
    assert_trace("");
    hello(link, .from = 3, .flags = USUAL | FLAG(ASK), .epoch = EPOCH - 1);
    assert_trace("link 1 to 3: MAP 20\n"
                 "link 1 to 3: HELLO epoch=20 stored formed\n");
    hello(link, .from = 3, .flags = USUAL, .epoch = EPOCH - 1, .level_max = LEVEL_MIN);
    assert_trace("");
    buf_append(&fx.body, "\xc1", 1);
    receive_frame(link, PEER_HELLO, 0);
    assert_trace("link 1 closed\n"
                 "info: peer=3 node=2 link=down\n"
                 "link 102 dials h3:301\n"
                 "closed_protocol +1\n");
}

static void each_refusal_says_why(void **state)
{
    (void)state;
    start_formed();
    hello(accept_link(), .from = 3, .flags = USUAL, .cluster = 5);
    hello(accept_link(), .from = 3, .flags = USUAL,
          .cluster = 5); /* It is logged once. */
    assert_trace("link 1 to 3: HELLO epoch=20 refused formed why=1\n"
                 "warn: peer=3 node=2 refused=yes why=\"the clusters differ; compare "
                 "--initial-cluster, --groups and --replicas\"\n"
                 "refused +1\n"
                 "link 2 to 3: HELLO epoch=20 refused formed why=1\n"
                 "refused +1\n");
    hello(complete_dial(), .from = 3, .flags = USUAL);
    assert_trace(
        "link 101 to 1: HELLO epoch=20 ask formed\n"
        "link 101 to 3: HELLO epoch=20 refused formed why=2\n"
        "warn: peer=1 node=2 refused=yes why=\"another node answers at the address; "
        "compare --initial-cluster and --id\"\n"
        "refused +1\n");
    hello(accept_link(), .from = 9, .flags = USUAL, .epoch = EPOCH - 1);
    assert_trace(
        "link 3 to 9: MAP 20\n"
        "link 3 to 9: HELLO epoch=20 refused formed why=3\n"
        "warn: link=3 node=2 peer=9 refused=yes why=\"the rejected node is not a "
        "member of the cluster\" next=\"stop it, or add it: kvctl node add\"\n"
        "refused +1\n");
    hello(accept_link(), .from = 3, .flags = USUAL, .level_max = 8);
    hello(accept_link(), .from = 3, .flags = USUAL, .level_min = LEVEL_NEWEST + 1,
          .level_max = LEVEL_NEWEST + 1);
    assert_trace(
        "link 4 to 3: HELLO epoch=20 refused formed why=6\n"
        "warn: peer=3 node=2 refused=yes why=\"node 3 runs a kvd before 0.8.0; restart "
        "it with this kvd\"\n"
        "refused +1\n"
        "link 5 to 3: HELLO epoch=20 refused formed why=6\n"
        "warn: peer=3 node=2 refused=yes why=\"the rejected node's kvd is too old for "
        "the cluster; upgrade it\"\n"
        "refused +1\n");
    trace("%s\n%s\n", peers_trouble(self, 3), peers_trouble(self, SELF));
    receive_frame(fx.links, PEER_RAFT, 0); /* A refused link's frames are ignored. */
    hello(accept_link(), .from = 3, .flags = USUAL, .level_min = 9);
    assert_trace("the rejected node's kvd is too old for the cluster; upgrade it\n"
                 "\n"
                 "info: peer=3 node=2 link=up host=h3 port=301\n"
                 "link 6 to 3: HELLO epoch=20 stored formed\n");
    assert_string_equal(peers_trouble(self, 3), "");
}

static void a_second_process_is_refused_while_the_first_is_heard(void **state)
{
    (void)state;
    start_linked();
    fx.now_ms += PEERS_TWIN_MS_MAX - 1;
    hello(accept_link(), .from = 3, .flags = USUAL, .start = 6);
    assert_trace(
        "link 2 to 3: HELLO epoch=20 refused formed why=5\n"
        "warn: peer=3 node=2 refused=yes why=\"two processes are running with the same "
        "--id\"\n"
        "refused +1\n");
    hello(accept_link(), .from = 3, .disk = 0xe3, .start = 1, .no_map = true);
    assert_trace("link 3 to 3: HELLO epoch=20 refused formed why=5\n"
                 "refused +1\n");
    fx.now_ms++;
    hello(accept_link(), .from = 3, .flags = FLAG(FORMED) | FLAG(OWN_ID), .start = 6);
    assert_trace("link 1 closed\n"
                 "info: peer=3 node=2 process=gone\n"
                 "info: peer=3 node=2 link=up host=h3 port=301\n"
                 "link 4 to 3: HELLO epoch=20 stored formed\n");
    assert_false(peers_is_confirmed(self, 3));
    hello(accept_link(), .from = 3, .flags = USUAL,
          .start = 6); /* The same one again. */
    assert_trace("link 4 closed\n"
                 "info: peer=3 node=2 link=up host=h3 port=301\n"
                 "link 5 to 3: HELLO epoch=20 stored formed\n");
}

static void an_empty_disk_is_noted_for_a_while(void **state)
{
    (void)state;
    start_formed();
    hello(accept_link(), .from = 3, .flags = USUAL, .disk = 0xe3);
    assert_int_equal(peers_blank(self, 3), 0);
    assert_trace(
        "link 1 to 3: HELLO epoch=20 refused formed why=4\n"
        "warn: peer=3 node=2 refused=yes why=\"the rejected node's data directory was "
        "lost or replaced\"\n"
        "refused +1\n");
    hello(accept_link(), .from = 3, .disk = 0xe3, .no_map = true,
          .level_max = LEVEL_NEWEST);
    assert_trace("link 2 to 3: MAP 20\n"
                 "link 2 to 3: HELLO epoch=20 refused formed why=4\n"
                 "refused +1\n");
    self->now_ms = fx.now_ms += PEERS_BLANK_MS - 1;
    assert_int_equal(peers_blank(self, 3), 0xe3);
    assert_int_equal(peers_level(self, 3), LEVEL_NEWEST);
    self->now_ms = ++fx.now_ms;
    assert_int_equal(peers_blank(self, 3), 0);
    assert_int_equal(peers_level(self, 3), 0);
    assert_null(peers_joining(self, 3, 0));
}

static void a_node_that_joins_says_its_secret(void **state)
{
    struct map_node *m = map_add_node(4);

    (void)state;
    m->state = MAP_JOINING;
    m->incarnation = 77;
    m->meta = 24;
    start_formed();
    hello(accept_link(), .from = 4, .to_nobody = true, .cluster = 5,
          .flags = FLAG(JOIN), .epoch = 77);
    hello(accept_link(), .from = 4, .to_nobody = true, .cluster = 5);
    hello(accept_link(), .from = 4, .to_nobody = true);
    assert_trace("link 1 to 4: MAP 20\n"
                 "link 3 to 4: MAP 20\n");
    hello(accept_link(), .from = 4, .cluster = 5, .flags = FLAG(JOIN), .epoch = 77);
    assert_trace("link 4 to 4: MAP 20\n"
                 "link 4 to 4: HELLO epoch=20 refused formed why=4\n"
                 "refused +1\n");
    assert_int_equal(peers_joining(self, 4, 77)->http_port, 407);
    assert_null(peers_joining(self, 4, 78));
    hello(accept_link(), .from = 4, .cluster = 5, .flags = FLAG(JOIN), .epoch = 78);
    assert_trace(
        "link 5 to 4: MAP 20\n"
        "link 5 to 4: HELLO epoch=20 refused formed why=4\n"
        "warn: peer=4 node=2 refused=yes why=\"the rejected node's data directory was "
        "lost or replaced\"\n"
        "refused +1\n");
    advance(PEERS_REFUSED_MS - 1);
    trace_restart();
    advance(1);
    assert_non_null(strstr(trace_buf, "link 1 closed"));
}

static void refusals_by_others_are_logged(void **state)
{
    (void)state;
    start_dialing_only_node_1();
    hello(complete_dial(), .from = 1, .flags = FLAG(REFUSED) | REFUSAL_LEVEL << 8);
    advance(400);
    assert_trace(
        "link 101 to 1: HELLO epoch=20 ask formed\n"
        "warn: peer=1 node=2 refuses_us=yes why=\"the rejected node's kvd is too old "
        "for the cluster; upgrade it\"\n"
        "link 101 closed\n"
        "144 ms, link 102 dials h1:101\n");
    hello(accept_link(), .from = 3, .flags = FLAG(REFUSED));
    hello(accept_link(), .from = 3, .flags = FLAG(REFUSED) | REFUSALS_COUNT << 8);
    hello(accept_link(), .from = 9, .flags = FLAG(REFUSED));
    assert_trace(
        "warn: peer=3 node=2 refuses_us=yes why=\"this node is not a member of the "
        "peer's cluster; see: kvctl node add\"\n"
        "link 1 closed\n"
        "warn: peer=3 node=2 refuses_us=yes why=\"rejected for an unknown reason\"\n"
        "link 2 closed\n"
        "link 3 closed\n");
    hello(complete_dial(), .from = 3,
          .flags = FLAG(REFUSED) | REFUSAL_INCARNATION << 8);
    assert_trace(
        "link 102 to 1: HELLO epoch=20 ask formed\n"
        "warn: peer=1 node=2 refuses_us=yes why=\"the rejected node's data directory "
        "was lost or replaced\"\n"
        "link 102 closed\n");
    hello(accept_link(), .from = 3, .flags = FLAG(REFUSED) | REFUSAL_INCARNATION << 8);
    assert_trace(
        "halt KV_ELOST: node 3 knows this node with a different data directory: the "
        "directory of node 2 was lost or replaced, along with its votes and "
        "acknowledged writes. Put the original directory back in place of this new "
        "one. If it is gone, replace the node (see docs/replace-machine.md)\n");
}

static void a_certificate_names_the_only_sender(void **state)
{
    struct env_from from = {.is_tls = true, .name = {.kind = TLS_NODE, .node = 3}};

    (void)state;
    start_formed();
    node_link_open(self, 101, true, &from);
    run_loop();
    assert_trace(
        "link 101 to 3: HELLO epoch=20 refused formed why=2\n"
        "warn: peer=1 node=2 refused=yes why=\"another node answers at the address; "
        "compare --initial-cluster and --id\"\n"
        "refused +1\n");
    node_link_open(self, 1, false, &from);
    hello(1, .from = 1, .flags = USUAL);
    assert_trace(
        "link 1 to 3: HELLO epoch=20 refused formed why=7\n"
        "warn: peer=3 node=2 refused=yes why=\"the rejected node uses the certificate "
        "of another node\"\n"
        "refused +1\n");
    node_link_open(self, 2, false, &from);
    hello(2, .from = 3, .flags = USUAL);
    trace_restart();
    hello(2, .from = 1, .flags = USUAL);
    assert_trace(
        "warn: link=2 node=2 peer=3 closed=protocol error=KV_EPROTO why=\"the sender "
        "does not match its certificate\"\n"
        "link 2 closed\n"
        "info: peer=3 node=2 link=down\n"
        "link 102 dials h3:301\n"
        "closed_protocol +1\n");
}

/* ---- maps ---- */

static void a_newer_map_is_awaited_and_the_handshake_restarts(void **state)
{
    (void)state;
    start_formed();
    hello(accept_link(), .from = 4, .flags = USUAL, .epoch = EPOCH + 1);
    hello(1, .from = 4, .flags = USUAL, .epoch = EPOCH + 1);
    receive_frame(1, PEER_RAFT, 0);
    receive_map(1); /* Not newer. */
    fx.map.epoch++;
    fx.map.cluster++;
    receive_map(1);
    assert_trace("link 1 to 4: HELLO epoch=20 formed\n");
    fx.map.cluster--;
    (void)map_add_node(4);
    receive_map(1);
    assert_trace("link 1 closed\n"
                 "info: node=2 peer=4 is=new host=h4 port=401\n"
                 "info: map epoch=21 nodes=4 groups=3 adopted=yes\n");
    hello(accept_link(), .from = 4, .flags = USUAL);
    assert_trace("info: peer=4 node=2 link=up host=h4 port=401\n"
                 "link 2 to 4: HELLO epoch=21 stored formed\n");
    receive_map(accept_link());
    assert_trace(
        "debug: link=3 node=2 peer=0 closed=protocol error=KV_EPROTO why=\"frame "
        "received before HELLO\"\n"
        "link 3 closed\n"
        "closed_protocol +1\n");
}

static void a_new_map_closes_links_to_removed_and_replaced_nodes(void **state)
{
    (void)state;
    (void)map_add_node(4);
    start_linked();
    hello(accept_link(), .from = 4, .flags = USUAL);
    trace_restart();
    fx.map.epoch++;
    fx.map.nodes_count--;
    fx.map.nodes[2].incarnation++;
    receive_map(101);
    assert_trace("info: node=2 peer=4 is=gone\n"
                 "link 2 to 4: MAP 21\n"
                 "info: map epoch=21 nodes=3 groups=3 adopted=yes\n"
                 "link 1 closed\n"
                 "info: peer=3 node=2 link=down\n"
                 "link 102 dials h3:301\n");
    (void)complete_dial();
    advance(PEERS_REFUSED_MS);
    assert_trace("link 102 closed\n"
                 "0 ms, notes map\n"
                 "0 ms, notes folder\n"
                 "5 ms, link 103 dials h3:301\n"
                 "375 ms, link 104 dials h3:301\n"
                 "600 ms, link 101 to 1: HELLO epoch=21 stored formed\n"
                 "900 ms, link 104 closed\n"
                 "914 ms, link 105 dials h3:301\n"
                 "1000 ms, link 2 closed\n");
    fx.map.epoch++;
    (void)map_add_node(5);
    receive_map(101);
    hello(accept_link(), .from = 5, .flags = USUAL);
    assert_trace("info: node=2 peer=5 is=new host=h5 port=501\n"
                 "info: map epoch=22 nodes=4 groups=3 adopted=yes\n"
                 "info: peer=5 node=2 link=up host=h5 port=501\n"
                 "link 3 to 5: HELLO epoch=22 stored formed\n");
    fx.map.epoch++;
    fx.map.nodes[1].incarnation++;
    receive_map(101);
    assert_trace(
        "info: map epoch=23 nodes=4 groups=3 adopted=yes\n"
        "halt KV_ELOST: node 2 was replaced: the cluster uses another data directory "
        "for it, and this one is not needed\n");
}

static void broadcasts_the_state_and_queries_one_peer_each_second(void **state)
{
    (void)state;
    start_linked();
    advance(999);
    receive_state(1, 2, 0, 0);
    receive_state(101, 2, 0, 0);
    trace_restart();
    fx.shown |= KIND(STATE) | KIND(STATUS);
    advance(1001);
    assert_trace("601 ms, link 101 to 1: HELLO epoch=20 stored formed\n"
                 "601 ms, link 101 to 1: STATE flags=300 r70:leader=2,term=1\n"
                 "601 ms, link 101 to 1: STATUS\n"
                 "601 ms, link 1 to 3: STATE flags=300 r70:leader=2,term=1\n"
                 "601 ms, link 1 to 3: STATUS\n");
    fx.shown = KIND(STATE);
    self->config.auth = RPC_AUTH_OPTIONAL;
    peers_state_changed(self, 1);
    run_loop();
    self->config.auth = RPC_AUTH_REQUIRED;
    peers_state_changed(self, FAR);
    run_loop();
    run_loop();
    assert_trace("link 101 to 1: STATE flags=302 r1:leader=0,term=0\n"
                 "link 1 to 3: STATE flags=302 r1:leader=0,term=0\n"
                 "link 101 to 1: STATE flags=306 r70:leader=2,term=1\n"
                 "link 1 to 3: STATE flags=306 r70:leader=2,term=1\n");
    advance(10);
    peers_tell_state(self);
    advance(0);
    assert_trace("1011 ms, link 101 to 1: STATE flags=306 r70:leader=2,term=1\n"
                 "1011 ms, link 1 to 3: STATE flags=306 r70:leader=2,term=1\n");
}

static void a_state_frame_has_leaders_and_the_auth_mode(void **state)
{
    static const uint16_t flags[] = {[RPC_AUTH_OFF] = 0,
                                     [RPC_AUTH_OPTIONAL] = FLAG(TLS),
                                     [RPC_AUTH_REQUIRED] = FLAG(TLS) | FLAG(LOCKED)};
    const struct peer_state states[] = {
        {5, 1, 7, 0, 0}, {2, 3, 7, 0, 0}, {6, 3, 7, 9, 0}};
    enum rpc_auth_state auth;

    (void)state;
    start_linked();
    for (size_t i = 0; i < KV_ARRAY_COUNT(flags); i++) {
        peer_state_encode(&fx.body, states, 3);
        receive_frame(1, PEER_STATE, flags[i] | FLAG(USERS));
        assert_true(peers_auth(self, 3, &auth));
        assert_int_equal(auth, i);
    }
    assert_int_equal(leader_cache_find(self, 5), 1);
    assert_int_equal(leader_cache_find(self, 2), 3);
    /* That item names no known group. */
    assert_int_equal(leader_cache_find(self, 6), 0);
    assert_true(peers_auth(self, SELF, &auth) && !peers_auth(self, 9, &auth));
    receive_state(1, KV_GROUPS_MAX - 1, 3, 7);
    assert_trace("");
    receive_state(1, KV_GROUPS_MAX, 3, 7);
    assert_trace(
        "warn: link=1 node=2 peer=3 closed=protocol error=KV_EPROTO why=\"invalid "
        "frame type or body\"\n"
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
    start_linked();
    head = fx.heads[1];
    head.kind = PEER_STATE;
    buf_init(&b, 4096);
    for (int i = 0; i < 3; i++) {
        peer_state_encode(&fx.body, NULL, 0);
        frame_put(&b, head);
    }
    for (size_t piece = 1; piece <= b.len; piece++) {
        uint64_t before = self->peers->stats.frames_in;

        for (size_t at = 0; at < b.len; at += piece) {
            link_input(1, b.data + at, KV_MIN(piece, b.len - at));
        }
        run_loop();
        assert_int_equal(self->peers->stats.frames_in - before, 3);
    }
    assert_trace("");
    kv_put_u32le(b.data + 8, PEERS_HELLO_BYTES_MAX - PEER_HEAD_BYTES);
    link_input(accept_link(), b.data, PEER_HEAD_BYTES);
    assert_trace("");
    b.data[8]++;
    link_input(accept_link(), b.data, PEER_HEAD_BYTES);
    b.data[0]++;
    link_input(1, b.data, b.len);
    run_loop();
    assert_trace(
        "debug: link=3 node=2 peer=0 closed=protocol error=KV_ETOOLARGE why=\"frame "
        "too large for an unidentified peer\"\n"
        "link 3 closed\n"
        "warn: link=1 node=2 peer=3 closed=protocol error=KV_EPROTO "
        "why=\"malformed frame\"\n"
        "link 1 closed\n"
        "info: peer=3 node=2 link=down\n"
        "link 102 dials h3:301\n"
        "closed_protocol +2\n");
    buf_close(&b);
}

static void unidentified_links_above_the_limit_are_closed(void **state)
{
    (void)state;
    start_formed();
    for (int i = 0; i < PEERS_STRANGERS_MAX; i++) {
        (void)accept_link();
    }
    assert_trace("");
    (void)accept_link();
    assert_trace("link 65 closed\n"
                 "refused +1\n");
    close_link(1, false);
    (void)accept_link();
    assert_trace("");
}

static void a_link_without_memory_is_closed(void **state)
{
    static const uint8_t rest[64 * 1024];
    struct buf b;

    (void)state;
    start_linked();
    buf_init(&b, sizeof rest * 2);
    buf_append(&fx.body, rest, sizeof rest);
    frame_put(&b, (struct peer_head){
                      .kind = PEER_RAFT, .cluster = CLUSTER, .from = 1, .to = SELF});
    link_input(101, b.data, PEER_HEAD_BYTES);
    has_no_memory = true;
    node_link_open(self, 9, false, NULL);
    link_input(101, rest, sizeof rest);
    has_no_memory = false;
    run_loop();
    advance(20);
    assert_trace(
        "link 9 closed\n"
        "warn: link=101 node=2 peer=1 closed=protocol error=KV_ENOMEM why=\"out of "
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
    start_formed();
    hello(accept_link(), .from = 3, .flags = USUAL);
    trace_restart();
    fx.map.epoch++;
    memmove(fx.map.nodes, fx.map.nodes + 1,
            --fx.map.nodes_count * sizeof fx.map.nodes[0]);
    for (struct map_group *g = fx.map.groups; g < fx.map.groups + 2; g++) {
        g->replicas[0] = g->replicas[--g->replicas_count];
    }
    receive_map(1);
    node_link_open(self, 101, true, NULL); /* The dial was in flight. */
    advance(500);
    assert_trace("info: node=2 peer=1 is=gone\n"
                 "link 101 closed\n"
                 "info: map epoch=21 nodes=2 groups=3 adopted=yes\n"
                 "0 ms, notes map\n"
                 "0 ms, notes folder\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        PEER_TEST(dials_back_off),
        PEER_TEST(each_state_of_a_link_has_a_timeout),
        PEER_TEST(a_slow_cluster_dials_for_longer),
        PEER_TEST(a_slow_tls_handshake_does_not_end_a_dial),
        PEER_TEST(a_link_that_is_silent_ends),
        PEER_TEST(a_node_without_links_also_dials_higher_ids),
        PEER_TEST(the_lower_id_pauses_after_dials_have_crossed),
        PEER_TEST(a_refused_redial_means_that_the_peer_has_exited),
        PEER_TEST(a_probe_that_connects_is_repeated),
        PEER_TEST(probes_end_after_an_election_timeout),
        PEER_TEST(probes_end_when_the_peer_reconnects),
        PEER_TEST(a_hello_is_answered_only_when_a_reply_is_needed),
        PEER_TEST(each_refusal_says_why),
        PEER_TEST(a_second_process_is_refused_while_the_first_is_heard),
        PEER_TEST(an_empty_disk_is_noted_for_a_while),
        PEER_TEST(a_node_that_joins_says_its_secret),
        PEER_TEST(refusals_by_others_are_logged),
        PEER_TEST(a_certificate_names_the_only_sender),
        PEER_TEST(a_newer_map_is_awaited_and_the_handshake_restarts),
        PEER_TEST(a_new_map_closes_links_to_removed_and_replaced_nodes),
        PEER_TEST(broadcasts_the_state_and_queries_one_peer_each_second),
        PEER_TEST(a_state_frame_has_leaders_and_the_auth_mode),
        PEER_TEST(frames_are_counted_in_whatever_pieces),
        PEER_TEST(unidentified_links_above_the_limit_are_closed),
        PEER_TEST(a_link_without_memory_is_closed),
        PEER_TEST(a_link_that_is_not_up_ends_with_its_node),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/peers_link", tests, NULL, NULL);
}
