/* common/tls/make.c - generates keys and certificates with libcrypto. */
#include "common/tls/make.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/tls/cert.h"
#include "common/tls/pem.h"

#define AUTHORITY_NAME "kvd authority "

enum {
    HOST_BYTES = 254,
    SERIAL_BITS = 127,
};

static const char *const hosts_own[] = {"localhost", "127.0.0.1", "::1"};

/* The certificates of one file, and optionally a private key. */
struct bundle {
    X509 *all[TLS_AUTHORITIES_MAX];
    uint32_t count;
    EVP_PKEY *key;
    X509 *own; /* The certificate in `all` that matches `key` and expires last. */
};

static KV_PRINTF(3, 4) int fail(char *why, int rc, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(why, TLS_WHY_BYTES, format, args);
    va_end(args);
    ERR_clear_error();
    return rc;
}

/* ---- files ---- */

/* An overlong path is truncated to PATH_MAX bytes, which system calls reject. */
static const char *path_of(const char *dir, const char *name, char out[PATH_MAX + 1])
{
    (void)snprintf(out, PATH_MAX + 1, "%s/%s", dir, name);
    return out;
}

static bool exists(const char *dir, const char *name)
{
    char path[PATH_MAX + 1];
    struct stat seen;

    return lstat(path_of(dir, name, path), &seen) == 0;
}

static bool write_whole(int fd, struct kv_bytes bytes)
{
    while (bytes.len > 0) {
        ssize_t len = write(fd, bytes.data, bytes.len);

        if (len < 0) {
            return false;
        }
        bytes = kv_bytes(bytes.data + len, bytes.len - (size_t)len);
    }
    return fsync(fd) == 0;
}

/* Fills the temporary file `draft`, which `fd` has open, and renames it to `path`.
 * A failure leaves its cause in errno. */
static bool draft_install(int fd, const char *draft, const char *path,
                          struct kv_bytes bytes, mode_t mode)
{
    if (fchmod(fd, mode) != 0) {
        return false;
    }
    if (!write_whole(fd, bytes)) {
        return false;
    }
    return rename(draft, path) == 0;
}

int tls_make_file(const char *dir, const char *name, struct kv_bytes bytes,
                  bool is_secret, char why[TLS_WHY_BYTES])
{
    char path[PATH_MAX + 1], draft[PATH_MAX + 1];
    int fd, rc = 0;

    if (mkdir(dir, 0700) != 0 && errno != EEXIST) {
        return fail(why, KV_EIO, "cannot create the directory %s: %s", dir,
                    strerror(errno));
    }
    (void)path_of(dir, ".draft-XXXXXX", draft);
    (void)path_of(dir, name, path);
    fd = mkostemp(draft, O_CLOEXEC);
    if (fd < 0) {
        return fail(why, KV_EIO, "cannot write %s/%s: %s", dir, name, strerror(errno));
    }
    if (!draft_install(fd, draft, path, bytes, is_secret ? 0600 : 0644)) {
        rc = fail(why, KV_EIO, "cannot write %s/%s: %s", dir, name, strerror(errno));
    }
    (void)close(fd);
    if (rc != 0) {
        (void)unlink(draft);
        return rc;
    }
    fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0) {
        (void)fsync(fd);
        (void)close(fd);
    }
    return 0;
}

static bool pem_encode(BIO *text, const struct bundle *b)
{
    if (b->key != NULL) {
        return PEM_write_bio_PrivateKey(text, b->key, NULL, NULL, 0, NULL, NULL) == 1;
    }
    for (uint32_t i = 0; i < b->count; i++) {
        if (PEM_write_bio_X509(text, b->all[i]) != 1) {
            return false;
        }
    }
    return true;
}

/* Writes the bundle's key if it has one, otherwise its certificates. */
static int pem_write(const char *dir, const char *name, const struct bundle *b,
                     char *why)
{
    BIO *text = BIO_new(BIO_s_secmem());
    int rc;

    if (text != NULL && pem_encode(text, b)) {
        char *data = NULL;
        long len = BIO_get_mem_data(text, &data);

        rc = tls_make_file(dir, name, kv_bytes(data, (size_t)len), b->key != NULL, why);
    } else {
        rc = fail(why, KV_EIO, "cannot write %s/%s: out of memory", dir, name);
    }
    BIO_free(text);
    return rc;
}

static int key_read(const char *dir, const char *name, EVP_PKEY **out, char *why)
{
    char path[PATH_MAX + 1];

    return pem_key_read(path_of(dir, name, path), path, out, why);
}

static void bundle_close(struct bundle *b)
{
    for (uint32_t i = 0; i < b->count; i++) {
        X509_free(b->all[i]);
    }
    EVP_PKEY_free(b->key);
    *b = (struct bundle){0};
}

/* `key_file` may be NULL. The caller closes the bundle, also after an error. */
static int bundle_read(const char *dir, const char *name, const char *key_file,
                       struct bundle *out, char *why)
{
    char path[PATH_MAX + 1];
    STACK_OF(X509) *certs = NULL;
    int rc;

    (void)path_of(dir, name, path);
    if (strcmp(name, "tls.crt") == 0) {
        rc = pem_chain_read(path, path, &certs, why);
    } else {
        rc = pem_certs_read(path, path, &certs, why);
    }
    if (rc != 0) {
        return rc;
    }
    if (sk_X509_num(certs) > TLS_AUTHORITIES_MAX) {
        sk_X509_pop_free(certs, X509_free);
        return fail(why, KV_EINVAL, "%s has more than %d certificates", path,
                    TLS_AUTHORITIES_MAX);
    }
    while (sk_X509_num(certs) > 0) {
        out->all[out->count++] = sk_X509_shift(certs);
    }
    sk_X509_free(certs);
    if (key_file != NULL) {
        rc = key_read(dir, key_file, &out->key, why);
    }
    /* A certificate and its renewal have the same key. */
    for (uint32_t i = 0; out->key != NULL && i < out->count; i++) {
        if (X509_check_private_key(out->all[i], out->key) == 1 &&
            (out->own == NULL ||
             cert_until_ms(out->all[i]) > cert_until_ms(out->own))) {
            out->own = out->all[i];
        }
    }
    ERR_clear_error();
    if (out->key != NULL && out->own == NULL) {
        return fail(why, KV_EINVAL,
                    "%s/%s matches no certificate in %s; check that both belong to "
                    "the same cluster",
                    dir, key_file, name);
    }
    return rc;
}

/* ---- reading certificates ---- */

static bool key_hash(const EVP_PKEY *key, uint8_t out[TLS_HASH_BYTES])
{
    uint8_t *der = NULL;
    int len = i2d_PUBKEY(key, &der);
    bool is_done = false;

    if (len > 0) {
        is_done = EVP_Digest(der, (size_t)len, out, NULL, EVP_sha256(), NULL) == 1;
    }
    OPENSSL_free(der);
    return is_done;
}

static void subject_get(const X509 *x, int nid, char out[TLS_WORD_BYTES_MAX + 1])
{
    const X509_NAME *subject = X509_get_subject_name(x);
    int index = X509_NAME_get_index_by_NID(subject, nid, -1);
    const ASN1_STRING *text;

    out[0] = '\0';
    if (index >= 0) {
        text = X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index));
        (void)snprintf(out, TLS_WORD_BYTES_MAX + 1, "%.*s", ASN1_STRING_length(text),
                       (const char *)ASN1_STRING_get0_data(text));
    }
}

/* Reads the cluster name. Leaves `out` unchanged if kvd did not create this CA. */
static void cluster_get(const X509 *authority, char out[TLS_WORD_BYTES_MAX + 1])
{
    char common[TLS_WORD_BYTES_MAX + 1];

    subject_get(authority, NID_commonName, common);
    if (strncmp(common, AUTHORITY_NAME, strlen(AUTHORITY_NAME)) == 0) {
        subject_get(authority, NID_organizationName, out);
    }
}

int tls_signers_read(const char *dir, const char *key_file, struct tls_signers *out,
                     char why[TLS_WHY_BYTES])
{
    struct bundle b = {0};
    int rc = bundle_read(dir, "ca.crt", key_file, &b, why);

    *out = (struct tls_signers){0};
    for (uint32_t i = 0; rc == 0 && i < b.count; i++) {
        struct tls_authority *a = out->all;
        uint8_t hash[TLS_HASH_BYTES];

        cluster_get(b.all[i], out->cluster);
        if (!key_hash(X509_get0_pubkey(b.all[i]), hash)) {
            rc = fail(why, KV_EINVAL, "%s/ca.crt has an unsupported key type", dir);
            break;
        }
        /* A certificate and its renewal count as one CA. */
        while (a < out->all + out->count && memcmp(a->hash, hash, sizeof hash) != 0) {
            a++;
        }
        if (a == out->all + out->count) {
            out->count++;
        }
        memcpy(a->hash, hash, sizeof hash);
        a->until_ms = KV_MAX(a->until_ms, cert_until_ms(b.all[i]));
        if (b.all[i] == b.own) {
            a->signs_own = true;
        }
    }
    bundle_close(&b);
    return rc;
}

static bool host_is_own(const char *host)
{
    bool is_own = false;

    for (size_t i = 0; i < KV_ARRAY_COUNT(hosts_own); i++) {
        is_own = is_own || strcmp(host, hosts_own[i]) == 0;
    }
    return is_own;
}

static void params_take_name(struct tls_cert_params *o, const GENERAL_NAME *name)
{
    char host[HOST_BYTES] = "";
    size_t used = strlen(o->hosts);
    int type = 0;
    const ASN1_STRING *value = GENERAL_NAME_get0_value(name, &type);
    struct kv_bytes bytes;

    if (type != GEN_URI && type != GEN_DNS && type != GEN_IPADD) {
        return;
    }
    bytes = kv_bytes(ASN1_STRING_get0_data(value), (size_t)ASN1_STRING_length(value));
    if (type == GEN_URI && o->name.kind == TLS_NOBODY) {
        (void)tls_name_parse(bytes, &o->name); /* A failure leaves TLS_NOBODY. */
    } else if (type == GEN_DNS) {
        (void)snprintf(host, sizeof host, "%.*s", (int)bytes.len,
                       (const char *)bytes.data);
    } else if (type == GEN_IPADD && (bytes.len == 4 || bytes.len == 16)) {
        (void)inet_ntop(bytes.len == 4 ? AF_INET : AF_INET6, bytes.data, host,
                        sizeof host);
    }
    if (host[0] != '\0' && !host_is_own(host)) {
        (void)snprintf(o->hosts + used, sizeof o->hosts - used, "%s%s",
                       used > 0 ? "+" : "", host);
    }
}

/* Ignores the root, because a node uses its own copy. */
static void chain_expiry_get(const struct bundle *b, struct tls_cert_params *out)
{
    struct cert_expiry expiry = cert_expiry_of(b->all[0]);

    for (size_t i = 1; i < b->count; i++) {
        if (X509_self_signed(b->all[i], 0) != 1) {
            cert_expiry_add(&expiry, b->all[i], b->all[0]);
        }
    }
    out->chain_until_ms = expiry.until_ms;
    out->chain_warn_ms = expiry.warn_ms;
}

int tls_cert_params_read(const char *dir, struct tls_cert_params *out,
                         char why[TLS_WHY_BYTES])
{
    struct bundle b = {0};
    int rc = bundle_read(dir, "tls.crt", NULL, &b, why);
    GENERAL_NAMES *names = NULL;

    if (rc == 0) {
        names = X509_get_ext_d2i(b.all[0], NID_subject_alt_name, NULL, NULL);
    }
    *out = (struct tls_cert_params){0};
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        params_take_name(out, sk_GENERAL_NAME_value(names, i));
    }
    if (out->name.kind != TLS_NOBODY) {
        out->name.from_ms = cert_from_ms(b.all[0]);
        out->name.until_ms = cert_until_ms(b.all[0]);
        chain_expiry_get(&b, out);
        (void)key_hash(X509_get0_pubkey(b.all[b.count - 1]), out->signer);
    } else if (rc == 0) {
        rc = fail(why, KV_EINVAL, "%s/tls.crt does not identify a kvd node or user",
                  dir);
    }
    if (out->name.kind == TLS_ROOT) {
        subject_get(b.all[0], NID_commonName, out->name.user);
    }
    GENERAL_NAMES_free(names);
    bundle_close(&b);
    return rc;
}

/* ---- creating certificates ---- */

bool tls_host_is_valid(const char *host)
{
    const char *name = strncmp(host, "*.", 2) == 0 ? host + 2 : host;
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyz"
                              "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_");

    return cert_host_is_address(host) ||
           (name[len] == '\0' && strlen(host) < HOST_BYTES && name[0] != '.' &&
            name[0] != '-' && strstr(name, "..") == NULL &&
            strspn(name, "0123456789.") < len);
}

static bool name_add(GENERAL_NAMES *names, int type, const char *text)
{
    GENERAL_NAME *name = a2i_GENERAL_NAME(NULL, NULL, NULL, type, text, 0);

    if (name == NULL || sk_GENERAL_NAME_push(names, name) <= 0) {
        GENERAL_NAME_free(name);
        return false;
    }
    return true;
}

static bool host_add(GENERAL_NAMES *names, const char *host)
{
    return name_add(names, cert_host_is_address(host) ? GEN_IPADD : GEN_DNS, host);
}

/* Removes the next host from a list. An overlong host stays invalid when truncated. */
static bool host_next(const char **io_list, char out[HOST_BYTES + 1])
{
    size_t len = strcspn(*io_list, "+");

    if (**io_list == '\0') {
        return false;
    }
    (void)snprintf(out, HOST_BYTES + 1, "%.*s", (int)len, *io_list);
    *io_list += len;
    if (**io_list == '+') {
        (*io_list)++;
    }
    return true;
}

static bool names_fill(GENERAL_NAMES *names, const struct tls_name *name,
                       const char *hosts)
{
    char uri[TLS_URI_BYTES], host[HOST_BYTES + 1];

    tls_name_print(name, uri);
    if (!name_add(names, GEN_URI, uri)) {
        return false;
    }
    if (name->kind != TLS_NODE) {
        return true;
    }
    while (host_next(&hosts, host)) {
        if (!host_is_own(host) && !host_add(names, host)) {
            return false;
        }
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(hosts_own); i++) {
        if (!host_add(names, hosts_own[i])) {
            return false;
        }
    }
    return true;
}

static bool names_set(X509 *x, const struct tls_name *name, const char *hosts)
{
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    bool is_done = false;

    if (names != NULL && names_fill(names, name, hosts)) {
        is_done = X509_add1_ext_i2d(x, NID_subject_alt_name, names, 0, 0) == 1;
    }
    GENERAL_NAMES_free(names);
    return is_done;
}

static bool extension_add(X509 *x, X509 *issuer, int nid, const char *value)
{
    X509_EXTENSION *extension;
    X509V3_CTX ctx;
    bool is_done;

    X509V3_set_ctx(&ctx, issuer, x, NULL, NULL, 0);
    extension = X509V3_EXT_nconf_nid(NULL, &ctx, nid, value);
    if (extension == NULL) {
        return false;
    }
    is_done = X509_add_ext(x, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return is_done;
}

static bool subject_add(X509_NAME *subject, int nid, const char *text)
{
    return text[0] == '\0' ||
           X509_NAME_add_entry_by_NID(subject, nid, MBSTRING_UTF8,
                                      (const uint8_t *)text, -1, -1, 0) == 1;
}

static bool subject_set(X509 *x, const char *organization, const char *common)
{
    X509_NAME *subject = X509_NAME_new();
    bool is_done;

    if (subject == NULL) {
        return false;
    }
    is_done = subject_add(subject, NID_organizationName, organization);
    if (is_done) {
        is_done = subject_add(subject, NID_commonName, common);
    }
    if (is_done) {
        is_done = X509_set_subject_name(x, subject) == 1;
    }
    X509_NAME_free(subject);
    return is_done;
}

static bool serial_set(X509 *x)
{
    BIGNUM *serial = BN_new();
    bool is_done = false;

    if (serial == NULL) {
        return false;
    }
    if (BN_rand(serial, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1) {
        is_done = BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(x)) != NULL;
    }
    BN_free(serial);
    return is_done;
}

static bool validity_set(X509 *x, const struct tls_name *name)
{
    if (ASN1_TIME_set(X509_getm_notBefore(x), (time_t)(name->from_ms / MS_PER_S)) ==
        NULL) {
        return false;
    }
    return ASN1_TIME_set(X509_getm_notAfter(x), (time_t)(name->until_ms / MS_PER_S)) !=
           NULL;
}

/* Sets the fields common to all certificates. Uses the cluster and validity period of
 * `name`. A NULL `issuer` creates a self-signed CA. */
static bool certificate_begin(X509 *x, EVP_PKEY *key, const struct tls_name *name,
                              const char *common, X509 *issuer)
{
    X509 *signer = issuer;
    const char *constraints = "critical,CA:FALSE";
    const char *usage = "critical,digitalSignature";

    if (issuer == NULL) {
        signer = x;
        constraints = "critical,CA:TRUE,pathlen:0";
        usage = "critical,keyCertSign,cRLSign";
    }
    if (!serial_set(x)) {
        return false;
    }
    if (X509_set_version(x, X509_VERSION_3) != 1) {
        return false;
    }
    if (X509_set_pubkey(x, key) != 1) {
        return false;
    }
    if (!validity_set(x, name)) {
        return false;
    }
    /* The subject comes first, because a CA is its own issuer. */
    if (!subject_set(x, name->cluster, common)) {
        return false;
    }
    if (X509_set_issuer_name(x, X509_get_subject_name(signer)) != 1) {
        return false;
    }
    if (!extension_add(x, signer, NID_subject_key_identifier, "hash")) {
        return false;
    }
    if (!extension_add(x, signer, NID_basic_constraints, constraints)) {
        return false;
    }
    return extension_add(x, signer, NID_key_usage, usage);
}

/* The subject includes the key hash, so that two CAs of a cluster differ in name. */
static bool authority_fill(X509 *x, EVP_PKEY *key, const char *cluster, uint64_t now_ms)
{
    struct tls_name name = {.from_ms = now_ms,
                            .until_ms = now_ms + TLS_AUTHORITY_DAYS * MS_PER_DAY};
    uint8_t hash[TLS_HASH_BYTES];
    char common[TLS_WORD_BYTES_MAX];

    if (!key_hash(key, hash)) {
        return false;
    }
    (void)snprintf(name.cluster, sizeof name.cluster, "%s", cluster);
    (void)snprintf(common, sizeof common, AUTHORITY_NAME "%08x", kv_get_u32be(hash));
    if (!certificate_begin(x, key, &name, common, NULL)) {
        return false;
    }
    return X509_sign(x, key, EVP_sha256()) > 0;
}

static bool leaf_fill(X509 *x, EVP_PKEY *key, const struct tls_cert_params *params,
                      const struct bundle *authority)
{
    struct tls_name name = params->name;
    uint64_t days = name.kind == TLS_NODE   ? TLS_NODE_DAYS
                    : name.kind == TLS_USER ? TLS_USER_DAYS
                                            : TLS_ROOT_DAYS;
    const char *common = name.user, *usage = "clientAuth";
    char node[32];

    if (name.cluster[0] == '\0') {
        cluster_get(authority->own, name.cluster);
    }
    if (name.cluster[0] == '\0') {
        return false;
    }
    if (name.until_ms == 0) {
        name.until_ms = name.from_ms + days * MS_PER_DAY;
    }
    if (name.kind == TLS_NODE) { /* A node both accepts and opens connections. */
        (void)snprintf(node, sizeof node, "node %u", name.node);
        common = node;
        usage = "serverAuth,clientAuth";
    }
    if (!certificate_begin(x, key, &name, common, authority->own)) {
        return false;
    }
    if (!extension_add(x, authority->own, NID_authority_key_identifier,
                       "keyid,issuer")) {
        return false;
    }
    if (!extension_add(x, authority->own, NID_ext_key_usage, usage)) {
        return false;
    }
    if (!names_set(x, &name, params->hosts)) {
        return false;
    }
    return X509_sign(x, authority->key, EVP_sha256()) > 0;
}

/* ---- directories ---- */

int tls_make_authority(const char *dir, const char *key_file, const char *cluster,
                       uint64_t now_ms, char why[TLS_WHY_BYTES])
{
    struct bundle b = {0}, made = {0};
    int rc = 0;

    if (exists(dir, "ca.crt")) {
        rc = bundle_read(dir, "ca.crt", NULL, &b, why);
    }
    if (rc == 0 && exists(dir, key_file)) {
        rc = fail(why, KV_EINVAL, "%s/%s exists; refusing to overwrite a key", dir,
                  key_file);
    } else if (rc == 0 && b.count == TLS_AUTHORITIES_MAX) {
        rc = fail(why, KV_EINVAL, "%s/ca.crt has reached the limit of %d CAs", dir,
                  TLS_AUTHORITIES_MAX);
    } else if (rc == 0) {
        X509 *x = X509_new();

        b.all[b.count++] = x;
        made.key = EVP_EC_gen("P-256");
        if (x == NULL || made.key == NULL ||
            !authority_fill(x, made.key, cluster, now_ms)) {
            rc = fail(why, KV_EIO, "cannot create a CA in %s", dir);
        }
    }
    if (rc == 0 && !exists(dir, ".gitignore")) {
        rc = tls_make_file(dir, ".gitignore", kv_bytes_str("*\n"), false, why);
    }
    /* Write the certificate first. After a crash, a certificate without its key is
     * harmless, but a key without its certificate would block a retry. */
    if (rc == 0) {
        rc = pem_write(dir, "ca.crt", &b, why);
    }
    if (rc == 0) {
        rc = pem_write(dir, key_file, &made, why);
    }
    bundle_close(&made);
    bundle_close(&b);
    return rc;
}

static int hosts_check(const char *hosts, char *why)
{
    char host[HOST_BYTES + 1];

    while (host_next(&hosts, host)) {
        if (!tls_host_is_valid(host)) {
            return fail(why, KV_EINVAL, "\"%s\" is not a valid IP address or host name",
                        host);
        }
    }
    return 0;
}

int tls_make_dir(const char *authority_dir, const struct tls_cert_params *params,
                 const char *dir, char why[TLS_WHY_BYTES])
{
    bool keeps_key = !params->wants_new_key && exists(dir, "tls.key");
    struct bundle authority = {0}, made = {0}, chain = {.count = 2};
    int rc = hosts_check(params->hosts, why);

    if (rc == 0) {
        rc = bundle_read(authority_dir, "ca.crt", TLS_CA_KEY, &authority, why);
    }
    if (rc == 0 && keeps_key) {
        rc = key_read(dir, "tls.key", &made.key, why);
    } else if (rc == 0) {
        made.key = EVP_EC_gen("P-256");
    }
    chain.all[0] = X509_new();
    chain.all[1] = authority.own;
    if (rc == 0 && (chain.all[0] == NULL || made.key == NULL ||
                    !leaf_fill(chain.all[0], made.key, params, &authority))) {
        rc = fail(why, KV_EINVAL, "cannot issue a certificate for %s with %s/ca.key",
                  dir, authority_dir);
    }
    /* Otherwise pem_write() would write the CA's key in place of its certificates. */
    EVP_PKEY_free(authority.key);
    authority.key = NULL;
    if (rc == 0) {
        rc = pem_write(dir, "ca.crt", &authority, why);
    }
    if (rc == 0 && !keeps_key) {
        rc = pem_write(dir, "tls.key", &made, why);
    }
    if (rc == 0) {
        rc = pem_write(dir, "tls.crt", &chain, why);
    }
    X509_free(chain.all[0]);
    bundle_close(&made);
    bundle_close(&authority);
    return rc;
}

int tls_make_cluster(const char *dir, const char *cluster, const char *const *hosts,
                     uint32_t count, uint64_t now_ms, char why[TLS_WHY_BYTES])
{
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && hosts != NULL && i < count; i++) {
        if (strlen(hosts[i]) >= TLS_HOSTS_BYTES) {
            return fail(why, KV_EINVAL, "node %u has too many hosts", i + 1);
        }
        rc = hosts_check(hosts[i], why);
    }
    if (rc == 0) {
        rc = tls_make_authority(dir, TLS_CA_KEY, cluster, now_ms, why);
    }
    if (rc != 0) {
        return rc;
    }
    return tls_make_members(dir, hosts, count, now_ms, why);
}

int tls_make_members(const char *dir, const char *const *hosts, uint32_t count,
                     uint64_t now_ms, char why[TLS_WHY_BYTES])
{
    struct tls_cert_params params = {.name = {.kind = TLS_NODE, .from_ms = now_ms}};
    char path[PATH_MAX + 1], name[32];
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        params.name.node = i + 1;
        (void)snprintf(params.hosts, sizeof params.hosts, "%s",
                       hosts != NULL ? hosts[i] : "");
        (void)snprintf(name, sizeof name, "node%u", i + 1);
        rc = tls_make_dir(dir, &params, path_of(dir, name, path), why);
    }
    if (rc != 0) {
        return rc;
    }
    params = (struct tls_cert_params){.name = {.kind = TLS_ROOT, .from_ms = now_ms}};
    return tls_make_dir(dir, &params, path_of(dir, "root", path), why);
}

int tls_drop_other_cas(const char *dir, char why[TLS_WHY_BYTES])
{
    struct bundle b = {0};
    int rc = bundle_read(dir, "ca.crt", TLS_CA_KEY, &b, why);

    if (rc == 0) {
        rc =
            pem_write(dir, "ca.crt", &(struct bundle){.all = {b.own}, .count = 1}, why);
    }
    bundle_close(&b);
    return rc;
}
