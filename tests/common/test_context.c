/* tests/common/test_context.c - loading a certificate directory, and its errors.
 * Tier: test, asan-long */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <openssl/pkcs12.h>

#include "tests/common/certs.h"
#include "common/tls/cert.h"
#include "common/tls/make.h"

#define NODE_1 "URI:kvd://prod/node/1,IP:10.0.0.1,DNS:localhost,IP:127.0.0.1,IP:::1"

static struct made ca, foreign;

static const struct tls_source node_1 = {.dir = "n", .node = 1};

static int setup(void **state)
{
    (void)state;
    made_enter();
    ca = made_authority();
    foreign = made_authority();
    made_dir("n", ca, ca, (struct cert_spec){.names = NODE_1});
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    made_free(ca);
    made_free(foreign);
    made_leave();
    return 0;
}

static void refused(const char *words)
{
    struct tls_context *c = NULL;
    char why[TLS_WHY_BYTES];

    assert_int_equal(tls_context_new(&node_1, &c, why), KV_EINVAL);
    assert_null(c);
    if (strstr(why, words) == NULL) {
        fail_msg("\"%s\" lacks \"%s\"", why, words);
    }
}

static struct tls_info diag_read(void)
{
    struct tls_context *c = made_context(node_1);
    struct tls_info diag = *tls_context_info(c);

    tls_context_free(c);
    return diag;
}

static off_t size_of(const char *path)
{
    struct stat st;

    assert_int_equal(stat(path, &st), 0);
    return st.st_size;
}

static void info_names_the_node_and_its_ca(void **state)
{
    struct tls_info diag;

    (void)state;
    made_write_cert("n", "ca.crt", "w", foreign);
    made_write_cert("n", "ca.crt", "a", ca);
    made_write_cert("n", "ca.crt", "a", ca);
    diag = diag_read();
    assert_string_equal(diag.own.cluster, "prod");
    assert_int_equal(diag.own.until_ms - diag.own.from_ms, 7000ull * DAY_S);
    assert_int_equal(diag.authorities_count, 2);
    assert_false(diag.authorities[0].signs_own);
    assert_true(diag.authorities[1].signs_own);
    assert_false(diag.is_key_readable);
    assert_int_equal(chmod("n/tls.key", 0644), 0);
    assert_true(diag_read().is_key_readable);
}

/* Only the last newline may be missing. */
static void a_file_that_is_cut_at_any_byte_is_refused(void **state)
{
    off_t first = size_of("n/ca.crt");

    (void)state;
    made_write_cert("n", "ca.crt", "a", foreign);
    for (off_t len = size_of("n/ca.crt") - 2; len > first; len--) {
        assert_int_equal(truncate("n/ca.crt", len), 0);
        refused("ca.crt is truncated");
    }
    made_write_cert("n", "ca.crt", "w", ca);
    for (off_t len = size_of("n/tls.key") - 2; len >= 0; len--) {
        assert_int_equal(truncate("n/tls.key", len), 0);
        refused("tls.key contains no complete key");
    }
    assert_int_equal(truncate("n/tls.crt", 0), 0);
    refused("tls.crt contains no certificate");
}

static void explains_mismatched_files(void **state)
{
    (void)state;
    made_write_key("n", "tls.key", foreign);
    refused("tls.key does not match tls.crt");
    assert_int_equal(unlink("n/tls.key"), 0);
    refused("tls.key is missing");
    made_dir("n", ca, foreign, (struct cert_spec){.names = NODE_1});
    refused("tls.crt needs the certificate of its issuer, /CN=authority.");
    made_dir("n", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/node/2"});
    refused("tls.crt identifies node 2, but --id is 1; copy the directory of node 1");
    made_dir("n", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/root"});
    refused("identifies kvd://prod/root, not a node");
    made_dir("n", ca, ca, (struct cert_spec){.names = "DNS:db1"});
    refused("tls.crt has no URI");
    made_dir("n", ca, ca, (struct cert_spec){.names = NODE_1, .usage = "serverAuth"});
    refused("both server and client use");
    made_dir("n", ca, ca, (struct cert_spec){.names = NODE_1});
    made_write_cert("n", "public.crt", "w", foreign);
    refused("only one of public.crt and public.key");
    assert_int_equal(rename("n/tls.crt", "n/ca.crt"), 0);
    refused("is not a CA");
}

static void rejects_too_many_cas(void **state)
{
    (void)state;
    for (int i = 0; i < TLS_AUTHORITIES_MAX; i++) {
        struct made more = made_authority();

        made_write_cert("n", "ca.crt", "a", more);
        made_free(more);
    }
    refused("more than 4 CAs");
}

static void loads_intermediate_cas_and_expired_certificates(void **state)
{
    struct made below =
        made_new(&ca, (struct cert_spec){.is_authority = true, .common_name = "below"});

    (void)state;
    made_dir("n", below, below,
             (struct cert_spec){.names = NODE_1, .from_s = -9, .until_s = -5});
    assert_true(diag_read().authorities[0].signs_own);
    made_free(below);
}

static void names_a_missing_intermediate(void **state)
{
    struct made mid =
        made_new(&ca, (struct cert_spec){.is_authority = true, .common_name = "mid"});

    (void)state;
    made_dir("n", ca, mid, (struct cert_spec){.names = NODE_1});
    refused("issuer, /CN=mid. If that is an intermediate CA, append it");
    made_write_cert("n", "tls.crt", "a", mid);
    assert_true(diag_read().authorities[0].signs_own);
    made_free(mid);
}

/* All times are days from now. */
static void expiry_covers_intermediates_and_follows_the_lifetime(void **state)
{
    static const struct {
        long leaf_until, mid_from, mid_until;
        long until, warn_at;
    } rows[] = {
        {365, 0, 800, 365, 305}, /* At most 60 days. */
        {28, 0, 800, 28, 21},    /* A quarter of the lifetime. */
        {365, 0, 1, 1, -59},     /* The intermediate cuts the leaf's lifetime short. */
        {4, -700, 30, 4, -30},   /* Its warning is due before the leaf's. */
        {4, 0, 40, 4, 3},        /* Both are short-lived. */
    };
    const long now_s = (long)(cert_now_ms() / 1000);

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct made mid =
            made_new(&ca, (struct cert_spec){.is_authority = true,
                                             .common_name = "mid",
                                             .from_s = rows[i].mid_from * DAY_S,
                                             .until_s = rows[i].mid_until * DAY_S});
        struct made leaf =
            made_new(&mid, (struct cert_spec){.names = NODE_1,
                                              .until_s = rows[i].leaf_until * DAY_S});
        long until_s = now_s + rows[i].until * DAY_S;
        long warn_at_s = now_s + rows[i].warn_at * DAY_S;
        struct tls_info f;

        for (int k = 0; k < 2; k++) {
            made_write_cert("n", k == 0 ? "tls.crt" : "public.crt", "w", leaf);
            made_write_cert("n", k == 0 ? "tls.crt" : "public.crt", "a", mid);
            made_write_key("n", k == 0 ? "tls.key" : "public.key", leaf);
        }
        f = diag_read();
        assert_in_range(f.own.until_ms / 1000, until_s, until_s + 3600);
        assert_in_range((f.own.until_ms - f.warnings.own_ms) / 1000, warn_at_s,
                        warn_at_s + 3600);
        assert_int_equal(f.warnings.is_intermediate_first,
                         rows[i].until < rows[i].leaf_until);
        assert_int_equal(f.public_until_ms, f.own.until_ms);
        assert_int_equal(f.warnings.public_ms, f.warnings.own_ms);
        assert_int_equal(f.warnings.authority_ms, 60000ull * DAY_S);
        made_free(mid);
        made_free(leaf);
    }
}

enum format {
    DER_CERT,
    DER_KEY,
    DER_PKCS7,
    PEM_PKCS7,
    DER_PKCS12,
    PEM_CERT,
    PEM_KEY,
    PEM_KEY_ENCRYPTED,
    PEM_REQUEST,
    PEM_CHAIN_REVERSED,
};

static int format_write(FILE *file, enum format format, struct made m, PKCS7 *p7,
                        PKCS12 *p12, X509_REQ *request)
{
    switch (format) {
    case DER_CERT:
        return i2d_X509_fp(file, m.cert);
    case DER_KEY:
        return i2d_PrivateKey_fp(file, m.key);
    case DER_PKCS7:
        return i2d_PKCS7_fp(file, p7);
    case PEM_PKCS7:
        return PEM_write_PKCS7(file, p7);
    case DER_PKCS12:
        return i2d_PKCS12_fp(file, p12);
    case PEM_CERT:
        return PEM_write_X509(file, m.cert);
    case PEM_KEY:
        return PEM_write_PrivateKey(file, m.key, NULL, NULL, 0, NULL, NULL);
    case PEM_KEY_ENCRYPTED:
        return PEM_write_PrivateKey(file, m.key, EVP_aes_128_cbc(),
                                    (const uint8_t *)"open", 4, NULL, NULL);
    case PEM_REQUEST:
        return PEM_write_X509_REQ(file, request);
    case PEM_CHAIN_REVERSED:
        return PEM_write_X509(file, ca.cert) * PEM_write_X509(file, m.cert);
    }
    return 0;
}

/* Every reader of n/`name` must fail with that name, followed by `words`. */
static void readers_refuse(const char *name, const char *words)
{
    bool is_ca_key = strcmp(name, "ca.key") == 0, is_ca = strcmp(name, "ca.crt") == 0;
    char wanted[TLS_WHY_BYTES], why[4][TLS_WHY_BYTES];
    struct tls_signers signers;
    struct tls_context *c;
    struct tls_cert_params order;
    size_t count = 0;
    int rc = 0;

    if (!is_ca_key) {
        rc += tls_context_new(&node_1, &c, why[count++]);
    }
    if (!is_ca_key && strncmp(name, "public", 6) != 0) {
        rc += tls_context_new(&(struct tls_source){.dir = "n"}, &c, why[count++]);
    }
    if (is_ca) {
        rc += tls_context_new(&(struct tls_source){.ca_file = "n/ca.crt"}, &c,
                              why[count++]);
    }
    if (is_ca || is_ca_key) {
        rc += tls_signers_read("n", "ca.key", &signers, why[count++]);
    }
    if (strcmp(name, "tls.crt") == 0) {
        rc += tls_cert_params_read("n", &order, why[count++]);
    }
    assert_int_equal(rc, (int)count * KV_EINVAL);
    (void)snprintf(wanted, sizeof wanted, "%s %s", name, words);
    for (size_t i = 0; i < count; i++) {
        if (strstr(why[i], wanted) == NULL) {
            fail_msg("\"%s\" lacks \"%s\"", why[i], wanted);
        }
    }
}

#define CONVERT " format, and PEM is required; convert it with: openssl "

static void names_the_format_of_each_file_and_its_conversion(void **state)
{
    static const char *const certs[] = {"ca.crt", "tls.crt", "public.crt", NULL};
    static const char *const keys[] = {"ca.key", "tls.key", "public.key", NULL};
    static const struct {
        const char *const *names;
        enum format format;
        const char *words;
    } rows[] = {
        {certs, DER_CERT, "is in DER" CONVERT "x509 -inform der"},
        {certs, DER_PKCS7, "is in PKCS#7" CONVERT "pkcs7 -print_certs -inform der"},
        {certs, PEM_PKCS7, "is in PKCS#7" CONVERT "pkcs7 -print_certs -in "},
        {certs, DER_PKCS12, "is in PKCS#12" CONVERT "pkcs12 -nokeys"},
        {certs, PEM_REQUEST, "is a certificate request"},
        {certs, PEM_KEY, "is a private key"},
        {certs + 1, PEM_CHAIN_REVERSED,
         "has its chain in the wrong order; move certificate 2"},
        {keys, DER_KEY, "is in DER" CONVERT "pkey -inform der"},
        {keys, DER_PKCS12, "is in PKCS#12" CONVERT "pkcs12 -nocerts -noenc"},
        {keys, PEM_KEY_ENCRYPTED, "has a passphrase; remove it with: openssl pkey"},
        {keys, PEM_CERT, "is a certificate"},
    };
    struct made m = made_new(&ca, (struct cert_spec){.names = NODE_1});
    PKCS7 *p7 = PKCS7_sign(NULL, NULL, NULL, NULL, PKCS7_PARTIAL);
    PKCS12 *p12 = PKCS12_create("open", NULL, m.key, m.cert, NULL, 0, 0, 0, 0, 0);
    X509_REQ *request = X509_to_X509_REQ(m.cert, m.key, EVP_sha256());

    (void)state;
    assert_int_equal(PKCS7_add_certificate(p7, m.cert), 1);
    made_write_key("n", "ca.key", ca);
    made_write_cert("n", "public.crt", "w", m);
    made_write_key("n", "public.key", m);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (const char *const *name = rows[i].names; *name != NULL; name++) {
            char path[32];
            FILE *file;

            (void)snprintf(path, sizeof path, "n/%s", *name);
            assert_int_equal(rename(path, "good"), 0);
            file = made_open("n", *name, "w");
            assert_int_equal(format_write(file, rows[i].format, m, p7, p12, request),
                             1);
            assert_int_equal(fclose(file), 0);
            readers_refuse(*name, rows[i].words);
            assert_int_equal(rename("good", path), 0);
        }
    }
    X509_REQ_free(request);
    PKCS12_free(p12);
    PKCS7_free(p7);
    made_free(m);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(info_names_the_node_and_its_ca),
        T(a_file_that_is_cut_at_any_byte_is_refused),
        T(explains_mismatched_files),
        T(rejects_too_many_cas),
        T(names_a_missing_intermediate),
        T(expiry_covers_intermediates_and_follows_the_lifetime),
        T(names_the_format_of_each_file_and_its_conversion),
        T(loads_intermediate_cas_and_expired_certificates),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/context", tests, NULL, NULL);
}
