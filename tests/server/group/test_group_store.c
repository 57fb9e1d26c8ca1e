/* tests/server/group/test_group_store.c - restarts, catching up, checkpoints and log
 * compaction. */
#include <stdlib.h>

#include "common/base/step_size.h"
#include "server/group/group_store.h"
#include "server/group/group_store_internal.h"
#include "tests/lib/group_fixture.h"
#include "tests/lib/group_fixture_trace.h"

/* ---- restarts and slow disks ---- */

static void all_crash_and_nothing_acknowledged_is_lost(void **state)
{
    struct fake_world *w = *state;

    for (int i = 0; i < 100; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "k%d", i);
        fake_put_ok(fake_leader(w), key, "v");
        if (i == 60) {
            fake_pass_ms(w, 2500);
        }
    }
    for (uint32_t id = 1; id <= 3; id++) {
        fake_crash(&w->nodes[id]);
    }
    for (uint32_t id = 1; id <= 3; id++) {
        fake_restart(w, id);
    }
    fake_elect(w);
    for (int i = 0; i < 100; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "k%d", i);
        fake_get_is(fake_leader(w), key, "v");
    }
    assert_converged(w);
}

static void a_node_that_was_away_catches_up_from_the_log(void **state)
{
    struct fake_world *w = fake_world_new(3);
    struct group_stats stats;

    (void)state;
    w->options.tail_bytes_max = 2048; /* Most of it is no longer in memory. */
    fake_world_start(w);
    catch_up(w, id_of(follower_of(w, fake_elect(w))), 500);
    for (uint32_t id = 1; id <= 3; id++) {
        group_stats_get(w->nodes[id].group, &stats);
        assert_int_equal(stats.snapshots_installed, 0);
    }
    assert_converged(w);
    fake_world_free(w);
}

/* It may have ended in the middle of an entry, for want of memory or by a failed
 * read. */
static void a_node_that_has_halted_stores_no_state(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = fake_leader(w);

    fake_put_ok(f, "a", "1");
    w->now_ms += w->options.checkpoint_ms_max;
    fake_turn_begin(f);
    node_halt(f->node, KV_ENOMEM, "no memory to apply an entry");
    group_flush(f->group);
    assert_int_equal(f->jobs_count[DISK_LANE_STATE], 0);
}

/* The state on disk never runs ahead of this node's own log, also where a majority
 * without it has committed. mem_store asserts it at each checkpoint. */
static void a_slow_disk_holds_its_checkpoint_back(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    struct group_stats stats;
    uint64_t put = fake_put(leader, "a", "1");

    for (int i = 0; i < 700; i++) {
        w->now_ms += 5;
        fake_turn_begin(leader);
        group_tick(leader->group);
        fake_turn_end(leader);
        (void)fake_run_job(leader, DISK_LANE_STATE);
        for (uint32_t id = 1; id <= 3; id++) {
            if (&w->nodes[id] != leader) {
                (void)fake_run_jobs(&w->nodes[id]);
            }
        }
        while (fake_deliver(w)) {
        }
    }
    assert_int_equal(leader->jobs_count[DISK_LANE_LOG], 1);
    assert_true(fake_reply_of(w, put)->done);
    group_stats_get(leader->group, &stats);
    assert_int_equal(stats.checkpoints, 0);

    fake_settle(w);
    fake_pass_ms(w, 100);
    group_stats_get(leader->group, &stats);
    assert_int_equal(stats.checkpoints, 1);
}

/* Under load the delta fills; a checkpoint comes when the group is quiet, or late. */
static void a_busy_group_is_checkpointed_later_than_a_quiet_one(void **state)
{
    struct fake_world *w = fake_world_new(1);
    struct group_stats stats;

    (void)state;
    w->options.checkpoint_ms_max = 30000;
    fake_world_start(w);
    fake_elect(w);
    for (int i = 0; i < 40; i++) {
        fake_put_ok(&w->nodes[1], "k", "v");
        fake_pass_ms(w, 500);
    }
    group_stats_get(w->nodes[1].group, &stats);
    assert_int_equal(stats.checkpoints, 0);
    fake_pass_ms(w, 1500);
    group_stats_get(w->nodes[1].group, &stats);
    assert_int_equal(stats.checkpoints, 1);

    for (int i = 0; i < 80; i++) {
        fake_put_ok(&w->nodes[1], "k", "v");
        fake_pass_ms(w, 500);
    }
    group_stats_get(w->nodes[1].group, &stats);
    assert_int_equal(stats.checkpoints, 2); /* 30 s are over. */
    fake_world_free(w);
}

/* Returns the number of checkpoints during the next `ms`. */
static uint64_t checkpoints_within(struct fake_node *f, uint32_t ms)
{
    uint64_t before = f->group->stats.checkpoints;

    fake_pass_ms(f->world, ms);
    return f->group->stats.checkpoints - before;
}

static void writes_slow_down_but_go_on_during_a_long_checkpoint(void **state)
{
    struct fake_world *w = fake_world_new(1);
    uint32_t per_second[6] = {0};
    struct fake_node *f;
    uint64_t put = 0;

    (void)state;
    w->options.delta_bytes_max = 256 * 1024;
    w->options.checkpoint_ms_max = 100;
    fake_world_start(w);
    f = fake_elect(w);
    for (uint32_t ms = 0; ms < 6000; ms++, w->now_ms++) {
        char key[16];

        if (put == 0 || fake_reply_of(w, put)->done) {
            assert_true(put == 0 || fake_reply_of(w, put)->error == 0);
            (void)snprintf(key, sizeof key, "%u", ms);
            put = fake_put(f, key, "v");
            per_second[ms / 1000]++;
        }
        fake_turn_begin(f);
        group_tick(f->group);
        fake_turn_end(f);
        (void)fake_run_job(f, DISK_LANE_LOG);
    }
    for (uint32_t i = 1; i < KV_ARRAY_COUNT(per_second); i++) {
        assert_in_range(per_second[i], per_second[i - 1] / 4 + 1,
                        per_second[i - 1] - 1);
    }
    fake_settle(w);
    fake_put_ok(f, "without", "delay");
    fake_world_free(w);
}

static void a_small_delta_waits_unless_space_is_scarce(void **state)
{
    struct fake_world *w = fake_world_new(1);
    struct fake_node *f;

    (void)state;
    group_limits_init(&w->options.limits);
    w->options.checkpoint_ms_max = 30000;
    fake_world_start(w);
    f = fake_elect(w);
    for (int i = 0; i < 10; i++) {
        fake_put_ok(f, "k", "v");
        assert_int_equal(checkpoints_within(f, 2000), 0);
    }
    assert_int_equal(checkpoints_within(f, 10000), 1);

    for (uint32_t i = 0; state_delta_bytes(f->group->st) < 64 * 1024; i++) {
        char key[64];

        (void)snprintf(key, sizeof key, "%060u", i);
        fake_put_ok(f, key, "v");
    }
    assert_int_equal(checkpoints_within(f, 1100), 1);

    fake_put_ok(f, "k", "v");
    assert_int_equal(checkpoints_within(f, 3000), 0);
    f->node->backlog.is_limited = true;
    f->node->backlog.bytes_max = GROUP_TIGHT_BYTES - 1;
    assert_int_equal(checkpoints_within(f, 1100), 1);
    f->node->backlog.is_limited = false;

    fake_put_ok(f, "k", "v");
    mem_store_full(f->mem, true);
    (void)fake_put(f, "k", "more");
    assert_int_equal(checkpoints_within(f, 2100), 1);
    assert_true(disk_no_space(f->node->disk));
    mem_store_full(f->mem, false);
    (void)checkpoints_within(f, 3000);
    fake_put_ok(f, "k", "v");
    assert_int_equal(checkpoints_within(f, 3000), 0);
    fake_world_free(w);
}

/* Random faults: every acknowledged write is there, nothing ends twice. */
static void survives_a_storm(void **state)
{
    struct fake_world *w = fake_world_new(3);
    uint64_t tickets[3000];
    uint32_t done = 0;
    uint64_t last_rev[10] = {0};
    int last_value[10];
    int count = 0;
    uint64_t rng = 7;

    (void)state;
    w->options.log_window = 32;
    w->options.checkpoint_ms_max = 100;
    w->options.tail_bytes_max = 2048;
    fake_world_start(w);
    fake_elect(w);
    for (int step = 0; step < 600; step++) {
        struct fake_node *leader = fake_leader(w);
        uint32_t victim;

        rng = rng * 6364136223846793005u + 1442695040888963407u;
        victim = (uint32_t)(rng >> 33) % 3 + 1;
        for (int i = 0; i < 4 && leader != NULL; i++) {
            struct request *req;
            char key[16], value[16];

            (void)snprintf(key, sizeof key, "k%d", count % 10);
            (void)snprintf(value, sizeof value, "%d", count);
            req = fake_request(leader, RPC_KV_PUT, key, value);
            req->deadline_ms = w->now_ms + 400;
            tickets[count++] = fake_submit(leader, req);
        }
        switch ((rng >> 40) % 12) {
        case 0:
            w->dropped_from = victim;
            break;
        case 1:
        case 2:
            w->dropped_from = 0;
            break;
        case 3:
            if (w->nodes[victim].node != NULL) {
                fake_crash(&w->nodes[victim]);
            }
            break;
        case 4:
            drop_network(w);
            break;
        default:
            break;
        }
        for (uint32_t id = 1; id <= 3; id++) {
            if (w->nodes[id].node == NULL && (rng >> 50) % 4 == id % 4) {
                fake_restart(w, id);
            }
            while (w->nodes[id].node != NULL && w->nodes[id].rerouted.head != NULL) {
                struct request *req = w->nodes[id].rerouted.head;

                request_list_remove(&w->nodes[id].rerouted, req);
                reply_error(req, KV_ENOLEADER, "not done");
            }
        }
        fake_pass_ms(w, 5 * ((rng >> 20) % 6));
    }
    w->dropped_from = 0;
    for (uint32_t id = 1; id <= 3; id++) {
        if (w->nodes[id].node == NULL) {
            fake_restart(w, id);
        }
    }
    fake_elect(w);
    fake_pass_ms(w, 2000);
    assert_converged(w);
    assert_true(count < FAKE_TICKETS_MAX);
    for (int i = 0; i < count; i++) {
        struct fake_reply *r = fake_reply_of(w, tickets[i]);

        if (r->done && r->error == 0 && r->rev > last_rev[i % 10]) {
            last_rev[i % 10] = r->rev;
            last_value[i % 10] = i;
            done++;
        }
    }
    assert_true(done > 200);
    for (int k = 0; k < 10; k++) {
        char key[16];
        uint64_t get;
        struct fake_reply *r;

        (void)snprintf(key, sizeof key, "k%d", k);
        get = fake_get(fake_leader(w), key);
        fake_settle(w);
        r = fake_reply_of(w, get);
        assert_int_equal(r->error, 0);
        assert_true(r->rev >= last_rev[k]);
        if (r->rev == last_rev[k]) {
            assert_int_equal(strtol(r->value, NULL, 10), last_value[k]);
        }
    }
    fake_world_free(w);
}

/* ---- a disk on which only small checkpoints fit ---- */

static struct {
    struct store_ops ops;
    const struct store_ops *real;
    size_t rows_max;
    uint32_t successes_left;
} tight;

static int tight_checkpoint(struct store *s, group_id group, struct state_meta *io_meta,
                            const struct row *rows, size_t count)
{
    if (count > tight.rows_max || tight.successes_left == 0) {
        return KV_ENOSPACE;
    }
    tight.successes_left--;
    return tight.real->checkpoint(s, group, io_meta, rows, count);
}

static void tighten(struct fake_node *f, uint32_t successes)
{
    struct store *s = mem_store_base(f->mem);

    tight.real = s->ops;
    tight.ops = *s->ops;
    tight.ops.checkpoint = tight_checkpoint;
    tight.rows_max = 5;
    tight.successes_left = successes;
    s->ops = &tight.ops;
}

/* Overwrites, deletes and increments: none of them may be applied twice or left out. */
static void write_mix(struct fake_world *w)
{
    for (int i = 0; i < 90; i++) {
        static const enum rpc_method methods[] = {RPC_KV_PUT, RPC_KV_INCR, RPC_KV_DEL};
        char key[16];
        struct request *req;

        (void)snprintf(key, sizeof key, "k%d", i % 40);
        req =
            fake_request(fake_leader(w), methods[i % 3], key, i % 3 == 0 ? "7" : NULL);
        req->rpc.delta = 1;
        (void)fake_submit(fake_leader(w), req);
        fake_settle(w);
    }
}

static struct state_meta stored_meta(struct fake_node *f)
{
    struct store *s = mem_store_base(f->mem);
    struct state_meta meta;

    assert_int_equal(s->ops->state_load(s, FAKE_GROUP, &meta), 0);
    return meta;
}

static void a_checkpoint_that_does_not_fit_is_written_in_parts(void **state)
{
    enum {
        GOES_ON,
        CRASHES,
        GETS_A_SNAPSHOT,
        ENDS_COUNT
    };

    (void)state;
    for (int end = 0; end < ENDS_COUNT; end++) {
        struct fake_world *w = fake_world_new(3);
        struct fake_node *f;
        struct state_meta before, ours, theirs;

        fake_world_start(w);
        f = follower_of(w, fake_elect(w));
        write_mix(w);
        fake_pass_ms(w, 2500);
        before = stored_meta(f);
        tighten(f, 3);
        write_mix(w);
        fake_pass_ms(w, 2500);
        assert_in_range(stored_meta(f).applied.pos.index, before.applied.pos.index + 1,
                        group_state_meta(f->group)->applied.pos.index - 1);
        write_mix(w); /* Reads rows while a part of the frozen delta is stored. */
        assert_converged(w);
        if (end == CRASHES) {
            fake_crash(f);
            fake_restart(w, (uint32_t)(f - w->nodes));
        } else if (end == GETS_A_SNAPSHOT) {
            group_on_damage(f->group, &(struct store_damage){FAKE_GROUP, true, 0});
            fake_pass_ms(w, 2500);
            assert_true(group_state_is_whole(f->group));
            write_mix(w);
        }
        tight.successes_left = UINT32_MAX;
        fake_pass_ms(w, 8000);
        ours = stored_meta(f);
        theirs = stored_meta(fake_leader(w));
        assert_int_equal(ours.applied.pos.index, theirs.applied.pos.index);
        assert_int_equal(ours.state_hash, theirs.state_hash);
        assert_int_equal(ours.rows_count, theirs.rows_count);
        assert_int_equal(group_state_meta(f->group)->state_hash, theirs.state_hash);
        assert_int_equal(f->node->deltas.bytes, 0);
        fake_world_free(w);
    }
}

static void a_leader_proposes_no_more_puts_than_its_disk_can_store(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = fake_leader(w);
    struct group_backlog *backlog = &f->node->backlog;
    uint64_t put = 0;
    uint64_t del;

    f->node->config.memory_bytes_max = 1 << 20;
    *backlog = (struct group_backlog){.bytes_max = 400, .is_limited = true};
    for (int i = 0; i < 50; i++) {
        put = fake_put(f, "key", "a value of about thirty-two bytes");
    }
    assert_in_range(backlog->bytes, 200, 400);
    fake_settle(w);
    assert_true(fake_reply_of(w, put)->done && fake_reply_of(w, put)->error == 0);
    assert_int_equal(backlog->bytes, 0);

    backlog->bytes_max = 0;
    del = fake_submit(f, fake_request(f, RPC_KV_DEL, "key", NULL));
    put = fake_put(f, "other", "value");
    fake_pass_ms(w, 300);
    assert_true(fake_reply_of(w, del)->deleted);
    assert_false(fake_reply_of(w, put)->done);
    backlog->bytes_max = 400;
    fake_pass_ms(w, 110);
    assert_true(fake_reply_of(w, put)->done && fake_reply_of(w, put)->error == 0);
}

/* ---- helpers for traced tests ---- */

static void put_bytes(size_t bytes)
{
    static const uint8_t zeros[GROUP_COPY_BYTES];
    struct request *req = put("k", NULL);

    req->rpc.value = kv_bytes(zeros, bytes);
    submit(req);
}

/* Appends one entry whose record has exactly this size. */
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

/* Starts a checkpoint, which advances the clock by 1 ms. */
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
    uint64_t before = me->group->stats.checkpoints;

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
        assert_true(i > 22 || me->group->stats.checkpoints == before + 2);
        write_some(1);
        trace_clear();
        advance(100);
    }
    assert_int_equal(me->group->stats.checkpoints, before + 3);
    advance(1);
    trace_clear();
    advance(5000);
    expect("");
}

static void time_log(void)
{
    struct command c = {.kind = COMMAND_EXPIRE, .rows_max = 1};

    fake_turn_begin(me);
    assert_int_equal(group_propose(me->group, &c), 0);
    advance(1);
}

static void expires_get_a_checkpoint_if_they_delete_or_are_many(void **state)
{
    uint32_t wait_ms = me->group->options.checkpoint_ms_max;
    uint64_t before;

    (void)state;
    me->group->options.log_window = 4 * GROUP_IDLE_ENTRIES;
    submit(with_ttl(2 * wait_ms, put("a", "1")));
    advance(wait_ms);
    before = checkpoints();
    advance(2 * wait_ms);
    assert_int_equal(checkpoints(), before + 1);
    for (int i = 1; i < GROUP_IDLE_ENTRIES; i++) {
        time_log();
    }
    advance(wait_ms);
    assert_int_equal(checkpoints(), before + 1);
    time_log();
    advance(wait_ms);
    assert_int_equal(checkpoints(), before + 2);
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
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    checkpoint();
    world->dropped_from = 2;
    me->group->options.log_bytes_max = 4000;
    for (int i = 0; i < 16; i++) {
        append(2000);
    }
    assert_int_equal(base(), 3);
    append(2000);
    assert_int_equal(base(), 19);
    step_size_set(0);
}

static void many_checkpoints_do_not_blur_the_bound_in_bytes(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    me->group->options.log_bytes_max = 100 * 200;
    for (raft_index last = 4; last < 300; last++) {
        append(200);
        checkpoint();
        trace_clear();
        assert_true(last - base() <= 112);
        assert_true(base() == 0 || last - base() >= 50);
    }
    step_size_set(0);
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

static void the_tail_keeps_unapplied_records_while_memory_allows(void **state)
{
    struct group *g = me->group;

    (void)state;
    g->options.tail_bytes_max = 1;
    me->node->config.memory_bytes_max = SIZE_MAX;
    stubs.net_paused = true;
    write_some(2);
    assert_int_equal(g->durable, group_applied(g) + 2);
    assert_int_equal(g->tail.begin, group_applied(g) + 1);
    me->node->config.memory_bytes_max = 8;
    group_tail_trim(g);
    assert_int_equal(g->tail.bytes, 0);
    me->node->config.memory_bytes_max = SIZE_MAX;
    write_some(1);
    assert_int_not_equal(g->tail.bytes, 0);
    resume_network();
    assert_int_equal(g->tail.bytes, 0);
}

GROUP_TESTS_MAIN("server/group_store",
                 GROUP_TEST(all_crash_and_nothing_acknowledged_is_lost),
                 cmocka_unit_test(a_node_that_was_away_catches_up_from_the_log),
                 GROUP_TEST(a_slow_disk_holds_its_checkpoint_back),
                 GROUP_TEST(a_node_that_has_halted_stores_no_state),
                 cmocka_unit_test(a_busy_group_is_checkpointed_later_than_a_quiet_one),
                 cmocka_unit_test(writes_slow_down_but_go_on_during_a_long_checkpoint),
                 cmocka_unit_test(a_small_delta_waits_unless_space_is_scarce),
                 cmocka_unit_test(a_checkpoint_that_does_not_fit_is_written_in_parts),
                 GROUP_TEST(a_leader_proposes_no_more_puts_than_its_disk_can_store),
                 cmocka_unit_test(survives_a_storm),
                 TRACE_TEST(a_checkpoint_comes_when_it_is_quiet_or_has_waited_long),
                 TRACE_TEST(expires_get_a_checkpoint_if_they_delete_or_are_many),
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
                 TRACE_TEST(the_tail_keeps_what_the_disk_lacks),
                 TRACE_TEST(the_tail_keeps_unapplied_records_while_memory_allows))
