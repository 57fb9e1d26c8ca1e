/* server/auth/users.h - a table of users in memory, found by name.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_SERVER_AUTH_USERS_H
#define KV_SERVER_AUTH_USERS_H

#include "rpc/user.h"

/* A user, and what he takes of this node. */
struct account {
    struct user_item item;
    struct kv_bytes permissions;    /* His own. */
    uint32_t likes_count;           /* Those that exist, */
    uint16_t likes[USER_LIKES_MAX]; /* by their places. */
    uint32_t connections, connections_max;
    uint32_t per_s_max;
    uint32_t requests; /* Since second_ms, */
    uint32_t leases;   /* and apart from them keepalives and releases. */
    uint64_t second_ms;
};

/* Zeroed, it is empty. */
struct users {
    uint64_t rev;
    uint32_t count;
    struct account *accounts; /* Ascending names; the table's bytes lie behind them. */
};

/* Copies a table (rpc/user.h). Requests that `before` has counted stay counted.
 * 0, KV_ENOMEM, KV_EPROTO. */
KV_MUST_CHECK int users_init(struct users *u, struct kv_bytes table, uint64_t rev,
                             const struct users *before);
void users_close(struct users *u);

/* NULL: there is none. */
struct account *users_find(const struct users *u, struct kv_bytes name);
struct user users_row(const struct account *a);
/* His rights and those of whom he is like; `room` is used if there are such. */
struct kv_bytes users_permissions(const struct users *u, const struct account *a,
                                  uint8_t room[USER_BY_BYTES_MAX]);
/* Counts a request. False: he has had his share of this second. */
bool users_spend(struct account *a, uint64_t now_ms);
/* The same for a keepalive or release: his other requests do not use up their share. */
bool users_spend_lease(struct account *a, uint64_t now_ms);

#endif
