/* tests/server/test_node.c - whole nodes: writing, losing leaders, stopping. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "server/cluster/balance.h"
#include "server/node_parts.h"
#include "server/request/router.h"
#include "tests/lib/node_net.h"

static void expect(struct net *net, uint32_t node, const char *key, const char *want)
{
    char value[64];
    bool found = false;

    assert_int_equal(net_get(net, node, key, &found, value), 0);
    assert_true(found);
    assert_string_equal(value, want);
}

static void a_single_node_forms_at_once_and_answers(void **state)
{
    struct net *net = net_ready(1, 2);

    (void)state;
    assert_true(net->now_us < 2500000);
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    expect(net, 1, "a", "1");
    net_free(net);
}

static void three_nodes_form_and_each_answers(void **state)
{
    struct net *net = net_ready(3, 4);
    char key[16];
    uint32_t i, id;

    (void)state;
    for (i = 0; i < 24; i++) {
        snprintf(key, sizeof(key), "key%u", i);
        assert_int_equal(net_put(net, 1 + i % 3, key, key), 0);
        for (id = 1; id <= 3; id++) {
            expect(net, id, key, key);
        }
    }
    net_free(net);
}

/* Requests wait until the group knows which slots it owns, but not for the heartbeat
 * after that, also where the first leader died before the others had heard of it. */
static void a_new_leader_of_a_new_group_answers_at_once(void **state)
{
    struct net_options o = {.nodes = 3, .groups = 1, .replicas = 3};
    struct net *net = net_new(&o);
    uint32_t first, second = 0;
    uint64_t begin_us;

    (void)state;
    net_start_all(net);
    while ((first = net_leader(net, 1)) == 0) {
        net_run_ms(net, 1);
    }
    net_kill(net, first);
    while (second == 0 || second == first) {
        net_run_ms(net, 1);
        second = net_leader(net, 1);
    }
    begin_us = net->now_us;
    assert_int_equal(net_put(net, second, "key", "value"), 0);
    assert_true(net->now_us - begin_us < 10000);
    net_free(net);
}

static void five_nodes_serve_groups_that_they_do_not_host(void **state)
{
    struct net *net = net_ready(5, 8);
    char key[16];
    uint32_t i, id;

    (void)state;
    for (i = 0; i < 30; i++) {
        snprintf(key, sizeof(key), "key%u", i);
        assert_int_equal(net_put(net, 1 + i % 5, key, key), 0);
    }
    for (i = 0; i < 30; i++) {
        snprintf(key, sizeof(key), "key%u", i);
        for (id = 1; id <= 5; id++) {
            expect(net, id, key, key);
        }
    }
    net_free(net);
}

static void the_others_go_on_when_a_leader_dies(void **state)
{
    struct net *net = net_ready(3, 4);
    uint32_t victim = net_leader(net, 1), other = victim % 3 + 1, i;
    uint64_t killed_us;
    char key[16];

    (void)state;
    for (i = 0; i < 12; i++) {
        snprintf(key, sizeof(key), "key%u", i);
        assert_int_equal(net_put(net, other, key, key), 0);
    }
    net_kill(net, victim);
    killed_us = net->now_us;

    for (i = 0; i < 12; i++) {
        snprintf(key, sizeof(key), "key%u", i);
        expect(net, other, key, key);
        assert_int_equal(net_put(net, other, key, "again"), 0);
    }
    /* All groups together, elections included. */
    assert_true(net->now_us - killed_us < 1000000);

    assert_int_equal(net_start(net, victim), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    for (i = 0; i < 12; i++) {
        snprintf(key, sizeof(key), "key%u", i);
        expect(net, victim, key, "again");
    }
    net_free(net);
}

static void everything_is_there_after_all_were_killed(void **state)
{
    struct net *net = net_ready(3, 4);
    uint32_t round, id, i;
    char key[16], value[16];

    (void)state;
    for (round = 0; round < 3; round++) {
        for (i = 0; i < 20; i++) {
            snprintf(key, sizeof(key), "key%u", i);
            snprintf(value, sizeof(value), "%u", round);
            assert_int_equal(net_put(net, 1 + i % 3, key, value), 0);
        }
        for (id = 1; id <= 3; id++) {
            net_kill(net, id);
        }
        net_run_ms(net, 10);
        net_start_all(net);
        assert_true(net_run_until(net, net_is_ready, NULL, 5000));
        for (i = 0; i < 20; i++) {
            snprintf(key, sizeof(key), "key%u", i);
            snprintf(value, sizeof(value), "%u", round);
            expect(net, 1 + (i + 1) % 3, key, value);
        }
    }
    net_free(net);
}

static void a_cut_off_node_says_that_it_has_no_leader(void **state)
{
    struct net *net = net_ready(3, 2);
    char value[64];
    bool found;

    (void)state;
    net_isolate(net, 1, true);
    net_run_ms(net, 2000);
    net->nodes[1].node->config.request_deadline_ms = 300;

    assert_int_equal(net_put(net, 1, "a", "1"), KV_ENOLEADER);
    assert_int_equal(net_get(net, 1, "a", &found, value), KV_ENOLEADER);
    assert_int_equal(net_put(net, 2, "a", "2"), 0);

    net_isolate(net, 1, false);
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    net->nodes[1].node->config.request_deadline_ms = 5000;
    expect(net, 1, "a", "2");
    net_free(net);
}

/* What a cut off leader could not commit goes to its successor as soon as that is
 * known, not one write after the other. */
static void a_healed_leader_gives_all_its_writes_away(void **state)
{
    enum {
        WRITES = 200
    };
    struct net *net = net_ready(3, 1);
    uint32_t leader = net_leader(net, 1);
    struct net_client *c = net_connect(net, leader);
    struct kv_bytes message;
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply r;

    (void)state;
    assert_int_equal(rpc_decoder_init(&d), 0);
    net_isolate(net, leader, true);
    for (uint32_t i = 0; i < WRITES; i++) {
        char key[8];

        snprintf(key, sizeof key, "%u", i);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str(key);
        q.value = kv_bytes_str("v");
        (void)net_ask(net, c, &q);
    }
    net_run_ms(net, 1000);
    assert_false(net_take(c, &message));
    net_isolate(net, leader, false);
    net_run_ms(net, 400);
    for (uint32_t i = 0; i < WRITES; i++) {
        assert_true(net_take(c, &message));
        assert_int_equal(rpc_reply_decode(&d, message, RPC_KV_PUT, &r), 0);
        assert_int_equal(r.error, 0);
    }
    rpc_decoder_close(&d);
    net_free(net);
}

static bool is_stopped(struct net *net, void *ctx)
{
    return node_stopped(net->nodes[*(uint32_t *)ctx].node);
}

static void a_stopping_node_hands_over_first(void **state)
{
    struct net *net = net_ready(3, 6);
    uint32_t victim = net_leader(net, 1), other = victim % 3 + 1, g;
    uint64_t terms[7];
    struct raft_status status;

    (void)state;
    assert_int_equal(net_put(net, other, "a", "1"), 0);
    for (g = 1; g <= 6; g++) {
        group_raft_status(node_group(net->nodes[other].node, g), &status);
        terms[g] = status.term;
    }
    node_stop(net->nodes[victim].node);

    /* At once: until then it refuses writes, and no other node takes them. */
    assert_true(net_run_until(net, is_stopped, &victim, 5));
    for (g = 0; g <= 6; g++) { /* It does not leave while it still hands over. */
        group_raft_status(node_group(net->nodes[victim].node, g), &status);
        assert_int_not_equal(status.role, RAFT_LEADER);
    }
    net_run_ms(net, 2); /* The new leaders' first messages arrive. */

    for (g = 0; g <= 6; g++) {
        assert_int_not_equal(net_leader(net, g), victim);
        assert_int_not_equal(net_leader(net, g), 0);
    }
    /* One election each at most: nobody waited for a timeout. */
    for (g = 1; g <= 6; g++) {
        group_raft_status(node_group(net->nodes[other].node, g), &status);
        assert_true(status.term <= terms[g] + 1);
    }
    assert_int_equal(net_put(net, victim, "a", "2"), KV_ENOLEADER);
    net_kill(net, victim);
    expect(net, other, "a", "1");
    net_free(net);
}

/* All Raft messages to one node are lost, and nothing else. */
static bool lose_raft(struct net *net, uint32_t from, uint32_t to,
                      struct kv_bytes frames)
{
    bool is_raft = false;

    (void)from;
    for (size_t at = 0; at < frames.len && to == *(const uint32_t *)net->lose_ctx;) {
        struct peer_frame f;
        size_t need;

        KV_ASSERT(peer_frame_decode(frames.data + at, frames.len - at, &f, &need) == 0);
        is_raft = is_raft || f.head.kind == PEER_RAFT;
        at += f.frame_bytes;
    }
    return is_raft;
}

/* Whichever follower that is. */
static void a_stopping_node_hands_over_to_who_has_most(void **state)
{
    (void)state;
    for (uint32_t i = 1; i <= 4; i++) {
        struct net *net = net_ready(5, 1);
        uint32_t victim = net_leader(net, 1), behind = (victim + i - 1) % 5 + 1;
        const struct group *g = node_group(net->nodes[victim].node, 1);
        uint32_t best = 0;

        net->lose_ctx = &behind;
        net->lose = lose_raft;
        assert_int_equal(net_put(net, victim, "a", "1"), 0);
        for (uint32_t id = 1; id <= 5; id++) {
            if (id != victim && id != behind && best == 0 &&
                node_replica_on(net->nodes[1].node, 1, id) != 0) {
                best = id;
            }
        }
        node_stop(net->nodes[victim].node);
        assert_true(net_run_until(net, is_stopped, &victim, 5));
        assert_false(group_is_leader(g));
        net_run_ms(net, 2);
        assert_int_equal(net_leader(net, 1), best);
        net_free(net);
    }
}

static void refuses_what_this_version_does_not_serve(void **state)
{
    struct net *net = net_ready(1, 1);
    struct net_client *c = net_connect(net, 1);
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    (void)state;
    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("a");
    q.options.wait_ms = 5;
    q.options.has = RPC_OPT_BIT(RPC_OPT_wait_ms);
    assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
    assert_int_equal(reply.error, KV_EBADREQUEST);
    /* A method that nobody knows. */
    net_send(net, c, "\x94\x00\x63\xa7kv.frob\x91\xa1x", 14);
    net_run_ms(net, 10);
    assert_true(c->in.len > c->at);
    assert_non_null(memmem(c->in.data + c->at, c->in.len - c->at, "BAD_REQUEST", 11));
    rpc_decoder_close(&d);
    net_free(net);
}

static void an_idle_cluster_touches_few_groups(void **state)
{
    struct net *net = net_ready(3, 64);
    uint64_t before;

    (void)state;
    net_run_ms(net, 3000);
    before = net->events;
    net_run_ms(net, 1000);
    /* 20 heartbeat rounds of 3 nodes, their answers, disk idle: no group of its own. */
    assert_true(net->events - before < 1500);
    net_free(net);
}

static void refuses_a_wrong_configuration(void **state)
{
    struct net_options o = {.nodes = 3, .groups = 4, .replicas = 3};
    struct net *net = net_new(&o);
    struct node_config *c = &net->nodes[1].config;
    struct node_config good = *c;

    (void)state;
    c->groups = 0;
    assert_int_equal(net_start(net, 1), KV_EINVAL);
    *c = good;
    c->id = 9;
    assert_int_equal(net_start(net, 1), KV_EINVAL);
    *c = good;
    c->nodes[1].id = 1;
    assert_int_equal(net_start(net, 1), KV_EINVAL);
    *c = good;
    c->nodes_count = 0;
    assert_int_equal(net_start(net, 1), KV_EINVAL);
    *c = good;
    c->election_timeout_ms = c->heartbeat_ms;
    assert_int_equal(net_start(net, 1), KV_EINVAL);
    assert_string_not_equal(net->nodes[1].error_text, "");
    *c = good;
    assert_int_equal(net_start(net, 1), 0);
    net_free(net);
}

static void starts_with(struct net *net, const char *error)
{
    assert_int_equal(net_start(net, 1), error[0] == '\0' ? 0 : KV_EINVAL);
    assert_string_equal(net->nodes[1].error_text, error);
    if (error[0] == '\0') {
        net_kill(net, 1);
        net_wipe(net, 1);
    }
}

static void each_setting_has_its_least_and_greatest(void **state)
{
    struct net_options o = {.nodes = 3, .groups = 4, .replicas = 3};
    struct net *net = net_new(&o);
    struct node_config *c = &net->nodes[1].config;
    const struct {
        uint32_t *value, least, most;
        const char *error;
    } rows[] = {
        {&c->vnodes, 1, 4096, "vnodes must be 1 to 4096"},
        {&c->groups, 1, 1023, "groups must be 1 to 1023"},
        {&c->replicas, 1, 7, "replicas must be 1 to 7"},
        {&c->max_connections, 1, 65536, "max-connections must be 1 to 65536"},
        {&c->heartbeat_ms, 1, c->election_timeout_ms / 2,
         "the election timeout must be at least two heartbeats"},
        {&c->request_deadline_ms, 1, 60000,
         "the request deadline must be 1 to 60000 ms"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t values[] = {rows[i].least - 1, rows[i].most + 1, rows[i].least,
                             rows[i].most, *rows[i].value};

        for (size_t k = 0; k < KV_ARRAY_COUNT(values); k++) {
            *rows[i].value = values[k];
            starts_with(net, k < 2 ? rows[i].error : "");
        }
    }
    c->memory_bytes_max = 16 * 1024 * 1024 - 1;
    starts_with(net, "memory must be at least 16 MiB");
    c->memory_bytes_max++;
    starts_with(net, "");
    c->id = 4;
    starts_with(net, "initial-cluster does not name this node's id");
    c->nodes[1].id = 1;
    starts_with(net, "initial-cluster: ids must be unique and ascending");
    c->nodes[1].host[0] = '\0';
    starts_with(net, "initial-cluster: every node needs a positive id and a host");
    c->nodes[0].id = 0;
    c->nodes_count = 1;
    starts_with(net, "initial-cluster: every node needs a positive id and a host");
    c->nodes_count = KV_NODES_MAX + 1;
    starts_with(net, "initial-cluster must name 1 to 64 nodes");
    net_free(net);
}

static void the_defaults_are_those_of_the_header(void **state)
{
    static struct node_config c;
    const uint64_t mib = 1024 * 1024;

    (void)state;
    node_config_init(&c);
    assert_true(c.groups == 8 && c.replicas == 3 && c.vnodes == 512);
    assert_true(c.election_timeout_ms == 200 && c.heartbeat_ms == 50);
    assert_true(c.log_bytes_max == 128 * mib && c.memory_bytes_max == 256 * mib);
    assert_true(c.cold_bytes_min == 256 * mib && c.history_bytes_max == 8 * mib);
    assert_true(c.checkpoint_ms_max == 30000 && c.scrub_pause_s == 600);
    assert_true(c.scrub_bytes_per_s == 8 * mib && c.audit_file_bytes == 16 * mib);
    assert_true(c.request_deadline_ms == 5000 && c.redis_deadline_ms == 1500);
    assert_true(c.audit_seal_ms == 600000 && c.max_connections == 4096);
    assert_true(c.requests_max == 65536 && c.waiting_max == 8192);
}

static void a_set_of_groups_is_walked_in_order(void **state)
{
    static const group_id ids[] = {0, 1, 63, 64, 200, NODE_GROUP_WORDS * 64 - 1};

    (void)state;
    for (size_t count = 0; count <= KV_ARRAY_COUNT(ids); count++) {
        uint64_t bits[NODE_GROUP_WORDS + 1] = {[NODE_GROUP_WORDS] = UINT64_MAX};
        uint32_t cursor = 0;
        group_id id;

        for (size_t i = 0; i < count; i++) {
            bits[ids[i] / 64] |= (uint64_t)1 << ids[i] % 64;
        }
        for (size_t i = 0; i < count; i++) {
            assert_true(node_bits_next(bits, &cursor, &id));
            assert_int_equal(id, ids[i]);
        }
        assert_false(node_bits_next(bits, &cursor, &id));
        assert_false(node_bits_next(bits, &cursor, &id));
    }
}

static void a_halted_node_hears_nothing_and_wants_nothing(void **state)
{
    struct net *net = net_ready(1, 1);
    struct node *n = net->nodes[1].node;
    struct disk_job job = {.kind = DISK_NOTE};

    (void)state;
    net_run_ms(net, 100);
    n->phase = NODE_HALTED;
    net->now_us += 100 * 1000 * 1000;
    n->touched[0] = 1;
    node_tick(n);
    node_disk_done(n, &job);
    node_turn_end(n);
    assert_int_equal(n->touched[0], 1);
    assert_false(node_conn_open(n, 99, NULL));
    assert_int_equal(node_deadline_ms(n), UINT64_MAX);
    net_free(net);
}

static void a_change_of_the_leader_is_a_line_at_each_node(void **state)
{
    struct net *net = net_ready(3, 2);

    (void)state;
    net_run_ms(net, 2000);
    for (uint32_t id = 1; id <= 3; id++) {
        struct raft_status status;
        char line[96];

        group_raft_status(node_group(net->nodes[id].node, 2), &status);
        snprintf(line, sizeof line, "group=2 node=%u term=%u became=%s leader=%u", id,
                 (unsigned)status.term,
                 id == net_leader(net, 2) ? "leader" : "follower", net_leader(net, 2));
        assert_int_equal(net_lines(net, line), 1);
    }
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_single_node_forms_at_once_and_answers),
        cmocka_unit_test(three_nodes_form_and_each_answers),
        cmocka_unit_test(a_new_leader_of_a_new_group_answers_at_once),
        cmocka_unit_test(five_nodes_serve_groups_that_they_do_not_host),
        cmocka_unit_test(the_others_go_on_when_a_leader_dies),
        cmocka_unit_test(everything_is_there_after_all_were_killed),
        cmocka_unit_test(a_cut_off_node_says_that_it_has_no_leader),
        cmocka_unit_test(a_stopping_node_hands_over_first),
        cmocka_unit_test(a_stopping_node_hands_over_to_who_has_most),
        cmocka_unit_test(a_healed_leader_gives_all_its_writes_away),
        cmocka_unit_test(refuses_what_this_version_does_not_serve),
        cmocka_unit_test(an_idle_cluster_touches_few_groups),
        cmocka_unit_test(refuses_a_wrong_configuration),
        cmocka_unit_test(each_setting_has_its_least_and_greatest),
        cmocka_unit_test(the_defaults_are_those_of_the_header),
        cmocka_unit_test(a_set_of_groups_is_walked_in_order),
        cmocka_unit_test(a_halted_node_hears_nothing_and_wants_nothing),
        cmocka_unit_test(a_change_of_the_leader_is_a_line_at_each_node),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/node", tests, NULL, NULL);
}
