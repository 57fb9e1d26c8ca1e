/* tests/common/test_encoding.c - hexadecimal text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <ctype.h>
#include <stdlib.h>

#include "common/util/encoding.h"

static void writes_two_lower_case_digits_per_byte(void **state)
{
    char text[] = "#######";

    (void)state;
    assert_ptr_equal(encoding_hex(kv_bytes("\x00\x9a\xff", 3), text), text + 6);
    assert_string_equal(text, "009aff#");
}

static void reads_exactly_the_pairs_of_hex_digits(void **state)
{
    (void)state;
    for (int i = 0; i < 65536; i++) {
        const char text[] = {(char)(i >> 8), (char)i, '\0'};
        long want = isxdigit(i >> 8) && isxdigit(i & 255) ? strtol(text, NULL, 16) : -1;

        assert_int_equal(encoding_hex_byte(text), want);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(writes_two_lower_case_digits_per_byte),
        cmocka_unit_test(reads_exactly_the_pairs_of_hex_digits),
    };

    return cmocka_run_group_tests_name("common/encoding", tests, NULL, NULL);
}
