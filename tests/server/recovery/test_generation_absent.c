/* tests/server/recovery/test_generation_absent.c - whole clusters with a trusted copy
 * and an absent voter.
 * Tier: long */
#include "rpc/feature_level.h"
#include "server/recovery/generation.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/generation_fixture.h"
#include "tests/lib/node_admin_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

static void trust_begins_a_generation_only_if_it_is_needed(void **state)
{
    static const struct {
        const char *all, *copied, *absent, *running;
        bool begins;
    } rows[] = {
        {"123", "123", "", "123", false},   {"123", "1", "", "123", false},
        {"123", "1", "3", "12", true},      {"12345", "3", "45", "123", true},
        {"12345", "12", "5", "1234", true}, {"123", "", "3", "12", false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t count = (uint32_t)strlen(rows[i].all);
        uint64_t rev;

        net = cluster_new(count, count, count);
        marks(true, "old");
        snapshot(rows[i].copied);
        rev = rev_of(1);
        stop(rows[i].all);
        restore(rows[i].copied, false);
        trust(rows[i].copied);
        start(rows[i].running);
        net_run_ms(net, 4000);
        assert_serves(rows[i].running, "old");
        assert_int_equal(generation_is_in_use(net->nodes[1].node), rows[i].begins);
        assert_int_equal(rev_of(1) - rev > 100000, rows[i].begins);
        start(rows[i].absent);
        assert_serves(rows[i].all, "again");
        cluster_free();
    }
}

static bool is_suspected(uint32_t id)
{
    return rollback_detect_is_suspected(net->nodes[id].node);
}

static void assert_no_generation(const char *nodes)
{
    EACH(id, nodes)
    {
        assert_false(generation_is_in_use(net->nodes[id].node));
    }
}

static void trusted_copy_start(const char *copied)
{
    restore(copied, false);
    trust(copied);
    start(copied);
}

static void disk_replace(uint32_t id)
{
    net_wipe(net, id);
    assert_int_equal(net_start(net, id), 0);
    net_run_ms(net, 3000);
    assert_done(net, RPC_CLUSTER_REPLACE, id, 0);
}

/* Nodes 1, 4 and 5 acknowledge a value. Node 5 is lost, and node 1 forgets it. */
static void intact_majority_begin(void)
{
    net = cluster_new(5, 5, 5);
    marks(true, "old");
    snapshot("1");
    stop("23");
    net_run_ms(net, 5000);
    marks(true, "new");
    stop("145");
    trusted_copy_start("1");
    start("23");
    net_run_ms(net, 2000);
    start("4");
    net_run_ms(net, 20000);
    marks(false, "new");
    marks(true, "newer");
    assert_true(is_suspected(1));
    assert_no_generation("1234");
}

static void a_copy_beside_an_intact_majority_votes_when_no_voter_is_absent(void **state)
{
    (void)state;
    for (uint32_t row = 0; row < 3; row++) {
        intact_majority_begin();
        if (row == 0) {
            start("5");
        } else if (row == 1) {
            disk_replace(5);
        } else {
            assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, 3);
            assert_done(net, RPC_CLUSTER_REMOVE, 5, 0);
        }
        net_run_ms(net, 30000);
        assert_serves(row < 2 ? "12345" : "1234", "newer");
        /* Each quorum now needs node 1 or tolerates the loss. */
        stop(row < 2 ? "23" : "2");
        net_run_ms(net, 15000);
        marks(true, "voted");
        assert_no_generation("14");
        cluster_free();
    }
}

static void the_later_loss_of_the_intact_majority_begins_a_generation(void **state)
{
    (void)state;
    for (uint32_t row = 0; row < 2; row++) {
        uint64_t rev;

        intact_majority_begin();
        rev = rev_of(1);
        net_run_ms(net, 60000); /* The groups become idle. */
        stop("4");
        if (row == 1) {
            trust("1");
            start("1");
        }
        net_run_ms(net, 15000);
        assert_true(generation_is_in_use(net->nodes[1].node));
        assert_serves("123", "newer");
        assert_true(rev_of(1) - rev > 100000);
        cluster_free();
    }
}

static void a_restart_of_an_intact_node_begins_no_generation(void **state)
{
    (void)state;
    intact_majority_begin();
    for (uint64_t down_ms = 2000; down_ms <= 8000; down_ms += 6000) {
        stop("4");
        net_run_ms(net, down_ms);
        start("4");
        net_run_ms(net, 20000);
        marks(false, "newer");
        assert_no_generation("1234");
    }
    cluster_free();
}

/* Such a leader would append to a log that the other nodes are comparing. */
static bool a_held_node_leads(struct net *of, void *ctx)
{
    (void)ctx;
    for (uint32_t id = 1; id <= of->nodes_count; id++) {
        const struct node *n = of->nodes[id].node;

        if (!of->nodes[id].up || !serving_waits_for(n, SERVING_GENERATION)) {
            continue;
        }
        for (group_id group = 0; group < n->groups_end; group++) {
            if (node_group(n, group) != NULL && group_is_leader(node_group(n, group))) {
                return true;
            }
        }
    }
    return false;
}

/* Most members are intact, but only one of the group's voters is. */
static void one_group_without_an_intact_majority_begins_a_generation(void **state)
{
    char voters[3][2] = {""}, present[6] = "";
    uint32_t count = 0;
    uint64_t rev;

    (void)state;
    cluster_begin(5, 5);
    for (uint32_t id = 5; id >= 1; id--) {
        if (node_group(net->nodes[id].node, 1) != NULL) {
            voters[count++][0] = (char)('0' + id);
        }
        if (voters[0][0] != (char)('0' + id)) {
            present[strlen(present)] = (char)('0' + id);
        }
    }
    snapshot(voters[1]);
    marks(true, "new");
    net_run_ms(net, 1000);
    rev = group_rev(node_group(net->nodes[voters[2][0] - '0'].node, 1));
    stop(voters[0]);
    trusted_copy_start(voters[1]);
    assert_false(net_run_until(net, a_held_node_leads, NULL, 10000));
    assert_serves(present, "new");
    assert_true(group_rev(node_group(net->nodes[voters[2][0] - '0'].node, 1)) - rev >
                100000);
    start(voters[0]);
    assert_serves("12345", "again");
    cluster_free();
}

static bool node_2_is_held(struct net *of, void *ctx)
{
    (void)ctx;
    return serving_waits_for(of->nodes[2].node, SERVING_GENERATION);
}

static struct raft_pos log_end(uint32_t id, group_id group)
{
    struct raft_status status;

    group_raft_status(node_group(net->nodes[id].node, group), &status);
    return status.last;
}

/* Returns a key of a group that node 2 leads. */
static const char *key_led_by_node_2(void)
{
    static char key[2];

    for (key[0] = 'a'; net_leader(net, net_group_of(net, key)) != 2; key[0]++) {
        assert_true(key[0] < 'z');
    }
    return key;
}

static void put_send(uint32_t id, const char *key)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = q.value = kv_bytes_str(key);
    (void)net_ask(net, net_connect(net, id), &q);
}

/* A held node describes its logs from the store, which lacks a write in flight. */
static void a_held_node_reports_its_logs_after_their_last_write(void **state)
{
    struct raft_pos end;
    const char *key;
    group_id group;

    (void)state;
    cluster_begin(3, 3);
    snapshot("1");
    key = key_led_by_node_2();
    group = net_group_of(net, key);
    stop("13");
    net_hang(net, 2, true);
    put_send(2, key);
    net_run_ms(net, 10);
    end = log_end(2, group);
    trusted_copy_start("1");
    assert_true(net_run_until(net, node_2_is_held, NULL, 20000));
    net_run_ms(net, 2000);
    net_hang(net, 2, false);
    assert_serves("12", "old");
    assert_int_equal(generation_floor(net->nodes[1].node, group).last.index, end.index);
    cluster_free();
}

/* The copy predates the replacement or not, and the new disk is up or not. */
static void a_lost_disk_that_still_votes_is_absent(void **state)
{
    (void)state;
    for (uint32_t row = 0; row < 4; row++) {
        cluster_begin(3, 3);
        snapshot("1");
        stop("3");
        net_run_ms(net, 3000);
        disk_replace(3);
        stop("3");
        marks(true, "new");
        snapshot((row & 1) != 0 ? "1" : "");
        trusted_copy_start("1");
        start((row & 2) != 0 ? "3" : "");
        net_run_ms(net, 20000);
        assert_true(generation_is_in_use(net->nodes[1].node));
        marks(false, "new");
        start((row & 2) != 0 ? "" : "3");
        settle(net);
        assert_serves("123", "new");
        stop("2");
        assert_serves("13", "again");
        cluster_free();
    }
}

/* The copy is restored at any step of the replacement, also in joint consensus. */
static void a_replacement_finishes_and_begins_no_generation(void **state)
{
    (void)state;
    for (uint32_t row = 0; row < 20; row++) {
        if (!fault_sample_has(row)) {
            continue;
        }
        net = cluster_new(5, 5, 5);
        marks(true, "old");
        snapshot("1");
        stop("5");
        net_run_ms(net, 3000);
        marks(true, "new");
        disk_replace(5);
        net_run_ms(net, (uint64_t)row * row * 10);
        trusted_copy_start("1");
        net_run_ms(net, 20000);
        settle(net);
        assert_serves("12345", "new");
        assert_no_generation("12345");
        cluster_free();
    }
}

/* The lost node's groups move to the copy, which votes once they have dropped it. */
static void a_lost_node_can_be_removed_while_the_copy_waits(void **state)
{
    uint32_t lost = 6;

    (void)state;
    net = cluster_new(6, 6, 5);
    marks(true, "old");
    snapshot("1");
    stop("6");
    trusted_copy_start("1");
    net_run_ms(net, 15000);
    assert_true(is_suspected(1));
    assert_done(net, RPC_CLUSTER_REMOVE, lost, 0);
    assert_true(net_run_until(net, is_forgotten, &lost, 60000));
    assert_serves("12345", "old");
    assert_no_generation("12345");
    cluster_free();
}

/* Without node 4, a majority of `meta` would need the copy or the absent node. */
static void a_removal_waits_if_it_needs_the_vote_of_a_copy(void **state)
{
    uint32_t leaving = 4;

    (void)state;
    cluster_begin(5, 5);
    snapshot("1");
    stop("1");
    start("1");
    net_run_ms(net, 3000);
    stop("5");
    revert("1"); /* It already runs when the others detect the rollback. */
    start("1");
    net_run_ms(net, 10000);
    assert_true(is_suspected(1));
    assert_done(net, RPC_CLUSTER_REMOVE, leaving, 0);
    net_run_ms(net, 20000);
    assert_int_not_equal(net_leader(net, NODE_META_GROUP), 0);
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, 3600000);
    start("5");
    assert_true(net_run_until(net, is_forgotten, &leaving, 60000));
    cluster_free();
}

static void group_add(void)
{
    char ids[16];

    (void)snprintf(ids, sizeof ids, "1-%u", GROUPS + 1);
    reshard_start(net, ids);
}

/* Node 1 gets no Raft message after it has opened the new group. */
static bool starves_node_1(struct net *of, const struct peer_frame *frame)
{
    return frame->head.kind == PEER_RAFT && frame->head.to == 1 &&
           node_group(of->nodes[1].node, GROUPS + 1) != NULL;
}

static void a_copy_with_an_empty_log_of_a_new_group_needs_no_command(void **state)
{
    struct raft_status status;

    (void)state;
    cluster_begin(3, 3);
    net->hold = starves_node_1;
    group_add();
    net_run_ms(net, 3000);
    snapshot("12");
    group_raft_status(node_group(net->nodes[1].node, GROUPS + 1), &status);
    assert_int_equal(status.last.index, 0);
    assert_int_not_equal(net_leader(net, GROUPS + 1), 0);
    restore("12", false);
    net->hold = NULL;
    net_release(net);
    start("12");
    assert_serves("123", "old");
    assert_no_generation("123");
    cluster_free();
}

static void copies_from_before_a_group_wait_for_trust_and_say_so(void **state)
{
    (void)state;
    cluster_begin(3, 3);
    snapshot("12");
    group_add();
    net_run_ms(net, 10000);
    marks(true, "new");
    net_run_ms(net, 1000);
    restore("12", false);
    start("12");
    assert_waits(1, "a copy predates a group or a change of its voters");
    assert_waits(2, "stop each waiting node, run kvd --trusted");
    assert_null(strstr(serving_text(net->nodes[1].node), "start all nodes"));
    trust("12");
    start("12");
    net_run_ms(net, 20000);
    assert_serves("123", "new");
    cluster_free();
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(trust_begins_a_generation_only_if_it_is_needed),
        cmocka_unit_test(
            a_copy_beside_an_intact_majority_votes_when_no_voter_is_absent),
        cmocka_unit_test(the_later_loss_of_the_intact_majority_begins_a_generation),
        cmocka_unit_test(a_restart_of_an_intact_node_begins_no_generation),
        cmocka_unit_test(one_group_without_an_intact_majority_begins_a_generation),
        cmocka_unit_test(a_held_node_reports_its_logs_after_their_last_write),
        cmocka_unit_test(a_lost_disk_that_still_votes_is_absent),
        cmocka_unit_test(a_replacement_finishes_and_begins_no_generation),
        cmocka_unit_test(a_lost_node_can_be_removed_while_the_copy_waits),
        cmocka_unit_test(a_removal_waits_if_it_needs_the_vote_of_a_copy),
        cmocka_unit_test(a_copy_with_an_empty_log_of_a_new_group_needs_no_command),
        cmocka_unit_test(copies_from_before_a_group_wait_for_trust_and_say_so),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/generation_absent", tests, NULL, NULL);
}
