/* tests/server/cluster/test_change_note.c - backup notes, recovery points, and closing
 * a cluster for a restore. */
#include "rpc/feature_level.h"
#include "rpc/admin/diagnostics.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/recovery_point.h"
#include "tests/lib/node_admin_fixture.h"

static struct rpc_request with(enum rpc_method method, const char *name,
                               uint64_t number)
{
    struct rpc_request q = admin_request(method, 0, 0);

    q.value = kv_bytes_str(name);
    q.token = number;
    return q;
}

static int call_as(struct net *net, uint32_t node, enum rpc_method method,
                   uint64_t restore, struct net_answer *out)
{
    struct rpc_request q;

    net_request_of(&q, method);
    q.options.restore = restore;
    q.options.has |= restore != 0 ? RPC_OPT_BIT(RPC_OPT_restore) : 0;
    return net_call_once(net, node, &q, out);
}

/* Checks every key method on every node. */
static void assert_closed(struct net *net)
{
    for (enum rpc_method m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        enum rpc_kind kind = rpc_method_kind(m);
        struct net_answer a;

        for (uint32_t id = 1; kind != RPC_KIND_NODE && kind != RPC_KIND_GROUP &&
                              kind != RPC_KIND_PART && id <= 3;
             id++) {
            assert_int_equal(call_as(net, id, m, 0, &a), KV_ENOLEADER);
            assert_non_null(strstr(a.text, "is being restored"));
        }
    }
}

static void a_time_from_a_clock_that_was_ahead_is_replaced(void **state)
{
    struct net *net = cluster_new(3, 3, 3);
    struct env *env = &net->nodes[1].env;

    (void)state;
    for (int64_t days = 1; days >= 0; days--) {
        for (uint32_t id = 1; id <= 3; id++) {
            net->nodes[id].wall_off_ms = days * 86400000;
        }
        assert_reply(net, with(RPC_CLUSTER_NOTE, "backup", env->ops->wall_ms(env)), 0,
                     "the backup is recorded");
    }
    net_free(net);
}

static void only_the_restore_gets_at_keys_until_it_opens(void **state)
{
    struct net *net = cluster_new(3, 3, 3);
    struct net_answer a;

    (void)state;
    for (uint64_t id = 7; id <= 8; id++) {
        assert_reply(net, with(RPC_CLUSTER_CLOSE, "", id), 0, "closed");
        assert_reply(net, with(RPC_CLUSTER_CLOSE, "", id), 0, "already closed");
        assert_reply(net, with(RPC_CLUSTER_CLOSE, "", 9), KV_EBADREQUEST,
                     "another backup");
        assert_reply(net, with(RPC_CLUSTER_OPEN, "", 9), KV_EBADREQUEST,
                     id == 7 ? "(id 0000000000000007)" : "(id 0000000000000008)");
        net_run_ms(net, 500);
        assert_closed(net);
        for (uint32_t node = 1; node <= 3; node++) {
            assert_int_equal(call_as(net, node, RPC_KV_PUT, id, &a), 0);
            assert_int_equal(call_as(net, node, RPC_KV_RANGE, id, &a), 0);
            assert_int_equal(call_as(net, node, RPC_KV_COUNT, id, &a), 0);
            assert_int_equal(call_as(net, node, RPC_KV_PUT, 9, &a), KV_ENOLEADER);
            assert_int_equal(call_as(net, node, RPC_CLUSTER_STATUS, 0, &a), 0);
        }

        assert_reply(net, with(RPC_CLUSTER_OPEN, "", id), 0, "open");
        assert_reply(net, with(RPC_CLUSTER_OPEN, "", id), 0, "already open");
        net_run_ms(net, 500);
        assert_int_equal(call_as(net, 2, RPC_KV_PUT, id, &a),
                         KV_ENOLEADER); /* A late one. */
        assert_keys(net);
    }
    net_free(net);
}

/* Sends every key method to a node that has no map yet. */
static void early_requests_send(struct net *net, struct net_client **clients)
{
    for (enum rpc_method m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        enum rpc_kind kind = rpc_method_kind(m);
        struct rpc_request q;

        if (kind != RPC_KIND_NODE && kind != RPC_KIND_GROUP && kind != RPC_KIND_PART) {
            clients[m] = net_connect(net, 1);
            net_request_of(&q, m);
            (void)net_ask(net, clients[m], &q);
        }
    }
}

static void assert_all_failed(struct net_client **clients)
{
    for (enum rpc_method m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        struct kv_bytes reply;

        if (clients[m] == NULL) {
            continue;
        }
        assert_true(net_take(clients[m], &reply));
        if (memmem(reply.data, reply.len, "NO_LEADER", 9) == NULL &&
            memmem(reply.data, reply.len, "BAD_REQUEST", 11) == NULL) {
            fail_msg("%s was not refused", rpc_method_name(m));
        }
    }
}

/* The setting of any one node is enough, and has no effect after the restore. */
static void a_cluster_is_bootstrapped_closed(void **state)
{
    (void)state;
    for (uint32_t with_setting = 1; with_setting <= 3; with_setting++) {
        struct net *net =
            net_new(&(struct net_options){.nodes = 3, .groups = 2, .replicas = 3});
        struct net_client *clients[RPC_METHODS_COUNT] = {0};
        struct net_answer a;

        net->nodes[with_setting].config.awaits_restore = true;
        net_start_all(net);
        early_requests_send(net, clients);
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        net_run_ms(net, 6000);
        assert_all_failed(clients);
        assert_closed(net);
        assert_reply(net, with(RPC_CLUSTER_OPEN, "", 2), KV_EBADREQUEST,
                     "(id 0000000000000004)");
        assert_int_equal(admin_send(net, with(RPC_CLUSTER_CLOSE, "", 7), &a), 0);
        assert_null(strstr(a.text, "already")); /* kvctl would skip its checks. */
        assert_reply(net, with(RPC_CLUSTER_CLOSE, "", 9), KV_EBADREQUEST,
                     "another backup");
        /* kvctl opens after refusing a backup, and adds a note after success. */
        assert_reply(net, with(RPC_CLUSTER_OPEN, "", 7), 0, "(id 0000000000000004)");
        net_run_ms(net, 500);
        assert_closed(net);
        assert_reply(net, with(RPC_CLUSTER_CLOSE, "", 9), 0, "closed");
        for (int repeat = 0; repeat < 2; repeat++) {
            assert_reply(net, with(RPC_CLUSTER_OPEN, "", 9), 0,
                         "(id 0000000000000004)");
        }
        assert_closed(net);
        assert_reply(net,
                     with_setting == 1 ? with(RPC_CLUSTER_OPEN, "", MAP_AWAITS_RESTORE)
                                       : with(RPC_CLUSTER_NOTE, "restore", 1),
                     0, "");
        assert_reply(net, with(RPC_CLUSTER_CLOSE, "", 7), 0, "closed");
        assert_reply(net, with(RPC_CLUSTER_OPEN, "", 7), 0, "open");
        net_run_ms(net, 500);
        for (uint32_t id = 1; id <= 3; id++) {
            net_kill(net, id);
        }
        net_start_ready(net);
        net_run_ms(net, 500);
        assert_int_equal(net_put(net, with_setting, "a", "1"), 0);
        net_free(net);
    }
}

/* A restarted node knows its map before its log has been applied. */
static void a_closed_cluster_refuses_writes_right_after_a_restart(void **state)
{
    struct net *net = cluster_new(3, 3, 3);
    struct net_answer a;

    (void)state;
    assert_reply(net, with(RPC_CLUSTER_CLOSE, "", 7), 0, "closed");
    net_run_ms(net, 500);
    assert_int_equal(call_as(net, 1, RPC_KV_PUT, 7, &a), 0);
    for (uint32_t id = 1; id <= 3; id++) {
        net_kill(net, id);
    }
    for (uint32_t id = 1; id <= 3; id++) {
        assert_int_equal(net_start(net, id), 0);
    }
    assert_int_equal(call_as(net, 1, RPC_KV_PUT, 0, &a), KV_ENOLEADER);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_closed(net);
    net_free(net);
}

static void closing_refuses_requests_that_wait_for_a_leader(void **state)
{
    struct net *net = cluster_new(5, 5, 3);
    const struct map *m = &net->nodes[1].node->map;
    const struct map_group *g =
        map_group_find(m, map_group_for_key(m, kv_bytes_str("a")));
    uint32_t at = g->replicas[0].node,
             down[] = {g->replicas[1].node, g->replicas[2].node};
    struct net_client *c = net_connect(net, at);
    struct kv_bytes answer;
    struct buf b;
    struct rpc_request q;

    (void)state;
    net_kill(net, down[0]);
    net_kill(net, down[1]);
    net_run_ms(net, 5000);
    net_request_of(&q, RPC_KV_PUT);
    q.options.deadline_ms = 60000;
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    buf_init(&b, 1024);
    rpc_request_encode(&b, &q);
    net_send(net, c, b.data, b.len);
    buf_close(&b);
    assert_reply(net, with(RPC_CLUSTER_CLOSE, "", 7), 0, "closed");
    assert_int_equal(net_start(net, down[0]), 0);
    net_run_ms(net, 5000);
    assert_true(net_take(c, &answer));
    assert_non_null(memmem(answer.data, answer.len, "is being restored", 17));
    net_disconnect(net, c);
    net_free(net);
}

static void each_node_knows_the_latest_note(void **state)
{
    struct net *net = cluster_new(4, 4, 3);

    (void)state;
    assert_reply(net, with(RPC_CLUSTER_NOTE, "backup", 2000), 0,
                 "the backup is recorded");
    assert_reply(net, with(RPC_CLUSTER_NOTE, "backup", 1999), 0, "or a later one");
    assert_reply(net, with(RPC_CLUSTER_NOTE, "drill", 3000), 0,
                 "the drill is recorded");
    assert_reply(net, with(RPC_CLUSTER_NOTE, "restore", 4000), 0,
                 "the restore is recorded");
    assert_reply(net, with(RPC_CLUSTER_NOTE, "back", 1), KV_EBADREQUEST,
                 "unknown note");
    assert_reply(net, with(RPC_CLUSTER_NOTE, "backup", UINT64_MAX), KV_EBADREQUEST,
                 "ahead of the clock");
    net_run_ms(net, 500);
    for (uint32_t id = 1; id <= 4; id++) {
        const uint64_t *notes_ms = net->nodes[id].node->map.notes_ms;

        assert_int_equal(notes_ms[MAP_NOTE_BACKUP], 2000);
        assert_int_equal(notes_ms[MAP_NOTE_DRILL], 3000);
        assert_int_equal(notes_ms[MAP_NOTE_RESTORE], 4000);
    }
    net_free(net);
}

static void revisions_begin_where_the_setting_says(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 2, .replicas = 3});
    const uint64_t first = UINT64_C(1) << 52;

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.counts_from_one = false;
        net->nodes[id].config.first_rev = first;
        assert_int_equal(net_start(net, id), 0);
    }
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    net_run_ms(net, 500);
    for (group_id id = 1; id <= 2; id++) {
        assert_in_range(group_rev(node_group(net->nodes[1].node, id)), first + 1,
                        first + 10);
    }
    net_free(net);
}

/* ---- recovery points ---- */

static uint64_t wall_ms(struct net *net, uint32_t id)
{
    return net->nodes[id].env.ops->wall_ms(&net->nodes[id].env);
}

/* Sends a cluster.point and lets it spread. Returns the reply's error. */
static int point(struct net *net, uint32_t id, uint64_t at_ms, uint32_t every_ms)
{
    struct rpc_request q = with(RPC_CLUSTER_POINT, "", at_ms);
    struct net_answer a;

    q.count = every_ms;
    (void)net_call_once(net, id, &q, &a);
    net_run_ms(net, 100);
    return a.error;
}

static void assert_point(struct net *net, uint64_t at_ms, uint32_t every_ms)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        assert_int_equal(recovery_point_at_ms(net->nodes[id].node), at_ms);
        assert_int_equal(recovery_point_every_ms(net->nodes[id].node), every_ms);
    }
}

static void restart_all(struct net *net)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        net_kill(net, id);
    }
    net_start_ready(net);
}

static void every_node_knows_the_newest_recovery_point(void **state)
{
    struct net *net = net_ready(3, 1);
    uint64_t epoch = net->nodes[1].node->map.epoch, at_ms = wall_ms(net, 1);

    (void)state;
    assert_point(net, 0, 0);
    assert_int_equal(point(net, 1, at_ms - 20, 10000), 0);
    assert_point(net, at_ms - 20, 10000);
    assert_int_equal(point(net, 2, at_ms - 30, 500), 0); /* Of a second backup. */
    assert_point(net, at_ms - 20, 10000);
    assert_int_equal(point(net, 3, at_ms + 3610000, 500), KV_EBADREQUEST);
    net_kill(net, 3);
    assert_int_equal(point(net, 2, at_ms, 500), 0);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 2000);
    assert_point(net, at_ms, 500);
    assert_int_equal(net->nodes[1].node->map.epoch, epoch);
    net_free(net);
}

static void only_a_later_point_resumes_the_monitoring(void **state)
{
    struct net *net = net_ready(3, 1);
    uint64_t at_ms = wall_ms(net, 1);

    (void)state;
    assert_int_equal(point(net, 1, at_ms, 10000), 0);
    assert_int_equal(point(net, 2, wall_ms(net, 2), 0), 0);
    assert_point(net, at_ms, 0);
    assert_int_equal(point(net, 3, at_ms, 10000), 0); /* A late repetition. */
    restart_all(net);
    assert_point(net, at_ms, 0);
    assert_int_equal(point(net, 3, at_ms + 1, 10000), 0);
    restart_all(net);
    assert_point(net, at_ms + 1, 10000);
    net_free(net);
}

static void a_backup_without_a_usable_point_is_monitored(void **state)
{
    struct net *net = net_ready(3, 1);
    uint64_t at_ms = wall_ms(net, 1);

    (void)state;
    for (uint32_t id = 1; id <= 2; id++) { /* Before and after the first point. */
        assert_int_equal(point(net, id, DIAG_POINT_NONE_MS, 10000), 0);
        restart_all(net);
        assert_point(net, 0, 10000);
        assert_int_equal(point(net, 3, at_ms, 10000), 0);
        restart_all(net);
        assert_point(net, at_ms, 10000);
    }
    net_free(net);
}

static void a_point_from_a_clock_that_was_ahead_ages_and_is_replaced(void **state)
{
    static const int64_t nodes_ahead_ms[] = {0, 86400000};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(nodes_ahead_ms); i++) {
        struct net *net = net_ready(3, 1);
        uint64_t at_ms;

        for (uint32_t id = 1; id <= 3; id++) {
            net->nodes[id].wall_off_ms = nodes_ahead_ms[i];
        }
        assert_int_equal(point(net, 1, wall_ms(net, 1) + 3000000, 10000), 0);
        for (uint32_t id = 1; id <= 3; id++) {
            net->nodes[id].wall_off_ms = 0;
        }
        net_run_ms(net, 5000);
        for (uint32_t id = 1; id <= 3; id++) {
            assert_in_range(wall_ms(net, id) -
                                recovery_point_at_ms(net->nodes[id].node),
                            4000, 5200);
        }
        at_ms = wall_ms(net, 2);
        assert_int_equal(point(net, 2, at_ms, 10000), 0);
        assert_point(net, at_ms, 10000);
        assert_int_equal(point(net, 3, at_ms, 0), 0);
        assert_point(net, at_ms, 0);
        net_free(net);
    }
}

static void a_point_is_stored_every_ten_minutes_and_after_a_full_disk(void **state)
{
    struct net *net = net_ready(1, 1);
    uint64_t at_ms = wall_ms(net, 1);

    (void)state;
    net->notes_fail = true;
    assert_int_equal(point(net, 1, at_ms - 3, 10000), 0);
    net->notes_fail = false;
    net_run_ms(net, RECOVERY_POINT_FULL_MS);
    assert_int_equal(point(net, 1, at_ms - 2, 10000), 0);
    restart_all(net);
    assert_point(net, at_ms - 3, 10000);

    assert_int_equal(point(net, 1, at_ms - 1, 10000), 0);
    assert_int_equal(point(net, 1, at_ms, 10000), 0);
    net_run_ms(net, RECOVERY_POINT_SAVE_MS);
    restart_all(net);
    assert_point(net, at_ms, 10000);
    net_free(net);
}

static void a_clone_has_no_recovery_point(void **state)
{
    struct net *net = net_ready(1, 1);
    struct store *store = net->nodes[1].node->store;
    uint64_t cluster;

    (void)state;
    assert_int_equal(point(net, 1, wall_ms(net, 1), 10000), 0);
    net_kill(net, 1);
    assert_int_equal(bootstrap_clone(store, "copy", 1, &cluster), 0);
    assert_int_equal(net_start(net, 1), 0);
    assert_point(net, 0, 0);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_time_from_a_clock_that_was_ahead_is_replaced),
        cmocka_unit_test(only_the_restore_gets_at_keys_until_it_opens),
        cmocka_unit_test(a_cluster_is_bootstrapped_closed),
        cmocka_unit_test(a_closed_cluster_refuses_writes_right_after_a_restart),
        cmocka_unit_test(closing_refuses_requests_that_wait_for_a_leader),
        cmocka_unit_test(each_node_knows_the_latest_note),
        cmocka_unit_test(revisions_begin_where_the_setting_says),
        cmocka_unit_test(every_node_knows_the_newest_recovery_point),
        cmocka_unit_test(only_a_later_point_resumes_the_monitoring),
        cmocka_unit_test(a_point_from_a_clock_that_was_ahead_ages_and_is_replaced),
        cmocka_unit_test(a_point_is_stored_every_ten_minutes_and_after_a_full_disk),
        cmocka_unit_test(a_backup_without_a_usable_point_is_monitored),
        cmocka_unit_test(a_clone_has_no_recovery_point),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/change_note", tests, NULL, NULL);
}
