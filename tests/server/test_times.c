/* tests/server/test_times.c - group time across groups and restarts.
 * Tier: ci */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/disk.h"
#include "server/times.h"
#include "tests/lib/node_net.h"

enum {
    MINUTE_MS = 60 * 1000,
    HOUR_MS = 60 * MINUTE_MS,
    DAY_MS = 24 * HOUR_MS,
    GROUPS = 4,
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

/* Kills all nodes, and restarts them `ms` later. */
static void away_ms(struct net *net, uint64_t ms, bool rebooted)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        net_kill(net, id);
        net->nodes[id].boots += rebooted;
    }
    net_run_ms(net, ms);
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
}

static void ttls_keep_running_while_all_nodes_are_down(void **state)
{
    struct net *net = net_ready(3, GROUPS);

    (void)state;
    put_for(net, 1, "minute", 60 * 1000);
    put_for(net, 1, "hour", HOUR_MS);
    net_run_ms(net, 100);
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].wall_off_ms = id == 1 ? DAY_MS : -DAY_MS;
    }
    away_ms(net, 30 * 1000, false);
    assert_true(is_there(net, 1, "minute"));
    away_ms(net, 30 * 1000, false);
    net_run_ms(net, 500);
    assert_false(is_there(net, 1, "minute"));
    assert_true(is_there(net, 1, "hour"));
    net_free(net);
}

/* The downtime is unknown, so remaining TTLs are kept whatever the wall clocks show. */
static void after_a_reboot_no_key_expires_early(void **state)
{
    struct net *net = net_ready(3, GROUPS);

    (void)state;
    put_for(net, 1, "minute", 60 * 1000);
    net_run_ms(net, 100);
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].wall_off_ms = DAY_MS;
    }
    away_ms(net, HOUR_MS, true);
    assert_true(is_there(net, 1, "minute"));
    net_run_ms(net, 55 * 1000);
    assert_true(is_there(net, 1, "minute"));
    net_run_ms(net, 6 * 1000);
    assert_false(is_there(net, 1, "minute"));
    net_free(net);
}

/* Gives each data group a key with a TTL, at another time of the minute. */
static void ttls_spread(struct net *net, uint32_t groups)
{
    uint32_t n = 0;
    char key[16];

    for (uint32_t group = 1; group <= groups; group++) {
        do {
            snprintf(key, sizeof key, "key%u", n++);
        } while (net_group_of(net, key) != group);
        put_for(net, 1, key, DAY_MS);
        net_run_ms(net, MINUTE_MS / groups);
    }
}

static void an_idle_node_commits_once_a_minute_for_each_leading_node(void **state)
{
    enum {
        IDLE_GROUPS = 8,
        MINUTES = 3
    };

    (void)state;
    step_size_set(UINT32_MAX); /* Small steps give each record its own commit. */
    for (uint32_t nodes = 1; nodes <= 3; nodes += 2) {
        struct net *net = net_ready(nodes, IDLE_GROUPS);
        const struct disk *disk = net->nodes[1].node->disk;
        struct disk_stats before, after;

        ttls_spread(net, IDLE_GROUPS);
        net_run_ms(net, MINUTE_MS);
        net_run_ms(net, MINUTE_MS * 3 / 2 - net->nodes[1].node->now_ms % MINUTE_MS);
        disk_stats_get(disk, &before);
        net_run_ms(net, (uint64_t)MINUTES * MINUTE_MS);
        disk_stats_get(disk, &after);
        assert_int_equal(after.log_records - before.log_records, MINUTES * IDLE_GROUPS);
        assert_in_range(after.log_jobs - before.log_jobs, MINUTES, MINUTES * nodes);
        assert_int_equal(after.state_jobs[DISK_CHECKPOINT],
                         before.state_jobs[DISK_CHECKPOINT]);
        assert_int_equal(after.state_jobs[DISK_NOTE], before.state_jobs[DISK_NOTE]);
        net_free(net);
    }
    step_size_set(0);
}

/* No checkpoint has the time, so it must come from the log. */
static void a_reboot_of_an_idle_node_adds_at_most_a_minute(void **state)
{
    (void)state;
    for (uint32_t idle_ms = 50000; idle_ms < 4 * MINUTE_MS; idle_ms += 23000) {
        struct net *net = net_ready(1, 1);

        put_for(net, 1, "a", 5 * MINUTE_MS);
        net_run_ms(net, idle_ms);
        away_ms(net, 1000, true);
        net_run_ms(net, 5 * MINUTE_MS - idle_ms - 5000);
        assert_true(is_there(net, 1, "a"));
        net_run_ms(net, MINUTE_MS + 5000);
        assert_false(is_there(net, 1, "a"));
        net_free(net);
    }
}

/* A note is not written for each entry. */
static void the_time_note_is_not_rewritten_while_it_is_accurate(void **state)
{
    struct net *net = net_ready(1, 1);
    const struct node *n = net->nodes[1].node;
    struct clock first;
    raft_term term;

    (void)state;
    (void)group_clock(node_group(n, 1), &term);
    /* No key's expiry depends on it. */
    assert_int_equal(times_saved(n, 1, term).time_ms, 0);
    put_for(net, 1, "a", HOUR_MS);
    net_run_ms(net, 100);
    first = times_saved(n, 1, term);
    assert_true(first.time_ms != 0);
    for (int i = 0; i < 20; i++) {
        put_for(net, 1, "a", HOUR_MS);
        net_run_ms(net, 10 * 1000);
    }
    assert_int_equal(times_saved(n, 1, term).steady_ms, first.steady_ms);
    assert_int_equal(times_saved(n, 1, term + 1).time_ms, 0);
    net_free(net);
}

/* Each write in turn finds the disk full, once. */
static void a_note_is_retried_after_a_full_disk(void **state)
{
    (void)state;
    for (uint32_t nth = 1; nth <= 6; nth++) {
        struct net *net = net_ready(1, 1);
        raft_term term;

        mem_store_fail(net->nodes[1].store, nth, KV_ENOSPACE, false);
        for (int i = 0; i < 4; i++) {
            put_for(net, 1, "a", HOUR_MS);
            net_run_ms(net, 5000);
        }
        assert_int_equal(mem_store_faults_met(net->nodes[1].store), 1);
        net_run_ms(net, 60 * 1000);
        (void)group_clock(node_group(net->nodes[1].node, 1), &term);
        net_kill(net, 1);
        assert_int_equal(net_start(net, 1), 0);
        assert_true(times_saved(net->nodes[1].node, 1, term).time_ms != 0);
        net_free(net);
    }
}

static bool is_noting(struct net *net, void *ctx)
{
    const struct net_node *n = &net->nodes[1];

    (void)ctx;
    for (int lane = 0; lane < DISK_LANES_COUNT; lane++) {
        if (n->running[lane] != NULL && n->running[lane]->kind == DISK_NOTE) {
            return true;
        }
    }
    return false;
}

/* For any store error: otherwise keys would silently expire late after a restart. */
static void another_note_error_halts_the_node(void **state)
{
    static const int codes[] = {KV_EIO, KV_EDAMAGED};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(codes); i++) {
        struct net *net = net_ready(1, 1);

        put_for(net, 1, "a", HOUR_MS);
        assert_true(net_run_until(net, is_noting, NULL, 60 * 1000));
        mem_store_fail(net->nodes[1].store, 1, codes[i], false);
        net_run_ms(net, 100);
        assert_int_equal(net->nodes[1].halt_code, codes[i]);
        net_free(net);
    }
}

/* A write with the time that `node` names, at that node. */
static int stamped_put(struct net *net, uint32_t node, const char *key)
{
    struct net_client *c = net_connect(net, node);
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;
    uint64_t session, stamp;
    int rc;

    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_SESSION_OPEN, 0);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    session = reply.session;
    stamp = reply.time_ms;
    rpc_request_init(&q, RPC_HELLO, 0);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    assert_in_range(reply.time_ms, stamp, stamp + 1000);
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str(key);
    q.value = kv_bytes_str("v");
    q.options.session = session;
    q.options.seq = 1;
    q.options.stamp = stamp;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_session) | RPC_OPT_BIT(RPC_OPT_seq) |
                     RPC_OPT_BIT(RPC_OPT_stamp);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    rc = reply.error;
    rpc_decoder_close(&d);
    net_disconnect(net, c);
    return rc;
}

/* Also where clocks were wrong at first, and groups were idle for long. */
static void a_stamp_of_any_node_serves_for_each_group(void **state)
{
    struct net_options o = {.nodes = 3, .groups = GROUPS, .replicas = 3};
    struct net *net = net_new(&o);
    char key[16];

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].wall_off_ms = ((int64_t)id - 2) * DAY_MS;
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    for (int round = 0; round < 3; round++) {
        for (uint32_t i = 0; i < 24; i++) {
            snprintf(key, sizeof key, "key%u", i);
            assert_int_equal(stamped_put(net, 1 + i % 3, key), 0);
        }
        put_for(net, 1, "one group has keys that end", HOUR_MS);
        net_run_ms(net, HOUR_MS / 4);
        away_ms(net, DAY_MS, round == 0);
    }
    net_free(net);
}

static bool is_noted(struct net *net, void *ctx)
{
    (void)ctx;
    return times_are_saved(net->nodes[1].node);
}

/* Reports group 1's clock as `off_ms` from the note, `later` terms later. */
static void clock_report(struct node *n, int64_t off_ms, raft_term later)
{
    struct clock clock;
    raft_term term;

    (void)group_clock(node_group(n, 1), &term);
    clock = times_saved(n, 1, term);
    clock.time_ms += (uint64_t)off_ms;
    times_check(n, 1, term + later, &clock);
}

static void a_note_may_be_half_a_second_wrong_and_is_written_each_second(void **state)
{
    static const int64_t wrong[][2] = {{501, 0}, {-501, 0}, {0, 1}};
    struct net *net = net_ready(1, 1);
    struct node *n = net->nodes[1].node;

    (void)state;
    put_for(net, 1, "a", HOUR_MS);
    assert_true(net_run_until(net, is_noting, NULL, 60 * 1000));
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        uint64_t due_ms;

        assert_false(times_are_saved(n));
        assert_true(net_run_until(net, is_noted, NULL, 100));
        due_ms = n->now_ms + (wrong[i][1] != 0 ? 50 : 1000); /* Sooner in a new term. */
        clock_report(n, 500, 0);
        clock_report(n, -500, 0);
        assert_int_equal(times_deadline_ms(n), UINT64_MAX);
        clock_report(n, wrong[i][0], (raft_term)wrong[i][1]);
        clock_report(n, 0, 0);
        assert_false(times_are_saved(n));
        assert_int_equal(times_deadline_ms(n), due_ms);
        assert_true(net_run_until(net, is_noting, NULL, 2000));
        assert_int_equal(n->now_ms, due_ms);
    }
    clock_report(n, 501, 0); /* While one is being written. */
    assert_int_equal(times_deadline_ms(n), UINT64_MAX);
    mem_store_fail(net->nodes[1].store, 1, KV_ENOSPACE, false);
    assert_true(net_run_until(net, is_noted, NULL, 100));
    assert_int_equal(times_deadline_ms(n), n->now_ms + 30 * (uint64_t)1000);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ttls_keep_running_while_all_nodes_are_down),
        cmocka_unit_test(after_a_reboot_no_key_expires_early),
        cmocka_unit_test(an_idle_node_commits_once_a_minute_for_each_leading_node),
        cmocka_unit_test(a_reboot_of_an_idle_node_adds_at_most_a_minute),
        cmocka_unit_test(the_time_note_is_not_rewritten_while_it_is_accurate),
        cmocka_unit_test(a_note_is_retried_after_a_full_disk),
        cmocka_unit_test(another_note_error_halts_the_node),
        cmocka_unit_test(a_stamp_of_any_node_serves_for_each_group),
        cmocka_unit_test(a_note_may_be_half_a_second_wrong_and_is_written_each_second),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/times", tests, NULL, NULL);
}
