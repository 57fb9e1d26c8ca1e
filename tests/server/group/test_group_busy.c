/* tests/server/group/test_group_busy.c - background work of a replica that is never
 * idle. */
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "server/feature/group_pace.h"
#include "server/feature/group_time.h"
#include "server/feature/group_ttl.h"
#include "tests/lib/group_fixture.h"

enum {
    TTL_MS = 200,
};

/* Clients that keep `in_flight` puts of new keys waiting at a single replica. */
struct load {
    uint32_t in_flight;
    uint32_t ttl_ms;
    bool has_receipts;
    uint32_t fsync_ms; /* At least 1. */
    bool holds_checkpoints;
    uint32_t puts; /* So far. */
};

static int setup(void **state)
{
    struct fake_world *w = fake_world_new(1);

    w->options.limits.retention_ms = TTL_MS;
    w->options.delta_bytes_max = 16 << 20;
    *state = w;
    return 0;
}

static struct fake_node *start(struct fake_world *w)
{
    fake_world_start(w);
    w->quiet_replies = true;
    return fake_elect(w);
}

static void put(struct fake_node *f, struct load *l)
{
    struct request *req;
    char key[16];

    (void)snprintf(key, sizeof key, "k%u", ++l->puts);
    req = fake_request(f, RPC_KV_PUT, key, "v");
    req->rpc.options.ttl_ms = l->ttl_ms;
    if (l->has_receipts) {
        req->rpc.options.session = l->puts;
        req->rpc.options.seq = 1;
        req->rpc.options.stamp = group_time_ms(f->group);
    }
    group_submit(f->group, req);
}

/* Unlike fake_run_job(), does not flush the group until it is idle. */
static void job_run(struct fake_node *f, enum disk_lane lane)
{
    if (f->jobs_count[lane] > 0) {
        struct disk_job *job = f->jobs[lane][--f->jobs_count[lane]];

        assert_int_equal(f->jobs_count[lane], 0);
        disk_job_run(job);
        disk_done(f->node->disk, job);
    }
}

/* Flushes once per ms. Returns the highest age of an overdue key. */
static uint64_t run(struct fake_node *f, struct load *l, uint32_t ms)
{
    uint64_t overdue_ms = 0;

    for (uint32_t i = 1; i <= ms; i++) {
        f->world->now_ms++;
        fake_turn_begin(f);
        if (i % l->fsync_ms == 0) {
            job_run(f, DISK_LANE_LOG);
        }
        if (!l->holds_checkpoints) {
            job_run(f, DISK_LANE_STATE);
        }
        for (uint32_t n = group_requests_count(f->group); n < l->in_flight; n++) {
            put(f, l);
        }
        group_tick(f->group);
        group_flush(f->group);
        disk_flush(f->node->disk);
        overdue_ms = KV_MAX(overdue_ms, group_ttl_overdue_ms(f->group));
    }
    return overdue_ms;
}

static uint32_t rows_count(struct fake_node *f, uint8_t kind)
{
    const struct kv_bytes all = {0};
    struct row *rows;
    uint32_t count;
    bool more;

    assert_int_equal(state_range(f->group->st, kind, all, all, 1 << 16, 1 << 26,
                                 &f->group->records_arena, &rows, &count, &more),
                     0);
    arena_reset(&f->group->records_arena);
    return count;
}

static void assert_a_key_and_a_receipt_expire(struct fake_node *f, struct load *l)
{
    put(f, &(struct load){.ttl_ms = TTL_MS, .has_receipts = true, .puts = 1 << 30});
    assert_int_equal(run(f, l, TTL_MS / 2), 0);
    assert_int_equal(rows_count(f, ROW_DUE) + rows_count(f, ROW_RECEIPT), 2);
    assert_in_range(run(f, l, 3 * TTL_MS), 1, 50);
    assert_int_equal(rows_count(f, ROW_DUE) + rows_count(f, ROW_RECEIPT), 0);
}

static void keys_and_receipts_expire_while_apply_is_behind(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f;

    w->options.limits.apply_flush_max = 1;
    f = start(w);
    assert_a_key_and_a_receipt_expire(f,
                                      &(struct load){.in_flight = 20, .fsync_ms = 1});
    assert_true(group_applied(f->group) < f->group->commit);
}

static void keys_and_receipts_expire_while_clients_fill_the_raft_window(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f;

    w->options.limits.raft.window = 16;
    w->options.limits.batch_max = 1;
    f = start(w);
    assert_a_key_and_a_receipt_expire(f,
                                      &(struct load){.in_flight = 50, .fsync_ms = 10});
    assert_true(f->group->queued.count > 0);
}

static void expiry_keeps_up_with_writers(void **state)
{
    struct fake_node *f = start(*state);
    struct load l = {.in_flight = 4 * step_size(256), .ttl_ms = TTL_MS, .fsync_ms = 50};

    assert_in_range(run(f, &l, 2000), 1, 8 * l.fsync_ms);
    assert_true(l.puts > 15 * l.in_flight);
}

static void expiry_keeps_up_with_writers_under_back_pressure(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f;
    struct load l = {.in_flight = 2 * step_size(256),
                     .ttl_ms = TTL_MS,
                     .fsync_ms = 50,
                     .holds_checkpoints = true};
    char value[2000] = {0};

    f = start(w);
    memset(value, 'v', sizeof value - 1);
    for (uint32_t i = 0; !group_pace_awaits_checkpoint(f->group); i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "large%u", i);
        (void)fake_put(f, key, value);
        assert_true(fake_run_job(f, DISK_LANE_LOG));
    }
    assert_in_range(run(f, &l, 1000), 1, 8 * l.fsync_ms);
    assert_false(state_full(f->group->st));
}

static void a_backlog_drains_in_few_commits(void **state)
{
    struct fake_node *f = start(*state);
    struct load l = {.ttl_ms = 2000, .fsync_ms = 50};

    while (l.puts < 30 * step_size(256)) {
        put(f, &l);
    }
    (void)run(f, &l, l.ttl_ms + 12 * l.fsync_ms);
    assert_int_equal(rows_count(f, ROW_KV), 0);
}

static void rounds_leave_time_for_clients(void **state)
{
    (void)state;
    assert_int_equal(group_ttl_round_steps(8, 10, 10), 16);
    assert_int_equal(group_ttl_round_steps(8, 10, 30), 8);
    assert_int_equal(group_ttl_round_steps(8, 10, 31), 4);
    assert_int_equal(group_ttl_round_steps(1, 10, 1000), 1);
    assert_int_equal(group_ttl_round_steps(TTL_ROUND_STEPS_MAX, 10, 0),
                     TTL_ROUND_STEPS_MAX);
}

static void receipt_sweeps_keep_up_with_writers(void **state)
{
    struct fake_node *f = start(*state);
    struct load l = {.in_flight = 1024, .has_receipts = true, .fsync_ms = 50};

    if (step_size(RECEIPT_SWEEP_ROWS_MAX) < RECEIPT_SWEEP_ROWS_MAX) {
        return; /* The rate follows from the size of a sweep. */
    }
    (void)run(f, &l, 3000);
    assert_in_range(rows_count(f, ROW_RECEIPT), 1, l.puts / 3);
}

static uint64_t overdue_after(struct fake_node *f, uint32_t ms)
{
    struct group_stats stats;

    (void)run(f, &(struct load){.fsync_ms = UINT32_MAX}, ms);
    group_stats_get(f->group, &stats);
    return stats.overdue_ms;
}

static void a_key_is_overdue_from_the_end_of_its_ttl_or_lease(void **state)
{
    struct fake_node *f = start(*state);
    struct command c = {.kind = COMMAND_LOCK_ACQUIRE,
                        .key = kv_bytes_str("l"),
                        .slot = slot_of(kv_bytes_str("l")),
                        .owner = kv_bytes_str("o"),
                        .permits = 1,
                        .ttl_ms = 60000};
    struct request *req;

    put(f, &(struct load){.ttl_ms = TTL_MS});
    fake_settle(f->world);
    assert_int_equal(overdue_after(f, TTL_MS + 70), 70);
    assert_int_equal(group_propose(f->group, &c), 0);
    fake_settle(f->world);
    assert_int_equal(overdue_after(f, 1), 0);

    c = (struct command){.kind = COMMAND_LOCK_RELEASE,
                         .key = c.key,
                         .slot = c.slot,
                         .token = group_rev(f->group)};
    req = fake_request(f, RPC_KV_PUT, "l", "v");
    req->rpc.options.lease.lock = c.key;
    req->rpc.options.lease.token = c.token;
    (void)fake_submit(f, req);
    fake_pass_ms(f->world, 500);
    assert_int_equal(group_propose(f->group, &c), 0);
    fake_turn_end(f);
    assert_true(fake_run_job(f, DISK_LANE_LOG));
    assert_int_equal(overdue_after(f, 30), 30);
    fake_settle(f->world);
    assert_int_equal(overdue_after(f, 1), 0);
}

static void a_replica_that_is_always_ahead_of_its_disk_checkpoints(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    struct group *g = leader->group;

    g->options.log_window = 16;
    for (int i = 0; i < 100; i++) {
        (void)fake_put(leader, "hot", "v");
        while (fake_deliver(w)) {
            for (uint32_t id = 1; id <= w->nodes_count; id++) {
                (void)(id != id_of(leader) && fake_run_jobs(&w->nodes[id]));
            }
        }
        if (i > 0) {
            assert_true(fake_run_job(leader, DISK_LANE_LOG));
        }
        (void)fake_run_job(leader, DISK_LANE_STATE);
        assert_true(group_applied(g) > g->durable);
        assert_true(state_checkpoint_base(g->st)->pos.index <= g->durable);
    }
    assert_true(state_checkpoint_base(g->st)->pos.index + 16 >= g->durable);
    assert_true(g->stats.compactions > 0);
}

#define BUSY_TEST(name) \
    cmocka_unit_test_setup_teardown(name, setup, fake_cluster_teardown)

GROUP_TESTS_MAIN("server/group_busy",
                 BUSY_TEST(keys_and_receipts_expire_while_apply_is_behind),
                 BUSY_TEST(keys_and_receipts_expire_while_clients_fill_the_raft_window),
                 BUSY_TEST(expiry_keeps_up_with_writers),
                 BUSY_TEST(expiry_keeps_up_with_writers_under_back_pressure),
                 BUSY_TEST(a_backlog_drains_in_few_commits),
                 cmocka_unit_test(rounds_leave_time_for_clients),
                 BUSY_TEST(receipt_sweeps_keep_up_with_writers),
                 BUSY_TEST(a_key_is_overdue_from_the_end_of_its_ttl_or_lease),
                 GROUP_TEST(a_replica_that_is_always_ahead_of_its_disk_checkpoints))
