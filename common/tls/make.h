/* common/tls/make.h - creates keys, certificates and their directories.
 *
 *   prod/ca.key            the CA's private key
 *   prod/ca.crt            the CA certificate; two during a CA rotation
 *   prod/node1/, root/     ca.crt, tls.crt and tls.key, for common/tls/context.h
 *
 * Keys are P-256 with mode 0600, in directories with mode 0700. Each file is replaced
 * atomically. Functions with `why` return 0, or KV_EINVAL or KV_EIO with a message.
 *
 * Threads:  any. */
#ifndef KV_COMMON_TLS_MAKE_H
#define KV_COMMON_TLS_MAKE_H

#include "common/base/duration.h"
#include "common/tls/context.h"

#define TLS_DAY_MS ((uint64_t)MS_PER_DAY)
#define TLS_CA_KEY "ca.key"

enum {
    TLS_AUTHORITY_DAYS = 20 * 365 + 5,
    TLS_NODE_DAYS = 5 * 365 + 1,
    TLS_USER_DAYS = 365,
    TLS_ROOT_DAYS = 7,
    TLS_HOSTS_BYTES = 2048,
};

/* The parameters of a certificate. */
struct tls_cert_params {
    /* Times are rounded down to seconds. An until_ms of 0 selects the default lifetime
     * above; an empty cluster selects the CA's cluster. */
    struct tls_name name;
    /* TLS_NODE: "10.0.0.1+db1.example". localhost, 127.0.0.1 and ::1 are always
     * added. */
    char hosts[TLS_HOSTS_BYTES];
    bool wants_new_key;             /* Otherwise an existing tls.key is reused. */
    uint8_t signer[TLS_HASH_BYTES]; /* Output: key hash of the chain's last entry. */
    /* Output: the earliest expiry of the certificate and its intermediate CAs, and how
     * long before it warnings start. */
    uint64_t chain_until_ms, chain_warn_ms;
};

/* The CAs in a directory's ca.crt. */
struct tls_signers {
    char cluster[TLS_WORD_BYTES_MAX + 1]; /* "" if kvd created none of the CAs. */
    uint32_t count;
    struct tls_authority all[TLS_AUTHORITIES_MAX]; /* signs_own: matches `key_file`. */
};

/* ---- creating ---- */

/* Creates a CA and the directories node1 to nodeN and root, valid from now_ms. `hosts`
 * has `count` lists in the format of tls_cert_params.hosts, or is NULL for a local
 * cluster. */
KV_MUST_CHECK int tls_make_cluster(const char *dir, const char *cluster,
                                   const char *const *hosts, uint32_t count,
                                   uint64_t now_ms, char why[TLS_WHY_BYTES]);

/* The same with the CA that `dir` already has. Existing keys are kept. */
KV_MUST_CHECK int tls_make_members(const char *dir, const char *const *hosts,
                                   uint32_t count, uint64_t now_ms,
                                   char why[TLS_WHY_BYTES]);

/* Creates a CA: writes dir/key_file, which must not exist, and extends dir/ca.crt. */
KV_MUST_CHECK int tls_make_authority(const char *dir, const char *key_file,
                                     const char *cluster, uint64_t now_ms,
                                     char why[TLS_WHY_BYTES]);

/* Issues a certificate signed by authority_dir/ca.key and writes it into `dir`. Does
 * not check that kvd would accept the certificate. */
KV_MUST_CHECK int tls_make_dir(const char *authority_dir,
                               const struct tls_cert_params *params, const char *dir,
                               char why[TLS_WHY_BYTES]);

/* Removes from dir/ca.crt every CA except that of dir/ca.key. */
KV_MUST_CHECK int tls_drop_other_cas(const char *dir, char why[TLS_WHY_BYTES]);

/* Writes dir/name atomically. Creates `dir`, but not its parents. */
KV_MUST_CHECK int tls_make_file(const char *dir, const char *name,
                                struct kv_bytes bytes, bool is_secret,
                                char why[TLS_WHY_BYTES]);

/* ---- reading ---- */

/* Returns true for an IP address or a DNS name that is valid in a SAN. */
bool tls_host_is_valid(const char *host);

/* Recovers the parameters of dir/tls.crt. */
KV_MUST_CHECK int tls_cert_params_read(const char *dir, struct tls_cert_params *out,
                                       char why[TLS_WHY_BYTES]);

/* Reads dir/ca.crt. `key_file` names a CA key in `dir`, or is NULL. */
KV_MUST_CHECK int tls_signers_read(const char *dir, const char *key_file,
                                   struct tls_signers *out, char why[TLS_WHY_BYTES]);

#endif
