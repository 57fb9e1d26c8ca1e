/* tests/jepsen/test_stalls.c - the record of the times in which the machine stalled. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "jepsen/env/cluster_parts.h"
#include "jepsen/env/patience.h"
#include "jepsen/layer/layer.h"
#include "jepsen/stalls.h"

#define MS INT64_C(1000000)

static void overlapping_stalls_count_once(void **state)
{
    static struct stalls s;

    (void)state;
    stalls_add(&s, 10, 20);
    stalls_add(&s, 30, 40);
    stalls_add(&s, 50, 60);
    assert_int_equal(stalls_overlap_ns(&s, 15, 35), 10);
    assert_int_equal(stalls_overlap_ns(&s, 20, 30), 0);
    stalls_add(&s, 35, 70);
    assert_int_equal(stalls_overlap_ns(&s, 0, 100), 50);
}

static void a_full_list_extends_its_last_stall(void **state)
{
    static struct stalls s;

    (void)state;
    for (int64_t i = 0; i <= STALLS_MAX; i++) {
        stalls_add(&s, 10 * i, 10 * i + 1);
    }
    assert_int_equal(s.count, STALLS_MAX);
    assert_int_equal(stalls_overlap_ns(&s, 0, INT64_MAX), STALLS_MAX + 10);
}

/* Returns the stalled time that one sample finds, if it is taken `after_ms` after the
 * previous one. The node has no process. */
static int64_t sampled_ms(int64_t after_ms, uint32_t sync_ms)
{
    static struct layer_control layer;
    static struct cluster c = {.nodes = 1, .layers = {NULL, &layer}};
    static const struct cluster_node_info node;
    static struct stalls s, pauses;
    /* The real waits of this process must not count. */
    struct stalls_meter m = {.sampled_ns = 5000 * MS, .waited_ns = {INT64_MAX}};

    s.count = 0;
    layer.sync_us_max = sync_ms * 1000;
    stalls_sample(&m, &c, &node, m.sampled_ns + after_ms * MS, &s, &pauses);
    assert_int_equal(pauses.count, 0);
    return stalls_overlap_ns(&s, 0, INT64_MAX) / MS;
}

static void a_slow_sync_or_a_late_sample_is_a_stall(void **state)
{
    (void)state;
    assert_int_equal(sampled_ms(500, 249), 0);
    assert_int_equal(sampled_ms(500, 250), 750);
    assert_int_equal(sampled_ms(499, 250), 0);
    assert_int_equal(sampled_ms(749, 0), 0);
    assert_int_equal(sampled_ms(750, 0), 1000);
}

static void a_pause_uses_up_one_step_of_a_timeout(void **state)
{
    struct patience p = patience_begin(2 * PATIENCE_STEP_MS);

    (void)state;
    p.counted_ns -= 3600000 * MS;
    assert_true(patience_spend(&p));
    p.counted_ns -= PATIENCE_STEP_MS * MS;
    assert_false(patience_spend(&p));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(overlapping_stalls_count_once),
        cmocka_unit_test(a_full_list_extends_its_last_stall),
        cmocka_unit_test(a_slow_sync_or_a_late_sample_is_a_stall),
        cmocka_unit_test(a_pause_uses_up_one_step_of_a_timeout),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/stalls", tests, NULL, NULL);
}
