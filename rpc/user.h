/* rpc/user.h - users, permissions and a node's authentication status.
 *
 * A user is a name and a row. A role is a user without credentials. Little-endian:
 *
 *   row    u8 1, u64 certificates_from_ms, u32 connections_max, u32 per_s_max,
 *          u8 n, each: u8 kind, u64 until_ms, salt[16], hash[32]       secrets
 *          u8 n, each: u8 length, name                                 roles
 *          until the end, each: u16 actions, u16 length, prefix        permissions
 *   table  sorted by name, each: u8 length, name, u64 revision, u32 length, row
 *
 * Rows named "root" or "node/N" only revoke certificates, through certificates_from_ms.
 *
 * Threads:  any. */
#ifndef KV_RPC_USER_H
#define KV_RPC_USER_H

#include <stdbool.h>

#include "common/util/buf.h"
#include "common/util/shell.h"
#include "rpc/limits.h"

#define USER_ROOT        "root"
#define USER_NODE_PREFIX "node/"
#define USER_NEVER       UINT64_MAX /* In certificates_from_ms: reject all. */

enum {
    USER_NAME_BYTES_MAX = 64,
    USER_SECRET_BYTES_MAX = 256, /* Limit on the secret in a login request. */
    USER_PASSWORD_CHARS_MIN = 12,
    USER_SECRETS_MAX = 4,
    USER_ROLES_MAX = 8,
    USER_PERMISSIONS_MAX = 256,
    USER_ROW_BYTES_MAX = 16 * 1024,
    USER_SALT_BYTES = 16,
    USER_HASH_BYTES = 32,
    USERS_MAX = 10000,
    USERS_BYTES_MAX = 3 * 1024 * 1024, /* The whole table must fit in one reply. */
    /* Option `by`: u8 length, name and, for a Redis command batch, the permissions. */
    USER_BY_BYTES_MAX = (USER_ROLES_MAX + 2) * USER_ROW_BYTES_MAX,
};

/* X(name, bit, word) */
#define USER_ACTION_MAP(X)      \
    X(USER_READ, 1, "read")     \
    X(USER_WRITE, 2, "write")   \
    X(USER_DELETE, 4, "delete") \
    X(USER_LOCK, 8, "lock")     \
    X(USER_WATCH, 16, "watch")  \
    X(USER_ADMIN, 32, "admin")  \
    X(USER_AUDIT, 64, "audit")  \
    X(USER_HISTORY, 128, "history")

/* USER_ADMIN requires the empty prefix and implies no other action. USER_AUDIT grants
 * nothing; it enables audit logging for the prefix. */
enum user_action {
#define USER_ACTION_ENUM(name, bit, word) name = (bit),
    USER_ACTION_MAP(USER_ACTION_ENUM)
#undef USER_ACTION_ENUM
    USER_ALL = 31,
    USER_ACTIONS = 255,
};

enum user_secret_kind {
    USER_SECRET_GENERATED = 1, /* secret_hash() of common/tls/secret.h */
    USER_SECRET_PASSWORD = 2,  /* secret_hash_password() */
};

/* user.list returns zeroed hashes. In user.set, a zeroed hash keeps the existing secret
 * that has the same salt. */
struct user_secret {
    uint8_t kind;
    uint64_t until_ms; /* Expiry in Unix ms; 0 for none. */
    uint8_t salt[USER_SALT_BYTES];
    uint8_t hash[USER_HASH_BYTES];
};

/* A decoded row. Its kv_bytes are borrowed from the encoded row. */
struct user {
    uint64_t certificates_from_ms;       /* Certificates issued earlier are rejected. */
    uint32_t connections_max, per_s_max; /* Per node; 0 for no limit. */
    uint32_t secrets_count, roles_count;
    struct user_secret secrets[USER_SECRETS_MAX];
    struct kv_bytes roles[USER_ROLES_MAX]; /* Roles. Inheritance is not transitive. */
    struct kv_bytes permissions;
};

struct user_permission {
    uint16_t actions;
    struct kv_bytes prefix; /* Empty for all keys. */
};

/* An entry of the user table. */
struct user_item {
    struct kv_bytes name, row;
    uint64_t rev;
};

/* ---- rows and tables ---- */

/* A valid name has 1 to 64 characters from a-z0-9._@- and is not "root". */
bool user_name_is_valid(struct kv_bytes name);
/* Returns true for "root" and "node/N". */
bool user_name_is_reserved(struct kv_bytes name);

/* Returns false if the row is malformed or exceeds a limit. */
bool user_decode(struct kv_bytes row, struct user *out);
void user_encode(struct buf *b, const struct user *u);

/* These remove the first element. They return false if no complete element is left. */
bool user_permission_next(struct kv_bytes *io_permissions, struct user_permission *out);
bool user_item_next(struct kv_bytes *io_table, struct user_item *out);
void user_permission_append(struct buf *b, struct user_permission right);
void user_item_append(struct buf *b, const struct user_item *item);

/* Splits option `by` into the name and the permissions. `out_permissions` may be
 * NULL. */
struct kv_bytes user_by_name(struct kv_bytes by, struct kv_bytes *out_permissions);

/* Returns the name of the lowest action in the mask, such as "read". */
const char *user_action_word(uint32_t actions);

/* ---- permission checks; the lists of a user and its roles may be concatenated ---- */

/* Returns the actions allowed on `key`. */
uint32_t user_actions_on(struct kv_bytes permissions, struct kv_bytes key);
/* Returns the actions allowed on every key in [begin, end). Empty `end`: unbounded. */
uint32_t user_actions_over(struct kv_bytes permissions, struct kv_bytes begin,
                           struct kv_bytes end);
/* Returns the actions allowed on at least one key in [begin, end). */
uint32_t user_actions_within(struct kv_bytes permissions, struct kv_bytes begin,
                             struct kv_bytes end);
/* Returns true if a prefix allows `action` on `from`; *out_until is then the first key
 * after the shortest such prefix. Otherwise *out_until is the next prefix that allows
 * `action`. It points into `scratch` or `permissions`, and is empty if there is no such
 * key. */
bool user_span_find(struct kv_bytes permissions, uint32_t action, struct kv_bytes from,
                    uint8_t scratch[KV_KEY_BYTES_MAX], struct kv_bytes *out_until);

/* ---- authentication status, the reply to cluster.door ---- */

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
    uint8_t hash[32]; /* The CA's key hash (common/tls/context.h). */
    uint64_t until_ms;
    uint32_t connections; /* This node's peer and client connections under this CA. */
    bool signs_node;      /* The CA signed this node's certificate. */
};

struct rpc_auth {
    enum rpc_auth_state state;
    uint64_t users_rev; /* Revision of the user table that this node enforces. */
    uint64_t until_ms;  /* Expiry of the node's certificate. */
    uint32_t authorities_count;
    struct rpc_authority authorities[RPC_AUTH_AUTHORITIES_MAX];
    /* RPC_AUTH_OPTIONAL: comma-separated addresses of unauthenticated clients. A
     * disconnected client has a suffix such as " 95 s ago". */
    char strangers[RPC_AUTH_ANONYMOUS_BYTES];
    /* As in struct tls_warnings; 0 from an older node. */
    uint64_t warn_ms;
    uint64_t authority_warn_ms;
    bool is_intermediate_first;
};

/* ---- advice ---- */

enum {
    USER_ADVICE_BYTES =
        64 + SHELL_QUOTE_BYTES(USER_NAME_BYTES_MAX), /* With all actions. */
};

/* Returns true if the prefix is short and plain enough to be shown without quotes. */
bool user_prefix_is_word(struct kv_bytes prefix);
/* Returns `out` with a permission for `actions`, which must not be 0, on `key`, as a
 * word for a shell. Its prefix is the key up to its last slash, or the placeholder
 * PREFIX if that is no word. */
const char *user_permission_advise(uint32_t actions, struct kv_bytes key,
                                   char out[USER_ADVICE_BYTES]);

#endif
