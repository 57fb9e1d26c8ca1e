/* tests/client/test_kvctl_window.c - the window rule on links of each kind. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "client/kvctl/core/window.h"
#include "common/base/check.h"

enum {
    TIMEOUT_MS = 5000,
    MIN = 64,
    MAX = 8192,
};

/* Sends a full window at a time over a link, and returns the slowest of the last half
 * of the replies. */
static uint64_t link_run(struct window *w, uint64_t distance_ms, uint64_t us_per_unit,
                         int rounds)
{
    uint64_t slowest_ms = 0;

    for (int i = 0; i < rounds; i++) {
        uint64_t took_ms = distance_ms + w->size * us_per_unit / 1000;

        window_reply(w, window_send(w, w->size, 0), took_ms);
        if (i >= rounds / 2) {
            slowest_ms = KV_MAX(slowest_ms, took_ms);
        }
    }
    return slowest_ms;
}

static struct window window_at(uint32_t start)
{
    struct window w;

    window_init(&w, (struct window_limits){MIN, start, MAX}, TIMEOUT_MS);
    return w;
}

static void doubles_with_each_round_trip_however_long(void **state)
{
    (void)state;
    for (uint64_t distance_ms = 0; distance_ms <= 2000; distance_ms += 400) {
        struct window w = window_at(MIN);

        (void)link_run(&w, distance_ms, 0, 6);
        assert_int_equal(w.size, MAX / 2);
        (void)link_run(&w, distance_ms, 0, 2);
        assert_int_equal(w.size, MAX);
    }
}

static void distance_halves_a_full_window_only_once(void **state)
{
    struct window w = window_at(MAX);

    (void)state;
    (void)link_run(&w, 900, 0, 1);
    assert_int_equal(w.size, MAX / 2);
    for (int i = 0; i < 5; i++) {
        (void)link_run(&w, 900, 0, 1);
        assert_int_equal(w.size, MAX);
    }
}

static void stays_small_on_a_narrow_link(void **state)
{
    (void)state;
    for (uint32_t start = MIN; start <= MAX; start *= MAX / MIN) {
        struct window w = window_at(start);

        assert_in_range(link_run(&w, 10, 500, 40), TIMEOUT_MS / 10, TIMEOUT_MS / 4);
    }
}

static void requests_in_flight_together_halve_it_once(void **state)
{
    struct window w = window_at(MAX);
    struct window_ticket ticket = window_send(&w, 1, 0);

    (void)state;
    window_busy(&w, ticket);
    window_busy(&w, ticket);
    window_reply(&w, ticket, TIMEOUT_MS);
    assert_int_equal(w.size, MAX / 2);
}

static void a_timeout_leaves_the_minimum(void **state)
{
    struct window w = window_at(MAX);

    (void)state;
    assert_true(window_timeout(&w));
    assert_int_equal(w.size, MIN);
    assert_false(window_timeout(&w));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(doubles_with_each_round_trip_however_long),
        cmocka_unit_test(distance_halves_a_full_window_only_once),
        cmocka_unit_test(stays_small_on_a_narrow_link),
        cmocka_unit_test(requests_in_flight_together_halve_it_once),
        cmocka_unit_test(a_timeout_leaves_the_minimum),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_window", tests, NULL, NULL);
}
