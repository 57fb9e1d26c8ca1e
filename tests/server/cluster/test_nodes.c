/* tests/server/cluster/test_nodes.c - adding and removing nodes while the cluster
 * serves requests.
 * Tier: ci */
#include "common/util/address.h"
#include "rpc/feature_level.h"
#include "server/admin/readiness.h"
#include "server/admin/ignored.h"
#include "server/recovery/standalone.h"
#include "server/cluster/bootstrap.h"
#include "server/peer/peers_parts.h"
#include "tests/lib/node_admin_fixture.h"

/* ---- adding and removing ---- */

static void a_node_is_added_and_takes_its_share(void **state)
{
    struct net *net = cluster_new(5, 3, 3);

    (void)state;
    assert_done(net, RPC_CLUSTER_ADD, 4, 0);
    assert_done(net, RPC_CLUSTER_ADD, 4, 0); /* Idempotent. */
    start_joining(net, 4, SECRET, 3);        /* With the wrong secret. */
    net_run_ms(net, 3000);
    assert_int_equal(net->nodes[4].node->phase, NODE_FORMING);
    net_kill(net, 4);
    start_joining(net, 4, SECRET + 4, 2);
    settle(net);
    assert_in_range(replicas_on(net, 1, 4), 4, 5); /* A quarter of 18. */
    assert_keys(net);

    assert_done(net, RPC_CLUSTER_ADD, 5, 0);
    start_joining(net, 5, SECRET + 5, 2);
    settle(net);
    assert_in_range(replicas_on(net, 1, 5), 3, 4);
    assert_keys(net);
    net_free(net);
}

static bool meta_is_led_by(struct net *net, void *ctx)
{
    uint32_t node = *(uint32_t *)ctx;
    uint32_t leader = net_leader(net, NODE_META_GROUP);

    if (leader != 0 && leader != node) {
        struct node *n = net->nodes[leader].node;

        (void)!group_transfer(node_group(n, NODE_META_GROUP), node);
        node_group_touch(n, NODE_META_GROUP);
        net_run_ms(net, 500);
    }
    return leader == node;
}

/* Their flags have nothing in common. */
static void bootstrap_nodes_and_newcomers_replace_each_other(void **state)
{
    static const struct {
        uint32_t lost, leader;
    } rows[] = {{3, 4}, {4, 1}, {1, 4}, {4, 3}};
    struct net *net = cluster_new(4, 3, 3);

    (void)state;
    assert_done(net, RPC_CLUSTER_ADD, 4, 0);
    start_joining(net, 4, SECRET + 4, 2);
    settle(net);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t leader = rows[i].leader;
        struct rpc_request q = admin_request(RPC_CLUSTER_REPLACE, rows[i].lost, 0);
        struct net_answer a;

        assert_true(net_run_until(net, meta_is_led_by, &leader, 20000));
        net_kill(net, rows[i].lost);
        net_wipe(net, rows[i].lost);
        assert_int_equal(net_start(net, rows[i].lost), 0);
        net_run_ms(net, 5000);
        if (net_call_once(net, leader, &q, &a) != 0) {
            fail_msg("row %zu: %s", i, a.text);
        }
        settle(net);
        assert_keys(net);
    }
    net_free(net);
}

/* The other initial nodes were removed, and also restart with empty data
 * directories. */
static void an_empty_bootstrap_node_forms_no_second_cluster(void **state)
{
    struct net *net = cluster_new(5, 3, 3);
    uint64_t begin_us;
    struct net_answer a;
    struct rpc_request q;

    (void)state;
    for (uint32_t id = 4; id <= 5; id++) {
        assert_done(net, RPC_CLUSTER_ADD, id, 0);
        start_joining(net, id, SECRET + id, 2);
        settle(net);
        assert_done(net, RPC_CLUSTER_REMOVE, id - 2, 0);
        settle(net);
    }
    net_kill(net, 1);
    for (uint32_t id = 1; id <= 3; id++) {
        net_wipe(net, id);
        assert_int_equal(net_start(net, id), 0);
        net_run_ms(net, 3000);
    }
    assert_int_equal(net->nodes[1].node->phase, NODE_FORMING);
    begin_us = net->now_us;
    assert_reply(net, admin_request(RPC_CLUSTER_MAP, 0, 0), KV_ENOLEADER,
                 "kvctl node replace 1");
    assert_true(net->now_us - begin_us < 100000); /* Clients go on to the next node. */
    for (uint32_t id = 2; id <= 3; id++) {
        assert_int_equal(net->nodes[id].node->phase, NODE_FORMING);
        net_kill(net, id);
    }
    q = admin_request(RPC_CLUSTER_REPLACE, 1, 0);
    assert_int_equal(net_call_once(net, 4, &q, &a), 0);
    settle(net);
    assert_keys(net);
    net_free(net);
}

/* Repeating a completed change must not affect another node. */
static void a_repeated_change_affects_no_other_node(void **state)
{
    struct net *net = cluster_new(4, 3, 3);
    struct rpc_request add = admin_request(RPC_CLUSTER_ADD, 4, 0);

    (void)state;
    add.node = 0;
    assert_reply(net, add, 0, "4.1f0c9a7b");
    add.token++;
    assert_reply(net, add, 0, "4.1f0c9a7b");
    start_joining(net, 4, SECRET + 4, 2);
    settle(net);
    assert_reply(net, add, 0, "4");
    assert_reply(net, admin_request(RPC_CLUSTER_REPLACE_WITH, 4, 0), 0, "4");
    assert_int_equal(net->nodes[1].node->map.nodes_count, 4);
    assert_done(net, RPC_CLUSTER_REMOVE, 4, 0);
    settle(net);
    assert_int_not_equal(net_lines(net, "is=back"), 0); /* Not reported as damage. */
    assert_int_equal(net_lines(net, "is=state_lost"), 0);
    assert_reply(net, add, 0, "5.1f0c9a7c");
    assert_reply(net, admin_request(RPC_CLUSTER_REMOVE, 4, 0), 0,
                 "node 4: already removed");
    add.value = kv_bytes_str("node1:2000");
    assert_reply(net, add, KV_EBADREQUEST,
                 "node 1 already uses this port or the peer port");
    add.value = kv_bytes_str("0.0.0.0:7410");
    assert_reply(net, add, KV_EBADREQUEST, "a wildcard host is not reachable");
    net_free(net);
}

/* An admitted node needs time to connect, during which it looks like a lost one. */
static void repeating_a_change_while_the_node_joins_changes_nothing(void **state)
{
    static const struct {
        enum rpc_method method;
        uint32_t node, disk_ms;
    } rows[] = {{RPC_CLUSTER_REPLACE_WITH, 3, 1},
                {RPC_CLUSTER_REPLACE_WITH, 3, 250},
                {RPC_CLUSTER_REPLACE_WITH, 3, 2000},
                {RPC_CLUSTER_ADD, 4, 1}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t id = rows[i].node;
        struct net *net = cluster_new(id, 3, 3);
        struct rpc_request q = admin_request(rows[i].method, id, 0);

        if (rows[i].method == RPC_CLUSTER_REPLACE_WITH) {
            net_kill(net, id);
            net_wipe(net, id);
            net_run_ms(net, 3000);
        }
        assert_reply(net, q, 0, ".");
        net->disk_us = 1000 * rows[i].disk_ms;
        start_joining(net, id, q.token++, 2);
        for (int round = 0; round < 300; round++) {
            struct net_answer a;

            if (admin_send(net, q, &a) != 0) {
                fail_msg("row %zu: %s", i, a.text);
            }
            assert_int_not_equal(
                map_node_find(&net->nodes[1].node->map, id)->incarnation, q.token);
            net_run_ms(net, 10 + rows[i].disk_ms / 20);
        }
        net->disk_us = 1000;
        settle(net);
        assert_true(net->nodes[id].up);
        assert_keys(net);

        /* However long it is down, it returns with its disk. */
        net_kill(net, id);
        net_run_ms(net, 60000);
        assert_reply(net, q, KV_EBADREQUEST, "already");
        assert_int_equal(net_start(net, id), 0);
        settle(net);
        assert_true(net->nodes[id].up);

        /* If it is lost later, another disk can still replace it at that address. */
        net_kill(net, id);
        net_wipe(net, id);
        assert_int_equal(net_start(net, id), 0);
        net_run_ms(net, 3000);
        assert_reply(net, admin_request(RPC_CLUSTER_REPLACE, id, 0), 0, "admitted");
        settle(net);
        assert_keys(net);

        /* So can a new join secret, once an empty disk shows the loss. */
        net_kill(net, id);
        net_wipe(net, id);
        assert_int_equal(net_start(net, id), 0);
        net_run_ms(net, 3000);
        q.method = RPC_CLUSTER_REPLACE_WITH;
        assert_reply(net, q, 0, ".");
        net_kill(net, id);
        start_joining(net, id, q.token, 2);
        settle(net);
        assert_keys(net);
        net_free(net);
    }
}

static void a_removed_node_exits(void **state)
{
    struct net *net = cluster_new(4, 4, 3);

    (void)state;
    for (uint32_t id = 1; id <= 4; id += 3) {
        if (id == 4) {
            assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, 2);
        }
        assert_done(net, RPC_CLUSTER_REMOVE, id, 0);
        assert_true(net_run_until(net, is_forgotten, &id, 60000));
        assert_followed(net);
        settle(net);
        assert_false(net->nodes[id].up);
        assert_int_equal(net->nodes[id].halt_code, KV_ECLOSED);
        assert_keys(net);
    }
    net_free(net);
}

static bool has_ended(struct net *net, void *ctx)
{
    return !net->nodes[*(uint32_t *)ctx].up;
}

/* Refused until its groups have other leaders. */
static bool is_removed(struct net *net, void *ctx)
{
    struct net_answer a;

    return admin_call(net, RPC_CLUSTER_REMOVE, *(uint32_t *)ctx, 0, &a) == 0;
}

/* No peer dials a removed node, so that node must dial, whatever its id. */
static void a_node_removed_while_down_exits(void **state)
{
    struct net *net = cluster_new(5, 5, 3);

    (void)state;
    for (uint32_t id = 1; id <= 5; id += 4) {
        net_kill(net, id);
        assert_true(net_run_until(net, is_removed, &id, 20000));
        settle(net);
        assert_int_equal(net_start(net, id), 0);
        assert_true(net_run_until(net, has_ended, &id, 20000));
        assert_int_equal(net->nodes[id].halt_code, KV_ECLOSED);
        assert_keys(net);
    }
    net_free(net);
}

static void groups_get_more_and_fewer_replicas(void **state)
{
    static const uint32_t wanted[] = {5, 3, 1, 3, 5, 2};
    struct net *net = cluster_new(5, 5, 3);

    (void)state;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(wanted); i++) {
        assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, wanted[i]);
        assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, wanted[i]);
        settle(net);
        assert_int_equal(net->nodes[1].node->map.groups[0].replicas_count, wanted[i]);
        assert_keys(net);
    }
    net_free(net);
}

/* Groups drop the replica that is down, and none waits for it. */
static void fewer_replicas_while_a_node_is_down(void **state)
{
    struct net *net = cluster_new(3, 3, 3);

    (void)state;
    net_run_ms(net, 5000); /* Groups are quiet, */
    net_kill(net, 3);
    net_run_ms(net, 5000); /* and the others know that it is down. */
    assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, 2);
    settle(net);
    assert_int_equal(replicas_on(net, 1, 3), 0);
    assert_keys(net);
    assert_done(net, RPC_CLUSTER_REMOVE, 3, 0);
    settle(net);
    assert_keys(net);
    net_free(net);
}

static void refuses_impossible_membership_changes(void **state)
{
    struct net *net = cluster_new(4, 3, 3);
    struct rpc_request again = admin_request(RPC_CLUSTER_ADD, 2, 0);

    (void)state;
    again.value = kv_bytes_str("node9:1000");
    assert_reply(net, again, KV_EBADREQUEST, "node 2 already exists");
    assert_refused(net, RPC_CLUSTER_REMOVE, 9, 0, "node 9 does not exist");
    assert_refused(
        net, RPC_CLUSTER_REMOVE, 2, 0,
        "3 nodes for 3 replicas: no other node can take the replicas of node 2; first "
        "run kvctl node add, or: kvctl cluster set-replicas 1");
    assert_refused(
        net, RPC_CLUSTER_SET_REPLICAS, 0, 5,
        "5 replicas require 5 nodes, but the cluster has 3; add nodes with: kvctl node "
        "add");
    assert_refused(net, RPC_CLUSTER_SET_REPLICAS, 0, 0, "1 to 7 replicas, not 0");
    /* A node that was added but never started is removed at once. */
    assert_done(net, RPC_CLUSTER_ADD, 4, 0);
    assert_refused(net, RPC_CLUSTER_REPLACE, 4, 0, "node 4 has not joined yet");
    assert_done(net, RPC_CLUSTER_REMOVE, 4, 0);
    settle(net);
    assert_null(map_node_find(&net->nodes[1].node->map, 4));
    start_joining(net, 4, SECRET + 4, 2);
    net_run_ms(net, 3000);
    assert_int_equal(net->nodes[4].node->phase, NODE_FORMING);
    net_free(net);
}

/* ---- addresses ---- */

enum {
    MOVED = 100, /* Added to a node's ports and to the number in its host name. */
};

static struct node_address address_of(uint32_t id, bool is_moved)
{
    uint32_t number = id + (is_moved ? MOVED : 0);
    struct node_address a = {.id = id,
                             .client_port = (uint16_t)(NET_CLIENT_PORT + number),
                             .peer_port = (uint16_t)(NET_PEER_PORT + number)};

    snprintf(a.host, sizeof a.host, "node%u", number);
    return a;
}

/* Adds a node whose --join names node 1 only. */
static void add_node(struct net *net, uint32_t id)
{
    struct node_config *c = &net->nodes[id].config;

    assert_done(net, RPC_CLUSTER_ADD, id, 0);
    c->contacts[0] = address_of(1, false);
    c->contacts[0].id = 0;
    c->contacts_count = 1;
    start_joining(net, id, SECRET + id, 0);
    settle(net);
}

static void restart(struct net *net, uint32_t id)
{
    net_kill(net, id);
    assert_int_equal(net_start(net, id), 0);
}

static void kill_all(struct net *net)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        net_kill(net, id);
    }
}

static bool has(const char *nodes, uint32_t id)
{
    return strchr(nodes, (int)('0' + id)) != NULL;
}

/* Are all nodes connected, and does the stored map have the new addresses of the nodes
 * in ctx? */
static bool knows_addresses(struct net *net, void *ctx)
{
    for (uint32_t at = 1; at <= net->nodes_count; at++) {
        const struct node *n = net->nodes[at].node;

        for (uint32_t id = 1; id <= net->nodes_count; id++) {
            struct node_address a = address_of(id, has(ctx, id));
            const struct map_node *m = map_node_find(&n->map, id);

            if (m == NULL || (id != at && !peers_is_up(n, id)) ||
                nodes_has_moved(n, id) || strcmp(m->host, a.host) != 0 ||
                m->client_port != a.client_port || m->peer_port != a.peer_port) {
                return false;
            }
        }
    }
    return true;
}

/* Nodes 1 to 3 are initial nodes; 4 and 5 were added. */
static void new_addresses_reach_the_map(void **state)
{
    static const struct {
        char *moved;
        const char *told; /* Nodes whose flags name the others' new addresses. */
        bool is_cold;     /* All nodes stop, not only those that move. */
    } rows[] = {
        {"12345", "12345", true}, {"4", "", false},        {"5", "", false},
        {"45", "", true},         {"1", "", false},        {"1", "", true},
        {"3", "", false},         {"123", "12345", false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net *net = cluster_new(5, 3, 3);

        add_node(net, 4);
        add_node(net, 5);
        for (uint32_t id = 1; id <= 5; id++) {
            struct node_config *c = &net->nodes[id].config;

            if (rows[i].is_cold || has(rows[i].moved, id) || has(rows[i].told, id)) {
                net_kill(net, id);
            }
            for (struct node_address *a = c->nodes; a < c->nodes + c->nodes_count;
                 a++) {
                *a = address_of(a->id, has(rows[i].moved, a->id) &&
                                           (a->id == id || has(rows[i].told, id)));
            }
            c->contacts[0] =
                address_of(1, has(rows[i].moved, 1) && has(rows[i].told, id));
            c->contacts[0].id = 0;
            net->nodes[id].peer_port = address_of(id, has(rows[i].moved, id)).peer_port;
        }
        for (uint32_t start = 1; start <= 2; start++) {
            net_start_all(net);
            if (!net_run_until(net, knows_addresses, rows[i].moved, 20000)) {
                fail_msg("row %zu, start %u: an address is not known", i, start);
            }
            settle(net);
            assert_keys(net);
            kill_all(net);
        }
        assert_int_equal(net_lines(net, " ignored="), 0);
        net_free(net);
    }
}

/* Starts a node at a new address, which only its own flags name. */
static void start_moved(struct net *net, uint32_t id)
{
    net->nodes[id].config.nodes[id - 1] = address_of(id, true);
    net->nodes[id].peer_port = address_of(id, true).peer_port;
    assert_int_equal(net_start(net, id), 0);
}

/* Makes node 3 the leader of `meta`, stops the nodes in `down`, and changes the map. */
static struct net *cluster_with_missed_map(uint32_t nodes, const char *down)
{
    struct net *net = cluster_new(nodes, nodes, 3);
    struct node *leader = net->nodes[net_leader(net, NODE_META_GROUP)].node;
    uint64_t epoch = leader->map.epoch;

    if (leader->config.id != 3) {
        node_group_touch(leader, NODE_META_GROUP);
        assert_int_equal(group_transfer(node_group(leader, NODE_META_GROUP), 3), 0);
    }
    net_run_ms(net, 3000);
    assert_int_equal(net_leader(net, NODE_META_GROUP), 3);
    for (; *down != '\0'; down++) {
        net_kill(net, (uint32_t)(*down - '0'));
    }
    assert_done(net, RPC_CLUSTER_SET_HEAL, 0, 3600 * 1000);
    net_run_ms(net, 3000);
    assert_true(net->nodes[3].node->map.epoch > epoch);
    return net;
}

static void moved_nodes_reach_all_peers_after_a_missed_map(void **state)
{
    static const struct {
        uint32_t nodes;
        const char *down;
        char *moved;
    } rows[] = {
        {3, "2", "2"},
        {6, "2", "2"},
        {6, "246", "246"},
        /* The only node that stays cannot lead `meta`: it lags, or is a learner. */
        {5, "1", "2345"},
        {6, "2", "12345"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net *net = cluster_with_missed_map(rows[i].nodes, rows[i].down);

        for (uint32_t id = 1; id <= rows[i].nodes; id++) {
            if (has(rows[i].moved, id)) {
                net_kill(net, id);
                start_moved(net, id);
            }
        }
        net_start_all(net);
        if (!net_run_until(net, knows_addresses, rows[i].moved, 20000)) {
            fail_msg("row %zu: an address is not known", i);
        }
        settle(net);
        assert_keys(net);
        net_free(net);
    }
}

/* Node 2 has moved, and has received the newer map from node 1 alone. */
static struct net *cluster_with_uncommitted_address(void)
{
    struct net *net = cluster_with_missed_map(3, "2");

    net_cut(net, 2, 3, true);
    start_moved(net, 2);
    net_run_ms(net, 5000);
    assert_int_equal(net->nodes[2].node->map.epoch, net->nodes[3].node->map.epoch);
    return net;
}

static void peers_are_sent_only_committed_addresses(void **state)
{
    struct net *net = cluster_with_uncommitted_address();

    (void)state;
    assert_true(nodes_has_moved(net->nodes[2].node, 2));
    net_free(net);
}

/* The map that release 0.4.0 sends makes a moved node believe that. */
static void a_node_that_takes_its_address_for_committed_connects(void **state)
{
    struct net *net = cluster_with_uncommitted_address();
    struct node *moved = net->nodes[2].node;

    (void)state;
    nodes_adopt(moved, &net->nodes[1].node->map);
    assert_false(nodes_has_moved(moved, 2));
    net_run_ms(net, 3000); /* Its last dial times out. */
    net_cut(net, 2, 3, false);
    assert_true(net_run_until(net, knows_addresses, "2", 20000));
    net_free(net);
}

static void a_second_process_does_not_move_a_running_node(void **state)
{
    struct net *net = cluster_new(3, 3, 3);
    struct node *n = net->nodes[1].node;
    uint64_t epoch = n->map.epoch;

    (void)state;
    twin_connect(net, 3, 1);
    net_run_ms(net, 3000);
    assert_int_equal(net_lines(net, "two processes are running with the same --id"), 1);
    assert_string_equal(map_node_find(&n->map, 3)->host, "node3");
    assert_int_equal(n->map.epoch, epoch);
    assert_string_equal(peers_twin(n, 3)->host, "copy");
    net_run_ms(net, PEERS_FOREIGN_MS);
    assert_null(peers_twin(n, 3));
    net_free(net);
}

/* Node 3 stands for a copy that starts before the other copies, while the original's
 * node 3 is down. */
static void a_copy_at_new_addresses_stays_away_from_the_original(void **state)
{
    (void)state;
    for (uint32_t moved = 1; moved <= 3; moved++) { /* The entries that change. */
        struct net *net = cluster_new(3, 3, 3);

        net_run_ms(net, 3000);
        net_kill(net, 3);
        for (uint32_t id = 3; id > 3 - moved; id--) {
            net->nodes[3].config.nodes[id - 1] = address_of(id, true);
        }
        net->nodes[3].peer_port = address_of(3, true).peer_port;
        assert_int_equal(net_start(net, 3), 0);
        net_run_ms(net, 30000);
        assert_int_equal(peers_is_up(net->nodes[1].node, 3), moved < 3);
        assert_int_equal(peers_is_up(net->nodes[2].node, 3), moved < 3);
        assert_int_equal(net_lines(net, "stored_addresses=ignored"), moved == 3);
        net_free(net);
    }
}

static void a_node_advertises_a_host_that_others_can_use(void **state)
{
    static const struct {
        uint32_t nodes; /* The last one is the subject; it was added if > 1. */
        const char *first, *listen; /* Its host at the first and the second start. */
        const char *advertise, *wanted;
        uint32_t ignored;
    } rows[] = {
        {1, "0.0.0.0", "0.0.0.0", "", "127.0.0.1", 0},
        {1, "node1", "::", "", "::1", 0},
        {1, "0.0.0.0", "0.0.0.0", "public", "public", 0},
        {2, "node2", "0.0.0.0", "", "node2", 0},
        {2, "0.0.0.0", "0.0.0.0", "public", "public", 0},
        {2, "behind-nat", "behind-nat", "", "node2", 1},
    };
    struct ignored_setting ignored[DIAG_IGNORED_MAX];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t id = rows[i].nodes;
        struct net *net = net_new(
            &(struct net_options){.nodes = id, .groups = GROUPS, .replicas = 1});
        struct node_config *c = &net->nodes[id].config;

        net->nodes[1].config.nodes_count = c->nodes_count = 1;
        c->nodes[0] = address_of(id, false);
        snprintf(c->nodes[0].host, sizeof c->nodes[0].host, "%s", rows[i].first);
        assert_int_equal(net_start(net, 1), 0);
        settle(net);
        if (id == 2) {
            assert_done(net, RPC_CLUSTER_ADD, 2, 0);
            c->contacts[c->contacts_count++] = net->nodes[1].config.nodes[0];
            c->join = SECRET + 2;
            assert_int_equal(net_start(net, 2), 0);
            settle(net);
        }
        assert_false(address_is_wildcard(net->nodes[1].node->map.nodes[id - 1].host));
        snprintf(c->nodes[0].host, sizeof c->nodes[0].host, "%s", rows[i].listen);
        snprintf(c->advertise, sizeof c->advertise, "%s", rows[i].advertise);
        restart(net, id);
        net_run_ms(net, 3000);
        assert_string_equal(net->nodes[1].node->map.nodes[id - 1].host, rows[i].wanted);
        assert_false(nodes_has_moved(net->nodes[1].node, id));
        assert_int_equal(ignored_find(net->nodes[id].node, ignored), rows[i].ignored);
        net_free(net);
    }
}

/* ---- readiness ---- */

/* ctx: the node's id. */
static bool is_ready(struct net *net, void *ctx)
{
    struct readiness readiness;

    return readiness_get(net->nodes[*(uint32_t *)ctx].node, &readiness);
}

static void changed_zones_spread_the_replicas(void **state)
{
    struct net *net = cluster_new(4, 3, 3);

    (void)state;
    add_node(net, 4);
    for (uint32_t id = 1; id <= 4; id++) {
        net->nodes[id].config.zone[0] = "aabc"[id - 1];
        restart(net, id);
        net_run_ms(net, 3000);
        settle(net);
    }
    assert_string_equal(map_node_find(&net->nodes[1].node->map, 4)->zone, "c");
    for (uint32_t id = 3; id <= 4; id++) {
        assert_int_equal(replicas_on(net, 1, id), net->nodes[1].node->map.groups_count);
    }
    assert_int_equal(net_lines(net, " ignored="), 0);
    assert_keys(net);
    net_free(net);
}

static void a_node_is_ready_once_it_has_caught_up(void **state)
{
    struct net *net = cluster_new(3, 3, 3);
    struct readiness readiness;
    uint32_t id = 3;

    (void)state;
    net_kill(net, id);
    net_run_ms(net, 2000);
    assert_int_equal(net_put(net, 1, "missed", "v"), 0);
    net->link_queued = PEERS_APPEND_QUEUE_BYTES_MAX + 1; /* Only heartbeats are sent. */
    assert_int_equal(net_start(net, id), 0);
    assert_false(net_run_until(net, is_ready, &id, 3000));
    (void)readiness_get(net->nodes[id].node, &readiness);
    for (size_t i = 0; i < READINESS_CHECKS_COUNT; i++) {
        assert_int_equal(readiness.checks[i].result >= READINESS_TOLERATED,
                         i == READINESS_CATCHUP);
    }
    net->link_queued = 0;
    assert_true(net_run_until(net, is_ready, &id, 3000));
    net_run_ms(net, 100);
    assert_true(net->nodes[id].node->has_caught_up);
    net_free(net);
}

/* No node waits for the readiness of another, nor for more than a majority. */
static void a_cold_start_of_a_majority_becomes_ready(void **state)
{
    (void)state;
    for (uint32_t nodes = 1; nodes <= 3; nodes += 2) {
        struct net *net = cluster_new(nodes, nodes, nodes);

        kill_all(net);
        for (uint32_t id = 1; id <= nodes / 2 + 1; id++) {
            assert_int_equal(net_start(net, id), 0);
        }
        for (uint32_t id = 1; id <= nodes / 2 + 1; id++) {
            assert_true(net_run_until(net, is_ready, &id, 3000));
        }
        net_free(net);
    }
}

/* ---- settings and disks that do not fit the cluster ---- */

/* Restarts the node, and checks which setting it reports as ignored; "": none. */
static void assert_ignored(struct net *net, uint32_t id, const char *name,
                           const char *command)
{
    struct ignored_setting ignored[DIAG_IGNORED_MAX];
    uint32_t lines = net_lines(net, " ignored="), count = name[0] != '\0';

    restart(net, id);
    net_run_ms(net, 2000);
    assert_int_equal(ignored_find(net->nodes[id].node, ignored), count);
    assert_int_equal(net_lines(net, " ignored="), lines + count);
    if (count > 0) {
        assert_string_equal(ignored[0].name, name);
        assert_non_null(strstr(ignored[0].command, command));
    }
}

static void ignored_settings_are_reported(void **state)
{
    struct net *net = cluster_new(3, 1, 1);
    struct node_config *c = &net->nodes[1].config, first = *c;

    (void)state;
    c->nodes[0].client_port++;
    c->groups++; /* Only the default differs. */
    assert_ignored(net, 1, "", "");
    c->groups_given = true;
    assert_ignored(net, 1, "groups", "--groups 6");
    *c = first;
    snprintf(c->zone, sizeof c->zone, "%s", "west");
    assert_ignored(net, 1, "", "");
    *c = first;
    c->first_rev = (uint64_t)1 << 52;
    assert_ignored(net, 1, "first-rev", "new cluster");
    *c = first;
    net->nodes[2].config.nodes_count = 3;
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 1000);
    assert_non_null(strstr(serving_text(net->nodes[2].node), "kvctl node add"));
    net_kill(net, 2);
    add_node(net, 2); /* The directory of the refused start will do. */
    c->nodes_count = 3;
    assert_ignored(net, 1, "initial-cluster", "kvctl node add 3 --listen node3:1003");
    add_node(net, 3);
    assert_ignored(net, 1, "", "");
    c->replicas = 3;
    assert_ignored(net, 1, "replicas", "kvctl cluster set-replicas 3");

    /* Flags stay as they are when kvctl changes the cluster. */
    c->replicas = 1;
    assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, 2);
    assert_done(net, RPC_CLUSTER_REMOVE, 3, 0);
    settle(net);
    assert_ignored(net, 1, "", "");
    net_free(net);
}

/* Otherwise the other nodes of the list could serve as a second cluster. */
static void a_list_of_mostly_other_nodes_is_refused(void **state)
{
    static const struct {
        uint32_t members, listed;
        int code;
    } rows[] = {
        {1, 2, KV_EINVAL}, {1, 3, KV_EINVAL}, {2, 3, 0}, {2, 4, KV_EINVAL}, {3, 5, 0}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net *net = cluster_new(5, rows[i].members, rows[i].members);
        struct net_node *node = &net->nodes[1];

        net_kill(net, 1);
        node->config.nodes_count = rows[i].listed;
        assert_int_equal(net_start(net, 1), rows[i].code);
        if (rows[i].code != 0) {
            assert_non_null(strstr(node->error_text, "to start without its data"));
            node->config.nodes_count = rows[i].members;
            assert_int_equal(net_start(net, 1), 0);
        }
        settle(net);
        net_kill(net, 1);
        assert_int_equal(mem_store_reopen(node->store), 0);
        assert_int_equal(standalone_confirm(mem_store_base(node->store)), 0);
        node->config.nodes_count = rows[i].listed;
        assert_int_equal(net_start(net, 1), 0);
        net_free(net);
    }
}

static void an_added_node_with_an_empty_disk_asks_to_be_replaced(void **state)
{
    struct net *net = cluster_new(4, 3, 3);

    (void)state;
    add_node(net, 4);
    net_kill(net, 4);
    net_wipe(net, 4);
    assert_int_equal(net_start(net, 4), 0);
    net_run_ms(net, 2000);
    assert_non_null(strstr(serving_text(net->nodes[4].node), "kvctl node replace 4"));
    net_free(net);
}

/* All nodes stop, and the initial ones start first, with empty disks. */
static struct net *bootstrap_nodes_start_empty(bool never_bootstraps)
{
    struct net *net = cluster_new(4, 3, 3);

    add_node(net, 4);
    kill_all(net);
    for (uint32_t id = 1; id <= 3; id++) {
        net_wipe(net, id);
        net->nodes[id].config.never_bootstraps = never_bootstraps && id == 2;
        assert_int_equal(net_start(net, id), 0);
    }
    net_run_ms(net, 3000);
    return net;
}

static void nodes_of_another_cluster_are_reported(void **state)
{
    struct net *net = bootstrap_nodes_start_empty(false);
    uint32_t foreign[PEERS_FOREIGN_MAX];

    (void)state;
    assert_int_equal(peers_foreign(net->nodes[2].node, foreign), 0);
    assert_int_equal(net_start(net, 4), 0);
    net_run_ms(net, 2000);
    assert_int_equal(peers_foreign(net->nodes[2].node, foreign), 1);
    assert_int_equal(foreign[0], 4);
    net_kill(net, 4);
    net_run_ms(net, PEERS_FOREIGN_MS + 100);
    assert_int_equal(peers_foreign(net->nodes[2].node, foreign), 0);
    net_free(net);
}

static void cluster_state_existing_prevents_a_bootstrap(void **state)
{
    struct net *net = bootstrap_nodes_start_empty(true);

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        assert_int_equal(net->nodes[id].node->phase, NODE_FORMING);
    }
    assert_non_null(
        strstr(serving_text(net->nodes[2].node), "--initial-cluster-state"));
    net_free(net);

    /* It prevents neither a restart nor a replacement. */
    net = cluster_new(3, 3, 3);
    kill_all(net);
    net_wipe(net, 2);
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.never_bootstraps = true;
    }
    net_start_all(net);
    net_run_ms(net, 3000);
    assert_done(net, RPC_CLUSTER_REPLACE, 2, 0);
    settle(net);
    assert_keys(net);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_is_added_and_takes_its_share),
        cmocka_unit_test(bootstrap_nodes_and_newcomers_replace_each_other),
        cmocka_unit_test(an_empty_bootstrap_node_forms_no_second_cluster),
        cmocka_unit_test(a_repeated_change_affects_no_other_node),
        cmocka_unit_test(repeating_a_change_while_the_node_joins_changes_nothing),
        cmocka_unit_test(a_removed_node_exits),
        cmocka_unit_test(a_node_removed_while_down_exits),
        cmocka_unit_test(groups_get_more_and_fewer_replicas),
        cmocka_unit_test(fewer_replicas_while_a_node_is_down),
        cmocka_unit_test(refuses_impossible_membership_changes),
        cmocka_unit_test(new_addresses_reach_the_map),
        cmocka_unit_test(moved_nodes_reach_all_peers_after_a_missed_map),
        cmocka_unit_test(peers_are_sent_only_committed_addresses),
        cmocka_unit_test(a_node_that_takes_its_address_for_committed_connects),
        cmocka_unit_test(a_second_process_does_not_move_a_running_node),
        cmocka_unit_test(a_copy_at_new_addresses_stays_away_from_the_original),
        cmocka_unit_test(a_node_advertises_a_host_that_others_can_use),
        cmocka_unit_test(changed_zones_spread_the_replicas),
        cmocka_unit_test(a_node_is_ready_once_it_has_caught_up),
        cmocka_unit_test(a_cold_start_of_a_majority_becomes_ready),
        cmocka_unit_test(ignored_settings_are_reported),
        cmocka_unit_test(a_list_of_mostly_other_nodes_is_refused),
        cmocka_unit_test(an_added_node_with_an_empty_disk_asks_to_be_replaced),
        cmocka_unit_test(nodes_of_another_cluster_are_reported),
        cmocka_unit_test(cluster_state_existing_prevents_a_bootstrap),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/nodes", tests, NULL, NULL);
}
