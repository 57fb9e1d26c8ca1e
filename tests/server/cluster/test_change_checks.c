/* tests/server/cluster/test_change_checks.c - the reply to each membership command, and
 * the resulting cluster map. */
#include "server/cluster/change_internal.h"
#include "tests/lib/membership_fixture.h"

/* What a request names. */
struct words {
    uint32_t node, count, w;
    uint64_t token;
    const char *value, *others;
    bool dry_run, reader, disk_is_gone;
};

static uint64_t wall_ms(struct env *e)
{
    (void)e;
    return 9000000;
}

static void ask_with(enum rpc_method method, struct words w)
{
    static const struct env_ops ops = {.wall_ms = wall_ms};
    static struct env env = {&ops};
    struct request req = {0};
    bool goes_on;

    self->env = &env;
    arena_init(&req.arena, 4096, 0);
    rpc_request_init(&req.rpc, method, 0);
    req.rpc.node = req.rpc.group = w.node;
    req.rpc.count = w.count;
    req.rpc.w = w.w;
    req.rpc.token = w.token;
    req.rpc.value = kv_bytes_str(w.value != NULL ? w.value : "");
    req.rpc.options.others = kv_bytes_str(w.others != NULL ? w.others : "");
    req.rpc.options.dry_run = w.dry_run;
    req.rpc.options.reader = w.reader;
    req.rpc.options.disk_is_gone = w.disk_is_gone;
    goes_on = change_request(self, &req) == REQUEST_PASSED;
    if (req.change != NULL) {
        const struct rpc_change *t = &req.change->told;

        assert_int_equal(req.change->epoch_replaced, EPOCH);
        trace_add("epoch %llu level %u", LLU(t->epoch), t->level);
        trace_if_changed("replicas", 0, t->replicas);
        trace_if_changed("bytes", 0, t->bytes);
        trace_add(": %.*s\n", TEXT(t->told));
        if (method == RPC_CLUSTER_DRAIN && t->note.len > 0) {
            trace_add("note: %.*s\n", TEXT(t->note));
        }
    }
    if (goes_on) {
        assert_non_null(req.change);
        trace_map(req.change->map);
    }
    arena_close(&req.arena);
}

#define ask(method, ...) ask_with(RPC_CLUSTER_##method, (struct words){__VA_ARGS__})

static void group_is(group_id id, const char *voters, uint32_t w)
{
    receive_group_status(voters, (struct peer_status_group){
                                     .group = id, .w = w, .bytes = 7000000ULL * id});
}

/* Four groups, each without one of the four nodes. */
static void four_groups(void)
{
    (void)leads(NODE_META_GROUP, "1234", "");
    wants(1, "123");
    wants(2, "234");
    wants(3, "341");
    wants(FAR, "412");
    group_is(1, "123", 0);
    group_is(2, "234", 0);
    group_is(3, "134", 0);
    group_is(FAR, "124", 0);
    fixture.leaders[1] = 1;
    fixture.leaders[3] = 3;
    fixture.leaders[FAR] = 4;
}

static void nothing_changes_by_a_map_that_meta_lacks(void **state)
{
    (void)state;
    four_groups();
    self->groups[NODE_META_GROUP]->map_epoch--;
    ask(SET_HEAL, .count = 5000);
    expect("KV_EBUSY the leader of meta is not ready yet; try again\n");
    self->groups[NODE_META_GROUP]->map_epoch++;
    self->map_known = false;
    assert_false(change_is_possible(self));
}

static void an_upgrade_goes_as_far_as_all_nodes_can(void **state)
{
    (void)state;
    four_groups();
    ask(UPGRADE, .node = 0);
    expect("at once, epoch 20 level 20: the cluster is at feature level 20\n");
    self->map.level = LEVEL_MIN;
    ask(UPGRADE, .dry_run = true);
    expect("at once, epoch 21 level 20: the cluster would be at feature level 20\n");
    ask(UPGRADE, .node = 0);
    expect("epoch 21 level 20: the cluster is at feature level 20\n"
           "map 21 level=20\n");
    fixture.peers[3].hello.level_max = LEVEL_MIN;
    ask(UPGRADE, .node = 0);
    expect("KV_EBADREQUEST node 3 runs 0.8.0 (feature level 19); restart it with the "
           "new kvd and try again, or if it is permanently down, add --without 3\n");
    is_down(3, 0);
    ask(UPGRADE, .node = 0);
    expect("KV_EBADREQUEST node 3 is down or cut off, so its feature level is unknown; "
           "start it with "
           "this kvd (with an empty data directory if its disk is lost), or run: kvctl "
           "cluster upgrade --without 3\n");
    ask(UPGRADE, .node = 3);
    expect("epoch 21 level 20: the cluster is at feature level 20\n"
           "map 21 level=20\n");
}

static void the_number_of_replicas_is_set_with_its_w(void **state)
{
    (void)state;
    four_groups();
    ask(SET_REPLICAS, .count = 0);
    ask(SET_REPLICAS, .count = 8);
    ask(SET_REPLICAS, .count = 7);
    ask(SET_REPLICAS, .count = 5);
    ask(SET_REPLICAS, .count = 4, .w = 2);
    ask(SET_REPLICAS, .count = 3, .w = 4);
    ask(SET_REPLICAS, .count = 3, .w = 1);
    expect(
        "KV_EBADREQUEST a group can have 1 to 7 replicas, not 0\n"
        "KV_EBADREQUEST a group can have 1 to 7 replicas, not 8\n"
        "KV_EBADREQUEST 7 replicas require 7 nodes, but the cluster has 4; add nodes "
        "with: kvctl node add\n"
        "KV_EBADREQUEST 5 replicas require 5 nodes, but the cluster has 4; add nodes "
        "with: kvctl node add\n"
        "KV_EBADREQUEST W cannot be 2 with 4 replicas; use --w majority | 3 | 4\n"
        "KV_EBADREQUEST W cannot be 4 with 3 replicas; use --w majority | 2 | 3\n"
        "KV_EBADREQUEST W cannot be 1 with 3 replicas; use --w majority | 2 | 3\n");
    ask(SET_REPLICAS, .count = 3);
    ask(SET_REPLICAS, .count = 3, .w = 2);
    expect(
        "at once, epoch 20 level 20: the replication factor is already 3\n"
        "at once, epoch 20 level 20: the replication factor is already 3; to change W, "
        "run: kvctl cluster set-w\n");
    ask(SET_REPLICAS, .count = 4, .w = 4);
    expect(
        "epoch 21 level 20 replicas=4 bytes=532000000: each group gets 4 replicas; 4 "
        "new replicas (532 MB) are created; see: kvctl moves\n"
        "map 21 copies=4 w=4 r1=1234 r2=2341 r3=3412 r70=4123\n");
    ask(SET_REPLICAS, .count = 4, .w = 3);
    expect(
        "epoch 21 level 20 replicas=4 bytes=532000000: each group gets 4 replicas; 4 "
        "new replicas (532 MB) are created; see: kvctl moves\n"
        "map 21 copies=4 r1=1234 r2=2341 r3=3412 r70=4123\n");
    ask(SET_REPLICAS, .count = 4, .dry_run = true);
    expect(
        "at once, epoch 21 level 20 replicas=4 bytes=532000000: each group would get 4 "
        "replicas; 4 new replicas (532 MB) would be created; see: kvctl moves\n");
    is_down(3, 0); /* Its replicas go first. */
    ask(SET_REPLICAS, .count = 2);
    expect("epoch 21 level 20: each group gets 2 replicas; 0 new replicas (0 B) are "
           "created; see: kvctl moves\n"
           "map 21 copies=2 r1=12 r2=24 r3=41 r70=41\n");
    is_up(3);
    wants(FAR, "41"); /* A move was called off. */
    ask(SET_REPLICAS, .count = 3);
    expect(
        "epoch 21 level 20 replicas=1 bytes=490000000: each group gets 3 replicas; 1 "
        "new replicas (490 MB) are created; see: kvctl moves\n"
        "map 21 r70=412\n");
}

static void groups_with_a_w_by_hand_are_named(void **state)
{
    static const char *const sets[] = {"2", "12", "123", "13", "1245", "2346"};
    char names[CHANGE_NAMES_BYTES];
    uint32_t voters = 0;

    (void)state;
    for (group_id id = 1; id <= 6; id++) {
        wants(id, "123");
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(sets); i++) {
        for (group_id id = 1; id <= 6; id++) {
            group_is(id, "123", strchr(sets[i], (int)('0' + id)) != NULL ? 3 : 2);
        }
        assert_int_equal(change_explicit_w(self, 0, &voters, names), 3);
        trace_add("%s\n", names);
    }
    expect("group 2\n"
           "groups 1 2\n"
           "groups 1 to 3\n"
           "groups 1 3\n"
           "groups 1 2 4 5\n"
           "groups 2 to 4 6\n");
    wants(FAR, "1234");
    group_is(FAR, "1234", 4);
    (void)leads(NODE_META_GROUP, "1234", "");
    ask(SET_REPLICAS, .count = 4);
    expect(
        "KV_EBADREQUEST W is explicitly set to 3 of 3 in groups 2 to 4 6 70; choose W "
        "for 4 replicas with --w majority | 3 | 4\n");
    group_is(2, "1234", 3);
    group_is(3, "12345", 4);
    ask(SET_REPLICAS, .count = 1);
    expect(
        "KV_EBADREQUEST W is explicitly set to 4 of 5 in groups 3 4 6 70; choose W for "
        "1 replicas with --w majority | 1\n");
}

static void a_list_that_is_full_ends_with_dots(void **state)
{
    for (uint32_t first = 1; first <= 1000; first *= 10) {
        char list[CHANGE_LIST_BYTES] = "";

        (void)state;
        change_list_add(list, ", ", first);
        for (uint32_t i = 10; i < 40; i++) {
            change_list_add(list, ", ", i);
        }
        trace_add("%s\n", list);
    }
    expect("1, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23 ...\n"
           "10, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23 ...\n"
           "100, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23 ...\n"
           "1000, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22 ...\n");
}

static void draining_changes_only_the_mark_and_can_be_repeated(void **state)
{
    (void)state;
    four_groups();
    ask(DRAIN, .node = 9);
    ask(UNDRAIN, .node = 0);
    ask(UNDRAIN, .node = 2);
    ask(DRAIN, .node = 2, .dry_run = true);
    ask(DRAIN, .node = 2);
    mapped(2)->is_drained = true;
    ask(DRAIN, .node = 2);
    ask(UNDRAIN, .node = 2);
    expect("KV_EBADREQUEST node 9 does not exist; see: kvctl status\n"
           "KV_EBADREQUEST node 0 does not exist; see: kvctl status\n"
           "at once, epoch 20 level 20: node 2 is already allowed to lead\n"
           "at once, epoch 21 level 20: node 2 would be drained\n"
           "epoch 21 level 20: node 2 is drained\n"
           "map 21\n"
           "  node 2 here drained h:200,201,205 zone= disk=d2 replica=12 gone=0\n"
           "at once, epoch 20 level 20: node 2 is already drained\n"
           "epoch 21 level 20: node 2 is allowed to lead\n"
           "map 21\n"
           "  node 2 here h:200,201,205 zone= disk=d2 replica=12 gone=0\n");
}

static void draining_warns_of_groups_without_another_voter(void **state)
{
    (void)state;
    four_groups();
    mapped(1)->is_drained = mapped(2)->is_drained = true;
    ask(DRAIN, .node = 3, .dry_run = true);
    mapped(3)->is_drained = mapped(4)->is_drained = true;
    ask(DRAIN, .node = 4);
    expect("at once, epoch 21 level 20: node 3 would be drained\n"
           "note: all voters of group 1 would be drained, so one of them must "
           "lead; to choose which, run: kvctl node undrain NODE\n"
           "at once, epoch 20 level 20: node 4 is already drained\n"
           "note: all voters of groups 2 3 70 are drained, so one of them must "
           "lead; to choose which, run: kvctl node undrain NODE\n");
}

static void healing_says_what_it_waits_for(void **state)
{
    (void)state;
    four_groups();
    ask(SET_HEAL, .count = 999);
    ask(SET_HEAL, .count = 0);
    ask(SET_HEAL, .count = 1000);
    expect(
        "KV_EBADREQUEST 999 ms is too short; use at least 1s (typically 30m), or off\n"
        "at once, epoch 20 level 20: the replicas of an unreachable node are left in "
        "place\n"
        "epoch 21 level 20: the replicas of a node that is unreachable for 1 s are "
        "rebuilt on other nodes\n"
        "map 21 heal_ms=1000\n");
    self->map.heal_ms = 120000;
    ask(SET_HEAL, .count = 0, .dry_run = true);
    mapped(4)->state = MAP_AWAY;
    ask(SET_HEAL, .count = 120000);
    self->map.copies = 2;
    ask(SET_HEAL, .count = 120000, .dry_run = true);
    expect(
        "at once, epoch 21 level 20: the replicas of an unreachable node would be left "
        "in place\n"
        "at once, epoch 20 level 20: the replicas of a node that is unreachable for 2 "
        "min are rebuilt on other nodes, once there are more nodes than replicas: "
        "kvctl node add\n"
        "at once, epoch 20 level 20: the replicas of a node that is unreachable for 2 "
        "min would be rebuilt on other nodes, once groups have 3 replicas: kvctl "
        "cluster set-replicas 3\n");
}

static void cancel_keeps_the_current_voters_or_says_why_it_cannot(void **state)
{
    (void)state;
    four_groups();
    ask(CANCEL, .node = 0);
    ask(CANCEL, .node = 9);
    ask(CANCEL, .node = 3);
    expect(
        "KV_EBADREQUEST r0 cannot be canceled, because meta follows the list of nodes; "
        "see: kvctl help node\n"
        "KV_EBADREQUEST group 9 does not exist; see: kvctl moves\n"
        "at once, epoch 20 level 20: no move in progress: group 3 stays on nodes "
        "1 3 4\n");
    group_is(3, "234", 0);
    ask(CANCEL, .node = 3, .dry_run = true);
    expect("at once, epoch 21 level 20: group 3 would stay on nodes 2 3 4\n");
    group_is(FAR, "134", 0); /* Node 4 is still to lead; node 3 stays after all. */
    mapped(3)->state = MAP_AWAY;
    ask(CANCEL, .node = FAR);
    expect("epoch 21 level 20: group 70 stays on nodes 1 3 4\n"
           "map 21 r70=431\n"
           "  node 3 here h:300,301,305 zone= disk=d3 replica=13 gone=0\n");
    mapped(3)->state = MAP_HERE;
    group_is(2, "34", 0);
    ask(CANCEL, .node = 2);
    expect(
        "epoch 21 level 20: group 2 stays on nodes 3 4; other groups have 3 replicas; "
        "to resume, run: kvctl cluster set-replicas 3\n"
        "map 21 r2=34\n");
    group_is(2, "349", 0);
    ask(CANCEL, .node = 2);
    self->now_ms += STATUS_BROADCAST_FRESH_MS;
    ask(CANCEL, .node = 3);
    expect("KV_EBADREQUEST r2 cannot be canceled, because it replaces a lost disk; to "
           "move the replica to another node, run: kvctl node remove NODE\n"
           "KV_EBADREQUEST group 3 has no leader, so its voters are unknown; start the "
           "nodes that are down and try again\n");
}

static void cancel_does_not_deny_a_move_that_goes_on(void **state)
{
    (void)state;
    four_groups();
    self->map.epoch--; /* The leader reports before it has the newest map. */
    group_is(3, "134", 0);
    self->map.groups[2].since = ++self->map.epoch;
    ask(CANCEL, .node = 3);
    expect("KV_EBUSY group 3 has not reported its voters since the last change; try "
           "again\n");
    receive_group_status(
        "134", (struct peer_status_group){.group = 3, .flags = PEER_STATUS_JOINT});
    ask(CANCEL, .node = 3);
    expect("at once, epoch 20 level 20: too late to cancel: group 3 is switching to "
           "nodes 1 3 4\n");
}

static void the_time_of_a_note_only_increases(void **state)
{
    (void)state;
    four_groups();
    self->map.notes_ms[MAP_NOTE_DRILL] = 5000;
    ask(NOTE, .value = "nap", .token = 5);
    ask(NOTE, .value = "drill", .token = 5000);
    ask(NOTE, .value = "drill", .token = 5001);
    ask(NOTE, .value = "backup", .token = 9000000 + 3600000);
    ask(NOTE, .value = "restore", .token = 9000000 + 3600001);
    expect(
        "KV_EBADREQUEST unknown note \"nap\"; use backup, drill or restore\n"
        "at once, epoch 20 level 20: this drill or a later one is recorded\n"
        "epoch 21 level 20: the drill is recorded\n"
        "map 21 drill=5001\n"
        "epoch 21 level 20: the backup is recorded\n"
        "map 21 backup=12600000\n"
        "KV_EBADREQUEST the time of this restore is 3600 s ahead of the clock of node "
        "2; correct the wrong clock\n");
    ask(CLOSE, .token = 0);
    ask(OPEN, .token = 1);
    ask(CLOSE, .token = 1);
    self->map.closed = 0xabc;
    ask(CLOSE, .token = 0xabc);
    ask(OPEN, .token = 0xabd);
    ask(OPEN, .token = 0xabc);
    expect("KV_EBADREQUEST the restore id must not be 0\n"
           "at once, epoch 20 level 20: the cluster is already open\n"
           "epoch 21 level 20: closed\n"
           "map 21 closed=1\n"
           "at once, epoch 20 level 20: the cluster is already closed\n"
           "KV_EBADREQUEST a restore of another backup is in progress (id "
           "0000000000000abc); repeat that restore, or see: kvctl restore --abandon\n"
           "epoch 21 level 20: open\n"
           "map 21 closed=0\n");
}

static void a_new_node_needs_an_address_of_its_own(void **state)
{
    static const char *const taken[] = {"h:99", "h:301", "h:404", "h:405"};

    (void)state;
    four_groups();
    ask(ADD, .value = "0.0.0.0:900", .token = 1);
    ask(ADD, .value = "[::]:900", .token = 1);
    ask(ADD, .value = "h:65535", .token = 1);
    ask(ADD, .value = "h:900", .token = 0);
    ask(ADD, .value = "h:900", .token = PEERS_SECRET_MAX + 1ULL);
    expect("KV_EBADREQUEST invalid node address: a wildcard host is not reachable; use "
           "the HOST:PORT at which clients reach the node\n"
           "KV_EBADREQUEST invalid node address: a wildcard host is not reachable; use "
           "the HOST:PORT at which clients reach the node\n"
           "KV_EBADREQUEST invalid node address: the peer port (PORT + 1) would exceed "
           "65535; use the HOST:PORT at which clients reach the node\n"
           "KV_EBADREQUEST the join secret must be from 1 to 4294967295\n"
           "KV_EBADREQUEST the join secret must be from 1 to 4294967295\n");
    for (size_t i = 0; i < KV_ARRAY_COUNT(taken); i++) {
        ask(ADD, .value = taken[i], .token = 1);
    }
    expect("KV_EBADREQUEST node 1 already uses this port or the peer port (PORT + 1); "
           "choose another port; see: kvctl status\n"
           "KV_EBADREQUEST node 3 already uses this port or the peer port (PORT + 1); "
           "choose another port; see: kvctl status\n"
           "KV_EBADREQUEST node 4 already uses this port or the peer port (PORT + 1); "
           "choose another port; see: kvctl status\n"
           "KV_EBADREQUEST node 4 already uses this port or the peer port (PORT + 1); "
           "choose another port; see: kvctl status\n");
    ask(ADD, .value = "other:100", .token = 1);
    expect("epoch 21 level 20: 5.00000001\n"
           "map 21 next=25 last_node=5 nodes=5\n"
           "  node 5 joining other:100,101,0 zone= disk=1 replica=24 gone=0\n");
    self->map.last_node = 8;
    ask(ADD, .value = "h:65534", .token = PEERS_SECRET_MAX, .reader = true);
    expect("epoch 21 level 20: 9.ffffffff\n"
           "map 21 next=25 last_node=9 nodes=5\n"
           "  node 9 joining reader h:65534,65535,0 zone= disk=ffffffff replica=24 "
           "gone=0\n");
    ask(ADD, .node = 24, .value = "h:900", .token = 0xbeef); /* Not its own number. */
    expect("epoch 21 level 20: 24.0000beef\n"
           "map 21 next=26 last_node=24 nodes=5\n"
           "  node 24 joining h:900,901,0 zone= disk=beef replica=25 gone=0\n");
    ask(ADD, .node = 3, .value = "h:900", .token = 1);
    self->map.last_node = UINT32_MAX;
    ask(ADD, .value = "h:900", .token = 1);
    expect("KV_EBADREQUEST node 3 already exists; to replace its disk, run: kvctl node "
           "replace 3\n"
           "KV_EBADREQUEST no node ID is left above the highest one used; specify an "
           "ID\n");
}

static void adding_a_node_again_tells_its_secret_again(void **state)
{
    (void)state;
    four_groups();
    ask(ADD, .value = "h:300", .token = 1);
    ask(ADD, .node = 3, .value = "h:300", .token = 1);
    ask(ADD, .node = 5, .value = "h:300", .token = 1);
    expect("at once, epoch 20 level 20: 3\n"
           "at once, epoch 20 level 20: 3\n"
           "KV_EBADREQUEST node 3 already uses this port or the peer port (PORT + 1); "
           "choose another port; see: kvctl status\n");
    is_down(3, 0);
    ask(ADD, .value = "h:300", .token = 1);
    mapped(3)->state = MAP_JOINING;
    ask(ADD, .value = "h:300", .token = 1);
    expect("KV_EBADREQUEST node 3 already uses this port or the peer port (PORT + 1); "
           "choose another port; see: kvctl status\n"
           "at once, epoch 20 level 20: 3.000000d3\n");
}

static void nodes_and_readers_are_bounded(void **state)
{
    (void)state;
    four_groups();
    nodes_are(KV_NODES_MAX);
    ask(ADD, .value = "new:900", .token = 1);
    expect("KV_EBADREQUEST a cluster can have at most 64 nodes; first run: kvctl node "
           "remove NODE\n");
    nodes_are(KV_NODES_MAX - 1);
    mapped(5)->is_reader = mapped(6)->is_reader = mapped(KV_NODES_MAX - 1)->is_reader =
        true;
    ask(ADD, .value = "new:900", .token = 1, .reader = true, .dry_run = true);
    mapped(1)->is_reader = true;
    ask(ADD, .value = "new:900", .token = 1, .reader = true);
    ask(ADD, .value = "new:900", .token = 1, .dry_run = true);
    expect("at once, epoch 21 level 20: 64.00000001\n"
           "KV_EBADREQUEST a cluster can have at most 4 readers; first run: kvctl node "
           "remove NODE\n"
           "at once, epoch 21 level 20: 64.00000001\n");
}

static void a_disk_is_replaced_once_an_empty_one_waits(void **state)
{
    (void)state;
    four_groups();
    ask(REPLACE, .node = 9);
    ask(REPLACE, .node = 4);
    mapped(4)->meta = 4; /* A bootstrap node's id. */
    fixture.peers[4].silent_ms = 200;
    ask(REPLACE, .node = 4);
    mapped(4)->meta = 14;
    is_down(4, 5000);
    ask(REPLACE, .node = 4);
    fixture.peers[4].blank = mapped(4)->incarnation;
    ask(REPLACE, .node = 4);
    expect(
        "KV_EBADREQUEST node 9 does not exist; see: kvctl status\n"
        "at once, epoch 20 level 20: node 4: its new disk is already admitted; see: "
        "kvctl moves\n"
        "KV_EBADREQUEST node 4 is up with its data intact (last contact 0.2 s ago); to "
        "move its replicas away, run: kvctl node remove 4\n"
        "KV_EBADREQUEST node 4 is down, and no replacement is waiting; start it at the "
        "same address with the same flags and an empty --data-dir, then try again\n"
        "at once, epoch 20 level 20: node 4: its new disk is already admitted; see: "
        "kvctl moves\n");
    fixture.peers[4].blank = 0xe4;
    ask(REPLACE, .node = 4, .dry_run = true);
    expect(
        "at once, epoch 21 level 20 replicas=4 bytes=525000000: node 4: an empty disk "
        "is waiting to be admitted; 4 replicas (525 MB) would be copied to it, 2 at a "
        "time, in about 16 s; see: kvctl moves\n");
    ask(REPLACE, .node = 4);
    expect("epoch 21 level 20 replicas=4 bytes=525000000: node 4: new disk admitted; 4 "
           "replicas (525 MB) are copied to it, 2 at a time, in about 16 s; see: kvctl "
           "moves\n"
           "map 21 next=25 r2=234 r3=341 r70=412\n"
           "  node 4 here h:400,401,405 zone= disk=e4 replica=24 gone=0\n");
    group_is(2, "234", 3);
    group_is(1, "123", 3); /* It does not need this node. */
    ask(REPLACE, .node = 4);
    expect(
        "KV_EBADREQUEST W is 3 of 3 in group 2, so writes wait for the old disk of "
        "node 4; restore that disk or, if it will never be used again, run: kvctl node "
        "replace 4 --disk-is-gone\n");
    ask(REPLACE, .node = 4, .disk_is_gone = true);
    expect("epoch 21 level 20 replicas=4 bytes=525000000: node 4: new disk admitted; 4 "
           "replicas (525 MB) are copied to it, 2 at a time, in about 16 s; see: kvctl "
           "moves\n"
           "map 21 next=25 r2=234 r3=341 r70=412\n"
           "  node 4 here h:400,401,405 zone= disk=e4 replica=24 gone=14\n");
    mapped(4)->incarnation = RESCUE_NO_DIR; /* A rescue has given it up. */
    ask(REPLACE, .node = 4, .dry_run = true);
    mapped(4)->state = MAP_JOINING;
    ask(REPLACE, .node = 4);
    expect(
        "at once, epoch 21 level 20 replicas=4 bytes=525000000: node 4: an empty disk "
        "is waiting to be admitted; 4 replicas (525 MB) would be copied to it, 2 at a "
        "time, in about 16 s; see: kvctl moves\n"
        "KV_EBADREQUEST node 4 has not joined yet; start it with the command line "
        "printed by: kvctl node replace 4 --with h:400\n");
}

static void an_id_goes_to_another_machine(void **state)
{
    (void)state;
    four_groups();
    ask(REPLACE_WITH, .node = 4, .value = "new:900", .token = 0);
    ask(REPLACE_WITH, .node = 4, .value = "h:300", .token = 0xbeef);
    ask(REPLACE_WITH, .node = 4, .value = "h:400", .token = 0xbeef);
    ask(REPLACE_WITH, .node = 4, .value = "new:900", .token = 0xbeef);
    expect(
        "KV_EBADREQUEST the join secret must be from 1 to 4294967295\n"
        "KV_EBADREQUEST node 3 already uses this port or the peer port (PORT + 1); "
        "choose another port; see: kvctl status\n"
        "at once, epoch 20 level 20: 4\n"
        "KV_EBADREQUEST node 4 is up with its data intact (last contact 0.0 s ago); to "
        "move its replicas away, run: kvctl node remove 4\n");
    is_down(4, 5000);
    ask(REPLACE_WITH, .node = 4, .value = "new:900", .token = 0xbeef);
    expect("epoch 21 level 20 replicas=4 bytes=525000000: 4.0000beef\n"
           "map 21 next=25 r2=234 r3=341 r70=412\n"
           "  node 4 joining new:900,901,0 zone= disk=beef replica=24 gone=0\n");
    /* An earlier request may have admitted this disk, however long it has been down. */
    is_down(4, 3600000);
    ask(REPLACE_WITH, .node = 4, .value = "h:400", .token = 0xbeef,
        .disk_is_gone = true);
    fixture.peers[4].blank = 0xe4; /* An empty disk waits, but at another address. */
    fixture.peers[4].hello = (struct peer_hello){.host = "old", .client_port = 400};
    ask(REPLACE_WITH, .node = 4, .value = "h:400", .token = 0xbeef);
    expect("KV_EBADREQUEST node 4 has already joined at this address, and is down; if "
           "its disk is lost, start it with the same flags and an empty --data-dir, "
           "and run: kvctl node replace 4\n"
           "KV_EBADREQUEST node 4 has already joined at this address, and is down; if "
           "its disk is lost, start it with the same flags and an empty --data-dir, "
           "and run: kvctl node replace 4\n");
    fixture.peers[4].hello = (struct peer_hello){.host = "h", .client_port = 400};
    ask(REPLACE_WITH, .node = 4, .value = "h:400", .token = 0xbeef, .dry_run = true);
    expect("at once, epoch 21 level 20 replicas=4 bytes=525000000: 4.0000beef\n");
    fixture.peers[4].blank = mapped(4)->incarnation; /* It has just been admitted. */
    ask(REPLACE_WITH, .node = 4, .value = "h:400", .token = 0xbeef);
    expect("at once, epoch 20 level 20: 4\n");
    fixture.peers[4].blank = 0;
    mapped(4)->meta = 4; /* It has the disk of the bootstrap. */
    ask(REPLACE_WITH, .node = 4, .value = "h:400", .token = 0xbeef, .dry_run = true);
    expect("at once, epoch 21 level 20 replicas=4 bytes=525000000: 4.0000beef\n");
    mapped(4)->meta = 14;
    group_is(2, "234", 3);
    ask(REPLACE_WITH, .node = 4, .value = "h:500", .token = 0xbeef);
    ask(REPLACE_WITH, .node = 4, .value = "h:500", .token = 0xbeef,
        .disk_is_gone = true);
    expect(
        "KV_EBADREQUEST W is 3 of 3 in group 2, so writes wait for the old disk of "
        "node 4; restore that disk or, if it will never be used again, run: kvctl node "
        "replace 4 --disk-is-gone\n"
        "epoch 21 level 20 replicas=4 bytes=525000000: 4.0000beef\n"
        "map 21 next=25 r2=234 r3=341 r70=412\n"
        "  node 4 joining h:500,501,0 zone= disk=beef replica=24 gone=14\n");
    mapped(4)->incarnation = RESCUE_NO_DIR;
    ask(REPLACE_WITH, .node = 4, .value = "h:400", .token = 0xbeef, .dry_run = true);
    mapped(4)->state = MAP_LEAVING;
    ask(REPLACE_WITH, .node = 4, .value = "h:400", .token = 0xbeef);
    expect("at once, epoch 21 level 20 replicas=4 bytes=525000000: 4.0000beef\n"
           "KV_EBADREQUEST node 4 is being removed; to add another machine, run: kvctl "
           "node add\n");
}

static void groups_without_a_majority_say_who_is_missed(void **state)
{
    (void)state;
    four_groups();
    (void)leads(NODE_META_GROUP, "123", "");
    is_down(4, 0);
    is_down(1, 0);
    fixture.peers[4].blank = 0xe4;
    ask(REPLACE, .node = 4);
    expect("KV_EBADREQUEST node 2 reaches only 1 of 3 voters of groups 3 70; run kvctl "
           "check, and start node 1 or 4 with its old disk or, if both are lost, "
           "see: kvctl help rescue\n");
    group_is(3, "234", 0);
    ask(REPLACE, .node = 4);
    expect("KV_EBADREQUEST node 2 reaches only 1 of 3 voters of group 70; run kvctl "
           "check, and start node 1 or 4 with its old disk or, if both are lost, "
           "see: kvctl help rescue\n");
    wants(FAR, "423"); /* Node 3 was to take over. */
    ask(REPLACE, .node = 4);
    expect("KV_EBADREQUEST node 2 reaches only 1 of 3 voters of group 70 (node 3 is "
           "catching up); run kvctl check, and start node 1 or 4 with its old disk "
           "or, if both are lost, see: kvctl help rescue\n");
    is_down(3, 0);
    (void)leads(NODE_META_GROUP, "1234", "");
    ask(REPLACE, .node = 4);
    expect("KV_EBADREQUEST node 2 reaches only 1 of 4 voters of meta and groups 2 3 "
           "70; run kvctl check, and start node 1 or 3 or 4 with its old disk or, if "
           "all are lost, see: kvctl help rescue\n");
}

/* `text` is NULL if meta is expected to have a majority. */
static void assert_lacks_quorum(const char *text)
{
    struct rpc_error error;

    assert_int_equal(change_lacks_quorum(self, &error), text != NULL);
    if (text != NULL) {
        assert_int_equal(error.code, KV_ENOLEADER);
        assert_string_equal(error.text, text);
    }
}

static void a_change_is_hopeless_when_meta_has_no_majority(void **state)
{
    (void)state;
    (void)holds(NODE_META_GROUP, "123");
    wants(1, "234");
    is_down(3, STATUS_BROADCAST_FRESH_MS);
    is_down(4, STATUS_BROADCAST_FRESH_MS);
    is_down(1, STATUS_BROADCAST_FRESH_MS - 1);
    assert_lacks_quorum(NULL);
    is_down(1, STATUS_BROADCAST_FRESH_MS);
    assert_lacks_quorum(
        "node 2 reaches only 1 of 3 voters of meta and group 1 (node 4 is catching "
        "up); run kvctl check, and start node 1 or 3 with its old disk or, if both "
        "are lost, see: kvctl help rescue");
    is_up(3);
    is_up(4);
    (void)holds(NODE_META_GROUP, "129");
    assert_lacks_quorum(
        "node 2 reaches only 1 of 3 voters of meta (node 4 is catching up); run kvctl "
        "check, and start node 1 with its old disk or, if it is lost, see: kvctl "
        "help rescue");
    (void)holds(NODE_META_GROUP, "289");
    assert_lacks_quorum("node 2 reaches only 1 of 3 voters of meta, and the disks of "
                        "the others were replaced; see: kvctl help rescue");
}

static void a_minority_advises_no_rescue(void **state)
{
    (void)state;
    (void)holds(NODE_META_GROUP, "123");
    is_cut_off(1, STATUS_BROADCAST_FRESH_MS);
    is_cut_off(3, STATUS_BROADCAST_FRESH_MS);
    assert_lacks_quorum("node 2 reaches only 1 of 3 voters of meta, and the others may "
                        "be serving; check the network, and ask node 1 or 3: kvctl "
                        "check");
    is_down(3, STATUS_BROADCAST_FRESH_MS); /* Node 1 alone is no majority. */
    assert_lacks_quorum(
        "node 2 reaches only 1 of 3 voters of meta (node 4 is catching up); run kvctl "
        "check, and start node 1 or 3 with its old disk or, if both are lost, see: "
        "kvctl help rescue");
}

static void rejects_invalid_lists_of_nodes_to_remove(void **state)
{
    static const char *const lists[] = {"x",  ",3", "3,,4",       "3 4",
                                        "3:", "3/", "99999999999"};

    (void)state;
    four_groups();
    ask(REMOVE, .node = 0);
    ask(REMOVE, .node = 5);
    ask(REMOVE, .node = 1, .others = "3,109");
    expect("KV_EBADREQUEST node 0 does not exist; see: kvctl status\n"
           "KV_EBADREQUEST node 5 does not exist; see: kvctl status\n"
           "KV_EBADREQUEST node 109 does not exist; see: kvctl status\n");
    for (size_t i = 0; i < KV_ARRAY_COUNT(lists); i++) {
        ask(REMOVE, .node = 1, .others = lists[i]);
        expect(
            "KV_EBADREQUEST option others must be a list of node IDs, such as 3,4\n");
    }
    self->map.last_node = 40;
    ask(REMOVE, .node = 40);
    ask(REMOVE, .node = 20, .others = "9,20,10,11,12,13,14,15,16,17,18,19,5,6,7,8,9");
    ask(REMOVE, .node = 20, .others = "9,21,10,11,12,13,14,15,16,17,18,19,5,6,7,8");
    mapped(4)->state = MAP_LEAVING;
    ask(REMOVE, .node = 4, .others = "9");
    expect("at once, epoch 20 level 20: node 40: already removed\n"
           "at once, epoch 20 level 20: nodes 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 "
           "20: already removed\n"
           "KV_EBADREQUEST at most 16 nodes can be removed at a time\n"
           "at once, epoch 20 level 20: nodes 4 9: already being removed; see: kvctl "
           "moves\n");
}

static void nodes_are_removed_if_others_can_take_all(void **state)
{
    (void)state;
    four_groups();
    ask(REMOVE, .node = 1, .others = "2,3,4");
    ask(REMOVE, .node = 4, .others = "3");
    self->map.copies = 4;
    ask(REMOVE, .node = 4);
    self->map.copies = 3;
    ask(REMOVE, .node = 4, .disk_is_gone = true);
    expect(
        "KV_EBADREQUEST removing nodes 1 2 3 4 would leave no voting node; to shut "
        "down the cluster, stop its nodes\n"
        "KV_EBADREQUEST 4 nodes for 3 replicas: no other node can take the replicas of "
        "nodes 3 4; first run kvctl node add, or: kvctl cluster set-replicas 1\n"
        "KV_EBADREQUEST 4 nodes for 4 replicas: no other node can take the replicas of "
        "node 4; first run kvctl node add, or: kvctl cluster set-replicas 3\n"
        "KV_EBADREQUEST node 4 is up with its data intact (last contact 0.0 s ago); to "
        "move its replicas away, run: kvctl node remove 4\n");
    ask(REMOVE, .node = 4);
    expect(
        "epoch 21 level 20 replicas=3 bytes=525000000: moves 3 of 12 replicas (25 %, "
        "525 MB) to nodes 1 2 3 and transfers 1 leader; do not stop node 4 until "
        "gone from kvctl status\n"
        "map 21 r2=231 r3=312 r70=123\n"
        "  node 4 leaving h:400,401,405 zone= disk=d4 replica=14 gone=0\n");
    is_down(1, 0);
    group_is(1, "123", 3);
    ask(REMOVE, .node = 1);
    ask(REMOVE, .node = 1, .disk_is_gone = true);
    expect(
        "KV_EBADREQUEST W is 3 of 3 in group 1, so writes wait for the old disk of "
        "node 1; restore that disk or, if it will never be used again, run: kvctl "
        "node remove 1 --disk-is-gone\n"
        "epoch 21 level 20 replicas=3 bytes=518000000: moves 3 of 12 replicas (25 %, "
        "518 MB) to nodes 2 3 4 and transfers 1 leader; do not stop node 1 until "
        "gone from kvctl status\n"
        "map 21 next=25 r1=234 r3=342 r70=423\n"
        "  node 1 leaving h:100,101,105 zone= disk=ffffffffffffffff replica=24 "
        "gone=11\n");
    is_up(1);
    nodes_are(5);
    ask(REMOVE, .node = 4, .others = "3");
    expect(
        "epoch 21 level 20 replicas=6 bytes=567000000: moves 6 of 12 replicas (50 %, "
        "567 MB) to nodes 1 2 5 and transfers 2 leaders; do not stop nodes 3 4 until "
        "gone from kvctl status\n"
        "map 21 r1=521 r2=251 r3=152 r70=125\n"
        "  node 3 leaving h:300,301,305 zone= disk=d3 replica=13 gone=0\n"
        "  node 4 leaving h:400,401,405 zone= disk=d4 replica=14 gone=0\n");
    mapped(5)->state = MAP_JOINING;
    ask(REMOVE, .node = 5);
    expect("epoch 21 level 20: no replicas need to move; do not stop node 5 until "
           "gone from kvctl status\n"
           "map 21 nodes=4\n");
    mapped(5)->state = MAP_HERE;
    mapped(5)->is_reader = true;
    ask(REMOVE, .node = 5);
    expect("epoch 21 level 20: no replicas need to move; do not stop node 5 until "
           "gone from kvctl status\n"
           "map 21\n"
           "  node 5 leaving reader h:500,501,505 zone= disk=d5 replica=15 gone=0\n");
    mapped(4)->state = MAP_JOINING; /* Its id was to move, with its replicas. */
    ask(REMOVE, .node = 4, .dry_run = true);
    ask(REMOVE, .node = 4, .others = "1");
    expect(
        "at once, epoch 21 level 20 replicas=3 bytes=525000000: moves 3 of 12 replicas "
        "(25 %, 525 MB) to nodes 1 2 3 and transfers 1 leader; do not stop node 4 "
        "until gone from kvctl status\n"
        "KV_EBADREQUEST 4 nodes for 3 replicas: no other node can take the replicas of "
        "nodes 1 4; first run kvctl node add, or: kvctl cluster set-replicas 1\n");
}

static void a_dry_run_describes_the_move_of_a_single_replica(void **state)
{
    (void)state;
    (void)leads(NODE_META_GROUP, "1234", "");
    wants(1, "123");
    ask(REMOVE, .node = 1, .dry_run = true);
    expect(
        "at once, epoch 21 level 20 replicas=1: moves 1 of 3 replicas (33 %, 0 B) to "
        "node 4 and transfers 0 leaders; do not stop node 1 until "
        "gone from kvctl status\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        MEMBERSHIP_TEST(nothing_changes_by_a_map_that_meta_lacks),
        MEMBERSHIP_TEST(an_upgrade_goes_as_far_as_all_nodes_can),
        MEMBERSHIP_TEST(the_number_of_replicas_is_set_with_its_w),
        MEMBERSHIP_TEST(groups_with_a_w_by_hand_are_named),
        MEMBERSHIP_TEST(a_list_that_is_full_ends_with_dots),
        MEMBERSHIP_TEST(draining_changes_only_the_mark_and_can_be_repeated),
        MEMBERSHIP_TEST(draining_warns_of_groups_without_another_voter),
        MEMBERSHIP_TEST(healing_says_what_it_waits_for),
        MEMBERSHIP_TEST(cancel_keeps_the_current_voters_or_says_why_it_cannot),
        MEMBERSHIP_TEST(cancel_does_not_deny_a_move_that_goes_on),
        MEMBERSHIP_TEST(the_time_of_a_note_only_increases),
        MEMBERSHIP_TEST(a_new_node_needs_an_address_of_its_own),
        MEMBERSHIP_TEST(adding_a_node_again_tells_its_secret_again),
        MEMBERSHIP_TEST(nodes_and_readers_are_bounded),
        MEMBERSHIP_TEST(a_disk_is_replaced_once_an_empty_one_waits),
        MEMBERSHIP_TEST(an_id_goes_to_another_machine),
        MEMBERSHIP_TEST(groups_without_a_majority_say_who_is_missed),
        MEMBERSHIP_TEST(a_change_is_hopeless_when_meta_has_no_majority),
        MEMBERSHIP_TEST(a_minority_advises_no_rescue),
        MEMBERSHIP_TEST(rejects_invalid_lists_of_nodes_to_remove),
        MEMBERSHIP_TEST(nodes_are_removed_if_others_can_take_all),
        MEMBERSHIP_TEST(a_dry_run_describes_the_move_of_a_single_replica),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/change_checks", tests, NULL, NULL);
}
