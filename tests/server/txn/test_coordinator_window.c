/* tests/server/txn/test_coordinator_window.c - the window of open transactions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/txn/coordinator_window.h"

enum {
    BYTES = 10000,
    START_MS = 100000,
    DEADLINE_MS = 5000,
};

/* Opens transactions until one is refused, but at most 100. Returns their number. */
static uint32_t fill(struct txn_window *w, uint64_t now_ms)
{
    uint32_t count = 0;

    while (count < 100 && txn_window_enter(w, now_ms, BYTES, now_ms + DEADLINE_MS)) {
        count++;
    }
    return count;
}

static void succeed(struct txn_window *w, uint64_t now_ms, uint64_t took_ms)
{
    txn_window_leave(w, BYTES);
    txn_window_done(w, now_ms, BYTES, took_ms);
}

static void a_refused_part_starts_the_window(void **state)
{
    struct txn_window w = {0};

    (void)state;
    assert_int_equal(fill(&w, START_MS), 100);
    txn_window_late(&w, START_MS);
    assert_int_equal(fill(&w, START_MS), 0);
    assert_true(txn_window_enter(&w, START_MS, BYTES / 8, START_MS + DEADLINE_MS));
}

static void a_timeout_starts_the_window_if_the_open_work_needs_seconds(void **state)
{
    static const struct {
        uint32_t successes, latency_ms;
        bool is_on;
    } rows[] = {{0, 0, true}, {10, 0, true}, {40, 0, false}, {0, 200, false}};

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct txn_window w = {0};

        assert_int_equal(fill(&w, START_MS), 100);
        for (uint32_t k = 0; k < rows[i].successes; k++) {
            succeed(&w, START_MS, 10);
        }
        txn_window_timeout(&w, START_MS, rows[i].latency_ms);
        assert_int_equal(txn_window_is_on(&w, START_MS), rows[i].is_on);
    }
}

static void full_links_start_the_window_if_they_need_seconds(void **state)
{
    static const struct {
        uint32_t bytes_per_s, trip_ms;
        bool is_on;
    } rows[] = {
        {0, 0, false}, {100000, 0, true}, {400000, 0, false}, {100000, 200, false}};

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct txn_window w = {0};

        assert_int_equal(fill(&w, START_MS), 100);
        txn_window_links(&w, START_MS, rows[i].bytes_per_s, rows[i].trip_ms);
        assert_int_equal(txn_window_is_on(&w, START_MS), rows[i].is_on);
    }
}

static void each_success_makes_room_for_two_for_a_while(void **state)
{
    struct txn_window w = {0};

    (void)state;
    txn_window_late(&w, START_MS);
    assert_int_equal(fill(&w, START_MS), 2);
    succeed(&w, START_MS, 10);
    succeed(&w, START_MS, 10);
    assert_int_equal(fill(&w, START_MS), 4);
    for (int i = 0; i < 4; i++) {
        txn_window_leave(&w, BYTES);
    }
    assert_int_equal(fill(&w, START_MS + 2000), 3);
}

static void a_transaction_needs_time_for_the_recent_latency(void **state)
{
    struct txn_window w = {0};

    (void)state;
    assert_int_equal(fill(&w, START_MS), 100);
    for (int i = 0; i < 99; i++) {
        succeed(&w, START_MS, 1000);
    }
    txn_window_late(&w, START_MS);
    assert_false(txn_window_enter(&w, START_MS, BYTES, START_MS + 1400));
    assert_true(txn_window_enter(&w, START_MS, BYTES, START_MS + 1600));
}

static void the_window_ends_when_refusals_do(void **state)
{
    struct txn_window w = {0};
    uint64_t now_ms = START_MS;

    (void)state;
    txn_window_late(&w, now_ms);
    assert_false(txn_window_is_on(&w, now_ms + TXN_WINDOW_CALM_MS));
    /* Its own refusals prolong it, but not for good. */
    while (now_ms < 2 * START_MS && fill(&w, now_ms) < 100) {
        now_ms += 1000;
    }
    assert_int_equal(now_ms, START_MS + TXN_WINDOW_MS_MAX);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_refused_part_starts_the_window),
        cmocka_unit_test(full_links_start_the_window_if_they_need_seconds),
        cmocka_unit_test(a_timeout_starts_the_window_if_the_open_work_needs_seconds),
        cmocka_unit_test(each_success_makes_room_for_two_for_a_while),
        cmocka_unit_test(a_transaction_needs_time_for_the_recent_latency),
        cmocka_unit_test(the_window_ends_when_refusals_do),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/coordinator_window", tests, NULL, NULL);
}
