/* jepsen/env/auth.h - certificates and users of a secure cluster.
 *
 *   DIR/tls/          the CA; clients trust its ca.crt
 *   DIR/tls/nodeI/    the --tls directory of node I
 *   DIR/tls/root/     the harness's root certificate
 *
 * After a failure, cluster_error() has the reason.
 *
 * Threads: any, one at a time. */
#ifndef KV_JEPSEN_ENV_AUTH_H
#define KV_JEPSEN_ENV_AUTH_H

#include "client/kv.h"
#include "jepsen/env/cluster.h"
#include "common/tls/secret.h"

/* A user with a generated secret. */
struct auth_user {
    char name[32];
    char secret[SECRET_TEXT_BYTES];
};

/* ---- time limits ---- */

/* The limits for requests and waits are short, because another fault may keep a node
 * from responding. Without other faults, raise them to `ms` for a busy machine. */
void auth_limits_raise(struct cluster *c, uint32_t ms);

/* Returns `usual_ms`, or the raised limit. */
uint32_t auth_limit_ms(const struct cluster *c, uint32_t usual_ms);

/* ---- clients ---- */

bool auth_is_required(const struct cluster *c);

/* Returns the workloads' user, which has all permissions on keys but is not an
 * administrator. */
const struct auth_user *auth_worker(const struct cluster *c);

/* Sets `options` to log in as `user`, or as root if `user` is NULL. The options borrow
 * strings from `c` and `user`. Does nothing if the cluster is not secure. */
void auth_options(const struct cluster *c, const struct auth_user *user,
                  struct kv_options *options);

/* Creates a blocking client for one node, without retries. Returns NULL on failure. */
struct kv_client *auth_client(struct cluster *c, uint32_t node,
                              const struct auth_user *user, uint32_t deadline_ms);

/* ---- users ---- */

/* Creates the workloads' user in a ready cluster, and waits until every node has it. */
KV_MUST_CHECK bool auth_admit(struct cluster *c, uint32_t timeout_ms);

/* Writes a user's record, with all permissions on the key prefixes in the
 * NULL-terminated list `prefixes`. A NULL list deletes the user. The write is
 * conditional unless `if_rev` is NULL. Returns the record's revision, or 0 if the write
 * failed or its outcome is unknown. */
uint64_t auth_user_set(struct cluster *c, const struct auth_user *user,
                       const char *const *prefixes, const uint64_t *if_rev);

/* Returns the nodes in `mask` whose user table reaches `rev` within the timeout. */
uint32_t auth_users_wait(struct cluster *c, uint32_t mask, uint64_t rev,
                         uint32_t timeout_ms);

/* ---- certificates ---- */

/* Issues new keys and certificates to the nodes in `mask`, and sends SIGHUP to those
 * that are running. */
KV_MUST_CHECK bool auth_renew(struct cluster *c, uint32_t mask);

/* Returns the nodes in `mask` that report their latest certificate within the
 * timeout. */
uint32_t auth_certificates_wait(struct cluster *c, uint32_t mask, uint32_t timeout_ms);

/* The steps of a CA rotation: SOLE ──► KNOWN ──► SIGNS ──► SOLE. */
enum auth_rotation {
    AUTH_SOLE,  /* There is one CA. */
    AUTH_KNOWN, /* A new CA is trusted as well. */
    AUTH_SIGNS, /* The new CA has signed all certificates. */
};

enum auth_rotation auth_rotation(const struct cluster *c);

/* Performs the next step of the rotation for the nodes, root and the clients. All
 * running nodes must have loaded the previous step. */
KV_MUST_CHECK bool auth_rotate(struct cluster *c);

#endif
