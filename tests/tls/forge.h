/* tests/tls/forge.h - both sides of TLS 1.3's records without a handshake, and records
 * with any content under the right key.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_TLS_FORGE_H
#define KV_TESTS_TLS_FORGE_H

#include <stdlib.h>

#include "tls/records.h"

static inline struct aead *forge_cipher(void)
{
    static struct aead cipher;

    KV_ASSERT(cipher.state != NULL || aead_init(&cipher, "AES-128-GCM"));
    return &cipher;
}

/* What `sender` seals, `reader` opens, and the other way round. */
static inline void forge_init(struct records *sender, struct records *reader,
                              bool reader_is_client)
{
    const struct records_secret one = {{1}, 32}, other = {{2}, 32};
    struct records_terms terms = {.aead = forge_cipher(),
                                  .digest = "SHA256",
                                  .sending = one,
                                  .receiving = other,
                                  .content_bytes_max = RECORDS_CONTENT_BYTES_MAX,
                                  .is_client = !reader_is_client};

    KV_ASSERT(records_init(sender, &terms));
    terms.sending = other;
    terms.receiving = one;
    terms.is_client = reader_is_client;
    KV_ASSERT(records_init(reader, &terms));
}

/* inner  Content, type and zeros; not empty. */
static inline void forge(struct records *sender, struct kv_bytes inner, struct buf *out)
{
    struct records_way *w = &sender->sending;
    size_t len = inner.len + AEAD_TAG_BYTES;
    const uint8_t head[] = {RECORDS_DATA, 3, 3, (uint8_t)(len >> 8), (uint8_t)len};
    uint8_t nonce[AEAD_NONCE_BYTES], *text;

    memcpy(nonce, w->iv, sizeof nonce);
    kv_put_u64be(nonce + 4, kv_get_u64be(nonce + 4) ^ w->count++);
    buf_append(out, head, sizeof head);
    text = buf_reserve(out, len);
    KV_ASSERT(text != NULL);
    memcpy(text, inner.data, inner.len);
    KV_ASSERT(aead_seal(sender->aead, w->key, nonce, kv_bytes(head, sizeof head), text,
                        inner.len));
}

/* Gives `wire` to the reader in pieces, and takes what it says in portions of `room`.
 * Each of these lies in memory of its own, so that a sanitizer sees their ends. Returns
 * the first error. */
static inline int forge_read(struct records *reader, struct kv_bytes wire, size_t piece,
                             size_t room, struct buf *plain, struct buf *answer)
{
    uint8_t *to = malloc(room);
    int rc = 0;

    for (size_t at = 0; at < wire.len && rc == 0; at += piece) {
        size_t len = KV_MIN(piece, wire.len - at);
        uint8_t *copy = malloc(len);
        struct kv_bytes in = kv_bytes(copy, len);

        KV_ASSERT(wire.data != NULL);
        memcpy(copy, wire.data + at, len);
        do {
            rc = records_open(reader, &in, to, room, &len, answer);
            KV_ASSERT(len <= room);
            buf_append(plain, to, len);
        } while (rc == 0 && len > 0);
        KV_ASSERT(rc != 0 || in.len == 0);
        free(copy);
    }
    free(to);
    return rc;
}

#endif
