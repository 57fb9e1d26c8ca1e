/* tests/server/reshard/test_reshard_status.c - what operators see of a resharding
 * job. */
#include "server/reshard/reshard_status.h"

#include "rpc/feature_level.h"
#include "server/admin/diagnostics.h"
#include "server/admin/ignored.h"
#include "server/admin/overview.h"
#include "server/cluster/moves.h"
#include "server/cluster/reconcile.h"
#include "server/reshard/reshard.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_reshard_fixture.h"

static struct reshard_status status;

static const struct rpc_job *job_at(struct net *net, uint32_t node)
{
    assert_int_equal(reshard_status_get(net->nodes[node].node, &status), 0);
    return status.has_job ? &status.job : NULL;
}

static bool state_is(const struct rpc_job *job, const char *state)
{
    return job != NULL && kv_bytes_equal(job->state, kv_bytes_str(state));
}

static bool is_stuck(struct net *net, void *ctx)
{
    (void)ctx;
    return state_is(job_at(net, 1), "stuck");
}

/* Looks once a second, because each report builds the ring. */
static void assert_gets_stuck(struct net *net, const char *why)
{
    for (uint32_t ms = 0; !is_stuck(net, NULL); ms += 1000) {
        assert_true(ms < 2 * MOVES_STUCK_MS);
        net_run_ms(net, 1000);
    }
    assert_string_equal(status.why, why);
    assert_in_range(status.job.still_ms, MOVES_STUCK_MS, MOVES_STUCK_MS + 2000);
}

static void call(struct net *net, enum rpc_method method, struct rpc_decoder *d,
                 struct rpc_reply *out)
{
    struct net_client *c = net_connect(net, 1);
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    assert_int_equal(net_call(net, c, &q, d, out), 0);
    assert_int_equal(out->error, 0);
}

/* Passes node 1's diagnostics through their encoding to the status page's JSON. */
static void assert_overview_has(struct net *net, const char *part)
{
    struct diag_report own, decoded;
    struct buf encoded, json;
    struct health health;
    struct arena arena;

    arena_init(&arena, 4096, 0);
    buf_init(&encoded, 1 << 20);
    buf_init(&json, 1 << 20);
    assert_int_equal(diag_own_report(net->nodes[1].node, true, &arena, &own), 0);
    diag_encode(&encoded, &own);
    assert_int_equal(diag_decode(buf_bytes(&encoded), &arena, &decoded), 0);
    assert_int_equal(health_check(&decoded, &arena, &health), 0);
    overview_write(&decoded, &health, &json);
    assert_non_null(memmem(json.data, json.len, part, strlen(part)));
    buf_close(&json);
    buf_close(&encoded);
    arena_close(&arena);
}

static void cluster_moves_reports_the_job_until_it_ends(void **state)
{
    struct net *net = net_ready(3, 2);
    struct rpc_decoder d;
    struct rpc_reply reply;
    struct rpc_job job;

    (void)state;
    assert_int_equal(rpc_decoder_init(&d), 0);
    call(net, RPC_CLUSTER_STATUS, &d, &reply);
    assert_int_equal(reply.min_client, LEVEL_RESHARD);
    reshard_start(net, "1-3");
    reshard_run_until(net, reshard_has_imported, &(group_id){3});
    call(net, RPC_CLUSTER_MOVES, &d, &reply);
    assert_int_equal(reply.jobs.count, 1);
    rpc_reply_job_get(&reply, 0, &job);
    assert_int_equal(job.to, 3);
    assert_in_range(job.from, 1, 2);
    assert_int_equal(job.moves_left, 2);
    assert_non_null(job_at(net, 1));
    assert_int_equal(job.slots_left, status.target_slots[3]);
    reshard_finish(net);
    call(net, RPC_CLUSTER_MOVES, &d, &reply);
    assert_int_equal(reply.jobs.count, 0);
    rpc_decoder_close(&d);
    net_free(net);
}

static void a_node_that_is_down_is_named(void **state)
{
    struct net *net = net_ready(3, 2);

    (void)state;
    reshard_start(net, "1-3");
    net_kill(net, 3);
    assert_gets_stuck(net, "node 3 is unreachable; start it, or check the network");
    assert_overview_has(
        net,
        "resharding is stuck: node 3 is unreachable; start it, or check the network");
    net_run_ms(net, 2000);
    assert_true(state_is(job_at(net, 2), "stuck"));
    assert_int_equal(net_start(net, 3), 0);
    assert_false(state_is(job_at(net, 3), "stuck"));
    reshard_finish(net);
    assert_null(job_at(net, 1));
    net_free(net);
}

static void a_source_without_a_leader_is_named(void **state)
{
    struct net *net = net_ready(3, 1);

    (void)state;
    reshard_start(net, "1-2");
    reshard_run_until(net, reshard_has_imported, &(group_id){2});
    net_kill(net, 2);
    net_kill(net, 3);
    assert_gets_stuck(net, "group 1 has no leader; start the nodes that are down");
    net->nodes[1].node->map.move.is_unsettled = true;
    assert_true(is_stuck(net, NULL));
    assert_non_null(strstr(status.why, "groups 1 and 2 serve no clients"));
    net_free(net);
}

static void run_until_retiring(struct net *net)
{
    for (uint32_t ms = 0; !state_is(job_at(net, 1), "retiring"); ms += 100) {
        assert_true(ms < RESHARD_JOB_MS_MAX);
        net_run_ms(net, 100);
    }
}

static void waiting_for_retirement_is_not_stuck(void **state)
{
    struct net *net = net_ready(3, 2);
    struct ignored_setting ignored[DIAG_IGNORED_MAX];
    uint32_t leader;

    (void)state;
    reshard_start(net, "2");
    run_until_retiring(net);
    assert_overview_has(net, "{\"group\":1,\"slots\":0,\"state\":\"leaving\"}");
    assert_overview_has(net, "{\"group\":2,\"slots\":16384,\"state\":\"active\"}");
    /* A new leader of `meta` starts the wait again. */
    net_run_ms(net, RESHARD_RETIRE_MS / 2);
    leader = net_leader(net, NODE_META_GROUP);
    net_kill(net, leader);
    assert_int_equal(net_start(net, leader), 0);
    net_run_ms(net, RESHARD_RETIRE_MS * 3 / 4);
    for (uint32_t id = 1; id <= 3; id++) {
        assert_true(state_is(job_at(net, id), "retiring"));
    }
    reshard_finish(net);
    net->nodes[1].node->config.groups_given = true;
    assert_int_equal(ignored_find(net->nodes[1].node, ignored), 0);
    net_free(net);
}

static void retirement_without_a_leader_of_meta_is_stuck(void **state)
{
    struct net *net = net_ready(3, 2);

    (void)state;
    reshard_start(net, "2");
    run_until_retiring(net);
    net_kill(net, 2);
    net_kill(net, 3);
    assert_gets_stuck(net, "group meta has no leader; start the nodes that are down");
    net_free(net);
}

static void a_leaving_group_that_does_not_drain_is_named(void **state)
{
    struct net *net = net_ready(1, 2);

    (void)state;
    reshard_start(net, "2");
    run_until_retiring(net);
    node_group(net->nodes[1].node, 1)->apply.decisions_count++;
    assert_gets_stuck(net, "leaving group 1 holds transaction decisions that other "
                           "groups have not received; run kvctl check");
    net_free(net);
}

static bool assert_quiet_until_the_end(struct net *net, void *ctx)
{
    (void)ctx;
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        const struct node *n = net->nodes[id].node;
        struct move move;

        assert_int_equal(reconcile_moving(n), 0);
        assert_false(moves_next(n, &(group_id){0}, &move));
    }
    return reshard_map(net)->job == MAP_JOB_NONE;
}

static void a_job_is_no_replica_move(void **state)
{
    struct net *net = net_ready(4, 3);

    (void)state;
    reshard_start(net, "1-5");
    assert_true(
        net_run_until(net, assert_quiet_until_the_end, NULL, RESHARD_JOB_MS_MAX));
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cluster_moves_reports_the_job_until_it_ends),
        cmocka_unit_test(a_node_that_is_down_is_named),
        cmocka_unit_test(a_source_without_a_leader_is_named),
        cmocka_unit_test(waiting_for_retirement_is_not_stuck),
        cmocka_unit_test(retirement_without_a_leader_of_meta_is_stuck),
        cmocka_unit_test(a_leaving_group_that_does_not_drain_is_named),
        cmocka_unit_test(a_job_is_no_replica_move),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/reshard_status", tests, NULL, NULL);
}
