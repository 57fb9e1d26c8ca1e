/* tests/server/group/test_group_deadline.c - requests complete by their deadline in
 * every queue; a committed entry that cannot be applied. */
#include "server/group/group_internal.h"
#include "tests/lib/group_fixture.h"

/* Requests that wait in a partitioned leader. It allows one write and one read round in
 * flight, so the second of each is queued. */
static const struct {
    enum rpc_method method;
    int late; /* Error at the deadline. */
    const char *why;
    int closed; /* Error if the group closes first. */
} rows[] = {
    {RPC_KV_PUT, KV_EUNKNOWN, "before enough replicas had stored the write",
     KV_EUNKNOWN},
    {RPC_KV_PUT, KV_ETIMEOUT, "before the write was appended", KV_ENOLEADER},
    {RPC_KV_GET, KV_ETIMEOUT, "before a majority confirmed", KV_ENOLEADER},
    {RPC_KV_GET, KV_ETIMEOUT, "before a majority confirmed", KV_ENOLEADER},
    {RPC_CLUSTER_SET_W, KV_EUNKNOWN, "before the old and the new write quorum had",
     KV_EUNKNOWN},
    {RPC_CLUSTER_SET_W, KV_ETIMEOUT, "waiting for another configuration change",
     KV_ENOLEADER},
};

enum {
    ROWS = KV_ARRAY_COUNT(rows)
};

/* Queued requests get the earlier deadlines. */
static struct fake_node *all_wait(struct fake_world *w, uint64_t *tickets,
                                  uint64_t *ends_ms)
{
    struct fake_node *f;

    w->options.limits.ring_max = 1;
    w->options.limits.read_batches_max = 1;
    fake_world_start(w);
    f = fake_elect(w);
    w->dropped_from = id_of(f);
    for (uint32_t i = 0; i < ROWS; i++) {
        struct request *req = fake_request(f, rows[i].method, "a", "1");

        req->rpc.w = 3;
        ends_ms[i] = w->now_ms + 100 - 15 * i;
        req->deadline_ms = ends_ms[i];
        tickets[i] = fake_submit(f, req);
    }
    return f;
}

static void wherever_it_waits_a_request_ends_at_its_deadline(void **state)
{
    struct fake_world *w = fake_world_new(3);
    uint64_t tickets[ROWS], ends_ms[ROWS];
    struct fake_node *f = all_wait(w, tickets, ends_ms);
    struct group_stats stats;

    (void)state;
    for (int step = 0; step < 24; step++) {
        fake_pass_ms(w, 5);
        for (uint32_t i = 0; i < ROWS; i++) {
            bool is_done = fake_reply_of(w, tickets[i])->done;

            assert_true(is_done || w->now_ms <= ends_ms[i] + GROUP_EXPIRE_MS);
            assert_true(!is_done || w->now_ms >= ends_ms[i]);
        }
    }
    for (uint32_t i = 0; i < ROWS; i++) {
        struct fake_reply *r = fake_reply_of(w, tickets[i]);

        if (r->error != rows[i].late || strstr(r->text, rows[i].why) == NULL) {
            fail_msg("request %u got %d, \"%s\"", i, r->error, r->text);
        }
    }
    group_stats_get(f->group, &stats);
    assert_int_equal(stats.unknown, 2);
    assert_int_equal(stats.not_done, 3);
    assert_int_equal(group_requests_count(f->group), 0);
    fake_world_free(w);
}

static void closing_a_group_completes_every_waiting_request(void **state)
{
    struct fake_world *w = fake_world_new(3);
    uint64_t tickets[ROWS], ends_ms[ROWS];
    struct fake_node *f = all_wait(w, tickets, ends_ms);

    (void)state;
    assert_int_equal(group_requests_count(f->group), ROWS);
    f->jobs_count[DISK_LANE_LOG] = 0;
    group_close(f->group);
    for (uint32_t i = 0; i < ROWS; i++) {
        assert_int_equal(fake_reply_of(w, tickets[i])->error, rows[i].closed);
    }
    assert_int_equal(request_pool_count(f->node->requests), 0);
    fake_node_free(f);
    fake_world_free(w);
}

/* ---- a committed entry that cannot be applied ---- */

static const struct store_ops *real;
static const struct group *reader;
static int next_get; /* What state_get returns once; 0: what is there. */

static int failing_get(struct store *s, group_id group, uint8_t kind,
                       struct kv_bytes key, struct arena *arena, struct row *out)
{
    struct raft_status status;
    int rc = next_get;

    group_raft_status(reader, &status);
    /* A witness's preview reads the row before the entry is committed. */
    if (rc == 0 || status.commit == group_applied(reader)) {
        return real->state_get(s, group, kind, key, arena, out);
    }
    next_get = 0;
    return rc;
}

static void each_apply_error_stops_the_node_the_replica_or_the_state(void **state)
{
    static const struct {
        int code;
        bool node, group, state; /* What fails: node, replica or state. */
    } ways[] = {
        {KV_ENOMEM, true, false, false},   {KV_EIO, true, false, false},
        {KV_EFORMAT, false, true, false},  {KV_ECORRUPT, false, true, false},
        {KV_EDAMAGED, false, false, true},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(ways); i++) {
        struct fake_world *w = fake_world_new(3);
        struct store_ops failing;
        struct fake_node *leader, *f;
        struct group_stats stats;

        fake_world_start(w);
        leader = fake_elect(w);
        f = follower_of(w, leader);
        fake_put_ok(leader, "a", "1");
        fake_pass_ms(w, 3000); /* Its rows are in the store only. */
        real = mem_store_base(f->mem)->ops;
        failing = *real;
        failing.state_get = failing_get;
        mem_store_base(f->mem)->ops = &failing;
        reader = f->group;
        next_get = ways[i].code;
        (void)fake_submit(leader, fake_request(leader, RPC_KV_INCR, "b", NULL));
        fake_pass_ms(w, 200);
        mem_store_base(f->mem)->ops = real;

        assert_int_equal(next_get, 0);
        group_stats_get(f->group, &stats);
        assert_int_equal(f->halt_code, ways[i].node ? ways[i].code : 0);
        assert_int_equal(group_halted(f->group), ways[i].group ? ways[i].code : 0);
        assert_int_equal(stats.snapshots_installed, ways[i].state);
        fake_world_free(w);
    }
}

GROUP_TESTS_MAIN(
    "server/group_deadline",
    cmocka_unit_test(wherever_it_waits_a_request_ends_at_its_deadline),
    cmocka_unit_test(closing_a_group_completes_every_waiting_request),
    cmocka_unit_test(each_apply_error_stops_the_node_the_replica_or_the_state))
