/* tests/jepsen/test_nemesis_net.c - network faults take effect on real nodes, and
 * heal.
 * Tier: long */
#include "tests/jepsen/nemesis_test.h"

KIND_TEST(partitions_cut_and_heal_in_namespaces, CLUSTER_NETNS, 5, "partition:one",
          "partition:minority-third", "partition:majority", "partition:majorities-ring",
          "partition:bridge", "partition:leaders", "partition:one-in",
          "partition:one-out", "partition:majority-in", "partition:bridge-in",
          "partition:leaders-out")
KIND_TEST(partitions_cut_and_heal_over_a_bridge, CLUSTER_VETH, 5, "partition:one",
          "partition:majority", "partition:majorities-ring", "partition:bridge",
          "partition:leaders", "partition:one-in", "partition:majority-out",
          "power:one")
KIND_TEST(partitions_cut_and_heal_behind_proxies, CLUSTER_PROXY, 3, "partition:one",
          "partition:majorities-ring", "partition:leaders", "partition:one-in",
          "partition:one-out")
KIND_TEST(packets_are_delayed_lost_duplicated_and_reordered, CLUSTER_NETNS, 3,
          "packet:delay", "packet:loss", "packet:duplicate", "packet:reorder",
          "packet:rate", "packet:all", "slow-link:one")
KIND_TEST(the_proxy_delays_streams, CLUSTER_PROXY, 3, "packet:delay", "packet:loss",
          "packet:rate", "slow-link:one", "wan:one")
KIND_TEST(links_are_degraded_in_namespaces, CLUSTER_NETNS, 3, "lossy:link-50",
          "narrow:node", "mtu:node-in", "mtu:link", "far:node")
KIND_TEST(links_are_degraded_behind_proxies, CLUSTER_PROXY, 3, "narrow:link",
          "mtu:node-out", "far:link")

static void the_proxy_cannot_duplicate_reorder_or_drop(void **state)
{
    struct env_test t;

    (void)state;
    env_open(&t, CLUSTER_PROXY, 3);
    assert_false(fault_once(&t, "packet:duplicate", 1));
    assert_false(fault_once(&t, "packet:reorder", 1));
    assert_false(fault_once(&t, "lossy", 1));
    env_close(&t);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(partitions_cut_and_heal_in_namespaces),
        cmocka_unit_test(partitions_cut_and_heal_over_a_bridge),
        cmocka_unit_test(partitions_cut_and_heal_behind_proxies),
        cmocka_unit_test(packets_are_delayed_lost_duplicated_and_reordered),
        cmocka_unit_test(the_proxy_delays_streams),
        cmocka_unit_test(links_are_degraded_in_namespaces),
        cmocka_unit_test(links_are_degraded_behind_proxies),
        cmocka_unit_test(the_proxy_cannot_duplicate_reorder_or_drop),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
