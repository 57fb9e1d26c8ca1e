/* tests/client/test_kvctl_top.c - a row of `kvctl top` out of two reports.
 * Tier: test, no-tsan */
#include "tests/rpc/diagnostics_sample.h"

#include "client/kvctl/cluster/top.h"

static struct diag_node was;
static const struct diag_report before = {.nodes = &was, .nodes_count = 1};

static int set_up(void **state)
{
    (void)state;
    world_make(3, 9, 3);
    world_diag(2)->reads = 5000;
    world_diag(2)->gets.buckets[9] = 5000;
    was = world.nodes[1];
    return 0;
}

static struct top_row row_now(void)
{
    return top_row_of(&world.r, &before, &world.nodes[1]);
}

static void computes_rates_from_the_nodes_uptime(void **state)
{
    struct diag *f = world_diag(2);
    struct top_row row;

    (void)state;
    f->uptime_ms += 2000;
    f->reads += 100;
    f->writes += 7;
    f->gets.buckets[0] = 100;
    row = row_now();
    assert_true(row.has_rates);
    assert_int_equal(row.reads_per_s, 50);
    assert_int_equal(row.writes_per_s, 4);
    assert_int_equal(row.get_us[0], 50);
    assert_int_equal(row.get_us[1], 99);
    assert_int_equal(row.put_us[0], 0);
    assert_int_equal(row.leads, 3);
}

static void counts_from_zero_after_a_restart(void **state)
{
    (void)state;
    world_diag(2)->uptime_ms = 500;
    world_diag(2)->reads = 10;
    assert_int_equal(row_now().reads_per_s, 20);
}

static void has_no_rates_without_a_report_before(void **state)
{
    (void)state;
    was.answer = DIAG_NONE;
    assert_false(row_now().has_rates);
    was.id = 9;
    assert_false(row_now().has_rates);
    assert_int_equal(row_now().reads_per_s, 0);
}

static void a_fresh_replica_is_not_behind(void **state)
{
    (void)state;
    world_replica(2, 3)->applied -= 40;
    assert_int_equal(row_now().behind, 0);
    world_replica(2, 3)->age_ms = 1500;
    assert_int_equal(row_now().behind, 40);
}

static void free_space_is_the_tightest_limit(void **state)
{
    (void)state;
    world_diag(2)->state_bytes = 30 * WORLD_GB;
    assert_int_equal(row_now().free_bytes, 10 * WORLD_GB);
    world_diag(2)->disk_free_bytes = WORLD_GB;
    assert_int_equal(row_now().free_bytes, WORLD_GB);
    world_diag(2)->is_full = true;
    assert_int_equal(row_now().free_bytes, 0);
}

static void only_a_size_of_0_is_no_limit(void **state)
{
    static const struct {
        uint64_t disk, log, state, free;
    } rows[] = {{0, 0, 0, 0}, {1, 0, 0, 1}, {0, 1, 0, 1}, {0, 0, 1, 1}, {0, 7, 0, 7},
                {0, 0, 9, 9}, {5, 7, 9, 5}, {8, 7, 9, 7}, {8, 7, 6, 6}};
    struct diag *f = world_diag(2);

    (void)state;
    f->log_bytes = f->state_bytes = 0;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        f->disk_bytes = f->disk_free_bytes = rows[i].disk;
        f->log_quota_bytes = rows[i].log;
        f->state_quota_bytes = rows[i].state;
        assert_int_equal(row_now().free_bytes, rows[i].free);
    }
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test_setup(computes_rates_from_the_nodes_uptime, set_up),
    cmocka_unit_test_setup(counts_from_zero_after_a_restart, set_up),
    cmocka_unit_test_setup(has_no_rates_without_a_report_before, set_up),
    cmocka_unit_test_setup(a_fresh_replica_is_not_behind, set_up),
    cmocka_unit_test_setup(free_space_is_the_tightest_limit, set_up),
    cmocka_unit_test_setup(only_a_size_of_0_is_no_limit, set_up),
};

TEST_MAIN("client/kvctl_top", tests)
