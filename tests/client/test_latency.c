/* tests/client/test_latency.c - the decaying latency histogram.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "client/latency.h"

static void overestimates_by_at_most_a_quarter(void **state)
{
    struct kv_latency l = {0};

    (void)state;
    assert_int_equal(kv_latency_us(&l, 50), 0);
    for (uint64_t us = 1; us <= UINT32_MAX; us += us / 16 + 1) {
        l = (struct kv_latency){0};
        kv_latency_add(&l, us);
        assert_in_range(kv_latency_us(&l, 50), us, us + us / 4);
    }
    kv_latency_add(&l, UINT64_MAX);
    assert_int_equal(kv_latency_us(&l, 99), UINT32_MAX);
}

static void old_values_fade(void **state)
{
    struct kv_latency l = {0};

    (void)state;
    for (int i = 0; i < 100000; i++) {
        kv_latency_add(&l, i % 10 == 0 ? 1023 : 7);
    }
    assert_int_equal(kv_latency_us(&l, 50), 7);
    assert_int_equal(kv_latency_us(&l, 95), 1023);
    for (int i = 0; i < 4000; i++) {
        kv_latency_add(&l, 3);
    }
    assert_int_equal(kv_latency_us(&l, 99), 3);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(overestimates_by_at_most_a_quarter),
        cmocka_unit_test(old_values_fade),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/latency", tests, NULL, NULL);
}
