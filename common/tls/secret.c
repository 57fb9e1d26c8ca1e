/* common/tls/secret.c - generates and hashes secrets with libcrypto. */
#include "common/tls/secret.h"

#include <string.h>

/* The deprecated SHA*_*() functions do not allocate, so they cannot fail. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <openssl/sha.h>

enum {
    SCRYPT_N = 1 << 14,
    SCRYPT_R = 8,
    SCRYPT_P = 1,
    SCRYPT_BYTES_MAX = 32 * 1024 * 1024,
};

bool secret_random(uint8_t *out, size_t len)
{
    return RAND_bytes(out, (int)len) == 1;
}

bool secret_make(char out[SECRET_TEXT_BYTES])
{
    static const char digits[] =
        "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    size_t len = strlen(SECRET_PREFIX);

    memcpy(out, SECRET_PREFIX, sizeof SECRET_PREFIX);
    while (len < SECRET_TEXT_BYTES - 1) {
        uint8_t byte;

        if (!secret_random(&byte, 1)) {
            return false;
        }
        if ((byte & 63u) < sizeof digits - 1) {
            out[len++] = digits[byte & 63];
        }
    }
    out[len] = '\0';
    return true;
}

bool secret_is_generated(struct kv_bytes text)
{
    return text.len >= strlen(SECRET_PREFIX) &&
           memcmp(text.data, SECRET_PREFIX, strlen(SECRET_PREFIX)) == 0;
}

void secret_hash(struct kv_bytes first, struct kv_bytes second,
                 uint8_t out[SECRET_HASH_BYTES])
{
    SHA256_CTX sha;

    (void)SHA256_Init(&sha);
    (void)SHA256_Update(&sha, first.data, first.len);
    (void)SHA256_Update(&sha, second.data, second.len);
    (void)SHA256_Final(out, &sha);
    secret_wipe(&sha, sizeof sha);
}

void secret_sha1_text(struct kv_bytes data, char out[41])
{
    uint8_t hash[SHA_DIGEST_LENGTH];
    SHA_CTX sha;

    (void)SHA1_Init(&sha);
    (void)SHA1_Update(&sha, data.data, data.len);
    (void)SHA1_Final(hash, &sha);
    for (size_t i = 0; i < sizeof hash; i++) {
        *out++ = "0123456789abcdef"[hash[i] >> 4];
        *out++ = "0123456789abcdef"[hash[i] & 15];
    }
    *out = '\0';
}

bool secret_hash_password(const uint8_t salt[SECRET_SALT_BYTES],
                          struct kv_bytes password, uint8_t out[SECRET_HASH_BYTES])
{
    return EVP_PBE_scrypt((const char *)password.data, password.len, salt,
                          SECRET_SALT_BYTES, SCRYPT_N, SCRYPT_R, SCRYPT_P,
                          SCRYPT_BYTES_MAX, out, SECRET_HASH_BYTES) == 1;
}

bool secret_equal(const uint8_t a[SECRET_HASH_BYTES],
                  const uint8_t b[SECRET_HASH_BYTES])
{
    return CRYPTO_memcmp(a, b, SECRET_HASH_BYTES) == 0;
}

void secret_wipe(void *data, size_t len)
{
    OPENSSL_cleanse(data, len);
}
