/* common/tls/name.h - the identity in a certificate, given by its single kvd:// URI.
 *
 *   kvd://prod/node/3        kvd://prod/user/shop        kvd://prod/root
 *
 * Threads:  any. */
#ifndef KV_COMMON_TLS_NAME_H
#define KV_COMMON_TLS_NAME_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"

#define TLS_URI_SCHEME "kvd://"

enum {
    TLS_WORD_BYTES_MAX = 64, /* Cluster and user names, which use a-z0-9._@- */
    TLS_URI_BYTES = 160,     /* Fits any URI and its NUL. */
    TLS_ROOT_DAYS_MAX = 31,
};

enum tls_kind {
    TLS_NOBODY,
    TLS_NODE,
    TLS_USER,
    TLS_ROOT,
};

struct tls_name {
    enum tls_kind kind;
    uint32_t node;                        /* TLS_NODE */
    char cluster[TLS_WORD_BYTES_MAX + 1]; /* "prod" */
    /* TLS_USER: the user name. TLS_ROOT: the person it was issued to, or "". */
    char user[TLS_WORD_BYTES_MAX + 1];
    /* The validity period, in Unix ms. */
    uint64_t from_ms, until_ms;
    /* Only for a verified peer, whose until_ms is the earliest expiry in its chain: */
    uint64_t warn_ms;     /* Warnings start this long before until_ms. */
    bool is_issuer_first; /* A CA expires before the certificate itself. */
};

/* How long before each certificate's expiry a node starts to warn: a quarter of its
 * lifetime, at most 60 days. Automatic renewal usually happens when a third is left. 0:
 * there is no such file. */
struct tls_warnings {
    uint64_t own_ms, authority_ms, public_ms;
    bool is_intermediate_first; /* In tls.crt, an intermediate CA expires first. */
};

/* Returns true if `c` is allowed in a cluster or user name. */
bool tls_name_allows_char(uint8_t c);
/* Parses a URI and zeroes the validity period. Returns false unless it is a kvd URI. */
bool tls_name_parse(struct kv_bytes uri, struct tls_name *out);
/* Writes the URI, or "" for TLS_NOBODY. */
void tls_name_print(const struct tls_name *name, char out[TLS_URI_BYTES]);

#endif
