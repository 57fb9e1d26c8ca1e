/* tests/server/cluster/test_many.c - clusters with more nodes than `meta` has replicas;
 * discovery by address, and address changes.
 * Tier: long */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/pack.h"
#include "server/admin/readiness.h"
#include "server/recovery/rescue_report.h"
#include "server/apply/command.h"
#include "server/cluster/change.h"
#include "server/cluster/reconcile.h"
#include "server/recovery/rollback_detect.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"
#include "server/cluster/leader_cache.h"
#include "tests/lib/node_net.h"
#include "tests/lib/node_reshard_fixture.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/old_first_map.h"

enum {
    GROUPS = 8,
    KEYS = 64,
    SECRET = 0x1f0c9a77,
    WAIT_MS = 60000,
    ELSEWHERE = 100, /* Added to the ports of a node on another machine. */
};

/* ---- inspecting the cluster ---- */

static struct node *node_of(const struct net *net, uint32_t id)
{
    assert_true(net->nodes[id].up);
    return net->nodes[id].node;
}

static struct node *meta_leader(struct net *net)
{
    return node_of(net, net_leader(net, NODE_META_GROUP));
}

static bool has_meta(const struct net *net, uint32_t id)
{
    return node_group(node_of(net, id), NODE_META_GROUP) != NULL;
}

static bool node_is_settled(struct net *net, const struct node *n, uint64_t epoch)
{
    struct readiness readiness;
    bool is = n->map_known && n->map.epoch == epoch;

    for (group_id g = 0; is && g <= GROUPS; g++) {
        bool wanted = g == NODE_META_GROUP ? node_is_in_meta(n, n->config.id)
                                           : node_replica_on(n, g, n->config.id) != 0;

        is = (node_group(n, g) != NULL) == wanted && reconcile_is_confirmed(n, g) &&
             leader_cache_find(n, g) != 0 &&
             leader_cache_find(n, g) == net_leader(net, g);
    }
    for (uint32_t i = 0; is && i < n->map.nodes_count; i++) {
        uint32_t id = n->map.nodes[i].id;

        is = n->map.nodes[i].state == MAP_HERE &&
             (id == n->config.id || !net->nodes[id].up || peers_is_up(n, id));
    }
    return is && readiness_get(n, &readiness);
}

/* All running nodes are connected and ready, and host the replicas that the newest map
 * assigns to them. */
static bool is_settled(struct net *net)
{
    uint32_t leader = net_leader(net, NODE_META_GROUP);
    bool is = leader != 0;

    for (uint32_t id = 1; is && id <= net->nodes_count; id++) {
        is = !net->nodes[id].up ||
             node_is_settled(net, node_of(net, id), node_of(net, leader)->map.epoch);
    }
    return is;
}

/* Polls periodically, because a check after every event is too slow with many nodes. */
static void settle(struct net *net)
{
    for (uint32_t ms = 0; !is_settled(net); ms += 50) {
        if (ms >= WAIT_MS) {
            fail_msg("the cluster does not become what the map wants");
        }
        net_run_ms(net, 50);
    }
}

static void assert_meta(struct net *net, uint32_t voters, uint32_t learners)
{
    const struct raft_config *c =
        group_config(node_group(meta_leader(net), NODE_META_GROUP));
    uint32_t open = 0;

    assert_int_equal(c->voters_count, voters);
    assert_int_equal(c->learners_count, learners);
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        open += net->nodes[id].up && has_meta(net, id);
    }
    assert_int_equal(open, voters + learners);
}

/* Every key is readable through the running nodes. */
static void assert_keys(struct net *net)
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

struct wait {
    uint32_t node;
    uint64_t epoch;
};

static bool has_epoch(struct net *net, void *ctx)
{
    const struct wait *w = ctx;

    return node_of(net, w->node)->map.epoch >= w->epoch;
}

static bool is_ready(struct net *net, void *ctx)
{
    struct readiness readiness;

    return readiness_get(node_of(net, *(uint32_t *)ctx), &readiness);
}

static bool has_ended(struct net *net, void *ctx)
{
    return !net->nodes[*(uint32_t *)ctx].up;
}

/* ---- changing the cluster ---- */

/* Configures `nodes` nodes, of which the first `bootstrap_nodes` are initial nodes.
 * Starts none. */
static struct net *plan(uint32_t nodes, uint32_t bootstrap_nodes)
{
    struct net_options o = {.nodes = nodes, .groups = GROUPS, .replicas = 3};
    struct net *net = net_new(&o);

    for (uint32_t id = 1; id <= nodes; id++) {
        net->nodes[id].config.nodes_count = bootstrap_nodes;
    }
    return net;
}

static struct net *make(uint32_t nodes, uint32_t bootstrap_nodes)
{
    struct net *net = plan(nodes, bootstrap_nodes);

    for (uint32_t id = 1; id <= bootstrap_nodes; id++) {
        assert_int_equal(net_start(net, id), 0);
    }
    settle(net);
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];

        snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(net_put(net, 1 + i % bootstrap_nodes, key, key), 0);
    }
    return net;
}

static void restart(struct net *net, uint32_t id)
{
    net_kill(net, id);
    assert_int_equal(net_start(net, id), 0);
}

static void restart_all(struct net *net)
{
    bool was_up[NET_NODES_MAX + 1] = {false};

    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        was_up[id] = net->nodes[id].up;
        net_kill(net, id);
    }
    for (uint32_t id = net->nodes_count; id > 0; id--) {
        assert_int_equal(was_up[id] ? net_start(net, id) : 0, 0);
    }
}

/* Asks node `at` for a change of the map. */
static int ask(struct net *net, uint32_t at, enum rpc_method method, uint32_t number,
               struct net_answer *out)
{
    char address[32];
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    /* An added node's peer port is its client port plus one. */
    snprintf(address, sizeof address, "node%u:%u", number, NET_PEER_PORT + number - 1);
    q.node = method == RPC_CLUSTER_SET_REPLICAS ? 0 : number;
    q.count = method == RPC_CLUSTER_SET_REPLICAS ? number : 0;
    q.token = SECRET + number;
    q.value = kv_bytes_str(address);
    return net_call_once(net, at, &q, out);
}

static void done(struct net *net, uint32_t at, enum rpc_method method, uint32_t number)
{
    struct net_answer a;

    if (ask(net, at, method, number, &a) != 0) {
        fail_msg("%s", a.text);
    }
}

static struct node_address address_of(uint32_t id, uint32_t shift)
{
    struct node_address a = {.id = id,
                             .client_port = (uint16_t)(NET_CLIENT_PORT + id + shift),
                             .peer_port = (uint16_t)(NET_PEER_PORT + id + shift)};

    snprintf(a.host, sizeof a.host, "node%u", id + shift);
    return a;
}

/* Starts an empty node with two --join addresses without ids. Nothing listens at the
 * first. */
static void join(struct net *net, uint32_t id, uint32_t shift, uint32_t contact)
{
    struct node_config *c = &net->nodes[id].config;

    net_wipe(net, id);
    c->nodes[0] = address_of(id, shift);
    c->nodes_count = 1;
    c->contacts[0] = address_of(0, 0);
    c->contacts[1] = address_of(0, contact);
    c->contacts_count = 2;
    c->join = SECRET + id;
    net->nodes[id].peer_port = c->nodes[0].peer_port;
    assert_int_equal(net_start(net, id), 0);
}

static void remove_node(struct net *net, uint32_t at, uint32_t id)
{
    done(net, at, RPC_CLUSTER_REMOVE, id);
    assert_true(net_run_until(net, has_ended, &id, WAIT_MS));
    assert_int_equal(net->nodes[id].halt_code, KV_ECLOSED);
    settle(net);
}

/* ---- more nodes than replicas of meta ---- */

static void twenty_nodes_bootstrap_a_cluster(void **state)
{
    struct net *net = make(20, 20);
    struct rpc_group_status status;

    (void)state;
    assert_meta(net, 5, 10);
    assert_false(has_meta(net, 16));
    assert_keys(net);
    node_group_status(node_of(net, 20), NODE_META_GROUP, &status);
    assert_int_equal(status.leader, net_leader(net, NODE_META_GROUP));
    assert_int_equal(status.voters_count, 5);
    assert_int_equal(status.w, 3);

    done(net, 20, RPC_CLUSTER_SET_REPLICAS, 5);
    for (uint32_t id = 16; id <= 20; id++) { /* The map arrives with the reply. */
        assert_int_equal(node_of(net, id)->map.copies, 5);
    }
    settle(net);
    restart_all(net);
    settle(net);
    assert_meta(net, 5, 10);
    assert_keys(net);
    net_free(net);
}

static bool is_whole(struct net *net, void *ctx)
{
    return !rollback_detect_is_suspected(node_of(net, *(uint32_t *)ctx));
}

/* Returns a key of the group; it is valid until the next call. */
static const char *key_of(struct net *net, group_id group)
{
    static char key[16];

    for (uint32_t i = 0;; i++) {
        snprintf(key, sizeof key, "k%u", i);
        if (net_group_of(net, key) == group) {
            return key;
        }
    }
}

/* The copy has no replica at all. A write reaches only its node and one other voter. */
static void a_copy_suspects_the_replicas_that_it_predates(void **state)
{
    struct net *net = net_new(&(struct net_options){17, .groups = 1, .replicas = 3});
    uint32_t id = 17, others[2], count = 0;
    const struct map_group *g;
    struct mem_image *image;
    const char *key;
    char value[64];
    bool found;

    (void)state;
    net_start_ready(net);
    net_run_ms(net, 1000);
    assert_int_equal(node_of(net, id)->groups_end, 0);
    image = mem_store_image(net->nodes[id].store);
    reshard_to(net, "1-6");
    for (g = reshard_map(net)->groups; map_replica_on_node(g, id) == 0; g++) {
        assert_true(g->id < 6);
    }
    for (uint32_t i = 0; i < g->replicas_count; i++) {
        if (g->replicas[i].node != id) {
            others[count++] = g->replicas[i].node;
        }
    }
    key = key_of(net, g->id);
    net_kill(net, others[0]);
    net_run_ms(net, 2000);
    assert_int_equal(net_put(net, id, key, "new"), 0);
    net_kill(net, others[1]);
    net_kill(net, id);
    mem_store_put_back(net->nodes[id].store, image, false);
    mem_image_free(image);

    net->nodes[id].far_us = 100 * 1000; /* The map takes longer than one poll. */
    assert_int_equal(net_start(net, id), 0);
    assert_false(net_run_until(net, is_whole, &id, 12000));
    assert_int_equal(net_start(net, others[0]), 0);
    assert_int_not_equal(net_get(net, others[0], key, &found, value), 0);
    assert_int_equal(net_start(net, others[1]), 0);
    assert_true(net_run_until(net, is_whole, &id, WAIT_MS));
    assert_int_equal(net_get(net, others[0], key, &found, value), 0);
    assert_string_equal(value, "new");
    net_free(net);
}

/* Node 17 needs only the leaders, and not the node that is down. */
static void a_copy_without_replicas_ends_its_suspicion(void **state)
{
    static const uint32_t levels[] = {LEVEL_MIN, LEVEL_NEWEST};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(levels); i++) {
        struct net *net =
            net_new(&(struct net_options){17, .groups = 1, .replicas = 3});
        struct mem_image *image;
        uint32_t id = 17;

        net->nodes[1].config.level_max = levels[i];
        net_start_ready(net);
        net_run_ms(net, 1000);
        net_kill(net, 2);
        net_kill(net, id);
        image = mem_store_image(net->nodes[id].store);
        mem_store_put_back(net->nodes[id].store, image, false);
        mem_image_free(image);
        assert_int_equal(net_start(net, id), 0);
        assert_false(is_whole(net, &id));
        assert_true(net_run_until(net, is_whole, &id, 10000));
        net_free(net);
    }
}

/* All sixteen start in `meta`, as in kvd 0.1.0. */
static void the_sixteenth_bootstrap_node_gives_its_place_up(void **state)
{
    struct net *net = plan(16, 16);

    (void)state;
    net_start_all(net);
    (void)net_old_first_map(net, LEVEL_FIRST);
    settle(net);
    assert_meta(net, 5, 10);
    net_free(net);
}

static bool is_formed(struct net *net, void *ctx)
{
    bool is = true;

    (void)ctx;
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        is = is && node_of(net, id)->phase == NODE_RUNNING;
    }
    return is;
}

/* At feature level 1, maps are never sent between nodes. */
static void a_bootstrap_node_is_down_at_the_first_map(void **state)
{
    struct net *net = plan(17, 17);

    (void)state;
    net_start_all(net);
    assert_true(net_run_until(net, is_formed, NULL, WAIT_MS));
    assert_false(node_of(net, 1)->map_known);
    net_kill(net, 16);
    assert_true(net_run_until(net, is_ready, &(uint32_t){17}, WAIT_MS));
    assert_int_equal(net_start(net, 16), 0);
    settle(net);
    net_free(net);
}

static void sixty_four_nodes_are_all_that_fit(void **state)
{
    struct net *net = make(64, 63);
    struct net_answer a;

    (void)state;
    done(net, 63, RPC_CLUSTER_ADD, 64);
    join(net, 64, 0, 40);
    settle(net);
    assert_int_equal(ask(net, 64, RPC_CLUSTER_ADD, 65, &a), KV_EBADREQUEST);
    assert_non_null(strstr(a.text, "a cluster can have at most 64 nodes"));
    assert_meta(net, 5, 10);
    assert_keys(net);
    net_free(net);
}

static void a_cluster_grows_to_twenty(void **state)
{
    struct net *net = make(20, 14);

    (void)state;
    for (uint32_t id = 15; id <= 20; id++) {
        done(net, id - 1, RPC_CLUSTER_ADD, id);
        join(net, id, 0, id - 1);
        settle(net);
        assert_true(has_meta(net, id) == (id == 15));
        assert_int_equal(net_lines(net, "lost or replaced"), 0);
    }
    assert_meta(net, 5, 10);
    restart_all(net);
    settle(net);
    assert_keys(net);
    net_free(net);
}

/* Starts a node for each letter, which is its zone. */
static struct net *make_in_zones(const char *zones)
{
    uint32_t count = (uint32_t)strlen(zones);
    struct net *net = plan(count, count);

    for (uint32_t id = 1; id <= count; id++) {
        net->nodes[id].config.zone[0] = zones[id - 1];
    }
    net_start_all(net);
    settle(net);
    return net;
}

static void zone_kill(struct net *net, char zone)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if (net->nodes[id].config.zone[0] == zone) {
            net_kill(net, id);
        }
    }
    net_run_ms(net, 1000); /* A leader without a quorum steps down. */
}

static void meta_survives_each_zone(void **state)
{
    /* In the last row, zone c has no founding replica of `meta`. */
    static const char *const rows[] = {"aabc", "aaabbbccc", "aaaaaaaabbbbbbbbc"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct net *net = make_in_zones(rows[i]);

        for (const char *zone = "abc"; *zone != '\0'; zone++) {
            restart_all(net);
            zone_kill(net, *zone);
            settle(net);
            net_start_all(net);
            settle(net);
        }
        net_free(net);
    }
}

static void a_lost_zone_can_be_removed(void **state)
{
    struct net *net = make_in_zones("aaabbbccc");

    (void)state;
    assert_meta(net, 5, 4);
    zone_kill(net, 'a');
    settle(net);
    for (uint32_t id = 1; id <= 3; id++) {
        done(net, 9, RPC_CLUSTER_REMOVE, id);
    }
    settle(net);
    assert_meta(net, 5, 1);
    net_free(net);
}

static void a_node_gains_and_loses_a_replica_of_meta(void **state)
{
    struct net *net = make(20, 20);

    (void)state;
    for (uint32_t round = 0; round < fault_sample_count(2); round++) {
        remove_node(net, 20, 2);
        assert_true(has_meta(net, 16));
        assert_meta(net, 5, 10);
        restart(net, 16);
        settle(net);

        done(net, 20, RPC_CLUSTER_ADD, 2);
        join(net, 2, 0, 19);
        settle(net);
        assert_false(has_meta(net, 16));
        restart(net, 16);
        settle(net);
        assert_meta(net, 5, 10);
    }
    remove_node(net, 19, 20);
    assert_keys(net);
    net_free(net);
}

static void a_map_comes_without_the_leader_of_meta(void **state)
{
    struct net *net = make(20, 20);
    uint32_t leader = net_leader(net, NODE_META_GROUP);
    struct wait w = {.node = 18, .epoch = meta_leader(net)->map.epoch + 1};

    (void)state;
    net_cut(net, leader, w.node, true);
    done(net, leader, RPC_CLUSTER_ADD, 21);
    assert_true(net_run_until(net, has_epoch, &w, WAIT_MS));
    net_free(net);
}

/* Finds a node outside `meta` without any replica whose log could reference a map. */
static uint32_t idle_node(const struct net *net)
{
    uint32_t id = net->nodes_count;

    while (map_node_has_replicas(&node_of(net, 1)->map, id)) {
        id--;
    }
    assert_false(has_meta(net, id));
    return id;
}

static bool has_noted(struct net *net, void *ctx)
{
    const struct wait *w = ctx;
    struct map *m = kv_mem_zalloc(sizeof *m);
    bool has;

    assert_non_null(m);
    has = rescue_report_map_read(mem_store_base(net->nodes[w->node].store), true, m) ==
              0 &&
          m->epoch == w->epoch;
    kv_mem_free(m);
    return has;
}

static void a_node_without_a_place_starts_alone(void **state)
{
    struct net *net = make(30, 30);
    struct wait w = {.node = idle_node(net), .epoch = meta_leader(net)->map.epoch + 1};

    (void)state;
    net->notes_fail = true;
    done(net, w.node, RPC_CLUSTER_ADD, 31);
    net_run_ms(net, 10); /* It tries. */
    assert_false(has_noted(net, &w));
    net->notes_fail = false;
    for (uint32_t ms = 0; !has_noted(net, &w); ms += 50) { /* As in settle(). */
        assert_true(ms < WAIT_MS);
        net_run_ms(net, 50);
    }
    net_isolate(net, w.node, true);
    restart(net, w.node);
    assert_true(has_epoch(net, &w));
    assert_false(has_meta(net, w.node));
    net_free(net);
}

static bool has_map(struct net *net, void *ctx)
{
    return node_of(net, *(uint32_t *)ctx)->map_known;
}

/* Returns a group that is open on the node but not assigned to it by the map, or 0. */
static group_id unwanted_on(const struct node *n)
{
    group_id g = GROUPS;

    while (g > 0 && !node_group_is_unwanted(n, g)) {
        g--;
    }
    return g;
}

/* The map assigns one replica per group, but all three still vote. The first map after
 * the restart is the stored map or comes from another node. */
static void unwanted_replicas_vote_after_a_restart(void **state)
{
    (void)state;
    for (uint32_t is_noted = 0; is_noted < 2; is_noted++) {
        struct net *net = plan(20, 20);
        uint32_t id = 20;
        group_id g;

        net_start_all(net);
        if (!is_noted) { /* No node ever stores a map. */
            assert_true(net_run_until(net, is_formed, NULL, WAIT_MS));
            net->notes_fail = true;
        }
        settle(net);
        done(net, 20, RPC_CLUSTER_SET_REPLICAS, 1);
        net_run_ms(net, 10);
        while (unwanted_on(node_of(net, id)) == 0) {
            id--;
        }
        assert_false(has_meta(net, id));
        g = unwanted_on(node_of(net, id));
        if (is_noted) {
            restart_all(net);
        } else {
            restart(net, id);
        }
        assert_true(has_map(net, &id) == (is_noted != 0));
        assert_true(net_run_until(net, has_map, &id, WAIT_MS));
        assert_true(node_group_is_unwanted(node_of(net, id), g));
        settle(net);
        net_free(net);
    }
}

/* The node's former replica of `meta` is open and has no leader. */
static void a_lost_place_does_not_keep_a_node_from_being_ready(void **state)
{
    struct net *net = make(20, 20);
    uint32_t id = 16;

    (void)state;
    remove_node(net, 20, 2);
    done(net, 20, RPC_CLUSTER_ADD, 2);
    join(net, 2, 0, 20);
    settle(net);
    net_cut(net, id, net_leader(net, NODE_META_GROUP), true);
    restart(net, id);
    assert_true(net_run_until(net, is_ready, &id, WAIT_MS));
    assert_true(has_meta(net, id));
    net_free(net);
}

/* ---- moving a node id to another machine ---- */

static void move(struct net *net, uint32_t id)
{
    struct node *n = meta_leader(net);
    struct node_address a = address_of(id, ELSEWHERE);
    struct map_node to = {.id = id,
                          .client_port = a.client_port,
                          .peer_port = a.peer_port,
                          .incarnation = SECRET + id};
    struct map *m = kv_mem_zalloc(sizeof *m);
    struct wait w = {.node = n->config.id, .epoch = n->map.epoch + 1};
    struct command c = {
        .kind = COMMAND_MAP_SET, .epoch_replaced = n->map.epoch, .epoch = w.epoch};
    struct buf b;

    assert_non_null(m);
    memcpy(to.host, a.host, sizeof to.host);
    *m = n->map;
    assert_true(change_move(m, &to) > 1);
    change_finish(m, &n->map);
    assert_int_equal(map_validate(m, NULL), 0);
    buf_init(&b, COMMAND_MAP_BYTES_MAX);
    map_encode(&b, m);
    c.map = buf_bytes(&b);
    node_group_touch(n, NODE_META_GROUP);
    assert_int_equal(group_propose(node_group(n, NODE_META_GROUP), &c), 0);
    assert_true(net_run_until(net, has_epoch, &w, WAIT_MS));
    buf_close(&b);
    kv_mem_free(m);
}

/* Checks that every running node gives clients a valid map with this address. */
static void assert_told(struct net *net, uint32_t id, uint32_t shift)
{
    struct node_address a = address_of(id, shift);
    struct map *m = kv_mem_zalloc(sizeof *m);

    assert_non_null(m);
    for (uint32_t at = 1; at <= net->nodes_count; at++) {
        struct arena scratch;
        struct buf b;

        if (!net->nodes[at].up) {
            continue;
        }
        arena_init(&scratch, 64 * 1024, 0);
        buf_init(&b, COMMAND_MAP_BYTES_MAX);
        pack_map(&b, MAP_FIELDS_COUNT);
        map_encode_fields(&b, &node_of(net, at)->map);
        assert_int_equal(map_decode_reply(buf_bytes(&b), &scratch, m), 0);
        assert_string_equal(map_node_find(m, id)->host, a.host);
        assert_int_equal(map_node_find(m, id)->client_port, a.client_port);
        buf_close(&b);
        arena_close(&scratch);
    }
    kv_mem_free(m);
}

static bool is_linked(struct net *net, void *ctx)
{
    return net_leader(net, NODE_META_GROUP) != 0 && net_is_ready(net, ctx);
}

/* The lowest id is dialled by the others, the highest dials them. */
static void an_id_goes_to_another_machine(void **state)
{
    (void)state;
    for (uint32_t id = 1; id <= 3; id += 2) {
        struct net *net = make(3, 3);

        net_kill(net, id);
        assert_true(net_run_until(net, is_linked, NULL, WAIT_MS));
        move(net, id);
        restart_all(net);
        assert_true(net_run_until(net, is_linked, NULL, WAIT_MS));
        assert_told(net, id, ELSEWHERE);
        assert_keys(net);

        assert_int_equal(net_start(net, id), 0); /* The old machine is back. */
        assert_true(net_run_until(net, has_ended, &id, WAIT_MS));
        assert_non_null(strstr(net->nodes[id].halt_text, "was replaced"));

        join(net, id, ELSEWHERE, 2);
        settle(net);
        assert_meta(net, 3, 0);
        restart_all(net);
        settle(net);
        assert_told(net, id, ELSEWHERE);
        net_kill(net, 2); /* The new machine votes, and has the keys. */
        assert_keys(net);
        net_free(net);
    }
}

static void a_machine_that_runs_gives_its_id_away(void **state)
{
    struct net *net = make(20, 20);
    uint32_t id = 20;

    (void)state;
    move(net, id);
    assert_true(net_run_until(net, has_ended, &id, WAIT_MS));
    join(net, id, ELSEWHERE, 19);
    settle(net);
    assert_told(net, id, ELSEWHERE);
    assert_keys(net);
    net_free(net);
}

static void a_machine_that_never_comes_is_removed(void **state)
{
    struct net *net = make(4, 4);
    struct map *m = kv_mem_zalloc(sizeof *m);

    (void)state;
    assert_non_null(m);
    net_kill(net, 4);
    assert_true(net_run_until(net, is_linked, NULL, WAIT_MS));
    move(net, 4);
    *m = meta_leader(net)->map;
    change_forget(m, 4); /* As a rescue would. */
    assert_int_equal(map_validate(m, NULL), 0);
    kv_mem_free(m);

    done(net, 1, RPC_CLUSTER_REMOVE, 4);
    settle(net);
    assert_int_equal(meta_leader(net)->map.groups[0].replicas_count, 3);
    assert_keys(net);
    net_free(net);
}

/* Would node 3 have the newest map after a restart, before it dials any peer? */
static bool is_checkpointed(struct net *net, void *ctx)
{
    struct store *s = mem_store_base(net->nodes[3].store);
    struct state_meta stored;

    (void)ctx;
    return s->ops->state_load(s, NODE_META_GROUP, &stored) == 0 &&
           stored.applied.pos.index ==
               group_state_meta(node_group(node_of(net, 3), NODE_META_GROUP))
                   ->applied.pos.index;
}

/* Gives all nodes new addresses in --initial-cluster, including the node that moved
 * earlier. Starts none. */
static struct net *move_all(bool has_checkpoint)
{
    struct net *net = make(3, 3);

    net_kill(net, 1);
    assert_true(net_run_until(net, is_linked, NULL, WAIT_MS));
    move(net, 1);
    join(net, 1, ELSEWHERE, 2);
    settle(net);
    assert_true(!has_checkpoint || net_run_until(net, is_checkpointed, NULL, WAIT_MS));
    for (uint32_t id = 1; id <= 3; id++) {
        struct node_config *c = &net->nodes[id].config;

        net_kill(net, id);
        c->join = 0;
        c->contacts_count = 0;
        for (c->nodes_count = 0; c->nodes_count < 3; c->nodes_count++) {
            c->nodes[c->nodes_count] = address_of(c->nodes_count + 1, 2 * ELSEWHERE);
        }
        net->nodes[id].peer_port = c->nodes[id - 1].peer_port;
    }
    return net;
}

static void a_cluster_moves_as_a_whole(void **state)
{
    (void)state;
    for (uint32_t has_checkpoint = 0; has_checkpoint < 2; has_checkpoint++) {
        struct net *net = move_all(has_checkpoint != 0);

        for (uint32_t id = 1; id <= 3; id++) { /* Node 1 is not alone when 3 comes. */
            assert_int_equal(net_start(net, id), 0);
            assert_true(id == 1 || net_run_until(net, is_linked, NULL, WAIT_MS));
        }
        settle(net);
        for (uint32_t id = 1; id <= 3; id++) {
            assert_told(net, id, 2 * ELSEWHERE);
        }
        assert_keys(net);
        net_free(net);
    }
}

static bool has_met_first(struct net *net, void *ctx)
{
    return peers_is_up(node_of(net, *(uint32_t *)ctx), 1);
}

/* The leader of `meta` has not seen node 1 at its new address, so the next map has the
 * old address. */
static void a_stale_map_does_not_override_a_peers_new_address(void **state)
{
    struct net *net = move_all(true);
    uint32_t leader;
    struct wait w;

    (void)state;
    assert_int_equal(net_start(net, 2), 0);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, is_linked, NULL, WAIT_MS));
    leader = net_leader(net, NODE_META_GROUP);
    w = (struct wait){.node = leader == 2 ? 3 : 2,
                      .epoch = meta_leader(net)->map.epoch + 1};
    net_cut(net, 1, leader, true);
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, has_met_first, &w.node, WAIT_MS));
    done(net, leader, RPC_CLUSTER_ADD, 4);
    assert_true(net_run_until(net, has_epoch, &w, WAIT_MS));
    net_kill(net, leader);
    assert_told(net, 1, 2 * ELSEWHERE);
    net_free(net);
}

/* ---- --join ---- */

static bool is_told_no(struct net *net, void *ctx)
{
    return strstr(serving_text(node_of(net, *(uint32_t *)ctx)), "has not admitted") !=
           NULL;
}

static void a_node_that_was_not_added_is_refused(void **state)
{
    struct net *net = make(4, 3);
    uint32_t id = 4;

    (void)state;
    join(net, id, 0, 2);
    assert_non_null(strstr(serving_text(node_of(net, id)), "no node in --join"));
    assert_true(net_run_until(net, is_told_no, &id, WAIT_MS));
    assert_int_equal(node_of(net, id)->phase, NODE_FORMING);
    net_free(net);
}

static bool is_admitted(struct net *net, void *ctx)
{
    const struct map_node *m = map_node_find(&meta_leader(net)->map, *(uint32_t *)ctx);

    return m->state == MAP_HERE;
}

static bool runs(struct net *net, void *ctx)
{
    return node_of(net, *(uint32_t *)ctx)->phase == NODE_RUNNING;
}

/* At both starts the node knows its peers only by address, and no peer dials it. */
static void a_joining_node_survives_restarts_before_its_first_map(void **state)
{
    struct net *net = make(4, 3);
    uint32_t id = 4;

    (void)state;
    done(net, 1, RPC_CLUSTER_ADD, id);
    join(net, id, 0, 2);
    assert_true(net_run_until(net, is_admitted, &id, WAIT_MS));
    restart(net, id);
    assert_true(net_run_until(net, runs, &id, WAIT_MS));
    restart(net, id);
    assert_false(node_of(net, id)->map_known);
    settle(net);
    assert_keys(net);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(twenty_nodes_bootstrap_a_cluster),
        cmocka_unit_test(a_copy_suspects_the_replicas_that_it_predates),
        cmocka_unit_test(a_copy_without_replicas_ends_its_suspicion),
        cmocka_unit_test(the_sixteenth_bootstrap_node_gives_its_place_up),
        cmocka_unit_test(a_bootstrap_node_is_down_at_the_first_map),
        cmocka_unit_test(sixty_four_nodes_are_all_that_fit),
        cmocka_unit_test(a_cluster_grows_to_twenty),
        cmocka_unit_test(meta_survives_each_zone),
        cmocka_unit_test(a_lost_zone_can_be_removed),
        cmocka_unit_test(a_node_gains_and_loses_a_replica_of_meta),
        cmocka_unit_test(a_map_comes_without_the_leader_of_meta),
        cmocka_unit_test(a_node_without_a_place_starts_alone),
        cmocka_unit_test(unwanted_replicas_vote_after_a_restart),
        cmocka_unit_test(a_lost_place_does_not_keep_a_node_from_being_ready),
        cmocka_unit_test(an_id_goes_to_another_machine),
        cmocka_unit_test(a_machine_that_runs_gives_its_id_away),
        cmocka_unit_test(a_machine_that_never_comes_is_removed),
        cmocka_unit_test(a_cluster_moves_as_a_whole),
        cmocka_unit_test(a_stale_map_does_not_override_a_peers_new_address),
        cmocka_unit_test(a_node_that_was_not_added_is_refused),
        cmocka_unit_test(a_joining_node_survives_restarts_before_its_first_map),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    } else if (fault_sample_ratio() > 1) { /* It takes longer than all others. */
        cmocka_set_skip_filter("sixty_four_*");
    }
    return cmocka_run_group_tests_name("server/many", tests, NULL, NULL);
}
