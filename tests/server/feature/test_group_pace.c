/* tests/server/feature/test_group_pace.c - bulk work, slow followers and slow
 * checkpoints. */
#include "common/base/step_size.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"
#include "server/group/group_store.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 60,
    LAG_MAX = 16, /* Entries that a follower may be behind. */
    TTL_MS = 3000,
    SLOW_STEP_MS = 200,
};

struct cluster {
    struct net *net;
    struct group *leader, *follower;
    uint32_t leader_id, follower_id;
    struct net_client *client;
    struct rpc_decoder decoder;
    uint32_t deadline_ms; /* Of range deletes; 0: the default. */
    uint32_t deleted;
    bool is_asking;
};

static int setup(void **state)
{
    struct cluster *c = kv_mem_zalloc(sizeof *c);

    assert_non_null(c);
    c->net = net_ready(3, 1);
    c->leader_id = net_leader(c->net, 1);
    c->follower_id = c->leader_id % 3 + 1;
    c->leader = node_group(c->net->nodes[c->leader_id].node, 1);
    c->follower = node_group(c->net->nodes[c->follower_id].node, 1);
    c->client = net_connect(c->net, c->leader_id);
    assert_int_equal(rpc_decoder_init(&c->decoder), 0);
    *state = c;
    return 0;
}

static int teardown(void **state)
{
    struct cluster *c = *state;

    step_size_set(0);
    if (c->net->nodes[c->follower_id].up) {
        c->follower->cold.apply.ticket = 0;
        node_group_touch(c->follower->node, 1);
        group_on_warm(c->follower);
    }
    rpc_decoder_close(&c->decoder);
    net_free(c->net);
    kv_mem_free(c);
    return 0;
}

/* Writes KEYS keys with these options; each key is its own idempotency key. */
static void keys_put(struct cluster *c, uint64_t options)
{
    struct rpc_request q;
    struct rpc_reply r;
    char key[16];

    for (uint32_t i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%u", i);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = q.value = q.options.idem = kv_bytes_str(key);
        q.options.ttl_ms = q.options.idem_ttl_ms = TTL_MS;
        q.options.stamp = group_time_ms(c->leader);
        q.options.has = options;
        assert_int_equal(net_call(c->net, c->client, &q, &c->decoder, &r), 0);
        assert_int_equal(r.error, 0);
    }
    net_run_ms(c->net, 200);
}

/* The follower applies at most `count` more entries, and then waits for a fetch that
 * never ends. */
static void follower_allow(struct cluster *c, uint32_t count)
{
    struct group *g = c->follower;
    uint32_t flush_max = g->options.limits.apply_flush_max;

    if (count > 0) {
        g->cold.apply.ticket = 0;
        g->options.limits.apply_flush_max = count;
        group_apply_flush(g);
        g->options.limits.apply_flush_max = flush_max;
    }
    g->cold.apply.ticket = UINT64_MAX;
    node_group_touch(g->node, 1);
    group_on_warm(g);
}

static raft_index follower_lag(const struct cluster *c)
{
    return c->leader->last.index - group_applied(c->follower);
}

/* Deletes one key per request for at most `ms`. Returns how long that took. */
static uint64_t delete_for(struct cluster *c, uint64_t ms)
{
    uint64_t begin_us = c->net->now_us;
    struct rpc_request q;
    struct rpc_reply r;
    struct kv_bytes m;

    rpc_request_init(&q, RPC_KV_DELRANGE, 0);
    q.options.limit = 1;
    q.options.deadline_ms = c->deadline_ms;
    q.options.has = RPC_OPT_BIT(RPC_OPT_limit) |
                    (c->deadline_ms != 0 ? RPC_OPT_BIT(RPC_OPT_deadline_ms) : 0);
    while (c->deleted < KEYS && c->net->now_us < begin_us + ms * 1000) {
        if (!c->is_asking) {
            (void)net_ask(c->net, c->client, &q);
        }
        (void)net_run_until(c->net, net_has_reply, c->client, 10);
        c->is_asking = !net_take(c->client, &m);
        if (!c->is_asking) {
            assert_int_equal(rpc_reply_decode(&c->decoder, m, q.method, &r), 0);
            assert_int_equal(r.error, 0);
            c->deleted += (uint32_t)r.deleted_count;
        }
    }
    return (c->net->now_us - begin_us) / 1000;
}

static void a_range_delete_keeps_pace_with_a_slow_follower(void **state)
{
    struct cluster *c = *state;

    keys_put(c, 0);
    for (uint32_t i = 0; i < KEYS && c->deleted < KEYS; i++) {
        follower_allow(c, 1);
        (void)delete_for(c, SLOW_STEP_MS);
        assert_in_range(follower_lag(c), 0, LAG_MAX);
    }
    assert_int_equal(c->deleted, KEYS);
}

static void other_writes_pass_a_range_delete_that_waits(void **state)
{
    struct cluster *c = *state;
    struct net_answer answer;
    struct rpc_request q;
    uint64_t begin_us;

    keys_put(c, 0);
    follower_allow(c, 0);
    (void)delete_for(c, 300);
    assert_in_range(c->deleted, 1, LAG_MAX);
    begin_us = c->net->now_us;
    assert_int_equal(net_put(c->net, c->leader_id, "other", "v"), 0);
    rpc_request_init(&q, RPC_KV_DELRANGE, 0); /* It completes in one step. */
    q.begin = kv_bytes_str("other");
    assert_int_equal(net_call_once(c->net, c->leader_id, &q, &answer), 0);
    assert_in_range(c->net->now_us - begin_us, 0, 100000);
}

static void a_follower_that_stops_applying_is_left_behind(void **state)
{
    struct cluster *c = *state;

    keys_put(c, 0);
    follower_allow(c, 0);
    assert_in_range(delete_for(c, 10000), 1000, 4000);
}

static void a_step_that_waits_does_not_time_out(void **state)
{
    struct cluster *c = *state;

    keys_put(c, 0);
    c->deadline_ms = 200;
    follower_allow(c, 0);
    assert_in_range(delete_for(c, 150), 150, 160);
    assert_in_range(c->deleted, 4, 5); /* One step has waited for half of its time. */
    assert_in_range(delete_for(c, 10000), 1000, 4000);
}

/* The time of a range delete with a healthy follower is the reference. */
static void a_distant_or_dead_follower_costs_no_time(void **state)
{
    struct cluster *c = *state;
    uint64_t put_ms, begin_us = c->net->now_us;

    keys_put(c, 0);
    put_ms = (c->net->now_us - begin_us) / 1000 - 200;
    assert_in_range(delete_for(c, 10000), 0, put_ms * 3 / 2);
    c->net->nodes[c->follower_id].far_us = (uint32_t)put_ms * 1000 / 6;
    keys_put(c, 0);
    c->deleted = 0;
    assert_in_range(delete_for(c, 10000), 0, put_ms * 3 / 2);
    net_kill(c->net, c->follower_id);
    keys_put(c, 0);
    c->deleted = 0;
    assert_in_range(delete_for(c, 10000), 0, put_ms * 3 / 2);
}

/* KEYS rows are deleted one per entry, TTL_MS after they were written. */
static void assert_keeps_pace(struct cluster *c, uint64_t options)
{
    raft_index before;

    keys_put(c, options);
    before = c->leader->last.index;
    step_size_set(1);
    c->leader->apply.retention_ms = TTL_MS; /* For a short pause between rounds. */
    group_receipt_slots_changed(c->leader); /* It starts a round at once. */
    for (uint32_t i = 0; i < KEYS + TTL_MS / SLOW_STEP_MS; i++) {
        follower_allow(c, 1);
        net_run_ms(c->net, SLOW_STEP_MS);
        assert_in_range(follower_lag(c), 0, LAG_MAX);
    }
    assert_true(c->leader->last.index >= before + KEYS);
}

static void expiry_keeps_pace_with_a_slow_follower(void **state)
{
    assert_keeps_pace(*state, RPC_OPT_BIT(RPC_OPT_ttl_ms));
}

static void a_receipt_sweep_keeps_pace_with_a_slow_follower(void **state)
{
    assert_keeps_pace(*state, RPC_OPT_BIT(RPC_OPT_idem) |
                                  RPC_OPT_BIT(RPC_OPT_idem_ttl_ms) |
                                  RPC_OPT_BIT(RPC_OPT_stamp));
}

/* ---- checkpoints that are slow ---- */

enum {
    DELTA_BYTES = 32 * 1024,
    MANY_KEYS = 600,
};

static bool has_begun_to_import(struct net *net, void *ctx)
{
    (void)ctx;
    return reshard_has_imported(net, &(group_id){1});
}

/* Returns a cluster whose keys fill a delta several times, also as tombstones. */
static struct net *net_with_small_deltas(uint32_t groups)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = groups, .replicas = 1});
    char key[200];

    net->nodes[1].config.delta_bytes_max = DELTA_BYTES;
    net_start_ready(net);
    for (uint32_t i = 0; i < MANY_KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%0190u", i);
        assert_int_equal(net_put(net, 1, key, "v"), 0);
    }
    net_run_ms(net, 3000);
    step_size_set(4);
    return net;
}

static void assert_has_room_for_clients(struct net *net)
{
    net_run_ms(net, 3000);
    assert_true(group_store_is_writing(node_group(net->nodes[1].node, 1)));
    assert_true(state_has_room(node_group(net->nodes[1].node, 1)->st));
    net_hang_states(net, false);
}

static void an_import_leaves_room_for_clients(void **state)
{
    struct net *net = net_with_small_deltas(2);

    (void)state;
    reshard_start(net, "1");
    reshard_run_until(net, has_begun_to_import, NULL);
    net_hang_states(net, true);
    assert_has_room_for_clients(net);
    reshard_finish(net);
    net_free(net);
    step_size_set(0);
}

static void expiry_leaves_room_for_clients(void **state)
{
    struct net *net = net_with_small_deltas(1);
    struct net_answer answer;
    struct rpc_request q;
    char key[200];

    (void)state;
    for (uint32_t i = 0; i < MANY_KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%0190u", i);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = q.value = kv_bytes_str(key);
        q.options.ttl_ms = 8000;
        q.options.has = RPC_OPT_BIT(RPC_OPT_ttl_ms);
        assert_int_equal(net_call_once(net, 1, &q, &answer), 0);
    }
    net_run_ms(net, 4000);
    net_hang_states(net, true);
    net_run_ms(net, 3000);
    assert_has_room_for_clients(net);
    net_free(net);
    step_size_set(0);
}

#define PACE_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        PACE_TEST(a_range_delete_keeps_pace_with_a_slow_follower),
        PACE_TEST(other_writes_pass_a_range_delete_that_waits),
        PACE_TEST(a_follower_that_stops_applying_is_left_behind),
        PACE_TEST(a_step_that_waits_does_not_time_out),
        PACE_TEST(a_distant_or_dead_follower_costs_no_time),
        PACE_TEST(expiry_keeps_pace_with_a_slow_follower),
        PACE_TEST(a_receipt_sweep_keeps_pace_with_a_slow_follower),
        cmocka_unit_test(an_import_leaves_room_for_clients),
        cmocka_unit_test(expiry_leaves_room_for_clients),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
