/* common/tls/cert.c - reads the validity period, URI and hosts of a certificate. */
#include "common/tls/cert.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <time.h>

#include <openssl/x509v3.h>

#include "common/base/duration.h"

static uint64_t ms_of(const ASN1_TIME *at)
{
    struct tm tm;
    time_t seconds;

    if (at == NULL || ASN1_TIME_to_tm(at, &tm) != 1) {
        return 0;
    }
    seconds = timegm(&tm);
    return seconds < 0 ? 0 : (uint64_t)seconds * MS_PER_S;
}

uint64_t cert_from_ms(const X509 *cert)
{
    return ms_of(X509_get0_notBefore(cert));
}

uint64_t cert_until_ms(const X509 *cert)
{
    return ms_of(X509_get0_notAfter(cert));
}

uint64_t cert_chain_until_ms(STACK_OF(X509) * chain, int first)
{
    uint64_t until_ms = UINT64_MAX;

    for (int i = first; i < sk_X509_num(chain); i++) {
        until_ms = KV_MIN(until_ms, cert_until_ms(sk_X509_value(chain, i)));
    }
    return until_ms;
}

static uint64_t lifetime_ms(const X509 *cert)
{
    return cert_until_ms(cert) - KV_MIN(cert_from_ms(cert), cert_until_ms(cert));
}

uint64_t cert_warn_ms(const X509 *cert, const X509 *leaf)
{
    uint64_t ms = KV_MAX(lifetime_ms(cert), lifetime_ms(leaf)) / 4;

    return KV_MAX(KV_MIN(ms, 60 * (uint64_t)MS_PER_DAY), UINT64_C(1));
}

void cert_expiry_add(struct cert_expiry *io, const X509 *issuer, const X509 *leaf)
{
    uint64_t until_ms = cert_until_ms(issuer);
    uint64_t warn_at_ms = until_ms - KV_MIN(cert_warn_ms(issuer, leaf), until_ms);

    warn_at_ms = KV_MIN(warn_at_ms, io->until_ms - io->warn_ms);
    io->until_ms = KV_MIN(io->until_ms, until_ms);
    io->warn_ms = io->until_ms - warn_at_ms;
}

struct cert_expiry cert_expiry_of(const X509 *leaf)
{
    struct cert_expiry expiry = {.until_ms = UINT64_MAX};

    cert_expiry_add(&expiry, leaf, leaf);
    return expiry;
}

uint64_t cert_now_ms(void)
{
    struct timespec now = {0};

    (void)clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * MS_PER_S;
}

static int on_verify(int is_ok, X509_STORE_CTX *store)
{
    int code = X509_STORE_CTX_get_error(store);

    return is_ok != 0 || code == X509_V_ERR_CERT_HAS_EXPIRED ||
           code == X509_V_ERR_CERT_NOT_YET_VALID;
}

void cert_verify_at_any_time(X509_STORE_CTX *store)
{
    X509_STORE_CTX_set_verify_cb(store, on_verify);
}

void cert_day(uint64_t ms, char out[CERT_DAY_BYTES])
{
    time_t seconds = (time_t)(ms / MS_PER_S);
    struct tm tm;

    if (gmtime_r(&seconds, &tm) == NULL ||
        strftime(out, CERT_DAY_BYTES, "%Y-%m-%d", &tm) == 0) {
        (void)snprintf(out, CERT_DAY_BYTES, "?");
    }
}

bool cert_key_hash(const X509 *cert, uint8_t out[TLS_HASH_BYTES])
{
    uint8_t *der = NULL;
    int len = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(cert), &der);
    bool is_done = false;

    if (len > 0) {
        is_done = EVP_Digest(der, (size_t)len, out, NULL, EVP_sha256(), NULL) == 1;
    }
    OPENSSL_free(der);
    return is_done;
}

void cert_issuer(const X509 *cert, char out[CERT_ISSUER_BYTES])
{
    if (X509_NAME_oneline(X509_get_issuer_name(cert), out, CERT_ISSUER_BYTES) == NULL) {
        out[0] = '\0';
    }
    for (char *at = strchr(out, '"'); at != NULL; at = strchr(at, '"')) {
        *at = '\''; /* Log lines put the text in quotes. */
    }
}

static struct kv_bytes bytes_of(const ASN1_STRING *text)
{
    return kv_bytes(ASN1_STRING_get0_data(text), (size_t)ASN1_STRING_length(text));
}

/* Maps the common name to the user name alphabet, because it enters the audit log. */
static void common_name_read(const X509 *cert, char out[TLS_WORD_BYTES_MAX + 1])
{
    const X509_NAME *subject = X509_get_subject_name(cert);
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    struct kv_bytes text = {0};
    size_t len;

    if (at >= 0) {
        text = bytes_of(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    }
    len = KV_MIN(text.len, (size_t)TLS_WORD_BYTES_MAX);
    for (size_t i = 0; i < len; i++) {
        uint8_t c = text.data[i];

        if (c >= 'A' && c <= 'Z') {
            c = (uint8_t)(c - 'A' + 'a');
        }
        out[i] = (char)(tls_name_allows_char(c) ? c : '_');
    }
    out[len] = '\0';
}

/* Parses each kvd:// URI into *name, and returns their number. */
static uint32_t uris_parse(const X509 *cert, struct tls_name *name)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
    size_t scheme_len = strlen(TLS_URI_SCHEME);
    uint32_t count = 0;

    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *one = sk_GENERAL_NAME_value(names, i);
        struct kv_bytes uri;

        if (one->type != GEN_URI) {
            continue;
        }
        uri = bytes_of(one->d.uniformResourceIdentifier);
        if (uri.len >= scheme_len &&
            memcmp(uri.data, TLS_URI_SCHEME, scheme_len) == 0) {
            count++;
            (void)tls_name_parse(uri, name);
        }
    }
    GENERAL_NAMES_free(names);
    return count;
}

bool cert_has_uri(const X509 *cert)
{
    return uris_parse(cert, &(struct tls_name){0}) > 0;
}

const char *cert_name(const X509 *cert, struct tls_name *out)
{
    struct tls_name name = {.kind = TLS_NOBODY};

    if (uris_parse(cert, &name) > 1) {
        return "has more than one kvd:// URI";
    }
    if (name.kind == TLS_NOBODY) {
        return "has no URI like kvd://CLUSTER/node/N, /user/NAME or /root among its "
               "subject alternative names (SAN)";
    }
    name.from_ms = cert_from_ms(cert);
    name.until_ms = cert_until_ms(cert);
    if (name.kind == TLS_ROOT) {
        if (name.until_ms > name.from_ms + TLS_ROOT_DAYS_MAX * MS_PER_DAY) {
            return "identifies root but is valid for more than 31 days";
        }
        common_name_read(cert, name.user);
    }
    *out = name;
    return NULL;
}

bool cert_host_is_address(const char *host)
{
    struct in6_addr address;

    return inet_pton(AF_INET, host, &address) == 1 ||
           inet_pton(AF_INET6, host, &address) == 1;
}

bool cert_is_for(X509 *cert, const char *host)
{
    if (cert_host_is_address(host)) {
        return X509_check_ip_asc(cert, host, 0) == 1;
    }
    /* OpenSSL would treat a leading dot as a match for any subdomain. */
    return host[0] != '\0' && host[0] != '.' &&
           X509_check_host(cert, host, strlen(host),
                           X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
                               X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS,
                           NULL) == 1;
}

static bool host_of(const GENERAL_NAME *name, char out[CERT_HOSTS_BYTES])
{
    struct kv_bytes text;

    if (name->type == GEN_IPADD) {
        text = bytes_of(name->d.iPAddress);
        return (text.len == 4 || text.len == 16) &&
               inet_ntop(text.len == 4 ? AF_INET : AF_INET6, text.data, out,
                         CERT_HOSTS_BYTES) != NULL;
    }
    if (name->type != GEN_DNS) {
        return false;
    }
    text = bytes_of(name->d.dNSName);
    if (text.len == 0 || text.len >= CERT_HOSTS_BYTES) {
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool is_allowed = tls_name_allows_char(c) || (c >= 'A' && c <= 'Z') || c == '*';

        out[i] = (char)(is_allowed ? c : '?');
    }
    out[text.len] = '\0';
    return true;
}

static void list_add(char list[CERT_HOSTS_BYTES], const char *between, const char *host)
{
    size_t len = strlen(list);

    if (len + 1 + strlen(host) < CERT_HOSTS_BYTES) {
        (void)snprintf(list + len, CERT_HOSTS_BYTES - len, "%s%s",
                       len > 0 ? between : "", host);
    }
}

void cert_hosts(const X509 *cert, char shown[CERT_HOSTS_BYTES],
                char given[CERT_HOSTS_BYTES])
{
    GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);

    shown[0] = given[0] = '\0';
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        char host[CERT_HOSTS_BYTES];

        if (!host_of(sk_GENERAL_NAME_value(names, i), host) ||
            strcmp(host, "127.0.0.1") == 0 || strcmp(host, "::1") == 0) {
            continue;
        }
        list_add(shown, " ", host);
        if (strcmp(host, "localhost") != 0) {
            list_add(given, "+", host);
        }
    }
    GENERAL_NAMES_free(names);
}
