/* tests/common/test_base64.c - the vectors of RFC 4648, and text that is not base64. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/tls/base64.h"

static void round_trips_with_exact_capacity(void **state)
{
    static const char *const rows[][2] = {
        {"", ""},
        {"f", "Zg=="},
        {"fo", "Zm8="},
        {"foo", "Zm9v"},
        {"foob", "Zm9vYg=="},
        {"fooba", "Zm9vYmE="},
        {"foobar", "Zm9vYmFy"},
        {"\xfb\xff\xfe", "+//+"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        size_t len = strlen(rows[i][0]), got = 99;
        uint8_t bytes[8];
        char text[16];

        memset(text, '#', sizeof text);
        base64_encode(kv_bytes_str(rows[i][0]), text);
        assert_string_equal(text, rows[i][1]);
        assert_int_equal(strlen(text), BASE64_LEN(len));

        memset(bytes, '#', sizeof bytes);
        assert_true(base64_decode(kv_bytes_str(text), bytes, len, &got));
        assert_true(kv_bytes_equal(kv_bytes(bytes, got), kv_bytes_str(rows[i][0])));
        assert_int_equal(bytes[len], '#');
        assert_true(len == 0 ||
                    !base64_decode(kv_bytes_str(text), bytes, len - 1, &got));
    }
}

static void rejects_bad_padding_and_foreign_characters(void **state)
{
    static const char *const rows[] = {
        "Z",        "Zg",       "Zg=",      "Zg=g",  "Z===",   "====",
        "=",        "Zg==Zg==", "Zm9v====", "Zm9vZ", " Zm8",   "Zm8\n",
        "    Zm9v", "Zm9v\n",   "Zm-_",     "Z m8",  "Zm9\xff"};
    uint8_t bytes[16];
    size_t len;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if (base64_decode(kv_bytes_str(rows[i]), bytes, sizeof bytes, &len)) {
            fail_msg("\"%s\" was accepted", rows[i]);
        }
    }
    assert_false(base64_decode(kv_bytes("Zm8\0", 4), bytes, sizeof bytes, &len));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(round_trips_with_exact_capacity),
        cmocka_unit_test(rejects_bad_padding_and_foreign_characters),
    };

    return cmocka_run_group_tests_name("common/base64", tests, NULL, NULL);
}
