/* tests/bench/bare_tls.c - a client's handshake, with X25519 and AES-128-GCM only.
 *
 * Source: RFC 8446, sections 4 and 7.1.
 */
#include "tests/bench/bare.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <openssl/ssl.h>

#include "raft/base/err.h"

enum {
    HASH_BYTES = 32,
    SHARE_BYTES = 32,
    SAID_BYTES_MAX = 64 * 1024,
};

/* The extension key_share, up to the key. */
#define SHARE_OF_NODE "\x00\x33\x00\x24\x00\x1d\x00\x20"

/* All of the first record but its last bytes, which are our key. */
static const char hello_head[] =
    "\x16\x03\x01\x00\x7a"                      /* A record, */
    "\x01\x00\x00\x76\x03\x03"                  /* with a ClientHello: */
    "the same random bytes for all..."          /* */
    "\x00\x00\x02\x13\x01\x01\x00\x00\x4b"      /* no session, one suite; extensions: */
    "\x00\x2b\x00\x03\x02\x03\x04"              /* TLS 1.3, */
    "\x00\x0a\x00\x04\x00\x02\x00\x1d"          /* X25519, */
    "\x00\x0d\x00\x04\x00\x02\x04\x03"          /* signed with P-256, */
    "\x00\x10\x00\x06\x00\x04\x03kvd"           /* ALPN, */
    "\x00\x33\x00\x26\x00\x24\x00\x1d\x00\x20"; /* our key. */

void bare_tls_init(struct bare_tls *b)
{
    uint8_t share[SHARE_BYTES];
    size_t len = sizeof share;

    b->key = EVP_PKEY_Q_keygen(NULL, NULL, "X25519");
    KV_ASSERT(b->key != NULL && EVP_PKEY_get_raw_public_key(b->key, share, &len) == 1);
    b->theirs = EVP_PKEY_new_raw_public_key(EVP_PKEY_X25519, NULL, share, len);
    b->exchange = EVP_PKEY_CTX_new(b->key, NULL);
    KV_ASSERT(EVP_PKEY_derive_init(b->exchange) == 1);
    KV_ASSERT(aead_init(&b->aead, "AES-128-GCM"));
    buf_init(&b->hello, SAID_BYTES_MAX);
    buf_init(&b->said, SAID_BYTES_MAX);
    buf_append(&b->hello, hello_head, sizeof hello_head - 1);
    buf_append(&b->hello, share, len);
}

void bare_tls_close(struct bare_tls *b)
{
    EVP_PKEY_CTX_free(b->exchange);
    EVP_PKEY_free(b->key);
    EVP_PKEY_free(b->theirs);
    aead_close(&b->aead);
    buf_close(&b->hello);
    buf_close(&b->said);
}

/* ---- secrets ---- */

static struct records_secret mac(struct records_secret key, const void *text,
                                 size_t len)
{
    struct records_secret out = {.len = HASH_BYTES};

    KV_ASSERT(HMAC(EVP_sha256(), key.bytes, HASH_BYTES, text, len, out.bytes, NULL) !=
              NULL);
    return out;
}

/* HKDF-Expand-Label, with the hash of *said as its context; NULL: with none. */
static struct records_secret expand(struct records_secret secret, const char *label,
                                    const struct kv_bytes *said)
{
    uint8_t info[64] = {0, HASH_BYTES};
    size_t len = 3;

    info[2] = (uint8_t)snprintf((char *)info + len, 24, "tls13 %s", label);
    len += info[2];
    info[len++] = said != NULL ? HASH_BYTES : 0;
    if (said != NULL) {
        (void)SHA256(said->data, said->len, info + len);
        len += HASH_BYTES;
    }
    info[len++] = 1;
    return mac(secret, info, len);
}

static struct records_secret stage_next(struct records_secret before,
                                        const uint8_t more[HASH_BYTES])
{
    return mac(expand(before, "derived", &(struct kv_bytes){0}), more, HASH_BYTES);
}

/* Returns the secret that we send with. */
static struct records_secret keys_take(struct bare_tls *b, struct records_secret stage,
                                       bool is_final, struct records *out)
{
    struct kv_bytes said = buf_bytes(&b->said);
    const struct records_terms terms = {
        .aead = &b->aead,
        .digest = "SHA256",
        .sending = expand(stage, is_final ? "c ap traffic" : "c hs traffic", &said),
        .receiving = expand(stage, is_final ? "s ap traffic" : "s hs traffic", &said),
        .content_bytes_max = RECORDS_CONTENT_BYTES_MAX,
        .is_client = true};

    KV_ASSERT(records_init(out, &terms));
    return terms.sending;
}

/* ---- records ---- */

/* False: it is not whole. */
static bool record_next(struct kv_bytes *io_in, const uint8_t **out_head,
                        struct kv_bytes *out)
{
    size_t end = RECORDS_HEAD_BYTES;

    end += io_in->len >= end ? (size_t)io_in->data[3] << 8 | io_in->data[4] : 0;
    if (io_in->len < end) {
        return false;
    }
    *out_head = io_in->data;
    *out = kv_bytes(io_in->data + RECORDS_HEAD_BYTES, end - RECORDS_HEAD_BYTES);
    *io_in = kv_bytes(io_in->data + end, io_in->len - end);
    return true;
}

static int exchange(struct bare_tls *b, struct kv_bytes *io_in, uint8_t out[HASH_BYTES])
{
    size_t len = HASH_BYTES, head_len = sizeof SHARE_OF_NODE - 1;
    const uint8_t *head, *share;
    struct kv_bytes hello;

    if (!record_next(io_in, &head, &hello)) {
        return KV_EAGAIN;
    }
    share = hello.len > SHARE_BYTES
                ? memmem(hello.data, hello.len - SHARE_BYTES, SHARE_OF_NODE, head_len)
                : NULL;
    buf_append_bytes(&b->said, hello);
    return share != NULL &&
                   EVP_PKEY_set1_encoded_public_key(b->theirs, share + head_len,
                                                    SHARE_BYTES) == 1 &&
                   EVP_PKEY_derive_set_peer_ex(b->exchange, b->theirs, 0) == 1 &&
                   EVP_PKEY_derive(b->exchange, out, &len) == 1
               ? 0
               : KV_EDENIED;
}

/* Up to Finished. OpenSSL gives each message a record, and pads none. */
static int messages_open(struct bare_tls *b, struct kv_bytes in, struct records_way *w)
{
    const uint8_t *head;
    struct kv_bytes sealed;

    while (record_next(&in, &head, &sealed)) {
        uint8_t nonce[AEAD_NONCE_BYTES], *to;

        if (head[0] == SSL3_RT_CHANGE_CIPHER_SPEC) {
            continue;
        }
        memcpy(nonce, w->iv, sizeof nonce);
        nonce[sizeof nonce - 1] ^= (uint8_t)w->count++;
        to = sealed.len > AEAD_TAG_BYTES ? buf_reserve(&b->said, sealed.len) : NULL;
        if (to == NULL || !aead_open(&b->aead, w->key, nonce,
                                     kv_bytes(head, RECORDS_HEAD_BYTES), sealed, to)) {
            return KV_EDENIED;
        }
        b->said.len -= 1 + AEAD_TAG_BYTES;
        if (to[0] == SSL3_MT_FINISHED) {
            return 0;
        }
    }
    return KV_EAGAIN;
}

/* "No certificate", and Finished. */
static void end_put(struct bare_tls *b, struct records_secret secret,
                    const struct records_way *w, struct buf *out)
{
    static const uint8_t none[] = {SSL3_MT_CERTIFICATE, 0, 0, 4, 0, 0, 0, 0};
    static const uint8_t finished[] = {SSL3_MT_FINISHED, 0, 0, HASH_BYTES};
    enum {
        TEXT_BYTES = sizeof none + sizeof finished + HASH_BYTES + 1,
    };
    static const uint8_t head[] = {RECORDS_DATA, 3, 3, 0, TEXT_BYTES + AEAD_TAG_BYTES};
    uint8_t text[TEXT_BYTES + AEAD_TAG_BYTES], hash[HASH_BYTES];

    buf_append(&b->said, none, sizeof none);
    (void)SHA256(b->said.data, b->said.len, hash);
    secret = mac(expand(secret, "finished", NULL), hash, sizeof hash);
    memcpy(text, none, sizeof none);
    memcpy(text + sizeof none, finished, sizeof finished);
    memcpy(text + sizeof none + sizeof finished, secret.bytes, HASH_BYTES);
    text[TEXT_BYTES - 1] = RECORDS_HANDSHAKE;
    KV_ASSERT(aead_seal(&b->aead, w->key, w->iv, kv_bytes(head, sizeof head), text,
                        TEXT_BYTES));
    buf_append(out, head, sizeof head);
    buf_append(out, text, sizeof text);
}

int bare_tls_shake(struct bare_tls *b, struct kv_bytes answer,
                   struct records *out_records, struct buf *out)
{
    static const struct records_secret zeros;
    struct records_secret stage, sending;
    uint8_t shared[HASH_BYTES];
    struct records shaking;
    int rc;

    buf_reset(&b->said);
    buf_append(&b->said, b->hello.data + RECORDS_HEAD_BYTES,
               b->hello.len - RECORDS_HEAD_BYTES);
    rc = exchange(b, &answer, shared);
    if (rc != 0) {
        return rc;
    }
    stage = stage_next(mac(zeros, zeros.bytes, HASH_BYTES), shared);
    sending = keys_take(b, stage, false, &shaking);
    rc = messages_open(b, answer, &shaking.receiving);
    if (rc == 0) {
        (void)keys_take(b, stage_next(stage, zeros.bytes), true, out_records);
        end_put(b, sending, &shaking.sending, out);
    }
    records_close(&shaking);
    return rc;
}
