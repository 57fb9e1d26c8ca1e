/* tests/lib/node_pause_fixture.h - node_net clusters whose nodes notice pauses.
 *
 * What a test has sent and the network has not delivered yet counts as waiting in the
 * node's socket. Include node_fixture.h too.
 *
 * Threads:  one. */
#ifndef KV_TESTS_LIB_NODE_PAUSE_FIXTURE_H
#define KV_TESTS_LIB_NODE_PAUSE_FIXTURE_H

#include "tests/lib/node_fixture.h"

/* The cmocka state is a struct net of NODES nodes, or of one. */
int setup_pausing(void **state);
int setup_pausing_alone(void **state);

#define PAUSE_TEST(name) cmocka_unit_test_setup_teardown(name, setup_pausing, teardown)
#define PAUSE_ALONE_TEST(name) \
    cmocka_unit_test_setup_teardown(name, setup_pausing_alone, teardown)

/* Advances the clock beyond PAUSE_GAP_MS while no node runs. The next `backlog`
 * connections have waited in the listen backlog. */
void pause_all(struct net *net, uint32_t backlog);

#endif
