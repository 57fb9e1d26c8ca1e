/* common/tls/context.h - the certificates of a folder, read and checked as a whole.
 *
 *   ca.crt              the authorities that are believed
 *   tls.crt, tls.key    who we are; a client may lack both
 *   public.crt, .key    a node's second face, for clients that ask for its name
 *
 * A context never changes: to reload is to make another. Channels keep theirs alive.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_COMMON_TLS_CONTEXT_H
#define KV_COMMON_TLS_CONTEXT_H

#include <stddef.h>

#include "common/base/check.h"
#include "common/tls/name.h"

enum {
    TLS_HASH_BYTES = 32, /* SHA-256 of a public key, in its form of X.509. */
    TLS_AUTHORITIES_MAX = 4,
    TLS_WHY_BYTES = 320,
};

struct tls_context;

/* Where certificates come from. Of `dir`, `ca_file` and `ca_hash` the first that is not
 * NULL names the authorities; without any those of the system count. */
struct tls_source {
    const char *dir;        /* A client's may lack ca.crt. */
    const char *ca_file;    /* Clients only. */
    const uint8_t *ca_hash; /* Clients only: the one in the node's chain that has it. */
    uint32_t node;          /* tls.crt must be this node's; 0: we are a client. */
};

struct tls_authority {
    uint8_t hash[TLS_HASH_BYTES];
    uint64_t until_ms;
    bool signs_own; /* It vouches for tls.crt. */
};

struct tls_info {
    /* own.until_ms and public_until_ms are the earliest expiry of the certificate and
     * its intermediate CAs. */
    struct tls_name own;
    uint64_t public_until_ms; /* 0: there is no public.crt. */
    struct tls_warnings warnings;
    bool is_key_readable; /* By others. */
    uint32_t authorities_count;
    struct tls_authority authorities[TLS_AUTHORITIES_MAX];
};

/* 0, KV_ENOMEM, or KV_EINVAL and one line: which file, what is wrong, what to do. */
KV_MUST_CHECK int tls_context_new(const struct tls_source *source,
                                  struct tls_context **out, char why[TLS_WHY_BYTES]);
void tls_context_free(struct tls_context *c);
const struct tls_info *tls_context_info(const struct tls_context *c);

#endif
