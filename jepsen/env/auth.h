/* jepsen/env/auth.h - certificates and users of a cluster that was opened as secure.
 *
 *   DIR/tls/          the authority; its ca.crt is what clients believe
 *   DIR/tls/nodeI/    what node I has as --tls
 *   DIR/tls/root/     of the harness itself
 *
 * What fails says why in cluster_error().
 *
 * Threads:  any, one at a time.
 */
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

/* ---- clients ---- */

bool auth_is_required(const struct cluster *c);

/* The user of the workloads: he may do everything to keys, and is no administrator. */
const struct auth_user *auth_worker(const struct cluster *c);

/* Makes the options log in as `user`, NULL: as root. They borrow from both. In a
 * cluster that is not secure they stay as they are. */
void auth_options(const struct cluster *c, const struct auth_user *user,
                  struct kv_options *options);

/* A blocking client of one node, which tries each call once. NULL: there is none. */
struct kv_client *auth_client(struct cluster *c, uint32_t node,
                              const struct auth_user *user, uint32_t deadline_ms);

/* ---- users ---- */

/* Makes the worker at a cluster that is ready, and waits until each node has him. */
KV_MUST_CHECK bool auth_admit(struct cluster *c, uint32_t timeout_ms);

/* Writes a user's row: all actions on keys that begin with one of `prefixes`, which end
 * with NULL; prefixes NULL deletes him. if_rev: NULL is any. Returns the row's
 * revision; 0: it was not written, or that is not known. */
uint64_t auth_user_set(struct cluster *c, const struct auth_user *user,
                       const char *const *prefixes, const uint64_t *if_rev);

/* Those of the mask that judge by this revision or a later one, within the time. */
uint32_t auth_users_wait(struct cluster *c, uint32_t mask, uint64_t rev,
                         uint32_t timeout_ms);

/* ---- certificates ---- */

/* Gives these nodes new keys and certificates, and SIGHUP to those that are up. */
KV_MUST_CHECK bool auth_renew(struct cluster *c, uint32_t mask);

/* Those of the mask that say, within the time, that they have the certificate that was
 * made for them last. */
uint32_t auth_certificates_wait(struct cluster *c, uint32_t mask, uint32_t timeout_ms);

/*  SOLE ──► KNOWN ──► SIGNS ──► SOLE */
enum auth_rotation {
    AUTH_SOLE,  /* There is one authority. */
    AUTH_KNOWN, /* A new one is believed as well. */
    AUTH_SIGNS, /* It has signed all certificates. */
};

enum auth_rotation auth_rotation(const struct cluster *c);

/* Does the next step, for nodes, root and clients. All nodes that are up must have
 * taken the one before. */
KV_MUST_CHECK bool auth_rotate(struct cluster *c);

#endif
