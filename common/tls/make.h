/* common/tls/make.h - keys and certificates, made and written into folders.
 *
 *   prod/ca.key            signs
 *   prod/ca.crt            its certificate; two while the authority is rotated
 *   prod/node1/, root/     ca.crt, tls.crt, tls.key: what common/tls/context.h reads
 *
 * Keys are P-256, 0600, in folders of 0700. A file is replaced at one moment or not at
 * all. Functions with `why` return 0, or KV_EINVAL or KV_EIO and one line there.
 *
 * Threads:  any.
 */
#ifndef KV_COMMON_TLS_MAKE_H
#define KV_COMMON_TLS_MAKE_H

#include "common/tls/context.h"

#define TLS_DAY_MS (UINT64_C(24) * 3600 * 1000)
#define TLS_CA_KEY "ca.key"

enum {
    TLS_AUTHORITY_DAYS = 20 * 365 + 5,
    TLS_NODE_DAYS = 5 * 365 + 1,
    TLS_USER_DAYS = 365,
    TLS_ROOT_DAYS = 7,
    TLS_HOSTS_BYTES = 2048,
};

/* A certificate that is to be made, or was. */
struct tls_order {
    /* Times count in whole seconds. until_ms 0: the days above. An empty cluster: that
     * of the authority. */
    struct tls_name name;
    /* TLS_NODE: "10.0.0.1+db1.example"; localhost, 127.0.0.1 and ::1 come by
     * themselves. */
    char hosts[TLS_HOSTS_BYTES];
    bool wants_new_key;             /* Else a tls.key that is there stays. */
    uint8_t signer[TLS_HASH_BYTES]; /* Read only: the last of its chain. */
};

/* What a folder's ca.crt holds. */
struct tls_signers {
    char cluster[TLS_WORD_BYTES_MAX + 1]; /* "": none of them was made here. */
    uint32_t count;
    struct tls_authority all[TLS_AUTHORITIES_MAX]; /* signs_own: the key is its. */
};

/* ---- making ---- */

/* All for a cluster: the authority, node1/ to nodeN/ and root/, valid from now_ms on.
 * hosts  `count` of them, each as in tls_order; NULL: all are on this machine. */
KV_MUST_CHECK int tls_make_cluster(const char *dir, const char *cluster,
                                   const char *const *hosts, uint32_t count,
                                   uint64_t now_ms, char why[TLS_WHY_BYTES]);

/* Writes dir/key_file, which must not exist, and adds its certificate to dir/ca.crt. */
KV_MUST_CHECK int tls_make_authority(const char *dir, const char *key_file,
                                     const char *cluster, uint64_t now_ms,
                                     char why[TLS_WHY_BYTES]);

/* Writes the folder `dir`, signed with authority_dir/ca.key. It makes what is ordered,
 * also what kvd would refuse. */
KV_MUST_CHECK int tls_make_dir(const char *authority_dir, const struct tls_order *order,
                               const char *dir, char why[TLS_WHY_BYTES]);

/* Leaves in dir/ca.crt only the authority of dir/ca.key. */
KV_MUST_CHECK int tls_make_sole(const char *dir, char why[TLS_WHY_BYTES]);

/* Writes dir/name, and makes the folder if its parent is there. */
KV_MUST_CHECK int tls_make_file(const char *dir, const char *name,
                                struct kv_bytes bytes, bool is_secret,
                                char why[TLS_WHY_BYTES]);

/* ---- looking in ---- */

/* An address, or a name that a certificate can have. */
bool tls_host_is_valid(const char *host);

/* What dir/tls.crt was made from. */
KV_MUST_CHECK int tls_order_read(const char *dir, struct tls_order *out,
                                 char why[TLS_WHY_BYTES]);

/* key_file  in dir, or NULL. */
KV_MUST_CHECK int tls_signers_read(const char *dir, const char *key_file,
                                   struct tls_signers *out, char why[TLS_WHY_BYTES]);

#endif
