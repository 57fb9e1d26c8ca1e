/* tests/lib/node_admin_fixture.c - membership requests and convergence checks. */
#include "tests/lib/node_admin_fixture.h"

#include "rpc/feature_level.h"
#include "server/cluster/bootstrap.h"
#include "server/peer/peers_parts.h"

struct net *cluster_new(uint32_t nodes, uint32_t bootstrap_nodes, uint32_t replicas)
{
    struct net_options o = {.nodes = nodes, .groups = GROUPS, .replicas = replicas};
    struct net *net = net_new(&o);

    for (uint32_t id = 1; id <= nodes; id++) {
        net->nodes[id].config.nodes_count = bootstrap_nodes;
    }
    KV_ASSERT(bootstrap_nodes > 0);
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

void twin_connect(struct net *net, uint32_t id, uint32_t to)
{
    const struct node *n = net->nodes[id].node;
    struct peer_head head = {.kind = PEER_HELLO,
                             .flags = PEERS_FLAG_FORMED,
                             .cluster = bootstrap_cluster(n),
                             .from = id,
                             .to = to,
                             .incarnation = n->identity.incarnation,
                             .boot_nonce = 5};
    struct peer_hello hello = {.host = "copy",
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
    net_raw_send(net, net_raw_open(net, to), buf_bytes(&b));
    buf_close(&b);
}

void assert_keys(struct net *net)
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

struct rpc_request admin_request(enum rpc_method method, uint32_t node, uint32_t count)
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

int admin_send(struct net *net, struct rpc_request q, struct net_answer *out)
{
    uint32_t at = 1;

    while (!net->nodes[at].up) {
        at++;
    }
    return net_call_once(net, at, &q, out);
}

int admin_call(struct net *net, enum rpc_method method, uint32_t node, uint32_t count,
               struct net_answer *out)
{
    return admin_send(net, admin_request(method, node, count), out);
}

void assert_reply(struct net *net, struct rpc_request q, int error, const char *words)
{
    struct net_answer a;

    if (admin_send(net, q, &a) != error || strstr(a.text, words) == NULL) {
        fail_msg("wanted: %s, got: %s", words, a.text);
    }
}

void assert_refused(struct net *net, enum rpc_method method, uint32_t node,
                    uint32_t count, const char *why)
{
    assert_reply(net, admin_request(method, node, count), KV_EBADREQUEST, why);
}

void assert_done(struct net *net, enum rpc_method method, uint32_t node, uint32_t count)
{
    assert_reply(net, admin_request(method, node, count), 0, "");
}

void start_joining(struct net *net, uint32_t id, uint64_t secret, uint32_t members)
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

bool is_settled(struct net *net, void *ctx)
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
        for (group_id g = 0; g <= net->nodes[id].config.groups; g++) {
            bool wanted = node_replica_on(n, g, id) != 0;
            uint32_t leader = net_leader(net, g);
            const struct map_group *mg = map_group_find(map, (uint16_t)g);

            if (wanted && mg != NULL && node_group(n, g) != NULL &&
                group_map_epoch(node_group(n, g)) < mg->since) {
                return false; /* Its log references an older map. */
            }
            if (leader == 0 || (node_group(n, g) != NULL) != wanted ||
                !reconcile_matches_map(net->nodes[leader].node, g) ||
                group_config(node_group(net->nodes[leader].node, g))->voters_old_count >
                    0) {
                return false;
            }
        }
    }
    return true;
}

bool is_forgotten(struct net *net, void *ctx)
{
    const uint32_t *node = ctx;
    uint32_t leader = net_leader(net, NODE_META_GROUP);

    return leader != 0 && map_node_find(&net->nodes[leader].node->map, *node) == NULL;
}

void assert_followed(struct net *net)
{
    for (group_id g = 1; g <= GROUPS; g++) {
        uint32_t leader = net_leader(net, g);

        assert_int_not_equal(leader, 0);
        assert_true(reconcile_matches_map(net->nodes[leader].node, g));
    }
}

void settle(struct net *net)
{
    if (!net_run_until(net, is_settled, NULL, 60000)) {
        fail_msg("the cluster did not converge to its map");
    }
}

uint32_t replicas_on(const struct net *net, uint32_t at, uint32_t node)
{
    const struct map *map = &net->nodes[at].node->map;
    uint32_t count = 0;

    for (uint32_t i = 0; i < map->groups_count; i++) {
        count += map_replica_on_node(&map->groups[i], node) != 0;
    }
    return count;
}
