/* tests/common/certs.h - fixture: valid and invalid certificates built directly with
 * OpenSSL, and a pair of channels connected in memory.
 *
 * Threads:  one. */
#ifndef KV_TESTS_COMMON_CERTS_H
#define KV_TESTS_COMMON_CERTS_H

#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "common/base/err.h"
#include "common/tls/channel.h"

enum {
    DAY_S = 24 * 3600,
};

struct made {
    X509 *cert;
    EVP_PKEY *key;
};

struct cert_spec {
    const char *names;       /* In OpenSSL's syntax: "URI:kvd://...,DNS:db1" */
    struct kv_bytes raw_uri; /* The only name, in place of `names`. */
    const char *common_name;
    const char *usage;    /* NULL: server and client. */
    long from_s, until_s; /* Relative to now; an until_s of 0 means one week. */
    bool is_authority;
};

static inline void made_extend(X509 *cert, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX v3;
    X509_EXTENSION *extension;

    X509V3_set_ctx(&v3, issuer, cert, NULL, NULL, 0);
    extension = X509V3_EXT_conf_nid(NULL, &v3, nid, value);
    KV_ASSERT(extension != NULL && X509_add_ext(cert, extension, -1) == 1);
    X509_EXTENSION_free(extension);
}

static inline void made_name_raw(X509 *cert, struct kv_bytes uri)
{
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    GENERAL_NAME *name = GENERAL_NAME_new();
    ASN1_IA5STRING *text = ASN1_IA5STRING_new();

    KV_ASSERT(ASN1_STRING_set(text, uri.data, (int)uri.len) == 1);
    GENERAL_NAME_set0_value(name, GEN_URI, text);
    KV_ASSERT(sk_GENERAL_NAME_push(names, name) > 0);
    KV_ASSERT(X509_add1_ext_i2d(cert, NID_subject_alt_name, names, 0, 0) == 1);
    GENERAL_NAMES_free(names);
}

/* Creates a certificate signed by `by`, or self-signed if `by` is NULL. */
static inline struct made made_new(const struct made *by, struct cert_spec cert_spec)
{
    struct made m = {X509_new(), EVP_EC_gen("P-256")};
    X509 *issuer = by != NULL ? by->cert : m.cert;
    const char *common_name = cert_spec.common_name != NULL ? cert_spec.common_name
                              : cert_spec.is_authority      ? "authority"
                                                            : "holder";
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    X509_set_version(m.cert, 2);
    ASN1_INTEGER_set(X509_get_serialNumber(m.cert), 1);
    X509_time_adj(X509_getm_notBefore(m.cert), cert_spec.from_s, &now.tv_sec);
    X509_time_adj(X509_getm_notAfter(m.cert),
                  cert_spec.until_s != 0 ? cert_spec.until_s : 7 * DAY_S, &now.tv_sec);
    X509_NAME_add_entry_by_txt(X509_get_subject_name(m.cert), "CN", MBSTRING_UTF8,
                               (const uint8_t *)common_name, -1, -1, 0);
    X509_set_issuer_name(m.cert, X509_get_subject_name(issuer));
    X509_set_pubkey(m.cert, m.key);
    made_extend(m.cert, issuer, NID_subject_key_identifier, "hash");
    made_extend(m.cert, issuer, NID_authority_key_identifier, "keyid:always");
    if (cert_spec.is_authority) {
        made_extend(m.cert, issuer, NID_basic_constraints, "critical,CA:TRUE");
    } else {
        made_extend(m.cert, issuer, NID_ext_key_usage,
                    cert_spec.usage != NULL ? cert_spec.usage
                                            : "serverAuth,clientAuth");
    }
    if (cert_spec.raw_uri.len > 0) {
        made_name_raw(m.cert, cert_spec.raw_uri);
    } else if (cert_spec.names != NULL) {
        made_extend(m.cert, issuer, NID_subject_alt_name, cert_spec.names);
    }
    KV_ASSERT(X509_sign(m.cert, by != NULL ? by->key : m.key, EVP_sha256()) > 0);
    return m;
}

static inline struct made made_authority(void)
{
    return made_new(NULL,
                    (struct cert_spec){.is_authority = true, .until_s = 900 * DAY_S});
}

/* Returns a copy of a CA certificate with the same key and different dates. */
static inline struct made made_redated(struct made m, struct made by, long from_s,
                                       long until_s)
{
    struct made copy = {X509_dup(m.cert), m.key};

    KV_ASSERT(EVP_PKEY_up_ref(m.key) == 1);
    X509_gmtime_adj(X509_getm_notBefore(copy.cert), from_s);
    X509_gmtime_adj(X509_getm_notAfter(copy.cert), until_s);
    KV_ASSERT(X509_sign(copy.cert, by.key, EVP_sha256()) > 0);
    return copy;
}

static inline void made_free(struct made m)
{
    X509_free(m.cert);
    EVP_PKEY_free(m.key);
}

static inline FILE *made_open(const char *dir, const char *name, const char *mode)
{
    char path[PATH_MAX];
    FILE *file;

    (void)mkdir(dir, 0700);
    KV_ASSERT(snprintf(path, sizeof path, "%s/%s", dir, name) < (int)sizeof path);
    file = fopen(path, mode);
    KV_ASSERT(file != NULL && fchmod(fileno(file), 0600) == 0);
    return file;
}

/* `mode` is "w", or "a" to append. */
static inline void made_write_cert(const char *dir, const char *name, const char *mode,
                                   struct made m)
{
    FILE *file = made_open(dir, name, mode);

    KV_ASSERT(PEM_write_X509(file, m.cert) == 1 && fclose(file) == 0);
}

static inline void made_write_key(const char *dir, const char *name, struct made m)
{
    FILE *file = made_open(dir, name, "w");

    KV_ASSERT(PEM_write_PrivateKey(file, m.key, NULL, NULL, 0, NULL, NULL) == 1);
    KV_ASSERT(fclose(file) == 0);
}

/* Writes a directory that trusts `believed` and has a new certificate from `by`. */
static inline void made_dir(const char *dir, struct made believed, struct made by,
                            struct cert_spec cert_spec)
{
    struct made m = made_new(&by, cert_spec);

    made_write_cert(dir, "ca.crt", "w", believed);
    made_write_cert(dir, "tls.crt", "w", m);
    made_write_key(dir, "tls.key", m);
    made_free(m);
}

/* Changes into a new temporary directory, which made_leave() removes. */
static inline void made_enter(void)
{
    const char *tmp = getenv("TMPDIR");
    char path[PATH_MAX];

    (void)snprintf(path, sizeof path, "%s/kvd-tls.XXXXXX", tmp != NULL ? tmp : "/tmp");
    KV_ASSERT(mkdtemp(path) != NULL && chdir(path) == 0);
}

static inline int made_remove(const char *path, const struct stat *st, int kind,
                              struct FTW *at)
{
    (void)st, (void)kind, (void)at;
    return remove(path);
}

static inline void made_leave(void)
{
    char path[PATH_MAX];

    KV_ASSERT(getcwd(path, sizeof path) != NULL && strstr(path, "/kvd-tls.") != NULL);
    KV_ASSERT(chdir("..") == 0 &&
              nftw(path, made_remove, 8, FTW_DEPTH | FTW_PHYS) == 0);
}

static inline struct tls_context *made_context(struct tls_source source)
{
    char why[TLS_WHY_BYTES];
    struct tls_context *c = NULL;

    if (tls_context_new(&source, &c, why) != 0) {
        (void)fprintf(stderr, "%s\n", why);
    }
    KV_ASSERT(c != NULL);
    return c;
}

/* ---- endpoints ---- */

struct end {
    struct tls *tls;
    struct buf out; /* Bytes that the peer has not consumed yet. */
    int rc;
};

static inline void end_init(struct end *e, struct tls_context *c, enum tls_role role,
                            const char *host)
{
    KV_ASSERT(tls_new(c, role, host, &e->tls) == 0);
    buf_init(&e->out, 64u << 20);
    e->rc = KV_EAGAIN;
}

static inline void end_close(struct end *e)
{
    tls_destroy(e->tls);
    buf_close(&e->out);
}

static inline void end_drop(struct end *e, size_t len)
{
    if (len > 0) {
        memmove(e->out.data, e->out.data + len, e->out.len - len);
        e->out.len -= len;
    }
}

/* Advances the handshake of `to` with at most `len` bytes of the output of `from`. */
static inline void end_step(struct end *to, struct end *from, size_t len)
{
    struct kv_bytes in = kv_bytes(from->out.data, KV_MIN(len, from->out.len));

    len = in.len;
    if (to->rc == KV_EAGAIN) {
        to->rc = tls_handshake(to->tls, &in, &to->out);
        KV_ASSERT_IMPLIES(to->rc == KV_EAGAIN, in.len == 0);
        end_drop(from, len - in.len);
    }
}

/* Decrypts all output of `from` into `plain`. Returns the last tls_open() result. */
static inline int end_open(struct end *to, struct end *from, struct buf *plain)
{
    struct kv_bytes in = buf_bytes(&from->out);
    uint8_t room[5000];
    size_t len;
    int rc;

    do {
        rc = tls_open(to->tls, &in, room, sizeof room, &len, &to->out);
        buf_append(plain, room, rc == 0 ? len : 0);
    } while (rc == 0 && len > 0);
    KV_ASSERT_IMPLIES(rc == 0, in.len == 0);
    buf_reset(&from->out);
    return rc;
}

/* A TLS 1.3 client finishes before the server verifies it, so it also reads alerts. */
static inline void ends_handshake(struct end *client, struct end *server)
{
    struct buf plain;

    for (int i = 0; i < 4; i++) {
        end_step(client, server, SIZE_MAX);
        end_step(server, client, SIZE_MAX);
    }
    if (client->rc == 0) {
        buf_init(&plain, 1);
        client->rc = end_open(client, server, &plain);
        buf_close(&plain);
    }
}

#endif
