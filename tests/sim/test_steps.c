/* tests/sim/test_steps.c - the checker for torn and inverted reads. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/check.h"
#include "tests/sim/steps.h"

enum {
    ALL = 7, /* The set of the first three keys. */
};

/* Puts key 0, renames it to key 1, puts key 2, and begins to delete key 1. */
static void steps_make(struct steps *steps)
{
    static const struct steps_state states[] = {
        {{1, 0, 0}}, {{0, 2, 0}}, {{0, 2, 3}}, {{0, 0, 3}}};

    steps_init(steps);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(states); i++) {
        steps->known = i;
        *steps_begin(steps) = states[i];
    }
}

static void accepts_only_states_that_existed_during_the_read(void **state)
{
    static const struct {
        bool is_valid;
        struct steps_view view;
    } rows[] = {
        {true, {.known = 1, .keys = ALL, .state = {{1, 0, 0}}}},
        {true, {.known = 1, .keys = ALL, .state = {{0, 0, 3}}}},
        {false, {.known = 2, .keys = ALL, .state = {{1, 0, 0}}}}, /* Stale. */
        {false, {.known = 1, .keys = ALL, .state = {{1, 2, 0}}}}, /* Torn. */
        {false, {.known = 1, .keys = ALL, .state = {{1, 0, 3}}}}, /* Inverted. */
        {true, {.known = 1, .keys = 3, .state = {{1, 0, 3}}}},
        {true, {.known = 1, .keys = ALL, .is_count = true, .count = 2}},
        {false, {.known = 1, .keys = ALL, .is_count = true, .count = 0}},
        {false, {.known = 1, .keys = 3, .is_count = true, .count = 2}},
        {true, {.known = 1, .keys = 4, .state = {{0, 0, 3}}, .missing = 1}},
        {false, {.known = 1, .keys = 4, .state = {{0, 0, 3}}, .present = 1}},
        {false, {.known = 1, .keys = 1, .state = {{1, 0, 0}}, .missing = 1}},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct steps steps;

        steps_make(&steps);
        assert_int_equal(steps_accept(&steps, &rows[i].view), rows[i].is_valid);
        steps_close(&steps);
    }
}

static void a_read_proves_a_step_for_later_reads(void **state)
{
    struct steps steps;

    (void)state;
    steps_make(&steps);
    assert_true(steps_accept(&steps, &(struct steps_view){.known = 3, .keys = 1}));
    assert_int_equal(steps.known, 3);
    assert_true(steps_accept(&steps, &(struct steps_view){.known = 3, .keys = 2}));
    assert_int_equal(steps.known, 4);
    steps_close(&steps);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(accepts_only_states_that_existed_during_the_read),
        cmocka_unit_test(a_read_proves_a_step_for_later_reads),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("sim/steps", tests, NULL, NULL);
}
