/* tests/server/recovery/test_rebuild_rule.c - the decisions of a rebuild. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "server/recovery/rebuild_rule.h"

static void stops_after_three_rebuilds_within_a_day(void **unused)
{
    struct store_rebuild store = {.repairs = 2, .repaired_at_ms = {3000, 2000}};

    (void)unused;
    assert_int_equal(rebuild_start_decide(&store, false, 4000), REBUILD_START_RUN);
    store.repairs = 3;
    store.repaired_at_ms[2] = 1000;
    assert_int_equal(rebuild_start_decide(&store, false, 999 + REBUILD_WINDOW_MS),
                     REBUILD_START_STOP);
    assert_int_equal(rebuild_start_decide(&store, false, 1000 + REBUILD_WINDOW_MS),
                     REBUILD_START_RUN);
    store.damaged_files = 3; /* None of them has finished. */
    assert_int_equal(rebuild_start_decide(&store, false, 1000 + REBUILD_WINDOW_MS),
                     REBUILD_START_STOP);
    store = (struct store_rebuild){.damaged_files = 3}; /* REPAIRED was deleted. */
    assert_int_equal(rebuild_start_decide(&store, false, 4000), REBUILD_START_RUN);
}

static void keeps_the_only_copy_on_any_disk(void **unused)
{
    const struct store_rebuild worn = {.repairs = 3, .repaired_at_ms = {3, 2, 1}};

    (void)unused;
    assert_int_equal(rebuild_start_decide(&(struct store_rebuild){0}, true, 4),
                     REBUILD_START_KEEP);
    assert_int_equal(rebuild_start_decide(&worn, true, 4), REBUILD_START_KEEP);
}

static void only_an_intact_replica_that_reaches_the_log_supplies_it(void **unused)
{
    static const struct {
        uint32_t node;
        enum diag_answer answer;
        struct diag_replica replica;
        bool is_supplied;
    } cases[] = {
        {2, DIAG_RECEIVED, {.group = 5, .last = 100, .term = 7}, true},
        {1, DIAG_RECEIVED, {.group = 5, .last = 100, .term = 7}, false},
        {2, DIAG_NONE, {.group = 5, .last = 100, .term = 7}, false},
        {2, DIAG_RECEIVED, {.group = 4, .last = 100, .term = 7}, false},
        {2, DIAG_RECEIVED, {.group = 5, .last = 99, .term = 7}, false},
        {2, DIAG_RECEIVED, {.group = 5, .last = 100, .term = 6}, false},
        {2,
         DIAG_RECEIVED,
         {.group = 5, .last = 100, .term = 7, .is_damaged = true},
         false},
    };

    (void)unused;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        struct diag_node node = {
            .id = cases[i].node,
            .answer = cases[i].answer,
            .diag = {.replicas = &cases[i].replica, .replicas_count = 1}};
        const struct diag_report report = {.nodes = &node, .nodes_count = 1};

        assert_int_equal(rebuild_is_supplied(
                             &report, 1, 5, (struct raft_pos){.index = 100, .term = 7}),
                         cases[i].is_supplied);
    }
}

static void takes_no_step_before_the_node_is_oriented(void **unused)
{
    struct rebuild_facts facts = {0};

    (void)unused;
    assert_int_equal(rebuild_step_decide(&facts), REBUILD_NONE);
    facts.has_damaged_files = true;
    assert_int_equal(rebuild_step_decide(&facts), REBUILD_WAIT);
    facts.is_provisional = true;
    assert_int_equal(rebuild_step_decide(&facts), REBUILD_WAIT);
    facts.is_oriented = true;
    assert_int_equal(rebuild_step_decide(&facts), REBUILD_SET_ASIDE);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(stops_after_three_rebuilds_within_a_day),
        cmocka_unit_test(keeps_the_only_copy_on_any_disk),
        cmocka_unit_test(only_an_intact_replica_that_reaches_the_log_supplies_it),
        cmocka_unit_test(takes_no_step_before_the_node_is_oriented),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/rebuild_rule", tests, NULL, NULL);
}
