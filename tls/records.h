/* tls/records.h - TLS 1.3 behind its handshake (RFC 8446, sections 4.6, 5, 6 and 7.2).
 * Private to tls/.
 *
 *     23  3 3  length │ content  type  zeros │ tag
 *     ───── head ─────  ────── sealed ──────
 *
 * OpenSSL shakes hands, gives two secrets, and its connection is freed. What is left of
 * the protocol is small: data, alerts and new keys. libssl would take and free a buffer
 * of 16 KiB for each record, and keep 13 KB for each idle connection.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_TLS_RECORDS_H
#define KV_TLS_RECORDS_H

#include "rpc/buf.h"
#include "tls/aead.h"

enum {
    RECORDS_HEAD_BYTES = 5,
    RECORDS_ADD_BYTES = RECORDS_HEAD_BYTES + 1 + AEAD_TAG_BYTES, /* To each of ours. */
    RECORDS_CONTENT_BYTES_MAX = 16 * 1024,
    RECORDS_SECRET_BYTES_MAX = 48,
    RECORDS_KEY_KIB = 1 << 27, /* A third of what AES-GCM may seal: section 5.5. */
    /* A new key takes as long as many records. The other side may announce so many at
     * once, and one more for so much data. */
    RECORDS_UPDATES_MAX = 32,
    RECORDS_UPDATE_BYTES = 1024,
};

enum records_type {
    RECORDS_ALERT = 21,
    RECORDS_HANDSHAKE = 22,
    RECORDS_DATA = 23,
};

struct records_secret {
    uint8_t bytes[RECORDS_SECRET_BYTES_MAX];
    size_t len;
};

/* What a handshake has agreed on. */
struct records_terms {
    struct aead
        *aead; /* Outlives the records; records_init() does not use its state. */
    const char *digest; /* OpenSSL's name; static. */
    struct records_secret sending, receiving;
    uint32_t content_bytes_max;
    bool is_client;
};

/* One direction. */
struct records_way {
    uint64_t count; /* Of records under this key. */
    uint8_t iv[AEAD_NONCE_BYTES];
    uint8_t key[AEAD_KEY_BYTES_MAX];
};

/* Each record needs what stands before `digest`. */
struct records {
    struct aead *aead;
    struct records_way sending, receiving;
    uint32_t content_bytes_max;
    uint32_t credit_bytes; /* For the other side's new keys. */
    uint64_t sealed_bytes; /* Under our present one. */
    bool is_client;
    bool owes_key;  /* The other side has asked for a new one. */
    bool has_ended; /* We have sent our last alert. */

    /* A message of the handshake may lie in several records. */
    uint8_t message_head_len;
    uint8_t message_head[4]; /* Its type and length. */
    uint32_t message_left;

    /* A record that came in pieces, or is too long for the reader's room. */
    struct buf held;
    struct kv_bytes unread; /* Its data, once it is opened. */

    const char *digest;
    struct records_secret sending_secret, receiving_secret;

    /* After KV_EDENIED: the alert's number, and whether the other side has sent it. */
    uint8_t alert;
    bool is_theirs;
};

/* False: no memory, or OpenSSL lacks a part; records_close() cleans up. */
KV_MUST_CHECK bool records_init(struct records *r, const struct records_terms *terms);
/* Wipes the keys. A zeroed one is fine. */
void records_close(struct records *r);

/* Appends all of `plain`, a new key's announcement before it if that is due. 0,
 * KV_ENOMEM, or KV_ECLOSED after our last alert. */
KV_MUST_CHECK int records_seal(struct records *r, struct kv_bytes plain,
                               struct buf *out);
/* As tls_open(); but *out_len bytes came before an error, too. */
KV_MUST_CHECK int records_open(struct records *r, struct kv_bytes *io_in, uint8_t *to,
                               size_t room, size_t *out_len, struct buf *out);
void records_goodbye(struct records *r, struct buf *out);

#endif
