/* tests/server/cluster/test_bootstrap_handshake.c - bootstrap and join of one node with
 * scripted peers: every frame, disk write and log line, in order. */
#include "tests/lib/node_peer_fixture.h"

static void trace_waiting(void)
{
    trace("waits: %s\n", serving_text(self));
}

/* Starts with an empty data directory and a long dial timeout. */
static void empty(void)
{
    fx.config.election_timeout_ms = 50000;
    assert_int_equal(start_node(), 0);
}

/* ---- initial nodes ---- */

static void bootstrap_waits_until_all_nodes_store_and_confirm(void **state)
{
    (void)state;
    empty();
    trace_waiting();
    assert_trace(
        "0 ms, link 101 dials h1:101\n"
        "0 ms, notes folder\n"
        "0 ms, stores node=2 formed=0\n"
        "waits: to bootstrap the cluster: node 1 (h1:101) node 3 (h3:301); start them "
        "with the same --initial-cluster, and open their peer ports. If one will "
        "never start, list only the others; to rebuild lost data, see: kvctl help "
        "restore\n");
    hello(complete_dial(), .from = 1, .flags = FLAG(OWN_ID));
    assert_trace("link 101 to 1: HELLO epoch=0 ask\n"
                 "info: peer=1 node=2 link=up host=h1 port=101\n"
                 "stores node=2 formed=0 1:d1\n"
                 "link 101 to 1: HELLO epoch=0 stored\n");
    hello(101, .from = 1, .flags = FLAG(OWN_ID) | FLAG(STORED));
    hello(accept_link(), .from = 3, .flags = FLAG(OWN_ID) | FLAG(ASK));
    trace_waiting();
    assert_trace(
        "info: peer=3 node=2 link=up host=h3 port=301\n"
        "link 1 to 3: HELLO epoch=0\n"
        "stores node=2 formed=0 1:d1 3:d3\n"
        "link 1 to 3: HELLO epoch=0 stored\n"
        "waits: to bootstrap the cluster: node 3 (h3:301); start them with the same "
        "--initial-cluster, and open their peer ports. If one will never start, list "
        "only the others; to rebuild lost data, see: kvctl help restore\n");
    assert_int_equal(bootstrap_cluster_for_clients(self), 0);
    hello(1, .from = 3, .flags = FLAG(OWN_ID) | FLAG(STORED));
    trace_waiting();
    assert_trace(
        "stores node=2 formed=1 1:d1 3:d3\n"
        "info: node=2 cluster=9b3daa10d8344e9f formed=yes nodes=3\n"
        "link 101 to 1: HELLO epoch=0 stored formed\n"
        "link 1 to 3: HELLO epoch=0 stored formed\n"
        "waits: for the first cluster map; a majority of the nodes must be up\n");
    assert_int_not_equal(bootstrap_cluster_for_clients(self),
                         bootstrap_initial_id(&fx.config));
    assert_int_equal(start_node(), 0); /* Without a warning. */
    assert_trace("0 ms, link 102 dials h1:101\n");
}

static void missing_nodes_are_logged_every_ten_seconds(void **state)
{
    (void)state;
    empty();
    hello(accept_link(), .from = 3, .cluster = 5);
    trace_restart();
    advance(20000);
    assert_trace(
        "1000 ms, link 1 closed\n"
        "10000 ms, info: node=2 waiting=\"to bootstrap the cluster: node 1 (h1:101) "
        "node 3 (h3:301); the clusters differ; compare --initial-cluster, --groups and "
        "--replicas\"\n"
        "20000 ms, info: node=2 waiting=\"to bootstrap the cluster: node 1 (h1:101) "
        "node 3 (h3:301); the clusters differ; compare --initial-cluster, --groups and "
        "--replicas\"\n");
    hello(accept_link(), .from = 3, .flags = FLAG(JOIN), .epoch = 77);
    hello(accept_link(), .from = 9);
    assert_trace(
        "link 2 to 3: HELLO epoch=0 refused why=1\n"
        "refused +1\n"
        "link 3 to 9: HELLO epoch=0 refused why=3\n"
        "warn: link=3 node=2 peer=9 refused=yes why=\"the rejected node is not a "
        "member of the cluster\" next=\"stop it, or add it: kvctl node add\"\n"
        "refused +1\n");
    hello(accept_link(), .from = 9); /* It is logged once. */
    assert_trace("link 4 to 9: HELLO epoch=0 refused why=3\nrefused +1\n");
}

static void frames_are_ignored_before_bootstrap(void **state)
{
    (void)state;
    empty();
    hello(accept_link(), .from = 3);
    trace_restart();
    buf_append(&fx.body, "\xc1", 1);
    receive_frame(1, PEER_RAFT, 0);
    peer_fetch_encode(&fx.body, &(struct peer_fetch){.id = 4, .group = 1, .index = 1});
    receive_frame(1, PEER_FETCH_ENTRY, 0);
    peer_quorum_ask_encode(&fx.body,
                           &(struct peer_quorum_ask){4, 1, kv_bytes_str("k"), 0});
    receive_frame(1, PEER_QUORUM_ASK, 0);
    assert_trace("");
    fx.is_disk_held = true;
    assert_int_equal(bootstrap_met(self, 1, 0xd1), BOOTSTRAP_STORING);
    assert_int_equal(bootstrap_met(self, 1, 0xd1), BOOTSTRAP_STORING);
    assert_int_equal(bootstrap_met(self, 1, 0xe1), BOOTSTRAP_REPLACED);
    assert_int_equal(bootstrap_met(self, 3, 0xd3), BOOTSTRAP_KNOWN);
    assert_int_equal(bootstrap_met(self, 3, 0xe3), BOOTSTRAP_REPLACED);
    assert_int_equal(bootstrap_met(self, SELF, 0xd2), BOOTSTRAP_FOREIGN);
    assert_int_equal(bootstrap_met(self, 9, 0xd9), BOOTSTRAP_FOREIGN);
    assert_true(bootstrap_was_met(self, 3, 0xd3));
    assert_false(bootstrap_was_met(self, 3, 0xe3) || bootstrap_was_met(self, 1, 0xd1));
    assert_false(bootstrap_cluster_reported(self, 3, 0xe3, 5) ||
                 bootstrap_cluster_reported(self, 1, 0xd1, 5));
    assert_false(bootstrap_is_ours(self, 5) || bootstrap_is_ours(self, 0));
    assert_true(bootstrap_cluster_reported(self, 3, 0xd3, 5) &&
                bootstrap_is_ours(self, 5));
}

static void a_full_disk_is_retried_and_an_io_error_halts(void **state)
{
    (void)state;
    empty();
    trace_restart();
    fx.store_error = KV_ENOSPACE;
    hello(accept_link(), .from = 3, .flags = FLAG(STORED));
    advance(1000);
    assert_trace("info: peer=3 node=2 link=up host=h3 port=301\n"
                 "stores node=2 formed=0 3:d3\n"
                 "0 ms, notes folder\n"
                 "500 ms, stores node=2 formed=0 3:d3\n"
                 "1000 ms, notes folder\n"
                 "1000 ms, stores node=2 formed=0 3:d3\n");
    fx.store_error = KV_EIO;
    advance(500);
    assert_trace("1500 ms, stores node=2 formed=0 3:d3\n"
                 "halt KV_EIO: disk job identity failed: disk or socket I/O error\n");
}

static void a_late_node_bootstraps_without_a_removed_peer(void **state)
{
    (void)state;
    empty();
    hello(complete_dial(), .from = 1, .flags = FLAG(OWN_ID));
    hello(101, .from = 1, .flags = USUAL, .cluster = CLUSTER);
    trace_restart();
    fx.map.nodes_count = 2;
    fx.map.groups_count = 1;
    fx.map.groups[0].replicas_count = 2;
    receive_map(101);
    assert_trace("stores node=2 formed=1 1:d1\n"
                 "info: node=2 cluster=00000000000000c1 formed=yes nodes=3\n"
                 "link 101 to 1: HELLO epoch=0 stored formed\n");
}

/* ---- an empty data directory in a running cluster ---- */

static void an_empty_dir_waits_until_a_map_lets_it_in(void **state)
{
    (void)state;
    empty();
    trace_restart();
    hello(complete_dial(), .from = 1, .cluster = CLUSTER,
          .flags = FLAG(FORMED) | FLAG(REFUSED) | REFUSAL_INCARNATION << 8);
    assert_trace(
        "link 101 to 1: HELLO epoch=0 ask\n"
        "warn: peer=1 node=2 refuses_us=yes why=\"the rejected node's data directory "
        "was lost or replaced\"\n"
        "link 101 closed\n"
        "info: node=2 waiting=\"this data directory is empty, but the cluster knows "
        "node 2 with a different one; mount its disk or, if it is lost, run: kvctl "
        "node replace 2\"\n");
    assert_true(bootstrap_is_blank(self));
    hello(accept_link(), .from = 3, .cluster = CLUSTER,
          .flags = FLAG(FORMED) | FLAG(ASK));
    fx.map.nodes[1].incarnation = 0xaa;
    receive_map(1);
    assert_trace("link 1 to 3: HELLO epoch=0\n");
    fx.map.nodes[1].incarnation = 0xd2;
    fx.map.nodes[1].meta = fx.map.groups[0].replicas[1].replica = 24;
    fx.map.groups_count = 2;
    fx.store_error = KV_ENOSPACE;
    receive_map(1);
    assert_trace("link 1 closed\n"
                 "notes replica\n");
    assert_true(bootstrap_is_blank(self));
    fx.store_error = 0;
    hello(accept_link(), .from = 3, .cluster = CLUSTER,
          .flags = FLAG(FORMED) | FLAG(ASK));
    receive_map(2);
    assert_trace("link 2 to 3: HELLO epoch=0\n"
                 "link 2 closed\n"
                 "notes replica\n"
                 "stores node=2 formed=1 1:d1 3:d3\n"
                 "info: node=2 cluster=00000000000000c1 formed=yes nodes=3\n");
    assert_int_equal(start_node(), 0);
    assert_int_equal(bootstrap_replica(self), 24);
    assert_int_equal(bootstrap_epoch(self), EPOCH);
    assert_false(bootstrap_was_met(self, 3, 0xd3));
    hello(accept_link(), .from = 3, .flags = USUAL);
    fx.map.epoch--; /* That map lacks this node. */
    receive_map(3);
    trace_restart();
    advance(PEERS_LOOK_MS); /* The node polls until it has a map. */
    assert_trace("0 ms, notes folder\n"
                 "100 ms, link 3 to 3: HELLO epoch=0 ask formed\n");
    assert_false(self->map_known);
    hello(accept_link(), .from = 1, .cluster = 5, .disk = 0xe1); /* An initial node. */
    hello(accept_link(), .from = 1, .cluster = 5, .disk = 0xe1, .host = "other");
    assert_trace(
        "link 4 to 1: HELLO epoch=0 refused formed why=4\n"
        "warn: peer=1 node=2 refused=yes why=\"the rejected node's data directory was "
        "lost or replaced\"\n"
        "refused +1\n"
        "link 5 to 1: HELLO epoch=0 refused formed why=1\n"
        "warn: peer=1 node=2 refused=yes why=\"the clusters differ; compare "
        "--initial-cluster, --groups and --replicas\"\n"
        "refused +1\n");
}

static void a_copy_from_before_the_bootstrap_halts(void **state)
{
    (void)state;
    empty();
    trace_restart();
    hello(accept_link(), .from = 3, .cluster = CLUSTER, .flags = USUAL);
    assert_trace(
        "halt KV_ELOST: node 3 knows this node with a different data directory: the "
        "directory of node 2 was lost or replaced, along with its votes and "
        "acknowledged writes. Put the original directory back in place of this new "
        "one. If it is gone, replace the node (see docs/replace-machine.md)\n");
}

static void a_node_that_joins_asks_its_contacts_in_turn(void **state)
{
    struct node_config *c = &fx.config;

    (void)state;
    c->join = 77;
    c->contacts_count = 2;
    c->contacts[0] = c->nodes[0];
    c->contacts[1] = c->nodes[2];
    c->nodes[0] = c->nodes[1];
    c->nodes_count = 1;
    empty();
    advance(2000);
    trace_waiting();
    assert_trace(
        "0 ms, link 101 dials h1:101\n"
        "0 ms, notes folder\n"
        "0 ms, stores node=2 formed=0\n"
        "1000 ms, link 102 dials h3:301\n"
        "2000 ms, link 103 dials h1:101\n"
        "waits: to join the cluster: no node in --join has responded; check that they "
        "are running and that --join lists their peer ports\n");
    fx.map.nodes[1].state = MAP_JOINING;
    fx.map.nodes[1].incarnation = 77;
    fx.map.nodes[1].meta = 24;
    fx.map.groups[0] = fx.map.groups[1];
    fx.map.groups_count = 1;
    assert_false(bootstrap_is_awaited(self));
    receive_map(complete_dial());
    advance(0);
    assert_trace(
        "link 103 to 0: HELLO epoch=77 ask join\n"
        "info: node=2 peer=1 is=new host=h1 port=101\n"
        "info: node=2 peer=3 is=new host=h3 port=301\n"
        "info: node=2 waiting=\"the cluster has not admitted node 2 yet; if this "
        "persists, --join names a node that was removed or has already joined; on a "
        "member, run: kvctl node add 2\"\n"
        "2000 ms, link 104 dials h1:101\n");
    assert_true(bootstrap_is_awaited(self));
    hello(complete_dial(), .from = 1, .cluster = CLUSTER,
          .flags = FLAG(FORMED) | FLAG(REFUSED) | REFUSAL_INCARNATION << 8);
    assert_trace("link 104 to 1: HELLO epoch=77 ask join\n"
                 "link 104 closed\n");
    fx.map.nodes[1].state = MAP_HERE;
    fx.map.nodes[1].incarnation = 0xd2;
    hello(accept_link(), .from = 3, .cluster = CLUSTER, .flags = USUAL);
    fx.store_error = KV_EIO;
    receive_map(1);
    assert_trace("link 1 to 3: HELLO epoch=77 join\n"
                 "link 1 closed\n"
                 "notes replica\n"
                 "halt KV_EIO: disk job note failed: disk or socket I/O error\n");
}

static void a_replica_note_of_unknown_format_is_refused(void **state)
{
    uint8_t note[13] = {2, 24};

    (void)state;
    store_identity(false);
    store_note("replica", kv_bytes(note, sizeof note));
    assert_int_equal(start_node(), KV_EFORMAT);
    note[0] = 1;
    store_note("replica", kv_bytes(note, sizeof note - 1));
    assert_int_equal(start_node(), KV_EFORMAT);
    store_note("replica", kv_bytes(note, sizeof note));
    assert_int_equal(start_node(), 0);
    assert_int_equal(bootstrap_replica(self), 24);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        PEER_TEST(bootstrap_waits_until_all_nodes_store_and_confirm),
        PEER_TEST(missing_nodes_are_logged_every_ten_seconds),
        PEER_TEST(frames_are_ignored_before_bootstrap),
        PEER_TEST(a_full_disk_is_retried_and_an_io_error_halts),
        PEER_TEST(a_late_node_bootstraps_without_a_removed_peer),
        PEER_TEST(an_empty_dir_waits_until_a_map_lets_it_in),
        PEER_TEST(a_copy_from_before_the_bootstrap_halts),
        PEER_TEST(a_node_that_joins_asks_its_contacts_in_turn),
        PEER_TEST(a_replica_note_of_unknown_format_is_refused),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/bootstrap_handshake", tests, NULL, NULL);
}
