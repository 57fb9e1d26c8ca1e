/* common/tls/pem.h - reads certificate and key files. Private to common/tls.
 *
 * Every function returns 0, or an error with one line in `why`: KV_EIO if the file
 * cannot be read, KV_EINVAL if its content is invalid, or KV_ENOMEM. The message refers
 * to the file as `name`, and gives a conversion command for other formats.
 *
 * Threads:  any. */
#ifndef KV_COMMON_TLS_PEM_H
#define KV_COMMON_TLS_PEM_H

#include <openssl/x509.h>

#include "common/tls/context.h"

/* Reads one or more certificates. The caller frees *out with sk_X509_pop_free(). */
KV_MUST_CHECK int pem_certs_read(const char *path, const char *name,
                                 STACK_OF(X509) * *out, char why[TLS_WHY_BYTES]);

/* Like pem_certs_read(), for a certificate followed by its issuers. */
KV_MUST_CHECK int pem_chain_read(const char *path, const char *name,
                                 STACK_OF(X509) * *out, char why[TLS_WHY_BYTES]);

/* Reads a private key that has no passphrase. The caller frees *out. */
KV_MUST_CHECK int pem_key_read(const char *path, const char *name, EVP_PKEY **out,
                               char why[TLS_WHY_BYTES]);

#endif
