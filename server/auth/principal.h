/* server/auth/principal.h - the identity of one client connection on a node with TLS.
 *
 *   ANONYMOUS ──certificate or login──► USER, ROOT ──credential ends──► closed
 *      │  ▲                               │
 *      ▼  └───────── REFUSED ◄────────────┘ failed login
 *    closed: login timeout, too much input, or the oldest of too many
 *
 * A credential ends when it expires or is revoked. A principal has no copy of its
 * permissions: every check reads the current user table. The query functions accept
 * NULL, which stands for a client of a node without authentication and has all
 * permissions.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_AUTH_PRINCIPAL_H
#define KV_SERVER_AUTH_PRINCIPAL_H

#include "common/base/duration.h"
#include "server/node.h"

enum {
    /* Limits before a required login. The message limit also bounds the responses. */
    PRINCIPAL_INPUT_BYTES_MAX = 16 * 1024,
    PRINCIPAL_MESSAGES_MAX = 32,
    PRINCIPAL_LOGIN_TIMEOUT_MS = 10 * MS_PER_S,
};

struct principal;

/* ---- lifecycle ---- */

/* Returns a principal with one reference, or NULL if out of memory. Requires n->auth.
 * If too many connections have yet to log in, closes the oldest. */
struct principal *principal_new(struct node *n, uint64_t conn,
                                const struct env_from *from);
/* Reports that the connection has closed. The caller must still release `g`. */
void principal_closed(struct principal *g);
/* Adds a reference, because a Redis session outlives its connection. */
struct principal *principal_keep(struct principal *g);
void principal_release(struct principal *g);

/* ---- login ---- */

/* Counts input bytes and, with `is_whole`, one message. Returns false if a client that
 * must still log in has exceeded its limits. */
bool principal_takes(struct principal *g, size_t bytes, bool is_whole);

struct login_error {
    struct rpc_error rpc;
    /* The user or secret is wrong. False for every other KV_EDENIED, such as a login
     * without TLS or from a throttled address. */
    bool is_wrong_secret;
};

/* Returns 0, an error for the client, or KV_EAGAIN while a password is being hashed. In
 * that case `hello` is held and later passed to the hook hello_resume; if it is NULL,
 * the Redis or HTTP session is woken instead. */
KV_MUST_CHECK int principal_login(struct principal *g, struct kv_bytes user,
                                  struct kv_bytes secret, struct request *hello,
                                  struct login_error *out_error);
/* Reverts to the identity of the connection's certificate, or to anonymous. */
void principal_logout(struct principal *g);

/* ---- queries ---- */

/* Returns 0 if the client may be served, or the error in *out_error. `is_counted`
 * charges one request to the user's rate limit. */
KV_MUST_CHECK int principal_admit(struct principal *g, bool is_counted,
                                  struct rpc_error *out_error);
/* Like principal_admit() for a keepalive or release, which have their own rate limit
 * counter. */
KV_MUST_CHECK int principal_admit_lease(struct principal *g,
                                        struct rpc_error *out_error);
/* Returns true if the client has no TLS although authentication is required. Such a
 * client receives a single error. */
bool principal_is_plain(const struct principal *g);
bool principal_has_tls(const struct principal *g);
bool principal_has_certificate(const struct principal *g);
/* Returns true if the client must log in before it is served. */
bool principal_must_log_in(const struct principal *g);
/* Returns true while the client's password is being hashed. None of its further
 * requests may start until then. */
bool principal_waits(const struct principal *g);
/* Prefetches the fields that every request reads (common/base/prefetch.h). */
void principal_prefetch(const struct principal *g);
/* Returns an empty name if the client has not logged in. */
struct kv_bytes principal_name(const struct principal *g);
bool principal_is_root(const struct principal *g);
/* Returns false if the client is unrestricted. Otherwise *out_permissions (rpc/user.h)
 * is valid until the next call. */
bool principal_permissions(const struct principal *g, struct kv_bytes *out_permissions);
/* Returns true if the client has all `actions` on a key, lock name or channel name. */
bool principal_may(const struct principal *g, uint32_t actions, struct kv_bytes key);

/* Checks a hello without a secret. Returns 0, or KV_ENOLEADER if the node cannot know
 * the user of the certificate, because its user table may be outdated. */
KV_MUST_CHECK int principal_greet(const struct principal *g,
                                  struct rpc_error *out_error);

#endif
