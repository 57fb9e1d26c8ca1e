/* common/tls/context.h - a validated set of certificates, loaded from a directory.
 *
 *   ca.crt              trusted CAs
 *   tls.crt, tls.key    own certificate and key; optional for clients
 *   public.crt, .key    a node's optional second certificate, selected by SNI
 *
 * A context is immutable; a reload creates a new one. Each channel holds a reference.
 *
 * Threads:  one owner at a time. */
#ifndef KV_COMMON_TLS_CONTEXT_H
#define KV_COMMON_TLS_CONTEXT_H

#include <stddef.h>

#include "common/base/check.h"
#include "common/tls/name.h"

enum {
    TLS_HASH_BYTES = 32, /* SHA-256 of a DER SubjectPublicKeyInfo. */
    TLS_AUTHORITIES_MAX = 4,
    TLS_WHY_BYTES = 320,
};

struct tls_context;

/* The trusted CAs come from the first of `dir`, `ca_file` and `ca_hash` that provides
 * any, or else from the system's trust store. */
struct tls_source {
    const char *dir;     /* A client's directory may lack ca.crt. */
    const char *ca_file; /* Clients only. */
    /* Clients only: pins a CA in the node's chain by key hash. */
    const uint8_t *ca_hash;
    uint32_t node; /* The node id that tls.crt must name; 0 for a client. */
};

struct tls_authority {
    uint8_t hash[TLS_HASH_BYTES];
    uint64_t until_ms;
    bool signs_own; /* This CA signed tls.crt. */
};

struct tls_info {
    /* own.until_ms and public_until_ms are the earliest expiry of the certificate and
     * its intermediate CAs. */
    struct tls_name own;
    uint64_t public_until_ms; /* 0: there is no public.crt. */
    struct tls_warnings warnings;
    bool is_key_readable; /* A private key file is world-readable. */
    uint32_t authorities_count;
    struct tls_authority authorities[TLS_AUTHORITIES_MAX];
};

/* Returns 0, KV_ENOMEM or KV_EINVAL. On error, `why` names the file, fault and
 * remedy. */
KV_MUST_CHECK int tls_context_new(const struct tls_source *source,
                                  struct tls_context **out, char why[TLS_WHY_BYTES]);
void tls_context_free(struct tls_context *c);
const struct tls_info *tls_context_info(const struct tls_context *c);

#endif
