/* tests/common/test_secret.c - the format of secrets, and fixed hash vectors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/tls/secret.h"

static void generated_secrets_use_the_whole_alphabet(void **state)
{
    char text[SECRET_TEXT_BYTES];
    bool is_seen[256] = {0};
    int letters = 0;

    (void)state;
    for (int i = 0; i < 200; i++) {
        assert_true(secret_make(text));
        assert_int_equal(strlen(text), SECRET_TEXT_BYTES - 1);
        assert_true(secret_is_generated(kv_bytes_str(text)));
        for (const char *at = text + strlen(SECRET_PREFIX); *at != '\0'; at++) {
            letters += !is_seen[(uint8_t)*at];
            is_seen[(uint8_t)*at] = true;
        }
    }
    assert_int_equal(letters, 62);
    assert_false(secret_is_generated(kv_bytes_str("kvd")));
}

/* The values are those of Python's hashlib. */
static void hashes_are_sha256_and_scrypt(void **state)
{
    const uint8_t *salt = (const uint8_t *)"0123456789abcdef";
    uint8_t hash[SECRET_HASH_BYTES], other[SECRET_HASH_BYTES];

    (void)state;
    secret_hash(kv_bytes(salt, SECRET_SALT_BYTES), kv_bytes_str("text"), hash);
    assert_memory_equal(hash, "\x6b\x99\xc9\x2a\x74\x23\xd2\x01", 8);
    assert_true(secret_hash_password(salt, kv_bytes_str("text"), hash));
    assert_memory_equal(hash, "\x5f\x88\x43\xbd\x3b\x2d\xb1\x18", 8);
    memcpy(other, hash, sizeof hash);
    assert_true(secret_equal(hash, other));
    other[SECRET_HASH_BYTES - 1] ^= 1;
    assert_false(secret_equal(hash, other));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(generated_secrets_use_the_whole_alphabet),
        cmocka_unit_test(hashes_are_sha256_and_scrypt),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
