/* tests/server/cluster/test_colocation_rule.c - when a node asks for spread leaders. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/cluster/colocation_rule.h"

static struct saturation saturation;
static uint64_t now_ms, log_ms;
static bool is_leading;

/* Adds the same sample for so many seconds. Returns in how many the node asked. */
static uint32_t run(uint32_t seconds, uint32_t cpu_percent, uint64_t bytes_per_s,
                    bool has_excess_writes)
{
    const struct saturation_sample sample = {.cpu_percent = cpu_percent,
                                             .bytes_per_s = bytes_per_s,
                                             .has_excess_writes = has_excess_writes,
                                             .log_ms = log_ms,
                                             .is_leading = is_leading,
                                             .nodes_count = 3};
    uint32_t count = 0;

    for (uint32_t i = 0; i < seconds; i++) {
        now_ms += SATURATION_SAMPLE_MS;
        saturation_add(&saturation, &sample, now_ms);
        count += saturation_asks_to_spread(&saturation, now_ms);
    }
    return count;
}

static int setup(void **state)
{
    (void)state;
    saturation = (struct saturation){0};
    is_leading = true;
    log_ms = 0;
    return 0;
}

static void bursts_and_a_high_load_spread_nothing(void **state)
{
    (void)state;
    for (int i = 0; i < 10; i++) {
        assert_int_equal(run(4, 100, 0, false) + run(2, 89, 0, true), 0);
    }
    assert_int_equal(run(3600, 89, 0, false), 0);
    is_leading = false;
    assert_int_equal(run(3600, 100, 0, true), 0);
}

static void a_disk_at_its_limit_spreads_nothing(void **state)
{
    (void)state;
    log_ms = 100;
    assert_int_equal(run(3600, 10, 1000000, true), 0);
    log_ms = 99;
    assert_int_equal(run(3, 10, 1000000, true), 1);
}

static void a_busy_processor_spreads_until_the_load_fits_one_node(void **state)
{
    (void)state;
    assert_int_equal(run(5, 90, 0, false), 1);
    assert_int_equal(run(3600, 25, 1000000, false), 3600);
    assert_int_equal(run(3600, 24, 1000000, false), 59);
}

static void full_links_spread_until_the_traffic_fits_one_node(void **state)
{
    (void)state;
    assert_int_equal(run(3, 1, 1000000, true), 1);
    assert_int_equal(run(60, 1, 3000000, true), 60);
    assert_int_equal(run(300, 1, 750000, false), 300);
    assert_int_equal(run(3600, 1, 749000, false), 59);
    /* The capacity is forgotten, so it does not prolong a later saturation. */
    assert_int_equal(run(5, 100, 5000000, false), 1);
    assert_int_equal(run(3600, 1, 5000000, false), 119);
}

static void a_node_stops_asking_after_a_stall_of_its_disk(void **state)
{
    (void)state;
    assert_int_equal(run(3, 1, 5000, true), 1);
    assert_int_equal(run(3600, 1, 5000, false), 59);
    /* Under a steady load, the rate during the stall looks like the capacity. */
    assert_int_equal(run(3, 1, 100000, true), 1);
    assert_int_equal(run(3600, 1, 100000, false), 11 * 120 - 2);
}

/* This node is idle with spread leaders, and saturated with all of them. */
static void a_skewed_load_moves_the_leaders_ever_more_rarely(void **state)
{
    static const uint32_t holds_s[] = {60, 120, 240, 480, 960, 1920, 3600, 3600};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(holds_s); i++) {
        assert_int_equal(run(5, 100, 0, false), 1);
        assert_int_equal(run(holds_s[i], 1, 0, false), holds_s[i] - 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(bursts_and_a_high_load_spread_nothing, setup),
        cmocka_unit_test_setup(a_disk_at_its_limit_spreads_nothing, setup),
        cmocka_unit_test_setup(a_busy_processor_spreads_until_the_load_fits_one_node,
                               setup),
        cmocka_unit_test_setup(full_links_spread_until_the_traffic_fits_one_node,
                               setup),
        cmocka_unit_test_setup(a_node_stops_asking_after_a_stall_of_its_disk, setup),
        cmocka_unit_test_setup(a_skewed_load_moves_the_leaders_ever_more_rarely, setup),
    };

    return cmocka_run_group_tests_name("server/colocation_rule", tests, NULL, NULL);
}
