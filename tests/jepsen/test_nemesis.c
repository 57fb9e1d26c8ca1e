/* tests/jepsen/test_nemesis.c - each nemesis takes effect on real nodes, and heals.
 * Tier: long */
#include "tests/jepsen/nemesis_test.h"

KIND_TEST(processes_are_killed_and_started, CLUSTER_AUTO, 3, "kill:one",
          "kill:majority", "kill:all", "kill:leaders", "term:one", "term:all")
KIND_TEST(processes_are_paused_and_slowed, CLUSTER_AUTO, 3, "pause:one",
          "pause:leaders", "pause:majority", "pause:all", "slow-cpu:one")
KIND_TEST(restarts_storm, CLUSTER_AUTO, 3, "storm:one", "storm:majority", "storm:all")
KIND_TEST(power_fails, CLUSTER_AUTO, 3, "power:one", "power:majority", "power:all",
          "power:all", "power:all")
KIND_TEST_OF(disks_are_slow_and_full, CLUSTER_AUTO, 3, FILL_BYTES, "slow-disk:minority",
             "slow-disk:leaders", "full-disk:one", "full-disk:all")
KIND_TEST(clocks_step_and_strobe, CLUSTER_AUTO, 3, "clock:bump", "clock:strobe",
          "clock:bump")
KIND_TEST(damaged_files_are_refused_or_healed, CLUSTER_AUTO, 3, "corrupt:bitflip",
          "corrupt:truncate", "corrupt:copy")
KIND_TEST(bad_blocks_are_repaired, CLUSTER_AUTO, 3, "corrupt:lost-write",
          "corrupt:lost-commit", "corrupt:two-states")
KIND_TEST(an_older_copy_costs_nothing, CLUSTER_AUTO, 3, "rollback:one",
          "rollback:holders-down", "rollback:holders-down")
KIND_TEST(lost_disks_are_replaced, CLUSTER_AUTO, 3, "member:one", "member:leaders",
          "member:one")
KIND_TEST(nodes_leave_and_join_and_replicas_change, CLUSTER_AUTO, 4, "member:remove",
          "member:replicas", "member:remove-leaders")
KIND_TEST(groups_are_added_and_jobs_canceled, CLUSTER_AUTO, 3, "groups:add",
          "groups:cancel")
KIND_TEST(a_node_that_stays_down_is_healed, CLUSTER_AUTO, 4, "heal:leaders")
KIND_TEST(empty_and_foreign_folders_are_refused, CLUSTER_AUTO, 3, "wipe:one",
          "clone:copy", "clone:shared")

#ifdef KV_FAILPOINTS
KIND_TEST(nodes_end_at_failpoints, CLUSTER_AUTO, 3, "panic:one", "panic:all",
          "panic:start", "panic:one", "panic:start", "panic:minority")
#else
static void nodes_end_at_failpoints(void **state)
{
    (void)state;
    fprintf(stderr, "# skipped: this build has no failpoints\n");
    skip();
}
#endif

/* Behind the back of the nemesis a node stays down, so its empty disk never asks. */
static void a_task_that_never_ends_leaves_the_cluster_unhealed(void **state)
{
    struct nemesis_options o = {.text = "member:one", .seed = 1};
    char error[CLUSTER_ERROR_BYTES] = "";
    struct nemesis_outcome out;
    struct nemesis_summary sum;
    struct nemesis_step s;
    struct nemesis *n;
    struct env_test t;
    uint32_t node;

    (void)state;
    env_open(&t, CLUSTER_AUTO, 3);
    assert_int_equal(nemesis_open(t.c, &o, &n, error), 0);
    assert_true(nemesis_next(n, &s));
    nemesis_do(n, &s, &out);
    assert_true(out.pending && !out.effective);
    node = (uint32_t)strtoul(out.value + 1, NULL, 10);
    for (uint64_t end_ns = net_now_ns() + ENV_READY_MS * 1000000ull;
         strstr(out.value, ":disk-lost") == NULL;) {
        assert_true(net_now_ns() < end_ns);
        nemesis_work(n, &out);
    }
    cluster_role_set(t.c, node, &(struct cluster_role){.held = true});
    cluster_kill(t.c, CLUSTER_BIT(node));

    nemesis_heal(n, 500, &out);
    nemesis_summary(n, &sum);
    assert_false(out.effective);
    assert_non_null(strstr(out.why, "never reached the stage \"replaced\""));
    assert_int_equal(sum.effective, 0);
    assert_int_equal(sum.kinds_unproven, 1);

    cluster_role_set(t.c, node, &(struct cluster_role){.held = false});
    nemesis_heal(n, ENV_READY_MS, &out);
    nemesis_summary(n, &sum);
    assert_true(out.effective);
    assert_int_equal(out.finished, s.fault);
    assert_int_equal(sum.kinds_unproven, 0);
    nemesis_close(n);
    env_close(&t);
}

static void tasks_say_what_they_lack(void **state)
{
    static const char *const rows[][2] = {
        {"member", "member needs at least 3 replicas"},
        {"heal", "heal needs at least 4 nodes and 3 replicas"},
        {"kill,upgrade",
         "upgrade needs a released kvd; run `make released`, or pass --kvd-old PATH"},
    };
    char error[CLUSTER_ERROR_BYTES] = "";
    struct nemesis *n;
    struct env_test t;

    (void)state;
    env_open(&t, CLUSTER_AUTO, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct nemesis_options o = {.text = rows[i][0]};

        assert_int_equal(nemesis_open(t.c, &o, &n, error), KV_EINVAL);
        assert_string_equal(error, rows[i][1]);
    }
    env_close(&t);
}

static void a_swarm_ends_with_a_ready_cluster(void **state)
{
    struct nemesis_options o = {.text = "swarm", .seed = 7, .interval_ms = 2000};
    static struct writer w;
    char error[CLUSTER_ERROR_BYTES] = "";
    struct nemesis_outcome out;
    struct nemesis_summary sum;
    struct nemesis_step s;
    struct nemesis *n;
    struct env_test t;

    (void)state;
    env_open(&t, CLUSTER_AUTO, 3);
    writer_start(&w, &t, VALUE_BYTES);
    assert_int_equal(nemesis_open(t.c, &o, &n, error), 0);
    for (uint64_t begin = net_now_ns(); nemesis_next(n, &s) && s.at_ms < 8000;) {
        uint64_t now_ms = (net_now_ns() - begin) / 1000000;

        rest_ms(s.at_ms > now_ms ? (unsigned)(s.at_ms - now_ms) : 0);
        nemesis_do(n, &s, &out);
        print_message("%llu %s %s -> %s %s\n", (unsigned long long)s.at_ms, s.f,
                      s.value, out.value, out.why);
    }
    nemesis_heal(n, ENV_READY_MS, &out);
    assert_true(out.effective);
    nemesis_summary(n, &sum);
    assert_true(sum.begun >= 2 && sum.effective >= 1);
    nemesis_close(n);
    writer_check(&w);
    env_close(&t);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(groups_are_added_and_jobs_canceled),
        cmocka_unit_test(processes_are_killed_and_started),
        cmocka_unit_test(processes_are_paused_and_slowed),
        cmocka_unit_test(restarts_storm),
        cmocka_unit_test(power_fails),
        cmocka_unit_test(disks_are_slow_and_full),
        cmocka_unit_test(clocks_step_and_strobe),
        cmocka_unit_test(damaged_files_are_refused_or_healed),
        cmocka_unit_test(bad_blocks_are_repaired),
        cmocka_unit_test(an_older_copy_costs_nothing),
        cmocka_unit_test(lost_disks_are_replaced),
        cmocka_unit_test(nodes_leave_and_join_and_replicas_change),
        cmocka_unit_test(a_node_that_stays_down_is_healed),
        cmocka_unit_test(a_task_that_never_ends_leaves_the_cluster_unhealed),
        cmocka_unit_test(tasks_say_what_they_lack),
        cmocka_unit_test(empty_and_foreign_folders_are_refused),
        cmocka_unit_test(nodes_end_at_failpoints),
        cmocka_unit_test(a_swarm_ends_with_a_ready_cluster),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
