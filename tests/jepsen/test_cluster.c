/* tests/jepsen/test_cluster.c - real clusters: life, processes, what is left behind.
 * Tier: long */
#include "tests/jepsen/env_test.h"

#include <signal.h>
#include <sys/wait.h>
#include <time.h>
#include <uv.h>

#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "jepsen/nemesis/bulk.h"

static void serves(enum cluster_env env)
{
    struct env_test t;
    struct cluster_node_info info;

    env_open(&t, env, 3);
    assert_int_equal(cluster_up(t.c), CLUSTER_ALL(3));
    assert_int_equal(cluster_groups(t.c), 2);
    assert_true(env_put(&t, "a", "1"));
    assert_true(env_has(&t, "a", "1"));
    assert_int_not_equal(cluster_leaders(t.c, 1), 0);

    cluster_kill(t.c, CLUSTER_BIT(1));
    cluster_node(t.c, 1, &info);
    assert_int_equal(info.state, CLUSTER_NODE_DOWN);
    assert_int_equal(WTERMSIG(info.exit_status), SIGKILL);
    assert_true(env_put(&t, "a", "2"));

    assert_int_equal(cluster_start(t.c, CLUSTER_BIT(1)), 0);
    assert_int_equal(cluster_wait_ready(t.c, CLUSTER_ALL(3), ENV_READY_MS), 0);
    assert_int_equal(cluster_stop(t.c, CLUSTER_BIT(2), ENV_READY_MS), 0);
    cluster_node(t.c, 2, &info);
    assert_int_equal(info.state, CLUSTER_NODE_DOWN);
    assert_true(WIFEXITED(info.exit_status) && WEXITSTATUS(info.exit_status) == 0);
    assert_true(env_has(&t, "a", "2"));
    env_close(&t);
}

static void serves_in_namespaces(void **state)
{
    (void)state;
    serves(CLUSTER_NETNS);
}

static void serves_over_a_bridge(void **state)
{
    (void)state;
    serves(CLUSTER_VETH);
}

static void serves_behind_proxies(void **state)
{
    (void)state;
    serves(CLUSTER_PROXY);
}

/* What one node has done in about two seconds of bulk writes. */
struct work {
    uint64_t elapsed_ms, cpu_ms, acknowledged_bytes;
};

static uint64_t cpu_ms(struct cluster *c)
{
    struct cluster_node_info info;
    struct timespec used;
    clockid_t clock;

    cluster_node(c, 1, &info);
    assert_int_equal(clock_getcpuclockid(info.pid, &clock), 0);
    assert_int_equal(clock_gettime(clock, &used), 0);
    return (uint64_t)used.tv_sec * MS_PER_S + (uint64_t)used.tv_nsec / NS_PER_MS;
}

static struct work work_under(const struct fault_limits *limits)
{
    struct env_test t;
    struct bulk *bulk;
    struct work w;

    env_open(&t, CLUSTER_PROXY, 1);
    assert_int_equal(fault_limit(t.c, limits), 0);
    fault_heal_all(t.c);
    w = (struct work){.elapsed_ms = monotonic_ms(), .cpu_ms = cpu_ms(t.c)};
    bulk = bulk_start(t.c, &(struct bulk_options){.writers = 4});
    assert_non_null(bulk);
    uv_sleep(2000);
    w.acknowledged_bytes = bulk_stop(bulk, NULL);
    w.cpu_ms = cpu_ms(t.c) - w.cpu_ms;
    w.elapsed_ms = monotonic_ms() - w.elapsed_ms;
    assert_true(w.acknowledged_bytes > 0);
    env_close(&t);
    return w;
}

static void a_limited_disk_bounds_the_writes(void **state)
{
    const struct fault_limits limits = {.disk_bytes_per_s = 500000};
    const struct work w = work_under(&limits);

    (void)state;
    assert_true(w.acknowledged_bytes <=
                limits.disk_bytes_per_s * w.elapsed_ms / MS_PER_S);
}

static void a_limited_node_keeps_to_its_share_of_the_cpu(void **state)
{
    const struct fault_limits limits = {.cpu_percent = 5};
    const struct work w = work_under(&limits);

    (void)state;
    /* The node pays for its last work only afterwards. */
    assert_true(w.cpu_ms * 100 <= 2 * limits.cpu_percent * w.elapsed_ms);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(serves_in_namespaces),
        cmocka_unit_test(serves_over_a_bridge),
        cmocka_unit_test(serves_behind_proxies),
        cmocka_unit_test(a_limited_disk_bounds_the_writes),
        cmocka_unit_test(a_limited_node_keeps_to_its_share_of_the_cpu),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
