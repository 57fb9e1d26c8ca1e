/* tests/raft/test_crc.c - the fast CRC32C says what the definition says. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/crc.h"
#include "common/base/prng.h"

/* The code of a build without ISA-L. */
uint32_t fallback_crc32c(uint32_t crc, const void *data, size_t len);
#define KV_WITHOUT_ISAL 1
#define kv_crc32c       fallback_crc32c
#include "common/base/crc32c.c" /* NOLINT(bugprone-suspicious-include) */
#undef kv_crc32c

enum {
    BYTES_MAX = 2300, /* Long enough for ISA-L's block loops and their remainders. */
    SHIFTS = 8,
};

/* Bit by bit, as RFC 3720 has it. */
static uint32_t by_definition(uint32_t crc, const uint8_t *p, size_t len)
{
    crc = ~crc;
    while (len-- > 0) {
        crc ^= *p++;
        for (int bit = 0; bit < 8; bit++) {
            crc = (crc >> 1) ^ ((crc & 1) != 0 ? 0x82f63b78u : 0);
        }
    }
    return ~crc;
}

static void fill(uint8_t *bytes, size_t len, uint64_t seed)
{
    struct prng prng;

    prng_init(&prng, seed);
    for (size_t i = 0; i < len; i++) {
        bytes[i] = (uint8_t)prng_next(&prng);
    }
}

static void check_value_of_the_standard(void **state)
{
    (void)state;
    assert_int_equal(kv_crc32c(0, "123456789", 9), 0xe3069283);
    assert_int_equal(kv_crc32c(0, "", 0), 0);
    assert_int_equal(kv_crc16("123456789", 9), 0x31c3);
}

/* The definition of CRC16/XMODEM, bit by bit. */
static uint16_t crc16_of(const uint8_t *p, size_t len)
{
    uint32_t crc = 0;

    for (size_t bit = 0; bit < 8 * len; bit++) {
        uint32_t in = (uint32_t)p[bit / 8] >> (7 - bit % 8) & 1;

        crc = (crc << 1) ^ (((crc >> 15) ^ in) != 0 ? 0x1021 : 0);
        crc &= 0xffff;
    }
    return (uint16_t)crc;
}

static void crc16_is_that_of_the_definition(void **state)
{
    uint8_t bytes[100];

    (void)state;
    for (size_t len = 0; len <= sizeof bytes; len++) {
        fill(bytes, len, len);
        assert_int_equal(kv_crc16(bytes, len), crc16_of(bytes, len));
    }
}

static void every_length_is_that_of_the_definition(void **state)
{
    uint8_t bytes[BYTES_MAX + SHIFTS];
    uint32_t want = 0;

    (void)state;
    fill(bytes, sizeof bytes, 7);
    for (size_t len = 0; len <= BYTES_MAX; len++) {
        assert_int_equal(kv_crc32c(0, bytes, len), want);
        want = by_definition(want, bytes + len, 1);
    }
}

static void any_place_in_memory_will_do(void **state)
{
    uint8_t bytes[BYTES_MAX + SHIFTS];

    (void)state;
    fill(bytes, sizeof bytes, 8);
    for (size_t shift = 0; shift < SHIFTS; shift++) {
        for (size_t len = 90; len < BYTES_MAX; len += 101) {
            assert_int_equal(kv_crc32c(0, bytes + shift, len),
                             by_definition(0, bytes + shift, len));
        }
    }
}

static void the_fallbacks_agree_with_the_library(void **state)
{
    uint8_t bytes[BYTES_MAX + SHIFTS];
    uint32_t crc = 0;

    (void)state;
    fill(bytes, sizeof bytes, 10);
    for (size_t shift = 0; shift < SHIFTS; shift++) {
        for (size_t len = 0; len <= BYTES_MAX; len++) {
            uint32_t want = kv_crc32c(crc, bytes + shift, len);

            assert_int_equal(fallback_crc32c(crc, bytes + shift, len), want);
            assert_int_equal(~crc_by_table(~crc, bytes + shift, len), want);
            crc = want;
        }
    }
}

static void continues_from_any_sum(void **state)
{
    uint8_t bytes[BYTES_MAX];
    uint32_t whole;

    (void)state;
    fill(bytes, sizeof bytes, 9);
    whole = by_definition(0, bytes, sizeof bytes);
    for (size_t cut = 0; cut <= sizeof bytes; cut += 13) {
        uint32_t crc = kv_crc32c(0, bytes, cut);

        assert_int_equal(kv_crc32c(crc, bytes + cut, sizeof bytes - cut), whole);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(check_value_of_the_standard),
        cmocka_unit_test(every_length_is_that_of_the_definition),
        cmocka_unit_test(crc16_is_that_of_the_definition),
        cmocka_unit_test(any_place_in_memory_will_do),
        cmocka_unit_test(the_fallbacks_agree_with_the_library),
        cmocka_unit_test(continues_from_any_sum),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/base/crc", tests, NULL, NULL);
}
