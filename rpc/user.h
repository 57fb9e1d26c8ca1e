/* rpc/user.h - users, their rights, and what a node says of its door.
 *
 * A user is a name and a row; a role is a user without a way to log in. Little-endian:
 *
 *   row    u8 1, u64 certificates_from_ms, u32 connections_max, u32 per_s_max,
 *          u8 n, each: u8 kind, u64 until_ms, salt[16], hash[32]       secrets
 *          u8 n, each: u8 bytes, name                                  whom he is like
 *          to its end, each: u16 actions, u16 bytes, prefix            rights
 *   table  ascending by name, each: u8 bytes, name, u64 revision, u32 bytes, row
 *
 * The rows "root" and "node/3" only say from when on their certificates count.
 *
 * Threads:  any.
 */
#ifndef KV_RPC_USER_H
#define KV_RPC_USER_H

#include <stdbool.h>

#include "common/util/buf.h"
#include "rpc/limits.h"

#define USER_ROOT        "root"
#define USER_NODE_PREFIX "node/"
#define USER_NEVER       UINT64_MAX /* certificates_from_ms: none counts. */

enum {
    USER_NAME_BYTES_MAX = 64,
    USER_SECRET_BYTES_MAX = 256, /* Of what a login brings. */
    USER_PASSWORD_CHARS_MIN = 12,
    USER_SECRETS_MAX = 4,
    USER_LIKES_MAX = 8,
    USER_PERMISSIONS_MAX = 256,
    USER_ROW_BYTES_MAX = 16 * 1024,
    USER_SALT_BYTES = 16,
    USER_HASH_BYTES = 32,
    USERS_MAX = 10000,
    USERS_BYTES_MAX = 3 * 1024 * 1024, /* Of the table: it travels in one answer. */
    /* Of option `by`: u8 bytes, a name, and for a run all rights of that user. */
    USER_BY_BYTES_MAX = (USER_LIKES_MAX + 2) * USER_ROW_BYTES_MAX,
};

/* X(name, bit, word) */
#define USER_ACTION_MAP(X)      \
    X(USER_READ, 1, "read")     \
    X(USER_WRITE, 2, "write")   \
    X(USER_DELETE, 4, "delete") \
    X(USER_LOCK, 8, "lock")     \
    X(USER_WATCH, 16, "watch")  \
    X(USER_ADMIN, 32, "admin")  \
    X(USER_AUDIT, 64, "audit")

/* USER_ADMIN has the empty prefix, and brings no other action with it. USER_AUDIT
 * allows nothing: what is done there is noted. */
enum user_action {
#define USER_ACTION_ENUM(name, bit, word) name = (bit),
    USER_ACTION_MAP(USER_ACTION_ENUM)
#undef USER_ACTION_ENUM
    USER_ALL = 31,
    USER_ACTIONS = 127,
};

enum user_secret_kind {
    USER_SECRET_MADE = 1,     /* secret_hash() of common/tls/secret.h */
    USER_SECRET_PASSWORD = 2, /* secret_hash_password() */
};

/* user.list gives each hash as zeroes. To user.set they mean: keep the secret that has
 * this salt. */
struct user_secret {
    uint8_t kind;
    uint64_t until_ms; /* Since 1970; 0: it does not end. */
    uint8_t salt[USER_SALT_BYTES];
    uint8_t hash[USER_HASH_BYTES];
};

/* A row, decoded; bytes are views. */
struct user {
    uint64_t certificates_from_ms;       /* Older ones do not count. */
    uint32_t connections_max, per_s_max; /* At each node; 0: no limit. */
    uint32_t secrets_count, likes_count;
    struct user_secret secrets[USER_SECRETS_MAX];
    struct kv_bytes
        likes[USER_LIKES_MAX]; /* Their own rights count, not their likes. */
    struct kv_bytes permissions;
};

struct user_right {
    uint16_t actions;
    struct kv_bytes prefix; /* Empty: all keys. */
};

/* One user of a table. */
struct user_item {
    struct kv_bytes name, row;
    uint64_t rev;
};

/* ---- rows and tables ---- */

/* 1 to 64 of a-z0-9._@-, and not "root". */
bool user_name_is_valid(struct kv_bytes name);
/* "root" or "node/N". */
bool user_name_is_reserved(struct kv_bytes name);

/* False: it is no row, or beyond a limit above. */
bool user_decode(struct kv_bytes row, struct user *out);
void user_encode(struct buf *b, const struct user *u);

/* Take the first one off the front. False: there is none, or it is not whole. */
bool user_right_next(struct kv_bytes *io_permissions, struct user_right *out);
bool user_item_next(struct kv_bytes *io_table, struct user_item *out);
void user_right_append(struct buf *b, struct user_right right);
void user_item_append(struct buf *b, const struct user_item *item);

/* The name in option `by`, and the rights behind it (may be NULL). */
struct kv_bytes user_by_name(struct kv_bytes by, struct kv_bytes *out_permissions);

/* Of the lowest bit: "read". */
const char *user_action_word(uint32_t actions);

/* ---- who may what; rights of several users are put one behind the other ---- */

/* The actions that are allowed on a key. */
uint32_t user_actions_on(struct kv_bytes permissions, struct kv_bytes key);
/* Those allowed on every key from `begin` to below `end`; an empty end is none. */
uint32_t user_actions_over(struct kv_bytes permissions, struct kv_bytes begin,
                           struct kv_bytes end);
/* Those allowed on some key of it. */
uint32_t user_actions_within(struct kv_bytes permissions, struct kv_bytes begin,
                             struct kv_bytes end);
/* Does `from` lie under a prefix that allows `action`? Then *out_until is the first key
 * behind the widest such; else where the next such prefix begins. It lies in `room` or
 * in the rights; empty: there is no such key. */
bool user_stretch(struct kv_bytes permissions, uint32_t action, struct kv_bytes from,
                  uint8_t room[KV_KEY_BYTES_MAX], struct kv_bytes *out_until);

/* ---- cluster.door ---- */

enum rpc_auth_state {
    RPC_AUTH_OFF,      /* Without --tls. */
    RPC_AUTH_OPTIONAL, /* --tls and --insecure */
    RPC_AUTH_REQUIRED,
};

enum {
    RPC_AUTH_AUTHORITIES_MAX = 4,
    RPC_AUTH_ANONYMOUS_BYTES = 512,
};

struct rpc_authority {
    uint8_t hash[32]; /* Of its key (common/tls/context.h). */
    uint64_t until_ms;
    uint32_t connections; /* Links and clients here that it has vouched for. */
    bool signs_node;      /* It vouches for this node. */
};

struct rpc_auth {
    enum rpc_auth_state state;
    uint64_t users_rev; /* Of the table that this node judges by. */
    uint64_t until_ms;  /* Of the node's certificate. */
    uint32_t authorities_count;
    struct rpc_authority authorities[RPC_AUTH_AUTHORITIES_MAX];
    /* RPC_AUTH_OPTIONAL: addresses that are served without a login, with commas; behind
     * one that has gone: " 95 s ago". */
    char strangers[RPC_AUTH_ANONYMOUS_BYTES];
    /* As in struct tls_warnings; 0 from an older node. */
    uint64_t warn_ms;
    uint64_t authority_warn_ms;
    bool is_intermediate_first;
};

#endif
