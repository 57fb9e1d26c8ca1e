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

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ten_successes_pay_for_a_retry),
        cmocka_unit_test(recovers_after_any_number_of_retries),
        cmocka_unit_test(one_read_in_twenty_is_hedged),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/budget", tests, NULL, NULL);
}
