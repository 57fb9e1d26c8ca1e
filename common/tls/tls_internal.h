/* common/tls/tls_internal.h - what context.c, channel.c and trust.c share. Private to
 * tls/.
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

/* A certificate, what stands between it and an authority, and its key. */
struct tls_face {
    X509 *cert; /* NULL: there is none. */
    STACK_OF(X509) * chain;
    EVP_PKEY *key;
};

struct tls_context {
    uint32_t holders; /* Its maker and its channels. */
    SSL_CTX *ssl;
    BIO_METHOD *wire;
    enum tls_trust trust;
    uint8_t ca_hash[TLS_HASH_BYTES]; /* TLS_TRUSTS_HASH */
    X509 *root; /* Ends our chain and signs itself: it is shown only on demand. */
    struct tls_face public_face;
    struct tls_info diag;
};

struct tls {
    struct tls_context *context;
    SSL *ssl;
    enum tls_role role;
    int error;             /* Once it is not 0, every call returns it. */
    uint64_t sent_bytes;   /* Since the last key update that this side scheduled. */
    uint32_t credit_bytes; /* Pays for the peer's key updates. */

    /* During a call: */
    struct kv_bytes *in;
    struct buf *out;
    bool is_dry; /* OpenSSL wanted more than `in` had. */

    size_t shaken_bytes;  /* Taken by tls_handshake(). */
    bool wants_node_face; /* A client that knows the cluster's authority, */
    bool wants_root;      /* and lacks its certificate. */
    bool shows_root;
    struct tls_name peer;
    X509 *authority; /* It has vouched for the other side; or NULL. */
    uint8_t authority_hash[TLS_HASH_BYTES];
    char why[TLS_WHY_BYTES];
    char host[]; /* TLS_IS_CLIENT; else "". */
};

/* channel.c: gives a new context its BIO and its callbacks. False: no memory. */
KV_MUST_CHECK bool tls_channels_prepare(struct tls_context *c);

/* trust.c: OpenSSL's question whether the other side's chain counts. */
int tls_trust_judge(X509_STORE_CTX *store, void *unused);
/* Fills t->why from OpenSSL's errors, unless the judge has. */
void tls_trust_explain(struct tls *t);

#endif
