/* tls/aead.h - a cipher that seals and opens, under any key. Private to tls/.
 *
 * The cipher is OpenSSL's, the one that its configuration picks. It is called through
 * its provider's table and not through EVP, which asks for the length of each nonce by
 * name: for a short record that takes as long as the cipher.
 *
 * All connections share one, and each record brings its key. Preparing that anew costs
 * no more than fetching a prepared kilobyte that has left the processor's caches.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_TLS_AEAD_H
#define KV_TLS_AEAD_H

#include <openssl/core_dispatch.h>
#include <openssl/evp.h>

#include "raft/base/bytes.h"
#include "raft/base/check.h"

enum {
    AEAD_NONCE_BYTES = 12,
    AEAD_TAG_BYTES = 16,
    AEAD_KEY_BYTES_MAX = 32,
};

struct aead {
    void *state; /* The provider's; NULL: closed. */
    size_t key_bytes;
    OSSL_FUNC_cipher_encrypt_init_fn *begin_seal;
    OSSL_FUNC_cipher_decrypt_init_fn *begin_open;
    OSSL_FUNC_cipher_update_fn *update;
    OSSL_FUNC_cipher_final_fn *end;
    OSSL_FUNC_cipher_get_ctx_params_fn *ask;
    OSSL_FUNC_cipher_freectx_fn *free;
    EVP_CIPHER *cipher; /* Keeps the provider alive. */
};

/* False: no memory, or no such cipher; aead_close() cleans up. */
KV_MUST_CHECK bool aead_init(struct aead *a, const char *name);
/* A zeroed one is fine. */
void aead_close(struct aead *a);
/* Wipes the key that was used last. */
void aead_forget(struct aead *a);

/* Encrypts io_text[0, len), and puts the tag behind it. The tag covers `head` too. */
KV_MUST_CHECK bool aead_seal(struct aead *a, const uint8_t *key,
                             const uint8_t nonce[AEAD_NONCE_BYTES],
                             struct kv_bytes head, uint8_t *io_text, size_t len);
/* `sealed` ends with its tag; `to` may be its own place. False: it is forged, and what
 * was written to `to` must not be used. */
KV_MUST_CHECK bool aead_open(struct aead *a, const uint8_t *key,
                             const uint8_t nonce[AEAD_NONCE_BYTES],
                             struct kv_bytes head, struct kv_bytes sealed, uint8_t *to);

#endif
