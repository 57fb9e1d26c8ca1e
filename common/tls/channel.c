/* common/tls/channel.c - runs libssl over the caller's buffers.
 *
 * A custom BIO reads directly from the received bytes and appends to the caller's
 * output buffer, which saves a copy in each direction over a memory BIO. Read-ahead is
 * off, so bytes that follow the handshake stay with the caller. */
#include <stdio.h>

#include <openssl/err.h>
#include <openssl/pem.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/prefetch.h"
#include "common/base/step_size.h"
#include "common/tls/tls_internal.h"

/* Length-prefixed ALPN names. A client adds "kvd-node" if it was given a CA; the node
 * then presents public.crt only if the client lists its CAs and the node's CA is not
 * among them. The client adds "kvd-ca" if it has the CA certificate, not only a
 * hash. */
#define ALPN_CLIENT    "\003kvd"
#define ALPN_NODE_CERT "\010kvd-node"
#define ALPN_HAS_ROOT  "\006kvd-ca"
#define ALPN_PEER      "\010kvd-peer"
#define ALPN_HTTP      "\010http/1.1"
#define ALPN_HTTP_OLD  "\010http/1.0"

enum {
    RECORD_BYTES_MIN = 512, /* The smallest maximum record size a client can request. */
    RECORD_ADDS_BYTES = 29, /* Overhead in TLS 1.2; 22 in TLS 1.3. */
    KEY_UPDATE_BYTES = 64,  /* A pending KeyUpdate precedes the data. */
    /* Sent under one key: a third of the limit for AES-GCM (RFC 8446, section 5.5). */
    KEY_KIB_MAX = 1 << 27,
    CREDIT_BYTES_MAX = TLS_KEY_UPDATES_MAX * TLS_KEY_UPDATE_COST_BYTES,
};

/* ---- the peer's key updates ---- */

static void credit_add(struct tls *t, size_t len)
{
    t->credit_bytes = (uint32_t)KV_MIN(t->credit_bytes + len, (size_t)CREDIT_BYTES_MAX);
}

/* A key update costs far more CPU time than a record, and libssl accepts any number.
 * This callback cannot fail the call; wire_read() stops it at the next record. */
static void on_message(int is_sent, int version, int type, const void *data, size_t len,
                       SSL *ssl, void *unused)
{
    struct tls *t;

    (void)version;
    (void)unused;
    if (is_sent != 0 || type != SSL3_RT_HANDSHAKE || len == 0 ||
        *(const uint8_t *)data != SSL3_MT_KEY_UPDATE) {
        return;
    }
    t = SSL_get_app_data(ssl);
    if (t->credit_bytes >= TLS_KEY_UPDATE_COST_BYTES) {
        t->credit_bytes -= TLS_KEY_UPDATE_COST_BYTES;
        return;
    }
    (void)snprintf(
        t->why, sizeof t->why,
        "the peer sent too many TLS key updates; the limit is %d, plus one per %d "
        "bytes of traffic",
        TLS_KEY_UPDATES_MAX, TLS_KEY_UPDATE_COST_BYTES);
    t->error = KV_EDENIED;
}

/* ---- the BIO ---- */

static int wire_read(BIO *bio, char *to, size_t capacity, size_t *out_len)
{
    struct tls *t = BIO_get_data(bio);
    size_t len = t->in != NULL && t->error == 0 ? KV_MIN(capacity, t->in->len) : 0;

    BIO_clear_retry_flags(bio);
    *out_len = len;
    if (len == 0) {
        t->needs_input = true;
        BIO_set_retry_read(bio);
        return 0;
    }
    memcpy(to, t->in->data, len);
    credit_add(t, len);
    *t->in = kv_bytes(t->in->data + len, t->in->len - len);
    return 1;
}

static int wire_write(BIO *bio, const char *data, size_t len, size_t *out_len)
{
    struct tls *t = BIO_get_data(bio);

    BIO_clear_retry_flags(bio);
    buf_append(t->out, data, len);
    credit_add(t, len);
    t->sent_bytes += len;
    *out_len = t->out->error == 0 ? len : 0;
    return t->out->error == 0;
}

static long wire_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

/* ---- ClientHello callbacks ---- */

/* Returns the address of `protocol` in `list`, after its length byte, or NULL. */
static const uint8_t *alpn_find(struct kv_bytes list, const char *protocol)
{
    size_t len = strlen(protocol);

    for (size_t at = 0; at + len <= list.len; at += 1u + list.data[at]) {
        if (memcmp(list.data + at, protocol, len) == 0) {
            return list.data + at + 1;
        }
    }
    return NULL;
}

static int on_alpn(SSL *ssl, const uint8_t **out, uint8_t *out_len, const uint8_t *list,
                   unsigned len, void *unused)
{
    const struct tls *t = SSL_get_app_data(ssl);
    const char *protocol = t->role == TLS_SERVES_NODES  ? ALPN_PEER
                           : t->role == TLS_SERVES_HTTP ? ALPN_HTTP
                                                        : ALPN_CLIENT;
    const uint8_t *found = alpn_find(kv_bytes(list, len), protocol);

    (void)unused;
    if (found == NULL && t->role != TLS_SERVES_NODES) {
        found = alpn_find(kv_bytes(list, len), ALPN_HTTP);
    }
    if (found == NULL && t->role != TLS_SERVES_NODES) {
        found = alpn_find(kv_bytes(list, len), ALPN_HTTP_OLD);
    }
    if (found == NULL) {
        return SSL_TLSEXT_ERR_ALERT_FATAL;
    }
    *out = found;
    *out_len = found[-1];
    return SSL_TLSEXT_ERR_OK;
}

/* Reads the ALPN list early: on_alpn() runs after the certificate is selected. */
/* NOLINTNEXTLINE(readability-non-const-parameter) */
static int on_hello(SSL *ssl, int *alert, void *unused)
{
    struct tls *t = SSL_get_app_data(ssl);
    const uint8_t *list;
    size_t len;

    (void)alert;
    (void)unused;
    if (SSL_client_hello_get0_ext(ssl,
                                  TLSEXT_TYPE_application_layer_protocol_negotiation,
                                  &list, &len) == 1 &&
        len > 2) {
        struct kv_bytes protocols = kv_bytes(list + 2, len - 2);

        t->wants_node_cert = alpn_find(protocols, ALPN_NODE_CERT) != NULL;
        t->wants_root =
            t->wants_node_cert && alpn_find(protocols, ALPN_HAS_ROOT) == NULL;
    }
    return SSL_CLIENT_HELLO_SUCCESS;
}

static bool names_have(const STACK_OF(X509_NAME) * names, const X509 *cert)
{
    for (int i = 0; i < sk_X509_NAME_num(names); i++) {
        const X509_NAME *name = sk_X509_NAME_value(names, i);

        if (X509_NAME_cmp(name, X509_get_issuer_name(cert)) == 0 ||
            X509_NAME_cmp(name, X509_get_subject_name(cert)) == 0) {
            return true;
        }
    }
    return false;
}

/* False if the client lists its CAs (RFC 8446, section 4.2.4), and none of them is in
 * the chain of tls.crt. */
static bool may_trust_node(SSL *ssl)
{
    const STACK_OF(X509_NAME) *names = SSL_get0_peer_CA_list(ssl);
    bool may_trust =
        sk_X509_NAME_num(names) <= 0 || names_have(names, SSL_get_certificate(ssl));
    STACK_OF(X509) *chain = NULL;

    (void)SSL_get0_chain_certs(ssl, &chain);
    for (int i = 0; !may_trust && i < sk_X509_num(chain); i++) {
        may_trust = names_have(names, sk_X509_value(chain, i));
    }
    return may_trust;
}

static int on_cert_select(SSL *ssl, void *unused)
{
    struct tls *t = SSL_get_app_data(ssl);
    const struct tls_keypair *keypair = &t->context->public_keypair;
    const char *host = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);

    (void)unused;
    if (t->wants_root && t->context->root != NULL && !t->sends_root) {
        t->sends_root = true; /* This callback runs again after a HelloRetryRequest. */
        return SSL_add1_chain_cert(ssl, t->context->root) == 1;
    }
    if ((t->role != TLS_SERVES_CLIENTS && t->role != TLS_SERVES_HTTP) || host == NULL ||
        keypair->cert == NULL || !cert_is_for(keypair->cert, host) ||
        (t->wants_node_cert && may_trust_node(ssl))) {
        return 1;
    }
    SSL_certs_clear(ssl);
    return SSL_use_cert_and_key(ssl, keypair->cert, keypair->key, keypair->chain, 1);
}

/* ---- setup ---- */

bool tls_channels_prepare(struct tls_context *c)
{
    SSL_CTX_set_msg_callback(c->ssl, on_message);
    SSL_CTX_set_cert_verify_callback(c->ssl, tls_trust_verify, NULL);
    SSL_CTX_set_alpn_select_cb(c->ssl, on_alpn, NULL);
    SSL_CTX_set_client_hello_cb(c->ssl, on_hello, NULL);
    SSL_CTX_set_cert_cb(c->ssl, on_cert_select, NULL);
    c->wire = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "kvd");
    if (c->wire == NULL) {
        return false;
    }
    if (BIO_meth_set_read_ex(c->wire, wire_read) != 1) {
        return false;
    }
    if (BIO_meth_set_write_ex(c->wire, wire_write) != 1) {
        return false;
    }
    return BIO_meth_set_ctrl(c->wire, wire_control) == 1;
}

static bool offer(struct tls *t, const char *protocols)
{
    SSL_set_connect_state(t->ssl);
    return SSL_set_alpn_protos(t->ssl, (const uint8_t *)protocols,
                               (unsigned)strlen(protocols)) == 0;
}

static bool take_role(struct tls *t)
{
    static const char *const offers[] = {
        [TLS_TRUSTS_FILE] = ALPN_CLIENT ALPN_NODE_CERT ALPN_HAS_ROOT,
        [TLS_TRUSTS_HASH] = ALPN_CLIENT ALPN_NODE_CERT,
        [TLS_TRUSTS_SYSTEM] = ALPN_CLIENT,
    };
    int mode = SSL_VERIFY_PEER;

    if (t->role == TLS_SERVES_NODES) {
        mode |= SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
    }
    SSL_set_verify(t->ssl, mode, NULL);
    if ((t->role == TLS_SERVES_NODES || t->role == TLS_DIALS_NODE) &&
        SSL_set_min_proto_version(t->ssl, TLS1_3_VERSION) != 1) {
        return false;
    }
    if (t->role == TLS_DIALS_NODE) {
        return offer(t, ALPN_PEER);
    }
    if (t->role != TLS_IS_CLIENT) {
        SSL_set_accept_state(t->ssl);
        return true;
    }
    if (t->host[0] != '\0' && !cert_host_is_address(t->host) &&
        SSL_set_tlsext_host_name(t->ssl, t->host) != 1) {
        return false;
    }
    return offer(t, offers[t->context->trust]);
}

/* Returns the length of `host` without an IPv6 zone or trailing dot, which certificates
 * do not contain. An overlong host yields 0 and so matches no certificate. */
static size_t host_len(const char *host)
{
    size_t len = strcspn(host, "%");

    if (len > 0 && host[len - 1] == '.') {
        len--;
    }
    return len < TLS_HOST_BYTES ? len : 0;
}

/* Creates t->ssl over the custom BIO. After a failure, tls_destroy() frees it. */
static bool ssl_make(struct tls *t)
{
    BIO *bio;

    t->ssl = SSL_new(t->context->ssl);
    if (t->ssl == NULL) {
        return false;
    }
    bio = BIO_new(t->context->wire);
    if (bio == NULL) {
        return false;
    }
    BIO_set_data(bio, t);
    BIO_set_init(bio, 1);
    SSL_set_bio(t->ssl, bio, bio);
    if (SSL_set_app_data(t->ssl, t) != 1) {
        return false;
    }
    return take_role(t);
}

int tls_new(struct tls_context *c, enum tls_role role, const char *host,
            struct tls **out)
{
    size_t len = host != NULL ? host_len(host) : 0;
    struct tls *t = kv_mem_zalloc(sizeof *t + len + 1);

    KV_ASSERT((role == TLS_IS_CLIENT) == (host != NULL));
    KV_ASSERT(role == TLS_IS_CLIENT || c->info.own.kind == TLS_NODE);
    if (t == NULL) {
        return KV_ENOMEM;
    }
    if (len > 0) {
        memcpy(t->host, host, len);
    }
    t->role = role;
    t->credit_bytes = CREDIT_BYTES_MAX;
    t->context = c;
    c->refs++;
    if (!ssl_make(t)) {
        ERR_clear_error();
        tls_destroy(t);
        return KV_ENOMEM;
    }
    *out = t;
    return 0;
}

void tls_destroy(struct tls *t)
{
    if (t == NULL) {
        return;
    }
    SSL_free(t->ssl);
    X509_free(t->authority);
    tls_context_free(t->context);
    kv_mem_free(t);
}

/* ---- handshake and records ---- */

static void call_begin(struct tls *t, struct kv_bytes *io_in, struct buf *out)
{
    t->in = io_in;
    t->out = out;
    t->needs_input = false;
}

/* Classifies a failed libssl call. Avoids SSL_get_error(), which is misled by errors
 * that other code has left in this thread's error queue. */
static int call_failed(struct tls *t)
{
    if (t->out->error != 0) {
        t->error = KV_ENOMEM;
    } else if (t->needs_input) {
        return t->error != 0 ? t->error : KV_EAGAIN;
    } else if (SSL_is_init_finished(t->ssl) == 1 &&
               (SSL_get_shutdown(t->ssl) & SSL_RECEIVED_SHUTDOWN) != 0) {
        t->error = KV_ECLOSED;
    } else {
        t->error = KV_EDENIED;
        tls_trust_explain(t);
    }
    ERR_clear_error();
    return t->error;
}

int tls_handshake(struct tls *t, struct kv_bytes *io_in, struct buf *out)
{
    bool dials = t->role == TLS_IS_CLIENT || t->role == TLS_DIALS_NODE;
    size_t capacity = dials ? SIZE_MAX : TLS_HANDSHAKE_BYTES_MAX - t->handshake_bytes;
    size_t len = KV_MIN(io_in->len, capacity);
    struct kv_bytes piece = kv_bytes(io_in->data, len);
    int rc = 0;

    if (t->error != 0) {
        return t->error;
    }
    call_begin(t, &piece, out);
    if (SSL_do_handshake(t->ssl) != 1) {
        rc = call_failed(t);
    }
    t->in = NULL;
    if (len > piece.len) {
        t->handshake_bytes += len - piece.len;
        *io_in = kv_bytes(piece.data, io_in->len - (len - piece.len));
    }
    if (rc == KV_EAGAIN && len == capacity) {
        (void)snprintf(t->why, sizeof t->why,
                       "the peer's handshake is longer than %d bytes",
                       TLS_HANDSHAKE_BYTES_MAX);
        rc = t->error = KV_EDENIED;
    }
    return rc;
}

void tls_prefetch(const struct tls *t)
{
    kv_prefetch(t, offsetof(struct tls, handshake_bytes));
}

size_t tls_sealed_bytes(size_t len)
{
    return len + (len / RECORD_BYTES_MIN + 1) * RECORD_ADDS_BYTES + KEY_UPDATE_BYTES;
}

/* Schedules a key update for the next write if the sending key is at its limit. */
static bool key_update_if_due(struct tls *t)
{
    if (t->sent_bytes / 1024 < step_size(KEY_KIB_MAX) ||
        SSL_version(t->ssl) < TLS1_3_VERSION) {
        return true;
    }
    t->sent_bytes = 0;
    return SSL_key_update(t->ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1;
}

int tls_seal(struct tls *t, struct kv_bytes plain, struct buf *out)
{
    size_t len;

    /* A peer that has sent close_notify may still read. */
    if (t->error != 0 && t->error != KV_ECLOSED) {
        return t->error;
    }
    if ((SSL_get_shutdown(t->ssl) & SSL_SENT_SHUTDOWN) != 0) {
        return KV_ECLOSED;
    }
    call_begin(t, NULL, out);
    if (plain.len == 0) {
        return 0;
    }
    if (!key_update_if_due(t)) {
        goto failed;
    }
    if (SSL_write_ex(t->ssl, plain.data, plain.len, &len) != 1) {
        goto failed;
    }
    return 0;
failed:
    t->needs_input = false;
    return call_failed(t);
}

int tls_open(struct tls *t, struct kv_bytes *io_in, uint8_t *to, size_t capacity,
             size_t *out_len, struct buf *out)
{
    size_t len = 0, more;

    KV_ASSERT(capacity > 0);
    call_begin(t, io_in, out);
    while (t->error == 0 && len < capacity &&
           (io_in->len > 0 || SSL_pending(t->ssl) > 0)) {
        if (SSL_read_ex(t->ssl, to + len, capacity - len, &more) == 1) {
            len += more;
        } else if (call_failed(t) == KV_EAGAIN) {
            break;
        }
    }
    t->in = NULL;
    *out_len = len;
    return len > 0 ? 0 : t->error;
}

void tls_shutdown(struct tls *t, struct buf *out)
{
    if (t->error != 0 && t->error != KV_ECLOSED) {
        return;
    }
    if (SSL_is_init_finished(t->ssl) != 1 ||
        (SSL_get_shutdown(t->ssl) & SSL_SENT_SHUTDOWN) != 0) {
        return;
    }
    call_begin(t, NULL, out);
    if (SSL_shutdown(t->ssl) < 0) {
        ERR_clear_error();
    }
}

struct kv_bytes tls_refusal(void)
{
    static const uint8_t alert[] = {SSL3_RT_ALERT,           3, 3, 0, 2, SSL3_AL_FATAL,
                                    SSL_AD_HANDSHAKE_FAILURE};

    return kv_bytes(alert, sizeof alert);
}

/* ---- accessors ---- */

const char *tls_why(const struct tls *t)
{
    return t->why;
}

const struct tls_name *tls_peer(const struct tls *t)
{
    return &t->peer;
}

const uint8_t *tls_peer_authority(const struct tls *t)
{
    return t->authority != NULL ? t->authority_hash : NULL;
}

bool tls_peer_authority_pem(const struct tls *t, struct buf *out)
{
    bool is_known;
    BIO *bio;

    if (t->authority == NULL) {
        return false;
    }
    bio = BIO_new(BIO_s_mem());
    if (bio == NULL) {
        return false;
    }
    is_known = PEM_write_bio_X509(bio, t->authority) == 1;
    if (is_known) {
        char *text;
        long len = BIO_get_mem_data(bio, &text);

        buf_append(out, text, (size_t)len);
    }
    BIO_free(bio);
    return is_known && out->error == 0;
}
