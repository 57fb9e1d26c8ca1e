/* tests/server/cluster/test_moves.c - replica moves: status reports, scheduling and
 * cancellation.
 * Tier: ci */
#include "common/base/step_size.h"
#include "server/admin/admin.h"
#include "server/cluster/moves.h"
#include "server/cluster/status_broadcast.h"
#include "tests/lib/node_admin_fixture.h"

struct seen {
    uint32_t count;
    uint32_t by_state[MOVE_STATES_COUNT];
    struct move last;
};

static void look(const struct net *net, uint32_t at, struct seen *out)
{
    group_id group = 0;

    *out = (struct seen){0};
    for (struct move m; moves_next(net->nodes[at].node, &group, &m); out->count++) {
        out->by_state[m.state]++;
        out->last = m;
    }
}

static void lose_disk(struct net *net, uint32_t node)
{
    net_kill(net, node);
    net_wipe(net, node);
    net_run_ms(net, 3000);
    assert_int_equal(net_start(net, node), 0);
    net_run_ms(net, 2000);
}

static bool page_has(struct net *net, const char *path, const char *words)
{
    const char *type;
    struct buf b;
    bool has;

    buf_init(&b, 1 << 20);
    assert_int_equal(admin_get(net->nodes[1].node, path, "verbose", &b, &type), 200);
    has = memmem(b.data, b.len, words, strlen(words)) != NULL;
    buf_close(&b);
    return has;
}

/* Each group counts as large here. */
static void two_groups_at_a_time_are_copied_to_a_node(void **state)
{
    struct net *net = cluster_new(3, 3, 3);
    uint32_t most = 0;

    (void)state;
#ifndef KV_DEBUG_CHECKS
    net_free(net);
    skip(); /* Only builds with checks can mark a group as large. */
#endif
    step_size_set(3);
    for (uint32_t round = 0; round < 2; round++) {
        lose_disk(net, 3);
        assert_reply(net, admin_request(RPC_CLUSTER_REPLACE, 3, 0), 0,
                     "node 3: new disk admitted; 7 replicas (");
        assert_true(page_has(net, "/metrics", "\nkvd_replicas_missing 6\n"));
        for (uint32_t ms = 0; !is_settled(net, NULL); ms += 10) {
            uint32_t copied = 0;

            assert_true(ms < 20000);
            net_run_ms(net, 10);
            for (group_id g = 1; g <= GROUPS; g++) {
                uint32_t leader = net_leader(net, g);

                copied +=
                    leader != 0 && group_config(node_group(net->nodes[leader].node, g))
                                           ->learners_count > 0;
            }
            most = KV_MAX(most, copied);
        }
        assert_int_equal(most, MOVES_AT_A_TIME);
        net_run_ms(net, 1500);
        assert_true(page_has(net, "/metrics", "\nkvd_replicas_missing 0\n"));
        assert_true(moves_bytes_copied(net->nodes[1].node) +
                        moves_bytes_copied(net->nodes[2].node) >
                    0);
    }
    step_size_set(0);
    assert_keys(net);
    net_free(net);
}

/* Node 4 dies when it has just been given replicas; node 1 was to leave. */
static void a_stuck_move_says_why_and_is_called_off(void **state)
{
    struct net *net = cluster_new(4, 4, 3);
    uint32_t lacks = GROUPS - replicas_on(net, 1, 4);
    struct seen seen;

    (void)state;
    net_run_ms(net, 2000);
    look(net, 2, &seen);
    assert_int_equal(seen.count, 0);
    net_kill(net, 4);
    net_run_ms(net, 2000);
    assert_done(net, RPC_CLUSTER_REMOVE, 3, 0);
    net_run_ms(net, MOVES_STUCK_MS - 2000);
    look(net, 1, &seen);
    assert_int_equal(seen.by_state[MOVE_STUCK], 0);
    net_run_ms(net, 5 * MOVES_STUCK_MS);
    for (uint32_t at = 1; at <= 3; at++) { /* All nodes report the same. */
        look(net, at, &seen);
        assert_int_equal(seen.count, lacks);
        assert_int_equal(seen.by_state[MOVE_STUCK], lacks);
        assert_string_equal(seen.last.why,
                            "node 4 is unreachable; start it, or check the network");
        assert_true(seen.last.told.from_count == 1 && seen.last.told.from[0] == 3);
        assert_true(seen.last.told.to_count == 1 && seen.last.told.to[0] == 4);
        assert_true(seen.last.told.bytes > 0 && seen.last.told.copied == 0);
    }
    assert_true(
        page_has(net, "/readyz",
                 " is stuck: node 4 is unreachable; start it, or check the network\n"));
    while (seen.count > 0) {
        for (uint32_t again = 0; again < 2; again++) {
            assert_reply(net,
                         admin_request(RPC_CLUSTER_CANCEL, seen.last.told.group, 0), 0,
                         " stays on nodes 1 2 3");
            net_run_ms(net, 1500); /* Until the group's leader has reported again. */
        }
        look(net, 1, &seen);
        assert_int_equal(seen.count, --lacks);
    }
    assert_int_equal(net_start(net, 4), 0);
    settle(net);
    assert_true(net->nodes[3].up);
    assert_keys(net);
    net_free(net);
}

static void moves_of_meta_and_disk_replacements_cannot_be_canceled(void **state)
{
    struct net *net = cluster_new(3, 3, 3);
    struct seen seen;

    (void)state;
    assert_refused(net, RPC_CLUSTER_CANCEL, 0, 0,
                   "r0 cannot be canceled, because meta follows");
    assert_refused(net, RPC_CLUSTER_CANCEL, GROUPS + 1, 0, "group 7 does not exist");
    lose_disk(net, 3);
    assert_done(net, RPC_CLUSTER_REPLACE, 3, 0);
    net_kill(net, 3);
    assert_refused(net, RPC_CLUSTER_CANCEL, 1, 0,
                   "r1 cannot be canceled, because it replaces a lost disk");
    /* The next disk is lost before the first is copied. */
    lose_disk(net, 2);
    assert_reply(
        net, admin_request(RPC_CLUSTER_REPLACE, 2, 0), KV_ENOLEADER,
        "node 1 reaches only 1 of 3 voters of meta and groups 1 to 6 (node 3 is "
        "catching up); run kvctl check, and start node 2 with its old disk or, if it "
        "is lost, see: kvctl help rescue");
    net_run_ms(net, MOVES_STUCK_MS);
    look(net, 1, &seen);
    assert_int_equal(seen.by_state[MOVE_STUCK], GROUPS + 1);
    assert_non_null(strstr(seen.last.why, "no leader"));
    net_free(net);
}

static void removes_several_nodes_as_the_dry_run_describes(void **state)
{
    struct net *net = cluster_new(5, 5, 3);
    struct rpc_request q = admin_request(RPC_CLUSTER_REMOVE, 5, 0);
    uint32_t held = replicas_on(net, 1, 4) + replicas_on(net, 1, 5);
    char words[64];

    (void)state;
    net_run_ms(net, 2000);
    q.options.has = RPC_OPT_BIT(RPC_OPT_others) | RPC_OPT_BIT(RPC_OPT_dry_run);
    q.options.dry_run = true;
    q.options.others = kv_bytes_str("4,3");
    assert_reply(
        net, q, KV_EBADREQUEST,
        "5 nodes for 3 replicas: no other node can take the replicas of nodes 3 4 5");
    q.options.others = kv_bytes_str("4,3,2,1");
    assert_reply(net, q, KV_EBADREQUEST, "would leave no voting node");
    q.options.others = kv_bytes_str("4,9");
    assert_reply(net, q, KV_EBADREQUEST, "node 9 does not exist");
    q.options.others = kv_bytes_str("4;3");
    assert_reply(net, q, KV_EBADREQUEST, "such as 3,4");
    q.options.others = kv_bytes_str("4,5,4");
    (void)snprintf(words, sizeof words, "moves %u of 18 replicas (%u %%, ", held,
                   100 * held / 18);
    assert_reply(net, q, 0, words);
    assert_int_equal(net->nodes[1].node->map.epoch, 1);
    q.options.dry_run = false;
    assert_reply(net, q, 0, "; do not stop nodes 4 5 until");
    assert_reply(net, q, 0, "nodes 4 5: already being removed");
    settle(net);
    assert_false(net->nodes[4].up || net->nodes[5].up);
    assert_keys(net);
    net_free(net);
}

static void set_w(struct net *net, uint32_t w)
{
    for (group_id g = 1; g <= GROUPS; g++) {
        struct rpc_request q = admin_request(RPC_CLUSTER_SET_W, g, 0);

        q.w = w;
        assert_reply(net, q, 0, "");
    }
    net_run_ms(net, 1500);
}

static void assert_w(struct net *net, uint32_t w, uint32_t voters)
{
    for (group_id g = 1; g <= GROUPS; g++) {
        const struct raft_config *c =
            group_config(node_group(net->nodes[net_leader(net, g)].node, g));

        assert_int_equal(raft_quorum_w(c), w);
        assert_int_equal(c->voters_count, voters);
    }
}

static void a_w_set_by_hand_is_not_guessed(void **state)
{
    struct net *net = cluster_new(5, 5, 3);
    struct rpc_request q = admin_request(RPC_CLUSTER_SET_REPLICAS, 0, 5);

    (void)state;
    set_w(net, 3);
    assert_reply(
        net, q, KV_EBADREQUEST,
        "W is explicitly set to 3 of 3 in groups 1 to 6; choose W for 5 replicas with "
        "--w majority | 3 | 4 | 5");
    q.w = 2;
    assert_reply(net, q, KV_EBADREQUEST, "W cannot be 2 with 5 replicas");
    q.w = 4;
    assert_reply(net, q, 0, "each group gets 5 replicas; 12 new replicas (");
    settle(net);
    assert_w(net, 4, 5);
    q.count = 3;
    q.w = 2;
    assert_reply(net, q, 0, "each group gets 3 replicas; 0 new replicas (0 B)");
    settle(net);
    assert_w(net, 2, 3);
    assert_keys(net);
    net_free(net);
}

/* An earlier attempt to change W is blocked too. */
static void disk_is_gone_unblocks_a_write_quorum_of_all_replicas(void **state)
{
    struct net *net = cluster_new(3, 3, 3);

    (void)state;
    for (uint32_t node = 3; node >= 2; node--) {
        struct rpc_request q = admin_request(RPC_CLUSTER_SET_W, 1, 0);
        struct net_answer a;

        set_w(net, 3);
        lose_disk(net, node);
        assert_int_not_equal(net_put(net, 1, "k0", "k0"), 0);
        q.w = 3;
        assert_int_not_equal(admin_send(net, q, &a), 0);
        assert_refused(net, RPC_CLUSTER_REPLACE, node, 0,
                       "W is 3 of 3 in groups 1 to 6");
        q = admin_request(RPC_CLUSTER_REPLACE, node, 0);
        q.options.has = RPC_OPT_BIT(RPC_OPT_disk_is_gone);
        q.options.disk_is_gone = true;
        assert_reply(net, q, 0, "new disk admitted");
        settle(net);
        assert_w(net, 3, 3);
        assert_int_equal(net_put(net, 1, "k0", "k0"), 0);
        assert_keys(net);
    }
    net_free(net);
}

static void a_node_that_each_write_needs_is_removed(void **state)
{
    struct net *net = cluster_new(4, 4, 3);
    struct rpc_request q = admin_request(RPC_CLUSTER_REMOVE, 4, 0);

    (void)state;
    set_w(net, 3);
    q.options.has = RPC_OPT_BIT(RPC_OPT_disk_is_gone);
    q.options.disk_is_gone = true;
    assert_reply(net, q, KV_EBADREQUEST, "node 4 is up");
    net_kill(net, 4);
    net_run_ms(net, 3000);
    assert_refused(net, RPC_CLUSTER_REMOVE, 4, 0, "kvctl node remove 4 --disk-is-gone");
    assert_reply(net, q, 0, "moves ");
    assert_int_equal(net_start(net, 4), 0); /* The operator was wrong. */
    settle(net);
    assert_false(net->nodes[4].up);
    assert_w(net, 3, 3);
    assert_keys(net);
    net_free(net);
}

static struct rpc_request disk_is_gone(struct rpc_request q)
{
    q.options.has |= RPC_OPT_BIT(RPC_OPT_disk_is_gone);
    q.options.disk_is_gone = true;
    return q;
}

/* Does the newest replica of node 3 vote in a data group? */
static bool is_partly_replaced(struct net *net, void *ctx)
{
    const struct node *n = net->nodes[1].node;
    const struct map_node *m = map_node_find(&n->map, 3);

    (void)ctx;
    for (group_id g = 1; g <= GROUPS; g++) {
        const struct group *here = node_group(n, g);

        if (here != NULL &&
            m->incarnation == net->nodes[3].node->identity.incarnation &&
            members_list_has(group_config(here)->voters,
                             group_config(here)->voters_count, m->meta)) {
            return true;
        }
    }
    return false;
}

/* Runs one step of a row of lost_disks_are_remembered(); node 3 is the subject. */
static void lost_disk_step(struct net *net, char step)
{
    struct rpc_request q = admin_request(RPC_CLUSTER_REPLACE_WITH, 3, 0);
    struct net_answer a;

    switch (step) {
    case 'k': /* Its disk is lost. */
        net_kill(net, 3);
        net_wipe(net, 3);
        break;
    case 't': /* It is replaced at a mistyped address, */
        q.value = kv_bytes_str("typo:1003");
        assert_reply(net, disk_is_gone(q), 0, "3.");
        break;
    case 'w': /* at the right address, */
        assert_reply(net, disk_is_gone(q), 0, "3.");
        break;
    case 'j': /* and the new machine starts. */
        start_joining(net, 3, SECRET + 3, 2);
        break;
    case 'd': /* An empty disk replaces it in place. */
        assert_int_equal(net_start(net, 3), 0);
        net_run_ms(net, 2000);
        assert_reply(net, disk_is_gone(admin_request(RPC_CLUSTER_REPLACE, 3, 0)), 0,
                     "admitted");
        return;
    case 'p': /* Some groups, but not all, replace the lost replica. */
        assert_true(net_run_until(net, is_partly_replaced, NULL, 20000));
        return;
    case 'l': /* It begins to leave. */
        assert_done(net, RPC_CLUSTER_REMOVE, 3, 0);
        return;
    case 'x':
        assert_reply(net, disk_is_gone(admin_request(RPC_CLUSTER_REMOVE, 3, 0)), 0, "");
        return;
    case 'c': /* Groups that still count on a lost disk refuse this. */
        for (group_id g = 1; g <= GROUPS; g++) {
            (void)admin_call(net, RPC_CLUSTER_CANCEL, g, 0, &a);
        }
        break;
    default: /* The other nodes restart. */
        assert_int_equal(step, 'r');
        for (uint32_t id = 1; id <= net->nodes_count; id += id == 2 ? 2 : 1) {
            net_kill(net, id);
            assert_int_equal(net_start(net, id), 0);
        }
    }
    net_run_ms(net, 4000);
}

/* With W = 3, a group that waits for a lost replica blocks permanently. */
static void lost_disks_are_remembered(void **state)
{
    static const struct {
        uint32_t nodes;
        const char *steps;
    } rows[] = {
        {3, "ktwrj"},    {3, "ktwtwcrj"},  {3, "kdpkdr"},
        {3, "kdpktwrj"}, {4, "ktxr"},      {4, "kdpkxr"},
        {4, "lkxr"},     {3, "kdpkdpkdr"}, {3, "kdrkdrkdrkdrkdr"},
    };

    (void)state;
    step_size_set(3); /* Groups move two at a time. */
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net *net = cluster_new(rows[i].nodes, rows[i].nodes, 3);

        print_message("# %s\n", rows[i].steps);
        set_w(net, 3);
        for (const char *step = rows[i].steps; *step != '\0'; step++) {
            lost_disk_step(net, *step);
        }
        settle(net);
        assert_w(net, 3, 3);
        assert_int_equal(net_put(net, 1, "k0", "k0"), 0);
        assert_keys(net);
        net_free(net);
    }
    step_size_set(0);
}

static void a_group_that_was_left_short_is_counted_and_made_whole(void **state)
{
    struct net *net = cluster_new(4, 4, 3);
    group_id group = 1;

    (void)state;
    while (node_replica_on(net->nodes[1].node, group, 4) != 0) {
        group++;
    }
    net_kill(net, 4);
    net_run_ms(net, 3000);
    assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, 4);
    assert_reply(net, admin_request(RPC_CLUSTER_CANCEL, group, 0), 0,
                 "to resume, run: kvctl cluster set-replicas 4");
    assert_int_equal(net_start(net, 4), 0);
    settle(net);
    net_run_ms(net, 1500);
    assert_int_equal(moves_replicas_missing(net->nodes[1].node), 1);
    assert_reply(net, admin_request(RPC_CLUSTER_SET_REPLICAS, 0, 4), 0,
                 "each group gets 4 replicas; 1 new replicas (");
    settle(net);
    assert_w(net, 3, 4);
    net_free(net);
}

static void a_reader_replicates_every_group_and_never_votes(void **state)
{
    struct net *net = cluster_new(4, 3, 3);
    struct rpc_request q = admin_request(RPC_CLUSTER_ADD, 4, 0);
    struct net_answer a;

    (void)state;
    q.options.has = RPC_OPT_BIT(RPC_OPT_reader);
    q.options.reader = true;
    assert_reply(net, q, 0, "4.1f0c9a7b");
    start_joining(net, 4, SECRET + 4, 3);
    settle(net);
    assert_int_equal(replicas_on(net, 1, 4), 0);
    assert_w(net, 2, 3);
    assert_int_equal(group_config(node_group(net->nodes[1].node, 0))->voters_count, 3);
    assert_refused(net, RPC_CLUSTER_REMOVE, 3, 0, "3 nodes for 3 replicas");
    assert_int_equal(net_put(net, 4, "k1", "new"), 0);
    net_run_ms(net, 1000);

    net_isolate(net, 4, true); /* The node replies from local state. */
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("k1");
    q.options.level = RPC_STALE;
    q.options.has = RPC_OPT_BIT(RPC_OPT_level);
    assert_int_equal(net_call_once(net, 4, &q, &a), 0);
    assert_string_equal(a.value, "new");
    assert_int_equal(net_put(net, 1, "k1", "k1"), 0);
    net_isolate(net, 4, false);
    net_run_ms(net, 6000);
    q.options.level = RPC_QUORUM;
    assert_int_equal(net_call_once(net, 4, &q, &a), 0);
    assert_string_equal(a.value, "k1");

    assert_reply(net, admin_request(RPC_CLUSTER_REMOVE, 4, 0), 0,
                 "no replicas need to move");
    settle(net);
    assert_false(net->nodes[4].up);
    assert_keys(net);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_groups_at_a_time_are_copied_to_a_node),
        cmocka_unit_test(a_stuck_move_says_why_and_is_called_off),
        cmocka_unit_test(moves_of_meta_and_disk_replacements_cannot_be_canceled),
        cmocka_unit_test(removes_several_nodes_as_the_dry_run_describes),
        cmocka_unit_test(a_w_set_by_hand_is_not_guessed),
        cmocka_unit_test(disk_is_gone_unblocks_a_write_quorum_of_all_replicas),
        cmocka_unit_test(a_node_that_each_write_needs_is_removed),
        cmocka_unit_test(lost_disks_are_remembered),
        cmocka_unit_test(a_group_that_was_left_short_is_counted_and_made_whole),
        cmocka_unit_test(a_reader_replicates_every_group_and_never_votes),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/moves", tests, NULL, NULL);
}
