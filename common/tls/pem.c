/* common/tls/pem.c - PEM files, and the recognition of other formats. */
#include "common/tls/pem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/x509v3.h>

#include "common/base/arena.h"
#include "common/base/check.h"
#include "common/base/err.h"
#include "common/util/parse.h"

enum {
    FILE_BYTES_MAX = 1024 * 1024,
};

struct file {
    const char *name;
    char *why;
    char *data; /* Ends with a NUL. */
    size_t len;
};

/* Writes the file's name, followed by the text. Returns rc. */
KV_PRINTF(3, 4) static int fail(const struct file *f, int rc, const char *format, ...)
{
    int len = snprintf(f->why, TLS_WHY_BYTES, "%.160s ", f->name);
    va_list args;

    va_start(args, format);
    (void)vsnprintf(f->why + len, TLS_WHY_BYTES - (size_t)len, format, args);
    va_end(args);
    return rc;
}

static int file_fill(struct file *f, int fd)
{
    struct stat st;

    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size > FILE_BYTES_MAX) {
        return fail(f, KV_EINVAL, "is not a regular file of at most 1 MiB");
    }
    f->data = kv_mem_zalloc((size_t)st.st_size + 1);
    if (f->data == NULL) {
        return KV_ENOMEM;
    }
    while (f->len < (size_t)st.st_size) {
        ssize_t got = read(fd, f->data + f->len, (size_t)st.st_size - f->len);

        if (got == 0) {
            break;
        }
        if (got < 0 && errno != EINTR) {
            return fail(f, KV_EIO, "cannot be read: %s", strerror(errno));
        }
        if (got > 0) {
            f->len += (size_t)got;
        }
    }
    return 0;
}

/* The caller calls file_close(), also after an error. */
static int file_open(struct file *f, const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    int rc = KV_EIO;

    if (fd < 0) {
        (void)fail(f, rc, "cannot be read: %s", strerror(errno));
    } else {
        rc = file_fill(f, fd);
        (void)close(fd);
    }
    KV_ASSERT(rc != 0 || f->data != NULL);
    return rc;
}

/* Returns rc. */
static int file_close(struct file *f, int rc)
{
    if (f->data != NULL) {
        OPENSSL_cleanse(f->data, f->len);
    }
    kv_mem_free(f->data);
    ERR_clear_error();
    if (rc == KV_ENOMEM) {
        return fail(f, rc, "cannot be read: out of memory");
    }
    return rc;
}

static bool has_text(const struct file *f, const char *text)
{
    return strstr(f->data, text) != NULL;
}

static bool is_der(const struct file *f, const ASN1_ITEM *type)
{
    const uint8_t *at = (const uint8_t *)f->data;
    ASN1_VALUE *value = ASN1_item_d2i(NULL, &at, (long)f->len, type);
    bool is_valid = value != NULL;

    ASN1_item_free(value, type);
    return is_valid;
}

static bool is_der_key(const struct file *f)
{
    const uint8_t *at = (const uint8_t *)f->data;
    EVP_PKEY *key = d2i_AutoPrivateKey(NULL, &at, (long)f->len);
    bool is_valid = key != NULL;

    EVP_PKEY_free(key);
    return is_valid;
}

static int fail_format(const struct file *f, const char *format, const char *command)
{
    return fail(f, KV_EINVAL,
                "is in %s format, and PEM is required; convert it with: openssl %s -in "
                "FILE -out NEW",
                format, command);
}

static int fail_no_cert(const struct file *f)
{
    if (is_der(f, ASN1_ITEM_rptr(X509))) {
        return fail_format(f, "DER", "x509 -inform der");
    }
    if (is_der(f, ASN1_ITEM_rptr(PKCS12))) {
        return fail_format(f, "PKCS#12", "pkcs12 -nokeys");
    }
    if (is_der(f, ASN1_ITEM_rptr(PKCS7))) {
        return fail_format(f, "PKCS#7", "pkcs7 -print_certs -inform der");
    }
    if (has_text(f, "-----BEGIN PKCS7-----")) {
        return fail_format(f, "PKCS#7", "pkcs7 -print_certs");
    }
    if (has_text(f, "CERTIFICATE REQUEST-----")) {
        return fail(f, KV_EINVAL,
                    "is a certificate request (CSR); use the certificate that the CA "
                    "issued for it");
    }
    if (has_text(f, "PRIVATE KEY-----") || is_der_key(f)) {
        return fail(f, KV_EINVAL, "is a private key; a certificate is required");
    }
    return fail(f, KV_EINVAL, "contains no certificate in PEM format; copy it again");
}

static int fail_no_key(const struct file *f)
{
    if (has_text(f, "ENCRYPTED")) {
        return fail(f, KV_EINVAL,
                    "has a passphrase; remove it with: openssl pkey -in FILE -out NEW");
    }
    if (is_der(f, ASN1_ITEM_rptr(PKCS12))) {
        return fail_format(f, "PKCS#12", "pkcs12 -nocerts -noenc");
    }
    if (is_der_key(f) || is_der(f, ASN1_ITEM_rptr(X509_SIG))) { /* Encrypted PKCS#8. */
        return fail_format(f, "DER", "pkey -inform der");
    }
    if (is_der(f, ASN1_ITEM_rptr(X509)) ||
        (has_text(f, "-----BEGIN CERTIFICATE-----") && !has_text(f, "PRIVATE KEY"))) {
        return fail(f, KV_EINVAL, "is a certificate; a private key is required");
    }
    return fail(f, KV_EINVAL, "contains no complete key in PEM format; copy it again");
}

/* Keeps OpenSSL from prompting on the terminal. */
/* NOLINTNEXTLINE(readability-non-const-parameter) */
static int no_passphrase(char *to, int capacity, int is_writing, void *unused)
{
    (void)to;
    (void)capacity;
    (void)is_writing;
    (void)unused;
    return -1;
}

/* OpenSSL does not find a BEGIN line that has white space before it. */
static struct kv_bytes pem_text(const struct file *f)
{
    return parse_trim(kv_bytes(f->data, f->len));
}

static int certs_parse(const struct file *f, STACK_OF(X509) * certs)
{
    struct kv_bytes text = pem_text(f);
    BIO *bio = BIO_new_mem_buf(text.data, (int)text.len);
    const char *rest = f->data, *newline;

    if (bio == NULL) {
        return KV_ENOMEM;
    }
    for (;;) {
        X509 *cert = PEM_read_bio_X509(bio, NULL, no_passphrase, NULL);

        if (cert == NULL) {
            break;
        }
        if (sk_X509_push(certs, cert) <= 0) {
            X509_free(cert);
            BIO_free(bio);
            return KV_ENOMEM;
        }
        rest = (const char *)text.data + text.len - BIO_ctrl_pending(bio);
    }
    BIO_free(bio);
    /* OpenSSL skips a truncated BEGIN line as a comment. */
    newline = strrchr(rest, '\n');
    if (newline != NULL) {
        rest = newline + 1;
    }
    if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE ||
        (rest[0] == '-' && sk_X509_num(certs) > 0)) {
        return fail(f, KV_EINVAL, "is truncated or damaged; copy it again");
    }
    if (sk_X509_num(certs) <= 0) {
        return fail_no_cert(f);
    }
    return 0;
}

static int order_check(const struct file *f, STACK_OF(X509) * certs)
{
    for (int i = 1; i < sk_X509_num(certs); i++) {
        if (X509_check_ca(sk_X509_value(certs, 0)) == 1 &&
            X509_check_ca(sk_X509_value(certs, i)) == 0) {
            return fail(f, KV_EINVAL,
                        "has its chain in the wrong order; move certificate %d to the "
                        "top, before the CA certificates",
                        i + 1);
        }
    }
    return 0;
}

static int certs_read(struct file *f, const char *path, bool is_chain,
                      STACK_OF(X509) * *out)
{
    STACK_OF(X509) *certs = sk_X509_new_null();
    int rc;

    if (certs == NULL) {
        return file_close(f, KV_ENOMEM);
    }
    rc = file_open(f, path);
    if (rc == 0) {
        rc = certs_parse(f, certs);
    }
    if (rc == 0 && is_chain) {
        rc = order_check(f, certs);
    }
    if (rc == 0) {
        *out = certs;
    } else {
        sk_X509_pop_free(certs, X509_free);
    }
    return file_close(f, rc);
}

int pem_certs_read(const char *path, const char *name, STACK_OF(X509) * *out,
                   char why[TLS_WHY_BYTES])
{
    return certs_read(&(struct file){.name = name, .why = why}, path, false, out);
}

int pem_chain_read(const char *path, const char *name, STACK_OF(X509) * *out,
                   char why[TLS_WHY_BYTES])
{
    return certs_read(&(struct file){.name = name, .why = why}, path, true, out);
}

static int key_parse(const struct file *f, EVP_PKEY **out)
{
    struct kv_bytes text = pem_text(f);
    BIO *bio = BIO_new_mem_buf(text.data, (int)text.len);
    EVP_PKEY *key;

    if (bio == NULL) {
        return KV_ENOMEM;
    }
    key = PEM_read_bio_PrivateKey(bio, NULL, no_passphrase, NULL);
    BIO_free(bio);
    if (key == NULL) {
        return fail_no_key(f);
    }
    *out = key;
    return 0;
}

int pem_key_read(const char *path, const char *name, EVP_PKEY **out,
                 char why[TLS_WHY_BYTES])
{
    struct file f = {.name = name, .why = why};
    int rc = file_open(&f, path);

    if (rc == 0) {
        rc = key_parse(&f, out);
    }
    return file_close(&f, rc);
}
