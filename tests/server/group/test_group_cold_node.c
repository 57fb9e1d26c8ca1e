/* tests/server/group/test_group_cold_node.c - whole nodes whose pages have all been
 * evicted fetch what they read, and never meet a missing page on the event loop. */
#include "common/base/step_size.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 120,
    CHECKPOINT_MS = 3000, /* After so long without writes, the deltas are empty. */
};

static uint64_t sum(struct net *net, uint64_t (*count)(const struct mem_store *m))
{
    uint64_t total = 0;

    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        total += count(net->nodes[id].store);
    }
    return total;
}

static void evict(struct net *net)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        mem_store_cool(net->nodes[id].store, 1);
    }
}

static void keys_set(struct net *net, uint32_t node, const char *options)
{
    struct net_client *c = net_connect(net, node);

    for (uint32_t i = 0; i < KEYS; i++) {
        say(net, c, "set key%u %u%s\n", i, i, options);
        assert_no_errors(net, c, 1);
    }
    net_disconnect(net, c);
}

/* Two groups with KEYS keys, which have TTLs. */
static int setup_of(void **state, uint32_t nodes)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = nodes, .groups = 2, .replicas = nodes});

    step_size_set(UINT32_MAX);
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        net->nodes[id].config.cold_bytes_min = 0;
        net->nodes[id].config.tail_bytes_max =
            256; /* Followers are fed from the log. */
    }
    net_start_ready(net);
    keys_set(net, 1, " ex 600");
    net_run_ms(net, CHECKPOINT_MS);
    evict(net);
    net_run_ms(net, 2 * (uint64_t)WARM_LOOK_MS);
    (void)ask(net, net_connect(net, 1), "del a b c d"); /* Has the state tested. */
    net_run_ms(net, CHECKPOINT_MS);
    *state = net;
    return 0;
}

static int setup_cold(void **state)
{
    return setup_of(state, NODES);
}

static int setup_cold_alone(void **state)
{
    return setup_of(state, 1);
}

static int teardown_cold(void **state)
{
    step_size_set(0);
    net_free(*state);
    return 0;
}

/* Pages since the previous call: at least so many were fetched, and none was missed. */
static void assert_fetched(struct net *net, uint64_t least, const char *what)
{
    static uint64_t fetched, faults;
    uint64_t fetched_now = sum(net, mem_store_warmed);
    uint64_t faults_now = sum(net, mem_store_page_faults);

    if (what != NULL && (fetched_now - fetched < least || faults_now != faults)) {
        fail_msg("%s: %llu pages were fetched, and the event loop waited for %llu",
                 what, (unsigned long long)(fetched_now - fetched),
                 (unsigned long long)(faults_now - faults));
    }
    fetched = fetched_now;
    faults = faults_now;
}

static void begin(struct net *net)
{
    net_run_ms(net, CHECKPOINT_MS);
    evict(net);
    assert_fetched(net, 0, NULL);
}

static void no_method_waits_for_the_disk(void **state)
{
    struct net *net = *state;

    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        struct net_answer a;
        struct rpc_request q;

        begin(net);
        net_request_of(&q, (enum rpc_method)m);
        if (net_call_once(net, 1, &q, &a) != net_error_of(q.method)) {
            fail_msg("%s: %s", rpc_method_name(q.method), a.text);
        }
        net_run_ms(net, 100);
        assert_fetched(net, q.method == RPC_KV_GET || q.method == RPC_KV_CAS,
                       rpc_method_name(q.method));
    }
}

static void no_redis_command_waits_for_the_disk(void **state)
{
    static const struct {
        const char *command, *reply;
        uint32_t pages;
    } rows[] = {
        {"get key7", "7", 2},
        {"mget key1 key2 key3 none", "*4 1 2 3 _", 6},
        {"incr key8", ":9", 2},
        {"del key9", ":1", 3 * NODES},
        {"keys *nothing", "*0", KEYS - 1},
        {"eval \"return redis.call('get', KEYS[1] .. 'x')\" 1 {key5}", "_", 2},
        {"set key1 a get", "1", 2},
        {"bf.add filter x", ":1", 1},
        {"bf.exists filter x", ":1", 2},
        {"kvd level quorum\nget key6", "+OK 6", 4},
        {"flushall", "+OK", 2 * KEYS * (NODES - 1)},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        begin(net);
        assert_asks(c, rows[i].command, rows[i].reply);
        net_run_ms(net, 100);
        assert_fetched(net, rows[i].pages, rows[i].command);
    }
}

static void expiry_does_not_wait_for_the_disk(void **state)
{
    struct net *net = *state;

    keys_set(net, 1, " ex 5");
    begin(net);
    net_run_ms(net, 5000);
    assert_fetched(net, 2 * KEYS * NODES, "expiry");
    assert_asks(net_connect(net, 1), "keys *", "*0");
}

static void a_move_does_not_wait_for_the_disk(void **state)
{
    struct net *net = *state;

    begin(net);
    reshard_to(net, "1");
    net_run_ms(net, 1000);
    assert_fetched(net, KEYS, "the move");
    assert_asks(net_connect(net, 1), "mget key0 key1 key2 key119", "*4 0 1 2 119");
}

static bool has_caught_up(struct net *net, void *ctx)
{
    (void)ctx;
    for (group_id id = 1; id <= 2; id++) {
        uint32_t leader = net_leader(net, id);

        if (leader == 0 || group_applied(node_group(net->nodes[3].node, id)) <
                               node_group(net->nodes[leader].node, id)->last.index) {
            return false;
        }
    }
    return true;
}

/* The node crashes before a checkpoint, and misses as many writes again. Its leaders
 * read their logs; it replays its own, and each entry reads the key's TTL. */
static void replay_and_catch_up_do_not_wait_for_the_disk(void **state)
{
    struct net *net = *state;
    uint64_t before;

    keys_set(net, 1, " ex 700");
    net_kill(net, 3);
    net_run_ms(net, 1000);
    keys_set(net, 1, " ex 800");
    begin(net);
    assert_int_equal(net_start(net, 3), 0);
    evict(net); /* Opening a state waits for the disk. */
    assert_fetched(net, 0, NULL);
    before = mem_store_warmed(net->nodes[3].store);
    assert_true(net_run_until(net, has_caught_up, NULL, PATIENCE_MS));
    assert_true(mem_store_warmed(net->nodes[3].store) - before >= 2 * (uint64_t)KEYS);
    assert_fetched(net, 3 * KEYS, "replay and catch-up");
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup_cold, teardown_cold)

REDIS_TESTS_MAIN(cmocka_unit_test_setup_teardown(no_method_waits_for_the_disk,
                                                 setup_cold_alone, teardown_cold),
                 T(no_redis_command_waits_for_the_disk),
                 T(expiry_does_not_wait_for_the_disk),
                 T(a_move_does_not_wait_for_the_disk),
                 T(replay_and_catch_up_do_not_wait_for_the_disk))
