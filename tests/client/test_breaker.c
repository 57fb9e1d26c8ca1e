/* tests/client/test_breaker.c - the states of a circuit breaker.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "client/breaker.h"

/* x: a failure; else a success. */
static struct kv_breaker after(const char *results, uint64_t now)
{
    struct kv_breaker b = {0};

    for (; *results != '\0'; results++) {
        if (*results == 'x') {
            kv_breaker_failure(&b, now);
        } else {
            kv_breaker_success(&b);
        }
    }
    return b;
}

static void opens_after_five_failures_in_a_row_or_half_of_twenty(void **state)
{
    (void)state;
    assert_int_equal(after("xxxx.xxxx", 0).state, BREAKER_CLOSED);
    assert_int_equal(after(".xxxxx", 0).state, BREAKER_OPEN);
    assert_int_equal(after("x..x.x.x.x.x.x.x.x.x", 0).state, BREAKER_OPEN);
    assert_int_equal(after("x...x.x.x.x.x.x.x.x.x", 0).state, BREAKER_CLOSED);
    assert_int_equal(after("xxxxxxxxxxxx.x", 0).state, BREAKER_CLOSED);
}

static void a_single_probe_closes_or_reopens_the_breaker(void **state)
{
    struct kv_breaker b = after("xxxxx", 1000);

    (void)state;
    assert_false(kv_breaker_probe(&b, 1499));
    assert_true(kv_breaker_probe(&b, 1500));
    assert_int_equal(b.state, BREAKER_HALF_OPEN);
    assert_false(kv_breaker_probe(&b, 3499));
    assert_true(kv_breaker_probe(&b, 3500)); /* The first is lost. */
    kv_breaker_failure(&b, 3600);
    assert_int_equal(b.state, BREAKER_OPEN);
    assert_true(kv_breaker_probe(&b, 4100));
    kv_breaker_success(&b);
    assert_int_equal(b.state, BREAKER_CLOSED);
    assert_false(kv_breaker_probe(&b, 99999));
}

static void prefers_a_closed_breaker_then_the_oldest_failure(void **state)
{
    const struct kv_breaker order[] = {after("x", 9), after("xxxxx", 1),
                                       after("xxxxx", 2)};

    (void)state;
    for (int i = 0; i < 3; i++) {
        for (int k = 0; k < 3; k++) {
            assert_int_equal(kv_breaker_is_better(&order[i], &order[k]), i < k);
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(opens_after_five_failures_in_a_row_or_half_of_twenty),
        cmocka_unit_test(a_single_probe_closes_or_reopens_the_breaker),
        cmocka_unit_test(prefers_a_closed_breaker_then_the_oldest_failure),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/breaker", tests, NULL, NULL);
}
