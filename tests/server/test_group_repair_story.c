/* tests/server/test_group_repair_story.c - a replica that meets damage: what it says,
 * whom it asks and when, what it believes, and when it gives up. */
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

/* Node 2 has applied ten entries, and has them on its disk alone. */
static void follow(void)
{
    stubs.hides_entries = true;
    world->nodes[2].group->options.tail_bytes_max = 1;
    write_some(7);
    advance(HEARTBEAT_MS);
    observe(2);
}

static void flip(raft_index index)
{
    assert_true(mem_store_flip_entry(me->mem, FAKE_GROUP, index, 99));
}

/* The leader's entry `index` comes as the answer about `asked`. */
static void fetched(raft_index asked, raft_index index)
{
    struct kv_bytes record;

    assert_int_equal(group_records(world->nodes[3].group, index - 1, 1, &record), 1);
    fake_turn_begin(me);
    group_on_fetched(me->group, asked, record);
    settle();
}

/* Another entry with this index, that follows from the one before it. */
static void forged(raft_index index)
{
    struct raft_entry before = {0}, entry;
    struct kv_bytes record;
    uint8_t space[256];

    if (index > 1) {
        assert_int_equal(group_records(world->nodes[3].group, index - 2, 1, &record),
                         1);
        assert_int_equal(raft_record_decode(record, &before), 0);
    }
    assert_int_equal(group_records(world->nodes[3].group, index - 1, 1, &record), 1);
    assert_int_equal(raft_record_decode(record, &entry), 0);
    entry.time_ms++;
    entry.hash = raft_entry_hash(before.hash, &entry);
    raft_record_encode(&entry, space);
    group_on_fetched(me->group, index, kv_bytes(space, record.len));
    settle();
}

static void only_the_entry_that_was_there_is_believed(void **state)
{
    (void)state;
    follow();
    fetched(6, 6); /* Nobody has asked. */
    flip(6);
    report_damage(me, 6);
    trace_log_range();
    expect("error group=1 damaged=entry index=6\n"
           "error group=1 damaged_entry=6 is=impaired\n"
           "fetches 6 by hash\n"
           "log (0, 10], applied 10 impaired");
    fetched(7, 7);
    fetched(6, 7);
    forged(6);
    group_on_fetched(me->group, 6, kv_bytes_str("nonsense"));
    expect("warn group=1 damaged_entry=6 fetched=other\n"
           "warn group=1 damaged_entry=6 fetched=other\n"
           "warn group=1 damaged_entry=6 fetched=other");
    stubs.log_paused = true;
    fetched(6, 6);
    fetched(6, 6);
    advance(1200);
    trace_log_range();
    stubs.log_paused = false;
    settle();
    trace_log_range();
    advance(3000);
    expect("job repair 6\n"
           "+1200 log (0, 10], applied 10 impaired busy\n"
           "+1200 info group=1 damaged_entry=6 is=repaired\n"
           "+1200 log (0, 10], applied 10");
}

static void the_first_and_the_last_entry_are_known_too(void **state)
{
    (void)state;
    follow();
    for (raft_index index = 1; index <= 10; index += 9) {
        flip(index);
        report_damage(me, index);
        forged(index);
        fetched(index, index);
    }
    trace_log_range();
    expect("error group=1 damaged=entry index=1\n"
           "error group=1 damaged_entry=1 is=impaired\n"
           "fetches 1 by hash\n"
           "warn group=1 damaged_entry=1 fetched=other\n"
           "job repair 1\n"
           "info group=1 damaged_entry=1 is=repaired\n"
           "error group=1 damaged=entry index=10\n"
           "error group=1 damaged_entry=10 is=impaired\n"
           "fetches 10 by hash\n"
           "warn group=1 damaged_entry=10 fetched=other\n"
           "job repair 10\n"
           "info group=1 damaged_entry=10 is=repaired\n"
           "log (0, 10], applied 10");
}

static void what_is_in_memory_is_not_fetched(void **state)
{
    (void)state;
    write_some(3);
    observe(2);
    flip(5);
    report_damage(me, 5);
    trace_log_range();
    expect("error group=1 damaged=entry index=5\n"
           "error group=1 damaged_entry=5 is=impaired\n"
           "job repair 5\n"
           "info group=1 damaged_entry=5 is=repaired\n"
           "log (0, 6], applied 6");
    assert_true(mem_store_is_whole(me->mem, FAKE_GROUP));
}

static void a_repair_that_fails_is_made_again(void **state)
{
    (void)state;
    follow();
    flip(6);
    report_damage(me, 6);
    trace_clear();
    stubs.job_code[DISK_REPAIR] = KV_ENOSPACE;
    fetched(6, 6);
    advance(500);
    fetched(6, 6);
    expect("job repair 6\n"
           "warn group=1 damaged_entry=6 repair=failed error=\"the disk or the quota "
           "is full\"\n"
           "+500 fetches 6 by hash\n"
           "+500 job repair 6\n"
           "+500 info group=1 damaged_entry=6 is=repaired");
}

static void neighbours_are_repaired_from_the_last_one_down(void **state)
{
    (void)state;
    follow();
    fake_crash(me);
    flip(5);
    flip(6);
    flip(8);
    restart(2);
    settle();
    report_damage(me, 8);
    fetched(6, 6);
    fetched(5, 5);
    trace_log_range();
    fetched(8, 8);
    advance(HEARTBEAT_MS);
    trace_log_range();
    expect("fetches 6\n"
           "history reset at 1002\n"
           "error group=1 damaged=entry index=8\n"
           "job repair 6\n"
           "fetches 5\n"
           "job repair 5\n"
           "fetches 8\n"
           "log (0, 10], applied 7 impaired\n"
           "job repair 8\n"
           "info group=1 damaged_entry=8 is=repaired\n"
           "+997 log (0, 10], applied 10");
}

static void an_earlier_entry_comes_first(void **state)
{
    (void)state;
    follow();
    flip(8);
    report_damage(me, 8);
    advance(100);
    report_damage(me, 8);
    advance(100);
    flip(5);
    report_damage(me, 5);
    expect("error group=1 damaged=entry index=8\n"
           "error group=1 damaged_entry=8 is=impaired\n"
           "fetches 8 by hash\n"
           "+100 error group=1 damaged=entry index=8\n"
           "+200 error group=1 damaged=entry index=5\n"
           "+200 fetches 5 by hash");
}

static void after_four_tries_it_takes_a_snapshot(void **state)
{
    (void)state;
    follow();
    flip(6);
    report_damage(me, 6);
    advance(5000);
    trace_log_range();
    expect("error group=1 damaged=entry index=6\n"
           "error group=1 damaged_entry=6 is=impaired\n"
           "fetches 6 by hash\n"
           "+500 fetches 6 by hash\n"
           "+1000 fetches 6 by hash\n"
           "+1500 fetches 6 by hash\n"
           "+2000 error group=1 damaged_entry=6 is=state_lost why=\"no peer has this "
           "entry any more: this replica serves again when it has a snapshot\"\n"
           "+2500 fetches 6 by hash\n"
           "+2991 job chunk_store\n"
           "+2991 job install\n"
           "+2991 drops hashes of group 1\n"
           "+2991 history reset at 1010\n"
           "+2991 job mark_clear\n"
           "+2991 info group=1 snapshot=installed index=10 term=2\n"
           "+2991 warn group=1 damaged_entry=6 is=compacted\n"
           "+2991 info group=1 damaged_entry=6 is=repaired\n"
           "+5000 log (10, 10], applied 10\n"
           "= snapshots_installed+1 compactions+1");
}

static void tries_without_a_leader_do_not_count(void **state)
{
    (void)state;
    follow();
    fake_crash(me);
    flip(6);
    world->dropped_from = 2;
    restart(2);
    advance(3000);
    expect("fetches 6\n"
           "history reset at 1002\n"
           "+500 fetches 6\n"
           "+1000 fetches 6\n"
           "+1500 fetches 6\n"
           "+2000 fetches 6\n"
           "+2500 fetches 6\n"
           "+3000 fetches 6");
}

static void what_a_checkpoint_covers_is_cut_off(void **state)
{
    (void)state;
    follow();
    advance(QUIET_MS);
    write_some(2);
    trace_clear();
    flip(10);
    report_damage(me, 10);
    trace_log_range();
    expect("error group=1 damaged=entry index=10\n"
           "warn group=1 damaged_entry=10 is=compacted\n"
           "info group=1 damaged_entry=10 is=repaired\n"
           "log (10, 12], applied 12\n"
           "= compactions+1");
    assert_true(mem_store_is_whole(me->mem, FAKE_GROUP));
}

static void a_damaged_row_is_said_once_and_replaced_each_time(void **state)
{
    (void)state;
    follow();
    for (int i = 0; i < 2; i++) {
        report_damage(me, 0);
        group_state_damaged(me->group);
        trace_log_range();
        advance(2 * HEARTBEAT_MS);
        trace_log_range();
    }
    expect("error group=1 damaged=row index=0\n"
           "error group=1 is=state_lost why=\"a row of the state failed its "
           "checksum: this replica serves again when it has a snapshot\"\n"
           "log (0, 10], applied 10 impaired\n"
           "+997 job chunk_store\n"
           "+997 job install\n"
           "+997 drops hashes of group 1\n"
           "+997 history reset at 1010\n"
           "+997 job mark_clear\n"
           "+997 info group=1 snapshot=installed index=10 term=2\n"
           "+1994 log (10, 10], applied 10\n"
           "+1994 error group=1 damaged=row index=0\n"
           "+1994 error group=1 is=state_lost why=\"a row of the state failed its "
           "checksum: this replica serves again when it has a snapshot\"\n"
           "+1994 log (10, 10], applied 10 impaired\n"
           "+2991 job chunk_store\n"
           "+2991 job install\n"
           "+2991 drops hashes of group 1\n"
           "+2991 history reset at 1010\n"
           "+2991 job mark_clear\n"
           "+2991 info group=1 snapshot=installed index=10 term=2\n"
           "+3988 log (10, 10], applied 10\n"
           "= snapshots_installed+2");
}

/* It starts, and reads what it is to apply from its disk. */
static void apply_meets(int code)
{
    follow();
    fake_crash(me);
    restart(2);
    stubs.entries_code = code;
    advance(HEARTBEAT_MS);
}

static void an_entry_that_apply_cannot_read_for_memory_halts_the_node(void **state)
{
    (void)state;
    apply_meets(KV_ENOMEM);
    expect("node halts: KV_ENOMEM group=1 index=1 no memory to apply an entry");
}

static void an_entry_that_the_disk_does_not_give_halts_the_node(void **state)
{
    (void)state;
    apply_meets(KV_EIO);
    expect("node halts: KV_EIO group=1 index=1 cannot read the state");
}

static void an_entry_of_a_newer_format_halts_the_replica(void **state)
{
    (void)state;
    apply_meets(KV_EFORMAT);
    expect("error group=1 is=halted error=KV_EFORMAT why=\"an entry has a kind or "
           "version that this program does not know; a newer kvd is needed\"");
}

static void an_entry_that_is_missing_halts_the_replica(void **state)
{
    (void)state;
    apply_meets(KV_ENOTFOUND);
    expect("error group=1 is=halted error=KV_ECORRUPT why=\"a committed entry cannot "
           "be applied\"");
}

static void an_entry_that_apply_finds_damaged_is_fetched(void **state)
{
    (void)state;
    follow();
    fake_crash(me);
    restart(2);
    me->group->options.limits.read_ahead_count = 1;
    flip(5);
    settle();
    trace_log_range();
    fetched(5, 5);
    advance(HEARTBEAT_MS);
    trace_log_range();
    expect("history reset at 1002\n"
           "error group=1 damaged_entry=5 is=impaired\n"
           "fetches 5 by hash\n"
           "log (0, 10], applied 4 impaired\n"
           "job repair 5\n"
           "info group=1 damaged_entry=5 is=repaired\n"
           "+997 log (0, 10], applied 10");
}

static void a_write_whose_rows_are_damaged_is_unknown(void **state)
{
    (void)state;
    stubs.rows_code = KV_EDAMAGED;
    stubs.state_paused = true;
    submit(request_of(RPC_KV_DEL, "a", NULL));
    expect("#1 UNKNOWN group 1: the leader stopped while applying the write; read "
           "the key to see whether it was applied\n"
           "error group=1 is=state_lost why=\"a row of the state failed its "
           "checksum: this replica serves again when it has a snapshot\"\n"
           "= proposals+1 unknown+1 state_lost");
}

GROUP_TESTS_MAIN("server/group_repair_story",
                 TRACE_TEST(only_the_entry_that_was_there_is_believed),
                 TRACE_TEST(the_first_and_the_last_entry_are_known_too),
                 TRACE_TEST(what_is_in_memory_is_not_fetched),
                 TRACE_TEST(a_repair_that_fails_is_made_again),
                 TRACE_TEST(neighbours_are_repaired_from_the_last_one_down),
                 TRACE_TEST(an_earlier_entry_comes_first),
                 TRACE_TEST(after_four_tries_it_takes_a_snapshot),
                 TRACE_TEST(tries_without_a_leader_do_not_count),
                 TRACE_TEST(what_a_checkpoint_covers_is_cut_off),
                 TRACE_TEST(a_damaged_row_is_said_once_and_replaced_each_time),
                 TRACE_TEST(an_entry_that_apply_cannot_read_for_memory_halts_the_node),
                 TRACE_TEST(an_entry_that_the_disk_does_not_give_halts_the_node),
                 TRACE_TEST(an_entry_of_a_newer_format_halts_the_replica),
                 TRACE_TEST(an_entry_that_is_missing_halts_the_replica),
                 TRACE_TEST(an_entry_that_apply_finds_damaged_is_fetched),
                 TRACE_TEST(a_write_whose_rows_are_damaged_is_unknown))
