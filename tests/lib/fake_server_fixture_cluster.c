/* tests/lib/fake_server_fixture_cluster.c - a routing client of three servers. */
#include "tests/lib/fake_server_fixture_cluster.h"

void cluster_tell(struct cluster *c, uint64_t epoch, uint32_t shift)
{
    kv_mem_free(c->map);
    c->map = fake_server_map(c->servers, NODES, GROUPS, epoch);
    for (uint32_t i = 0; i < GROUPS; i++) {
        c->leaders[i] = (i + shift) % NODES + 1;
    }
    for (uint32_t i = 0; i < NODES; i++) {
        if (c->servers[i] != NULL) {
            fake_server_set_map(c->servers[i], c->map, c->leaders);
        }
    }
}

struct kv_options cluster_options(struct cluster *c)
{
    struct kv_options options = rig_options(&c->rig);

    options.routing = KV_ROUTE_LEADER;
    options.endpoints = c->endpoints;
    return options;
}

int cluster_setup(void **state)
{
    static const struct sigaction ignore = {.sa_handler = SIG_IGN};
    static struct cluster clusters[1];
    struct cluster *c = &clusters[0];
    struct kv_options options;

    (void)sigaction(SIGPIPE, &ignore, NULL);
    memset(c, 0, sizeof *c);
    assert_int_equal(uv_loop_init(&c->rig.loop), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        c->servers[i] = fake_server_start(i + 1, 0);
    }
    c->rig.server = c->servers[0];
    (void)snprintf(c->endpoints, sizeof c->endpoints, "%s,%s",
                   fake_server_endpoint(c->servers[0]),
                   fake_server_endpoint(c->servers[1]));
    cluster_tell(c, 5, 0);
    options = cluster_options(c);
    rig_client(&c->rig, &options);
    *state = c;
    return 0;
}

int cluster_teardown(void **state)
{
    struct cluster *c = *state;

    kv_free(c->rig.client);
    rig_finish(&c->rig);
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_stop(c->servers[i]);
    }
    kv_mem_free(c->map);
    return 0;
}

void wait_for_map(struct cluster *c, uint64_t epoch)
{
    for (int i = 0; i < 5000 && kv_map_epoch(c->rig.client) < epoch; i++) {
        (void)uv_run(&c->rig.loop, UV_RUN_NOWAIT);
        uv_sleep(1);
    }
    assert_int_equal(kv_map_epoch(c->rig.client), epoch);
}

uint32_t leader_of(const struct cluster *c, const char *key)
{
    return c->leaders[map_group_for_key(c->map, kv_bytes_str(key)) - 1];
}

const char *endpoint_of(const struct cluster *c, uint32_t node)
{
    return fake_server_endpoint(c->servers[node - 1]);
}

uint32_t maps_asked(struct cluster *c)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < NODES; i++) {
        if (c->servers[i] != NULL) {
            count += fake_server_requests(c->servers[i], RPC_CLUSTER_MAP);
        }
    }
    return count;
}

void wait_for_leaders(struct cluster *c)
{
    char key[16];

    for (int i = 0; i < 40; i++) {
        struct probe p;
        int tries = 0;

        (void)snprintf(key, sizeof key, "key%d", i);
        do {
            p = rig_call(&c->rig, kv_get(kv_str(key)));
            assert_int_equal(p.sendings, 1);
        } while (strcmp(p.endpoint, endpoint_of(c, leader_of(c, key))) != 0 &&
                 tries++ < 1000);
    }
}
