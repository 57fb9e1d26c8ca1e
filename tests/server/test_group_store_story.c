/* tests/server/test_group_store_story.c - when a checkpoint is due, and how much of the
 * log stays behind it. */
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

static void put_bytes(size_t bytes)
{
    static const uint8_t zeros[GROUP_COPY_BYTES];
    struct request *req = put("k", NULL);

    req->rpc.value = kv_bytes(zeros, bytes);
    submit(req);
}

/* One more entry, whose record has so many bytes. */
static void append(uint64_t bytes)
{
    struct command c = {.kind = COMMAND_KV_PUT, .key = kv_bytes_str("k")};
    uint64_t before = me->group->log_bytes;

    put_bytes(bytes - raft_record_bytes(command_bytes(&c)));
    assert_int_equal(me->group->log_bytes - before, bytes);
}

static uint64_t checkpoints(void)
{
    struct group_stats stats;

    group_stats_get(me->group, &stats);
    return stats.checkpoints;
}

static raft_index base(void)
{
    return status_of(me).base.pos.index;
}

/* It takes a millisecond. */
static void checkpoint_begins(void)
{
    uint32_t ms = me->group->options.checkpoint_ms_max;

    me->group->options.checkpoint_ms_max = 1;
    me->group->now_ms = world->now_ms;
    group_store_touched(me->group);
    me->group->options.checkpoint_ms_max = ms;
    advance(1);
}

static void checkpoint(void)
{
    uint64_t before = checkpoints();

    checkpoint_begins();
    assert_int_equal(checkpoints(), before + 1);
}

/* ---- checkpoints ---- */

static void a_checkpoint_comes_when_it_is_quiet_or_has_waited_long(void **state)
{
    (void)state;
    advance(2 * QUIET_MS);
    expect("+100001 job checkpoint\n"
           "= checkpoints+1");
    me->group->options.checkpoint_ms_max = 3000;
    write_some(1);
    advance(500);
    expect("1004 KV_PUT k\n"
           "#1 at 1004\n"
           "+101 job checkpoint\n"
           "= proposals+1 checkpoints+1");
    for (int i = 0; i < 30; i++) {
        write_some(1);
        trace_clear();
        advance(i < 29 ? 100 : 90);
    }
    expect("+63 job checkpoint\n"
           "= checkpoints+1");
    advance(5000);
    expect("");
}

static void what_is_written_during_a_checkpoint_gets_the_next(void **state)
{
    (void)state;
    stubs.state_paused = true;
    checkpoint_begins();
    me->group->options.checkpoint_ms_max = 3000;
    write_some(1);
    advance(500);
    trace_clear();
    stubs.state_paused = false;
    advance(500);
    expect("job checkpoint\n"
           "= checkpoints+2");
}

static void half_a_window_of_entries_or_bytes_is_checkpointed(void **state)
{
    (void)state;
    checkpoint();
    me->group->options.log_window = 10;
    write_some(4);
    assert_int_equal(checkpoints(), 1);
    write_some(1);
    assert_int_equal(checkpoints(), 2);
    me->group->options.log_bytes_max = 2000;
    append(999);
    assert_int_equal(checkpoints(), 2);
    checkpoint();
    append(1000);
    assert_int_equal(checkpoints(), 4);
}

static void what_the_store_would_copy_is_checkpointed_if_it_is_much(void **state)
{
    (void)state;
    checkpoint();
    stubs.old_upto = 4;
    append(GROUP_COPY_BYTES - 1);
    assert_int_equal(checkpoints(), 1);
    checkpoint();
    append(GROUP_COPY_BYTES); /* Entry 5 is not old. */
    assert_int_equal(checkpoints(), 2);
    stubs.old_upto = 5;
    group_wake(me->group);
    settle();
    assert_int_equal(checkpoints(), 3);
}

static void a_checkpoint_without_space_is_tried_each_second(void **state)
{
    (void)state;
    checkpoint();
    write_some(1); /* A single entry cannot be split. */
    trace_clear();
    stubs.job_code[DISK_CHECKPOINT] = KV_ENOSPACE;
    checkpoint_begins();
    stubs.job_code[DISK_CHECKPOINT] = KV_ENOSPACE;
    advance(400);
    write_some(1);
    advance(3000);
    expect("+1 job checkpoint\n"
           "+1 warn group=1 checkpoint=no_space retry_ms=1000\n"
           "+401 1005 KV_PUT k\n"
           "+401 #2 at 1005\n"
           "+1001 job checkpoint\n"
           "+1001 warn group=1 checkpoint=no_space retry_ms=1000\n"
           "+2001 job checkpoint\n"
           "= proposals+1 checkpoints+1");
    advance(QUIET_MS);
    expect("+98601 job checkpoint\n"
           "= checkpoints+1");
}

static void a_checkpoint_that_fails_otherwise_halts_the_node(void **state)
{
    (void)state;
    stubs.job_code[DISK_CHECKPOINT] = KV_EINVAL;
    checkpoint_begins();
    expect("+1 job checkpoint\n"
           "+1 node halts: KV_EIO group=1 checkpoint failed: invalid argument or "
           "configuration");
}

/* ---- compaction ---- */

static void the_log_keeps_between_half_a_window_and_a_whole_one(void **state)
{
    (void)state;
    write_some(7);
    me->group->options.log_window = 10;
    checkpoint();
    assert_int_equal(base(), 0);
    write_some(1);
    trace_clear();
    checkpoint();
    trace_log_range();
    expect("+1 job checkpoint\n"
           "+1 log (6, 11], applied 11\n"
           "= checkpoints+1 compactions+1");
    assert_int_equal(me->group->tail.begin, 7);
    write_some(5);
    assert_int_equal(base(), 6);
    write_some(5);
    assert_int_equal(base(), 16);
}

static void a_peer_that_is_up_keeps_up_to_eight_windows(void **state)
{
    (void)state;
    world->dropped_from = 2; /* It has entry 3. */
    me->group->options.log_window = 2;
    write_some(15);
    assert_int_equal(base(), 3);
    write_some(1);
    assert_int_equal(base(), 18);
}

static void a_peer_that_was_silent_for_a_second_keeps_nothing(void **state)
{
    (void)state;
    world->dropped_from = 2;
    advance(GROUP_LIVE_MS - 1);
    me->group->options.log_window = 2;
    write_some(6);
    assert_int_equal(base(), 3);
    advance(1);
    write_some(1);
    assert_int_equal(base(), 9);
}

static void the_log_keeps_between_half_of_its_bytes_and_all(void **state)
{
    (void)state;
    checkpoint();
    me->group->options.log_bytes_max = 4000;
    for (int i = 0; i < 2; i++) {
        append(2000);
        assert_int_equal(base(), 0);
    }
    append(2000);
    assert_int_equal(base(), 5);
    for (int i = 0; i < 2; i++) {
        append(2000);
        assert_int_equal(base(), 5);
    }
    append(2001);
    assert_int_equal(base(), 8);
}

static void a_peer_that_is_up_keeps_up_to_eight_times_the_bytes(void **state)
{
    (void)state;
    checkpoint();
    world->dropped_from = 2;
    me->group->options.log_bytes_max = 4000;
    for (int i = 0; i < 16; i++) {
        append(2000);
    }
    assert_int_equal(base(), 3);
    append(2000);
    assert_int_equal(base(), 19);
}

static void many_checkpoints_do_not_blur_the_bound_in_bytes(void **state)
{
    (void)state;
    me->group->options.log_bytes_max = 100 * 200;
    for (raft_index last = 4; last < 300; last++) {
        append(200);
        checkpoint();
        trace_clear();
        assert_true(last - base() <= 112);
        assert_true(base() == 0 || last - base() >= 50);
    }
}

static void what_the_store_would_copy_goes_unless_a_peer_may_return(void **state)
{
    (void)state;
    write_some(3);
    world->dropped_from = 2; /* It has entry 6. */
    write_some(9);
    advance(2000);
    for (raft_index old = 1; old <= 8; old++) {
        stubs.old_upto = old;
        write_some(1);
        checkpoint();
        assert_int_equal(base(), KV_MIN(old, (raft_index)6));
    }
    advance(BEGIN_MS + GROUP_GONE_MS - 2 - world->now_ms);
    write_some(1);
    checkpoint();
    assert_int_equal(base(), 6);
    write_some(1);
    checkpoint();
    assert_int_equal(base(), 8);
    stubs.old_upto = 1000;
    write_some(1);
    checkpoint();
    assert_int_equal(base(), status_of(me).last.index);
}

static void without_space_only_what_a_live_peer_lacks_stays(void **state)
{
    (void)state;
    write_some(2);
    world->dropped_from = 2; /* It has entry 5. */
    write_some(4);
    checkpoint();
    write_some(1);
    advance(GROUP_LIVE_MS - 2);
    assert_int_equal(base(), 0);
    group_on_no_space(me->group);
    settle();
    assert_int_equal(base(), 5);
    advance(1);
    write_some(1);
    assert_int_equal(base(), 5); /* There is space again. */
    group_on_no_space(me->group);
    settle();
    assert_int_equal(base(), 9);
}

/* ---- reading the log ---- */

static uint32_t records_behind(raft_index begin, uint32_t count)
{
    struct kv_bytes records[16];
    uint32_t found = group_records(me->group, begin, count, records);

    for (uint32_t i = 0; i < found; i++) {
        struct raft_entry entry;

        assert_int_equal(raft_record_decode(records[i], &entry), 0);
        assert_int_equal(entry.pos.index, begin + 1 + i);
    }
    return found;
}

static void records_come_from_the_disk_and_the_tail_without_a_gap(void **state)
{
    (void)state;
    write_some(3);
    me->group->options.tail_bytes_max = 3 * 200;
    for (int i = 0; i < 4; i++) {
        append(200);
    }
    assert_int_equal(me->group->tail.begin, 8);
    for (raft_index begin = 0; begin <= 10; begin++) {
        for (uint32_t count = 0; count <= 11; count++) {
            assert_int_equal(records_behind(begin, count), KV_MIN(count, 10 - begin));
        }
    }
    stubs.entries_code = KV_ENOMEM;
    assert_int_equal(records_behind(6, 3), 0);
    assert_int_equal(records_behind(7, 3), 3);
    stubs.entries_code = 0;
    assert_true(mem_store_flip_entry(me->mem, FAKE_GROUP, 6, 99));
    for (raft_index begin = 2; begin <= 5; begin++) {
        assert_int_equal(records_behind(begin, 6), 5 - begin);
    }
    assert_int_equal(records_behind(4, 2), 1);
    trace_clear();
    settle();
    expect("error group=1 damaged_entry=6 is=impaired\n"
           "fetches 6 by hash");
}

static void the_tail_keeps_what_the_disk_lacks(void **state)
{
    struct kv_bytes record;
    struct arena arena;

    (void)state;
    me->group->options.tail_bytes_max = 1;
    stubs.log_paused = true;
    write_some(2);
    assert_int_equal(me->group->tail.begin, 4);
    arena_init(&arena, 4096, 0);
    for (raft_index i = 3; i <= 5; i++) {
        struct raft_entry entry;

        assert_int_equal(group_record(me->group, i, &arena, &record), 0);
        assert_int_equal(raft_record_decode(record, &entry), 0);
        assert_int_equal(entry.pos.index, i);
    }
    assert_int_equal(group_record(me->group, 6, &arena, &record), KV_ENOTFOUND);
    arena_close(&arena);
    stubs.log_paused = false;
    settle();
    assert_int_equal(me->group->tail.bytes, 0);
}

GROUP_TESTS_MAIN("server/group_store_story",
                 TRACE_TEST(a_checkpoint_comes_when_it_is_quiet_or_has_waited_long),
                 TRACE_TEST(what_is_written_during_a_checkpoint_gets_the_next),
                 TRACE_TEST(half_a_window_of_entries_or_bytes_is_checkpointed),
                 TRACE_TEST(what_the_store_would_copy_is_checkpointed_if_it_is_much),
                 TRACE_TEST(a_checkpoint_without_space_is_tried_each_second),
                 TRACE_TEST(a_checkpoint_that_fails_otherwise_halts_the_node),
                 TRACE_TEST(the_log_keeps_between_half_a_window_and_a_whole_one),
                 TRACE_TEST(a_peer_that_is_up_keeps_up_to_eight_windows),
                 TRACE_TEST(a_peer_that_was_silent_for_a_second_keeps_nothing),
                 TRACE_TEST(the_log_keeps_between_half_of_its_bytes_and_all),
                 TRACE_TEST(a_peer_that_is_up_keeps_up_to_eight_times_the_bytes),
                 TRACE_TEST(many_checkpoints_do_not_blur_the_bound_in_bytes),
                 TRACE_TEST(what_the_store_would_copy_goes_unless_a_peer_may_return),
                 TRACE_TEST(without_space_only_what_a_live_peer_lacks_stays),
                 TRACE_TEST(records_come_from_the_disk_and_the_tail_without_a_gap),
                 TRACE_TEST(the_tail_keeps_what_the_disk_lacks))
