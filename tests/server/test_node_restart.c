/* tests/server/test_node_restart.c - what a node stores for its next start: the
 * cluster map and the state of rollback detection. */
#include "server/admin/admin.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "tests/lib/node_peer_fixture.h"

/* ---- the map ---- */

static void a_member_starts_with_its_stored_map(void **state)
{
    (void)state;
    fx.map.nodes[0].client_port = 900; /* The flags take precedence. */
    fx.map.nodes[0].http_port = 905;
    fx.map.nodes[1].http_port = 906;
    store_identity(true);
    assert_int_equal(start_node(), 0);
    trace("waits: %s\n", serving_text(self));
    for (const struct map_node *m = self->map.nodes; m < self->map.nodes + 3; m++) {
        trace("%s:%u,%u,%u\n", m->host, m->client_port, m->peer_port, m->http_port);
    }
    assert_trace("info: map epoch=20 nodes=3 groups=3 adopted=yes\n"
                 "0 ms, link 101 dials h1:101\n"
                 "0 ms, notes folder\n"
                 "waits: \n"
                 "h1:100,101,905\n"
                 "h2:200,201,205\n"
                 "h3:300,301,305\n");
    assert_int_equal(cluster_map_level_max(self), 0);
    assert_int_equal(bootstrap_met(self, 9, 0xd9), BOOTSTRAP_FOREIGN);
}

static void every_map_is_stored(void **state)
{
    (void)state;
    start_linked();
    fx.shown = 0;
    fx.map.epoch++;
    fx.map.closed = 5;
    fx.store_error = KV_ENOSPACE;
    receive_map(1);
    advance(2000);
    fx.store_error = 0;
    advance(2500);
    assert_trace("info: map epoch=21 nodes=3 groups=3 adopted=yes\n"
                 "0 ms, notes map\n"
                 "2000 ms, notes map\n"
                 "4000 ms, notes map\n");
    fx.map.epoch++;
    fx.map.closed = 0;
    receive_map(1);
    advance(0);
    fx.map.epoch++;
    receive_map(1);
    advance(0);
    assert_trace("info: map epoch=22 nodes=3 groups=3 adopted=yes\n"
                 "4500 ms, notes map\n"
                 "info: map epoch=23 nodes=3 groups=3 adopted=yes\n"
                 "4500 ms, notes map\n");
    fx.map.epoch++;
    fx.map.closed = 6;
    fx.store_error = KV_EIO;
    receive_map(1);
    advance(0);
    assert_trace("info: map epoch=24 nodes=3 groups=3 adopted=yes\n"
                 "4500 ms, notes map\n"
                 "halt KV_EIO: disk job note failed: disk or socket I/O error\n");
}

static void a_node_missing_from_the_map_halts(void **state)
{
    (void)state;
    start_linked();
    fx.map.epoch++;
    fx.map.nodes[1] = fx.map.nodes[2];
    fx.map.nodes_count = 2;
    fx.map.groups[0] = fx.map.groups[1];
    fx.map.groups_count = 1;
    receive_map(1);
    assert_trace(
        "info: map epoch=21 nodes=2 groups=1 adopted=yes\n"
        "halt KV_ECLOSED: node 2 was removed from the cluster; its data directory can "
        "be deleted\n");
}

/* ---- rollback detection ---- */

static void starts_of_others_are_known_after_a_restart(void **state)
{
    (void)state;
    start_linked();
    assert_int_equal(start_node(), 0);
    trace_restart();
    assert_false(rollback_detect_start_seen(self, 1, (uint64_t)5 << 40 | 9));
    assert_true(rollback_detect_start_seen(self, 1, (uint64_t)5 << 40 | 1));
    hello(accept_link(), .from = 3, .flags = USUAL, .start = 4);
    advance(0);
    assert_trace("info: peer=3 node=2 link=up host=h3 port=301\n"
                 "link 2 to 3: HELLO epoch=20 formed older\n"
                 "link 2 to 3: HELLO epoch=20 stored formed\n");
    hello(2, .from = 3, .flags = USUAL | FLAG(ROLLBACK), .start = 4);
    advance(0);
    assert_trace("0 ms, notes folder\n");
    hello(2, .from = 3, .flags = USUAL | FLAG(ROLLBACK), .start = 4);
    hello(2, .from = 3, .flags = USUAL, .start = 4);
    advance(0);
    assert_trace("");
    assert_int_equal(rollback_detect_nonce(self, (uint64_t)0xabcdef0122 << 24),
                     0x2abcdef0123);
}

/* Loops over all groups of a node must include the highest id. */
static void the_highest_group_id_is_not_skipped(void **state)
{
    static const char *const paths[] = {"/metrics", "/readyz", "/livez"};
    const group_id last = KV_GROUPS_MAX - 1;
    struct raft_status status;

    (void)state;
    fx.config.election_timeout_ms = 50000;
    fx.map.groups[2] = fx.map.groups[0];
    fx.map.groups[2].id = (uint16_t)last;
    fx.shown = 0;
    start_formed();
    hello(accept_link(), .from = 3, .flags = USUAL);
    advance(0);
    hello(1, .from = 3, .flags = USUAL | FLAG(OLDER));
    group_raft_status(node_group(self, last), &status);
    assert_true(status.doubtful);
    advance(100);
    trace_restart();
    for (int i = 0; i < 5; i++) {
        receive_state(1, 2, 0, 0);
        advance(2100);
    }
    assert_trace(
        "10000 ms, warn: node=2 data=copied groups=4 down=\"1\" next=\"start the nodes "
        "that are down; if a node is permanently lost, see docs/recovery.md\"\n");
    for (size_t i = 0; i < KV_ARRAY_COUNT(paths); i++) {
        const char *type;

        assert_int_not_equal(admin_get(self, paths[i], "", &fx.body, &type), 404);
        assert_true(fx.body.len > 0);
        buf_reset(&fx.body);
    }
    node_check(self, false);
}

/* The node is the only voter of its data group, so its claim is certain (4). */
static void an_older_data_dir_suspects_a_rollback(void **state)
{
    (void)state;
    fx.config.election_timeout_ms = 50000;
    start_formed();
    hello(accept_link(), .from = 3, .flags = USUAL);
    advance(0);
    trace_restart();
    assert_int_equal(rollback_detect_deadline_ms(self), UINT64_MAX);
    hello(1, .from = 3, .flags = USUAL | FLAG(OLDER));
    hello(1, .from = 3, .flags = USUAL | FLAG(OLDER));
    assert_int_equal(rollback_detect_deadline_ms(self), fx.now_ms + 100);
    advance(100);
    assert_trace(
        "link 1 to 3: HELLO epoch=20 stored formed claim=4\n"
        "warn: node=2 data=older text=\"the data directory was rolled back: other "
        "nodes have seen a later start of this node; it cannot vote until it has "
        "reached all other nodes\"\n"
        "100 ms, notes folder\n"
        "100 ms, link 1 to 3: HELLO epoch=20 stored formed rollback claim=4\n");
    hello(1, .from = 3, .flags = USUAL | FLAG(OLDER));
    assert_trace("link 1 to 3: HELLO epoch=20 stored formed rollback claim=4\n");
    fx.shown = 0;
    for (int i = 0; i < 5; i++) {
        receive_state(1, 2, 0, 0);
        advance(2100);
    }
    assert_trace(
        "10100 ms, warn: node=2 data=copied groups=3 down=\"1\" next=\"start the nodes "
        "that are down; if a node is permanently lost, see docs/recovery.md\"\n");
    assert_true(rollback_detect_would_suspect(mem_store_base(fx.store)));
    assert_int_equal(start_node(), 0);
    assert_trace(
        "warn: node=2 data=copied text=\"the data directory was restored or cloned; "
        "this node cannot vote until it has reached all other nodes\" next=\"start all "
        "other nodes; if one is lost, run kvctl check\"\n"
        "info: map epoch=20 nodes=3 groups=3 adopted=yes\n"
        "0 ms, link 102 dials h1:101\n");
    assert_true(rollback_detect_is_suspected(self) && rollback_detect_is_stored(self));
}

static void the_data_dir_note_is_retried_on_a_full_disk(void **state)
{
    (void)state;
    fx.config.election_timeout_ms = 50000;
    fx.config.nodes_count = 2;
    fx.store_error = KV_ENOSPACE;
    store_identity(false);
    assert_int_equal(start_node(), 0);
    trace_restart();
    advance(1000);
    fx.store_error = KV_EIO;
    advance(1000);
    assert_trace("1000 ms, notes folder\n"
                 "2000 ms, notes folder\n"
                 "halt KV_EIO: disk job note failed: disk or socket I/O error\n");
    store_note("folder", kv_bytes_str("\1"));
    assert_true(rollback_detect_would_suspect(mem_store_base(fx.store)));
}

static void starts_of_replaced_disks_are_evicted(void **state)
{
    const uint64_t first = (uint64_t)5 << 40;

    (void)state;
    start_linked();
    for (raft_id replica = 100; replica < 100 + 2 * STORE_NODES_MAX; replica++) {
        self->map.nodes[2].meta = replica;
        assert_true(rollback_detect_start_seen(self, 3, first));
        assert_false(rollback_detect_start_seen(self, 3, first + 1));
        assert_false(rollback_detect_start_seen(self, 1, first));
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        PEER_TEST(a_member_starts_with_its_stored_map),
        PEER_TEST(every_map_is_stored),
        PEER_TEST(a_node_missing_from_the_map_halts),
        PEER_TEST(starts_of_others_are_known_after_a_restart),
        PEER_TEST(the_highest_group_id_is_not_skipped),
        PEER_TEST(an_older_data_dir_suspects_a_rollback),
        PEER_TEST(the_data_dir_note_is_retried_on_a_full_disk),
        PEER_TEST(starts_of_replaced_disks_are_evicted),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/node_restart", tests, NULL, NULL);
}
