/* tls/records.c - keys from secrets, records out, records in. */
#include "tls/records.h"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/kdf.h>
#include <openssl/ssl.h>

#include "raft/base/err.h"
#include "raft/base/portion.h"

enum {
    /* Section 5.2. Some clients pad a full record, though section 5.4 forbids it. */
    SEALED_BYTES_MAX = RECORDS_CONTENT_BYTES_MAX + 256,
    CREDIT_BYTES_MAX = RECORDS_UPDATES_MAX * RECORDS_UPDATE_BYTES,
};

/* ---- keys ---- */

/* HKDF-Expand-Label without a context (section 7.1). */
static bool expand(const struct records *r, struct records_secret *secret,
                   const char *label, uint8_t *out, size_t len)
{
    static const char prefix[] = "tls13 ";
    int mode = EVP_KDF_HKDF_MODE_EXPAND_ONLY;
    const OSSL_PARAM params[] = {
        OSSL_PARAM_int(OSSL_KDF_PARAM_MODE, &mode),
        OSSL_PARAM_utf8_string(OSSL_KDF_PARAM_DIGEST, (char *)(uintptr_t)r->digest,
                               strlen(r->digest)),
        OSSL_PARAM_octet_string(OSSL_KDF_PARAM_KEY, secret->bytes, secret->len),
        OSSL_PARAM_octet_string(OSSL_KDF_PARAM_PREFIX, (char *)(uintptr_t)prefix,
                                strlen(prefix)),
        OSSL_PARAM_octet_string(OSSL_KDF_PARAM_LABEL, (char *)(uintptr_t)label,
                                strlen(label)),
        OSSL_PARAM_END};
    EVP_KDF *kdf = EVP_KDF_fetch(NULL, OSSL_KDF_NAME_TLS1_3_KDF, NULL);
    EVP_KDF_CTX *c = kdf != NULL ? EVP_KDF_CTX_new(kdf) : NULL;
    /* It copies the secret first, so `out` may be its place. */
    bool is_done =
        c != NULL && secret->len > 0 && EVP_KDF_derive(c, out, len, params) == 1;

    EVP_KDF_CTX_free(c);
    EVP_KDF_free(kdf);
    return is_done;
}

static bool key_take(const struct records *r, struct records_secret *secret,
                     struct records_way *w)
{
    w->count = 0;
    return expand(r, secret, "key", w->key, r->aead->key_bytes) &&
           expand(r, secret, "iv", w->iv, sizeof w->iv);
}

static bool key_next(const struct records *r, struct records_secret *secret,
                     struct records_way *w)
{
    return expand(r, secret, "traffic upd", secret->bytes, secret->len) &&
           key_take(r, secret, w);
}

/* Each is given once. */
static void nonce_next(struct records_way *w, uint8_t out[AEAD_NONCE_BYTES])
{
    memcpy(out, w->iv, 4);
    kv_put_u64be(out + 4, kv_get_u64be(w->iv + 4) ^ w->count++);
}

/* Data has gone either way. */
static void credit_add(struct records *r, size_t len)
{
    r->credit_bytes = (uint32_t)KV_MIN(r->credit_bytes + len + RECORDS_ADD_BYTES,
                                       (size_t)CREDIT_BYTES_MAX);
}

/* ---- life ---- */

bool records_init(struct records *r, const struct records_terms *terms)
{
    *r = (struct records){.aead = terms->aead,
                          .sending_secret = terms->sending,
                          .receiving_secret = terms->receiving,
                          .digest = terms->digest,
                          .credit_bytes = CREDIT_BYTES_MAX,
                          .content_bytes_max = terms->content_bytes_max,
                          .is_client = terms->is_client};
    buf_init(&r->held, RECORDS_HEAD_BYTES + SEALED_BYTES_MAX);
    return r->aead != NULL && key_take(r, &r->sending_secret, &r->sending) &&
           key_take(r, &r->receiving_secret, &r->receiving);
}

/* What a client has sent may be a password. */
static void held_drop(struct records *r)
{
    if (r->held.data != NULL) {
        OPENSSL_cleanse(r->held.data, r->held.len);
        buf_close(&r->held);
    }
}

void records_close(struct records *r)
{
    if (r->aead != NULL) {
        aead_forget(r->aead);
    }
    held_drop(r);
    OPENSSL_cleanse(r, sizeof *r);
}

/* ---- out ---- */

static bool record_put(struct records *r, enum records_type type,
                       struct kv_bytes content, struct buf *out)
{
    size_t mark = buf_mark(out), len = content.len + 1 + AEAD_TAG_BYTES;
    uint8_t *head = buf_reserve(out, RECORDS_HEAD_BYTES + len), *text;
    uint8_t nonce[AEAD_NONCE_BYTES];

    if (head == NULL) {
        return false;
    }
    memcpy(head, (uint8_t[]){RECORDS_DATA, 3, 3, (uint8_t)(len >> 8), (uint8_t)len},
           RECORDS_HEAD_BYTES);
    text = head + RECORDS_HEAD_BYTES;
    memcpy(text, content.data, content.len);
    text[content.len] = (uint8_t)type;
    nonce_next(&r->sending, nonce);
    if (!aead_seal(r->aead, r->sending.key, nonce, kv_bytes(head, RECORDS_HEAD_BYTES),
                   text, content.len + 1)) {
        buf_rewind(out, mark); /* It may still be plain. */
        return false;
    }
    return true;
}

/* However often a new key was asked for, one is announced, and only before data. */
static bool key_renew(struct records *r, struct buf *out)
{
    static const uint8_t update[] = {SSL3_MT_KEY_UPDATE, 0, 0, 1,
                                     SSL_KEY_UPDATE_NOT_REQUESTED};

    if (!r->owes_key && r->sealed_bytes / 1024 < portion(RECORDS_KEY_KIB)) {
        return true;
    }
    r->owes_key = false;
    r->sealed_bytes = 0;
    return record_put(r, RECORDS_HANDSHAKE, kv_bytes(update, sizeof update), out) &&
           key_next(r, &r->sending_secret, &r->sending);
}

int records_seal(struct records *r, struct kv_bytes plain, struct buf *out)
{
    bool is_done;

    if (r->has_ended) {
        return KV_ECLOSED;
    }
    is_done = plain.len == 0 || key_renew(r, out);
    while (is_done && plain.len > 0) {
        size_t len = KV_MIN(plain.len, (size_t)r->content_bytes_max);

        is_done = record_put(r, RECORDS_DATA, kv_bytes(plain.data, len), out);
        r->sealed_bytes += len + RECORDS_ADD_BYTES;
        credit_add(r, len);
        plain = kv_bytes(plain.data + len, plain.len - len);
    }
    r->has_ended = !is_done;
    return is_done ? 0 : KV_ENOMEM;
}

static void alert_put(struct records *r, uint8_t level, uint8_t alert, struct buf *out)
{
    if (!r->has_ended) {
        r->has_ended = true;
        /* Without it the other side sees only that the connection ends. */
        (void)record_put(r, RECORDS_ALERT, kv_bytes((uint8_t[]){level, alert}, 2), out);
    }
}

void records_goodbye(struct records *r, struct buf *out)
{
    alert_put(r, SSL3_AL_WARNING, SSL_AD_CLOSE_NOTIFY, out);
}

/* ---- in: what is no data ---- */

static int refuse(struct records *r, uint8_t alert)
{
    r->alert = alert;
    return KV_EDENIED;
}

static int alert_take(struct records *r, struct kv_bytes content)
{
    if (content.len != 2) {
        return refuse(r, SSL_AD_DECODE_ERROR);
    }
    if (content.data[1] == SSL_AD_USER_CANCELLED) {
        return 0; /* The goodbye follows. */
    }
    if (content.data[1] == SSL_AD_CLOSE_NOTIFY) {
        return KV_ECLOSED;
    }
    r->is_theirs = true;
    return refuse(r, content.data[1]);
}

/* `rest`: the message's one byte. What followed it would be under the old key. */
static int key_update_take(struct records *r, struct kv_bytes rest)
{
    if (rest.len != 1 || r->credit_bytes < RECORDS_UPDATE_BYTES) {
        return refuse(r, SSL_AD_UNEXPECTED_MESSAGE);
    }
    if (rest.data[0] > SSL_KEY_UPDATE_REQUESTED) {
        return refuse(r, SSL_AD_ILLEGAL_PARAMETER);
    }
    r->credit_bytes -= RECORDS_UPDATE_BYTES;
    r->owes_key = r->owes_key || rest.data[0] == SSL_KEY_UPDATE_REQUESTED;
    r->message_head_len = 0;
    return key_next(r, &r->receiving_secret, &r->receiving) ? 0 : KV_ENOMEM;
}

/* The head of a message is whole. A proxy may send tickets: they are passed over. */
static int message_begin(struct records *r)
{
    r->message_left = kv_get_u32be(r->message_head) & 0xffffff;
    if (r->message_head[0] == SSL3_MT_KEY_UPDATE) {
        return r->message_left == 1 ? 0 : refuse(r, SSL_AD_DECODE_ERROR);
    }
    if (r->message_head[0] == SSL3_MT_NEWSESSION_TICKET && r->is_client) {
        return r->message_left > 0 ? 0 : refuse(r, SSL_AD_DECODE_ERROR);
    }
    return refuse(r, SSL_AD_UNEXPECTED_MESSAGE);
}

static int handshake_take(struct records *r, struct kv_bytes content)
{
    int rc = content.len > 0 ? 0 : refuse(r, SSL_AD_UNEXPECTED_MESSAGE);

    while (rc == 0 && content.len > 0) {
        size_t len = 1;

        if (r->message_head_len < sizeof r->message_head) {
            r->message_head[r->message_head_len++] = content.data[0];
            rc = r->message_head_len == sizeof r->message_head ? message_begin(r) : 0;
        } else if (r->message_head[0] == SSL3_MT_KEY_UPDATE) {
            return key_update_take(r, content);
        } else {
            len = KV_MIN(content.len, (size_t)r->message_left);
            r->message_left -= (uint32_t)len;
            r->message_head_len = r->message_left == 0 ? 0 : r->message_head_len;
        }
        content = kv_bytes(content.data + len, content.len - len);
    }
    return rc;
}

/* ---- in: records ---- */

/* The length of the record that has this head, with the head. */
static size_t record_bytes(const uint8_t *head)
{
    return RECORDS_HEAD_BYTES + ((size_t)head[3] << 8 | head[4]);
}

static int head_judge(struct records *r, const uint8_t *head)
{
    size_t len = record_bytes(head) - RECORDS_HEAD_BYTES;

    if (head[0] != RECORDS_DATA) {
        return refuse(r, SSL_AD_UNEXPECTED_MESSAGE);
    }
    if (len > SEALED_BYTES_MAX) {
        return refuse(r, SSL_AD_RECORD_OVERFLOW);
    }
    return len > AEAD_TAG_BYTES ? 0 : refuse(r, SSL_AD_BAD_RECORD_MAC);
}

/* Opens a whole record to `to`; the first *out_len bytes there are data. */
static int record_open(struct records *r, const uint8_t *head, uint8_t *to,
                       size_t *out_len)
{
    struct kv_bytes sealed =
        kv_bytes(head + RECORDS_HEAD_BYTES, record_bytes(head) - RECORDS_HEAD_BYTES);
    size_t len = sealed.len - AEAD_TAG_BYTES - 1;
    uint8_t nonce[AEAD_NONCE_BYTES];

    nonce_next(&r->receiving, nonce);
    if (!aead_open(r->aead, r->receiving.key, nonce, kv_bytes(head, RECORDS_HEAD_BYTES),
                   sealed, to)) {
        return refuse(r, SSL_AD_BAD_RECORD_MAC);
    }
    while (len > 0 && to[len] == 0) {
        len--;
    }
    if (len > RECORDS_CONTENT_BYTES_MAX) {
        return refuse(r, SSL_AD_RECORD_OVERFLOW);
    }
    if (r->message_head_len > 0 && to[len] != RECORDS_HANDSHAKE) {
        return refuse(r, SSL_AD_UNEXPECTED_MESSAGE);
    }
    switch (to[len]) {
    case RECORDS_DATA:
        credit_add(r, len);
        *out_len = len;
        return 0;
    case RECORDS_ALERT:
        return alert_take(r, kv_bytes(to, len));
    case RECORDS_HANDSHAKE:
        return handshake_take(r, kv_bytes(to, len));
    default:
        return refuse(r, SSL_AD_UNEXPECTED_MESSAGE);
    }
}

/* Moves what `held` lacks of its head, or else of its record; opens a whole one. */
static int held_fill(struct records *r, struct kv_bytes *io_in)
{
    struct buf *held = &r->held;
    bool has_head = held->len >= RECORDS_HEAD_BYTES;
    size_t want = has_head ? record_bytes(held->data) : RECORDS_HEAD_BYTES;
    size_t len = KV_MIN(io_in->len, want - held->len);
    int rc;

    buf_append(held, io_in->data, len);
    *io_in = kv_bytes(io_in->data + len, io_in->len - len);
    if (held->error != 0 || held->len < want) {
        return held->error;
    }
    if (!has_head) {
        return head_judge(r, held->data);
    }
    r->unread.data = held->data + RECORDS_HEAD_BYTES;
    rc = record_open(r, held->data, held->data + RECORDS_HEAD_BYTES, &r->unread.len);
    if (r->unread.len == 0) {
        held_drop(r);
    }
    return rc;
}

/* One step of records_open(). Most records go from where they came to the reader. */
static int open_step(struct records *r, struct kv_bytes *io_in, uint8_t *to,
                     size_t room, size_t *out_len)
{
    const uint8_t *head = io_in->data;
    int rc;

    if (r->unread.len > 0) {
        *out_len = KV_MIN(room, r->unread.len);
        memcpy(to, r->unread.data, *out_len);
        r->unread = kv_bytes(r->unread.data + *out_len, r->unread.len - *out_len);
        if (r->unread.len == 0) {
            held_drop(r);
        }
        return 0;
    }
    if (r->held.len > 0 || io_in->len < RECORDS_HEAD_BYTES ||
        record_bytes(head) > KV_MIN(io_in->len, room)) {
        return held_fill(r, io_in);
    }
    *io_in = kv_bytes(head + record_bytes(head), io_in->len - record_bytes(head));
    rc = head_judge(r, head);
    return rc != 0 ? rc : record_open(r, head, to, out_len);
}

int records_open(struct records *r, struct kv_bytes *io_in, uint8_t *to, size_t room,
                 size_t *out_len, struct buf *out)
{
    int rc = 0;

    *out_len = 0;
    while (rc == 0 && *out_len < room && (io_in->len > 0 || r->unread.len > 0)) {
        size_t len = 0;

        rc = open_step(r, io_in, to + *out_len, room - *out_len, &len);
        *out_len += len;
    }
    if (rc == KV_EDENIED && !r->is_theirs) {
        alert_put(r, SSL3_AL_FATAL, r->alert, out);
    }
    return rc;
}
