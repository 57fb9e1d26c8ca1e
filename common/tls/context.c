/* common/tls/context.c - loads certificate files and checks their consistency. */
#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/tls/tls_internal.h"
#include "common/tls/pem.h"

enum {
    SECURITY_LEVEL_MIN = 2, /* 112 bits: RSA of at least 2048 bits, no SHA-1. */
    CIPHER_NAMES_BYTES = 4096,
    CA_NAMES_BYTES_MAX = TLS_HANDSHAKE_BYTES_MAX / 4,
};

/* The state of one tls_context_new() call. */
struct load {
    const struct tls_source *source;
    struct tls_context *context;
    struct tls_keypair own;
    const X509 *anchor; /* The last of own.chain, if that is in ca.crt; else NULL. */
    char *why;
};

KV_PRINTF(2, 3) static int wrong(struct load *l, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(l->why, TLS_WHY_BYTES, format, args);
    va_end(args);
    return KV_EINVAL;
}

/* ---- files ---- */

static const char *path_of(const char *dir, const char *name, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/%s", dir, name);
    return out;
}

static bool file_exists(const char *dir, const char *name)
{
    char path[PATH_MAX];

    return access(path_of(dir, name, path), F_OK) == 0 || errno != ENOENT;
}

/* Translates the result of reading a file with pem.h. */
static int read_result(struct load *l, const char *name, int rc)
{
    if (rc == KV_EIO && l->source->node != 0 && !file_exists(l->source->dir, name)) {
        return wrong(l,
                     "%s is missing; copy the directory node%u created by kvctl "
                     "cert create",
                     name, l->source->node);
    }
    return rc == KV_EIO ? KV_EINVAL : rc;
}

static int key_read(struct load *l, const char *name, EVP_PKEY **out)
{
    char path[PATH_MAX];
    struct stat st;
    int rc;

    if (stat(path_of(l->source->dir, name, path), &st) == 0 &&
        (st.st_mode & S_IROTH) != 0) {
        l->context->info.is_key_readable = true;
    }
    rc = pem_key_read(path, name, out, l->why);
    return read_result(l, name, rc);
}

static void keypair_close(struct tls_keypair *keypair)
{
    X509_free(keypair->cert);
    sk_X509_pop_free(keypair->chain, X509_free);
    EVP_PKEY_free(keypair->key);
}

static int keypair_read(struct load *l, const char *cert_file, const char *key_file,
                        struct tls_keypair *keypair)
{
    char path[PATH_MAX];
    int rc = pem_chain_read(path_of(l->source->dir, cert_file, path), cert_file,
                            &keypair->chain, l->why);

    rc = read_result(l, cert_file, rc);
    if (rc == 0) {
        keypair->cert = sk_X509_shift(keypair->chain);
        rc = key_read(l, key_file, &keypair->key);
    }
    if (rc == 0 && X509_check_private_key(keypair->cert, keypair->key) != 1) {
        rc = wrong(l, "%s does not match %s; copy both files again", key_file,
                   cert_file);
    }
    if (rc == 0 && EVP_PKEY_get_security_bits(keypair->key) < 112) {
        rc = wrong(l, "%s is too weak; use P-256, or RSA with at least 2048 bits",
                   key_file);
    }
    return rc;
}

/* ---- expiry ---- */

/* Finds the earliest expiry of a certificate and its intermediate CAs, and how long
 * before that the first warning is due. Ignores the root, because the peer uses its own
 * copy. */
static void keypair_expiry(const struct tls_keypair *keypair, const X509 *anchor,
                           uint64_t *out_until_ms, uint64_t *out_warn_ms)
{
    struct cert_expiry expiry = cert_expiry_of(keypair->cert);

    for (int i = 0; i < sk_X509_num(keypair->chain); i++) {
        X509 *cert = sk_X509_value(keypair->chain, i);

        if (cert != anchor && X509_self_signed(cert, 0) != 1) {
            cert_expiry_add(&expiry, cert, keypair->cert);
        }
    }
    *out_until_ms = expiry.until_ms;
    *out_warn_ms = expiry.warn_ms;
}

static void own_expiry(struct load *l)
{
    struct tls_info *info = &l->context->info;

    keypair_expiry(&l->own, l->anchor, &info->own.until_ms, &info->warnings.own_ms);
    info->warnings.is_intermediate_first =
        info->own.until_ms < cert_until_ms(l->own.cert);
    if (l->anchor != NULL) {
        info->warnings.authority_ms = cert_warn_ms(l->anchor, l->own.cert);
    }
}

/* ---- trusted CAs ---- */

static int authority_add(struct load *l, const char *name, X509 *cert)
{
    struct tls_info *info = &l->context->info;
    struct tls_authority one = {.until_ms = cert_until_ms(cert)};

    if (l->source->node != 0 && X509_check_ca(cert) != 1) {
        return wrong(
            l, "%s contains a certificate that is not a CA; copy the file again", name);
    }
    if (!cert_key_hash(cert, one.hash)) {
        return KV_ENOMEM;
    }
    if (X509_STORE_add_cert(SSL_CTX_get_cert_store(l->context->ssl), cert) != 1) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < info->authorities_count; i++) {
        if (memcmp(info->authorities[i].hash, one.hash, sizeof one.hash) == 0) {
            info->authorities[i].until_ms =
                KV_MAX(info->authorities[i].until_ms, one.until_ms);
            return 0;
        }
    }
    if (info->authorities_count < TLS_AUTHORITIES_MAX) {
        info->authorities[info->authorities_count++] = one;
    } else if (l->source->node != 0) {
        return wrong(l,
                     "%s contains more than %d CAs, and each could issue a root "
                     "login; keep only this cluster's CA",
                     name, TLS_AUTHORITIES_MAX);
    }
    return 0;
}

/* A client sends the names of its CAs, so that a node can choose between tls.crt and
 * public.crt. A node sends them so that a client does not offer a certificate for
 * another service. None are sent if they would take too much of the handshake. */
static int authorities_announce(struct load *l, STACK_OF(X509) * certs)
{
    long bytes = 0;

    for (int i = 0; i < sk_X509_num(certs); i++) {
        bytes += i2d_X509_NAME(X509_get_subject_name(sk_X509_value(certs, i)), NULL);
    }
    for (int i = 0; bytes <= CA_NAMES_BYTES_MAX && i < sk_X509_num(certs); i++) {
        X509 *cert = sk_X509_value(certs, i);
        int result;

        if (l->source->node != 0) {
            result = SSL_CTX_add_client_CA(l->context->ssl, cert);
        } else {
            result = SSL_CTX_add1_to_CA_list(l->context->ssl, cert);
        }
        if (result != 1) {
            return KV_ENOMEM;
        }
    }
    return 0;
}

static int authorities_read(struct load *l, const char *path, const char *name)
{
    STACK_OF(X509) *certs = NULL;
    int rc = pem_certs_read(path, name, &certs, l->why);

    rc = read_result(l, name, rc);
    for (int i = 0; rc == 0 && i < sk_X509_num(certs); i++) {
        rc = authority_add(l, name, sk_X509_value(certs, i));
    }
    if (rc == 0) {
        rc = authorities_announce(l, certs);
    }
    sk_X509_pop_free(certs, X509_free);
    l->context->trust = TLS_TRUSTS_FILE;
    return rc;
}

static int authorities_load(struct load *l)
{
    const struct tls_source *s = l->source;
    char path[PATH_MAX];

    if (s->node != 0 || (s->dir != NULL && file_exists(s->dir, "ca.crt"))) {
        return authorities_read(l, path_of(s->dir, "ca.crt", path), "ca.crt");
    }
    if (s->ca_file != NULL) {
        return authorities_read(l, s->ca_file, s->ca_file);
    }
    if (s->ca_hash != NULL) {
        l->context->trust = TLS_TRUSTS_HASH;
        memcpy(l->context->ca_hash, s->ca_hash, TLS_HASH_BYTES);
        return 0;
    }
    l->context->trust = TLS_TRUSTS_SYSTEM;
    if (SSL_CTX_set_default_verify_paths(l->context->ssl) != 1) {
        return KV_ENOMEM;
    }
    return 0;
}

/* ---- own certificates ---- */

/* Records which CA signed tls.crt, and adopts the verified chain for handshakes. */
static int chain_adopt(struct load *l, X509_STORE_CTX *store)
{
    struct tls_info *info = &l->context->info;
    STACK_OF(X509) *chain = X509_STORE_CTX_get1_chain(store);
    uint8_t hash[TLS_HASH_BYTES];

    if (chain == NULL ||
        !cert_key_hash(sk_X509_value(chain, sk_X509_num(chain) - 1), hash)) {
        sk_X509_pop_free(chain, X509_free);
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < info->authorities_count; i++) {
        info->authorities[i].signs_own =
            memcmp(info->authorities[i].hash, hash, sizeof hash) == 0;
        if (info->authorities[i].signs_own) {
            info->authorities[i].until_ms =
                cert_chain_until_ms(chain, sk_X509_num(chain) - 1);
        }
    }
    X509_free(sk_X509_shift(chain));
    sk_X509_pop_free(l->own.chain, X509_free);
    l->own.chain = chain;
    l->anchor = sk_X509_value(chain, sk_X509_num(chain) - 1);
    return 0;
}

static int chain_refuse(struct load *l, const X509_STORE_CTX *store)
{
    int code = X509_STORE_CTX_get_error(store);
    char issuer[CERT_ISSUER_BYTES];

    if (code == X509_V_ERR_INVALID_PURPOSE) {
        return wrong(l, "tls.crt must be for both server and client use; issue it with "
                        "the extended key usages serverAuth and clientAuth, as kvctl "
                        "cert node does");
    }
    if (code == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY) {
        cert_issuer(X509_STORE_CTX_get_current_cert(store), issuer);
        return wrong(l,
                     "tls.crt needs the certificate of its issuer, %s. If that is an "
                     "intermediate CA, append it: cat intermediate.crt >> tls.crt. "
                     "Otherwise add it to ca.crt",
                     issuer);
    }
    return wrong(l,
                 "tls.crt cannot be verified against ca.crt (%s); copy the "
                 "whole directory again",
                 X509_verify_cert_error_string(code));
}

/* Verifies tls.crt, preferring issuers that are valid at at_ms. Returns NULL if memory
 * is short; otherwise the caller frees the result. */
static X509_STORE_CTX *chain_verify(struct load *l, int purpose, uint64_t at_ms,
                                    bool *out_is_valid)
{
    X509_STORE_CTX *store = X509_STORE_CTX_new();

    if (store == NULL) {
        return NULL;
    }
    if (X509_STORE_CTX_init(store, SSL_CTX_get_cert_store(l->context->ssl), l->own.cert,
                            l->own.chain) != 1) {
        goto failed;
    }
    if (X509_STORE_CTX_set_purpose(store, purpose) != 1) {
        goto failed;
    }
    X509_STORE_CTX_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    X509_STORE_CTX_set_time(store, 0, (time_t)(at_ms / MS_PER_S));
    X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(store),
                                     SSL_CTX_get_security_level(l->context->ssl));
    cert_verify_at_any_time(store);
    *out_is_valid = X509_verify_cert(store) == 1;
    return store;
failed:
    X509_STORE_CTX_free(store);
    return NULL;
}

static bool issuers_have_begun(STACK_OF(X509) * chain)
{
    for (int i = 1; i < sk_X509_num(chain); i++) {
        if (cert_from_ms(sk_X509_value(chain, i)) > cert_now_ms() + TLS_EARLY_MS) {
            return false;
        }
    }
    return true;
}

/* A CA certificate and its renewal may both be valid. The chain is kept until the next
 * reload, so choose the one that expires last. Takes ownership of `store` and returns
 * it or a replacement. */
static X509_STORE_CTX *chain_prefer_renewed(struct load *l, int purpose,
                                            X509_STORE_CTX *store)
{
    for (;;) {
        uint64_t until_ms = cert_chain_until_ms(X509_STORE_CTX_get0_chain(store), 1);
        bool is_valid = false;
        X509_STORE_CTX *later;

        if (until_ms == UINT64_MAX) {
            return store; /* The chain has no issuer. */
        }
        later = chain_verify(l, purpose, until_ms + MS_PER_S, &is_valid);
        if (!is_valid || !issuers_have_begun(X509_STORE_CTX_get0_chain(later)) ||
            cert_chain_until_ms(X509_STORE_CTX_get0_chain(later), 1) <= until_ms) {
            X509_STORE_CTX_free(later);
            return store;
        }
        X509_STORE_CTX_free(store);
        store = later;
    }
}

static int chain_check(struct load *l, int purpose)
{
    bool is_valid = false;
    X509_STORE_CTX *store = chain_verify(l, purpose, cert_now_ms(), &is_valid);
    int rc = 0;

    if (store == NULL) {
        return KV_ENOMEM;
    }
    if (is_valid) {
        store = chain_prefer_renewed(l, purpose, store);
        rc = chain_adopt(l, store);
    } else if (l->source->node != 0) { /* A client's chain is verified by the node. */
        rc = chain_refuse(l, store);
    }
    X509_STORE_CTX_free(store);
    return rc;
}

static int name_check(struct load *l)
{
    struct tls_name *own = &l->context->info.own;
    const char *what = cert_name(l->own.cert, own);
    uint32_t node = l->source->node;
    char uri[TLS_URI_BYTES];

    if (what != NULL) {
        return wrong(l, "tls.crt %s; issue a new one with kvctl cert", what);
    }
    if (node != 0 && own->kind != TLS_NODE) {
        tls_name_print(own, uri);
        return wrong(l,
                     "tls.crt identifies %s, not a node; copy the directory of node %u",
                     uri, node);
    }
    if (node != 0 && own->node != node) {
        return wrong(l,
                     "tls.crt identifies node %u, but --id is %u; copy the "
                     "directory of node %u",
                     own->node, node, node);
    }
    return 0;
}

/* Removes a self-signed root from the chain, because parsing certificates dominates
 * handshake cost. Only clients that pin the CA by hash need the root. */
static void root_detach(struct load *l)
{
    X509 *last = sk_X509_value(l->own.chain, sk_X509_num(l->own.chain) - 1);

    if (last != NULL && X509_self_signed(last, 0) == 1) {
        l->context->root = sk_X509_pop(l->own.chain);
    }
}

static int own_load(struct load *l)
{
    int rc = keypair_read(l, "tls.crt", "tls.key", &l->own);

    if (rc == 0) {
        rc = name_check(l);
    }
    if (rc == 0) {
        rc = chain_check(l, X509_PURPOSE_SSL_CLIENT);
    }
    if (rc == 0 && l->source->node != 0) {
        rc = chain_check(l, X509_PURPOSE_SSL_SERVER);
    }
    if (rc == 0) {
        own_expiry(l);
    }
    root_detach(l);
    if (rc == 0 && SSL_CTX_use_cert_and_key(l->context->ssl, l->own.cert, l->own.key,
                                            l->own.chain, 1) != 1) {
        const char *reason = ERR_reason_error_string(ERR_peek_last_error());

        rc = wrong(l, "tls.crt cannot be used (%s); issue a new one with kvctl cert",
                   reason != NULL ? reason : "rejected by OpenSSL");
    }
    return rc;
}

static int keypairs_load(struct load *l)
{
    const struct tls_source *s = l->source;
    struct tls_context *c = l->context;
    int rc = 0;

    if (s->node != 0 || file_exists(s->dir, "tls.crt") ||
        file_exists(s->dir, "tls.key")) {
        rc = own_load(l);
    }
    if (rc != 0 || s->node == 0) {
        return rc;
    }
    if (file_exists(s->dir, "public.crt") != file_exists(s->dir, "public.key")) {
        return wrong(l, "only one of public.crt and public.key exists; copy the other");
    }
    if (file_exists(s->dir, "public.crt")) {
        rc = keypair_read(l, "public.crt", "public.key", &c->public_keypair);
        if (rc == 0) {
            keypair_expiry(&c->public_keypair, NULL, &c->info.public_until_ms,
                           &c->info.warnings.public_ms);
        }
    }
    return rc;
}

/* ---- setup ---- */

/* Keeps those of the system's TLS 1.2 cipher suites that use ECDHE and an AEAD. If
 * there are none, TLS 1.2 is disabled. */
static bool ciphers_restrict(SSL_CTX *ssl)
{
    const STACK_OF(SSL_CIPHER) *all = SSL_CTX_get_ciphers(ssl);
    char names[CIPHER_NAMES_BYTES] = "";
    size_t len = 0;

    for (int i = 0; i < sk_SSL_CIPHER_num(all) && len < sizeof names; i++) {
        const SSL_CIPHER *suite = sk_SSL_CIPHER_value(all, i);

        if (SSL_CIPHER_get_kx_nid(suite) == NID_kx_ecdhe &&
            SSL_CIPHER_is_aead(suite) == 1) {
            len += (size_t)snprintf(names + len, sizeof names - len,
                                    "%s:", SSL_CIPHER_get_name(suite));
        }
    }
    if (len == 0) {
        return SSL_CTX_set_min_proto_version(ssl, TLS1_3_VERSION) == 1;
    }
    return SSL_CTX_set_cipher_list(ssl, names) == 1;
}

/* A new SSL_CTX has the system's policy, `system_default` in openssl.cnf. kvd only
 * tightens it, and leaves groups and TLS 1.3 cipher suites alone. */
static bool policy_tighten(SSL_CTX *ssl)
{
    if (SSL_CTX_get_security_level(ssl) < SECURITY_LEVEL_MIN) {
        SSL_CTX_set_security_level(ssl, SECURITY_LEVEL_MIN);
    }
    if (SSL_CTX_get_min_proto_version(ssl) < TLS1_2_VERSION &&
        SSL_CTX_set_min_proto_version(ssl, TLS1_2_VERSION) != 1) {
        return false;
    }
    return ciphers_restrict(ssl);
}

/* Disables tickets and the session cache, because resumption skips certificate checks.
 * Without RELEASE_BUFFERS an idle connection takes three times the memory. Records are
 * not padded, because tls_sealed_bytes() must bound their size. */
static bool settings_make(SSL_CTX *ssl)
{
    (void)SSL_CTX_set_options(ssl, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION |
                                       SSL_OP_NO_COMPRESSION |
                                       SSL_OP_CIPHER_SERVER_PREFERENCE);
#ifdef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
    /* Since OpenSSL 3.2 a compressed chain could exceed TLS_HANDSHAKE_BYTES_MAX. */
    (void)SSL_CTX_set_options(ssl, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION |
                                       SSL_OP_NO_TX_CERTIFICATE_COMPRESSION);
#endif
    (void)SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN |
                                    SSL_MODE_AUTO_RETRY);
    (void)SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    if (SSL_CTX_set_num_tickets(ssl, 0) != 1) {
        return false;
    }
    if (SSL_CTX_set_block_padding(ssl, 0) != 1) {
        return false;
    }
    return policy_tighten(ssl);
}

static int load(struct load *l)
{
    const char *dir = l->source->dir;
    struct stat st;
    int rc;

    if (dir != NULL && (stat(dir, &st) != 0 || !S_ISDIR(st.st_mode))) {
        return wrong(l, "the directory does not exist or is not accessible; create "
                        "it with: kvctl cert create");
    }
    l->context->ssl = SSL_CTX_new(TLS_method());
#ifdef SSL_R_ERROR_IN_SYSTEM_DEFAULT_CONFIG /* Since OpenSSL 3.4. */
    if (l->context->ssl == NULL &&
        ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_ERROR_IN_SYSTEM_DEFAULT_CONFIG) {
        return wrong(l, "OpenSSL rejects the system's TLS policy; correct "
                        "system_default in openssl.cnf");
    }
#endif
    if (l->context->ssl == NULL && ERR_GET_LIB(ERR_peek_last_error()) == ERR_LIB_CONF) {
        return wrong(l, "OpenSSL rejects its configuration file; correct openssl.cnf, "
                        "or unset OPENSSL_CONF");
    }
    if (l->context->ssl == NULL || !settings_make(l->context->ssl)) {
        return KV_ENOMEM;
    }
    rc = authorities_load(l);
    if (rc == 0 && dir != NULL) {
        rc = keypairs_load(l);
    }
    if (rc == 0 && !tls_channels_prepare(l->context)) {
        rc = KV_ENOMEM;
    }
    return rc;
}

int tls_context_new(const struct tls_source *source, struct tls_context **out,
                    char why[TLS_WHY_BYTES])
{
    struct load l = {.source = source, .why = why};
    int rc = KV_ENOMEM;

    KV_ASSERT(source->node == 0 || source->dir != NULL);
    why[0] = '\0';
    l.context = kv_mem_zalloc(sizeof *l.context);
    if (l.context != NULL) {
        l.context->refs = 1;
        rc = load(&l);
    }
    keypair_close(&l.own);
    ERR_clear_error();
    if (rc != 0) {
        if (rc == KV_ENOMEM) {
            (void)wrong(&l, "out of memory while loading certificates");
        }
        tls_context_free(l.context);
        return rc;
    }
    *out = l.context;
    return 0;
}

void tls_context_free(struct tls_context *c)
{
    if (c == NULL || --c->refs > 0) {
        return;
    }
    SSL_CTX_free(c->ssl);
    BIO_meth_free(c->wire);
    X509_free(c->root);
    keypair_close(&c->public_keypair);
    kv_mem_free(c);
}

const struct tls_info *tls_context_info(const struct tls_context *c)
{
    return &c->info;
}
