/* tests/client/test_jitter.c - randomized retry delays.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "client/jitter.h"

static void each_jitter_kind_covers_exactly_its_range(void **state)
{
    static const struct {
        enum kv_jitter kind;
        uint32_t failures, last_ms, least, most;
    } rows[] = {
        {KV_JITTER_FULL, 1, 0, 1, 20},
        {KV_JITTER_FULL, UINT32_MAX, 0, 1, 500},
        {KV_JITTER_EQUAL, 2, 0, 20, 40},
        {KV_JITTER_EQUAL, 9, 0, 250, 500},
        {KV_JITTER_DECORRELATED, 9, 0, 10, 30},
        {KV_JITTER_DECORRELATED, 1, 50, 10, 150},
        {KV_JITTER_DECORRELATED, 1, 400, 10, 500},
        {KV_JITTER_NONE, 3, 0, 80, 80},
        {KV_JITTER_NONE, 6, 0, 500, 500},
    };
    struct prng prng;

    (void)state;
    prng_init(&prng, 1);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        uint32_t least = UINT32_MAX, most = 0;

        for (int k = 0; k < 10000; k++) {
            uint32_t ms =
                kv_jitter_ms(rows[i].kind, rows[i].failures, rows[i].last_ms, &prng);

            least = ms < least ? ms : least;
            most = ms > most ? ms : most;
        }
        assert_int_equal(least, rows[i].least);
        assert_int_equal(most, rows[i].most);
    }
}

static void parses_and_jitters_the_servers_retry_delay(void **state)
{
    uint64_t seen = 0;
    struct prng prng;

    (void)state;
    assert_int_equal(kv_jitter_asked_ms("40 ms: too many requests"), 40);
    assert_int_equal(kv_jitter_asked_ms("99999999999999999999999 ms: x"), 60000);
    assert_int_equal(kv_jitter_asked_ms("128 writes are in flight"), 0);
    assert_int_equal(kv_jitter_asked_ms("-4 ms: x"), 0);
    assert_int_equal(kv_jitter_asked_ms(""), 0);
    prng_init(&prng, 1);
    for (int i = 0; i < 1000; i++) {
        seen |= UINT64_C(1) << kv_jitter_around_ms(KV_JITTER_FULL, 8, &prng);
        assert_int_equal(kv_jitter_around_ms(KV_JITTER_FULL, 1, &prng), 1);
    }
    assert_int_equal(seen, 0x1ff0); /* 4 to 12. */
    assert_int_equal(kv_jitter_around_ms(KV_JITTER_NONE, 40, &prng), 40);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_jitter_kind_covers_exactly_its_range),
        cmocka_unit_test(parses_and_jitters_the_servers_retry_delay),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/jitter", tests, NULL, NULL);
}
