/* tests/client/test_route.c - routing: the map by epoch, leaders, hints, fallbacks. */
#include "client/client.h"
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_cluster.h"
#include "tests/client/twice.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

/* ---- the map ---- */

static void asks_the_leader_of_the_keys_group(void **state)
{
    struct cluster *c = *state;
    char key[16];

    for (uint32_t i = 0; i < NODES; i++) { /* The map comes before the answer. */
        fake_server_script(
            c->servers[i],
            (struct fake_step){.method = RPC_KV_GET, .action = FAKE_OK_LATE, .ms = 50});
    }
    (void)rig_call(&c->rig, get_request());
    wait_for_map(c, 5);
    wait_for_leaders(c);
    for (int i = 0; i < 40; i++) {
        struct probe p;

        (void)snprintf(key, sizeof key, "key%d", i);
        p = rig_call(&c->rig, kv_put(kv_str(key), kv_str("v")));
        assert_int_equal(p.error, 0);
        assert_string_equal(p.endpoint, endpoint_of(c, leader_of(c, key)));
    }
    assert_int_equal(maps_asked(c), 1); /* Cached. */
    /* The third node was no endpoint: the map told. */
    assert_true(fake_server_requests(c->servers[2], RPC_KV_PUT) > 0);
}

/* Makes a client beside the rig's, and runs until it has a map. */
static struct kv_client *neighbour_make(struct cluster *c)
{
    struct kv_options options = cluster_options(c);
    struct kv_client *first = c->rig.client, *made;

    options.beside = first;
    assert_int_equal(kv_new(&options, &made), 0);
    c->rig.client = made;
    assert_int_equal(rig_call(&c->rig, put_request()).error, 0);
    wait_for_map(c, c->map->epoch);
    c->rig.client = first;
    return made;
}

static void neighbours_share_a_map_only_if_it_is_the_same(void **state)
{
    struct cluster *c = *state;
    struct kv_client *one = neighbour_make(c), *two = neighbour_make(c), *other;
    uint32_t vnodes = c->map->vnodes;

    assert_ptr_equal(one->route.map, two->route.map);
    c->map->vnodes++; /* In the same epoch. */
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_set_map(c->servers[i], c->map, c->leaders);
    }
    other = neighbour_make(c);
    kv_free(one);
    assert_int_equal(rig_call(&c->rig, put_request()).error, 0);
    assert_int_equal(other->route.map->vnodes, vnodes + 1);
    assert_int_equal(two->route.map->vnodes, vnodes);
    kv_free(two);
    kv_free(other);
}

static void opens_one_connection_per_node(void **state)
{
    struct cluster *c = *state;
    char key[16];

    for (int i = 0; i < 40; i++) {
        (void)snprintf(key, sizeof key, "key%d", i);
        (void)rig_call(&c->rig, kv_get(kv_str(key)));
    }
    for (uint32_t i = 0; i < NODES; i++) {
        assert_int_equal(fake_server_connections(c->servers[i]), 1);
    }
}

static void fetches_the_map_again_when_a_connection_breaks(void **state)
{
    struct cluster *c = *state;
    struct probe p;

    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    cluster_tell(c, 6, 1);
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_drop_all(c->servers[i]);
    }
    uv_sleep(120); /* Fetches have a shortest distance. */
    do {
        (void)rig_call(&c->rig, get_request());
    } while (kv_map_epoch(c->rig.client) < 6);
    p = rig_call(&c->rig, put_request());
    assert_string_equal(p.endpoint, endpoint_of(c, leader_of(c, "k")));
}

static void fetches_the_map_again_when_it_hears_of_a_newer_one(void **state)
{
    struct cluster *c = *state;

    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    cluster_tell(c, 9, 2);
    assert_int_equal(rig_call(&c->rig, kv_status()).error, 0);
    uv_sleep(250);
    (void)rig_call(&c->rig, get_request());
    wait_for_map(c, 9);
}

/* Reads until a node answers; false: it never does. */
static bool comes_to_be_read_at(struct cluster *c, const char *key, uint32_t node)
{
    uint64_t begin = uv_hrtime() / 1000000;
    struct probe p;

    do {
        p = rig_call(&c->rig, kv_get(kv_str(key)));
        assert_int_equal(p.error, 0);
    } while (strcmp(p.endpoint, endpoint_of(c, node)) != 0 &&
             uv_hrtime() / 1000000 - begin < PROBE_WAIT_MS);
    return strcmp(p.endpoint, endpoint_of(c, node)) == 0;
}

/* Slots move before the nodes hear of a new epoch. */
static void fetches_the_map_again_when_another_group_answers(void **state)
{
    struct cluster *c = *state;
    char key[16];
    int i = 0;

    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    do {
        (void)snprintf(key, sizeof key, "key%d", i++);
    } while (map_group_for_key(c->map, kv_bytes_str(key)) != GROUPS);
    kv_mem_free(c->map);
    c->map = fake_server_map(c->servers, NODES, GROUPS - 1, 5);
    for (uint32_t n = 0; n < NODES; n++) {
        c->leaders[n] = 2;
    }
    for (uint32_t n = 0; n < NODES; n++) {
        fake_server_set_map(c->servers[n], c->map, c->leaders);
    }
    assert_true(comes_to_be_read_at(c, key, 2));
    assert_int_equal(maps_asked(c), 2);
}

/* During a job the ring over the map's groups differs from the slot table. */
static void routes_by_the_slot_table_of_a_job_with_sparse_ids(void **state)
{
    struct cluster *c = *state;
    const uint32_t leaders[] = {1, 2, 3, 1};
    char key[16];

    fake_map_reshard(c->map, MAP_JOB_RUNNING, 900, "2 7- 40 900+");
    for (uint32_t n = 0; n < NODES; n++) {
        fake_server_set_map(c->servers[n], c->map, leaders);
    }
    (void)rig_call(&c->rig, get_request());
    wait_for_map(c, 5);
    for (int i = 0; i < 40; i++) {
        uint16_t group;

        (void)snprintf(key, sizeof key, "key%d", i);
        group = map_group_for_key(c->map, kv_bytes_str(key));
        assert_true(comes_to_be_read_at(c, key, group == 2 ? 1 : group == 7 ? 2 : 3));
    }
    assert_false(c->rig.client->route.is_stale);
    assert_int_equal(maps_asked(c), 1);
}

static void answer_as_group_9(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_put(b, q->msgid,
                  &(struct rpc_at){.group = 9, .node = 3, .rev = 1, .term = 99}, 1);
}

static void backs_off_while_the_map_contradicts_the_replies(void **state)
{
    struct cluster *c = *state;
    struct kv_route *route = &c->rig.client->route;
    uint64_t begin = uv_hrtime() / 1000000;

    (void)rig_call(&c->rig, get_request());
    wait_for_map(c, 5);
    for (uint32_t n = 0; n < NODES; n++) {
        fake_server_script(c->servers[n], (struct fake_step){.method = RPC_KV_PUT,
                                                             .action = FAKE_SAYS,
                                                             .says = answer_as_group_9,
                                                             .times = FAKE_FOREVER});
    }
    while (route->fetch_failures < 2) {
        assert_true(uv_hrtime() / 1000000 - begin < PROBE_WAIT_MS);
        route->fetch_at = 0;
        assert_int_equal(rig_call(&c->rig, put_request()).error, 0);
        assert_memory_equal(route->leaders, c->leaders, sizeof c->leaders);
    }
    cluster_tell(c, 6, 0);
    while (kv_map_epoch(c->rig.client) < 6) {
        assert_true(uv_hrtime() / 1000000 - begin < PROBE_WAIT_MS);
        route->fetch_at = 0;
        assert_int_equal(rig_call(&c->rig, put_request()).error, 0);
    }
    assert_int_equal(route->fetch_failures, 0);
}

static void ignores_a_map_that_is_older(void **state)
{
    struct cluster *c = *state;

    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    cluster_tell(c, 3, 1);
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_drop_all(c->servers[i]);
    }
    for (int i = 0; i < 5; i++) {
        uv_sleep(60);
        assert_int_equal(rig_call(&c->rig, get_request()).error, 0);
    }
    assert_true(maps_asked(c) > 1);
    assert_int_equal(kv_map_epoch(c->rig.client), 5);
}

static void works_without_a_map(void **state)
{
    struct cluster *c = *state;

    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_script(c->servers[i], (struct fake_step){.method = RPC_CLUSTER_MAP,
                                                             .action = FAKE_ERROR,
                                                             .code = KV_EDENIED,
                                                             .times = FAKE_FOREVER});
    }
    for (int i = 0; i < 10; i++) {
        assert_int_equal(rig_call(&c->rig, put_request()).error, 0);
    }
    assert_int_equal(kv_map_epoch(c->rig.client), 0);
}

/* ---- leaders ---- */

static void follows_the_hint_of_not_leader(void **state)
{
    struct cluster *c = *state;
    uint32_t leader;
    uint32_t other;
    struct probe p;

    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    leader = leader_of(c, "k");
    other = leader % NODES + 1;
    fake_server_script(c->servers[leader - 1],
                       (struct fake_step){.method = RPC_KV_PUT,
                                          .action = FAKE_ERROR,
                                          .code = KV_ENOTLEADER,
                                          .text = endpoint_of(c, other)});
    p = rig_call(&c->rig, put_request());
    assert_int_equal(p.error, 0);
    assert_int_equal(p.sendings, 2);
    assert_string_equal(p.endpoint, endpoint_of(c, other));
    /* It answered as the leader: the next one goes there at once. */
    p = rig_call(&c->rig, put_request());
    assert_int_equal(p.sendings, 1);
    assert_string_equal(p.endpoint, endpoint_of(c, other));
}

static void survives_hints_that_are_no_address(void **state)
{
    static const char *const hints[] = {"",      " ",      "nobody",     ":",
                                        "host:", "host:0", "host:99999", "[::1:7",
                                        "a b:1", "\x01:7"};
    struct cluster *c = *state;

    for (size_t i = 0; i < sizeof hints / sizeof hints[0]; i++) {
        for (uint32_t n = 0; n < NODES; n++) {
            fake_server_script(c->servers[n], (struct fake_step){.method = RPC_KV_PUT,
                                                                 .action = FAKE_ERROR,
                                                                 .code = KV_ENOTLEADER,
                                                                 .text = hints[i]});
        }
        assert_int_equal(rig_call(&c->rig, put_request()).error, 0);
    }
}

static void goes_to_another_node_when_the_leader_is_gone(void **state)
{
    struct cluster *c = *state;
    uint32_t leader;
    struct probe p;

    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    leader = leader_of(c, "k");
    (void)rig_call(&c->rig, put_request());
    fake_server_stop(c->servers[leader - 1]);
    c->servers[leader - 1] = NULL;
    for (int i = 0; i < 20; i++) {
        p = rig_call(&c->rig, kv_get(kv_str("k")));
        assert_int_equal(p.error, 0);
        p = rig_call(&c->rig, put_request());
        assert_int_equal(p.error, 0);
    }
}

/* A write hangs on the old leader; another node says who leads now. */
static void a_write_goes_to_the_leader_it_is_told_of(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = cluster_options(c);
    uint64_t begun_ms;
    uint32_t leader;
    uint32_t other;
    struct probe p = {0};

    options.sessions = KV_SESSIONS_ON; /* It may be sent again. */
    options.deadline_ms = 15000; /* By itself it would leave after a third of it. */
    rig_client(&c->rig, &options);
    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    (void)rig_call(&c->rig, put_request()); /* Numbered: the session is open. */
    leader = leader_of(c, "k");
    other = leader % NODES + 1;
    fake_server_script(c->servers[leader - 1],
                       (struct fake_step){.method = RPC_KV_PUT,
                                          .action = FAKE_SILENT,
                                          .times = FAKE_FOREVER});
    for (uint32_t i = 0; i < GROUPS; i++) {
        c->leaders[i] = other;
    }
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_set_map(c->servers[i], c->map, c->leaders);
    }
    begun_ms = uv_hrtime() / 1000000;
    assert_int_equal(kv_start(c->rig.client, put_request(), probe_on_done, &p), 0);
    for (int i = 0; i < 50; i++) {
        (void)uv_run(&c->rig.loop, UV_RUN_NOWAIT);
        uv_sleep(1);
    }
    fake_server_leaders(c->servers[other - 1], 4);
    rig_run(&c->rig, &p, 1);
    assert_int_equal(p.error, 0);
    assert_int_equal(p.sendings, 2);
    assert_string_equal(p.endpoint, endpoint_of(c, other));
    assert_true(uv_hrtime() / 1000000 - begun_ms < 3000);
}

/* It answers others, but not writes: perhaps it leads none of its groups any more. */
static void a_write_that_hangs_casts_rollback_on_all_that_its_node_leads(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = cluster_options(c);
    struct probe probes[2] = {{0}};
    uint32_t leader = leader_of(c, "k");
    uint32_t other = leader % NODES + 1;
    char key[16];
    int i = 0;

    do { /* Of another group. */
        (void)snprintf(key, sizeof key, "key%d", i++);
    } while (map_group_for_key(c->map, kv_bytes_str(key)) ==
             map_group_for_key(c->map, kv_bytes_str("k")));
    for (uint32_t g = 0; g < GROUPS; g++) {
        c->leaders[g] = leader;
    }
    for (uint32_t n = 0; n < NODES; n++) {
        fake_server_set_map(c->servers[n], c->map, c->leaders);
    }
    options.sessions = KV_SESSIONS_ON; /* It may be sent again. */
    rig_client(&c->rig, &options);
    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    assert_true(comes_to_be_read_at(c, key, leader));
    (void)rig_call(&c->rig, put_request()); /* Numbered: the session is open. */
    fake_server_script(c->servers[leader - 1],
                       (struct fake_step){.method = RPC_KV_PUT,
                                          .action = FAKE_SILENT,
                                          .times = FAKE_FOREVER});
    fake_server_script(
        c->servers[leader - 1],
        (struct fake_step){.method = RPC_KV_GET, .action = FAKE_OK_LATE, .ms = 50});
    for (uint32_t g = 0; g < GROUPS; g++) {
        c->leaders[g] = other;
    }
    for (uint32_t n = 0; n < NODES; n++) {
        fake_server_set_map(c->servers[n], c->map, c->leaders);
    }
    assert_int_equal(kv_start(c->rig.client, put_request(), probe_on_done, &probes[0]),
                     0);
    assert_int_equal(kv_start(c->rig.client, get_request(), probe_on_done, &probes[1]),
                     0);
    rig_run(&c->rig, probes, 2);
    assert_int_equal(probes[0].error, 0);
    assert_string_equal(probes[1].endpoint, endpoint_of(c, leader));
    assert_true(comes_to_be_read_at(c, key, other));
}

/* ---- leaders that move, again and again ---- */

/* The former leader sends the client on. */
static void move_by_hint(struct cluster *c, uint32_t from, uint32_t to, uint64_t term)
{
    (void)term;
    fake_server_script(c->servers[from - 1],
                       (struct fake_step){.method = RPC_KV_PUT,
                                          .action = FAKE_ERROR,
                                          .code = KV_ENOTLEADER,
                                          .text = endpoint_of(c, to),
                                          .times = FAKE_FOREVER});
}

/* The former leader, which still takes writes, hears and tells of it. */
static void move_by_news(struct cluster *c, uint32_t from, uint32_t to, uint64_t term)
{
    (void)to;
    fake_server_leaders(c->servers[from - 1], term);
}

/* All connections are lost, and a new map says it. */
static void move_by_map(struct cluster *c, uint32_t from, uint32_t to, uint64_t term)
{
    (void)from;
    (void)to;
    c->map->epoch = term;
    for (uint32_t n = 0; n < NODES; n++) {
        fake_server_set_map(c->servers[n], c->map, c->leaders);
        fake_server_drop_all(c->servers[n]);
    }
    do {
        (void)rig_call(&c->rig, get_request());
    } while (kv_map_epoch(c->rig.client) < term);
}

static void finds_the_leader_after_any_two_moves(void **state)
{
    static void (*const moves[])(struct cluster *, uint32_t, uint32_t,
                                 uint64_t) = {move_by_hint, move_by_news, move_by_map};
    struct cluster *c = *state;
    uint64_t term = 5;
    uint32_t from;

    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    wait_for_leaders(c);
    from = leader_of(c, "k");
    for (uint32_t i = 0; i < twice_steps(KV_ARRAY_COUNT(moves)); i++) {
        uint64_t begin = uv_hrtime() / 1000000;
        uint32_t to = from % NODES + 1;
        struct probe p;

        term++;
        for (uint32_t g = 0; g < GROUPS; g++) {
            c->leaders[g] = to;
        }
        for (uint32_t n = 0; n < NODES; n++) {
            fake_server_forget_script(c->servers[n]);
            fake_server_set_map(c->servers[n], c->map, c->leaders);
        }
        fake_server_term(c->servers[to - 1], term);
        moves[twice_step(KV_ARRAY_COUNT(moves), i)](c, from, to, term);
        do {
            p = rig_call(&c->rig, put_request());
            assert_int_equal(p.error, 0);
            assert_true(uv_hrtime() / 1000000 - begin < PROBE_WAIT_MS);
        } while (strcmp(p.endpoint, endpoint_of(c, to)) != 0);
        p = rig_call(&c->rig, put_request()); /* And remembers it. */
        assert_int_equal(p.sendings, 1);
        assert_string_equal(p.endpoint, endpoint_of(c, to));
        from = to;
    }
}

/* Of an older term: that node knows less. */
static void old_news_are_passed_over(void **state)
{
    struct cluster *c = *state;
    uint32_t leader;
    struct probe p;

    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
    leader = leader_of(c, "k");
    fake_server_leaders(c->servers[0], 7);
    cluster_tell(c, 5, 1); /* All think that another one leads, */
    fake_server_leaders(c->servers[0], 6);
    for (int i = 0; i < 150; i++) {
        (void)uv_run(&c->rig.loop, UV_RUN_NOWAIT);
        uv_sleep(1);
    }
    p = rig_call(&c->rig, put_request());
    assert_string_equal(p.endpoint, endpoint_of(c, leader));
}

static void begins_at_an_endpoint_that_answers(void **state)
{
    struct cluster *c = *state;

    fake_server_stop(c->servers[0]);
    c->servers[0] = NULL;
    for (uint64_t seed = 1; seed < 8; seed++) {
        struct kv_options options = cluster_options(c);

        c->rig.server = c->servers[1];
        options.seed = seed;
        options.connect_rounds = 1;
        options.endpoints = c->endpoints;
        rig_client(&c->rig, &options);
        assert_int_equal(rig_call(&c->rig, put_request()).error, 0);
    }
}

static void asks_only_the_endpoints_when_told_so(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = cluster_options(c);
    char key[16];

    options.routing = KV_ROUTE_ENDPOINTS;
    options.endpoints = fake_server_endpoint(c->servers[1]);
    rig_client(&c->rig, &options);
    fake_server_script(c->servers[1], (struct fake_step){.method = RPC_KV_PUT,
                                                         .action = FAKE_ERROR,
                                                         .code = KV_ENOTLEADER,
                                                         .text = endpoint_of(c, 3)});
    for (int i = 0; i < 20; i++) {
        (void)snprintf(key, sizeof key, "key%d", i);
        assert_int_equal(rig_call(&c->rig, kv_put(kv_str(key), kv_str("v"))).error, 0);
    }
    assert_int_equal(maps_asked(c), 0);
    assert_int_equal(fake_server_connections(c->servers[0]), 0);
    assert_int_equal(fake_server_connections(c->servers[2]), 0);
}

static void closes_connections_of_nodes_that_left(void **state)
{
    struct cluster *c = *state;
    char key[16];

    for (int i = 0; i < 40; i++) {
        (void)snprintf(key, sizeof key, "key%d", i);
        (void)rig_call(&c->rig, kv_get(kv_str(key)));
    }
    assert_int_equal(fake_server_open(c->servers[2]), 1);
    kv_mem_free(c->map);
    c->map = fake_server_map(c->servers, 2, GROUPS, 7);
    for (uint32_t i = 0; i < GROUPS; i++) {
        c->leaders[i] = i % 2 + 1;
    }
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_set_map(c->servers[i], c->map, c->leaders);
    }
    assert_int_equal(rig_call(&c->rig, kv_status()).error, 0);
    uv_sleep(250);
    (void)rig_call(&c->rig, get_request());
    wait_for_map(c, 7);
    for (int i = 0; i < 200 && fake_server_open(c->servers[2]) > 0; i++) {
        (void)uv_run(&c->rig.loop, UV_RUN_NOWAIT);
        uv_sleep(1);
    }
    assert_int_equal(fake_server_open(c->servers[2]), 0);
}

/* A port at which nobody listens, on no address of this host, while it is held. */
static int port_hold(uint16_t *out)
{
    struct sockaddr_in any = {.sin_family = AF_INET};
    socklen_t len = sizeof any;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    assert_int_equal(bind(fd, (struct sockaddr *)&any, len), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&any, &len), 0);
    *out = ntohs(any.sin_port);
    return fd;
}

/* The client has met more addresses than it keeps connections. */
static void finds_a_node_after_all_others_have_moved_again_and_again(void **state)
{
    struct cluster *c = *state;
    struct map_node *nodes = c->map->nodes;
    const struct map_node third = nodes[2];
    uint16_t port;
    int fd = port_hold(&port);

    c->map->nodes_count = KV_NODES_MAX;
    for (uint32_t epoch = 6; epoch < 10; epoch++) {
        for (uint32_t i = 2; i < KV_NODES_MAX; i++) {
            nodes[i] = third;
            nodes[i].id = i + 1;
            nodes[i].client_port = port;
            (void)snprintf(nodes[i].host, sizeof nodes[i].host, "127.0.%u.%u", epoch,
                           i);
        }
        if (epoch == 9) {
            nodes[2] = third; /* For the first time where it can be reached. */
        }
        for (uint32_t g = 0; g < GROUPS; g++) {
            c->leaders[g] = epoch == 9 ? 3 : 1;
        }
        move_by_map(c, 0, 0, epoch);
    }
    assert_true(comes_to_be_read_at(c, "k", 3));
    (void)close(fd);
}

/* ---- addresses that mean something else here ---- */

/* A client of the first node alone; the nodes know each other by `ports`. */
static void behind_a_forward(struct cluster *c, const uint16_t *ports, uint32_t rounds)
{
    struct kv_options options = cluster_options(c);

    for (uint32_t i = 0; i < NODES; i++) {
        c->map->nodes[i].client_port = ports[i];
    }
    fake_server_set_map(c->servers[0], c->map, c->leaders);
    options.endpoints = fake_server_endpoint(c->servers[0]);
    options.connect_rounds = rounds;
    options.connect_ms = 60000; /* Waiting for a connection takes too long. */
    rig_client(&c->rig, &options);
    (void)rig_call(&c->rig, put_request());
    wait_for_map(c, 5);
}

/* Many calls at once, to keys of all groups; each is answered by the first node. */
static void all_go_to_the_endpoint(struct cluster *c)
{
    struct probe probes[64] = {0};
    char key[16];

    for (size_t i = 0; i < 64; i++) {
        struct kv_request q;

        (void)snprintf(key, sizeof key, "key%zu", i);
        q = i % 4 == 3 ? kv_range(kv_str(key), kv_str("l"))
                       : kv_put(kv_str(key), kv_str("v"));
        assert_int_equal(kv_start(c->rig.client, q, probe_on_done, &probes[i]), 0);
    }
    rig_run(&c->rig, probes, 64);
    for (size_t i = 0; i < 64; i++) {
        assert_int_equal(probes[i].error, 0);
        assert_int_equal(probes[i].sendings, 1);
        assert_string_equal(probes[i].endpoint, endpoint_of(c, 1));
    }
}

static void no_call_waits_for_an_address_that_leads_nowhere(void **state)
{
    struct cluster *c = *state;
    uint16_t ports[NODES] = {fake_server_port(c->servers[0]), 0,
                             fake_server_port(c->servers[2])};
    int fd = port_hold(&ports[1]);

    /* One refuses connections, one takes them and says nothing. */
    fake_server_script(c->servers[2], (struct fake_step){.method = RPC_HELLO,
                                                         .action = FAKE_SILENT,
                                                         .times = FAKE_FOREVER});
    behind_a_forward(c, ports, 1);
    for (int i = 0; i < 5; i++) {
        all_go_to_the_endpoint(c);
    }
    (void)close(fd);
}

/* The endpoint is a port forward to another host. What listens here at the addresses
 * that the nodes have there is a cluster like that one, with the same id. */
static void loopback_addresses_of_another_host_are_left_alone(void **state)
{
    struct cluster *c = *state;
    struct fake_server *twin = fake_server_start(1, 0);
    const uint16_t ports[NODES] = {fake_server_port(twin),
                                   fake_server_port(c->servers[1]),
                                   fake_server_port(c->servers[2])};

    fake_server_set_map(twin, c->map, c->leaders);
    behind_a_forward(c, ports, 0);
    for (int i = 0; i < 5; i++) {
        all_go_to_the_endpoint(c);
    }
    /* While the forward is broken, too. */
    fake_server_script(
        c->servers[0],
        (struct fake_step){.method = RPC_HELLO, .action = FAKE_DROP, .times = 5});
    fake_server_drop_all(c->servers[0]);
    for (int i = 0; i < 20; i++) {
        struct probe p = rig_call(&c->rig, get_request());

        assert_int_equal(p.error, 0);
        assert_string_equal(p.endpoint, endpoint_of(c, 1));
    }
    assert_int_equal(fake_server_connections(twin), 0);
    assert_int_equal(fake_server_connections(c->servers[1]), 0);
    assert_int_equal(fake_server_connections(c->servers[2]), 0);
    fake_server_stop(twin);
}

static void an_address_of_the_map_is_used_only_for_its_own_node(void **state)
{
    struct cluster *c = *state;
    struct fake_server *other = fake_server_start(2, 0); /* Of another cluster. */
    const uint16_t ports[NODES] = {fake_server_port(c->servers[0]),
                                   fake_server_port(other),
                                   fake_server_port(c->servers[1])}; /* Node 2. */
    uint64_t cluster = c->map->cluster;

    c->map->cluster = cluster + 1;
    fake_server_set_map(other, c->map, c->leaders);
    c->map->cluster = cluster;
    behind_a_forward(c, ports, 0);
    for (int i = 0; i < 500 && (fake_server_requests(other, RPC_HELLO) == 0 ||
                                fake_server_requests(c->servers[1], RPC_HELLO) == 0);
         i++) {
        all_go_to_the_endpoint(c);
    }
    assert_true(fake_server_requests(other, RPC_HELLO) > 0);
    assert_true(fake_server_requests(c->servers[1], RPC_HELLO) > 0);
    all_go_to_the_endpoint(c);
    assert_int_equal(fake_server_requests(other, RPC_KV_PUT), 0);
    fake_server_stop(other);
}

static int put_error(struct kv_client *client)
{
    const struct kv_result *r = kv_wait(client, kv_put(kv_str("k"), kv_str("v")));
    int error = r->error;

    kv_result_free(r);
    return error;
}

static void another_cluster_has_its_own_error_only_on_request(void **state)
{
    struct cluster *c = *state;
    struct kv_client *client = NULL;
    struct kv_options options;
    pid_t child;
    int status;

    kv_options_init(&options);
    options.endpoints = fake_server_endpoint(c->servers[0]);
    options.routing = KV_ROUTE_ENDPOINTS;
    options.deadline_ms = 2000;
    options.connect_rounds = 1;
    assert_int_equal(kv_new(&options, &client), 0);
    assert_int_equal(put_error(client), 0);
    c->map->cluster++;
    fake_server_set_map(c->servers[0], c->map, c->leaders);
    fake_server_script(c->servers[0],
                       (struct fake_step){.method = RPC_KV_PUT, .action = FAKE_DROP});
    assert_int_equal(put_error(client), KV_ERR_UNKNOWN); /* It was sent to the first. */
    assert_int_equal(put_error(client), KV_ERR_CONNECT);
    kv_report_other_cluster(client);
    assert_int_equal(put_error(client), KV_ERR_OTHER_CLUSTER);
    child = fork();
    if (child == 0) {
        _exit(put_error(client) == KV_ERR_OTHER_CLUSTER ? 0 : 1);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    kv_free(client);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_CLUSTER(asks_the_leader_of_the_keys_group),
        WITH_CLUSTER(neighbours_share_a_map_only_if_it_is_the_same),
        WITH_CLUSTER(opens_one_connection_per_node),
        WITH_CLUSTER(fetches_the_map_again_when_a_connection_breaks),
        WITH_CLUSTER(fetches_the_map_again_when_it_hears_of_a_newer_one),
        WITH_CLUSTER(fetches_the_map_again_when_another_group_answers),
        WITH_CLUSTER(routes_by_the_slot_table_of_a_job_with_sparse_ids),
        WITH_CLUSTER(backs_off_while_the_map_contradicts_the_replies),
        WITH_CLUSTER(ignores_a_map_that_is_older),
        WITH_CLUSTER(works_without_a_map),
        WITH_CLUSTER(follows_the_hint_of_not_leader),
        WITH_CLUSTER(survives_hints_that_are_no_address),
        WITH_CLUSTER(goes_to_another_node_when_the_leader_is_gone),
        WITH_CLUSTER(a_write_goes_to_the_leader_it_is_told_of),
        WITH_CLUSTER(a_write_that_hangs_casts_rollback_on_all_that_its_node_leads),
        WITH_CLUSTER(finds_the_leader_after_any_two_moves),
        WITH_CLUSTER(old_news_are_passed_over),
        WITH_CLUSTER(begins_at_an_endpoint_that_answers),
        WITH_CLUSTER(asks_only_the_endpoints_when_told_so),
        WITH_CLUSTER(closes_connections_of_nodes_that_left),
        WITH_CLUSTER(finds_a_node_after_all_others_have_moved_again_and_again),
        WITH_CLUSTER(no_call_waits_for_an_address_that_leads_nowhere),
        WITH_CLUSTER(loopback_addresses_of_another_host_are_left_alone),
        WITH_CLUSTER(an_address_of_the_map_is_used_only_for_its_own_node),
        WITH_CLUSTER(another_cluster_has_its_own_error_only_on_request),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/route", tests, NULL, NULL);
}
