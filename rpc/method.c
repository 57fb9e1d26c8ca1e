/* rpc/method.c - names of methods and levels. */
#include "rpc/method.h"

/* Facts of a method. */
enum {
    WRITE = 1,                /* rpc_method_is_write() */
    ONCE = 2 | WRITE,         /* rpc_method_is_once() */
    FREES = 4,                /* rpc_method_frees_space() */
    TELLS = 8,                /* rpc_method_tells_values() */
    MAP = 16 | WRITE | FREES, /* rpc_method_changes_map() */
};

/* ---- options that a method takes ---- */

#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)

#define OPTIONS_ANY  (BIT(deadline_ms) | BIT(forward))
#define OPTIONS_NODE (OPTIONS_ANY | BIT(level))
#define OPTIONS_READ                                                                 \
    (OPTIONS_ANY | BIT(level) | BIT(r) | BIT(token) | BIT(max_age_ms) | BIT(fence) | \
     BIT(wait_ms) | BIT(trace) | BIT(restore))
#define OPTIONS_GET \
    (OPTIONS_READ | BIT(fill) | BIT(fill_ms) | BIT(early_ms) | BIT(long_ttl))
#define OPTIONS_COUNT (OPTIONS_READ | BIT(prefix))
#define OPTIONS_RANGE \
    (OPTIONS_COUNT | BIT(limit) | BIT(limit_bytes) | BIT(ttl) | BIT(long_ttl))
#define OPTIONS_LOCKS (OPTIONS_COUNT | BIT(limit) | BIT(by))
#define OPTIONS_WRITE                                                         \
    (OPTIONS_ANY | BIT(w) | BIT(token) | BIT(session) | BIT(seq) | BIT(ack) | \
     BIT(idem) | BIT(idem_ttl_ms) | BIT(stamp) | BIT(fence) | BIT(trace) |    \
     BIT(restore) | BIT(under))
#define OPTIONS_TXN (OPTIONS_WRITE | BIT(one_slot))
#define OPTIONS_PREPARE                                                                \
    (OPTIONS_ANY | BIT(session) | BIT(seq) | BIT(ack) | BIT(idem) | BIT(idem_ttl_ms) | \
     BIT(stamp) | BIT(fence) | BIT(under))
#define OPTIONS_END      (OPTIONS_ANY | BIT(w))
#define OPTIONS_PUT      (OPTIONS_WRITE | BIT(ttl_ms) | BIT(if_rev))
#define OPTIONS_FILL     (OPTIONS_PUT | BIT(fill) | BIT(long_ttl_ms))
#define OPTIONS_DEL      (OPTIONS_WRITE | BIT(if_rev))
#define OPTIONS_APPEND   (OPTIONS_WRITE | BIT(ttl_ms))
#define OPTIONS_DELRANGE (OPTIONS_WRITE | BIT(limit) | BIT(prefix))
#define OPTIONS_UPDATE   (OPTIONS_WRITE | BIT(ttl_ms) | BIT(keep_ttl))
#define OPTIONS_CAMPAIGN (OPTIONS_RELEASE | BIT(ttl_ms) | BIT(wait_ms) | BIT(under))
#define OPTIONS_INFO     (OPTIONS_ANY | BIT(wait_ms) | BIT(after))
#define OPTIONS_ACQUIRE  (OPTIONS_CAMPAIGN | BIT(value))
#define OPTIONS_RELEASE  (OPTIONS_ANY | BIT(owner) | BIT(attempt) | BIT(waiter))
#define OPTIONS_HELLO \
    (OPTIONS_NODE | BIT(r) | BIT(max_age_ms) | BIT(leaders) | BIT(user) | BIT(secret))
#define OPTIONS_CHANGE  (OPTIONS_ANY | BIT(dry_run))
#define OPTIONS_REPLACE (OPTIONS_CHANGE | BIT(disk_is_gone))
#define OPTIONS_ADD     (OPTIONS_CHANGE | BIT(reader))
#define OPTIONS_REMOVE  (OPTIONS_REPLACE | BIT(others))
#define OPTIONS_LOOK    (OPTIONS_NODE | BIT(max_age_ms))
#define OPTIONS_RUN \
    (OPTIONS_ANY | BIT(w) | BIT(session) | BIT(seq) | BIT(stamp) | BIT(fence) | BIT(by))
#define OPTIONS_RUN_READ (OPTIONS_LOOK | BIT(by))
#define OPTIONS_USER     (OPTIONS_ANY | BIT(if_rev) | BIT(by))
#define OPTIONS_USERS    (OPTIONS_NODE | BIT(hashes))
#define OPTIONS_MOMENT   (OPTIONS_NODE | BIT(layout))
#define OPTIONS_LOAD     (OPTIONS_ANY | BIT(restore))
#define OPTIONS_WATCH                                                            \
    (OPTIONS_ANY | BIT(prefix) | BIT(prev) | BIT(only) | BIT(pos) | BIT(group) | \
     BIT(ttl) | BIT(long_ttl) | BIT(layout) | BIT(wait_ms))

/* ---- the table ---- */

const struct method_row method_rows[RPC_METHODS_COUNT] = {
    [RPC_UNKNOWN] = {.name = "?", .diag = WRITE, .needs = RPC_NEEDS_NODE},
#define METHOD_ROW(id, wire, of, is, takes, asks, ...) \
    [id] = {                                           \
        .name = (wire),                                \
        .options = OPTIONS_##takes,                    \
        .name_len = sizeof(wire) - 1,                  \
        .kind = RPC_KIND_##of,                         \
        .needs = RPC_NEEDS_##asks,                     \
        .diag = (is),                                  \
        .params = {__VA_ARGS__},                       \
    },
    RPC_METHOD_MAP(METHOD_ROW)
#undef METHOD_ROW
};

static const char *const level_names[RPC_LEVELS_COUNT] = {
#define LEVEL_NAME(id, wire) [id] = wire,
    RPC_LEVEL_MAP(LEVEL_NAME)
#undef LEVEL_NAME
};

const char *rpc_method_name(enum rpc_method method)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return method_rows[method].name;
}

enum rpc_kind rpc_method_kind(enum rpc_method method)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return (enum rpc_kind)method_rows[method].kind;
}

enum rpc_needs rpc_method_needs(enum rpc_method method)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return (enum rpc_needs)method_rows[method].needs;
}

static bool method_is(enum rpc_method method, uint8_t diag)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return (method_rows[method].diag & diag) == diag;
}

bool rpc_method_is_write(enum rpc_method method)
{
    return method_is(method, WRITE);
}

bool rpc_method_reads_keys(enum rpc_method method)
{
    enum rpc_kind kind = rpc_method_kind(method);

    return !rpc_method_is_write(method) &&
           (kind == RPC_KIND_KEY || kind == RPC_KIND_RANGE || kind == RPC_KIND_RUN);
}

bool rpc_method_is_once(enum rpc_method method)
{
    return method_is(method, ONCE);
}

bool rpc_method_frees_space(enum rpc_method method)
{
    return method_is(method, FREES);
}

bool rpc_method_tells_values(enum rpc_method method)
{
    return method_is(method, TELLS);
}

bool rpc_method_changes_map(enum rpc_method method)
{
    return method_is(method, MAP);
}

enum rpc_method rpc_method_lock(enum rpc_method method)
{
    switch (method) {
    case RPC_LOCK_ACQUIRE:
    case RPC_SEM_ACQUIRE:
    case RPC_ELECTION_CAMPAIGN:
        return RPC_LOCK_ACQUIRE;
    case RPC_LOCK_KEEPALIVE:
    case RPC_SEM_KEEPALIVE:
    case RPC_ELECTION_KEEPALIVE:
        return RPC_LOCK_KEEPALIVE;
    case RPC_LOCK_RELEASE:
    case RPC_SEM_RELEASE:
    case RPC_ELECTION_RESIGN:
    case RPC_LOCK_REVOKE:
        return RPC_LOCK_RELEASE;
    case RPC_LOCK_INFO:
    case RPC_SEM_INFO:
    case RPC_ELECTION_LEADER:
        return RPC_LOCK_INFO;
    default:
        return RPC_UNKNOWN;
    }
}

const char *rpc_level_name(enum rpc_level level)
{
    KV_ASSERT(level < RPC_LEVELS_COUNT);
    return level_names[level];
}

uint32_t method_params_count(enum rpc_method method)
{
    uint32_t count = 0;

    while (count < METHOD_PARAMS_MAX && method_rows[method].params[count] != P_NONE) {
        count++;
    }
    return count;
}

enum rpc_method method_find(struct kv_bytes name)
{
    for (uint32_t i = RPC_UNKNOWN + 1; i < RPC_METHODS_COUNT; i++) {
        if (method_rows[i].name_len == name.len &&
            memcmp(method_rows[i].name, name.data, name.len) == 0) {
            return (enum rpc_method)i;
        }
    }
    return RPC_UNKNOWN;
}

bool method_find_level(struct kv_bytes name, enum rpc_level *out)
{
    for (uint32_t i = 0; i < RPC_LEVELS_COUNT; i++) {
        if (kv_bytes_equal(kv_bytes_str(level_names[i]), name)) {
            *out = (enum rpc_level)i;
            return true;
        }
    }
    return false;
}
