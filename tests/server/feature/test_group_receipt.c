/* tests/server/feature/test_group_receipt.c - sessions over leaders, restarts and
 * time. */
#include "common/base/step_size.h"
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

GROUP_TESTS_MAIN("server/group_receipt",
                 CASE(a_retry_at_the_next_leader_finds_the_result),
                 CASE(all_restart_and_a_retry_finds_the_result),
                 cmocka_unit_test(a_retry_finds_the_result_in_a_snapshot),
                 CASE(a_retry_finds_the_result_until_it_is_acknowledged),
                 CASE(the_leader_forgets_in_time_and_not_before),
                 cmocka_unit_test(receipts_loaded_from_a_checkpoint_expire_on_time),
                 CASE(many_receipts_are_forgotten_in_steps),
                 cmocka_unit_test(sweeps_are_rare_unless_a_disk_is_full),
                 CASE(without_receipts_there_is_nothing_to_do))
