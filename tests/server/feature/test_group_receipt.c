/* tests/server/feature/test_group_receipt.c - sessions over leaders, restarts and
 * time. */
#include "common/base/step_size.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"
#include "tests/lib/group_fixture.h"

enum {
    RETENTION_MS = 2000,
    WALL_MS0 = 1700000000, /* fake_wall_ms() at 0, in thousands. */
};

static int setup_small(void **state)
{
    struct fake_world *w = fake_world_new(3);

    w->options.limits.retention_ms = RETENTION_MS;
    fake_world_start(w);
    fake_elect(w);
    *state = w;
    return 0;
}

static uint64_t wall_ms(const struct fake_world *w)
{
    return (uint64_t)WALL_MS0 * 1000 + w->now_ms;
}

/* The session's put number `seq`; ack 0: it has none. */
static uint64_t put_numbered(struct fake_node *f, const char *key, uint64_t session,
                             uint64_t seq, uint64_t ack, uint64_t stamp_ms)
{
    struct request *req = fake_request(f, RPC_KV_PUT, key, "v");

    req->rpc.options.session = session;
    req->rpc.options.seq = seq;
    req->rpc.options.ack = ack;
    req->rpc.options.stamp = stamp_ms;
    req->rpc.options.has |= RPC_OPT_BIT(RPC_OPT_session) | RPC_OPT_BIT(RPC_OPT_seq) |
                            (ack != 0 ? RPC_OPT_BIT(RPC_OPT_ack) : 0) |
                            RPC_OPT_BIT(RPC_OPT_stamp);
    return fake_submit(f, req);
}

/* A put of session `session`; each key is a request of its own. */
static uint64_t put(struct fake_node *f, const char *key, uint64_t session,
                    uint64_t stamp_ms)
{
    return put_numbered(f, key, session, 1, 0, stamp_ms);
}

static const struct fake_reply *put_done(struct fake_node *f, const char *key,
                                         uint64_t session, uint64_t stamp_ms)
{
    uint64_t ticket = put(f, key, session, stamp_ms);

    fake_settle(f->world);
    assert_true(fake_reply_of(f->world, ticket)->done);
    return fake_reply_of(f->world, ticket);
}

static uint32_t receipts(struct fake_node *f)
{
    struct arena arena;
    struct row *rows;
    uint32_t count;
    bool more;

    arena_init(&arena, 4096, 0);
    assert_int_equal(state_range(group_state(f->group), ROW_RECEIPT, kv_bytes(NULL, 0),
                                 kv_bytes(NULL, 0), 1000, 1 << 20, &arena, &rows,
                                 &count, &more),
                     0);
    arena_close(&arena);
    return count;
}

static void a_retry_at_the_next_leader_finds_the_result(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    uint64_t stamp = wall_ms(w);
    uint64_t rev = put_done(leader, "a", 7, stamp)->rev;
    const struct fake_reply *again;

    fake_crash(leader);
    leader = fake_elect(w);
    again = put_done(leader, "a", 7, stamp);
    assert_int_equal(again->error, 0);
    assert_true(again->rev == rev);
}

static void all_restart_and_a_retry_finds_the_result(void **state)
{
    struct fake_world *w = *state;
    uint64_t stamp = wall_ms(w);
    uint64_t rev = put_done(fake_leader(w), "a", 7, stamp)->rev;

    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        fake_crash(&w->nodes[id]);
    }
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        fake_restart(w, id);
    }
    assert_true(put_done(fake_elect(w), "a", 7, stamp)->rev == rev);
}

/* The node that was away has the receipt from the snapshot alone, and leads later. */
static void a_retry_finds_the_result_in_a_snapshot(void **state)
{
    struct fake_world *w = fake_world_new(3);
    const struct fake_reply *again;
    struct group_stats stats;
    struct fake_node *away;
    uint64_t stamp;
    uint64_t rev;
    uint32_t id;

    (void)state;
    w->options.log_window = 64;
    w->options.checkpoint_ms_max = 300;
    fake_world_start(w);
    away = follower_of(w, fake_elect(w));
    id = id_of(away);
    fake_crash(away);
    stamp = wall_ms(w);
    rev = put_done(fake_elect(w), "a", 7, stamp)->rev;
    for (int i = 0; i < 1000; i++) { /* Its entry is compacted away. */
        fake_put_ok(fake_leader(w), "b", "new");
        if (i % 100 == 0) {
            fake_pass_ms(w, 100);
        }
    }
    fake_restart(w, id);
    fake_pass_ms(w, 3000);
    group_stats_get(away->group, &stats);
    assert_true(stats.snapshots_installed >= 1);
    assert_int_equal(receipts(away), 1);

    for (uint32_t i = 0; i < 30 && fake_leader(w) != away; i++) {
        uint32_t leads = id_of(fake_leader(w));

        fake_crash(fake_leader(w));
        (void)fake_elect(w);
        fake_restart(w, leads);
        fake_pass_ms(w, 500);
    }
    assert_true(fake_leader(w) == away);
    again = put_done(away, "a", 7, stamp);
    assert_int_equal(again->error, 0);
    assert_true(again->rev == rev);
    assert_converged(w);
    fake_world_free(w);
}

/* Each write says which ones before it have ended; without a word, all. */
static void a_retry_finds_the_result_until_it_is_acknowledged(void **state)
{
    static const struct {
        uint64_t seq, ack;
        int error;
    } rows[] = {
        {1, 0, 0}, {2, 1, 0}, {3, 1, 0}, {1, 1, 0},           {2, 1, 0},
        {4, 2, 0}, {2, 2, 0}, {3, 2, 0}, {1, 1, KV_ESESSION}, {5, 0, 0},
        {5, 0, 0}, {6, 5, 0}, {5, 5, 0}, {4, 2, KV_ESESSION},
    };
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    uint64_t stamp = wall_ms(w), revs[8] = {0};

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t ticket = put_numbered(leader, "a", 7, rows[i].seq, rows[i].ack, stamp);
        const struct fake_reply *reply = fake_reply_of(w, ticket);

        fake_settle(w);
        assert_true(reply->done);
        assert_int_equal(reply->error, rows[i].error);
        if (rows[i].error == 0) {
            assert_true(revs[rows[i].seq] == 0 || revs[rows[i].seq] == reply->rev);
            revs[rows[i].seq] = reply->rev;
        }
    }
}

static void the_leader_forgets_in_time_and_not_before(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    uint64_t stamp = wall_ms(w);

    (void)put_done(leader, "a", 7, stamp);
    fake_pass_ms(w, RETENTION_MS / 2);
    (void)put_done(fake_leader(w), "a", 8, wall_ms(w));
    fake_pass_ms(w, RETENTION_MS / 2 - 100);
    assert_int_equal(receipts(fake_leader(w)), 2);
    fake_pass_ms(w, 500);
    assert_int_equal(receipts(fake_leader(w)), 1);
    fake_pass_ms(w, RETENTION_MS);
    assert_int_equal(receipts(fake_leader(w)), 0);
    assert_int_equal(put_done(fake_leader(w), "a", 7, stamp)->error, KV_ESESSION);
    assert_converged(w);
}

/* It is in the checkpoint alone, and nobody writes any more. */
static void receipts_loaded_from_a_checkpoint_expire_on_time(void **state)
{
    struct fake_world *w = fake_world_new(1);
    struct fake_node *f = &w->nodes[1];

    (void)state;
    w->options.checkpoint_ms_max = 300;
    w->options.limits.retention_ms = 5 * RETENTION_MS;
    fake_world_start(w);
    (void)put_done(fake_elect(w), "a", 7, wall_ms(w));
    fake_pass_ms(w, RETENTION_MS);
    assert_int_equal(state_delta_bytes(group_state(f->group)), 0);
    fake_crash(f);
    fake_restart(w, 1);
    assert_int_equal(receipts(fake_elect(w)), 1);
    fake_pass_ms(w, 5 * RETENTION_MS);
    assert_int_equal(receipts(f), 0);
    fake_world_free(w);
}

static void many_receipts_are_forgotten_in_steps(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    uint64_t stamp = wall_ms(w);

    for (uint64_t session = 1; session <= 2 * RECEIPT_SWEEP_ROWS_MAX + 10; session++) {
        (void)put(leader, "a", session, stamp);
        if (session % 50 == 0) {
            fake_settle(w);
        }
    }
    fake_settle(w);
    assert_int_equal(receipts(leader), 2 * RECEIPT_SWEEP_ROWS_MAX + 10);
    for (int i = 0; i < 1000 && receipts(fake_leader(w)) > 0; i++) {
        fake_pass_ms(w, RETENTION_MS);
    }
    assert_int_equal(receipts(fake_leader(w)), 0);
    assert_converged(w);
}

/* Returns the entries that the leader adds to a put every 50 ms for 12 s. */
static uint64_t sweeps_beside_puts(struct fake_node *f, uint64_t *io_session)
{
    raft_index before = f->group->last.index;

    for (int i = 0; i < 240; i++) {
        assert_int_equal(put_done(f, "a", ++*io_session, wall_ms(f->world))->error, 0);
        fake_pass_ms(f->world, 50);
    }
    return f->group->last.index - before - 240;
}

static void sweeps_are_rare_unless_a_disk_is_full(void **state)
{
    struct fake_world *w = fake_world_new(1);
    uint64_t session = 0;
    struct fake_node *f;

    (void)state;
    step_size_set(RECEIPT_SWEEP_ROWS_MAX);
    w->options.limits.retention_ms = 8000; /* 160 receipts have not expired. */
    fake_world_start(w);
    f = fake_elect(w);
    (void)sweeps_beside_puts(f, &session);
    assert_in_range(sweeps_beside_puts(f, &session), 5, 7);
    assert_in_range(receipts(f), 160, 205);
    f->node->peer_full_ms = UINT64_MAX;
    (void)sweeps_beside_puts(f, &session);
    assert_in_range(receipts(f), 160, 166);
    f->node->peer_full_ms = 0;
    fake_pass_ms(w, 8000 + 2000 + 300);
    assert_int_equal(receipts(f), 0);
    step_size_set(0);
    fake_world_free(w);
}

/* ---- idempotency keys that are kept for long ---- */

enum {
    MINUTE_MS = 60 * 1000,
    HOUR_MS = 60 * MINUTE_MS,
    DAY_MS = 24 * HOUR_MS,
    STEP_MS = 40 * 1000, /* A group that is written so often need not log its time. */
    DAY_KEYS = DAY_MS / STEP_MS,
};

static int setup_alone(void **state)
{
    struct fake_world *w = fake_world_new(1);

    step_size_set(RECEIPT_SWEEP_ROWS_MAX * 1024);
    fake_world_start(w);
    fake_elect(w);
    *state = w;
    return 0;
}

static int teardown_alone(void **state)
{
    step_size_set(0);
    return fake_cluster_teardown(state);
}

/* Stores `count` new idempotency keys, which are in no order. */
static void keys_store(struct fake_node *f, uint32_t count, uint32_t ttl_ms)
{
    for (uint32_t i = 0; i < count; i++) {
        uint64_t id = (f->group->last.index + 1) * UINT64_C(0x9e3779b97f4a7c15);
        uint8_t name[8];
        struct command c = {.kind = COMMAND_KV_PUT,
                            .key = kv_bytes_str("a"),
                            .slot = slot_of(kv_bytes_str("a")),
                            .value = kv_bytes_str("v"),
                            .idem = {.key = kv_bytes(name, sizeof name),
                                     .stamp_ms = group_time_ms(f->group),
                                     .ttl_ms = ttl_ms}};

        kv_put_u64be(name, id);
        assert_int_equal(group_propose(f->group, &c), 0);
        fake_settle(f->world);
    }
}

/* Advances the clock from one deadline of the sweeps to the next. */
static void skip_ms(struct fake_node *f, uint64_t ms)
{
    struct fake_world *w = f->world;
    uint64_t end_ms = w->now_ms + ms;

    while (w->now_ms < end_ms) {
        uint64_t next_ms = KV_MIN(group_receipt_deadline_ms(f->group), end_ms);

        w->now_ms = KV_MAX(w->now_ms + 1, next_ms) - 1;
        fake_pass_ms(w, 1);
    }
}

/* Stores a day-long key, and `short_count` keys with the default TTL, every STEP_MS for
 * two days, and checks the cost of the second day. */
static void assert_expiry_is_cheap(struct fake_node *f, uint32_t short_count)
{
    const struct apply *a = &f->group->apply;
    uint64_t puts = (uint64_t)DAY_KEYS * (1 + short_count);
    uint64_t scanned = 0, expired = 0;
    raft_index index = 0;

    for (uint32_t step = 0; step < 2 * DAY_KEYS; step++) {
        if (step == DAY_KEYS) {
            scanned = a->receipts_scanned;
            expired = a->receipts_expired;
            index = f->group->last.index;
        }
        keys_store(f, 1, DAY_MS);
        keys_store(f, short_count, KV_RETENTION_MS);
        skip_ms(f, STEP_MS);
        assert_in_range(a->receipts_written - a->receipts_expired, 1, DAY_KEYS * 8 / 5);
    }
    expired = a->receipts_expired - expired;
    assert_in_range(expired, puts * 2 / 3, puts * 4 / 3);
    assert_in_range(a->receipts_scanned - scanned, expired, 6 * expired);
    assert_in_range(f->group->last.index - index - puts, 1, expired / 32);
}

static void a_day_long_key_expires_for_a_few_rows_read(void **state)
{
    assert_expiry_is_cheap(fake_leader(*state), 0);
}

static void so_does_a_short_one_among_day_long_ones(void **state)
{
    assert_expiry_is_cheap(fake_leader(*state), 1);
}

/* Returns a leader that has seen 100 day-long keys, and then got one that expired. */
static struct fake_node *one_expired_among_many(struct fake_world *w)
{
    struct fake_node *f = fake_leader(w);

    keys_store(f, 100, DAY_MS);
    skip_ms(f, HOUR_MS);
    keys_store(f, 1, MINUTE_MS);
    skip_ms(f, HOUR_MS);
    assert_int_equal(receipts(f), 101);
    return f;
}

static void an_expired_receipt_stays_for_eight_hours_at_most(void **state)
{
    struct fake_node *f = one_expired_among_many(*state);

    skip_ms(f, 7 * HOUR_MS);
    assert_int_equal(receipts(f), 100);
}

static void many_new_receipts_begin_a_round(void **state)
{
    struct fake_node *f = one_expired_among_many(*state);

    keys_store(f, 50, MINUTE_MS);
    skip_ms(f, KV_RETENTION_MS);
    assert_int_equal(receipts(f), 100);
}

static void a_full_disk_begins_a_round_at_once(void **state)
{
    struct fake_node *f = one_expired_among_many(*state);

    f->node->peer_full_ms = UINT64_MAX;
    fake_pass_ms(f->world, 10);
    assert_int_equal(receipts(f), 100);
}

static void the_sweeps_of_a_batch_are_proposed_together(void **state)
{
    struct fake_node *f = fake_leader(*state);
    raft_index before;

    keys_store(f, 4 * RECEIPT_SWEEP_ROWS_MAX, DAY_MS);
    keys_store(f, RECEIPT_SWEEP_ROWS_MAX, MINUTE_MS);
    before = f->group->last.index;
    f->world->now_ms += HOUR_MS;
    keys_store(f, 1, DAY_MS);
    /* The put, five sweeps, and perhaps the time of the group. */
    assert_in_range(f->group->last.index - before, 1 + 5, 1 + 5 + 1);
}

/* Nothing is looked at, and nothing proposed, for a group without receipts. */
static void without_receipts_there_is_nothing_to_do(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *leader = fake_leader(w);
    raft_index last;

    fake_put_ok(leader, "a", "1");
    fake_pass_ms(w, 1000);
    last = group_state_meta(leader->group)->applied.pos.index;
    fake_pass_ms(w, 5 * RETENTION_MS);
    assert_true(fake_leader(w) == leader);
    assert_int_equal(group_state_meta(leader->group)->applied.pos.index, last);
    assert_true(group_receipt_deadline_ms(leader->group) == UINT64_MAX);
}

#define CASE(name) \
    cmocka_unit_test_setup_teardown(name, setup_small, fake_cluster_teardown)
#define ALONE(name) cmocka_unit_test_setup_teardown(name, setup_alone, teardown_alone)

GROUP_TESTS_MAIN("server/group_receipt",
                 CASE(a_retry_at_the_next_leader_finds_the_result),
                 CASE(all_restart_and_a_retry_finds_the_result),
                 cmocka_unit_test(a_retry_finds_the_result_in_a_snapshot),
                 CASE(a_retry_finds_the_result_until_it_is_acknowledged),
                 CASE(the_leader_forgets_in_time_and_not_before),
                 cmocka_unit_test(receipts_loaded_from_a_checkpoint_expire_on_time),
                 CASE(many_receipts_are_forgotten_in_steps),
                 cmocka_unit_test(sweeps_are_rare_unless_a_disk_is_full),
                 ALONE(a_day_long_key_expires_for_a_few_rows_read),
                 ALONE(so_does_a_short_one_among_day_long_ones),
                 ALONE(an_expired_receipt_stays_for_eight_hours_at_most),
                 ALONE(many_new_receipts_begin_a_round),
                 ALONE(a_full_disk_begins_a_round_at_once),
                 ALONE(the_sweeps_of_a_batch_are_proposed_together),
                 CASE(without_receipts_there_is_nothing_to_do))
