/* tests/server/feature/test_group_time.c - keys expire on time despite wrong wall
 * clocks. */
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"
#include "tests/lib/group_fixture.h"

enum {
    MINUTE_MS = 60 * 1000,
    HOUR_MS = 60 * MINUTE_MS,
    DAY_MS = 24 * HOUR_MS,
};

static void put_ok(struct fake_world *w, const char *key, uint32_t ttl_ms)
{
    struct request *req = fake_request(fake_leader(w), RPC_KV_PUT, key, "v");
    uint64_t ticket;

    req->rpc.options.ttl_ms = ttl_ms;
    req->rpc.options.has |= ttl_ms != 0 ? RPC_OPT_BIT(RPC_OPT_ttl_ms) : 0;
    ticket = fake_submit(fake_leader(w), req);
    fake_settle(w);
    assert_true(fake_reply_of(w, ticket)->done);
    assert_int_equal(fake_reply_of(w, ticket)->error, 0);
}

static void clocks_are_off(struct fake_world *w, int64_t by_ms)
{
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        w->nodes[id].wall_off_ms = by_ms;
    }
}

/* Puts keys for an hour and for a second while the clocks are wrong. */
static void keys_end_in_their_time(struct fake_world *w)
{
    put_ok(w, "hour", HOUR_MS);
    put_ok(w, "second", 1000);
    fake_pass_ms(w, 950);
    fake_get_is(fake_leader(w), "second", "v");
    fake_pass_ms(w, 150);
    fake_get_is(fake_leader(w), "second", NULL);
    fake_get_is(fake_leader(w), "hour", "v");
}

static void a_clock_that_jumps_moves_no_key(void **state)
{
    static const int64_t offs_ms[] = {DAY_MS, 0, -DAY_MS, 0, 5000, -5000};
    struct fake_world *w = *state;

    put_ok(w, "first", HOUR_MS);
    for (size_t i = 0; i < KV_ARRAY_COUNT(offs_ms); i++) {
        clocks_are_off(w, offs_ms[i]);
        keys_end_in_their_time(w);
    }
    fake_get_is(fake_leader(w), "first", "v");
}

static void the_next_leader_goes_on_whatever_its_clock_says(void **state)
{
    static const int64_t offs_ms[] = {DAY_MS, -DAY_MS};
    struct fake_world *w = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(offs_ms); i++) {
        struct fake_node *leader = fake_leader(w);
        uint32_t id = id_of(leader);
        uint64_t end_ms = w->now_ms + 4000;

        clocks_are_off(w, offs_ms[i]);
        leader->wall_off_ms = 0;
        put_ok(w, "a", 4000);
        fake_pass_ms(w, 1000);
        fake_crash(leader);
        leader = fake_elect(w);
        fake_pass_ms(w, end_ms - 100 - w->now_ms);
        fake_get_is(leader, "a", "v");
        fake_pass_ms(w, 300);
        fake_get_is(leader, "a", NULL);
        fake_restart(w, id);
        fake_pass_ms(w, 500);
    }
}

static raft_index last_of(struct fake_world *w)
{
    struct raft_status status;

    group_raft_status(fake_leader(w)->group, &status);
    return status.last.index;
}

/* Else a replica that started after the last write would not know how old it is. */
static void an_idle_group_with_ttls_logs_its_time(void **state)
{
    struct fake_world *w = *state;
    raft_index last = last_of(w);

    fake_pass_ms(w, 5 * MINUTE_MS);
    assert_int_equal(last_of(w), last); /* No key has a TTL. */
    put_ok(w, "a", 10 * MINUTE_MS);
    last = last_of(w);
    fake_pass_ms(w, 5 * MINUTE_MS);
    assert_in_range(last_of(w) - last, 4, 5);
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        if (&w->nodes[id] != fake_leader(w)) { /* Followers are younger than the key. */
            fake_crash(&w->nodes[id]);
            fake_restart(w, id);
            fake_pass_ms(w, 500);
        }
    }
    fake_crash(fake_leader(w));
    (void)fake_elect(w);
    fake_pass_ms(w, 4 * MINUTE_MS);
    fake_get_is(fake_leader(w), "a", "v");
    fake_pass_ms(w, 2 * MINUTE_MS);
    fake_get_is(fake_leader(w), "a", NULL);
}

/* The last entry may be from last month: clients' stamps come from the other groups. */
static void a_group_without_ttls_adopts_the_nodes_time(void **state)
{
    struct fake_world *w = *state;

    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        fake_crash(&w->nodes[id]);
    }
    clocks_are_off(w, DAY_MS); /* The fixture's node time is the wall clock. */
    for (uint32_t id = 1; id <= w->nodes_count; id++) {
        fake_restart(w, id);
    }
    (void)fake_elect(w);
    put_ok(w, "a", HOUR_MS);
    assert_int_equal(group_time_ms(fake_leader(w)->group) / HOUR_MS,
                     (1700000000000 + w->now_ms + DAY_MS) / HOUR_MS);
    fake_pass_ms(w, 1000);
    fake_get_is(fake_leader(w), "a", "v");
}

/* Returns the revision of the put. The stamp is the group's time, which
 * is what libkv sends to a group that lags behind the others. */
static uint64_t put_once(struct fake_world *w, uint32_t keep_ms)
{
    struct fake_node *leader = fake_leader(w);
    struct request *req = fake_request(leader, RPC_KV_PUT, "order", "v");
    struct rpc_options *o = &req->rpc.options;
    uint64_t ticket;

    o->idem = kv_bytes_str("order-1");
    o->idem_ttl_ms = keep_ms;
    o->stamp = group_time_ms(leader->group);
    o->has |= RPC_OPT_BIT(RPC_OPT_idem) | RPC_OPT_BIT(RPC_OPT_idem_ttl_ms) |
              RPC_OPT_BIT(RPC_OPT_stamp);
    ticket = fake_submit(leader, req);
    fake_settle(w);
    assert_true(fake_reply_of(w, ticket)->done);
    assert_int_equal(fake_reply_of(w, ticket)->error, 0);
    return fake_reply_of(w, ticket)->rev;
}

static void catching_up_waits_until_idempotency_keys_have_expired(void **state)
{
    struct fake_world *w = *state;
    uint32_t first = id_of(fake_leader(w));
    uint64_t rev = put_once(w, 10 * MINUTE_MS);
    raft_index last;

    clocks_are_off(w, DAY_MS); /* The other groups are a day ahead. */
    fake_crash(&w->nodes[first]);
    (void)fake_elect(w);
    fake_restart(w, first);
    last = last_of(w);
    fake_pass_ms(w, 9 * MINUTE_MS);
    assert_int_equal(put_once(w, 10 * MINUTE_MS), rev);
    assert_in_range(last_of(w) - last, 9, 12); /* The time is logged once a minute. */
    fake_pass_ms(w, 2 * MINUTE_MS);
    assert_int_equal(group_time_ms(fake_leader(w)->group) / MINUTE_MS,
                     (1700000000000 + w->now_ms + DAY_MS) / MINUTE_MS);
    assert_true(put_once(w, 10 * MINUTE_MS) > rev);
}

GROUP_TESTS_MAIN("server/group_time", GROUP_TEST(a_clock_that_jumps_moves_no_key),
                 GROUP_TEST(the_next_leader_goes_on_whatever_its_clock_says),
                 GROUP_TEST(an_idle_group_with_ttls_logs_its_time),
                 GROUP_TEST(a_group_without_ttls_adopts_the_nodes_time),
                 GROUP_TEST(catching_up_waits_until_idempotency_keys_have_expired))
