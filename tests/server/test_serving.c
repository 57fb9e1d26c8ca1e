/* tests/server/test_serving.c - the reasons for which a node does not serve. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <string.h>

#include "server/node.h"
#include "server/serving.h"

/* In order of precedence. */
static const struct {
    enum serving_reason reason;
    const char *text;
    bool forbids_raft, forbids_groups, forbids_clients;
} rows[] = {
    {SERVING_BOOTSTRAP, "bootstrap", true, false, false},
    {SERVING_DISPLACED, "displaced", false, false, true},
    {SERVING_GENERATION, "generation", true, false, false},
    {SERVING_REBUILD, "rebuild", false, true, false},
    {SERVING_MAP, "map", false, false, false},
};

static struct node node;

static int setup(void **state)
{
    (void)state;
    memset(&node, 0, sizeof node);
    return 0;
}

static void reason_add(enum serving_reason reason, const char *text)
{
    serving_reason_set(&node, reason);
    serving_reason_describe(&node, reason, "%s", text);
}

static void each_reason_forbids_its_activities(void **state)
{
    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        serving_reason_set(&node, rows[i].reason);
        assert_int_equal(serving_forbids(&node, SERVING_RAFT), rows[i].forbids_raft);
        assert_int_equal(serving_forbids(&node, SERVING_GROUPS),
                         rows[i].forbids_groups);
        assert_int_equal(serving_forbids(&node, SERVING_CLIENTS),
                         rows[i].forbids_clients);
        serving_reason_clear(&node, rows[i].reason);
    }
}

static void clearing_a_reason_reveals_the_next(void **state)
{
    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        reason_add(rows[i].reason, rows[i].text);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(serving_text(&node), rows[i].text);
        assert_true(serving_waits_for(&node, rows[i].reason));
        assert_int_equal(serving_forbids(&node, SERVING_RAFT), i <= 2);
        serving_reason_clear(&node, rows[i].reason);
        assert_false(serving_waits_for(&node, rows[i].reason));
    }
    assert_string_equal(serving_text(&node), "");
}

static void a_description_lasts_until_its_reason_is_cleared(void **state)
{
    (void)state;
    reason_add(SERVING_MAP, "map");
    reason_add(SERVING_GENERATION, "one. Two");
    serving_reason_set(&node, SERVING_GENERATION);
    assert_string_equal(serving_text(&node), "one. Two");
    assert_int_equal(serving_brief_bytes(&node), 3);
    serving_reason_clear(&node, SERVING_GENERATION);
    serving_reason_set(&node, SERVING_GENERATION);
    assert_string_equal(serving_text(&node), "map");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(each_reason_forbids_its_activities, setup),
        cmocka_unit_test_setup(clearing_a_reason_reveals_the_next, setup),
        cmocka_unit_test_setup(a_description_lasts_until_its_reason_is_cleared, setup),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/serving", tests, NULL, NULL);
}
