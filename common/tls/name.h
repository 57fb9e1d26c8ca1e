/* common/tls/name.h - whose a certificate is: the one URI in it.
 *
 *   kvd://prod/node/3        kvd://prod/user/shop        kvd://prod/root
 *
 * Threads:  any.
 */
#ifndef KV_COMMON_TLS_NAME_H
#define KV_COMMON_TLS_NAME_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"

#define TLS_URI_SCHEME "kvd://"

enum {
    TLS_WORD_BYTES_MAX = 64, /* Of a cluster's or a user's name: a-z0-9._@- */
    TLS_URI_BYTES = 160,     /* Holds any, with a NUL. */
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
    /* TLS_USER: he; TLS_ROOT: the person that it was made for, or "". */
    char user[TLS_WORD_BYTES_MAX + 1];
    /* It was made at from_ms, and is valid until until_ms; since 1970. */
    uint64_t from_ms, until_ms;
};

/* How long before its expiry a node warns of each of its files: a quarter of the
 * certificate's lifetime, at most 60 days. Automatic renewal usually happens when a
 * third is left. 0: there is no such file. */
struct tls_warnings {
    uint64_t own_ms, authority_ms, public_ms;
    bool is_intermediate_first; /* In tls.crt, an intermediate CA expires first. */
};

/* May it stand in the name of a cluster or a user? */
bool tls_name_has_letter(uint8_t c);
/* Reads a URI into kind, node, cluster and user; the times are 0. False: it is none of
 * ours. */
bool tls_name_parse(struct kv_bytes uri, struct tls_name *out);
/* TLS_NOBODY: "". */
void tls_name_print(const struct tls_name *name, char out[TLS_URI_BYTES]);

#endif
