/* server/auth/auth_internal.h - what the files of the door share. Private to them.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_AUTH_AUTH_INTERNAL_H
#define KV_SERVER_AUTH_AUTH_INTERNAL_H

#include "common/base/err.h"
#include "server/audit/audit.h"
#include "server/auth/auth.h"
#include "server/auth/principal.h"
#include "server/auth/password.h"
#include "server/auth/users.h"

enum {
    AUTH_PASSERS_BY = 8,
};

enum principal_state {
    PRINCIPAL_ANONYMOUS,
    /* What he has sent behind that login must not be done for nobody. */
    PRINCIPAL_REFUSED,
    PRINCIPAL_USER,
    PRINCIPAL_ROOT,
};

struct principal_list {
    struct principal *head, *tail;
    uint32_t count;
};

enum principal_place {
    PRINCIPALS_OUTSIDE, /* Oldest first. */
    PRINCIPALS_INSIDE,  /* And strangers at a door that is moving. */
    PRINCIPALS_COUNT,
};

/* Each request needs what stands before from.name. */
struct principal {
    struct auth *auth;
    struct account *account; /* USER */
    enum principal_state state;
    enum principal_place place;
    uint32_t holders;
    uint32_t bytes, messages;
    bool is_waiting;
    struct env_from from;

    struct principal *prev, *next;
    uint64_t conn;   /* 0: it has ended. */
    int refusal;     /* REFUSED: the code of that login. */
    bool has_secret; /* USER: he came with the one of this salt. */
    uint8_t salt[USER_SALT_BYTES];
    uint64_t outside_ms;   /* Since when. */
    struct request *hello; /* is_waiting; NULL: a Redis client. */
};

/* An address that was served without a login, and has gone. */
struct passer_by {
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
    struct passer_by passers_by[AUTH_PASSERS_BY]; /* The latest first. */
    uint64_t ends_ms; /* On the wall: nobody's secret or certificate ends before. */

    bool has_heard; /* A leader of meta, since the start. */
    bool is_fetching;
    uint64_t fetch_ms;
    uint64_t wanted_rev; /* Above users.rev since wanted_ms, or 0. */
    uint64_t wanted_ms;
    uint64_t asked_rev; /* wanted_rev when the fetch began. */
    uint64_t look_ms;

    struct auth_stats stats;
    uint8_t permissions[USER_BY_BYTES_MAX]; /* Of principal_permissions(). */
};

static inline uint64_t auth_wall_ms(const struct auth *d)
{
    return d->node->env->ops->wall_ms(d->node->env);
}

/* ---- auth.c ---- */

/* Its table may be an old one, so it does not judge. */
bool auth_is_behind(const struct auth *d);
int auth_refuse_behind(const struct auth *d, struct rpc_error *out_error);
/* Whose this secret is. 0, and the secret of that user that it is; KV_EAGAIN; or an
 * error. */
int auth_login(struct auth *d, const struct env_from *from, struct kv_bytes user,
               struct kv_bytes secret, struct user_secret *out_secret,
               struct login_error *out_error);
/* Does the certificate of a user or of root let him in? */
bool auth_takes_certificate(const struct auth *d, const struct tls_name *name);

/* ---- principal.c ---- */

/* The table is another one, or time has passed. Accounts of the table before are still
 * there. */
void principals_reauthorize(struct auth *d);
/* Those who wait for a hash ask again, or are told that it takes too long. */
void principals_wake(struct auth *d, bool only_late);
/* Closes strangers whose time is up. */
void principals_tick(struct auth *d);

#endif
