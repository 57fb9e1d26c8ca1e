/* tests/tls/test_aead.c - the provider's table gives what EVP gives, and no forgery
 * opens. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "tls/aead.h"

enum {
    TEXT_BYTES = 700,
};

static const char *const names[] = {"AES-128-GCM", "id-aes256-GCM",
                                    "ChaCha20-Poly1305"};
static uint8_t key[AEAD_KEY_BYTES_MAX] = "thirty-one bytes of a fixed key";

static void by_evp(const char *name, const uint8_t *nonce, uint8_t *io_text, int len)
{
    EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, name, NULL);
    EVP_CIPHER_CTX *c = EVP_CIPHER_CTX_new();
    int n;

    assert_true(EVP_EncryptInit_ex2(c, cipher, key, nonce, NULL) == 1 &&
                EVP_EncryptUpdate(c, NULL, &n, (const uint8_t *)"head", 4) == 1 &&
                EVP_EncryptUpdate(c, io_text, &n, io_text, len) == 1 &&
                EVP_EncryptFinal_ex(c, io_text + len, &n) == 1 &&
                EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_AEAD_GET_TAG, AEAD_TAG_BYTES,
                                    io_text + len) == 1);
    EVP_CIPHER_CTX_free(c);
    EVP_CIPHER_free(cipher);
}

static void each_length_is_sealed_as_by_evp(void **state)
{
    uint8_t plain[TEXT_BYTES], ours[TEXT_BYTES + AEAD_TAG_BYTES], theirs[sizeof ours];
    struct aead a;

    (void)state;
    for (size_t i = 0; i < sizeof plain; i++) {
        plain[i] = (uint8_t)(i * 7);
    }
    for (size_t n = 0; n < KV_ARRAY_COUNT(names); n++) {
        assert_true(aead_init(&a, names[n]));
        for (size_t len = 1; len <= TEXT_BYTES; len++) {
            const uint8_t nonce[AEAD_NONCE_BYTES] = {(uint8_t)len, [11] = (uint8_t)n};

            key[len % 16] ^= (uint8_t)(len | 1); /* Each has a key of its own. */
            memcpy(ours, plain, len);
            memcpy(theirs, plain, len);
            assert_true(aead_seal(&a, key, nonce, kv_bytes_str("head"), ours, len));
            by_evp(names[n], nonce, theirs, (int)len);
            assert_memory_equal(ours, theirs, len + AEAD_TAG_BYTES);
            assert_true(aead_open(&a, key, nonce, kv_bytes_str("head"),
                                  kv_bytes(ours, len + AEAD_TAG_BYTES), ours));
            assert_memory_equal(ours, plain, len);
        }
        aead_close(&a);
    }
}

static void no_flipped_bit_opens(void **state)
{
    struct {
        uint8_t nonce[AEAD_NONCE_BYTES], head[5], text[20 + AEAD_TAG_BYTES];
    } m = {0};
    struct kv_bytes head = kv_bytes(m.head, sizeof m.head);
    struct kv_bytes sealed = kv_bytes(m.text, sizeof m.text);
    uint8_t *all = (uint8_t *)&m, to[sizeof m.text];
    struct aead a;

    (void)state;
    for (size_t n = 0; n < KV_ARRAY_COUNT(names); n++) {
        assert_true(aead_init(&a, names[n]));
        assert_true(aead_seal(&a, key, m.nonce, head, m.text, 20));
        for (size_t bit = 0; bit < 8 * sizeof m; bit++) {
            all[bit / 8] ^= (uint8_t)(1u << bit % 8);
            assert_false(aead_open(&a, key, m.nonce, head, sealed, to));
            all[bit / 8] ^= (uint8_t)(1u << bit % 8);
            assert_true(aead_open(&a, key, m.nonce, head, sealed, to));
        }
        aead_close(&a);
    }
}

static void a_key_that_was_used_before_opens_nothing(void **state)
{
    static const uint8_t nonce[AEAD_NONCE_BYTES], other[AEAD_KEY_BYTES_MAX] = {1};
    uint8_t text[1 + AEAD_TAG_BYTES] = {0}, to[sizeof text];
    struct kv_bytes head = kv_bytes_str("head"), sealed = kv_bytes(text, sizeof text);
    struct aead a;

    (void)state;
    for (size_t n = 0; n < KV_ARRAY_COUNT(names); n++) {
        assert_true(aead_init(&a, names[n]));
        assert_true(aead_seal(&a, key, nonce, head, text, 1));
        assert_false(aead_open(&a, other, nonce, head, sealed, to));
        assert_true(aead_open(&a, key, nonce, head, sealed, to));
        assert_false(aead_open(&a, other, nonce, head, sealed, to));
        aead_close(&a);
    }
}

/* Asks the provider to go on with whatever key it holds. */
static void a_forgotten_key_is_gone(void **state)
{
    static const uint8_t nonce[AEAD_NONCE_BYTES] = {1};
    uint8_t text[8 + AEAD_TAG_BYTES] = {0}, to[sizeof text];
    struct kv_bytes head = kv_bytes_str("head"), sealed = kv_bytes(text, sizeof text);
    struct aead a;

    (void)state;
    assert_true(aead_init(&a, names[0]));
    assert_true(aead_seal(&a, key, nonce, head, text, 8));
    assert_true(aead_open(&a, NULL, nonce, head, sealed, to));
    aead_forget(&a);
    assert_false(aead_open(&a, NULL, nonce, head, sealed, to));
    aead_close(&a);
}

static void other_ciphers_are_refused(void **state)
{
    struct aead a;

    (void)state;
    assert_false(aead_init(&a, "no such cipher"));
    aead_close(&a);
    assert_false(aead_init(&a, "AES-128-CBC"));
    aead_close(&a);
    aead_close(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_length_is_sealed_as_by_evp),
        cmocka_unit_test(no_flipped_bit_opens),
        cmocka_unit_test(a_key_that_was_used_before_opens_nothing),
        cmocka_unit_test(a_forgotten_key_is_gone),
        cmocka_unit_test(other_ciphers_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
