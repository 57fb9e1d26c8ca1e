/* tests/server/group/test_group_snapshot_transfer.c - each step of a snapshot transfer
 * at the sender and the receiver, and the failure of each step. */
#include "server/group/group_snapshot.h"
#include "server/group/group_store_internal.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

/* Makes node 2 miss entries that the leader has compacted away. */
static void leave_behind(uint32_t looked_at)
{
    struct group *leader = world->nodes[3].group;

    stubs.hides_entries = true;
    world->dropped_from = 2;
    advance(2 * HEARTBEAT_MS);
    leader->options.log_window = 4;
    write_some(9);
    leader->options.log_window = 8192;
    world->dropped_from = 0;
    observe(looked_at);
}

/* Advances to the heartbeat at which the leader notices the gap. */
static void found_out(void)
{
    struct group_stats stats = {0};

    for (int i = 0; trace.len == 0 && stats.snapshots_made == 0; i++) {
        assert_true(i < 10);
        trace_clear();
        advance(HEARTBEAT_MS);
        group_stats_get(world->nodes[3].group, &stats);
    }
}

static void all_are_equal(void)
{
    advance(5 * HEARTBEAT_MS);
    for (uint32_t id = 1; id <= 2; id++) {
        assert_int_equal(group_rev(world->nodes[id].group),
                         group_rev(world->nodes[3].group));
        assert_false(status_of(&world->nodes[id]).impaired);
    }
}

/* ---- sending ---- */

static void a_file_serves_as_long_as_it_is_new_enough(void **state)
{
    (void)state;
    leave_behind(3);
    found_out();
    expect("+997 job checkpoint\n"
           "+997 job snapshot_make\n"
           "+997 info group=1 snapshot=made index=12\n"
           "= checkpoints+1 snapshots_made+1");
    report_damage(&world->nodes[1], 0);
    advance(2000);
    expect("");
    world->nodes[1].group->options.log_window = 2;
    write_some(3);
    advance(1000);
    trace_clear();
    report_damage(&world->nodes[1], 0); /* Its checkpoint is newer than the file. */
    advance(2000);
    expect("+988 job checkpoint\n"
           "+988 job snapshot_make\n"
           "+988 info group=1 snapshot=made index=15\n"
           "= checkpoints+1 snapshots_made+1");
    all_are_equal();
}

static void a_leader_without_a_checkpoint_makes_one_first(void **state)
{
    (void)state;
    stubs.state_paused = true;
    report_damage(&world->nodes[1], 0);
    advance(1000);
    trace_log_range();
    assert_true(run_job(me, DISK_LANE_STATE));
    trace_log_range();
    assert_true(run_job(me, DISK_LANE_STATE));
    trace_log_range();
    expect("+997 job checkpoint\n"
           "+1000 log (0, 3], applied 3 busy\n"
           "+1000 job snapshot_make\n"
           "+1000 log (0, 3], applied 3 busy\n"
           "+1000 info group=1 snapshot=made index=3\n"
           "+1000 log (0, 3], applied 3\n"
           "= checkpoints+1 snapshots_made+1");
}

static void a_file_that_cannot_be_made_or_read_is_made_again(void **state)
{
    (void)state;
    leave_behind(3);
    stubs.job_code[DISK_SNAPSHOT_MAKE] = KV_ENOSPACE;
    stubs.chunk_code = KV_EIO;
    found_out();
    advance(70000);
    expect("+997 job checkpoint\n"
           "+997 job snapshot_make\n"
           "+997 warn group=1 snapshot=failed error=\"the disk or the quota is "
           "full\"\n"
           "+1994 job snapshot_make\n"
           "+1994 info group=1 snapshot=made index=12\n"
           "+2991 job snapshot_make\n"
           "+2991 info group=1 snapshot=made index=12\n"
           "= checkpoints+1 snapshots_made+2");
    all_are_equal();
}

static void a_damaged_row_makes_the_sender_step_down(void **state)
{
    (void)state;
    leave_behind(3);
    stubs.job_code[DISK_SNAPSHOT_MAKE] = KV_EDAMAGED;
    found_out();
    expect(
        "+997 job checkpoint\n"
        "+997 job snapshot_make\n"
        "+997 warn group=1 snapshot=failed error=\"stored data failed its checksum\"\n"
        "+997 " STATE_LOST "= checkpoints+1 state_lost");
    assert_false(group_is_leader(me->group));
}

static void a_file_that_a_peer_refuses_is_made_again(void **state)
{
    (void)state;
    leave_behind(3);
    mem_store_fail(world->nodes[2].mem, 2, KV_EDAMAGED, false);
    found_out();
    advance(5000);
    expect("+997 job checkpoint\n"
           "+997 job snapshot_make\n"
           "+997 info group=1 snapshot=made index=12\n"
           "+997 warn group=1 snapshot=refused index=12 by=peer\n"
           "+1994 job snapshot_make\n"
           "+1994 info group=1 snapshot=made index=12\n"
           "= checkpoints+1 snapshots_made+2");
    all_are_equal();
}

/* ---- receiving ---- */

static void step(enum disk_lane lane)
{
    assert_true(run_job(me, lane));
    trace_log_range();
}

static void a_snapshot_is_installed_step_by_step(void **state)
{
    struct request *read;

    (void)state;
    leave_behind(2);
    stubs.state_paused = stubs.log_paused = true;
    found_out();
    trace_log_range();
    expect("+997 job chunk_store\n"
           "+997 log (0, 3], applied 3 busy");
    read = get("k");
    assert_true(group_submit_at(me->group, read, 1005) == REQUEST_TAKEN);
    step(DISK_LANE_STATE);
    assert_false(group_can_show(me->group));
    step(DISK_LANE_STATE);
    assert_int_equal(me->jobs_count[DISK_LANE_STATE], 0);
    step(DISK_LANE_LOG);
    expect("job install\n"
           "log (0, 3], applied 3 busy\n"
           "drops hashes of group 1\n"
           "history reset at 1012\n"
           "log (0, 3], applied 3 busy\n"
           "job mark_clear\n"
           "log (0, 3], applied 3 busy\n"
           "= waiting:1");
    step(DISK_LANE_STATE);
    expect("info group=1 snapshot=installed index=12 term=2\n"
           "#10 at 1012 v found\n"
           "log (12, 12], applied 12\n"
           "= reads+1 reads_following+1 snapshots_installed+1 served+1");
    stubs.state_paused = stubs.log_paused = false;
    all_are_equal();
    trace_clear();
    advance(2 * QUIET_MS); /* The installed state needs no checkpoint. */
    expect("");
}

static void each_failed_step_is_retried(void **state)
{
    (void)state;
    leave_behind(2);
    stubs.job_code[DISK_CHUNK_STORE] = KV_ENOSPACE;
    stubs.job_code[DISK_INSTALL] = KV_ENOSPACE;
    stubs.job_code[DISK_MARK_CLEAR] = KV_ENOSPACE;
    found_out();
    advance(8000);
    expect("+997 job chunk_store\n"
           "+997 warn group=1 snapshot_chunk=failed error=\"the disk or the quota is "
           "full\"\n"
           "+997 job chunk_store\n"
           "+997 job install\n"
           "+997 warn group=1 snapshot=not_installed error=\"the disk or the quota "
           "is full\"\n"
           "+1994 job chunk_store\n"
           "+1994 job install\n"
           "+1994 drops hashes of group 1\n"
           "+1994 history reset at 1012\n"
           "+1994 job mark_clear\n"
           "+1994 warn group=1 mark_clear=no_space retry_ms=1000\n"
           "+2994 job mark_clear\n"
           "+2994 info group=1 snapshot=installed index=12 term=2\n"
           "= snapshots_installed+1");
    all_are_equal();
}

static void a_chunk_too_many_is_refused_at_once(void **state)
{
    struct fake_node *leader = me;
    raft_index last;

    (void)state;
    leave_behind(2);
    me->group->options.limits.chunks_max = 0;
    for (int i = 0; i < 2; i++) {
        send_snapshot(leader, me, &last);
        assert_non_null(world->tail);
        assert_int_equal(world->tail->msg.type, RAFT_MSG_SNAPSHOT_REPLY);
        assert_true(world->tail->msg.rejected);
        drop_network(world);
    }
    expect("");
    me->group->options.limits.chunks_max = 1;
    send_snapshot(leader, me, &last);
    settle();
    expect("job chunk_store\n"
           "job install\n"
           "drops hashes of group 1\n"
           "history reset at 1011\n"
           "job mark_clear\n"
           "info group=1 snapshot=installed index=11 term=2\n"
           "= snapshots_installed+1");
}

static void a_mark_that_cannot_be_cleared_halts_the_node(void **state)
{
    (void)state;
    leave_behind(2);
    stubs.job_code[DISK_MARK_CLEAR] = KV_EINVAL;
    found_out();
    expect("+997 job chunk_store\n"
           "+997 job install\n"
           "+997 drops hashes of group 1\n"
           "+997 history reset at 1012\n"
           "+997 job mark_clear\n"
           "+997 node halts: KV_EIO group=1 cannot clear the snapshot install mark: "
           "invalid argument or configuration");
}

static void a_state_that_cannot_be_read_halts_the_node(void **state)
{
    (void)state;
    leave_behind(2);
    stubs.rows_code = KV_ENOMEM;
    found_out();
    expect("+997 job chunk_store\n"
           "+997 job install\n"
           "+997 drops hashes of group 1\n"
           "+997 node halts: KV_ENOMEM group=1 cannot read the installed state: out "
           "of memory, or at a memory limit");
}

static void a_map_that_cannot_be_read_is_not_announced(void **state)
{
    (void)state;
    stubs.state_paused = true;
    group_announce_map(me->group);
    expect("");
    stubs.rows_code = KV_EDAMAGED;
    group_announce_map(me->group);
    stubs.rows_code = KV_EIO;
    group_announce_map(me->group);
    expect(STATE_LOST
           "node halts: KV_EIO group=1 cannot read the installed cluster map: disk "
           "or socket I/O error\n"
           "= state_lost");
    assert_int_equal(me->maps_applied, 0);
}

static void an_install_waits_for_a_checkpoint(void **state)
{
    (void)state;
    leave_behind(2);
    stubs.state_paused = true;
    found_out();
    me->group->options.log_window = 2;
    group_wake(me->group);
    settle();
    step(DISK_LANE_STATE);
    step(DISK_LANE_STATE);
    expect("+997 job chunk_store\n"
           "+997 job checkpoint\n"
           "+997 log (0, 3], applied 3 busy\n"
           "+997 job install\n"
           "+997 log (0, 3], applied 3 busy\n"
           "= checkpoints+1");
}

/* The entries arrive before the snapshot's chunk is stored. */
static void a_snapshot_that_comes_late_is_not_installed(void **state)
{
    struct fake_node *leader = me;
    raft_index last;

    (void)state;
    stubs.hides_entries = true;
    world->dropped_from = 2;
    leader->group->options.log_window = 8;
    write_some(1);
    leader->group->options.log_window = 8192;
    observe(2);
    send_snapshot(leader, me, &last);
    assert_int_equal(last, 4);
    send_entries(leader, me, 3, 1, 4);
    trace_log_range();
    settle();
    trace_log_range();
    expect("job chunk_store\n"
           "log (0, 4], applied 4 busy\n"
           "log (0, 4], applied 4");
}

/* The entries arrive while the install waits for a checkpoint. */
static void no_entry_overtakes_a_snapshot_that_waits_for_its_install(void **state)
{
    struct fake_node *leader = me;
    raft_index last;

    (void)state;
    stubs.hides_entries = true;
    world->dropped_from = 2;
    leader->group->options.log_window = 8;
    write_some(1);
    leader->group->options.log_window = 8192;
    observe(2);
    send_snapshot(leader, me, &last);
    me->group->options.log_window = 2;
    group_wake(me->group);
    fake_turn_end(me);
    me->group->options.log_window = 8192;
    step(DISK_LANE_STATE);
    send_entries(leader, me, 3, 1, 4);
    trace_log_range();
    settle();
    trace_log_range();
    expect("job chunk_store\n"
           "job checkpoint\n"
           "log (0, 3], applied 3 busy\n"
           "log (0, 3], applied 3 busy\n"
           "job install\n"
           "drops hashes of group 1\n"
           "history reset at 1004\n"
           "job mark_clear\n"
           "info group=1 snapshot=installed index=4 term=2\n"
           "log (4, 4], applied 4\n"
           "= checkpoints+1 snapshots_installed+1");
}

/* Sends a replica that lost its state a snapshot with a wrong last term or hash. */
static void other_end_halts(raft_term less_term, uint64_t other_hash)
{
    struct store *s = mem_store_base(me->mem);
    struct raft_msg msg = {.type = RAFT_MSG_SNAPSHOT, .from = 13, .to = 12, .term = 2};
    static uint8_t data[8192];

    stubs.hides_entries = true;
    me->group->options.log_window = 8;
    write_some(1);
    me->group->options.log_window = 8192;
    advance(1000);
    world->dropped_from = 2;
    report_damage(&world->nodes[2], 0);
    observe(2);
    assert_int_equal(s->ops->snapshot_make(s, FAKE_GROUP, &msg.snapshot), 0);
    assert_true(msg.snapshot.bytes <= sizeof data);
    msg.chunk = (struct raft_chunk){.snapshot_id = msg.snapshot.id,
                                    .len = (uint32_t)msg.snapshot.bytes,
                                    .done = true,
                                    .data = kv_bytes(data, msg.snapshot.bytes)};
    assert_int_equal(
        s->ops->snapshot_read(s, FAKE_GROUP, msg.snapshot.id, 0, msg.chunk.len, data),
        0);
    msg.snapshot.last.pos.term -= less_term;
    msg.snapshot.last.hash ^= other_hash;
    fake_turn_begin(me);
    group_on_message(me->group, &msg);
    settle();
    expect("job chunk_store\n"
           "error group=1 is=halted error=KV_ECORRUPT why=\"the leader's snapshot "
           "conflicts with a committed entry\"\n"
           "= state_lost");
}

static void a_snapshot_with_another_hash_than_the_log_halts_the_group(void **state)
{
    (void)state;
    other_end_halts(0, 1);
}

static void a_snapshot_with_another_term_than_the_log_halts_the_group(void **state)
{
    (void)state;
    other_end_halts(1, 0);
}

static void damage_in_what_was_installed_asks_for_another_snapshot(void **state)
{
    (void)state;
    leave_behind(2);
    stubs.state_paused = true;
    found_out();
    step(DISK_LANE_STATE);
    stubs.rows_code = KV_EDAMAGED;
    assert_true(run_job(me, DISK_LANE_STATE));
    stubs.rows_code = 0;
    stubs.state_paused = false;
    trace_clear();
    settle();
    expect("job mark_clear\n"
           "info group=1 snapshot=installed index=12 term=2\n"
           "= snapshots_installed+1 state_lost");
    advance(3000);
    expect("+997 job chunk_store\n"
           "+997 job install\n"
           "+997 drops hashes of group 1\n"
           "+997 history reset at 1012\n"
           "+997 job mark_clear\n"
           "+997 info group=1 snapshot=installed index=12 term=2\n"
           "= snapshots_installed+1");
    all_are_equal();
}

/* The follower has acknowledged the entries but does not know they are committed. */
static void entries_after_a_snapshot_stay_if_its_last_one_is_damaged(void **state)
{
    struct fake_node *leader = me;
    raft_index last;

    (void)state;
    stubs.hides_entries = true;
    world->dropped_from = 2;
    write_some(2);
    leader->group->options.log_window = 12;
    write_some(1);
    leader->group->options.log_window = 8192;
    write_some(3);
    observe(2);
    send_entries(leader, me, 3, 6, 3);
    settle();
    assert_true(mem_store_flip_entry(me->mem, FAKE_GROUP, 6, 99));
    fake_crash(me);
    restart(2);
    send_snapshot(leader, me, &last);
    assert_int_equal(last, 6);
    trace_clear();
    settle();
    trace_log_range();
    expect("job install\n"
           "drops hashes of group 1\n"
           "history reset at 1006\n"
           "job mark_clear\n"
           "info group=1 snapshot=installed index=6 term=2\n"
           "warn group=1 damaged_entry=6 is=compacted\n"
           "info group=1 damaged_entry=6 is=repaired\n"
           "log (6, 9], applied 6\n"
           "= snapshots_installed+1 compactions+1");
    assert_int_equal(status_of(me).last_durable, 9);
    world->dropped_from = 0;
    write_some(1);
    all_are_equal();
}

static void a_snapshot_replaces_a_checkpoint_that_met_damage(void **state)
{
    (void)state;
    stubs.hides_entries = true;
    write_some(2);
    advance(1000);
    observe(2);
    stubs.job_code[DISK_CHECKPOINT] = KV_EDAMAGED;
    me->group->options.log_window = 2;
    group_wake(me->group);
    advance(3000);
    expect("job checkpoint\n" STATE_LOST "+994 job chunk_store\n"
           "+994 job install\n"
           "+994 drops hashes of group 1\n"
           "+994 history reset at 1005\n"
           "+994 job mark_clear\n"
           "+994 info group=1 snapshot=installed index=5 term=2\n"
           "= snapshots_installed+1");
    write_some(1);
    advance(1000);
    expect("job checkpoint\n"
           "= checkpoints+1");
    all_are_equal();
}

static void a_write_that_a_snapshot_covers_is_unknown(void **state)
{
    struct group *next = world->nodes[2].group;

    (void)state;
    stubs.hides_entries = true;
    stubs.net_paused = true;
    submit(within(20000, put("a", "1")));
    submit(within(20000, put("a", "2")));
    world->dropped_from = 3;
    resume_network();
    group_on_message(
        next, &(struct raft_msg){
                  .type = RAFT_MSG_TIMEOUT_NOW, .from = 13, .to = 12, .term = 2});
    advance(2000);
    next->options.log_window = 4;
    write_some(9);
    trace_clear();
    world->dropped_from = 0;
    advance(2000);
    trace_log_range();
    expect(
        "+991 job chunk_store\n"
        "+991 job install\n"
        "+991 drops hashes of group 1\n"
        "+991 history reset at 1013\n"
        "+991 #1 UNKNOWN group 1: this node fell behind and installed a snapshot that "
        "covers the write's log index; read the key to see whether it was applied\n"
        "+991 #2 UNKNOWN group 1: this node fell behind and installed a snapshot that "
        "covers the write's log index; read the key to see whether it was applied\n"
        "+991 job mark_clear\n"
        "+991 info group=1 snapshot=installed index=13 term=3\n"
        "+2000 log (13, 13], applied 13\n"
        "= unknown+2 snapshots_installed+1");
}

/* ---- the log that a receiver needs afterwards ---- */

enum {
    WINDOW = 4,
    VALUE_BYTES = 1000,
    USUAL_ENTRIES = 8 * WINDOW, /* That the leader keeps for any follower. */
};

static struct raft_status leader_status(void)
{
    return status_of(&world->nodes[3]);
}

/* Commits so many puts, each to one of so many keys. */
static void values_put(uint32_t count, uint32_t keys)
{
    static const uint8_t zeros[VALUE_BYTES];
    uint32_t observed = id_of(me);

    for (uint32_t i = 0; i < count; i++) {
        struct request *req;
        char key[16];

        (void)snprintf(key, sizeof key, "k%u", i % keys);
        observe(3);
        req = put(key, NULL);
        req->rpc.value = kv_bytes(zeros, sizeof zeros);
        queue(req);
        observe(observed);
        settle();
    }
}

/* Sends node 2 a snapshot that its disk does not store yet. Returns its index. */
static raft_index slow_snapshot_begin(void)
{
    struct group *leader = world->nodes[3].group;

    leave_behind(2);
    stubs.state_paused = true;
    found_out();
    assert_int_equal(leader->stats.snapshots_made, 1);
    leader->options.log_window = WINDOW;
    return group_snapshot_index(leader);
}

static void one_snapshot_suffices_however_many_entries_follow_it(void **state)
{
    (void)state;
    (void)slow_snapshot_begin();
    values_put(10 * USUAL_ENTRIES, 1);
    stubs.state_paused = false;
    all_are_equal();
    assert_int_equal(me->group->stats.snapshots_installed, 1);

    values_put(WINDOW, 1);
    assert_true(leader_status().last.index - leader_status().base.pos.index <=
                2 * WINDOW);
}

/* The log has far more checkpoints than marks by then. */
static void the_log_after_a_snapshot_is_bounded_by_the_size_of_the_state(void **state)
{
    enum {
        KEYS = 500,
        LOG_BYTES = 4 * VALUE_BYTES
    };
    struct group *leader = world->nodes[3].group;
    uint64_t bytes_max = 8 * LOG_BYTES, begin_bytes;
    raft_index index;

    (void)state;
    use_full_steps();
    stubs.hides_entries = true;
    values_put(KEYS, KEYS);
    index = slow_snapshot_begin();
    for (uint32_t i = 0; i < leader_status().peers_count; i++) {
        bytes_max += 2 * leader_status().peers[i].snapshot_bytes;
    }
    assert_true(bytes_max > 2 * KEYS * VALUE_BYTES);
    leader->options.log_bytes_max = LOG_BYTES;
    begin_bytes = leader->log_bytes;
    while (leader_status().base.pos.index <= index) {
        assert_true(leader->log_bytes - begin_bytes < bytes_max + bytes_max / 10);
        values_put(1, 1);
    }
    assert_true(leader->log_bytes - begin_bytes > bytes_max);
}

static void a_receiver_keeps_the_log_only_through_a_short_silence(void **state)
{
    raft_index index = slow_snapshot_begin();

    (void)state;
    world->dropped_from = 2;
    advance(GROUP_CATCH_UP_SILENT_MS - 2 * HEARTBEAT_MS);
    values_put(2 * USUAL_ENTRIES, 1);
    assert_true(leader_status().base.pos.index <= index);
    advance(2 * HEARTBEAT_MS);
    values_put(WINDOW, 1);
    assert_true(leader_status().base.pos.index > index);
}

/* Returns the last entry that the leader knows node 2 to have. */
static raft_index receiver_match(void)
{
    struct raft_status status = leader_status();

    return KV_MIN(status.peers[0].match, status.peers[1].match);
}

static void a_receiver_keeps_the_log_until_it_falls_further_behind(void **state)
{
    raft_index index = slow_snapshot_begin(), match;

    (void)state;
    values_put(10 * USUAL_ENTRIES, 1);
    stubs.state_paused = false;
    stubs.net_paused = true;
    while (receiver_match() <= index) {
        settle();
        assert_true(fake_deliver(world));
    }
    match = receiver_match();
    assert_true(leader_status().last.index - match > USUAL_ENTRIES);
    world->dropped_from = 2;
    resume_network();
    advance(2 * HEARTBEAT_MS);
    values_put(USUAL_ENTRIES - 1, 1);
    assert_true(leader_status().base.pos.index <= match);
    values_put(WINDOW, 1);
    assert_true(leader_status().base.pos.index > match);
}

GROUP_TESTS_MAIN(
    "server/group_snapshot_transfer",
    TRACE_TEST(a_file_serves_as_long_as_it_is_new_enough),
    TRACE_TEST(a_leader_without_a_checkpoint_makes_one_first),
    TRACE_TEST(a_file_that_cannot_be_made_or_read_is_made_again),
    TRACE_TEST(a_damaged_row_makes_the_sender_step_down),
    TRACE_TEST(a_file_that_a_peer_refuses_is_made_again),
    TRACE_TEST(a_snapshot_is_installed_step_by_step),
    TRACE_TEST(each_failed_step_is_retried),
    TRACE_TEST(a_chunk_too_many_is_refused_at_once),
    TRACE_TEST(a_mark_that_cannot_be_cleared_halts_the_node),
    TRACE_TEST(a_state_that_cannot_be_read_halts_the_node),
    TRACE_TEST(a_map_that_cannot_be_read_is_not_announced),
    TRACE_TEST(an_install_waits_for_a_checkpoint),
    TRACE_TEST(a_snapshot_that_comes_late_is_not_installed),
    TRACE_TEST(no_entry_overtakes_a_snapshot_that_waits_for_its_install),
    TRACE_TEST(a_snapshot_with_another_hash_than_the_log_halts_the_group),
    TRACE_TEST(a_snapshot_with_another_term_than_the_log_halts_the_group),
    TRACE_TEST(damage_in_what_was_installed_asks_for_another_snapshot),
    TRACE_TEST(entries_after_a_snapshot_stay_if_its_last_one_is_damaged),
    TRACE_TEST(a_snapshot_replaces_a_checkpoint_that_met_damage),
    TRACE_TEST(a_write_that_a_snapshot_covers_is_unknown),
    TRACE_TEST(one_snapshot_suffices_however_many_entries_follow_it),
    TRACE_TEST(the_log_after_a_snapshot_is_bounded_by_the_size_of_the_state),
    TRACE_TEST(a_receiver_keeps_the_log_only_through_a_short_silence),
    TRACE_TEST(a_receiver_keeps_the_log_until_it_falls_further_behind))
