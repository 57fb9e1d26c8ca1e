/* tests/server/nodes_test.h - a cluster with keys, and an operator who changes it.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SERVER_NODES_TEST_H
#define KV_TESTS_SERVER_NODES_TEST_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "raft/quorum.h"
#include "server/cluster/reconcile.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"
#include "tests/lib/node_net.h"

enum {
    GROUPS = 6,
    KEYS = 40,
    SECRET = 0x1f0c9a77,
};

/* ---- a cluster of some of the net's nodes ---- */

/* `founders` nodes that run, of `nodes` that there can be. */
static inline struct net *make(uint32_t nodes, uint32_t bootstrap_nodes,
                               uint32_t replicas)
{
    struct net_options o = {.nodes = nodes, .groups = GROUPS, .replicas = replicas};
    struct net *net = net_new(&o);

    for (uint32_t id = 1; id <= nodes; id++) {
        net->nodes[id].config.nodes_count = bootstrap_nodes;
    }
    for (uint32_t id = 1; id <= bootstrap_nodes; id++) {
        assert_int_equal(net_start(net, id), 0);
    }
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];

        snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(net_put(net, 1 + i % bootstrap_nodes, key, key), 0);
    }
    return net;
}

/* Every key is there, whichever running node is asked. */
static inline void assert_keys(struct net *net)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        uint32_t id = 1 + i % net->nodes_count;
        char key[16], value[64];
        bool found = false;

        while (!net->nodes[id].up) {
            id = id % net->nodes_count + 1;
        }
        snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(net_get(net, id, key, &found, value), 0);
        assert_true(found);
        assert_string_equal(value, key);
    }
}

/* A request about a node, or with a number. */
static inline struct rpc_request asking(enum rpc_method method, uint32_t node,
                                        uint32_t count)
{
    static const char *const addresses[] = {
        "node0:1000", "node1:1001", "node2:1002", "node3:1003", "node4:1004",
        "node5:1005", "node6:1006", "node7:1007", "node8:1008", "node9:1009"};
    struct rpc_request q;

    _Static_assert(NET_CLIENT_PORT == 1000, "as in the addresses");
    rpc_request_init(&q, method, 0);
    q.node = node;
    q.group = node;
    q.count = count;
    q.token = SECRET + node;
    q.value = kv_bytes_str(addresses[node % KV_ARRAY_COUNT(addresses)]);
    return q;
}

/* At the first node that runs. */
static inline int ask_with(struct net *net, struct rpc_request q,
                           struct net_answer *out)
{
    uint32_t at = 1;

    while (!net->nodes[at].up) {
        at++;
    }
    return net_call_once(net, at, &q, out);
}

static inline int ask(struct net *net, enum rpc_method method, uint32_t node,
                      uint32_t count, struct net_answer *out)
{
    return ask_with(net, asking(method, node, count), out);
}

/* The answer has these words, and is this error or 0. */
static inline void answered(struct net *net, struct rpc_request q, int error,
                            const char *words)
{
    struct net_answer a;

    if (ask_with(net, q, &a) != error || strstr(a.text, words) == NULL) {
        fail_msg("wanted: %s, got: %s", words, a.text);
    }
}

static inline void refused(struct net *net, enum rpc_method method, uint32_t node,
                           uint32_t count, const char *why)
{
    answered(net, asking(method, node, count), KV_EBADREQUEST, why);
}

static inline void done(struct net *net, enum rpc_method method, uint32_t node,
                        uint32_t count)
{
    answered(net, asking(method, node, count), 0, "");
}

/* The empty node is started with what `node add` printed: its secret, and members. */
static inline void start_joining(struct net *net, uint32_t id, uint64_t secret,
                                 uint32_t members)
{
    struct node_config *c = &net->nodes[id].config;
    struct node_address *self = &c->nodes[members];

    *self = (struct node_address){.id = id,
                                  .client_port = (uint16_t)(NET_CLIENT_PORT + id),
                                  .peer_port = (uint16_t)(NET_PEER_PORT + id)};
    snprintf(self->host, sizeof self->host, "node%u", id);
    c->nodes_count = members + 1;
    c->join = secret;
    assert_int_equal(net_start(net, id), 0);
}

/* All running nodes have one map, without nodes that come or go, and each group has the
 * replicas that it wants, open where they shall be and nowhere else. */
static inline bool is_settled(struct net *net, void *ctx)
{
    const struct map *map = NULL;

    (void)ctx;
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        const struct node *n = net->nodes[id].node;

        if (!net->nodes[id].up) {
            continue;
        }
        if (!n->map_known || (map != NULL && n->map.epoch != map->epoch)) {
            return false;
        }
        map = &n->map;
        for (uint32_t i = 0; i < map->nodes_count; i++) {
            if (map->nodes[i].state != MAP_HERE && map->nodes[i].state != MAP_AWAY) {
                return false;
            }
        }
        for (group_id g = 0; g <= GROUPS; g++) {
            bool wanted = node_replica_on(n, g, id) != 0;
            uint32_t leader = net_leader(net, g);
            const struct map_group *mg = map_group_find(map, (uint16_t)g);

            if (wanted && mg != NULL && node_group(n, g) != NULL &&
                group_map_epoch(node_group(n, g)) < mg->since) {
                return false; /* Its log does not name what it goes by. */
            }
            if (leader == 0 || (node_group(n, g) != NULL) != wanted ||
                !reconcile_follow(net->nodes[leader].node, g) ||
                group_config(node_group(net->nodes[leader].node, g))->voters_old_count >
                    0) {
                return false;
            }
        }
    }
    return true;
}

/* The first moment without the node in the map: nobody may need it then. */
static inline bool is_forgotten(struct net *net, void *ctx)
{
    const uint32_t *node = ctx;
    uint32_t leader = net_leader(net, NODE_META_GROUP);

    return leader != 0 && map_node_find(&net->nodes[leader].node->map, *node) == NULL;
}

static inline void assert_followed(struct net *net)
{
    for (group_id g = 1; g <= GROUPS; g++) {
        uint32_t leader = net_leader(net, g);

        assert_int_not_equal(leader, 0);
        assert_true(reconcile_follow(net->nodes[leader].node, g));
    }
}

static inline void settle(struct net *net)
{
    if (!net_run_until(net, is_settled, NULL, 60000)) {
        fail_msg("the cluster does not become what the map wants");
    }
}

static inline uint32_t replicas_on(const struct net *net, uint32_t at, uint32_t node)
{
    const struct map *map = &net->nodes[at].node->map;
    uint32_t count = 0;

    for (uint32_t i = 0; i < map->groups_count; i++) {
        count += map_replica_on_node(&map->groups[i], node) != 0;
    }
    return count;
}

#endif
