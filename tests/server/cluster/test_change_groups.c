/* tests/server/cluster/test_change_groups.c - requests that start a resharding job. */
#include "rpc/feature_level.h"
#include "tests/lib/node_reshard_fixture.h"

static struct net *net_idle(uint32_t nodes, uint32_t groups)
{
    struct net *net = net_ready(nodes, groups);

    net_run_ms(net, 1500); /* Every leader has reported. */
    return net;
}

/* The request gets this error, or 0, with these words, and leaves the map as it is. */
static void assert_no_change(struct net *net, const char *ids, bool dry_run, int error,
                             const char *words)
{
    uint64_t epoch = reshard_map(net)->epoch;
    struct net_answer answer;

    assert_int_equal(reshard_ask(net, ids, dry_run, &answer), error);
    if (strstr(answer.text, words) == NULL) {
        fail_msg("\"%s\" lacks \"%s\"", answer.text, words);
    }
    net_run_ms(net, 100);
    assert_int_equal(reshard_map(net)->epoch, epoch);
}

static void assert_refused(struct net *net, const char *ids, const char *words)
{
    assert_no_change(net, ids, false, KV_EBADREQUEST, words);
}

static void a_dry_run_describes_the_job(void **state)
{
    struct net *net = net_idle(3, 8);

    (void)state;
    assert_no_change(net, "1-9", true, 0,
                     "adds group 9 on nodes 1 2 3; moves 1696 slots (10.4 %), about ");
    assert_no_change(net, "1-16", true, 0, " in 64 moves");
    assert_no_change(net, "1-4", true, 0, "removes groups 5 to 8; moves ");
    assert_no_change(net, "1-8", false, 0, "already has these groups");
    net_free(net);
}

static void only_slots_of_the_new_group_move(void **state)
{
    static uint16_t before[KV_SLOTS];
    struct net *net = net_idle(3, 8);
    uint32_t moved = 0;

    (void)state;
    memcpy(before, reshard_map(net)->slots, sizeof before);
    reshard_to(net, "1-9");
    for (uint32_t s = 0; s < KV_SLOTS; s++) {
        uint16_t owner = reshard_map(net)->slots[s];

        assert_true(owner == before[s] || owner == 9);
        assert_true(group_owns(
            node_group(net->nodes[net_leader(net, owner)].node, owner), (uint16_t)s));
        moved += owner != before[s];
    }
    assert_in_range(moved, 1, 12 * KV_SLOTS / 90);
    assert_int_equal(net_lines(net, "handoff=done"), 8);
    net_free(net);
}

static void rejects_malformed_lists(void **state)
{
    static const char *const lists[] = {"0",  "1,",   ",1",  "2-1",
                                        "1-", "1024", "1 2", "99999999999999"};
    struct net *net = net_idle(1, 1);

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(lists); i++) {
        assert_refused(net, lists[i], "is not a list of group ids");
    }
    assert_refused(net, "", "no group would remain");
    net_free(net);
}

static void refuses_reused_ids_and_outdated_plans(void **state)
{
    struct net *net = net_idle(1, 2);
    struct net_answer answer;
    struct rpc_request q;

    (void)state;
    reshard_to(net, "1");
    assert_refused(net, "1-2", "group 2 was removed");
    rpc_request_init(&q, RPC_CLUSTER_SET_GROUPS, 0);
    q.value = kv_bytes_str("1,3");
    q.count = 1;
    assert_int_equal(net_call_once(net, 1, &q, &answer), KV_EBADREQUEST);
    assert_non_null(strstr(answer.text, "since this request was planned"));
    net_free(net);
}

static int call(struct net *net, enum rpc_method method, group_id group, uint32_t w)
{
    struct net_answer answer;
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.token = 5;
    q.group = group;
    q.w = w;
    return net_call_once(net, 1, &q, &answer);
}

static void refuses_while_the_cluster_is_not_ready(void **state)
{
    struct net *net = net_idle(3, 2);

    (void)state;
    assert_int_equal(call(net, RPC_CLUSTER_CLOSE, 0, 0), 0);
    net_run_ms(net, 200);
    assert_refused(net, "1-3", "a restore is in progress");
    assert_int_equal(call(net, RPC_CLUSTER_OPEN, 0, 0), 0);
    net_kill(net, 3);
    net_run_ms(net, 1500);
    assert_refused(net, "1-3", "node 3 is down");
    net_free(net);
}

/* With three groups, at least one is led by another node than `meta`. */
static void sees_a_new_write_quorum_at_once(void **state)
{
    struct net *net = net_idle(3, 3);

    (void)state;
    for (group_id id = 1; id <= 3; id++) {
        assert_int_equal(call(net, RPC_CLUSTER_SET_W, id, 3), 0);
        assert_refused(net, "1-4", "different write quorums");
        assert_int_equal(call(net, RPC_CLUSTER_SET_W, id, 0), 0);
        assert_no_change(net, "1-4", true, 0, "adds group 4");
    }
    net_free(net);
}

static void a_job_excludes_other_jobs_and_restores(void **state)
{
    struct net *net = net_idle(3, 2);

    (void)state;
    reshard_start(net, "1");
    net_run_ms(net, 2000); /* It now waits to retire group 2. */
    assert_no_change(net, "1", false, 0, "already in progress");
    assert_refused(net, "1,3", "another resharding job");
    assert_int_equal(call(net, RPC_CLUSTER_CLOSE, 0, 0), KV_EBADREQUEST);
    net_free(net);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_dry_run_describes_the_job),
        cmocka_unit_test(only_slots_of_the_new_group_move),
        cmocka_unit_test(rejects_malformed_lists),
        cmocka_unit_test(refuses_reused_ids_and_outdated_plans),
        cmocka_unit_test(refuses_while_the_cluster_is_not_ready),
        cmocka_unit_test(sees_a_new_write_quorum_at_once),
        cmocka_unit_test(a_job_excludes_other_jobs_and_restores),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
