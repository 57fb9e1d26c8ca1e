/* tests/server/cluster/test_change.c - feature level upgrades and the replacement of
 * lost disks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/cluster/change.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/bootstrap.h"
#include "server/peer/peers.h"
#include "tests/lib/node_net.h"

/* ---- the next map ---- */

/* Three nodes, two groups, of the first level. */
static struct map *map_of_three(struct store_identity *id)
{
    struct map *m = kv_mem_zalloc(sizeof *m);

    assert_non_null(m);
    map_init(m, 7);
    m->epoch = 1;
    m->nodes_count = 3;
    m->groups_count = 2;
    *id = (struct store_identity){.cluster = 7, .node = 2, .incarnation = 12};
    for (uint32_t i = 0; i < 3; i++) {
        m->nodes[i] = (struct map_node){
            .id = i + 1, .host = "h", .client_port = 1, .peer_port = 2};
        if (i != 1) {
            id->peers[id->peers_count++] = (struct store_peer){i + 1, 11 + i};
        }
    }
    for (uint32_t g = 0; g < 2; g++) {
        m->groups[g] =
            (struct map_group){.id = (uint16_t)(g + 1),
                               .replicas_count = 2,
                               .replicas = {{2, 2}, {g == 0 ? 1 : 3, g == 0 ? 1 : 3}}};
    }
    assert_int_equal(map_validate(m, NULL), 0);
    return m;
}

static void level_members_records_each_disk_in_the_map(void **state)
{
    struct store_identity id;
    struct map *m = map_of_three(&id);

    (void)state;
    change_number_replicas(m, &id);
    m->level = LEVEL_MEMBERS;
    assert_int_equal(map_validate(m, NULL), 0);
    assert_int_equal(m->next, 4);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(m->nodes[i].incarnation, 11 + i);
        assert_int_equal(m->nodes[i].meta, i + 1);
    }
    assert_int_equal(m->groups[1].bootstrap_nodes_count, 2);
    assert_int_equal(m->groups[1].bootstrap_nodes[1], 3);
    kv_mem_free(m);
}

static void a_new_disk_has_a_number_that_was_never_given(void **state)
{
    struct store_identity id;
    struct map *m = map_of_three(&id);

    (void)state;
    change_number_replicas(m, &id);
    m->level = LEVEL_MEMBERS;
    assert_int_equal(change_replace(m, 2, 99), 3); /* meta and both groups. */
    assert_int_equal(map_validate(m, NULL), 0);
    assert_int_equal(m->nodes[1].incarnation, 99);
    assert_int_equal(m->nodes[1].meta, 4);
    assert_int_equal(map_replica_on_node(&m->groups[0], 2), 4);
    assert_int_equal(map_replica_on_node(&m->groups[0], 1), 1);
    assert_int_equal(m->groups[0].bootstrap_nodes[0],
                     2); /* The beginning stays what it was. */
    assert_int_equal(change_replace(m, 3, 98), 2);
    assert_int_equal(map_replica_on_node(&m->groups[1], 3), 5);
    assert_int_equal(change_replace(m, 2, 97), 3);
    assert_int_equal(map_replica_on_node(&m->groups[1], 2), 6);
    kv_mem_free(m);
}

/* ---- a cluster ---- */

enum {
    GROUPS = 3,
};

/* Asks for a change; returns the answer's error. */
static int change(struct net *net, uint32_t at, enum rpc_method method, uint32_t node,
                  struct net_answer *out)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.node = node;
    return net_call_once(net, at, &q, out);
}

static int replace(struct net *net, uint32_t node)
{
    struct net_answer a;

    return change(net, node == 1 ? 2 : 1, RPC_CLUSTER_REPLACE, node, &a);
}

static void refused(struct net *net, enum rpc_method method, uint32_t node,
                    const char *why)
{
    struct net_answer a;

    assert_int_not_equal(change(net, 1, method, node, &a), 0);
    if (strstr(a.text, why) == NULL) {
        fail_msg("wanted: %s, got: %s", why, a.text);
    }
}

/* Do all groups have the voters that the map wants, `meta` too? */
static bool is_whole(struct net *net, void *ctx)
{
    (void)ctx;
    for (group_id id = 0; id <= GROUPS; id++) {
        const struct raft_config *c;
        uint32_t leader = net_leader(net, id);

        if (leader == 0) {
            return false;
        }
        c = group_config(node_group(net->nodes[leader].node, id));
        if (c->voters_old_count > 0 || c->learners_count > 0) {
            return false;
        }
        for (uint32_t i = 0; i < c->voters_count; i++) {
            if (node_of_replica(net->nodes[leader].node, id, c->voters[i]) == 0) {
                return false;
            }
        }
    }
    return true;
}

/* The others lead all groups, and know of the disk. */
static bool is_blank(struct net *net, void *ctx)
{
    const uint32_t *node = ctx;
    uint32_t leader = net_leader(net, NODE_META_GROUP);

    for (group_id id = 0; id <= GROUPS; id++) {
        if (net_leader(net, id) == 0) {
            return false;
        }
    }
    return peers_blank(net->nodes[leader].node, *node) != 0;
}

/* Its disk is gone, and an empty one waits in its place. */
static void lose_disk(struct net *net, uint32_t node)
{
    net_kill(net, node);
    net_wipe(net, node);
    assert_int_equal(net_start(net, node), 0);
    assert_true(net_run_until(net, is_blank, &node, 20000));
}

static void an_empty_disk_takes_the_place_of_a_lost_one(void **state)
{
    char value[64];
    bool found;

    (void)state;
    for (uint32_t node = 1; node <= 3; node++) {
        struct net *net = net_ready(3, GROUPS);
        uint32_t other = node % 3 + 1;

        assert_int_equal(net_put(net, other, "a", "1"), 0);
        lose_disk(net, node);
        assert_int_equal(replace(net, node), 0);
        assert_int_equal(replace(net, node), 0); /* Again: the same. */
        assert_true(net_run_until(net, is_whole, NULL, 20000));

        /* Now another node may go: the new disk has all that was acknowledged. */
        net_kill(net, other);
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        assert_int_equal(net_get(net, node, "a", &found, value), 0);
        assert_string_equal(value, "1");
        assert_int_equal(net_put(net, node, "a", "2"), 0);
        net_free(net);
    }
}

/* The log of `meta` tells it of the maps before, in which it is not. */
static void a_new_disk_passes_over_older_maps(void **state)
{
    struct net_options o = {.nodes = 3, .groups = GROUPS, .replicas = 3};
    struct net *net = net_new(&o);

    (void)state;
    for (uint32_t i = 1; i <= 3; i++) {
        net->nodes[i].config.limits.apply_flush_max = 1; /* One map at a time. */
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    lose_disk(net, 2);
    assert_int_equal(replace(net, 2), 0);
    assert_true(net_run_until(net, is_whole, NULL, 20000));
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_true(net->nodes[2].up);
    net_free(net);
}

/* Each disk is lost twice, one after the other. */
static void every_disk_can_be_replaced_again(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    char value[64];
    bool found;

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    for (uint32_t i = 0; i < 6; i++) {
        uint32_t node = i % 3 + 1;

        lose_disk(net, node);
        assert_int_equal(replace(net, node), 0);
        assert_true(net_run_until(net, is_whole, NULL, 20000));
        assert_int_equal(net->nodes[node].node->map.next, 4 + i + 1);
    }
    net_kill(net, 1);
    net_kill(net, 2);
    net_kill(net, 3);
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(net_get(net, 2, "a", &found, value), 0);
    assert_string_equal(value, "1");
    net_free(net);
}

/* The old disk turns up again: it is not needed any more. */
static void a_replaced_disk_stays_out(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct mem_store *old = net->nodes[3].store;
    struct mem_store *new;

    (void)state;
    net_kill(net, 3);
    assert_int_equal(mem_store_new(4711, &new), 0);
    net->nodes[3].store = new;
    net->nodes[3].fresh = true;
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, is_blank, &(uint32_t){3}, 20000));
    assert_int_equal(replace(net, 3), 0);
    assert_true(net_run_until(net, is_whole, NULL, 20000));

    net_kill(net, 3);
    net->nodes[3].store = old;
    assert_int_equal(mem_store_reopen(old), 0);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 5000);
    assert_int_equal(net->nodes[3].halt_code, KV_ELOST);
    assert_non_null(strstr(net->nodes[3].halt_text, "node 3 was replaced"));

    net->nodes[3].store = new;
    assert_int_equal(mem_store_reopen(new), 0);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    mem_store_free(old);
    net_free(net);
}

/* One disk after the other. Each takes a while to store who it is: the others are
 * linked to it before that, and have new numbers themselves. */
static void every_disk_is_replaced_by_a_slow_one(void **state)
{
    struct net *net = net_ready(3, GROUPS);

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    for (uint32_t node = 1; node <= 3; node++) {
        lose_disk(net, node);
        net_hang(net, node, true);
        assert_int_equal(replace(net, node), 0);
        net_run_ms(net, 3000);
        net_hang(net, node, false);
        assert_true(net_run_until(net, is_whole, NULL, 20000));
        net_run_ms(net, 1000); /* The leaders report their voters once a second. */
    }
    assert_int_equal(net_put(net, 1, "a", "2"), 0);
    net_free(net);
}

/* It has no space for who it is, and goes on when it has. */
static void a_full_new_disk_joins_when_it_has_space(void **state)
{
    struct net *net = net_ready(3, GROUPS);

    (void)state;
    lose_disk(net, 3);
    mem_store_full_to_the_brim(net->nodes[3].store);
    assert_int_equal(replace(net, 3), 0);
    net_run_ms(net, 5000);
    assert_int_equal(net->nodes[3].node->phase, NODE_FORMING);
    mem_store_full(net->nodes[3].store, false);
    assert_true(net_run_until(net, is_whole, NULL, 20000));
    net_free(net);
}

/* Its disk was only not mounted: it is back, and nothing is lost. */
static void a_disk_that_is_back_is_not_replaced(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct mem_store *old = net->nodes[3].store;
    struct mem_store *new;

    (void)state;
    net_kill(net, 3);
    assert_int_equal(mem_store_new(4711, &new), 0);
    net->nodes[3].store = new;
    net->nodes[3].fresh = true;
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, is_blank, &(uint32_t){3}, 20000));

    net_kill(net, 3);
    net->nodes[3].store = old;
    assert_int_equal(mem_store_reopen(old), 0);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 2000));
    refused(net, RPC_CLUSTER_REPLACE, 3, "node 3 is up with its data intact");
    mem_store_free(new);
    net_free(net);
}

static int set_w(struct net *net, uint32_t group, uint32_t w)
{
    struct net_answer a;
    struct rpc_request q;

    rpc_request_init(&q, RPC_CLUSTER_SET_W, 0);
    q.group = group;
    q.w = w;
    return net_call_once(net, 1, &q, &a);
}

/* Nothing is committed without it, not even its replacement: as long as the old disk is
 * not given up it may come back. */
static void a_disk_that_each_write_needs_is_kept(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    uint32_t node = 3;

    (void)state;
    assert_int_equal(set_w(net, 2, 3), 0);
    lose_disk(net, node);
    refused(net, RPC_CLUSTER_REPLACE, node,
            "W is 3 of 3 in group 2, so writes wait for the old disk of node 3");
    assert_int_equal(net->nodes[1].node->map.epoch, 1);
    net_free(net);
}

/* Both at once would need the disk that is gone. */
static void w_waits_until_the_new_disk_votes(void **state)
{
    struct net *net = net_ready(3, GROUPS);

    (void)state;
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    lose_disk(net, 3);
    assert_int_equal(replace(net, 3), 0);
    for (uint32_t group = 1; group <= GROUPS; group++) {
        assert_int_equal(set_w(net, group, 3), 0);
    }
    assert_true(net_run_until(net, is_whole, NULL, 20000));
    assert_int_equal(net_put(net, 1, "a", "2"), 0);
    net_free(net);
}

/* A group that is nowhere near the leader of `meta`: what that knows of it is old. */
static void replace_detects_quorum_loss_in_a_remote_group(void **state)
{
    struct net *net = net_ready(5, 8);
    uint32_t leader = net_leader(net, NODE_META_GROUP);
    const struct map *m = &net->nodes[leader].node->map;
    const struct map_group *g = &m->groups[0];
    uint32_t lost = 0, down = 0;
    struct net_answer a;
    char id[16];

    (void)state;
    while (map_replica_on_node(g, leader) != 0) {
        g++;
    }
    for (uint32_t i = 0; i < g->replicas_count; i++) {
        uint32_t node = g->replicas[i].node;

        if (node != net_leader(net, g->id)) { /* That one stays, and leads no more. */
            down = lost != 0 ? node : 0;
            lost = lost != 0 ? lost : node;
        }
    }
    net_kill(net, lost);
    net_wipe(net, lost);
    net_kill(net, down);
    net_run_ms(net, 3000);
    assert_int_equal(net_start(net, lost), 0);
    net_run_ms(net, 3000);
    assert_int_equal(change(net, leader, RPC_CLUSTER_REPLACE, lost, &a),
                     KV_EBADREQUEST);
    (void)snprintf(id, sizeof id, " %u", g->id);
    assert_non_null(strstr(a.text, id));
    assert_non_null(strstr(a.text, " 1 of 3 voters of "));
    assert_non_null(strstr(a.text, "; run kvctl check, and start node "));
    net_free(net);
}

/* A node slept through the replacement and wakes up beside the new disk alone: by its
 * own map it would refuse it, and nobody would lead. */
static void a_node_with_an_older_map_lets_the_new_disk_in(void **state)
{
    struct net *net = net_ready(3, GROUPS);

    (void)state;
    lose_disk(net, 3);
    net_cut(net, 1, 3, true);
    assert_int_equal(replace(net, 3), 0);
    net_kill(net, 1);
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, is_whole, NULL, 20000));
    net_kill(net, 2);
    net_kill(net, 1);
    net_cut(net, 1, 3, false);
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_free(net);
}

static void what_cannot_be_replaced_is_refused(void **state)
{
    struct net *net = net_ready(3, GROUPS);

    (void)state;
    refused(net, RPC_CLUSTER_REPLACE, 9, "node 9 does not exist");
    refused(net, RPC_CLUSTER_REPLACE, 3, "node 3 is up with its data intact");
    net_kill(net, 3);
    net_run_ms(net, 3000);
    refused(net, RPC_CLUSTER_REPLACE, 3, "no replacement is waiting");
    net_free(net);
}

/* ---- levels ---- */

/* A cluster in which node 2 is of the previous release. */
static struct net *old_cluster(void)
{
    struct net_options o = {.nodes = 3, .groups = GROUPS, .replicas = 3};
    struct net *net = net_new(&o);

    net->nodes[2].config.level_max = LEVEL_MIN;
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    return net;
}

static void restart(struct net *net, uint32_t node, uint32_t level_max)
{
    net_kill(net, node);
    net->nodes[node].config.level_max = level_max;
    assert_int_equal(net_start(net, node), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
}

static void the_level_follows_the_oldest_node(void **state)
{
    struct net *net = old_cluster();
    struct net_answer a;

    (void)state;
    assert_int_equal(net->nodes[1].node->map.level, LEVEL_MIN);
    assert_int_equal(cluster_map_level_max(net->nodes[1].node), LEVEL_MIN);
    refused(net, RPC_CLUSTER_UPGRADE, 0,
            "node 2 runs 0.8.0 (feature level 19); restart it with the new kvd and try "
            "again, or if it is permanently down, add --without 2");
    restart(net, 2, LEVEL_NEWEST);
    assert_int_equal(change(net, 3, RPC_CLUSTER_UPGRADE, 0, &a), 0);
    net_run_ms(net, 1000);
    for (uint32_t i = 1; i <= 3; i++) {
        assert_int_equal(net->nodes[i].node->map.level, LEVEL_NEWEST);
        assert_int_equal(net->nodes[i].node->map.epoch, 2);
    }
    assert_int_equal(change(net, 3, RPC_CLUSTER_UPGRADE, 0, &a), 0);
    net_run_ms(net, 1000);
    assert_int_equal(net->nodes[1].node->map.epoch, 2);
    net_free(net);
}

static void an_older_node_is_refused_behind_an_upgrade(void **state)
{
    struct net *net = net_ready(3, GROUPS);

    (void)state;
    assert_int_equal(net->nodes[1].node->map.level, LEVEL_NEWEST);
    net_kill(net, 2);
    net->nodes[2].config.level_max = LEVEL_MIN;
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 3000);
    assert_false(peers_is_up(net->nodes[1].node, 2));
    assert_non_null(strstr(peers_trouble(net->nodes[1].node, 2), "too old"));
    restart(net, 2, LEVEL_NEWEST);
    net_free(net);
}

static void a_lost_disk_does_not_forbid_the_upgrade(void **state)
{
    struct net *net = old_cluster();
    struct net_answer a;

    (void)state;
    net_kill(net, 2);
    net_run_ms(net, 3000);
    refused(net, RPC_CLUSTER_UPGRADE, 0, "node 2 is down");
    net->nodes[2].config.level_max = LEVEL_NEWEST;
    lose_disk(net, 2);
    assert_int_equal(change(net, 1, RPC_CLUSTER_UPGRADE, 0, &a), 0);
    assert_int_equal(replace(net, 2), 0);
    assert_true(net_run_until(net, is_whole, NULL, 20000));
    net_free(net);

    net = old_cluster();
    net_kill(net, 2);
    assert_int_equal(change(net, 1, RPC_CLUSTER_UPGRADE, 2, &a), 0);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(level_members_records_each_disk_in_the_map),
        cmocka_unit_test(a_new_disk_has_a_number_that_was_never_given),
        cmocka_unit_test(an_empty_disk_takes_the_place_of_a_lost_one),
        cmocka_unit_test(a_new_disk_passes_over_older_maps),
        cmocka_unit_test(every_disk_can_be_replaced_again),
        cmocka_unit_test(a_replaced_disk_stays_out),
        cmocka_unit_test(every_disk_is_replaced_by_a_slow_one),
        cmocka_unit_test(a_full_new_disk_joins_when_it_has_space),
        cmocka_unit_test(a_disk_that_is_back_is_not_replaced),
        cmocka_unit_test(a_disk_that_each_write_needs_is_kept),
        cmocka_unit_test(w_waits_until_the_new_disk_votes),
        cmocka_unit_test(replace_detects_quorum_loss_in_a_remote_group),
        cmocka_unit_test(a_node_with_an_older_map_lets_the_new_disk_in),
        cmocka_unit_test(what_cannot_be_replaced_is_refused),
        cmocka_unit_test(the_level_follows_the_oldest_node),
        cmocka_unit_test(an_older_node_is_refused_behind_an_upgrade),
        cmocka_unit_test(a_lost_disk_does_not_forbid_the_upgrade),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/change", tests, NULL, NULL);
}
