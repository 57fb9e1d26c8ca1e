/* common/tls/tls_internal.h - state shared by context.c, channel.c and trust.c.
 *
 * Threads:  one owner at a time. */
#ifndef KV_COMMON_TLS_TLS_INTERNAL_H
#define KV_COMMON_TLS_TLS_INTERNAL_H

#include <openssl/ssl.h>

#include "common/tls/cert.h"
#include "common/tls/channel.h"

enum {
    TLS_HOST_BYTES = 256,
    /* The peer may send this many key updates at once, and one more for each
     * TLS_KEY_UPDATE_COST_BYTES of traffic in either direction. */
    TLS_KEY_UPDATES_MAX = 32,
    TLS_KEY_UPDATE_COST_BYTES = 1024,
};

enum tls_trust {
    TLS_TRUSTS_FILE,
    TLS_TRUSTS_HASH,
    TLS_TRUSTS_SYSTEM,
};

/* A certificate with its intermediate CAs and its private key. */
struct tls_keypair {
    X509 *cert; /* NULL if absent. */
    STACK_OF(X509) * chain;
    EVP_PKEY *key;
};

struct tls_context {
    uint32_t refs; /* The creator and each channel hold one reference. */
    SSL_CTX *ssl;
    BIO_METHOD *wire;
    enum tls_trust trust;
    uint8_t ca_hash[TLS_HASH_BYTES]; /* TLS_TRUSTS_HASH */
    X509 *root; /* Our self-signed root; sent only to clients that lack it. */
    struct tls_keypair public_keypair;
    struct tls_info info;
};

struct tls {
    struct tls_context *context;
    SSL *ssl;
    enum tls_role role;
    int error;             /* Sticky: later calls return it. */
    uint64_t sent_bytes;   /* Since the last key update that this side scheduled. */
    uint32_t credit_bytes; /* The allowance for the peer's key updates. */

    /* Valid during one call: */
    struct kv_bytes *in;
    struct buf *out;
    bool needs_input; /* libssl has consumed `in` and needs more. */

    size_t handshake_bytes; /* Consumed by tls_handshake(). */
    bool wants_node_cert;   /* The client was given a CA or its hash. */
    bool wants_root;        /* The client has only the hash. */
    bool sends_root;
    struct tls_name peer;
    X509 *authority; /* The CA that verified the peer, or NULL. */
    uint8_t authority_hash[TLS_HASH_BYTES];
    char why[TLS_WHY_BYTES];
    char host[]; /* Empty except for TLS_IS_CLIENT. */
};

/* Installs the BIO method and callbacks of a new context. False if out of memory. */
KV_MUST_CHECK bool tls_channels_prepare(struct tls_context *c);

/* The certificate verification callback for libssl. */
int tls_trust_verify(X509_STORE_CTX *store, void *unused);
/* Fills t->why from OpenSSL's error queue, unless verification has already set it. */
void tls_trust_explain(struct tls *t);

#endif
