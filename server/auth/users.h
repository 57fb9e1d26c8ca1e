/* server/auth/users.h - an in-memory copy of the user table, with lookup by name.
 *
 * Threads:  one owner at a time. */
#ifndef KV_SERVER_AUTH_USERS_H
#define KV_SERVER_AUTH_USERS_H

#include "rpc/user.h"

/* A user and its resource usage on this node. */
struct account {
    struct user_item item;
    struct kv_bytes permissions;    /* Excluding those of its roles. */
    uint32_t roles_count;           /* Only roles that exist. */
    uint16_t roles[USER_ROLES_MAX]; /* Indexes into users.accounts. */
    uint32_t connections, connections_max;
    uint32_t per_s_max;
    uint32_t requests; /* Since second_ms. */
    uint32_t leases;   /* Keepalives and releases since second_ms. */
    uint64_t second_ms;
    bool has_expiring_secret;
};

/* A zeroed struct is an empty table. */
struct users {
    uint64_t rev;
    uint32_t count;
    uint32_t bytes;           /* Of the encoded table. */
    struct account *accounts; /* Sorted by name; followed by the encoded table. */
};

/* Copies an encoded table (rpc/user.h) and carries over the rate limit counters from
 * `before`. Returns 0, KV_ENOMEM or KV_EPROTO; *u is unchanged on failure. */
KV_MUST_CHECK int users_init(struct users *u, struct kv_bytes table, uint64_t rev,
                             const struct users *before);
void users_close(struct users *u);

/* Returns NULL if the user does not exist. */
struct account *users_find(const struct users *u, struct kv_bytes name);
struct user users_row(const struct account *a);
/* Returns the permissions of the user and its roles. If the user has roles, the result
 * points into `scratch`. */
struct kv_bytes users_permissions(const struct users *u, const struct account *a,
                                  uint8_t scratch[USER_BY_BYTES_MAX]);
/* Counts a request. Returns false if the user has reached its limit for this second. */
bool users_spend(struct account *a, uint64_t now_ms);
/* Counts a keepalive or release separately, so that other requests cannot starve it. */
bool users_spend_lease(struct account *a, uint64_t now_ms);

#endif
