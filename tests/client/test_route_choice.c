/* tests/client/test_route_choice.c - which node is asked, of several that could be. */
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_cluster.h"

/* Group 1 is led by this node, as all others are. */
static void all_led_by(struct cluster *c, uint32_t leader)
{
    for (uint32_t i = 0; i < GROUPS; i++) {
        c->leaders[i] = leader;
    }
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_set_map(c->servers[i], c->map, c->leaders);
    }
}

static uint32_t asked(struct cluster *c, uint32_t node, enum rpc_method method)
{
    return fake_server_requests(c->servers[node - 1], method);
}

/* ---- the first node ---- */

static void the_first_node_is_the_first_endpoint_or_any(void **state)
{
    struct cluster *c = *state;
    uint32_t begun[2][2] = {{0}};

    for (uint32_t i = 0; i < 32; i++) {
        struct kv_options options = cluster_options(c);
        struct probe p;

        options.seed = i + 1;
        options.routing = i % 2 == 0 ? KV_ROUTE_ENDPOINTS : KV_ROUTE_LEADER;
        rig_client(&c->rig, &options);
        p = rig_call(&c->rig, get_request());
        begun[i % 2][strcmp(p.endpoint, endpoint_of(c, 1)) != 0]++;
    }
    assert_int_equal(begun[0][0], 16);
    assert_true(begun[1][0] > 0 && begun[1][1] > 0); /* Clients spread. */
}

static void only_routing_clients_get_leader_updates(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = cluster_options(c);
    struct rpc_options hello;

    options.endpoints = fake_server_endpoint(c->servers[0]);
    for (int routes = 0; routes < 2; routes++) {
        options.routing = routes ? KV_ROUTE_LEADER : KV_ROUTE_ENDPOINTS;
        rig_client(&c->rig, &options);
        (void)rig_call(&c->rig, get_request());
        assert_true(fake_server_options(c->servers[0], RPC_HELLO, &hello));
        assert_int_equal(hello.leaders, routes);
    }
}

/* ---- the leader, and who else ---- */

/* Requests of one key or lock, and transactions, which have their first one. */
static void requests_with_a_key_go_to_its_leader(void **state)
{
    const struct kv_compare compare = {.what = KV_WHAT_REV, .key = kv_str("k")};
    const struct kv_txn txn = {.compares = &compare, .compares_count = 1};
    struct cluster *c = *state;

    all_led_by(c, 3); /* No endpoint. */
    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    wait_for_leaders(c);
    (void)rig_call(&c->rig, kv_transact(&txn));
    assert_int_equal(asked(c, 3, RPC_KV_TXN), 1);
    (void)rig_call(&c->rig, kv_incr(kv_str("k"), 1));
    assert_int_equal(asked(c, 3, RPC_KV_INCR), 1);
    (void)rig_call(&c->rig, kv_lock_keepalive(kv_str("k"), 7));
    assert_int_equal(asked(c, 3, RPC_LOCK_KEEPALIVE), 1);
    (void)rig_call(&c->rig, kv_lock_release(kv_str("k"), 7));
    assert_int_equal(asked(c, 3, RPC_LOCK_RELEASE), 1);
    /* Any node answers these: no hop is saved, and the leader has enough to do. */
    for (int i = 0; i < 4; i++) {
        struct kv_request stale = kv_del(kv_str("k"));
        uint32_t before = asked(c, 3, RPC_KV_GET);

        (void)rig_call(&c->rig, stale);
        stale = get_request();
        stale.level = KV_LEVEL_STALE;
        (void)rig_call(&c->rig, stale);
        assert_int_equal(asked(c, 3, RPC_KV_GET), before);
        (void)rig_call(&c->rig, kv_range(kv_str(""), kv_str("")));
        assert_int_equal(asked(c, 3, RPC_KV_RANGE), 0);
    }
}

/* It says who leads if the other one falls silent. */
static void a_second_connection_is_kept(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = cluster_options(c);
    uint32_t open = 0;

    all_led_by(c, 1);
    options.endpoints = fake_server_endpoint(c->servers[0]);
    rig_client(&c->rig, &options);
    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    while (open < 2) {
        open = 0;
        for (uint32_t i = 0; i < NODES; i++) {
            open += fake_server_open(c->servers[i]);
        }
        (void)uv_run(&c->rig.loop, UV_RUN_NOWAIT);
        uv_sleep(1);
    }
    for (int i = 0; i < 10; i++) {
        assert_string_equal(rig_call(&c->rig, put_request()).endpoint,
                            endpoint_of(c, 1));
    }
    assert_int_equal(fake_server_connections(c->servers[1]) +
                         fake_server_connections(c->servers[2]),
                     1);
}

/* The node that was named does not know it better the second time. */
static void a_hint_is_followed_once(void **state)
{
    struct cluster *c = *state;
    struct probe p;

    all_led_by(c, 1);
    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    wait_for_leaders(c);
    fake_server_script(c->servers[0], (struct fake_step){.method = RPC_KV_GET,
                                                         .action = FAKE_ERROR,
                                                         .code = KV_ENOTLEADER,
                                                         .text = endpoint_of(c, 2)});
    fake_server_script(c->servers[1], (struct fake_step){.method = RPC_KV_GET,
                                                         .action = FAKE_GARBAGE,
                                                         .times = FAKE_FOREVER});
    p = rig_call(&c->rig, get_request());
    assert_int_equal(p.error, 0);
    assert_int_equal(p.sendings, 3);
    assert_string_not_equal(p.endpoint, endpoint_of(c, 2));
}

/* A node that knows no leader may be cut off: the next endpoint is asked, and later
 * calls begin there. */
static void a_node_without_a_leader_is_asked_last(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = cluster_options(c);
    struct probe p;

    options.routing = KV_ROUTE_ENDPOINTS;
    for (int i = 0; i < 2; i++) {
        rig_client(&c->rig, &options);
        fake_server_script(
            c->servers[0],
            (struct fake_step){.method = RPC_KV_GET,
                               .action = FAKE_ERROR,
                               .code = i == 0 ? KV_ENOLEADER : KV_ETIMEOUT,
                               .times = FAKE_FOREVER});
        p = rig_call(&c->rig, get_request());
        assert_int_equal(p.error, i == 0 ? 0 : KV_ERR_TIMEOUT);
        do { /* As soon as it is connected. */
            p = rig_call(&c->rig, get_request());
        } while (strcmp(p.endpoint, endpoint_of(c, 2)) != 0);
        assert_int_equal(p.error, 0);
        for (int k = 0; k < 5; k++) {
            p = rig_call(&c->rig, get_request());
            assert_int_equal(p.sendings, 1);
            assert_string_equal(p.endpoint, endpoint_of(c, 2));
        }
        fake_server_forget_script(c->servers[0]);
    }
}

/* ---- leader updates ---- */

/* Only what waits for the former leader of that group leaves it. */
static void leader_update_moves_only_calls_of_its_group(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = cluster_options(c);
    struct probe probes[2] = {{0}};
    uint32_t before;

    options.deadline_ms = 60000;
    rig_client(&c->rig, &options);
    all_led_by(c, 1);
    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    wait_for_leaders(c);
    before = asked(c, 1, RPC_KV_PUT);
    fake_server_script(c->servers[0],
                       (struct fake_step){.action = FAKE_SILENT, .times = 2});
    assert_int_equal(kv_start(c->rig.client, get_request(), probe_on_done, &probes[0]),
                     0);
    assert_int_equal(kv_start(c->rig.client, put_request(), probe_on_done, &probes[1]),
                     0);
    while (asked(c, 1, RPC_KV_PUT) == before) {
        (void)uv_run(&c->rig.loop, UV_RUN_NOWAIT);
    }
    all_led_by(c, 3);
    fake_server_leaders(c->servers[0], 4);
    rig_run(&c->rig, &probes[0], 1);
    assert_int_equal(probes[0].error, 0);
    assert_int_equal(probes[0].sendings, 2);
    assert_string_not_equal(probes[0].endpoint, endpoint_of(c, 1));
    assert_int_equal(probes[1].calls, 0); /* A write without a session stays. */
    kv_free(c->rig.client);
    c->rig.client = NULL;
}

/* ---- nodes that come and go ---- */

/* A client keeps 128 connections at most. Those of nodes that have left are used for
 * new ones, however many there were. */
static void any_number_of_nodes_may_follow_each_other(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = cluster_options(c);
    uint16_t port = fake_server_port(c->servers[1]);

    options.endpoints = fake_server_endpoint(c->servers[0]);
    rig_client(&c->rig, &options);
    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    for (uint32_t epoch = 6; epoch < 12; epoch++) {
        bool is_last = epoch == 11;

        c->map->epoch = epoch;
        c->map->nodes_count = is_last ? NODES : KV_NODES_MAX;
        for (uint32_t i = 1; i < c->map->nodes_count; i++) {
            struct map_node *n = &c->map->nodes[i];

            /* Nobody listens there: the port is ours at 127.0.0.1. */
            *n = (struct map_node){.id = i + 1, .client_port = port, .peer_port = 1};
            (void)snprintf(n->host, sizeof n->host, "127.0.%u.%u", epoch, i);
        }
        if (is_last) {
            (void)snprintf(c->map->nodes[1].host, sizeof c->map->nodes[1].host,
                           "127.0.0.1");
        }
        all_led_by(c, is_last ? 2 : 1);
        fake_server_drop_all(c->servers[0]);
        while (kv_map_epoch(c->rig.client) < epoch) {
            assert_int_equal(rig_call(&c->rig, get_request()).error, 0);
        }
    }
    while (strcmp(rig_call(&c->rig, put_request()).endpoint, endpoint_of(c, 2)) != 0) {
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_CLUSTER(the_first_node_is_the_first_endpoint_or_any),
        WITH_CLUSTER(only_routing_clients_get_leader_updates),
        WITH_CLUSTER(requests_with_a_key_go_to_its_leader),
        WITH_CLUSTER(a_second_connection_is_kept),
        WITH_CLUSTER(a_hint_is_followed_once),
        WITH_CLUSTER(a_node_without_a_leader_is_asked_last),
        WITH_CLUSTER(leader_update_moves_only_calls_of_its_group),
        WITH_CLUSTER(any_number_of_nodes_may_follow_each_other),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/route_choice", tests, NULL, NULL);
}
