/* tests/server/watch/test_watch_handoff.c - watches across handoffs, with the replicas
 * and the map of one node advancing in a chosen order.
 *
 * Groups 1, 3 and FAR start at revisions 100, 300 and 7000. The slot of key "a" moves.
 * ACQUIRE has the revision 10000 times the id of its move. */
#include "tests/server/watch/test_watch_stubs.h"

#include "rpc/feature_level.h"

#define ENDED \
    "end =NO_LEADER resharding has changed the groups of this watch; resume from pos@0"
#define BUSY(id) "NO_LEADER group " #id " is handing over slots; try again\n"
#define MOVED(id)                                                                   \
    "COMPACTED keys have moved to or from group " #id " since the watch position; " \
    "try another node, or read the keys and start a new watch\n"
#define LAYOUT(n) .has = RPC_OPT_BIT(RPC_OPT_layout), .layout = (n)
#define ALL       .prefix = true

static int setup_job(void **state)
{
    int rc = setup(state);

    self->map.last_group = FAR;
    return rc;
}

/* A position in groups 1 and 3, and the start of FAR; 0 leaves a group out. */
static struct kv_bytes pos(uint64_t rev1, uint64_t rev3)
{
    static uint8_t token[KV_TOKEN_BYTES_MAX];
    const uint64_t revs[] = {0, rev1, 0, rev3, [FAR] = 7000};

    return kv_bytes(token, token_pack(token_fold(CLUSTER), revs, FAR + 1, token));
}

static void handoff(group_id id, struct move_handoff h, const char *key)
{
    struct group *g = &world.groups[id];
    uint16_t slot = slot_of(kv_bytes_str(key));

    h.slots[slot / 8] = (uint8_t)(1U << (slot % 8));
    g->rev = g->move.version_rev = h.is_inbound ? h.acquired_rev : h.released_rev;
    g->move.rule.version = h.move;
    g->move.last = g->handoffs[g->handoffs_count++] = h;
    watches_on_handoff(self, g);
}

static void release(uint64_t move, uint16_t from, uint16_t to, uint64_t rev)
{
    handoff(from, (struct move_handoff){.move = move, .peer = to, .released_rev = rev},
            "a");
}

static void acquire(uint64_t move, uint16_t from, uint16_t to, uint64_t released_rev)
{
    handoff(to,
            (struct move_handoff){.move = move,
                                  .peer = from,
                                  .is_inbound = true,
                                  .released_rev = released_rev,
                                  .acquired_rev = 10000 * move},
            "a");
}

static void map_switch(uint64_t move, uint16_t to)
{
    for (uint32_t i = 0; i < self->map.groups_count; i++) {
        struct map_group *g = &self->map.groups[i];

        g->version = group_version(&world.groups[g->id]);
    }
    self->map.layout = move;
    self->map.slots[slot_of(kv_bytes_str("a"))] = to;
    watches_on_layout(self);
}

/* Changes "a" in the source, then moves it. */
static void move_key(uint64_t move, uint16_t from, uint16_t to)
{
    put(from, "a");
    release(move, from, to, world.groups[from].rev + 1);
    acquire(move, from, to, world.groups[from].rev);
    map_switch(move, to);
}

static void retire_group_1(void)
{
    memmove(&self->map.groups[0], &self->map.groups[1], 2 * sizeof self->map.groups[0]);
    self->map.groups_count = 2;
    world.groups[1].is_unwanted = true;
    watches_on_layout(self);
}

static void assert_flushed(const char *expected)
{
    flush();
    assert_trace(expected);
}

/* ---- one key ---- */

static void a_key_watch_ends_at_release_and_resumes_at_acquire(void **state)
{
    (void)state;
    WATCH(1, "a", .ttl = false);
    WATCH(1, "b", .ttl = false);
    trace_clear();
    put(1, "a");
    release(1, 1, 3, 102);
    put(1, "b");
    assert_flushed("1/1: put a=@101 | 1:102\n1/1: " ENDED " | 1:102\n"
                   "1/2: put b=@103 | 1:103\n");
    WATCH(1, "a", .pos = pos(102, 0));
    assert_trace(BUSY(1));
    acquire(1, 1, 3, 102);
    put(3, "a");
    map_switch(1, 3);
    WATCH(1, "a", .pos = pos(102, 0));
    assert_flushed("watch 3 r3@10000 age=0 | 3:10000\n1/3: put a=@10001 | 3:10001\n");
}

static void a_key_watch_follows_its_slot_there_and_back(void **state)
{
    (void)state;
    move_key(1, 1, 3);
    move_key(2, 3, 1);
    put(1, "a");
    WATCH(1, "a", .pos = pos(100, 0));
    assert_flushed("watch 1 r1@100 age=0 | 1:100\n1/1: put a=@101 | 1:102\n"
                   "1/1: " ENDED " | 1:102\n");
    WATCH(1, "a", .pos = pos(102, 0));
    assert_flushed("watch 2 r3@10000 age=0 | 3:10000\n1/2: put a=@10001 | 3:10002\n"
                   "1/2: " ENDED " | 3:10002\n");
    WATCH(1, "a", .pos = pos(0, 10002));
    assert_flushed("watch 3 r1@20000 age=0 | 1:20000\n1/3: put a=@20001 | 1:20001\n");
}

static void a_key_watch_is_refused_if_the_source_cannot_serve_it(void **state)
{
    (void)state;
    move_key(1, 1, 3);
    WATCH(1, "a", .pos = pos(0, 300));
    world.groups[1].move.rule.version = 0;
    WATCH(1, "a", .pos = pos(101, 0));
    world.groups[1].is_unwanted = true;
    WATCH(1, "a", .pos = pos(101, 0));
    assert_trace(MOVED(1) BUSY(1) MOVED(1));
    world.handoff_error = KV_EDAMAGED;
    WATCH(1, "a", .pos = pos(102, 0));
    stats_are(0, 0, 0, 0);
    trace_clear();
}

/* ---- all groups ---- */

static void the_destination_waits_for_the_source(void **state)
{
    (void)state;
    WATCH(1, "", ALL);
    trace_clear();
    acquire(1, 1, 3, 102);
    put(3, "a");
    after(WATCH_PROGRESS_MS);
    assert_trace("1/1: progress @0 | 1:100 3:9999 70:7000\n");
    put(1, "a");
    assert_flushed("1/1: put a=@101 | 1:101 3:9999 70:7000\n");
    release(1, 1, 3, 102);
    assert_flushed("1/1: put a=@10001 | 1:102 3:10001 70:7000\n");
}

/* Group 3 is missing from the position, and starts before its ACQUIRE. */
static void a_resumed_watch_replays_handoffs_in_order(void **state)
{
    (void)state;
    move_key(1, 1, 3);
    move_key(2, 3, 1);
    put(1, "a");
    WATCH(1, "", ALL, .pos = pos(100, 0));
    assert_flushed("watch 1 r0@0 age=0 | 1:100 3:9999 70:7000\n"
                   "1/1: put a=@101 | 1:19999 3:9999 70:7000\n"
                   "1/1: put a=@10001 | 1:19999 3:10002 70:7000\n"
                   "1/1: put a=@20001 | 1:20001 3:10002 70:7000\n");
}

static void a_position_past_acquire_must_be_past_release(void **state)
{
    (void)state;
    move_key(1, 1, 3);
    move_key(2, 3, 1);
    put(1, "a");
    WATCH(1, "", ALL, .pos = pos(20001, 0));
    WATCH(1, "", ALL, .pos = pos(20001, 10001));
    WATCH(1, "", ALL, .group = 1, LAYOUT(2), .pos = pos(20001, 0));
    assert_trace(MOVED(3) MOVED(3) MOVED(3));
    WATCH(1, "", ALL, .pos = pos(20001, 10002));
    assert_trace("watch 1 r0@0 age=0 | 1:20001 3:10002 70:7000\n");
}

static void a_new_group_ends_the_watches_that_lack_it(void **state)
{
    (void)state;
    self->map.groups_count = 2;
    WATCH(1, "", ALL);
    WATCH(1, "", ALL, .group = 1);
    WATCH(1, "", ALL, .group = 1, LAYOUT(0));
    WATCH(1, "a", .ttl = false);
    trace_clear();
    self->map.groups_count = 3;
    self->map.has_added = true;
    watches_on_layout(self);
    flush();
    stats_are(2, 0, 0, 0);
    assert_int_equal(watches_of_group(self, 3), 0);
    trace_clear();
    WATCH(1, "", ALL, .group = 1);
    assert_trace("BAD_REQUEST a group was added, so a watch of group 1 needs option "
                 "layout; upgrade libkv, or give one node all groups with a reader or "
                 "kvctl cluster set-replicas\n");
}

static void a_retired_group_sends_its_events_and_loses_its_watches(void **state)
{
    (void)state;
    WATCH(1, "", ALL);
    trace_clear();
    move_key(1, 1, 3);
    retire_group_1();
    assert_flushed("1/1: put a=@101 | 1:102 3:9999 70:7000\n"
                   "1/1: " ENDED " | 1:102 3:10000 70:7000\n");
    assert_int_equal(watches_of_group(self, 1), 0);
    WATCH(1, "", ALL, .pos = pos(101, 300));
    assert_trace(MOVED(1));
    put(3, "a");
    WATCH(1, "", ALL, .pos = pos(102, 300));
    assert_flushed("watch 2 r0@0 age=0 | 3:300 70:7000\n"
                   "1/2: put a=@10001 | 3:10001 70:7000\n");
}

static void an_old_client_is_sent_to_a_node_with_all_groups(void **state)
{
    (void)state;
    self->map.nodes[0].id = 2;
    self->map.nodes[1].id = 5;
    self->map.nodes_count = 2;
    self->map.has_added = true;
    world.groups[3].is_unwanted = true;
    WATCH(1, "", ALL);
    assert_trace("group 3 is at 5\n");
    WATCH(1, "", ALL, LAYOUT(0));
    self->map.groups[0].replicas[0].node = 2;
    WATCH(1, "", ALL);
#define LACKS                                                                        \
    "BAD_REQUEST node 2 has no replica of group 3, and a watch over several groups " \
    "needs a replica of each; watch each group separately (option group), single "   \
    "keys, or the keys of one {tag}\n"
    assert_trace(LACKS LACKS);
}

/* ---- one group ---- */

static void a_group_watch_cannot_cross_a_handoff(void **state)
{
    (void)state;
    WATCH(1, "", ALL, .group = 1);
    WATCH(1, "", ALL, .group = 3);
    trace_clear();
    move_key(1, 1, 3);
    put(3, "a");
    assert_flushed("1/1: put a=@101 | 1:101\n1/1: " ENDED " | 1:101\n"
                   "1/2: " ENDED " | 3:9999\n");
    WATCH(1, "", ALL, .group = 1, .pos = pos(101, 0));
    WATCH(1, "", ALL, .group = 3, .pos = pos(102, 9999));
    WATCH(1, "", ALL, .group = 1, .pos = pos(102, 0));
    assert_trace(MOVED(1) MOVED(3) "watch 3 r1@102 age=0 | 1:102\n");
}

static void a_part_crosses_acquire_once_the_position_has_release(void **state)
{
    (void)state;
    WATCH(1, "", ALL, .group = 1, LAYOUT(0));
    trace_clear();
    put(3, "t");
    move_key(1, 1, 3);
    put(3, "a");
    assert_flushed("1/1: put a=@101 | 1:102\n1/1: " ENDED " | 1:102\n");
    WATCH(1, "", ALL, .group = 3, LAYOUT(0), .pos = pos(102, 300));
    assert_trace("NO_LEADER the map of node 2 does not have group 3 at layout 0; fetch "
                 "the cluster map and try again\n");
    WATCH(1, "", ALL, .group = 3, LAYOUT(1), .pos = pos(101, 300));
    assert_flushed("watch 2 r3@300 age=0 | 3:300\n1/2: put t=@301 | 3:9999\n"
                   "1/2: " ENDED " | 3:9999\n");
    WATCH(1, "", ALL, .group = 3, LAYOUT(1), .pos = pos(101, 9999));
    assert_flushed("watch 3 r3@9999 age=0 | 3:9999\n1/3: " ENDED " | 3:9999\n");
    WATCH(1, "", ALL, .group = 1, LAYOUT(1), .pos = pos(101, 9999));
    assert_flushed("watch 4 r1@101 age=0 | 1:101\n1/4: progress @102 | 1:102\n");
    WATCH(1, "", ALL, .group = 3, LAYOUT(1), .pos = pos(102, 9999));
    assert_flushed("watch 5 r3@9999 age=0 | 3:9999\n1/5: put a=@10001 | 3:10001\n");
}

/* ---- nodes that lag ---- */

static void a_position_must_pass_the_token_test(void **state)
{
    (void)state;
    world.fails_token_test = true;
    WATCH(1, "a", .pos = pos(0, 100000));
    assert_trace("NO_LEADER the watch position is far ahead of node 2; try again\n");
}

static void a_snapshot_ends_a_watch_whose_position_it_keeps(void **state)
{
    (void)state;
    WATCH(1, "a", .pos = pos(102, 0));
    trace_clear();
    snapshot(1, 102);
    world.groups[1].rev = 105;
    assert_flushed("1/1: " ENDED " | 1:102\n");
}

static void an_unsettled_group_has_no_watches(void **state)
{
    (void)state;
    WATCH(1, "a", .ttl = false);
    trace_clear();
    self->map.move = (struct map_move){.id = 1, .from = 1, .is_unsettled = true};
    watches_on_layout(self);
    WATCH(1, "a", .ttl = false);
    assert_flushed(BUSY(1) "1/1: " ENDED " | 1:100\n");
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup_job, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(a_key_watch_ends_at_release_and_resumes_at_acquire),
        T(a_key_watch_follows_its_slot_there_and_back),
        T(a_key_watch_is_refused_if_the_source_cannot_serve_it),
        T(the_destination_waits_for_the_source),
        T(a_resumed_watch_replays_handoffs_in_order),
        T(a_position_past_acquire_must_be_past_release),
        T(a_new_group_ends_the_watches_that_lack_it),
        T(a_retired_group_sends_its_events_and_loses_its_watches),
        T(an_old_client_is_sent_to_a_node_with_all_groups),
        T(a_group_watch_cannot_cross_a_handoff),
        T(a_part_crosses_acquire_once_the_position_has_release),
        T(a_position_must_pass_the_token_test),
        T(a_snapshot_ends_a_watch_whose_position_it_keeps),
        T(an_unsettled_group_has_no_watches),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/watch_handoff", tests, NULL, NULL);
}
