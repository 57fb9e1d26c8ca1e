/* server/auth/auth.h - authentication and authorization of clients.
 *
 *   leader of meta ──user.fetch──► user table ──► principals ──► permissions_check()
 *
 * The node that a client is connected to checks its permissions against that node's
 * copy of the user table. The logs and state machines of the data groups contain no
 * permissions. Without --tls, n->auth and the principal of every client are NULL.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_AUTH_AUTH_H
#define KV_SERVER_AUTH_AUTH_H

#include "server/node.h"
#include "server/request/verdict.h"

/* ---- lifecycle ---- */

/* Leaves *out NULL if authentication is off. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int auth_new(struct node *n, struct auth **out);
/* All principals must have been released. */
void auth_free(struct auth *d);
/* Loads the user table from this node's replica of meta, for use until a leader
 * responds. Call it after the groups are open. Returns 0, or KV_EDENIED if users exist
 * and the node has neither --tls nor --insecure. */
KV_MUST_CHECK int auth_start(struct node *n);

/* ---- events ---- */

/* Reports that another node has this revision of the user table. */
void auth_users_rev_seen(struct node *n, uint64_t users_rev);
/* Completes a DISK_HASH job. */
void auth_on_job(struct node *n, struct disk_job *job);

/* ---- requests ---- */

/* Authorizes a request; no other function does. One that is denied is completed with an
 * error. */
enum request_verdict permissions_check(struct node *n, struct request *req);
/* Completes a user.list or cluster.door request. */
void auth_answer(struct node *n, struct request *req);

/* ---- HTTP and peer links ---- */

/* Authenticates an HTTP client for paths other than /livez and /readyz. `user` and
 * `secret` come from Basic authentication, or are empty. Returns 0, KV_EDENIED, a
 * temporary KV_EBUSY or KV_ENOLEADER, or KV_EAGAIN if the password is being hashed and
 * the caller must call again in a later event loop iteration. */
int auth_http(struct node *n, const struct env_from *from, struct kv_bytes user,
              struct kv_bytes secret);

/* The query that the HTTP port passes to admin_get() for /metrics and /v1/cluster if
 * the response may name users. */
#define AUTH_QUERY_USERS "users"

/* Returns true if a client that auth_http() has admitted with this `user` may learn the
 * names of other users. Requires n->auth. */
bool auth_http_is_admin(struct node *n, const struct env_from *from,
                        struct kv_bytes user);

/* Returns true if the certificate was revoked with `kvctl user cut`. */
bool auth_is_revoked(const struct node *n, const struct tls_name *name);

/* ---- inspection ---- */

/* Gets the user at index `at` in name order. Returns false after the last user.
 * Requires n->auth. */
bool auth_user_at(const struct node *n, uint32_t at, struct user_item *out);

struct diag_credential;

/* Lists recently used credentials as credential_table_list() does; none if
 * authentication is off. `out` has room for DIAG_CREDENTIALS_MAX, and its strings are
 * valid until the next event. Returns their number. */
uint32_t auth_credentials_list(struct node *n, struct diag_credential *out);

struct auth_stats {
    uint64_t users_rev;
    uint32_t users;
    uint32_t users_bytes; /* Size of the encoded user table. */
    /* Connections: all, and those that must still log in. */
    uint32_t principals, strangers;
    uint64_t logins, logins_refused, hashes;
    uint64_t denied, limited; /* Requests. */
    uint64_t thrown_out;
    /* Written; dropped for lack of memory or disk space. */
    uint64_t audit_lines, audit_lost;
    bool is_behind; /* The user table may be outdated; only root is served. */
};
/* Reports zeros if authentication is off. */
void auth_stats_get(const struct node *n, struct auth_stats *out);
/* Part of node_check(). */
void auth_check(const struct node *n, bool is_quiet);

#endif
