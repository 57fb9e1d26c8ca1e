/* tests/server/group/test_group_repair.c - damaged entries and rows: detection, repair
 * from peers, and the fallback to a snapshot. */
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

/* ---- the cluster converges again ---- */

static void a_damaged_entry_is_fetched_from_a_peer(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *victim;
    struct kv_bytes record;
    struct raft_status status;
    struct raft_entry entry, before;
    uint8_t other[512];
    raft_index index;
    uint32_t id;

    for (int i = 0; i < 20; i++) {
        fake_put_ok(fake_leader(w), "a", "1");
    }
    fake_pass_ms(w, 200);
    victim = follower_of(w, fake_leader(w));
    id = id_of(victim);
    index = group_state_meta(victim->group)->applied.pos.index - 5;
    fake_crash(victim);
    assert_true(mem_store_flip_entry(w->nodes[id].mem, FAKE_GROUP, index, 500));
    fake_restart(w, id);
    fake_pass_ms(w, 300);
    group_raft_status(victim->group, &status);
    assert_true(status.impaired);
    assert_true(group_state_meta(victim->group)->applied.pos.index < index);
    assert_int_equal(victim->fetch_index, index);

    /* Not believed: the record of another index, and another record of this one. */
    assert_int_equal(group_records(fake_leader(w)->group, index, 1, &record), 1);
    fake_turn_begin(victim);
    group_on_fetched(victim->group, index, record);
    assert_int_equal(group_records(fake_leader(w)->group, index - 1, 1, &record), 1);
    assert_int_equal(raft_record_decode(record, &entry), 0);
    entry.time_ms++;
    raft_record_encode(&entry, other); /* With a right checksum. */
    group_on_fetched(victim->group, index, kv_bytes(other, record.len));
    assert_int_equal(group_records(fake_leader(w)->group, index - 2, 1, &record), 1);
    assert_int_equal(raft_record_decode(record, &before), 0);
    entry.hash = raft_entry_hash(before.hash, &entry);
    raft_record_encode(&entry, other); /* And a right chain to its predecessor. */
    group_on_fetched(victim->group, index,
                     kv_bytes(other, raft_record_bytes(entry.payload.len)));
    fake_turn_end(victim);
    fake_settle(w);
    group_raft_status(victim->group, &status);
    assert_true(status.impaired);

    assert_int_equal(group_records(fake_leader(w)->group, index - 1, 1, &record), 1);
    fake_turn_begin(victim);
    group_on_fetched(victim->group, index, record);
    fake_turn_end(victim);
    fake_settle(w);
    group_raft_status(victim->group, &status);
    assert_false(status.impaired);
    assert_converged(w);
}

/* An entry that a leader replaces need not be repaired. */
static void a_damaged_entry_that_is_overwritten_is_forgotten(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *old = fake_leader(w);
    uint32_t id = id_of(old);
    struct raft_status status;

    w->dropped_from = id;
    for (int i = 0; i < 3; i++) {
        (void)fake_put(old, "a", "lost");
        fake_settle(w);
    }
    group_raft_status(old->group, &status);
    fake_crash(old);
    assert_true(
        mem_store_flip_entry(w->nodes[id].mem, FAKE_GROUP, status.last.index - 1, 9));
    (void)fake_elect(w);
    for (int i = 0; i < 10; i++) {
        fake_put_ok(fake_leader(w), "b", "2");
    }
    fake_restart(w, id);
    group_raft_status(old->group, &status);
    assert_true(status.impaired);
    w->dropped_from = 0;
    send_entries(fake_leader(w), old, status.last.index - 3, 4, status.last.index - 3);
    group_raft_status(old->group, &status);
    assert_true(status.impaired); /* Until the new entries are durable. */
    fake_pass_ms(w, 1000);

    group_raft_status(old->group, &status);
    assert_false(status.impaired);
    assert_converged(w);
}

/* A leader that finds a damaged entry while it serves a slow follower steps down. */
static void a_damaged_entry_is_found_when_it_is_sent(void **state)
{
    struct fake_world *w = fake_world_new(3);
    struct fake_node *leader;
    struct fake_node *away;
    struct raft_status status;
    raft_index index;
    uint32_t id;

    (void)state;
    w->options.tail_bytes_max = 2048;
    fake_world_start(w);
    leader = fake_elect(w);
    away = follower_of(w, leader);
    id = id_of(away);
    fake_crash(away);
    for (int i = 0; i < 200; i++) {
        fake_put_ok(fake_leader(w), "a", "1");
    }
    index = group_state_meta(leader->group)->applied.pos.index - 150;
    assert_true(mem_store_flip_entry(leader->mem, FAKE_GROUP, index, 99));
    fake_restart(w, id);
    fake_pass_ms(w, 500);

    /* Nothing of it is checkpointed: it asks the others for the entry. */
    group_raft_status(leader->group, &status);
    assert_true(status.impaired);
    assert_int_equal(leader->fetch_index, index);
    assert_true(leader->fetch_hash != 0);
    assert_ptr_not_equal(fake_leader(w), leader);
    fake_world_free(w);
}

static void damage_behind_the_checkpoint_is_compacted_away(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    struct store_damage damage = {.group = FAKE_GROUP};
    struct raft_status status;

    for (int i = 0; i < 20; i++) {
        fake_put_ok(leader, "a", "1");
    }
    fake_pass_ms(w, 3000);
    damage.index = group_state_meta(leader->group)->applied.pos.index - 5;
    fake_turn_begin(leader);
    group_on_damage(leader->group, &damage);
    fake_turn_end(leader);
    fake_settle(w);

    group_raft_status(leader->group, &status);
    assert_false(status.impaired);
    assert_true(status.base.pos.index >= damage.index);
    fake_put_ok(fake_leader(w), "b", "1");
    assert_converged(w);
}

static void a_start_survives_damage_behind_the_checkpoint(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    uint32_t id = id_of(leader);
    struct raft_status status;
    raft_index index;

    for (int i = 0; i < 20; i++) {
        fake_put_ok(leader, "a", "1");
    }
    fake_pass_ms(w, 3000);
    index = group_state_meta(leader->group)->applied.pos.index;
    fake_put_ok(leader, "b", "1");
    fake_crash(leader);
    assert_true(mem_store_flip_entry(w->nodes[id].mem, FAKE_GROUP, index - 3, 99));
    fake_restart(w, id);
    fake_pass_ms(w, 1000);

    group_raft_status(w->nodes[id].group, &status);
    assert_false(status.impaired);
    assert_int_equal(status.base.pos.index, index);
    fake_put_ok(fake_leader(w), "c", "1");
    assert_converged(w);
    fake_crash(&w->nodes[id]);
    fake_restart(w, id); /* It is compacted on the disk as well. */
    assert_converged(w);
}

static void flip_row(struct fake_node *n, const char *key)
{
    assert_true(mem_store_flip_row(n->mem, FAKE_GROUP, ROW_KV, kv_bytes_str(key), 77));
}

/* The others go on; it comes back with a snapshot, which ends before what it holds. */
static void a_leader_with_a_damaged_row_steps_down_and_takes_a_snapshot(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *old = fake_leader(w);
    uint32_t old_id = id_of(old);
    struct raft_status status;
    uint64_t get;

    fake_put_ok(old, "a", "1");
    fake_pass_ms(w, 3000); /* Checkpointed, out of the delta. */
    fake_put_ok(old, "b", "1");
    flip_row(old, "a");
    get = fake_get(old, "a");
    fake_settle(w);

    assert_int_equal(fake_reply_of(w, get)->error, KV_EDAMAGED);
    assert_int_equal(group_halted(old->group), 0);
    assert_false(group_is_leader(old->group));
    group_raft_status(old->group, &status);
    assert_true(status.impaired);
    fake_get(old, "b"); /* Not from a state that is damaged. */
    assert_int_equal(old->rerouted.count, 1);
    fake_pass_ms(w, 2000);
    assert_non_null(fake_leader(w));
    assert_int_not_equal(id_of(fake_leader(w)), old_id);
    fake_get_is(fake_leader(w), "a", "1");
    fake_put_ok(fake_leader(w), "c", "1");
    fake_pass_ms(w, 2000);

    group_raft_status(old->group, &status);
    assert_false(status.impaired);
    assert_converged(w);
    fake_crash(old);
    fake_restart(w, old_id); /* So does its disk. */
    fake_pass_ms(w, 1000);
    assert_converged(w);
}

/* Nothing is written meanwhile, and the follower's log is as long as the leader's. */
static void a_follower_with_a_damaged_row_takes_a_snapshot(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    struct fake_node *victim = follower_of(w, leader);
    struct store_damage damage = {.group = FAKE_GROUP, .in_state = true};
    struct raft_status status;

    fake_put_ok(leader, "a", "1");
    fake_pass_ms(w, 3000);
    flip_row(victim, "a");
    fake_turn_begin(victim);
    group_on_damage(victim->group, &damage);
    fake_turn_end(victim);
    fake_settle(w);
    group_raft_status(victim->group, &status);
    assert_true(status.impaired);
    fake_pass_ms(w, 2000);

    group_raft_status(victim->group, &status);
    assert_false(status.impaired);
    assert_ptr_equal(fake_leader(w), leader);
    assert_converged(w);
    fake_put_ok(leader, "a", "2"); /* It reads and writes the row again. */
    fake_pass_ms(w, 3000);
    assert_converged(w);
}

/* The others' logs do not go back so far any more: their state takes its place. */
static void an_entry_that_nobody_has_any_more_is_replaced_by_a_snapshot(void **state)
{
    struct fake_world *w = fake_world_new(3);
    struct fake_node *victim;
    struct raft_status status;
    raft_index index;
    uint32_t id;

    (void)state;
    fake_world_start(w);
    victim = follower_of(w, fake_elect(w));
    id = id_of(victim);
    for (int i = 0; i < 40; i++) {
        fake_put_ok(fake_leader(w), "a", "1");
    }
    fake_pass_ms(w, 200);
    index = group_state_meta(victim->group)->applied.pos.index;
    fake_crash(victim); /* Nothing of it is checkpointed there. */
    assert_true(mem_store_flip_entry(w->nodes[id].mem, FAKE_GROUP, index - 5, 99));
    w->options.log_window = 4;
    for (uint32_t other = 1; other <= 3; other++) {
        if (other != id) {
            fake_crash(&w->nodes[other]);
            fake_restart(w, other);
        }
    }
    (void)fake_elect(w);
    for (int i = 0; i < 10; i++) {
        fake_put_ok(fake_leader(w), "c", "1");
    }
    fake_pass_ms(w, 5000);
    fake_restart(w, id);
    fake_pass_ms(w, 5000);

    group_raft_status(victim->group, &status);
    assert_false(status.impaired);
    assert_converged(w);
    fake_put_ok(fake_leader(w), "b", "1");
    assert_converged(w);
    fake_world_free(w);
}

/* The leader knows that it acked everything: it has nothing to send by itself. */
static void an_acked_entry_that_nobody_has_any_more_is_replaced_too(void **state)
{
    struct fake_world *w = fake_world_new(3);
    struct store_damage damage = {.group = FAKE_GROUP};
    struct fake_node *victim;
    struct raft_status status;
    uint32_t id;

    (void)state;
    w->options.tail_bytes_max = 2048;
    w->options.checkpoint_ms_max = 1000000;
    fake_world_start(w);
    victim = follower_of(w, fake_elect(w));
    id = id_of(victim);
    for (int i = 0; i < 200; i++) {
        fake_put_ok(fake_leader(w), "a", "1");
    }
    w->options.log_window = 4;
    for (uint32_t other = 1; other <= 3; other++) {
        if (other != id) {
            fake_crash(&w->nodes[other]);
            fake_restart(w, other);
        }
    }
    if (fake_elect(w) == victim) {
        assert_int_equal(group_transfer(victim->group, id % 3 + 1), 0);
        fake_pass_ms(w, 500);
    }
    for (int i = 0; i < 10; i++) {
        fake_put_ok(fake_leader(w), "c", "1");
        fake_pass_ms(w, 100);
    }
    fake_pass_ms(w, 1000);
    assert_converged(w);
    damage.index = 50;
    assert_true(mem_store_flip_entry(victim->mem, FAKE_GROUP, damage.index, 99));
    fake_turn_begin(victim);
    group_on_damage(victim->group, &damage);
    fake_turn_end(victim);
    group_raft_status(victim->group, &status);
    assert_true(status.impaired);
    fake_pass_ms(w, 5000);

    group_raft_status(victim->group, &status);
    assert_false(status.impaired);
    assert_converged(w);
    fake_world_free(w);
}

/* The receiver finds a file that rotted at the sender, and it is made again. */
static void a_damaged_snapshot_file_is_made_again(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    struct fake_node *victim = follower_of(w, leader);
    struct store_damage damage = {.group = FAKE_GROUP, .in_state = true};
    struct raft_status status;
    struct group_stats stats;

    fake_put_ok(leader, "a", "1");
    fake_pass_ms(w, 3000);
    fake_turn_begin(victim);
    group_on_damage(victim->group, &damage);
    fake_turn_end(victim);
    mem_store_full(victim->mem, true); /* It is made, and cannot be stored yet. */
    fake_pass_ms(w, 500);
    assert_true(mem_store_flip_file(leader->mem, FAKE_GROUP, false, 805));
    mem_store_full(victim->mem, false);
    fake_pass_ms(w, 3000);
    group_stats_get(leader->group, &stats);
    assert_true(stats.snapshots_made >= 2);
    group_raft_status(victim->group, &status);
    assert_false(status.impaired);
    assert_converged(w);
}

/* The rows that a group reads when it opens are rows like others. */
static void a_start_survives_a_damaged_row(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *victim = follower_of(w, fake_leader(w));
    uint32_t id = id_of(victim);
    struct raft_status status;

    fake_put_ok(fake_leader(w), "a", "1");
    fake_pass_ms(w, 3000);
    fake_crash(victim);
    assert_true(mem_store_flip_row(victim->mem, FAKE_GROUP, ROW_OWNED,
                                   kv_bytes_str("slots"), 77));
    fake_restart(w, id);
    fake_pass_ms(w, 2000);

    group_raft_status(victim->group, &status);
    assert_false(status.impaired);
    fake_put_ok(fake_leader(w), "b", "1");
    assert_converged(w);
    assert_int_equal(group_transfer(fake_leader(w)->group, id), 0);
    fake_pass_ms(w, 1000);
    assert_ptr_equal(fake_leader(w), victim);
    fake_put_ok(victim, "c", "1"); /* It knows which slots are its own. */
}

/* It has no peer that could send it a snapshot. */
static void a_damaged_row_halts_the_only_voter(void **state)
{
    struct fake_world *w = fake_world_new(1);
    struct fake_node *n;

    (void)state;
    fake_world_start(w);
    n = fake_elect(w);
    fake_put_ok(n, "a", "1");
    fake_pass_ms(w, 3000);
    flip_row(n, "a");
    (void)fake_get(n, "a");
    fake_settle(w);
    assert_int_equal(group_halted(n->group), KV_EDAMAGED);
    fake_world_free(w);
}

static void a_damaged_entry_halts_the_only_voter(void **state)
{
    struct fake_world *w = fake_world_new(1);
    struct fake_node *n;
    raft_index index;

    (void)state;
    fake_world_start(w);
    n = fake_elect(w);
    for (int i = 0; i < 10; i++) {
        fake_put_ok(n, "a", "1");
    }
    index = group_state_meta(n->group)->applied.pos.index;
    fake_crash(n); /* Nothing of it is checkpointed. */
    assert_true(mem_store_flip_entry(n->mem, FAKE_GROUP, index - 3, 99));
    fake_restart(w, 1);
    fake_pass_ms(w, 1000);
    assert_int_equal(group_halted(w->nodes[1].group), KV_EDAMAGED);
    fake_world_free(w);
}

/* Answers a node's newest question as its peers would. */
static bool answer_fetch(struct fake_world *w, struct fake_node *victim)
{
    struct kv_bytes record;
    struct raft_entry entry;

    if (victim->fetch_index == 0 ||
        group_records(fake_leader(w)->group, victim->fetch_index - 1, 1, &record) !=
            1 ||
        raft_record_decode(record, &entry) != 0 ||
        (victim->fetch_hash != 0 && victim->fetch_hash != entry.hash)) {
        return false;
    }
    fake_turn_begin(victim);
    group_on_fetched(victim->group, victim->fetch_index, record);
    victim->fetch_index = 0;
    fake_turn_end(victim);
    fake_settle(w);
    return true;
}

/* A damaged page takes neighbours along, up to the end of the log. */
static void neighbours_that_are_damaged_together_are_repaired(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *victim;
    struct raft_status status;
    raft_index last;
    uint32_t id;

    for (int i = 0; i < 30; i++) {
        fake_put_ok(fake_leader(w), "a", "1");
    }
    fake_pass_ms(w, 200);
    victim = follower_of(w, fake_leader(w));
    id = id_of(victim);
    last = group_state_meta(victim->group)->applied.pos.index;
    fake_crash(victim);
    for (raft_index i = last - 20; i < last - 10; i++) {
        assert_true(mem_store_flip_entry(w->nodes[id].mem, FAKE_GROUP, i, 99));
    }
    for (raft_index i = last - 3; i <= last; i++) {
        assert_true(mem_store_flip_entry(w->nodes[id].mem, FAKE_GROUP, i, 77));
    }
    fake_restart(w, id);
    for (int i = 0; i < 60; i++) {
        fake_pass_ms(w, 100);
        (void)answer_fetch(w, victim);
    }
    group_raft_status(victim->group, &status);
    assert_false(status.impaired);
    assert_converged(w);
}

/* Whichever it is, the last one too: what a peer sends is known by its neighbours. */
static void each_entry_can_be_repaired(void **state)
{
    struct fake_world *w = *state;

    for (raft_index back = 0; back < 6; back++) {
        struct fake_node *victim = follower_of(w, fake_leader(w));
        uint32_t id = id_of(victim);
        struct raft_status status;

        for (int i = 0; i < 4; i++) {
            fake_put_ok(fake_leader(w), "a", "1");
        }
        group_raft_status(victim->group, &status);
        fake_crash(victim);
        assert_true(mem_store_flip_entry(w->nodes[id].mem, FAKE_GROUP,
                                         status.last.index - back, 99));
        fake_restart(w, id);
        for (int i = 0; i < 20; i++) {
            fake_pass_ms(w, 100);
            (void)answer_fetch(w, victim);
        }
        group_raft_status(victim->group, &status);
        assert_false(status.impaired);
        assert_true(mem_store_is_whole(victim->mem, FAKE_GROUP));
        assert_converged(w);
    }
}

/* ---- the steps of a repair ---- */

/* Observes node 2, which has applied ten entries and keeps them only on disk. */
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

/* Answers the fetch of entry `asked` with the leader's entry `index`. */
static void fetched(raft_index asked, raft_index index)
{
    struct kv_bytes record;

    assert_int_equal(group_records(world->nodes[3].group, index - 1, 1, &record), 1);
    fake_turn_begin(me);
    group_on_fetched(me->group, asked, record);
    settle();
}

/* Answers the fetch with a different entry that chains correctly to its predecessor. */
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

static void only_the_original_entry_is_accepted(void **state)
{
    (void)state;
    follow();
    fetched(6, 6); /* Unsolicited. */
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

static void a_failed_repair_is_retried(void **state)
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
           "+2000 error group=1 damaged_entry=6 is=state_lost why=\"no peer still has "
           "this entry; this replica will serve again after it installs a snapshot\"\n"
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

static void a_damaged_row_is_logged_once_and_replaced_each_time(void **state)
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
    expect("error group=1 damaged=row index=0\n" STATE_LOST
           "log (0, 10], applied 10 impaired\n"
           "+997 job chunk_store\n"
           "+997 job install\n"
           "+997 drops hashes of group 1\n"
           "+997 history reset at 1010\n"
           "+997 job mark_clear\n"
           "+997 info group=1 snapshot=installed index=10 term=2\n"
           "+1994 log (10, 10], applied 10\n"
           "+1994 error group=1 damaged=row index=0\n"
           "+1994 " STATE_LOST "+1994 log (10, 10], applied 10 impaired\n"
           "+2991 job chunk_store\n"
           "+2991 job install\n"
           "+2991 drops hashes of group 1\n"
           "+2991 history reset at 1010\n"
           "+2991 job mark_clear\n"
           "+2991 info group=1 snapshot=installed index=10 term=2\n"
           "+3988 log (10, 10], applied 10\n"
           "= snapshots_installed+2");
}

/* Restarts node 2 and fails its reads of the entries to apply with `code`. */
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
    expect(
        "node halts: KV_ENOMEM group=1 index=1 out of memory while applying an entry");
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
    expect("error group=1 is=halted error=KV_EFORMAT why=\"a log entry has a kind or "
           "version that this kvd does not support; install a newer kvd\"");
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
    expect(
        "#1 UNKNOWN group 1: the leader stopped while applying the write; read the key "
        "to see whether it was applied\n" STATE_LOST
        "= proposals+1 unknown+1 state_lost");
}

GROUP_TESTS_MAIN(
    "server/group_repair", GROUP_TEST(a_damaged_entry_is_fetched_from_a_peer),
    GROUP_TEST(each_entry_can_be_repaired),
    GROUP_TEST(neighbours_that_are_damaged_together_are_repaired),
    GROUP_TEST(a_damaged_entry_that_is_overwritten_is_forgotten),
    cmocka_unit_test(a_damaged_entry_is_found_when_it_is_sent),
    GROUP_TEST(damage_behind_the_checkpoint_is_compacted_away),
    GROUP_TEST(a_start_survives_damage_behind_the_checkpoint),
    GROUP_TEST(a_leader_with_a_damaged_row_steps_down_and_takes_a_snapshot),
    GROUP_TEST(a_follower_with_a_damaged_row_takes_a_snapshot),
    cmocka_unit_test(an_entry_that_nobody_has_any_more_is_replaced_by_a_snapshot),
    cmocka_unit_test(an_acked_entry_that_nobody_has_any_more_is_replaced_too),
    GROUP_TEST(a_damaged_snapshot_file_is_made_again),
    GROUP_TEST(a_start_survives_a_damaged_row),
    cmocka_unit_test(a_damaged_row_halts_the_only_voter),
    cmocka_unit_test(a_damaged_entry_halts_the_only_voter),
    TRACE_TEST(only_the_original_entry_is_accepted),
    TRACE_TEST(the_first_and_the_last_entry_are_known_too),
    TRACE_TEST(what_is_in_memory_is_not_fetched),
    TRACE_TEST(a_failed_repair_is_retried),
    TRACE_TEST(neighbours_are_repaired_from_the_last_one_down),
    TRACE_TEST(an_earlier_entry_comes_first),
    TRACE_TEST(after_four_tries_it_takes_a_snapshot),
    TRACE_TEST(tries_without_a_leader_do_not_count),
    TRACE_TEST(what_a_checkpoint_covers_is_cut_off),
    TRACE_TEST(a_damaged_row_is_logged_once_and_replaced_each_time),
    TRACE_TEST(an_entry_that_apply_cannot_read_for_memory_halts_the_node),
    TRACE_TEST(an_entry_that_the_disk_does_not_give_halts_the_node),
    TRACE_TEST(an_entry_of_a_newer_format_halts_the_replica),
    TRACE_TEST(an_entry_that_is_missing_halts_the_replica),
    TRACE_TEST(an_entry_that_apply_finds_damaged_is_fetched),
    TRACE_TEST(a_write_whose_rows_are_damaged_is_unknown))
