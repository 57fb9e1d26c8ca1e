/* tests/server/test_move_driver.c - moves of slots between the groups of whole nodes. */
#include <stdlib.h>

#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 60,
};

static void keys_put(struct net *net, const char *value)
{
    char key[16];

    for (int i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%d", i);
        assert_int_equal(net_put(net, 1, key, value), 0);
    }
}

static void keys_assert(struct net *net, const char *expected)
{
    char key[16], value[64];
    bool found;

    for (uint32_t i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "key%u", i);
        assert_int_equal(net_get(net, 1 + i % 3, key, &found, value), 0);
        assert_true(found);
        assert_string_equal(value, expected);
    }
}

static void adds_and_removes_groups(void **state)
{
    struct net *net = net_ready(3, 2);

    (void)state;
    net->trace = getenv("KV_TRACE") != NULL;
    keys_put(net, "one");
    reshard_to(net, "1-4");
    assert_int_equal(reshard_map(net)->groups_count, 4);
    keys_assert(net, "one");
    keys_put(net, "two");
    reshard_to(net, "2,4");
    assert_int_equal(reshard_map(net)->groups_count, 2);
    keys_assert(net, "two");
    net_run_ms(net, 2000);
    for (uint32_t id = 1; id <= 3; id++) {
        assert_null(node_group(net->nodes[id].node, 1));
        assert_null(node_group(net->nodes[id].node, 3));
    }
    net_free(net);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(adds_and_removes_groups),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
