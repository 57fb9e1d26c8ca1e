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

static void a_limit_of_the_links_outlasts_faults_and_the_healing(void **state)
{
    const struct fault_limits limits = {.link_bytes_per_s = 250000};
    const uint32_t wire_us =
        FAULT_PROBE_LARGE_BYTES * 1000000 / limits.link_bytes_per_s;
    struct fault_probe p;
    struct env_test t;

    (void)state;
    env_open(&t, CLUSTER_PROXY, 3);
    assert_int_equal(fault_limit(t.c, &limits), 0);
    assert_true(fault_once(&t, "far:node", 1));
    fault_heal_all(t.c);
    for (uint32_t node = 1; node <= 3; node++) {
        fault_probe_large(t.c, node, node % 3 + 1, 20, ENV_READY_MS, &p);
        assert_true(p.min_us >= wire_us);
    }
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
        cmocka_unit_test(a_limit_of_the_links_outlasts_faults_and_the_healing),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
