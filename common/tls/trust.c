/* common/tls/trust.c - verifies the peer's certificate and explains TLS failures. */
#include <stdarg.h>
#include <stdio.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "common/tls/tls_internal.h"

static bool is_between_nodes(const struct tls *t)
{
    return t->role == TLS_SERVES_NODES || t->role == TLS_DIALS_NODE;
}

/* Sets t->why and returns `code`, which selects the alert. kvctl matches the prefix
 * "the certificate of ". */
KV_PRINTF(3, 4) static int refuse(struct tls *t, int code, const char *format, ...)
{
    va_list args;
    int len;

    if (t->role == TLS_IS_CLIENT) {
        len = snprintf(t->why, sizeof t->why, "the certificate of %.100s ", t->host);
    } else {
        len = snprintf(t->why, sizeof t->why, "the peer's certificate ");
    }
    va_start(args, format);
    (void)vsnprintf(t->why + len, sizeof t->why - (size_t)len, format, args);
    va_end(args);
    return code;
}

static int refuse_chain(struct tls *t, int code)
{
    switch (code) {
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        break;
    default:
        return refuse(t, code == X509_V_OK ? X509_V_ERR_UNSPECIFIED : code,
                      "is invalid: %s", X509_verify_cert_error_string(code));
    }
    code = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
    if (t->context->trust == TLS_TRUSTS_SYSTEM) {
        return refuse(t, code,
                      "is not signed by a system CA; give the cluster's CA with "
                      "kvds://HOST:PORT/?ca=FILE. If an intermediate CA issued it, the "
                      "node's file must include that CA's certificate");
    }
    if (t->context->trust == TLS_TRUSTS_HASH) {
        return refuse(t, code,
                      "is not signed by the CA in ca=: this is another cluster, or its "
                      "CA was rotated; get the cluster's current URL");
    }
    return refuse(t, code,
                  "is not signed by a CA in ca.crt: it is from another cluster, or "
                  "one side has an old ca.crt. If an intermediate CA issued it, its "
                  "file must include that CA's certificate");
}

/* Trusts the certificate in the node's chain whose key has the pinned hash. Whatever
 * its other fields contain, the node's certificate must then be signed with that
 * key. */
static bool trust_by_hash(const struct tls *t, X509_STORE_CTX *store,
                          STACK_OF(X509) * trusted)
{
    STACK_OF(X509) *sent = X509_STORE_CTX_get0_untrusted(store);

    for (int i = 1; i < sk_X509_num(sent); i++) {
        X509 *cert = sk_X509_value(sent, i);
        uint8_t hash[TLS_HASH_BYTES];

        if (cert_key_hash(cert, hash) &&
            memcmp(hash, t->context->ca_hash, sizeof hash) == 0) {
            X509_STORE_CTX_set0_trusted_stack(store, trusted);
            X509_STORE_CTX_set_flags(store, X509_V_FLAG_CHECK_SS_SIGNATURE);
            return sk_X509_push(trusted, cert) > 0;
        }
    }
    return false;
}

static int verify_chain(struct tls *t, X509_STORE_CTX *store)
{
    STACK_OF(X509) *trusted = NULL;
    int code = X509_V_OK;

    if (t->context->trust != TLS_TRUSTS_SYSTEM) {
        X509_STORE_CTX_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
        cert_verify_at_any_time(store); /* verify_dates() checks the dates. */
    }
    if (t->context->trust == TLS_TRUSTS_HASH) {
        trusted = sk_X509_new_null();
        if (trusted == NULL || !trust_by_hash(t, store, trusted)) {
            code = refuse_chain(t, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY);
        }
    }
    if (code == X509_V_OK && X509_verify_cert(store) != 1) {
        code = refuse_chain(t, X509_STORE_CTX_get_error(store));
    }
    sk_X509_free(trusted);
    return code;
}

static int verify_dates(struct tls *t, STACK_OF(X509) * chain)
{
    uint64_t now_ms = cert_now_ms();
    char day[CERT_DAY_BYTES];

    for (int i = 0; i < sk_X509_num(chain); i++) {
        const X509 *cert = sk_X509_value(chain, i);
        const char *whose = i == 0 ? "" : "is signed by a CA that ";

        if (cert_until_ms(cert) < now_ms) {
            cert_day(cert_until_ms(cert), day);
            return refuse(
                t, X509_V_ERR_CERT_HAS_EXPIRED,
                "%sexpired on %s; if the local clock is correct, run: kvctl cert %s",
                whose, day, i == 0 ? "renew" : "rotate");
        }
        if (cert_from_ms(cert) > now_ms + TLS_EARLY_MS) {
            cert_day(cert_from_ms(cert), day);
            return refuse(
                t, X509_V_ERR_CERT_NOT_YET_VALID,
                "%sis not valid before %s; check the local clock and the issuer's "
                "clock",
                whose, day);
        }
    }
    return X509_V_OK;
}

static int verify_identity(struct tls *t, const X509 *cert, struct tls_name *out)
{
    const struct tls_name *own = &t->context->info.own;
    const char *wrong = cert_name(cert, out);
    char uri[TLS_URI_BYTES];

    /* System CAs, and the CA of a public.crt, certify only host names. */
    if (t->context->trust == TLS_TRUSTS_SYSTEM ||
        (t->role == TLS_IS_CLIENT && t->context->trust == TLS_TRUSTS_FILE &&
         wrong != NULL && !cert_has_uri(cert))) {
        *out = (struct tls_name){.kind = TLS_NOBODY};
        return X509_V_OK;
    }
    if (wrong != NULL) {
        return refuse(t, X509_V_ERR_CERT_REJECTED,
                      "%s; issue a new one with kvctl cert", wrong);
    }
    if (own->kind != TLS_NOBODY && strcmp(own->cluster, out->cluster) != 0) {
        return refuse(t, X509_V_ERR_CERT_REJECTED, "belongs to cluster %s, not to %s",
                      out->cluster, own->cluster);
    }
    if (out->kind != TLS_NODE && (is_between_nodes(t) || t->role == TLS_IS_CLIENT)) {
        tls_name_print(out, uri);
        return refuse(t, X509_V_ERR_CERT_REJECTED, "identifies %s, not a node", uri);
    }
    return X509_V_OK;
}

static int verify_host(struct tls *t, X509 *cert, const struct tls_name *name)
{
    char shown[CERT_HOSTS_BYTES], given[CERT_HOSTS_BYTES];
    const char *hosts;

    if (cert_is_for(cert, t->host)) {
        return X509_V_OK;
    }
    cert_hosts(cert, shown, given);
    hosts = shown[0] != '\0' ? shown : "no host";
    if (name->kind != TLS_NODE) {
        return refuse(t, X509_V_ERR_HOSTNAME_MISMATCH,
                      "is valid for %s; connect to a host that it names", hosts);
    }
    return refuse(t, X509_V_ERR_HOSTNAME_MISMATCH,
                  "is valid for %s; add this host with: kvctl cert node %s %u %s%s%s",
                  hosts, name->cluster, name->node, given, given[0] != '\0' ? "+" : "",
                  t->host);
}

static void expiry_set(STACK_OF(X509) * chain, struct tls_name *io_peer)
{
    const X509 *leaf = sk_X509_value(chain, 0);
    struct cert_expiry expiry = cert_expiry_of(leaf);

    for (int i = 1; i < sk_X509_num(chain); i++) {
        cert_expiry_add(&expiry, sk_X509_value(chain, i), leaf);
    }
    io_peer->until_ms = expiry.until_ms;
    io_peer->warn_ms = expiry.warn_ms;
    io_peer->is_issuer_first = io_peer->until_ms < cert_until_ms(leaf);
}

static int verify_peer(struct tls *t, X509_STORE_CTX *store)
{
    X509 *cert = X509_STORE_CTX_get0_cert(store), *authority;
    struct tls_name name = {.kind = TLS_NOBODY};
    STACK_OF(X509) * chain;
    int code = verify_chain(t, store);

    if (code != X509_V_OK) {
        return code;
    }
    chain = X509_STORE_CTX_get0_chain(store);
    code = verify_identity(t, cert, &name);
    if (code == X509_V_OK && !is_between_nodes(t)) {
        code = verify_dates(t, chain);
    }
    if (code == X509_V_OK && t->role == TLS_IS_CLIENT) {
        code = verify_host(t, cert, &name);
    }
    if (code != X509_V_OK) {
        return code;
    }
    authority = sk_X509_value(chain, sk_X509_num(chain) - 1);
    if (!cert_key_hash(authority, t->authority_hash) || X509_up_ref(authority) != 1) {
        return refuse(t, X509_V_ERR_OUT_OF_MEM, "cannot be verified: out of memory");
    }
    X509_free(t->authority);
    t->authority = authority;
    t->peer = name;
    expiry_set(chain, &t->peer);
    return X509_V_OK;
}

int tls_trust_verify(X509_STORE_CTX *store, void *unused)
{
    const SSL *ssl =
        X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    int code = verify_peer(SSL_get_app_data(ssl), store);

    (void)unused;
    X509_STORE_CTX_set_error(store, code);
    return code == X509_V_OK;
}

/* ---- alerts and protocol errors ---- */

static void explain_expired(struct tls *t, const char *who)
{
    const struct tls_name *own = &t->context->info.own;
    const char *command = own->kind == TLS_ROOT   ? "root"
                          : own->kind == TLS_USER ? "user"
                                                  : "renew";
    const char *user = own->kind == TLS_USER ? own->user : "";
    char day[CERT_DAY_BYTES];

    cert_day(own->until_ms, day);
    if (own->until_ms > cert_now_ms()) {
        (void)snprintf(t->why, sizeof t->why,
                       "%.80s reports that our certificate or its CA has expired, but "
                       "ours is valid until %s; check ca.crt and the clock there",
                       who, day);
        return;
    }
    if (t->context->info.warnings.is_intermediate_first) {
        (void)snprintf(t->why, sizeof t->why,
                       "%.80s rejected our certificate: an intermediate CA in tls.crt "
                       "expired on %s; replace it with the renewed one",
                       who, day);
        return;
    }
    (void)snprintf(t->why, sizeof t->why,
                   "%.80s rejected our certificate, which expired on %s; issue a new "
                   "one with: kvctl cert %s %s%s%s",
                   who, day, command, own->cluster, own->kind == TLS_USER ? " " : "",
                   user);
}

static const char *reason_text(const struct tls *t, int reason)
{
    bool dials = t->role == TLS_IS_CLIENT || t->role == TLS_DIALS_NODE;

    switch (reason) {
    case SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE:
    case SSL_R_WRONG_VERSION_NUMBER:
        if (t->authority != NULL) {
            return NULL; /* The peer sent a certificate, so it does speak TLS. */
        }
        if (t->role == TLS_IS_CLIENT) {
            return "does not speak TLS; if it runs without --tls, use kvd:// instead "
                   "of kvds://, otherwise compare both sides' openssl.cnf";
        }
        return dials ? "does not speak TLS: it runs without --tls" : NULL;
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
        return "does not trust the CA of our certificate: it is in another "
               "cluster, or one side has an old ca.crt. If an intermediate CA "
               "issued ours, append that CA's certificate to tls.crt";
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN:
        return dials ? "rejected our certificate; see its log for the reason"
                     : "rejected our certificate, which may lack the host name that it "
                       "connected to";
    case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
    case SSL_R_TLSV1_ALERT_NO_APPLICATION_PROTOCOL:
        return "serves another protocol on this port; check its client, peer and "
               "HTTP ports";
    case SSL_R_NO_APPLICATION_PROTOCOL:
        return "requested a protocol that this port does not serve (ALPN)";
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
        return "sent no certificate; this port accepts only nodes";
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_VERSION_TOO_LOW:
        return "uses a TLS version that is too old: clients need 1.2, nodes 1.3, "
               "and openssl.cnf may require more";
    case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION:
    case SSL_R_NO_SHARED_CIPHER:
    case SSL_R_NO_SHARED_GROUPS:
    case SSL_R_NO_SUITABLE_KEY_SHARE:
        return "has no TLS version, cipher suite or group in common with this side; "
               "compare both sides' openssl.cnf";
    default:
        return NULL;
    }
}

/* Empties the error queue and returns its newest error that names a cause. */
static unsigned long cause_take(void)
{
    unsigned long cause = 0, error;

    while ((error = ERR_get_error()) != 0) {
#ifdef SSL_R_RECORD_LAYER_FAILURE /* OpenSSL 3.2 and later add it after the cause. */
        if (ERR_GET_LIB(error) == ERR_LIB_SSL &&
            ERR_GET_REASON(error) == SSL_R_RECORD_LAYER_FAILURE) {
            continue;
        }
#endif
        cause = error;
    }
    return cause;
}

void tls_trust_explain(struct tls *t)
{
    unsigned long error = cause_take();
    int reason = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0;
    const char *theirs = ERR_reason_error_string(error);
    /* server/uv/uv_handshake.c matches the prefix "it does not speak TLS". */
    const char *who = t->role == TLS_IS_CLIENT ? t->host : "it";
    const char *words = reason_text(t, reason);

    if (t->why[0] != '\0') {
        return;
    }
    if (reason == SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED) {
        explain_expired(t, who);
    } else if (words != NULL) {
        (void)snprintf(t->why, sizeof t->why, "%.100s %s", who, words);
    } else {
        (void)snprintf(t->why, sizeof t->why, "TLS with %.100s failed: %s", who,
                       theirs != NULL ? theirs : "protocol violation");
    }
}
