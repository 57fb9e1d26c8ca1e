/* common/tls/cert.h - accessors for an X.509 certificate. Private to common/tls.
 *
 * Threads:  any. */
#ifndef KV_COMMON_TLS_CERT_H
#define KV_COMMON_TLS_CERT_H

#include <openssl/x509.h>

#include "common/tls/context.h"

enum {
    CERT_DAY_BYTES = 16,
    CERT_HOSTS_BYTES = 96,
    CERT_ISSUER_BYTES = 80,
};

/* Return notBefore and notAfter in Unix ms; 0 if unreadable or before 1970. */
uint64_t cert_from_ms(const X509 *cert);
uint64_t cert_until_ms(const X509 *cert);
/* The earliest expiry among the certificates of `chain` from index `first` on;
 * UINT64_MAX if there are none. */
uint64_t cert_chain_until_ms(STACK_OF(X509) * chain, int first);
/* Returns how long before the expiry of `cert` warnings start. A CA certificate gets at
 * least the warning period of `leaf`. */
uint64_t cert_warn_ms(const X509 *cert, const X509 *leaf);

/* The earliest expiry in a chain, and how long before it the first warning is due. */
struct cert_expiry {
    uint64_t until_ms, warn_ms;
};

/* Returns the expiry of a chain that so far consists of `leaf`. */
struct cert_expiry cert_expiry_of(const X509 *leaf);
void cert_expiry_add(struct cert_expiry *io, const X509 *issuer, const X509 *leaf);

/* Returns Unix ms, rounded down to a second. TLS never runs in the simulator. */
uint64_t cert_now_ms(void);
/* Makes X509_verify_cert() accept certificates outside their validity period, which
 * the caller then checks. Unlike with X509_V_FLAG_NO_CHECK_TIME, OpenSSL still prefers
 * a valid issuer to an expired one with the same key. */
void cert_verify_at_any_time(X509_STORE_CTX *store);
/* Formats a UTC date such as "2031-12-19". */
void cert_day(uint64_t ms, char out[CERT_DAY_BYTES]);

/* Computes the SHA-256 of the public key. Returns false if out of memory. */
KV_MUST_CHECK bool cert_key_hash(const X509 *cert, uint8_t out[TLS_HASH_BYTES]);

/* Writes the issuer's name, such as "/O=Shop/CN=CA 2", escaped and truncated. */
void cert_issuer(const X509 *cert, char out[CERT_ISSUER_BYTES]);

/* Whether the certificate has a kvd:// URI, valid or not. */
bool cert_has_uri(const X509 *cert);
/* Reads the kvd identity. Returns NULL, or an error text to follow "the certificate
 * ". */
const char *cert_name(const X509 *cert, struct tls_name *out);

/* Matches a host name or IP address against the SANs, never the common name. */
bool cert_is_for(X509 *cert, const char *host);
bool cert_host_is_address(const char *host);
/* Lists the DNS and IP SANs that fit, without loopback addresses. `shown` is for
 * messages. `given` is for `kvctl cert node`: it is joined by "+" and omits
 * localhost. */
void cert_hosts(const X509 *cert, char shown[CERT_HOSTS_BYTES],
                char given[CERT_HOSTS_BYTES]);

#endif
