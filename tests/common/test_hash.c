/* tests/common/test_hash.c - XXH3 gives the values that are stored and sent. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/hash.h"
#include "common/base/hash_xxh3.h"

/* Stored data and the ring depend on these values: they may never change. */
static void gives_the_values_of_xxh3(void **state)
{
    (void)state;
    assert_int_equal(kv_hash64(NULL, 0), 0x2d06800538d394c2u);
    assert_int_equal(kv_hash64("", 0), 0x2d06800538d394c2u);
    assert_int_equal(kv_hash64("a", 1), 0xe6c632b61e964e1fu);
    assert_int_equal(kv_hash64("abc", 3), 0x78af5f94892f3950u);
}

static void a_seed_makes_another_function(void **state)
{
    (void)state;
    assert_int_equal(kv_hash64_seed("abc", 3, 0), kv_hash64("abc", 3));
    assert_int_not_equal(kv_hash64_seed("abc", 3, 1), kv_hash64("abc", 3));
    assert_int_not_equal(kv_hash64_seed("abc", 3, 1), kv_hash64_seed("abc", 3, 2));
}

static void every_byte_counts_at_every_length(void **state)
{
    uint8_t data[1100];

    (void)state;
    memset(data, 0, sizeof data);
    for (size_t len = 1; len <= sizeof data; len += 37) {
        uint64_t before = kv_hash64(data, len);

        for (size_t i = 0; i < len; i += 13) {
            data[i] ^= 1;
            assert_int_not_equal(kv_hash64(data, len), before);
            data[i] ^= 1;
        }
        assert_int_equal(kv_hash64(data, len), before);
    }
}

/* This file has XXH3 without AVX2, which hash.c uses for long inputs where it can. */
static void results_do_not_depend_on_the_processor(void **state)
{
    uint8_t data[2200];

    (void)state;
    for (size_t i = 0; i < sizeof data; i++) {
        data[i] = (uint8_t)(i * i / 7);
    }
    for (size_t len = 0; len + 32 <= sizeof data; len++) {
        const uint8_t *at = data + len % 32;
        uint64_t seed = XXH3_64bits(at, len);

        assert_int_equal(kv_hash64(at, len), seed);
        assert_int_equal(kv_hash64_seed(at, len, seed),
                         XXH3_64bits_withSeed(at, len, seed));
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(gives_the_values_of_xxh3),
        cmocka_unit_test(a_seed_makes_another_function),
        cmocka_unit_test(every_byte_counts_at_every_length),
        cmocka_unit_test(results_do_not_depend_on_the_processor),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/hash", tests, NULL, NULL);
}
