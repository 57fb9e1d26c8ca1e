/* tests/server/recovery/test_standalone.c - a node that bootstraps alone, and the
 * members of another cluster that dial it. */
#include "rpc/feature_level.h"
#include "server/admin/readiness.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/standalone.h"
#include "server/peer/peers_parts.h"
#include "tests/lib/node_admin_fixture.h"

enum {
    WAIT_MS = 500,
    OTHER_CLUSTER = 77
};

static void the_verdict_follows_from_the_facts(void **state)
{
    static const struct {
        struct standalone_facts facts;
        enum standalone_verdict verdict;
    } rows[] = {
        {{0}, STANDALONE_BLANK},
        {{.was_accepted = true}, STANDALONE_BLANK},
        {{.has_peer_flags = true}, STANDALONE_IGNORE},
        {{.is_formed = true}, STANDALONE_UNDECIDED},
        {{.is_formed = true, .is_map_current = true}, STANDALONE_DISPLACED},
        {{.is_formed = true, .was_accepted = true}, STANDALONE_DISPLACED},
        /* Flags are ignored after the first start. */
        {{.is_formed = true, .has_peer_flags = true, .is_map_current = true},
         STANDALONE_DISPLACED},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(standalone_decide(&rows[i].facts), rows[i].verdict);
        for (int exemption = 0; exemption < 3; exemption++) {
            struct standalone_facts facts = rows[i].facts;

            facts.has_had_peers = exemption == 0;
            facts.is_restored = exemption == 1;
            facts.is_confirmed = exemption == 2;
            assert_int_equal(standalone_decide(&facts), STANDALONE_IGNORE);
        }
    }
}

/* ---- helpers ---- */

static void start(struct net *net, uint32_t id)
{
    assert_int_equal(net_start(net, id), 0);
}

static void restart(struct net *net, uint32_t id)
{
    net_kill(net, id);
    start(net, id);
}

static struct net *grown_cluster(void)
{
    struct net *net = cluster_new(3, 1, 1);

    net->nodes[1].config.alone_wait_ms = WAIT_MS;
    for (uint32_t id = 2; id <= 3; id++) {
        assert_done(net, RPC_CLUSTER_ADD, id, 0);
        start_joining(net, id, SECRET + id, 1);
        settle(net);
    }
    assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, 3);
    settle(net);
    return net;
}

static void first_disk_lose(struct net *net)
{
    net_kill(net, 1);
    net_wipe(net, 1);
}

static void first_disk_replace(struct net *net)
{
    struct rpc_request q = admin_request(RPC_CLUSTER_REPLACE, 1, 0);
    struct net_answer a;

    net_run_ms(net, 3000);
    assert_int_equal(net_call_once(net, 2, &q, &a), 0);
    settle(net);
    assert_keys(net);
}

/* Sends node `at` a HELLO from node 9 of another cluster. */
static void dial_at(struct net *net, uint32_t at, uint32_t to, uint16_t flags)
{
    struct peer_head head = {.kind = PEER_HELLO,
                             .flags = flags,
                             .cluster = OTHER_CLUSTER,
                             .from = 9,
                             .to = to,
                             .incarnation = 5,
                             .boot_nonce = 5};
    struct peer_hello hello = {.host = "other",
                               .client_port = 8,
                               .peer_port = 9,
                               .level_min = 1,
                               .level_max = LEVEL_NEWEST};
    struct buf b;
    size_t mark;

    buf_init(&b, 4096);
    mark = peer_frame_begin(&b, &head);
    peer_hello_encode(&b, &hello);
    assert_int_equal(peer_frame_end(&b, mark), 0);
    net_raw_send(net, net_raw_open(net, at), buf_bytes(&b));
    buf_close(&b);
}

static void dial(struct net *net, uint32_t to, uint16_t flags)
{
    dial_at(net, 1, to, flags);
}

static void claim(struct net *net)
{
    dial(net, 1, PEERS_FLAG_FORMED);
    net_run_ms(net, 2000);
}

static void assert_serves(struct net *net)
{
    struct readiness readiness;

    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    assert_true(readiness_get(net->nodes[1].node, &readiness));
}

static void assert_refuses(struct net *net)
{
    struct readiness readiness;
    const struct node *n = net->nodes[1].node;

    for (enum rpc_method m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        enum rpc_kind kind = rpc_method_kind(m);
        struct rpc_request q;

        if (kind != RPC_KIND_NODE && kind != RPC_KIND_GROUP && kind != RPC_KIND_PART) {
            net_request_of(&q, m);
            assert_reply(net, q, KV_ENOLEADER, "kvctl node replace 1");
        }
    }
    assert_non_null(strstr(serving_text(n), "--standalone"));
    assert_int_equal(bootstrap_cluster_for_clients(n), 0);
    assert_false(readiness_get(n, &readiness));
}

static void confirm(struct net *net)
{
    net_kill(net, 1);
    assert_int_equal(standalone_confirm(mem_store_base(net->nodes[1].store)), 0);
    start(net, 1);
}

/* ---- the first node of a cluster loses its disk ---- */

static void it_waits_to_be_replaced_whenever_it_starts(void **state)
{
    struct net *net = grown_cluster();

    (void)state;
    for (uint32_t down_ms = 0; down_ms < 1500; down_ms += 70) {
        first_disk_lose(net);
        net_run_ms(net, down_ms);
        start(net, 1);
        net_run_ms(net, 2 * WAIT_MS);
        assert_true(bootstrap_is_blank(net->nodes[1].node));
    }
    assert_refuses(net);

    net_isolate(net, 1, true);
    restart(net, 1);
    net_run_ms(net, 4 * WAIT_MS);
    assert_refuses(net);

    net_isolate(net, 1, false);
    first_disk_replace(net);
    restart(net, 1); /* The stored claim has ended with the admission. */
    net_run_ms(net, 3000);
    assert_serves(net);
    net_free(net);
}

/* Node 3 bootstraps alone and adds nodes 1 and 2, whose ids are lower. */
static struct net *cluster_grown_downward(void)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 1, .replicas = 1});
    const struct node_address first = net->nodes[3].config.nodes[2];

    net->nodes[3].config.nodes[0] = first;
    net->nodes[3].config.nodes_count = 1;
    net->nodes[3].config.alone_wait_ms = WAIT_MS;
    start(net, 3);
    net_run_ms(net, 3000);
    for (uint32_t id = 1; id <= 2; id++) {
        struct node_config *c = &net->nodes[id].config;
        struct rpc_request q = admin_request(RPC_CLUSTER_ADD, id, 0);
        char address[32];

        /* Node 3 dials, so this must imply the right peer port. */
        snprintf(address, sizeof address, "node%u:%u", id, NET_PEER_PORT + id - 1);
        q.value = kv_bytes_str(address);
        assert_reply(net, q, 0, "");
        c->nodes[0] = c->nodes[id - 1];
        c->nodes[1] = first;
        c->nodes_count = 2;
        c->join = SECRET + id;
        start(net, id);
        settle(net);
    }
    return net;
}

static void it_waits_also_if_all_members_have_lower_ids(void **state)
{
    struct net *net = cluster_grown_downward();

    (void)state;
    for (uint32_t down_ms = 0; down_ms < 3000; down_ms += 130) {
        net_kill(net, 3);
        net_wipe(net, 3);
        net_run_ms(net, down_ms);
        start(net, 3);
        net_run_ms(net, 2 * WAIT_MS);
        assert_true(bootstrap_is_blank(net->nodes[3].node));
    }
    net_free(net);
}

static void it_stops_when_the_members_reach_it_later(void **state)
{
    struct net *net = grown_cluster();
    struct net_client *client;

    (void)state;
    first_disk_lose(net);
    net_isolate(net, 1, true);
    start(net, 1);
    net_run_ms(net, 4 * WAIT_MS);
    assert_serves(net);
    client = net_connect(net, 1);

    net_isolate(net, 1, false);
    net_run_ms(net, 3000);
    assert_false(client->open);
    assert_refuses(net);
    assert_int_equal(net_lines(net, "serving=no"), 1);

    net_isolate(net, 1, true);
    restart(net, 1);
    assert_refuses(net);
    net_run_ms(net, 3000);
    assert_refuses(net);

    net_isolate(net, 1, false);
    assert_non_null(strstr(serving_text(net->nodes[1].node), "cluster-state existing"));
    first_disk_lose(net);
    net->nodes[1].config.never_bootstraps = true;
    start(net, 1);
    first_disk_replace(net);
    net_free(net);
}

static void members_know_whose_flags_would_bootstrap_alone(void **state)
{
    struct net *net = grown_cluster();

    (void)state;
    for (int is_fixed = 0; is_fixed <= 1; is_fixed++) {
        for (uint32_t at = 1; at <= 3; at++) {
            for (uint32_t id = 1; id <= 3; id++) {
                assert_int_equal(peers_bootstraps_alone(net->nodes[at].node, id),
                                 id == 1 && !is_fixed);
            }
        }
        net->nodes[1].config.never_bootstraps = true;
        restart(net, 1);
        settle(net);
    }
    net_free(net);
}

/* ---- single nodes ---- */

static void the_wait_delays_only_the_first_start(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});

    (void)state;
    net->nodes[1].config.alone_wait_ms = WAIT_MS;
    start(net, 1);
    net_run_ms(net, WAIT_MS - 20);
    assert_int_equal(net->nodes[1].node->phase, NODE_FORMING);
    net_run_ms(net, 40);
    assert_int_equal(net->nodes[1].node->phase, NODE_RUNNING);
    restart(net, 1);
    assert_int_equal(net->nodes[1].node->phase, NODE_RUNNING);
    net_free(net);
}

static void a_claim_at_any_moment_of_the_first_start_counts(void **state)
{
    (void)state;
    for (uint32_t us = 0; us < 30000; us += 700) {
        struct net *net =
            net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});

        net->nodes[1].config.alone_wait_ms = 5;
        start(net, 1);
        net_run_us(net, us);
        claim(net);
        assert_int_equal(net_put(net, 1, "a", "1"), KV_ENOLEADER);
        confirm(net);
        claim(net);
        assert_serves(net);
        net_free(net);
    }
}

static void a_confirmation_brings_the_data_back(void **state)
{
    struct net *net = cluster_new(1, 1, 1);

    (void)state;
    claim(net);
    assert_refuses(net);
    confirm(net);
    claim(net);
    assert_keys(net);
    net_free(net);
}

static void a_full_disk_only_postpones_storing_the_claim(void **state)
{
    struct net *net = cluster_new(1, 1, 1);

    (void)state;
    net->notes_fail = true;
    claim(net);
    assert_refuses(net);
    net->notes_fail = false;
    net_run_ms(net, 1000);
    restart(net, 1);
    assert_refuses(net);
    net_free(net);
}

static void other_dials_are_no_claims(void **state)
{
    struct net *net = cluster_new(1, 1, 1);

    (void)state;
    dial(net, 2, PEERS_FLAG_FORMED); /* The address was that of another id. */
    dial(net, 0, PEERS_FLAG_FORMED);
    dial(net, 1, 0); /* The sender is in no cluster. */
    dial(net, 1, PEERS_FLAG_JOIN);
    dial(net, 1, PEERS_FLAG_FORMED | PEERS_FLAG_REFUSED);
    net_run_ms(net, 2000);
    assert_serves(net);
    net_free(net);
}

/* The claim also arrives right after a restart, when the map is still in the log. */
static void assert_ignores_claims(struct net *net)
{
    claim(net);
    assert_serves(net);
    restart(net, 1);
    claim(net);
    net_run_ms(net, 2000);
    assert_serves(net);
    assert_int_equal(net_lines(net, "serving=no"), 0);
    net_free(net);
}

static void no_claim_stops_a_cluster_of_several_nodes(void **state)
{
    (void)state;
    assert_ignores_claims(cluster_new(3, 3, 3));
    assert_ignores_claims(grown_cluster());
}

static void no_claim_stops_a_cluster_that_has_shrunk_to_one_node(void **state)
{
    struct net *net = cluster_grown_downward();

    (void)state;
    for (uint32_t id = 1; id <= 2; id++) {
        assert_done(net, RPC_CLUSTER_REMOVE, id, 0);
        settle(net);
    }
    dial_at(net, 3, 3, PEERS_FLAG_FORMED);
    net_run_ms(net, 2000);
    assert_int_equal(net_put(net, 3, "a", "1"), 0);
    net_free(net);
}

static void no_claim_stops_a_restored_or_cloned_node(void **state)
{
    struct net *net = cluster_new(1, 1, 1);
    struct rpc_request note = admin_request(RPC_CLUSTER_NOTE, 0, 0);
    uint64_t id;

    (void)state;
    note.value = kv_bytes_str("restore");
    note.token = 1;
    assert_reply(net, note, 0, "recorded");
    assert_ignores_claims(net);

    net = cluster_new(1, 1, 1);
    net_kill(net, 1);
    assert_int_equal(bootstrap_clone(mem_store_base(net->nodes[1].store), "b", 3, &id),
                     0);
    start(net, 1);
    net_run_ms(net, 5000);
    assert_ignores_claims(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_verdict_follows_from_the_facts),
        cmocka_unit_test(it_waits_to_be_replaced_whenever_it_starts),
        cmocka_unit_test(it_waits_also_if_all_members_have_lower_ids),
        cmocka_unit_test(it_stops_when_the_members_reach_it_later),
        cmocka_unit_test(members_know_whose_flags_would_bootstrap_alone),
        cmocka_unit_test(the_wait_delays_only_the_first_start),
        cmocka_unit_test(a_claim_at_any_moment_of_the_first_start_counts),
        cmocka_unit_test(a_confirmation_brings_the_data_back),
        cmocka_unit_test(a_full_disk_only_postpones_storing_the_claim),
        cmocka_unit_test(other_dials_are_no_claims),
        cmocka_unit_test(no_claim_stops_a_cluster_of_several_nodes),
        cmocka_unit_test(no_claim_stops_a_cluster_that_has_shrunk_to_one_node),
        cmocka_unit_test(no_claim_stops_a_restored_or_cloned_node),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/standalone", tests, NULL, NULL);
}
