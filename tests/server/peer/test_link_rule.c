/* tests/server/peer/test_link_rule.c - suspicion, tests, window and hold-down. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "server/peer/holddown.h"
#include "server/peer/link_rule.h"

/* Oldest second first. '.': clean, 's': slight loss, 'H': heavy loss, 'L': late,
 * 'w': slow. */
static struct link_history history_of(const char *seconds, uint32_t bytes)
{
    struct link_history h = {0};

    for (const char *c = seconds; *c != '\0'; c++) {
        struct link_second s = {.packets = 1000, .retransmits = 24, .bytes = bytes};

        s.retransmits += *c == 's' ? 1 : 0;
        s.retransmits += *c == 'H' ? 56 : 0;
        s.is_late = *c == 'L';
        s.is_slow = *c == 'w';
        link_history_add(&h, s);
    }
    return h;
}

static void only_a_lasting_and_current_fault_is_suspected(void **state)
{
    static const struct {
        const char *seconds;
        bool is_bad, is_clean;
    } rows[] = {
        {"........", false, true},  {"L", false, true},
        {"ss", false, true},        {"LL", false, false},
        {"LLL", true, false},       {"HHH", true, false},
        {"ssss", false, false},     {"s.ss.ss", true, false},
        {"LLLLLLL.", false, false}, {"LL.......L", false, true},
        {"wwww", false, false},     {"w.wwww", true, false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct link_history h = history_of(rows[i].seconds, 0);

        assert_int_equal(link_history_is_bad(&h), rows[i].is_bad);
        assert_int_equal(link_history_is_clean(&h), rows[i].is_clean);
    }
}

static void a_distance_is_no_delay_unless_other_peers_are_much_nearer(void **state)
{
    (void)state;
    assert_int_equal(link_distance_ms(1, 800), 1);
    assert_int_equal(link_distance_ms(300, 0), 300);
    assert_int_equal(link_distance_ms(800, 800), 800);
    assert_true(link_delay_ms_max(link_distance_ms(800, 0)) < 800);
}

static void the_demand_follows_the_cause(void **state)
{
    struct link_history late = history_of("LLL", 1000000);
    struct link_history lossy = history_of("....HHH", 50000000);

    (void)state;
    assert_int_equal(link_demand_of(&late, false).bytes_per_s, 3000000);
    assert_false(link_demand_of(&late, false).forbids_loss);
    assert_int_equal(link_demand_of(&late, true).bytes_per_s, 0);
    assert_true(link_demand_of(&lossy, false).bytes_per_s < 1000000);
    assert_true(link_demand_of(&lossy, false).forbids_loss);
    assert_int_equal(link_history_loss(&lossy), 80);
    assert_int_equal(link_rate_of(1000, 2000), 2000);
    assert_int_equal(link_rate_of(1000, 9000), 3000);
    assert_int_equal(link_rate_of(12500000, 15000000), 12500000);
}

static void a_link_returns_untested_to_a_load_that_it_has_carried(void **state)
{
    struct link_history late = history_of("LLL", 1000000);
    struct link_demand failed = link_demand_of(&late, false);

    (void)state;
    assert_int_equal(link_carried_of(failed, 400000), 400000);
    assert_int_equal(link_carried_of(failed, 9000000), 1000000);
    assert_int_equal(link_demand_to_return(1000000, 750000).bytes_per_s, 0);
    assert_int_equal(link_demand_to_return(1000000, 800000).bytes_per_s, 1200000);
}

static void a_burst_proves_its_rate_or_is_refused(void **state)
{
    uint32_t refused = 0;

    (void)state;
    for (uint32_t distance_ms = 0; distance_ms <= 800; distance_ms += 50) {
        for (uint32_t rate = 1; rate < UINT32_MAX / 2; rate *= 2) {
            struct link_burst b;
            bool proves =
                link_burst_of((struct link_demand){rate, false}, distance_ms, &b);

            assert_in_range(b.bytes, LINK_TEST_BYTES_MIN, LINK_TEST_BYTES_MAX);
            assert_in_range(b.limit_ms, distance_ms + 1, 2000);
            assert_int_equal(proves, b.bytes >= (uint64_t)rate * b.limit_ms / 1000);
            assert_true(proves || distance_ms > 0 || rate > 40000000);
            assert_true(proves || distance_ms > 100 || b.bytes == LINK_TEST_BYTES_MAX);
            refused += !proves;
        }
    }
    assert_true(refused > 0);
}

static void the_smallest_burst_may_take_as_long_as_the_demand_allows(void **state)
{
    struct link_burst b = {LINK_TEST_BYTES_MIN, 200};

    (void)state;
    assert_int_equal(link_burst_ms_max(b, (struct link_demand){90000, false}), 200);
    assert_int_equal(link_burst_ms_max(b, (struct link_demand){9000, false}), 1000);
    assert_int_equal(link_burst_ms_max(b, (struct link_demand){0}), 1800);
}

static void a_test_tolerates_one_lost_packet_in_a_hundred(void **state)
{
    (void)state;
    assert_false(link_burst_is_lossy(48 * 1024, 0));
    assert_true(link_burst_is_lossy(48 * 1024, 1));
    assert_false(link_burst_is_lossy(1460000, 20));
    assert_true(link_burst_is_lossy(1460000, 21));
}

static void the_window_follows_the_throughput(void **state)
{
    enum {
        MAX = 2 * 1024 * 1024
    };
    uint32_t window = MAX;

    (void)state;
    for (int i = 0; i < 30; i++) {
        window = link_window_next(window, MAX, 100000, true);
    }
    assert_in_range(window, 499000, 501000);
    for (int i = 0; i < 30; i++) {
        window = link_window_next(window, MAX, 0, true);
    }
    assert_int_equal(window, LINK_WINDOW_BYTES_MIN);
    for (int i = 0; i < 5; i++) {
        window = link_window_next(window, MAX, window, false);
    }
    assert_int_equal(window, MAX);
}

static void a_hold_down_doubles_up_to_its_bound_and_is_forgotten(void **state)
{
    static const uint32_t wanted_ms[] = {10, 20, 40, 50, 50};
    struct holddown h = {0};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(wanted_ms); i++) {
        uint64_t now_ms = h.until_ms + 99;

        holddown_begin(&h, now_ms, 10, 50);
        assert_int_equal(h.until_ms, now_ms + wanted_ms[i]);
    }
    holddown_extend(&h, 5000);
    assert_int_equal(h.until_ms, 5050);
    holddown_begin(&h, 5150, 10, 50);
    assert_int_equal(h.until_ms, 5160);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_lasting_and_current_fault_is_suspected),
        cmocka_unit_test(a_distance_is_no_delay_unless_other_peers_are_much_nearer),
        cmocka_unit_test(the_demand_follows_the_cause),
        cmocka_unit_test(a_link_returns_untested_to_a_load_that_it_has_carried),
        cmocka_unit_test(a_burst_proves_its_rate_or_is_refused),
        cmocka_unit_test(the_smallest_burst_may_take_as_long_as_the_demand_allows),
        cmocka_unit_test(a_test_tolerates_one_lost_packet_in_a_hundred),
        cmocka_unit_test(the_window_follows_the_throughput),
        cmocka_unit_test(a_hold_down_doubles_up_to_its_bound_and_is_forgotten),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
