/* server/auth/auth_internal.h - state shared by the files of server/auth/ and
 * server/audit/.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_AUTH_AUTH_INTERNAL_H
#define KV_SERVER_AUTH_AUTH_INTERNAL_H

#include "common/base/err.h"
#include "common/util/dlist.h"
#include "server/audit/audit.h"
#include "server/auth/auth.h"
#include "server/auth/credential_table.h"
#include "server/auth/principal.h"
#include "server/auth/password.h"
#include "server/auth/users.h"

enum {
    AUTH_RECENT_CLIENTS = 8,
};

enum principal_state {
    PRINCIPAL_ANONYMOUS,
    /* A login failed. Requests pipelined after it must not run anonymously. */
    PRINCIPAL_REFUSED,
    PRINCIPAL_USER,
    PRINCIPAL_ROOT,
};

struct principal_list {
    struct dlist items;
    uint32_t count;
};

enum principal_place {
    PRINCIPALS_PENDING,  /* Must still log in; oldest first. */
    PRINCIPALS_ADMITTED, /* All others, including anonymous clients under --insecure. */
    PRINCIPALS_COUNT,
};

/* The fields before from.name are read by every request, and are prefetched. */
struct principal {
    struct auth *auth;
    struct account *account; /* Set in state USER. */
    enum principal_state state;
    enum principal_place place;
    uint32_t holders;
    uint32_t bytes, messages;
    bool is_waiting;
    struct env_from from;

    struct dlist_link link; /* In auth.principals[place]. */
    uint64_t conn;          /* 0 after the connection has closed. */
    int refusal;            /* In state REFUSED: the login's error code. */
    bool has_secret; /* In state USER: logged in with the secret that has this salt. */
    uint8_t salt[USER_SALT_BYTES];
    uint64_t secret_until_ms; /* With has_secret: its expiry, or 0 for none. */
    uint64_t opened_at_ms, login_at_ms; /* Wall times of the handshake and the login. */
    uint64_t listed_ms;                 /* When it joined its current list. */
    struct request *hello; /* Held while is_waiting; NULL for a Redis client. */
};

/* The address of an anonymous client that has disconnected. */
struct recent_client {
    char address[sizeof((struct env_from *)0)->address];
    uint64_t gone_ms;
};

struct auth {
    struct node *node;
    struct users users;
    struct passwords *passwords;
    struct audit *audit;
    struct principal_list principals[PRINCIPALS_COUNT];
    uint32_t waiting_count;
    struct recent_client recent_clients[AUTH_RECENT_CLIENTS]; /* Most recent first. */
    uint64_t ends_ms; /* Wall time before which no credential in use expires. */

    bool has_heard; /* A leader of meta has responded since the start. */
    bool is_fetching;
    uint64_t fetch_ms;
    uint64_t wanted_rev; /* A revision above users.rev, known since wanted_ms; or 0. */
    uint64_t wanted_ms;
    uint64_t asked_rev; /* wanted_rev when the fetch began. */
    uint64_t look_ms;

    struct auth_stats stats;
    struct credential_table credentials;
    uint8_t permissions[USER_BY_BYTES_MAX]; /* Buffer for principal_permissions(). */
};

static inline uint64_t auth_wall_ms(const struct auth *d)
{
    return d->node->env->ops->wall_ms(d->node->env);
}

/* These return NULL at the end of a list. */
static inline struct principal *principals_first(const struct auth *d,
                                                 enum principal_place place)
{
    return DLIST_ITEM(d->principals[place].items.first, struct principal, link);
}

static inline struct principal *principals_next(const struct principal *g)
{
    return DLIST_ITEM(g->link.next, struct principal, link);
}

/* ---- auth.c ---- */

/* Returns true if the user table may be outdated, and so must not authorize users. */
bool auth_table_is_stale(const struct auth *d);
/* Returns true if the table may lack a new user or secret, so that a failed login says
 * nothing about the credentials. A node that is cut off, or whose cluster is closed for
 * a restore, still admits the users that it has. */
bool auth_table_may_lag(const struct auth *d);
int auth_refuse_stale(const struct auth *d, struct rpc_error *out_error);
/* Verifies a secret. Returns 0 and the user's matching secret, KV_EAGAIN while a
 * password is being hashed, or the error in *out_error. */
int auth_login(struct auth *d, const struct env_from *from, struct kv_bytes user,
               struct kv_bytes secret, struct user_secret *out_secret,
               struct login_error *out_error);
/* Returns true if the certificate authenticates a user or root. */
bool auth_takes_certificate(const struct auth *d, const struct tls_name *name);
/* Audits a login with the certificate of `from`, if that names a user or root. */
void auth_certificate_log(struct auth *d, const struct env_from *from, const char *how,
                          int code);

/* ---- credential_use.c: records uses in d->credentials ---- */

struct secret_use {
    const char *address;
    uint64_t until_ms; /* 0: it does not expire. */
    uint64_t login_at_ms;
    bool is_connected;
};

/* Ignores a certificate that is revoked, or names neither root nor an existing user. */
void credential_use_certificate(struct auth *d, const struct env_from *from,
                                uint64_t login_at_ms, bool is_connected);
void credential_use_secret(struct auth *d, const struct account *a,
                           const struct secret_use *secret);
/* Records the certificate and the secret of a connection that is open or closing. */
void credential_use_principal(const struct principal *g, bool is_connected);
/* Forgets the credentials that a new user table has revoked. */
void credential_use_review(struct auth *d);

/* ---- principal.c ---- */

/* Revalidates all principals after the table has changed or a credential has expired.
 * The accounts of the previous table must still be allocated. */
void principals_reauthorize(struct auth *d);
/* Retries the logins that wait for a password hash, and fails those that are past their
 * deadline. With `only_late`, does only the latter. */
void principals_wake(struct auth *d, bool only_late);
/* Closes the connections that have not logged in within the timeout. */
void principals_tick(struct auth *d);

#endif
