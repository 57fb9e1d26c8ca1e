/* tests/server/peer/test_peers_time.c - keys expire on time if the machine of one
 * replica stays up.
 * Tier: ci */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/feature/group_time.h"
#include "tests/lib/node_net.h"

enum {
    HOUR_MS = 3600 * 1000,
    DAY_MS = 24 * HOUR_MS,
};

static void put_for(struct net *net, uint32_t node, const char *key, uint32_t ttl_ms)
{
    struct rpc_request q;
    struct net_answer answer;

    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str(key);
    q.value = kv_bytes_str("v");
    q.options.ttl_ms = ttl_ms;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
    assert_int_equal(net_call_once(net, node, &q, &answer), 0);
}

static bool is_there(struct net *net, uint32_t node, const char *key)
{
    char value[64];
    bool found = false;

    assert_int_equal(net_get(net, node, key, &found, value), 0);
    return found;
}

/* One data group on three nodes, with a key "old" that was put for a day. */
struct aged {
    struct net *net;
    uint64_t put_us;
};

static struct aged aged_new(uint32_t level_max_of_3)
{
    struct net_options o = {.nodes = 3, .groups = 1, .replicas = 3};
    struct aged a = {.net = net_new(&o)};

    a.net->nodes[3].config.level_max = level_max_of_3;
    net_start_ready(a.net);
    a.put_us = a.net->now_us;
    put_for(a.net, 1, "old", DAY_MS);
    net_run_ms(a.net, 20 * 1000);
    return a;
}

static void stop(struct net *net, uint32_t id, bool is_reboot)
{
    net_kill(net, id);
    net->nodes[id].boots += is_reboot;
}

static void lead(struct net *net, uint32_t id)
{
    for (int i = 0; i < 50 && net_leader(net, 1) != id; i++) {
        uint32_t leader = net_leader(net, 1);

        if (leader != 0) {
            struct node *n = net->nodes[leader].node;

            (void)!group_transfer(node_group(n, 1), node_replica_on(n, 1, id));
            node_group_touch(n, 1);
        }
        net_run_ms(net, 100);
    }
    assert_int_equal(net_leader(net, 1), id);
}

/* Returns by how many ms a key that was put for a day will expire late. */
static int64_t late_ms(struct net *net, const char *key, uint64_t put_us)
{
    struct net_client *c = net_connect(net, net_leader(net, 1));
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str(key);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    assert_true(reply.found);
    rpc_decoder_close(&d);
    net_disconnect(net, c);
    return (int64_t)((net->now_us - put_us) / 1000 + reply.ttl_ms) - DAY_MS;
}

static void assert_on_time(struct net *net, const char *key, uint64_t put_us)
{
    assert_in_range(late_ms(net, key, put_us), 0, 600);
}

/* Each node misses an election, and receives its entry late. */
static void rolling_restarts_and_reboots_delay_no_key(void **state)
{
    struct aged a = aged_new(LEVEL_NEWEST);

    (void)state;
    for (uint32_t i = 0; i < 6; i++) {
        uint32_t id = 1 + i % 3;

        lead(a.net, id);
        stop(a.net, id, i >= 3);
        net_run_ms(a.net, 20 * 1000);
        assert_int_equal(net_start(a.net, id), 0);
        lead(a.net, id);
        net_run_ms(a.net, 300);
        assert_on_time(a.net, "old", a.put_us);
    }
    net_free(a.net);
}

/* Nodes 1 and 2 reboot for two hours, and elect a leader without node 3. */
static void two_reboot(struct net *net)
{
    stop(net, 1, true);
    stop(net, 2, true);
    stop(net, 3, false);
    net_run_ms(net, 2 * HOUR_MS);
    assert_int_equal(net_start(net, 1), 0);
    assert_int_equal(net_start(net, 2), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
}

static void a_late_survivor_expires_the_overdue_keys_at_once(void **state)
{
    struct aged a = aged_new(LEVEL_NEWEST);

    (void)state;
    put_for(a.net, 1, "hour", HOUR_MS);
    two_reboot(a.net);
    net_run_ms(a.net, 10 * 1000);
    assert_int_equal(net_put(a.net, 1, "no TTL", "v"), 0);
    assert_true(is_there(a.net, 1, "hour"));
    assert_int_equal(net_start(a.net, 3), 0);
    net_run_ms(a.net, 500);
    assert_false(is_there(a.net, 1, "hour"));
    assert_on_time(a.net, "old", a.put_us);
    net_free(a.net);
}

static void a_late_survivor_shortens_no_ttl_that_began_without_it(void **state)
{
    struct aged a = aged_new(LEVEL_NEWEST);
    uint64_t put_us;

    (void)state;
    two_reboot(a.net);
    net_run_ms(a.net, GROUP_TIME_WAIT_MS);
    put_us = a.net->now_us;
    put_for(a.net, 1, "new", DAY_MS);
    assert_int_equal(net_start(a.net, 3), 0);
    for (uint32_t id = 3; id >= 1; id--) {
        lead(a.net, id);
        assert_on_time(a.net, "new", put_us);
    }
    net_free(a.net);
}

static void a_rebooted_leader_holds_writes_until_the_survivor_answers(void **state)
{
    struct aged a = aged_new(LEVEL_NEWEST);
    struct net_client *c;
    struct rpc_request q;

    (void)state;
    net_isolate(a.net, 3, true);
    two_reboot(a.net);
    assert_int_equal(net_start(a.net, 3), 0);
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = q.value = kv_bytes_str("new");
    q.options.ttl_ms = DAY_MS;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
    c = net_connect(a.net, 1);
    (void)net_ask(a.net, c, &q);
    assert_false(net_run_until(a.net, net_has_reply, c, 300));
    net_isolate(a.net, 3, false);
    assert_true(net_run_until(a.net, net_has_reply, c, 1000));
    assert_on_time(a.net, "new", a.net->now_us - 100 * 1000);
    assert_on_time(a.net, "old", a.put_us);
    net_free(a.net);
}

/* The note of a clock that was taken from an old entry does not hide that. */
static void a_restart_after_a_reboot_still_takes_the_survivors_time(void **state)
{
    struct aged a = aged_new(LEVEL_NEWEST);

    (void)state;
    stop(a.net, 1, true);
    stop(a.net, 2, true);
    stop(a.net, 3, false);
    net_run_ms(a.net, HOUR_MS);
    for (uint32_t id = 1; id <= 2; id++) {
        assert_int_equal(net_start(a.net, id), 0);
        net_run_ms(a.net, 3000);
        stop(a.net, id, false);
    }
    net_start_ready(a.net);
    lead(a.net, 1);
    assert_on_time(a.net, "old", a.put_us);
    net_free(a.net);
}

static bool is_time_to_1(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return frame->head.kind == PEER_TIME && frame->head.to == 1;
}

static void a_delayed_reading_does_not_set_a_clock_back(void **state)
{
    struct aged a = aged_new(LEVEL_NEWEST);
    const struct group *g = node_group(a.net->nodes[1].node, 1);
    uint64_t time_ms;

    (void)state;
    lead(a.net, 2);
    a.net->hold = is_time_to_1;
    net_run_ms(a.net, 1500);
    assert_true(a.net->held_count > 0);
    net_isolate(a.net, 1, true); /* No later reading corrects it. */
    net_run_ms(a.net, 2000);
    time_ms = group_time_ms(g);
    net_isolate(a.net, 1, false);
    net_release(a.net);
    net_run_ms(a.net, 2);
    assert_in_range(group_time_ms(g), time_ms, time_ms + 200);
    net_free(a.net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rolling_restarts_and_reboots_delay_no_key),
        cmocka_unit_test(a_late_survivor_expires_the_overdue_keys_at_once),
        cmocka_unit_test(a_late_survivor_shortens_no_ttl_that_began_without_it),
        cmocka_unit_test(a_rebooted_leader_holds_writes_until_the_survivor_answers),
        cmocka_unit_test(a_restart_after_a_reboot_still_takes_the_survivors_time),
        cmocka_unit_test(a_delayed_reading_does_not_set_a_clock_back),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/peers_time", tests, NULL, NULL);
}
