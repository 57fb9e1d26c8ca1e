/* tests/client/test_kvctl_backup_clock.c - which clock dates the recovery points.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "client/kvctl/backup/backup_clock.h"

static void the_clock_jumps_only_if_it_must(void **state)
{
    static const struct {
        struct backup_clock old;
        int64_t wall_ms, nodes_ms;
        struct backup_clock wanted;
    } rows[] = {
        /* Small steps and skews. */
        {{0, false}, 5000, 0, {0, false}},
        {{0, false}, -5000, 55000, {0, false}},
        /* Steps that the nodes do not contradict. */
        {{0, false}, 5001, 0, {5001, false}},
        {{0, false}, -5001, 0, {-5001, false}},
        {{0, false}, 900000, 900100, {900000, false}},
        /* The wall clock jumps away from the nodes, and returns. */
        {{0, false}, 900000, 100, {0, true}},
        {{0, false}, -900000, 100, {0, true}},
        {{0, true}, 3, 100, {0, false}},
        /* It is ahead or behind from the start, and is corrected. */
        {{60001, false}, 60001, 0, {0, true}},
        {{-900000, false}, -900001, 0, {-900000, true}},
        {{-900000, true}, 0, 100, {0, false}},
        /* All three differ. */
        {{0, false}, 800000, 900000, {800000, true}},
        /* A dispute ends at half of the limit. */
        {{0, true}, 30001, 0, {0, true}},
        {{0, true}, 30000, 0, {30000, false}},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct backup_clock got =
            backup_clock_choose(rows[i].old, rows[i].wall_ms, rows[i].nodes_ms);

        assert_int_equal(got.offset_ms, rows[i].wanted.offset_ms);
        assert_int_equal(got.is_disputed, rows[i].wanted.is_disputed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_clock_jumps_only_if_it_must)};

    return cmocka_run_group_tests_name("client/kvctl_backup_clock", tests, NULL, NULL);
}
