/* tests/client/test_budget.c - tokens for retries and hedges.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "client/budget.h"

static void ten_successes_pay_for_a_retry(void **state)
{
    struct kv_budget b = {0};

    (void)state;
    kv_budget_success(&b); /* It is full already. */
    for (int i = 0; i < 51; i++) {
        assert_false(kv_budget_is_low(&b));
        kv_budget_retry(&b);
    }
    for (int i = 0; i < 10; i++) {
        assert_true(kv_budget_is_low(&b));
        kv_budget_success(&b);
    }
    assert_false(kv_budget_is_low(&b));
}

static void recovers_after_any_number_of_retries(void **state)
{
    struct kv_budget b = {0};

    (void)state;
    for (int i = 0; i < 10000; i++) {
        kv_budget_retry(&b);
        kv_budget_read(&b);
    }
    for (int i = 0; i < 500; i++) {
        assert_false(kv_budget_hedge(&b));
        kv_budget_success(&b);
    }
    for (int i = 0; i < 10; i++) {
        assert_true(kv_budget_hedge(&b));
    }
    assert_false(kv_budget_hedge(&b));
}

static void one_read_in_twenty_is_hedged(void **state)
{
    struct kv_budget b = {0};
    int hedges = 0;

    (void)state;
    for (int i = 0; i < 1000; i++) {
        kv_budget_read(&b);
        hedges += kv_budget_hedge(&b);
    }
    assert_int_equal(hedges, 50);
}

/* Sends large writes until the throttle holds one, but at most 100. */
static uint32_t permits_spend(struct kv_throttle *t, uint64_t now_ms)
{
    uint32_t count = 0;

    for (; count < 100 && !kv_throttle_holds(t, now_ms); count++) {
        kv_throttle_sent(t, now_ms);
    }
    return count;
}

static void time_and_successes_earn_permits_until_the_throttle_ends(void **state)
{
    struct kv_throttle t = {0};

    (void)state;
    assert_int_equal(permits_spend(&t, 1000), 100);
    kv_throttle_refused(&t, 1000);
    assert_int_equal(permits_spend(&t, 1000), 2);
    kv_throttle_refused(&t, 2000);
    assert_int_equal(permits_spend(&t, 2999), 0);
    assert_int_equal(permits_spend(&t, 3000), 1);
    for (int i = 0; i < 4; i++) {
        kv_throttle_success(&t);
    }
    assert_int_equal(permits_spend(&t, 3000), 5);
    assert_int_equal(permits_spend(&t, 3000 + 14000), 7);
    assert_int_equal(permits_spend(&t, 17000 + 16000), 100);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ten_successes_pay_for_a_retry),
        cmocka_unit_test(recovers_after_any_number_of_retries),
        cmocka_unit_test(one_read_in_twenty_is_hedged),
        cmocka_unit_test(time_and_successes_earn_permits_until_the_throttle_ends),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/budget", tests, NULL, NULL);
}
