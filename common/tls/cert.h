/* common/tls/cert.h - what one certificate says. Private to tls/.
 *
 * Threads:  any.
 */
#ifndef KV_COMMON_TLS_CERT_H
#define KV_COMMON_TLS_CERT_H

#include <openssl/x509.h>

#include "common/tls/context.h"

enum {
    CERT_DAY_BYTES = 16,
    CERT_HOSTS_BYTES = 96,
    CERT_ISSUER_BYTES = 80,
};

/* Since 1970; 0: before that, or not readable. */
uint64_t cert_from_ms(const X509 *cert);
uint64_t cert_until_ms(const X509 *cert);
/* The earliest expiry among the certificates of `chain` from index `first` on;
 * UINT64_MAX if there are none. */
uint64_t cert_chain_until_ms(STACK_OF(X509) * chain, int first);
/* The wall clock, in whole seconds. TLS never runs in the simulator. */
uint64_t cert_now_ms(void);
/* Makes X509_verify_cert() accept certificates outside their validity period, which
 * the caller then checks. Unlike with X509_V_FLAG_NO_CHECK_TIME, OpenSSL still prefers
 * a valid issuer to an expired one with the same key. */
void cert_verify_at_any_time(X509_STORE_CTX *store);
/* "2031-12-19" */
void cert_day(uint64_t ms, char out[CERT_DAY_BYTES]);

/* False: no memory. */
KV_MUST_CHECK bool cert_key_hash(const X509 *cert, uint8_t out[TLS_HASH_BYTES]);

/* Writes the issuer's name, such as "/O=Shop/CN=CA 2", escaped and cut to fit. */
void cert_issuer(const X509 *cert, char out[CERT_ISSUER_BYTES]);

/* Whether the certificate has a kvd:// URI, valid or not. */
bool cert_has_uri(const X509 *cert);
/* NULL, or what is wrong, as it goes on behind "the certificate ". */
const char *cert_name(const X509 *cert, struct tls_name *out);

/* host: a name or a numeric address. Common names never count. */
bool cert_is_for(X509 *cert, const char *host);
bool cert_host_is_address(const char *host);
/* Its hosts and addresses for a person, as far as they fit; loopback's addresses are
 * left out. `given` has "+" between them, and lacks localhost too. */
void cert_hosts(const X509 *cert, char shown[CERT_HOSTS_BYTES],
                char given[CERT_HOSTS_BYTES]);

#endif
