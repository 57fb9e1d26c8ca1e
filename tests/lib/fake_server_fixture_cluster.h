/* tests/lib/fake_server_fixture_cluster.h - three fake servers with a common map,
 * and a client that routes to leaders. */
#ifndef KV_TESTS_LIB_FAKE_SERVER_FIXTURE_CLUSTER_H
#define KV_TESTS_LIB_FAKE_SERVER_FIXTURE_CLUSTER_H

#include "common/base/arena.h"
#include "tests/lib/fake_server_fixture.h"

enum {
    NODES = 3,
    GROUPS = 4,
};

struct cluster {
    struct rig rig;
    struct fake_server *servers[NODES];
    struct map *map;
    uint32_t leaders[GROUPS];
    char endpoints[128];
};

int cluster_setup(void **state);
int cluster_teardown(void **state);
#define WITH_CLUSTER(test) \
    cmocka_unit_test_setup_teardown(test, cluster_setup, cluster_teardown)

struct kv_options cluster_options(struct cluster *c);
/* Gives all nodes a new map, in which node (i + shift) % NODES + 1 leads group i. */
void cluster_tell(struct cluster *c, uint64_t epoch, uint32_t shift);
/* Runs the loop until the client has the map of this epoch. */
void wait_for_map(struct cluster *c, uint64_t epoch);
/* Sends reads until the client is connected to every leader. */
void wait_for_leaders(struct cluster *c);
uint32_t leader_of(const struct cluster *c, const char *key);
const char *endpoint_of(const struct cluster *c, uint32_t node);
/* Counts the cluster.map requests at all nodes. */
uint32_t maps_asked(struct cluster *c);

#endif
