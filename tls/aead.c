/* tls/aead.c - a cipher's functions, from its provider's table. */
#include "tls/aead.h"

#include <string.h>

#include <openssl/core_names.h>
#include <openssl/params.h>
#include <openssl/provider.h>

/* ---- life ---- */

/* Is `name` the first of `names`, which colons part? */
static bool is_first(const char *names, const char *name)
{
    size_t len = strlen(name);

    return strncmp(names, name, len) == 0 && (names[len] == ':' || names[len] == '\0');
}

static void table_take(struct aead *a, const OSSL_DISPATCH *f,
                       const OSSL_PROVIDER *provider)
{
    OSSL_FUNC_cipher_newctx_fn *make = NULL;

    for (; f->function_id != 0; f++) {
        if (f->function_id == OSSL_FUNC_CIPHER_NEWCTX) {
            make = OSSL_FUNC_cipher_newctx(f);
        } else if (f->function_id == OSSL_FUNC_CIPHER_ENCRYPT_INIT) {
            a->begin_seal = OSSL_FUNC_cipher_encrypt_init(f);
        } else if (f->function_id == OSSL_FUNC_CIPHER_DECRYPT_INIT) {
            a->begin_open = OSSL_FUNC_cipher_decrypt_init(f);
        } else if (f->function_id == OSSL_FUNC_CIPHER_UPDATE) {
            a->update = OSSL_FUNC_cipher_update(f);
        } else if (f->function_id == OSSL_FUNC_CIPHER_FINAL) {
            a->end = OSSL_FUNC_cipher_final(f);
        } else if (f->function_id == OSSL_FUNC_CIPHER_GET_CTX_PARAMS) {
            a->ask = OSSL_FUNC_cipher_get_ctx_params(f);
        } else if (f->function_id == OSSL_FUNC_CIPHER_FREECTX) {
            a->free = OSSL_FUNC_cipher_freectx(f);
        }
    }
    if (make != NULL && a->begin_seal != NULL && a->begin_open != NULL &&
        a->update != NULL && a->end != NULL && a->ask != NULL && a->free != NULL) {
        a->state = make(OSSL_PROVIDER_get0_provider_ctx(provider));
    }
}

bool aead_init(struct aead *a, const char *name)
{
    const OSSL_PROVIDER *provider;
    const OSSL_ALGORITHM *all, *one;
    int is_fleeting;

    *a = (struct aead){.cipher = EVP_CIPHER_fetch(NULL, name, NULL)};
    if (a->cipher == NULL || EVP_CIPHER_get_iv_length(a->cipher) != AEAD_NONCE_BYTES ||
        EVP_CIPHER_get_key_length(a->cipher) > AEAD_KEY_BYTES_MAX) {
        return false;
    }
    a->key_bytes = (size_t)EVP_CIPHER_get_key_length(a->cipher);
    name = EVP_CIPHER_get0_name(a->cipher);
    provider = EVP_CIPHER_get0_provider(a->cipher);
    all = OSSL_PROVIDER_query_operation(provider, OSSL_OP_CIPHER, &is_fleeting);
    if (all == NULL) {
        return false;
    }
    for (one = all; one->algorithm_names != NULL; one++) {
        if (is_first(one->algorithm_names, name)) {
            table_take(a, one->implementation, provider);
            break;
        }
    }
    OSSL_PROVIDER_unquery_operation(provider, OSSL_OP_CIPHER, all);
    return a->state != NULL;
}

void aead_close(struct aead *a)
{
    if (a->state != NULL) {
        a->free(a->state);
    }
    EVP_CIPHER_free(a->cipher);
    *a = (struct aead){0};
}

void aead_forget(struct aead *a)
{
    static const uint8_t zeros[AEAD_KEY_BYTES_MAX];

    (void)a->begin_seal(a->state, zeros, a->key_bytes, zeros, AEAD_NONCE_BYTES, NULL);
}

/* ---- work ---- */

/* Without a place to write to, a cipher only takes the bytes into its tag. */
static bool run(struct aead *a, struct kv_bytes head, struct kv_bytes from, uint8_t *to)
{
    size_t len = 0, rest = 0;

    return a->update(a->state, NULL, &len, head.len, head.data, head.len) == 1 &&
           a->update(a->state, to, &len, from.len, from.data, from.len) == 1 &&
           len == from.len && a->end(a->state, to + len, &rest, 0) == 1;
}

bool aead_seal(struct aead *a, const uint8_t *key,
               const uint8_t nonce[AEAD_NONCE_BYTES], struct kv_bytes head,
               uint8_t *io_text, size_t len)
{
    OSSL_PARAM tag[] = {OSSL_PARAM_octet_string(OSSL_CIPHER_PARAM_AEAD_TAG,
                                                io_text + len, AEAD_TAG_BYTES),
                        OSSL_PARAM_END};

    KV_ASSERT(len > 0);
    return a->begin_seal(a->state, key, a->key_bytes, nonce, AEAD_NONCE_BYTES, NULL) ==
               1 &&
           run(a, head, kv_bytes(io_text, len), io_text) && a->ask(a->state, tag) == 1;
}

bool aead_open(struct aead *a, const uint8_t *key,
               const uint8_t nonce[AEAD_NONCE_BYTES], struct kv_bytes head,
               struct kv_bytes sealed, uint8_t *to)
{
    uint8_t theirs[AEAD_TAG_BYTES];
    const OSSL_PARAM tag[] = {
        OSSL_PARAM_octet_string(OSSL_CIPHER_PARAM_AEAD_TAG, theirs, sizeof theirs),
        OSSL_PARAM_END};

    KV_ASSERT(sealed.len > AEAD_TAG_BYTES);
    sealed.len -= AEAD_TAG_BYTES;
    memcpy(theirs, sealed.data + sealed.len, sizeof theirs);
    return a->begin_open(a->state, key, a->key_bytes, nonce, AEAD_NONCE_BYTES, tag) ==
               1 &&
           run(a, head, sealed, to);
}
