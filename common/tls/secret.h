/* common/tls/secret.h - generates, hashes, compares and wipes secrets and passwords.
 *
 * Threads:  any. */
#ifndef KV_COMMON_TLS_SECRET_H
#define KV_COMMON_TLS_SECRET_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"

#define SECRET_PREFIX "kvd_"

enum {
    SECRET_SALT_BYTES = 16,
    SECRET_HASH_BYTES = 32,
    SECRET_TEXT_BYTES = 37, /* The prefix, 32 letters and digits (190 bits), a NUL. */
};

/* Both return false if the system's random number generator fails. */
KV_MUST_CHECK bool secret_random(uint8_t *out, size_t len);
KV_MUST_CHECK bool secret_make(char out[SECRET_TEXT_BYTES]);
/* Returns true if `text` starts with SECRET_PREFIX, and so is not a password. */
bool secret_is_generated(struct kv_bytes text);

/* Computes the SHA-256 of `first` followed by `second`, such as a salt and a secret. */
void secret_hash(struct kv_bytes first, struct kv_bytes second,
                 uint8_t out[SECRET_HASH_BYTES]);
/* Writes the SHA-1 in hex. It names Redis scripts, and must protect nothing. */
void secret_sha1_text(struct kv_bytes data, char out[41]);
/* Runs scrypt (N=2^14, r=8, p=1): about 70 ms and 16 MiB. False if out of memory. */
KV_MUST_CHECK bool secret_hash_password(const uint8_t salt[SECRET_SALT_BYTES],
                                        struct kv_bytes password,
                                        uint8_t out[SECRET_HASH_BYTES]);
/* Compares in constant time. */
bool secret_equal(const uint8_t a[SECRET_HASH_BYTES],
                  const uint8_t b[SECRET_HASH_BYTES]);
void secret_wipe(void *data, size_t len);

#endif
