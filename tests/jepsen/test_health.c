/* tests/jepsen/test_health.c - which findings count as naming a node, or as unclean. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/check.h"
#include "jepsen/checker/health.h"

#define REPORT(findings) "{\"findings\": [" findings "]}"
#define FINDING(severity, id, node, what)                                   \
    "{\"severity\": \"" severity "\", \"id\": \"" id "\", \"node\": " #node \
    ", \"what\": \"" what "\"}"
#define FULL(node, what) FINDING("warn", "disk-full", node, what)
#define DAMAGE(what)     FINDING("warn", "damage-found", 2, what)

static void only_new_findings_that_need_action_count(void **state)
{
    static const struct {
        const char *before, *report;
        bool names_node_2;
        const char *unclean; /* "": clean. */
    } rows[] = {
        {REPORT(""), REPORT(""), false, ""},
        {REPORT(""), REPORT(FULL(2, "91 %")), true, "91 %"},
        {REPORT(""), REPORT(FULL(3, "91 %")), false, "91 %"},
        {REPORT(""), REPORT(FINDING("note", "disk-slow", 2, "slow")), false, ""},
        {REPORT(FULL(2, "91 %")), REPORT(FULL(2, "92 %")), false, ""},
        {REPORT(FULL(2, "91 %")), REPORT(FINDING("bad", "disk-full", 2, "full")), true,
         "full"},
        {REPORT(""), REPORT(DAMAGE("1 found")), true, ""},
        {REPORT(DAMAGE("1 found")), REPORT(DAMAGE("1 found")), false, ""},
        {REPORT(DAMAGE("1 found")), REPORT(DAMAGE("2 found")), true, ""},
        {REPORT(""), "", false, "no report"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char text[HEALTH_TEXT_BYTES];

        assert_int_equal(health_names(rows[i].before, rows[i].report, 2),
                         rows[i].names_node_2);
        assert_int_equal(health_is_clean(rows[i].before, rows[i].report, text),
                         rows[i].unclean[0] == '\0');
        assert_string_equal(text, rows[i].unclean);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_new_findings_that_need_action_count),
    };

    return cmocka_run_group_tests_name("jepsen/health", tests, NULL, NULL);
}
